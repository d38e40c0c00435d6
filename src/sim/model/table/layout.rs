//! Finds the header and the rows of a CSV file, in the forms in which spreadsheets save it.

use std::borrow::Cow;

use csv::StringRecord;
use itertools::Itertools;
use quarry_core::util::format;
use quarry_core::util::input::clean;

use super::units::{Kind, time_unit_in};
use crate::model::spreadsheet::{
    MAX_HEADER_ROW, MAX_ROW_BYTES, delimiters, is_comment, is_missing, oversized_row, rows,
};

/// A line of the file, counted from 1, and what is wrong with it.
pub type LineError = (u64, String);

/// The text of a CSV file, with the delimiter and the header that were detected in it.
pub struct Table<'a> {
    pub(crate) text: Cow<'a, str>,
    pub(crate) delimiter: u8,
    /// The line of the header, or 0 if the file has none.
    pub line: u64,
    pub(crate) headings: Vec<String>,
    /// The row of units below the header, with its line.
    units: Option<(u64, StringRecord)>,
    /// The seconds of a unit of time that the title names.
    pub(super) title_unit: Option<f64>,
}

impl<'a> Table<'a> {
    pub(crate) const fn empty(delimiter: u8, line: u64, headings: Vec<String>) -> Self {
        Self { text: Cow::Borrowed(""), delimiter, line, headings, units: None, title_unit: None }
    }

    /// Returns a table for each delimiter, and for each row that can be the header.
    pub(crate) fn candidates(text: &'a str) -> impl Iterator<Item = Self> {
        let start = &text[..text.floor_char_boundary(MAX_ROW_BYTES as usize)];
        delimiters(text).flat_map(move |delimiter| {
            rows(start, delimiter).take(MAX_HEADER_ROW).map(move |(line, row)| {
                let headings =
                    row.iter().map(|cell| clean(cell.trim_start_matches('#')).to_owned());
                Self { text: text.into(), ..Self::empty(delimiter, line, headings.collect()) }
            })
        })
    }

    /// Finds the header, which is the first row that has all required columns. Returns the table,
    /// and the index of each required column.
    ///
    /// Each entry of `required` lists the alternative names of one column, in order of preference.
    /// The last required column has a name in each row.
    pub fn find<const N: usize>(
        text: &'a str,
        required: [&[&str]; N],
    ) -> Result<(Self, [usize; N]), LineError> {
        let (table, columns) = Self::header(text, required)?;
        if let Some(line) = oversized_row(text, table.delimiter) {
            let limit = format::bytes(MAX_ROW_BYTES);
            let remedy = "give each row a line of its own, and close every quotation mark";
            return Err((line, format!("the row has more than {limit}; {remedy}")));
        }
        Ok((table.with_units(columns[N - 1]), columns))
    }

    /// Like `find`, but reads only the header.
    pub(crate) fn header<const N: usize>(
        text: &'a str,
        required: [&[&str]; N],
    ) -> Result<(Self, [usize; N]), LineError> {
        let names = required.map(|names| names.join(" or "));
        let mut problem_line = 1;
        let mut problem = "the file has no header".to_owned();
        for table in Self::candidates(text) {
            let candidates = required.map(|names| columns_named(&table.headings, names));
            if candidates.iter().all(Vec::is_empty) {
                continue;
            }
            if let Some(missing) = candidates.iter().position(Vec::is_empty) {
                problem = format!("the header has no column {}", names[missing]);
            } else if candidates.iter().any(|columns| columns.len() > 1) {
                problem = format!("the header has {} twice", names.join(" or "));
            } else {
                return Ok((table, candidates.map(|columns| columns[0])));
            }
            problem_line = table.line;
        }
        let header = required.map(|names| names[0]).join(",");
        Err((problem_line, format!("{problem}; expected a header such as {header:?}")))
    }

    /// Reads the units above and below the header. A row of units has no name in `name_column`,
    /// which distinguishes it from a row with names such as `s` and `d`.
    pub(crate) fn with_units(self, name_column: usize) -> Self {
        let has_no_name = |row: &StringRecord| clean(row.get(name_column).unwrap_or("")).is_empty();
        let units =
            self.rows_below().next().filter(|(_, row)| has_no_name(row) && is_units_row(row));
        // A title can span cells, as `Unit,s` does.
        let title_unit = self.rows_above().find_map(|(_, row)| {
            time_unit_in(&row.iter().filter(|cell| !cell.is_empty()).join(","))
        });
        Self { units, title_unit, ..self }
    }

    /// A column's cell in the row of units. It is empty if the table has no such row.
    pub(crate) fn unit_below(&self, column: usize) -> &str {
        clean(self.units.as_ref().and_then(|(_, row)| row.get(column)).unwrap_or_default())
    }

    fn rows_above(&self) -> impl Iterator<Item = (u64, StringRecord)> {
        rows(&self.text, self.delimiter).take_while(|(line, _)| *line < self.line)
    }

    /// The rows below the header and its units, including the comments and the malformed rows.
    pub(crate) fn rows_below(&self) -> impl Iterator<Item = (u64, StringRecord)> {
        let last_line = self.units.as_ref().map_or(self.line, |(line, _)| *line);
        rows(&self.text, self.delimiter).filter(move |(line, _)| *line > last_line)
    }

    /// The rows above the header that are not comments.
    pub(crate) fn title(&self) -> impl Iterator<Item = (u64, StringRecord)> {
        self.rows_above().filter(|(_, row)| !is_comment(row))
    }

    /// The rows below the header, each with its line. A row that starts with `#` is a comment, unless
    /// `is_data` accepts it.
    pub fn body(
        &self,
        is_data: impl Fn(&StringRecord) -> bool,
    ) -> impl Iterator<Item = Result<(u64, StringRecord), LineError>> {
        let below = self.rows_below();
        let mut rows = below.filter(move |(_, row)| !is_comment(row) || is_data(row)).peekable();
        std::iter::from_fn(move || {
            let (line, row) = rows.next()?;
            let message = if self.has_surplus_cells(&row) {
                "the row has more cells than the header; put a cell that contains the delimiter in \
                 quotation marks"
            } else if rows.peek().is_none() && self.ends_in_open_quote(&row) {
                "a quotation mark is not closed"
            } else {
                return Some(Ok((line, row)));
            };
            Some(Err((line, message.to_owned())))
        })
    }

    fn has_surplus_cells(&self, row: &StringRecord) -> bool {
        row.iter().skip(self.headings.len()).any(|cell| !clean(cell).is_empty())
    }

    /// Whether an unclosed quotation mark has made the rest of the file into the last cell.
    fn ends_in_open_quote(&self, last_row: &StringRecord) -> bool {
        let last_cell = &last_row[last_row.len() - 1];
        last_cell.contains('\n') && self.text.matches('"').count() % 2 == 1
    }
}

/// Whether each cell of a row is a unit or blank.
pub(crate) fn is_units_row(row: &StringRecord) -> bool {
    let kinds = [Kind::Time, Kind::Bandwidth, Kind::Share];
    let is_unit = |cell| kinds.iter().any(|kind| kind.unit_size(cell).is_some());
    row.iter().map(clean).all(|cell| is_missing(cell) || is_unit(cell))
}

/// Whether a heading is `name`. Letter case does not matter, nor does what separates the words.
pub(super) fn is_named(heading: &str, name: &str) -> bool {
    fn letters(text: &str) -> impl Iterator<Item = char> {
        text.chars().filter(|c| !" \u{a0}-_.()[]".contains(*c)).map(|c| c.to_ascii_lowercase())
    }
    letters(heading).eq(letters(name))
}

/// Returns the indexes of the columns with the first of `names` that any heading has. If no heading
/// is that name alone, a unit of time may follow it.
pub(crate) fn columns_named(headings: &[String], names: &[&str]) -> Vec<usize> {
    let without_unit = |heading| Kind::Time.split_heading(heading).map(|(start, _)| start);
    let exact = names.iter().map(|name| -> Vec<_> {
        headings.iter().positions(|heading| is_named(heading, name)).collect()
    });
    let with_unit = names.iter().map(|name| -> Vec<_> {
        let starts = headings.iter().map(|heading| without_unit(heading.as_str()));
        starts.positions(|start| start.is_some_and(|start| is_named(start, name))).collect()
    });
    exact.chain(with_unit).find(|columns| !columns.is_empty()).unwrap_or_default()
}

//! A CSV file whose header names its columns, in the forms in which spreadsheets save it.

use std::borrow::Cow;

use csv::StringRecord;
use quarry_core::util::format;
use quarry_core::util::input::clean;

use super::spreadsheet::{
    MAX_HEADER_ROW, MAX_ROW_BYTES, delimiters, is_comment, oversized_row, rows,
};

/// A line of the file, counted from 1, and what is wrong with it.
pub type LineError = (u64, String);

/// The text of a CSV file, with the delimiter and the header that were detected in it.
pub struct Table<'a> {
    pub(crate) text: Cow<'a, str>,
    pub delimiter: u8,
    /// The line of the header, or 0 if the file has none.
    pub line: u64,
    pub(crate) headings: Vec<String>,
}

impl<'a> Table<'a> {
    pub(crate) const fn empty(delimiter: u8, line: u64, headings: Vec<String>) -> Self {
        Self { text: Cow::Borrowed(""), delimiter, line, headings }
    }

    /// Finds the header, which is the first row that has all required columns. Returns the table,
    /// and the index of each required column.
    ///
    /// Each entry of `required` lists the alternative names of one column, in order of preference.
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
        Ok((Self { text: text.into(), ..table }, columns))
    }

    /// Like `find`, but reads only the header. The returned table has no rows.
    pub fn header<const N: usize>(
        text: &str,
        required: [&[&str]; N],
    ) -> Result<(Self, [usize; N]), LineError> {
        let names = required.map(|names| names.join(" or "));
        let mut problem_line = 1;
        let mut problem = "the file has no header".to_owned();
        let start = &text[..text.floor_char_boundary(MAX_ROW_BYTES as usize)];
        for delimiter in delimiters(text) {
            for (line, row) in rows(start, delimiter).take(MAX_HEADER_ROW) {
                let headings: Vec<_> =
                    row.iter().map(|cell| clean(cell.trim_start_matches('#')).to_owned()).collect();
                let candidates = required.map(|names| columns_named(&headings, names));
                if candidates.iter().all(Vec::is_empty) {
                    continue;
                }
                if let Some(missing) = candidates.iter().position(Vec::is_empty) {
                    problem = format!("the header has no column {}", names[missing]);
                } else if candidates.iter().any(|columns| columns.len() > 1) {
                    problem = format!("the header has {} twice", names.join(" or "));
                } else {
                    let table = Self::empty(delimiter, line, headings);
                    return Ok((table, candidates.map(|columns| columns[0])));
                }
                problem_line = line;
            }
        }
        let header = required.map(|names| names[0]).join(",");
        Err((problem_line, format!("{problem}; expected a header such as {header:?}")))
    }

    /// The rows above the header that are not comments.
    pub(crate) fn title(&self) -> impl Iterator<Item = (u64, StringRecord)> {
        rows(&self.text, self.delimiter)
            .take_while(|(line, _)| *line < self.line)
            .filter(|(_, row)| !is_comment(row))
    }

    /// The rows below the header, each with its line. A row that starts with `#` is a comment, unless
    /// `is_data` accepts it.
    pub fn body(
        &self,
        is_data: impl Fn(&StringRecord) -> bool,
    ) -> impl Iterator<Item = Result<(u64, StringRecord), LineError>> {
        let below = rows(&self.text, self.delimiter).filter(|(line, _)| *line > self.line);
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

/// Returns the indexes of the columns with the first of `names` that any heading has.
///
/// Letter case does not matter, nor does what separates the words.
pub(crate) fn columns_named(headings: &[String], names: &[&str]) -> Vec<usize> {
    let plain = |name: &str| name.replace([' ', '-', '_'], "").to_ascii_lowercase();
    let columns = |name: &&str| -> Vec<_> {
        let is_named = |column: &usize| plain(&headings[*column]) == plain(name);
        (0..headings.len()).filter(is_named).collect()
    };
    names.iter().map(columns).find(|columns| !columns.is_empty()).unwrap_or_default()
}

//! A CSV file whose header names its columns, in the forms in which spreadsheets save it.

use csv::StringRecord;
use quarry_core::util::format;
use quarry_core::util::input::clean;

use super::spreadsheet::{
    MAX_HEADER_ROW, MAX_ROW_BYTES, delimiters, is_comment, oversized_row, rows,
};

/// A line of the file, counted from 1, and what is wrong with it.
pub type LineError = (u64, String);

pub struct Table<'a> {
    text: &'a str,
    pub delimiter: u8,
    /// The line of the header.
    pub line: u64,
    pub(crate) headings: Vec<String>,
}

impl<'a> Table<'a> {
    /// A table whose text has only the rows, with commas.
    pub(crate) const fn with_headings(text: &'a str, headings: Vec<String>) -> Self {
        Self {
            text,
            delimiter: b',',
            line: 0,
            headings,
        }
    }

    /// Finds the header, and returns the index of each required column. Such a column can have several
    /// names, of which the first that the header has counts.
    pub fn find<const N: usize>(
        text: &'a str,
        required: [&[&str]; N],
    ) -> Result<(Self, [usize; N]), LineError> {
        let names = required.map(|names| names.join(" or "));
        let noun = if N == 1 { "column" } else { "columns" };
        let mut error = (
            1,
            format!(
                "the file has no header with the {noun} {}",
                names.join(" and ")
            ),
        );
        for delimiter in delimiters(text) {
            if let Some(line) = oversized_row(text, delimiter) {
                let limit = format::bytes(MAX_ROW_BYTES);
                let remedy = "give each row a line of its own, and close every quotation mark";
                return Err((line, format!("the row has more than {limit}; {remedy}")));
            }
            for (line, row) in rows(text, delimiter).take(MAX_HEADER_ROW) {
                let headings: Vec<_> = row
                    .iter()
                    .map(|cell| clean(cell.trim_start_matches('#')).to_owned())
                    .collect();
                let found = required.map(|names| columns_named(&headings, names));
                error = if found.iter().all(Vec::is_empty) {
                    continue;
                } else if let Some(missing) = found.iter().position(Vec::is_empty) {
                    (line, format!("the header has no column {}", names[missing]))
                } else if found.iter().any(|columns| columns.len() > 1) {
                    (
                        line,
                        format!(
                            "the header has {} twice; rename one column",
                            names.join(" or ")
                        ),
                    )
                } else {
                    return Ok((
                        Self {
                            text,
                            delimiter,
                            line,
                            headings,
                        },
                        found.map(|columns| columns[0]),
                    ));
                };
            }
        }
        Err(error)
    }

    /// The rows below the header, each with its line. A row that starts with `#` is a comment, unless
    /// `is_data` accepts it.
    pub fn body(
        &self,
        is_data: impl Fn(&StringRecord) -> bool,
    ) -> impl Iterator<Item = Result<(u64, StringRecord), LineError>> {
        let below = rows(self.text, self.delimiter).filter(|(line, _)| *line > self.line);
        let mut rows = below
            .filter(move |(_, row)| !is_comment(row) || is_data(row))
            .peekable();
        std::iter::from_fn(move || {
            let (line, row) = rows.next()?;
            let mut beyond = row.iter().skip(self.headings.len());
            let message = if beyond.any(|cell| !clean(cell).is_empty()) {
                "the row has more cells than the header; put a cell that contains the delimiter in \
                 quotation marks"
            } else if rows.peek().is_none()
                && row[row.len() - 1].contains('\n')
                && self.text.matches('"').count() % 2 == 1
            {
                "a quotation mark is not closed"
            } else {
                return Some(Ok((line, row)));
            };
            Some(Err((line, message.to_owned())))
        })
    }
}

pub(crate) fn columns_named(headings: &[String], names: &[&str]) -> Vec<usize> {
    let columns = |name: &&str| -> Vec<_> {
        let is_named = |at: &usize| {
            headings[*at]
                .replace([' ', '-'], "_")
                .eq_ignore_ascii_case(name)
        };
        (0..headings.len()).filter(is_named).collect()
    };
    names
        .iter()
        .map(columns)
        .find(|columns| !columns.is_empty())
        .unwrap_or_default()
}

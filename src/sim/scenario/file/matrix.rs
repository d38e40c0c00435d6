//! Reads a CSV matrix of latencies, which has the regions in its header and in its first or last column.

use std::collections::HashMap;
use std::time::Duration;

use csv::StringRecord;
use quarry_core::util::input::clean;

use crate::model::limits::YEAR;
use crate::model::regions::{Region, is_same_name};
use crate::model::spreadsheet::{
    MAX_HEADER_ROW, decimal_mark, delimiters, is_comment, is_missing, number, rows, shown,
};
use crate::model::values::NodeBandwidth;

/// Maximum number of regions. Public tables of cities have about 250.
const MAX_REGIONS: usize = 500;
const LAYOUT: &str = "expected a header such as `region,north,south`, and then one row for each \
                      region, such as `north,10,80`";

/// A line and a column, both counted from 1.
type Position = (u64, usize);
/// The position of an error, and its message.
pub(super) type MatrixError = (Position, String);
/// A row with its line.
type Row = (u64, StringRecord);

struct Header {
    delimiter: u8,
    line: u64,
    cells: StringRecord,
}

/// A cell that names a region, or the column below such a cell.
#[derive(Clone, Copy)]
struct Label<'a> {
    /// The index of the cell in the rows below the header.
    index: usize,
    name: &'a str,
}

/// The latencies as the file gives them. Regions are indexed in the order of their columns.
struct Cells {
    /// The line of each region's row, if it has one.
    lines: Vec<Option<u64>>,
    /// The microseconds from each region to each other, unless the cell is blank.
    micros: Vec<Vec<Option<f64>>>,
}

/// The cells of a row that are not blank, with their indices.
fn filled(row: &StringRecord) -> impl Iterator<Item = (usize, &str)> {
    row.iter().map(clean).enumerate().filter(|(_, cell)| !cell.is_empty())
}

/// The rows below a header, without the comments. The header itself can begin with `#`.
fn rows_below(text: &str, header: &Header) -> impl Iterator<Item = Row> {
    rows(text, header.delimiter).filter(move |(line, row)| *line > header.line && !is_comment(row))
}

/// Finds the first row that names the region of the row below it or, in a broken file, the first row
/// with several cells.
fn find_header(text: &str) -> Option<Header> {
    let candidates = delimiters(text).flat_map(|delimiter| {
        rows(text, delimiter)
            .take(MAX_HEADER_ROW)
            .filter(|(_, cells)| cells.len() > 1 && !cells[0].starts_with("sep="))
            .map(move |(line, cells)| Header { delimiter, line, cells })
    });
    candidates.min_by_key(|header| {
        let below = rows_below(text, header).next();
        let names_next_row = below.is_some_and(|(_, row)| row_label(header, &row).is_some());
        let is_unlikely = !names_next_row || is_latency(&header.cells[0]);
        (is_unlikely, header.line)
    })
}

/// The first or the last cell of a row, if it names a region of the header.
fn row_label<'a>(header: &Header, row: &'a StringRecord) -> Option<(usize, &'a str)> {
    let first = filled(row).next();
    let last = filled(row).last().filter(|(_, cell)| !is_latency(cell));
    let is_region = |cell: &str| filled(&header.cells).any(|(_, name)| is_same_name(name, cell));
    first.into_iter().chain(last).find(|(_, cell)| is_region(cell))
}

/// Splits a cell into its number and the microseconds of its unit. Without one, that is milliseconds.
fn split_unit(cell: &str) -> (&str, f64) {
    let units = [("ms", 1e3), ("us", 1.0), ("µs", 1.0), ("s", 1e6)];
    let split = |(unit, micros)| Some((clean(cell.strip_suffix(unit)?), micros));
    units.into_iter().find_map(split).unwrap_or((cell, 1e3))
}

fn is_latency(cell: &str) -> bool {
    let (digits, _) = split_unit(clean(cell));
    number(digits, '.').or(number(digits, ',')).is_some()
}

/// Parses a cell as microseconds, with `mark` as the decimal mark. A missing value gives `None`.
fn latency(cell: &str, mark: char) -> Result<Option<f64>, String> {
    if is_missing(cell) {
        return Ok(None);
    }
    let (digits, unit) = split_unit(cell);
    let micros = number(digits, mark).map(|number| number * unit);
    match micros.filter(|micros| (0.0..=YEAR.as_micros() as f64).contains(micros)) {
        Some(micros) => Ok(Some(micros)),
        None => Err(format!(
            "invalid latency {}: expected the milliseconds in one direction, such as 12{mark}5",
            shown(cell)
        )),
    }
}

/// Returns the columns of the header that are regions. `first_label` is the cell that names the
/// first row. A column that holds only text, and has no row of its name, is skipped as remarks.
fn region_columns<'a>(
    header: &'a Header,
    first_label: Label<'_>,
    body: &[Row],
) -> Result<Vec<Label<'a>>, MatrixError> {
    // R writes no cell above the names of the rows, which shifts the header to the left.
    let above_labels = header.cells.get(first_label.index);
    let shift =
        usize::from(above_labels.is_some_and(|cell| is_same_name(clean(cell), first_label.name)));

    let cells_at = |index| body.iter().filter_map(move |(_, row)| row.get(index)).map(clean);
    let is_region = |column: Label<'_>| {
        column.index != first_label.index
            && (cells_at(column.index).any(is_latency)
                || cells_at(column.index).all(is_missing)
                || cells_at(first_label.index).any(|name| is_same_name(name, column.name)))
    };

    let mut columns: Vec<Label<'_>> = Vec::new();
    for (index, name) in filled(&header.cells).take(2 * MAX_REGIONS) {
        let column = Label { index: index + shift, name };
        if !is_region(column) {
            continue;
        }
        let position = (header.line, index + 1);
        if columns.iter().any(|other| is_same_name(name, other.name)) {
            return Err((position, format!("the header has the region {} twice", shown(name))));
        }
        if columns.len() == MAX_REGIONS {
            return Err((position, format!("a matrix has at most {MAX_REGIONS} regions")));
        }
        columns.push(column);
    }
    Ok(columns)
}

/// Parses the cells below the header. The names of the rows are at `label_index`.
fn parse_cells(
    body: &[Row],
    columns: &[Label<'_>],
    label_index: usize,
    delimiter: u8,
) -> Result<Cells, MatrixError> {
    let region_at: HashMap<usize, usize> =
        columns.iter().map(|column| column.index).zip(0..).collect();
    let is_value = |(index, cell): &(usize, &str)| {
        *index != label_index && (region_at.contains_key(index) || is_latency(cell))
    };
    let values = |row| filled(row).filter(is_value);
    let numbers = body.iter().flat_map(|(line, row)| {
        values(row).map(|(index, cell)| {
            let (digits, _) = split_unit(cell);
            ((*line, index + 1), digits.to_owned())
        })
    });
    let mark = decimal_mark(numbers, delimiter)?;

    let mut lines = vec![None; columns.len()];
    let mut micros = vec![vec![None; columns.len()]; columns.len()];
    for (line, row) in body {
        let name = clean(row.get(label_index).unwrap_or_default());
        let position = (*line, label_index + 1);
        let Some(from) = columns.iter().position(|column| is_same_name(name, column.name)) else {
            return Err((position, format!("the header has no region {}; {LAYOUT}", shown(name))));
        };
        if lines[from].is_some() {
            return Err((position, format!("the region {} has two rows", shown(name))));
        }
        lines[from] = Some(*line);

        for (index, cell) in values(row) {
            let position = (*line, index + 1);
            let Some(&to) = region_at.get(&index) else {
                return Err((position, "the header has no region above this cell".to_owned()));
            };
            micros[from][to] = latency(cell, mark).map_err(|message| (position, message))?;
        }
    }
    Ok(Cells { lines, micros })
}

impl Cells {
    /// The mean of the directions that the matrix has. A blank cell on the diagonal is 0.
    fn latency(&self, from: usize, to: usize) -> Option<Duration> {
        let micros = match (self.micros[from][to], self.micros[to][from]) {
            // Many programs fill the unused half with zeros.
            (Some(0.0), Some(only)) | (Some(only), Some(0.0)) => only,
            (Some(there), Some(back)) => f64::midpoint(there, back),
            (Some(only), None) | (None, Some(only)) => only,
            (None, None) if from == to => 0.0,
            (None, None) => return None,
        };
        Some(Duration::from_micros(micros.round() as u64))
    }

    /// Returns the region of `columns[from]`, which needs a row and a latency to every region.
    fn region(
        &self,
        columns: &[Label<'_>],
        from: usize,
        header_line: u64,
    ) -> Result<Region, MatrixError> {
        let Label { index, name } = columns[from];
        let Some(line) = self.lines[from] else {
            return Err((
                (header_line, index + 1),
                format!("the region {} has no row", shown(name)),
            ));
        };
        let mut latencies = Vec::with_capacity(columns.len());
        for (to, other) in columns.iter().enumerate() {
            let Some(latency) = self.latency(from, to) else {
                let [a, b] = [name, other.name].map(shown);
                let message = format!("the latency between {a} and {b} is missing");
                return Err(((line, other.index + 1), message));
            };
            latencies.push(latency);
        }
        Ok(Region {
            name: name.to_owned(),
            latencies,
            bandwidth: NodeBandwidth::default(),
            weight: 1.0,
        })
    }
}

/// Parses a matrix. The regions are ordered by the distance of their columns from the column of row
/// names, so a matrix that is written from right to left gives the same order.
pub(super) fn parse(text: &str) -> Result<Vec<Region>, MatrixError> {
    let no_layout = |line| ((line, 1), LAYOUT.to_owned());
    let header = find_header(text).ok_or(no_layout(1))?;
    let body: Vec<_> = rows_below(text, &header).take(MAX_REGIONS + 1).collect();

    let (_, first_row) = body.first().ok_or(no_layout(header.line))?;
    let (label_index, name) =
        row_label(&header, first_row).or(filled(first_row).next()).ok_or(no_layout(header.line))?;
    // In a symmetric matrix without names, the first row equals the first column. Its numbers would
    // be mistaken for the names of the regions.
    if is_latency(header.cells.get(label_index).unwrap_or_default()) {
        return Err(((header.line, label_index + 1), format!("the regions need names; {LAYOUT}")));
    }

    let mut columns = region_columns(&header, Label { index: label_index, name }, &body)?;
    columns.sort_by_key(|column| column.index.abs_diff(label_index));
    let cells = parse_cells(&body, &columns, label_index, header.delimiter)?;
    (0..columns.len()).map(|from| cells.region(&columns, from, header.line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matrix_is_read_as_spreadsheets_and_scripts_save_it() {
        let expected =
            parse("region,north,South Pole\nnorth,10,80.5\nSouth Pole,80.5,0\n").unwrap();
        assert_eq!(expected[0].latencies, [10_000, 80_500].map(Duration::from_micros));
        for text in [
            ";north;South Pole\r\nnorth;10;80,5\r\nSouth Pole;80,5;0\r\n;;\r\n",
            ",north,South Pole\nnorth,10,80.5\nSouth Pole,0,0\n",
            "sep=;\n;north;South Pole\nnorth;10;80,5\nSouth Pole;80,5;0",
            "Latency, in ms\n\n\tnorth\tSouth Pole\n# measured\nsouth_pole\t80.5\t-\nNORTH\t10 ms\t\n",
            "South Pole,north,region\n80.5,10,north\n0,80.5,South Pole\n",
            "region,north,South Pole,Remarks\nnorth,10,80.5,checked\nSouth Pole,80.5,0,\n",
            "\"north\",\"South Pole\"\n\"north\",10,80\n\"South Pole\",81,0\n",
            ",,,\n,,north,South Pole,\n,north,0.01s,\"80.5\",\n,South Pole,,,\n",
        ] {
            assert_eq!(parse(text).as_ref(), Ok(&expected), "{text}");
        }
    }

    #[test]
    fn broken_matrix_is_refused_with_its_line_and_column() {
        for (text, position, cause) in [
            ("", (1, 1), "expected a header"),
            (",a,b\n", (1, 1), "expected a header"),
            ("2,55,100\n55,5,140\n100,140,4\n", (1, 1), "need names"),
            ("a,b,c\n2,55,100\n55,5,140\n100,140,4\n", (2, 1), "no region \"2\""),
            (",a,A\na,1,2\n", (1, 3), "twice"),
            (",a,b\na,1,2\n", (1, 3), "\"b\" has no row"),
            (",a,b\na,1,2\n\nc,2,1\n", (4, 1), "no region \"c\""),
            (",a,b\na,1,2\na,2,1\n", (3, 1), "two rows"),
            (",a,b\na,1,fast\nb,2,1\n", (2, 3), "invalid latency \"fast\""),
            (",a,b\na,1,2\nb,-2,1\n", (3, 2), "invalid latency"),
            (",a,b\na,1,2,5\nb,2,1\n", (2, 4), "no region above"),
            (",a,b\na,1\nb,,1\n", (2, 3), "between \"a\" and \"b\" is missing"),
            (";a;b\na;1;1.250\nb;;1\n", (2, 3), "thousands separator"),
        ] {
            let (at, message) = parse(text).unwrap_err();
            assert!(at == position && message.contains(cause), "{text}: {at:?} {message}");
        }
    }
}

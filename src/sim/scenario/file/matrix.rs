//! Reads a CSV matrix of latencies, which has the regions in its header and in its first or last column.

use std::time::Duration;

use csv::StringRecord;
use itertools::Itertools;
use quarry_core::util::input::clean;

use crate::model::limits::YEAR;
use crate::model::regions::{Region, is_same_name};
use crate::model::spreadsheet::{is_comment, is_missing, shown};
use crate::model::table::{
    Column, Kind, LineError, Table, is_truth_value, is_unit_mark, is_units_row, is_value,
    time_unit_in, words,
};
use crate::model::values::NodeBandwidth;

/// Maximum number of regions. Public tables of cities have about 250.
const MAX_REGIONS: usize = 500;
const LAYOUT: &str = "expected a header such as `region,north,south`, and then one row for each \
                      region, such as `north,10,80`";

/// What is wrong with a matrix. The line and the column count from 1.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct MatrixError {
    pub(super) line: u64,
    pub(super) column: Option<usize>,
    pub(super) message: String,
}

impl From<LineError> for MatrixError {
    fn from((line, message): LineError) -> Self {
        Self { line, column: None, message }
    }
}

/// Returns an error about the cell with this index.
const fn error_at(line: u64, index: usize, message: String) -> MatrixError {
    MatrixError { line, column: Some(index + 1), message }
}

/// A row with its line.
type Row = (u64, StringRecord);

/// The column of a region.
#[derive(Clone, Copy)]
struct Label<'a> {
    index: usize,
    /// The heading without its unit.
    name: &'a str,
    /// The seconds of the unit in the heading.
    unit: Option<f64>,
}

/// The latencies as the file gives them. Regions are indexed in the order of their columns.
struct Cells {
    /// The line of each region's row, if it has one.
    lines: Vec<Option<u64>>,
    /// The microseconds from each region to each other, unless the cell is blank.
    micros: Vec<Vec<Option<f64>>>,
}

fn cell(row: &StringRecord, index: usize) -> &str {
    clean(row.get(index).unwrap_or_default())
}

/// The cells of a row that are not blank, with their indices.
fn filled(row: &StringRecord) -> impl Iterator<Item = (usize, &str)> {
    row.iter().map(clean).enumerate().filter(|(_, cell)| !cell.is_empty())
}

/// Whether a cell is a number. A name such as `5th` or `no` is none.
fn is_latency(cell: &str) -> bool {
    Kind::Delay.is_like(cell) || (is_value(cell) && !cell.ends_with(char::is_alphabetic))
}

/// Whether a cell is no remark.
fn is_data(cell: &str) -> bool {
    is_latency(cell) || is_truth_value(cell)
}

/// The first row of a region below the header.
fn first_row(table: &Table<'_>) -> Option<StringRecord> {
    table.rows_below().map(|(_, row)| row).find(|row| !is_comment(row) && !is_units_row(row))
}

/// Finds the first row that names the region of the row below it or, in a broken file, the first row
/// with several cells.
fn find_header(text: &str) -> Option<Table<'_>> {
    let candidates = Table::candidates(text)
        .filter(|table| table.headings.len() > 1 && !table.headings[0].starts_with("sep="));
    candidates.min_by_key(|table| {
        let names_next_row = first_row(table).is_some_and(|row| row_label(table, &row).is_some());
        let is_unlikely = !names_next_row || is_latency(&table.headings[0]);
        (is_unlikely, table.line)
    })
}

/// Whether a heading is the name of a row, with or without a further unit.
fn is_heading_of(heading: &str, row_name: &str) -> bool {
    let without_unit = Kind::Delay.split_heading(heading).map(|(name, _)| name);
    is_same_name(heading, row_name) || without_unit.is_some_and(|name| is_same_name(name, row_name))
}

/// The first or the last cell of a row, if it names a region of the header.
fn row_label<'a>(table: &Table<'_>, row: &'a StringRecord) -> Option<(usize, &'a str)> {
    let first = filled(row).next();
    let last = filled(row).last().filter(|(_, cell)| !is_latency(cell));
    let is_region = |cell: &str| table.headings.iter().any(|heading| is_heading_of(heading, cell));
    first.into_iter().chain(last).find(|(_, cell)| is_region(cell))
}

/// Returns the seconds of the unit in the heading above the names of the rows, which applies to the
/// whole matrix.
fn unit_of_corner(corner: &str) -> Result<Option<f64>, String> {
    let unit = time_unit_in(corner).filter(|unit| Kind::Delay.is_typical(*unit));
    // pandas writes the name of the index here, which can be `s`, `Region(s)` or `from_us`.
    let words = words(corner);
    let has_short_unit = unit.is_some() && words.iter().any(|word| word == "s" || word == "us");
    let is_about_time = words.len() == 1 || words.iter().any(|word| is_unit_mark(word));
    if corner.eq_ignore_ascii_case("s") || (has_short_unit && !is_about_time) {
        return Err(format!("{} can name a unit, or be the heading of the names", shown(corner)));
    }
    Ok(unit)
}

/// Rejects a heading or a title which says that the matrix has round trips.
fn check_one_way(text: &str) -> Result<(), String> {
    let words = words(text);
    let has_word = |wanted: &[&str]| words.iter().any(|word| wanted.contains(&word.as_str()));
    let is_halved = has_word(&["half", "halved", "way"]) || text.replace(' ', "").contains("/2");
    if has_word(&["rtt", "ping", "roundtrip", "trip"]) && !is_halved {
        return Err(format!("{} means round trips, but a latency is one-way", shown(text)));
    }
    Ok(())
}

/// Returns the columns of the header that are regions. The names of the rows are at `label_index`.
/// A column that holds only text, and has no row of its name, is skipped as remarks.
fn region_columns<'a>(
    table: &'a Table<'_>,
    label_index: usize,
    body: &[Row],
) -> Result<Vec<Label<'a>>, MatrixError> {
    let cells_at = |index| body.iter().map(move |(_, row)| cell(row, index));
    let mut columns: Vec<Label<'_>> = Vec::new();
    let headings = table.headings.iter().enumerate();
    let others = headings.filter(|(index, heading)| *index != label_index && !heading.is_empty());
    for (index, heading) in others.take(2 * MAX_REGIONS) {
        let is_region = cells_at(index).any(is_data)
            || cells_at(index).all(is_missing)
            || cells_at(label_index).any(|name| is_heading_of(heading, name));
        if !is_region {
            continue;
        }
        // The end of `East US` is no unit, which its row shows.
        let is_name = cells_at(label_index).any(|name| is_same_name(name, heading));
        let (name, unit) = Kind::Delay.split_heading(heading).filter(|_| !is_name).unzip();
        let name = name.unwrap_or(heading);
        if columns.iter().any(|other| is_same_name(name, other.name)) {
            let message = format!("the header has the region {} twice", shown(name));
            return Err(error_at(table.line, index, message));
        }
        if columns.len() == MAX_REGIONS {
            let message = format!("a matrix has at most {MAX_REGIONS} regions");
            return Err(error_at(table.line, index, message));
        }
        columns.push(Label { index, name, unit });
    }
    Ok(split_common_unit(&columns).unwrap_or(columns))
}

/// Removes a unit in brackets that the names of all rows and columns have. It must be in lower
/// case, because `Jackson (MS)` is a name.
fn split_common_unit<'a>(columns: &[Label<'a>]) -> Option<Vec<Label<'a>>> {
    let split = |column: &Label<'a>| {
        let (name, unit) = Kind::Delay.split_heading(column.name)?;
        let suffix = &column.name[name.len()..];
        let is_unit = suffix.ends_with([')', ']']) && !suffix.contains(char::is_uppercase);
        is_unit.then_some(Label { name, unit: Some(unit), ..*column })
    };
    let columns: Vec<_> = columns.iter().map(split).collect::<Option<_>>()?;
    columns.iter().map(|column| column.unit).all_equal().then_some(columns)
}

/// Parses the cells below the header. The names of the rows are at `label_index`.
fn parse_cells(
    table: &Table<'_>,
    body: &[Row],
    labels: &[Label<'_>],
    label_index: usize,
) -> Result<Cells, MatrixError> {
    for (line, row) in table.title() {
        row.iter().try_for_each(check_one_way).map_err(|message| (line, message))?;
    }
    let corner = &table.headings[label_index];
    let corner_unit = check_one_way(corner)
        .and_then(|()| unit_of_corner(corner))
        .map_err(|message| error_at(table.line, label_index, message))?;
    let mut columns = Vec::new();
    for label in labels {
        let unit = label.unit.or(corner_unit);
        let column = Column::at(table, label.index, "latency", Kind::Delay, unit)?;
        columns.push(column.with_default_unit(table));
    }
    Column::detect_decimal_mark(table, &mut columns)?;

    let mut lines = vec![None; labels.len()];
    let mut micros = vec![vec![None; labels.len()]; labels.len()];
    for (line, row) in body {
        let error = |index, message| error_at(*line, index, message);
        let name = cell(row, label_index);
        let is_region = |label: &Label<'_>| {
            is_same_name(name, label.name) || is_same_name(name, &table.headings[label.index])
        };
        let Some(from) = labels.iter().position(is_region) else {
            let message = format!("the header has no region {}; {LAYOUT}", shown(name));
            return Err(error(label_index, message));
        };
        if lines[from].replace(*line).is_some() {
            return Err(error(label_index, format!("the region {} has two rows", shown(name))));
        }
        let has_no_heading =
            |index: usize| index != label_index && table.headings[index].is_empty();
        let stray = filled(row).find(|(index, cell)| has_no_heading(*index) && is_data(cell));
        if let Some((index, _)) = stray {
            return Err(error(index, "the header has no region above this cell".to_owned()));
        }

        for (to, (label, column)) in labels.iter().zip(&columns).enumerate() {
            let latency = column.duration(row).map_err(|message| error(label.index, message))?;
            if latency.is_some_and(|latency| latency > YEAR) {
                return Err(error(label.index, column.invalid(row)));
            }
            micros[from][to] = latency.map(|latency| latency.as_nanos() as f64 / 1e3);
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
        let Label { index, name, .. } = columns[from];
        let Some(line) = self.lines[from] else {
            let message = format!("the region {} has no row", shown(name));
            return Err(error_at(header_line, index, message));
        };
        let mut latencies = Vec::with_capacity(columns.len());
        for (to, other) in columns.iter().enumerate() {
            let Some(latency) = self.latency(from, to) else {
                let [a, b] = [name, other.name].map(shown);
                let message = format!("the latency between {a} and {b} is missing");
                return Err(error_at(line, other.index, message));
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
    let no_layout = |line| error_at(line, 0, LAYOUT.to_owned());
    let mut table = find_header(text).ok_or(no_layout(1))?;
    let row = first_row(&table).ok_or(no_layout(table.line))?;
    let (label_index, name) =
        row_label(&table, &row).or(filled(&row).next()).ok_or(no_layout(table.line))?;

    let corner = table.headings.get(label_index).map_or("", String::as_str);
    // In a symmetric matrix without names, the first row equals the first column. Its numbers would
    // be mistaken for the names of the regions.
    if is_latency(corner) {
        return Err(error_at(table.line, label_index, format!("the regions need names; {LAYOUT}")));
    }
    // R writes no cell above the names of the rows.
    if is_heading_of(corner, name) {
        table.headings.insert(label_index, String::new());
    }
    let width = table.headings.len().max(row.len());
    table.headings.resize(width, String::new());

    let table = table.with_units(label_index);
    let body: Vec<_> = table.body(|_| false).take(MAX_REGIONS + 1).collect::<Result<_, _>>()?;
    let mut columns = region_columns(&table, label_index, &body)?;
    columns.sort_by_key(|column| column.index.abs_diff(label_index));
    let cells = parse_cells(&table, &body, &columns, label_index)?;
    (0..columns.len()).map(|from| cells.region(&columns, from, table.line)).collect()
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
            "Latency (µs),north,South Pole\nnorth,10000,80500\nSouth Pole,80500,0\n",
            "Latency (ns) to,north,South Pole（s）\nnorth,1e7,0.0805\nSouth Pole,,0\n",
            "latencyUs,north,South Pole\nnorth,10000,80500\nSouth Pole,,0\n",
            "latency_us_p50,north,South Pole\nnorth,10000,80500\nSouth Pole,,0\n",
            "Second run with half the RTT\nd,north,South Pole\nnorth,10,80.5\nSouth Pole,,0\n",
            "Latency in AWS (us-east)\n,north,South Pole\nnorth,10,80.5\nSouth Pole,,0\n",
            "Latency (min of 10 runs)\n,north,South Pole\nnorth,10,80.5\nSouth Pole,,0\n",
            "(s),north,South Pole\nnorth,0.01,0.0805\nSouth Pole,80.5 ms,0\n",
            ",north_us,South Pole [s]\nnorth,10000,0.0805\nSouth Pole,80500,0\n",
            ",north (s),South Pole (s)\nnorth (s),0.01,0.0805\nSouth Pole (s),,0\n",
            ",north,South Pole\n,s,ms\nnorth,0.01,80.5\nSouth Pole,,0\n",
            "```csv\nLatency in the US\n,north,South Pole\nnorth,10,80.5\nSouth Pole,,0\n```\n",
        ] {
            assert_eq!(parse(text).as_ref(), Ok(&expected), "{text}");
        }
    }

    #[test]
    fn end_of_a_name_is_no_unit() {
        for [a, b] in [["East US", "west-us"], ["Jackson (MS)", "Tupelo (MS)"], ["s", "d"]] {
            let regions = parse(&format!("Cities US,{a},{b}\n{a},1,2\n{b},2,1\n")).unwrap();
            assert_eq!([&regions[0].name, &regions[1].name], [a, b]);
            assert_eq!(regions[0].latencies, [1, 2].map(Duration::from_millis));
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
            (";a;b\na;1;1.250\nb;;1\n", (2, 0), "thousands separator"),
            ("Latency in µs\n,a,b\na,1,2\nb,2,1\n", (3, 2), "has no unit"),
            ("Latency (s) of cities\n,a,b\na,1,2\nb,2,1\n", (3, 2), "has no unit"),
            ("Latency in Seconds by city\n,a,b\na,1,2\nb,2,1\n", (3, 2), "has no unit"),
            ("s,a,b\na,1,2\nb,2,1\n", (1, 1), "can name a unit"),
            ("Region(s),a,b\na,1,2\nb,2,1\n", (1, 1), "can name a unit"),
            ("from_us,a,b\na,1,2\nb,2,1\n", (1, 1), "can name a unit"),
            ("Unit,s\n,a,b\na,1,2\nb,2,1\n", (3, 2), "has no unit"),
            ("Round-trip times\n,a,b\na,1,2\nb,2,1\n", (1, 0), "round trips"),
            ("RTT (ms),a,b\na,1,2\nb,2,1\n", (1, 1), "round trips"),
            (",a,b,c\na,1,2,True\nb,2,1,False\n", (2, 4), "invalid latency"),
        ] {
            let MatrixError { line, column, message } = parse(text).unwrap_err();
            let at = (line, column.unwrap_or(0));
            assert!(at == position && message.contains(cause), "{text}: {at:?} {message}");
        }
    }
}

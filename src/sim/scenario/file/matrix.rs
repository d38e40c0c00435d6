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
pub(super) type Fault = (Position, String);

/// The cells of a row that are not blank, with their indices.
fn filled(row: &StringRecord) -> impl Iterator<Item = (usize, &str)> {
    let cells = row.iter().map(clean).enumerate();
    cells.filter(|(_, cell)| !cell.is_empty())
}

/// The rows without the comments. A header can begin with `#` too.
fn table(text: &str, delimiter: u8, header: u64) -> impl Iterator<Item = (u64, StringRecord)> {
    let is_data = move |line, row: &StringRecord| line > header && !is_comment(row);
    rows(text, delimiter).filter(move |(line, row)| is_data(*line, row))
}

/// Returns the delimiter and the header: the first row that names the region of the row below it or,
/// in a broken file, the first row with several cells.
fn find_header(text: &str) -> Option<(u8, u64, StringRecord)> {
    let candidates = delimiters(text).flat_map(|delimiter| {
        let first = rows(text, delimiter).take(MAX_HEADER_ROW);
        let wide = first.filter(|(_, row)| row.len() > 1 && !row[0].starts_with("sep="));
        wide.map(move |(line, row)| (delimiter, line, row))
    });
    candidates.min_by_key(|(delimiter, line, header)| {
        let below = table(text, *delimiter, *line).next();
        let is_named = below.is_some_and(|(_, row)| label(header, &row).is_some());
        (!is_named || is_latency(&header[0]), *line)
    })
}

/// The first or the last cell of a row, if it names a region of the header.
fn label<'a>(header: &StringRecord, row: &'a StringRecord) -> Option<(usize, &'a str)> {
    let last = filled(row).last().filter(|(_, cell)| !is_latency(cell));
    let mut ends = filled(row).next().into_iter().chain(last);
    ends.find(|(_, label)| filled(header).any(|(_, name)| is_same_name(name, label)))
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

/// The regions of a header, each with the index of its column in the rows below. A column
/// that has only text, and no row of its name, has remarks.
fn columns(
    header: &StringRecord,
    line: u64,
    label: (usize, &str),
    body: &[(u64, StringRecord)],
) -> Result<Vec<(usize, String)>, Fault> {
    // R writes no cell above the names of the rows.
    let shift =
        usize::from(header.get(label.0).is_some_and(|cell| is_same_name(clean(cell), label.1)));
    let mut columns: Vec<(usize, String)> = Vec::new();
    let column = |index| body.iter().filter_map(move |(_, row)| row.get(index));
    let is_region = |(index, name): &(usize, &str)| {
        let cells = || column(index + shift).map(clean);
        let has_row = || column(label.0).any(|row| is_same_name(clean(row), name));
        index + shift != label.0
            && (cells().any(is_latency) || cells().all(is_missing) || has_row())
    };
    for (index, name) in filled(header).take(2 * MAX_REGIONS).filter(is_region) {
        let fault = |message| Err(((line, index + 1), message));
        if columns.iter().any(|(_, other)| is_same_name(name, other)) {
            return fault(format!("the header has the region {} twice", shown(name)));
        } else if columns.len() == MAX_REGIONS {
            return fault(format!("a matrix has at most {MAX_REGIONS} regions"));
        }
        columns.push((index + shift, name.to_owned()));
    }
    Ok(columns)
}

/// Returns the regions in the order of the header, starting beside the names of the rows. The latency of a
/// pair is the mean of the directions that the matrix has, and a blank cell on the diagonal is 0.
pub(super) fn parse(text: &str) -> Result<Vec<Region>, Fault> {
    let no_layout = |line| ((line, 1), LAYOUT.to_owned());
    let (delimiter, header_line, header) = find_header(text).ok_or(no_layout(1))?;
    let body = Vec::from_iter(table(text, delimiter, header_line).take(MAX_REGIONS + 1));
    let (_, first) = body.first().ok_or(no_layout(header_line))?;
    let label = label(&header, first).or(filled(first).next());
    let label = label.ok_or(no_layout(header_line))?;
    // Without names, the first row and the first column of a symmetric matrix would pass for them.
    if is_latency(header.get(label.0).unwrap_or_default()) {
        return Err(((header_line, label.0 + 1), format!("the regions need names; {LAYOUT}")));
    }
    let mut columns = columns(&header, header_line, label, &body)?;
    columns.sort_by_key(|(index, _)| index.abs_diff(label.0));
    let regions: HashMap<_, _> = columns.iter().map(|(index, _)| *index).zip(0..).collect();
    let is_value = |(index, cell): &(usize, &str)| {
        *index != label.0 && (regions.contains_key(index) || is_latency(cell))
    };
    let values = |row| filled(row).filter(is_value);
    let numbers = body.iter().flat_map(|(line, row)| {
        values(row).map(|(index, cell)| ((*line, index + 1), split_unit(cell).0.to_owned()))
    });
    let mark = decimal_mark(numbers, delimiter)?;
    let mut lines = vec![None; columns.len()];
    let mut given = vec![vec![None; columns.len()]; columns.len()];
    for (line, row) in &body {
        let name = clean(row.get(label.0).unwrap_or_default());
        let fault = |message| ((*line, label.0 + 1), message);
        let from = columns.iter().position(|(_, other)| is_same_name(name, other));
        let from = from
            .ok_or_else(|| fault(format!("the header has no region {}; {LAYOUT}", shown(name))))?;
        if lines[from].replace(*line).is_some() {
            return Err(fault(format!("the region {} has two rows", shown(name))));
        }
        for (index, cell) in values(row) {
            let at = (*line, index + 1);
            let no_region = || (at, "the header has no region above this cell".to_owned());
            let to: usize = *regions.get(&index).ok_or_else(no_region)?;
            given[from][to] = latency(cell, mark).map_err(|message| (at, message))?;
        }
    }
    let region = |(from, (column, name)): (usize, &(usize, String))| {
        let no_row =
            || ((header_line, column + 1), format!("the region {} has no row", shown(name)));
        let line = lines[from].ok_or_else(no_row)?;
        let latencies = columns.iter().enumerate().map(|(to, (column, other))| {
            let micros = match (given[from][to], given[to][from]) {
                // Many programs fill the unused half with zeros.
                (Some(0.0), Some(only)) | (Some(only), Some(0.0)) => only,
                (Some(there), Some(back)) => f64::midpoint(there, back),
                (Some(only), None) | (None, Some(only)) => only,
                (None, None) if from == to => 0.0,
                (None, None) => {
                    let [a, b] = [name, other].map(|name| shown(name));
                    return Err((
                        (line, column + 1),
                        format!("the latency between {a} and {b} is missing"),
                    ));
                }
            };
            Ok(Duration::from_micros(micros.round() as u64))
        });
        Ok(Region {
            name: name.clone(),
            latencies: latencies.collect::<Result<_, _>>()?,
            bandwidth: NodeBandwidth::default(),
            weight: 1.0,
        })
    };
    columns.iter().enumerate().map(region).collect()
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

//! Finds and reads the optional columns of a CSV file of nodes or links, such as `latency` and
//! `share`. A quantity has its unit in the heading or in each cell. A column that is not known may
//! hold only remarks, so that a mistyped heading is not silently ignored.

use std::str::FromStr;

use csv::StringRecord;
use itertools::Itertools;
use quarry_core::util::input::clean;

use crate::model::regions::is_built_in;
use crate::model::spreadsheet::{decimal_mark, is_missing, number, shown, shown_header};
use crate::model::table::{LineError, Table};
use crate::model::values::{Bandwidth, Delay};

/// A column with one of these words in its heading only identifies or describes its row.
const DESCRIPTIVE: [&str; 7] = ["ignore", "id", "index", "key", "label", "name", "unnamed"];
/// The keys of `[[node]]` and `[[link]]` that have no column, and whose values are not numbers.
const TABLE_KEYS: [&str; 4] = ["strategy", "peers", "linked", "up"];
/// The seconds of a day, an hour, a minute and a second.
const TIMEDELTA_UNITS: [f64; 4] = [86_400.0, 3_600.0, 60.0, 1.0];

/// What the cells of a column contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Delay,
    Bandwidth,
    Share,
    Text,
}

impl Kind {
    const fn usual_unit(self) -> &'static str {
        match self {
            Self::Delay => "ms",
            Self::Bandwidth => "mbit",
            Self::Share | Self::Text => "",
        }
    }

    /// Whether a heading of this kind can end in `unit`. `min` is not accepted as minutes, because
    /// `latency_min` usually means the minimum.
    fn has_unit(self, unit: &str) -> bool {
        match self {
            _ if unit.is_empty() || unit.eq_ignore_ascii_case("min") => false,
            Self::Delay => format!("1{unit}").parse::<Delay>().is_ok(),
            Self::Bandwidth => format!("1{unit}").parse::<Bandwidth>().is_ok(),
            Self::Share => unit == "%",
            Self::Text => false,
        }
    }
}

/// An optional column, and how to read its cells.
pub(super) struct Column {
    name: &'static str,
    kind: Kind,
    /// `None` if the file lacks the column.
    index: Option<usize>,
    /// The unit in the heading. It is empty if the heading has none.
    unit: String,
    decimal_mark: char,
}

/// Splits a cell after its last digit.
fn split_unit(cell: &str) -> (&str, &str) {
    let digits = cell.trim_end_matches(|c: char| !c.is_ascii_digit());
    (digits, clean(&cell[digits.len()..]))
}

/// The seconds of a `Timedelta` as pandas writes it, such as `0 days 00:00:00.050000`.
fn timedelta(cell: &str) -> Option<f64> {
    let (days, clock) = cell.split_once(" days")?;
    let parts = [days].into_iter().chain(clock.trim().split_terminator(':'));
    let seconds = |(part, unit): (&str, f64)| Some(part.parse::<f64>().ok()? * unit);
    parts.zip(TIMEDELTA_UNITS).map(seconds).sum()
}

/// If a heading is that of the column `name`, returns its unit, which can be empty.
fn unit_in_heading<'h>(heading: &'h str, name: &str, kind: Kind) -> Option<&'h str> {
    let (start, rest) = heading.split_at_checked(name.len())?;
    if !start.eq_ignore_ascii_case(name) {
        return None;
    }
    let unit = rest.trim_matches(|c: char| c.is_whitespace() || "_-.()[]".contains(c));
    let is_set_off = unit != rest;
    (unit.is_empty() || (is_set_off && kind.has_unit(unit))).then_some(unit)
}

impl Column {
    /// Finds a heading such as `latency`, `latency_ms` or `Latency (ms)`.
    fn find(table: &Table<'_>, name: &'static str, kind: Kind) -> Result<Self, LineError> {
        let mut matches =
            table.headings.iter().enumerate().filter_map(|(index, heading)| {
                Some((index, unit_in_heading(heading, name, kind)?))
            });
        let (index, unit) = matches.next().unzip();
        if matches.next().is_some() {
            return Err((table.line, format!("the header has {name} twice; rename one column")));
        }
        Ok(Self { name, kind, index, unit: unit.unwrap_or_default().to_owned(), decimal_mark: '.' })
    }

    pub(super) const fn exists(&self) -> bool {
        self.index.is_some()
    }

    /// The cell of this column, or `None` if the column is absent or the cell has no value.
    pub(super) fn text<'r>(&self, row: &'r StringRecord) -> Option<&'r str> {
        let cell = clean(row.get(self.index?)?);
        let is_blank = if self.kind == Kind::Text { cell.is_empty() } else { is_missing(cell) };
        (!is_blank).then_some(cell)
    }

    /// The number in a cell, if it is valid, and the unit that applies to it.
    fn split<'c>(&'c self, cell: &'c str) -> (Option<f64>, &'c str) {
        let (digits, unit) = split_unit(cell);
        let value = number(digits, self.decimal_mark).filter(|value| *value >= 0.0);
        (value, if unit.is_empty() { &self.unit } else { unit })
    }

    /// Reads a delay or a bandwidth.
    pub(super) fn quantity<T: FromStr>(&self, row: &StringRecord) -> Result<Option<T>, String> {
        let Some(cell) = self.text(row) else {
            return Ok(None);
        };
        let name = self.name;
        let usual = self.kind.usual_unit();
        let is_plain =
            self.decimal_mark == '.' && cell.bytes().all(|c| matches!(c, b'.' | b'0'..=b'9'));
        let text = match self.split(cell) {
            // A shortcut for the plain cells of a large file.
            (Some(_), unit) if is_plain && !unit.is_empty() => [cell, unit].concat(),
            (Some(value), "") if value > 0.0 => {
                return Err(format!(
                    "the {name} {} has no unit; name the column with it, as in {name}_{usual}, or \
                     write it in each cell, as in 50{usual}",
                    shown(cell)
                ));
            }
            (Some(value), unit) if unit != "days" => format!("{value}{unit}"),
            _ if matches!(cell.to_lowercase().as_str(), "inf" | "unlimited") => {
                "unlimited".to_owned()
            }
            // Any other cell becomes an empty text, which fails to parse below.
            _ => timedelta(cell).map(|seconds| format!("{seconds}s")).unwrap_or_default(),
        };
        text.parse().map(Some).map_err(|_| {
            let cell = shown(cell);
            let mark = self.decimal_mark;
            format!("invalid {name} {cell}: expected a value such as 12{mark}5{usual}")
        })
    }

    /// Reads a fraction, which is a number from 0 to 1 or a percentage.
    pub(super) fn fraction(&self, row: &StringRecord) -> Result<Option<f64>, String> {
        let Some(cell) = self.text(row) else {
            return Ok(None);
        };
        match self.split(cell) {
            (Some(value @ ..=1.0), "") => Ok(Some(value)),
            (Some(value @ ..=100.0), "%") => Ok(Some(value / 100.0)),
            _ => Err(format!(
                "invalid {} {}: expected a fraction from 0 to 1, such as 0{}3 or 30%",
                self.name,
                shown(cell),
                self.decimal_mark
            )),
        }
    }
}

/// Whether a cell ends like a delay or a bandwidth.
pub(super) fn has_unit(cell: &str) -> bool {
    let (digits, unit) = split_unit(cell);
    // A hexadecimal node ID such as `02ab1d` ends in `1d`, but is not a number of days.
    let has_number = !digits.is_empty() && !digits.contains(char::is_alphabetic);
    has_number && (Kind::Delay.has_unit(unit) || Kind::Bandwidth.has_unit(unit))
}

/// Whether a cell is a number, a quantity or a duration.
fn is_numeric(cell: &str) -> bool {
    let (digits, unit) = split_unit(cell);
    if digits.is_empty() {
        return false;
    }
    let is_number = digits.replace(',', "").parse::<f64>().is_ok() && !unit.contains(' ');
    is_number || has_unit(cell) || timedelta(cell).is_some() || cell.starts_with("00:00:")
}

/// Whether a cell of an unknown column can be meant as a setting. Any other cell is a remark.
fn is_setting(heading: &str, cell: &str, lacks_region: bool) -> bool {
    let is_table_key = TABLE_KEYS.iter().any(|key| key.eq_ignore_ascii_case(heading));
    is_numeric(cell) || (lacks_region && is_built_in(cell)) || (is_table_key && !is_missing(cell))
}

/// Whether a heading says that its column only identifies or describes the rows.
fn is_descriptive(heading: &str) -> bool {
    heading
        .split(|c: char| !c.is_alphanumeric())
        .any(|word| DESCRIPTIVE.contains(&word.to_lowercase().as_str()))
}

/// Guesses which of the absent `columns` an unknown one was meant to be, preferably by the unit in
/// its `heading`. Returns the heading to suggest.
fn likely_heading(columns: &[Column], heading: &str, cell: &str) -> Option<String> {
    let unit = heading.rsplit(['_', ' ']).next()?.trim_matches(['(', ')', '[', ']']);
    let absent = || columns.iter().filter(|column| !column.exists() && column.kind != Kind::Text);
    if let Some(column) = absent().find(|column| column.kind.has_unit(unit)) {
        return Some(format!("{}_{unit}", column.name));
    }
    if is_built_in(cell) {
        return Some("region".to_owned());
    }
    if !cell.contains(|c: char| c.is_ascii_digit()) {
        return None;
    }
    absent().next().map(|column| match column.kind {
        Kind::Share => column.name.to_owned(),
        kind => format!("{}_{}", column.name, kind.usual_unit()),
    })
}

/// Describes a setting in the unknown column at `index`, with the headers that would give it a meaning.
fn unknown_column_error(table: &Table<'_>, known: &[Column], index: usize, cell: &str) -> String {
    let heading = &table.headings[index];
    let header_with = |new_heading| {
        let mut headings = table.headings.clone();
        headings[index] = new_heading;
        shown_header(&headings, table.delimiter)
    };
    let headers = likely_heading(known, heading, cell)
        .into_iter()
        .chain([format!("ignore_{heading}")])
        .map(header_with)
        .join(" or ");
    format!(
        "{} in the unknown column {} would have no effect; name the columns {headers}",
        shown(cell),
        shown(heading)
    )
}

/// Returns a check of a row, which rejects anything but remarks in the columns that are neither `known`
/// nor `required`.
pub(super) fn check_unknown(
    table: &Table<'_>,
    required: &[usize],
    known: &[Column],
) -> impl Fn(&StringRecord) -> Result<(), String> {
    let is_known =
        |index| required.contains(&index) || known.iter().any(|column| column.index == Some(index));
    let unknown: Vec<_> = table
        .headings
        .iter()
        .enumerate()
        // R and pandas write the names of the rows first, without a heading.
        .skip_while(|(_, heading)| heading.is_empty())
        .filter(|(index, heading)| !is_descriptive(heading) && !is_known(*index))
        .collect();
    let lacks_region = known.iter().any(|column| column.name == "region" && !column.exists());

    move |row| {
        for &(index, heading) in &unknown {
            let cell = clean(row.get(index).unwrap_or_default());
            if is_setting(heading, cell, lacks_region) {
                return Err(unknown_column_error(table, known, index, cell));
            }
        }
        Ok(())
    }
}

/// Finds the wanted columns and their decimal mark.
pub(super) fn find<const N: usize>(
    table: &Table<'_>,
    wanted: [(&'static str, Kind); N],
) -> Result<[Column; N], LineError> {
    let mut columns = Vec::with_capacity(N);
    for (name, kind) in wanted {
        columns.push(Column::find(table, name, kind)?);
    }
    let decimal_mark = find_decimal_mark(table, &columns)?;
    Ok(std::array::from_fn(|_| Column { decimal_mark, ..columns.remove(0) }))
}

/// Determines from the numeric cells whether the file writes a decimal point or a decimal comma.
fn find_decimal_mark(table: &Table<'_>, columns: &[Column]) -> Result<char, LineError> {
    let numeric = || columns.iter().filter(|column| column.kind != Kind::Text && column.exists());
    // A file without numeric columns need not be read. `each_row` reports the malformed rows.
    let has_numbers = numeric().next().is_some();
    let rows = table.body(|_| false).flatten().take_while(|_| has_numbers);
    let numbers = rows.flat_map(|(line, row)| {
        numeric().filter_map(move |column| {
            let (digits, _) = split_unit(column.text(&row)?);
            Some((line, digits.to_owned()))
        })
    });
    decimal_mark(numbers, table.delimiter)
}

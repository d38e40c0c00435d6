//! The optional columns of a graph's files. A quantity has its unit in the heading or in each cell.

use std::str::FromStr;

use csv::StringRecord;
use quarry_core::util::input::clean;

use crate::model::spreadsheet::{decimal_mark, is_missing, number, shown};
use crate::model::table::{LineError, Table};
use crate::model::values::{Bandwidth, Delay};

/// The ignored columns that a warning lists.
const MAX_LISTED: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Delay,
    Bandwidth,
    Share,
    Text,
}

impl Kind {
    fn has_unit(self, unit: &str) -> bool {
        match self {
            Self::Delay => format!("1{unit}").parse::<Delay>().is_ok(),
            Self::Bandwidth => format!("1{unit}").parse::<Bandwidth>().is_ok(),
            Self::Share => unit == "%",
            Self::Text => false,
        }
    }
}

pub(super) struct Column {
    name: &'static str,
    kind: Kind,
    /// `None` if the file lacks the column.
    index: Option<usize>,
    /// That of the heading, which can be empty.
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
    parts.zip([86_400.0, 3_600.0, 60.0, 1.0]).map(seconds).sum()
}

/// Whether the unit of a heading could also be a statistic, as in a summary of pings.
const fn can_be_minimum(unit: &str) -> bool {
    unit.eq_ignore_ascii_case("min")
}

impl Column {
    /// Finds a heading such as `latency`, `latency_ms` or `Latency (ms)`.
    fn find(table: &Table<'_>, name: &'static str, kind: Kind) -> Result<Self, LineError> {
        let mut found: Vec<_> = table
            .headings
            .iter()
            .enumerate()
            .filter_map(|(index, heading)| {
                let (start, rest) = heading.split_at_checked(name.len())?;
                let unit = rest.trim_matches(|c: char| c.is_whitespace() || "_-.()[]".contains(c));
                let is_unit = unit != rest && kind.has_unit(unit);
                (start.eq_ignore_ascii_case(name) && (unit.is_empty() || is_unit))
                    .then_some((index, unit))
            })
            .collect();
        if found.iter().any(|(_, unit)| !can_be_minimum(unit)) {
            found.retain(|(_, unit)| !can_be_minimum(unit));
        }
        let (index, unit) = found.first().copied().unzip();
        if found.len() > 1 {
            return Err((
                table.line,
                format!("the header has {name} twice; rename one column"),
            ));
        }
        Ok(Self {
            name,
            kind,
            index,
            unit: unit.unwrap_or_default().to_owned(),
            decimal_mark: '.',
        })
    }

    pub(super) const fn exists(&self) -> bool {
        self.index.is_some()
    }

    pub(super) fn text<'r>(&self, row: &'r StringRecord) -> Option<&'r str> {
        let cell = clean(row.get(self.index?)?);
        let is_blank = if self.kind == Kind::Text {
            cell.is_empty()
        } else {
            is_missing(cell)
        };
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
        let (name, Some(cell)) = (self.name, self.text(row)) else {
            return Ok(None);
        };
        let usual = if self.kind == Kind::Delay {
            "ms"
        } else {
            "mbit"
        };
        let text = match self.split(cell) {
            (Some(value), "") if value > 0.0 => {
                return Err(format!(
                    "the {name} {} has no unit; name the column with it, as in {name}_{usual}, or \
                     write it in each cell, as in 50{usual}",
                    shown(cell)
                ));
            }
            (Some(value), unit) if unit != "days" => format!("{value}{unit}"),
            _ if ["inf", "unlimited"].contains(&&*cell.to_lowercase()) => "unlimited".to_owned(),
            _ => timedelta(cell)
                .map(|seconds| format!("{seconds}s"))
                .unwrap_or_default(),
        };
        text.parse().map(Some).map_err(|_| {
            let (cell, mark) = (shown(cell), self.decimal_mark);
            format!("invalid {name} {cell}: expected a value such as 12{mark}5{usual}")
        })
    }

    pub(super) fn fraction(&self, row: &StringRecord) -> Result<Option<f64>, String> {
        let read = |cell| match self.split(cell) {
            (Some(value @ ..=1.0), "") => Ok(value),
            (Some(value @ ..=100.0), "%") => Ok(value / 100.0),
            _ => Err(format!(
                "invalid {} {}: expected a fraction from 0 to 1, such as 0{}3 or 30%",
                self.name,
                shown(cell),
                self.decimal_mark
            )),
        };
        self.text(row).map(read).transpose()
    }
}

/// Finds the wanted columns and their decimal mark. Warns of those that are neither wanted nor `required`.
pub(super) fn find<const N: usize>(
    table: &Table<'_>,
    required: &[usize],
    wanted: [(&'static str, Kind); N],
    warnings: &mut Vec<String>,
) -> Result<[Column; N], LineError> {
    let found = wanted
        .into_iter()
        .map(|(name, kind)| Column::find(table, name, kind));
    let mut columns = found.collect::<Result<Vec<_>, _>>()?;
    let numeric = || columns.iter().filter(|column| column.kind != Kind::Text);
    let numbers = table.body(|_| false).flatten().flat_map(|(line, row)| {
        numeric()
            .filter_map(move |column| Some((line, split_unit(column.text(&row)?).0.to_owned())))
    });
    let mark = decimal_mark(numbers, table.delimiter).map_err(|(line, cell)| {
        let remedy = "save the numbers without separators, and not with three decimals";
        (
            line,
            format!("{cell} can have decimals or a thousands separator; {remedy}"),
        )
    })?;
    let is_used = |index| {
        required.contains(&index) || columns.iter().any(|column| column.index == Some(index))
    };
    let others = table
        .headings
        .iter()
        .enumerate()
        .filter(|(index, heading)| !is_used(*index) && !heading.is_empty());
    let ignored: Vec<_> = others
        .take(MAX_LISTED)
        .map(|(_, heading)| shown(heading))
        .collect();
    if !ignored.is_empty() {
        warnings.push(format!(
            "has unknown columns, which had no effect: {}",
            ignored.join(", ")
        ));
    }
    for Column { name, .. } in columns.iter().filter(|column| can_be_minimum(&column.unit)) {
        warnings.push(format!(
            "has the column {name}_min, whose numbers were read as minutes; if they are minimums \
             in milliseconds, name it {name}_ms"
        ));
    }
    Ok(std::array::from_fn(|_| Column {
        decimal_mark: mark,
        ..columns.remove(0)
    }))
}

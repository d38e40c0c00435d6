//! The optional columns of a graph's files. A quantity has its unit in the heading or in each cell.

use std::str::FromStr;

use csv::StringRecord;
use quarry_core::util::input::clean;

use crate::model::spreadsheet::{decimal_mark, number, shown};
use crate::model::table::{LineError, Table};
use crate::model::values::{Bandwidth, Delay};

/// How people and libraries write that there is no value.
const BLANKS: [&str; 9] = ["", "-", "–", "—", "NA", "NaN", "nan", "NaT", "None"];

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

impl Column {
    /// Finds a heading such as `latency`, `latency_ms` or `Latency (ms)`.
    fn find(table: &Table<'_>, name: &'static str, kind: Kind) -> Result<Self, LineError> {
        let mut found = table
            .headings
            .iter()
            .enumerate()
            .filter_map(|(index, heading)| {
                let (start, rest) = heading.split_at_checked(name.len())?;
                let unit = rest.trim_matches(|c: char| c.is_whitespace() || "_-.()[]".contains(c));
                let is_unit = unit != rest && kind.has_unit(unit);
                (start.eq_ignore_ascii_case(name) && (unit.is_empty() || is_unit))
                    .then_some((index, unit))
            });
        let (index, unit) = found.next().unzip();
        if found.next().is_some() {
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

    pub(super) fn text<'r>(&self, row: &'r StringRecord) -> Option<&'r str> {
        let blanks = if self.kind == Kind::Text {
            &BLANKS[..1]
        } else {
            &BLANKS
        };
        Some(clean(row.get(self.index?)?)).filter(|cell| !blanks.contains(cell))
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

/// Finds the wanted columns and their decimal mark. Also returns the headings of the columns that are
/// neither wanted nor `required`.
pub(super) fn find<const N: usize>(
    table: &Table<'_>,
    required: &[usize],
    wanted: [(&'static str, Kind); N],
) -> Result<([Column; N], Vec<String>), LineError> {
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
    let ignored = others.map(|(_, heading)| shown(heading)).collect();
    Ok((
        std::array::from_fn(|_| Column {
            decimal_mark: mark,
            ..columns.remove(0)
        }),
        ignored,
    ))
}

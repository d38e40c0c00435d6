//! The optional columns of a graph's files. A quantity has its unit in the heading or in each cell.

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

    /// Whether a heading can end in this unit. In a summary of pings, `min` is the minimum.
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
        let found: Vec<_> = table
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
        let (index, unit) = found.first().copied().unzip();
        if found.len() > 1 {
            return Err((table.line, format!("the header has {name} twice; rename one column")));
        }
        Ok(Self { name, kind, index, unit: unit.unwrap_or_default().to_owned(), decimal_mark: '.' })
    }

    pub(super) const fn exists(&self) -> bool {
        self.index.is_some()
    }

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
        let (name, Some(cell)) = (self.name, self.text(row)) else {
            return Ok(None);
        };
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
            _ if ["inf", "unlimited"].contains(&&*cell.to_lowercase()) => "unlimited".to_owned(),
            _ => timedelta(cell).map(|seconds| format!("{seconds}s")).unwrap_or_default(),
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

/// Whether a cell ends like a delay or a bandwidth.
pub(super) fn has_unit(cell: &str) -> bool {
    let (digits, unit) = split_unit(cell);
    // An ID such as `02ab1d` is no number of days.
    let is_numeric = !digits.is_empty() && !digits.contains(char::is_alphabetic);
    is_numeric && (Kind::Delay.has_unit(unit) || Kind::Bandwidth.has_unit(unit))
}

/// Whether a cell of an unknown column can be meant as a setting. Any other is a remark.
fn is_setting(heading: &str, cell: &str, lacks_region: bool) -> bool {
    let (digits, unit) = split_unit(cell);
    let is_key = |key: &&str| key.eq_ignore_ascii_case(heading);
    let is_number = || digits.replace(',', "").parse::<f64>().is_ok() && !unit.contains(' ');
    !digits.is_empty()
        && (is_number()
            || has_unit(cell)
            || timedelta(cell).is_some()
            || cell.starts_with("00:00:"))
        || lacks_region && is_built_in(cell)
        || TABLE_KEYS.iter().any(is_key) && !is_missing(cell)
}

/// The heading of an absent column that fits an unknown one, preferably by its unit.
fn likely_heading(columns: &[Column], heading: &str, cell: &str) -> Option<String> {
    let unit = heading.rsplit(['_', ' ']).next()?;
    let unit = unit.trim_matches(['(', ')', '[', ']']);
    let is_absent = |column: &&Column| !column.exists() && column.kind != Kind::Text;
    let mut absent = columns.iter().filter(is_absent);
    match absent.clone().find(|column| column.kind.has_unit(unit)) {
        Some(column) => Some(format!("{}_{unit}", column.name)),
        None if is_built_in(cell) => Some("region".to_owned()),
        None if !cell.contains(|c: char| c.is_ascii_digit()) => None,
        None => absent.next().map(|column| match column.kind {
            Kind::Share => column.name.to_owned(),
            kind => format!("{}_{}", column.name, kind.usual_unit()),
        }),
    }
}

/// Returns a check of a row, which rejects anything but remarks in the columns that are neither `known`
/// nor `required`.
pub(super) fn check_unknown(
    table: &Table<'_>,
    required: &[usize],
    known: &[Column],
) -> impl Fn(&StringRecord) -> Result<(), String> {
    let is_unknown = |(index, heading): &(usize, &String)| {
        let mut words = heading.split(|c: char| !c.is_alphanumeric());
        !words.any(|word| DESCRIPTIVE.contains(&&*word.to_lowercase()))
            && !required.contains(index)
            && known.iter().all(|column| column.index != Some(*index))
    };
    // R and pandas write the names of the rows first, without a heading.
    let headings = table.headings.iter().enumerate();
    let named = headings.skip_while(|(_, heading)| heading.is_empty());
    let unknown: Vec<_> = named.filter(is_unknown).collect();
    let lacks_region = known.iter().any(|it| it.name == "region" && !it.exists());
    move |row| {
        for &(index, heading) in &unknown {
            let cell = clean(row.get(index).unwrap_or_default());
            if is_setting(heading, cell, lacks_region) {
                let names = likely_heading(known, heading, cell).into_iter();
                let mut headers = names.chain([format!("ignore_{heading}")]).map(|name| {
                    let mut headings = table.headings.clone();
                    headings[index] = name;
                    shown_header(&headings, table.delimiter)
                });
                let (heading, cell, headers) = (shown(heading), shown(cell), headers.join(" or "));
                let problem =
                    format!("{cell} in the unknown column {heading} would have no effect");
                return Err(format!("{problem}; name the columns {headers}"));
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
    let found = wanted.into_iter().map(|(name, kind)| Column::find(table, name, kind));
    let mut columns = found.collect::<Result<Vec<_>, _>>()?;
    let is_numeric = |column: &&Column| column.kind != Kind::Text && column.exists();
    let numeric = || columns.iter().filter(is_numeric);
    let rows = table.body(|_| false).flatten();
    let rows = rows.take_while(|_| numeric().next().is_some());
    let numbers = rows.flat_map(|(line, row)| {
        numeric()
            .filter_map(move |column| Some((line, split_unit(column.text(&row)?).0.to_owned())))
    });
    let decimal_mark = decimal_mark(numbers, table.delimiter)?;
    Ok(std::array::from_fn(|_| Column { decimal_mark, ..columns.remove(0) }))
}

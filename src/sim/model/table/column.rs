//! Reads the cells of one column. A quantity has its unit in the cell, in the heading, or in a row
//! of units below the header.

use std::time::Duration;

use csv::StringRecord;
use quarry_core::util::input::clean;

use super::layout::{LineError, Table, is_named};
use super::units::{Kind, clock_seconds, split_cell};
use crate::model::spreadsheet::{decimal_mark, is_missing, number, shown};
use crate::model::values::Bandwidth;

/// A column that a table may have, and how to read its cells.
pub struct Column {
    pub(crate) name: &'static str,
    kind: Kind,
    /// `None` if the table lacks the column.
    pub(crate) index: Option<usize>,
    /// The size of the unit of a cell that has none of its own.
    unit: Option<f64>,
    decimal_mark: char,
}

impl Column {
    /// Finds the wanted columns, with headings such as `latency`, `latency_ms` or `Latency (ms)`.
    pub fn find<const N: usize>(
        table: &Table<'_>,
        wanted: [(&'static str, Kind); N],
    ) -> Result<[Self; N], LineError> {
        let mut columns = Vec::with_capacity(N);
        for (name, kind) in wanted {
            columns.push(Self::find_one(table, name, kind)?);
        }
        Self::detect_decimal_mark(table, &mut columns)?;
        Ok(std::array::from_fn(|_| columns.remove(0)))
    }

    fn find_one(table: &Table<'_>, name: &'static str, kind: Kind) -> Result<Self, LineError> {
        let mut matches = table.headings.iter().enumerate().filter_map(|(index, heading)| {
            let (start, unit) = kind.split_heading(heading).unzip();
            is_named(start.unwrap_or(heading), name).then_some((index, unit))
        });
        match (matches.next(), matches.next()) {
            (None, _) => Ok(Self { name, kind, index: None, unit: None, decimal_mark: '.' }),
            (Some((index, unit)), None) => Self::at(table, index, name, kind, unit),
            _ => Err((table.line, format!("the header has {name} twice"))),
        }
    }

    /// The column at `index`, whose heading has the unit `heading_unit`.
    pub(crate) fn at(
        table: &Table<'_>,
        index: usize,
        name: &'static str,
        kind: Kind,
        heading_unit: Option<f64>,
    ) -> Result<Self, LineError> {
        let unit = kind.unit_size(table.unit_below(index)).or(heading_unit);
        if heading_unit.is_some() && unit != heading_unit {
            let heading = shown(&table.headings[index]);
            return Err((table.line, format!("{heading} has another unit in the row below it")));
        }
        Ok(Self { name, kind, index: Some(index), unit, decimal_mark: '.' })
    }

    /// Determines from the numbers in `columns` whether they have a decimal point or a comma.
    pub(crate) fn detect_decimal_mark(
        table: &Table<'_>,
        columns: &mut [Self],
    ) -> Result<(), LineError> {
        let numeric =
            || columns.iter().filter(|column| column.kind != Kind::Text && column.exists());
        if numeric().next().is_none() {
            return Ok(());
        }
        // The caller reports the malformed rows when it reads them.
        let numbers = table.body(|_| false).flatten().flat_map(|(line, row)| {
            numeric().filter_map(move |column| {
                let (digits, _) = split_cell(column.text(&row)?);
                Some((line, digits.to_owned()))
            })
        });
        let mark = decimal_mark(numbers, table.delimiter)?;
        for column in columns {
            column.decimal_mark = mark;
        }
        Ok(())
    }

    /// Lets a number without a unit have the usual one of its kind. If the title names another
    /// unit, such a number is ambiguous, and stays an error.
    pub fn with_default_unit(self, table: &Table<'_>) -> Self {
        let usual = self.kind.unit_size(self.kind.usual_unit());
        let is_clear = table.title_unit.is_none() || table.title_unit == usual;
        Self { unit: self.unit.or(usual.filter(|_| is_clear)), ..self }
    }

    pub(crate) const fn exists(&self) -> bool {
        self.index.is_some()
    }

    /// The cell of this column, or `None` if the column is absent or the cell has no value.
    pub fn text<'r>(&self, row: &'r StringRecord) -> Option<&'r str> {
        let cell = self.cell(row);
        let is_blank = if self.kind == Kind::Text { cell.is_empty() } else { is_missing(cell) };
        (!is_blank).then_some(cell)
    }

    fn cell<'r>(&self, row: &'r StringRecord) -> &'r str {
        clean(self.index.and_then(|index| row.get(index)).unwrap_or_default())
    }

    /// The error for this column's cell of `row`.
    pub fn invalid(&self, row: &StringRecord) -> String {
        let mark = self.decimal_mark;
        let expected = match self.kind {
            Kind::Share => format!("a fraction from 0 to 1, such as 0{mark}3 or 30%"),
            kind => format!("a value such as 12{mark}5{}", kind.usual_unit()),
        };
        format!("invalid {} {}: expected {expected}", self.name, shown(self.cell(row)))
    }

    /// The number in a cell and the size of its unit, unless the cell is invalid.
    fn split(&self, cell: &str) -> Option<(f64, Option<f64>)> {
        let (digits, unit) = split_cell(cell);
        let number = number(digits, self.decimal_mark).filter(|number| *number >= 0.0)?;
        let unit = if unit.is_empty() { self.unit } else { Some(self.kind.unit_size(unit)?) };
        Some((number, unit))
    }

    /// The seconds or the bits per second in a cell, or `None` if it is no number. Only 0 needs no
    /// unit.
    fn quantity(&self, cell: &str) -> Result<Option<f64>, String> {
        match self.split(cell) {
            Some((number, None)) if number > 0.0 => Err(format!(
                "the {} {} has no unit, such as {}, in its cell or in its heading",
                self.name,
                shown(cell),
                self.kind.usual_unit()
            )),
            parts => Ok(parts.map(|(number, unit)| number * unit.unwrap_or_default())),
        }
    }

    /// Reads a delay or a time.
    pub fn duration(&self, row: &StringRecord) -> Result<Option<Duration>, String> {
        let Some(cell) = self.text(row) else {
            return Ok(None);
        };
        let seconds = self.quantity(cell)?.or_else(|| clock_seconds(cell));
        let duration = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        duration.map(Some).ok_or_else(|| self.invalid(row))
    }

    pub(crate) fn bandwidth(&self, row: &StringRecord) -> Result<Option<Bandwidth>, String> {
        let Some(cell) = self.text(row) else {
            return Ok(None);
        };
        if ["inf", "infinity", "unlimited"].iter().any(|word| word.eq_ignore_ascii_case(cell)) {
            return Ok(Some(Bandwidth(None)));
        }
        let bandwidth = self.quantity(cell)?.and_then(|bits| format!("{bits}bit").parse().ok());
        bandwidth.map(Some).ok_or_else(|| self.invalid(row))
    }

    /// Reads a fraction, which is a number from 0 to 1 or a percentage.
    pub(crate) fn fraction(&self, row: &StringRecord) -> Result<Option<f64>, String> {
        let Some(cell) = self.text(row) else {
            return Ok(None);
        };
        match self.split(cell) {
            Some((fraction @ ..=1.0, None)) => Ok(Some(fraction)),
            Some((percent @ ..=100.0, Some(_))) => Ok(Some(percent / 100.0)),
            _ => Err(self.invalid(row)),
        }
    }
}

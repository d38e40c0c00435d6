//! Writes the files that cover all runs of a sweep.

use std::fmt::Display;
use std::path::Path;

use itertools::Itertools;
use quarry_core::util::format::significant;

use super::files::{LAST_RUN_COLUMNS, REPORT, RESULT_COLUMNS, RESULTS, RUN_COLUMNS, RUNS};
use super::measurement::Measurement;
use super::output::{Output, write, write_summary};
use super::run::Results;
use super::summary::SweepSummary;
use super::sweep::{Sweep, SweepRun};
use super::{plot_files, sweep_page};
use crate::error::LabError;
use crate::model::spreadsheet::cell;
use crate::statistics::Level;

/// A number with at least six decimals and six significant digits, or an empty cell.
fn number(value: Option<f64>) -> String {
    value.map(|value| significant(value, 6, 6)).unwrap_or_default()
}

/// An integer, or an empty cell.
fn integer(value: Option<impl Display>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Joins cells, with a comma after each.
fn leading_cells(texts: &[String]) -> String {
    texts.iter().map(|text| cell(text) + ",").collect()
}

/// The keys of the formula inputs (such as `delay`) that any run has measured. Each has a column in
/// `runs.csv`.
fn factor_keys(sweep: &Sweep) -> Vec<&str> {
    sweep
        .runs()
        .filter_map(|run| run.results.analysis.comparison.as_ref())
        .flat_map(|comparison| &comparison.factors)
        .map(|factor| factor.key.as_str())
        .unique()
        .collect()
}

/// A row of `results.csv`. `start` has the cells that identify the run.
fn result_row(start: &str, measurement: &Measurement, warnings: &str) -> String {
    let interval = measurement.bounds(Level::P95);
    format!(
        "{start},{},{},{},{},{},{},{},{warnings},{}",
        cell(&measurement.key),
        number(measurement.sample.value()),
        number(interval.map(|[low, _]| low)),
        number(interval.map(|[_, high]| high)),
        measurement.sample.size(),
        number(measurement.theory),
        measurement.too_few_samples().is_some(),
        cell(measurement.caveat.as_deref().unwrap_or_default())
    )
}

/// A row of `runs.csv`. `start` has the cells that identify the run.
fn run_row(start: String, results: &Results, warnings: String, factor_keys: &[&str]) -> String {
    let totals = &results.totals;
    let comparison = results.analysis.comparison.as_ref();
    let mut row = vec![
        start,
        totals.blocks.to_string(),
        totals.stale_blocks.to_string(),
        integer(totals.height),
        integer(totals.reorgs),
        totals.deepest_reorg.to_string(),
        number(totals.median_delay),
        number(totals.p95_delay),
        integer(totals.largest_block),
        warnings,
        number(comparison.and_then(|comparison| comparison.adjusted)),
    ];
    let measured =
        |key: &str| comparison?.factors.iter().find(|factor| factor.key == key)?.measured;
    row.extend(factor_keys.iter().map(|key| number(measured(key))));
    let percentile = |rank| totals.delay_percentiles.get(&rank).copied();
    let last_values = [Some(totals.difficulty), totals.mean_delay, percentile(90), percentile(99)];
    row.extend(last_values.map(number));
    row.join(",")
}

/// Writes `results.csv` and `runs.csv`.
fn write_tables(out: &Path, sweep: &Sweep) -> Result<(), LabError> {
    let keys = leading_cells(&sweep.keys);
    let factor_keys = factor_keys(sweep);
    let factor_columns: String = factor_keys.iter().flat_map(|key| [",measured_", key]).collect();
    let mut results_csv = Output::csv(out, RESULTS, format_args!("run,{keys}{RESULT_COLUMNS}"))?;
    let runs_header = format!("run,{keys}{RUN_COLUMNS}{factor_columns},{LAST_RUN_COLUMNS}");
    let mut runs_csv = Output::csv(out, RUNS, runs_header)?;

    let key_warnings = sweep.key_warnings();
    for SweepRun { point, directory, results } in sweep.runs() {
        let values = leading_cells(&point.values);
        let is_overloaded = results.overload.is_some();
        let start =
            format!("{directory},{values}{},{},{is_overloaded}", results.seed, results.status);
        let warnings = results.warnings.iter().chain(&key_warnings).join(" | ");
        let warnings = cell(&warnings).into_owned();
        for measurement in &results.analysis.measurements {
            results_csv.line(result_row(&start, measurement, &warnings))?;
        }
        runs_csv.line(run_row(start, results, warnings, &factor_keys))?;
    }
    results_csv.flush()?;
    runs_csv.flush()
}

/// Writes `results.csv`, `runs.csv`, the summary, the report and its plots into `out`.
pub fn write_sweep(out: &Path, sweep: &Sweep) -> Result<(), LabError> {
    write_tables(out, sweep)?;
    write_summary(out, &SweepSummary::new(sweep))?;
    let (page, plots) = sweep_page::render(sweep);
    write(out, REPORT, page.into_string())?;
    plot_files::write(out, &plots)
}

//! Writes the files that cover all runs of a sweep.

use std::fmt::Display;
use std::path::Path;

use itertools::Itertools;
use quarry_core::util::format::significant;

use super::files::{LAST_RUN_COLUMNS, REPORT, RESULT_COLUMNS, RESULTS, RUN_COLUMNS, RUNS};
use super::output::{Output, write, write_summary};
use super::summary::SweepSummary;
use super::sweep::Sweep;
use super::{plot_files, sweep_page};
use crate::error::LabError;
use crate::model::spreadsheet::cell;
use crate::statistics::Level;

/// A number with at least six decimals and six significant digits, or an empty cell.
fn number(value: Option<f64>) -> String {
    value.map(|value| significant(value, 6, 6)).unwrap_or_default()
}

fn integer(value: Option<impl Display>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Writes `results.csv`, `runs.csv`, the summary, the report and its plots into `out`.
pub fn write_sweep(out: &Path, sweep: &Sweep) -> Result<(), LabError> {
    let cells =
        |texts: &[String]| -> String { texts.iter().map(|text| cell(text) + ",").collect() };
    let comparisons = (sweep.runs()).filter_map(|(_, _, run)| run.analysis.comparison.as_ref());
    let factors = comparisons.flat_map(|comparison| &comparison.factors);
    let factors: Vec<&str> = factors.map(|factor| factor.key.as_str()).unique().collect();
    let keys = cells(&sweep.keys);
    let measured: String = factors.iter().flat_map(|key| [",measured_", key]).collect();
    let mut results = Output::csv(out, RESULTS, format_args!("run,{keys}{RESULT_COLUMNS}"))?;
    let mut runs = Output::csv(
        out,
        RUNS,
        format_args!("run,{keys}{RUN_COLUMNS}{measured},{LAST_RUN_COLUMNS}"),
    )?;
    let of_sweep = sweep.own_warnings();
    for (point, directory, run) in sweep.runs() {
        let (values, is_overloaded) = (cells(&point.values), run.overload.is_some());
        let start = format!("{directory},{values}{},{},{is_overloaded}", run.seed, run.status);
        let warnings = cell(&[&run.warnings[..], &of_sweep].concat().join(" | ")).into_owned();
        for found in &run.analysis.measurements {
            let interval = found.bounds(Level::P95);
            results.line(format_args!(
                "{start},{},{},{},{},{},{},{},{warnings},{}",
                cell(&found.key),
                number(found.sample.value()),
                number(interval.map(|[low, _]| low)),
                number(interval.map(|[_, high]| high)),
                found.sample.size(),
                number(found.theory),
                found.too_few_samples().is_some(),
                cell(found.caveat.as_deref().unwrap_or_default())
            ))?;
        }
        let (totals, comparison) = (&run.totals, run.analysis.comparison.as_ref());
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
        row.extend(factors.iter().map(|key| number(measured(key))));
        let percentile = |rank| totals.delay_percentiles.get(&rank).copied();
        row.extend(
            [Some(totals.difficulty), totals.mean_delay, percentile(90), percentile(99)]
                .map(number),
        );
        runs.line(row.join(","))?;
    }
    results.flush()?;
    runs.flush()?;
    write_summary(out, &SweepSummary::new(sweep))?;
    let (page, plots) = sweep_page::render(sweep);
    write(out, REPORT, page.into_string())?;
    plot_files::write(out, &plots)
}

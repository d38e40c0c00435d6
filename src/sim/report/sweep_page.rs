//! `report.html` of a sweep.
//!
//! A point of a sweep is one combination of the swept values. Its repeats are pooled into one
//! sample.

use maud::{Markup, html};
use quarry_core::util::format;

use super::files::REPORT;
use super::measurement::{
    GAMMA, MODEL_AGREEMENT, Measurement, Prominence, REVENUE, TRAFFIC_RATE, Unit, find,
};
use super::page::{self, measurement_table, table_head};
use super::plot::Plot;
use super::run::Totals;
use super::run_plots::reorg_rate_plot;
use super::status::Status;
use super::sweep::{Point, Sweep, SweepRun};
use super::sweep_plots::{Pooled, sweep_plots, sweep_theory_plot};

/// Maximum number of points in a table, and of runs in the list. The CSV files have them all.
const MAX_ROWS: usize = 1_000;
/// This many measurements from the start of the list are always shown.
const LEADING_MEASUREMENTS: usize = 2;

/// A table of the measurement with the key of `wanted`, with a row for each point.
fn table(sweep: &Sweep, pooled: &[Pooled<'_>], wanted: &Measurement) -> Markup {
    let rows = pooled.iter().filter_map(|Pooled { point, measurements }| {
        let has_warnings = point.runs.iter().any(|(_, run)| !run.warnings.is_empty());
        let remark = if has_warnings { " (see the warnings)" } else { "" };
        Some((sweep.label(point) + remark, find(measurements, &wanted.key)?))
    });
    let assumes_no_ties_won = wanted.key == REVENUE
        && wanted.theory.is_some()
        && sweep.points.iter().all(|point| point.scenario.config.model.known_gamma().is_none());
    let heading = if assumes_no_ties_won {
        format!("{}, beside the theory at γ = 0", wanted.label)
    } else {
        wanted.label.clone()
    };
    measurement_table(&heading, "Values", rows.take(MAX_ROWS))
}

/// The mean of a total over those runs of a point that have it.
fn mean(point: &Point, total: fn(&Totals) -> Option<f64>) -> Option<f64> {
    let values: Vec<f64> = point.runs.iter().filter_map(|(_, run)| total(&run.totals)).collect();
    (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
}

fn totals_row(sweep: &Sweep, point: &Point) -> Markup {
    let deepest_reorg = point.runs.iter().map(|(_, run)| run.totals.deepest_reorg).max();
    let difficulty = mean(point, |totals| Some(totals.difficulty));
    html! {
        tr {
            th scope="row" { (sweep.label(point)) }
            td { (Unit::Seconds.format(mean(point, |totals| totals.median_delay))) }
            td { (Unit::Seconds.format(mean(point, |totals| totals.p95_delay))) }
            td { (deepest_reorg.unwrap_or(0)) }
            td { @if let Some(difficulty) = difficulty { (format!("{difficulty:.2}")) } @else { "–" } }
        }
    }
}

/// The totals that have no interval, each as the mean over a point's runs.
fn totals_table(sweep: &Sweep) -> Markup {
    let columns =
        ["Values", "Median delay", "95th percentile", "Deepest reorg", "Difficulty at the end"];
    html! {
        section.card {
            h2 { "Delays, reorgs and difficulty" }
            .scroll { table {
                (table_head(&columns))
                tbody { @for point in sweep.points.iter().take(MAX_ROWS) { (totals_row(sweep, point)) } }
            } }
            p.muted { "The delays and the difficulty are means over the repeats." }
        }
    }
}

/// The measurements of repeats without any swept key.
fn repeats_table(measurements: &[Measurement]) -> Markup {
    let rows = measurements
        .iter()
        .filter(|row| row.prominence != Prominence::Reorgs)
        .map(|row| (row.label.clone(), row));
    measurement_table("All runs together", "", rows)
}

/// The parameters that are not swept, and the number of runs.
fn facts(sweep: &Sweep) -> Vec<String> {
    let scenario = &sweep.points[0].scenario;
    let mut facts: Vec<_> = scenario
        .parameters
        .keys()
        .zip(scenario.parameter_list())
        .filter(|(key, _)| !sweep.keys.contains(key))
        .map(|(_, setting)| setting)
        .collect();
    facts.push(format::count(sweep.runs().count(), "run"));
    facts
}

/// The banners for overloaded runs, and for tables that are cut short.
fn banners(sweep: &Sweep) -> Markup {
    let overloaded = sweep.runs().filter(|run| run.results.overload.is_some()).count();
    html! {
        @if overloaded > 0 {
            p.banner.warn {
                strong { "The machine was overloaded" } " in " (format::count(overloaded, "run"))
                ". Their delays and stale rates include the wait for a CPU."
            }
        }
        @if sweep.runs().count() > MAX_ROWS {
            p.banner {
                "The tables and the list of runs end after " (MAX_ROWS)
                " rows. results.csv and runs.csv have all runs."
            }
        }
    }
}

fn run_list(sweep: &Sweep) -> Markup {
    html! {
        section.card {
            h2 { "Runs" }
            ol.highlights { @for run in sweep.runs().take(MAX_ROWS) { (run_entry(sweep, &run)) } }
        }
    }
}

fn run_entry(sweep: &Sweep, run: &SweepRun<'_>) -> Markup {
    let results = run.results;
    html! {
        li {
            a href={ (run.directory) "/" (REPORT) } { (run.directory) }
            div {
                strong { (sweep.label(run.point)) } " " span.muted { "seed " (results.seed) } " "
                @if results.status != Status::Passed {
                    @let error = results.error.as_deref().unwrap_or_default();
                    span.bad { "✗ " (results.status) " " (error) } " "
                }
                @if results.overload.is_some() { span.warn { "overloaded" } " " }
                @if !results.warnings.is_empty() {
                    span.warn { (format::count(results.warnings.len(), "warning")) }
                }
                @if let Some(result) = results.analysis.headline() { br; (result) }
                @if let Some(explanation) = results.analysis.explanation() {
                    br;
                    span.muted { (explanation) }
                }
            }
        }
    }
}

/// The measurements that get a plot and a table. The main result comes first.
fn shown_measurements(measurements: &[Measurement]) -> Vec<&Measurement> {
    let is_notable = |measurement: &&Measurement| {
        measurement.prominence == Prominence::Featured
            || [GAMMA, TRAFFIC_RATE, MODEL_AGREEMENT].contains(&measurement.key.as_str())
    };
    let leading = measurements.iter().take(LEADING_MEASUREMENTS);
    let others = measurements.iter().skip(LEADING_MEASUREMENTS).filter(is_notable);
    leading.chain(others).collect()
}

/// The main result on the curve of its theory if that is possible, and otherwise against the swept
/// key.
fn main_plots(sweep: &Sweep, pooled: &[Pooled<'_>], main_result: &Measurement) -> Vec<Plot> {
    let against_key = sweep_plots(sweep, pooled, main_result);
    let Some(on_curve) = sweep_theory_plot(sweep, pooled) else {
        return against_key;
    };
    // The theory's curves start at 0, so they do not suit a logarithmic axis.
    let is_logarithmic = on_curve.is_logarithmic() || against_key.iter().any(Plot::is_logarithmic);
    if is_logarithmic { against_key } else { vec![on_curve] }
}

fn all_plots(sweep: &Sweep, pooled: &[Pooled<'_>], shown: &[&Measurement]) -> Vec<Plot> {
    let mut plots = Vec::new();
    if let Some((main_result, others)) = shown.split_first() {
        plots.extend(main_plots(sweep, pooled, main_result));
        for measurement in others {
            plots.extend(sweep_plots(sweep, pooled, measurement));
        }
    }
    let series =
        pooled.iter().map(|Pooled { point, measurements }| (sweep.label(point), &measurements[..]));
    plots.extend(reorg_rate_plot(series));
    plots
}

/// Returns the page, and the plots on it.
pub(super) fn render(sweep: &Sweep) -> (Markup, Vec<Plot>) {
    let pooled: Vec<_> =
        sweep.points.iter().map(|point| Pooled { point, measurements: point.pooled() }).collect();
    // Take the longest list, because a point without traffic lacks that measurement.
    let measurements = pooled
        .iter()
        .map(|pooled| &pooled.measurements[..])
        .max_by_key(|measurements| measurements.len())
        .unwrap_or_default();
    let shown = shown_measurements(measurements);
    let plots = all_plots(sweep, &pooled, &shown);

    let body = html! {
        (banners(sweep))
        (page::warnings(&sweep.distinct_warnings()))
        .grid { @for plot in &plots { (plot.render()) } }
        (page::limits(&sweep.limits()))
        @if !sweep.keys.is_empty() {
            @for measurement in &shown { (table(sweep, &pooled, measurement)) }
            (totals_table(sweep))
        } @else if !measurements.is_empty() {
            (repeats_table(measurements))
            (page::reorg_events(measurements))
        }
        (run_list(sweep))
    };
    let scenario = &sweep.points[0].scenario;
    (page::document(scenario, &facts(sweep), sweep.status, &body), plots)
}

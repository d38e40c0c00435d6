//! `report.html` of a sweep.

use maud::{Markup, html};
use quarry_core::util::format;

use super::files::REPORT;
use super::measurement::{
    GAMMA, MODEL_AGREEMENT, Measurement, Prominence, REVENUE, TRAFFIC_RATE, Unit, find,
};
use super::page::{self, measurements};
use super::plot::Plot;
use super::run::Totals;
use super::run_plots::reorg_rate_plot;
use super::status::Status;
use super::sweep::{Point, Sweep};
use super::sweep_plots::{Pooled, sweep_plots, sweep_theory_plot};

/// Maximum number of points in a table, and of runs in the list. The CSV files have them all.
const MAX_ROWS: usize = 1_000;

/// One measurement at each point.
fn table(sweep: &Sweep, pooled: &[Pooled<'_>], wanted: &Measurement) -> Markup {
    let rows = pooled.iter().filter_map(|(at, all)| {
        let has_warnings = at.runs.iter().any(|(_, run)| !run.warnings.is_empty());
        let remark = if has_warnings { " (see the warnings)" } else { "" };
        Some((sweep.label(at) + remark, find(all, &wanted.key)?))
    });
    let assumes_no_ties_won = |at: &Point| at.scenario.config.model.known_gamma().is_none();
    let heading = match (wanted.key.as_str(), wanted.theory) {
        (REVENUE, Some(_)) if sweep.points.iter().all(assumes_no_ties_won) => {
            format!("{}, beside the theory at γ = 0", wanted.label)
        }
        _ => wanted.label.clone(),
    };
    measurements(&heading, "Values", rows.take(MAX_ROWS))
}

/// The totals that have no interval, each as the mean over a point's runs.
fn totals_table(sweep: &Sweep) -> Markup {
    let mean = |at: &Point, value: fn(&Totals) -> Option<f64>| {
        let values = Vec::from_iter(at.runs.iter().filter_map(|(_, run)| value(&run.totals)));
        (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
    };
    let number = |value: Option<f64>| value.map_or("–".to_owned(), |value| format!("{value:.2}"));
    html! {
        section.card {
            h2 { "Delays, reorgs and difficulty" }
            .scroll { table {
                thead { tr { th { "Values" } th { "Median delay" } th { "95th percentile" } th { "Deepest reorg" } th { "Difficulty at the end" } } }
                tbody { @for at in sweep.points.iter().take(MAX_ROWS) { tr {
                    th scope="row" { (sweep.label(at)) }
                    td { (Unit::Seconds.format(mean(at, |totals| totals.median_delay))) }
                    td { (Unit::Seconds.format(mean(at, |totals| totals.p95_delay))) }
                    td { (at.runs.iter().map(|(_, run)| run.totals.deepest_reorg).max().unwrap_or(0)) }
                    td { (number(mean(at, |totals| Some(totals.difficulty)))) }
                } } }
            } }
            p.muted { "The delays and the difficulty are means over the repeats." }
        }
    }
}

/// Returns the page, and the plots on it.
pub(super) fn render(sweep: &Sweep) -> (Markup, Vec<Plot>) {
    let scenario = &sweep.points[0].scenario;
    let pooled = Vec::from_iter(sweep.points.iter().map(|at| (at, at.pooled())));
    let fixed = scenario.parameters.keys().zip(scenario.parameter_list());
    let mut facts: Vec<_> =
        fixed.filter(|(key, _)| !sweep.keys.contains(key)).map(|(_, pair)| pair).collect();
    facts.push(format::count(sweep.runs().count(), "run"));
    let overloaded = sweep.runs().filter(|(_, _, run)| run.overload.is_some()).count();
    // A point without traffic lacks that measurement.
    let all = pooled.iter().map(|(_, all)| &all[..]).max_by_key(|all| all.len());
    let all = all.unwrap_or_default();
    let is_shown = |index: usize, found: &Measurement| {
        index < 2
            || found.prominence == Prominence::Featured
            || [GAMMA, TRAFFIC_RATE, MODEL_AGREEMENT].contains(&found.key.as_str())
    };
    let shown = all.iter().enumerate().filter(|(index, found)| is_shown(*index, found));
    let plots = shown.clone().flat_map(|(index, wanted)| {
        let on_curve = (index == 0).then(|| sweep_theory_plot(sweep, &pooled)).flatten();
        // The theory's curves start at 0, so they do not suit a logarithmic axis.
        let plots = sweep_plots(sweep, &pooled, wanted);
        let is_linear = !plots.iter().chain(&on_curve).any(Plot::is_logarithmic);
        on_curve.filter(|_| is_linear).map_or(plots, |plot| vec![plot])
    });
    let of_reorgs = reorg_rate_plot(pooled.iter().map(|(at, all)| (sweep.label(at), &all[..])));
    let plots: Vec<_> = plots.chain(of_reorgs).collect();
    let body = html! {
        @if overloaded > 0 {
            p.banner.warn { strong { "The machine was overloaded" } " in " (format::count(overloaded, "run")) ". Their delays and stale rates include the wait for a CPU." }
        }
        @if sweep.runs().count() > MAX_ROWS {
            p.banner { "The tables and the list of runs end after " (MAX_ROWS) " rows. results.csv and runs.csv have all runs." }
        }
        (page::warnings(&sweep.distinct_warnings()))
        .grid { @for plot in &plots { (plot.render()) } }
        (page::limits(&sweep.limits()))
        @if !sweep.keys.is_empty() {
            @for (_, wanted) in shown { (table(sweep, &pooled, wanted)) }
            (totals_table(sweep))
        } @else if !all.is_empty() {
            (measurements("All runs together", "", all.iter().filter(|found| found.prominence != Prominence::Reorgs).map(|found| (found.label.clone(), found))))
            (page::reorg_events(all))
        }
        section.card {
            h2 { "Runs" }
            ol.highlights { @for (at, directory, run) in sweep.runs().take(MAX_ROWS) { li {
                a href={ (directory) "/" (REPORT) } { (directory) }
                div {
                    strong { (sweep.label(at)) } " " span.muted { "seed " (run.seed) } " "
                    @if run.status != Status::Passed { span.bad { "✗ " (run.status) " " (run.error.as_deref().unwrap_or_default()) } " " }
                    @if run.overload.is_some() { span.warn { "overloaded" } " " }
                    @if !run.warnings.is_empty() { span.warn { (format::count(run.warnings.len(), "warning")) } }
                    @if let Some(result) = run.analysis.headline() { br; (result) }
                    @if let Some(explanation) = run.analysis.explanation() { br; span.muted { (explanation) } }
                }
            } } }
        }
    };
    (page::document(scenario, &facts, sweep.status, &body), plots)
}

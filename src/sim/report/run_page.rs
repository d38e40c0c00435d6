//! `report.html` of one run.

use std::collections::HashMap;

use maud::{Markup, html};
use quarry_core::util::format;
use quarry_core::util::units::format_duration;

use super::analysis::Analysis;
use super::block_tree;
use super::highlights::Highlights;
use super::measurement::{
    GAMMA, MEAN_INTERVAL, Measurement, Prominence, REVENUE_PER_HOUR_PREFIX, REVENUE_PREFIX,
    STALE_RATE_PREFIX, Unit, find,
};
use super::miners::miners;
use super::page::{
    agreement, check_mark, document, limits, measurement_table, reorg_events, table_head, warnings,
};
use super::plot::Plot;
use super::run::{Results, Run};
use super::run_plots::{
    delay_plot, difficulty_plot, earnings_plot, growth_plot, interval_plot, reorg_plot,
    reorg_rate_plot, share_plot,
};
use super::theory_plot::theory_plot;
use crate::model::config::LabConfig;
use crate::scenario::condition::Check;
use crate::scenario::observations::Observations;
use crate::scenario::tally::Tally;

/// The main result on the curve of its theory.
fn comparison_plot(analysis: &Analysis) -> Option<Plot> {
    let result = analysis.headline()?;
    let comparison = analysis.comparison.as_ref()?;
    let gamma = find(&analysis.measurements, GAMMA).and_then(|gamma| gamma.sample.value());
    Some(theory_plot(comparison, result, &[(comparison.position, result)], gamma))
}

/// What the theory of the main result assumes, beside what was measured.
fn comparison_table(analysis: &Analysis) -> Option<Markup> {
    let result = analysis.headline()?;
    let comparison = analysis.comparison.as_ref()?;
    Some(html! {
        section.card {
            h2 { "What the theory assumes" }
            p.muted { (comparison.formula.source()) }
            table.wrap {
                (table_head(&["", "Assumed", "This run"]))
                tbody {
                    @for factor in &comparison.factors { tr {
                        th scope="row" { (factor.label) }
                        td { (factor.unit.format(factor.assumed)) }
                        td { (factor.unit.format(factor.measured)) }
                    } }
                    tr {
                        th scope="row" { strong { "The formula's result" } }
                        td { strong { (result.format(result.theory)) } }
                        td { strong { (result.format(comparison.adjusted)) } }
                    }
                }
            }
        }
    })
}

/// A value with its interval below it.
fn measurement_cell(measurement: Option<&Measurement>) -> Markup {
    html! {
        td {
            @if let Some(measurement) = measurement {
                (measurement.value())
                br;
                span.muted { (measurement.interval()) }
                @if measurement.too_few_samples().is_some() { br; (agreement(measurement, "")) }
            } @else {
                "–"
            }
        }
    }
}

/// What has become of the blocks of each group, and of each node outside the groups.
fn miner_table(config: &LabConfig, seen: &Observations, analysis: &Analysis) -> Markup {
    let by_key: HashMap<_, _> =
        analysis.measurements.iter().map(|measurement| (&measurement.key, measurement)).collect();
    let columns = [
        "",
        "Nodes",
        "Hash rate",
        "Blocks found",
        "Stale",
        "Share of the main chain",
        "Main-chain blocks",
    ];
    html! {
        section.card {
            h2 { "Miners" }
            .scroll { table {
                (table_head(&columns))
                tbody { @for miner in miners(config, seen) { tr {
                    th scope="row" { (miner.name) }
                    td { (miner.nodes.clone().count()) }
                    td { (Unit::Fraction.format(miner.share(config))) }
                    td { (miner.blocks_found(seen)) }
                    @for prefix in [STALE_RATE_PREFIX, REVENUE_PREFIX, REVENUE_PER_HOUR_PREFIX] {
                        @let key = format!("{prefix}{}", miner.name);
                        (measurement_cell(by_key.get(&key).copied()))
                    }
                } } }
            } }
            p.muted { "Below each value is its 95 % interval." }
        }
    }
}

/// The banners for the run's error, for an overloaded machine, and for its warnings.
fn problems(results: &Results) -> Markup {
    html! {
        @if let Some(error) = &results.error { p.banner.bad { (error) } }
        @if let Some(why) = &results.overload {
            p.banner.warn {
                strong { "The machine was overloaded: " } (why) ". "
                "Delays and stale rates include the wait for a CPU. Use fewer nodes or a longer \
                 block time."
            }
        }
        (warnings(&results.warnings))
    }
}

/// The parameters, the size, the seed and the duration of the run.
fn facts(run: &Run<'_>) -> Vec<String> {
    let scenario = run.scenario;
    let mut facts = scenario.parameter_list();
    facts.push(format::count(scenario.config.nodes.len(), "node"));
    if let Some(block_time) = scenario.config.block_time
        && !scenario.parameters.contains_key("block_time")
    {
        facts.push(format!("block time {}", format_duration(block_time)));
    }
    facts.push(format!("seed {}", run.results.seed));
    facts.push(format!("ran {}", format::duration(run.duration() as u64)));
    facts
}

/// The main result and the totals, in large figures.
fn tiles(results: &Results) -> Markup {
    let totals = &results.totals;
    html! {
        .tiles {
            @if let Some(result) = results.analysis.headline() {
                .card.main {
                    span { (result.label) }
                    strong { (result.value()) }
                    span { "95 % interval " (result.interval()) ", " (result.size()) }
                    @if result.theory.is_none() && result.too_few_samples().is_some() {
                        (agreement(result, ""))
                    }
                }
                @if let Some(theory) = result.theory {
                    .card {
                        span { "Theory" }
                        strong { (result.format(theory)) }
                        (agreement(result, " the 95 % interval"))
                    }
                }
            }
            .card {
                span { "Blocks found" }
                strong { (totals.blocks) }
                span { (totals.stale_blocks) " stale" }
            }
            @if let Some(reorgs) = totals.reorgs {
                .card {
                    span { "Reorgs" }
                    strong { (reorgs) }
                    span { "deepest: " (format::count(totals.deepest_reorg, "block")) }
                }
            }
            @if totals.median_delay.is_some() {
                .card {
                    span { "Median delay" }
                    strong { (Unit::Seconds.format(totals.median_delay)) }
                    span { "95th percentile " (Unit::Seconds.format(totals.p95_delay)) }
                }
            }
        }
    }
}

/// How the run compares with its theory and with the simulator.
fn explanations(results: &Results) -> Markup {
    let analysis = &results.analysis;
    html! {
        @if let Some(caveat) = analysis.headline().and_then(|result| result.caveat.as_ref()) {
            p.banner.warn { strong { "The theory does not fit this run exactly. " } "It " (caveat) "." }
        }
        @if let Some(explanation) = analysis.explanation() { p.banner { (explanation) } }
        @if let Some(check) = analysis.cross_check(results.overload.is_some()) {
            p.banner { strong { "Cross-check. " } (check) }
        }
    }
}

fn assertions(checks: &[Check]) -> Markup {
    html! {
        @if !checks.is_empty() {
            section.card {
                h2 { "Assertions" }
                ul.plain { @for check in checks {
                    li { (check_mark(check.passed, "passed", "failed")) " " (check) }
                } }
            }
        }
    }
}

fn what_happened(highlights: &Highlights) -> Markup {
    html! {
        @if !highlights.entries.is_empty() {
            section.card {
                h2 { "What happened" }
                ol.highlights { @for entry in &highlights.entries { li {
                    span.muted { (format!("{:.1} s", entry.time)) }
                    div.muted[entry.title.is_empty()] {
                        @if entry.is_warning { strong.warn { "Warning: " } }
                        @if !entry.title.is_empty() { strong { (entry.title) } br; }
                        (entry.text)
                    }
                } } }
            }
        }
    }
}

/// The table of the measurements that have no other table.
fn listed_measurements(measurements: &[Measurement]) -> Markup {
    if measurements.iter().all(|measurement| measurement.sample.size() == 0) {
        return html! {};
    }
    let rows = measurements
        .iter()
        .filter(|row| matches!(row.prominence, Prominence::Listed | Prominence::Featured))
        .map(|row| (row.label.clone(), row));
    measurement_table("Measurements", "", rows)
}

/// The plots of the blocks. There are none unless the run has mined continuously, and has found a
/// block.
fn mining_plots(run: &Run<'_>, tally: &Tally) -> Vec<Plot> {
    let seen = run.seen;
    let analysis = &run.results.analysis;
    let Some(interval) = find(&analysis.measurements, MEAN_INTERVAL).filter(|_| seen.found > 0)
    else {
        return Vec::new();
    };
    let mut plots = Vec::new();
    plots.extend(difficulty_plot(seen, tally));
    plots.extend(earnings_plot(run.scenario, seen, tally));
    plots.push(growth_plot(seen, tally));
    plots.push(share_plot(analysis));
    plots.extend(interval_plot(tally, interval.theory));
    plots.extend(delay_plot(seen));
    if run.results.totals.reorgs.is_some() {
        plots.extend(reorg_plot(seen));
    }
    let unlabelled_series = (String::new(), &analysis.measurements[..]);
    plots.extend(reorg_rate_plot([unlabelled_series].into_iter()));
    plots
}

/// Returns the page, and the plots on it.
pub(super) fn render(run: &Run<'_>) -> (Markup, Vec<Plot>) {
    let Run { scenario, seen, .. } = *run;
    let results = &run.results;
    let analysis = &results.analysis;
    let tally = seen.tally();
    let comparison_plot = comparison_plot(analysis);
    let mining_plots = mining_plots(run, &tally);
    let has_mined = !mining_plots.is_empty();

    let body = html! {
        (problems(results))
        (tiles(results))
        (explanations(results))
        (limits(&results.limits))
        @if let (Some(plot), Some(table)) = (&comparison_plot, comparison_table(analysis)) {
            .grid { (plot.render()) (table) }
        }
        @if seen.found > 0 { (block_tree::render(&scenario.config.groups, seen, &tally)) }
        (assertions(&results.checks))
        (what_happened(run.highlights))
        (listed_measurements(&analysis.measurements))
        @if has_mined { (miner_table(&scenario.config, seen, analysis)) }
        (reorg_events(&analysis.measurements))
        @if has_mined { .grid { @for plot in &mining_plots { (plot.render()) } } }
    };
    let page = document(scenario, &facts(run), results.status, &body);
    (page, comparison_plot.into_iter().chain(mining_plots).collect())
}

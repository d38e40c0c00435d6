//! `report.html` of one run.

use std::collections::HashMap;

use maud::{Markup, html};
use quarry_core::util::format;
use quarry_core::util::units::format_duration;

use super::analysis::Analysis;
use super::block_tree;
use super::measurement::{
    GAMMA, MEAN_INTERVAL, Prominence, REVENUE_PER_HOUR_PREFIX, REVENUE_PREFIX, STALE_RATE_PREFIX,
    Unit, find,
};
use super::miners::miners;
use super::page::{agreement, document, limits, measurements, reorg_events, verdict, warnings};
use super::plot::Plot;
use super::run::{Results, Run};
use super::run_plots::{
    delay_plot, difficulty_plot, earnings_plot, growth_plot, interval_plot, reorg_plot,
    reorg_rate_plot, share_plot,
};
use super::theory_plot::theory_plot;
use crate::model::config::LabConfig;
use crate::scenario::observations::Observations;

fn comparison(analysis: &Analysis, mut show: impl FnMut(Plot) -> Markup) -> Option<Markup> {
    let (result, comparison) = (analysis.headline()?, analysis.comparison.as_ref()?);
    let gamma = find(&analysis.measurements, GAMMA).and_then(|gamma| gamma.sample.value());
    Some(html! {
        .grid {
            (show(theory_plot(comparison, result, &[(comparison.position, result)], gamma)))
            section.card {
                h2 { "What the theory assumes" }
                p.muted { (comparison.formula.source()) }
                table.wrap {
                    thead { tr { th {} th { "Assumed" } th { "This run" } } }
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
        }
    })
}

/// What has become of the blocks of each group, and of each node outside the groups.
fn miner_table(config: &LabConfig, seen: &Observations, analysis: &Analysis) -> Markup {
    let by_key: HashMap<_, _> =
        analysis.measurements.iter().map(|found| (&found.key, found)).collect();
    let cell = |prefix: &str, name: &str| {
        let found = by_key.get(&format!("{prefix}{name}")).copied();
        html! { td { @if let Some(found) = found { (found.value()) br; span.muted { (found.interval()) } @if found.too_few_samples().is_some() { br; (agreement(found, "")) } } @else { "–" } } }
    };
    html! {
        section.card {
            h2 { "Miners" }
            .scroll { table {
                thead { tr { th {} th { "Nodes" } th { "Hash rate" } th { "Blocks found" } th { "Stale" } th { "Share of the main chain" } th { "Main-chain blocks" } } }
                tbody { @for miner in miners(config, seen) { tr {
                    th scope="row" { (miner.name) }
                    td { (miner.nodes.clone().count()) }
                    td { (Unit::Fraction.format(miner.share(config))) }
                    td { (miner.found(seen)) }
                    @for prefix in [STALE_RATE_PREFIX, REVENUE_PREFIX, REVENUE_PER_HOUR_PREFIX] { (cell(prefix, miner.name)) }
                } } }
            } }
            p.muted { "Below each value is its 95 % interval." }
        }
    }
}

fn problems(results: &Results) -> Markup {
    html! {
        @if let Some(error) = &results.error { p.banner.bad { (error) } }
        @if let Some(why) = &results.overload {
            p.banner.warn {
                strong { "The machine was overloaded: " } (why) ". "
                "Delays and stale rates include the wait for a CPU. Use fewer nodes or a longer block time."
            }
        }
        (warnings(&results.warnings))
    }
}

/// Returns the page, and the plots on it.
pub(super) fn render(run: &Run<'_>) -> (Markup, Vec<Plot>) {
    let (scenario, seen, results) = (run.scenario, run.seen, &run.results);
    let (analysis, config) = (&results.analysis, &scenario.config);
    let mut facts = scenario.parameter_list();
    facts.push(format::count(config.nodes.len(), "node"));
    let block_time = config.block_time.filter(|_| !scenario.parameters.contains_key("block_time"));
    facts.extend(block_time.map(|time| format!("block time {}", format_duration(time))));
    facts.extend([
        format!("seed {}", results.seed),
        format!("ran {}", format::duration(run.duration() as u64)),
    ]);
    let (totals, tally) = (&results.totals, seen.tally());
    let interval = find(&analysis.measurements, MEAN_INTERVAL);
    let mut plots = Vec::new();
    let mut show = |plot: Plot| {
        let figure = plot.render();
        plots.push(plot);
        figure
    };
    let body = html! {
        (problems(results))
        .tiles {
            @if let Some(result) = analysis.headline() {
                .card.main {
                    span { (result.label) } strong { (result.value()) } span { "95 % interval " (result.interval()) ", " (result.size()) }
                    @if result.theory.is_none() && result.too_few_samples().is_some() { (agreement(result, "")) }
                }
                @if let Some(theory) = result.theory {
                    .card { span { "Theory" } strong { (result.format(theory)) } (agreement(result, " the 95 % interval")) }
                }
            }
            .card { span { "Blocks found" } strong { (totals.blocks) } span { (totals.stale_blocks) " stale" } }
            @if let Some(reorgs) = totals.reorgs {
                .card { span { "Reorgs" } strong { (reorgs) } span { "deepest: " (format::count(totals.deepest_reorg, "block")) } }
            }
            @if totals.median_delay.is_some() {
                .card { span { "Median delay" } strong { (Unit::Seconds.format(totals.median_delay)) } span { "95th percentile " (Unit::Seconds.format(totals.p95_delay)) } }
            }
        }
        @if let Some(caveat) = analysis.headline().and_then(|result| result.caveat.as_ref()) {
            p.banner.warn { strong { "The theory does not fit this run exactly. " } "It " (caveat) "." }
        }
        @if let Some(explanation) = analysis.explanation() { p.banner { (explanation) } }
        @if let Some(check) = analysis.cross_check(results.overload.is_some()) { p.banner { strong { "Cross-check. " } (check) } }
        (limits(&results.limits))
        @if let Some(comparison) = comparison(analysis, &mut show) { (comparison) }
        @if seen.found > 0 { (block_tree::render(&config.groups, seen, &tally)) }
        @if !results.checks.is_empty() {
            section.card {
                h2 { "Assertions" }
                ul.plain { @for check in &results.checks { li { (verdict(check.passed, "passed", "failed")) " " (check) } } }
            }
        }
        @if !run.highlights.0.is_empty() {
            section.card {
                h2 { "What happened" }
                ol.highlights { @for entry in &run.highlights.0 { li {
                    span.muted { (format!("{:.1} s", entry.time)) }
                    div.muted[entry.title.is_empty()] {
                        @if entry.is_warning { strong.warn { "Warning: " } }
                        @if !entry.title.is_empty() { strong { (entry.title) } br; }
                        (entry.text)
                    }
                } } }
            }
        }
        @if analysis.measurements.iter().any(|found| found.sample.size() > 0) {
            (measurements("Measurements", "", analysis.measurements.iter().filter(|found| matches!(found.prominence, Prominence::Listed | Prominence::Featured)).map(|found| (found.label.clone(), found))))
        }
        @if seen.found > 0 && interval.is_some() { (miner_table(config, seen, analysis)) }
        (reorg_events(&analysis.measurements))
        @if let Some(interval) = interval.filter(|_| seen.found > 0) {
            .grid {
                @for plot in difficulty_plot(seen, &tally).into_iter().chain(earnings_plot(scenario, seen, &tally)) { (show(plot)) }
                (show(growth_plot(seen, &tally)))
                (show(share_plot(analysis)))
                @for plot in interval_plot(&tally, interval.theory).into_iter().chain(delay_plot(seen)).chain(totals.reorgs.and(reorg_plot(seen))) { (show(plot)) }
                @if let Some(plot) = reorg_rate_plot([(String::new(), &analysis.measurements[..])].into_iter()) { (show(plot)) }
            }
        }
    };
    (document(scenario, &facts, results.status, &body), plots)
}

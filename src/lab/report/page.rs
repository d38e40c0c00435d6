//! `report.html` of one run, and the parts that a sweep's page shares. A page has no scripts and
//! loads nothing.

use maud::{DOCTYPE, Markup, PreEscaped, html};

use super::analysis::{Analysis, Comparison, GAMMA, MEAN_INTERVAL, SHARE_PREFIX};
use super::block_tree;
use super::measurement::{Measurement, TOO_FEW, Unit, find};
use super::plot::{Mark, Plot, Point};
use super::run::{Results, Run, Status};
use crate::lab::scenario::Scenario;
use crate::lab::scenario::observations::Observations;
use crate::lab::statistics::Level;
use crate::util::format;
use crate::util::units::format_duration;

const STYLE: &str = include_str!("report.css");

/// Number of bars in the histogram of block intervals, and their width in mean intervals.
const BARS: usize = 20;
const BAR_WIDTH: f64 = 0.25;
/// Maximum number of points on a line.
const LINE_POINTS: usize = 400;
/// The fraction of the delays that is plotted. The slowest would squeeze the rest into a corner.
const PLOTTED_DELAYS: f64 = 0.99;
/// Maximum number of warnings at the top of a page.
const MAX_WARNINGS: usize = 12;

/// How the page of every version starts, up to its title.
const START: &str = "<!DOCTYPE html><html lang=\"en\"><head><meta charset=\"utf-8\">\
    <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\
    <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\"><title>";

/// Whether `text` starts as a page from [`document`] does.
pub(super) fn is_report(text: &str) -> bool {
    let title = text
        .strip_prefix(START)
        .and_then(|rest| rest.split_once("</title>"));
    title.is_some_and(|(title, _)| title.ends_with(" · Quarry"))
}

pub(super) fn document(
    scenario: &Scenario,
    facts: &[String],
    status: Status,
    body: &Markup,
) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'";
                title { (scenario.title) " · Quarry" }
                style { (PreEscaped(STYLE)) }
            }
            body { main {
                header {
                    p.muted { "Quarry " (env!("CARGO_PKG_VERSION")) " · scenario " code { (scenario.source.name) } }
                    h1 { (scenario.title) }
                    @if !scenario.description.is_empty() { p.lead { (scenario.description) } }
                    ul.facts { @for fact in facts { li { (fact) } } }
                }
                @match status {
                    Status::Passed => {},
                    Status::Failed => p.banner.bad { strong { "An assertion failed." } },
                    Status::Interrupted => p.banner.warn { strong { "Interrupted. " } "The results cover the time until then." },
                    Status::Error => p.banner.bad { strong { "Ended by an error. " } "The results cover the time until then." },
                }
                (body)
                details.card { summary { "The scenario file" } pre { (scenario.source.text) } }
                footer.muted {
                    "The seed fixes a random topology and the random choices of the traffic. It fixes neither the jitter nor the race between real processes, so a second run gives other numbers. "
                    "Every interval has the 95 % level, so one correct theory in twenty lies outside by chance. "
                    "Stale rate and revenue take the cycles between moments of agreement as their independent samples. "
                    "Shaped links have no TCP slow start and lose no packets, so large blocks arrive earlier than on a real link."
                }
            } }
        }
    }
}

fn verdict(is_good: bool, good: &str, bad: &str) -> Markup {
    html! { @if is_good { span.good { "✓ " (good) } } @else { span.bad { "✗ " (bad) } } }
}

/// Whether the theory lies in the interval, followed by `suffix`, or that the sample cannot say.
fn agreement(found: &Measurement, suffix: &str) -> Markup {
    html! {
        @if let Some(agrees) = found.agrees() {
            (verdict(agrees, &format!("inside{suffix}"), &format!("outside{suffix}")))
        } @else if found.too_few_samples().is_some() {
            span.warn { (TOO_FEW) }
        } @else { "–" }
    }
}

pub(super) fn warnings(texts: &[String]) -> Markup {
    html! {
        @if !texts.is_empty() {
            .banner.warn {
                @for text in texts.iter().take(MAX_WARNINGS) { p { strong { "Warning: " } (text) } }
                @if texts.len() > MAX_WARNINGS { p.muted { "summary.json lists all " (texts.len()) " warnings." } }
            }
        }
    }
}

/// A table of measurements, each with the text of its first column.
pub(super) fn measurements<'a>(
    heading: &str,
    first: &str,
    rows: impl Iterator<Item = (String, &'a Measurement)>,
) -> Markup {
    html! {
        section.card {
            h2 { (heading) }
            .scroll { table {
                thead { tr { th { (first) } th { "Measured" } th { "95 % interval" } th { "Sample" } th { "Theory" } th { "Theory in the interval?" } } }
                tbody { @for (name, found) in rows { tr {
                    th scope="row" { (name) }
                    td { strong { (found.value()) } }
                    td { (found.interval()) }
                    td { (found.size()) }
                    td { (found.unit.format(found.theory)) }
                    td { (agreement(found, "")) }
                } } }
            } }
        }
    }
}

pub(super) fn point(x: f64, found: &Measurement) -> Option<Point> {
    let (factor, _) = found.unit.shown();
    Some(Point {
        x,
        y: found.sample.value()? * factor,
        interval: found
            .sample
            .interval(Level::P95)
            .map(|ends| ends.map(|end| end * factor)),
    })
}

pub(super) fn axis_label(label: &str, unit: Unit) -> String {
    format!("{label} ({})", unit.shown().1)
}

pub(super) const MEASURED: &str = "Measured, with 95 % interval";

/// The theory's curves, with the measured points on them.
pub(super) fn theory_plot(
    comparison: &Comparison,
    result: &Measurement,
    measured: &[(f64, &Measurement)],
    gamma: Option<f64>,
) -> Plot {
    let (label, unit, _) = comparison.axis;
    let (x_factor, y_factor) = (unit.shown().0, result.unit.shown().0);
    let curves =
        comparison
            .curves(gamma)
            .into_iter()
            .enumerate()
            .rev()
            .map(|(index, (name, points))| {
                let points = points
                    .iter()
                    .map(|(x, y)| (x * x_factor, y * y_factor))
                    .collect();
                (
                    name,
                    if index == 0 {
                        Mark::Theory(points)
                    } else {
                        Mark::Reference(points)
                    },
                )
            });
    let points = measured
        .iter()
        .filter_map(|(x, found)| point(x * x_factor, found));
    Plot {
        title: "Measurement and theory".to_owned(),
        x_label: axis_label(label, unit),
        y_label: axis_label(&result.label, result.unit),
        marks: curves
            .chain([(MEASURED.to_owned(), Mark::Points(points.collect()))])
            .collect(),
        ..Plot::default()
    }
}

fn comparison(analysis: &Analysis) -> Option<Markup> {
    let (result, comparison) = (analysis.headline()?, analysis.comparison.as_ref()?);
    let gamma = find(&analysis.measurements, GAMMA).and_then(|gamma| gamma.sample.value());
    Some(html! {
        .grid {
            (theory_plot(comparison, result, &[(comparison.axis.2, result)], gamma).render())
            section.card {
                h2 { "What the theory assumes" }
                p.muted { (comparison.source) }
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
                            td { strong { (result.unit.format(result.theory)) } }
                            td { strong { (result.unit.format(comparison.adjusted)) } }
                        }
                    }
                }
            }
        }
    })
}

fn interval_plot(seen: &Observations, expected: Option<f64>) -> Option<Plot> {
    let mean = expected
        .or(seen.mean_interval().value())
        .filter(|mean| *mean > 0.0)?;
    let (width, each) = (mean * BAR_WIDTH, 100.0 / seen.finds.len() as f64);
    let mut bars: Vec<_> = (0..BARS)
        .map(|bar| ((bar as f64 + 0.5) * width * 1e3, 0.0))
        .collect();
    for interval in seen.intervals() {
        if let Some((_, height)) = bars.get_mut((interval / width) as usize) {
            *height += each;
        }
    }
    // The chance that an exponential interval falls into each bar.
    let chance = |bar: usize| (-(bar as f64) * BAR_WIDTH).exp() * (1.0 - (-BAR_WIDTH).exp());
    let theory = bars
        .iter()
        .enumerate()
        .map(|(bar, (x, _))| (*x, 100.0 * chance(bar)))
        .collect();
    let mut marks = vec![("Measured".to_owned(), Mark::Bars(width * 1e3, bars))];
    marks.extend(expected.map(|_| ("Exponential distribution".to_owned(), Mark::Theory(theory))));
    Some(Plot {
        title: "Block intervals".to_owned(),
        x_label: "Time since the previous find (ms)".to_owned(),
        y_label: "Blocks (%)".to_owned(),
        marks,
        ..Plot::default()
    })
}

fn delay_plot(seen: &Observations) -> Option<Plot> {
    let end = seen.arrival_delays.quantile(PLOTTED_DELAYS)?;
    let mut points = vec![(0.0, 0.0)];
    for (delay, below) in seen
        .arrival_delays
        .cumulative()
        .take_while(|(delay, _)| *delay <= end)
    {
        points.extend([
            (delay * 1e3, points.last()?.1),
            (delay * 1e3, below * 100.0),
        ]);
    }
    Some(Plot {
        title: "Propagation".to_owned(),
        x_label: "Time from the find to the arrival at a node (ms)".to_owned(),
        y_label: "Arrivals by then (%)".to_owned(),
        marks: vec![(
            "Measured, without the slowest 1 %".to_owned(),
            Mark::Line(points),
        )],
        ..Plot::default()
    })
}

fn share_plot(seen: &Observations, analysis: &Analysis) -> Plot {
    let shares = || {
        let all = analysis.measurements.iter();
        (0..)
            .map(f64::from)
            .zip(all.filter(|found| found.key.starts_with(SHARE_PREFIX)))
    };
    let expected: Vec<_> = shares()
        .filter_map(|(x, found)| Some((x, found.theory? * 100.0)))
        .collect();
    let expected = (!expected.is_empty()).then(|| {
        (
            "Share of the hash rate".to_owned(),
            Mark::Expected(expected),
        )
    });
    let points = Mark::Points(shares().filter_map(|(x, found)| point(x, found)).collect());
    Plot {
        title: "Blocks found against share".to_owned(),
        x_label: "Miner".to_owned(),
        y_label: "Blocks found (%)".to_owned(),
        categories: seen.numbered().map(|(_, node)| node.name.clone()).collect(),
        marks: expected
            .into_iter()
            .chain([(MEASURED.to_owned(), points)])
            .collect(),
    }
}

/// The main-chain blocks and the stale blocks found up to each moment.
fn growth_plot(seen: &Observations) -> Plot {
    let is_stale = seen.stale_flags();
    let every = seen.finds.len().div_ceil(LINE_POINTS).max(1);
    let mut counts = [0.0; 2];
    let mut lines = [(); 2].map(|()| vec![(seen.started.unwrap_or_default(), 0.0)]);
    for finds in seen.finds.chunks(every) {
        let (before, mut time) = (counts, 0.0);
        for find in finds {
            counts[usize::from(is_stale[find.block])] += 1.0;
            time = find.time;
        }
        for ((line, before), count) in lines.iter_mut().zip(before).zip(counts) {
            line.extend([(time, before), (time, count)]);
        }
    }
    let [main, stale] = lines.map(Mark::Line);
    Plot {
        title: "Blocks over time".to_owned(),
        x_label: "Time (s)".to_owned(),
        y_label: "Blocks found".to_owned(),
        marks: vec![("Main chain".to_owned(), main), ("Stale".to_owned(), stale)],
        ..Plot::default()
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

pub(super) fn run(run: &Run<'_>) -> Markup {
    let (scenario, seen, results) = (run.scenario, run.seen, &run.results);
    let (analysis, config) = (&results.analysis, &scenario.config);
    let mut facts = scenario.parameter_list();
    facts.push(format::count(config.nodes.len(), "node"));
    let block_time = config
        .block_time
        .filter(|_| !scenario.parameters.contains_key("block_time"));
    facts.extend(block_time.map(|time| format!("block time {}", format_duration(time))));
    facts.extend([
        format!("seed {}", results.seed),
        format!("ran {}", format::duration(run.duration() as u64)),
    ]);
    let totals = &results.totals;
    let interval = find(&analysis.measurements, MEAN_INTERVAL);
    let body = html! {
        (problems(results))
        .tiles {
            @if let Some(result) = analysis.headline() {
                .card.main {
                    span { (result.label) } strong { (result.value()) } span { "95 % interval " (result.interval()) ", " (result.size()) }
                    @if result.theory.is_none() && result.too_few_samples().is_some() { (agreement(result, "")) }
                }
                @if let Some(theory) = result.theory {
                    .card { span { "Theory" } strong { (result.unit.format(theory)) } (agreement(result, " the 95 % interval")) }
                }
            }
            .card { span { "Blocks found" } strong { (totals.blocks) } span { (totals.stale_blocks) " stale" } }
            .card { span { "Reorgs" } strong { (totals.reorgs) } span { "deepest: " (format::count(totals.deepest_reorg, "block")) } }
            @if totals.median_delay.is_some() {
                .card { span { "Median delay" } strong { (Unit::Seconds.format(totals.median_delay)) } span { "95th percentile " (Unit::Seconds.format(totals.p95_delay)) } }
            }
        }
        @if let Some(explanation) = analysis.explanation() { p.banner { (explanation) } }
        @if let Some(comparison) = comparison(analysis) { (comparison) }
        @if !seen.finds.is_empty() { (block_tree::render(seen)) }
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
            (measurements("Measurements", "", analysis.measurements.iter().map(|found| (found.label.clone(), found))))
        }
        @if let Some(interval) = interval.filter(|_| !seen.finds.is_empty()) {
            .grid {
                (growth_plot(seen).render())
                (share_plot(seen, analysis).render())
                @for plot in interval_plot(seen, interval.theory).into_iter().chain(delay_plot(seen)) { (plot.render()) }
            }
        }
    };
    document(scenario, &facts, results.status, &body)
}

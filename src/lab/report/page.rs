//! `report.html`, for one run and for a sweep. The page has no scripts and loads nothing.

use maud::{DOCTYPE, Markup, PreEscaped, html};

use super::analysis::{Analysis, Comparison, Measurement, Unit};
use super::block_tree;
use super::files::REPORT;
use super::plot::{Mark, Plot, Point};
use super::run::{Results, Run, Status};
use super::statistics::Level;
use super::sweep::Sweep;
use crate::lab::scenario::Scenario;
use crate::lab::scenario::observations::Observations;
use crate::util::format;
use crate::util::units::{format_duration, parse_duration};

const STYLE: &str = include_str!("report.css");

/// Number of bars in the histogram of block intervals, and their width in mean intervals.
const BARS: usize = 20;
const BAR_WIDTH: f64 = 0.25;
/// Maximum number of points on a line.
const LINE_POINTS: usize = 400;
/// The fraction of the delays that is plotted. The slowest would squeeze the rest into a corner.
const PLOTTED_DELAYS: f64 = 0.99;

fn document(scenario: &Scenario, facts: &[String], status: Status, body: &Markup) -> Markup {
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
                    "The seed fixes the topology, the jitter and the traffic. It does not fix the race between real processes, so a second run gives other numbers. "
                    "Proportions have Wilson's interval, widened by batch means where blocks come in streaks; means have Student's."
                }
            } }
        }
    }
}

fn verdict(is_good: bool, good: &str, bad: &str) -> Markup {
    html! { @if is_good { span.good { "✓ " (good) } } @else { span.bad { "✗ " (bad) } } }
}

/// A table of measurements, each with the text of its first column.
fn measurements<'a>(
    heading: &str,
    first: &str,
    rows: impl Iterator<Item = (String, &'a Measurement)>,
) -> Markup {
    html! {
        section.card {
            h2 { (heading) }
            .scroll { table {
                thead { tr { th { (first) } th { "Measured" } th { "95 % interval" } th { "Sample" } th { "Theory" } th { "Theory in the 99 % interval?" } } }
                tbody { @for (name, found) in rows { tr {
                    th scope="row" { (name) }
                    td { strong { (found.value()) } }
                    td { (found.interval(Level::P95)) }
                    td { (found.size()) }
                    td { (found.unit.format(found.theory)) }
                    td { @if let Some(agrees) = found.agrees() { (verdict(agrees, "inside", "outside")) } @else { "–" } }
                } } }
            } }
        }
    }
}

fn point(x: f64, found: &Measurement) -> Option<Point> {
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

fn axis_label(label: &str, unit: Unit) -> String {
    format!("{label} ({})", unit.shown().1)
}

const MEASURED: &str = "Measured, with 95 % interval";

/// The theory's curves, with the measured points on them.
fn theory_plot(
    comparison: &Comparison,
    result: &Measurement,
    measured: &[(f64, &Measurement)],
) -> Plot {
    let (label, unit, _) = comparison.axis;
    let (x_factor, y_factor) = (unit.shown().0, result.unit.shown().0);
    let curves = comparison
        .curves
        .iter()
        .enumerate()
        .rev()
        .map(|(index, (name, points))| {
            let points = points
                .iter()
                .map(|(x, y)| (x * x_factor, y * y_factor))
                .collect();
            (
                (*name).to_owned(),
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
    Some(html! {
        .grid {
            (theory_plot(comparison, result, &[(comparison.axis.2, result)]).render())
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
    // The shares are the last measurements, in the order of the nodes.
    let all = &analysis.measurements;
    let shares = || {
        (0..)
            .map(f64::from)
            .zip(&all[all.len() - seen.numbered().count()..])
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
    }
}

pub(super) fn run(run: &Run<'_>) -> Markup {
    let (scenario, seen, results) = (run.scenario, run.seen, &run.results);
    let (analysis, plan) = (&results.analysis, &scenario.plan);
    let mut facts = scenario.parameter_list();
    facts.push(format::count(plan.nodes.len(), "node"));
    let block_time = plan
        .block_time
        .filter(|_| !scenario.parameters.contains_key("block_time"));
    facts.extend(block_time.map(|time| format!("block time {}", format_duration(time))));
    facts.extend([
        format!("seed {}", results.seed),
        format!("ran {}", format::duration(run.duration() as u64)),
    ]);
    let (reorgs, deepest) = run.reorgs();
    let delay = |fraction| Unit::Seconds.format(seen.arrival_delays.quantile(fraction));
    let interval = analysis
        .measurements
        .iter()
        .find(|found| found.unit == Unit::Seconds);
    let body = html! {
        (problems(results))
        .tiles {
            @if let Some(result) = analysis.headline() {
                .card.main { span { (result.label) } strong { (result.value()) } span { "95 % interval " (result.interval(Level::P95)) ", " (result.size()) } }
                @if let Some(theory) = result.theory {
                    .card { span { "Theory" } strong { (result.unit.format(theory)) }
                        @if let Some(agrees) = result.agrees() { (verdict(agrees, "inside the 99 % interval", "outside the 99 % interval")) }
                    }
                }
            }
            .card { span { "Blocks found" } strong { (seen.finds.len()) } span { (seen.stale_blocks()) " stale" } }
            .card { span { "Reorgs" } strong { (reorgs) } span { "deepest: " (format::count(deepest, "block")) } }
            @if seen.arrival_delays.quantile(0.5).is_some() {
                .card { span { "Median delay" } strong { (delay(0.5)) } span { "95 % within " (delay(0.95)) } }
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
        @if !run.story.0.is_empty() {
            section.card {
                h2 { "What happened" }
                ol.story { @for entry in &run.story.0 { li {
                    span.muted { (format!("{:.1} s", entry.time)) }
                    div.muted[entry.title.is_empty()] {
                        @if entry.is_warning { strong.warn { "Warning: " } }
                        @if !entry.title.is_empty() { strong { (entry.title) } br; }
                        (entry.text)
                    }
                } } }
            }
        }
        @if let Some(interval) = interval.filter(|_| !seen.finds.is_empty()) {
            (measurements("Measurements", "", analysis.measurements.iter().map(|found| (found.label.clone(), found))))
            .grid {
                (growth_plot(seen).render())
                (share_plot(seen, analysis).render())
                @for plot in interval_plot(seen, interval.theory).into_iter().chain(delay_plot(seen)) { (plot.render()) }
            }
        }
    };
    document(scenario, &facts, results.status, &body)
}

/// Reads the values of a swept key as numbers or as durations, and returns their unit's name.
fn numeric(values: &[&str]) -> Option<(Vec<f64>, &'static str)> {
    let number = |text: &&str| {
        text.parse()
            .ok()
            .filter(|number: &f64| number.is_finite() && *number >= 0.0)
    };
    let millis = |text: &&str| {
        parse_duration(text)
            .ok()
            .map(|time| time.as_secs_f64() * 1e3)
    };
    let numbers: Option<_> = values.iter().map(number).collect();
    (numbers.map(|numbers| (numbers, "")))
        .or_else(|| Some((values.iter().map(millis).collect::<Option<_>>()?, " (ms)")))
}

/// One measurement against the first swept key, with a series for each value of the other keys.
fn sweep_plot(sweep: &Sweep, pooled: &[Vec<Measurement>], wanted: &Measurement) -> Option<Plot> {
    let key = sweep.keys.first()?;
    let values: Vec<_> = sweep
        .points
        .iter()
        .map(|point| point.values[0].as_str())
        .collect();
    let mut categories = Vec::new();
    let (xs, unit) = numeric(&values).unwrap_or_else(|| {
        categories = values.iter().map(|value| (*value).to_owned()).collect();
        categories.dedup();
        let position = |value: &&str| {
            categories
                .iter()
                .position(|name| name == value)
                .unwrap_or(0) as f64
        };
        (values.iter().map(position).collect(), "")
    });
    let mut series: Vec<(&[String], Vec<_>)> = Vec::new();
    for ((at, x), all) in sweep.points.iter().zip(xs).zip(pooled) {
        let found = all
            .iter()
            .find(|found| found.key == wanted.key)
            .map(|found| (x, found));
        match series
            .iter_mut()
            .find(|(others, _)| **others == at.values[1..])
        {
            Some((_, points)) => points.extend(found),
            None => series.push((&at.values[1..], found.into_iter().collect())),
        }
    }
    let (mut theories, mut marks) = (Vec::new(), Vec::new());
    for (others, mut points) in series {
        points.sort_by(|a, b| a.0.total_cmp(&b.0));
        let factor = wanted.unit.shown().0;
        let theory: Vec<_> = points
            .iter()
            .filter_map(|(x, found)| Some((*x, found.theory? * factor)))
            .collect();
        if !theory.is_empty() {
            let label = if theories.is_empty() { "Theory" } else { "" };
            theories.push((label.to_owned(), Mark::Expected(theory)));
        }
        let pairs = sweep.keys[1..]
            .iter()
            .zip(others)
            .map(|(key, value)| format!("{key}={value}"));
        let label = if others.is_empty() {
            MEASURED.to_owned()
        } else {
            Vec::from_iter(pairs).join(" ")
        };
        marks.push((
            label,
            Mark::Points(
                points
                    .iter()
                    .filter_map(|(x, found)| point(*x, found))
                    .collect(),
            ),
        ));
    }
    Some(Plot {
        title: format!("{} against {key}", wanted.label),
        x_label: format!("{key}{unit}"),
        y_label: axis_label(&wanted.label, wanted.unit),
        categories,
        marks: theories.into_iter().chain(marks).collect(),
    })
}

/// The main results on the theory's curve, if the sweep moves along that curve and nothing else.
fn sweep_theory_plot(sweep: &Sweep, pooled: &[Vec<Measurement>]) -> Option<Plot> {
    let mut points = Vec::new();
    for (point, all) in sweep
        .points
        .iter()
        .zip(pooled)
        .filter(|(point, _)| !point.runs.is_empty())
    {
        points.push((point.runs[0].1.analysis.comparison.as_ref()?, all.first()?));
    }
    points.sort_by(|a, b| a.0.axis.2.total_cmp(&b.0.axis.2));
    if sweep.keys.len() > 1
        || points
            .windows(2)
            .any(|pair| pair[0].0.axis.2 == pair[1].0.axis.2)
    {
        return None;
    }
    let (widest, result) = points.last()?;
    let measured: Vec<_> = points
        .iter()
        .map(|(comparison, found)| (comparison.axis.2, *found))
        .collect();
    Some(theory_plot(widest, result, &measured))
}

pub(super) fn sweep(sweep: &Sweep) -> Markup {
    let scenario = &sweep.points[0].scenario;
    let pooled: Vec<_> = sweep.points.iter().map(|point| point.pooled()).collect();
    let fixed = scenario.parameters.keys().zip(scenario.parameter_list());
    let mut facts: Vec<_> = fixed
        .filter(|(key, _)| !sweep.keys.contains(key))
        .map(|(_, pair)| pair)
        .collect();
    facts.push(format::count(sweep.runs().count(), "run"));
    let overloaded = sweep
        .runs()
        .filter(|(_, _, run)| run.overload.is_some())
        .count();
    let first = pooled[0].first();
    let main_plot =
        sweep_theory_plot(sweep, &pooled).or_else(|| sweep_plot(sweep, &pooled, first?));
    let second_plot = pooled[0]
        .get(1)
        .and_then(|second| sweep_plot(sweep, &pooled, second));
    let labels = sweep.points.iter().map(|point| sweep.label(point));
    let body = html! {
        @if overloaded > 0 {
            p.banner.warn { strong { "The machine was overloaded" } " in " (format::count(overloaded, "run")) ". Their delays and stale rates include the wait for a CPU." }
        }
        .grid { @for plot in main_plot.iter().chain(&second_plot) { (plot.render()) } }
        @if let Some(first) = first {
            @if sweep.keys.is_empty() {
                (measurements("All runs together", "", pooled[0].iter().map(|found| (found.label.clone(), found))))
            } @else {
                (measurements(&first.label, "Values", labels.zip(&pooled).filter_map(|(label, all)| Some((label, all.first()?)))))
            }
        }
        section.card {
            h2 { "Runs" }
            ol.story { @for (point, directory, run) in sweep.runs() { li {
                a href={ (directory) "/" (REPORT) } { (directory) }
                div {
                    strong { (sweep.label(point)) } " " span.muted { "seed " (run.seed) } " "
                    @if run.status != Status::Passed { span.bad { "✗ " (run.status) " " (run.error.as_deref().unwrap_or_default()) } " " }
                    @if run.overload.is_some() { span.warn { "overloaded" } }
                    @if let Some(result) = run.analysis.headline() { br; (result) }
                    @if let Some(explanation) = run.analysis.explanation() { br; span.muted { (explanation) } }
                }
            } } }
        }
    };
    document(scenario, &facts, sweep.status, &body)
}

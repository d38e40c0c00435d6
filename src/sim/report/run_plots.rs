//! The plots of one run: its block intervals, delays, reorgs, shares, growth and difficulty.
//!
//! A find is the discovery of a block. A function returns `None` if the run has no data for its
//! plot.

use super::analysis::Analysis;
use super::measurement::{DisplayUnit, Measurement, SHARE_PREFIX, Unit, reorg_rates};
use super::plot::{COLOURS, Mark, Plot};
use super::theory_plot::{MEASURED, point};
use crate::scenario::Scenario;
use crate::scenario::observations::Observations;
use crate::scenario::tally::{GrowthPoint, Tally};

/// Number of bars in the histogram of block intervals, and their width in mean intervals.
const BARS: usize = 20;
const BAR_WIDTH: f64 = 0.25;
/// The fraction of the delays that is plotted. The slowest would squeeze the rest into a corner.
const PLOTTED_DELAYS: f64 = 0.99;
/// Deeper reorgs share the last bar.
const MAX_PLOTTED_DEPTH: u32 = 30;
/// The plot of reorg depths has at least this many depths on its axis.
const MIN_PLOTTED_DEPTHS: u32 = 4;
/// The width of a bar in that plot, as a fraction of the distance between two depths.
const DEPTH_BAR_WIDTH: f64 = 0.8;
/// A time axis uses the largest unit of which it spans at least this many.
const MIN_TIME_UNITS: f64 = 3.0;

/// A histogram of the block intervals. With an `expected` mean in seconds, it also shows the
/// exponential distribution.
pub(super) fn interval_plot(tally: &Tally, expected: Option<f64>) -> Option<Plot> {
    let mean = expected.or(tally.intervals.mean()).filter(|mean| *mean > 0.0)?;
    let width = mean * BAR_WIDTH;
    let DisplayUnit { factor, symbol } = Unit::Seconds.shown_near(mean);
    let mut bars: Vec<_> =
        (0..BARS).map(|bar| ((bar as f64 + 0.5) * width * factor, 0.0)).collect();
    let mut before = 0.0;
    for (interval, below) in tally.interval_distribution.cumulative() {
        if let Some((_, height)) = bars.get_mut((interval / width) as usize) {
            *height += 100.0 * (below - before);
        }
        before = below;
    }

    // The probability that an exponential interval falls into each bar.
    let probability =
        |bar: usize| libm::exp(-(bar as f64) * BAR_WIDTH) * (1.0 - libm::exp(-BAR_WIDTH));
    let theory =
        bars.iter().enumerate().map(|(bar, (x, _))| (*x, 100.0 * probability(bar))).collect();
    let mut marks = vec![("Measured".to_owned(), Mark::Bars { width: width * factor, bars })];
    if expected.is_some() {
        marks.push(("Exponential distribution".to_owned(), Mark::Theory(theory)));
    }
    Some(Plot {
        title: "Block intervals".to_owned(),
        x_label: format!("Time since the previous find ({symbol})"),
        y_label: "Blocks (%)".to_owned(),
        marks,
        ..Plot::default()
    })
}

/// The cumulative distribution of the time that a block takes to reach a node.
pub(super) fn delay_plot(seen: &Observations) -> Option<Plot> {
    let end = seen.arrival_delays.quantile(PLOTTED_DELAYS)?;
    let DisplayUnit { factor, symbol } = Unit::Seconds.shown_near(end);
    let mut points = vec![(0.0, 0.0)];
    let mut percent = 0.0;
    for (delay, below) in seen.arrival_delays.cumulative().take_while(|(delay, _)| *delay <= end) {
        // Each delay is a vertical step.
        points.push((delay * factor, percent));
        percent = below * 100.0;
        points.push((delay * factor, percent));
    }
    Some(Plot {
        title: "Propagation".to_owned(),
        x_label: format!("Time from the find to the arrival at a node ({symbol})"),
        y_label: "Arrivals by then (%)".to_owned(),
        marks: vec![("Measured, without the slowest 1 %".to_owned(), Mark::Line(points))],
        ..Plot::default()
    })
}

/// Each miner's fraction of the blocks found, beside its share of the hash rate.
pub(super) fn share_plot(analysis: &Analysis) -> Plot {
    let mut categories = Vec::new();
    let mut expected = Vec::new();
    let mut points = Vec::new();
    for measurement in &analysis.measurements {
        let Some(miner) = measurement.key.strip_prefix(SHARE_PREFIX) else {
            continue;
        };
        let x = categories.len() as f64;
        categories.push(miner.to_owned());
        expected.extend(measurement.theory.map(|share| (x, share * 100.0)));
        points.extend(point(x, measurement));
    }

    let mut marks = Vec::new();
    if !expected.is_empty() {
        marks.push(("Share of the hash rate".to_owned(), Mark::Expected(expected)));
    }
    marks.push((MEASURED.to_owned(), Mark::Points(points)));
    Plot {
        title: "Blocks found against share".to_owned(),
        x_label: "Miner".to_owned(),
        y_label: "Blocks found (%)".to_owned(),
        categories,
        marks,
    }
}

/// The main-chain blocks and the stale blocks found up to each moment.
pub(super) fn growth_plot(seen: &Observations, tally: &Tally) -> Plot {
    let (unit, x_label) = time_axis(tally);
    let steps = |count: fn(GrowthPoint) -> f64| {
        let mut blocks = 0.0;
        let mut line = vec![(seen.started.unwrap_or_default() / unit, blocks)];
        for point in tally.growth.points() {
            let x = point.time / unit;
            line.push((x, blocks));
            blocks = count(point);
            line.push((x, blocks));
        }
        Mark::Line(line)
    };
    let main = steps(|point| point.main_blocks as f64);
    let stale = steps(|point| point.stale_blocks as f64);
    Plot {
        title: "Blocks over time".to_owned(),
        x_label,
        y_label: "Blocks found".to_owned(),
        marks: vec![("Main chain".to_owned(), main), ("Stale".to_owned(), stale)],
        ..Plot::default()
    }
}

/// Chooses the unit of the time axis by the length of the run. Returns the seconds per unit, and
/// the axis's label.
fn time_axis(tally: &Tally) -> (f64, String) {
    let end = tally.growth.points().last().map_or(0.0, |last| last.time);
    let units = [(86_400.0, "days"), (3_600.0, "hours")];
    let (seconds, name) =
        units.into_iter().find(|(unit, _)| end >= MIN_TIME_UNITS * unit).unwrap_or((1.0, "s"));
    (seconds, format!("Time ({name})"))
}

/// The difficulty of the main chain over time, if the chain retargets.
pub(super) fn difficulty_plot(seen: &Observations, tally: &Tally) -> Option<Plot> {
    let (unit, x_label) = time_axis(tally);
    let points = tally
        .growth
        .points()
        .filter(|point| point.work > 0)
        .map(|point| (point.time / unit, seen.difficulty(point.work)));
    seen.retargets().then(|| Plot {
        title: "Difficulty".to_owned(),
        x_label,
        y_label: "Multiple of the first difficulty".to_owned(),
        marks: vec![("Main chain".to_owned(), Mark::Line(points.collect()))],
        ..Plot::default()
    })
}

/// The attackers' main-chain blocks over time, beside what honest mining would earn with their
/// initial share.
pub(super) fn earnings_plot(
    scenario: &Scenario,
    seen: &Observations,
    tally: &Tally,
) -> Option<Plot> {
    let config = &scenario.config;
    let started = seen.started?;
    let shares = scenario.attackers.iter().map(|role| config.nodes[role.node - 1].share);
    let per_second = shares.reduce(|sum, share| sum + share)? / config.block_time?.as_secs_f64();
    let (unit, x_label) = time_axis(tally);
    let line = |value: &dyn Fn(GrowthPoint) -> f64| {
        let points = tally.growth.points().map(|point| (point.time / unit, value(point)));
        std::iter::once((started / unit, 0.0)).chain(points).collect::<Vec<_>>()
    };
    let honest = line(&|point| (point.time - started) * per_second);
    let earned = line(&|point| point.attacker_blocks as f64);
    Some(Plot {
        title: "Revenue over time".to_owned(),
        x_label,
        y_label: "Blocks in the main chain".to_owned(),
        marks: vec![
            ("Honest mining with the first share".to_owned(), Mark::Reference(honest)),
            ("With the strategy".to_owned(), Mark::Line(earned)),
        ],
        ..Plot::default()
    })
}

/// A histogram of the depths of the reorgs.
pub(super) fn reorg_plot(seen: &Observations) -> Option<Plot> {
    let mut bars: Vec<(f64, f64)> = Vec::new();
    for (depth, count) in &seen.reorg_depths {
        let depth = f64::from(*depth.min(&MAX_PLOTTED_DEPTH));
        let percent = 100.0 * *count as f64 / seen.reorgs.count as f64;
        match bars.last_mut() {
            Some((last, sum)) if *last == depth => *sum += percent,
            _ => bars.push((depth, percent)),
        }
    }
    let label = match seen.reorgs.deepest {
        0 => return None,
        1..=MAX_PLOTTED_DEPTH => "Measured".to_owned(),
        _ => format!("Measured; the last bar has all from {MAX_PLOTTED_DEPTH} on"),
    };
    let &(deepest, _) = bars.last()?;
    let last_depth = (deepest as u32).max(MIN_PLOTTED_DEPTHS);
    // The category of depth 1 is at 0.
    let bars = bars.iter().map(|(depth, percent)| (depth - 1.0, *percent)).collect();
    Some(Plot {
        title: "Reorg depths".to_owned(),
        x_label: "Blocks disconnected".to_owned(),
        y_label: "Reorgs (%)".to_owned(),
        categories: (1..=last_depth).map(|depth| depth.to_string()).collect(),
        marks: vec![(label, Mark::Bars { width: DEPTH_BAR_WIDTH, bars })],
    })
}

/// The rate of reorg events against their depth, for one run or for a few labelled points of a
/// sweep.
pub(super) fn reorg_rate_plot<'a>(
    series: impl DoubleEndedIterator<Item = (String, &'a [Measurement])>,
) -> Option<Plot> {
    let mut has_deep_events = false;
    let mut marks = Vec::new();
    for (label, measurements) in series.rev() {
        if marks.len() == COLOURS {
            return None;
        }
        let measured: Vec<_> = reorg_rates(measurements)
            .filter_map(|(depth, rate)| point(depth.into(), rate))
            .filter(|point| point.y > 0.0)
            .collect();
        has_deep_events |= measured.len() > 1;
        let label = if label.is_empty() { MEASURED.to_owned() } else { label };
        marks.push((label, Mark::Series { measured, expected: Vec::new(), curve: Vec::new() }));
    }
    has_deep_events.then(|| Plot {
        title: "Reorg events".to_owned(),
        x_label: "Least depth (blocks)".to_owned(),
        y_label: "Events per main-chain block (%)".to_owned(),
        marks,
        ..Plot::default()
    })
}

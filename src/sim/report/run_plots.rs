//! The plots of one run: its block intervals, delays, reorgs, shares, growth and difficulty.

use super::analysis::Analysis;
use super::measurement::{Measurement, SHARE_PREFIX, Unit, reorg_rates};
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

pub(super) fn interval_plot(tally: &Tally, expected: Option<f64>) -> Option<Plot> {
    let mean = expected.or(tally.intervals.mean()).filter(|mean| *mean > 0.0)?;
    let (width, mut before) = (mean * BAR_WIDTH, 0.0);
    let (factor, symbol) = Unit::Seconds.shown_near(mean);
    let mut bars: Vec<_> =
        (0..BARS).map(|bar| ((bar as f64 + 0.5) * width * factor, 0.0)).collect();
    for (interval, below) in tally.interval_distribution.cumulative() {
        if let Some((_, height)) = bars.get_mut((interval / width) as usize) {
            *height += 100.0 * (below - before);
        }
        before = below;
    }
    // The chance that an exponential interval falls into each bar.
    let chance = |bar: usize| libm::exp(-(bar as f64) * BAR_WIDTH) * (1.0 - libm::exp(-BAR_WIDTH));
    let theory = bars.iter().enumerate().map(|(bar, (x, _))| (*x, 100.0 * chance(bar))).collect();
    let mut marks = vec![("Measured".to_owned(), Mark::Bars(width * factor, bars))];
    marks.extend(expected.map(|_| ("Exponential distribution".to_owned(), Mark::Theory(theory))));
    Some(Plot {
        title: "Block intervals".to_owned(),
        x_label: format!("Time since the previous find ({symbol})"),
        y_label: "Blocks (%)".to_owned(),
        marks,
        ..Plot::default()
    })
}

pub(super) fn delay_plot(seen: &Observations) -> Option<Plot> {
    let end = seen.arrival_delays.quantile(PLOTTED_DELAYS)?;
    let (factor, symbol) = Unit::Seconds.shown_near(end);
    let mut points = vec![(0.0, 0.0)];
    for (delay, below) in seen.arrival_delays.cumulative().take_while(|(delay, _)| *delay <= end) {
        points.extend([(delay * factor, points.last()?.1), (delay * factor, below * 100.0)]);
    }
    Some(Plot {
        title: "Propagation".to_owned(),
        x_label: format!("Time from the find to the arrival at a node ({symbol})"),
        y_label: "Arrivals by then (%)".to_owned(),
        marks: vec![("Measured, without the slowest 1 %".to_owned(), Mark::Line(points))],
        ..Plot::default()
    })
}

pub(super) fn share_plot(analysis: &Analysis) -> Plot {
    let shares = || {
        let all = analysis.measurements.iter();
        (0..).map(f64::from).zip(all.filter(|found| found.key.starts_with(SHARE_PREFIX)))
    };
    let expected: Vec<_> =
        shares().filter_map(|(x, found)| Some((x, found.theory? * 100.0))).collect();
    let expected = (!expected.is_empty())
        .then(|| ("Share of the hash rate".to_owned(), Mark::Expected(expected)));
    let points = Mark::Points(shares().filter_map(|(x, found)| point(x, found)).collect());
    Plot {
        title: "Blocks found against share".to_owned(),
        x_label: "Miner".to_owned(),
        y_label: "Blocks found (%)".to_owned(),
        categories: shares().map(|(_, found)| found.key[SHARE_PREFIX.len()..].to_owned()).collect(),
        marks: expected.into_iter().chain([(MEASURED.to_owned(), points)]).collect(),
    }
}

/// The main-chain blocks and the stale blocks found up to each moment.
pub(super) fn growth_plot(seen: &Observations, tally: &Tally) -> Plot {
    let mut before = [0; 2];
    let (unit, x_label) = time_axis(tally);
    let mut lines = [(); 2].map(|()| vec![(seen.started.unwrap_or_default() / unit, 0.0)]);
    for GrowthPoint { time, main_blocks, stale_blocks, .. } in tally.growth.points() {
        let counts = [main_blocks, stale_blocks];
        for ((line, before), count) in lines.iter_mut().zip(before).zip(counts) {
            line.extend([before, count].map(|blocks| (time / unit, blocks as f64)));
        }
        before = counts;
    }
    let [main, stale] = lines.map(Mark::Line);
    Plot {
        title: "Blocks over time".to_owned(),
        x_label,
        y_label: "Blocks found".to_owned(),
        marks: vec![("Main chain".to_owned(), main), ("Stale".to_owned(), stale)],
        ..Plot::default()
    }
}

/// The seconds of the unit in which a time axis of this length is shown, and the axis's label.
fn time_axis(tally: &Tally) -> (f64, String) {
    let end = tally.growth.points().last().map_or(0.0, |last| last.time);
    let mut units = [(86_400.0, "days"), (3_600.0, "hours")].into_iter();
    let (seconds, name) = units.find(|(unit, _)| end >= 3.0 * unit).unwrap_or((1.0, "s"));
    (seconds, format!("Time ({name})"))
}

pub(super) fn difficulty_plot(seen: &Observations, tally: &Tally) -> Option<Plot> {
    let (unit, x_label) = time_axis(tally);
    let points = tally.growth.points().filter(|point| point.work > 0);
    let points = points.map(|point| (point.time / unit, seen.difficulty(point.work)));
    seen.retargets().then(|| Plot {
        title: "Difficulty".to_owned(),
        x_label,
        y_label: "Multiple of the first difficulty".to_owned(),
        marks: vec![("Main chain".to_owned(), Mark::Line(points.collect()))],
        ..Plot::default()
    })
}

/// What the attackers have earned up to each moment, against their part of the intended blocks.
pub(super) fn earnings_plot(
    scenario: &Scenario,
    seen: &Observations,
    tally: &Tally,
) -> Option<Plot> {
    let (config, started) = (&scenario.config, seen.started?);
    let shares = scenario.attackers.iter().map(|role| config.nodes[role.node - 1].share);
    let per_second = shares.reduce(|sum, share| sum + share)? / config.block_time?.as_secs_f64();
    let (unit, x_label) = time_axis(tally);
    let line = |value: &dyn Fn(GrowthPoint) -> f64| {
        let points = tally.growth.points().map(|point| (point.time / unit, value(point)));
        Vec::from_iter([(started / unit, 0.0)].into_iter().chain(points))
    };
    let honest = line(&|point| (point.time - started) * per_second);
    Some(Plot {
        title: "Revenue over time".to_owned(),
        x_label,
        y_label: "Blocks in the main chain".to_owned(),
        marks: vec![
            ("Honest mining with the first share".to_owned(), Mark::Reference(honest)),
            (
                "With the strategy".to_owned(),
                Mark::Line(line(&|point| point.attacker_blocks as f64)),
            ),
        ],
        ..Plot::default()
    })
}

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
    let last = bars.last()?.0 as u32;
    Some(Plot {
        title: "Reorg depths".to_owned(),
        x_label: "Blocks disconnected".to_owned(),
        y_label: "Reorgs (%)".to_owned(),
        categories: (1..=last.max(4)).map(|depth| depth.to_string()).collect(),
        marks: vec![(
            label,
            Mark::Bars(0.8, bars.iter().map(|(depth, percent)| (depth - 1.0, *percent)).collect()),
        )],
    })
}

/// The rate of reorg events against their depth, for one run or for a few labelled points of a sweep.
pub(super) fn reorg_rate_plot<'a>(
    series: impl DoubleEndedIterator<Item = (String, &'a [Measurement])>,
) -> Option<Plot> {
    let mut has_deep_events = false;
    let mark = |(label, all): (String, _)| {
        let points = reorg_rates(all).filter_map(|(depth, found)| point(depth.into(), found));
        let points: Vec<_> = points.filter(|point| point.y > 0.0).collect();
        has_deep_events |= points.len() > 1;
        let label = if label.is_empty() { MEASURED.to_owned() } else { label };
        (label, Mark::Series(points, Vec::new(), Vec::new()))
    };
    let marks: Vec<_> = series.rev().take(COLOURS + 1).map(mark).collect();
    (has_deep_events && marks.len() <= COLOURS).then(|| Plot {
        title: "Reorg events".to_owned(),
        x_label: "Least depth (blocks)".to_owned(),
        y_label: "Events per main-chain block (%)".to_owned(),
        marks,
        ..Plot::default()
    })
}

//! The plots of one run: its block intervals, delays, shares and growth.

use super::analysis::Analysis;
use super::measurement::{SHARE_PREFIX, Unit};
use super::plot::{Mark, Plot};
use super::theory_plot::{MEASURED, point};
use crate::lab::scenario::observations::Observations;
use crate::lab::scenario::tally::Tally;

/// Number of bars in the histogram of block intervals, and their width in mean intervals.
const BARS: usize = 20;
const BAR_WIDTH: f64 = 0.25;
/// The fraction of the delays that is plotted. The slowest would squeeze the rest into a corner.
const PLOTTED_DELAYS: f64 = 0.99;

pub(super) fn interval_plot(tally: &Tally, expected: Option<f64>) -> Option<Plot> {
    let mean = expected
        .or(tally.intervals.mean())
        .filter(|mean| *mean > 0.0)?;
    let (width, mut before) = (mean * BAR_WIDTH, 0.0);
    let (factor, symbol) = Unit::Seconds.shown_near(mean);
    let mut bars: Vec<_> = (0..BARS)
        .map(|bar| ((bar as f64 + 0.5) * width * factor, 0.0))
        .collect();
    for (interval, below) in tally.interval_distribution.cumulative() {
        if let Some((_, height)) = bars.get_mut((interval / width) as usize) {
            *height += 100.0 * (below - before);
        }
        before = below;
    }
    // The chance that an exponential interval falls into each bar.
    let chance = |bar: usize| libm::exp(-(bar as f64) * BAR_WIDTH) * (1.0 - libm::exp(-BAR_WIDTH));
    let theory = bars
        .iter()
        .enumerate()
        .map(|(bar, (x, _))| (*x, 100.0 * chance(bar)))
        .collect();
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
    for (delay, below) in seen
        .arrival_delays
        .cumulative()
        .take_while(|(delay, _)| *delay <= end)
    {
        points.extend([
            (delay * factor, points.last()?.1),
            (delay * factor, below * 100.0),
        ]);
    }
    Some(Plot {
        title: "Propagation".to_owned(),
        x_label: format!("Time from the find to the arrival at a node ({symbol})"),
        y_label: "Arrivals by then (%)".to_owned(),
        marks: vec![(
            "Measured, without the slowest 1 %".to_owned(),
            Mark::Line(points),
        )],
        ..Plot::default()
    })
}

pub(super) fn share_plot(analysis: &Analysis) -> Plot {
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
        categories: shares()
            .map(|(_, found)| found.key[SHARE_PREFIX.len()..].to_owned())
            .collect(),
        marks: expected
            .into_iter()
            .chain([(MEASURED.to_owned(), points)])
            .collect(),
    }
}

/// The main-chain blocks and the stale blocks found up to each moment.
pub(super) fn growth_plot(seen: &Observations, tally: &Tally) -> Plot {
    let mut before = [0; 2];
    let mut lines = [(); 2].map(|()| vec![(seen.started.unwrap_or_default(), 0.0)]);
    for (time, counts) in tally.growth.points() {
        for ((line, before), count) in lines.iter_mut().zip(before).zip(counts) {
            line.extend([(time, before as f64), (time, count as f64)]);
        }
        before = counts;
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

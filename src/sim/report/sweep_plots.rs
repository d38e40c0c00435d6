//! The plots of a sweep: a measurement against the swept values.
//!
//! A point of a sweep is one combination of those values, with the samples of its repeats pooled. γ
//! is the fraction of the honest hash rate that builds on the attacker's block in a tie.

use itertools::Itertools;
use quarry_core::util::units::Dimension;

use super::comparison::{Comparison, Formula};
use super::measurement::{DisplayUnit, GAMMA, Measurement, REVENUE, TRAFFIC_RATE, Unit, find};
use super::plot::{COLOURS, Mark, Plot};
use super::sweep::{Point, Sweep};
use super::theory_plot::{MEASURED, axis_label, scaled_point, theory_plot, with_caveat};

/// Maximum number of plots for one measurement.
const MAX_PLOTS: usize = 12;
/// Number of segments of a theory's curve between two points of a sweep.
const SEGMENTS: u32 = 8;

/// A point of the sweep with its pooled measurements.
pub(super) struct Pooled<'a> {
    pub(super) point: &'a Point,
    pub(super) measurements: Vec<Measurement>,
}

impl Pooled<'_> {
    /// The comparison of the first repeat with its theory.
    fn comparison(&self) -> Option<&Comparison> {
        let (_, first) = self.point.runs.first()?;
        first.analysis.comparison.as_ref()
    }

    /// Whether the theory should use the measured γ: every repeat has a formula, and the scenario
    /// gives no γ of its own.
    fn is_gamma_measured(&self) -> bool {
        let has_unknown_gamma =
            find(&self.measurements, GAMMA).is_some_and(|gamma| gamma.theory.is_none());
        self.point
            .runs
            .iter()
            .all(|(_, run)| run.analysis.comparison.is_some() && has_unknown_gamma)
    }

    /// The formula of the main result, with the measured γ if `is_gamma_measured`.
    fn main_prediction(&self, is_gamma_measured: bool) -> Option<Prediction> {
        let comparison = self.comparison()?;
        let mut gamma = comparison.gamma;
        if is_gamma_measured && let Some(measured) = find(&self.measurements, GAMMA) {
            gamma = measured.sample.value().unwrap_or(gamma);
        }
        Some(Prediction { formula: comparison.formula, input: comparison.position, gamma })
    }

    /// The measurement with this key, as a point of a series.
    fn entry(&self, key: &str, x: f64, is_gamma_measured: bool) -> Option<Entry<'_>> {
        let measurement = find(&self.measurements, key)?;
        let is_main_result = self.measurements[0].key == key;
        let prediction =
            if is_main_result { self.main_prediction(is_gamma_measured) } else { None };
        let theory = prediction.map(Prediction::value).or(measurement.theory);
        Some(Entry { x, measurement, theory, prediction })
    }
}

/// A formula with its inputs at one point of the sweep.
#[derive(Clone, Copy)]
struct Prediction {
    formula: Formula,
    input: f64,
    gamma: f64,
}

impl Prediction {
    fn value(self) -> f64 {
        self.formula.at(self.input, self.gamma)
    }
}

/// One point of a series.
struct Entry<'a> {
    x: f64,
    measurement: &'a Measurement,
    theory: Option<f64>,
    /// The formula behind `theory`.
    prediction: Option<Prediction>,
}

/// The points that differ only in the first swept key.
struct Series<'a> {
    /// The values of the keys after the first.
    other_values: &'a [String],
    entries: Vec<Entry<'a>>,
}

impl Series<'_> {
    /// `other_keys` are the swept keys after the first.
    fn label(&self, other_keys: &[String]) -> String {
        if self.other_values.is_empty() {
            return MEASURED.to_owned();
        }
        let settings = other_keys.iter().zip(self.other_values);
        settings.map(|(key, value)| format!("{key}={value}")).join(" ")
    }

    /// Converts the series to a mark of a plot. `factor` converts the values to the unit of the
    /// axis. The theory's curve is drawn only on a numeric axis.
    fn mark(&self, positions: &Positions, factor: f64) -> Mark {
        let entries = &self.entries;
        let measured = entries
            .iter()
            .filter_map(|entry| scaled_point(entry.x, entry.measurement, factor))
            .collect();
        let expected =
            entries.iter().filter_map(|entry| Some((entry.x, entry.theory? * factor))).collect();
        let curve = if positions.categories.is_empty() {
            theory_curve(entries).into_iter().map(|(x, y)| (x, y * factor)).collect()
        } else {
            Vec::new()
        };
        Mark::Series { measured, expected, curve }
    }
}

/// Reads the values of a swept key as quantities, and returns their unit for a label.
fn numeric(values: &[&str]) -> Option<(Vec<f64>, String)> {
    let (dimension, values) = Dimension::parse_all(values)?;
    let (unit, size) = dimension.unit(values.iter().copied().fold(0.0, f64::max));
    let unit = if unit.is_empty() { String::new() } else { format!(" ({unit})") };
    Some((values.iter().map(|value| value / size).collect(), unit))
}

/// The theory through the points of a series. Between two points, it follows their common formula,
/// or else a straight line.
fn theory_curve(entries: &[Entry<'_>]) -> Vec<(f64, f64)> {
    let mut with_theory: Vec<_> =
        entries.iter().filter_map(|entry| Some((entry, entry.theory?))).collect();
    with_theory.sort_by(|(a, _), (b, _)| a.x.total_cmp(&b.x));

    let mut curve = Vec::new();
    for (index, &(entry, theory)) in with_theory.iter().enumerate() {
        curve.push((entry.x, theory));
        if let Some((next, _)) = with_theory.get(index + 1)
            && let (Some(from), Some(to)) = (entry.prediction, next.prediction)
            && from.formula == to.formula
        {
            for step in 1..SEGMENTS {
                let mix = |a: f64, b: f64| a + (b - a) * f64::from(step) / f64::from(SEGMENTS);
                let y = from.formula.at(mix(from.input, to.input), mix(from.gamma, to.gamma));
                curve.push((mix(entry.x, next.x), y));
            }
        }
    }
    curve
}

/// The horizontal axis of a plot.
struct Positions {
    /// The horizontal position of each point of the sweep.
    xs: Vec<f64>,
    label: String,
    /// The names on the axis if the values are not numbers. It is empty for a numeric axis.
    categories: Vec<String>,
}

impl Positions {
    /// The values of the first swept key.
    fn of_key(key: &str, pooled: &[Pooled<'_>]) -> Self {
        let values: Vec<&str> =
            pooled.iter().map(|pooled| pooled.point.values[0].as_str()).collect();
        if let Some((xs, unit)) = numeric(&values) {
            return Self { xs, label: format!("{key}{unit}"), categories: Vec::new() };
        }
        let categories: Vec<String> =
            values.iter().dedup().map(|value| (*value).to_owned()).collect();
        let position = |value: &str| categories.iter().position(|name| name == value).unwrap_or(0);
        let xs = values.iter().map(|value| position(value) as f64).collect();
        Self { xs, label: key.to_owned(), categories }
    }

    /// If the key is the rate of the traffic, moves each point to the rate that it reached.
    fn move_to_achieved(&mut self, pooled: &[Pooled<'_>]) {
        let set_rates = pooled.iter().map(|pooled| pooled.point.scenario.config.traffic);
        if self.categories.is_empty() && set_rates.eq(self.xs.iter().copied()) {
            let achieved = pooled
                .iter()
                .map(|pooled| find(&pooled.measurements, TRAFFIC_RATE)?.sample.value());
            // A point without traffic has no such measurement, and belongs at 0.
            self.xs = achieved.map(Option::unwrap_or_default).collect();
            self.label = axis_label("Traffic achieved", Unit::PerSecond);
        }
    }
}

/// Sorts the measurement with this key into series, in the order of their first points.
fn group_into_series<'a>(
    pooled: &'a [Pooled<'_>],
    positions: &Positions,
    key: &str,
    is_gamma_measured: bool,
) -> Vec<Series<'a>> {
    let mut all_series: Vec<Series<'a>> = Vec::new();
    for (pooled, &x) in pooled.iter().zip(&positions.xs) {
        let other_values = &pooled.point.values[1..];
        let entry = pooled.entry(key, x, is_gamma_measured);
        match all_series.iter_mut().find(|series| series.other_values == other_values) {
            Some(series) => series.entries.extend(entry),
            None => all_series.push(Series { other_values, entries: entry.into_iter().collect() }),
        }
    }
    all_series
}

/// The legend's entry for the predictions, if there are any. The series draw the predictions
/// themselves.
fn theory_legend(label: &str, series: &[Series<'_>]) -> Option<(String, Mark)> {
    let entries = || series.iter().flat_map(|series| &series.entries);
    if entries().all(|entry| entry.theory.is_none()) {
        return None;
    }
    let label = with_caveat(label, entries().map(|entry| entry.measurement));
    Some((label, Mark::Expected(Vec::new())))
}

/// One measurement against the first swept key, with a series for each value of the other keys.
/// Series that would have to share a colour go into further plots.
pub(super) fn sweep_plots(sweep: &Sweep, pooled: &[Pooled<'_>], wanted: &Measurement) -> Vec<Plot> {
    let Some((key, other_keys)) = sweep.keys.split_first() else {
        return Vec::new();
    };
    let mut positions = Positions::of_key(key, pooled);
    if wanted.key != TRAFFIC_RATE {
        positions.move_to_achieved(pooled);
    }
    let is_gamma_measured = pooled.iter().all(Pooled::is_gamma_measured);
    let all_series = group_into_series(pooled, &positions, &wanted.key, is_gamma_measured);

    let theory_label = match wanted.key.as_str() {
        REVENUE if is_gamma_measured => "Theory at the measured γ",
        TRAFFIC_RATE => "Rate that was set",
        _ => "Theory",
    };
    let DisplayUnit { factor, symbol } =
        wanted.unit.shown_near(wanted.sample.value().unwrap_or(0.0));
    let y_label = match wanted.unit {
        // The labels of these measurements are too long for an axis.
        Unit::PerHour => format!("Main-chain blocks ({symbol})"),
        _ => format!("{} ({symbol})", wanted.label),
    };
    let plot = |series: &[Series<'_>]| {
        let marks =
            series.iter().map(|series| (series.label(other_keys), series.mark(&positions, factor)));
        let legend = theory_legend(theory_label, series);
        Plot {
            title: format!("{} against {key}", wanted.label),
            x_label: positions.label.clone(),
            y_label: y_label.clone(),
            categories: positions.categories.clone(),
            // The legend lists the marks from the top.
            marks: legend.into_iter().chain(marks.rev()).collect(),
        }
    };
    all_series.chunks(COLOURS).take(MAX_PLOTS).map(plot).collect()
}

/// The main results on the theory's curve, if the sweep moves along that curve and nothing else.
pub(super) fn sweep_theory_plot(sweep: &Sweep, pooled: &[Pooled<'_>]) -> Option<Plot> {
    if sweep.keys.len() > 1 {
        return None;
    }
    let mut points = Vec::new();
    for pooled in pooled.iter().filter(|pooled| !pooled.point.runs.is_empty()) {
        points.push((pooled.comparison()?, pooled.measurements.first()?));
    }
    points.sort_by(|(a, _), (b, _)| a.position.total_cmp(&b.position));
    let moves_along_curve = points.iter().tuple_windows().all(|((a, _), (b, _))| {
        a.position != b.position && a.formula == b.formula && a.gamma == b.gamma
    });
    if !moves_along_curve {
        return None;
    }

    let (widest, result) = points.last()?;
    let measured: Vec<_> =
        points.iter().map(|(comparison, result)| (comparison.position, *result)).collect();
    Some(theory_plot(widest, result, &measured, overall_gamma(pooled)))
}

/// The γ of the ties at all points together.
fn overall_gamma(pooled: &[Pooled<'_>]) -> Option<f64> {
    let mut gammas = pooled.iter().filter_map(|pooled| find(&pooled.measurements, GAMMA));
    let mut sample = gammas.next()?.sample.clone();
    for gamma in gammas {
        sample.merge(&gamma.sample);
    }
    sample.value()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_quantity_has_its_place_on_the_axis() {
        for (values, positions, unit) in [
            (["500000", "32MB"], [0.5, 32.0], " (MB)"),
            (["500kbit", "1MB/s"], [0.5, 8.0], " (Mbit/s)"),
            (["0", "10m"], [0.0, 600.0], " (s)"),
            (["25%", "0.5"], [0.25, 0.5], ""),
        ] {
            assert_eq!(numeric(&values), Some((positions.into(), unit.to_owned())));
        }
        assert_eq!(numeric(&["1mbit", "unlimited"]), None);
    }
}

//! The plots of a sweep: a measurement against the swept values.

use quarry_core::util::units::Dimension;

use super::comparison::Formula;
use super::measurement::{GAMMA, Measurement, REVENUE, TRAFFIC_RATE, Unit, find};
use super::plot::{COLOURS, Mark, Plot};
use super::run::Results;
use super::sweep::{Point, Sweep};
use super::theory_plot::{MEASURED, axis_label, scaled_point, theory_plot, with_caveat};

/// Maximum number of plots for one measurement.
const MAX_PLOTS: usize = 12;

/// A point of the sweep with its pooled measurements.
pub(super) type Pooled<'a> = (&'a Point, Vec<Measurement>);
/// Number of segments of a theory's curve between two points of a sweep.
const SEGMENTS: u32 = 8;

/// One point of a series.
struct Entry<'a> {
    x: f64,
    found: &'a Measurement,
    theory: Option<f64>,
    /// The formula behind `theory`, with its input and its γ.
    formula: Option<(Formula, [f64; 2])>,
}

/// The values of the keys after the first, and the points that have them.
type Series<'a> = (&'a [String], Vec<Entry<'a>>);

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
    let mut known: Vec<_> =
        entries.iter().filter_map(|at| Some((at.x, at.theory?, at.formula))).collect();
    known.sort_by(|a, b| a.0.total_cmp(&b.0));
    let mut curve = Vec::new();
    for (index, &(x, y, formula)) in known.iter().enumerate() {
        curve.push((x, y));
        if let (Some((formula, from)), Some(&(end, _, Some((next, to))))) =
            (formula, known.get(index + 1))
            && formula == next
        {
            curve.extend((1..SEGMENTS).map(|step| {
                let mix = |a: f64, b: f64| a + (b - a) * f64::from(step) / f64::from(SEGMENTS);
                (mix(x, end), formula.at(mix(from[0], to[0]), mix(from[1], to[1])))
            }));
        }
    }
    curve
}

/// The horizontal axis of a plot.
struct Positions {
    /// One for each point of the sweep.
    xs: Vec<f64>,
    label: String,
    categories: Vec<String>,
}

impl Positions {
    /// The values of the first swept key.
    fn of_key(key: &str, pooled: &[Pooled<'_>]) -> Self {
        let values = Vec::from_iter(pooled.iter().map(|(at, _)| at.values[0].as_str()));
        let mut categories = Vec::new();
        let (xs, unit) = numeric(&values).unwrap_or_else(|| {
            categories = values.iter().map(|value| (*value).to_owned()).collect();
            categories.dedup();
            let position =
                |value: &&str| categories.iter().position(|name| name == value).unwrap_or(0) as f64;
            (values.iter().map(position).collect(), String::new())
        });
        Self { xs, label: format!("{key}{unit}"), categories }
    }

    /// If the key is the rate of the traffic, moves each point to the rate that it reached.
    fn move_to_achieved(&mut self, pooled: &[Pooled<'_>]) {
        let set = pooled.iter().map(|(at, _)| at.scenario.config.traffic);
        if self.categories.is_empty() && set.eq(self.xs.iter().copied()) {
            let achieved = pooled.iter().map(|(_, all)| find(all, TRAFFIC_RATE)?.sample.value());
            self.xs = achieved.map(Option::unwrap_or_default).collect();
            self.label = axis_label("Traffic achieved", Unit::PerSecond);
        }
    }
}

/// The formula of a point's main result, with its input and the assumed or the measured γ.
fn main_formula((at, all): &Pooled<'_>, is_gamma_measured: bool) -> Option<(Formula, [f64; 2])> {
    let comparison = at.runs.first()?.1.analysis.comparison.as_ref()?;
    let measured = find(all, GAMMA).filter(|_| is_gamma_measured);
    let gamma = measured.and_then(|gamma| gamma.sample.value());
    Some((comparison.formula, [comparison.position, gamma.unwrap_or(comparison.gamma)]))
}

/// One measurement against the first swept key, with a series for each value of the other keys.
/// Series that would have to share a colour go into further plots.
pub(super) fn sweep_plots(sweep: &Sweep, pooled: &[Pooled<'_>], wanted: &Measurement) -> Vec<Plot> {
    let Some(key) = sweep.keys.first() else {
        return Vec::new();
    };
    let mut positions = Positions::of_key(key, pooled);
    if wanted.key != TRAFFIC_RATE {
        positions.move_to_achieved(pooled);
    }
    let is_gamma_measured = pooled.iter().all(|(at, all)| {
        let has_formula = |(_, run): &(_, Results)| run.analysis.comparison.is_some();
        at.runs.iter().all(|run| {
            has_formula(run) && find(all, GAMMA).is_some_and(|gamma| gamma.theory.is_none())
        })
    });
    let mut series: Vec<Series<'_>> = Vec::new();
    for (at, x) in pooled.iter().zip(positions.xs.iter().copied()) {
        let others = &at.0.values[1..];
        let found = find(&at.1, &wanted.key).map(|found| {
            let formula = main_formula(at, is_gamma_measured).filter(|_| found.key == at.1[0].key);
            let theory = formula.map(|(formula, [input, gamma])| formula.at(input, gamma));
            Entry { x, found, theory: theory.or(found.theory), formula }
        });
        match series.iter_mut().find(|(known, _)| *known == others) {
            Some((_, points)) => points.extend(found),
            None => series.push((others, found.into_iter().collect())),
        }
    }
    let theory_label = match wanted.key.as_str() {
        REVENUE if is_gamma_measured => "Theory at the measured γ",
        TRAFFIC_RATE => "Rate that was set",
        _ => "Theory",
    };
    let (factor, symbol) = wanted.unit.shown_near(wanted.sample.value().unwrap_or(0.0));
    let y_label = match wanted.unit {
        // The labels of these measurements are too long for an axis.
        Unit::PerHour => format!("Main-chain blocks ({symbol})"),
        _ => format!("{} ({symbol})", wanted.label),
    };
    let plot = |series: &[Series<'_>]| {
        let marks = series.iter().map(|(others, points)| {
            let pairs =
                (sweep.keys[1..].iter().zip(*others)).map(|(key, value)| format!("{key}={value}"));
            let label = if others.is_empty() {
                MEASURED.to_owned()
            } else {
                Vec::from_iter(pairs).join(" ")
            };
            let measured = points.iter().filter_map(|at| scaled_point(at.x, at.found, factor));
            let expected = points.iter().filter_map(|at| Some((at.x, at.theory? * factor)));
            let curve =
                theory_curve(points).into_iter().filter(|_| positions.categories.is_empty());
            let curve = curve.map(|(x, y)| (x, y * factor)).collect();
            (label, Mark::Series(measured.collect(), expected.collect(), curve))
        });
        let entries = || series.iter().flat_map(|(_, points)| points);
        let label = with_caveat(theory_label, entries().map(|at| at.found));
        // The series draw their own predictions, so this mark only has an entry in the legend.
        let legend =
            entries().any(|at| at.theory.is_some()).then(|| (label, Mark::Expected(Vec::new())));
        Plot {
            title: format!("{} against {key}", wanted.label),
            x_label: positions.label.clone(),
            y_label: y_label.clone(),
            categories: positions.categories.clone(),
            // The legend lists the marks from the top.
            marks: legend.into_iter().chain(marks.rev()).collect(),
        }
    };
    series.chunks(COLOURS).take(MAX_PLOTS).map(plot).collect()
}

/// The main results on the theory's curve, if the sweep moves along that curve and nothing else.
pub(super) fn sweep_theory_plot(sweep: &Sweep, pooled: &[Pooled<'_>]) -> Option<Plot> {
    let mut points = Vec::new();
    for (at, all) in pooled.iter().filter(|(at, _)| !at.runs.is_empty()) {
        points.push((at.runs[0].1.analysis.comparison.as_ref()?, all.first()?));
    }
    points.sort_by(|a, b| a.0.position.total_cmp(&b.0.position));
    if sweep.keys.len() > 1
        || points.windows(2).any(|pair| {
            let (a, b) = (pair[0].0, pair[1].0);
            a.position == b.position || (a.formula, a.gamma) != (b.formula, b.gamma)
        })
    {
        return None;
    }
    let (widest, result) = points.last()?;
    let measured: Vec<_> =
        points.iter().map(|(comparison, found)| (comparison.position, *found)).collect();
    let gammas = pooled.iter().filter_map(|(_, all)| find(all, GAMMA));
    let gamma = gammas.map(|gamma| gamma.sample.clone()).reduce(|mut all, more| {
        all.merge(&more);
        all
    });
    Some(theory_plot(widest, result, &measured, gamma.and_then(|gamma| gamma.value())))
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

//! Plots measurements, with their intervals, on the curves of a theory.

use super::comparison::Comparison;
use super::measurement::{Measurement, Unit};
use super::plot::{Mark, Plot, Point};
use crate::statistics::Level;

/// The legend of measured points.
pub(super) const MEASURED: &str = "Measured, with 95 % interval";

/// Converts a measurement to a point at `x`, in its usual display unit. Returns `None` if it has no
/// value.
pub(super) fn point(x: f64, measurement: &Measurement) -> Option<Point> {
    scaled_point(x, measurement, measurement.unit.shown().factor)
}

/// Like `point`, but `factor` converts the measurement to the unit of the axis.
pub(super) fn scaled_point(x: f64, measurement: &Measurement, factor: f64) -> Option<Point> {
    Some(Point {
        x,
        y: measurement.sample.value()? * factor,
        interval: measurement.bounds(Level::P95).map(|ends| ends.map(|end| end * factor)),
    })
}

pub(super) fn axis_label(label: &str, unit: Unit) -> String {
    format!("{label} ({})", unit.shown().symbol)
}

/// The legend of a theory, which says so if an assumption fails at one of the points.
pub(super) fn with_caveat<'a>(
    label: &str,
    mut points: impl Iterator<Item = &'a Measurement>,
) -> String {
    if points.any(|measurement| measurement.caveat.is_some()) {
        format!("{label} (not all of its assumptions hold)")
    } else {
        label.to_owned()
    }
}

/// Plots the theory's curves with the `measured` points, each of which has the formula's input as
/// its position. `result` gives the label and the unit of the vertical axis, and `gamma` is the
/// measured fraction of the ties that a selfish miner won.
pub(super) fn theory_plot(
    comparison: &Comparison,
    result: &Measurement,
    measured: &[(f64, &Measurement)],
    gamma: Option<f64>,
) -> Plot {
    let (label, unit) = comparison.formula.axis();
    let x_factor = unit.shown().factor;
    let y_factor = result.unit.shown().factor;

    let mut marks = Vec::new();
    // The first curve is the theory, which is drawn on top of the others.
    for (index, (name, curve)) in comparison.curves(gamma).into_iter().enumerate().rev() {
        let curve = curve.iter().map(|(x, y)| (x * x_factor, y * y_factor)).collect();
        if index == 0 {
            let name = with_caveat(&name, measured.iter().map(|(_, measurement)| *measurement));
            marks.push((name, Mark::Theory(curve)));
        } else {
            marks.push((name, Mark::Reference(curve)));
        }
    }
    let points =
        measured.iter().filter_map(|(x, measurement)| point(x * x_factor, measurement)).collect();
    marks.push((MEASURED.to_owned(), Mark::Points(points)));
    Plot {
        title: "Measurement and theory".to_owned(),
        x_label: axis_label(label, unit),
        y_label: axis_label(&result.label, result.unit),
        marks,
        ..Plot::default()
    }
}

//! Plots measurements, with their intervals, on the curves of a theory.

use super::comparison::Comparison;
use super::measurement::{Measurement, Unit};
use super::plot::{Mark, Plot, Point};
use crate::statistics::Level;

pub(super) fn point(x: f64, found: &Measurement) -> Option<Point> {
    scaled_point(x, found, found.unit.shown().0)
}

/// `factor` converts the measurement to the unit of the axis.
pub(super) fn scaled_point(x: f64, found: &Measurement, factor: f64) -> Option<Point> {
    Some(Point {
        x,
        y: found.sample.value()? * factor,
        interval: found.bounds(Level::P95).map(|ends| ends.map(|end| end * factor)),
    })
}

pub(super) fn axis_label(label: &str, unit: Unit) -> String {
    format!("{label} ({})", unit.shown().1)
}

pub(super) const MEASURED: &str = "Measured, with 95 % interval";

/// The legend of a theory, which says so if an assumption fails at one of the points.
pub(super) fn with_caveat<'a>(
    label: &str,
    mut points: impl Iterator<Item = &'a Measurement>,
) -> String {
    match points.any(|found| found.caveat.is_some()) {
        true => format!("{label} (not all of its assumptions hold)"),
        false => label.to_owned(),
    }
}

/// The theory's curves, with the measured points on them.
pub(super) fn theory_plot(
    comparison: &Comparison,
    result: &Measurement,
    measured: &[(f64, &Measurement)],
    gamma: Option<f64>,
) -> Plot {
    let (label, unit) = comparison.formula.axis();
    let (x_factor, y_factor) = (unit.shown().0, result.unit.shown().0);
    let curves =
        comparison.curves(gamma).into_iter().enumerate().rev().map(|(index, (name, points))| {
            let points = points.iter().map(|(x, y)| (x * x_factor, y * y_factor)).collect();
            match index {
                0 => (
                    with_caveat(&name, measured.iter().map(|(_, found)| *found)),
                    Mark::Theory(points),
                ),
                _ => (name, Mark::Reference(points)),
            }
        });
    let points = measured.iter().filter_map(|(x, found)| point(x * x_factor, found));
    Plot {
        title: "Measurement and theory".to_owned(),
        x_label: axis_label(label, unit),
        y_label: axis_label(&result.label, result.unit),
        marks: curves.chain([(MEASURED.to_owned(), Mark::Points(points.collect()))]).collect(),
        ..Plot::default()
    }
}

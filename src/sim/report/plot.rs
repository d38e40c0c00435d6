//! Plots as inline SVG. Colours come from the report's style sheet.

use maud::{Markup, html};

const WIDTH: f64 = 520.0;
const HEIGHT: f64 = 300.0;
/// The edges of the plotting area.
const LEFT: f64 = 62.0;
const RIGHT: f64 = WIDTH - 20.0;
const TOP: f64 = 12.0;
const BOTTOM: f64 = HEIGHT - 46.0;

/// The most labels that fit beside each other on the horizontal axis.
const MAX_LABELS: usize = 8;

/// Number of colours for measured series in the style sheet.
pub(super) const COLOURS: usize = 4;

/// The distance between the series of a sweep in one category, so that their intervals do not hide
/// each other. On a numeric axis, a distance would show a wrong value.
const SERIES_GAP: f64 = 11.0;

/// The path of a cross around the current position.
const CROSS: &str = "m-5.5-5.5l11 11m0-11l-11 11";

/// The markers of the series after the first, which has circles: a square, a triangle and a diamond.
const MARKERS: [(&str, &str); COLOURS - 1] = [
    ("series-1", "m-4-4h8v8h-8z"),
    ("series-2", "m0-5l4.5 8h-9z"),
    ("series-3", "m0-5.5l5.5 5.5-5.5 5.5-5.5-5.5z"),
];

/// A measured value and its interval.
#[derive(Debug, Clone, Copy)]
pub(super) struct Point {
    pub(super) x: f64,
    pub(super) y: f64,
    pub(super) interval: Option<[f64; 2]>,
}

#[derive(Debug)]
pub(super) enum Mark {
    /// Measured values with their intervals.
    Points(Vec<Point>),
    /// One series of a sweep: measured values, the predictions for them, and the curve through those.
    Series(Vec<Point>, Vec<(f64, f64)>, Vec<(f64, f64)>),
    /// A measured curve.
    Line(Vec<(f64, f64)>),
    /// A histogram: the width of the bars, and the centre and height of each.
    Bars(f64, Vec<(f64, f64)>),
    /// A predicted curve.
    Theory(Vec<(f64, f64)>),
    /// Predictions for single values.
    Expected(Vec<(f64, f64)>),
    /// A curve for orientation.
    Reference(Vec<(f64, f64)>),
}

impl Mark {
    /// The coordinates that the axes must cover.
    fn extent(&self) -> Vec<(f64, f64)> {
        let top = |point: &Point| (point.x, point.interval.map_or(point.y, |[_, high]| high));
        match self {
            Self::Points(points) => points.iter().map(top).collect(),
            Self::Series(points, expected, _) => (points.iter().map(top))
                .chain(expected.iter().copied())
                .collect(),
            Self::Bars(width, bars) => bars.iter().map(|(x, y)| (x + width / 2.0, *y)).collect(),
            Self::Line(points)
            | Self::Theory(points)
            | Self::Expected(points)
            | Self::Reference(points) => points.clone(),
        }
    }
}

/// A plot whose axes start at 0.
#[derive(Debug, Default)]
pub(super) struct Plot {
    pub(super) title: String,
    pub(super) x_label: String,
    pub(super) y_label: String,
    /// If not empty, the horizontal axis has these names at x = 0, 1, 2….
    pub(super) categories: Vec<String>,
    /// The marks, bottom first, each with its entry in the legend.
    pub(super) marks: Vec<(String, Mark)>,
}

/// Maps values to coordinates.
struct Axis {
    range: [f64; 2],
    pixels: [f64; 2],
    ticks: Vec<(f64, String)>,
}

impl Axis {
    /// An axis from 0 that covers `values`, with ticks at round values. Whole numbers, such as
    /// confirmations, get no ticks between them.
    fn numeric(values: &[f64], pixels: [f64; 2]) -> Self {
        let most = values.iter().copied().fold(0.0, f64::max);
        let most = if most > 0.0 { most } else { 1.0 };
        let is_whole = values.iter().all(|value| value.fract() == 0.0);
        let power = libm::exp10(libm::log10(most / 6.0).floor());
        let mut steps = [1.0, 2.0, 5.0].into_iter().map(|factor| factor * power);
        let step = steps
            .find(|step| most / step <= 6.0)
            .unwrap_or(10.0 * power);
        let step = if is_whole { step.max(1.0) } else { step };
        let count = (most / step - 1e-9).ceil().max(1.0);
        let decimals = (-libm::log10(step) - 1e-9).ceil().max(0.0) as usize;
        let values = (0..=count as u32).map(|tick| f64::from(tick) * step);
        // Longer numbers would overlap.
        let label = |at: f64| match at > 0.0 && count * step >= 1e6 {
            true => format!("{at:e}"),
            false => format!("{at:.decimals$}"),
        };
        Self {
            range: [0.0, count * step],
            pixels,
            ticks: values.map(|at| (at, label(at))).collect(),
        }
    }

    fn categorical(names: &[String], pixels: [f64; 2]) -> Self {
        let shown = names.iter().enumerate();
        let shown = shown.step_by(names.len().div_ceil(MAX_LABELS));
        let width = 60 / names.len().min(MAX_LABELS);
        let ticks = shown.map(|(index, name)| (index as f64, shorten(name, width)));
        Self {
            range: [-0.5, names.len() as f64 - 0.5],
            pixels,
            ticks: ticks.collect(),
        }
    }

    /// The coordinate of a value, rounded to keep the file small.
    fn at(&self, value: f64) -> f64 {
        let ([least, most], [start, end]) = (self.range, self.pixels);
        ((start + (end - start) * (value - least) / (most - least)) * 10.0).round() / 10.0
    }
}

/// Cuts `text` to `width` characters, of which the last is then an ellipsis.
pub(super) fn shorten(text: &str, width: usize) -> String {
    if text.chars().count() <= width {
        return text.to_owned();
    }
    text.chars().take(width - 1).chain(['…']).collect()
}

impl Plot {
    pub(super) fn render(&self) -> Markup {
        let extent = self.marks.iter().flat_map(|(_, mark)| mark.extent());
        let (xs, ys): (Vec<_>, Vec<_>) = extent.unzip();
        let is_shifted =
            |mark: &Mark| !self.categories.is_empty() && matches!(mark, Mark::Series(..));
        let series = self
            .marks
            .iter()
            .filter(|(_, mark)| is_shifted(mark))
            .count();
        let spread = SERIES_GAP * series.saturating_sub(1) as f64 / 2.0;
        let pixels = [LEFT + spread, RIGHT - spread];
        let x = match self.categories.is_empty() {
            true => Axis::numeric(&xs, pixels),
            false => Axis::categorical(&self.categories, pixels),
        };
        let y = Axis::numeric(&ys, [BOTTOM, TOP]);
        // The top series comes first in the legend, and is drawn furthest to the left.
        let shifts = self
            .marks
            .iter()
            .scan(spread + SERIES_GAP, |shift, (_, mark)| {
                Some(is_shifted(mark).then(|| {
                    *shift -= SERIES_GAP;
                    format!("translate({shift})")
                }))
            });
        let classes = self.classes();
        html! {
            figure.card {
                figcaption { (self.title) }
                svg.plot viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } role="img" aria-label=(self.title) {
                    @for (value, label) in &y.ticks {
                        path.rule d={ "M" (LEFT) " " (y.at(*value)) "H" (RIGHT) } {}
                        text x=(LEFT - 8.0) y=(y.at(*value) + 4.0) text-anchor="end" { (label) }
                    }
                    @for (value, label) in &x.ticks {
                        path.axis d={ "M" (x.at(*value)) " " (BOTTOM) "v4" } {}
                        text x=(x.at(*value)) y=(BOTTOM + 18.0) text-anchor="middle" { (label) }
                    }
                    path.axis d={ "M" (LEFT) " " (BOTTOM) "H" (RIGHT) } {}
                    text x=((LEFT + RIGHT) / 2.0) y=(HEIGHT - 6.0) text-anchor="middle" { (self.x_label) }
                    text transform={ "translate(13 " ((TOP + BOTTOM) / 2.0) ") rotate(-90)" } text-anchor="middle" {
                        (self.y_label)
                    }
                    @for (((_, mark), class), shift) in self.marks.iter().zip(&classes).zip(shifts) {
                        g class=(class) transform=[shift] { (draw(mark, class, &x, &y)) }
                    }
                }
                ul.legend {
                    @for ((label, mark), class) in self.marks.iter().zip(&classes).rev() {
                        @if !label.is_empty() {
                            li { svg.plot viewBox="0 0 24 14" aria-hidden="true" { g class=(class) { (symbol(mark, class)) } } (label) }
                        }
                    }
                }
            }
        }
    }

    fn classes(&self) -> Vec<String> {
        let (mut series, mut references) = ((0..COLOURS).cycle(), 0..);
        // The series of a sweep take their colours in the order of the legend.
        let in_sweep = self
            .marks
            .iter()
            .filter(|(_, mark)| matches!(mark, Mark::Series(..)));
        let mut from_top = (0..in_sweep.count()).rev();
        let class = |(_, mark): &(String, Mark)| match mark {
            Mark::Expected(points) if points.is_empty() => "muted".to_owned(),
            Mark::Theory(_) | Mark::Expected(_) => "theory".to_owned(),
            Mark::Reference(_) => format!("reference-{}", references.next().unwrap_or(0)),
            Mark::Series(..) => format!("series-{}", from_top.next().unwrap_or_default()),
            Mark::Points(_) | Mark::Line(_) | Mark::Bars(..) => {
                format!("series-{}", series.next().unwrap_or_default())
            }
        };
        self.marks.iter().map(class).collect()
    }
}

fn marker(class: &str, left: f64, top: f64) -> Markup {
    match MARKERS.iter().find(|(series, _)| *series == class) {
        Some((_, shape)) => html! { path.marker d={ "M" (left) " " (top) (shape) } {} },
        None => html! { circle cx=(left) cy=(top) r="4.5" {} },
    }
}

fn draw_points(points: &[Point], class: &str, x: &Axis, y: &Axis) -> Markup {
    html! {
        @for point in points {
            @let (left, top) = (x.at(point.x), y.at(point.y));
            @if let Some([low, high]) = point.interval {
                path d={ "M" (left) " " (y.at(low)) "m-4 0h8m-4 0V" (y.at(high)) "m-4 0h8" } {}
            }
            (marker(class, left, top))
        }
    }
}

/// Predictions are crosses, which cannot be mistaken for the end of an interval.
fn draw_expected(points: &[(f64, f64)], x: &Axis, y: &Axis) -> Markup {
    html! {
        @for (left, top) in points {
            path.expected d={ "M" (x.at(*left)) " " (y.at(*top)) (CROSS) } {}
        }
    }
}

fn draw(mark: &Mark, class: &str, x: &Axis, y: &Axis) -> Markup {
    html! {
        @match mark {
            Mark::Points(points) => (draw_points(points, class, x, y)),
            Mark::Series(points, expected, curve) => {
                @if curve.len() > 1 { polyline.curve points={ @for (left, top) in curve { (x.at(*left)) "," (y.at(*top)) " " } } {} }
                (draw_points(points, class, x, y)) (draw_expected(expected, x, y))
            },
            Mark::Bars(width, bars) => @for (centre, height) in bars {
                @let (left, right) = (x.at(centre - width / 2.0), x.at(centre + width / 2.0));
                path.bar d={ "M" (left) " " (BOTTOM) "V" (y.at(*height)) "H" (right) "V" (BOTTOM) "z" } {}
            },
            Mark::Expected(points) => (draw_expected(points, x, y)),
            Mark::Line(points) | Mark::Theory(points) | Mark::Reference(points) => {
                polyline points={ @for (left, top) in points { (x.at(*left)) "," (y.at(*top)) " " } } {}
            },
        }
    }
}

fn symbol(mark: &Mark, class: &str) -> Markup {
    html! {
        @match mark {
            Mark::Points(_) | Mark::Series(..) => { path d="M2 7h20" {} (marker(class, 12.0, 7.0)) },
            Mark::Bars(..) => { path.bar d="M5 1h14v12H5z" {} },
            Mark::Expected(_) => { path.expected d={ "M12 7" (CROSS) } {} },
            Mark::Line(_) | Mark::Theory(_) | Mark::Reference(_) => { polyline points="1,7 23,7" {} },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(most: f64) -> String {
        let ticks = Axis::numeric(&[most], [0.0, 1.0]).ticks;
        let labels: Vec<_> = ticks.into_iter().map(|(_, label)| label).collect();
        labels.join(" ")
    }

    #[test]
    fn ticks_are_round_and_cover_the_values() {
        assert_eq!(labels(100.0), "0 20 40 60 80 100");
        assert_eq!(labels(0.43), "0.0 0.1 0.2 0.3 0.4 0.5");
        assert_eq!(labels(0.026), "0.000 0.005 0.010 0.015 0.020 0.025 0.030");
        assert_eq!(labels(0.0), "0 1");
        assert_eq!(labels(1e7), "0 2e6 4e6 6e6 8e6 1e7");
    }

    #[test]
    fn whole_numbers_have_no_ticks_between_them() {
        assert_eq!(labels(3.0), "0 1 2 3");
        assert_eq!(labels(2.5), "0.0 0.5 1.0 1.5 2.0 2.5");
    }
}

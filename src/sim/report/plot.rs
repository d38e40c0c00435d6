//! Plots as SVG, in a report or in a file of their own. `plot.css` has their colours.

use maud::{Markup, PreEscaped, html};

use super::axis::{Axis, shorten, spans_decades};

const WIDTH: f64 = 520.0;
const HEIGHT: f64 = 300.0;
/// The edges of the plotting area.
const LEFT: f64 = 62.0;
const RIGHT: f64 = WIDTH - 20.0;
const TOP: f64 = 12.0;
const BOTTOM: f64 = HEIGHT - 46.0;
/// The height of one entry of the legend in a file, and the characters that fit into it.
const LEGEND_ROW: f64 = 18.0;
const LEGEND_CHARS: usize = 68;

/// Number of colours for measured series in the style sheet.
pub(super) const COLOURS: usize = 4;

/// The distance between the series of a sweep in one category, so that their intervals do not hide
/// each other. On a numeric axis, a distance would show a wrong value.
const SERIES_GAP: f64 = 11.0;

/// The path of a cross around the current position.
const CROSS: &str = "m-5.5-5.5l11 11m0-11l-11 11";

/// The markers of the series after the first, which has circles: a square, a triangle and a
/// diamond.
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

/// One layer of data in a plot. Its coordinates are values, which the axes convert to pixels.
#[derive(Debug)]
pub(super) enum Mark {
    /// Measured values with their intervals.
    Points(Vec<Point>),
    /// One series of a sweep: measured values, the predictions for them, and the curve through
    /// those.
    Series { measured: Vec<Point>, expected: Vec<(f64, f64)>, curve: Vec<(f64, f64)> },
    /// A measured curve.
    Line(Vec<(f64, f64)>),
    /// A histogram: the width of the bars, and the centre and height of each.
    Bars { width: f64, bars: Vec<(f64, f64)> },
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
        let ends = |&Point { x, y, interval }: &Point| {
            let [low, high] = interval.unwrap_or([y; 2]);
            [(x, low), (x, y), (x, high)]
        };
        match self {
            Self::Points(points) => points.iter().flat_map(ends).collect(),
            Self::Series { measured, expected, .. } => {
                measured.iter().flat_map(ends).chain(expected.iter().copied()).collect()
            }
            Self::Bars { width, bars } => bars.iter().map(|(x, y)| (x + width / 2.0, *y)).collect(),
            Self::Line(points)
            | Self::Theory(points)
            | Self::Expected(points)
            | Self::Reference(points) => points.clone(),
        }
    }
}

/// A plot whose axes start at 0, unless the measured values span decades.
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

impl Plot {
    /// For each axis, the measured values if they call for a logarithmic scale.
    fn logarithmic(&self) -> [Option<Vec<f64>>; 2] {
        let mut xs = Vec::new();
        let mut ys = Vec::new();
        for (_, mark) in &self.marks {
            match mark {
                Mark::Points(points) | Mark::Series { measured: points, .. } => {
                    xs.extend(points.iter().map(|point| point.x));
                    ys.extend(points.iter().map(|point| point.y));
                }
                // A running total starts at 0, and stays linear.
                Mark::Line(points) if points.iter().all(|(_, y)| *y > 0.0) => {
                    ys.extend(points.iter().map(|(_, y)| y))
                }
                _ => {}
            }
        }
        [xs, ys].map(|values| spans_decades(&values).then_some(values))
    }

    pub(super) fn is_logarithmic(&self) -> bool {
        self.logarithmic().iter().any(Option::is_some)
    }

    /// The label and the symbol of each entry of the legend.
    fn legend(&self) -> Vec<(&str, Markup)> {
        self.marks
            .iter()
            .zip(self.classes())
            .rev()
            .filter(|((label, _), _)| !label.is_empty())
            .map(|((label, mark), class)| {
                (label.as_str(), html! { g class=(class) { (symbol(mark, &class)) } })
            })
            .collect()
    }

    /// The plot as an HTML figure, with its title and its legend.
    pub(super) fn render(&self) -> Markup {
        html! {
            figure.card {
                figcaption { (self.title) }
                svg.plot viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } role="img" aria-label=(self.title) {
                    (self.drawing())
                }
                ul.legend { @for (label, symbol) in self.legend() {
                    li { svg.plot viewBox="0 0 24 14" aria-hidden="true" { (symbol) } (label) }
                } }
            }
        }
    }

    /// A stand-alone document with the legend. It shows no title, because a paper has its own
    /// caption.
    pub(super) fn to_file(&self) -> String {
        let legend = self.legend();
        let top = |row: usize| HEIGHT + 6.0 + LEGEND_ROW * row as f64;
        let height = top(legend.len());
        let svg = html! {
            svg.plot xmlns="http://www.w3.org/2000/svg" width=(WIDTH) height=(height)
                viewBox={ "0 0 " (WIDTH) " " (height) } font-family="Helvetica, Arial, sans-serif" {
                title { (self.title) }
                style { (PreEscaped(include_str!("plot.css"))) }
                rect width=(WIDTH) height=(height) fill="white" {}
                (self.drawing())
                @for (row, (label, symbol)) in legend.iter().enumerate() {
                    g transform={ "translate(" (LEFT) " " (top(row)) ")" } {
                        (symbol)
                        text x="30" y="11" { (shorten(label, LEGEND_CHARS)) }
                    }
                }
            }
        };
        svg.into_string().replace(is_invalid_in_xml, "\u{fffd}")
    }

    /// Whether a mark is moved sideways by a multiple of [`SERIES_GAP`].
    fn is_shifted(&self, mark: &Mark) -> bool {
        !self.categories.is_empty() && matches!(mark, Mark::Series { .. })
    }

    /// The distance from the middle of a category to its outermost series.
    fn spread(&self) -> f64 {
        let shifted = self.marks.iter().filter(|(_, mark)| self.is_shifted(mark)).count();
        SERIES_GAP * shifted.saturating_sub(1) as f64 / 2.0
    }

    /// The `transform` of each mark. The top series comes first in the legend, and is drawn
    /// furthest to the left.
    fn transforms(&self) -> Vec<Option<String>> {
        let mut shift = self.spread();
        let mut transforms = Vec::new();
        for (_, mark) in &self.marks {
            if self.is_shifted(mark) {
                transforms.push(Some(format!("translate({shift})")));
                shift -= SERIES_GAP;
            } else {
                transforms.push(None);
            }
        }
        transforms
    }

    /// The horizontal and the vertical axis.
    fn axes(&self) -> (Axis, Axis) {
        let [log_x, log_y] = self.logarithmic();
        let numeric = |measured: Option<Vec<f64>>, values: &[f64], pixels| match measured {
            Some(measured) => Axis::logarithmic(&measured, values, pixels),
            None => Axis::linear(values, pixels),
        };
        let (xs, ys): (Vec<_>, Vec<_>) =
            self.marks.iter().flat_map(|(_, mark)| mark.extent()).unzip();
        let spread = self.spread();
        let x_pixels = [LEFT + spread, RIGHT - spread];
        let x = if self.categories.is_empty() {
            numeric(log_x, &xs, x_pixels)
        } else {
            Axis::categorical(&self.categories, x_pixels)
        };
        (x, numeric(log_y, &ys, [BOTTOM, TOP]))
    }

    /// The axes and the marks.
    fn drawing(&self) -> Markup {
        let (x, y) = self.axes();
        let classes = self.classes();
        let transforms = self.transforms();
        html! {
            @for (value, label) in &y.ticks {
                path.rule d={ "M" (LEFT) " " (y.at(*value)) "H" (RIGHT) } {}
                text x=(LEFT - 8.0) y=(y.at(*value) + 4.0) text-anchor="end" { (label) }
            }
            @for (value, label) in &x.ticks {
                path.axis d={ "M" (x.at(*value)) " " (BOTTOM) "v4" } {}
                text x=(x.at(*value)) y=(BOTTOM + 18.0) text-anchor="middle" { (label) }
            }
            path.axis d={
                "M" (LEFT) " " (BOTTOM) "H" (RIGHT)
                @for value in x.minor_ticks() { "M" (x.at(value)) " " (BOTTOM) "v2.5" }
                @for value in y.minor_ticks() { "M" (LEFT) " " (y.at(value)) "h3" }
            } {}
            text x=((LEFT + RIGHT) / 2.0) y=(HEIGHT - 6.0) text-anchor="middle" { (self.x_label) }
            text transform={ "translate(13 " ((TOP + BOTTOM) / 2.0) ") rotate(-90)" } text-anchor="middle" {
                (self.y_label)
            }
            @for (index, (_, mark)) in self.marks.iter().enumerate() {
                @let class = &classes[index];
                g class=(class) transform=[transforms[index].as_ref()] { (draw(mark, class, &x, &y)) }
            }
        }
    }

    /// The CSS class of each mark.
    fn classes(&self) -> Vec<String> {
        // The series of a sweep take their colours in the order of the legend, which starts at the
        // top.
        let mut series_above =
            self.marks.iter().filter(|(_, mark)| matches!(mark, Mark::Series { .. })).count();
        let mut references = 0;
        let mut measured = 0;
        let mut classes = Vec::new();
        for (_, mark) in &self.marks {
            match mark {
                // A mark without points is only a legend entry, for the predictions that each
                // series draws.
                Mark::Expected(points) if points.is_empty() => classes.push("muted".to_owned()),
                Mark::Theory(_) | Mark::Expected(_) => classes.push("theory".to_owned()),
                Mark::Reference(_) => {
                    classes.push(format!("reference-{references}"));
                    references += 1;
                }
                Mark::Series { .. } => {
                    series_above -= 1;
                    classes.push(format!("series-{series_above}"));
                }
                Mark::Points(_) | Mark::Line(_) | Mark::Bars { .. } => {
                    classes.push(format!("series-{}", measured % COLOURS));
                    measured += 1;
                }
            }
        }
        classes
    }
}

/// Whether XML has no way to write a character.
fn is_invalid_in_xml(c: char) -> bool {
    (c.is_control() && c != '\n') || matches!(c, '\u{fffe}' | '\u{ffff}')
}

/// Draws the marker of the series with this CSS class, centred on the pixel `left`, `top`.
fn marker(class: &str, left: f64, top: f64) -> Markup {
    match MARKERS.iter().find(|(series, _)| *series == class) {
        Some((_, shape)) => html! { path.marker d={ "M" (left) " " (top) (shape) } {} },
        None => html! { circle cx=(left) cy=(top) r="4.5" {} },
    }
}

fn draw_points(points: &[Point], class: &str, x: &Axis, y: &Axis) -> Markup {
    html! {
        @for point in points {
            @let left = x.at(point.x);
            @let top = y.at(point.y);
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

/// The value of a polyline's `points`.
fn coordinates(points: &[(f64, f64)], x: &Axis, y: &Axis) -> Markup {
    html! { @for (left, top) in points { (x.at(*left)) "," (y.at(*top)) " " } }
}

/// Draws a mark on the axes `x` and `y`.
fn draw(mark: &Mark, class: &str, x: &Axis, y: &Axis) -> Markup {
    html! {
        @match mark {
            Mark::Points(points) => (draw_points(points, class, x, y)),
            Mark::Series { measured, expected, curve } => {
                @if curve.len() > 1 { polyline.curve points=(coordinates(curve, x, y)) {} }
                (draw_points(measured, class, x, y))
                (draw_expected(expected, x, y))
            },
            Mark::Bars { width, bars } => @for (centre, height) in bars {
                @let left = x.at(centre - width / 2.0);
                @let right = x.at(centre + width / 2.0);
                path.bar d={ "M" (left) " " (BOTTOM) "V" (y.at(*height)) "H" (right) "V" (BOTTOM) "z" } {}
            },
            Mark::Expected(points) => (draw_expected(points, x, y)),
            Mark::Line(points) | Mark::Theory(points) | Mark::Reference(points) => {
                polyline points=(coordinates(points, x, y)) {}
            },
        }
    }
}

/// Draws the symbol that stands for a mark in the legend.
fn symbol(mark: &Mark, class: &str) -> Markup {
    html! {
        @match mark {
            Mark::Points(_) | Mark::Series { .. } => { path d="M2 7h20" {} (marker(class, 12.0, 7.0)) },
            Mark::Bars { .. } => { path.bar d="M5 1h14v12H5z" {} },
            Mark::Expected(_) => { path.expected d={ "M12 7" (CROSS) } {} },
            Mark::Line(_) | Mark::Theory(_) | Mark::Reference(_) => { polyline points="1,7 23,7" {} },
        }
    }
}

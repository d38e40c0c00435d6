//! Bar charts of the difficulty and the interval of the latest blocks.

use itertools::Itertools;
use maud::{Markup, html};
use quarry_chain::ChainReader;
use quarry_core::primitives::BlockHeader;
use quarry_core::util::format::{count, duration};

use super::layout::card;
use crate::format::difficulty;

/// Number of blocks in each chart.
const BLOCKS: usize = 120;
/// The least and the most that the interval chart spans, in target spacings. Without the upper
/// limit, one night without mining would flatten all other bars.
const MIN_SPACINGS: f64 = 2.0;
const MAX_SPACINGS: f64 = 12.0;

/// Renders both charts, or nothing if the chain has only its genesis block.
pub(super) fn charts(reader: &ChainReader) -> Markup {
    // The oldest header gets no bar. It only starts the first interval.
    let headers = reader.recent_headers(BLOCKS + 1);
    let [first, .., last] = &headers[..] else {
        return html! {};
    };

    let difficulties: Vec<_> = headers[1..].iter().map(difficulty_of).collect();
    let hardest = maximum(&difficulties);
    let target_line = None;
    let difficulty_chart = html! {
        (bars(&difficulties, hardest, target_line, difficulty))
        p.muted { "Latest " (difficulty(difficulty_of(last))) ", highest " (difficulty(hardest)) }
    };

    let intervals: Vec<_> =
        headers.iter().tuple_windows().map(|(parent, child)| interval(parent, child)).collect();
    let spacing = f64::from(reader.spec().target_spacing);
    let mean = interval(first, last) / intervals.len() as f64;
    let longest = maximum(&intervals);
    let top = longest.clamp(MIN_SPACINGS * spacing, MAX_SPACINGS * spacing);
    let seconds = |value: f64| duration(value as u64);
    let interval_chart = html! {
        (bars(&intervals, top, Some(spacing), seconds))
        p.muted {
            "Mean " (format!("{mean:.1} s")) ", longest " (seconds(longest))
            ". The line is the target of " (seconds(spacing)) "."
        }
    };

    let title = |name: &str| format!("{name}, last {}", count(intervals.len(), "block"));
    html! {
        div.charts #charts {
            (card("difficulty", &title("Difficulty"), difficulty_chart))
            (card("intervals", &title("Block interval"), interval_chart))
        }
    }
}

fn difficulty_of(header: &BlockHeader) -> f64 {
    header.bits.to_target().map_or(0.0, |target| target.difficulty())
}

/// Returns the seconds between two headers, or 0 if their timestamps are out of order.
fn interval(earlier: &BlockHeader, later: &BlockHeader) -> f64 {
    f64::from(later.time.saturating_sub(earlier.time))
}

fn maximum(values: &[f64]) -> f64 {
    values.iter().copied().fold(0.0, f64::max)
}

/// Draws `values` from 0 to `top`, with the latest on the right, and a line at `target`.
fn bars(values: &[f64], top: f64, target: Option<f64>, label: impl Fn(f64) -> String) -> Markup {
    // The chart is 100 units high, and y grows downwards. The limit of 99 keeps a zero bar visible.
    let y = |value: f64| format!("{:.1}", (100.0 - 100.0 * value / top).clamp(0.0, 99.0));
    html! {
        svg viewBox={ "0 0 " (values.len()) " 100" } preserveAspectRatio="none" aria-hidden="true" {
            @for (x, value) in values.iter().enumerate() {
                rect x=(x) y=(y(*value)) width="0.8" height="100" { title { (label(*value)) } }
            }
            @if let Some(y) = target.map(y) {
                line x2=(values.len()) y1=(y) y2=(y) {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_are_proportional_up_to_the_top() {
        let svg = bars(&[5.0, 900.0], 20.0, Some(10.0), |value| value.to_string()).into_string();
        for part in [r#"x="0" y="75.0""#, r#"x="1" y="0.0""#, "<title>900<", r#"y1="50.0""#] {
            assert!(svg.contains(part), "{svg}");
        }
    }
}

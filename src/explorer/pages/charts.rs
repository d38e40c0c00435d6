//! Bar charts of the difficulty and the interval of the latest blocks.

use maud::{Markup, html};
use quarry_chain::ChainReader;
use quarry_core::primitives::BlockHeader;
use quarry_core::util::format::{count, duration};

use super::layout::card;
use crate::format::difficulty;

const BLOCKS: usize = 120;

pub(super) fn charts(reader: &ChainReader) -> Markup {
    let headers = reader.recent_headers(BLOCKS + 1);
    let [first, .., last] = &headers[..] else {
        return html! {};
    };
    let of_header =
        |header: &BlockHeader| header.bits.to_target().map_or(0.0, |it| it.difficulty());
    let difficulties: Vec<_> = headers[1..].iter().map(of_header).collect();
    let intervals: Vec<_> = headers
        .windows(2)
        .map(|pair| f64::from(pair[1].time.saturating_sub(pair[0].time)))
        .collect();
    let spacing = f64::from(reader.spec().target_spacing);
    let mean = f64::from(last.time.saturating_sub(first.time)) / intervals.len() as f64;
    let highest = |values: &[f64]| values.iter().copied().fold(0.0, f64::max);
    let (hardest, longest) = (highest(&difficulties), highest(&intervals));
    // One night without mining must not flatten all other bars.
    let top = longest.clamp(2.0 * spacing, 12.0 * spacing);
    let seconds = |value: f64| duration(value as u64);
    let title = |name: &str| format!("{name}, last {}", count(intervals.len(), "block"));
    html! {
        div.charts #charts {
            (card("difficulty", &title("Difficulty"), html! {
                (bars(&difficulties, hardest, None, difficulty))
                p.muted { "Latest " (difficulty(of_header(last))) ", highest " (difficulty(hardest)) }
            }))
            (card("intervals", &title("Block interval"), html! {
                (bars(&intervals, top, Some(spacing), seconds))
                p.muted { "Mean " (format!("{mean:.1} s")) ", longest " (seconds(longest)) ". The line is the target of " (seconds(spacing)) "." }
            }))
        }
    }
}

/// Draws `values` from 0 to `top`, with the latest on the right, and a line at `target`.
fn bars(values: &[f64], top: f64, target: Option<f64>, label: impl Fn(f64) -> String) -> Markup {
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

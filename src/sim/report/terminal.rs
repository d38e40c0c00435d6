//! The results of a run or a sweep as lines of text for the terminal.

use indexmap::IndexSet;
use quarry_core::util::format;

use super::measurement::{Measurement, TOO_FEW, Unit, featured};
use super::run::Run;
use super::sweep::Sweep;

/// Maximum number of warnings that are printed for a run or a sweep.
const MAX_PRINTED_WARNINGS: usize = 12;
/// Maximum number of lines of results that are printed for a sweep.
const MAX_LINES: usize = 100;

fn warning_lines(warnings: &[String]) -> impl Iterator<Item = String> {
    let more = (warnings.len() > MAX_PRINTED_WARNINGS)
        .then(|| "… and more warnings, which summary.json lists".to_owned());
    warnings.iter().take(MAX_PRINTED_WARNINGS).map(|text| format!("warning: {text}")).chain(more)
}

/// The totals of a run, its main result, its assertions and its warnings.
pub fn run_lines(run: &Run<'_>) -> Vec<String> {
    let seen = run.seen;
    let results = &run.results;
    let delay = seen.arrival_delays.quantile(0.5);
    let delay = delay.map(|delay| format!(", median delay {}", Unit::Seconds.format(delay)));
    let mut lines = vec![format!(
        "{} in {}, {} stale{}",
        format::count(seen.found, "block"),
        format::duration(run.duration() as u64),
        seen.stale_blocks(),
        delay.unwrap_or_default()
    )];

    // The explanation belongs to the main result, so it comes before the other results.
    let mut result_lines = featured(&results.analysis.measurements).map(ToString::to_string);
    lines.extend(result_lines.next());
    if let Some(explanation) = results.analysis.explanation() {
        lines.push(explanation);
    } else if let Some(reason) = results.analysis.headline().and_then(Measurement::too_few_samples)
    {
        lines.push(format!("{TOO_FEW}: {reason}"));
    }
    lines.extend(result_lines);
    if seen.retargets() {
        let difficulty = results.totals.difficulty;
        lines.push(format!("Difficulty at the end: {difficulty:.2} times that at the start"));
    }
    lines.extend(results.analysis.cross_check(results.overload.is_some()));
    lines.extend(results.checks.iter().map(|check| {
        format!("assertion {}: {check}", if check.passed { "passed" } else { "FAILED" })
    }));
    lines.extend(results.limits.iter().map(|text| format!("limit: {text}")));
    lines.extend(warning_lines(&results.warnings));
    lines.extend(
        results.overload.iter().map(|why| format!("warning: the machine was overloaded: {why}")),
    );
    lines
}

/// The main results of each point of a sweep, and then its limits and warnings.
pub fn sweep_lines(sweep: &Sweep) -> Vec<String> {
    let mut lines = Vec::new();
    let mut notes = IndexSet::new();
    for point in &sweep.points {
        let label = if sweep.keys.is_empty() { "all runs".to_owned() } else { sweep.label(point) };
        for measurement in featured(&point.pooled()) {
            let mut line = format!("{label}  {measurement:#}");
            let too_few = measurement.too_few_samples().map(str::to_owned);
            for text in [measurement.caveat_sentence(), too_few].into_iter().flatten() {
                let (index, _) = notes.insert_full(text);
                line += &format!(" [{}]", index + 1);
            }
            lines.push(line);
        }
    }
    if lines.len() > MAX_LINES {
        let more = format::count(lines.split_off(MAX_LINES).len(), "more line");
        lines.push(format!("… and {more}; results.csv has all runs"));
    }
    // Each line refers to at most two notes.
    let numbered = (1..=2 * MAX_LINES).zip(notes);
    lines.extend(numbered.map(|(number, text)| format!("[{number}] {text}")));
    lines.extend(sweep.limits().iter().map(|text| format!("limit: {text}")));
    lines.extend(warning_lines(&sweep.distinct_warnings()));
    lines
}

//! The progress of `network run`, for a terminal, a log or another program.
//!
//! An experiment consists of one run of a scenario or, in a sweep, of one run for each combination
//! of parameter values.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use quarry_core::util::format;
use quarry_lab::experiment::{ExperimentProgress, Progress};
use quarry_sim::model::config::BackendKind;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::cli::term::output::Output;

/// Interval between progress lines if standard error is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(30);
/// Interval between progress lines with `--json-progress`.
const JSON_INTERVAL: Duration = Duration::from_millis(250);
/// No time left is shown before this much has elapsed, because the estimate would be erratic.
const ESTIMATE_DELAY: Duration = Duration::from_secs(1);
/// The length of the progress bar, in steps.
const BAR_STEPS: u64 = 1_000;

/// Estimates the time that is left from the time that `fraction` of the work took.
fn time_left(elapsed: Duration, fraction: f64) -> Option<String> {
    let seconds = elapsed.as_secs_f64() * (1.0 - fraction).max(0.0) / fraction;
    (fraction > 0.0 && elapsed >= ESTIMATE_DELAY)
        .then(|| format!("{} left", format::duration(seconds.ceil() as u64)))
}

/// Writes a line for `--json-progress`, and cancels `stop` if the reading program has gone.
fn send(message: &Value, stop: &CancellationToken) {
    // With a single write, the output of a strategy's program cannot split the line.
    if io::stderr().write_all(format!("{message}\n").as_bytes()).is_err() {
        stop.cancel();
    }
}

/// Creates the progress bar, which is hidden with `--json` and without a terminal.
fn new_bar(out: Output) -> ProgressBar {
    if !io::stderr().is_terminal() || out.is_json() {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("{wide_bar:.cyan/blue} {percent:>3} %  {msg}")
        .expect("the template is a constant");
    ProgressBar::new(BAR_STEPS).with_style(style)
}

/// Shows the progress of the whole experiment on standard error: a bar on a terminal, and otherwise
/// a line now and then.
pub(super) struct Display {
    out: Output,
    backend: BackendKind,
    /// The experiment's stop token, if `--json-progress` is given. It is cancelled when the program
    /// that reads the progress has exited.
    json_stop: Option<CancellationToken>,
    /// Created at the first progress, and dropped when a run finishes.
    bar: Option<ProgressBar>,
    /// When progress was first shown. The time before that, in which earlier results may have been
    /// read, is left out of the estimate of the time left.
    started: Option<Instant>,
    /// When the last progress line was written.
    last_line: Instant,
    /// The finished part of the experiment, from 0 to 1.
    fraction: f64,
}

impl Display {
    pub(super) fn new(
        out: Output,
        backend: BackendKind,
        json_stop: Option<CancellationToken>,
    ) -> Self {
        Self {
            out,
            backend,
            json_stop,
            bar: None,
            started: None,
            last_line: Instant::now(),
            fraction: 0.0,
        }
    }

    fn print(&self, text: &str) {
        if !self.out.is_json() {
            // A closed standard output must not cost the results of a long run.
            let _ = self.out.line(text);
        }
    }

    /// Shows that `fraction` of the work is finished, with `text` and the estimated time left.
    fn show(&mut self, fraction: f64, mut text: String) {
        self.fraction = fraction;
        let started = self.started.get_or_insert_with(Instant::now);
        if let Some(left) = time_left(started.elapsed(), fraction) {
            text += &format!(", {left}");
        }
        if let Some(stop) = &self.json_stop {
            if self.last_line.elapsed() >= JSON_INTERVAL {
                self.last_line = Instant::now();
                send(&json!({ "progress": fraction, "text": text }), stop);
            }
            return;
        }

        let bar = self.bar.get_or_insert_with(|| new_bar(self.out));
        if bar.is_hidden() && self.last_line.elapsed() >= LINE_INTERVAL {
            self.last_line = Instant::now();
            self.out.note(format_args!("{:3.0} %  {text}", fraction * 100.0));
        }
        bar.set_position((fraction * BAR_STEPS as f64) as u64);
        bar.set_message(text);
    }
}

impl Progress for Display {
    fn start(&mut self, number: usize, runs: usize, label: &str) {
        if runs > 1 {
            self.print(format!("run {number} of {runs}  {label}").trim_end());
        }
        let text = match self.backend {
            BackendKind::Nodes => "starting the nodes",
            BackendKind::Simulator => "building the network",
        };
        self.show(self.fraction, text.to_owned());
    }

    fn advance(&mut self, fraction: f64, blocks: usize, trials: usize) {
        let mut text = format::count(blocks, "block");
        if trials > 0 {
            text += &format!(", {}", format::count(trials, "trial"));
        }
        self.show(fraction, text);
    }

    fn finish(&mut self, lines: &[String]) {
        // Dropping the bar clears it.
        self.bar = None;
        self.print(&lines.join("\n"));
    }
}

impl ExperimentProgress for Display {
    fn advance_sweep(&mut self, fraction: f64, finished: usize, runs: usize) {
        self.show(fraction, format!("{finished} of {}", format::count(runs, "run")));
    }

    fn note(&mut self, text: &str) {
        match &self.json_stop {
            Some(stop) => send(&json!({ "note": text }), stop),
            None => self.out.note(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_left_follows_from_the_pace_so_far() {
        let left = |seconds, fraction| time_left(Duration::from_secs(seconds), fraction);
        assert_eq!(left(30, 0.25).unwrap(), "1 min 30 s left");
        assert_eq!(left(30, 1.0).unwrap(), "0 s left");
        assert_eq!((left(30, 0.0), left(0, 0.5)), (None, None));
    }
}

//! Progress bars on standard error. They are hidden unless it is a terminal.

use std::io::IsTerminal;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use super::screen::is_foreground;

/// A shorter wait shows no spinner, which would only flicker.
const SPINNER_DELAY: Duration = Duration::from_secs(2);
/// Interval between two frames of a spinner.
const SPINNER_TICK: Duration = Duration::from_millis(100);

/// Creates a progress bar that counts blocks.
pub(crate) fn blocks(what: &'static str, total: u64) -> ProgressBar {
    bar(what, total, "{prefix} {wide_bar:.cyan/blue} {pos}/{len} blocks  {per_sec:0}  {eta} left")
}

/// Creates a progress bar that counts bytes and can show an additional message.
pub(crate) fn bytes(what: &'static str, total: u64) -> ProgressBar {
    bar(
        what,
        total,
        "{prefix} {wide_bar:.cyan/blue} {bytes}/{total_bytes}  {msg}  {bytes_per_sec}  {eta} left",
    )
}

/// Creates a counter without a total. It disappears when it is dropped.
pub(crate) fn count(what: &'static str) -> ProgressBar {
    bar(what, 0, "{pos} {prefix}")
}

/// Creates a spinner for work of unknown length.
pub(crate) fn spinner(what: &'static str) -> ProgressBar {
    let spinner = bar(what, 0, "{spinner} {prefix} ({elapsed})");
    if !spinner.is_hidden() {
        spinner.enable_steady_tick(SPINNER_TICK);
    }
    spinner
}

/// Runs `work`, which must not prompt, and shows a spinner if it takes long, except in a background
/// job.
pub(crate) fn during<T>(what: &'static str, work: impl FnOnce() -> T) -> T {
    let (running, ended) = channel::<()>();
    let show = move || {
        if ended.recv_timeout(SPINNER_DELAY) == Err(RecvTimeoutError::Timeout)
            && is_foreground(std::io::stderr())
        {
            let spinner = spinner(what).with_elapsed(SPINNER_DELAY);
            let _ = ended.recv();
            spinner.finish_and_clear();
        }
    };
    thread::scope(|scope| {
        // The spinner's thread ends when this sender is dropped, after `work` has returned.
        let _running = running;
        if std::io::stderr().is_terminal() {
            scope.spawn(show);
        }
        work()
    })
}

fn bar(what: &'static str, total: u64, template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("the templates are constants");
    ProgressBar::new(total).with_style(style).with_prefix(what)
}

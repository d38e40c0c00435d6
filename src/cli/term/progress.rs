//! Progress bars on standard error. They are hidden unless it is a terminal.

use std::io::IsTerminal;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

/// Creates a progress bar that counts blocks.
pub(crate) fn blocks(what: &'static str, total: u64) -> ProgressBar {
    bar(
        what,
        total,
        "{prefix} {wide_bar:.cyan/blue} {pos}/{len} blocks  {per_sec:0}  {eta} left",
    )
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
        spinner.enable_steady_tick(std::time::Duration::from_millis(100));
    }
    spinner
}

fn bar(what: &'static str, total: u64, template: &str) -> ProgressBar {
    let target = if std::io::stderr().is_terminal() {
        ProgressDrawTarget::stderr()
    } else {
        ProgressDrawTarget::hidden()
    };
    let style = ProgressStyle::with_template(template).expect("the templates are constants");
    ProgressBar::with_draw_target(Some(total), target)
        .with_style(style)
        .with_prefix(what)
}

//! A status area pinned to the bottom of the terminal, with other output scrolling above it.

use std::io::{self, Write};
use std::sync::Mutex;

use crossterm::cursor::{MoveToColumn, MoveUp};
use crossterm::queue;
use crossterm::terminal::{self, Clear, ClearType};
use quarry_core::util::input::escape_controls;
use quarry_core::util::sync::lock;
use rustix::process::getpgrp;
use rustix::termios::tcgetpgrp;

use super::stream::STDOUT;

/// Columns and rows to assume if the terminal does not report its size.
const DEFAULT_SIZE: (usize, usize) = (80, 24);

/// The terminal on standard output. All interactive output of `up` and `network` goes through it.
#[derive(Debug, Default)]
pub(crate) struct Screen {
    /// Poisoning is harmless: a stale height causes one bad redraw, which soon scrolls away.
    status: Mutex<Status>,
}

/// The pinned status area.
#[derive(Debug, Default)]
struct Status {
    text: Option<String>,
    /// Number of terminal rows that the status currently occupies.
    height: u16,
}

impl Screen {
    /// Prints lines above the status, with their control characters escaped.
    pub(crate) fn line(&self, text: &str) {
        self.styled(&escape_controls(text));
    }

    /// Like [`Self::line`], for text with colours. The caller escapes any input that it quotes.
    pub(crate) fn styled(&self, text: &str) {
        // A write error cannot be displayed. The keyboard reader detects a closed terminal.
        let _ = lock(&self.status).draw_below(text);
    }

    /// Replaces the status, which may have several lines.
    pub(crate) fn set_status(&self, text: String) {
        let mut status = lock(&self.status);
        status.text = Some(escape_controls(&text));
        let _ = status.draw_below("");
    }

    pub(crate) fn clear_status(&self) {
        let mut status = lock(&self.status);
        if status.text.take().is_some() {
            let _ = status.draw_below("");
        }
    }

    /// Erases the status, and keeps other threads from drawing until `work` returns.
    pub(super) fn without_status(&self, work: impl FnOnce()) {
        let mut status = lock(&self.status);
        let text = status.text.take();
        let _ = status.draw_below("");
        status.text = text;
        work();
    }
}

impl Status {
    /// Erases the status, prints `above` in its place, and redraws the status below it.
    fn draw_below(&mut self, above: &str) -> io::Result<()> {
        let mut out = Vec::new();
        // The last rows of a background job's terminal belong to the shell.
        if !is_foreground(io::stdin()) {
            self.height = 0;
            for line in above.lines() {
                writeln!(out, "{line}")?;
            }
            return STDOUT.write(&out);
        }

        queue!(out, MoveToColumn(0))?;
        // Terminals treat `MoveUp(0)` as `MoveUp(1)`.
        if self.height > 1 {
            queue!(out, MoveUp(self.height - 1))?;
        }
        queue!(out, Clear(ClearType::FromCursorDown))?;
        for line in above.lines() {
            // During a prompt, a line feed does not return to the first column.
            write!(out, "{line}\r\n")?;
        }
        let shown = self.text.as_deref().map(|text| truncate(text, size())).unwrap_or_default();
        write!(out, "{}", shown.join("\r\n"))?;
        self.height = u16::try_from(shown.len()).unwrap_or(u16::MAX);
        STDOUT.write(&out)
    }
}

/// Returns the maximum number of characters in a status line. The last column stays empty, because
/// writing to it makes some terminals wrap.
pub(crate) fn width() -> usize {
    let (columns, _) = size();
    columns.saturating_sub(1)
}

/// Returns the terminal's columns and rows.
fn size() -> (usize, usize) {
    // Some pseudo-terminals, such as those of scripts, report a size of 0.
    match terminal::size() {
        Ok((columns, rows)) if columns > 0 && rows > 0 => (columns.into(), rows.into()),
        _ => DEFAULT_SIZE,
    }
}

/// Truncates `text` to the terminal size, because a line that wraps or scrolls away cannot be
/// erased. If there are too many lines, an ellipsis replaces those just before the last one.
fn truncate(text: &str, (columns, rows): (usize, usize)) -> Vec<String> {
    let width = columns.saturating_sub(1);
    let mut shown: Vec<String> = text.lines().map(|line| shorten(line, width)).collect();
    if shown.len() > rows {
        let first = rows.saturating_sub(2);
        let last = shown.len().saturating_sub(1);
        shown.splice(first..last, ["…".to_owned()]);
    }
    shown
}

/// Shortens a line to `width` columns. It drops whole words if it can, because a part of a URL
/// or of a number looks like another one.
fn shorten(line: &str, width: usize) -> String {
    if console::measure_text_width(line) <= width {
        return line.to_owned();
    }
    let prefix = console::truncate_str(line, width.saturating_sub(1), "");
    let end = prefix.rfind(' ').map_or(prefix.len(), |space| space + 1);
    format!("{}…", &prefix[..end])
}

/// Returns false if this process is a background job (`quarry up &`). The OS would suspend a
/// background job as soon as it changed the terminal mode.
pub(crate) fn is_foreground(terminal: impl std::os::fd::AsFd) -> bool {
    // The call fails if that is not our controlling terminal. Job control does not apply then.
    !tcgetpgrp(terminal).is_ok_and(|group| group != getpgrp())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_never_wraps_or_scrolls() {
        assert_eq!(truncate("abcdef\ngh", (5, 9)), ["abc…", "gh"]);
        assert_eq!(truncate("山田太郎", (7, 9)), ["山田…"]);
        assert_eq!(truncate("at http://[::1]:7679/", (20, 9)), ["at …"]);
        assert_eq!(truncate("1\n2\n3\n4", (9, 4)), ["1", "2", "3", "4"]);
        assert_eq!(truncate("1\n2\n3\n4\n5", (9, 4)), ["1", "2", "…", "5"]);
    }
}

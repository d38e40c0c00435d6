//! Keyboard input for `up` and `network`: `q` or Ctrl-C starts a graceful shutdown.
//!
//! Reading single keys needs raw mode. The terminal is restored when [`Keyboard`] is dropped or any
//! thread panics.

use std::panic;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{Builder, JoinHandle, sleep};
use std::time::{Duration, Instant};

use crossterm::event::{self, Event, KeyCode, KeyEventKind, KeyModifiers};
use crossterm::terminal::{disable_raw_mode, enable_raw_mode};
use tokio_util::sync::CancellationToken;

/// How often the reader thread checks whether it should exit.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait for the reader thread to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Guard that stops the reader thread and leaves raw mode when dropped.
pub(crate) struct Keyboard {
    end: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

/// Returns false if this process is a background job (`quarry up &`). The OS would suspend a
/// background job as soon as it changed the terminal mode.
#[cfg(unix)]
pub(crate) fn is_foreground() -> bool {
    let in_front = rustix::termios::tcgetpgrp(std::io::stdin());
    // The call fails if standard input is not our controlling terminal. Job control does not apply
    // then.
    !in_front.is_ok_and(|group| group != rustix::process::getpgrp())
}

/// Other platforms have no job control.
#[cfg(not(unix))]
pub(crate) const fn is_foreground() -> bool {
    true
}

/// Starts reading keys. `q` and Ctrl-C cancel `stop`; other characters are passed to `pressed`.
/// Returns `None` if raw mode is unavailable, in which case Ctrl-C still arrives as SIGINT.
pub(crate) fn watch(
    stop: CancellationToken,
    pressed: impl Fn(char) + Send + 'static,
) -> Option<Keyboard> {
    restore_on_panic();
    if let Err(error) = enable_raw_mode() {
        tracing::warn!(%error, "cannot read the keyboard; use Ctrl-C to stop");
        return None;
    }
    let end = Arc::new(AtomicBool::new(false));
    let ending = Arc::clone(&end);
    let thread = Builder::new()
        .name("keys".into())
        .spawn(move || read(&ending, &stop, pressed));
    Some(Keyboard {
        end,
        thread: thread.ok(),
    })
}

fn read(end: &AtomicBool, stop: &CancellationToken, pressed: impl Fn(char)) {
    while !end.load(Ordering::Relaxed) {
        match event::poll(POLL_INTERVAL) {
            Ok(false) => {}
            Ok(true) => match event::read() {
                Ok(event) if stops(&event) => stop.cancel(),
                Ok(event) => letter(&event).into_iter().for_each(&pressed),
                Err(_) => return stop.cancel(),
            },
            // The terminal has closed, so stop the node that was running in it.
            Err(_) => return stop.cancel(),
        }
    }
}

fn stops(event: &Event) -> bool {
    let Event::Key(key) = event else { return false };
    let control = key.modifiers.contains(KeyModifiers::CONTROL);
    key.kind == KeyEventKind::Press
        && match key.code {
            KeyCode::Char('q' | 'Q') => !control,
            KeyCode::Char('c' | 'C') => control,
            _ => false,
        }
}

/// Returns the pressed character in lower case, unless a modifier other than Shift is held.
fn letter(event: &Event) -> Option<char> {
    let Event::Key(key) = event else { return None };
    let plain = (key.modifiers - KeyModifiers::SHIFT).is_empty();
    match key.code {
        KeyCode::Char(letter) if plain && key.kind == KeyEventKind::Press => {
            Some(letter.to_ascii_lowercase())
        }
        _ => None,
    }
}

fn restore_on_panic() {
    let before = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        // Leave raw mode so that the panic message is readable. A panic stops the node anyway.
        let _ = disable_raw_mode();
        before(info);
    }));
}

impl Drop for Keyboard {
    fn drop(&mut self) {
        self.end.store(true, Ordering::Relaxed);
        // The thread is not joined, because crossterm never returns once the terminal has closed.
        // Nothing is lost: the thread only reads, and the panic hook has already printed any panic.
        let begin = Instant::now();
        let is_reading = || self.thread.as_ref().is_some_and(|it| !it.is_finished());
        while is_reading() && begin.elapsed() < EXIT_TIMEOUT {
            sleep(POLL_INTERVAL / 10);
        }
        let _ = disable_raw_mode();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crossterm::event::KeyEvent;

    #[test]
    fn q_and_ctrl_c_stop_and_nothing_else_does() {
        let key = |code, modifiers| Event::Key(KeyEvent::new(code, modifiers));
        assert!(stops(&key(KeyCode::Char('q'), KeyModifiers::NONE)));
        assert!(stops(&key(KeyCode::Char('c'), KeyModifiers::CONTROL)));
        assert!(!stops(&key(KeyCode::Char('c'), KeyModifiers::NONE)));
        assert!(!stops(&key(KeyCode::Enter, KeyModifiers::NONE)));
        assert!(!stops(&Event::FocusGained));
        let control_c = key(KeyCode::Char('c'), KeyModifiers::CONTROL);
        assert_eq!(letter(&control_c), None);
        let large = key(KeyCode::Char('H'), KeyModifiers::SHIFT);
        assert_eq!(letter(&large), Some('h'));
    }
}

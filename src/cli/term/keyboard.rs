//! Keys and job control for `up` and `network`.
//!
//! Single keys can be read only without the terminal's line editing. The process turns that off
//! while it is the foreground job, and restores it before it is suspended and when it ends.

use std::io::{self, Read, stdin};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{Builder, sleep};
use std::time::Duration;

use quarry_core::os::signals::is_ignored;
use quarry_core::util::sync::lock;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::ioctl_fionread;
use rustix::process::{Signal, getpgrp, getsid, kill_current_process_group};
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetpgrp, tcsetattr,
};
use signal_hook::consts::{SIGCONT, SIGSTOP, SIGTSTP};
use signal_hook::flag::register_usize;
use signal_hook::low_level::{pipe, raise};
use tokio_util::sync::CancellationToken;

use super::screen::{Screen, is_foreground};

/// How often a background job checks the terminal. No signal says that it has come to the
/// foreground.
const JOB_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How long input accumulates, so that an escape sequence is read whole.
const READ_DELAY: Duration = Duration::from_millis(20);

const CTRL_C: u8 = 0x03;
const CTRL_Z: u8 = 0x1a;
const ESCAPE: u8 = 0x1b;
const CTRL_BACKSLASH: u8 = 0x1c;

/// The most bytes that one read takes from the terminal.
const MAX_INPUT_BYTES: usize = 256;

// The values that record the last job control signal. As in the OS, SIGCONT cancels a pending
// SIGTSTP.
const NO_SIGNAL: usize = 0;
const SUSPEND: usize = 1;
const CONTINUE: usize = 2;

/// Guard that stops reading keys and restores the terminal when dropped. Keep it until the command
/// ends, because SIGTSTP has no effect afterwards.
pub(crate) struct Keyboard(Arc<Terminal>);

/// Starts reading keys. `q`, Ctrl-C and Ctrl-\ cancel `stop`, and Ctrl-Z suspends the job. Other
/// letters are passed to `on_letter` in lower case. Returns `None` if the terminal mode cannot be
/// changed, in which case the control keys still arrive as signals.
pub(crate) fn watch(
    screen: &Arc<Screen>,
    stop: CancellationToken,
    on_letter: impl Fn(char) + Send + 'static,
) -> Option<Keyboard> {
    Keyboard::start(screen, stop, on_letter)
        .inspect_err(|error| tracing::warn!(%error, "cannot read the keyboard; use Ctrl-C to stop"))
        .ok()
}

impl Keyboard {
    fn start(
        screen: &Arc<Screen>,
        stop: CancellationToken,
        on_letter: impl Fn(char) + Send + 'static,
    ) -> io::Result<Self> {
        let terminal = Arc::new(Terminal {
            screen: Arc::clone(screen),
            is_controlling: tcgetpgrp(stdin()).is_ok(),
            last_signal: Arc::default(),
            mode: Mutex::default(),
        });
        // The guard comes first, so that it also restores the terminal after an error below.
        let keyboard = Self(Arc::clone(&terminal));
        terminal.follow_job_control()?;
        let signals = terminal.catch_signals()?;
        Builder::new()
            .name("keys".into())
            .spawn(move || terminal.read_keys(&signals, &stop, on_letter))?;
        Ok(keyboard)
    }
}

impl Drop for Keyboard {
    fn drop(&mut self) {
        let mut mode = lock(&self.0.mode);
        mode.restore();
        mode.has_ended = true;
    }
}

/// The terminal on standard input.
struct Terminal {
    screen: Arc<Screen>,
    /// Whether it was this process's controlling terminal at the start.
    is_controlling: bool,
    /// [`NO_SIGNAL`], [`SUSPEND`] or [`CONTINUE`].
    last_signal: Arc<AtomicUsize>,
    /// The terminal must be restored after a panic too, so poisoning is ignored.
    mode: Mutex<Mode>,
}

impl Terminal {
    /// Returns a socket that gets a byte for each job control signal.
    fn catch_signals(&self) -> io::Result<UnixStream> {
        let (receiver, sender) = UnixStream::pair()?;
        receiver.set_nonblocking(true)?;
        let catch = |signal, value| {
            register_usize(signal, Arc::clone(&self.last_signal), value)?;
            pipe::register(signal, sender.try_clone()?)
        };
        catch(SIGCONT, CONTINUE)?;
        // The session leader's process group has no shell that could continue it, as under
        // `ssh -t`. The OS discards SIGTSTP there, unless it is caught.
        if !is_ignored(SIGTSTP) && getsid(None)? != getpgrp() {
            catch(SIGTSTP, SUSPEND)?;
        }
        Ok(receiver)
    }

    /// Waits for a key or a signal. The thread never blocks in a read, because the OS would suspend
    /// the process if the job were then moved to the background.
    fn wait(&self, mut signals: &UnixStream) {
        let input = stdin();
        let mut sources = vec![PollFd::new(&signals, PollFlags::IN)];
        let mut timeout = Timespec::try_from(JOB_CHECK_INTERVAL).ok();
        if lock(&self.mode).reads_keys {
            sources.push(PollFd::new(&input, PollFlags::IN));
            timeout = None;
        }
        // `Ok(0)` is the timeout. Anything else means a key, a signal or an interrupted call.
        if poll(&mut sources, timeout.as_ref()) != Ok(0) {
            sleep(READ_DELAY);
            // This only drains the wake-up bytes. The caller finds the signal in `last_signal`.
            let _ = signals.read(&mut [0; 64]);
        }
    }

    /// Suspends the process if it was asked to, and sets the mode if the job has come to the
    /// foreground. Returns true if keys can be read.
    fn follow_job_control(&self) -> io::Result<bool> {
        if self.last_signal.load(Ordering::SeqCst) == SUSPEND {
            self.with_usual_mode(|| {
                if self.last_signal.swap(NO_SIGNAL, Ordering::SeqCst) == SUSPEND {
                    // SIGTSTP would only run the handler again.
                    let _ = raise(SIGSTOP);
                }
            });
        }
        let mut mode = lock(&self.mode);
        // A shell sets its own mode when SIGSTOP, which cannot be caught, suspends its job.
        let was_continued = self
            .last_signal
            .compare_exchange(CONTINUE, NO_SIGNAL, Ordering::SeqCst, Ordering::SeqCst)
            .is_ok();
        if mode.has_ended || !is_foreground(io::stdin()) {
            mode.reads_keys = false;
        } else if was_continued || !mode.reads_keys {
            if self.is_controlling {
                // This fails once the shell has exited, even if the terminal is still open.
                tcgetpgrp(stdin())?;
            }
            mode.enable_key_input()?;
            self.screen.line("");
        }
        Ok(mode.reads_keys)
    }

    /// Runs `suspend` with the terminal as the shell expects to find it.
    fn with_usual_mode(&self, suspend: impl FnOnce()) {
        lock(&self.mode).restore();
        self.screen.without_status(suspend);
    }

    /// The loop of the keyboard thread. It runs until the `Keyboard` is dropped or the terminal is
    /// lost.
    fn read_keys(&self, signals: &UnixStream, stop: &CancellationToken, on_letter: impl Fn(char)) {
        while !lock(&self.mode).has_ended {
            self.wait(signals);
            match self.follow_job_control() {
                Ok(true) => {}
                Ok(false) => continue,
                // A background job has lost its terminal. The shell decides whether to send SIGHUP,
                // so that a disowned job keeps running.
                Err(_) => return,
            }
            let Ok(typed) = read_available_input() else {
                // The terminal has closed, so stop what was running in it.
                stop.cancel();
                return;
            };
            for key in keys(&typed) {
                match key {
                    Key::Stop => stop.cancel(),
                    // As the terminal would, this also suspends a script that runs the command.
                    Key::Suspend => self.with_usual_mode(|| {
                        let _ = kill_current_process_group(Signal::TSTP);
                    }),
                    Key::Letter(letter) => on_letter(letter),
                }
            }
        }
    }
}

/// The terminal's mode.
#[derive(Default)]
struct Mode {
    /// The mode before the first change.
    usual: Option<Termios>,
    /// Whether line editing and echo are off, so that single keys can be read.
    reads_keys: bool,
    /// Whether the [`Keyboard`] has been dropped.
    has_ended: bool,
}

impl Mode {
    fn enable_key_input(&mut self) -> io::Result<()> {
        let current = tcgetattr(stdin())?;
        let mut mode = self.usual.get_or_insert(current).clone();
        mode.local_modes -=
            LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG | LocalModes::IEXTEN;
        mode.special_codes[SpecialCodeIndex::VMIN] = 1;
        mode.special_codes[SpecialCodeIndex::VTIME] = 0;
        tcsetattr(stdin(), OptionalActions::Now, &mode)?;
        self.reads_keys = true;
        Ok(())
    }

    fn restore(&mut self) {
        if let Some(usual) = &self.usual
            && self.reads_keys
            && is_foreground(io::stdin())
        {
            // This fails only if the terminal is gone.
            let _ = tcsetattr(stdin(), OptionalActions::Now, usual);
        }
        self.reads_keys = false;
    }
}

/// Returns the input that is waiting, if any.
fn read_available_input() -> io::Result<Vec<u8>> {
    let mut bytes = [0; MAX_INPUT_BYTES];
    let count = match ioctl_fionread(stdin())? {
        0 => 0,
        _ => rustix::io::read(stdin(), &mut bytes)?,
    };
    Ok(bytes[..count].to_vec())
}

#[derive(Debug, PartialEq, Eq)]
enum Key {
    Stop,
    Suspend,
    Letter(char),
}

/// Decodes input. Letters after an escape character are skipped, because keys such as the arrows
/// send sequences that end in a letter.
fn keys(typed: &[u8]) -> impl Iterator<Item = Key> {
    let mut is_sequence = false;
    typed.iter().filter_map(move |byte| {
        is_sequence |= *byte == ESCAPE;
        match byte.to_ascii_lowercase() {
            CTRL_C | CTRL_BACKSLASH => Some(Key::Stop),
            CTRL_Z => Some(Key::Suspend),
            _ if is_sequence => None,
            b'q' => Some(Key::Stop),
            letter @ b'a'..=b'z' => Some(Key::Letter(letter.into())),
            _ => None,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_and_control_keys_are_decoded_and_escape_sequences_are_not() {
        let decode = |typed: &str| Vec::from_iter(keys(typed.as_bytes()));
        for stop in ["q", "Q", "\x03", "\x1c", "\x1b[C\x03"] {
            assert_eq!(decode(stop), [Key::Stop], "{stop:?}");
        }
        assert_eq!(decode("\x1a"), [Key::Suspend]);
        assert_eq!(decode("cH"), [Key::Letter('c'), Key::Letter('h')]);
        // Enter, Ctrl-Q, Right, Home, F2 and Alt-C.
        for other in ["\n", "\x11", "\x1b[C", "\x1b[H", "\x1bOQ", "\x1bc", "é"] {
            assert_eq!(decode(other), [], "{other:?}");
        }
    }
}

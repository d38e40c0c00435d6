//! `--detach` of `up` and `network`: runs the command in a second process, and returns once that
//! process is ready.
//!
//! The second process gets the same command line, and passes through three stages:
//!
//! 1. With a [`Caller`], it shares the caller's terminal and descriptors, so that prompts and
//!    paths such as `<(command)` work as usual.
//! 2. With a [`WaitingCaller`], it has its own session and writes to its log. An error still goes
//!    to the caller's standard error.
//! 3. When it is ready, it sends its summary through a pipe, and holds no descriptor of the
//!    caller. It keeps the working directory, against which RPC methods resolve relative paths.

use std::env;
use std::ffi::c_int;
use std::fmt;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use quarry_core::os::descriptors::Inherited;
use quarry_core::os::signals::stop_signals;
use quarry_core::util::input::escape_controls;
use quarry_lab::Lab;
use quarry_node::shell_word;
use rustix::process::{Pid, Signal, kill_process, setsid};
use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout};
use signal_hook::flag::register_usize;
use signal_hook::low_level::emulate_default_handler;

use super::args::GlobalArgs;
use super::context::{datadir_of, quarry_command, selection_flags};
use super::error::{CliError, CliResult, Context as _, FAILURE, USAGE};
use super::term::output::Output;
use super::term::progress;

/// The variable that marks the second process.
pub(crate) const MARK: &str = "QUARRY_DETACHED";
/// How often the first process checks for a signal while it waits.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// What the second process runs.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Daemon {
    Node,
    Network,
}

impl fmt::Display for Daemon {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Node => "node",
            Self::Network => "network",
        })
    }
}

/// Starts the second process and prints its summary. Unless this returns success, the second
/// process has exited. If that process `may_prompt`, no spinner is shown, because it would
/// overwrite the prompt.
pub(crate) fn launch(global: &GlobalArgs, daemon: Daemon, may_prompt: bool) -> CliResult {
    let caught = catch_stop_signals()?;
    let mut child = Command::new(env::current_exe().or_fail_to("find the quarry executable")?)
        .args(env::args_os().skip(1))
        .env(MARK, "1")
        .stdout(Stdio::piped())
        .spawn()
        .or_fail_to(format_args!("start the {daemon} in the background"))?;

    let action = format!("wait for the {daemon}");
    let summary = if may_prompt {
        read_summary(&mut child, &caught)
    } else {
        progress::during("Starting", || read_summary(&mut child, &caught))
    };
    let result = match summary.or_fail_to(&action) {
        Ok(summary) if summary.is_empty() => {
            let status = child.wait().or_fail_to(&action)?;
            return Err(explain_early_exit(global, daemon, status));
        }
        Ok(summary) => Output::new(global.json).line(summary),
        Err(error) => Err(error),
    };
    if matches!(result, Ok(()) | Err(CliError::PipeClosed)) {
        return result;
    }

    // SIGCONT lets a suspended process handle the SIGTERM.
    for signal in [Signal::TERM, Signal::CONT] {
        let _ = kill_process(Pid::from_child(&child), signal);
    }
    child.wait().or_fail_to(&action)?;
    // If a signal has ended the wait, end by that signal too. A shell interrupts its script only
    // then. The value 0 means that no signal has arrived.
    if let Ok(signal @ 1..) = c_int::try_from(caught.load(Ordering::SeqCst)) {
        let _ = emulate_default_handler(signal);
    }
    result
}

/// Returns a variable that gets the number of the latest stop signal. It is 0 until one arrives.
fn catch_stop_signals() -> CliResult<Arc<AtomicUsize>> {
    let caught = Arc::new(AtomicUsize::new(0));
    for signal in stop_signals() {
        let number = usize::try_from(signal).expect("signal numbers are positive");
        register_usize(signal, Arc::clone(&caught), number)
            .or_fail_to("install signal handlers")?;
    }
    Ok(caught)
}

/// Returns the error for a second process that has exited without sending its summary.
fn explain_early_exit(global: &GlobalArgs, daemon: Daemon, status: ExitStatus) -> CliError {
    // With these exit codes, the process has printed the reason itself.
    match status.code().and_then(|code| u8::try_from(code).ok()) {
        Some(USAGE) => return CliError::Usage(String::new()),
        Some(FAILURE) => return CliError::Reported,
        _ => {}
    }
    let datadir = match datadir_of(global) {
        Ok(datadir) => datadir,
        Err(error) => return error,
    };
    let show_log = match daemon {
        Daemon::Node => quarry_command(&datadir, &selection_flags(global), "logs"),
        Daemon::Network => format!("cat {}", shell_word(&Lab::new(datadir).log_file())),
    };
    CliError::Failure(format!(
        "the {daemon} stopped before it was ready ({status}); unless the reason is above, \
         `{show_log}` may show it"
    ))
}

/// Reads the standard output of `child` to its end. Fails as soon as a signal is `caught`.
fn read_summary(child: &mut Child, caught: &AtomicUsize) -> io::Result<String> {
    let pipe = child.stdout.take().expect("standard output is piped");
    let (sender, receiver) = mpsc::channel();
    thread::Builder::new().spawn(move || sender.send(io::read_to_string(pipe)))?;
    loop {
        let received = receiver.recv_timeout(POLL_INTERVAL);
        if caught.load(Ordering::SeqCst) != 0 {
            return Err(io::ErrorKind::Interrupted.into());
        }
        match received {
            Ok(summary) => return summary,
            Err(RecvTimeoutError::Timeout) => {}
            Err(error) => return Err(io::Error::other(error)),
        }
    }
}

/// The caller of `--detach`, while the second process still shares its terminal.
#[derive(Debug)]
pub(crate) struct Caller {
    /// The file descriptors that this process has inherited from the caller.
    inherited: Inherited,
    /// A copy of the caller's standard error.
    errors: io::Result<Arc<File>>,
}

impl Caller {
    /// Returns the caller if this is the second process. Call it before any file is opened.
    pub(crate) fn find() -> Option<Self> {
        env::var_os(MARK).map(|_| Self {
            inherited: Inherited::list(),
            errors: io::stderr().as_fd().try_clone_to_owned().map(|fd| Arc::new(File::from(fd))),
        })
    }

    /// The caller's standard error, for as long as the caller waits.
    pub(crate) fn errors(&self) -> Weak<File> {
        self.errors.as_ref().map(Arc::downgrade).unwrap_or_default()
    }

    /// Leaves the caller's session, closes the inherited descriptors, and redirects standard error
    /// to `log`. Call it after the last prompt, and before any child process is started.
    pub(crate) fn leave(self, log: &File) -> CliResult<WaitingCaller> {
        self.inherited.close();
        let leave = || -> io::Result<_> {
            let waiting = WaitingCaller {
                summary: io::stdout().as_fd().try_clone_to_owned()?.into(),
                errors: self.errors?,
                is_released: false,
            };
            setsid()?;
            let null = File::options().read(true).write(true).open("/dev/null")?;
            dup2_stdin(&null)?;
            dup2_stdout(&null)?;
            dup2_stderr(log)?;
            Ok(waiting)
        };
        leave().or_fail_to("detach from the caller")
    }
}

/// The caller of `--detach`, while it waits for the summary. If this is dropped before
/// [`Self::release`], standard error is the caller's again, so that the caller sees why.
#[derive(Debug)]
pub(crate) struct WaitingCaller {
    /// The pipe from which the caller reads the summary.
    summary: File,
    /// The caller's standard error.
    errors: Arc<File>,
    is_released: bool,
}

impl WaitingCaller {
    /// Prints a line to the caller's standard error.
    pub(crate) fn note(&self, text: &str) {
        // A failure to print the note must not fail the command.
        let _ = writeln!(&*self.errors, "{}", escape_controls(text));
    }

    /// Sends the summary and lets the caller return. After an error the process must stop, because
    /// nobody knows that it runs.
    pub(crate) fn release(mut self, summary: &str) -> CliResult {
        let sent = self.summary.write_all(summary.as_bytes());
        self.is_released = sent.is_ok();
        sent.or_fail_to("report to the caller of --detach")
    }
}

impl Drop for WaitingCaller {
    fn drop(&mut self) {
        if !self.is_released {
            // If this fails, the error goes to the log.
            let _ = dup2_stderr(&self.errors);
        }
    }
}

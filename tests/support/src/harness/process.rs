//! A child process that does not outlive its test.

use std::fmt::Display;
use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Output};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

use serde_json::Value;
use tempfile::{NamedTempFile, TempPath};

use super::command::{kill_command, log_to, stdout_of};
use super::ports::node_file;
use super::wait::{TIMEOUT, poll};
use super::watchdog::Watchdog;

/// Interval at which a start or an exit is polled. Crash tests act right after these events.
const INTERVAL: Duration = Duration::from_millis(2);
/// How much of the end of its log a process prints when a test fails.
const PRINTED_LOG_BYTES: usize = 3_000;

/// A child process, which is killed and reaped on drop. A watchdog kills it if it hangs.
pub struct Process {
    child: Child,
    watchdog: Option<Watchdog>,
    log: Option<TempPath>,
}

impl Process {
    /// Starts a command with the standard streams that the caller has chosen.
    #[track_caller]
    pub fn spawn(command: &mut Command) -> Self {
        match Self::try_spawn(command) {
            Ok(process) => process,
            Err(error) => panic!("cannot start {command:?}: {error}"),
        }
    }

    /// Starts a command, and captures its standard output and standard error for [`Self::log`].
    #[track_caller]
    pub fn spawn_logged(command: &mut Command) -> Self {
        let log = NamedTempFile::new().expect("a temporary file can be created");
        let log = log.into_temp_path();
        let mut process = Self::spawn(log_to(&log, command));
        process.log = Some(log);
        process
    }

    pub(super) fn try_spawn(command: &mut Command) -> io::Result<Self> {
        let child = command.spawn()?;
        Ok(Self { watchdog: Some(Watchdog::over(child.id())), child, log: None })
    }

    /// Turns the watchdog off, for a process whose run time the user chooses.
    #[must_use]
    pub fn without_watchdog(mut self) -> Self {
        self.watchdog = None;
        self
    }

    /// Returns the process ID.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the output so far of a process that [`Self::spawn_logged`] started.
    pub fn log(&self) -> String {
        let bytes = self.log.as_ref().and_then(|log| fs::read(log).ok());
        String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
    }

    /// Writes to the piped standard input.
    pub fn write_input(&mut self, text: &str) -> io::Result<()> {
        let input = self.child.stdin.as_mut().expect("stdin is piped");
        input.write_all(text.as_bytes())
    }

    /// Sends the lines of the piped standard output to a channel, which can be read with a timeout.
    pub fn stdout_lines(&mut self) -> Receiver<String> {
        let mut lines = lines_of(self.child.stdout.take());
        let (sender, receiver) = channel();
        thread::spawn(move || lines.try_for_each(|line| sender.send(line)));
        receiver
    }

    /// Returns the lines of the piped standard error, as the process writes them.
    pub fn stderr_lines(&mut self) -> impl Iterator<Item = String> + use<> {
        lines_of(self.child.stderr.take())
    }

    /// Sends a signal, as [`signal`] does.
    #[track_caller]
    pub fn signal(&self, name: &str) {
        signal(self.pid(), name);
    }

    /// Returns the `node.json` that this process has written in the network directory, if any.
    pub fn node_file(&self, network: &Path) -> Option<Value> {
        node_file(network).filter(|file| file["pid"] == self.pid())
    }

    /// Waits until this process, a node, has started, and returns its [`Self::node_file`]. Fails if
    /// the process exits or [`TIMEOUT`] passes first.
    pub fn wait_until_up(&mut self, network: &Path) -> Result<Value, String> {
        let outcome = poll(TIMEOUT, INTERVAL, || match self.node_file(network) {
            Some(file) => Some(Ok(file)),
            None => Some(Err(format!("exited with {}", self.exit_status()?))),
        });
        outcome.unwrap_or_else(|| Err(format!("timed out after {TIMEOUT:?}")))
    }

    /// Returns the exit status, or `None` if the process is running.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        let status = self.child.try_wait().expect("the child can be polled")?;
        // The system may now reuse the process ID.
        self.watchdog = None;
        Some(status)
    }

    /// Waits for the process to exit. Panics if that takes longer than `limit`.
    #[track_caller]
    pub fn wait_for_exit(&mut self, limit: Duration) -> ExitStatus {
        let Some(status) = poll(limit, INTERVAL, || self.exit_status()) else {
            panic!("process {} did not exit within {limit:?}", self.pid());
        };
        status
    }

    /// Closes the standard input, and waits until the process exits or the watchdog kills it.
    pub fn wait(&mut self) -> ExitStatus {
        let status = self.child.wait().expect("the child can be reaped");
        self.watchdog = None;
        status
    }

    /// Like [`Self::wait`], and collects the piped standard output and standard error.
    pub fn wait_with_output(mut self) -> Output {
        drop(self.child.stdin.take());
        let (stdout, stderr) = (self.child.stdout.take(), self.child.stderr.take());
        // Read both at once, because the process blocks when either pipe is full.
        let stderr = thread::spawn(move || bytes_of(stderr));
        Output {
            stdout: bytes_of(stdout),
            stderr: stderr.join().expect("stderr is readable"),
            status: self.wait(),
        }
    }

    /// Sends SIGKILL, unless the process has exited, and returns the exit status.
    pub fn kill(&mut self) -> ExitStatus {
        // An error means that the process has exited.
        let _ = self.child.kill();
        self.wait()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() && self.log.is_some() {
            let log = self.log();
            let start = log.ceil_char_boundary(log.len().saturating_sub(PRINTED_LOG_BYTES));
            eprintln!("--- output of process {}:\n{}", self.pid(), &log[start..]);
        }
    }
}

/// Sends a signal to any process. `name` is an option of kill(1), such as `-TERM`.
#[track_caller]
pub fn signal(pid: impl Display, name: &str) {
    stdout_of(kill_command().args([name, &pid.to_string()]));
}

fn lines_of(stream: Option<impl Read>) -> impl Iterator<Item = String> {
    let stream = stream.expect("the stream is piped, and is read only once");
    BufReader::new(stream).lines().map_while(Result::ok)
}

fn bytes_of(stream: Option<impl Read>) -> Vec<u8> {
    let mut stream = stream.expect("the stream is piped, and is read only once");
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).expect("a readable pipe");
    bytes
}

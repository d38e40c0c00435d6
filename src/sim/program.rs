//! Runs an external program as a mining strategy. For each event, the program reads one line of
//! JSON and responds with one line.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use quarry_core::util::input::{escape_controls, truncate};
use quarry_core::util::units::format_duration;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};
use serde::Deserialize;

use super::error::LabError;
use super::model::config::BackendKind;
use super::scenario::strategy::{Choice, Clock, NodeInfo, Program, Session, Situation};

/// Maximum length of a response.
const MAX_LINE_BYTES: u64 = 64 << 10;
/// Maximum length of the part of a bad response that an error quotes.
const MAX_QUOTED_CHARS: usize = 80;
/// Interval at which a wait checks whether the user has stopped the run, or the program has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A strategy program, given as a command line for `/bin/sh`.
#[derive(Debug, Clone)]
pub struct ShellCommand {
    pub command: String,
    /// How long the program may take to respond, and to exit after the end of its input.
    pub timeout: Duration,
}

/// One line of the program's output. Any other keys are ignored.
#[derive(Deserialize)]
struct Response {
    r#do: Choice,
}

/// The process of one node's strategy. Dropping it ends the process and its children.
struct RunningProgram {
    child: Child,
    /// Names the program at the start of each error message, as in "the strategy of alice".
    subject: String,
    timeout: Duration,
    /// `None` once the program's input is closed.
    events: Option<Sender<String>>,
    /// The program's output, line by line. The channel closes when either pipe does.
    responses: Receiver<Vec<u8>>,
    /// A program that has failed is killed at once, without time to exit by itself.
    has_failed: bool,
}

/// Writes each event and reads its response. The program can block both, so this runs on a thread
/// of its own.
fn exchange(
    mut input: ChildStdin,
    output: ChildStdout,
    events: &Receiver<String>,
    responses: &Sender<Vec<u8>>,
) {
    let mut output = BufReader::new(output);
    for event in events {
        if input.write_all(event.as_bytes()).is_err() {
            return;
        }
        let mut line = Vec::new();
        let length = output.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line);
        if !matches!(length, Ok(1..)) || responses.send(line).is_err() {
            return;
        }
    }
    drop(input);
    // What the program prints after its last response must not block it or break its pipe.
    let _ = std::io::copy(&mut output, &mut std::io::sink());
}

impl Program for ShellCommand {
    fn command(&self) -> &str {
        &self.command
    }

    fn start(&self, node: &NodeInfo) -> Result<Box<dyn Session>, LabError> {
        let backend = match node.backend {
            BackendKind::Nodes => "nodes",
            BackendKind::Simulator => "simulator",
        };
        let gamma = node.gamma.map(|gamma| gamma.to_string());
        let mut child = Command::new("/bin/sh")
            .args(["-c", &self.command])
            .env("QUARRY_STRATEGY_NODE", &node.name)
            .env("QUARRY_STRATEGY_SHARE", node.share.to_string())
            .env("QUARRY_STRATEGY_GAMMA", gamma.unwrap_or_default())
            .env("QUARRY_STRATEGY_SEED", node.seed.to_string())
            .env("QUARRY_STRATEGY_BACKEND", backend)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // Ctrl-C then reaches only Quarry, and the program's own children can be killed with
            // it.
            .process_group(0)
            .spawn()
            .map_err(LabError::io("start a strategy's program"))?;
        let input = child.stdin.take().expect("stdin is piped");
        let output = child.stdout.take().expect("stdout is piped");

        let (event_sender, event_receiver) = channel();
        let (response_sender, response_receiver) = channel();
        let command = escape_controls(&self.command);
        let running = RunningProgram {
            child,
            subject: format!("the strategy of {} (`{command}`)", node.name),
            timeout: self.timeout,
            events: Some(event_sender),
            responses: response_receiver,
            has_failed: false,
        };
        thread::Builder::new()
            .name("strategy".to_owned())
            .spawn(move || exchange(input, output, &event_receiver, &response_sender))
            .map_err(LabError::io("start a thread"))?;
        Ok(Box::new(running))
    }
}

impl RunningProgram {
    /// Closes the program's input, waits up to `grace` for it to exit, and kills its process group.
    /// Returns the exit status if the program exited by itself.
    fn end(&mut self, grace: Duration) -> Option<String> {
        // Dropping the sender makes `exchange` close the input. Without one, the program has been
        // ended already.
        self.events.take()?;
        let start = Instant::now();
        let pid = Pid::from_child(&self.child);
        // `NOWAIT` leaves the child unreaped, so that its process group ID cannot be reused before
        // the kill below.
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let is_running = || matches!(waitid(WaitId::Pid(pid), options), Ok(None));
        while is_running() && start.elapsed() < grace {
            sleep(POLL_INTERVAL);
        }
        let has_exited = !is_running();

        // The group is empty if the program has exited and had no children.
        let _ = kill_process_group(pid, Signal::KILL);
        let status = self.child.wait().ok()?;
        has_exited.then(|| status.to_string())
    }

    /// Sends an event and returns the response, or `None` if the user stops the run first. An error
    /// is the rest of a sentence that starts with [`Self::subject`].
    fn request(&mut self, event: &str, clock: Clock<'_>) -> Result<Option<Vec<u8>>, String> {
        if let Some(events) = &self.events {
            // If the thread has ended, the other channel shows that too.
            let _ = events.send(format!("{event}\n"));
        }
        let start = Instant::now();
        while start.elapsed() < self.timeout {
            match self.responses.recv_timeout(POLL_INTERVAL) {
                Ok(line) => return Ok(Some(line)),
                Err(RecvTimeoutError::Timeout) if (clock.is_stopping)() => return Ok(None),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(match self.end(self.timeout) {
                        Some(status) => format!("ended ({status}) before it answered {event}"),
                        None => format!("closed its input or output before it answered {event}"),
                    });
                }
            }
        }
        Err(format!(
            "did not answer {event} within {}; it must end each answer with a newline and flush \
             its output, and --strategy-timeout gives it more time",
            format_duration(self.timeout)
        ))
    }

    fn error(&self, reason: &str) -> LabError {
        LabError::invalid(format!("{} {reason}", self.subject))
    }
}

/// Parses a response, or returns the rest of a sentence that says what is wrong with it.
fn parse(line: &[u8], situation: Situation, event: &str) -> Result<Choice, String> {
    // Ignore a UTF-8 byte order mark.
    let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
    let Ok(Response { r#do: choice }) = serde_json::from_slice(line) else {
        let text = String::from_utf8_lossy(line);
        let text = truncate(text.trim(), MAX_QUOTED_CHARS);
        return Err(format!(
            "answered `{}` to {event}; expected one line such as {{\"do\":\"wait\"}}, with wait, \
             adopt, match or override; other output belongs on standard error",
            escape_controls(text)
        ));
    };
    match situation.forbids(choice) {
        Some(need) => Err(format!(
            "answered \"{choice}\" to {event}, which is impossible: that move needs {need}"
        )),
        None => Ok(choice),
    }
}

impl Session for RunningProgram {
    fn choose(&mut self, situation: Situation, clock: Clock<'_>) -> Result<Choice, LabError> {
        let event = format!(
            r#"{{"event":"{}","private":{},"public":{},"lead":{},"tie":{},"time":{:.6}}}"#,
            situation.event,
            situation.private,
            situation.public,
            situation.lead(),
            situation.tie,
            clock.time
        );
        let choice = match self.request(&event, clock) {
            Ok(Some(line)) => parse(&line, situation, &event).map_err(|reason| self.error(&reason)),
            Ok(None) => Err(LabError::Stopping),
            Err(reason) => Err(self.error(&reason)),
        };
        self.has_failed = choice.is_err();
        choice
    }
}

impl Drop for RunningProgram {
    fn drop(&mut self) {
        let grace = if self.has_failed { Duration::ZERO } else { self.timeout };
        self.end(grace);
    }
}

//! Runs a strategy that is a program of the user's: one JSON line to it, and one back, per event.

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
use super::scenario::strategy::{Choice, Clock, Program, Seat, Session, Situation};

/// Maximum length of an answer, in bytes.
const MAX_LINE: u64 = 64 << 10;
/// The characters of a bad answer that an error repeats.
const SHOWN: usize = 80;
/// Interval at which a wait checks whether the user has stopped the run, or the program has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Debug, Clone)]
pub struct ShellCommand {
    pub command: String,
    /// How long the program may take for an answer, and to exit after the end of its input.
    pub timeout: Duration,
}

/// An answer may have further keys, which are the program's own business.
#[derive(Deserialize)]
struct Answer {
    r#do: Choice,
}

struct Running {
    child: Child,
    /// The start of each error message.
    subject: String,
    timeout: Duration,
    /// `None` once the program's input is closed.
    events: Option<Sender<String>>,
    /// The program's lines. The channel closes with either of its pipes.
    answers: Receiver<Vec<u8>>,
    /// Whether it gets no time to exit by itself.
    has_failed: bool,
}

/// Writes each event and reads its answer. A program can block either, so this has a thread.
fn exchange(
    mut input: ChildStdin,
    output: ChildStdout,
    events: &Receiver<String>,
    answers: &Sender<Vec<u8>>,
) {
    let mut output = BufReader::new(output);
    for event in events {
        let mut line = Vec::new();
        let is_written = input.write_all(event.as_bytes()).is_ok();
        let mut read = || (&mut output).take(MAX_LINE).read_until(b'\n', &mut line);
        if !is_written || !matches!(read(), Ok(1..)) || answers.send(line).is_err() {
            return;
        }
    }
    drop(input);
    // What the program prints after its last answer must not block it or break its pipe.
    let _ = std::io::copy(&mut output, &mut std::io::sink());
}

impl Program for ShellCommand {
    fn command(&self) -> &str {
        &self.command
    }

    fn start(&self, seat: &Seat) -> Result<Box<dyn Session>, LabError> {
        let backend = match seat.backend {
            BackendKind::Nodes => "nodes",
            BackendKind::Simulator => "simulator",
        };
        let gamma = seat.gamma.map(|gamma| gamma.to_string());
        let mut child = Command::new("/bin/sh")
            .args(["-c", &self.command])
            .env("QUARRY_STRATEGY_NODE", &seat.name)
            .env("QUARRY_STRATEGY_SHARE", seat.share.to_string())
            .env("QUARRY_STRATEGY_GAMMA", gamma.unwrap_or_default())
            .env("QUARRY_STRATEGY_SEED", seat.seed.to_string())
            .env("QUARRY_STRATEGY_BACKEND", backend)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // Ctrl-C then reaches only Quarry, and the program's own children can be killed with it.
            .process_group(0)
            .spawn()
            .map_err(LabError::io("start a strategy's program"))?;
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (input, output) = pipes.expect("both are piped");
        let ((events, to_write), (read, answers)) = (channel(), channel());
        let running = Running {
            child,
            subject: format!(
                "the strategy of {} (`{}`)",
                seat.name,
                escape_controls(&self.command)
            ),
            timeout: self.timeout,
            events: Some(events),
            answers,
            has_failed: false,
        };
        let thread = thread::Builder::new().name("strategy".to_owned());
        let spawned = thread.spawn(move || exchange(input, output, &to_write, &read));
        spawned.map_err(LabError::io("start a thread"))?;
        Ok(Box::new(running))
    }
}

impl Running {
    /// Kills the program and its children, after it has exited or `grace` has passed. Returns how it
    /// had ended by itself.
    fn end(&mut self, grace: Duration) -> Option<String> {
        self.events.take()?;
        let (begin, pid) = (Instant::now(), Pid::from_child(&self.child));
        // Until the child is reaped, no other process group can get its number.
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let is_running = || matches!(waitid(WaitId::Pid(pid), options), Ok(None));
        while is_running() && begin.elapsed() < grace {
            sleep(POLL_INTERVAL);
        }
        let has_exited = !is_running();
        // The group is empty if the program has exited and had no children.
        let _ = kill_process_group(pid, Signal::KILL);
        let status = self.child.wait().ok().filter(|_| has_exited)?;
        Some(status.to_string())
    }

    /// Returns the answer to an event, or the rest of a sentence that says why there is none.
    fn ask(&mut self, event: &str, clock: Clock<'_>) -> Result<Option<Vec<u8>>, String> {
        if let Some(events) = &self.events {
            // If the thread has ended, the other channel shows that too.
            let _ = events.send(format!("{event}\n"));
        }
        let begin = Instant::now();
        while begin.elapsed() < self.timeout {
            match self.answers.recv_timeout(POLL_INTERVAL) {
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
}

/// Reads an answer, or returns the rest of a sentence that says what is wrong with it.
fn parse(line: &[u8], now: Situation, event: &str) -> Result<Choice, String> {
    let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
    let Ok(Answer { r#do: choice }) = serde_json::from_slice(line) else {
        let text = String::from_utf8_lossy(line);
        let text = truncate(text.trim(), SHOWN);
        return Err(format!(
            "answered `{}` to {event}; expected one line such as {{\"do\":\"wait\"}}, with wait, \
             adopt, match or override; other output belongs on standard error",
            escape_controls(text)
        ));
    };
    match now.forbids(choice) {
        Some(need) => Err(format!(
            "answered \"{choice}\" to {event}, which is impossible: that move needs {need}"
        )),
        None => Ok(choice),
    }
}

impl Session for Running {
    fn choose(&mut self, now: Situation, clock: Clock<'_>) -> Result<Choice, LabError> {
        let event = format!(
            r#"{{"event":"{}","private":{},"public":{},"lead":{},"tie":{},"time":{:.6}}}"#,
            now.event,
            now.private,
            now.public,
            now.lead(),
            now.tie,
            clock.time
        );
        let answer = self.ask(&event, clock);
        let choice = answer.and_then(|line| line.map(|line| parse(&line, now, &event)).transpose());
        self.has_failed = !matches!(choice, Ok(Some(_)));
        let choice = choice.map_err(|fault| LabError::invalid(format!("{} {fault}", self.subject)));
        choice?.ok_or(LabError::Stopping)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.end(if self.has_failed { Duration::ZERO } else { self.timeout });
    }
}

//! One Bash process that runs all commands of a walk, and the transcript that repeats them.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use test_support::harness::{self, Process};

use crate::script::PRELUDE;

/// Time limit for one command line. Most take well under a second.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);

pub struct Shell {
    bash: Process,
    /// The exit status of each command line.
    statuses: Receiver<String>,
    /// The file that receives the commands' standard error.
    errors: PathBuf,
    transcript: String,
}

/// A command line's standard error, if it failed.
pub type Exit = Result<(), String>;

impl Shell {
    /// Starts a shell whose nodes run `binary`, keep their files in `dir`, and log by `log_filter`.
    pub fn new(binary: &Path, dir: &Path, log_filter: Option<&str>) -> Self {
        let errors = dir.join("commands.log");
        let mut command = harness::command("bash");
        command
            .envs([harness::SMALL_LIMITS])
            .envs(log_filter.map(|filter| ("QUARRY_LOG_LEVEL", filter)))
            .env("Q", binary)
            .env("D", dir)
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(&errors).expect("the directory is writable"));
        // Each command line has its own time limit, and a walk can have any number of steps.
        let mut bash = Process::spawn(&mut command).without_watchdog();
        let mut shell = Self {
            statuses: bash.stdout_lines(),
            bash,
            errors,
            transcript: format!("Q='{}' D=$(mktemp -d)\n{PRELUDE}\n", binary.display()),
        };
        // If the test is killed, the shell's input ends, and the shell kills its own process group.
        shell.send(&format!("trap 'kill -KILL 0' EXIT\n{PRELUDE}"));
        shell
    }

    /// Runs a command line and adds it to the transcript.
    ///
    /// # Errors
    /// The command did not finish.
    pub fn run(&mut self, line: &str) -> Result<Exit, String> {
        self.note(line);
        let before = self.error_output().len();
        self.send(&format!("{{ {line}\n}} </dev/null >/dev/null; echo $?"));
        let status = self.statuses.recv_timeout(COMMAND_TIMEOUT);
        let status = status.map_err(|error| format!("`{line}` did not finish: {error}"))?;
        if status == "0" {
            return Ok(Ok(()));
        }
        let output = self.error_output();
        let output = String::from_utf8_lossy(&output[before..]);
        Ok(Err(format!("exit status {status}: {}", output.trim())))
    }

    /// Like [`Self::run`], for a command that must succeed.
    pub fn require(&mut self, line: &str) -> Result<(), String> {
        let exit = self.run(line)?;
        exit.map_err(|error| format!("`{line}` failed with {error}"))
    }

    /// Adds a line to the transcript without running it.
    pub fn note(&mut self, line: &str) {
        self.transcript += line;
        self.transcript.push('\n');
    }

    pub fn transcript(&self) -> &str {
        &self.transcript
    }

    fn send(&mut self, text: &str) {
        // If the shell has exited, `run` reports the missing status.
        let _ = self.bash.write_input(&format!("{text}\n"));
    }

    fn error_output(&self) -> Vec<u8> {
        fs::read(&self.errors).expect("the shell's log is readable")
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // The group consists of the shell and the processes that it started.
        if let Some(group) = Pid::from_raw(self.bash.pid().cast_signed()) {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

//! A temporary data directory, and `quarry` processes that use it.

use std::iter;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use super::harness::{self, Process, SMALL_LIMITS, TIMEOUT};
pub use super::harness::{FREE_PORTS, wait_until};

/// The exit code and output of a finished command.
#[derive(Debug)]
pub struct Run {
    pub status: i32,
    pub stdout: String,
    pub stderr: String,
}

impl Run {
    /// Asserts success and returns standard output without trailing whitespace.
    #[track_caller]
    pub fn ok(self) -> String {
        assert_eq!(self.status, 0, "{self:?}");
        self.stdout.trim_end().to_owned()
    }

    /// Asserts that the command exited with `status`, printed nothing to standard output, and
    /// printed each of `parts` to standard error.
    #[track_caller]
    pub fn fails(self, status: i32, parts: &[&str]) {
        assert_eq!(self.status, status, "{self:?}");
        assert_eq!(self.stdout, "", "{self:?}");
        for part in parts {
            assert!(self.stderr.contains(part), "'{part}' is not in {self:?}");
        }
    }
}

/// A temporary data directory, with environment variables for the commands run in it.
pub struct DataDir {
    dir: TempDir,
    variables: Vec<(&'static str, String)>,
}

impl DataDir {
    pub fn new() -> Self {
        Self {
            dir: tempfile::tempdir().expect("create a temporary directory"),
            variables: vec![(SMALL_LIMITS.0, SMALL_LIMITS.1.into())],
        }
    }

    /// Gives later commands the limits that users have, in place of the small ones.
    pub fn with_shipped_limits(mut self) -> Self {
        self.variables.retain(|(name, _)| *name != SMALL_LIMITS.0);
        self
    }

    /// Creates a data directory with a wallet and a custom network. Also returns two addresses; the
    /// genesis block pays the first.
    pub fn with_network() -> (Self, String, String) {
        let datadir = Self::new();
        let addresses = [(); 2].map(|()| datadir.new_address());
        datadir.run(&["init-blockchain", "--address", &addresses[0]]).ok();
        let [a, b] = addresses;
        (datadir, a, b)
    }

    /// Sets an environment variable for later commands.
    pub fn set(&mut self, name: &'static str, value: impl Into<String>) {
        self.variables.retain(|(other, _)| *other != name);
        self.variables.push((name, value.into()));
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Prepares a `quarry` command for this data directory.
    fn command(&self, words: &[&str]) -> Command {
        let mut command = self.other_program(harness::binary());
        command.args(words);
        command
    }

    /// Prepares any program with this data directory's environment, in which `$quarry` is the path
    /// of the binary.
    fn other_program(&self, name: &str) -> Command {
        let mut command = harness::command(name);
        command.env("quarry", harness::binary());
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));
        command.env("QUARRY_DATADIR", self.path());
        command
    }

    /// Runs a shell command line, in which `$quarry` is the path of the binary.
    pub fn shell(&self, line: &str) -> Run {
        run_to_completion(self.other_program("sh").args(["-c", line]), "")
    }

    /// Starts a shell command line on a new pseudo-terminal, which closes when the returned process
    /// exits. Its output is recorded in `terminal.log`.
    #[cfg(target_os = "linux")]
    pub fn on_terminal(&self, line: &str) -> Node {
        let mut script = self.other_program("script");
        script.env("SHELL", "/bin/sh").args(["-qfec", line]);
        script.arg(self.file("terminal.log")).stdin(Stdio::piped());
        Node::spawn(script.stdout(Stdio::null()).stderr(Stdio::null()))
    }

    pub fn run(&self, words: &[&str]) -> Run {
        self.run_with_input(words, "")
    }

    pub fn run_with_input(&self, words: &[&str], input: &str) -> Run {
        run_to_completion(&mut self.command(words), input)
    }

    pub fn new_address(&self) -> String {
        let line = self.run(&["create-wallet"]).ok();
        let address =
            line.strip_prefix("New address: 1").expect("the output has the expected prefix");
        format!("1{address}")
    }

    #[track_caller]
    pub fn json(&self, words: &[&str]) -> Value {
        let text = self.run(&[words, &["--json"]].concat()).ok();
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
    }

    /// Returns the confirmed balance of an address, from the first line of `get-balance`.
    #[track_caller]
    pub fn balance(&self, address: &str) -> String {
        let output = self.run(&["get-balance", "--address", address]).ok();
        let line = output.lines().next().unwrap_or_default();
        let start = format!("Balance of '{address}': ");
        line.strip_prefix(&start).expect("the output has the expected prefix").to_owned()
    }

    /// Starts a node on ephemeral loopback ports without mDNS, and waits until it is up.
    pub fn up(&self, more: &[&str]) -> Node {
        self.up_at(&[&FREE_PORTS, more].concat())
    }

    /// Like `up`, but does not wait for the node.
    pub fn start(&self, more: &[&str]) -> Node {
        self.start_at(&[&FREE_PORTS, more].concat())
    }

    fn start_at(&self, more: &[&str]) -> Node {
        self.spawn(&[&["up", "--json", "--no-mdns"], more].concat())
    }

    /// Starts a long-running command. Its standard error goes to `test.log`.
    pub fn spawn(&self, words: &[&str]) -> Node {
        self.spawn_command(&mut self.command(words))
    }

    /// Like `spawn`, for a command line as in `shell`.
    #[cfg(target_os = "linux")]
    pub fn spawn_shell(&self, line: &str) -> Node {
        self.spawn_command(self.other_program("sh").args(["-c", line]))
    }

    fn spawn_command(&self, command: &mut Command) -> Node {
        let log = std::fs::File::create(self.file("test.log")).expect("create the log file");
        Node::spawn(command.stdout(Stdio::piped()).stderr(log))
    }

    /// Starts a node with the given flags and waits for its JSON startup summary.
    pub fn up_at(&self, more: &[&str]) -> Node {
        let mut node = self.start_at(more);
        let mut text = String::new();
        for line in node.lines() {
            text += &line;
            if line == "}" {
                break;
            }
        }
        node.summary = serde_json::from_str(&text).unwrap_or_else(|error| {
            let log = std::fs::read_to_string(self.file("test.log")).unwrap_or_default();
            panic!("the node did not start ({error}): {text}\n{log}")
        });
        node
    }

    /// Returns the paths and contents of all files, except the database and the wallet's lock file.
    pub fn snapshot(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let mut files = Vec::new();
        let mut dirs = vec![self.path().to_owned()];
        while let Some(datadir) = dirs.pop() {
            for entry in std::fs::read_dir(datadir).expect("list the directory") {
                let path = entry.expect("list the directory").path();
                if path.is_dir() && path.file_name().is_some_and(|name| name != "db") {
                    dirs.push(path);
                } else if path.is_file() && !path.ends_with("wallet.json.lock") {
                    let contents = std::fs::read(&path).expect("the read succeeds");
                    files.push((path, contents));
                }
            }
        }
        files.sort();
        files
    }
}

fn run_to_completion(command: &mut Command, input: &str) -> Run {
    let output = harness::output_with_input(command, input);
    Run {
        status: output.status.code().expect("the process was not killed by a signal"),
        stdout: String::from_utf8(output.stdout).expect("stdout is UTF-8"),
        stderr: String::from_utf8(output.stderr).expect("stderr is UTF-8"),
    }
}

/// A running node; killed when dropped.
pub struct Node {
    process: Process,
    pub summary: Value,
}

impl Node {
    fn spawn(command: &mut Command) -> Self {
        Self { process: Process::spawn(command), summary: Value::Null }
    }

    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Fetches `path` from the node's explorer.
    pub fn page(&self, path: &str) -> String {
        let explorer = self.summary["explorer"].as_str().expect("a URL");
        let page = ureq::get(format!("{explorer}{path}"));
        // Ignore any proxy configured in the environment.
        let page = page.config().proxy(None).timeout_global(Some(TIMEOUT));
        let mut response = page.build().call().expect("the endpoint is available");
        response.body_mut().read_to_string().expect("valid UTF-8")
    }

    /// Streams the lines of standard output until it closes or stays silent for the timeout. Can be
    /// called only once.
    pub fn lines(&mut self) -> impl Iterator<Item = String> + use<> {
        let lines = self.process.stdout_lines();
        iter::from_fn(move || lines.recv_timeout(TIMEOUT).ok())
    }

    /// Sends keystrokes to the process's pseudo-terminal.
    pub fn type_in(&mut self, keys: &str) {
        self.process.write_input(keys).expect("write to the terminal");
    }

    /// Sends a signal, named as for kill(1), such as `-TERM`.
    pub fn signal(&self, name: &str) {
        self.process.signal(name);
    }

    /// Waits for the process to exit. Returns its exit code, or `None` if a signal killed it.
    #[track_caller]
    pub fn wait(&mut self) -> Option<i32> {
        self.process.wait_for_exit(TIMEOUT).code()
    }
}

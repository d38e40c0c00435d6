//! Helpers to start, query and wait for node processes. Every wait has a timeout and a description.

use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry::rpc::Client;
use serde_json::Value;
use tempfile::TempDir;

use crate::watchdog::{Watchdog, output_of};

/// Timeout for a node's RPC server to start.
const START: Duration = Duration::from_secs(60);

/// A data directory, the command prefix that selects its network namespace, and the node process,
/// if one is running.
pub struct Node {
    prefix: Vec<String>,
    chain: String,
    dir: TempDir,
    flags: Vec<String>,
    child: Option<Child>,
    _watchdog: Option<Watchdog>,
}

impl Node {
    /// Creates a stopped node with an empty data directory, ephemeral loopback ports and no mDNS.
    pub fn on_loopback(chain: &str, flags: &[&str]) -> Self {
        let mut all = vec![
            "--no-mdns",
            "--listen",
            "127.0.0.1:0",
            "--rpc-listen",
            "127.0.0.1:0",
        ];
        all.extend(["--explorer-listen", "127.0.0.1:0"]);
        all.extend(flags);
        Self::new(&[], chain, &all)
    }

    /// Creates a stopped node with an empty data directory. Its commands run under `prefix`.
    pub fn new(prefix: &[&str], chain: &str, flags: &[&str]) -> Self {
        Self {
            prefix: prefix.iter().map(|&word| word.to_owned()).collect(),
            chain: chain.to_owned(),
            dir: TempDir::new().expect("a data directory can be created"),
            flags: flags.iter().map(|&word| word.to_owned()).collect(),
            child: None,
            _watchdog: None,
        }
    }

    fn command(&self) -> Command {
        let program = env!("CARGO_BIN_EXE_quarry");
        let mut command = match self.prefix.split_first() {
            Some((first, rest)) => {
                let mut command = Command::new(first);
                command.args(rest).arg(program);
                command
            }
            None => Command::new(program),
        };
        command.arg("--datadir").arg(self.dir.path());
        command.args(["--chain", &self.chain]);
        // Keep the host's `QUARRY_*` settings out of the test.
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("QUARRY_")) {
            command.env_remove(name);
        }
        command
    }

    /// Runs a Quarry command on the node's data directory.
    pub fn run(&self, words: &[&str]) -> Output {
        output_of(self.command().args(words)).expect("the program starts")
    }

    /// Like [`Self::run`], but asserts success and returns the trimmed standard output.
    pub fn ok(&self, words: &[&str]) -> String {
        let output = self.run(words);
        assert!(
            output.status.success(),
            "quarry {} failed: {}{}",
            words.join(" "),
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8_lossy(&output.stdout)
            .trim_end()
            .to_owned()
    }

    /// Runs `quarry up` to completion, for a node that is expected to fail at startup.
    pub fn run_up(&self, more: &[&str]) -> Output {
        output_of(self.command().arg("up").args(&self.flags).args(more))
            .expect("the program starts")
    }

    /// Starts the node without waiting.
    pub fn spawn(&mut self, more: &[&str]) {
        assert!(self.child.is_none(), "the node runs already");
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.dir.path().join("test.log"))
            .expect("the log can be opened");
        let child = self
            .command()
            .arg("up")
            .args(&self.flags)
            .args(more)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a second handle of the log"))
            .stderr(log)
            .spawn()
            .expect("the node starts");
        self._watchdog = Some(Watchdog::over(&child));
        self.child = Some(child);
    }

    /// Starts the node and waits until its RPC server responds.
    pub fn up(&mut self, more: &[&str]) {
        self.spawn(more);
        self.await_ready();
    }

    /// Waits until a spawned node's RPC server responds.
    pub fn await_ready(&self) {
        let ready = wait_for(START, || self.rpc("getblockcount", &[]).ok());
        assert!(
            ready.is_some(),
            "the node's RPC server did not start:\n{}",
            self.log()
        );
    }

    /// Returns the node's output so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("test.log")).unwrap_or_default()
    }

    /// Returns the directory of the chain database.
    pub fn database(&self) -> PathBuf {
        self.dir.path().join(&self.chain).join("db")
    }

    /// Copies another node's identity key, as copying its data directory would. Both nodes must
    /// have run before and be stopped.
    pub fn copy_identity_of(&self, other: &Self) {
        let key = |node: &Self| node.dir.path().join(&node.chain).join("node.key");
        std::fs::copy(key(other), key(self)).expect("a key to copy");
    }

    /// Sends a signal to the running node.
    #[cfg(target_os = "linux")]
    pub fn signal(&self, signal: rustix::process::Signal) {
        let id = i32::try_from(self.process_id()).expect("the system's ids are small");
        let id = rustix::process::Pid::from_raw(id).expect("not zero");
        rustix::process::kill_process(id, signal).expect("the node runs");
    }

    /// Returns the node's PID. It equals the child's even with a prefix, because `ip netns exec`
    /// execs.
    #[cfg(target_os = "linux")]
    fn process_id(&self) -> u32 {
        self.child.as_ref().expect("the node runs").id()
    }

    /// Returns the running node's current and peak resident memory, in KiB.
    #[cfg(target_os = "linux")]
    pub fn resident(&self) -> (u64, u64) {
        let path = format!("/proc/{}/status", self.process_id());
        let status = std::fs::read_to_string(path).expect("/proc is readable");
        let field = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name));
            let number = line.and_then(|line| line.split_whitespace().next());
            number
                .and_then(|number| number.parse().ok())
                .expect("a number")
        };
        (field("VmRSS:"), field("VmHWM:"))
    }

    /// Kills the node with SIGKILL, if it runs.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        self._watchdog = None;
    }

    /// Stops the node over RPC and asserts that it exits successfully.
    pub fn stop(&mut self) {
        self.ok(&["rpc", "stop"]);
        self.await_end();
    }

    fn await_end(&mut self) {
        let mut child = self.child.take().expect("the node runs");
        let status = wait_for(Duration::from_secs(20), || {
            child.try_wait().expect("a child")
        });
        self._watchdog = None;
        match status {
            Some(status) => assert!(
                status.success(),
                "the node ended with {status}:\n{}",
                self.log()
            ),
            None => {
                let _ = child.kill();
                panic!("the node does not stop:\n{}", self.log());
            }
        }
    }

    /// Calls an RPC method through the CLI. The error is the CLI's output.
    pub fn rpc(&self, method: &str, params: &[&str]) -> Result<Value, String> {
        let output = self.run(&[&["rpc", method], params].concat());
        let text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        if !output.status.success() {
            return Err(format!("{text}{}", String::from_utf8_lossy(&output.stderr)));
        }
        // Like bitcoin-cli, the CLI prints strings unquoted, and nothing for null.
        Ok(serde_json::from_str(&text).unwrap_or(Value::String(text)))
    }

    /// Calls an RPC method that must succeed.
    pub fn call(&self, method: &str, params: &[&str]) -> Value {
        self.rpc(method, params)
            .unwrap_or_else(|error| panic!("{method} failed: {error}\n{}", self.log()))
    }

    /// Returns an in-process RPC client, which avoids spawning a process per call.
    pub fn client(&self) -> Client {
        Client::find(&self.dir.path().join(&self.chain)).expect("the node runs")
    }

    pub fn height(&self) -> u64 {
        self.call("getblockcount", &[]).as_u64().expect("a height")
    }

    pub fn tip(&self) -> String {
        text(&self.call("getbestblockhash", &[]))
    }

    /// The address to give to another node's `--peer`.
    pub fn peer_address(&self) -> String {
        let listening = self.node_file()["p2p"].clone();
        match listening {
            Value::Array(addresses) => text(&addresses[0]),
            one => text(&one),
        }
    }

    /// Returns the contents of the running node's `node.json`.
    pub fn node_file(&self) -> Value {
        let found = std::fs::read_dir(self.dir.path())
            .expect("the data directory is readable")
            .filter_map(|entry| std::fs::read_to_string(entry.ok()?.path().join("node.json")).ok())
            .next()
            .expect("a running node writes node.json");
        serde_json::from_str(&found).expect("node.json is JSON")
    }

    /// Mines `count` blocks that pay to `address`.
    pub fn generate(&self, count: u32, address: &str) {
        self.call("generatetoaddress", &[&count.to_string(), address]);
    }

    /// Runs `verify-chain`, which recomputes the UTXO set from the blocks. The node must be
    /// stopped.
    pub fn assert_consistent(&self) {
        self.ok(&["verify-chain"]);
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("--- log of {}:\n{}", self.dir.path().display(), self.log());
        }
    }
}

fn text(value: &Value) -> String {
    value.as_str().expect("a text").to_owned()
}

/// Retries `attempt` until it returns a value or `limit` has passed.
pub fn wait_for<T>(limit: Duration, mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        if let Some(found) = attempt() {
            return Some(found);
        }
        if start.elapsed() > limit {
            return None;
        }
        sleep(Duration::from_millis(100));
    }
}

/// Waits until `condition` holds. Panics with `what` after `seconds`.
pub fn eventually(seconds: u64, what: &str, mut condition: impl FnMut() -> bool) {
    let met = wait_for(Duration::from_secs(seconds), || condition().then_some(()));
    assert!(
        met.is_some(),
        "timed out after {seconds} s waiting for: {what}"
    );
}

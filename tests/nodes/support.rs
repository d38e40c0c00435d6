//! Helpers to start, query and wait for node processes. Every wait has a timeout and a description.

use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::Duration;

use quarry_rpc::Client;
use serde_json::Value;
use tempfile::TempDir;
use test_support::harness::{self, FREE_PORTS, Process, TIMEOUT, output_of, poll, stdout_of};

/// Pause between two attempts of a wait. It is long, because most attempts start a process.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for a node to exit after the `stop` RPC.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// A data directory, the command prefix that selects its network namespace, and the node process,
/// if one is running.
pub struct Node {
    prefix: Vec<String>,
    chain: String,
    dir: TempDir,
    flags: Vec<String>,
    has_small_limits: bool,
    process: Option<Process>,
}

impl Node {
    /// Creates a stopped node with an empty data directory, ephemeral loopback ports and no mDNS.
    pub fn on_loopback(chain: &str, flags: &[&str]) -> Self {
        Self::new(&[], chain, &[&["--no-mdns"], &FREE_PORTS[..], flags].concat())
    }

    /// Creates a stopped node with an empty data directory. Its commands run under `prefix`. An empty
    /// `chain` leaves the choice to the data directory.
    pub fn new(prefix: &[&str], chain: &str, flags: &[&str]) -> Self {
        Self {
            prefix: prefix.iter().map(|&word| word.to_owned()).collect(),
            chain: chain.to_owned(),
            dir: TempDir::new().expect("a data directory can be created"),
            flags: flags.iter().map(|&word| word.to_owned()).collect(),
            has_small_limits: true,
            process: None,
        }
    }

    /// Gives the node the limits that users have, in place of the small ones.
    pub fn with_shipped_limits(mut self) -> Self {
        self.has_small_limits = false;
        self
    }

    fn command(&self) -> Command {
        let prefix = Vec::from_iter(self.prefix.iter().map(String::as_str));
        let mut command = harness::quarry_under(&prefix);
        command.envs(self.has_small_limits.then_some(harness::SMALL_LIMITS));
        command.arg("--datadir").arg(self.dir.path());
        if !self.chain.is_empty() {
            command.args(["--chain", &self.chain]);
        }
        command
    }

    /// Runs a Quarry command on the node's data directory.
    pub fn run(&self, words: &[&str]) -> Output {
        output_of(self.command().args(words)).expect("the program starts")
    }

    /// Like [`Self::run`], but asserts success and returns the trimmed standard output.
    pub fn ok(&self, words: &[&str]) -> String {
        stdout_of(self.command().args(words))
    }

    /// Runs `quarry up` to completion, for a node that is expected to fail at startup.
    pub fn run_up(&self, more: &[&str]) -> Output {
        output_of(self.command().arg("up").args(&self.flags).args(more))
            .expect("the program starts")
    }

    /// Starts the node without waiting.
    pub fn spawn(&mut self, more: &[&str]) {
        assert!(self.process.is_none(), "the node runs already");
        let mut command = self.command();
        command.arg("up").args(&self.flags).args(more);
        harness::log_to(&self.dir.path().join("test.log"), &mut command);
        self.process = Some(Process::spawn(&mut command));
    }

    /// Starts the node and waits until its RPC server responds.
    pub fn up(&mut self, more: &[&str]) {
        self.spawn(more);
        self.await_ready();
    }

    /// Waits until a spawned node's RPC server responds.
    pub fn await_ready(&self) {
        let ready = poll(TIMEOUT, POLL_INTERVAL, || self.rpc("getblockcount", &[]).ok());
        assert!(ready.is_some(), "the node's RPC server did not start:\n{}", self.log());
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

    /// Returns the node's process. A prefix does not change its ID, because `ip netns exec` execs.
    #[cfg(target_os = "linux")]
    pub fn process(&self) -> &Process {
        self.process.as_ref().expect("the node runs")
    }

    /// Returns the running node's current and peak resident memory, in KiB.
    #[cfg(target_os = "linux")]
    pub fn resident(&self) -> (u64, u64) {
        let pid = self.process().pid();
        let both = harness::resident_kib(pid).zip(harness::peak_resident_kib(pid));
        both.expect("/proc is readable")
    }

    /// Kills the node with SIGKILL, if it runs.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Stops the node over RPC and asserts that it exits successfully.
    pub fn stop(&mut self) {
        self.ok(&["rpc", "stop"]);
        let mut process = self.process.take().expect("the node runs");
        let status = process.wait_for_exit(STOP_TIMEOUT);
        assert!(status.success(), "the node ended with {status}");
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
        let entries = std::fs::read_dir(self.dir.path()).expect("the data directory is readable");
        let mut networks = entries.flatten().map(|entry| entry.path());
        let found = networks.find_map(|network| harness::node_file(&network));
        found.expect("a running node writes node.json")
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

/// Waits until `condition` holds. Panics with `what` after `seconds`.
pub fn eventually(seconds: u64, what: &str, mut condition: impl FnMut() -> bool) {
    let met = poll(Duration::from_secs(seconds), POLL_INTERVAL, || condition().then_some(()));
    assert!(met.is_some(), "timed out after {seconds} s waiting for: {what}");
}

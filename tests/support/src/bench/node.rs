//! Runs a node as a child process for benchmarks.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;

use crate::harness::{self, FREE_PORTS, Process};

/// Timeout for [`wait`].
const LIMIT: Duration = Duration::from_secs(600);
/// Polling interval of [`wait`].
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Starts a node on `chain` that listens on free loopback ports, with mDNS disabled.
pub fn start(datadir: &Path, chain: &str, flags: &[&str]) -> Process {
    start_program(Path::new(harness::binary()), datadir, chain, flags)
}

/// Like [`start`], with a different `quarry` binary.
pub fn start_program(program: &Path, datadir: &Path, chain: &str, flags: &[&str]) -> Process {
    let mut command = harness::command(program);
    command.arg("--datadir").arg(datadir);
    command.args(["--chain", chain, "up", "--no-mdns"]);
    command.args(FREE_PORTS).args(flags);
    Process::spawn(command.stdout(Stdio::null()).stderr(Stdio::null())).without_watchdog()
}

/// Polls `found` until it returns a value.
pub fn wait<T>(found: impl FnMut() -> Option<T>) -> T {
    let found = harness::poll(LIMIT, POLL_INTERVAL, found);
    found.unwrap_or_else(|| panic!("timed out after {LIMIT:?}"))
}

/// Returns the contents of `node.json`, or `None` if the node has not written it yet.
pub fn file(datadir: &Path, chain: &str) -> Option<Value> {
    harness::node_file(&datadir.join(chain))
}

/// Returns the result of `getblockcount`, or `None` if the RPC server does not respond.
pub fn height(datadir: &Path, chain: &str) -> Option<u64> {
    let node = file(datadir, chain)?;
    let cookie = fs::read_to_string(datadir.join(chain).join(".cookie")).ok()?;
    let response = ureq::post(format!("http://{}/", node["rpc"].as_str()?))
        .header("Authorization", format!("Basic {}", base64(cookie.trim().as_bytes())))
        .header("Content-Type", "application/json")
        .send(r#"{"jsonrpc":"2.0","id":1,"method":"getblockcount","params":[]}"#)
        .ok()?
        .body_mut()
        .read_to_string()
        .ok()?;
    serde_json::from_str::<Value>(&response).ok()?["result"].as_u64()
}

pub fn base64(bytes: &[u8]) -> String {
    use base64::Engine;
    base64::engine::general_purpose::STANDARD.encode(bytes)
}

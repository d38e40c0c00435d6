//! Runs a node as a child process for benchmarks.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;

/// Timeout for [`wait`].
const LIMIT: Duration = Duration::from_secs(600);
/// Polling interval of [`wait`].
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A node process that is killed on drop, including when a benchmark panics.
pub struct Running(pub Child);

impl Drop for Running {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a node on `chain` that listens on free loopback ports, with mDNS disabled.
pub fn start(datadir: &Path, chain: &str, flags: &[&str]) -> Running {
    start_program(Path::new(PROGRAM), datadir, chain, flags)
}

/// Path of the `quarry` binary under test.
pub const PROGRAM: &str = env!("CARGO_BIN_EXE_quarry");

/// Like [`start`], with a different `quarry` binary.
pub fn start_program(program: &Path, datadir: &Path, chain: &str, flags: &[&str]) -> Running {
    let listen = ["--listen", "--rpc-listen", "--explorer-listen"];
    let child = Command::new(program)
        .arg("--datadir")
        .arg(datadir)
        .args(["--chain", chain, "up", "--no-mdns"])
        .args(listen.iter().flat_map(|flag| [flag, "127.0.0.1:0"]))
        .args(flags)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    Running(child.expect("the node starts"))
}

/// Polls `found` until it returns a value.
pub fn wait<T>(mut found: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = found() {
            return found;
        }
        assert!(start.elapsed() < LIMIT, "timed out after {LIMIT:?}");
        sleep(POLL_INTERVAL);
    }
}

/// Returns the contents of `node.json`, or `None` if the node has not written it yet.
pub fn file(datadir: &Path, chain: &str) -> Option<Value> {
    let text = fs::read_to_string(datadir.join(chain).join("node.json")).ok()?;
    serde_json::from_str(&text).ok()
}

/// Returns the result of `getblockcount`, or `None` if the RPC server does not respond.
pub fn height(datadir: &Path, chain: &str) -> Option<u64> {
    let node = file(datadir, chain)?;
    let cookie = fs::read_to_string(datadir.join(chain).join(".cookie")).ok()?;
    let response = ureq::post(format!("http://{}/", node["rpc"].as_str()?))
        .header(
            "Authorization",
            format!("Basic {}", base64(cookie.trim().as_bytes())),
        )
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

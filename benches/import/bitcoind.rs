//! Runs Bitcoin Core's `bitcoind` on regtest, with `-txindex` and without its self-checks.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Instant;

use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::bench::node;
use test_support::harness::{self, Process, children_cpu};

use crate::run::{Cost, peak_mib};

/// Regtest checks the whole block index and the mempool after every block by default.
const FLAGS: [&str; 8] = [
    "-regtest",
    "-txindex",
    "-checkblockindex=0",
    "-checkmempool=0",
    "-printtoconsole=0",
    "-dnsseed=0",
    "-natpmp=0",
    "-listenonion=0",
];

/// A `bitcoind` that listens on loopback only. Dropping it kills the process.
pub struct Bitcoind {
    pub process: Process,
    /// Its P2P address.
    pub address: String,
    rpc_port: u16,
    dir: TempDir,
}

impl Bitcoind {
    /// Starts a node with a new data directory.
    pub fn start(program: &Path, flag: &str) -> Self {
        let dir = TempDir::new().expect("a temporary directory");
        // bitcoind does not accept port 0.
        let [p2p_port, rpc_port] = harness::free_ports();
        let address = format!("127.0.0.1:{p2p_port}");
        let mut command = harness::command(program);
        command
            .args(FLAGS)
            .arg(format!("-datadir={}", dir.path().display()))
            .arg(format!("-bind={address}"))
            .arg(format!("-rpcport={rpc_port}"))
            .arg(flag)
            .stdout(Stdio::null());
        Self { process: Process::spawn(&mut command).without_watchdog(), address, rpc_port, dir }
    }

    /// Starts a node, and waits until it has imported and indexed `file`.
    pub fn with_blocks(program: &Path, file: &Path) -> Self {
        let core = Self::start(program, &format!("-loadblock={}", file.display()));
        // Core loads its mempool after the last block file.
        node::wait(|| (core.call("getmempoolinfo")?["loaded"] == true).then_some(()));
        core.wait_for_index(core.height());
        core
    }

    pub fn height(&self) -> u64 {
        node::wait(|| self.call("getblockcount")?.as_u64())
    }

    /// Waits until the transaction index, and so the chain, has reached `height`.
    pub fn wait_for_index(&self, height: u64) {
        node::wait(|| {
            let indexes = self.call("getindexinfo")?;
            (indexes["txindex"]["best_block_height"] == height).then_some(())
        });
    }

    /// Returns the result of a method without parameters, or `None` while the node is starting.
    fn call(&self, method: &str) -> Option<Value> {
        let cookie = fs::read(self.dir.path().join("regtest/.cookie")).ok()?;
        let response = ureq::post(format!("http://127.0.0.1:{}/", self.rpc_port))
            .header("Authorization", format!("Basic {}", node::base64(&cookie)))
            .send(json!({"id": 1, "method": method}).to_string())
            .ok()?
            .body_mut()
            .read_to_string()
            .ok()?;
        Some(serde_json::from_str::<Value>(&response).ok()?["result"].take())
    }
}

/// Imports `file`. As with Quarry, the time ends when the process has written everything and
/// exited.
pub fn import(program: &Path, file: &Path) -> Cost {
    let (cpu_before, start) = (children_cpu(), Instant::now());
    let mut core = Bitcoind::with_blocks(program, file);
    core.call("stop").expect("bitcoind accepts `stop`");
    let mut peak = 0.0_f64;
    let status = node::wait(|| {
        peak = peak.max(peak_mib(&core.process).unwrap_or_default());
        core.process.exit_status()
    });
    assert!(status.success(), "bitcoind failed: {status}");
    Cost { wall: start.elapsed().as_secs_f64(), cpu: children_cpu() - cpu_before, peak }
}

//! Harness for testing Quarry with unmodified Bitcoin Core clients. It starts a `regtest` node and
//! exposes its RPC address, its cookie file and the URL of its Esplora API.
//!
//! The `quarry` binary comes from the target directory shared with the main workspace.
//! `make suite SUITE=clients` builds it first.

mod minerd;

use std::path::{Path, PathBuf};

use serde_json::Value;
use tempfile::TempDir;

use harness::{FREE_PORTS, Process};
pub use minerd::Minerd;
pub use test_support::harness::{self, skipped};

/// A running node that starts with an empty chain. Killed on drop.
pub struct Node {
    // Declared first, so that the process ends before its directory is deleted.
    _process: Process,
    dir: TempDir,
    /// The contents of `node.json`.
    file: Value,
}

impl Node {
    /// Starts a node with mining and mDNS discovery disabled.
    ///
    /// # Panics
    /// If the binary is missing or the node does not start in time.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Like [`Self::start`], with additional flags.
    ///
    /// # Panics
    /// If the binary is missing or the node does not start in time.
    pub fn start_with(flags: &[&str]) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory can be created");
        let mut command = harness::quarry();
        command.arg("--datadir").arg(dir.path());
        command.args(["--chain", "regtest", "up", "--no-mine", "--no-mdns"]);
        let mut process = Process::spawn_logged(command.args(FREE_PORTS).args(flags));
        let file = process.wait_until_up(&dir.path().join("regtest"));
        Self { file: file.expect("the node starts"), _process: process, dir }
    }

    /// Returns the JSON-RPC address, `127.0.0.1:PORT`.
    #[must_use]
    pub fn address(&self) -> &str {
        address(&self.file["rpc"])
    }

    /// Returns the P2P address, for another node's `--peer` flag.
    #[must_use]
    pub fn peer_address(&self) -> &str {
        address(&self.file["p2p"][0])
    }

    /// Returns the base URL of the Esplora API.
    #[must_use]
    pub fn esplora_url(&self) -> String {
        format!("http://{}/api", address(&self.file["explorer"]))
    }

    /// Returns the path of the RPC cookie file.
    #[must_use]
    pub fn cookie_file(&self) -> PathBuf {
        self.dir.path().join("regtest").join(".cookie")
    }

    /// Returns the node's data directory, where a test may also keep its own files.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.dir.path()
    }
}

fn address(value: &Value) -> &str {
    value.as_str().expect("node.json has the address")
}

/// Returns the interpreter of the Python environment that has the packages of `requirements.txt`.
///
/// # Panics
/// If the tests were not started by `make`, which installs that environment.
#[must_use]
pub fn python() -> PathBuf {
    std::env::var_os("QUARRY_TEST_PYTHON")
        .expect("`make suite SUITE=clients` sets QUARRY_TEST_PYTHON")
        .into()
}

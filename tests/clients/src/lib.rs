//! Harness for testing Quarry with unmodified Bitcoin Core clients. It starts a `regtest` node and
//! exposes its RPC address, its cookie file and the URL of its Esplora API.
//!
//! The `quarry` binary comes from the target directory shared with the main workspace.
//! `make suite SUITE=clients` builds it first.

mod minerd;

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use harness::{FREE_PORTS, Process, output_of, stdout_of, text_of};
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
        Self {
            file: file.expect("the node starts"),
            _process: process,
            dir,
        }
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

/// A temporary Python virtual environment with packages from PyPI.
pub struct Python {
    directory: TempDir,
}

impl Python {
    /// Creates a virtual environment and installs `packages` into it.
    ///
    /// # Errors
    /// Returns the reason if this machine has no usable Python.
    ///
    /// # Panics
    /// If the packages cannot be installed.
    pub fn with_packages(packages: &[&str]) -> Result<Self, String> {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let made = output_of(
            Command::new("python3")
                .args(["-m", "venv"])
                .arg(directory.path()),
        )
        .map_err(|error| format!("cannot start python3: {error}"))?;
        if !made.status.success() {
            return Err(format!(
                "python3 cannot create a virtual environment: {}",
                text_of(&made)
            ));
        }
        let python = Self { directory };
        let pip = "-m pip install --quiet --disable-pip-version-check";
        stdout_of(python.command().args(pip.split(' ')).args(packages));
        Ok(python)
    }

    /// Runs a script and returns its standard output.
    ///
    /// # Panics
    /// If the script fails.
    pub fn run(&self, script: &Path, arguments: &[&str]) -> String {
        stdout_of(self.command().arg(script).args(arguments))
    }

    /// Returns the path of the environment's interpreter.
    #[must_use]
    pub fn interpreter(&self) -> PathBuf {
        self.directory.path().join("bin").join("python")
    }

    fn command(&self) -> Command {
        Command::new(self.interpreter())
    }
}

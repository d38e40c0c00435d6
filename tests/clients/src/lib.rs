//! Harness for testing Quarry with unmodified Bitcoin Core clients. It starts a `regtest` node and
//! exposes its RPC address, its cookie file and the URL of its Esplora API.
//!
//! The `quarry` binary comes from the target directory shared with the main workspace. Build it
//! with `cargo build --release`; `make test` does so first.

mod minerd;
#[path = "../../shared/skipped.rs"]
mod skipped;
#[path = "../../shared/watchdog.rs"]
mod watchdog;

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

pub use minerd::{Minerd, Mining};
pub use skipped::skipped;
use watchdog::{Watchdog, output_of};

/// Timeout for the node's RPC server to start. Generous, to allow for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A running node that starts with an empty chain. Killed on drop.
pub struct Node {
    dir: TempDir,
    child: Child,
    _watchdog: Watchdog,
    address: String,
    peer_address: String,
    explorer: String,
}

/// The listen addresses that a node publishes in `node.json`.
struct ListenAddresses {
    rpc: String,
    p2p: String,
    explorer: String,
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
        let program = program();
        assert!(
            program.exists(),
            "{} is missing: build it with `cargo build --release --bin quarry`",
            program.display()
        );
        let mut command = Command::new(program);
        // Keep the host's `QUARRY_*` settings out of the test.
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("QUARRY_")) {
            command.env_remove(name);
        }
        command
            .arg("--datadir")
            .arg(dir.path())
            .args(["--chain", "regtest", "up", "--no-mine", "--no-mdns"])
            .args(["--listen", "127.0.0.1:0", "--rpc-listen", "127.0.0.1:0"])
            .args(["--explorer-listen", "127.0.0.1:0"])
            .args(flags)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let child = command.spawn().expect("the program starts");
        // Construct the guard first, so that the child is killed even if startup times out.
        let mut node = Self {
            dir,
            _watchdog: Watchdog::over(&child),
            child,
            address: String::new(),
            peer_address: String::new(),
            explorer: String::new(),
        };
        let begun = Instant::now();
        let ListenAddresses { rpc, p2p, explorer } = loop {
            if let Some(listen_addresses) = listen_addresses(node.dir.path()) {
                break listen_addresses;
            }
            assert!(begun.elapsed() < TIMEOUT, "the node did not start in time");
            sleep(Duration::from_millis(50));
        };
        node.address = rpc;
        node.peer_address = p2p;
        node.explorer = explorer;
        node
    }

    /// Returns the JSON-RPC address, `127.0.0.1:PORT`.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the P2P address, for another node's `--peer` flag.
    #[must_use]
    pub fn peer_address(&self) -> &str {
        &self.peer_address
    }

    /// Returns the base URL of the Esplora API.
    #[must_use]
    pub fn esplora_url(&self) -> String {
        format!("http://{}/api", self.explorer)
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

impl Drop for Node {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the path of the `quarry` binary, relative to the test executable.
///
/// # Panics
/// If the test executable's path cannot be determined.
#[must_use]
pub fn program() -> PathBuf {
    let test = std::env::current_exe().expect("the test executable has a path");
    let release = test
        .ancestors()
        .nth(2)
        .expect("the test executable is in target/release/deps");
    release.join(format!("quarry{}", std::env::consts::EXE_SUFFIX))
}

/// Reads the listen addresses from `node.json`, which the node writes once it is serving.
fn listen_addresses(datadir: &Path) -> Option<ListenAddresses> {
    let text = std::fs::read_to_string(datadir.join("regtest").join("node.json")).ok()?;
    let node: Value = serde_json::from_str(&text).ok()?;
    Some(ListenAddresses {
        rpc: node["rpc"].as_str()?.to_owned(),
        p2p: node["p2p"][0].as_str()?.to_owned(),
        explorer: node["explorer"].as_str()?.to_owned(),
    })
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
                combined_output(&made)
            ));
        }
        let python = Self { directory };
        let pip = "-m pip install --quiet --disable-pip-version-check";
        let installed = output_of(python.command().args(pip.split(' ')).args(packages))
            .expect("the environment's python starts");
        assert!(
            installed.status.success(),
            "pip: {}",
            combined_output(&installed)
        );
        Ok(python)
    }

    /// Runs a script and returns its standard output.
    ///
    /// # Panics
    /// If the script fails.
    pub fn run(&self, script: &Path, arguments: &[&str]) -> String {
        let output = output_of(self.command().arg(script).args(arguments))
            .expect("the environment's python starts");
        assert!(
            output.status.success(),
            "{}: {}",
            script.display(),
            combined_output(&output)
        );
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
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

fn combined_output(output: &Output) -> String {
    let streams = [&output.stdout, &output.stderr];
    streams
        .map(|stream| String::from_utf8_lossy(stream))
        .concat()
}

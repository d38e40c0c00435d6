//! Helpers to run Quarry on a data directory and observe it from outside, through files, signals
//! and exit status. Every wait has a timeout.

use std::fs;
use std::io;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use quarry_rpc::results::GeneratedBlocks;
use quarry_rpc::{Client, ClientError, requests};
use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::harness::{self, FREE_PORTS, output_of, poll, stdout_of, text_of};

pub use test_support::harness::skipped;

/// Arguments for a node that does not discover peers.
const ISOLATED_ARGS: [&str; 5] =
    ["up", "--no-mdns", "--threads=1", "--log-level=info", "--log-format=text"];

/// A regtest address outside the test wallets. Nothing is ever spent from it.
pub const EXTERNAL_ADDRESS: &str = "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8";

/// Reads an integer from the environment variable `name`, defaulting to `otherwise`.
pub fn setting(name: &str, otherwise: u64) -> u64 {
    let text = std::env::var(name).ok();
    text.map_or(otherwise, |text| {
        text.parse().unwrap_or_else(|_| panic!("{name} is '{text}', expected a whole number"))
    })
}

/// Whether the tests run as root.
pub fn is_root() -> bool {
    fs::metadata("/proc/self").is_ok_and(|it| std::os::unix::fs::MetadataExt::uid(&it) == 0)
}

/// Returns whether a program is on the `PATH` or in an `sbin` directory.
pub fn has_program(name: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain(["/usr/sbin".into(), "/sbin".into()])
        .any(|datadir| datadir.join(name).exists())
}

/// Runs a system command, asserts that it succeeds, and returns its standard output.
pub fn system(program: &str, arguments: &[&str]) -> String {
    stdout_of(Command::new(program).args(arguments))
}

/// Height and hash of the active chain's tip.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tip {
    pub height: u64,
    pub hash: String,
}

/// A data directory for `regtest`.
pub struct DataDir {
    pub path: PathBuf,
    /// Deletes the directory on drop.
    _temporary: Option<TempDir>,
}

impl DataDir {
    /// Creates an empty temporary data directory.
    pub fn new() -> Self {
        let temporary = TempDir::new().expect("a temporary directory can be created");
        Self { path: temporary.path().join("data"), _temporary: Some(temporary) }
    }

    /// Refers to the data directory at `path`, which is not deleted on drop.
    pub const fn at(path: PathBuf) -> Self {
        Self { path, _temporary: None }
    }

    /// Creates a temporary copy of `template`.
    pub fn copy_of(template: &Path) -> Self {
        let datadir = Self::new();
        copy_dir(template, &datadir.path);
        datadir
    }

    /// Copies this data directory and starts a node on the copy.
    pub fn copy_started(&self) -> (Quarry, Self) {
        let copy = Self::copy_of(&self.path);
        let mut node = copy.up(&[]);
        node.client();
        (node, copy)
    }

    /// Deletes the directory's contents, then copies in `template`, if given.
    pub fn reset(&self, template: Option<&Path>) {
        fs::remove_dir_all(&self.path).expect("the data directory is removed");
        if let Some(template) = template {
            copy_dir(template, &self.path);
        }
    }

    pub fn network(&self) -> PathBuf {
        self.path.join("regtest")
    }

    pub fn database(&self) -> PathBuf {
        self.network().join("db")
    }

    /// Builds a Quarry command for this data directory. `wrapper` is a command prefix that must
    /// `exec` Quarry, so that the PID stays the same.
    pub fn command(&self, wrapper: &[&str]) -> Command {
        let mut command = harness::quarry_under(wrapper);
        command.envs([harness::SMALL_LIMITS]);
        command.arg("--datadir").arg(&self.path);
        command.args(["--chain", "regtest"]);
        command
    }

    pub fn run(&self, words: &[&str]) -> Output {
        output_of(self.command(&[]).args(words)).expect("the program starts")
    }

    /// Runs a command, asserts that it succeeds, and returns its standard output.
    pub fn ok(&self, words: &[&str]) -> String {
        stdout_of(self.command(&[]).args(words))
    }

    /// Runs `verify-chain`, which recomputes the UTXO set from the blocks, and returns the tip.
    /// Panics with `context` on a mismatch. No node may be running.
    pub fn assert_consistent(&self, context: &str) -> Tip {
        let output = self.run(&["verify-chain", "--json"]);
        let response: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        assert!(
            output.status.success() && response["sound"] == true,
            "{context}: the chain is inconsistent: {}",
            text_of(&output)
        );
        Tip {
            height: response["height"].as_u64().expect("a height"),
            hash: response["tip"].as_str().expect("a hash").to_owned(),
        }
    }

    /// Starts a node. It mines only if `more` contains `--mine`.
    pub fn up(&self, more: &[&str]) -> Quarry {
        self.up_wrapped(&[], more)
    }

    /// Like [`Self::up`], under the command prefix `wrapper`.
    pub fn up_wrapped(&self, wrapper: &[&str], more: &[&str]) -> Quarry {
        let mut words = [&ISOLATED_ARGS[..], &FREE_PORTS].concat();
        if !more.contains(&"--mine") {
            words.push("--no-mine");
        }
        words.extend(more.iter().filter(|word| **word != "--mine"));
        self.start(wrapper, &words)
    }

    /// Spawns any Quarry command.
    pub fn start(&self, wrapper: &[&str], words: &[&str]) -> Quarry {
        Quarry {
            process: harness::Process::spawn_logged(self.command(wrapper).args(words)),
            network: self.network(),
        }
    }

    /// Returns the total size of RocksDB's write-ahead log files.
    pub fn wal_bytes(&self) -> u64 {
        files(&self.database(), ".log").map(|(_, bytes)| bytes).sum()
    }

    /// Returns the number of SST files.
    pub fn sst_files(&self) -> usize {
        files(&self.database(), ".sst").count()
    }

    /// Returns the inode of RocksDB's `LOG` file, which changes each time the database is opened.
    pub fn open_id(&self) -> Option<u64> {
        let log = fs::metadata(self.database().join("LOG")).ok()?;
        Some(std::os::unix::fs::MetadataExt::ino(&log))
    }
}

/// Returns the names and sizes of the files in a directory that end in `suffix`.
fn files<'a>(datadir: &Path, suffix: &'a str) -> impl Iterator<Item = (String, u64)> + use<'a> {
    let entries = fs::read_dir(datadir).into_iter().flatten().flatten();
    entries.filter_map(move |entry| {
        let name = entry.file_name().into_string().ok()?;
        // The file may have been deleted since it was listed.
        let bytes = entry.metadata().ok()?.len();
        name.ends_with(suffix).then_some((name, bytes))
    })
}

/// Copies a directory recursively.
pub fn copy_dir(from: &Path, to: &Path) {
    let from = format!("{}/.", from.display());
    fs::create_dir_all(to).expect("a directory can be created");
    system("cp", &["--archive", &from, &to.display().to_string()]);
}

/// A Quarry process on a data directory: a node, or any other command. Killed on drop.
pub struct Quarry {
    process: harness::Process,
    network: PathBuf,
}

impl Quarry {
    /// Returns whether the node has finished its startup.
    pub fn is_up(&self) -> bool {
        self.process.node_file(&self.network).is_some()
    }

    /// Waits for startup to finish and returns an RPC client.
    pub fn client(&mut self) -> Client {
        let client = self.try_client();
        client.unwrap_or_else(|why| panic!("the node did not start: {why}"))
    }

    /// Like [`Self::client`], but returns an error if the node fails to start.
    pub fn try_client(&mut self) -> Result<Client, String> {
        self.process.wait_until_up(&self.network)?;
        Client::find(&self.network).map_err(|error| error.to_string())
    }

    /// Sends SIGKILL. Returns whether the process was still running.
    pub fn kill(mut self) -> bool {
        let was_running = self.exit_status().is_none();
        self.process.kill();
        was_running
    }

    /// Sends SIGTERM and asserts a successful exit within the documented ten seconds.
    pub fn stop(mut self) {
        self.signal("-TERM");
        let status = self.wait_for_exit(Duration::from_secs(10));
        assert!(status.success(), "ended with {status}");
    }
}

impl Deref for Quarry {
    type Target = harness::Process;

    fn deref(&self) -> &Self::Target {
        &self.process
    }
}

impl DerefMut for Quarry {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.process
    }
}

/// Returns the node's tip.
pub fn tip(client: &Client) -> Tip {
    let info = client.call_by_name("getblockchaininfo", json!([])).expect("the RPC call succeeds");
    Tip {
        height: info["blocks"].as_u64().expect("a height"),
        hash: info["bestblockhash"].as_str().expect("a hash").to_owned(),
    }
}

/// Returns the hash of the active chain's block at `height`, if there is one.
pub fn hash_at(client: &Client, height: u64) -> Option<String> {
    let response = client.call_by_name("getblockhash", json!([height])).ok()?;
    response.as_str().map(str::to_owned)
}

/// Mines a block to `address`. The returned hash is the node's acknowledgement of the block.
pub fn mine(client: &Client, address: &str) -> Result<String, ClientError> {
    let GeneratedBlocks(hashes) = client.get(&requests::generatetoaddress(1, address))?;
    Ok(hashes.first().expect("one block was requested").to_string())
}

/// Polls `seen` every 20 µs, so that the caller can act right after an event. Returns false if
/// `limit` passes first.
pub fn watch_for(limit: Duration, mut seen: impl FnMut() -> bool) -> bool {
    poll(limit, Duration::from_micros(20), || seen().then_some(())).is_some()
}

/// Removes a file, if it exists.
pub fn remove(path: &Path) {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => panic!("{error}"),
        _ => {}
    }
}

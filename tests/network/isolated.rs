//! Runs a test in its own process, by re-executing the test binary. This isolates its logs and
//! memory usage.
//!
//! Where permitted, the process also gets a private network namespace. The node under test can then
//! listen on a non-local address, which is needed to test bans: local peers are exempt.

use std::collections::BTreeMap;
use std::env;
use std::future::Future;
use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr};
use std::process::Command;
use std::sync::{Arc, Mutex};

use libp2p::PeerId;
use test_support::harness::skipped;
use test_support::harness::{Process, resident_kib};
use test_support::namespace;

/// Set in the child process: `public` if it has the address [`PUBLIC`], otherwise `local`.
const VARIABLE: &str = "QUARRY_TEST_ALONE";
/// Exit code of a child whose test passed. Not 0, because an unknown test name also exits with 0.
const PASSED: i32 = 7;
/// An address that is neither loopback nor private (reserved for documentation).
const PUBLIC: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);

/// The isolated environment of a test: its IP address and captured logs.
pub struct TestEnv {
    /// The address to which attacking peers connect.
    pub ip: IpAddr,
    logs: Logs,
}

#[derive(Clone, Default)]
struct Logs(Arc<Mutex<Vec<u8>>>);

impl Write for Logs {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().expect("the mutex is not poisoned").extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl TestEnv {
    /// Returns whether peers that connect to [`TestEnv::ip`] can be banned.
    pub fn is_public(&self) -> bool {
        self.ip == IpAddr::V4(PUBLIC)
    }

    /// Returns the log lines, at the default level, that mention a peer.
    pub fn lines_about(&self, peer: PeerId) -> Vec<String> {
        self.lines_with(&peer.to_string())
    }

    /// Returns the banned peer IDs, each with the number of log lines that report its ban.
    pub fn banned(&self) -> BTreeMap<String, usize> {
        let mut named = BTreeMap::new();
        for line in self.lines_with("peer banned") {
            let id = line.split_once("peer=").and_then(|(_, rest)| rest.split(' ').next());
            if let Some(id) = id {
                *named.entry(id.to_owned()).or_default() += 1;
            }
        }
        named
    }

    /// Returns the log lines, at the default level, that contain `words`.
    pub fn lines_with(&self, words: &str) -> Vec<String> {
        let bytes = self.logs.0.lock().expect("the mutex is not poisoned").clone();
        let text = String::from_utf8(bytes).expect("logs are text");
        let found = text.lines().filter(|line| line.contains(words));
        found.map(str::to_owned).collect()
    }
}

/// Runs `body` in a child process. It must be a closure defined directly in the test function.
pub fn isolated<F: Future<Output = ()>, B: FnOnce(TestEnv) -> F>(body: B) {
    // A closure's type name contains the path of its enclosing function, which is the test's name.
    let name = std::any::type_name::<B>();
    let name = name.trim_end_matches("::{{closure}}");
    let test = name.split_once("::").map_or(name, |(_, test)| test);
    match env::var(VARIABLE) {
        Ok(index) => inside(&index, body),
        Err(_) => outside(test),
    }
}

fn inside<F: Future<Output = ()>>(index: &str, body: impl FnOnce(TestEnv) -> F) {
    let logs = Logs::default();
    let writer = logs.clone();
    tracing_subscriber::fmt()
        .with_ansi(false)
        .with_max_level(tracing::Level::INFO)
        .with_writer(move || writer.clone())
        .init();
    let ip = match index {
        "public" => PUBLIC,
        _ => Ipv4Addr::LOCALHOST,
    };
    let runtime = tokio::runtime::Runtime::new().expect("the runtime starts");
    runtime.block_on(body(TestEnv { ip: ip.into(), logs }));
    drop(runtime);
    // `_exit` skips RocksDB's static destructors, which would abort a thread that is still closing
    // its database.
    signal_hook::low_level::exit(PASSED);
}

fn outside(name: &str) {
    let setup = format!("ip link set lo up && ip address add {PUBLIC}/32 dev lo");
    let program = env::current_exe().expect("this program has a path");
    let mut command = match namespace::command(&setup) {
        Some(mut command) => {
            command.arg(program).env(VARIABLE, "public");
            command
        }
        None => {
            skipped(
                "bans of public addresses",
                "cannot create a network namespace with 'unshare' and 'ip'",
            );
            let mut command = Command::new(program);
            command.env(VARIABLE, "local");
            command
        }
    };
    let status =
        Process::spawn(command.args([name, "--exact", "--include-ignored", "--nocapture"])).wait();
    assert_eq!(status.code(), Some(PASSED), "{name} failed in its own process");
}

/// Returns this process's resident memory in MiB, or `None` if `/proc` does not report it.
pub fn resident() -> Option<u64> {
    resident_kib("self").map(|kib| kib / 1024)
}

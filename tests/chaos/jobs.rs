//! Parallel CI jobs on one machine. Each runs the manual's recipe, and restores a snapshot four times
//! while a second client polls on kept-alive connections. No job may lose its node or a request.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Instant;

use serde_json::Value;
use tempfile::TempDir;
use test_support::harness::{self, Process, stdout_of};
use test_support::kept_alive::KeptAlive;

use crate::client::{number, text};
use crate::{BINARY, JOBS, setting, variable};

const COUNT: (&str, u64) = ("QUARRY_CHAOS_COUNT", 15);
/// The short run shares the machine with other tests, so its default ports are moved.
const SHORT_RUN_PORT_OFFSET: &str = "13000";
const RESTORES: u32 = 4;
const RECIPIENT: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
/// Stands for an application's tests. It says that they may begin, and ends with its input.
const TESTS: &str = "#!/bin/sh\necho 'run the tests'\ncat\n";

/// The P2P ports of the running nodes. libp2p would let two of them share one.
static P2P_PORTS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

fn recipe() -> String {
    let mut blocks = include_str!("../../docs/development.md").split("```");
    let block = blocks.find(|block| block.contains("./run-your-tests"));
    let recipe = block.and_then(|block| block.strip_prefix("sh\n"));
    recipe.expect("the manual has a CI recipe").to_owned()
}

/// Prepares a command of the job in `dir`.
fn command(dir: &Path, program: &Path) -> Command {
    let mut command = harness::command(program);
    if variable(COUNT.0).is_none() {
        command.env("QUARRY_PORT_OFFSET", SHORT_RUN_PORT_OFFSET);
    }
    let path = variable("PATH").unwrap_or_default();
    command
        .current_dir(dir)
        .env("PATH", format!("{}:{path}", dir.display()))
        .env("QUARRY_DATADIR", dir.join("data"))
        // The default port, but on loopback.
        .env("QUARRY_LISTEN", "127.0.0.1");
    command
}

fn quarry(dir: &Path, line: &str) -> Value {
    let mut command = command(dir, &dir.join("quarry"));
    let command = command.args(["--chain", "regtest", "--json"]);
    let output = stdout_of(command.args(line.split(' ')));
    serde_json::from_str(&output).expect("the output is JSON")
}

/// Runs the tests of a job whose node is up, and returns the number of polled requests.
fn run_tests(dir: &Path) -> u64 {
    let network = dir.join("data/regtest.ephemeral/regtest");
    let read_node = || fs::read(network.join("node.json")).expect("the node is running");
    let node = read_node();
    let file: Value = serde_json::from_slice(&node).expect("node.json is JSON");
    let port = text(&file["p2p"][0]).split('/').nth(4).expect("a TCP port");
    let is_own = P2P_PORTS.lock().unwrap().insert(port.to_owned());
    assert!(is_own, "two nodes listen on P2P port {port}");
    let height = number(&quarry(dir, "snapshot save clean")["height"]);
    let requests = KeptAlive::connect(&network).poll_during(RECIPIENT, || {
        for _ in 0..RESTORES {
            quarry(dir, &format!("rpc sendtoaddress {RECIPIENT} 1"));
            assert_eq!(quarry(dir, "rpc getblockcount"), height + 1);
            quarry(dir, "snapshot restore clean --clock --forget-ids");
            assert_eq!(quarry(dir, "rpc getblockcount"), height);
        }
    });
    assert_eq!(read_node(), node, "the process and its ports are the same");
    P2P_PORTS.lock().unwrap().remove(port);
    requests
}

fn run_job() -> u64 {
    let temporary = TempDir::new().expect("a temporary directory");
    let dir = temporary.path();
    let binary = variable(BINARY).unwrap_or(harness::binary().into());
    symlink(binary, dir.join("quarry")).expect("a link");
    // `sh` writes the script, because a file that this process has open for writing cannot be run
    // while another thread's child has inherited it.
    let mut write = Command::new("sh");
    write.args(["-c", "printf %s \"$0\" > run-your-tests", TESTS]);
    stdout_of(write.current_dir(dir));
    let executable = fs::Permissions::from_mode(0o700);
    fs::set_permissions(dir.join("run-your-tests"), executable).expect("the script exists");

    let mut job = command(dir, Path::new("sh"));
    let job = job.args(["-c", &recipe()]).stdin(Stdio::piped());
    let mut job = Process::spawn(job.stdout(Stdio::piped()));
    let lines = job.stdout_lines();
    let tested = catch_unwind(AssertUnwindSafe(|| {
        assert!(lines.iter().any(|line| line == "run the tests"), "`up` failed");
        run_tests(dir)
    }));
    // Waiting closes the job's input, upon which it stops its node.
    let status = job.wait();
    let requests = tested.unwrap_or_else(|panic| resume_unwind(panic));
    assert!(status.success(), "the job ended with {status}");
    assert!(!dir.join("data").exists(), "the node left files");
    requests
}

#[test]
fn parallel_ci_jobs_lose_no_node_and_no_request() {
    let (count, started) = (harness::sized(5, setting(COUNT)), Instant::now());
    let [next, requests, failed] = [0; 3].map(AtomicU64::new);
    thread::scope(|scope| {
        for _ in 0..setting(JOBS).max(1) {
            scope.spawn(|| {
                while next.fetch_add(1, Ordering::Relaxed) < count {
                    match catch_unwind(run_job) {
                        Ok(polled) => requests.fetch_add(polled, Ordering::Relaxed),
                        Err(_) => failed.fetch_add(1, Ordering::Relaxed),
                    };
                }
            });
        }
    });
    let (requests, failed) = (requests.into_inner(), failed.into_inner());
    let seconds = started.elapsed().as_secs();
    println!("{count} jobs, {failed} failed, {requests} polled requests, {seconds} s");
    assert_eq!(failed, 0);
}

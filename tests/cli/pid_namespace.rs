//! Two containers share a volume but cannot see each other's processes (row D8 of
//! `tests/faults.md`).

use std::fs::{self, File};
use std::process::Command;

use rustix::fs::{FlockOperation, fcntl_lock};
use test_support::cli::DataDir;
use test_support::harness::skipped;
use test_support::harness::{self, output_of};

/// Returns a command that runs `program` in a new PID namespace.
fn in_pid_namespace(program: &str) -> Command {
    let mut command = harness::command("unshare");
    command.args(["--pid", "--fork", "--mount-proc", program]);
    command
}

/// In another PID namespace, the lock holder has no ID. A reindex that relied on
/// one would replace the database of a running node.
///
/// Covers scenario D8.
#[test]
fn a_database_that_another_container_has_open_is_not_reindexed() {
    let can_unshare =
        output_of(&mut in_pid_namespace("true")).is_ok_and(|ran| ran.status.success());
    if !can_unshare {
        return skipped("another container", "unshare --pid needs root");
    }
    let (datadir, ..) = DataDir::with_network();
    let network = fs::read_dir(datadir.path()).expect("list the directory");
    let mut paths = network.flatten().map(|entry| entry.path());
    let network = paths
        .find(|path| path.is_dir() && path.join("db").exists())
        .expect("the network directory exists");
    let reindex = || {
        let mut command = in_pid_namespace(harness::binary());
        command.env("QUARRY_DATADIR", datadir.path()).arg("reindex");
        let ran = output_of(&mut command).expect("run the command");
        let output = String::from_utf8_lossy(&ran.stderr).into_owned();
        (ran.status.success(), output)
    };
    // Take the lock that RocksDB takes when it opens the database.
    let lock = File::options().write(true).open(network.join("db/LOCK"));
    let lock = lock.expect("open the LOCK file");
    fcntl_lock(&lock, FlockOperation::NonBlockingLockExclusive).expect("the database is unlocked");
    let (is_done, output) = reindex();
    assert!(!is_done && output.contains("in use by another quarry process"), "{output}");
    assert!(!network.join("db.rebuild").exists(), "the reindex must not start");
    drop(lock);
    let (is_done, output) = reindex();
    assert!(is_done, "{output}");
}

#[test]
fn node_in_another_container_is_not_taken_for_a_dead_one() {
    let (datadir, ..) = DataDir::with_network();
    let other = |words: &str| {
        let line = format!("ip link set lo up && \"$quarry\" {words}");
        datadir.shell(&format!("unshare --net --pid --fork --mount-proc sh -c '{line}'"))
    };
    if other("--version").status != 0 {
        return skipped("another container", "unshare needs root");
    }
    let _node = datadir.up(&["--no-mine"]);
    let doctor = other("doctor").ok();
    assert!(doctor.contains("running (process") && !doctor.contains("killed"), "{doctor}");
    other("down").fails(1, &["another container"]);
    other("reset --yes").fails(1, &["is running"]);
}

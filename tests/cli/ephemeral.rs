//! What an ephemeral node leaves when it stops, dies or cannot start.

use std::fs;

use serde_json::Value;
use test_support::cli::{FREE_PORTS, wait_until};
use test_support::harness::has_exited;

use super::development::{RECIPIENT, Regtest};

const LOG: &str = "regtest.ephemeral/regtest/node.log";
const KEPT_LOG: &str = "regtest.ephemeral.log";

/// Sends a signal to a detached node, and waits for the node to exit.
fn end(datadir: &Regtest, summary: &Value, signal: &str) {
    let pid = summary["pid"].to_string();
    datadir.shell(&format!("kill -{signal} {pid}")).ok();
    wait_until("the node has exited", || has_exited(&pid));
}

#[test]
fn commands_fail_after_a_kill_until_stop_and_never_use_stored_data() {
    let datadir = Regtest::new();
    datadir.run(&["mine", "101"]).ok();
    let wallet = fs::read(datadir.file("wallet.json")).expect("the stored wallet");
    let summary = datadir.detach(&["--ephemeral", "--fund", "1"]);
    end(&datadir, &summary, "KILL");
    for line in [
        &format!("send --to {RECIPIENT} --amount 7"),
        "mine 1",
        "create-wallet",
        "list-addresses",
        "get-balance",
        "wallet phrase",
        "status",
        "health",
        "snapshot list",
        "verify-chain",
        "rpc getblockcount",
        "rpc --wait=0.1s getblockcount",
    ] {
        let words: Vec<_> = line.split(' ').collect();
        let parts = ["has died", "killed", LOG, " up --ephemeral`", " stop`"];
        datadir.run(&words).fails(1, &parts);
    }
    let doctor = datadir.run(&["doctor"]);
    assert!(doctor.status == 1 && doctor.stdout.contains("has died"), "{doctor:?}");
    datadir.run(&["--chain", "dev", "list-addresses"]).ok();

    datadir.run(&["stop"]).fails(1, &["had died", KEPT_LOG]);
    assert!(!datadir.file("regtest.ephemeral").exists());
    let log = fs::read_to_string(datadir.file(KEPT_LOG)).expect("the log is kept");
    assert!(log.contains("node is up"), "{log}");
    assert_eq!(datadir.json(&["status"])["height"], 101);
    assert_eq!(fs::read(datadir.file("wallet.json")).ok(), Some(wallet));
}

#[test]
fn up_replaces_a_dead_node_with_the_kind_of_node_that_was_asked_for() {
    let datadir = Regtest::new();
    datadir.run(&["mine", "2"]).ok();
    let mut summary = datadir.detach(&["--ephemeral"]);
    datadir.run(&[&["up"], &FREE_PORTS[..]].concat()).fails(1, &["is running in", "ephemeral"]);
    for (flags, height) in [(&["--ephemeral"][..], 0), (&[], 2)] {
        datadir.run(&["mine", "1"]).ok();
        end(&datadir, &summary, "KILL");
        summary = datadir.detach(flags);
        assert_eq!(datadir.rpc("getblockcount"), height);
        fs::remove_file(datadir.file(KEPT_LOG)).expect("the log is kept");
    }
    assert!(!datadir.file("regtest.ephemeral").exists());
}

#[test]
fn node_that_fails_after_it_was_ready_leaves_its_reason_and_its_log() {
    let datadir = Regtest::new();
    // With SIGXFSZ ignored, a write beyond the file size limit fails as on a full disk.
    let up = format!(
        "trap '' XFSZ; \"$quarry\" up --json --detach --ephemeral --log-level warn {}",
        FREE_PORTS.join(" ")
    );
    let summary: Value = serde_json::from_str(&datadir.shell(&up).ok()).expect("JSON");
    let pid = summary["pid"].to_string();
    let limit = format!("prlimit --pid {pid} --fsize=16384");
    datadir.shell(&limit).ok();
    assert_eq!(datadir.run(&["mine", "500"]).status, 1);
    wait_until("the node has exited", || has_exited(&pid));
    let reason = "File too large";
    datadir.run(&["status"]).fails(1, &["has died", reason, LOG]);
    let log = fs::read_to_string(datadir.file(LOG)).expect("the log is kept");
    assert!(log.contains(reason), "{log}");
}

#[test]
fn failed_start_keeps_its_log_and_blocks_nothing() {
    let datadir = Regtest::new();
    datadir.run(&["mine", "2"]).ok();
    let key = datadir.file("missing.key");
    let key = key.to_str().expect("valid UTF-8");
    // An empty log is not kept, and at lower levels nothing is logged before this error.
    let up = ["up", "--detach", "--ephemeral", "--log-level", "trace"];
    datadir
        .run(&[&up[..], &FREE_PORTS, &["--network-key-file", key]].concat())
        .fails(1, &[key, KEPT_LOG]);
    assert!(datadir.file(KEPT_LOG).is_file());
    assert_eq!(datadir.json(&["status"])["height"], 2);
}

#[test]
fn node_that_is_asked_to_stop_leaves_nothing() {
    let datadir = Regtest::new();
    for signal in ["TERM", "INT", "QUIT"] {
        end(&datadir, &datadir.detach(&["--ephemeral"]), signal);
        assert!(datadir.is_empty(), "{signal}");
    }
    datadir.detach(&["--ephemeral"]);
    datadir.rpc("stop");
    assert!(datadir.is_empty());
}

#[test]
fn json_summary_and_status_name_the_cookie_file() {
    let datadir = Regtest::new();
    let up = format!(
        "cd \"$QUARRY_DATADIR\"; \"$quarry\" --datadir . up --detach --json {}",
        FREE_PORTS.join(" ")
    );
    let real = fs::canonicalize(datadir.path()).expect("the directory exists");
    let cookie = real.join("regtest/.cookie");
    let status = "cd \"$QUARRY_DATADIR\"; \"$quarry\" --datadir . status";
    for text in [datadir.shell(&up).ok(), datadir.shell(status).ok()] {
        assert!(text.contains(&*cookie.to_string_lossy()), "{text}");
    }
    datadir.run(&["stop"]).ok();

    let summary = datadir.detach(&["--ephemeral"]);
    let cookie = datadir.file("regtest.ephemeral/regtest/.cookie");
    assert_eq!(summary["cookie"].as_str(), cookie.to_str());
    let credentials = fs::read_to_string(cookie).expect("the cookie file");
    assert!(credentials.starts_with("__cookie__:"));
}

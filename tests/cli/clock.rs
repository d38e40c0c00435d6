//! The mock time of a test chain, across restores and restarts.

use std::fs;

use quarry_core::primitives::unix_now;
use serde_json::Value;

use super::development::{RECIPIENT, Regtest};

const MONTH: u64 = 30 * 86_400;
/// Enough blocks to move the median time past.
const BLOCKS: &str = "12";

/// Mines a block, and returns its timestamp.
fn time_of_next_block(datadir: &Regtest) -> u64 {
    datadir.run(&["mine", "1"]).ok();
    let time = datadir.rpc("getblockchaininfo")["time"].as_u64();
    time.expect("a timestamp")
}

/// Starts a node whose chain and mock time are a month ahead. Also returns that time.
fn in_the_future() -> (Regtest, u64) {
    let (datadir, later) = (Regtest::new(), unix_now() + MONTH);
    datadir.run(&["mine", "101"]).ok();
    datadir.detach(&[]);
    assert_eq!(datadir.json(&["snapshot", "save", "today"])["mocktime"], 0);
    datadir.rpc(&format!("setmocktime {later}"));
    datadir.run(&["mine", BLOCKS]).ok();
    assert_eq!(datadir.json(&["snapshot", "save", "later"])["mocktime"], later);
    (datadir, later)
}

#[test]
fn restore_keeps_the_clock_with_a_warning_unless_the_flag_restores_it() {
    let (datadir, later) = in_the_future();
    let restored = datadir.run(&["snapshot", "restore", "today"]);
    for part in ["warning", &later.to_string(), "--clock"] {
        assert!(restored.stderr.contains(part), "{restored:?}");
    }
    assert_eq!(time_of_next_block(&datadir), later);

    let restored = datadir.run(&["snapshot", "restore", "today", "--clock"]);
    assert_eq!((restored.status, restored.stderr.as_str()), (0, ""));
    assert!(time_of_next_block(&datadir) <= unix_now() + 7_200);

    let restored = datadir.rpc("restoresnapshot later");
    assert!(restored["warnings"][0].is_string(), "{restored}");
    datadir.run(&["mine", "1"]).fails(1, &["setmocktime"]);
    assert_eq!(datadir.rpc("restoresnapshot later true").get("warnings"), None);
    assert!(time_of_next_block(&datadir) >= later);
}

#[test]
fn restored_clock_keeps_the_saved_mempool_from_expiring() {
    let datadir = Regtest::new();
    datadir.run(&["mine", "101"]).ok();
    datadir.detach(&[]);
    let txid = datadir.rpc(&format!("sendtoaddress {RECIPIENT} 1"));
    // Otherwise the wallet would broadcast the transaction again.
    datadir.rpc("--wallet= unloadwallet");
    datadir.run(&["snapshot", "save", "base"]).ok();
    datadir.rpc(&format!("setmocktime {}", unix_now() + MONTH));
    datadir.run(&["snapshot", "restore", "base", "--clock"]).ok();
    assert_eq!(datadir.rpc("getrawmempool")[0], txid);
}

#[test]
fn chain_from_the_future_can_be_extended_after_a_restart_and_without_a_node() {
    let (datadir, later) = in_the_future();
    datadir.run(&["stop"]).ok();
    datadir.run(&["mine", BLOCKS]).ok();
    datadir.run(&["send", "--to", RECIPIENT, "--amount", "1"]).ok();
    datadir.run(&["verify-chain", "--full"]).ok();
    datadir.run(&["reindex"]).ok();
    let summary = datadir.detach(&["--fund", "1", "--automine"]);
    assert!(summary["mocktime"].as_u64() >= Some(later), "{summary}");
    datadir.run(&["faucet", RECIPIENT]).ok();
    datadir.run(&["reorg", "2"]).ok();
    assert!(time_of_next_block(&datadir) >= later);
    let log = fs::read_to_string(datadir.file("regtest/node.log")).expect("the log");
    assert!(log.contains("dated in the future"), "{log}");
}

#[test]
fn clock_that_cannot_be_restored_is_an_error_that_changes_nothing() {
    let (datadir, _) = in_the_future();
    let path = datadir.file("regtest/snapshots/today/snapshot.json");
    let mut manifest: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    manifest.as_object_mut().unwrap().remove("mocktime");
    fs::write(&path, manifest.to_string()).unwrap();
    let restore = |name| datadir.run(&["snapshot", "restore", name, "--clock"]);
    restore("today").fails(1, &["has no clock", "setmocktime"]);
    datadir.run(&["mine", "1"]).ok();
    datadir.run(&["stop"]).ok();
    restore("later").fails(1, &["only a running node", "up --detach"]);
    assert_eq!(datadir.json(&["status"])["height"], 114);
    assert_eq!(datadir.json(&["snapshot", "restore", "today"])["height"], 101);
}

#[test]
fn reorg_replaces_a_block_from_the_future_after_the_clock_is_set_back() {
    let (datadir, later) = (Regtest::new(), unix_now() + MONTH);
    datadir.detach(&["--fund", "1", "--automine"]);
    datadir.rpc(&format!("setmocktime {later}"));
    let status = datadir.run(&["status"]).ok();
    for row in [format!("Mock time    {later}"), "Mining       a block for each transaction".into()]
    {
        assert!(status.contains(&row), "{status}");
    }
    assert_eq!(time_of_next_block(&datadir), later);
    datadir.rpc("setmocktime 0");
    assert!(!datadir.run(&["status"]).ok().contains("Mock time"));
    datadir.run(&["reorg", "1"]).ok();
    assert!(datadir.rpc("getblockchaininfo")["time"].as_u64() < Some(later));
}

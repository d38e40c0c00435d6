//! `wallet history --follow`, and the manual's shop.

use std::fs;

use serde_json::{Value, json};
use test_support::cli::{DataDir, Node, wait_until};

use crate::payment_fate::easy_network;

fn run(datadir: &DataDir, line: &str) -> String {
    datadir.run(&line.split(' ').collect::<Vec<_>>()).ok().trim().to_owned()
}

fn new_address(datadir: &DataDir) -> String {
    run(datadir, "create-wallet").replace("New address: ", "")
}

fn read(datadir: &DataDir, name: &str) -> String {
    fs::read_to_string(datadir.file(name)).unwrap_or_default()
}

/// Starts a command in the data directory, and appends its output to the files `out` and `err`.
pub(crate) fn start(datadir: &DataDir, line: &str) -> Node {
    let setup = r#"cd "$QUARRY_DATADIR"; PATH="$(dirname "$quarry"):$PATH""#;
    datadir.spawn_shell(&format!("{setup}; exec {line} >>out 2>>err"))
}

pub(crate) fn wait_for(datadir: &DataDir, file: &str, text: &str) {
    wait_until(&format!("{file} has '{text}'"), || read(datadir, file).contains(text));
}

/// A data directory on `regtest` that has the manual's shop as `shop.py`.
pub(crate) fn with_shop() -> DataDir {
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest");
    let manual = include_str!("../../docs/wallet.md");
    let script = manual.split("```python\n").nth(1).unwrap().split("```").next();
    fs::write(datadir.file("shop.py"), script.unwrap()).unwrap();
    datadir
}

#[test]
fn shop_of_the_manual_ships_once_and_hears_of_a_loss() {
    let datadir = with_shop();
    let [paid, cheap, doomed] = [(); 3].map(|()| new_address(&datadir));
    run(&datadir, "--wallet buyer create-wallet");
    run(&datadir, "--wallet buyer mine 104");
    let mut node = datadir.up(&[]);
    let pay = |address: &str, amount: u32| {
        let receipt =
            run(&datadir, &format!("--wallet buyer send --to {address} --amount {amount}"));
        receipt.lines().last().unwrap().to_owned()
    };
    let mine = |blocks: u32| run(&datadir, &format!("--wallet buyer mine {blocks}"));
    let shop = start(&datadir, "python3 -u shop.py");
    pay(&cheap, 1);
    pay(&paid, 2);
    mine(3);
    wait_for(&datadir, "out", "ship");
    let txid = pay(&doomed, 2);
    mine(2);
    // The loss happens while the shop is away, and the node restarts.
    shop.signal("-KILL");
    drop(shop);
    run(&datadir, &format!("reorg 2 --double-spend {txid}"));
    node.signal("-TERM");
    node.wait();
    let _shop = start(&datadir, "python3 -u shop.py");
    wait_for(&datadir, "err", "waiting for the node");
    let _node = datadir.up(&[]);
    wait_for(&datadir, "out", "lost");
    // Once this order has shipped, the shop has seen everything before it.
    pay(&cheap, 1);
    mine(3);
    wait_for(&datadir, "out", &format!("ship {cheap}"));
    let reason = "another transaction, in block 108, has spent the coins that it needs";
    let out = read(&datadir, "out");
    let mut lines: Vec<&str> = out.lines().collect();
    lines.dedup();
    assert_eq!(
        lines,
        [format!("ship {paid}"), format!("lost {doomed}: {reason}"), format!("ship {cheap}")]
    );
    assert_eq!(out.matches("ship").count(), 2);
}

#[test]
fn shop_of_the_manual_ships_for_a_batch_of_its_own_and_hears_of_a_dropped_payment() {
    let datadir = with_shop();
    let [in_batch, dropped] = [(); 2].map(|()| new_address(&datadir));
    let stranger = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    run(&datadir, "mine 102");
    let _node = datadir.up(&[]);
    let _shop = start(&datadir, "python3 -u shop.py");
    let amounts = json!({ &in_batch: 2, stranger: 1 }).to_string();
    datadir.run(&["rpc", "sendmany", "", &amounts]).ok();
    run(&datadir, "mine 3");
    wait_for(&datadir, "out", &format!("ship {in_batch}"));
    let receipt = datadir.json(&["faucet", &dropped, "2"]);
    run(&datadir, "mine 3");
    wait_for(&datadir, "out", &format!("ship {dropped}"));
    let txid = receipt["txid"].as_str().unwrap();
    run(&datadir, &format!("reorg 4 --drop {txid}"));
    wait_for(&datadir, "out", &format!("dropped {dropped}: it is neither"));
}

#[test]
fn follower_ends_when_its_node_cannot_return() {
    let datadir = easy_network();
    new_address(&datadir);
    let follow = "quarry wallet history --follow";
    let mut follower = start(&datadir, follow);
    wait_for(&datadir, "err", "waiting for the node");
    let _node = datadir.up(&["--no-mine", "--ephemeral"]);
    assert_eq!(follower.wait(), Some(1));
    wait_for(&datadir, "err", "an ephemeral node, which has its own wallets");

    new_address(&datadir);
    let mut follower = start(&datadir, follow);
    wait_for(&datadir, "out", "No payments yet");
    run(&datadir, "stop");
    assert_eq!(follower.wait(), Some(1));
    wait_for(&datadir, "err", "the ephemeral node has stopped");

    fs::remove_file(datadir.file("err")).unwrap();
    let mut follower = start(&datadir, follow);
    wait_for(&datadir, "err", "waiting for the node");
    fs::remove_file(datadir.file("network.toml")).unwrap();
    assert_eq!(follower.wait(), Some(1));
    wait_for(&datadir, "err", "changed to another network, 'dev'");
}

#[test]
fn program_can_resume_after_any_line_until_a_restore_removes_payments() {
    let datadir = easy_network();
    let address = new_address(&datadir);
    run(&datadir, "mine 2");
    let _node = datadir.up(&["--no-mine"]);
    run(&datadir, "snapshot save empty");
    for id in ["a", "b"] {
        run(&datadir, &format!("send --to {address} --amount 1 --id {id}"));
    }
    // The command ends when its reader does.
    let first = |count: usize, cursor: &str| -> Vec<Value> {
        let line = format!(
            r#""$quarry" --json wallet history --follow --cursor '{cursor}' | head -n {count}"#
        );
        let lines = datadir.shell(&line).ok();
        lines.lines().map(|it| serde_json::from_str(it).unwrap()).collect()
    };
    let lines = first(2, "");
    assert_eq!([&lines[0]["id"], &lines[1]["id"]], ["a", "b"]);
    assert_eq!(lines[0]["cursor"], "");
    let cursor = lines[1]["cursor"].as_str().unwrap();
    run(&datadir, &format!("send --to {address} --amount 1 --id c"));
    assert_eq!(first(1, cursor)[0]["id"], "c");
    run(&datadir, "snapshot restore empty --forget-ids");
    let resumed = datadir.run(&["wallet", "history", "--follow", "--cursor", cursor]);
    resumed.fails(1, &["a reset or a restore", "start without a cursor"]);
    let limited = datadir.run(&["--json", "wallet", "history", "--follow", "--count", "1"]);
    limited.fails(2, &["--cursor now"]);
}

#[test]
fn person_reads_the_history_and_then_each_change() {
    let datadir = easy_network();
    let address = new_address(&datadir);
    run(&datadir, "mine 2");
    let _node = datadir.up(&["--no-mine"]);
    let _follower = start(&datadir, "quarry wallet history --follow --confirmations 2");
    wait_for(&datadir, "out", "No payments yet.\nRewards: 100 from 2 blocks.\n");
    run(&datadir, &format!("send --to {address} --amount 1"));
    for state in [": pending\n", ": 1 confirmation\n", ": 2 confirmations\n"] {
        wait_for(&datadir, "out", state);
        run(&datadir, "mine 1");
    }
}

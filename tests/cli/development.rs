//! A chain to build against: background and ephemeral nodes, node controls and custom networks.

use std::fs;
use std::net::TcpListener;
use std::ops::Deref;

use serde_json::{Value, json};
use test_support::cli::{DataDir, FREE_PORTS, wait_until};

/// An address that no wallet in these tests owns.
pub const RECIPIENT: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

/// A regtest data directory whose background node, if any, is stopped when the test ends.
pub struct Regtest(DataDir);

impl Regtest {
    pub fn new() -> Self {
        let mut datadir = DataDir::new();
        datadir.set("QUARRY_CHAIN", "regtest");
        Self(datadir)
    }

    /// Runs `up --detach` and returns its summary.
    pub fn detach(&self, more: &[&str]) -> Value {
        self.json(&[&["up", "--detach"], &FREE_PORTS[..], more].concat())
    }

    /// Calls an RPC method. `line` holds the method and its parameters, separated by spaces.
    #[track_caller]
    pub fn rpc(&self, line: &str) -> Value {
        self.json(&["rpc"].into_iter().chain(line.split(' ')).collect::<Vec<_>>())
    }

    pub fn is_empty(&self) -> bool {
        fs::read_dir(self.path()).expect("list").next().is_none()
    }
}

impl Deref for Regtest {
    type Target = DataDir;

    fn deref(&self) -> &DataDir {
        &self.0
    }
}

impl Drop for Regtest {
    fn drop(&mut self) {
        self.run(&["stop"]);
    }
}

#[test]
fn detached_node_is_ready_when_up_returns_and_gone_when_stop_returns() {
    let datadir = Regtest::new();
    let summary = datadir.detach(&[]);
    assert_eq!(datadir.rpc("getblockcount"), 0);
    datadir.run(&["up", "--detach"]).fails(1, &["in use by a running node"]);
    datadir.run(&["up", "--ephemeral"]).fails(1, &["is running", "stop"]);
    assert_eq!(datadir.json(&["stop"])["stopped"], summary["pid"]);
    let log = fs::read_to_string(datadir.file("regtest/node.log")).expect("the log");
    assert!(log.contains("node is up") && log.contains("node stopped"), "{log}");
    datadir.run(&["stop"]).fails(1, &["no node is running"]);
}

#[test]
fn detach_fails_with_the_reason_and_leaves_nothing() {
    let datadir = Regtest::new();
    let taken = TcpListener::bind("127.0.0.1:0").expect("bind a port");
    let taken = taken.local_addr().expect("an address").to_string();
    let up = ["up", "--detach", "--ephemeral"];
    datadir.run(&[&up[..], &["--rpc-listen", &taken]].concat()).fails(1, &[&taken, "in use"]);
    datadir.run(&[&up[..], &["--mining-address", "x"]].concat()).fails(2, &["--mining-address"]);
    assert!(datadir.is_empty());
}

#[test]
fn ephemeral_node_neither_sees_nor_changes_stored_data() {
    let datadir = Regtest::new();
    datadir.run(&["mine", "2"]).ok();
    let before = datadir.snapshot();
    datadir.detach(&["--ephemeral"]);
    datadir.run(&["mine", "5"]).ok();
    assert_eq!(datadir.rpc("getblockcount"), 5);
    datadir.run(&["up", "--ephemeral"]).fails(1, &["running ephemeral node"]);
    datadir
        .shell("QUARRY_CHAIN= \"$quarry\" stop")
        .fails(1, &["an ephemeral node", "with --chain regtest"]);
    assert!(datadir.run(&["doctor"]).stdout.contains("an ephemeral node"));
    datadir.run(&["stop"]).ok();
    assert_eq!(datadir.snapshot(), before);
    assert_eq!(datadir.json(&["status"])["height"], 2);
}

#[test]
fn data_of_a_killed_ephemeral_node_is_never_used_and_is_deleted() {
    let datadir = Regtest::new();
    for _ in 0..2 {
        let mut node = datadir.up(&["--ephemeral"]);
        assert_eq!(datadir.rpc("getblockcount"), 0);
        datadir.run(&["mine", "1"]).ok();
        node.signal("-KILL");
        node.wait();
    }
    datadir.run(&["status"]).fails(1, &["has died"]);
    datadir.run(&["stop"]).fails(1, &["no node is running"]);
    assert!(!datadir.file("regtest.ephemeral").exists());
}

#[test]
fn rpc_waits_for_a_starting_node_and_takes_named_parameters() {
    let datadir = Regtest::new();
    datadir.run(&["rpc", "--wait=0.1s", "uptime"]).fails(1, &["within 100ms"]);
    let _node = datadir.start(&["--ephemeral"]);
    let genesis = datadir.rpc("--wait getblockhash 0");
    assert_eq!(datadir.rpc("--named getblockhash height=0"), genesis);
    assert_eq!(datadir.rpc("-named getblockhash height=0"), genesis);
}

#[test]
fn node_controls_come_from_flags_variables_and_the_file() {
    let mut datadir = Regtest::new();
    let file = "hash-rate = 5\nlink = ['*,latency=200ms']\n";
    fs::write(datadir.file("quarry.toml"), file).expect("write the file");
    datadir.0.set("QUARRY_ALLOW_PEER", "none");
    datadir.detach(&["--hash-rate", "0"]);
    assert_eq!(datadir.rpc("getallowedpeers"), json!([]));
    assert!(datadir.rpc("getlinks").to_string().contains("200"));
    assert_eq!(datadir.rpc("getminingstatus")["target_hashrate"].as_f64(), Some(0.0));
    datadir.rpc("sethashrate 20");
    wait_until("the paced miner has found a block", || datadir.rpc("getblockcount") != 0);
}

#[test]
fn init_blockchain_takes_the_parameters_of_the_network() {
    let datadir = DataDir::new();
    let address = datadir.new_address();
    let init = |flags: &str| {
        let words = ["init-blockchain", "--address", &address].into_iter();
        datadir.run(&words.chain(flags.split(' ')).collect::<Vec<_>>())
    };
    for (flags, named) in [
        ("--block-time 500ms", "whole seconds"),
        ("--block-time 0", "--block-time"),
        ("--block-time 25h", "86400"),
        ("--maturity 100001", "--maturity"),
        ("--subsidy 100 --halving-interval 210000", "21000000"),
        (&format!("--message {}", "x".repeat(76)), "75 bytes"),
    ] {
        init(flags).fails(2, &[named]);
    }
    init("--block-time 10m --subsidy 1000 --maturity 3 --message Héllo").ok();
    let spec = datadir.run(&["chain", "show"]).ok();
    for line in [
        "target_spacing = 600",
        "half_life = 7200",
        "subsidy = \"1000\"",
        "halving_interval = 10500",
        "coinbase_maturity = 3",
        "message = \"Héllo\"",
    ] {
        assert!(spec.contains(line), "{line}: {spec}");
    }
}

#[test]
fn funded_accounts_follow_the_test_phrase_and_can_spend() {
    use bitcoin::bip32::{DerivationPath, Xpriv};

    let datadir = Regtest::new();
    let summary = datadir.detach(&["--ephemeral", "--fund", "3", "--automine"]);
    let phrase = "test test test test test test test test test test test junk";
    assert_eq!(summary["recovery_phrase"], phrase);
    let seed = bip39::Mnemonic::parse(phrase).expect("a phrase").to_seed("");
    let master = Xpriv::new_master(bitcoin::Network::Regtest, &seed).expect("a key");
    let curve = bitcoin::secp256k1::Secp256k1::new();
    for index in 0..3 {
        let path = format!("m/44'/1'/0'/0/{index}");
        let steps: DerivationPath = path.parse().expect("a path");
        let key = master.derive_priv(&curve, &steps).expect("a key").to_priv();
        let address = bitcoin::Address::p2pkh(key.public_key(&curve), bitcoin::Network::Regtest);
        let expected = json!({
            "address": address.to_string(), "private_key": key.to_wif(), "path": path, "balance": 50,
        });
        assert_eq!(summary["accounts"][index], expected);
    }
    datadir.rpc(&format!("sendtoaddress {RECIPIENT} 149"));
    wait_until("the payment is mined", || datadir.balance(RECIPIENT) == "149");
    datadir.run(&["stop"]).ok();
    assert!(datadir.is_empty());
}

#[test]
fn stored_accounts_are_funded_once_and_never_become_the_default_wallet() {
    let datadir = Regtest::new();
    for _ in 0..2 {
        assert_eq!(datadir.detach(&["--fund", "2"])["accounts"][1]["balance"], 50);
        assert_eq!(datadir.rpc("getblockcount"), 102);
        datadir.run(&["stop"]).ok();
    }
    assert!(!datadir.file("wallet.json").exists());
}

#[test]
fn block_time_mines_without_transactions() {
    let datadir = Regtest::new();
    datadir.detach(&["--block-time", "100ms"]);
    wait_until("two blocks are mined", || datadir.rpc("getblockcount").as_u64() >= Some(2));
}

#[test]
fn regtest_features_are_refused_on_other_networks() {
    let datadir = DataDir::new();
    for words in [
        &["up", "--fund", "1"][..],
        &["up", "--detach", "--automine"],
        &["up", "--block-time", "1"],
    ] {
        datadir.run(words).fails(2, &["only on regtest", "--chain regtest"]);
    }
    datadir.run(&["reorg", "1"]).fails(2, &["only on regtest", "`quarry network reorg`"]);
    datadir.run(&["up", "--fund", "101"]).fails(2, &["0 to 100"]);
    assert_eq!(datadir.snapshot(), []);
}

#[test]
fn faucet_pays_and_reorg_takes_the_payment_back() {
    let datadir = Regtest::new();
    datadir.detach(&["--ephemeral"]);
    for (flag, label) in [("--double-spend", "Double-spent"), ("--drop", "Dropped     ")] {
        let paid = datadir.json(&["faucet", RECIPIENT, "2.5"]);
        assert_eq!(datadir.balance(RECIPIENT), "2.5");
        let txid = paid["txid"].as_str().expect("a txid");
        let printed = datadir.run(&["reorg", "1", flag, txid]).ok();
        let tip = datadir.run(&["rpc", "getbestblockhash"]).ok();
        let old = paid["blockhash"].as_str().expect("a hash");
        for part in
            [&format!("Disconnected {} {old}", paid["height"]), &tip, &format!("{label} {txid}")]
        {
            assert!(printed.contains(part), "{part}: {printed}");
        }
        assert_eq!(datadir.balance(RECIPIENT), "0");
    }
}

#[test]
fn json_output_keeps_the_eight_decimals_of_one_satoshi() {
    let datadir = Regtest::new();
    datadir.detach(&["--ephemeral"]);
    datadir.run(&["rpc", "createwallet", ""]).ok();
    let own = datadir.run(&["rpc", "getnewaddress"]).ok();
    let paid = datadir.json(&["faucet", &own, "0.00000001"]);
    assert_eq!(paid["amount"].to_string(), "0.00000001");
    let history = datadir.json(&["wallet", "history"]);
    assert_eq!(history["payments"][0]["amount"].to_string(), "0.00000001");
}

#[test]
fn commands_say_when_they_load_the_default_wallet_beside_a_fixtures_wallet() {
    let datadir = Regtest::new();
    datadir.detach(&["--ephemeral"]);
    datadir.rpc("createwallet test");
    let has_note = |words: &[&str]| {
        let run = datadir.run(words);
        let has_note = run.stderr.contains("QUARRY_WALLET");
        run.ok();
        has_note
    };
    assert!(!has_note(&["--wallet", "test", "mine", "1"]));
    assert_eq!(datadir.rpc("listwallets"), json!(["test"]));
    assert!(has_note(&["mine", "101"]));
    let send = ["send", "--to", RECIPIENT, "--amount", "1"];
    assert!(!has_note(&send));
    datadir.run(&["rpc", "unloadwallet", ""]).ok();
    assert_eq!(datadir.rpc("listwallets"), json!(["test"]));
    assert!(has_note(&send));
}

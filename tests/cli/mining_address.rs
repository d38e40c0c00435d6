//! Which address gets the rewards of the blocks that a command mines.

use std::fs;

use serde_json::Value;
use test_support::cli::DataDir;

const COLD: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
const OTHER: &str = "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8";
const OF_DEV: &str = "1111111111111111111114oLvT2";

fn regtest() -> DataDir {
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest");
    datadir
}

fn configure(datadir: &DataDir, address: &str) {
    let settings = format!("mining-address = '{address}'");
    fs::write(datadir.file("quarry.toml"), settings).expect("write the settings");
}

/// Mines a block, and returns the address that it pays.
fn mine(datadir: &DataDir, flags: &[&str]) -> Value {
    datadir.json(&[&["mine", "1"], flags].concat())["address"].take()
}

#[test]
fn mine_pays_the_configured_address_and_creates_no_wallet() {
    let mut datadir = regtest();
    configure(&datadir, COLD);
    assert_eq!(mine(&datadir, &[]), COLD);
    assert_eq!(datadir.balance(COLD), "50");
    let _node = datadir.up(&["--no-mine", "--mining-address", OTHER]);
    assert_eq!(mine(&datadir, &[]), OTHER);
    datadir.set("QUARRY_MINING_ADDRESS", COLD);
    assert_eq!(mine(&datadir, &[]), COLD);
    assert_eq!(mine(&datadir, &["--address", OTHER]), OTHER);
    assert!(!datadir.file("wallet.json").exists());
}

#[test]
fn wallet_flag_overrides_the_mining_address_but_its_variable_does_not() {
    let mut datadir = regtest();
    let shop = datadir.json(&["--wallet=shop", "create-wallet"])["address"].take();
    let default = datadir.json(&["create-wallet"])["address"].take();
    datadir.set("QUARRY_WALLET", "shop");
    assert_eq!(mine(&datadir, &[]), shop);
    configure(&datadir, COLD);
    assert_eq!(mine(&datadir, &[]), COLD);
    assert_eq!(mine(&datadir, &["--wallet=shop"]), shop);
    assert_eq!(datadir.json(&["--wallet=shop", "mine", "1"])["address"], shop);
    assert_eq!(mine(&datadir, &["--wallet="]), default);
}

#[test]
fn default_address_of_a_running_miner_does_not_count_as_configured() {
    let datadir = regtest();
    datadir.run(&["--wallet=shop", "create-wallet"]).ok();
    let default = datadir.json(&["create-wallet"])["address"].take();
    let _node = datadir.up(&["--wallet=shop", "--hash-rate=0"]);
    assert_eq!(mine(&datadir, &[]), default);
}

#[test]
fn send_without_a_node_mines_to_the_configured_address() {
    let (datadir, from, cold) = DataDir::with_network();
    let send = ["send", "--from", &from, "--to", OF_DEV, "--amount", "1"];
    configure(&datadir, &cold[1..]);
    datadir.run(&send).fails(2, &["mining-address"]);
    configure(&datadir, &cold);
    datadir.run(&send).ok();
    assert_eq!(datadir.balance(&cold), "50");
    assert_eq!(datadir.balance(OF_DEV), "1");
}

#[test]
fn address_of_another_network_is_skipped_but_a_mistyped_one_is_rejected() {
    let (dev, from, _) = DataDir::with_network();
    configure(&dev, COLD);
    let sent = dev.run(&["send", "--from", &from, "--to", OF_DEV, "--amount", "1"]);
    assert!(sent.stderr.contains("is for another network"), "{}", sent.stderr);
    sent.ok();
    assert_eq!(dev.balance(OF_DEV), "1");
    assert_eq!(mine(&dev, &[]), from);

    let datadir = regtest();
    let own = datadir.json(&["create-wallet"])["address"].take();
    configure(&datadir, &COLD[1..]);
    datadir.run(&["mine", "1"]).fails(2, &["mining-address"]);
    configure(&datadir, OF_DEV);
    assert_eq!(mine(&datadir, &[]), own);
}

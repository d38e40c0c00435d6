//! The `send` command.

use test_support::cli::{DataDir, Run};

/// Runs `send` to `to`, with further arguments separated by spaces.
fn send(datadir: &DataDir, to: &str, more: &str) -> Run {
    let words: Vec<&str> = ["send", "--to", to].into_iter().chain(more.split(' ')).collect();
    datadir.run(&words)
}

/// An address of another wallet.
fn foreign_address() -> String {
    DataDir::new().new_address()
}

/// A regtest directory whose wallet has one mature coin of 50, and a foreign address.
fn regtest() -> (DataDir, &'static str) {
    let foreign = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest");
    datadir.run(&["mine", "1"]).ok();
    datadir.run(&["mine", "100", "--address", foreign]).ok();
    (datadir, foreign)
}

#[test]
fn without_from_the_whole_wallet_pays() {
    for has_node in [false, true] {
        let (datadir, first, second) = DataDir::with_network();
        // Without a node, this mines a block that pays 50 to the sender.
        send(&datadir, &second, &format!("--from {first} --amount 50")).ok();
        let _node = has_node.then(|| datadir.up(&["--no-mine"]));
        let to = foreign_address();
        let short = send(&datadir, &to, "--amount 101");
        assert_eq!((short.status, &*short.stdout), (1, "Not enough funds!\n"));

        let sent = datadir.json(&["send", "--to", &to, "--amount", "70", "--fee-rate", "1.5"]);
        // Two inputs and two outputs have 374 bytes.
        assert_eq!(sent["fee"].as_f64(), Some(0.000_005_61));
        assert_eq!(sent["block"].is_null(), has_node);
        // The change is the wallet's, and can be spent at once.
        let rest = if has_node { "29.99999439" } else { "80" };
        send(&datadir, &to, &format!("--amount {rest}")).ok();
    }
}

#[test]
fn pasted_addresses_are_cleaned() {
    let (datadir, first, _) = DataDir::with_network();
    let to = foreign_address();
    let more = format!("--from \"{first}\"\r --amount 1");
    send(&datadir, &format!("\u{a0}bitcoin:{to} "), &more).ok();
    assert_eq!(datadir.balance(&to), "1");
}

#[test]
fn fee_limit_is_configurable() {
    let (datadir, to) = regtest();
    let expensive = "--amount 10 --fee-rate 100000";
    send(&datadir, to, expensive).fails(1, &["0.226", "--max-tx-fee"]);
    {
        let _node = datadir.up(&["--no-mine"]);
        send(&datadir, to, expensive).fails(1, &["0.226", "--max-tx-fee"]);
    }
    let _node = datadir.up(&["--no-mine", "--max-tx-fee", "0.3"]);
    send(&datadir, to, expensive).ok();
}

#[test]
fn payment_beyond_the_chain_limit_names_the_limit() {
    let (datadir, to) = regtest();
    let from = datadir.run(&["list-addresses"]).ok();
    let _node = datadir.up(&["--no-mine"]);
    let payment = format!("--from {from} --amount 0.5");
    for _ in 0..25 {
        send(&datadir, to, &payment).ok();
    }
    let balance = datadir.run(&["get-balance", "--address", &from]).ok();
    assert!(!balance.contains("0 can be spent now"), "{balance}");
    let change = "37.5 incoming in unconfirmed transactions (change is spendable at once)";
    assert!(balance.contains(change), "{balance}");
    for payment in [payment.as_str(), "--amount 0.5"] {
        send(&datadir, to, payment).fails(1, &["too-long-mempool-chain", "next block"]);
    }
    datadir.run(&["mine", "1", "--address", to]).ok();
    send(&datadir, to, &payment).ok();
}

#[test]
fn consolidate_merges_small_coins_of_an_encrypted_wallet() {
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest");
    datadir.set("QUARRY_PASSPHRASE", "correct horse");
    datadir.run(&["create-wallet", "--encrypt"]).ok();
    datadir.run(&["mine", "800"]).ok();
    let _node = datadir.up(&["--no-mine"]);
    let to = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    // The 700 mature rewards are worth 14,328.125.
    send(&datadir, to, "--amount 14328").fails(1, &["--datadir", "regtest wallet consolidate`"]);
    let descriptors = datadir.json(&["rpc", "listdescriptors"]);
    datadir.run(&["wallet", "consolidate", "--fee-rate", "200"]).fails(1, &["--max-tx-fee"]);
    assert_eq!(datadir.json(&["rpc", "listdescriptors"]), descriptors);
    for (coins, is_complete) in [(600, false), (100, true), (0, true)] {
        let merged = datadir.json(&["wallet", "consolidate", "--max-transactions", "1"]);
        assert_eq!((&merged["coins"], &merged["complete"]), (&coins.into(), &is_complete.into()));
    }
    datadir.run(&["mine", "1", "--address", to]).ok();
    send(&datadir, to, "--amount 14328").ok();
}

#[test]
fn interrupted_command_leaves_the_wallet_locked() {
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest");
    datadir.set("QUARRY_PASSPHRASE", "correct horse");
    datadir.run(&["create-wallet", "--encrypt"]).ok();
    datadir.run(&["mine", "700"]).ok();
    let _node = datadir.up(&["--no-mine"]);
    let is_locked = || datadir.json(&["rpc", "getwalletinfo"])["unlocked_until"] == 0;
    let has_sent = || datadir.json(&["rpc", "getmempoolinfo"])["size"] != 0;
    let mut command = datadir.spawn(&["wallet", "consolidate"]);
    assert!((0..5_000).any(|_| !is_locked() || has_sent()));
    command.signal("-TERM");
    command.wait();
    assert!(is_locked());
}

#[test]
fn waiting_payment_is_not_repeated_without_a_new_id() {
    for has_node in [false, true] {
        let (source, to) = regtest();
        let early = source.file("early.dat");
        let early = early.to_str().expect("valid UTF-8");
        source.run(&["export-blocks", early]).ok();
        let from = source.json(&["create-wallet"])["address"].take();
        let from = from.as_str().expect("an address");
        source.run(&["mine", "101", "--address", from]).ok();
        let first = source.json(&["send", "--from", from, "--to", to, "--amount", "7"]);
        let first = first["txid"].as_str().expect("a txid");

        // This copy of the wallet lacks the block of that payment's coins.
        let mut moved = DataDir::new();
        moved.set("QUARRY_CHAIN", "regtest");
        for name in ["wallet.json", "wallet.json.sent", "wallet.json.history"] {
            std::fs::copy(source.file(name), moved.file(name)).expect("copy the wallet");
        }
        moved.run(&["import-blocks", early]).ok();
        let _node = has_node.then(|| moved.up(&[]));
        send(&moved, to, "--amount 7").fails(1, &["nothing was sent", first, "waiting", "--id"]);
        assert_eq!(moved.json(&["get-balance"])["available"], 50);
        send(&moved, to, "--amount 6").ok();
        send(&moved, to, "--amount 7 --id another").ok();
    }
}

#[test]
fn repeat_of_a_waiting_payment_that_has_the_only_coin_is_named() {
    let (datadir, to) = regtest();
    let _node = datadir.up(&[]);
    let (outputs, options) = (format!(r#"outputs={{"{to}":7}}"#), r#"options={"locktime":500}"#);
    datadir.run(&["rpc", "--named", "send", &outputs, options]).ok();
    send(&datadir, to, "--amount 7").fails(1, &["nothing was sent", "same recipient and amount"]);
    assert!(send(&datadir, to, "--amount 6").stdout.contains("Not enough funds"));
}

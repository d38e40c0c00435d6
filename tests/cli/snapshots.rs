//! Snapshots of a running or stopped node.

use std::fs;

use quarry_rpc::Client;
use serde_json::{Value, json};
use test_support::cli::wait_until;

use super::development::{RECIPIENT, Regtest};

/// Starts a node with a spendable block reward and one payment in the mempool, and saves `base`.
fn with_snapshot() -> Regtest {
    let datadir = Regtest::new();
    datadir.run(&["mine", "102"]).ok();
    datadir.detach(&[]);
    datadir.rpc(&format!("sendtoaddress {RECIPIENT} 1"));
    assert_eq!(datadir.json(&["snapshot", "save", "base"])["height"], 102);
    datadir
}

/// Returns what a client can see of the chain, the mempool and the default wallet.
fn state(datadir: &Regtest) -> Value {
    let calls = ["getchaintips", "getrawmempool", "getbalances", "listunspent 0"];
    let mut seen = calls.map(|call| datadir.rpc(&format!("--wallet= {call}"))).to_vec();
    seen.push(datadir.rpc("--wallet= getwalletinfo")["txcount"].take());
    json!(seen)
}

/// Confirms the mempool and leaves another payment in it.
fn move_on(datadir: &Regtest) {
    datadir.run(&["mine", "3"]).ok();
    datadir.rpc(&format!("--wallet= sendtoaddress {RECIPIENT} 2"));
}

#[test]
fn running_node_returns_to_the_snapshot_and_its_clients_keep_working() {
    let datadir = with_snapshot();
    let saved = state(&datadir);
    let node = fs::read(datadir.file("regtest/node.json")).expect("a running node");
    let client = Client::find(&datadir.file("regtest")).expect("a running node");
    move_on(&datadir);
    let later = state(&datadir);
    datadir.run(&["snapshot", "save", "later"]).ok();
    for _ in 0..2 {
        client.call_by_name("restoresnapshot", json!(["base"])).expect("restore");
        assert_eq!(client.call_by_name("getrawmempool", json!([])).expect("no refusal"), saved[1]);
        assert_eq!(state(&datadir), saved);
        move_on(&datadir);
    }
    datadir.run(&["snapshot", "restore", "later"]).ok();
    assert_eq!(state(&datadir), later);
    assert_eq!(fs::read(datadir.file("regtest/node.json")).expect("a running node"), node);
    datadir.run(&["stop"]).ok();
    datadir.run(&["verify-chain"]).ok();
}

#[test]
fn restore_keeps_every_key_and_the_settings_made_over_rpc() {
    let datadir = with_snapshot();
    let address = datadir.run(&["rpc", "getnewaddress"]).ok();
    let wif = "cMahea7zqjxrtgAbB7LSGbcQUr1uX1ojuat9jZodMN87JcbXMTcA";
    datadir.rpc(&format!("importprivkey {wif}"));
    let keys = datadir.rpc("listdescriptors true");
    datadir.rpc("createwallet shop");
    datadir.rpc("setallowedpeers []");
    datadir.rpc("setfeeestimate 25");
    datadir.run(&["snapshot", "restore", "base"]).ok();
    assert_eq!(datadir.rpc("listwallets"), json!(["", "shop"]));
    assert_eq!(datadir.rpc("getallowedpeers"), json!([]));
    let estimate = datadir.rpc("estimatesmartfee 2");
    assert_eq!(estimate["feerate"].as_f64(), Some(0.00025));
    assert_eq!(datadir.rpc("--wallet= listdescriptors true"), keys);
    assert!(datadir.run(&["list-addresses"]).ok().contains(&address));
}

#[test]
fn stopped_node_is_restored_even_without_its_history_and_database() {
    let datadir = with_snapshot();
    let saved = state(&datadir);
    datadir.run(&["stop"]).ok();
    datadir.run(&["snapshot", "save", "stopped"]).ok();
    datadir.run(&["mine", "1"]).ok();
    fs::remove_file(datadir.file("wallet.json.history")).expect("the test owns the file");
    fs::remove_file(datadir.file("regtest/db/CURRENT")).expect("the test owns the file");
    datadir.run(&["snapshot", "restore", "stopped"]).ok();
    datadir.detach(&[]);
    wait_for_state(&datadir, &saved);
}

/// A newly started node loads its mempool in the background.
fn wait_for_state(datadir: &Regtest, expected: &Value) {
    wait_until("the mempool is loaded", || datadir.rpc("getmempoolinfo")["loaded"] == true);
    assert_eq!(state(datadir), *expected);
}

#[test]
fn interrupted_restore_is_finished_by_the_next_start() {
    let datadir = with_snapshot();
    let saved = state(&datadir);
    // The restore is interrupted after its commit, halfway through the database, or without one.
    let interruptions: [fn(&Regtest); 3] = [
        |_| {},
        |datadir| fs::write(datadir.file("regtest/db/CURRENT"), "").expect("write"),
        |datadir| fs::remove_dir_all(datadir.file("regtest/db")).expect("remove"),
    ];
    for interrupt in interruptions {
        move_on(&datadir);
        datadir.run(&["stop"]).ok();
        fs::write(datadir.file("regtest/snapshots/.restoring"), "base").expect("write");
        interrupt(&datadir);
        datadir.run(&["snapshot", "delete", "base"]).fails(1, &["still being restored"]);
        datadir.detach(&[]);
        wait_for_state(&datadir, &saved);
    }
}

#[test]
fn bad_names_and_damaged_snapshots_change_nothing() {
    let datadir = with_snapshot();
    move_on(&datadir);
    let before = state(&datadir);
    fs::remove_file(datadir.file("regtest/snapshots/base/db/CURRENT")).expect("remove");
    for (words, why) in [
        (["save", "base"], "exists already"),
        (["save", "../x"], "invalid snapshot name"),
        (["delete", ".."], "invalid snapshot name"),
        (["restore", "other"], "no snapshot named 'other'"),
        (["restore", "base"], "db/CURRENT is missing"),
    ] {
        datadir.run(&[&["snapshot"], &words[..]].concat()).fails(1, &[why]);
    }
    assert_eq!(state(&datadir), before);
    assert_eq!(datadir.json(&["snapshot", "list"]), datadir.rpc("listsnapshots"));
    assert!(datadir.run(&["snapshot", "list"]).ok().contains("\nbase "));
    datadir.rpc("deletesnapshot base");
    assert_eq!(datadir.json(&["snapshot", "list"]), json!([]));
}

#[test]
fn deleted_wallet_is_named_and_one_recreated_under_its_name_is_kept() {
    let datadir = Regtest::new();
    datadir.run(&["mine", "1"]).ok();
    datadir.run(&["snapshot", "save", "base"]).ok();
    let remove = r#"rm "$QUARRY_DATADIR"/wallet.json*"#;
    datadir.shell(remove).ok();
    let restored = datadir.run(&["snapshot", "restore", "base"]);
    assert!(restored.stderr.contains("holds no keys"), "{restored:?}");
    datadir.run(&["create-wallet"]).ok();
    let phrase = datadir.run(&["wallet", "phrase"]).ok();
    datadir.run(&["snapshot", "restore", "base"]).ok();
    assert_eq!(datadir.run(&["wallet", "phrase"]).ok(), phrase);
}

#[cfg(target_os = "linux")]
#[test]
fn snapshots_are_copies_on_a_file_system_without_hard_links() {
    use std::os::unix::fs::MetadataExt;

    let datadir = Regtest::new();
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/no_hard_links.c");
    let compile = format!("cc -shared -fPIC -o \"$QUARRY_DATADIR/links.so\" '{source}'");
    datadir.shell(&compile).ok();
    datadir.run(&["mine", "102"]).ok();
    let up = format!(
        "LD_PRELOAD=\"$QUARRY_DATADIR/links.so\" \"$quarry\" up --detach {}",
        test_support::cli::FREE_PORTS.join(" ")
    );
    datadir.shell(&up).ok();
    move_on(&datadir);
    let saved = state(&datadir);
    datadir.run(&["snapshot", "save", "base"]).ok();
    for _ in 0..2 {
        move_on(&datadir);
        datadir.run(&["snapshot", "restore", "base"]).ok();
        assert_eq!(state(&datadir), saved);
    }
    let files = fs::read_dir(datadir.file("regtest/snapshots/base/db")).expect("the snapshot");
    let files: Vec<_> = files.map(|file| file.expect("an entry").path()).collect();
    assert!(files.iter().any(|file| file.extension() == Some("sst".as_ref())));
    for file in files {
        assert_eq!(fs::metadata(&file).expect("a file").nlink(), 1, "{file:?}");
    }
    datadir.run(&["stop"]).ok();
    datadir.run(&["verify-chain", "--full"]).ok();
}

/// The node keeps the block of its last lookup in memory.
#[test]
fn transaction_lookup_is_right_after_a_reorg_a_restore_and_a_reindex() {
    let datadir = with_snapshot();
    let txid = |value: &Value| value.as_str().expect("a txid").to_owned();
    let first = txid(&datadir.rpc("getrawmempool")[0]);
    let second = txid(&datadir.rpc(&format!("sendtoaddress {RECIPIENT} 2")));
    let find = |txid: &str, block: &str| {
        let mut found = datadir.rpc(format!("getrawtransaction {txid} 1 {block}").trim_end());
        assert_eq!(found["txid"], txid);
        found["blockhash"].take()
    };
    // The block is at height 103 each time, and its coinbase differs by the address.
    let confirm = |txids: &[&str]| {
        let address = txid(&datadir.rpc("--wallet= getnewaddress"));
        let call = format!("generateblock {address} {}", json!(txids));
        let block = txid(&datadir.rpc(&call)["hash"]);
        for txid in txids.iter().rev().chain(txids) {
            assert_eq!(find(txid, ""), block);
            assert_eq!(find(txid, &block), block);
        }
        block
    };
    let is_unknown = |txid: &str| {
        let run = datadir.run(&["rpc", "getrawtransaction", txid]);
        run.fails(1, &["No such mempool or blockchain transaction"]);
    };

    let stale = confirm(&[&first, &second]);
    datadir.rpc(&format!("invalidateblock {stale}"));
    assert_eq!(find(&second, ""), Value::Null);
    confirm(&[&first]);
    assert_eq!(find(&first, &stale), stale);

    datadir.rpc("restoresnapshot base");
    assert_eq!(find(&first, ""), Value::Null);
    is_unknown(&second);
    let last = confirm(&[&first]);

    datadir.run(&["stop"]).ok();
    datadir.run(&["reindex"]).ok();
    datadir.detach(&[]);
    assert_eq!(find(&first, ""), last);
    is_unknown(&second);
}

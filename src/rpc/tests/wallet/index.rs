//! Wallets that are large enough for an index, and for a bounded coin selection.

use std::fs;
use std::path::PathBuf;

use quarry_chain::testing::{coinbase_coin, key, key_hash, pay};
use quarry_wallet::{LOOKAHEAD, Wallet};
use serde_json::{Value, json};

use crate::tests::Node;

const EXTERNAL_ADDRESS: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

fn index_dir(node: &Node) -> PathBuf {
    node.dir.path().join("unit/wallet-index/wallet.db")
}

/// RocksDB gives each new database another identity.
fn index_identity(node: &Node) -> String {
    fs::read_to_string(index_dir(node).join("IDENTITY")).unwrap()
}

fn state(node: &Node) -> [Value; 3] {
    [
        node.call("getbalances", json!([])),
        node.call("listunspent", json!([0])),
        node.call("listtransactions", json!(["*", 999])),
    ]
}

fn reload_after(node: &Node, change: impl FnOnce()) -> [Value; 3] {
    node.call("unloadwallet", json!([""]));
    change();
    node.call("loadwallet", json!([""]));
    state(node)
}

/// A wallet with rewards, an orphaned one, a confirmed payment and a pending one.
fn large_wallet() -> Node {
    let node = Node::new();
    node.mine_to_wallet("", 20);
    state(&node);
    node.call("invalidateblock", json!([node.chain.reader().tip().hash]));
    for _ in 0..2 {
        node.mine_to_wallet("", 20);
        node.call("sendtoaddress", json!([EXTERNAL_ADDRESS, 70]));
    }
    node
}

fn import_key_1(node: &Node) {
    let key = key(1).to_wif(node.chain.reader().spec().wif_version);
    let descriptor = quarry_wallet::with_checksum(format!("pkh({})", &*key));
    let imported =
        node.call("importdescriptors", json!([[{ "desc": descriptor, "timestamp": 0 }]]));
    assert_eq!(imported[0]["success"], true, "{imported}");
}

#[test]
fn wallet_resumes_from_its_index_even_after_a_reorg() {
    let node = large_wallet();
    let (before, identity) = (state(&node), index_identity(&node));
    assert_eq!(reload_after(&node, || ()), before);
    let resumed = reload_after(&node, || {
        node.call("invalidateblock", json!([node.chain.reader().hash_at(55)]));
        node.chain.extend(9);
    });
    assert_eq!(index_identity(&node), identity);
    assert_ne!(resumed, before);
    node.call("rescanblockchain", json!([]));
    assert_ne!(index_identity(&node), identity);
    // Rewards of the same second that a reorg has orphaned have no defined order.
    let sorted = |mut state: [Value; 3]| {
        state[2].as_array_mut().unwrap().sort_by_key(|it| it["txid"].to_string());
        state
    };
    assert_eq!(sorted(state(&node)), sorted(resumed));
}

#[test]
fn rewards_of_a_lost_branch_stay_listed_and_return() {
    let node = Node::new();
    node.mine_to_wallet("", 30);
    let (before, first) = (state(&node), node.chain.reader().hash_at(1));
    let get = || node.call("gettransaction", json!([before[2][0]["txid"]]));
    let confirmed = get();
    node.call("invalidateblock", json!([first]));
    let lost = state(&node);
    assert_eq!(lost[2].as_array().unwrap().len(), 30);
    assert_eq!(reload_after(&node, || ()), lost);
    assert_eq!(get()["details"][0]["category"], "orphan");
    assert_eq!(get()["hex"], confirmed["hex"]);
    node.call("reconsiderblock", json!([first]));
    assert_eq!(state(&node), before);
}

#[test]
fn addresses_beyond_the_lookahead_are_discovered_without_a_rebuild() {
    let node = Node::new();
    node.mine_to_wallet("", 12);
    state(&node);
    let identity = index_identity(&node);
    for (misses_events, count) in [(false, 24), (true, 36)] {
        let wallet = Wallet::open(node.dir.path().join("wallet.json")).unwrap();
        let ahead = wallet.unrevealed(1, LOOKAHEAD + 1, None);
        for (blocks, index) in [(1, 0), (1, LOOKAHEAD as usize), (10, 0)] {
            node.call("generatetoaddress", json!([blocks, node.context.address(ahead[index])]));
        }
        if misses_events {
            node.overflow_events();
        }
        assert_eq!(node.call("getwalletinfo", json!([]))["txcount"], count);
        assert_eq!(index_identity(&node), identity);
    }
}

#[test]
fn discovered_address_with_an_older_payment_is_rescanned() {
    let node = Node::new();
    node.mine_to_wallet("", 1);
    let wallet = Wallet::open(node.dir.path().join("wallet.json")).unwrap();
    let ahead = wallet.unrevealed(1, LOOKAHEAD + 1, None);
    let [near, far] = [0, LOOKAHEAD as usize].map(|index| node.context.address(ahead[index]));
    node.call("generatetoaddress", json!([1, far]));
    assert_eq!(node.call("getwalletinfo", json!([]))["txcount"], 1);
    node.call("generatetoaddress", json!([1, near]));
    node.call("generatetoaddress", json!([12, far]));
    assert_eq!(node.call("getwalletinfo", json!([]))["txcount"], 15);
}

#[test]
fn damaged_index_is_built_again() {
    let node = large_wallet();
    let before = state(&node);
    for part in ["CURRENT", "MANIFEST", ".log", ".sst"] {
        // Opening the index turns its write-ahead log into an SST file.
        reload_after(&node, || ());
        let damage = || {
            let files = fs::read_dir(index_dir(&node)).unwrap().map(Result::unwrap);
            let mut files = files.filter(|it| it.file_name().to_string_lossy().contains(part));
            fs::write(files.next().expect(part).path(), b"garbage").unwrap();
        };
        assert_eq!(reload_after(&node, damage), before, "{part}");
    }
}

#[test]
fn corruption_that_a_call_finds_fails_only_that_call() {
    let node = large_wallet();
    reload_after(&node, || ());
    let before = state(&node);
    let mut failures = 0;
    for tenth in 0..9 {
        // Opening the index turns its write-ahead log into an SST file.
        node.call("rescanblockchain", json!([]));
        reload_after(&node, || ());
        node.call("unloadwallet", json!([""]));
        let mut files = fs::read_dir(index_dir(&node)).unwrap().map(|it| it.unwrap().path());
        let file = files.find(|it| it.extension().is_some_and(|it| it == "sst")).unwrap();
        let mut bytes = fs::read(&file).unwrap();
        let position = bytes.len() * tenth / 10;
        bytes[position] ^= 1;
        fs::write(file, bytes).unwrap();
        quarry_chain::storage::clear_block_cache();
        node.call("loadwallet", json!([""]));
        for (method, params) in
            [("listunspent", json!([0])), ("listtransactions", json!(["*", 999]))]
        {
            if let Some(message) = node.request(method, params)["error"]["message"].as_str() {
                assert!(message.contains("the wallet index cannot be read"), "{message}");
                failures += 1;
            }
        }
        assert_eq!(state(&node), before);
    }
    assert!(failures > 0);
}

#[test]
fn index_follows_the_keys_and_the_history() {
    let node = Node::new();
    node.chain.extend(2);
    node.mine_to_wallet("", 30);
    let (before, file) = (state(&node), node.dir.path().join("wallet.json"));
    let without_key = fs::read(&file).unwrap();
    import_key_1(&node);
    assert_eq!(state(&node)[1].as_array().unwrap().len(), 32);
    assert_eq!(reload_after(&node, || fs::write(&file, without_key).unwrap()), before);
    let history = file.with_added_extension("history");
    assert_eq!(reload_after(&node, || fs::remove_file(&history).unwrap()), before);
    assert_eq!(fs::read_to_string(history).unwrap().lines().count(), 30);
}

#[test]
fn address_balance_from_the_wallet_equals_that_from_the_chain() {
    let node = Node::regtest();
    let address = node.call("getnewaddress", json!([]));
    node.call("generatetoaddress", json!([110, address]));
    node.call("sendfrom", json!([address, EXTERNAL_ADDRESS, 70, 0]));
    let from_wallet = node.call("getaddressbalance", json!([address]));
    let parts = ["spendable", "immature", "pending", "being_spent", "transactions"];
    assert_eq!(
        parts.map(|it| from_wallet[it].as_f64().unwrap()),
        [400.0, 5_000.0, 30.0, 100.0, 110.0]
    );
    node.call("unloadwallet", json!([""]));
    assert_eq!(node.call("getaddressbalance", json!([address])), from_wallet);
}

#[test]
fn selection_among_thousands_of_coins_finds_a_match_and_names_the_remedy() {
    let node = Node::new();
    let reward = coinbase_coin(&node.chain.extend(1)[0]);
    // About 40 coins in total, of which the largest thousand outputs have about 10.
    let mut split = pay(1, &[reward], &[(1, 0)]);
    split.outputs = vec![split.outputs[0].clone(); 4_000];
    for (output, units) in split.outputs.iter_mut().zip(1_000_000..) {
        output.value.0 = units;
    }
    quarry_core::keys::sign_input(&mut split, 0, &key(1));
    let block = node.chain.block_with(node.chain.reader().tip().hash, vec![split], 0, |block| {
        block.transactions[0].outputs[0].value.0 = 0;
    });
    node.chain.submit(&block).unwrap();
    import_key_1(&node);
    let error = node.request("sendall", json!([[EXTERNAL_ADDRESS]]))["error"].to_string();
    assert!(error.contains("4001 inputs"), "{error}");
    for (from, exact) in
        [("*".to_owned(), "0.01001500"), (node.context.address(key_hash(1)), "0.01001501")]
    {
        let send = |amount| node.request("sendfrom", json!([from, EXTERNAL_ADDRESS, amount, 0]));
        for (amount, reason) in [
            ("8", "quarry wallet consolidate"),
            ("39", "quarry wallet consolidate"),
            ("41", "Insufficient funds"),
        ] {
            let error = send(amount)["error"].to_string();
            assert!(error.contains(reason), "{amount}: {error}");
        }
        let sent = node.call("getrawtransaction", json!([send(exact)["result"]["txid"], true]));
        assert_eq!(["vin", "vout"].map(|it| sent[it].as_array().unwrap().len()), [1, 1]);
    }
}

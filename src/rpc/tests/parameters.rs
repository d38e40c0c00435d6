//! Every declared parameter is either honoured or rejected, never silently ignored.

use quarry_chain::testing::{coinbase_coin, pay};
use quarry_core::primitives::{BlockHash, BlockHeader, COIN, Encode};
use serde_json::{Value, json};

use super::Node;

const EXTERNAL_ADDRESS: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

#[test]
fn unsupported_parameter_values_are_rejected() {
    let node = Node::new();
    node.mine_to_wallet("", 2);
    for (method, params, code) in [
        ("getbalance", json!(["*", 0, false, true]), -4),
        ("getbalance", json!(["*", 0, "yes"]), -3),
        ("listtransactions", json!(["*", 10, 0, 1]), -3),
        (
            "sendtoaddress",
            json!({ "address": EXTERNAL_ADDRESS, "amount": 1, "avoid_reuse": true }),
            -4,
        ),
        ("createwallet", json!({ "wallet_name": "a", "avoid_reuse": true }), -4),
        ("loadwallet", json!(["", false]), -8),
        ("unloadwallet", json!(["", false]), -8),
        ("importaddress", json!([EXTERNAL_ADDRESS, "", true, true]), -5),
        ("estimatesmartfee", json!([6, "quick"]), -8),
        ("estimatesmartfee", json!([6, 1]), -3),
        ("sendrawtransaction", json!(["00", null, "x"]), -3),
        ("submitblock", json!([1]), -3),
        ("generatetoaddress", json!([1, EXTERNAL_ADDRESS, -1]), -8),
        (
            "send",
            json!({ "outputs": { EXTERNAL_ADDRESS: 1 }, "options": { "change_type": "bech32" } }),
            -5,
        ),
    ] {
        assert_eq!(node.code(method, params.clone()), code, "{method} {params}");
    }
    assert_eq!(node.call("listwallets", json!([])), json!([""]));
    assert_eq!(node.call("estimatesmartfee", json!([6, "ECONOMICAL"]))["blocks"], json!(6));
}

#[test]
fn maxtries_limits_nonce_attempts() {
    let node = Node::new();
    assert_eq!(node.call("generatetoaddress", json!([5, EXTERNAL_ADDRESS, 0])), json!([]));
    // With sixteen block versions tried per nonce, nearly every nonce yields a block.
    let found = node.call("generatetoaddress", json!([1_000, EXTERNAL_ADDRESS, 200]));
    let found = found.as_array().expect("array").len();
    assert!((20..=200).contains(&found), "{found}");
    assert_eq!(node.call("getblockcount", json!([])), json!(found));
    let rate = node.call("getnetworkhashps", json!([10]));
    assert!(rate.is_number(), "{rate}");
    let since_144 = found % 144 + 1;
    assert_eq!(
        node.call("getnetworkhashps", json!([-1])),
        node.call("getnetworkhashps", json!([since_144]))
    );
    for none in [0, -2] {
        assert_eq!(node.code("getnetworkhashps", json!([none])), -8);
    }
    assert_eq!(node.code("getnetworkhashps", json!([1, 1_000])), -8);
}

#[test]
fn spends_honour_replaceable_and_minconf() {
    let node = Node::new();
    node.mine_to_wallet("", 4);
    let sequence = |txid: &Value| {
        let rendered = node.call("getrawtransaction", json!([txid, 1]));
        rendered["vin"][0]["sequence"].as_u64().expect("a number")
    };
    for (replaceable, expected) in [(json!(true), u32::MAX - 2), (json!(false), u32::MAX - 1)] {
        let params =
            json!({ "address": EXTERNAL_ADDRESS, "amount": 1, "replaceable": replaceable });
        let txid = node.wallet_call("", "sendtoaddress", params);
        assert_eq!(sequence(&txid), u64::from(expected));
    }
    let many = |least: i64| json!({ "amounts": { EXTERNAL_ADDRESS: 1 }, "minconf": least });
    assert_eq!(node.wallet_error_code("", "sendmany", many(100)), -6);
    let txid = node.wallet_call("", "sendmany", many(2));
    assert_eq!(sequence(&txid), u64::from(u32::MAX - 2));
    let txid = node.wallet_call("", "sendmany", many(-1));
    assert_eq!(sequence(&txid), u64::from(u32::MAX - 2));
    // `sendall` accepts the option too.
    let all = json!({ "recipients": [EXTERNAL_ADDRESS], "replaceable": false });
    let txid = node.wallet_call("", "sendall", all)["txid"].clone();
    assert_eq!(sequence(&txid), u64::from(u32::MAX - 1));
}

/// A negative `maxconf` must not be treated as 0, which would match unconfirmed coins.
#[test]
fn negative_confirmation_limits_match_nothing_or_are_rejected() {
    let node = Node::new();
    let mine = node.mine_to_wallet("", 3);
    node.wallet_call("", "sendtoaddress", json!([mine, 1]));
    let count = |least: i64, most: i64| {
        let listed = node.wallet_call("", "listunspent", json!([least, most]));
        listed.as_array().map(Vec::len)
    };
    let all = count(-5, 9_999_999);
    assert!(all > count(1, 9_999_999), "unconfirmed coins have zero confirmations");
    assert_eq!((count(0, 0), count(-5, -1)), (Some(2), Some(0)));
    let young = json!({ "outputs": { EXTERNAL_ADDRESS: 1 }, "options": { "maxconf": 0 } });
    let made = node.wallet_call("", "send", young);
    let rendered = node.call("getrawtransaction", json!([made["txid"], 1]));
    let spent = node.call("getmempoolentry", json!([made["txid"]]));
    let inputs = rendered["vin"].as_array().map(Vec::len);
    assert_eq!((inputs, &spent["ancestorcount"]), (Some(1), &json!(2)));
    for options in
        [json!({ "minconf": -1 }), json!({ "maxconf": -1 }), json!({ "minconf": 2, "maxconf": 1 })]
    {
        let send = json!({ "outputs": { EXTERNAL_ADDRESS: 1 }, "options": options });
        assert_eq!(node.wallet_error_code("", "send", send), -8, "{options}");
        let all = json!({ "recipients": [EXTERNAL_ADDRESS], "options": options });
        assert_eq!(node.wallet_error_code("", "sendall", all), -8, "{options}");
    }
}

/// `send` must not broadcast with `add_to_wallet=false` or `psbt=true`.
#[test]
fn send_does_not_broadcast_with_psbt_or_without_add_to_wallet() {
    let node = Node::new();
    node.mine_to_wallet("", 3);
    for option in [json!({ "add_to_wallet": false }), json!({ "psbt": true })] {
        let params = json!({ "outputs": { EXTERNAL_ADDRESS: 1 }, "options": option });
        let made = node.wallet_call("", "send", params);
        assert_eq!(made["complete"], json!(true));
        assert_eq!(node.call("getrawmempool", json!([])), json!([]));
        let done = node.call("finalizepsbt", json!([made["psbt"]]));
        assert_eq!(done["hex"], made["hex"]);
        assert_eq!(node.wallet_call("", "listlockunspent", json!([])), json!([]));
    }
    let options = json!({ "add_to_wallet": false, "lock_unspents": true });
    let params = json!({ "outputs": { EXTERNAL_ADDRESS: 1 }, "options": options });
    let made = node.wallet_call("", "send", params);
    let kept = node.wallet_call("", "listlockunspent", json!([]));
    assert_eq!(kept.as_array().map(Vec::len), Some(1));
    assert_eq!(node.call("sendrawtransaction", json!([made["hex"]])), made["txid"]);
    let kept = node.wallet_call("", "listlockunspent", json!([]));
    assert_eq!(kept, json!([]), "the coin is spent");
}

/// Spending a locked coin must also remove its persistent lock.
#[test]
fn spent_coins_are_unlocked() {
    let node = Node::new();
    node.call("createwallet", json!(["shop"]));
    node.mine_to_wallet("shop", 3);
    let coins = node.wallet_call("shop", "listunspent", json!([]));
    let point = |at: usize| json!({ "txid": coins[at]["txid"], "vout": coins[at]["vout"] });
    let both = json!([false, [point(0), point(1)], true]);
    node.wallet_call("shop", "lockunspent", both);
    let options = json!({ "inputs": [point(0)] });
    let params = json!({ "outputs": { EXTERNAL_ADDRESS: 1 }, "options": options });
    node.wallet_call("shop", "send", params);
    let kept = || node.wallet_call("shop", "listlockunspent", json!([]));
    assert_eq!(kept(), json!([point(1)]));
    node.call("unloadwallet", json!(["shop"]));
    node.call("loadwallet", json!(["shop"]));
    assert_eq!(kept(), json!([point(1)]), "the change is persisted");
}

#[test]
fn persistent_coin_locks_survive_a_reload() {
    let node = Node::new();
    node.call("createwallet", json!(["shop"]));
    node.mine_to_wallet("shop", 3);
    let coins = node.wallet_call("shop", "listunspent", json!([]));
    let point = |at: usize| json!({ "txid": coins[at]["txid"], "vout": coins[at]["vout"] });
    node.wallet_call("shop", "lockunspent", json!([false, [point(0)], true]));
    node.wallet_call("shop", "lockunspent", json!([false, [point(1)]]));
    assert_eq!(
        node.wallet_error_code("shop", "lockunspent", json!([false, [point(1)]])),
        -8,
        "the coin is already locked"
    );
    let again = || {
        node.call("unloadwallet", json!(["shop"]));
        node.call("loadwallet", json!(["shop"]));
        node.wallet_call("shop", "listlockunspent", json!([]))
    };
    assert_eq!(again(), json!([point(0)]), "the other lock was not persistent");
    let left = node.wallet_call("shop", "listunspent", json!([]));
    assert_eq!(left.as_array().map(Vec::len), Some(2));
    node.wallet_call("shop", "lockunspent", json!([true, [point(0)]]));
    assert_eq!(again(), json!([]));
    node.wallet_call("shop", "lockunspent", json!([false, [point(1)], true]));
    node.wallet_call("shop", "lockunspent", json!([true]));
    assert_eq!(again(), json!([]));
}

#[test]
fn load_on_startup_controls_the_startup_list() {
    let node = Node::new();
    let made = json!({ "wallet_name": "shop", "load_on_startup": true });
    node.call("createwallet", made);
    node.call("createwallet", json!(["till"]));
    let loaded = || {
        let service = quarry_wallet::service::WalletService::new(node.dir.path());
        service.load_startup_wallets();
        service.names()
    };
    assert_eq!(loaded(), ["", "shop"]);
    node.call("unloadwallet", json!(["shop"]));
    assert_eq!(loaded(), ["", "shop"], "the startup list is unchanged");
    node.call("loadwallet", json!(["shop", false]));
    assert_eq!(loaded(), [""]);
    // A missing startup wallet is only logged.
    node.call("unloadwallet", json!(["till", true]));
    std::fs::remove_file(node.dir.path().join("wallets/till.json")).expect("file exists");
    assert_eq!(loaded(), [""]);
}

/// The call must not create the wallet and then report failure.
#[test]
fn corrupt_startup_list_fails_the_call_before_any_effect() {
    let node = Node::new();
    node.call("createwallet", json!(["shop"]));
    let list = node.dir.path().join("startup-wallets.json");
    std::fs::write(&list, "{").expect("writable directory");
    let till = json!({ "wallet_name": "till", "load_on_startup": true });
    let response = node.request("createwallet", till.clone());
    assert_eq!(response["error"]["code"], json!(-4), "{response}");
    let message = response["error"]["message"].as_str().expect("string");
    assert!(message.contains("startup-wallets.json"), "{message}");
    assert!(!node.dir.path().join("wallets/till.json").exists());
    assert_eq!(node.code("unloadwallet", json!(["shop", false])), -4);
    assert_eq!(node.call("listwallets", json!([])), json!(["", "shop"]));
    std::fs::remove_file(&list).expect("file exists");
    node.call("createwallet", till);
}

#[test]
fn scantxoutset_finds_utxos_by_descriptor() {
    let node = Node::new();
    let mine = node.mine_to_wallet("", 3);
    let listed = node.wallet_call("", "listdescriptors", json!([]));
    let mut texts = listed["descriptors"]
        .as_array()
        .expect("array")
        .iter()
        .map(|one| one["desc"].as_str().expect("string"));
    let receive = texts.find(|text| text.contains("/0/*")).expect("receive descriptor");
    let scan = |objects: Value| node.wallet_call("", "scantxoutset", json!(["start", objects]));
    let found = scan(json!([receive]));
    assert_eq!(found["unspents"].as_array().map(Vec::len), Some(3), "{found}");
    assert_eq!(found["total_amount"].to_string(), "150.00000000");
    assert_eq!(found["height"], json!(3));
    let address = mine.as_str().expect("string");
    let by_address = scan(json!([{ "desc": format!("addr({address})") }]));
    assert_eq!(by_address["unspents"][0]["txid"], found["unspents"][0]["txid"]);
    assert_eq!(scan(json!([{ "desc": receive, "range": [5, 9] }]))["unspents"], json!([]));
    assert_eq!(node.wallet_call("", "scantxoutset", json!(["status"])), Value::Null);
    assert_eq!(node.wallet_call("", "scantxoutset", json!(["abort"])), json!(false));
    for (params, code) in [
        (json!(["start"]), -1),
        (json!(["begin"]), -8),
        (json!(["start", [1]]), -8),
        (json!(["start", ["wpkh(02)"]]), -5),
    ] {
        assert_eq!(node.code("scantxoutset", params.clone()), code, "{params}");
    }
}

#[test]
fn submitheader_requires_a_known_parent() {
    let node = Node::new();
    let tip = node.chain.extend(1)[0].hash();
    let first = node.chain.block_on(tip, Vec::new(), 1);
    let hex = |header: &BlockHeader| json!(hex::encode(header.to_bytes()));
    let mut orphan = first.header;
    orphan.prev_block = BlockHash::from_bytes([9; 32]);
    let target = orphan.bits.to_target().expect("valid target");
    while !target.is_met_by(&orphan.hash()) {
        orphan.nonce += 1;
    }
    let response = node.request("submitheader", json!([hex(&orphan)]));
    let message = response["error"]["message"].as_str().expect("a message");
    assert!(message.contains("previous header"), "{message}");
    assert_eq!(node.call("submitheader", json!([hex(&first.header)])), Value::Null);
    let second = node.chain.block_on(first.hash(), Vec::new(), 2);
    for block in [&second, &first] {
        assert_eq!(node.call("submitheader", json!([hex(&block.header)])), Value::Null);
    }
    let info = node.call("getblockchaininfo", json!([]));
    assert_eq!((&info["blocks"], &info["headers"]), (&json!(1), &json!(3)));
    // Two missing blocks may just be in flight; seven count as IBD.
    assert_eq!(info["initialblockdownload"], json!(false));
    let mut last = second.hash();
    for _ in 0..5 {
        let next = node.chain.block_on(last, Vec::new(), 3);
        node.call("submitheader", json!([hex(&next.header)]));
        last = next.hash();
    }
    let info = node.call("getblockchaininfo", json!([]));
    assert_eq!(info["initialblockdownload"], json!(true));
    let mut bad = first.header;
    bad.time = 0;
    assert_eq!(node.code("submitheader", json!([hex::encode(bad.to_bytes())])), -25);
    assert_eq!(node.code("submitheader", json!(["00"])), -22);
    // `maxburnamount` is accepted, although no output on this chain is unspendable.
    let tx = pay(1, &[coinbase_coin(&node.chain.extend(2)[0])], &[(2, COIN)]);
    let sent = json!([hex::encode(tx.to_bytes()), 0, "0.5"]);
    assert_eq!(node.call("sendrawtransaction", sent), json!(tx.txid()));
}

//! Spending options: invalid ones send nothing, and valid ones are honoured.

use serde_json::{Value, json};

use super::Node;

const STRANGER: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
const OTHER: &str = "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8";

/// The wallet's coins as `{"txid", "vout"}` objects, oldest first.
fn coins(node: &Node, wallet: &str) -> Vec<Value> {
    let listed = node.ask(wallet, "listunspent", json!([]));
    let listed = listed.as_array().expect("a list");
    let point = |coin: &Value| json!({ "txid": coin["txid"], "vout": coin["vout"] });
    listed.iter().map(point).collect()
}

fn inputs(node: &Node, psbt: &Value) -> usize {
    let shown = node.call("decodepsbt", json!([psbt]));
    shown["tx"]["vin"].as_array().map_or(0, Vec::len)
}

/// If `{"inputs": {"txid": …}}` (missing its array) counted as omitted, `sendall` would sweep the
/// wallet.
#[test]
fn r04_an_option_in_the_wrong_form_sends_nothing() {
    let node = Node::new();
    node.rich("", 4);
    let coin = &coins(&node, "")[0];
    for (options, code) in [
        (json!({ "inputs": coin }), -3),
        (json!({ "inputs": "all" }), -3),
        (json!({ "inputs": null }), -6),
        (json!({ "inputs": [] }), -6),
        (json!({ "input": [coin] }), -3),
        (json!({ "psbt": "false" }), -3),
    ] {
        let params = json!({ "recipients": [STRANGER], "options": options });
        assert_eq!(node.refusal("", "sendall", params), code, "{options}");
    }
    for options in [
        json!({ "inputs": coin }),
        json!({ "change_address": [OTHER] }),
        json!({ "changeAddress": 1 }),
        json!({ "subtract_fee_from_outputs": 0 }),
        json!({ "locktime": "1" }),
        json!({ "add_to_wallet": 0 }),
    ] {
        let params = json!({ "outputs": { STRANGER: 1 }, "options": options });
        assert_eq!(node.refusal("", "send", params), -3, "{options}");
    }
    // Options may also be passed as top-level named parameters.
    let beside = json!({ "recipients": [STRANGER], "inputs": coin });
    assert_eq!(node.refusal("", "sendall", beside), -3);
    let both = json!({ "recipients": [STRANGER], "inputs": [coin], "options": {} });
    assert_eq!(node.refusal("", "sendall", both), -8);
    let twice = json!({ "outputs": { STRANGER: 1 }, "fee_rate": 1, "options": { "fee_rate": 2 } });
    assert_eq!(node.refusal("", "send", twice), -8);
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));

    let one = json!({ "recipients": [STRANGER], "inputs": [coin] });
    let sent = node.ask("", "sendall", one);
    let shown = node.call("getrawtransaction", json!([sent["txid"], 1]));
    assert_eq!(shown["vin"].as_array().map(Vec::len), Some(1));
    assert_eq!(shown["vin"][0]["txid"], coin["txid"]);
}

/// Only `fundrawtransaction` adds to preselected inputs by default.
#[test]
fn named_coins_are_used_alone() {
    let node = Node::new();
    node.rich("", 4);
    let coin = &coins(&node, "")[0];
    let fund = |options: Value| json!([[coin], { STRANGER: 60 }, 0, options]);
    assert_eq!(
        node.refusal("", "walletcreatefundedpsbt", fund(json!({}))),
        -4
    );
    let more = fund(json!({ "add_inputs": true }));
    let made = node.ask("", "walletcreatefundedpsbt", more);
    assert_eq!(inputs(&node, &made["psbt"]), 2);
    let none = json!([[], { STRANGER: 60 }]);
    let made = node.ask("", "walletcreatefundedpsbt", none);
    assert_eq!(inputs(&node, &made["psbt"]), 2);

    let raw = node.call("createrawtransaction", json!([[coin], { STRANGER: 60 }]));
    let made = node.ask("", "fundrawtransaction", json!([raw]));
    let shown = node.call("decoderawtransaction", json!([made["hex"]]));
    assert_eq!(shown["vin"].as_array().map(Vec::len), Some(2));
    let alone = json!([raw, { "add_inputs": false }]);
    assert_eq!(node.refusal("", "fundrawtransaction", alone), -4);
}

/// Without a cap, the change addresses of about 400,000 transactions would fill the wallet file and
/// block further spending.
#[test]
fn payments_go_on_where_change_has_all_addresses_that_it_may_take() {
    let node = Node::new();
    node.rich("", 1);
    let most = crate::rpc::payments::MOST_CHANGE_ADDRESSES;
    for number in 0..most + 5 {
        node.ask("", "sendtoaddress", json!([STRANGER, 0.01]));
        if number % 20 == 0 {
            node.call("generatetoaddress", json!([1, STRANGER]));
        }
    }
    let listed = node.ask("", "listdescriptors", json!([]));
    assert_eq!(listed["descriptors"][1]["next"], most);
}

#[test]
fn a_wallet_that_watches_prepares_what_another_signs() {
    let node = Node::new();
    node.call("createwallet", json!(["cold"]));
    node.call("createwallet", json!(["watch", true]));
    node.ask("cold", "getnewaddress", json!([]));
    node.ask("cold", "getrawchangeaddress", json!([]));
    let listed = node.ask("cold", "listdescriptors", json!([]))["descriptors"].clone();
    let request = |one: &Value| {
        json!({
            "desc": one["desc"], "timestamp": "now", "active": true, "internal": one["internal"],
            "range": [0, 50],
        })
    };
    let requests = listed.as_array().expect("a list").iter().map(request);
    let requests: Vec<Value> = requests.collect();
    node.ask("watch", "importdescriptors", json!([requests]));
    node.rich("watch", 3);
    let options = json!({ "lock_unspents": true });
    for (method, params) in [
        (
            "send",
            json!({ "outputs": { STRANGER: 1 }, "options": options }),
        ),
        ("sendall", json!({ "recipients": [STRANGER] })),
    ] {
        let made = node.ask("watch", method, params);
        assert_eq!((&made["complete"], made.get("txid")), (&json!(false), None));
        assert_eq!(node.call("getrawmempool", json!([])), json!([]));
        let signed = node.ask("cold", "walletprocesspsbt", json!([made["psbt"]]));
        assert_eq!(signed["complete"], json!(true), "{method}");
        node.call("sendrawtransaction", json!([signed["hex"]]));
        node.call("generatetoaddress", json!([1, STRANGER]));
    }
    let left = node.ask("watch", "getbalance", json!([]));
    assert_eq!(left.to_string(), "0.00000000");
}

/// Ignoring the sequence numbers of preselected inputs would drop relative lock times.
#[test]
fn named_coins_have_the_sequence_numbers_that_are_asked_for() {
    let node = Node::new();
    node.rich("", 1);
    let coin = node.ask("", "listunspent", json!([]))[0].clone();
    let named = json!([{ "txid": coin["txid"], "vout": coin["vout"], "sequence": 7 }]);
    let options = json!({ "add_to_wallet": false, "inputs": named });
    for (method, to) in [
        ("send", json!([{ STRANGER: 1 }])),
        ("sendall", json!([STRANGER])),
    ] {
        let made = node.ask("", method, json!([to, null, null, null, options]));
        let shown = node.call("decoderawtransaction", json!([made["hex"]]));
        assert_eq!(shown["vin"][0]["sequence"], json!(7), "{method}");
    }
    let twice = json!([[STRANGER, STRANGER]]);
    assert_eq!(node.refusal("", "sendall", twice), -8);
    let nobody_gets_the_rest = json!([[{ STRANGER: 1 }]]);
    assert_eq!(node.refusal("", "sendall", nobody_gets_the_rest), -8);
}

/// An offline signer does not know which addresses its watch-only copy has revealed, so it must
/// derive keys from the origins in the PSBT.
#[test]
fn a_wallet_signs_for_addresses_that_the_psbt_alone_names() {
    let node = Node::new();
    node.call("createwallet", json!(["cold"]));
    node.call("createwallet", json!(["watch", true]));
    node.ask("cold", "getnewaddress", json!([]));
    let listed = node.ask("cold", "listdescriptors", json!([]))["descriptors"].clone();
    let request = |one: &Value| {
        json!({
            "desc": one["desc"], "timestamp": "now", "active": true, "internal": one["internal"],
            "range": [30, 50],
        })
    };
    let requests = listed.as_array().expect("a list").iter().map(request);
    let requests: Vec<Value> = requests.collect();
    node.ask("watch", "importdescriptors", json!([requests]));
    node.rich("watch", 1);
    for _ in 0..2 {
        let wish = json!([[], { STRANGER: 1 }]);
        let made = node.ask("watch", "walletcreatefundedpsbt", wish);
        let signed = node.ask("cold", "walletprocesspsbt", json!([made["psbt"]]));
        assert_eq!(signed["complete"], json!(true));
        node.call("sendrawtransaction", json!([signed["hex"]]));
    }
}

#[test]
fn everything_is_sent_or_handed_back_with_or_without_what_costs_more_than_it_brings() {
    let node = Node::new();
    let mine = node.rich("", 3);
    node.ask("", "sendtoaddress", json!([mine, "0.00001"]));
    node.call("generatetoaddress", json!([1, STRANGER]));
    let all = coins(&node, "").len();
    let sendall = |options: Value| {
        let params = json!({ "recipients": [STRANGER], "fee_rate": 20, "options": options });
        node.ask("", "sendall", params)
    };
    let kept = || node.ask("", "listlockunspent", json!([]));
    let made = sendall(json!({ "psbt": true }));
    assert_eq!(made["complete"], json!(true));
    assert_eq!(inputs(&node, &made["psbt"]), all);
    let worth = sendall(json!({ "add_to_wallet": false, "send_max": true }));
    assert_eq!(
        inputs(&node, &worth["psbt"]),
        all - 1,
        "the uneconomical coin is skipped"
    );
    assert_eq!(kept(), json!([]));
    sendall(json!({ "psbt": true, "lock_unspents": true }));
    assert_eq!(kept().as_array().map(Vec::len), Some(all));
    node.ask("", "lockunspent", json!([true]));
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
    let chosen = json!({ "inputs": [coins(&node, "")[0]], "send_max": true });
    let params = json!({ "recipients": [STRANGER], "options": chosen });
    assert_eq!(node.refusal("", "sendall", params), -8);
    let sent = sendall(json!({}));
    assert_eq!(node.call("getrawmempool", json!([])), json!([sent["txid"]]));
}

#[test]
fn whoever_pays_the_fee_is_named_by_address_or_position() {
    let node = Node::new();
    node.rich("", 3);
    for (payers, code) in [
        (json!([OTHER]), None),
        (json!([1]), None),
        (json!([2]), Some(-8)),
        (json!([-1]), Some(-8)),
        (json!([1, OTHER]), Some(-8)),
        (json!([true]), Some(-8)),
        (json!(["x"]), Some(-8)),
    ] {
        let options = json!({
            "psbt": true, "fee_rate": 10, "subtract_fee_from_outputs": payers,
        });
        let params = json!({ "outputs": [{ STRANGER: 1 }, { OTHER: 2 }], "options": options });
        if let Some(code) = code {
            assert_eq!(node.refusal("", "send", params), code, "{payers}");
            continue;
        }
        let made = node.ask("", "send", params);
        let shown = node.call("decoderawtransaction", json!([made["hex"]]));
        let paid = |at: usize| shown["vout"][at]["value"].as_f64().expect("n");
        let fee = made["fee"].as_f64().expect("n");
        assert!((paid(0) - 1.0).abs() < 1e-9 && (paid(1) + fee - 2.0).abs() < 1e-9);
    }
}

#[test]
fn options_of_bitcoin_core_are_taken_and_kept_to() {
    let node = Node::new();
    node.rich("", 3);
    let version = |made: &Value| {
        let shown = node.call("decoderawtransaction", json!([made["hex"]]));
        shown["version"].clone()
    };
    let send = |coins: u8, version: u8, most: i64| {
        let options = json!({ "add_to_wallet": false, "solving_data": {}, "max_tx_weight": most });
        json!({ "outputs": { STRANGER: coins }, "version": version, "options": options })
    };
    // One input and two outputs have a weight of 904.
    assert_eq!(version(&node.ask("", "send", send(1, 1, 904))), json!(1));
    assert_eq!(version(&node.ask("", "send", send(60, 2, 2_000))), json!(2));
    for (params, code) in [
        (send(1, 3, 904), -8),
        (send(60, 2, 904), -4),
        (send(1, 2, 259), -4),
        (send(1, 2, -1), -4),
        (send(1, 2, 400_001), -4),
    ] {
        assert_eq!(node.refusal("", "send", params.clone()), code, "{params}");
    }
    let options = json!({ "add_to_wallet": false, "solving_data": {}, "version": 1 });
    let params = json!({ "recipients": [STRANGER], "options": options });
    assert_eq!(version(&node.ask("", "sendall", params)), json!(1));
    let raw = node.call("createrawtransaction", json!([[], { STRANGER: 1 }]));
    let options = json!({ "input_weights": [], "max_tx_weight": 904 });
    assert!(node.ask("", "fundrawtransaction", json!([raw, options]))["hex"].is_string());
}

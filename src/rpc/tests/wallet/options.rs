//! Spending options: invalid ones send nothing, and valid ones are honoured.

use serde_json::{Value, json};

use crate::tests::Node;

const EXTERNAL_ADDRESS: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
const OTHER: &str = "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8";

/// The wallet's coins as `{"txid", "vout"}` objects, oldest first.
fn coins(node: &Node, wallet: &str) -> Vec<Value> {
    let listed = node.wallet_call(wallet, "listunspent", json!([]));
    let listed = listed.as_array().expect("array");
    let point = |coin: &Value| json!({ "txid": coin["txid"], "vout": coin["vout"] });
    listed.iter().map(point).collect()
}

fn inputs(node: &Node, psbt: &Value) -> usize {
    let rendered = node.call("decodepsbt", json!([psbt]));
    rendered["tx"]["vin"].as_array().map_or(0, Vec::len)
}

/// If `{"inputs": {"txid": …}}` (missing its array) counted as omitted, `sendall` would sweep the
/// wallet.
///
/// Covers scenario R4.
#[test]
fn malformed_option_sends_nothing() {
    let node = Node::new();
    node.mine_to_wallet("", 4);
    let coin = &coins(&node, "")[0];
    for (options, code) in [
        (json!({ "inputs": coin }), -3),
        (json!({ "inputs": "all" }), -3),
        (json!({ "inputs": null }), -6),
        (json!({ "inputs": [] }), -6),
        (json!({ "input": [coin] }), -3),
        (json!({ "psbt": "false" }), -3),
    ] {
        let params = json!({ "recipients": [EXTERNAL_ADDRESS], "options": options });
        assert_eq!(node.wallet_error_code("", "sendall", params), code, "{options}");
    }
    for options in [
        json!({ "inputs": coin }),
        json!({ "change_address": [OTHER] }),
        json!({ "changeAddress": 1 }),
        json!({ "subtract_fee_from_outputs": 0 }),
        json!({ "locktime": "1" }),
        json!({ "add_to_wallet": 0 }),
    ] {
        let params = json!({ "outputs": { EXTERNAL_ADDRESS: 1 }, "options": options });
        assert_eq!(node.wallet_error_code("", "send", params), -3, "{options}");
    }
    // Options may also be passed as top-level named parameters.
    let beside = json!({ "recipients": [EXTERNAL_ADDRESS], "inputs": coin });
    assert_eq!(node.wallet_error_code("", "sendall", beside), -3);
    let both = json!({ "recipients": [EXTERNAL_ADDRESS], "inputs": [coin], "options": {} });
    assert_eq!(node.wallet_error_code("", "sendall", both), -8);
    let twice =
        json!({ "outputs": { EXTERNAL_ADDRESS: 1 }, "fee_rate": 1, "options": { "fee_rate": 2 } });
    assert_eq!(node.wallet_error_code("", "send", twice), -8);
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));

    let one = json!({ "recipients": [EXTERNAL_ADDRESS], "inputs": [coin] });
    let sent = node.wallet_call("", "sendall", one);
    let rendered = node.call("getrawtransaction", json!([sent["txid"], 1]));
    assert_eq!(rendered["vin"].as_array().map(Vec::len), Some(1));
    assert_eq!(rendered["vin"][0]["txid"], coin["txid"]);
}

/// Only `fundrawtransaction` adds to preselected inputs by default.
#[test]
fn only_fundrawtransaction_adds_to_preselected_inputs_by_default() {
    let node = Node::new();
    node.mine_to_wallet("", 4);
    let coin = &coins(&node, "")[0];
    let fund = |options: Value| json!([[coin], { EXTERNAL_ADDRESS: 60 }, 0, options]);
    assert_eq!(node.wallet_error_code("", "walletcreatefundedpsbt", fund(json!({}))), -4);
    let more = fund(json!({ "add_inputs": true }));
    let made = node.wallet_call("", "walletcreatefundedpsbt", more);
    assert_eq!(inputs(&node, &made["psbt"]), 2);
    let none = json!([[], { EXTERNAL_ADDRESS: 60 }]);
    let made = node.wallet_call("", "walletcreatefundedpsbt", none);
    assert_eq!(inputs(&node, &made["psbt"]), 2);

    let raw = node.call("createrawtransaction", json!([[coin], { EXTERNAL_ADDRESS: 60 }]));
    let made = node.wallet_call("", "fundrawtransaction", json!([raw]));
    let rendered = node.call("decoderawtransaction", json!([made["hex"]]));
    assert_eq!(rendered["vin"].as_array().map(Vec::len), Some(2));
    let alone = json!([raw, { "add_inputs": false }]);
    assert_eq!(node.wallet_error_code("", "fundrawtransaction", alone), -4);
}

/// Without a cap, the change addresses of about 400,000 transactions would fill the wallet file and
/// block further spending.
#[test]
fn spending_continues_at_the_change_address_cap() {
    let node = Node::new();
    node.mine_to_wallet("", 1);
    let most = quarry_wallet::service::spend::max_change_addresses();
    for number in 0..most + 5 {
        node.wallet_call("", "sendtoaddress", json!([EXTERNAL_ADDRESS, 0.01]));
        if number % 20 == 0 {
            node.call("generatetoaddress", json!([1, EXTERNAL_ADDRESS]));
        }
    }
    let listed = node.wallet_call("", "listdescriptors", json!([]));
    assert_eq!(listed["descriptors"][1]["next"], most);
}

#[test]
fn watch_only_send_returns_a_psbt_for_another_wallet() {
    let node = Node::new();
    node.call("createwallet", json!(["cold"]));
    node.call("createwallet", json!(["watch", true]));
    node.wallet_call("cold", "getnewaddress", json!([]));
    node.wallet_call("cold", "getrawchangeaddress", json!([]));
    let listed = node.wallet_call("cold", "listdescriptors", json!([]))["descriptors"].clone();
    let request = |one: &Value| {
        json!({
            "desc": one["desc"], "timestamp": "now", "active": true, "internal": one["internal"],
            "range": [0, 50],
        })
    };
    let requests = listed.as_array().expect("array").iter().map(request);
    let requests: Vec<Value> = requests.collect();
    node.wallet_call("watch", "importdescriptors", json!([requests]));
    node.mine_to_wallet("watch", 3);
    let options = json!({ "lock_unspents": true });
    for (method, params) in [
        ("send", json!({ "outputs": { EXTERNAL_ADDRESS: 1 }, "options": options })),
        ("sendall", json!({ "recipients": [EXTERNAL_ADDRESS] })),
    ] {
        let made = node.wallet_call("watch", method, params);
        assert_eq!((&made["complete"], made.get("txid")), (&json!(false), None));
        assert_eq!(node.call("getrawmempool", json!([])), json!([]));
        let signed = node.wallet_call("cold", "walletprocesspsbt", json!([made["psbt"]]));
        assert_eq!(signed["complete"], json!(true), "{method}");
        node.call("sendrawtransaction", json!([signed["hex"]]));
        node.call("generatetoaddress", json!([1, EXTERNAL_ADDRESS]));
    }
    let left = node.wallet_call("watch", "getbalance", json!([]));
    assert_eq!(left.to_string(), "0.00000000");
}

/// Ignoring the sequence numbers of preselected inputs would drop relative lock times.
#[test]
fn preselected_inputs_keep_their_sequence_numbers() {
    let node = Node::new();
    node.mine_to_wallet("", 1);
    let coin = node.wallet_call("", "listunspent", json!([]))[0].clone();
    let named = json!([{ "txid": coin["txid"], "vout": coin["vout"], "sequence": 7 }]);
    let options = json!({ "add_to_wallet": false, "inputs": named });
    for (method, to) in
        [("send", json!([{ EXTERNAL_ADDRESS: 1 }])), ("sendall", json!([EXTERNAL_ADDRESS]))]
    {
        let made = node.wallet_call("", method, json!([to, null, null, null, options]));
        let rendered = node.call("decoderawtransaction", json!([made["hex"]]));
        assert_eq!(rendered["vin"][0]["sequence"], json!(7), "{method}");
    }
    let twice = json!([[EXTERNAL_ADDRESS, EXTERNAL_ADDRESS]]);
    assert_eq!(node.wallet_error_code("", "sendall", twice), -8);
    let nobody_gets_the_rest = json!([[{ EXTERNAL_ADDRESS: 1 }]]);
    assert_eq!(node.wallet_error_code("", "sendall", nobody_gets_the_rest), -8);
}

/// An offline signer does not know which addresses its watch-only copy has revealed, so it must
/// derive keys from the origins in the PSBT.
#[test]
fn wallet_signs_for_unrevealed_addresses_from_psbt_origins() {
    let node = Node::new();
    node.call("createwallet", json!(["cold"]));
    node.call("createwallet", json!(["watch", true]));
    node.wallet_call("cold", "getnewaddress", json!([]));
    let listed = node.wallet_call("cold", "listdescriptors", json!([]))["descriptors"].clone();
    let request = |one: &Value| {
        json!({
            "desc": one["desc"], "timestamp": "now", "active": true, "internal": one["internal"],
            "range": [30, 50],
        })
    };
    let requests = listed.as_array().expect("array").iter().map(request);
    let requests: Vec<Value> = requests.collect();
    node.wallet_call("watch", "importdescriptors", json!([requests]));
    node.mine_to_wallet("watch", 1);
    for _ in 0..2 {
        let wish = json!([[], { EXTERNAL_ADDRESS: 1 }]);
        let made = node.wallet_call("watch", "walletcreatefundedpsbt", wish);
        let signed = node.wallet_call("cold", "walletprocesspsbt", json!([made["psbt"]]));
        assert_eq!(signed["complete"], json!(true));
        node.call("sendrawtransaction", json!([signed["hex"]]));
    }
}

#[test]
fn sendall_honours_psbt_send_max_and_lock_unspents() {
    let node = Node::new();
    let mine = node.mine_to_wallet("", 3);
    node.wallet_call("", "sendtoaddress", json!([mine, "0.00001"]));
    node.call("generatetoaddress", json!([1, EXTERNAL_ADDRESS]));
    let all = coins(&node, "").len();
    let sendall = |options: Value| {
        let params =
            json!({ "recipients": [EXTERNAL_ADDRESS], "fee_rate": 20, "options": options });
        node.wallet_call("", "sendall", params)
    };
    let kept = || node.wallet_call("", "listlockunspent", json!([]));
    let made = sendall(json!({ "psbt": true }));
    assert_eq!(made["complete"], json!(true));
    assert_eq!(inputs(&node, &made["psbt"]), all);
    let worth = sendall(json!({ "add_to_wallet": false, "send_max": true }));
    assert_eq!(inputs(&node, &worth["psbt"]), all - 1, "the uneconomical coin is skipped");
    assert_eq!(kept(), json!([]));
    sendall(json!({ "psbt": true, "lock_unspents": true }));
    assert_eq!(kept().as_array().map(Vec::len), Some(all));
    node.wallet_call("", "lockunspent", json!([true]));
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
    let sent = sendall(json!({}));
    assert_eq!(node.call("getrawmempool", json!([])), json!([sent["txid"]]));
}

#[test]
fn sendall_with_inputs_rejects_only_filters_that_can_exclude_a_coin() {
    let node = Node::new();
    node.mine_to_wallet("", 3);
    let coin = coins(&node, "")[0].clone();
    let with = |name: &str, value: Value| {
        let options = json!({ "inputs": [coin], "psbt": true, name: value });
        json!({ "recipients": [EXTERNAL_ADDRESS], "options": options })
    };
    for params in [with("send_max", json!(false)), with("minconf", json!(0))] {
        assert_eq!(inputs(&node, &node.wallet_call("", "sendall", params)["psbt"]), 1);
    }
    for (name, value) in [("send_max", json!(true)), ("minconf", json!(1)), ("maxconf", json!(9))] {
        assert_eq!(node.wallet_error_code("", "sendall", with(name, value)), -8, "{name}");
    }
}

#[test]
fn fee_is_subtracted_from_outputs_by_address_or_index() {
    let node = Node::new();
    node.mine_to_wallet("", 3);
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
        let params =
            json!({ "outputs": [{ EXTERNAL_ADDRESS: 1 }, { OTHER: 2 }], "options": options });
        if let Some(code) = code {
            assert_eq!(node.wallet_error_code("", "send", params), code, "{payers}");
            continue;
        }
        let made = node.wallet_call("", "send", params);
        let rendered = node.call("decoderawtransaction", json!([made["hex"]]));
        let paid = |at: usize| rendered["vout"][at]["value"].as_f64().expect("number");
        let fee = made["fee"].as_f64().expect("number");
        assert!((paid(0) - 1.0).abs() < 1e-9 && (paid(1) + fee - 2.0).abs() < 1e-9);
    }
}

#[test]
fn version_and_max_tx_weight_options_are_honoured() {
    let node = Node::new();
    node.mine_to_wallet("", 3);
    let version = |made: &Value| {
        let rendered = node.call("decoderawtransaction", json!([made["hex"]]));
        rendered["version"].clone()
    };
    let send = |coins: u8, version: u8, most: i64| {
        let options = json!({ "add_to_wallet": false, "solving_data": {}, "max_tx_weight": most });
        json!({ "outputs": { EXTERNAL_ADDRESS: coins }, "version": version, "options": options })
    };
    // One input and two outputs have a weight of 904.
    assert_eq!(version(&node.wallet_call("", "send", send(1, 1, 904))), json!(1));
    assert_eq!(version(&node.wallet_call("", "send", send(60, 2, 2_000))), json!(2));
    for (params, code) in [
        (send(1, 3, 904), -8),
        (send(60, 2, 904), -4),
        (send(1, 2, 259), -4),
        (send(1, 2, -1), -4),
        (send(1, 2, 400_001), -4),
    ] {
        assert_eq!(node.wallet_error_code("", "send", params.clone()), code, "{params}");
    }
    let options = json!({ "add_to_wallet": false, "solving_data": {}, "version": 1 });
    let params = json!({ "recipients": [EXTERNAL_ADDRESS], "options": options });
    assert_eq!(version(&node.wallet_call("", "sendall", params)), json!(1));
    let raw = node.call("createrawtransaction", json!([[], { EXTERNAL_ADDRESS: 1 }]));
    let options = json!({ "input_weights": [], "max_tx_weight": 904 });
    assert!(node.wallet_call("", "fundrawtransaction", json!([raw, options]))["hex"].is_string());
}

//! `simulaterawtransaction` on funded and unfunded transactions, after Bitcoin Core's
//! `wallet_simulaterawtx.py`.

use serde_json::{Value, json};

use crate::tests::Node;

/// The simulated change in a wallet's balance.
fn change(node: &Node, wallet: &str, transactions: &[&Value]) -> f64 {
    let response = node.wallet_call(wallet, "simulaterawtransaction", json!([transactions]));
    response["balance_change"].as_f64().expect("a number")
}

fn assert_near(found: f64, expected: f64) {
    assert!((found - expected).abs() < 1e-9, "{found} instead of {expected}");
}

#[test]
fn simulaterawtransaction_reports_the_balance_change() {
    let node = Node::new();
    node.call("createwallet", json!(["shop"]));
    node.call("createwallet", json!(["watch", true]));
    let mine = node.mine_to_wallet("", 3);
    let (one, two) = (
        node.wallet_call("shop", "getnewaddress", json!([])),
        node.wallet_call("shop", "getnewaddress", json!([])),
    );
    node.wallet_call("watch", "importaddress", json!([one]));
    let make = |inputs: Value, to: &Value, amount: &str| {
        let to = to.as_str().expect("string");
        node.call("createrawtransaction", json!([inputs, { to: amount }]))
    };
    let (first, second) = (make(json!([]), &one, "5"), make(json!([]), &two, "10"));
    assert_near(change(&node, "", &[&first]), 0.0);
    assert_near(change(&node, "shop", &[&first, &second]), 15.0);
    assert_near(change(&node, "watch", &[&first, &second]), 5.0);
    assert_near(change(&node, "shop", &[]), 0.0);

    let options = json!({ "fee_rate": 2 });
    let funded = node.wallet_call("", "fundrawtransaction", json!([first, options]));
    let (first, fee) = (funded["hex"].clone(), &funded["fee"]);
    let fee = fee.as_f64().expect("a number");
    assert!(fee > 0.0);
    assert_near(change(&node, "", &[&first]), -5.0 - fee);
    assert_near(change(&node, "shop", &[&first]), 5.0);
    assert_near(change(&node, "watch", &[&first]), 5.0);

    // Spend the unsigned transaction's output back to the sender.
    let txid = node.call("decoderawtransaction", json!([first]))["txid"].clone();
    let at = 1 - funded["changepos"].as_i64().expect("there is change");
    let coin = json!([{ "txid": txid, "vout": at }]);
    let back = make(coin.clone(), &mine, "4.9999");
    let away = make(coin, &two, "4.9999");
    assert_near(change(&node, "", &[&first, &back]), -5.0 - fee + 4.9999);
    assert_near(change(&node, "shop", &[&first, &back]), 0.0);
    assert_near(change(&node, "", &[&first, &away]), -5.0 - fee);
    assert_near(change(&node, "shop", &[&first, &away]), 4.9999);
    let rejected = |params: Value| node.wallet_error_code("", "simulaterawtransaction", params);
    for (params, code) in [
        (json!([[back]]), -8),
        (json!([[first, first]]), -8),
        (json!([[first, back, away]]), -8),
        (json!([["zz"]]), -22),
        (json!([[1]]), -3),
        (json!([[first], { "include_watchonly": 1 }]), -3),
        (json!([[first], { "watchonly": true }]), -3),
        (json!([]), -1),
    ] {
        assert_eq!(rejected(params.clone()), code, "{params}");
    }
    let options = json!({ "rawtxs": [first], "options": { "include_watchonly": true } });
    node.wallet_call("watch", "simulaterawtransaction", options);

    let signed = node.wallet_call("", "signrawtransactionwithwallet", json!([first]));
    assert_eq!(signed["complete"], json!(true));
    node.call("sendrawtransaction", json!([signed["hex"]]));
    assert_near(change(&node, "", &[&first]), -5.0 - fee);
    node.call("generatetoaddress", json!([1, mine]));
    assert_eq!(rejected(json!([[first]])), -8, "the transaction is confirmed");
}

/// Before `fundrawtransaction` a transaction has no inputs, which looks like the segwit marker.
#[test]
fn a_transaction_without_inputs_is_read_and_funded() {
    let node = Node::new();
    let mine = node.mine_to_wallet("", 2);
    let to = mine.as_str().expect("string");
    let made = node.call("createrawtransaction", json!([[], { to: 1 }]));
    let rendered = node.wallet_call("", "decoderawtransaction", json!([made]));
    assert_eq!(
        (&rendered["vin"], rendered["vout"].as_array().map(Vec::len)),
        (&json!([]), Some(1))
    );
    let funded = node.wallet_call("", "fundrawtransaction", json!([made]));
    let signed = node.wallet_call("", "signrawtransactionwithwallet", json!([funded["hex"]]));
    node.call("sendrawtransaction", json!([signed["hex"]]));
    for (method, params) in [
        ("sendrawtransaction", json!([made])),
        ("decoderawtransaction", json!([format!("{}00", made.as_str().expect("string"))])),
    ] {
        assert_eq!(node.code(method, params), -22, "{method}");
    }
}

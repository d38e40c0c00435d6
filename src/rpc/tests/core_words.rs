//! Compatibility with Bitcoin Core clients: required result fields and error wording. The cases
//! come from Core's functional tests that apply to P2PKH.

use serde_json::{Value, json};

use super::Node;
use crate::wallet::{KdfParams, Wallet};

const STRANGER: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

/// Asserts that a call fails with `code` and a message containing `expected`.
fn assert_refused(node: &Node, method: &str, params: Value, code: i32, says: &str) {
    let answer = node.request(method, params);
    let (found, message) = (&answer["error"]["code"], &answer["error"]["message"]);
    let Some(message) = message.as_str() else {
        panic!("{method} succeeded: {answer}");
    };
    assert_eq!(*found, json!(code), "{method}: {message}");
    assert!(message.contains(says), "{method}: {message}");
}

#[test]
fn errors_have_the_sentences_that_clients_look_for() {
    let node = Node::new();
    let mine = node.rich("", 1);
    let coin = node.ask("", "listunspent", json!([]))[0].clone();
    let coin = json!({ "txid": coin["txid"], "vout": coin["vout"] });
    let unknown = "00".repeat(32);
    let raw = node.call("createrawtransaction", json!([[coin], { STRANGER: 60 }]));
    let orphan = json!([[{ "txid": "11".repeat(32), "vout": 1 }], { STRANGER: 1 }]);
    let orphan = node.call("createrawtransaction", orphan);
    let contradiction = json!({ "txid": unknown, "vout": 0, "sequence": u32::MAX - 1 });
    for (method, params, code, says) in [
        (
            "sendtoaddress",
            json!([STRANGER, 60]),
            -6,
            "Insufficient funds",
        ),
        (
            "sendtoaddress",
            json!(["foo", 1]),
            -5,
            "Invalid Bitcoin address: foo",
        ),
        (
            "sendmany",
            json!(["", { "foo": 1 }]),
            -5,
            "Invalid Bitcoin address",
        ),
        (
            "sendmany",
            json!(["", { STRANGER: 1 }, 1, "", [mine]]),
            -8,
            "not found in tx outputs",
        ),
        (
            "sendmany",
            json!(["", { STRANGER: 1 }, 1, "", [false]]),
            -8,
            "invalid value type: bool",
        ),
        ("send", json!([{ STRANGER: 60 }]), -4, "Insufficient funds"),
        (
            "fundrawtransaction",
            json!([raw, { "add_inputs": false }]),
            -4,
            "The preselected coins total amount does not cover the transaction target.",
        ),
        (
            "fundrawtransaction",
            json!([raw, { "changeAddress": "foo" }]),
            -5,
            "Change address must be a valid bitcoin address",
        ),
        (
            "createrawtransaction",
            json!([[], { "foo": 1 }]),
            -5,
            "Invalid Bitcoin address",
        ),
        (
            "createrawtransaction",
            json!([[{ "txid": unknown, "vout": -1 }], {}]),
            -8,
            "vout cannot be negative",
        ),
        (
            "createrawtransaction",
            json!([[{ "txid": unknown, "vout": 0, "sequence": -1 }], {}]),
            -8,
            "sequence number is out of range",
        ),
        (
            "createrawtransaction",
            json!([[contradiction], {}, 0, true]),
            -8,
            "Sequence number(s) contradict replaceable option",
        ),
        (
            "createrawtransaction",
            json!([[], [["a"]]]),
            -8,
            "key-value pair not an object as expected",
        ),
        (
            "signrawtransactionwithwallet",
            json!([raw, [{ "txid": unknown, "scriptPubKey": "00" }]]),
            -3,
            "Missing vout",
        ),
        (
            "sendrawtransaction",
            json!([orphan]),
            -25,
            "bad-txns-inputs-missingorspent",
        ),
        (
            "sendrawtransaction",
            json!([orphan, 1]),
            -8,
            "Fee rates larger than or equal to 1BTC/kvB are not accepted",
        ),
        (
            "getrawtransaction",
            json!([unknown]),
            -5,
            "No such mempool or blockchain transaction. Use gettransaction for wallet transactions.",
        ),
        ("loadwallet", json!(["none"]), -18, "Path does not exist"),
        (
            "walletpassphrase",
            json!(["a", 1]),
            -15,
            "running with an unencrypted wallet, but walletpassphrase was called",
        ),
        (
            "listreceivedbyaddress",
            json!([0, true, true, "foo"]),
            -4,
            "address_filter parameter was invalid",
        ),
        (
            "rescanblockchain",
            json!([1, 0]),
            -8,
            "stop_height must be greater than start_height",
        ),
        (
            "sendtoaddress",
            json!({ "address": STRANGER, "amount": 0.001, "fee_rate": 100_000 }),
            -4,
            "Fee exceeds maximum configured by user",
        ),
        (
            "setlabel",
            json!(["foo", "label"]),
            -5,
            "Invalid Bitcoin address",
        ),
        (
            "generateblock",
            json!(["1234", []]),
            -5,
            "Invalid address or descriptor",
        ),
    ] {
        assert_refused(&node, method, params, code, says);
    }
}

#[test]
fn a_locked_wallet_says_what_to_call() {
    let node = Node::without_wallet();
    let path = node.folder.path().join("wallet.json");
    let cheap = KdfParams::new(8, 1, 1).expect("allowed");
    let mut made = Wallet::create_with(&path, Some("open sesame"), cheap).expect("no file");
    made.new_address(1).expect("it is unlocked");
    drop(made);
    let pay = json!([STRANGER, 1]);
    let locked = "Please enter the wallet passphrase with walletpassphrase first";
    assert_refused(&node, "sendtoaddress", pay, -13, locked);
    let wrong = "wallet passphrase entered was incorrect";
    assert_refused(&node, "walletpassphrase", json!(["x", 1]), -14, wrong);
}

/// Harnesses and clients pass parameters that have no effect in Quarry.
#[test]
fn parameters_without_effect_are_taken() {
    let node = Node::new();
    let raw = node.call("createrawtransaction", json!([[], { STRANGER: 1 }]));
    node.call("decoderawtransaction", json!([raw, true]));
    let dial = json!({ "node": "10.0.0.7:7667", "command": "onetry", "v2transport": true });
    assert_eq!(node.code("addnode", dial), -31, "networking is disabled");
    node.call("stop", json!({ "wait": 0 }));
}

#[test]
fn a_wallet_without_keys_says_so() {
    let node = Node::without_wallet();
    node.call("createwallet", json!(["watch", true]));
    let none = "This wallet has no available keys";
    assert_refused(&node, "getnewaddress", json!([]), -4, none);
}

/// Sparrow sets `avoid_reuse` on its watch-only wallet and gives up if that is rejected.
#[test]
fn a_wallet_that_watches_is_made_as_sparrow_does_it() {
    let node = Node::new();
    let asked = json!({
        "wallet_name": "cormorant", "disable_private_keys": true, "blank": true, "passphrase": "",
        "avoid_reuse": true, "descriptors": true, "load_on_startup": false, "external_signer": false,
    });
    let made = node.call("createwallet", asked);
    assert_eq!(made["name"], json!("cormorant"));
    assert_eq!(made["warnings"].as_array().map(Vec::len), Some(2));
    let params = json!({ "wallet_name": "keys", "avoid_reuse": true });
    assert_eq!(node.code("createwallet", params), -4);
}

#[test]
fn answers_have_the_fields_that_clients_insist_on() {
    let node = Node::new();
    let mine = node.rich("", 3);
    let txid = node.ask("", "sendtoaddress", json!([STRANGER, 1]));
    let info = node.ask("", "getwalletinfo", json!([]));
    assert_eq!(info["balance"], node.ask("", "getbalance", json!([])));
    assert_eq!(info["immature_balance"].to_string(), "0.00000000");
    assert_eq!(info["unconfirmed_balance"].to_string(), "0.00000000");

    let listed = node.ask("", "listtransactions", json!(["*", 100]));
    for entry in listed.as_array().expect("a list") {
        assert_eq!(entry["abandoned"], json!(false), "{entry}");
    }
    let output = node.call("gettxout", json!([txid, 0]))["scriptPubKey"].clone();
    let decoded = node.call("decodescript", json!([output["hex"]]));
    let descriptor = format!("addr({})", output["address"].as_str().expect("a text"));
    let told = node.call("getdescriptorinfo", json!([descriptor]));
    assert_eq!(
        (&output["desc"], &decoded["desc"]),
        (&told["descriptor"], &told["descriptor"])
    );

    // Labelling a change address makes it a receiving address.
    let change = node.ask("", "getrawchangeaddress", json!([]));
    for (label, is_change) in [(None, true), (Some("told"), false)] {
        if let Some(label) = label {
            node.ask("", "setlabel", json!([change, label]));
        }
        let info = node.ask("", "getaddressinfo", json!([change]));
        assert_eq!(info["ischange"], json!(is_change));
    }

    let descriptor = format!("addr({})", mine.as_str().expect("a text"));
    let made = node.call("generateblock", json!([descriptor, []]));
    let block = node.call("getblock", json!([made["hash"], 2]));
    assert_eq!(block["tx"][0]["vout"][0]["scriptPubKey"]["address"], mine);
}

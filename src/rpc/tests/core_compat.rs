//! Compatibility with Bitcoin Core clients: required result fields and error wording. The cases
//! come from Core's functional tests that apply to P2PKH.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bitcoin::bip32::DerivationPath;
use bitcoin::psbt::raw::{Key, ProprietaryKey};
use quarry_wallet::{KdfParams, Wallet};
use serde_json::{Value, json};

use super::Node;

const EXTERNAL_ADDRESS: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

/// Asserts that a call fails with `code` and a message containing `expected`.
fn assert_rejected(node: &Node, method: &str, params: Value, code: i32, expected: &str) {
    let response = node.request(method, params);
    let (found, message) = (&response["error"]["code"], &response["error"]["message"]);
    let Some(message) = message.as_str() else {
        panic!("{method} succeeded: {response}");
    };
    assert_eq!(*found, json!(code), "{method}: {message}");
    assert!(message.contains(expected), "{method}: {message}");
}

#[test]
fn errors_use_bitcoin_core_wording() {
    let node = Node::new();
    let mine = node.mine_to_wallet("", 1);
    let coin = node.wallet_call("", "listunspent", json!([]))[0].clone();
    let coin = json!({ "txid": coin["txid"], "vout": coin["vout"] });
    let unknown = "00".repeat(32);
    let raw = node.call("createrawtransaction", json!([[coin], { EXTERNAL_ADDRESS: 60 }]));
    let orphan = json!([[{ "txid": "11".repeat(32), "vout": 1 }], { EXTERNAL_ADDRESS: 1 }]);
    let orphan = node.call("createrawtransaction", orphan);
    let contradiction = json!({ "txid": unknown, "vout": 0, "sequence": u32::MAX - 1 });
    for (method, params, code, expected) in [
        ("sendtoaddress", json!([EXTERNAL_ADDRESS, 60]), -6, "Insufficient funds"),
        ("sendtoaddress", json!(["foo", 1]), -5, "Invalid Bitcoin address: foo"),
        ("sendmany", json!(["", { "foo": 1 }]), -5, "Invalid Bitcoin address"),
        (
            "sendmany",
            json!(["", { EXTERNAL_ADDRESS: 1 }, 1, "", [mine]]),
            -8,
            "not found in tx outputs",
        ),
        (
            "sendmany",
            json!(["", { EXTERNAL_ADDRESS: 1 }, 1, "", [false]]),
            -8,
            "invalid value type: bool",
        ),
        ("send", json!([{ EXTERNAL_ADDRESS: 60 }]), -4, "Insufficient funds"),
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
        ("createrawtransaction", json!([[], { "foo": 1 }]), -5, "Invalid Bitcoin address"),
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
        ("sendrawtransaction", json!([orphan]), -25, "bad-txns-inputs-missingorspent"),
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
        ("rescanblockchain", json!([1, 0]), -8, "stop_height must be greater than start_height"),
        (
            "sendtoaddress",
            json!({ "address": EXTERNAL_ADDRESS, "amount": 0.001, "fee_rate": 100_000 }),
            -6,
            "Fee exceeds maximum configured by user",
        ),
        ("setlabel", json!(["foo", "label"]), -5, "Invalid Bitcoin address"),
        ("generateblock", json!(["1234", []]), -5, "Invalid address or descriptor"),
    ] {
        assert_rejected(&node, method, params, code, expected);
    }
}

#[test]
fn outpoint_errors_name_the_invalid_member() {
    let node = Node::new();
    node.mine_to_wallet("", 1);
    let txid = "00".repeat(32);
    for (outpoint, code, expected) in [
        (json!(txid), -3, "type string is not of expected type object"),
        (json!({ "vout": 0 }), -3, "Missing txid"),
        (json!({ "txid": txid }), -3, "Missing vout"),
        (json!({ "txid": 1, "vout": 0 }), -3, "type number for field txid is not"),
        (json!({ "txid": txid, "vout": "0" }), -3, "type string for field vout is not"),
        (json!({ "txid": txid, "vout": -1 }), -8, "vout cannot be negative"),
        (json!({ "txid": txid, "vout": 1_u64 << 32 }), -8, "vout is out of range"),
    ] {
        assert_rejected(&node, "gettxspendingprevout", json!([[outpoint]]), code, expected);
        assert_rejected(&node, "lockunspent", json!([false, [outpoint]]), code, expected);
    }
}

#[test]
fn decodepsbt_shows_the_fields_that_other_programs_add() {
    // The master key of BIP32's first test vector.
    const XPUB: &str = "xpub661MyMwAqRbcFtXgS5sYJABqqG9YLmC4Q1Rdap9gSE8NqtwybGhePY2gZ29ESFjqJoCu1\
        Rupje8YtGqsefD265TMg7usUDFdp6W1EGMcet8";
    let node = Node::new();
    let create = |version: u8| {
        let input = json!({ "txid": "11".repeat(32), "vout": 0 });
        node.call("createpsbt", json!([[input], { EXTERNAL_ADDRESS: 1 }, 0, true, 2, version]))
    };
    let bytes = STANDARD.decode(create(0).as_str().expect("string")).expect("Base64");
    let mut psbt = bitcoin::Psbt::deserialize(&bytes).expect("a PSBT");
    let origin = ([1, 2, 3, 4].into(), DerivationPath::master());
    psbt.xpub.insert(XPUB.parse().expect("an xpub"), origin);
    let proprietary = ProprietaryKey { prefix: vec![0xaa], subtype: 7, key: vec![0xbb] };
    psbt.proprietary.insert(proprietary.clone(), vec![1]);
    psbt.outputs[0].proprietary.insert(proprietary, vec![2]);
    psbt.unknown.insert(Key { type_value: 0xf0, key: vec![0xcc] }, vec![3]);
    psbt.inputs[0].unknown.insert(Key { type_value: 0xf1, key: Vec::new() }, vec![4]);

    let decoded = node.call("decodepsbt", json!([STANDARD.encode(psbt.serialize())]));
    let xpub = json!({ "xpub": XPUB, "master_fingerprint": "01020304", "path": "m" });
    assert_eq!(decoded["global_xpubs"], json!([xpub]));
    let field = |value: &str| {
        let key = "fc01aa07bb";
        json!([{ "identifier": "aa", "subtype": 7, "key": key, "value": value }])
    };
    assert_eq!(decoded["proprietary"], field("01"));
    assert_eq!(decoded["outputs"], json!([{ "proprietary": field("02") }]));
    assert_eq!(decoded["unknown"], json!({ "f0cc": "03" }));
    assert_eq!(decoded["inputs"], json!([{ "unknown": { "f1": "04" } }]));

    let version_2 = node.call("decodepsbt", json!([create(2)]));
    assert_eq!(version_2["unknown"], json!({}), "the fields of BIP370 are known");
    assert_eq!(version_2["inputs"][0].get("unknown"), None);
    assert_eq!(version_2["outputs"][0].get("unknown"), None);
}

#[test]
fn locked_wallet_errors_use_bitcoin_core_wording() {
    let node = Node::without_wallet();
    let path = node.dir.path().join("wallet.json");
    let cheap = KdfParams::new(8, 1, 1).expect("valid KDF parameters");
    let mut made =
        Wallet::create_with(&path, Some("open sesame"), cheap, 0).expect("new wallet file");
    made.draw(1).expect("unlocked wallet");
    drop(made);
    let pay = json!([EXTERNAL_ADDRESS, 1]);
    let locked = "Please enter the wallet passphrase with walletpassphrase first";
    assert_rejected(&node, "sendtoaddress", pay, -13, locked);
    let wrong = "wallet passphrase entered was incorrect";
    assert_rejected(&node, "walletpassphrase", json!(["x", 1]), -14, wrong);
}

/// Harnesses and clients pass parameters that have no effect in Quarry.
#[test]
fn ignored_parameters_are_accepted() {
    let node = Node::new();
    let raw = node.call("createrawtransaction", json!([[], { EXTERNAL_ADDRESS: 1 }]));
    node.call("decoderawtransaction", json!([raw, true]));
    let dial = json!({ "node": "10.0.0.7:7667", "command": "onetry", "v2transport": true });
    assert_eq!(node.code("addnode", dial), -31, "networking is disabled");
    node.call("stop", json!({ "wait": 0 }));
}

#[test]
fn empty_watch_only_wallet_reports_no_available_keys() {
    let node = Node::without_wallet();
    node.call("createwallet", json!(["watch", true]));
    let none = "This wallet has no available keys";
    assert_rejected(&node, "getnewaddress", json!([]), -4, none);
}

/// Sparrow sets `avoid_reuse` on its watch-only wallet and gives up if that is rejected.
#[test]
fn createwallet_accepts_sparrow_arguments() {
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
fn results_have_the_fields_that_clients_require() {
    let node = Node::new();
    let mine = node.mine_to_wallet("", 3);
    let txid = node.wallet_call("", "sendtoaddress", json!([EXTERNAL_ADDRESS, 1]));
    let info = node.wallet_call("", "getwalletinfo", json!([]));
    assert_eq!(info["balance"], node.wallet_call("", "getbalance", json!([])));
    assert_eq!(info["immature_balance"].to_string(), "0.00000000");
    assert_eq!(info["unconfirmed_balance"].to_string(), "0.00000000");

    let listed = node.wallet_call("", "listtransactions", json!(["*", 100]));
    for entry in listed.as_array().expect("array") {
        assert_eq!(entry["abandoned"], json!(false), "{entry}");
        assert_eq!(entry["alternate_wtxids"], json!([]), "{entry}");
    }
    let output = node.call("gettxout", json!([txid, 0]))["scriptPubKey"].clone();
    let decoded = node.call("decodescript", json!([output["hex"]]));
    let descriptor = format!("addr({})", output["address"].as_str().expect("string"));
    let reported = node.call("getdescriptorinfo", json!([descriptor]));
    assert_eq!(
        (&output["desc"], &decoded["desc"]),
        (&reported["descriptor"], &reported["descriptor"])
    );

    // Labelling a change address makes it a receiving address.
    let change = node.wallet_call("", "getrawchangeaddress", json!([]));
    for (label, is_change) in [(None, true), (Some("told"), false)] {
        if let Some(label) = label {
            node.wallet_call("", "setlabel", json!([change, label]));
        }
        let info = node.wallet_call("", "getaddressinfo", json!([change]));
        assert_eq!(info["ischange"], json!(is_change));
    }

    let descriptor = format!("addr({})", mine.as_str().expect("string"));
    let made = node.call("generateblock", json!([descriptor, []]));
    assert_eq!(node.call("getmininginfo", json!([]))["bestblockhash"], made["hash"]);
    let block = node.call("getblock", json!([made["hash"], 2]));
    assert_eq!(block["tx"][0]["vout"][0]["scriptPubKey"]["address"], mine);
}

//! Methods that need wallet keys: PSBT signing, key import and export, and locking.

use quarry_chain::testing::{coinbase_coin, key, pay};
use quarry_core::keys::Address;
use quarry_core::primitives::{COIN, Encode};
use serde_json::{Value, json};

use super::spending::text;
use crate::tests::Node;

/// A watch-only wallet funds a PSBT, an offline wallet signs it, and the node broadcasts it.
#[test]
fn psbt_round_trips_between_watch_only_wallet_and_signer() {
    let node = Node::new();
    node.call("createwallet", json!(["cold"]));
    node.call("createwallet", json!(["watch", true]));
    // The output of `listdescriptors` can be imported unchanged.
    let requests = node.wallet_call("cold", "listdescriptors", json!([]))["descriptors"].clone();
    let imported = node.wallet_call("watch", "importdescriptors", json!([requests]));
    assert_eq!(imported, json!([{ "success": true }, { "success": true }]));
    let rejected = node.wallet_call("cold", "importdescriptors", json!([requests]));
    assert_eq!(rejected[0]["success"], json!(false));
    node.mine_to_wallet("watch", 2);
    assert_eq!(
        node.wallet_error_code(
            "watch",
            "sendtoaddress",
            json!(["mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn", 1])
        ),
        -4
    );

    let to = json!([{ "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn": 12 }]);
    let funded =
        node.wallet_call("watch", "walletcreatefundedpsbt", json!([[], to, 0, { "fee_rate": 3 }]));
    let psbt = funded["psbt"].clone();
    let rendered = node.wallet_call("", "decodepsbt", json!([psbt]));
    assert_eq!(rendered["fee"], funded["fee"]);
    assert_eq!(rendered["inputs"][0]["bip32_derivs"][0]["path"], json!("m/44h/1h/0h/0/0"));
    let change =
        usize::try_from(funded["changepos"].as_u64().expect("change")).expect("fits in usize");
    assert_eq!(rendered["outputs"][change]["bip32_derivs"][0]["path"], json!("m/44h/1h/0h/1/0"));
    assert_eq!(node.wallet_call("", "analyzepsbt", json!([psbt]))["next"], json!("signer"));
    let untouched = node.wallet_call("watch", "walletprocesspsbt", json!([psbt]));
    assert_eq!(untouched["complete"], json!(false));

    let signed =
        node.wallet_call("cold", "walletprocesspsbt", json!([psbt, true, "ALL", true, false]));
    // Clients expect `hex` whenever `complete` is true.
    assert_eq!((&signed["complete"], signed.get("hex")), (&json!(false), None));
    assert_eq!(
        node.wallet_call("", "analyzepsbt", json!([signed["psbt"]]))["next"],
        json!("finalizer")
    );
    let both = node.wallet_call("", "combinepsbt", json!([[psbt, signed["psbt"]]]));
    let whole = node.wallet_call("", "finalizepsbt", json!([both]));
    assert_eq!(whole["complete"], json!(true));
    let txid = node.call("sendrawtransaction", json!([whole["hex"]]));
    assert_eq!(
        text(&node.wallet_call("watch", "gettransaction", json!([txid]))["amount"]),
        "-12.00000000"
    );

    let bare = node.wallet_call("", "createpsbt", json!([[{ "txid": txid, "vout": 0 }], to]));
    assert_eq!(node.wallet_call("", "analyzepsbt", json!([bare]))["next"], json!("updater"));
    let filled = node.wallet_call("", "utxoupdatepsbt", json!([bare]));
    assert_eq!(
        node.wallet_call("", "analyzepsbt", json!([filled]))["inputs"][0]["has_utxo"],
        json!(true)
    );
    assert_eq!(node.code("converttopsbt", json!([whole["hex"]])), -22, "signed");
    assert!(node.call("converttopsbt", json!([whole["hex"], true])).is_string());
    assert_eq!(node.code("decodepsbt", json!(["junk"])), -22);
}

#[test]
fn keys_are_imported_exported_and_used_for_signing() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let wif = key(1).to_wif(0xef);
    let address = node.chain.handle().reader().spec().address_version;
    let address = Address::new(key(1).public_key().pubkey_hash(), address).to_string();
    node.wallet_call("", "importprivkey", json!([wif.as_str(), "mine"]));
    assert_eq!(text(&node.wallet_call("", "getbalance", json!([]))), "150.00000000");
    assert_eq!(node.wallet_call("", "dumpprivkey", json!([address])), json!(wif.as_str()));
    assert_eq!(node.wallet_error_code("", "importprivkey", json!(["x"])), -5);
    assert_eq!(
        node.wallet_error_code("", "importaddress", json!([address])),
        -4,
        "the wallet is not watch-only"
    );

    let signature = node.wallet_call("", "signmessage", json!([address, "hello"]));
    assert_eq!(signature, node.call("signmessagewithprivkey", json!([wif.as_str(), "hello"])));
    assert_eq!(node.call("verifymessage", json!([address, signature, "hello"])), json!(true));
    assert_eq!(node.call("verifymessage", json!([address, signature, "hellO"])), json!(false));
    assert_eq!(node.code("verifymessage", json!([address, "!", "hello"])), -3);

    let unsigned = pay(9, &[coinbase_coin(&blocks[0])], &[(2, 50 * COIN)]);
    let hex = hex::encode(unsigned.to_bytes());
    let signed = node.wallet_call("", "signrawtransactionwithwallet", json!([hex]));
    assert_eq!(signed["complete"], json!(true));
    assert_eq!(signed, node.call("signrawtransactionwithkey", json!([hex, [wif.as_str()]])));
    let failed = node.call("signrawtransactionwithkey", json!([hex, []]));
    assert_eq!(
        (&failed["complete"], failed["errors"].as_array().map(Vec::len)),
        (&json!(false), Some(1))
    );
    node.call("sendrawtransaction", json!([signed["hex"]]));

    let info = node.call("getdescriptorinfo", json!([format!("addr({address})")]));
    let checked = info["descriptor"].clone();
    assert_eq!(node.call("deriveaddresses", json!([checked])), json!([address]));
    assert_eq!(node.code("deriveaddresses", json!([format!("addr({address})")])), -5);
    node.call("createwallet", json!(["watch", true]));
    node.wallet_call("watch", "importaddress", json!([address, "theirs"]));
    let seen = node.wallet_call("watch", "listunspent", json!([]));
    assert_eq!((seen.as_array().map(Vec::len), &seen[0]["solvable"]), (Some(2), &json!(false)));
    assert_eq!(seen[0]["label"], json!("theirs"));
}

/// Every method that needs a private key fails while the wallet is locked. An earlier unlock's
/// timeout does not cut a later unlock short.
///
/// Covers scenario R12.
#[test]
fn locked_wallet_rejects_methods_that_need_private_keys() {
    let node = Node::new();
    let mine = node.mine_to_wallet("", 3);
    let hex = hex::encode(pay(9, &[], &[(2, COIN)]).to_bytes());
    let funded = node.wallet_call(
        "",
        "walletcreatefundedpsbt",
        json!([[], [{ mine.as_str().expect("string"): 1 }]]),
    );
    let txid = node.wallet_call("", "sendtoaddress", json!([mine, 1]));
    let listed = node.wallet_call("", "listdescriptors", json!([true]));
    assert_eq!(node.wallet_error_code("", "encryptwallet", json!([""])), -8);
    node.wallet_call("", "encryptwallet", json!(["one"]));
    assert_eq!(node.wallet_error_code("", "encryptwallet", json!(["two"])), -15);
    let key = key(5).to_wif(0xef);
    for (method, params) in [
        ("sendtoaddress", json!([mine, 1])),
        ("sendmany", json!(["", { mine.as_str().expect("string"): 1 }])),
        ("sendall", json!([[mine]])),
        ("send", json!([{ mine.as_str().expect("string"): 1 }])),
        ("sendfrom", json!([mine, mine, 1])),
        ("bumpfee", json!([txid])),
        ("bumpfeebychild", json!([txid, 50])),
        ("signmessage", json!([mine, "x"])),
        ("signrawtransactionwithwallet", json!([hex])),
        ("walletprocesspsbt", json!([funded["psbt"]])),
        ("dumpprivkey", json!([mine])),
        ("importprivkey", json!([key.as_str()])),
        (
            "importdescriptors",
            json!([[{ "desc": listed["descriptors"][0]["desc"], "timestamp": 0 }]]),
        ),
        ("listdescriptors", json!([true])),
    ] {
        let code = node.wallet_error_code("", method, params.clone());
        let expected =
            if method == "signrawtransactionwithwallet" { [-13, -22] } else { [-13, -13] };
        assert!(expected.contains(&code), "{method}: {code}");
    }
    for (method, params) in [
        ("getnewaddress", json!([])),
        ("getbalance", json!([])),
        ("listdescriptors", json!([])),
        ("walletcreatefundedpsbt", json!([[], [{ mine.as_str().expect("string"): 1 }]])),
    ] {
        node.wallet_call("", method, params);
    }
    assert_eq!(node.wallet_error_code("", "walletpassphrase", json!(["two", 60])), -14);
    node.wallet_call("", "walletpassphrase", json!(["one", 1]));
    node.wallet_call("", "walletpassphrase", json!(["one", 600]));
    let until = node.wallet_call("", "getwalletinfo", json!([]))["unlocked_until"]
        .as_u64()
        .expect("number");
    let now = node.chain.clock.load(std::sync::atomic::Ordering::Relaxed);
    assert_eq!(until, now + 600);
    std::thread::sleep(std::time::Duration::from_millis(1_300));
    node.wallet_call("", "signmessage", json!([mine, "still unlocked"]));
    node.wallet_call("", "walletpassphrase", json!(["one", 0]));
    node.until_locked(&mine);
    assert_eq!(node.wallet_error_code("", "walletpassphrasechange", json!(["two", "three"])), -14);
    node.wallet_call("", "walletpassphrasechange", json!(["one", "three"]));
    assert_eq!(node.wallet_error_code("", "dumpprivkey", json!([mine])), -13);
    node.wallet_call("", "walletpassphrase", json!(["three", 600]));
    let again = node.wallet_call("", "listdescriptors", json!([true]));
    for at in 0..2 {
        let key = |listed: &Value| listed["descriptors"][at]["desc"].clone();
        assert_eq!(key(&again), key(&listed), "the keys are the same");
    }
}

/// The label must be validated before an address is revealed or a key is imported.
#[test]
fn invalid_label_has_no_side_effects() {
    let node = Node::new();
    node.call("createwallet", json!(["watch", true]));
    let version = node.chain.reader().spec().address_version;
    let address = Address::new(key(1).public_key().pubkey_hash(), version).to_string();
    let public = hex::encode(key(1).public_key().to_bytes());
    let descriptor = node.call("getdescriptorinfo", json!([format!("addr({address})")]));
    let wif = key(1).to_wif(0xef);
    let before = node.wallet_call("", "listaddresses", json!([]));
    for (label, code) in [("x".repeat(1_001), -8), ("*".to_owned(), -11)] {
        for (wallet, method, params) in [
            ("", "getnewaddress", json!([label])),
            ("", "importprivkey", json!([wif.as_str(), label])),
            ("watch", "importaddress", json!([address, label])),
            ("watch", "importpubkey", json!([public, label])),
        ] {
            assert_eq!(node.wallet_error_code(wallet, method, params), code, "{method}");
        }
        let request =
            json!({ "desc": descriptor["descriptor"], "timestamp": "now", "label": label });
        let responses = node.wallet_call("watch", "importdescriptors", json!([[request]]));
        assert_eq!(responses[0]["error"]["code"], json!(code));
        for wallet in ["", "watch"] {
            let info = node.wallet_call(wallet, "getaddressinfo", json!([address]));
            assert_eq!(info["ismine"], json!(false), "{wallet}");
        }
        assert_eq!(node.wallet_call("", "listaddresses", json!([])), before);
    }
}

impl Node {
    /// Waits until the default wallet, which must own `address`, is locked.
    pub(crate) fn until_locked(&self, address: &Value) {
        let start = std::time::Instant::now();
        while self.request_at("/wallet/", "dumpprivkey", json!([address])).get("error").is_none() {
            assert!(start.elapsed().as_secs() < 30, "the wallet did not relock");
            std::thread::yield_now();
        }
    }
}

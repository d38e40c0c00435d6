//! Signing, scanning and mining with descriptors, with and without a wallet, and `gethdkeys`.

use quarry_chain::testing::{coinbase_coin, key, pay};
use quarry_core::keys::Address;
use quarry_core::primitives::{COIN, Encode, OutPoint, Transaction};
use serde_json::{Value, json};

use super::spending::text;
use crate::tests::Node;

const EXTERNAL_ADDRESS: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
const RANGED: &str = "pkh(tprv8ZgxMBicQKsPd7Uf69XL1XwhmjHopUGep8GuEiJDZmbQz6o58LninorQAfcKZWARbtRtfnLcJ5MQ2AtHcQJCCRUcMRvmDUjyEmNUWwx8UbK/0/*)";

/// The `addr()` descriptor of test key `number`.
fn owner(node: &Node, number: u8) -> String {
    let version = node.chain.reader().spec().address_version;
    let hash = key(number).public_key().pubkey_hash();
    format!("addr({})", Address::new(hash, version))
}

fn hex_of(tx: &Transaction) -> Value {
    json!(hex::encode(tx.to_bytes()))
}

fn next(node: &Node, psbt: &Value) -> Value {
    node.wallet_call("", "analyzepsbt", json!([psbt]))["next"].clone()
}

#[test]
fn a_psbt_is_signed_by_a_descriptor_without_a_wallet() {
    let node = Node::without_wallet();
    let blocks = node.chain.extend(2);
    let inputs = json!([{ "txid": coinbase_coin(&blocks[0]).txid, "vout": 0 }]);
    let made = node.call("createpsbt", json!([inputs, { EXTERNAL_ADDRESS: "49.9999" }]));
    let wif = key(1).to_wif(0xef);
    let private = format!("pkh({})", wif.as_str());
    let public = hex::encode(key(1).public_key().to_bytes());
    let process = |params: Value| node.wallet_call("", "descriptorprocesspsbt", params);

    let filled = process(json!([made, [format!("pkh({public})")]]));
    assert_eq!(filled["complete"], json!(false));
    assert_eq!(next(&node, &filled["psbt"]), json!("signer"));
    let rendered = node.call("decodepsbt", json!([filled["psbt"]]));
    assert_eq!(rendered["inputs"][0]["bip32_derivs"][0]["pubkey"], json!(public));

    let signed = process(json!({ "psbt": made, "descriptors": [private], "finalize": false }));
    assert_eq!((&signed["complete"], signed.get("hex")), (&json!(false), None));
    assert_eq!(next(&node, &signed["psbt"]), json!("finalizer"));
    let without = process(json!([made, [private], "ALL", false, false]));
    let rendered = node.call("decodepsbt", json!([without["psbt"]]));
    assert_eq!(rendered["inputs"][0].get("bip32_derivs"), None);

    let done = process(json!([made, [owner(&node, 2), { "desc": private }]]));
    assert_eq!(done["complete"], json!(true));
    let whole = node.call("finalizepsbt", json!([signed["psbt"]]));
    assert_eq!(whole["hex"], done["hex"]);
    node.call("sendrawtransaction", json!([done["hex"]]));

    for (params, code) in [
        (json!(["junk", [private]]), -22),
        (json!([made, [private], "NONE"]), -8),
        (json!([made, [1]]), -8),
        (json!([made, ["wpkh(02)"]]), -5),
        (json!([made, vec![private.as_str(); 101]]), -8),
        (json!([made]), -1),
    ] {
        assert_eq!(node.code("descriptorprocesspsbt", params), code);
    }
}

/// Each input embeds its whole previous transaction, so a request of a few hundred kB could expand
/// to gigabytes.
#[test]
fn psbt_previous_transactions_are_bounded_in_size() {
    let node = Node::without_wallet();
    let blocks = node.chain.extend(2);
    let large = pay(1, &[coinbase_coin(&blocks[0])], &[(2, COIN / 50); 2_500]);
    node.call("sendrawtransaction", json!([hex_of(&large)]));
    let spending = |count: u32| {
        let inputs = (0..count).map(|vout| json!({ "txid": large.txid(), "vout": vout }));
        let inputs: Vec<Value> = inputs.collect();
        node.call("createpsbt", json!([inputs, { EXTERNAL_ADDRESS: 1 }]))
    };
    let (few, many) = (spending(3), spending(1_000));
    assert!(node.call("utxoupdatepsbt", json!([few])).is_string());
    assert_eq!(node.code("utxoupdatepsbt", json!([many])), -8);
    assert_eq!(node.code("descriptorprocesspsbt", json!([many, []])), -8);
}

/// Finalized inputs have no use for key origins.
#[test]
fn key_origins_are_added_to_unfinalized_inputs_and_to_outputs() {
    let node = Node::without_wallet();
    let blocks = node.chain.extend(2);
    let version = node.chain.reader().spec().address_version;
    let own = Address::new(key(1).public_key().pubkey_hash(), version).to_string();
    let own = own.as_str();
    let inputs = json!([{ "txid": coinbase_coin(&blocks[0]).txid, "vout": 0 }]);
    let made = node.call("createpsbt", json!([inputs, { own: "49.9999" }]));
    let public = hex::encode(key(1).public_key().to_bytes());
    let public = format!("pkh({public})");
    let private = format!("pkh({})", key(1).to_wif(0xef).as_str());
    let keys = |psbt: &Value| {
        let rendered = node.call("decodepsbt", json!([psbt]));
        ["inputs", "outputs"].map(|side| rendered[side][0].get("bip32_derivs").is_some())
    };
    let filled = node.call("utxoupdatepsbt", json!([made, [public]]));
    assert_eq!(keys(&filled), [true, true]);
    let params = json!([made, [private], "ALL", false]);
    let done = node.call("descriptorprocesspsbt", params);
    assert_eq!(done["complete"], json!(true));
    assert_eq!(keys(&done["psbt"]), [false, false]);
    let filled = node.call("utxoupdatepsbt", json!([done["psbt"], [public]]));
    assert_eq!(keys(&filled), [false, true]);
}

/// The wallet's private descriptors can sign its PSBT and identify its change output.
#[test]
fn wallet_descriptors_sign_the_wallets_psbt() {
    let node = Node::new();
    node.mine_to_wallet("", 2);
    let to = json!([{ EXTERNAL_ADDRESS: 12 }]);
    let options = json!({ "fee_rate": 3 });
    let funded = node.wallet_call("", "walletcreatefundedpsbt", json!([[], to, 0, options, false]));
    let listed = node.wallet_call("", "listdescriptors", json!([true]));
    let listed = listed["descriptors"].as_array().expect("array").iter();
    let texts: Vec<Value> = listed.map(|one| one["desc"].clone()).collect();
    let done = node.wallet_call("", "descriptorprocesspsbt", json!([funded["psbt"], texts]));
    assert_eq!(done["complete"], json!(true));
    let change =
        usize::try_from(funded["changepos"].as_u64().expect("change")).expect("fits in usize");
    let rendered = node.call("decodepsbt", json!([done["psbt"]]));
    assert_eq!(rendered["outputs"][change]["bip32_derivs"][0]["path"], json!("m/44h/1h/0h/1/0"));
    let txid = node.call("sendrawtransaction", json!([done["hex"]]));
    let sent = node.wallet_call("", "gettransaction", json!([txid]));
    assert_eq!(text(&sent["amount"]), "-12.00000000");
}

/// ```text
/// 1 ─ 2 ─ 3 ─ 4 (transaction) ┄ mempool: child, grandchild
///       └ 3'
/// ```
#[test]
fn getdescriptoractivity_lists_receives_and_spends() {
    let node = Node::without_wallet();
    let blocks = node.chain.extend(3);
    let spend = |from: u8, txid, to: u8, units: u64| {
        pay(from, &[OutPoint { txid, vout: 0 }], &[(to, units)])
    };
    let transfer = spend(1, coinbase_coin(&blocks[0]).txid, 2, COIN);
    let block = node.chain.block_on(blocks[2].hash(), vec![transfer.clone()], 0);
    node.chain.submit(&block).expect("a valid block");
    let beside = node.chain.block_on(blocks[1].hash(), Vec::new(), 9);
    node.chain.submit(&beside).expect("a valid block");
    let unconfirmed = spend(2, transfer.txid(), 4, COIN - 1_000);
    let child = spend(4, unconfirmed.txid(), 5, COIN - 2_000);
    for tx in [&unconfirmed, &child] {
        node.call("sendrawtransaction", json!([hex_of(tx)]));
    }

    let look = |params: Value| {
        let response = node.wallet_call("", "getdescriptoractivity", params);
        response["activity"].as_array().expect("array").clone()
    };
    let named = json!([block.hash(), blocks[0].hash(), block.hash()]);
    let of_two = look(json!([named, [owner(&node, 2)]]));
    let script = json!(hex::encode(transfer.outputs[0].script_pubkey.as_bytes()));
    for event in &of_two {
        assert_eq!(event["amount"].to_string(), "1.00000000");
    }
    let [received, spent] = &of_two[..] else {
        panic!("two events: {of_two:?}");
    };
    assert_eq!(
        (&received["type"], &received["blockhash"], &received["height"]),
        (&json!("receive"), &json!(block.hash()), &json!(4))
    );
    assert_eq!(
        (&received["txid"], &received["vout"], &received["output_spk"]["hex"]),
        (&json!(transfer.txid()), &json!(0), &script)
    );
    assert_eq!(
        (&spent["type"], spent.get("blockhash"), spent.get("height")),
        (&json!("spend"), None, None)
    );
    assert_eq!(
        (&spent["spend_txid"], &spent["spend_vin"]),
        (&json!(unconfirmed.txid()), &json!(0))
    );
    assert_eq!(
        (&spent["prevout_txid"], &spent["prevout_vout"], &spent["prevout_spk"]["hex"]),
        (&json!(transfer.txid()), &json!(0), &script)
    );
    assert_eq!(look(json!([named, [owner(&node, 2)], false])), of_two[..1]);
    let kinds = |params: Value| -> Vec<(Value, Value)> {
        let kind = |event: &Value| (event["type"].clone(), event["height"].clone());
        look(params).iter().map(kind).collect()
    };
    assert_eq!(
        kinds(json!([named, [owner(&node, 1)]])),
        [("receive", 1), ("receive", 4), ("spend", 4)]
            .map(|(kind, height)| (json!(kind), json!(height)))
    );
    let here = ["receive", "spend"].map(|kind| (json!(kind), Value::Null));
    assert_eq!(kinds(json!([[], [owner(&node, 4)]])), here);
    assert!(look(json!([named, [RANGED]])).is_empty());

    for (params, code) in [
        (json!([["00".repeat(32)], []]), -5),
        (json!([["zz"], []]), -8),
        (json!([[1], []]), -3),
        (json!([[beside.hash()], []]), -8),
        (json!([[], ["wpkh(02)"]]), -5),
        (json!([[], [{ "range": 3 }]]), -8),
        (json!([[]]), -1),
    ] {
        let found = node.code("getdescriptoractivity", params.clone());
        assert_eq!(found, code, "{params}");
    }
}

#[test]
fn generatetodescriptor_pays_the_descriptor() {
    let node = Node::without_wallet();
    let to = format!("addr({EXTERNAL_ADDRESS})");
    let made = node.wallet_call("", "generatetodescriptor", json!([2, to]));
    assert_eq!(made.as_array().map(Vec::len), Some(2));
    let block = node.call("getblock", json!([made[1], 2]));
    assert_eq!(block["tx"][0]["vout"][0]["scriptPubKey"]["address"], json!(EXTERNAL_ADDRESS));
    let none = json!({ "num_blocks": 1, "descriptor": to, "maxtries": 0 });
    assert_eq!(node.call("generatetodescriptor", none), json!([]));
    for (descriptor, code) in [(RANGED, -8), ("wpkh(02)", -5)] {
        assert_eq!(node.code("generatetodescriptor", json!([1, descriptor])), code);
    }
}

#[test]
fn extended_keys_are_listed_with_their_descriptors() {
    let node = Node::new();
    node.wallet_call("", "getnewaddress", json!([]));
    let descriptors = |private: bool| {
        let listed = node.wallet_call("", "listdescriptors", json!([private]));
        listed["descriptors"].as_array().expect("array").clone()
    };
    let keys = node.wallet_call("", "gethdkeys", json!([]));
    assert_eq!(keys.as_array().map(Vec::len), Some(1));
    let xpub = keys[0]["xpub"].as_str().expect("string");
    assert!(xpub.starts_with("tpub"), "{xpub}");
    assert_eq!((&keys[0]["has_private"], keys[0].get("xprv")), (&json!(true), None));
    let public = descriptors(false);
    assert_eq!(keys[0]["descriptors"].as_array().map(Vec::len), Some(2));
    for one in &public {
        let rendered = json!({ "desc": one["desc"], "active": true });
        let listed = keys[0]["descriptors"].as_array().expect("array");
        assert!(listed.contains(&rendered), "{keys} lacks {rendered}");
        assert!(one["desc"].as_str().expect("string").contains(xpub));
    }
    let private = node.wallet_call("", "gethdkeys", json!([{ "private": true }]));
    assert_eq!(private[0]["descriptors"], keys[0]["descriptors"]);
    let xprv = private[0]["xprv"].as_str().expect("string");
    let first = descriptors(true)[0]["desc"].clone();
    assert!(first.as_str().expect("string").contains(xprv));

    node.call("createwallet", json!(["watch", true]));
    let requests: Vec<Value> = public
        .iter()
        .map(|one| json!({ "desc": one["desc"], "timestamp": "now", "range": [0, 5] }))
        .collect();
    node.wallet_call("watch", "importdescriptors", json!([requests]));
    let watched = node.wallet_call("watch", "gethdkeys", json!([{ "private": true }]));
    assert_eq!((&watched[0]["xpub"], &watched[0]["has_private"]), (&json!(xpub), &json!(false)));
    assert_eq!(watched[0].get("xprv"), None);
    let active = node.wallet_call("watch", "gethdkeys", json!([{ "active_only": true }]));
    assert_eq!(active, json!([]));

    node.wallet_call("", "encryptwallet", json!(["one"]));
    assert_eq!(node.wallet_error_code("", "gethdkeys", json!([{ "private": true }])), -13);
    assert_eq!(node.wallet_call("", "gethdkeys", json!([])), keys);
    for wrong in [json!([{ "privat": true }]), json!([{ "private": 1 }])] {
        assert_eq!(node.wallet_error_code("", "gethdkeys", wrong), -3);
    }
}

/// Bitcoin Core clients import and scan for a key with `combo()`.
#[test]
fn combo_descriptor_is_treated_as_pkh() {
    let node = Node::new();
    let blocks = node.chain.extend(1);
    let secret = key(1).to_wif(0xef);
    let reported = |function: &str| {
        let text = format!("{function}({})", secret.as_str());
        (node.call("getdescriptorinfo", json!([text])), text)
    };
    let ((combo, text), (plain, _)) = (reported("combo"), reported("pkh"));
    assert_eq!(combo["descriptor"], plain["descriptor"]);
    let found = node.call("scantxoutset", json!(["start", [text]]));
    assert_eq!(found["unspents"][0]["txid"], json!(blocks[0].transactions[0].txid()));
    let checked = format!("{text}#{}", combo["checksum"].as_str().expect("string"));
    let request = json!([{ "desc": checked, "timestamp": 0 }]);
    let imported = node.wallet_call("", "importdescriptors", json!([request]));
    assert_eq!(imported, json!([{ "success": true }]));
}

/// Wallets use one multipath descriptor for receiving and change (BIP389). It must work for
/// checksums, derivation and scans. A range on an unranged descriptor must be accepted too.
#[test]
fn multipath_descriptors_are_expanded_by_every_method() {
    let node = Node::new();
    let list = RANGED.replace("/0/*", "/<0;1>/*");
    let reported = node.wallet_call("", "getdescriptorinfo", json!([list]));
    let alone = node.wallet_call("", "getdescriptorinfo", json!([RANGED]));
    let paths = &reported["multipath_expansion"];
    assert_eq!(paths.as_array().map(Vec::len), Some(2));
    assert_eq!((&reported["descriptor"], &paths[0]), (&alone["descriptor"], &alone["descriptor"]));
    let checked = format!("{list}#{}", reported["checksum"].as_str().expect("string"));
    let addresses = node.wallet_call("", "deriveaddresses", json!([checked, 0]));
    for address in [&addresses[0][0], &addresses[1][0]] {
        node.call("generatetoaddress", json!([1, address]));
    }
    let found = |object: Value| {
        let found = node.wallet_call("", "scantxoutset", json!(["start", [object]]));
        found["unspents"].as_array().map(Vec::len)
    };
    assert_eq!(found(json!(list)), Some(2));
    assert_eq!(found(json!({ "desc": paths[1], "range": 0 })), Some(1));
    let address = addresses[1][0].as_str().expect("string");
    let single = json!({ "desc": format!("addr({address})"), "range": 1000 });
    assert_eq!(found(single), Some(1));
    let wide = json!(["start", [{ "desc": list, "range": 10_000 }]]);
    assert_eq!(node.code("scantxoutset", wide), -8);
}

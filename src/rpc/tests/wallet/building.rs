//! Building transactions as Bitcoin Core does: inputs, fees, lock times and error codes.

use quarry_core::keys::Address;
use quarry_core::primitives::{Amount, hash160};
use serde_json::{Map, Value, json};

use crate::tests::Node;

const EXTERNAL: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
const OTHER: &str = "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8";
const TPRV: &str = "tprv8ZgxMBicQKsPd7Uf69XL1XwhmjHopUGep8GuEiJDZmbQz6o58LninorQAfcKZWARbtRtfnLcJ5MQ2AtHcQJCCRUcMRvmDUjyEmNUWwx8UbK";
const REPLACEABLE: u32 = 0xffff_fffd;
const LOCKED: u32 = 0xffff_fffe;

/// A node whose default wallet has `coins` coins of 50, and their address.
fn funded(coins: u32) -> (Node, Value) {
    let node = Node::new();
    let address = node.mine_to_wallet("", coins);
    (node, address)
}

fn call(node: &Node, method: &str, params: Value) -> Value {
    node.wallet_call("", method, params)
}

fn mine(node: &Node, blocks: u32) {
    node.call("generatetoaddress", json!([blocks, OTHER]));
}

fn first_coin(node: &Node, wallet: &str) -> Value {
    let coin = &node.wallet_call(wallet, "listunspent", json!([]))[0];
    json!({ "txid": coin["txid"], "vout": coin["vout"] })
}

fn decoded(node: &Node, txid: &Value) -> Value {
    call(node, "gettransaction", json!([txid, true, true]))["decoded"].take()
}

fn mempool(node: &Node) -> Value {
    node.call("getrawmempool", json!([]))
}

fn units(amount: &Value) -> u64 {
    let amount: Amount = amount.to_string().parse().expect("an amount");
    amount.units()
}

fn count(list: &Value) -> usize {
    list.as_array().expect("array").len()
}

/// Asserts the fee rate of a transaction together with its ancestors. Signatures may be a few bytes
/// shorter than the wallet assumes.
#[track_caller]
fn assert_package_rate(node: &Node, txid: &Value, rate: u64) {
    let entry = node.call("getmempoolentry", json!([txid]));
    let size = entry["ancestorsize"].as_u64().expect("number");
    let fee = units(&entry["fees"]["ancestor"]);
    assert!((rate * size..=rate * (size + 8)).contains(&fee), "{entry}");
}

#[test]
fn input_spent_in_the_mempool_funds_a_replacement() {
    let (node, _) = funded(2);
    let coin = first_coin(&node, "");
    let send = |amount: u8, rate: u8| {
        let options = json!({ "inputs": [coin], "add_inputs": true, "fee_rate": rate });
        let params = json!({ "outputs": { EXTERNAL: amount }, "options": options });
        call(&node, "send", params)["txid"].take()
    };
    send(1, 1);
    let raw = node.call("createrawtransaction", json!([[coin], { OTHER: 1 }]));
    call(&node, "fundrawtransaction", json!([raw]));
    call(&node, "walletcreatefundedpsbt", json!([[coin], { OTHER: 1 }]));
    // The original's change of 49 must not be added, although it is the smallest sufficient coin.
    let replacement = send(60, 10);
    assert_eq!(mempool(&node), json!([replacement]));
    let sweep = json!({ "recipients": [OTHER], "inputs": [coin] });
    node.assert_fails("sendall", sweep, -8, "was already spent");
    mine(&node, 1);
    node.assert_fails("fundrawtransaction", json!([raw]), -4, "Unable to find UTXO");
}

#[test]
fn foreign_input_is_funded_with_solving_data() {
    let (node, _) = funded(1);
    node.call("createwallet", json!(["other"]));
    let address = node.mine_to_wallet("other", 1);
    let info = node.wallet_call("other", "getaddressinfo", json!([address]));
    let coin = first_coin(&node, "other");
    let raw = node.call("createrawtransaction", json!([[coin], { EXTERNAL: 70 }]));
    let mut weighted = coin.clone();
    weighted["weight"] = json!(592);
    for options in [
        json!({ "solving_data": { "pubkeys": [info["pubkey"]] } }),
        json!({ "solving_data": { "descriptors": [info["desc"]] } }),
        json!({ "input_weights": [weighted] }),
    ] {
        let made = call(&node, "fundrawtransaction", json!([raw, options]));
        let tx = node.call("decoderawtransaction", json!([made["hex"]]));
        assert_eq!(count(&tx["vin"]), 2);
        assert_eq!(tx["vout"][1]["value"].to_string(), "30.00000000");
    }
    let data = |data: Value| json!({ "solving_data": data });
    weighted["weight"] = json!(164);
    for (options, code, part) in [
        (json!({}), -4, "Not solvable pre-selected input COutPoint("),
        (data(json!({ "pubkeys": ["x"] })), -5, "must be a hex string"),
        (data(json!({ "pubkeys": ["0102"] })), -5, "33 or 65 bytes"),
        (data(json!({ "scripts": ["x"] })), -5, "'x' is not hex"),
        (data(json!({ "descriptors": ["x"] })), -8, "Unable to parse"),
        (json!({ "input_weights": [coin] }), -8, "missing weight key"),
        (json!({ "input_weights": [weighted] }), -8, "less than 165"),
    ] {
        node.assert_fails("fundrawtransaction", json!([raw, options]), code, part);
    }
    let sweep = json!({ "recipients": [OTHER], "inputs": [coin] });
    node.assert_fails("sendall", sweep, -8, "is not part of wallet");

    // `send` signs the wallet's input and leaves the other to its owner.
    let solving_data = json!({ "pubkeys": [info["pubkey"]] });
    let options = json!({ "inputs": [coin], "add_inputs": true, "solving_data": solving_data });
    let params = json!({ "outputs": { EXTERNAL: 70 }, "options": options });
    let made = call(&node, "send", params);
    assert_eq!((&made["complete"], mempool(&node)), (&json!(false), json!([])));
    let signed = node.wallet_call("other", "walletprocesspsbt", json!([made["psbt"]]));
    let txid = node.call("sendrawtransaction", json!([signed["hex"]]));
    node.assert_fails("bumpfee", json!([txid]), -4, "don't belong to this wallet");
    let bumped = call(&node, "psbtbumpfee", json!([txid, { "fee_rate": 10 }]));
    assert_eq!(units(&bumped["fee"]), 3_740);
}

#[test]
fn bumpfee_takes_the_fee_from_change_returned_to_the_sender() {
    let (node, sender) = funded(2);
    let sent = call(&node, "sendfrom", json!([sender, EXTERNAL, 1]));
    let bumped = call(&node, "bumpfee", json!([sent["txid"], { "fee_rate": 10 }]));
    let tx = decoded(&node, &bumped["txid"]);
    assert_eq!((count(&tx["vin"]), count(&tx["vout"])), (1, 2));
    assert_eq!(tx["vout"][1]["scriptPubKey"]["address"], sender);
    assert_eq!(units(&tx["vout"][1]["value"]), 4_900_000_000 - 2_260);

    // Any output can be named to pay the increase.
    let options = json!({ "fee_rate": 20, "original_change_index": 0 });
    let bumped = call(&node, "bumpfee", json!([bumped["txid"], options]));
    let tx = decoded(&node, &bumped["txid"]);
    assert_eq!(tx["vout"][0]["scriptPubKey"]["address"], EXTERNAL);
    assert_eq!(units(&tx["vout"][0]["value"]), 100_000_000 - 2_260);
}

#[test]
fn spending_a_low_fee_parent_raises_the_package_to_the_fee_rate() {
    let pay = |amount: u8| json!({ "address": EXTERNAL, "amount": amount, "fee_rate": 30 });
    let mut deducted = pay(2);
    deducted["subtractfeefromamount"] = json!(true);
    for (method, params) in [
        ("sendtoaddress", pay(2)),
        ("sendtoaddress", deducted),
        ("send", json!({ "outputs": { EXTERNAL: 2 }, "fee_rate": 30 })),
        ("sendall", json!({ "recipients": [EXTERNAL], "fee_rate": 30 })),
    ] {
        let (node, _) = funded(1);
        let parent = json!({ "address": OTHER, "amount": 1, "fee_rate": 1 });
        call(&node, "sendtoaddress", parent);
        let sent = call(&node, method, params);
        let txid = sent.get("txid").unwrap_or(&sent);
        assert_package_rate(&node, txid, 30);
        // The transaction that is replaced does not count as paying for the parent.
        if method == "send" {
            let bumped = call(&node, "bumpfee", json!([txid, { "fee_rate": 40 }]));
            assert_package_rate(&node, &bumped["txid"], 40);
        }
    }
}

#[test]
fn high_fee_parent_does_not_lower_the_fee_of_its_child() {
    let (node, _) = funded(1);
    let pay = |rate: u8| {
        let params = json!({ "outputs": { EXTERNAL: 1 }, "fee_rate": rate });
        units(&call(&node, "send", params)["fee"])
    };
    assert_eq!([pay(100), pay(30)], [22_600, 6_780]);
}

#[test]
fn fee_above_the_limit_is_rejected_for_any_amount() {
    let (node, sender) = funded(1);
    let raw = node.call("createrawtransaction", json!([[], { EXTERNAL: 10 }]));
    for (method, mut params, code) in [
        ("sendtoaddress", json!({ "address": EXTERNAL, "amount": 10 }), -6),
        ("sendmany", json!({ "amounts": { EXTERNAL: 10 } }), -6),
        ("sendfrom", json!({ "from": sender, "to": EXTERNAL, "amount": 10 }), -4),
        ("send", json!({ "outputs": { EXTERNAL: 10 } }), -4),
        ("sendall", json!({ "recipients": [EXTERNAL] }), -4),
        ("fundrawtransaction", json!({ "hexstring": raw }), -4),
        ("walletcreatefundedpsbt", json!({ "outputs": { EXTERNAL: 10 } }), -4),
    ] {
        params["fee_rate"] = json!(100_000);
        node.assert_fails(method, params, code, "Fee exceeds maximum configured");
    }
    assert_eq!(mempool(&node), json!([]));
    // 226 bytes at this rate cost just under 0.1, and the default increase exceeds it.
    let params = json!({ "address": EXTERNAL, "amount": 10, "fee_rate": 44_247 });
    let txid = call(&node, "sendtoaddress", params);
    node.assert_fails("bumpfee", json!([txid]), -4, "Unable to create transaction. Fee exceeds");
    let params = json!([txid, { "fee_rate": 100_000 }]);
    node.assert_fails("bumpfee", params, -4, "fee 0.226 is too high");
    node.assert_fails("bumpfeebychild", json!([txid, 100_000]), -4, "Fee exceeds maximum");
}

#[test]
fn sequences_and_lock_times_are_those_of_bitcoin_core() {
    let (node, sender) = funded(9);
    let fields = |tx: &Value| (tx["vin"][0]["sequence"].clone(), tx["locktime"].clone());
    let coin = first_coin(&node, "");
    let outputs = json!({ EXTERNAL: 1 });
    for (method, params, sequence, lock_time) in [
        (
            "send",
            json!({ "outputs": outputs, "inputs": [coin], "replaceable": false }),
            u32::MAX,
            0,
        ),
        ("send", json!({ "outputs": outputs }), REPLACEABLE, 9),
        ("send", json!({ "outputs": outputs, "locktime": 0 }), REPLACEABLE, 0),
        ("sendtoaddress", json!([EXTERNAL, 1]), REPLACEABLE, 9),
        ("sendtoaddress", json!([EXTERNAL, 1, "", "", false, false]), LOCKED, 9),
        ("sendmany", json!(["", outputs]), REPLACEABLE, 9),
        ("sendfrom", json!([sender, EXTERNAL, 1]), REPLACEABLE, 9),
    ] {
        let sent = call(&node, method, params.clone());
        let tx = decoded(&node, sent.get("txid").unwrap_or(&sent));
        assert_eq!(fields(&tx), (json!(sequence), json!(lock_time)), "{params}");
    }

    // Funding keeps the transaction's lock time, and applies `replaceable` to named inputs too.
    let raw = node.call("createrawtransaction", json!([[], outputs]));
    let made = call(&node, "fundrawtransaction", json!([raw]));
    let tx = node.call("decoderawtransaction", json!([made["hex"]]));
    assert_eq!(fields(&tx), (json!(REPLACEABLE), json!(0)));
    let params = json!([[first_coin(&node, "")], outputs, 5, { "replaceable": false }]);
    let made = call(&node, "walletcreatefundedpsbt", params);
    let tx = node.call("decodepsbt", json!([made["psbt"]]))["tx"].take();
    assert_eq!(fields(&tx), (json!(LOCKED), json!(5)));

    let txid = call(&node, "sendtoaddress", json!([EXTERNAL, 1]));
    let bumped = call(&node, "bumpfee", json!([txid, { "replaceable": false }]));
    assert_eq!(fields(&decoded(&node, &bumped["txid"])), (json!(LOCKED), json!(9)));
    let swept = call(&node, "sendall", json!({ "recipients": [EXTERNAL], "psbt": true }));
    let tx = node.call("decoderawtransaction", json!([swept["hex"]]));
    assert_eq!(fields(&tx), (json!(REPLACEABLE), json!(9)));
}

#[test]
fn transaction_with_a_future_lock_time_stays_in_the_wallet() {
    let (node, _) = funded(1);
    let params = json!({ "outputs": { EXTERNAL: 1 }, "locktime": 3 });
    let sent = call(&node, "send", params);
    assert_eq!((&sent["complete"], mempool(&node)), (&json!(true), json!([])));
    assert_eq!(call(&node, "listunspent", json!([0])), json!([]));
    // A replacement must not pay earlier than the original.
    let txid = call(&node, "bumpfee", json!([sent["txid"]]))["txid"].take();
    assert_eq!(decoded(&node, &txid)["locktime"], 3);
    assert_eq!(mempool(&node), json!([]));
    mine(&node, 2);
    let context = &node.context;
    context.wallet.sync(&context.wallet_context(), true);
    assert_eq!(mempool(&node), json!([txid]));
}

#[test]
fn sendmany_pays_more_than_2500_addresses() {
    let (node, _) = funded(1);
    let version = node.chain.reader().spec().address_version;
    let pay = |number: u32| {
        let address = Address::new(hash160(&number.to_le_bytes()), version);
        (address.to_string(), json!("0.001"))
    };
    let amounts: Map<String, Value> = (0..2_501).map(pay).collect();
    let txid = call(&node, "sendmany", json!(["", amounts]));
    assert_eq!(mempool(&node), json!([txid]));
}

#[test]
fn fee_reason_names_the_source_of_the_rate() {
    let (node, _) = funded(3);
    let reason = |mut params: Value| {
        (params["address"], params["amount"]) = (json!(EXTERNAL), json!(1));
        params["verbose"] = json!(true);
        call(&node, "sendtoaddress", params)["fee_reason"].take()
    };
    assert_eq!(reason(json!({})), "Fallback fee");
    assert_eq!(reason(json!({ "fee_rate": 2 })), "User Specified Fee");
    mine(&node, 12);
    assert!(node.call("estimatesmartfee", json!([6]))["feerate"].is_number());
    assert_eq!(reason(json!({ "conf_target": 6 })), "Fee Rate Estimator");
}

#[test]
fn sending_fails_with_the_codes_of_bitcoin_core() {
    let (node, _) = funded(1);
    let one = json!({ EXTERNAL: 1 });
    let raw = node.call("createrawtransaction", json!([[], one]));
    let both = "Cannot specify both estimate_mode and fee";
    for (method, params, code, part) in [
        ("sendtoaddress", json!([EXTERNAL, 0]), -6, "amount too small"),
        ("sendmany", json!([""]), -1, "amounts"),
        ("sendmany", json!(["", {}]), -6, "at least one recipient"),
        ("sendmany", json!(["", { EXTERNAL: [] }]), -3, "not a number or string"),
        ("sendmany", json!({ "amounts": one, "fee_rate": -1 }), -3, "Amount out of range"),
        (
            "sendmany",
            json!({ "amounts": { EXTERNAL: "0.000001" }, "subtractfeefrom": [0], "fee_rate": 1 }),
            -6,
            "too small to pay the fee",
        ),
        (
            "sendmany",
            json!({ "amounts": one, "fee_rate": 1, "estimate_mode": "economical" }),
            -8,
            both,
        ),
        ("send", json!([one, null, "conservative", 1]), -8, both),
        ("send", json!([{ EXTERNAL: 0 }]), -4, "amount too small"),
        ("send", json!([{}]), -8, "TX must have at least one output"),
        ("send", json!({ "outputs": one, "locktime": -1 }), -8, "locktime out of range"),
        ("sendall", json!([[{ EXTERNAL: 51 }, OTHER]]), -6, "Assigned more value"),
        (
            "sendall",
            json!([[{ EXTERNAL: 50 }, OTHER], null, null, 1]),
            -6,
            "Insufficient funds for fees",
        ),
        (
            "sendall",
            json!({ "recipients": [OTHER], "minconf": 2, "fee_rate": 1 }),
            -6,
            "UTXO pool too low",
        ),
        (
            "fundrawtransaction",
            json!([raw, { "feeRate": 1, "estimate_mode": "economical" }]),
            -8,
            both,
        ),
        (
            "fundrawtransaction",
            json!([raw, { "change_address": OTHER, "change_type": "legacy" }]),
            -8,
            "Cannot specify both change",
        ),
    ] {
        node.assert_fails(method, params, code, part);
    }
    call(&node, "send", json!([one, null, "unset", 1]));
}

#[test]
fn bumpfee_fails_with_the_codes_of_bitcoin_core() {
    let (node, _) = funded(1);
    let params = json!({ "address": EXTERNAL, "amount": 1, "fee_rate": 2 });
    let txid = call(&node, "sendtoaddress", params);
    for (options, code, part) in [
        (
            json!({ "fee_rate": "2.9" }),
            -8,
            "Insufficient total fee 0.00000656, must be at least 0.00000678",
        ),
        (
            json!({ "fee_rate": 9, "estimate_mode": "economical" }),
            -8,
            "both estimate_mode and fee_rate",
        ),
        (json!({ "estimate_mode": "x" }), -8, "Invalid estimate_mode"),
        (json!({ "confTarget": 1, "conf_target": 2 }), -8, "should not both be set"),
        (json!({ "outputs": [] }), -8, "cannot be an empty array"),
        (json!({ "outputs": { OTHER: 1 }, "original_change_index": 0 }), -8, "are incompatible"),
        (
            json!({ "outputs": { OTHER: 60 } }),
            -4,
            "Unable to create transaction. Insufficient funds",
        ),
        (json!({ "original_change_index": -1 }), -1, "JSON integer out of range"),
        (json!({ "original_change_index": 2 }), -8, "Change position is out of range"),
    ] {
        node.assert_fails("bumpfee", json!([txid, options]), code, part);
    }
    // An estimate below the original rate does not prevent the default increase.
    let bumped = call(&node, "bumpfee", json!([txid, { "conf_target": 6 }]))["txid"].take();
    node.assert_fails("bumpfee", json!([txid]), -4, "was already bumped by");
    mine(&node, 1);
    node.assert_fails("bumpfee", json!([bumped]), -1, "is already spent");
    node.assert_fails("bumpfee", json!(["11".repeat(32)]), -5, "non-wallet transaction");
}

#[test]
fn createrawtransaction_fails_with_the_codes_of_bitcoin_core() {
    let node = Node::new();
    let txid = "11".repeat(32);
    for (params, code, part) in [
        (json!([["foo"], {}]), -3, "type string is not of expected type object"),
        (json!([[{}], {}]), -3, "type null is not of expected type string"),
        (json!([[{ "txid": "foo" }], {}]), -8, "txid must be of length 64"),
        (json!([[{ "txid": txid, "vout": "foo" }], {}]), -8, "missing vout key"),
        (json!([[], { EXTERNAL: -1 }]), -3, "Amount out of range"),
        (json!([[], { EXTERNAL: "foo" }]), -3, "Invalid amount"),
    ] {
        node.assert_fails("createrawtransaction", params, code, part);
    }
}

#[test]
fn restorewallet_fails_with_the_codes_of_bitcoin_core() {
    let node = Node::new();
    let backup = node.dir.path().join("backup");
    node.assert_fails("restorewallet", json!(["new", backup]), -8, "does not exist");
    std::fs::write(&backup, "not a wallet").expect("writable directory");
    node.assert_fails("restorewallet", json!(["new", backup]), -18, "verification failed");
    node.call("createwallet", json!(["new"]));
    node.assert_fails("restorewallet", json!(["new", backup]), -36, "exists");
}

#[test]
fn transaction_version_is_decoded_as_unsigned() {
    let node = Node::without_wallet();
    let inputs = json!([{ "txid": "11".repeat(32), "vout": 0 }]);
    let raw = node.call("createrawtransaction", json!([inputs, { EXTERNAL: 1 }]));
    let raw = format!("ffffffff{}", &raw.as_str().expect("hex")[8..]);
    assert_eq!(node.call("decoderawtransaction", json!([raw]))["version"], u32::MAX);
}

#[test]
fn version_2_psbt_is_created_signed_and_finalized() {
    let (node, _) = funded(1);
    let coin = first_coin(&node, "");
    let params = json!({ "outputs": { EXTERNAL: 1 }, "psbt_version": 2 });
    let made = call(&node, "walletcreatefundedpsbt", params)["psbt"].take();
    let fields = call(&node, "decodepsbt", json!([made]));
    for (name, value) in [
        ("psbt_version", 2),
        ("tx_version", 2),
        ("fallback_locktime", 0),
        ("input_count", 1),
        ("output_count", 2),
    ] {
        assert_eq!(fields[name], value, "{name}");
    }
    assert_eq!(fields["inputs"][0]["previous_txid"], coin["txid"]);
    assert_eq!(fields["inputs"][0]["sequence"], REPLACEABLE);
    assert_eq!(fields["outputs"][0]["script"]["address"], EXTERNAL);
    assert_eq!(units(&fields["outputs"][0]["amount"]), 100_000_000);
    let params = json!({ "psbt": made, "finalize": false });
    let signed = call(&node, "walletprocesspsbt", params)["psbt"].take();
    let combined = node.call("combinepsbt", json!([[made, signed]]));
    let hex = node.call("finalizepsbt", json!([combined]))["hex"].take();
    let txid = node.call("sendrawtransaction", json!([hex]));

    let bumped = call(&node, "psbtbumpfee", json!([txid, { "psbt_version": 2 }]));
    let convert = |version: u8| json!([hex, true, false, version]);
    let create = json!([[], {}, 0, true, 2, 2]);
    for psbt in
        [&bumped["psbt"], &node.call("converttopsbt", convert(2)), &node.call("createpsbt", create)]
    {
        assert_eq!(node.call("decodepsbt", json!([psbt]))["psbt_version"], 2);
    }
    let old = node.call("converttopsbt", convert(0));
    node.assert_fails("converttopsbt", convert(1), -8, "can only be 2 or 0");
    node.assert_fails("combinepsbt", json!([[made, old]]), -8, "not compatible");
    node.assert_fails("joinpsbts", json!([[made, old]]), -8, "only operates on version 0");
}

/// Adds the checksum to a descriptor.
fn checked(node: &Node, descriptor: &str) -> String {
    let info = node.call("getdescriptorinfo", json!([descriptor]));
    format!("{descriptor}#{}", info["checksum"].as_str().expect("text"))
}

#[test]
fn importdescriptors_warns_of_a_missing_range() {
    let node = Node::new();
    let ranged = checked(&node, &format!("pkh({TPRV}/0/*)"));
    let single = checked(&node, &format!("pkh({TPRV}/1)"));
    let requests = [ranged, single].map(|desc| json!({ "desc": desc, "timestamp": "now" }));
    let warnings = ["Range not given, using default keypool range"];
    assert_eq!(
        call(&node, "importdescriptors", json!([requests])),
        json!([{ "success": true, "warnings": warnings }, { "success": true }])
    );
}

#[test]
fn hardened_range_receives_while_locked_and_grows_while_unlocked() {
    let node = Node::new();
    let desc = checked(&node, &format!("pkh({TPRV}/0h/*h)"));
    let addresses = node.call("deriveaddresses", json!([desc, 3]));
    node.call("createwallet", json!(["hard"]));
    let call = |method, params| node.wallet_call("hard", method, params);
    let request = json!({ "desc": desc, "timestamp": "now", "active": true, "range": 1 });
    assert_eq!(call("importdescriptors", json!([[request]])), json!([{ "success": true }]));
    call("encryptwallet", json!(["secret"]));
    node.call("unloadwallet", json!(["hard"]));
    node.call("loadwallet", json!(["hard"]));

    assert_eq!(call("getnewaddress", json!([])), addresses[0]);
    assert_eq!(node.mine_to_wallet("hard", 1), addresses[1]);
    assert_eq!(call("getbalance", json!([])).to_string(), "50.00000000");
    let info = call("getaddressinfo", json!([addresses[1]]));
    assert!(info["desc"].as_str().expect("text").contains("/0h/1h]"));
    assert_eq!(node.wallet_error_code("hard", "getnewaddress", json!([])), -13);
    call("walletpassphrase", json!(["secret", 3600]));
    assert_eq!(call("getnewaddress", json!([])), addresses[2]);
    node.call("generatetoaddress", json!([1, addresses[3]]));
    let txid = call("sendtoaddress", json!([EXTERNAL, 75]));
    assert_eq!(mempool(&node), json!([txid]));
}

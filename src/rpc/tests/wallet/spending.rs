//! Multiple wallets, spending and fee bumping.

use serde_json::{Value, json};

use crate::tests::Node;

impl Node {
    /// Calls a wallet method that must succeed.
    pub(crate) fn wallet_call(&self, wallet: &str, method: &str, params: Value) -> Value {
        let mut response = self.request_at(&format!("/wallet/{wallet}"), method, params);
        assert_eq!(response.get("error"), None, "{wallet} {method}");
        response["result"].take()
    }

    pub(crate) fn wallet_error_code(&self, wallet: &str, method: &str, params: Value) -> i64 {
        let response = self.request_at(&format!("/wallet/{wallet}"), method, params);
        let code = response["error"]["code"].as_i64();
        code.unwrap_or_else(|| panic!("{method} succeeded: {response}"))
    }

    /// Asserts that a call to the default wallet fails with `code` and a message containing `part`.
    #[track_caller]
    pub(crate) fn assert_fails(&self, method: &str, params: Value, code: i32, part: &str) {
        let response = self.request_at("/wallet/", method, params);
        let error = &response["error"];
        let has_part = error["message"].as_str().is_some_and(|it| it.contains(part));
        assert!(error["code"] == code && has_part, "{method}: {response}");
    }

    /// Mines `blocks` blocks to a new address of the wallet, and returns the address.
    pub(crate) fn mine_to_wallet(&self, wallet: &str, blocks: u32) -> Value {
        let address = self.wallet_call(wallet, "getnewaddress", json!([]));
        self.call("generatetoaddress", json!([blocks, address]));
        address
    }
}

pub(crate) fn text(value: &Value) -> String {
    value.to_string()
}

#[test]
fn wallets_are_created_loaded_and_selected_by_path() {
    let node = Node::new();
    assert_eq!(node.call("listwallets", json!([])), json!([""]));
    let made = node.call("createwallet", json!(["shop"]));
    assert_eq!(made, json!({ "name": "shop" }));
    assert_eq!(node.code("createwallet", json!(["shop"])), -4);
    assert_eq!(node.code("createwallet", json!(["../shop"])), -8);
    assert_eq!(node.code("loadwallet", json!(["shop"])), -35);
    assert_eq!(node.code("loadwallet", json!(["none"])), -18);
    assert_eq!(node.call("listwallets", json!([])), json!(["", "shop"]));
    assert_eq!(node.code("getbalance", json!([])), -19, "no wallet is selected");
    let mine = node.mine_to_wallet("shop", 2);
    assert_eq!(text(&node.wallet_call("shop", "getbalance", json!([]))), "100.00000000");
    assert_eq!(text(&node.wallet_call("", "getbalance", json!([]))), "0.00000000");
    assert_eq!(node.wallet_error_code("none", "getbalance", json!([])), -18);
    let info = node.wallet_call("shop", "getwalletinfo", json!([]));
    assert_eq!((&info["walletname"], &info["txcount"]), (&json!("shop"), &json!(2)));

    node.call("unloadwallet", json!(["shop"]));
    assert_eq!(node.call("getbalance", json!([])), node.wallet_call("", "getbalance", json!([])));
    assert_eq!(node.wallet_error_code("shop", "getbalance", json!([])), -18);
    let known = node.call("listwalletdir", json!([]));
    assert_eq!(known["wallets"][1]["name"], json!("shop"));
    node.call("loadwallet", json!(["shop"]));
    assert_eq!(text(&node.wallet_call("shop", "getbalance", json!([]))), "100.00000000");

    let copy = node.dir.path().join("copy.json");
    node.wallet_call("shop", "backupwallet", json!([copy]));
    assert_eq!(node.wallet_error_code("shop", "backupwallet", json!(["copy.json"])), -8);
    node.call("restorewallet", json!(["again", copy]));
    assert_eq!(node.code("restorewallet", json!(["again", copy])), -36);
    let info = node.wallet_call("again", "getaddressinfo", json!([mine]));
    assert_eq!(info["ismine"], json!(true));
}

#[test]
fn sendmany_send_and_sendall_respect_coin_control() {
    let node = Node::new();
    let mine = node.mine_to_wallet("", 4);
    let (one, other) = ("mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn", "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8");
    let many = json!({ "amounts": { one: 1, other: 2 }, "subtractfeefrom": [other], "fee_rate": 10, "verbose": true });
    let sent = node.wallet_call("", "sendmany", many);
    let rendered = node.call("getrawtransaction", json!([sent["txid"], 1]));
    assert_eq!(text(&rendered["vout"][0]["value"]), "1.00000000");
    let paid = rendered["vout"][1]["value"].as_f64().expect("number")
        + sent["fee"].as_f64().expect("number");
    assert!((paid - 2.0).abs() < 1e-9);

    let coins = node.wallet_call("", "listunspent", json!([1]));
    let coins = coins.as_array().expect("array").clone();
    assert_eq!(coins.len(), 3);
    let kept = json!([{ "txid": coins[0]["txid"], "vout": coins[0]["vout"] }]);
    node.wallet_call("", "lockunspent", json!([false, kept]));
    assert_eq!(node.wallet_call("", "listlockunspent", json!([])), kept);
    assert_eq!(node.wallet_call("", "listunspent", json!([1])).as_array().map(Vec::len), Some(2));
    assert_eq!(node.wallet_error_code("", "lockunspent", json!([false, kept])), -8);
    let limited = json!([0, 999, [mine], true, { "maximumCount": 1, "minimumAmount": 50 }]);
    assert_eq!(node.wallet_call("", "listunspent", limited).as_array().map(Vec::len), Some(1));

    let chosen = json!([{ "txid": coins[1]["txid"], "vout": coins[1]["vout"] }]);
    let options = json!({ "inputs": chosen, "change_position": 0, "fee_rate": 2 });
    let sent = node.wallet_call("", "send", json!({ "outputs": { one: 3 }, "options": options }));
    let rendered = node.call("getrawtransaction", json!([sent["txid"], 1]));
    assert_eq!(rendered["vin"].as_array().map(Vec::len), Some(1));
    assert_eq!(rendered["vin"][0]["txid"], coins[1]["txid"]);
    assert_eq!(text(&rendered["vout"][1]["value"]), "3.00000000");

    let all = node.wallet_call("", "sendall", json!({ "recipients": [other], "fee_rate": 1 }));
    assert_eq!(all["complete"], json!(true));
    assert_eq!(
        text(&node.wallet_call("", "getbalance", json!([]))),
        "50.00000000",
        "the locked coin remains"
    );
    node.wallet_call("", "lockunspent", json!([true]));
    assert_eq!(node.wallet_error_code("", "sendtoaddress", json!([one, 51])), -6);
    for (method, params, code) in [
        ("sendmany", json!(["x", { one: 1 }]), -8),
        ("sendmany", json!(["", { one: 0 }]), -6),
        ("sendmany", json!(["", { one: 1 }, 1, "", [other]]), -8),
        ("send", json!([{ one: 1 }, null, "unset", null, { "inputz": [] }]), -3),
        ("send", json!([[{ one: 1 }, { one: 2 }]]), -8),
        ("sendall", json!([[]]), -8),
        (
            "sendall",
            json!({ "recipients": [other], "options": { "inputs": kept, "minconf": 1 } }),
            -8,
        ),
        (
            "sendall",
            json!({ "recipients": [other], "options": { "inputs": kept, "maxconf": 9 } }),
            -8,
        ),
    ] {
        assert_eq!(node.wallet_error_code("", method, params.clone()), code, "{method} {params}");
    }
}

#[test]
fn fees_are_bumped_by_rbf_and_cpfp() {
    let node = Node::new();
    node.mine_to_wallet("", 3);
    let external = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    let first = node.wallet_call(
        "",
        "sendtoaddress",
        json!({ "address": external, "amount": 5, "comment": "a" }),
    );
    assert_eq!(
        node.wallet_error_code("", "abandontransaction", json!([first])),
        -5,
        "the transaction is in the mempool"
    );
    assert_eq!(node.wallet_error_code("", "bumpfee", json!([first, { "fee_rate": "0.5" }])), -8);
    let raised = node.wallet_call("", "bumpfee", json!([first, { "fee_rate": 20 }]));
    assert!(raised["fee"].as_f64() > raised["origfee"].as_f64());
    assert_eq!(node.call("getrawmempool", json!([])), json!([raised["txid"]]));
    let old = node.wallet_call("", "gettransaction", json!([first]));
    assert_eq!((&old["replaced_by_txid"], &old["confirmations"]), (&raised["txid"], &json!(0)));
    assert_eq!(old["mempoolconflicts"], json!([raised["txid"]]));
    let new = node.wallet_call("", "gettransaction", json!([raised["txid"]]));
    assert_eq!((&new["replaces_txid"], &new["comment"]), (&first, &json!("a")));
    assert_eq!(text(&new["amount"]), "-5.00000000");
    let prepared = node.wallet_call("", "psbtbumpfee", json!([raised["txid"]]));
    assert!(prepared["fee"].as_f64() > raised["fee"].as_f64());

    let child = node.wallet_call("", "bumpfeebychild", json!([raised["txid"], 100]));
    let entry = node.call("getmempoolentry", json!([child["txid"]]));
    let rate = entry["fees"]["ancestor"].as_f64().expect("number") * 1e8
        / entry["ancestorsize"].as_f64().expect("number");
    assert!((100.0..105.0).contains(&rate), "{rate}");
    assert_eq!(
        node.wallet_error_code("", "bumpfee", json!([raised["txid"]])),
        -8,
        "the transaction has a descendant"
    );
    let block = node.call("generatetoaddress", json!([1, external]));
    assert_eq!(block.as_array().map(Vec::len), Some(1));
    assert_eq!(
        node.wallet_call("", "gettransaction", json!([first]))["confirmations"],
        json!(-1),
        "a conflict"
    );
}

/// A change address listed in `outputs` must become the change, not a second output beside it.
#[test]
fn bumpfee_with_outputs_creates_one_change_output() {
    let node = Node::new();
    node.mine_to_wallet("", 1);
    let external = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    let first = node.wallet_call("", "sendtoaddress", json!([external, 9]));
    let made = node.call("getrawtransaction", json!([first, 1]));
    let change = &made["vout"][1]["scriptPubKey"]["address"];
    let change = change.as_str().expect("an address").to_owned();
    let options = json!({ "fee_rate": 20, "outputs": [{ external: 9 }, { (&change): 41 }] });
    let raised = node.wallet_call("", "bumpfee", json!([first, options]));
    let made = node.call("getrawtransaction", json!([raised["txid"], 1]));
    assert_eq!(made["vout"].as_array().map(Vec::len), Some(2));
    // Everything returns to the wallet, minus the fee.
    let options = json!({ "fee_rate": 40, "outputs": [{ (&change): 50 }] });
    let raised = node.wallet_call("", "bumpfee", json!([raised["txid"], options]));
    let made = node.call("getrawtransaction", json!([raised["txid"], 1]));
    assert_eq!(made["vout"].as_array().map(Vec::len), Some(1));
    assert_eq!(made["vout"][0]["scriptPubKey"]["address"], change);
}

/// The original fee must not come back as an extra output.
#[test]
fn bumpfee_of_a_self_transfer_deducts_from_its_output() {
    let node = Node::new();
    node.mine_to_wallet("", 2);
    let external = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    let parent = node.wallet_call("", "sendtoaddress", json!([external, 5]));
    let child = node.wallet_call("", "bumpfeebychild", json!([parent, 100]));
    let options = json!({ "fee_rate": 300 });
    let raised = node.wallet_call("", "bumpfee", json!([child["txid"], options]));
    let made = node.call("getrawtransaction", json!([raised["txid"], 1]));
    assert_eq!(made["vout"].as_array().map(Vec::len), Some(1));
    let entry = node.call("getmempoolentry", json!([raised["txid"]]));
    assert_eq!(entry["fees"]["base"], raised["fee"]);
}

#[test]
fn transaction_dropped_from_the_mempool_can_be_abandoned() {
    let node = Node::new();
    let mine = node.mine_to_wallet("", 2);
    let external = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    // Spend the latest coinbase, which disappears when its block is disconnected.
    let coins = node.wallet_call("", "listunspent", json!([1, 1]));
    let options = json!({ "inputs": [{ "txid": coins[0]["txid"], "vout": 0 }] });
    let sent =
        node.wallet_call("", "send", json!({ "outputs": { external: 3 }, "options": options }));
    let tip = node.call("getbestblockhash", json!([]));
    node.call("invalidateblock", json!([tip]));
    let lost = node.wallet_call("", "gettransaction", json!([sent["txid"]]));
    assert_eq!((&lost["trusted"], lost.get("blockhash")), (&json!(false), None));
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
    node.wallet_call("", "abandontransaction", json!([sent["txid"]]));
    let abandoned = node.wallet_call("", "gettransaction", json!([sent["txid"]]));
    assert_eq!(abandoned["details"][0]["abandoned"], json!(true));
    assert_eq!(text(&node.wallet_call("", "getbalance", json!([]))), "50.00000000");
    assert!(mine.is_string());
}

/// If a stuck transaction reserves coins, the insufficient-funds error must name it.
#[test]
fn insufficient_funds_error_names_a_stuck_transaction() {
    let node = Node::new();
    let mine = node.mine_to_wallet("", 1);
    let external = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    node.call("createwallet", json!(["payer"]));
    node.mine_to_wallet("payer", 1);
    let payers_block = node.call("getbestblockhash", json!([]));
    node.wallet_call("payer", "sendtoaddress", json!([mine, 30]));
    node.call("generatetoaddress", json!([1, external]));
    let stuck = node.wallet_call("", "sendtoaddress", json!([external, 75]));
    node.call("invalidateblock", json!([payers_block]));
    let response = node.request_at("/wallet/", "sendtoaddress", json!([external, 20]));
    let message = response["error"]["message"].as_str().expect("error message");
    let advice = format!("abandontransaction {}`", stuck.as_str().expect("string"));
    assert!(message.contains(&advice), "{message}");
    node.wallet_call("", "abandontransaction", json!([stuck]));
    node.wallet_call("", "sendtoaddress", json!([external, 20]));
}

/// A new encrypted wallet must give addresses while locked. A backup made before the first address
/// must find later payments, and must not reveal a used address.
#[test]
fn backup_of_a_new_encrypted_wallet_finds_later_payments() {
    let node = Node::new();
    let made = json!({ "wallet_name": "shop", "passphrase": "pw" });
    node.call("createwallet", made);
    let copy = node.dir.path().join("copy.json");
    node.wallet_call("shop", "backupwallet", json!([copy]));
    let paid = node.mine_to_wallet("shop", 2);
    node.call("restorewallet", json!(["again", copy]));
    assert_ne!(node.wallet_call("again", "getnewaddress", json!([])), paid);
    let balance = node.wallet_call("again", "getbalance", json!([]));
    assert_eq!(text(&balance), "100.00000000");
}

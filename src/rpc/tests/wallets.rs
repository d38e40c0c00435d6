//! Multiple wallets, spending and fee bumping.

use serde_json::{Value, json};

use super::Node;
use super::schema::assert_as_described;

impl Node {
    /// Calls a wallet method that must succeed, and checks the result against its schema.
    pub(super) fn ask(&self, wallet: &str, method: &str, params: Value) -> Value {
        let mut answer = self.request_at(&format!("/wallet/{wallet}"), method, params);
        assert_eq!(answer.get("error"), None, "{wallet} {method}");
        assert_as_described(method, &answer["result"]);
        answer["result"].take()
    }

    pub(super) fn refusal(&self, wallet: &str, method: &str, params: Value) -> i64 {
        let answer = self.request_at(&format!("/wallet/{wallet}"), method, params);
        let code = answer["error"]["code"].as_i64();
        code.unwrap_or_else(|| panic!("{method} succeeded: {answer}"))
    }

    /// Mines `blocks` blocks to a new address of the wallet, and returns the address.
    pub(super) fn rich(&self, wallet: &str, blocks: u32) -> Value {
        let address = self.ask(wallet, "getnewaddress", json!([]));
        self.call("generatetoaddress", json!([blocks, address]));
        address
    }
}

pub(super) fn text(value: &Value) -> String {
    value.to_string()
}

#[test]
fn wallets_are_made_loaded_and_told_apart() {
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
    let mine = node.rich("shop", 2);
    assert_eq!(
        text(&node.ask("shop", "getbalance", json!([]))),
        "100.00000000"
    );
    assert_eq!(text(&node.ask("", "getbalance", json!([]))), "0.00000000");
    assert_eq!(node.refusal("none", "getbalance", json!([])), -18);
    let info = node.ask("shop", "getwalletinfo", json!([]));
    assert_eq!(
        (&info["walletname"], &info["txcount"]),
        (&json!("shop"), &json!(2))
    );

    node.call("unloadwallet", json!(["shop"]));
    assert_eq!(
        node.call("getbalance", json!([])),
        node.ask("", "getbalance", json!([]))
    );
    assert_eq!(node.refusal("shop", "getbalance", json!([])), -18);
    let known = node.call("listwalletdir", json!([]));
    assert_eq!(known["wallets"][1]["name"], json!("shop"));
    node.call("loadwallet", json!(["shop"]));
    assert_eq!(
        text(&node.ask("shop", "getbalance", json!([]))),
        "100.00000000"
    );

    let copy = node.folder.path().join("copy.json");
    node.ask("shop", "backupwallet", json!([copy]));
    assert_eq!(
        node.refusal("shop", "backupwallet", json!(["copy.json"])),
        -8
    );
    node.call("restorewallet", json!(["again", copy]));
    assert_eq!(node.code("restorewallet", json!(["again", copy])), -36);
    let info = node.ask("again", "getaddressinfo", json!([mine]));
    assert_eq!(info["ismine"], json!(true));
}

#[test]
fn payments_to_many_from_chosen_coins_and_of_everything() {
    let node = Node::new();
    let mine = node.rich("", 4);
    let (one, other) = (
        "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn",
        "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8",
    );
    let many = json!({ "amounts": { one: 1, other: 2 }, "subtractfeefrom": [other], "fee_rate": 10, "verbose": true });
    let sent = node.ask("", "sendmany", many);
    let shown = node.call("getrawtransaction", json!([sent["txid"], 1]));
    assert_eq!(text(&shown["vout"][0]["value"]), "1.00000000");
    let paid = shown["vout"][1]["value"].as_f64().expect("n") + sent["fee"].as_f64().expect("n");
    assert!((paid - 2.0).abs() < 1e-9);

    let coins = node.ask("", "listunspent", json!([1]));
    let coins = coins.as_array().expect("a list").clone();
    assert_eq!(coins.len(), 3);
    let kept = json!([{ "txid": coins[0]["txid"], "vout": coins[0]["vout"] }]);
    node.ask("", "lockunspent", json!([false, kept]));
    assert_eq!(node.ask("", "listlockunspent", json!([])), kept);
    assert_eq!(
        node.ask("", "listunspent", json!([1]))
            .as_array()
            .map(Vec::len),
        Some(2)
    );
    assert_eq!(node.refusal("", "lockunspent", json!([false, kept])), -8);
    let limited = json!([0, 999, [mine], true, { "maximumCount": 1, "minimumAmount": 50 }]);
    assert_eq!(
        node.ask("", "listunspent", limited)
            .as_array()
            .map(Vec::len),
        Some(1)
    );

    let chosen = json!([{ "txid": coins[1]["txid"], "vout": coins[1]["vout"] }]);
    let options = json!({ "inputs": chosen, "change_position": 0, "fee_rate": 2 });
    let sent = node.ask(
        "",
        "send",
        json!({ "outputs": { one: 3 }, "options": options }),
    );
    let shown = node.call("getrawtransaction", json!([sent["txid"], 1]));
    assert_eq!(shown["vin"].as_array().map(Vec::len), Some(1));
    assert_eq!(shown["vin"][0]["txid"], coins[1]["txid"]);
    assert_eq!(text(&shown["vout"][1]["value"]), "3.00000000");

    let all = node.ask(
        "",
        "sendall",
        json!({ "recipients": [other], "fee_rate": 1 }),
    );
    assert_eq!(all["complete"], json!(true));
    assert_eq!(
        text(&node.ask("", "getbalance", json!([]))),
        "50.00000000",
        "the locked coin remains"
    );
    node.ask("", "lockunspent", json!([true]));
    assert_eq!(node.refusal("", "sendtoaddress", json!([one, 51])), -6);
    for (method, params, code) in [
        ("sendmany", json!(["x", { one: 1 }]), -8),
        ("sendmany", json!(["", { one: 0 }]), -3),
        ("sendmany", json!(["", { one: 1 }, 1, "", [other]]), -8),
        (
            "send",
            json!([{ one: 1 }, null, "unset", null, { "inputz": [] }]),
            -3,
        ),
        ("send", json!([[{ one: 1 }, { one: 2 }]]), -8),
        ("sendall", json!([[]]), -8),
        (
            "sendall",
            json!({ "recipients": [other], "options": { "inputs": kept, "minconf": 0 } }),
            -8,
        ),
        (
            "sendall",
            json!({ "recipients": [other], "options": { "inputs": kept, "maxconf": 9 } }),
            -8,
        ),
    ] {
        assert_eq!(
            node.refusal("", method, params.clone()),
            code,
            "{method} {params}"
        );
    }
}

#[test]
fn fees_are_raised_by_replacement_and_by_a_child() {
    let node = Node::new();
    node.rich("", 3);
    let stranger = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    let first = node.ask(
        "",
        "sendtoaddress",
        json!({ "address": stranger, "amount": 5, "comment": "a" }),
    );
    assert_eq!(
        node.refusal("", "abandontransaction", json!([first])),
        -5,
        "the transaction is in the mempool"
    );
    assert_eq!(
        node.refusal("", "bumpfee", json!([first, { "fee_rate": "0.5" }])),
        -8
    );
    let raised = node.ask("", "bumpfee", json!([first, { "fee_rate": 20 }]));
    assert!(raised["fee"].as_f64() > raised["origfee"].as_f64());
    assert_eq!(
        node.call("getrawmempool", json!([])),
        json!([raised["txid"]])
    );
    let old = node.ask("", "gettransaction", json!([first]));
    assert_eq!(
        (&old["replaced_by_txid"], &old["confirmations"]),
        (&raised["txid"], &json!(0))
    );
    assert_eq!(old["mempoolconflicts"], json!([raised["txid"]]));
    let new = node.ask("", "gettransaction", json!([raised["txid"]]));
    assert_eq!(
        (&new["replaces_txid"], &new["comment"]),
        (&first, &json!("a"))
    );
    assert_eq!(text(&new["amount"]), "-5.00000000");
    let prepared = node.ask("", "psbtbumpfee", json!([raised["txid"]]));
    assert!(prepared["fee"].as_f64() > raised["fee"].as_f64());

    let child = node.ask("", "bumpfeebychild", json!([raised["txid"], 100]));
    let entry = node.call("getmempoolentry", json!([child["txid"]]));
    let rate = entry["fees"]["ancestor"].as_f64().expect("n") * 1e8
        / entry["ancestorsize"].as_f64().expect("n");
    assert!((100.0..105.0).contains(&rate), "{rate}");
    assert_eq!(
        node.refusal("", "bumpfee", json!([raised["txid"]])),
        -8,
        "the transaction has a descendant"
    );
    let block = node.call("generatetoaddress", json!([1, stranger]));
    assert_eq!(block.as_array().map(Vec::len), Some(1));
    assert_eq!(
        node.ask("", "gettransaction", json!([first]))["confirmations"],
        json!(-1),
        "a conflict"
    );
}

/// A change address listed in `outputs` must become the change, not a second output beside it.
#[test]
fn a_raised_payment_has_one_change_whatever_outputs_are_named() {
    let node = Node::new();
    node.rich("", 1);
    let stranger = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    let first = node.ask("", "sendtoaddress", json!([stranger, 9]));
    let made = node.call("getrawtransaction", json!([first, 1]));
    let change = &made["vout"][1]["scriptPubKey"]["address"];
    let change = change.as_str().expect("an address").to_owned();
    let options = json!({ "fee_rate": 20, "outputs": [{ stranger: 9 }, { (&change): 41 }] });
    let raised = node.ask("", "bumpfee", json!([first, options]));
    let made = node.call("getrawtransaction", json!([raised["txid"], 1]));
    assert_eq!(made["vout"].as_array().map(Vec::len), Some(2));
    // Everything returns to the wallet, minus the fee.
    let options = json!({ "fee_rate": 40, "outputs": [{ (&change): 50 }] });
    let raised = node.ask("", "bumpfee", json!([raised["txid"], options]));
    let made = node.call("getrawtransaction", json!([raised["txid"], 1]));
    assert_eq!(made["vout"].as_array().map(Vec::len), Some(1));
    assert_eq!(made["vout"][0]["scriptPubKey"]["address"], change);
}

/// The original fee must not come back as an extra output.
#[test]
fn a_payment_to_the_wallet_itself_is_raised_from_what_it_pays() {
    let node = Node::new();
    node.rich("", 2);
    let stranger = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    let parent = node.ask("", "sendtoaddress", json!([stranger, 5]));
    let child = node.ask("", "bumpfeebychild", json!([parent, 100]));
    let options = json!({ "fee_rate": 300 });
    let raised = node.ask("", "bumpfee", json!([child["txid"], options]));
    let made = node.call("getrawtransaction", json!([raised["txid"], 1]));
    assert_eq!(made["vout"].as_array().map(Vec::len), Some(1));
    let entry = node.call("getmempoolentry", json!([raised["txid"]]));
    assert_eq!(entry["fees"]["base"], raised["fee"]);
}

#[test]
fn what_the_mempool_dropped_is_sent_again_or_given_up() {
    let node = Node::new();
    let mine = node.rich("", 2);
    let stranger = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    // Spend the latest coinbase, which disappears when its block is disconnected.
    let coins = node.ask("", "listunspent", json!([1, 1]));
    let options = json!({ "inputs": [{ "txid": coins[0]["txid"], "vout": 0 }] });
    let sent = node.ask(
        "",
        "send",
        json!({ "outputs": { stranger: 3 }, "options": options }),
    );
    let tip = node.call("getbestblockhash", json!([]));
    node.call("invalidateblock", json!([tip]));
    let lost = node.ask("", "gettransaction", json!([sent["txid"]]));
    assert_eq!(
        (&lost["trusted"], lost.get("blockhash")),
        (&json!(false), None)
    );
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
    node.ask("", "abandontransaction", json!([sent["txid"]]));
    let given_up = node.ask("", "gettransaction", json!([sent["txid"]]));
    assert_eq!(given_up["details"][0]["abandoned"], json!(true));
    assert_eq!(
        node.refusal("", "abandontransaction", json!([sent["txid"]])),
        -5
    );
    assert_eq!(text(&node.ask("", "getbalance", json!([]))), "50.00000000");
    assert!(mine.is_string());
}

/// If a stuck transaction reserves coins, the insufficient-funds error must name it.
#[test]
fn a_payment_that_holds_coins_and_cannot_be_mined_is_named() {
    let node = Node::new();
    node.rich("", 2);
    let stranger = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    let stuck = node.ask("", "sendtoaddress", json!([stranger, 75]));
    let tip = node.call("getbestblockhash", json!([]));
    node.call("invalidateblock", json!([tip]));
    let answer = node.request("sendtoaddress", json!([stranger, 20]));
    let message = answer["error"]["message"].as_str().expect("refused");
    let advice = format!("abandontransaction {}`", stuck.as_str().expect("a text"));
    assert!(message.contains(&advice), "{message}");
    node.ask("", "abandontransaction", json!([stuck]));
    node.ask("", "sendtoaddress", json!([stranger, 20]));
}

/// A new encrypted wallet must give addresses while locked. A backup made before the first address
/// must find later payments, and must not reveal a used address.
#[test]
fn a_new_wallet_has_addresses_and_its_copy_finds_what_they_were_paid() {
    let node = Node::new();
    let made = json!({ "wallet_name": "shop", "passphrase": "pw" });
    node.call("createwallet", made);
    let copy = node.folder.path().join("copy.json");
    node.ask("shop", "backupwallet", json!([copy]));
    let paid = node.rich("shop", 2);
    node.call("restorewallet", json!(["again", copy]));
    assert_ne!(node.ask("again", "getnewaddress", json!([])), paid);
    let balance = node.ask("again", "getbalance", json!([]));
    assert_eq!(text(&balance), "100.00000000");
}

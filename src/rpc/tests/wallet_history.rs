//! Wallet history, including after reorgs and replacements.

use std::sync::atomic::Ordering;

use serde_json::{Value, json};

use super::Node;
use super::wallets::text;

#[test]
fn history_has_categories_fees_labels_and_comments() {
    let node = Node::new();
    let mine = node.rich("", 3);
    let rent = node.ask("", "getnewaddress", json!(["rent"]));
    let stranger = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    node.ask("", "setlabel", json!([stranger, "landlord"]));
    let sent = json!({
        "address": stranger, "amount": 7, "comment": "May", "comment_to": "Ms X", "fee_rate": "1.5",
    });
    let txid = node.ask("", "sendtoaddress", sent);
    let waiting = node.ask("", "gettransaction", json!([txid, false, true]));
    assert_eq!(text(&waiting["amount"]), "-7.00000000");
    assert_eq!(
        (&waiting["confirmations"], &waiting["trusted"]),
        (&json!(0), &json!(true))
    );
    assert_eq!(
        (&waiting["comment"], &waiting["to"]),
        (&json!("May"), &json!("Ms X"))
    );
    assert_eq!(waiting["details"][0]["label"], json!("landlord"));
    assert_eq!(waiting["decoded"]["txid"], txid);
    let size = node.call("getmempoolentry", json!([txid]))["vsize"]
        .as_f64()
        .expect("n");
    let fee = -waiting["fee"].as_f64().expect("n") * 1e8;
    assert!(
        fee >= size * 1.5 && fee < size * 1.5 + 5.0,
        "{fee} for {size}"
    );

    let block = node.call("generatetoaddress", json!([1, rent]))[0].clone();
    let known = node.ask("", "gettransaction", json!([txid]));
    assert_eq!(
        (&known["blockhash"], &known["confirmations"]),
        (&block, &json!(1))
    );
    let listed = node.ask("", "listtransactions", json!(["*", 100]));
    let kinds: Vec<&str> = listed
        .as_array()
        .expect("a list")
        .iter()
        .map(|one| one["category"].as_str().expect("a text"))
        .collect();
    assert_eq!(
        kinds,
        ["generate", "generate", "generate", "generate", "send"]
    );
    let skipped = node.ask("", "listtransactions", json!(["*", 2, 1]));
    assert_eq!(skipped.as_array().map(Vec::len), Some(2));
    assert_eq!(skipped[1]["category"], json!("generate"));
    let labelled = node.ask("", "listtransactions", json!(["rent"]));
    assert_eq!(
        (labelled.as_array().map(Vec::len), &labelled[0]["address"]),
        (Some(1), &rent)
    );

    let since = node.ask(
        "",
        "listsinceblock",
        json!([node.call("getblockhash", json!([3]))]),
    );
    assert_eq!(since["transactions"].as_array().map(Vec::len), Some(2));
    assert_eq!(since["lastblock"], block);
    let labels = node.ask("", "listlabels", json!([]));
    assert_eq!(labels, json!(["", "landlord", "rent"]));
    assert_eq!(
        node.ask("", "getaddressesbylabel", json!(["rent"]))[rent.as_str().expect("a text")],
        json!({ "purpose": "receive" })
    );
    assert_eq!(
        text(&node.ask("", "getreceivedbyaddress", json!([mine]))),
        "150.00000000"
    );
    let by_label = node.ask("", "getreceivedbylabel", json!(["rent"]));
    assert!(text(&by_label).starts_with("50.0000"), "{by_label}");
    let by_address = node.ask("", "listreceivedbyaddress", json!([]));
    assert_eq!(by_address.as_array().map(Vec::len), Some(2));
    node.ask("", "listreceivedbylabel", json!([1, true]));
    let groups = node.ask("", "listaddressgroupings", json!([]));
    assert_eq!(groups.as_array().map(Vec::len), Some(2), "{groups}");
    let info = node.ask("", "getaddressinfo", json!([mine]));
    assert_eq!(
        (&info["hdkeypath"], &info["ischange"]),
        (&json!("m/44h/1h/0h/0/0"), &json!(false))
    );
}

/// ```text
/// 1 ─ 2 ─ 3 ─ 4 (transaction)
///           └ 4' ─ 5'
/// ```
#[test]
fn w06_the_books_follow_reorganisations() {
    let node = Node::new();
    let mine = node.rich("", 3);
    let other = node.ask("", "getnewaddress", json!([]));
    let txid = node.ask("", "sendtoaddress", json!([other, 20]));
    let block = node.call("generatetoaddress", json!([1, mine]))[0].clone();
    let confirmed = node.ask("", "getbalances", json!([]));
    node.call("invalidateblock", json!([block]));
    let pending = node.ask("", "gettransaction", json!([txid]));
    assert_eq!(
        (&pending["confirmations"], pending.get("blockhash")),
        (&json!(0), None)
    );
    assert_eq!(
        text(&node.ask("", "getbalance", json!([]))),
        "150.00000000",
        "unconfirmed change is trusted"
    );
    let removed = node.ask("", "listsinceblock", json!([block]));
    assert_eq!(
        removed["removed"]
            .as_array()
            .map(|list| list.iter().any(|one| one["txid"] == txid)),
        Some(true)
    );
    node.call("reconsiderblock", json!([block]));
    assert_eq!(node.ask("", "getbalances", json!([])), confirmed);
    assert_eq!(
        node.ask("", "gettransaction", json!([txid]))["blockhash"],
        block
    );
    let before = node.ask("", "listtransactions", json!(["*", 100]));
    node.ask("", "rescanblockchain", json!([]));
    assert_eq!(node.ask("", "getbalances", json!([])), confirmed);
    let after = node.ask("", "listtransactions", json!(["*", 100]));
    assert_eq!(
        before.as_array().map(Vec::len),
        after.as_array().map(Vec::len)
    );
}

/// Wallet timestamps must use the node's clock, or mock-time tests would see them years apart from
/// block times.
#[test]
fn a_payment_has_the_time_of_the_node() {
    let node = Node::new();
    node.rich("", 2);
    node.call("createwallet", json!(["other"]));
    let theirs = node.ask("other", "getnewaddress", json!([]));
    let time = node.chain.clock.load(Ordering::Relaxed);
    let txid = node.ask("", "sendtoaddress", json!([theirs, 1]));
    for wallet in ["", "other"] {
        let shown = node.ask(wallet, "gettransaction", json!([txid]));
        assert_eq!(
            (&shown["time"], &shown["timereceived"]),
            (&json!(time), &json!(time))
        );
    }
}

/// A deposit confirms, and then a reorg replaces it with a conflicting transaction.
#[test]
fn a_deposit_that_left_the_chain_for_good_is_listed_as_removed() {
    let node = Node::new();
    node.rich("", 2);
    node.call("createwallet", json!(["shop"]));
    let theirs = node.ask("shop", "getnewaddress", json!([]));
    let deposit = node.ask("", "sendtoaddress", json!([theirs, 5]));
    let block = node.call("generatetoaddress", json!([1, theirs]))[0].clone();
    let since = |block: &Value| node.ask("shop", "listsinceblock", json!([block]));
    assert_eq!(since(&block)["removed"], json!([]));
    node.call("invalidateblock", json!([block]));
    let other = node.ask("", "bumpfee", json!([deposit]))["txid"].clone();
    let tip = node.call("generatetoaddress", json!([1, theirs]))[0].clone();

    let listed = since(&block);
    let of = |list: &Value| -> Vec<(String, Value)> {
        let all = list.as_array().expect("a list").iter();
        all.map(|one| (one["category"].to_string(), one["txid"].clone()))
            .collect()
    };
    let kinds = of(&listed["removed"]);
    assert_eq!(kinds.len(), 2, "{listed}");
    assert_eq!(kinds[0].0, "\"orphan\"");
    assert_eq!(kinds[1], ("\"receive\"".to_owned(), deposit));
    assert_eq!(of(&listed["transactions"])[1].1, other);
    assert_eq!(listed["lastblock"], tip);
}

/// If replaced transactions sorted last, they would push new deposits out of the default ten
/// entries.
#[test]
fn a_payment_that_was_replaced_keeps_its_place_in_the_list() {
    let node = Node::new();
    let mine = node.rich("", 2);
    let stranger = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    let later = || {
        let clock = &node.chain.clock;
        clock.fetch_add(600, Ordering::Relaxed)
    };
    later();
    let first = node.ask("", "sendtoaddress", json!([stranger, 5]));
    let raised = node.ask("", "bumpfee", json!([first]))["txid"].clone();
    let newest = || node.ask("", "listtransactions", json!(["*", 1]))[0]["txid"].clone();
    assert_eq!(newest(), raised);
    later();
    node.call("generatetoaddress", json!([1, mine]));
    let listed = node.ask("", "listtransactions", json!([]));
    let listed = listed.as_array().expect("a list").iter();
    let ids: Vec<&Value> = listed.map(|one| &one["txid"]).collect();
    assert_eq!(ids.len(), 5);
    assert_eq!((ids[2], ids[4]), (&first, &raised));
}

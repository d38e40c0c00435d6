//! Wallet history, including after reorgs and replacements.

use std::sync::atomic::Ordering;

use serde_json::{Value, json};

use crate::tests::Node;

use super::spending::text;

#[test]
fn history_has_categories_fees_labels_and_comments() {
    let node = Node::new();
    let mine = node.mine_to_wallet("", 3);
    let rent = node.wallet_call("", "getnewaddress", json!(["rent"]));
    let external = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    node.wallet_call("", "setlabel", json!([external, "landlord"]));
    let sent = json!({
        "address": external, "amount": 7, "comment": "May", "comment_to": "Ms X", "fee_rate": "1.5",
    });
    let txid = node.wallet_call("", "sendtoaddress", sent);
    let unconfirmed = node.wallet_call("", "gettransaction", json!([txid, false, true]));
    assert_eq!(text(&unconfirmed["amount"]), "-7.00000000");
    assert_eq!((&unconfirmed["confirmations"], &unconfirmed["trusted"]), (&json!(0), &json!(true)));
    assert_eq!((&unconfirmed["comment"], &unconfirmed["to"]), (&json!("May"), &json!("Ms X")));
    assert_eq!(unconfirmed["details"][0]["label"], json!("landlord"));
    assert_eq!(unconfirmed["decoded"]["txid"], txid);
    let size = node.call("getmempoolentry", json!([txid]))["vsize"].as_f64().expect("number");
    let fee = -unconfirmed["fee"].as_f64().expect("number") * 1e8;
    assert!(fee >= size * 1.5 && fee < size * 1.5 + 5.0, "{fee} for {size}");

    let block = node.call("generatetoaddress", json!([1, rent]))[0].clone();
    let known = node.wallet_call("", "gettransaction", json!([txid]));
    assert_eq!((&known["blockhash"], &known["confirmations"]), (&block, &json!(1)));
    let listed = node.wallet_call("", "listtransactions", json!(["*", 100]));
    let kinds: Vec<&str> = listed
        .as_array()
        .expect("array")
        .iter()
        .map(|one| one["category"].as_str().expect("string"))
        .collect();
    assert_eq!(kinds, ["generate", "generate", "generate", "generate", "send"]);
    let skipped = node.wallet_call("", "listtransactions", json!(["*", 2, 1]));
    assert_eq!(skipped.as_array().map(Vec::len), Some(2));
    assert_eq!(skipped[1]["category"], json!("generate"));
    let labelled = node.wallet_call("", "listtransactions", json!(["rent"]));
    assert_eq!((labelled.as_array().map(Vec::len), &labelled[0]["address"]), (Some(1), &rent));

    let since =
        node.wallet_call("", "listsinceblock", json!([node.call("getblockhash", json!([3]))]));
    assert_eq!(since["transactions"].as_array().map(Vec::len), Some(2));
    assert_eq!(since["lastblock"], block);
    let labels = node.wallet_call("", "listlabels", json!([]));
    assert_eq!(labels, json!(["", "landlord", "rent"]));
    assert_eq!(
        node.wallet_call("", "getaddressesbylabel", json!(["rent"]))
            [rent.as_str().expect("string")],
        json!({ "purpose": "receive" })
    );
    assert_eq!(text(&node.wallet_call("", "getreceivedbyaddress", json!([mine]))), "150.00000000");
    let by_label = node.wallet_call("", "getreceivedbylabel", json!(["rent"]));
    assert!(text(&by_label).starts_with("50.0000"), "{by_label}");
    let by_address = node.wallet_call("", "listreceivedbyaddress", json!([]));
    assert_eq!(by_address.as_array().map(Vec::len), Some(2));
    node.wallet_call("", "listreceivedbylabel", json!([1, true]));
    let groups = node.wallet_call("", "listaddressgroupings", json!([]));
    assert_eq!(groups.as_array().map(Vec::len), Some(2), "{groups}");
    let info = node.wallet_call("", "getaddressinfo", json!([mine]));
    assert_eq!((&info["hdkeypath"], &info["ischange"]), (&json!("m/44h/1h/0h/0/0"), &json!(false)));
}

/// ```text
/// 1 ─ 2 ─ 3 ─ 4 (transaction)
///           └ 4' ─ 5'
/// ```
///
/// Covers scenario W6.
#[test]
fn wallet_history_follows_reorgs() {
    let node = Node::new();
    let mine = node.mine_to_wallet("", 3);
    let other = node.wallet_call("", "getnewaddress", json!([]));
    let txid = node.wallet_call("", "sendtoaddress", json!([other, 20]));
    let block = node.call("generatetoaddress", json!([1, mine]))[0].clone();
    let confirmed = node.wallet_call("", "getbalances", json!([]));
    node.call("invalidateblock", json!([block]));
    let pending = node.wallet_call("", "gettransaction", json!([txid]));
    assert_eq!((&pending["confirmations"], pending.get("blockhash")), (&json!(0), None));
    assert_eq!(
        text(&node.wallet_call("", "getbalance", json!([]))),
        "150.00000000",
        "unconfirmed change is trusted"
    );
    let removed = node.wallet_call("", "listsinceblock", json!([block]));
    assert_eq!(
        removed["removed"].as_array().map(|list| list.iter().any(|one| one["txid"] == txid)),
        Some(true)
    );
    node.call("reconsiderblock", json!([block]));
    assert_eq!(node.wallet_call("", "getbalances", json!([])), confirmed);
    assert_eq!(node.wallet_call("", "gettransaction", json!([txid]))["blockhash"], block);
    let before = node.wallet_call("", "listtransactions", json!(["*", 100]));
    node.wallet_call("", "rescanblockchain", json!([]));
    assert_eq!(node.wallet_call("", "getbalances", json!([])), confirmed);
    let after = node.wallet_call("", "listtransactions", json!(["*", 100]));
    assert_eq!(before.as_array().map(Vec::len), after.as_array().map(Vec::len));
}

/// Wallet timestamps must use the node's clock, or mock-time tests would see them years apart from
/// block times.
#[test]
fn wallet_timestamps_use_the_node_clock() {
    let node = Node::new();
    node.mine_to_wallet("", 2);
    node.call("createwallet", json!(["other"]));
    let theirs = node.wallet_call("other", "getnewaddress", json!([]));
    let time = node.chain.clock.load(Ordering::Relaxed);
    let txid = node.wallet_call("", "sendtoaddress", json!([theirs, 1]));
    for wallet in ["", "other"] {
        let rendered = node.wallet_call(wallet, "gettransaction", json!([txid]));
        assert_eq!((&rendered["time"], &rendered["timereceived"]), (&json!(time), &json!(time)));
    }
}

/// A deposit confirms, and then a reorg replaces it with a conflicting transaction.
#[test]
fn deposit_replaced_in_a_reorg_is_listed_as_removed() {
    let node = Node::new();
    node.mine_to_wallet("", 2);
    node.call("createwallet", json!(["shop"]));
    let theirs = node.wallet_call("shop", "getnewaddress", json!([]));
    let deposit = node.wallet_call("", "sendtoaddress", json!([theirs, 5]));
    let block = node.call("generatetoaddress", json!([1, theirs]))[0].clone();
    let since = |block: &Value| node.wallet_call("shop", "listsinceblock", json!([block]));
    assert_eq!(since(&block)["removed"], json!([]));
    node.call("invalidateblock", json!([block]));
    let other = node.wallet_call("", "bumpfee", json!([deposit]))["txid"].clone();
    let tip = node.call("generatetoaddress", json!([1, theirs]))[0].clone();

    let listed = since(&block);
    let of = |list: &Value| -> Vec<(String, Value)> {
        let all = list.as_array().expect("array").iter();
        all.map(|one| (one["category"].to_string(), one["txid"].clone())).collect()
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
fn replaced_transaction_keeps_its_position_in_the_history() {
    let node = Node::new();
    let mine = node.mine_to_wallet("", 2);
    let external = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";
    let later = || {
        let clock = &node.chain.clock;
        clock.fetch_add(600, Ordering::Relaxed)
    };
    later();
    let first = node.wallet_call("", "sendtoaddress", json!([external, 5]));
    let raised = node.wallet_call("", "bumpfee", json!([first]))["txid"].clone();
    let newest = || node.wallet_call("", "listtransactions", json!(["*", 1]))[0]["txid"].clone();
    assert_eq!(newest(), raised);
    later();
    node.call("generatetoaddress", json!([1, mine]));
    let listed = node.wallet_call("", "listtransactions", json!([]));
    let listed = listed.as_array().expect("array").iter();
    let ids: Vec<&Value> = listed.map(|one| &one["txid"]).collect();
    assert_eq!(ids.len(), 5);
    assert_eq!((ids[2], ids[4]), (&first, &raised));
}

#[test]
fn pages_of_the_history_may_begin_and_end_within_a_transaction() {
    let node = Node::new();
    let mine = node.mine_to_wallet("", 2);
    node.call("sendtoaddress", json!([mine, 1]));
    let all = node.call("listtransactions", json!([]));
    let all = all.as_array().unwrap();
    assert_eq!(all.len(), 4);
    for (count, skip) in [(0, 0), (1, 0), (2, 1), (9, 3), (1, 9)] {
        let end = all.len().saturating_sub(skip);
        let page = node.call("listtransactions", json!(["*", count, skip]));
        assert_eq!(page, json!(all[end.saturating_sub(count)..end]));
    }
}

//! A payment with an idempotency key is made once.

use serde_json::{Value, json};

use super::states::EXTERNAL;
use crate::tests::Node;

fn order(amount: u32, id: &str) -> Value {
    json!({ "address": EXTERNAL, "amount": amount, "id": id })
}

#[test]
fn repeat_needs_neither_funds_nor_the_passphrase_nor_the_same_method() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 1);
    let txid = node.call("sendtoaddress", order(50, "a"));
    node.call("encryptwallet", json!(["secret"]));
    node.reload("");
    assert_eq!(node.call("sendtoaddress", order(50, "a")), txid);
    assert_eq!(node.call("sendmany", json!({ "amounts": { EXTERNAL: 50 }, "id": "a" })), txid);
    let again = node.call("sendfrom", json!(["*", EXTERNAL, 50, 3, "a"]));
    assert_eq!([&again["txid"], &again["repeated"]], [&txid, &json!(true)]);
    assert_eq!(node.call("getrawmempool", json!([])), json!([txid]));
}

#[test]
fn key_must_be_valid_and_belongs_to_the_first_payment_that_is_made() {
    let node = Node::like_dev();
    let own = node.mine_to_wallet("", 1);
    for id in ["", " ", &"é".repeat(256)] {
        assert_eq!(node.code("sendtoaddress", order(1, id)), -8);
    }
    let id = &"é".repeat(255);
    assert_eq!(node.code("sendtoaddress", order(51, id)), -6);
    let txid = node.call("sendtoaddress", order(1, id));
    assert_eq!(node.code("sendtoaddress", order(2, id)), -8);
    assert_eq!(node.code("sendfrom", json!(["*", own, 1, 0, id])), -8);
    assert_ne!(node.call("sendtoaddress", order(1, "other")), txid);
    node.call("generatetoaddress", json!([1, node.open_shop()]));
    assert_ne!(node.wallet_call("shop", "sendtoaddress", order(1, id)), txid);
}

#[test]
fn key_survives_fee_bumps_and_a_backup() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 1);
    let first = node.call("sendtoaddress", order(1, "a"));
    let bump = |txid: &Value| node.call("bumpfee", json!([txid]))["txid"].take();
    let last = bump(&bump(&first));
    node.mine_elsewhere(1);
    let copy = node.dir.path().join("copy.json");
    node.call("backupwallet", json!([copy]));
    node.call("restorewallet", json!(["copy", copy]));
    for wallet in ["", "copy"] {
        assert_eq!(node.wallet_call(wallet, "sendtoaddress", order(1, "a")), first);
        let listed = &node.wallet_call(wallet, "listpayments", json!({ "id": "a" }))["payments"][0];
        assert_eq!([&listed["txid"], &listed["id"]], [&last, &json!("a")]);
    }
}

#[test]
fn repeat_of_a_lost_payment_fails() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 1);
    node.call("sendtoaddress", order(1, "a"));
    node.fork_at(1);
    node.mine_to_wallet("", 1);
    let error = &node.request_at("/", "sendtoaddress", order(1, "a"))["error"];
    assert_eq!(error["code"], -4);
    assert!(error["message"].to_string().contains("is lost, because"));
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
}

#[test]
fn equal_order_with_the_coins_of_a_lost_one_does_not_pay_both() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 2);
    let first = node.call("sendtoaddress", order(60, "a"));
    node.fork_at(2);
    node.mine_to_wallet("", 1);
    let second = node.call("sendfrom", json!(["*", EXTERNAL, 60, 1, "b"]))["txid"].take();
    assert!(node.state_of("", &first).starts_with("lost"));
    let bump = node.call("bumpfee", json!([second]))["txid"].take();
    assert!(node.state_of("", &first).starts_with("lost"));
    assert_eq!(node.call("getpayment", json!([bump]))["id"], "b");
}

#[test]
fn blanks_and_line_ends_around_a_key_do_not_count() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 1);
    let typed = "\u{feff}order 1\r";
    let txid = node.call("sendtoaddress", order(1, typed));
    node.reload("");
    for id in [typed, "order 1", " order 1\r\n"] {
        assert_eq!(node.call("sendtoaddress", order(1, id)), txid);
        let listed = node.call("listpayments", json!({ "id": id }));
        // Release 0.5.0 finds a stored key only under its exact text.
        assert_eq!(listed["payments"][0]["id"], typed);
    }
    assert_ne!(node.call("sendtoaddress", order(1, "order  1")), txid);
}

#[test]
fn lost_payment_may_still_arrive_however_deep_its_loss() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 1);
    node.call("sendtoaddress", order(1, "a"));
    node.fork_at(1);
    node.mine_elsewhere(20);
    let error = &node.request_at("/", "sendtoaddress", order(1, "a"))["error"];
    assert_eq!(error["code"], -4);
    let message = error["message"].to_string();
    assert!(message.contains("is lost") && message.contains("may still arrive"), "{message}");
}

#[test]
fn repeat_gets_no_verdict_from_a_partial_chain() {
    let (old, new) = (Node::like_dev(), Node::like_dev());
    old.mine_to_wallet("", 1);
    let txid = old.call("sendtoaddress", order(1, "a"));
    old.mine_elsewhere(10);
    let copy = old.dir.path().join("copy.json");
    old.call("backupwallet", json!([copy]));
    let restored = new.call("restorewallet", json!(["moved", copy]));
    assert!(restored["warnings"].to_string().contains("payment IDs"));
    new.wallet_call("moved", "abandontransaction", json!([txid]));
    let submit = |method, getter| {
        for height in 1..=11 {
            let hash = old.call("getblockhash", json!([height]));
            new.call(method, json!([old.call(getter, json!([hash, false]))]));
        }
    };
    submit("submitheader", "getblockheader");
    let response = new.request_at("/wallet/moved", "sendtoaddress", order(1, "a"));
    assert_eq!(response["error"]["code"], -10);
    submit("submitblock", "getblock");
    assert_eq!(new.wallet_call("moved", "sendtoaddress", order(1, "a")), txid);
}

//! A payment that is abandoned under one name of a wallet is abandoned under all.

use serde_json::{Value, json};

use super::states::EXTERNAL;
use crate::tests::Node;

/// Returns a node whose default wallet has a payment that waits for block 6, and a backup with that payment.
fn waiting_payment() -> (Node, Value, Value) {
    let node = Node::like_dev();
    node.mine_to_wallet("", 3);
    let params = json!({ "outputs": [{ EXTERNAL: 7 }], "options": { "locktime": 5 } });
    let txid = node.call("send", params)["txid"].take();
    let backup = json!(node.dir.path().join("backup.json"));
    node.call("backupwallet", json!([backup]));
    (node, txid, backup)
}

fn assert_abandoned_under_both_names(node: &Node, txid: &Value) {
    node.mine_elsewhere(3);
    for name in ["", "twin"] {
        let state = node.state_of(name, txid);
        assert!(state.starts_with("dropped"), "'{name}': {state}");
        assert_eq!(node.balance_text(name), "150.00000000");
    }
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
}

#[test]
fn loaded_name_abandons_the_payment_too() {
    for name in ["", "twin"] {
        let (node, txid, backup) = waiting_payment();
        node.call("restorewallet", json!(["twin", backup]));
        assert!(node.state_of("twin", &txid).starts_with("waiting"));
        node.wallet_call(name, "abandontransaction", json!([txid]));
        assert_abandoned_under_both_names(&node, &txid);
    }
}

#[test]
fn unloaded_name_abandons_the_payment_too() {
    let (node, txid, backup) = waiting_payment();
    node.call("restorewallet", json!(["twin", backup]));
    node.call("unloadwallet", json!(["twin"]));
    node.wallet_call("", "abandontransaction", json!([txid]));
    node.call("loadwallet", json!(["twin"]));
    assert_abandoned_under_both_names(&node, &txid);
}

#[test]
fn older_backup_does_not_revive_an_abandoned_payment() {
    let (node, txid, backup) = waiting_payment();
    node.call("abandontransaction", json!([txid]));
    node.call("restorewallet", json!(["twin", backup]));
    assert_abandoned_under_both_names(&node, &txid);
}

#[test]
fn payment_that_one_name_abandons_for_its_loss_is_abandoned_under_the_other() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 2);
    let lost = node.call("sendtoaddress", json!([EXTERNAL, 100]));
    let backup = node.dir.path().join("backup.json");
    node.call("backupwallet", json!([backup]));
    node.call("restorewallet", json!(["twin", backup]));
    node.fork_at(1);
    node.mine_to_wallet("", 2);
    node.wallet_call("", "sendtoaddress", json!([EXTERNAL, 100]));
    node.wallet_call("twin", "getbalance", json!([]));
    let is_abandoned = |name| {
        let wallet = node.context.wallet.select(Some(name)).unwrap();
        let txid = lost.as_str().unwrap().parse().unwrap();
        let context = node.context.wallet_context();
        wallet.with_synced(&context, |open| open.tx_store.is_abandoned(&txid)).unwrap()
    };
    assert!(is_abandoned("") && is_abandoned("twin"));
}

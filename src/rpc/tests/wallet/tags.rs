//! A copy of a wallet whose journal lacks an ID recognises the payment by its tag.

use std::path::PathBuf;

use serde_json::{Value, json};

use super::states::EXTERNAL;
use crate::tests::Node;

const OTHER: &str = "mfcGAzvis9JQAb6avB6WBGiGrgWzLxuGaC";
const COPY: &str = "copy";

fn order(amount: u32, id: &str) -> Value {
    json!({ "address": EXTERNAL, "amount": amount, "id": id })
}

/// A node with coins, and a backup of its wallet from before any payment.
struct Payer {
    node: Node,
    backup: PathBuf,
}

impl Payer {
    fn new() -> Self {
        let node = Node::like_dev();
        node.mine_to_wallet("", 3);
        let backup = node.dir.path().join("backup.json");
        node.call("backupwallet", json!([backup]));
        Self { node, backup }
    }

    /// Starts a node that has the backup as the wallet [`COPY`], and the payer's chain and mempool.
    fn restore_elsewhere(&self) -> Node {
        let copy = Node::like_dev();
        copy.call("restorewallet", json!([COPY, self.backup]));
        self.copy_chain(&copy, "getblock", "submitblock");
        let pending = self.node.call("getrawmempool", json!([]));
        for txid in pending.as_array().unwrap() {
            let tx = self.node.call("getrawtransaction", json!([txid]));
            copy.call("sendrawtransaction", json!([tx]));
        }
        copy
    }

    fn copy_chain(&self, to: &Node, getter: &str, submitter: &str) {
        let tip = self.node.call("getblockcount", json!([]));
        for height in 1..=tip.as_u64().unwrap() {
            let hash = self.node.call("getblockhash", json!([height]));
            let raw = self.node.call(getter, json!([hash, false]));
            to.call(submitter, json!([raw]));
        }
    }
}

fn error_code(copy: &Node, method: &str, params: Value) -> Value {
    copy.request_at("/wallet/copy", method, params)["error"]["code"].take()
}

#[test]
fn retry_finds_a_confirmed_and_a_pending_payment_and_another_order_is_paid() {
    let payer = Payer::new();
    let confirmed = payer.node.call("sendtoaddress", order(1, "a"));
    payer.node.mine_elsewhere(1);
    let pending = payer.node.call("sendtoaddress", order(1, "b"));
    let copy = payer.restore_elsewhere();
    let pay = |id| copy.wallet_call(COPY, "sendtoaddress", order(1, id));
    assert_eq!([pay("a"), pay(" b\r\n")], [confirmed.clone(), pending.clone()]);
    assert_eq!(copy.call("getrawmempool", json!([])), json!([pending]));
    assert!(![&confirmed, &pending].contains(&&pay("c")));

    copy.reload(COPY);
    let listed = copy.wallet_call(COPY, "listpayments", json!({ "id": "a" }));
    assert_eq!(listed["payments"][0]["txid"], confirmed);
}

#[test]
fn tags_are_found_in_the_index_by_a_locked_wallet() {
    let payer = Payer::new();
    let mut txids = Vec::new();
    for number in 0..12 {
        txids.push(payer.node.call("sendtoaddress", order(1, &number.to_string())));
        payer.node.mine_elsewhere(1);
    }
    let copy = payer.restore_elsewhere();
    copy.wallet_call(COPY, "encryptwallet", json!(["secret"]));
    copy.wallet_call(COPY, "getbalance", json!([]));
    copy.reload(COPY);
    assert!(copy.dir.path().join("unit/wallet-index").exists());
    for (number, txid) in txids.iter().enumerate() {
        let again = copy.wallet_call(COPY, "sendtoaddress", order(1, &number.to_string()));
        assert_eq!(again, *txid);
    }
}

#[test]
fn receipt_after_fee_bumps_is_that_of_the_version_that_the_node_has() {
    for is_replaceable in [true, false] {
        let payer = Payer::new();
        let mut txid = payer.node.call("sendtoaddress", order(1, "a"));
        for replaceable in [is_replaceable, true] {
            let params = json!([txid, { "replaceable": replaceable }]);
            txid = payer.node.call("bumpfee", params)["txid"].take();
        }
        let bump = payer.node.call("getpayment", json!([txid]));
        let copy = payer.restore_elsewhere();
        let more = json!(["*", EXTERNAL, "1.00000001", 0, "a"]);
        assert_eq!(error_code(&copy, "sendfrom", more), -8);
        let again = copy.wallet_call(COPY, "sendfrom", json!(["*", EXTERNAL, 1, 0, "a"]));
        assert_eq!([&again["txid"], &again["fee"]], [&txid, &bump["fee"]]);
        assert_eq!(again["repeated"], true);
    }
}

#[test]
fn retry_with_other_recipients_or_amounts_fails_and_leaves_the_id_to_its_payment() {
    let payer = Payer::new();
    let own = payer.node.call("getnewaddress", json!([]));
    let own = own.as_str().unwrap();
    let batch = |amounts: Value| json!({ "amounts": amounts, "id": "a" });
    let whole = json!({ EXTERNAL: 2, OTHER: 3, own: 4 });
    let txid = payer.node.call("sendmany", batch(whole.clone()));
    let copy = payer.restore_elsewhere();
    for amounts in [
        json!({ EXTERNAL: 2, OTHER: 3 }),
        json!({ EXTERNAL: 2, own: 4 }),
        json!({ EXTERNAL: 3, OTHER: 2, own: 4 }),
        json!({ EXTERNAL: 2, OTHER: 3, own: "4.00000001" }),
        json!({ "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8": 2 }),
    ] {
        assert_eq!(error_code(&copy, "sendmany", batch(amounts.clone())), -8, "{amounts}");
    }
    assert_eq!(copy.wallet_call(COPY, "sendmany", batch(whole)), txid);
}

#[test]
fn recipient_may_have_paid_the_fee_and_the_payment_need_not_be_replaceable() {
    let payer = Payer::new();
    let mut request = order(1, "a");
    request["subtractfeefromamount"] = json!(true);
    request["fee_rate"] = json!(5);
    request["replaceable"] = json!(false);
    let txid = payer.node.call("sendtoaddress", request.clone());
    assert_eq!(payer.node.get_transaction("", &txid)["bip125-replaceable"], "no");
    let copy = payer.restore_elsewhere();
    assert_eq!(error_code(&copy, "sendtoaddress", order(2, "a")), -8);
    assert_eq!(copy.wallet_call(COPY, "sendtoaddress", request), txid);
}

#[test]
fn tag_of_a_stranger_differs_and_a_copied_tag_does_not_count() {
    let (payer, stranger) = (Payer::new(), Payer::new());
    let decoded = |node: &Node| {
        let txid = node.call("sendtoaddress", order(1, "a"));
        node.call("getrawtransaction", json!([txid, true]))
    };
    let copy = payer.restore_elsewhere();
    let tagged = decoded(&payer.node);
    assert_ne!(tagged["locktime"], decoded(&stranger.node)["locktime"]);

    // Another wallet pays the recipient and the copy, with the tag of a payment that this node lacks.
    copy.mine_to_wallet("", 1);
    let coin = &copy.default_coins()[0];
    let sequence = &tagged["vin"][0]["sequence"];
    let input = json!({ "txid": coin["txid"], "vout": coin["vout"], "sequence": sequence });
    let own = copy.wallet_call(COPY, "getnewaddress", json!([]));
    let outputs = json!({ EXTERNAL: 1, own.as_str().unwrap(): 49 });
    let raw = copy.call("createrawtransaction", json!([[input], outputs, tagged["locktime"]]));
    let signed = copy.wallet_call("", "signrawtransactionwithwallet", json!([raw]));
    let forged = copy.call("sendrawtransaction", json!([signed["hex"]]));
    assert_ne!(copy.wallet_call(COPY, "sendtoaddress", order(1, "a")), forged);
}

#[test]
fn payment_that_a_reorg_has_erased_keeps_its_id_in_a_copy() {
    let payer = Payer::new();
    payer.node.call("sendtoaddress", order(150, "a"));
    payer.node.mine_elsewhere(1);
    let copy = payer.restore_elsewhere();
    copy.wallet_call(COPY, "getbalance", json!([]));
    copy.fork_at(3);
    assert_eq!(error_code(&copy, "sendtoaddress", order(150, "a")), -4);
}

#[test]
fn unknown_id_is_not_paid_while_the_node_lacks_blocks() {
    let payer = Payer::new();
    let copy = payer.restore_elsewhere();
    let txid = payer.node.call("sendtoaddress", order(1, "a"));
    payer.node.mine_elsewhere(10);
    payer.copy_chain(&copy, "getblockheader", "submitheader");
    assert_eq!(error_code(&copy, "sendtoaddress", order(1, "a")), -10);
    payer.copy_chain(&copy, "getblock", "submitblock");
    assert_eq!(copy.wallet_call(COPY, "sendtoaddress", order(1, "a")), txid);
}

#[test]
fn order_of_another_copy_with_a_higher_fee_is_not_taken_for_a_fee_bump() {
    let payer = Payer::new();
    let copy = payer.restore_elsewhere();
    let first = payer.node.call("sendtoaddress", order(140, "a"));
    let other = copy.wallet_call(COPY, "sendfrom", json!(["*", EXTERNAL, 140, 5, "b"]));
    let raw = copy.call("getrawtransaction", json!([other["txid"]]));
    payer.node.call("sendrawtransaction", json!([raw]));
    payer.node.mine_elsewhere(1);
    assert!(payer.node.state_of("", &first).starts_with("lost"));
    assert_eq!(payer.node.call("sendtoaddress", order(140, "b")), other["txid"]);
}

//! On a chain that forks, the wallet pays with the coins that a reorg is least likely to erase.

use std::collections::BTreeSet;

use quarry_wallet::Wallet;
use serde_json::{Value, json};

use super::spending::text;
use super::states::EXTERNAL;
use crate::tests::Node;

impl Node {
    /// Pays from the whole default wallet, as `quarry send` does.
    pub(super) fn send_away(&self, amount: impl Into<Value>) -> Value {
        self.wallet_call("", "sendfrom", json!(["*", EXTERNAL, amount.into()]))
    }

    fn decoded(&self, txid: &Value) -> Value {
        self.call("getrawtransaction", json!([txid, 1]))
    }

    /// The transactions whose outputs a transaction spends.
    fn parents(&self, txid: &Value) -> Vec<Value> {
        let tx = self.decoded(txid);
        let inputs = tx["vin"].as_array().expect("array").iter();
        inputs.map(|input| input["txid"].clone()).collect()
    }

    fn reward_at(&self, height: u32) -> Value {
        let hash = self.call("getblockhash", json!([height]));
        self.call("getblock", json!([hash]))["tx"][0].take()
    }

    /// Replaces the blocks from `height` on with as many of another miner, and one more. Returns the
    /// first block that was replaced.
    pub(super) fn fork_at(&self, height: u32) -> Value {
        let tip = self.call("getblockcount", json!([])).as_u64().expect("a height");
        let hash = self.call("getblockhash", json!([height]));
        self.call("invalidateblock", json!([hash]));
        for _ in u64::from(height)..=tip + 1 {
            self.call("generateblock", json!([EXTERNAL, []]));
        }
        hash
    }
}

#[test]
fn payments_spend_the_oldest_reward_and_then_its_change() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 12);
    let first = node.send_away(7);
    assert_eq!(node.parents(&first["txid"]), [node.reward_at(1)]);
    assert_eq!(first.get("shallow_origin"), None);
    // Unconfirmed or not, that change is older than the reward of block 2.
    let second = node.send_away(8)["txid"].take();
    assert_eq!(node.parents(&second), [first["txid"].clone()]);
    node.mine_to_wallet("", 1);
    node.reload("");
    let third = node.send_away(9)["txid"].take();
    assert_eq!(node.parents(&third), [second]);
    node.fork_at(2);
    node.mine_elsewhere(1);
    assert_eq!(text(&node.call("getaddressbalance", json!([EXTERNAL]))["pending"]), "0.00000000");
    assert_eq!(node.get_transaction("", &third)["confirmations"], 1);
}

#[test]
fn among_deep_coins_the_confirmed_ones_come_first() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 102);
    let [first, second] = [7, 8].map(|amount| node.send_away(amount)["txid"].take());
    assert_eq!(node.parents(&second), [node.reward_at(2)]);
    node.call("bumpfee", json!([first]));
    let third = node.call("sendfrom", json!(["*", EXTERNAL, 1, 10]));
    assert_eq!(text(&third["fee"]), "0.00002260");
    // The next reward has only 99 confirmations.
    let [fourth, fifth] = [1, 2].map(|amount| node.send_away(amount)["txid"].take());
    assert_eq!(node.parents(&fourth), std::slice::from_ref(&second));
    let error = node.request_at("/", "bumpfee", json!([second]))["error"].to_string();
    assert!(error.contains(fifth.as_str().unwrap()), "{error}");
}

#[test]
#[ignore = "`make test-long` runs it"]
fn confirmed_coin_is_spent_beside_a_hundred_full_chains_long_variant() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 3);
    let shop = node.open_shop();
    // The shop gets 102 coins, on each of which 25 payments chain.
    for _ in 0..6 {
        for _ in 0..17 {
            node.wallet_call("", "sendtoaddress", json!([shop, 1]));
        }
        node.mine_elsewhere(1);
    }
    node.call("generatetoaddress", json!([1, shop]));
    let pay = || node.wallet_call("shop", "sendtoaddress", json!([EXTERNAL, 0.001]));
    for _ in 0..102 * 25 {
        pay();
    }
    assert_eq!(node.parents(&pay()), [node.reward_at(10)]);
}

#[test]
fn several_old_coins_come_before_one_young_coin_that_matches() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 3);
    let change = node.send_away(30)["txid"].take();
    node.mine_elsewhere(1);
    let sent = node.send_away(50);
    assert_eq!(node.parents(&sent["txid"]), [node.reward_at(2)]);
    assert_eq!(sent["shallow_origin"], 2);
    node.mine_elsewhere(1);
    // The merged change of rewards 1 and 3 is as young as reward 3.
    let both = node.send_away(60)["txid"].take();
    assert_eq!(node.parents(&both), [node.reward_at(3), change]);
    node.mine_elsewhere(1);
    assert_eq!(node.default_coins()[0]["origin"], 3);
}

#[test]
fn receipt_is_as_young_as_its_block() {
    let node = Node::like_dev();
    let shop = node.open_shop();
    node.mine_to_wallet("", 1);
    node.call("generatetoaddress", json!([1, shop]));
    node.wallet_call("", "sendtoaddress", json!([shop, 5]));
    node.mine_elsewhere(1);
    let paid = node.wallet_call("shop", "sendtoaddress", json!([EXTERNAL, 5]));
    assert_eq!(node.parents(&paid), [node.reward_at(2)]);
}

#[test]
fn next_safest_coin_is_spent_when_the_chain_of_change_is_full() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 9);
    let sent: Vec<Value> = (0..51).map(|_| node.send_away(1)["txid"].take()).collect();
    for (number, height) in [(0, 1), (25, 2), (50, 3)] {
        assert_eq!(node.parents(&sent[number]), [node.reward_at(height)]);
    }
}

#[test]
fn old_change_is_found_among_thousands_of_rewards() {
    let node = Node::new();
    let address = node.mine_to_wallet("", 1);
    let first = node.call("sendfrom", json!([address, EXTERNAL, 49.5]))["txid"].take();
    node.call("generatetoaddress", json!([1_200, address]));
    let second = node.call("sendfrom", json!([address, EXTERNAL, "0.00000001"]))["txid"].take();
    assert_eq!(node.parents(&second), [first]);
}

#[test]
fn merging_keeps_old_coins_apart_from_young_ones() {
    let node = Node::like_dev();
    let address = node.mine_to_wallet("", 12);
    for (inputs, is_complete) in [(7, false), (5, true), (0, true)] {
        let merged = node.call("mergeoutputs", json!(["*", address, 100]));
        assert_eq!((&merged["inputs"], &merged["complete"]), (&json!(inputs), &json!(is_complete)));
    }
    node.mine_elsewhere(1);
    let paid = node.send_away(300)["txid"].take();
    node.fork_at(8);
    node.mine_elsewhere(1);
    assert_eq!(node.get_transaction("", &paid)["confirmations"], 1);
}

#[test]
fn lock_time_is_automatic_only_where_the_height_cannot_fall() {
    for (node, lock_time) in [(Node::like_dev(), 0), (Node::new(), 3)] {
        node.mine_to_wallet("", 3);
        assert_eq!(node.decoded(&node.send_away(1)["txid"])["locktime"], lock_time);
    }
}

#[test]
fn change_of_one_satoshi_is_kept() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 1);
    let sent = node.send_away("49.99999999");
    assert_eq!([text(&sent["fee"]), text(&sent["change"])], ["0.00000000", "0.00000001"]);
}

#[test]
fn equal_payments_with_equal_coins_have_different_txids() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 1);
    let copy = node.dir.path().join("copy.json");
    node.call("backupwallet", json!([copy]));
    node.call("restorewallet", json!(["copy", copy]));
    let mut txids = BTreeSet::new();
    for wallet in ["", "copy"] {
        let options = json!({ "locktime": 100 });
        let params = json!({ "outputs": { EXTERNAL: 7 }, "options": options });
        txids.insert(node.wallet_call(wallet, "send", params)["txid"].to_string());
    }
    assert_eq!(txids.len(), 2);
}

#[test]
fn restored_phrase_finds_change_beyond_a_gap_before_and_after_its_first_sync() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 1);
    let mut original = Wallet::open(node.dir.path().join("wallet.json")).expect("a wallet");
    let phrase = original.recovery_phrase().expect("unlocked");
    let restore = |name: &str| {
        let path = node.dir.path().join(format!("wallets/{name}.json"));
        let mut wallet = Wallet::restore(
            path,
            std::path::Path::new(""),
            &phrase,
            None,
            quarry_wallet::KdfParams::DEFAULT,
        )
        .expect("a new file");
        wallet.ensure_account(1).expect("unlocked");
        node.call("loadwallet", json!([name]));
    };
    restore("early");
    assert_eq!(node.balance_text("early"), "50.00000000");
    let gap = (0..300).map(|_| original.draw_change(1).expect("writable"));
    let change = node.context.address(gap.last().expect("addresses"));
    let params = json!({ "outputs": { EXTERNAL: 10 }, "options": { "change_address": change } });
    node.wallet_call("", "send", params);
    node.mine_elsewhere(1);
    restore("late");
    for name in ["early", "late"] {
        assert_eq!(node.balance_text(name), "40.00000000", "{name}");
    }
}

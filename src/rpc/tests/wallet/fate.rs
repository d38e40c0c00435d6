//! What the wallet says has become of a payment, and of its funds.

use std::sync::atomic::Ordering;

use quarry_chain::testing::{key, key_hash, pay};
use quarry_core::primitives::{COIN, Encode, OutPoint};
use serde_json::{Value, json};

use super::changes::Follower;
use super::spending::text;
use super::states::EXTERNAL;
use crate::tests::Node;

impl Node {
    pub(super) fn state_of(&self, wallet: &str, txid: &Value) -> String {
        let payment = self.wallet_call(wallet, "getpayment", json!([txid]));
        let [state, reason] = ["state", "reason"].map(|key| payment[key].as_str());
        [state, reason].into_iter().flatten().collect::<Vec<_>>().join(": ")
    }

    /// Mines two rewards, and pays 7 from the second. Returns the payment.
    fn pay_from_second_reward(&self) -> Value {
        self.mine_to_wallet("", 2);
        let old = &self.default_coins()[0];
        let old = json!([{ "txid": old["txid"], "vout": 0 }]);
        self.call("lockunspent", json!([false, old]));
        let txid = self.send_away(7)["txid"].take();
        self.call("lockunspent", json!([true]));
        txid
    }

    /// Makes the block that `fork_at` has replaced, and one more, the active chain again.
    pub(super) fn return_to(&self, block: &Value) {
        let height = &self.call("getblockheader", json!([block]))["height"];
        let rival = self.call("getblockhash", json!([height]));
        self.call("invalidateblock", json!([rival]));
        self.call("reconsiderblock", json!([block]));
        self.chain.clock.fetch_add(1, Ordering::Relaxed);
        self.call("generateblock", json!([EXTERNAL, []]));
    }
}

#[test]
fn payment_on_an_erased_reward_is_lost_and_named_when_it_is_repeated() {
    let node = Node::like_dev();
    let first = node.pay_from_second_reward();
    assert_eq!(node.state_of("", &first), "pending");
    let block = node.fork_at(2);
    let state = node.state_of("", &first);
    assert!(state.starts_with("lost: its coins come from the reward"), "{state}");
    assert_eq!(node.send_away(6)["earlier"], json!([]));
    assert_eq!(node.send_away(7)["earlier"], json!([first]));
    let listed = node.call("listpayments", json!([2]));
    assert_eq!(listed["omitted"], 1);
    let rewards = r#"{"count":1,"amount":50.00000000,"lost_count":1,"lost_amount":50.00000000}"#;
    assert_eq!(listed["rewards"].to_string(), rewards);
    // The wallet does not send it again when its reward returns, but another node could.
    node.return_to(&block);
    node.reload("");
    assert!(node.state_of("", &first).starts_with("dropped: it was abandoned"));
}

#[test]
fn conflicted_payment_returns_with_its_coins_unless_it_was_repeated() {
    for (is_repeated, state) in [(false, "pending"), (true, "dropped")] {
        let node = Node::like_dev();
        node.mine_to_wallet("", 3);
        let coins = node.default_coins();
        let first = node.send_away(7)["txid"].take();
        // The rival also spends the third reward, so it cannot return without that block.
        let inputs = [coins[0].clone(), coins[2].clone()];
        let rival = node.signed_spend(&inputs, json!({ EXTERNAL: 100 }), 0);
        node.call("generateblock", json!([EXTERNAL, [rival]]));
        let lost = "lost: another transaction, in block 4, has spent the coins that it needs";
        let said = node.state_of("", &first);
        assert!(said.starts_with(lost) && said.ends_with("pays the same recipient"), "{said}");
        if is_repeated {
            assert_eq!(node.send_away(7)["earlier"], json!([first]));
        }
        node.fork_at(3);
        node.reload("");
        assert!(node.state_of("", &first).starts_with(state), "{is_repeated}");
    }
}

#[test]
fn fee_bump_replaces_a_payment_for_its_sender_and_its_recipient() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 1);
    let shop = node.open_shop();
    let old = node.wallet_call("", "sendtoaddress", json!([shop, 1]));
    assert_eq!(node.state_of("shop", &old), "pending");
    let new = node.wallet_call("", "bumpfee", json!([old]))["txid"].take();
    for (wallet, direction) in [("", "sent"), ("shop", "received")] {
        let payment = node.wallet_call(wallet, "getpayment", json!([old]));
        assert_eq!([&payment["state"], &payment["direction"]], ["replaced", direction]);
        assert_eq!([&payment["replaced_by"], &payment["addresses"]], [&new, &json!([shop])]);
        assert_eq!(text(&payment["amount"]), "1.00000000");
        node.mine_elsewhere(1);
    }
    assert_eq!(node.wallet_call("", "sendfrom", json!(["*", shop, 1]))["earlier"], json!([]));
}

#[test]
fn payment_on_an_erased_receipt_is_lost() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 1);
    let receipt = node.wallet_call("", "sendtoaddress", json!([node.open_shop(), 5]));
    node.mine_elsewhere(1);
    let paid = node.wallet_call("shop", "sendtoaddress", json!([EXTERNAL, 2]));
    node.fork_at(1);
    let state = node.state_of("", &receipt);
    assert!(state.starts_with("lost: its coins come from the reward"));
    node.reload("shop");
    assert_eq!(node.state_of("shop", &receipt), state);
    assert_eq!(node.state_of("shop", &paid), state);
}

#[test]
fn reorg_is_evidence_for_a_wallet_that_was_closed() {
    let node = Node::like_dev();
    // This height takes two bytes in the coinbase.
    node.mine_elsewhere(128);
    let txid = node.pay_from_second_reward();
    node.call("unloadwallet", json!([""]));
    let block = node.fork_at(130);
    assert!(node.state_of("", &txid).starts_with("lost"));
    node.return_to(&block);
    assert_eq!(node.state_of("", &txid), "pending");
}

#[test]
fn replacement_is_the_same_payment_only_if_it_pays_the_recipient() {
    let node = Node::like_dev();
    let own = node.mine_to_wallet("", 1);
    let shop = node.open_shop();
    let [own, to] = [own.as_str().unwrap(), &shop];
    let cases = [
        (json!([{ own: 3 }]), "lost"),
        (json!([{ to: 2.9 }]), "lost"),
        (json!([{ to: 3 }, { EXTERNAL: 1 }]), "replaced"),
    ];
    for (outputs, state) in cases {
        let old = node.wallet_call("", "sendtoaddress", json!([shop, 3]));
        assert_eq!(node.state_of("shop", &old), "pending");
        node.wallet_call("", "bumpfee", json!([old, { "outputs": outputs }]));
        assert!(!node.state_of("", &old).starts_with("lost"));
        node.mine_elsewhere(1);
        assert!(node.state_of("", &old).starts_with(state), "{outputs}");
        assert_eq!(node.state_of("shop", &old), node.state_of("", &old));
    }
    // Here the recipient pays the higher fee.
    let old = node.wallet_call("", "sendall", json!([[shop]]))["txid"].take();
    assert_eq!(node.state_of("shop", &old), "pending");
    node.wallet_call("", "bumpfee", json!([old, { "original_change_index": 0 }]));
    for wallet in ["", "shop"] {
        assert!(node.state_of(wallet, &old).starts_with("replaced"));
    }
}

#[test]
fn payment_stands_if_only_its_fee_bump_is_erased() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 2);
    let old = node.send_away(50)["txid"].take();
    let bump = node.call("bumpfee", json!([old]))["txid"].take();
    node.fork_at(2);
    assert_eq!(node.state_of("", &old), "pending");
    assert_eq!(node.call("getpayment", json!([bump]))["replaced_by"], old);
}

#[test]
fn transaction_with_foreign_inputs_shows_the_net_amount() {
    let node = Node::like_dev();
    let (buyer, shop) = (node.mine_to_wallet("", 1), node.open_shop());
    node.call("generatetoaddress", json!([1, shop]));
    let inputs = ["", "shop"].map(|it| node.wallet_call(it, "listunspent", json!([]))[0].take());
    let outputs = json!({ buyer.as_str().unwrap(): 48, shop.as_str(): 52 });
    let mut hex = node.call("createrawtransaction", json!([inputs, outputs]));
    for wallet in ["", "shop"] {
        hex = node.wallet_call(wallet, "signrawtransactionwithwallet", json!([hex]))["hex"].take();
    }
    let txid = node.call("sendrawtransaction", json!([hex]));
    for (wallet, direction) in [("", "sent"), ("shop", "received")] {
        let payment = node.wallet_call(wallet, "getpayment", json!([txid]));
        assert_eq!(payment["direction"], direction);
        assert_eq!(text(&payment["amount"]), "2.00000000");
    }
    assert_eq!(received(&node, "", &txid), json!([]));
    assert_eq!(received(&node, "shop", &txid), json!([[shop, 2.0, ""]]));
}

#[test]
fn waiting_payment_is_repeated_only_with_a_new_id_or_once_it_is_abandoned() {
    let (old, new) = (Node::like_dev(), Node::like_dev());
    let own = old.mine_to_wallet("", 1);
    let first = old.send_away(7)["txid"].take();
    old.call("sendfrom", json!(["*", own, 8]));
    let copy = old.dir.path().join("copy.json");
    old.call("backupwallet", json!([copy]));
    new.call("restorewallet", json!(["moved", copy]));
    new.chain.clock.fetch_add(3_600, Ordering::Relaxed);
    new.mine_to_wallet("moved", 1);
    assert!(new.state_of("moved", &first).starts_with("waiting"));
    let error = |params| new.request_at("/wallet/moved", "sendfrom", params)["error"].take();
    let pay = |params| new.wallet_call("moved", "sendfrom", params);

    let repeat = error(json!(["*", EXTERNAL, 7]));
    assert_eq!(repeat["code"], -4);
    assert!(repeat.to_string().contains(first.as_str().unwrap()), "{repeat}");
    assert_eq!(error(json!(["*", own, 8]))["code"], -4);
    assert_eq!(new.call("getrawmempool", json!([])), json!([]));

    pay(json!(["*", EXTERNAL, 6]));
    pay(json!(["*", own, 7]));
    assert_eq!(pay(json!(["*", EXTERNAL, 7, 0, "new"]))["earlier"], json!([first]));
    new.wallet_call("moved", "sendtoaddress", json!([EXTERNAL, 7]));
    assert_eq!(error(json!(["*", EXTERNAL, 7]))["code"], -4);
    new.wallet_call("moved", "abandontransaction", json!([first]));
    // The equal payments in the mempool do not count.
    pay(json!(["*", EXTERNAL, 7]));
}

#[test]
fn moved_wallet_delivers_its_payment_once_the_chain_has_its_reward() {
    let (old, new) = (Node::like_dev(), Node::like_dev());
    old.mine_to_wallet("", 3);
    let txid = old.send_away(120)["txid"].take();
    let copy = old.dir.path().join("copy.json");
    old.call("backupwallet", json!([copy]));
    new.call("restorewallet", json!(["moved", copy]));
    assert!(new.state_of("moved", &txid).starts_with("waiting"));
    // A new node mines before it meets its network.
    new.chain.clock.fetch_add(3_600, Ordering::Relaxed);
    new.mine_elsewhere(1);
    new.reload("moved");
    for height in 1..=3 {
        let state = new.state_of("moved", &txid);
        assert!(state.starts_with("waiting: its coins come"), "{state}");
        let hash = old.call("getblockhash", json!([height]));
        new.call("submitblock", json!([old.call("getblock", json!([hash, 0]))]));
        new.balance_text("moved");
    }
    assert_eq!(new.state_of("moved", &txid), "pending");
}

#[test]
fn wallet_balance_separates_reserved_locked_and_spendable_coins() {
    let node = Node::like_dev();
    let address = node.mine_to_wallet("", 4);
    let later = json!({ "outputs": { EXTERNAL: 1 }, "options": { "locktime": 100 } });
    let waiting = node.call("send", later)["txid"].take();
    assert!(node.state_of("", &waiting).starts_with("waiting: the mempool"));
    node.send_away(7);
    let coin = &node.default_coins()[0];
    node.call("lockunspent", json!([false, [{ "txid": coin["txid"], "vout": 0 }]]));
    let keys =
        ["balance", "spendable", "being_spent", "reserved", "locked", "pending", "available"];
    for (owner, change) in [(Value::Null, 43.0), (address, 0.0)] {
        let funds = node.call("getwalletbalance", json!([owner]));
        let amounts = keys.map(|key| funds[key].as_f64().expect("an amount"));
        assert_eq!(amounts, [200.0, 50.0, 50.0, 50.0, 50.0, change, 50.0 + change]);
        assert_eq!(funds["reserved_by"], json!([waiting]));
    }
}

#[test]
fn reading_a_wallet_does_not_load_it() {
    let node = Node::like_dev();
    let shop = node.open_shop();
    node.call("unloadwallet", json!(["shop"]));
    node.call("generatetoaddress", json!([2, shop]));
    let funds = node.wallet_call("shop", "getwalletbalance", json!([]));
    assert_eq!(text(&funds["balance"]), "100.00000000");
    assert_eq!(node.call("listwallets", json!([])), json!([""]));
    let missing = node.request_at("/wallet/other", "listpayments", json!([]));
    assert_eq!(missing["error"]["code"], -18);
}

#[test]
fn wallet_that_was_only_read_can_be_replaced_and_loaded() {
    let node = Node::like_dev();
    node.call("generatetoaddress", json!([1, node.open_shop()]));
    node.call("unloadwallet", json!(["shop"]));
    let balance = || node.wallet_call("shop", "getwalletbalance", json!([]))["balance"].as_f64();
    assert_eq!(balance(), Some(50.0));
    let wallets = node.dir.path().join("wallets");
    std::fs::remove_dir_all(&wallets).unwrap();
    quarry_wallet::Wallet::create(wallets.join("shop.json"), None).unwrap();
    assert!(node.context.wallet.sync(&node.context.wallet_context(), false));
    assert_eq!(balance(), Some(0.0));
    node.call("loadwallet", json!(["shop"]));
    assert_eq!(balance(), Some(0.0));
}

#[test]
fn wallet_that_was_only_read_shows_the_files_that_are_copied_over_it() {
    let node = Node::like_dev();
    node.call("generatetoaddress", json!([1, node.open_shop()]));
    node.balance_text("shop");
    let (old, new) = (node.dir.path().join("old"), node.dir.path().join("new"));
    let back_up = |dir| {
        std::fs::create_dir(dir).unwrap();
        node.wallet_call("shop", "backupwallet", json!([dir]));
    };
    back_up(&old);
    let later = json!({ "outputs": { EXTERNAL: 1 }, "options": { "locktime": 100 } });
    node.wallet_call("shop", "send", later);
    back_up(&new);
    node.call("unloadwallet", json!(["shop"]));
    let wallets = node.dir.path().join("wallets");
    std::fs::remove_file(wallets.join("shop.json.sent")).unwrap();
    for (dir, payments) in [(&old, 0), (&new, 1)] {
        let copies: Vec<_> = std::fs::read_dir(dir).unwrap().flatten().collect();
        assert_eq!(copies.len(), 3, "a backup has no lock file");
        for file in copies {
            std::fs::copy(file.path(), wallets.join(file.file_name())).unwrap();
        }
        node.context.wallet.sync(&node.context.wallet_context(), false);
        let listed = node.wallet_call("shop", "listpayments", json!([]));
        assert_eq!(listed["payments"].as_array().unwrap().len(), payments);
    }
}

#[test]
fn receipt_from_the_oldest_reward_of_a_long_branch_is_lost() {
    let node = Node::new();
    node.mine_to_wallet("", 1);
    let receipt = node.wallet_call("", "sendtoaddress", json!([node.open_shop(), 5]));
    node.mine_elsewhere(1_100);
    node.balance_text("shop");
    node.call("invalidateblock", json!([node.call("getblockhash", json!([1]))]));
    assert!(node.state_of("shop", &receipt).starts_with("lost"));
}

#[test]
fn erased_fee_bump_is_replaced_by_the_original_that_still_waits() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 1);
    let young = node.call("getnewaddress", json!([]));
    let young = node.call("generatetoaddress", json!([1, young]))[0].take();
    // The payment has no change, so the bump adds the young reward.
    let coin = node.default_coins().into_iter().find(|it| it["confirmations"] == 2).unwrap();
    let inputs = json!([{ "txid": coin["txid"], "vout": 0 }]);
    let options = json!({ "locktime": 2, "inputs": inputs });
    let old = node.call("send", json!({ "outputs": { EXTERNAL: 50 }, "options": options }))["txid"]
        .take();
    let bump = node.call("bumpfee", json!([old]))["txid"].take();
    node.call("invalidateblock", json!([young]));
    assert!(node.state_of("", &old).starts_with("waiting"));
    assert_eq!(node.call("getpayment", json!([bump]))["replaced_by"], old);
}

#[test]
fn cancelled_payment_is_dropped_if_its_replacement_is_erased() {
    let node = Node::like_dev();
    let own = node.mine_to_wallet("", 2);
    let old = node.send_away(50)["txid"].take();
    let outputs = json!([{ own.as_str().unwrap(): 60 }]);
    node.call("bumpfee", json!([old, { "outputs": outputs }]));
    node.fork_at(2);
    let state = node.state_of("", &old);
    assert!(state.starts_with("dropped: you have replaced it"), "{state}");
}

#[test]
fn failed_payments_are_named_only_until_one_has_been_repeated() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 1);
    node.send_away(7);
    let last = node.send_away(7)["txid"].take();
    node.fork_at(1);
    node.mine_to_wallet("", 1);
    assert_eq!(node.send_away(7)["earlier"], json!([last]));
    assert_eq!(node.send_away(7)["earlier"], json!([]));
}

/// Pays 50 to `shop` through three ancestors that do not concern it, and unloads the payer. Returns
/// the payment, the first ancestor, and a signed double spend of that ancestor.
fn pay_through_ancestors(node: &Node, shop: &str) -> [Value; 3] {
    let payer = node.mine_to_wallet("", 1);
    let payer = payer.as_str().unwrap();
    // On regtest, the reward must mature.
    node.mine_elsewhere(100);
    let mut coins = node.default_coins();
    let rival = node.signed_spend(&coins, json!({ EXTERNAL: 50 }), 0);
    let [first, _, _, payment] = [payer, payer, payer, shop].map(|recipient| {
        let hex = node.signed_spend(&coins, json!({ recipient: 50 }), 0);
        let txid = node.call("sendrawtransaction", json!([hex]));
        coins = vec![json!({ "txid": txid, "vout": 0 })];
        txid
    });
    node.call("unloadwallet", json!([""]));
    [payment, first, rival]
}

fn lost_in_tip(node: &Node) -> String {
    let height = node.call("getblockcount", json!([]));
    format!("lost: another transaction, in block {height}, has spent the coins that it needs")
}

#[test]
fn receipt_is_lost_if_a_reorg_double_spends_an_ancestor() {
    for (is_closed, has_index) in [(false, false), (false, true), (true, false), (true, true)] {
        let node = Node::new();
        let shop = node.open_shop();
        let [payment, _, rival] = pay_through_ancestors(&node, &shop);
        let block = node.mine_elsewhere(1)[0].take();
        if has_index {
            node.mine_to_wallet("shop", 30);
        }
        assert_eq!(node.state_of("shop", &payment), "confirmed");
        if is_closed {
            node.call("unloadwallet", json!(["shop"]));
        }
        node.call("invalidateblock", json!([block]));
        node.call("generateblock", json!([EXTERNAL, [rival]]));
        if is_closed {
            node.call("loadwallet", json!(["shop"]));
        }
        let lost = lost_in_tip(&node);
        assert_eq!(node.state_of("shop", &payment), lost);
        assert_eq!(node.get_transaction("shop", &payment)["confirmations"], -1);
        node.reload("shop");
        assert_eq!(node.state_of("shop", &payment), lost);
        node.wallet_call("shop", "rescanblockchain", json!([]));
        assert_eq!(node.state_of("shop", &payment), lost);
        node.return_to(&block);
        assert_eq!(node.state_of("shop", &payment), "confirmed");
    }
}

#[test]
fn receipt_is_dropped_until_the_double_spend_of_an_ancestor_confirms() {
    for is_reloaded in [false, true] {
        let node = Node::regtest();
        let [payment, first, rival] = pay_through_ancestors(&node, &node.open_shop());
        node.mine_elsewhere(1);
        let mut follower = Follower::new("shop", 1);
        assert_eq!(follower.poll(&node), ["50 confirmed 1"]);
        node.call("reorg", json!([1, [first]]));
        if is_reloaded {
            node.reload("shop");
        }
        assert_eq!(follower.poll(&node), ["50 dropped 0"]);
        node.call("sendrawtransaction", json!([rival]));
        assert!(follower.poll(&node).is_empty());
        let block = node.mine_elsewhere(1)[0].take();
        assert_eq!(follower.poll(&node), ["50 lost 0"]);
        node.call("invalidateblock", json!([block]));
        assert_eq!(follower.poll(&node), ["50 dropped 0"]);
        node.call("reconsiderblock", json!([block]));
        assert_eq!(follower.poll(&node), ["50 lost 0"]);
        assert_eq!(node.state_of("shop", &payment), lost_in_tip(&node));
    }
}

#[test]
fn receipt_and_its_spend_are_lost_with_an_ancestor_that_was_only_in_the_mempool() {
    let node = Node::new();
    let [payment, _, rival] = pay_through_ancestors(&node, &node.open_shop());
    let options = json!({ "include_unsafe": true });
    let params = json!({ "outputs": { EXTERNAL: 7 }, "options": options });
    let spend = node.wallet_call("shop", "send", params)["txid"].take();
    node.call("generateblock", json!([EXTERNAL, [rival]]));
    for _ in 0..2 {
        assert_eq!(node.state_of("shop", &payment), lost_in_tip(&node));
        assert_eq!(node.state_of("shop", &spend), lost_in_tip(&node));
        node.reload("shop");
    }
}

#[test]
fn receipt_is_not_lost_when_its_ancestors_confirm() {
    let node = Node::regtest();
    let [payment, first, _] = pay_through_ancestors(&node, &node.open_shop());
    node.mine_elsewhere(1);
    assert_eq!(node.state_of("shop", &payment), "confirmed");
    node.call("reorg", json!([1, [payment]]));
    node.mine_elsewhere(1);
    assert!(node.state_of("", &first).starts_with("confirmed"));
    for _ in 0..2 {
        assert!(node.state_of("shop", &payment).starts_with("dropped"));
        node.reload("shop");
    }
}

/// Returns the address, the amount and the label of each entry in a payment's `received`.
fn received(node: &Node, wallet: &str, txid: &Value) -> Value {
    let payment = node.wallet_call(wallet, "getpayment", json!([txid]));
    let entries = payment["received"].as_array().unwrap().iter();
    entries
        .map(|entry| json!([entry["address"], entry["amount"].as_f64(), entry["label"]]))
        .collect()
}

#[test]
fn payment_names_each_own_address_that_it_pays_apart_from_change() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 1);
    let shop = node.open_shop();
    let deposit = node.wallet_call("", "getnewaddress", json!(["alice"]));
    let send = |outputs: Value| {
        let txid = node.wallet_call("", "send", json!([outputs]))["txid"].take();
        node.mine_elsewhere(1);
        txid
    };
    let batch = send(json!([{ deposit.as_str().unwrap(): 2 }, { &shop: 1 }]));
    assert_eq!(received(&node, "", &batch), json!([[deposit, 2.0, "alice"]]));
    assert_eq!(received(&node, "shop", &batch), json!([[shop, 1.0, ""]]));
    let payment = node.wallet_call("", "getpayment", json!([batch]));
    assert_eq!(payment["direction"], "sent");
    assert_eq!(payment["addresses"], json!([shop]));
    assert_eq!(text(&payment["amount"]), "1.00000000");

    let internal = send(json!([{ deposit.as_str().unwrap(): 3 }]));
    let expected = json!([[deposit, 3.0, "alice"]]);
    assert_eq!(received(&node, "", &internal), expected);
    // The change of this payment returns to the address that pays.
    let returned = node.wallet_call("", "sendfrom", json!([deposit, shop, 1]))["txid"].take();
    assert_eq!(received(&node, "", &returned), json!([]));
    // An address for change can still be paid by others.
    let change = node.wallet_call("shop", "getrawchangeaddress", json!([]));
    let to_change = send(json!([{ change.as_str().unwrap(): 4 }]));
    assert_eq!(received(&node, "", &to_change), json!([]));
    assert_eq!(received(&node, "shop", &to_change), json!([[change, 4.0, ""]]));
}

#[test]
fn paid_address_is_not_taken_for_change_because_the_payment_spends_its_coin() {
    let node = Node::like_dev();
    let deposit = node.mine_to_wallet("", 1);
    let outputs = json!([{ deposit.as_str().unwrap(): 2 }]);
    let params = json!({ "outputs": outputs, "options": { "change_position": 0 } });
    let txid = node.call("send", params)["txid"].take();
    assert_eq!(received(&node, "", &txid), json!([[deposit, 2.0, ""]]));
    let payment = node.call("getpayment", json!([txid]));
    assert_eq!(payment["addresses"], json!([deposit]));
}

#[test]
fn outputs_to_one_address_are_added_up() {
    let node = Node::new();
    node.call("importprivkey", json!([key(5).to_wif(0xef).as_str()]));
    let reward = node.chain.extend(1)[0].transactions[0].txid();
    let coin = OutPoint { txid: reward, vout: 0 };
    let tx = pay(1, &[coin], &[(5, COIN), (1, 47 * COIN), (5, 2 * COIN)]);
    let txid = node.call("sendrawtransaction", json!([hex::encode(tx.to_bytes())]));
    let address = node.context.address(key_hash(5));
    assert_eq!(received(&node, "", &txid), json!([[address, 3.0, ""]]));
}

//! `listpaymentchanges`: a client that follows its cursor never keeps a wrong state.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, thread};

use quarry_wallet::service::fate::Direction;
use serde_json::{Value, json};

use super::states::EXTERNAL;
use crate::tests::Node;

/// A client that keeps the state of each payment.
#[derive(Clone)]
pub(super) struct Follower {
    wallet: &'static str,
    confirmations: u64,
    cursor: Value,
    states: BTreeMap<String, Value>,
}

impl Follower {
    pub(super) fn new(wallet: &'static str, confirmations: u64) -> Self {
        Self { wallet, confirmations, cursor: Value::Null, states: BTreeMap::new() }
    }

    fn state(&self, mut payment: Value) -> (String, Value) {
        payment["confirmations"] =
            json!(payment["confirmations"].as_u64().min(Some(self.confirmations)));
        let state =
            ["state", "confirmations", "reason", "amount", "id"].map(|key| payment[key].clone());
        (payment["txid"].to_string(), json!(state))
    }

    /// Returns the changes of one call, each as its amount, its state and its confirmations.
    fn wait(&mut self, node: &Node, seconds: u32) -> Vec<String> {
        let params = json!([self.cursor, self.confirmations, seconds]);
        let mut result = node.wallet_call(self.wallet, "listpaymentchanges", params);
        self.cursor = result["cursor"].take();
        let payments = result["payments"].as_array().unwrap();
        let states: Vec<_> = payments.iter().map(|it| self.state(it.clone())).collect();
        self.states.extend(states);
        let describe = |it: &Value| {
            let (amount, state) = (it["amount"].as_f64().unwrap(), it["state"].as_str().unwrap());
            format!("{amount} {state} {}", it["confirmations"])
        };
        payments.iter().map(describe).collect()
    }

    pub(super) fn poll(&mut self, node: &Node) -> Vec<String> {
        self.wait(node, 0)
    }

    /// Acts on the changes, and then crashes before it saves the cursor.
    pub(super) fn poll_and_crash(&mut self, node: &Node) {
        let cursor = self.cursor.clone();
        self.poll(node);
        self.cursor = cursor;
    }

    pub(super) fn assert_catches_up(&mut self, node: &Node, context: &str) {
        assert!((0..100).any(|_| self.poll(node).is_empty()), "{context}");
        let history = node.wallet_call(self.wallet, "listpayments", json!([1_000]));
        let history = history["payments"].as_array().unwrap().iter();
        let expected: BTreeMap<_, _> = history.map(|it| self.state(it.clone())).collect();
        assert_eq!(self.states, expected, "{context}");
    }
}

/// A node with a funded default wallet, and the address of the wallet `shop`.
fn node_and_shop() -> (Node, String) {
    let node = Node::like_dev();
    node.mine_to_wallet("", 3);
    let shop = node.open_shop();
    (node, shop)
}

fn pay(node: &Node, address: &str, amount: u32) -> Value {
    node.wallet_call("", "sendtoaddress", json!([address, amount]))
}

fn wait_for_long_polls(node: &Node, count: usize) {
    let (begun, method) = (Instant::now(), json!("listpaymentchanges"));
    loop {
        let info = node.call("getrpcinfo", json!([]));
        let active = info["active_commands"].as_array().unwrap().iter();
        if active.filter(|it| it["method"] == method).count() >= count {
            return;
        }
        assert!(begun.elapsed() < Duration::from_secs(60), "{info}");
    }
}

#[test]
fn client_hears_of_each_confirmation_that_it_wants() {
    let (node, shop) = node_and_shop();
    let mut follower = Follower::new("shop", 3);
    assert!(follower.poll(&node).is_empty());
    let old = pay(&node, &shop, 2);
    assert_eq!(follower.poll(&node), ["2 pending 0"]);
    node.wallet_call("", "bumpfee", json!([old]));
    assert_eq!(follower.poll(&node), ["2 replaced 0", "2 pending 0"]);
    for expected in [&["2 confirmed 1"][..], &["2 confirmed 2"], &["2 confirmed 3"], &[]] {
        assert!(follower.poll(&node).is_empty());
        node.mine_elsewhere(1);
        assert_eq!(follower.poll(&node), expected);
    }
    // It would otherwise never hear that the payment has the four that it wants now.
    follower.confirmations = 4;
    assert_eq!(follower.poll(&node), ["2 confirmed 4"]);
}

#[test]
fn client_that_was_away_hears_of_a_loss_and_of_its_return() {
    for is_reloaded in [false, true] {
        let node = Node::like_dev();
        node.mine_to_wallet("", 1);
        pay(&node, &node.open_shop(), 5);
        node.mine_elsewhere(3);
        let mut follower = Follower::new("shop", 1);
        assert_eq!(follower.poll(&node), ["5 confirmed 3"]);
        let block = node.fork_at(1);
        let reload = || is_reloaded.then(|| node.reload("shop"));
        reload();
        assert_eq!(follower.clone().poll(&node), ["5 lost 0"]);
        // The cursor's block returns, so the chain alone does not show what the client has seen.
        follower.poll_and_crash(&node);
        node.return_to(&block);
        reload();
        assert_eq!(follower.poll(&node), ["5 confirmed 4"]);
    }
}

#[test]
fn import_reports_payments_far_below_the_cursor() {
    let (node, _) = node_and_shop();
    let [first, second, unused] =
        [(); 3].map(|()| node.wallet_call("", "getnewaddress", json!([])));
    let amounts = json!({ first.as_str().unwrap(): 4, second.as_str().unwrap(): 1 });
    node.wallet_call("", "sendmany", json!(["", amounts]));
    node.mine_elsewhere(110);
    node.call("createwallet", json!(["watch", true]));
    let mut follower = Follower::new("watch", 1);
    assert!(follower.poll(&node).is_empty());
    for (address, expected) in
        [(first, &["4 confirmed 110"][..]), (second, &["5 confirmed 110"]), (unused, &[])]
    {
        node.wallet_call("watch", "importaddress", json!([address]));
        assert_eq!(follower.poll(&node), expected);
    }
    // A restart does not repeat what is settled.
    node.reload("watch");
    assert!(follower.poll(&node).is_empty());
}

#[test]
fn loss_ends_when_its_reward_returns_without_a_rollback() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 1);
    let block = node.call("getbestblockhash", json!([]));
    let txid = pay(&node, &node.open_shop(), 5);
    let mut follower = Follower::new("shop", 1);
    assert_eq!(follower.poll(&node), ["5 pending 0"]);
    node.call("invalidateblock", json!([block]));
    assert!(node.state_of("", &txid).starts_with("lost"));
    // The sender would broadcast the payment again.
    node.call("unloadwallet", json!([""]));
    node.reload("shop");
    assert_eq!(follower.poll(&node), ["5 lost 0"]);
    node.call("reconsiderblock", json!([block]));
    assert_eq!(follower.poll(&node), ["5 dropped 0"]);
}

#[test]
fn no_failure_is_reported_before_the_node_has_the_blocks() {
    let ((old, shop), new) = (node_and_shop(), Node::like_dev());
    pay(&old, &shop, 2);
    old.mine_elsewhere(8);
    let mut follower = Follower::new("shop", 1);
    assert_eq!(follower.poll(&old), ["2 confirmed 8"]);
    let copy = old.dir.path().join("copy.json");
    old.wallet_call("shop", "backupwallet", json!([copy]));
    new.call("restorewallet", json!(["shop", copy]));
    let submit = |method, getter| {
        for height in 1..=11 {
            let hash = old.call("getblockhash", json!([height]));
            new.call(method, json!([old.call(getter, json!([hash, false]))]));
        }
    };
    submit("submitheader", "getblockheader");
    let held = new.wallet_call("shop", "listpaymentchanges", json!([follower.cursor, 1, 0]));
    assert_eq!(held, json!({ "payments": [], "cursor": follower.cursor, "syncing": true }));
    thread::scope(|scope| {
        let waiting = scope.spawn(|| follower.wait(&new, 600));
        wait_for_long_polls(&new, 1);
        submit("submitblock", "getblock");
        assert!(waiting.join().unwrap()[0].starts_with("2 confirmed"));
    });
}

/// A node whose wallet `shop` has three payments in each of the blocks 4 to 7.
fn node_with_two_pages() -> Node {
    let (node, shop) = node_and_shop();
    for amount in 1..=12 {
        pay(&node, &shop, amount);
        if amount % 3 == 0 {
            node.mine_elsewhere(1);
        }
    }
    node
}

#[test]
fn long_list_ends_with_a_block_and_has_each_payment_once() {
    let node = node_with_two_pages();
    for confirmations in [1, 3, 100] {
        let mut follower = Follower::new("shop", confirmations);
        assert_eq!([(); 3].map(|()| follower.poll(&node).len()), [9, 3, 0]);
        follower.assert_catches_up(&node, "in pages");
        follower.cursor = json!("now");
        assert!(follower.wait(&node, 600).is_empty() && follower.poll(&node).is_empty());
    }
}

#[test]
fn long_list_reaches_its_end_although_a_block_arrives_before_each_call() {
    let node = node_with_two_pages();
    for (confirmations, expected) in [(1, [9, 3, 0, 0]), (100, [9, 3, 9, 3])] {
        let mut follower = Follower::new("shop", confirmations);
        let lengths = [(); 4].map(|()| {
            node.mine_elsewhere(1);
            follower.poll(&node).len()
        });
        assert_eq!(lengths, expected);
        follower.assert_catches_up(&node, "after the last block");
    }
}

#[test]
fn reorg_or_reload_between_two_pages_loses_no_change() {
    for (confirmations, is_reloaded) in [(1, false), (1, true), (100, false), (100, true)] {
        let node = node_with_two_pages();
        let mut follower = Follower::new("shop", confirmations);
        assert_eq!(follower.poll(&node).len(), 9);
        node.fork_at(5);
        node.mine_elsewhere(1);
        if is_reloaded {
            node.reload("shop");
        }
        follower.assert_catches_up(&node, &format!("{confirmations} {is_reloaded}"));
    }
}

#[test]
fn confirmation_that_a_client_saw_above_its_cursor_is_taken_back() {
    let (node, shop) = node_and_shop();
    pay(&node, &shop, 2);
    node.mine_elsewhere(1);
    let mut follower = Follower::new("shop", 2);
    assert_eq!(follower.poll(&node), ["2 confirmed 1"]);
    let block = node.mine_elsewhere(1)[0].take();
    follower.poll_and_crash(&node);
    node.call("invalidateblock", json!([block]));
    assert_eq!(follower.poll(&node), ["2 confirmed 1"]);
}

#[test]
fn change_is_held_back_until_the_history_has_it() {
    let (node, shop) = node_and_shop();
    let mut follower = Follower::new("shop", 1);
    assert!(follower.poll(&node).is_empty());
    let (wallets, context) = (&node.context.wallet, node.context.wallet_context());
    let mut events = wallets.subscribe();
    let mut has_receipt_event = || {
        let batch = events.try_recv().unwrap_or_default();
        batch.iter().any(|event| event.direction == Direction::Received)
    };
    let history = node.dir.path().join("wallets/shop.json.history");
    fs::create_dir(&history).unwrap();
    pay(&node, &shop, 2);
    let params = json!([follower.cursor, 1, 0]);
    assert_eq!(node.wallet_error_code("shop", "listpaymentchanges", params), -4);
    assert!(!wallets.sync(&context, false));
    assert!(!has_receipt_event());

    fs::remove_dir(&history).unwrap();
    let begun = Instant::now();
    while !wallets.sync(&context, false) {
        assert!(begun.elapsed() < Duration::from_secs(60));
        thread::sleep(Duration::from_millis(20));
    }
    assert!(has_receipt_event());
    assert_eq!(follower.poll(&node), ["2 pending 0"]);
    assert_eq!(fs::read_to_string(history).unwrap().lines().count(), 1);
}

#[test]
fn zero_confirmations_count_as_one_and_any_wait_is_accepted() {
    let node = Node::new();
    let address = node.mine_to_wallet("", 3);
    let txid = node.wallet_call("", "sendtoaddress", json!([address, 1]));
    let changes = |params| node.wallet_call("", "listpaymentchanges", params);
    let unconfirmed = changes(json!(["", 0, u64::MAX]));
    assert_eq!(unconfirmed["payments"][0]["txid"], txid);
    node.call("generatetoaddress", json!([1, address]));
    let confirmed = changes(json!([unconfirmed["cursor"], 0, 601]));
    assert_eq!(confirmed["payments"][0]["confirmations"], 1);
    node.call("generatetoaddress", json!([1, address]));
    assert_eq!(changes(json!([confirmed["cursor"], 0, 0]))["payments"], json!([]));
}

#[test]
fn foreign_cursor_and_bad_arguments_are_rejected() {
    let (node, _) = node_and_shop();
    let mut follower = Follower::new("", 1);
    follower.poll(&node);
    for params in [json!([follower.cursor]), json!(["12"]), json!(["", -1]), json!(["", 1, -1])] {
        assert_eq!(node.wallet_error_code("shop", "listpaymentchanges", params), -8);
    }
    let params = json!([follower.cursor, 1, 0]);
    let response = node.post_to(
        "/?wallet=shop",
        json!({ "method": "listpaymentchanges", "params": params }).to_string(),
    );
    assert_eq!(response.status, 400);
}

#[test]
fn wait_ends_with_a_block_or_another_call_or_in_time() {
    let (node, _) = node_and_shop();
    let mut follower = Follower::new("", 1);
    assert!(follower.wait(&node, 1).is_empty());
    let mut after = |action: &dyn Fn() -> Value| {
        thread::scope(|scope| {
            let waiting = scope.spawn(|| follower.wait(&node, 600));
            wait_for_long_polls(&node, 1);
            action();
            waiting.join().unwrap()
        })
    };
    assert_eq!(after(&|| pay(&node, EXTERNAL, 2)), ["2 pending 0"]);
    assert_eq!(after(&|| node.mine_elsewhere(1)), ["2 confirmed 1"]);
    let locked = json!([{ EXTERNAL: 3 }, null, null, null, { "locktime": 1_000 }]);
    assert_eq!(after(&|| node.wallet_call("", "send", locked.clone())), ["3 waiting 0"]);
    let txid = node.wallet_call("", "listpayments", json!([5]))["payments"].take();
    let txid =
        &txid.as_array().unwrap().iter().find(|it| it["state"] == "waiting").unwrap()["txid"];
    assert_eq!(
        after(&|| node.wallet_call("", "abandontransaction", json!([txid]))),
        ["3 dropped 0"]
    );
}

/// The wallet is locked, as in a rescan, so that the clients wait for it and not only for a change.
#[test]
fn waiting_clients_leave_room_for_other_calls() {
    let (node, shop) = node_and_shop();
    let (context, is_rejected) = (&node.context, AtomicBool::new(false));
    let wait = || {
        let response = node.request_at("/wallet/shop", "listpaymentchanges", json!(["", 1, 600]));
        is_rejected.fetch_or(response["error"]["code"] == -1, Ordering::Relaxed);
        response["result"]["payments"].as_array().map(Vec::len)
    };
    thread::scope(|scope| {
        let wallet = context.wallet.select(Some("shop")).unwrap();
        let clients = wallet.with_synced(&context.wallet_context(), |_| {
            let clients: Vec<_> = (0..97).map(|_| scope.spawn(wait)).collect();
            let begun = Instant::now();
            while !is_rejected.load(Ordering::Relaxed) {
                assert!(begun.elapsed() < Duration::from_secs(60));
                thread::sleep(Duration::from_millis(5));
            }
            assert_eq!(node.call("getblockcount", json!([])), 3);
            clients
        });
        pay(&node, &shop, 1);
        node.mine_elsewhere(1);
        let lengths = clients.unwrap().into_iter().filter_map(|it| it.join().unwrap());
        assert_eq!(lengths.collect::<Vec<_>>(), [1; 96]);
    });
}

#[test]
fn merge_pays_no_order() {
    for is_whole_wallet in [true, false] {
        let node = Node::like_dev();
        let order = node.mine_to_wallet("", 2);
        let scope = if is_whole_wallet { json!("*") } else { order };
        let merged = node.call("mergeoutputs", json!([scope, scope, 100]));
        assert_eq!(merged["inputs"], 2);
        let payment = node.call("getpayment", json!([merged["txid"]]));
        assert_eq!(payment["received"], json!([]));
    }
}

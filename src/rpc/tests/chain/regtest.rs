//! Automatic blocks, the faucet and reorgs on demand.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quarry_chain::events::{ChainEvent, Event};
use quarry_chain::testing::{TestChain, coinbase_coin, key, key_hash, pay};
use quarry_core::keys::sign_input;
use quarry_core::primitives::{COIN, Encode, OutPoint, Transaction, Txid};
use quarry_mempool::testing::Running;
use quarry_mempool::{Policy, TxSource};
use quarry_miner::testing::{sleep_briefly, wait_until};
use quarry_wallet::{Branch, test_keys};
use serde_json::{Value, json};

use crate::tests::Node;

/// Calls a method and checks its result against the documented schema.
fn call(node: &Node, method: &str, params: Value) -> Value {
    node.wallet_call("", method, params)
}

fn txid(value: &Value) -> Txid {
    value.as_str().unwrap().parse().unwrap()
}

fn first_output(txid: Txid) -> OutPoint {
    OutPoint { txid, vout: 0 }
}

/// Has the faucet pay one coin to test key 2, which the node does not know.
fn fund(node: &Node) -> Txid {
    txid(&call(node, "faucet", json!([node.context.address(key_hash(2))]))["txid"])
}

fn send(node: &Node, tx: &Transaction) {
    node.call("sendrawtransaction", json!([hex::encode(tx.to_bytes())]));
}

/// Sends a transaction from test key 2 to itself that spends the first output of `parent`.
fn spend(node: &Node, parent: Txid) -> Transaction {
    let tx = pay(2, &[first_output(parent)], &[(2, COIN)]);
    send(node, &tx);
    tx
}

fn mine(node: &Node, count: u32) {
    node.call("generatetoaddress", json!([count, node.context.address(key_hash(7))]));
}

fn height_of(node: &Node, txid: Txid) -> Option<u32> {
    Some(node.chain.reader().transaction(&txid).unwrap()?.height)
}

fn balance(node: &Node, key: u8) -> u128 {
    node.chain.reader().address_sum(&key_hash(key)).unwrap().1
}

#[test]
fn faucet_pays_on_a_fresh_chain_and_leaves_wallet_and_mempool_alone() {
    let node = Node::regtest();
    let first = fund(&node);
    assert_eq!(height_of(&node, first), Some(101));
    let pending = spend(&node, first);
    assert_eq!(height_of(&node, fund(&node)), Some(102));
    // One coinbase output has matured since, and the change adds 98 coins. Three more are needed.
    let addresses = [3, 4].map(|key| node.context.address(key_hash(key)));
    assert_eq!(call(&node, "faucet", json!([addresses, 140]))["height"], 106);
    assert_eq!([3, 4].map(|key| balance(&node, key)), [u128::from(140 * COIN); 2]);
    assert_eq!(node.call("getrawmempool", json!([])), json!([pending.txid()]));
    assert_eq!(node.call("listtransactions", json!([])), json!([]));

    for (params, code) in [
        (json!([addresses[0], 20_000]), -6),
        (json!([addresses, 21_000_000]), -6),
        (json!([addresses[0], 0]), -3),
        (json!(["nonsense"]), -5),
        (json!([[]]), -8),
    ] {
        assert_eq!(node.code("faucet", params), code);
    }
    assert_eq!(node.chain.reader().tip().height, 106);
}

#[test]
fn reorg_is_one_tip_change_and_keeps_transactions_at_their_heights() {
    let node = Node::regtest();
    let funding = fund(&node);
    let mut locked = pay(2, &[first_output(funding)], &[(3, COIN)]);
    (locked.lock_time, locked.inputs[0].sequence) = (101, 0);
    sign_input(&mut locked, 0, &key(2));
    send(&node, &locked);
    mine(&node, 5);
    let old_tip = node.chain.reader().tip().hash;
    let mut events = node.chain.handle().subscribe();
    let result = call(&node, "reorg", json!([6]));
    assert_eq!(result["fork"]["height"], 100);
    assert_eq!(result["disconnected"][0], json!({ "hash": old_tip, "height": 106 }));
    let tip = node.chain.reader().tip().hash;
    assert_eq!(result["connected"][6], json!({ "hash": tip, "height": 107 }));
    assert_eq!(result["dropped"], json!([]));
    assert_eq!([funding, locked.txid()].map(|txid| height_of(&node, txid)), [Some(101), Some(102)]);
    let events = std::iter::from_fn(|| events.try_next());
    let changes = events.filter_map(|event| match &*event.unwrap().event {
        Event::Chain(ChainEvent::Reorg { disconnected, connected, .. }) => {
            Some(format!("-{disconnected} +{connected}"))
        }
        Event::Chain(ChainEvent::TipChanged { height, .. }) => Some(format!("tip {height}")),
        _ => None,
    });
    assert_eq!(changes.collect::<Vec<_>>(), ["-6 +7", "tip 107"]);
}

#[test]
fn dropped_transaction_stays_out_until_it_is_submitted_by_hand() {
    let node = Node::regtest();
    let tx = spend(&node, fund(&node));
    let child = spend(&node, tx.txid());
    mine(&node, 1);
    spend(&node, child.txid());
    let result = call(&node, "reorg", json!([1, [tx.txid()]]));
    assert_eq!(result["dropped"], json!([tx.txid(), child.txid()]));
    let raw = [&tx, &child].map(|tx| hex::encode(tx.to_bytes()));
    assert_eq!(result["dropped_hex"], json!(raw));
    let mempool = &node.context.mempool;
    assert!(mempool.resubmit_blocking(tx.clone()).is_err());
    let relayed = mempool.submit_blocking(tx.clone(), TxSource::Peer("peer".into()));
    assert!(!relayed.unwrap_err().is_misbehavior());
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
    mine(&node, 1);
    assert_eq!(height_of(&node, tx.txid()), None);

    send(&node, &tx);
    mine(&node, 1);
    assert_eq!(height_of(&node, tx.txid()), Some(105));
    assert_eq!(mempool.dropped_blocking().unwrap(), []);
}

#[test]
fn dropped_faucet_payment_is_independent_of_later_ones() {
    let node = Node::regtest();
    let [first, second] = [fund(&node), fund(&node)];
    let hex = node.call("getrawtransaction", json!([first]));
    assert_eq!(call(&node, "reorg", json!([2, [first]]))["dropped"], json!([first]));
    assert_eq!(height_of(&node, second), Some(102));
    assert_ne!(fund(&node), first);
    assert_eq!(node.call("sendrawtransaction", json!([hex])), json!(first));
}

#[test]
fn dropped_transaction_stays_out_after_a_restart() {
    let chain = TestChain::new();
    let tx = Arc::new(pay(1, &[coinbase_coin(&chain.extend(2)[0])], &[(2, COIN)]));
    let start = || {
        let (handle, file) = (chain.handle().clone(), chain.dir.path().join("mempool.dat"));
        Running::from(
            quarry_mempool::spawn_with_file(handle, Policy::default(), chain.as_clock(), file)
                .unwrap(),
        )
    };
    start().handle().add_dropped_blocking(vec![Arc::clone(&tx)]).unwrap();
    let running = start();
    assert!(running.handle().resubmit_blocking(Arc::clone(&tx)).is_err());
    assert!(running.handle().submit_blocking(tx, TxSource::Local).unwrap().is_new);
}

#[test]
fn double_spend_returns_a_wallet_payment_to_the_wallet() {
    let node = Node::regtest();
    call(&node, "faucet", json!([node.call("getnewaddress", json!([])), 5]));
    for is_confirmed in [true, false] {
        let paid = node.call("sendtoaddress", json!([node.context.address(key_hash(3)), 2]));
        if is_confirmed {
            mine(&node, 1);
        } else {
            fund(&node);
        }
        let result = &call(&node, "reorg", json!([1, [], [paid]]))["double_spends"][0];
        assert_eq!((&result["txid"], &result["replaced"]), (&paid, &paid));
        assert!(height_of(&node, txid(&result["replacement"])).is_some());
        assert_eq!(balance(&node, 3), 0);
        assert_eq!(node.call("getbalance", json!([])).to_string(), "5.00000000");
        let confirmations = node.call("gettransaction", json!([paid]))["confirmations"].as_i64();
        assert!(confirmations.unwrap() < 0);
    }
}

#[test]
fn foreign_transaction_is_double_spent_through_its_faucet_payment() {
    let node = Node::regtest();
    let funding = fund(&node);
    let tx = spend(&node, funding).txid();
    mine(&node, 1);
    let error = &node.request("reorg", json!([1, [], [tx]]))["error"]["message"];
    assert!(error.as_str().unwrap().contains("depth of at least 2"), "{error}");
    let result = call(&node, "reorg", json!([2, [], [tx]]));
    assert_eq!(result["dropped"], json!([tx]));
    assert_eq!(result["double_spends"][0]["replaced"], json!(funding));
    let replacement = txid(&result["double_spends"][0]["replacement"]);
    assert_eq!(
        [funding, tx, replacement].map(|txid| height_of(&node, txid)),
        [None, None, Some(101)]
    );
    assert_eq!(balance(&node, 2), u128::from(COIN));
    // Named directly, the payment goes back to the faucet.
    call(&node, "reorg", json!([3, [], [replacement]]));
    assert_eq!(balance(&node, 2), 0);
}

#[test]
fn reorg_without_a_depth_takes_the_least_that_its_transactions_need() {
    let node = Node::regtest();
    let depth =
        |params: Value| call(&node, "reorg", params)["disconnected"].as_array().unwrap().len();
    let [older, newer] = [fund(&node), fund(&node)];
    let joined = pay(2, &[older, newer].map(first_output), &[(3, 2 * COIN)]);
    send(&node, &joined);
    mine(&node, 2);
    // Both faucet payments are parents, and the later one needs the smaller depth.
    assert_eq!(depth(json!({ "double_spend": [joined.txid()] })), 3);
    assert_eq!([older, newer].map(|txid| height_of(&node, txid)), [Some(101), None]);
    assert_eq!(balance(&node, 3), 0);

    let pending = spend(&node, fund(&node)).txid();
    assert_eq!(depth(json!({ "double_spend": [pending] })), 1);
    assert!(!node.context.mempool.contains_blocking(pending).unwrap());
    assert_eq!(depth(json!({})), 1);
    assert_eq!(depth(json!({ "drop": [older] })), 8);
}

#[test]
fn reorg_of_more_than_a_hundred_blocks_needs_its_depth() {
    let node = Node::regtest();
    let [older, newer] = [fund(&node), fund(&node)];
    mine(&node, 99);
    node.assert_fails("reorg", json!({ "double_spend": [older] }), -8, "give 101 as the depth");
    assert_eq!(call(&node, "reorg", json!({ "double_spend": [newer] }))["fork"]["height"], 101);
    assert_eq!(call(&node, "reorg", json!([102, [], [older]]))["fork"]["height"], 100);
}

#[test]
fn impossible_reorg_changes_nothing() {
    let node = Node::regtest();
    let block = node.chain.extend(1).remove(0);
    let funding = fund(&node);
    let foreign = pay(1, &[coinbase_coin(&block)], &[(2, 50 * COIN)]);
    send(&node, &foreign);
    let confirmed = spend(&node, funding).txid();
    mine(&node, 1);
    let pending = spend(&node, confirmed).txid();
    let before = (node.chain.reader().tip(), node.chain.reader().header_count());
    for (params, cause) in [
        (json!([0]), "from 1 to the chain's height"),
        (json!([104]), "which is 103"),
        (json!([1, [Txid::ZERO]]), "neither in the active chain"),
        (json!([1, [funding]]), "depth of at least 2"),
        (json!([1, [pending]]), "unconfirmed"),
        (json!([103, [block.transactions[0].txid()]]), "coinbase"),
        (json!([1, [confirmed], [foreign.txid()]]), "has a key"),
        (json!([2, [funding], [funding]]), "the same reorg drops it"),
        (json!([1, [], [], [funding]]), "depth of at least 2"),
        (json!([1, [], [], [pending]]), "already unconfirmed"),
        (json!([2, [funding], [], [confirmed]]), "cannot return"),
        (json!([2, [], [funding], [funding]]), "cannot return"),
    ] {
        let error = &node.request("reorg", params)["error"];
        assert!(error["message"].as_str().unwrap().contains(cause), "{error}");
    }
    assert_eq!((node.chain.reader().tip(), node.chain.reader().header_count()), before);
    assert_eq!(node.context.mempool.dropped_blocking().unwrap(), []);
}

/// These calls run on the async executor, where waiting for a block would panic.
#[test]
fn tip_can_be_polled_while_automine_confirms_transactions() {
    let node = Node::regtest();
    let mut txid = fund(&node);
    call(&node, "setautomine", json!([true]));
    std::thread::scope(|scope| {
        let sender = scope.spawn(|| (0..10).for_each(|_| txid = spend(&node, txid).txid()));
        while !sender.is_finished() {
            assert!(node.call("getbestblockhash", json!([])).is_string());
            let reply = node.request_at("/wallet/%20none", "getblockcount", json!([]));
            assert!(reply["result"].as_u64() >= Some(101), "{reply}");
        }
    });
    assert_eq!(node.call("getblockcount", json!([])), 111);
}

#[test]
fn automine_gives_each_transaction_a_block() {
    let node = Node::regtest();
    let first = spend(&node, fund(&node)).txid();
    let second = spend(&node, first).txid();
    call(&node, "setautomine", json!([true, node.context.address(key_hash(8))]));
    let third = spend(&node, second).txid();
    assert_eq!(
        [first, second, third].map(|txid| height_of(&node, txid)),
        [Some(102), Some(103), Some(104)]
    );
    let relayed = pay(2, &[first_output(third)], &[(2, COIN)]);
    let source = TxSource::Peer("peer".into());
    node.context.mempool.submit_blocking(relayed.clone(), source).unwrap();
    wait_until("a block", || height_of(&node, relayed.txid()) == Some(105));
    assert_eq!(balance(&node, 8), u128::from(200 * COIN));
    call(&node, "setautomine", json!([false]));
    assert_eq!(height_of(&node, spend(&node, relayed.txid()).txid()), None);
}

#[test]
fn block_time_mines_the_mempool_until_it_is_turned_off() {
    let node = Node::regtest();
    let tx = spend(&node, fund(&node)).txid();
    let now = node.chain.clock.fetch_add(1000, Ordering::Relaxed) + 1000;
    call(&node, "setblocktime", json!([0.01]));
    wait_until("three blocks", || node.chain.reader().tip().height >= 104);
    call(&node, "setblocktime", json!([0]));
    let tip = node.chain.reader().tip();
    assert_eq!(height_of(&node, tx), Some(102));
    assert!(u64::from(tip.header.time) >= now);
    sleep_briefly();
    assert_eq!(node.chain.reader().tip(), tip);
    for seconds in [json!(-1), json!(0.001), json!(1e30), json!("soon")] {
        assert_eq!(node.code("setblocktime", json!([seconds])), -8);
    }
}

#[test]
fn wallet_does_not_rebroadcast_a_dropped_transaction() {
    let node = Node::regtest();
    call(&node, "faucet", json!([node.call("getnewaddress", json!([])), 5]));
    let paid = node.call("sendtoaddress", json!([node.context.address(key_hash(3)), 2]));
    mine(&node, 1);
    call(&node, "reorg", json!([1, [paid]]));
    node.call("mockscheduler", json!([3600]));
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
    let record = node.call("gettransaction", json!([paid]));
    assert_eq!(record["confirmations"], 0);
    assert_eq!(node.call("sendrawtransaction", json!([record["hex"]])), paid);
}

#[test]
fn transaction_of_a_test_account_is_double_spent_directly() {
    let node = Node::regtest();
    let account = test_keys(Branch::External, 1).remove(0);
    let address = node.context.address(account.public_key().pubkey_hash());
    let funding = txid(&call(&node, "faucet", json!([address]))["txid"]);
    let mut tx = pay(2, &[first_output(funding)], &[(3, COIN)]);
    sign_input(&mut tx, 0, &account);
    send(&node, &tx);
    mine(&node, 1);
    let result = call(&node, "reorg", json!([1, [], [tx.txid()]]));
    assert_eq!(result["double_spends"][0]["replaced"], json!(tx.txid()));
    assert_eq!(balance(&node, 3), 0);
}

#[test]
fn reorg_returns_a_transaction_and_its_descendants_to_the_mempool() {
    let node = Node::regtest();
    let [funding, other] = [fund(&node), fund(&node)];
    let tx = spend(&node, funding).txid();
    let [child, unrelated] = [tx, other].map(|parent| spend(&node, parent).txid());
    mine(&node, 1);
    let result = call(&node, "reorg", json!({ "depth": 1, "unconfirm": [tx] }));
    assert_eq!(result["unconfirmed"], json!([tx, child]));
    assert_eq!(result["dropped"], json!([]));
    assert_eq!(node.context.mempool.ids_blocking().unwrap().len(), 2);
    let heights = || [tx, child, unrelated].map(|txid| height_of(&node, txid));
    assert_eq!(heights(), [None, None, Some(103)]);
    mine(&node, 1);
    assert_eq!(heights(), [Some(105), Some(105), Some(103)]);
}

#[test]
fn automine_leaves_a_returned_transaction_until_it_is_mined_or_spent() {
    let node = Node::regtest();
    let [funding, other] = [fund(&node), fund(&node)];
    call(&node, "setautomine", json!([true]));
    let tx = spend(&node, funding).txid();
    let unconfirm = |depth: u32| call(&node, "reorg", json!([depth, [], [], [tx]]));
    unconfirm(1);
    assert_eq!(height_of(&node, spend(&node, other).txid()), Some(105));
    assert_eq!(node.call("getrawmempool", json!([])), json!([tx]));
    mine(&node, 1);
    assert_eq!(height_of(&node, tx), Some(106));

    unconfirm(1);
    call(&node, "setautomine", json!([true]));
    assert_eq!(height_of(&node, tx), Some(108));

    unconfirm(1);
    let child = spend(&node, tx).txid();
    assert_eq!([tx, child].map(|txid| height_of(&node, txid)), [Some(110), Some(111)]);
}

#[test]
fn timed_blocks_leave_a_returned_transaction_in_the_mempool() {
    let node = Node::regtest();
    let [funding, other] = [fund(&node), fund(&node)];
    let tx = spend(&node, funding).txid();
    mine(&node, 1);
    call(&node, "setblocktime", json!([0.2]));
    // A timed block can make the depth too small, and the reorg then changes nothing.
    wait_until("the reorg", || {
        let depth = node.chain.reader().tip().height - 102;
        let response = node.request("reorg", json!([depth, [], [], [tx]]));
        response["result"]["unconfirmed"] == json!([tx])
    });
    let later = spend(&node, other).txid();
    wait_until("a block", || height_of(&node, later).is_some());
    assert_eq!(node.call("getrawmempool", json!([])), json!([tx]));
}

#[test]
fn failed_automatic_block_is_reported_to_senders_and_tried_again() {
    let node = Node::regtest();
    let funding = fund(&node);
    call(&node, "faucet", json!([node.call("getnewaddress", json!([])), 5]));
    call(&node, "setautomine", json!([true]));
    // No block can be dated a day before its parent.
    node.chain.clock.fetch_sub(86_400, Ordering::Relaxed);
    let tx = pay(2, &[first_output(funding)], &[(2, COIN)]);
    let raw = hex::encode(tx.to_bytes());
    let payment = json!([{ node.context.address(key_hash(3)): 1 }]);
    for (method, params) in [
        ("sendrawtransaction", json!([raw])),
        ("sendrawtransaction", json!([raw])),
        ("submitpackage", json!([[raw]])),
        ("send", payment),
    ] {
        node.assert_fails(method, params, -1, "is in the mempool, so do not repeat");
    }
    node.call("getrawtransaction", json!([tx.txid(), 1]));
    assert_eq!(node.context.mempool.ids_blocking().unwrap().len(), 2);
    node.chain.clock.fetch_add(86_400, Ordering::Relaxed);
    wait_until("both blocks", || node.chain.reader().tip().height == 104);
    assert!(height_of(&node, tx.txid()).is_some());
}

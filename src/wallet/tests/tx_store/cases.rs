//! Specific reorg, conflict and abandonment scenarios for the transaction store.

use quarry_chain::storage::TableDb;
use quarry_core::keys::{SecretKey, sign_input};

use super::*;
use crate::tx_store::HistoryMark;

/// Returns a confirmed UTXO of the wallet.
fn our_coin(model: &Model) -> OutPoint {
    let mut coins = model.coins().into_iter();
    let ours = coins.find(|(_, coin)| owns(&coin.pubkey_hash));
    ours.expect("ours").0
}

/// Returns a model in which the wallet has one mature coin, and that coin.
fn model_with_coin() -> (Model, OutPoint) {
    let mut model = Model::new();
    model.mine(0, 0, false);
    for _ in 0..3 {
        model.mine(9, 0, false);
    }
    let coin = our_coin(&model);
    (model, coin)
}

fn first_output(tx: &Transaction) -> OutPoint {
    OutPoint { txid: tx.txid(), vout: 0 }
}

/// Returns a 50-coin self-transfer and two conflicting children that spend its output.
fn family(coin: OutPoint) -> [Transaction; 3] {
    let parent = tx(&[coin], &[(1, 50 * COIN)], 1);
    let child = |salt| tx(&[first_output(&parent)], &[(8, 40 * COIN)], salt);
    let children = (child(2), child(3));
    [parent, children.0, children.1]
}

/// Sends each transaction and evicts it at once, since the mempool cannot hold conflicting ones.
fn send_and_drop(model: &mut Model, family: &[Transaction]) {
    for tx in family {
        model.send(tx);
        model.store.remove_mempool_tx(&tx.txid());
    }
}

/// ```text
/// 1 ── 2a (pays us 50, then 20 to them and 30 back) ── 3a
///   └─ 2b ── 3b ── 4b
/// ```
///
/// Covers scenario W6.
#[test]
fn reorg_of_funding_coinbase_abandons_outgoing_tx() {
    let mut model = Model::new();
    model.mine(9, 0, false);
    model.mine(0, 0, false);
    for _ in 0..2 {
        model.mine(9, 0, false);
    }
    let coin = our_coin(&model);
    let payment = tx(&[coin], &[(8, 20 * COIN), (1, 30 * COIN)], 77);
    model.send(&payment);
    model.pool.push(payment.clone());
    let coins = |model: &Model| model.store.balances().trusted.units() / COIN;
    assert_eq!(coins(&model), 30);
    model.mine(9, u64::MAX, false);
    assert_eq!((coins(&model), model.pool.len()), (30, 0));

    model.disconnect_blocks(4);
    model.finish_reorg();
    assert_eq!(coins(&model), 0, "the reorg also removed the input");
    assert_eq!(
        model.store.transaction(&payment.txid()).map(|tx| tx.status),
        Some(TxStatus::Abandoned)
    );
    assert_eq!(observable_state(&model.store).0, observable_state(&model.rescan()).0);
}

#[test]
fn only_transactions_between_strangers_without_a_conflict_are_ignored() {
    let (mut model, coin) = model_with_coin();
    let foreign = first_output(&tx(&[], &[(8, COIN)], 1));
    let incoming = tx(&[foreign], &[(1, COIN)], 2);
    let double_spend = tx(&[foreign], &[(8, COIN)], 3);
    let store = &mut model.store;
    assert!(!store.ignores(&tx(&[coin], &[(8, COIN)], 4), &owns));
    assert!(!store.ignores(&incoming, &owns));
    assert!(store.ignores(&double_spend, &owns));
    store.add_mempool_tx(&incoming, incoming.txid(), 0, &owns);
    assert!(!store.ignores(&double_spend, &owns));
}

#[test]
fn spend_of_an_orphaned_coinbase_is_abandoned_if_its_removal_is_reported_late() {
    let mut model = Model::new();
    model.mine(0, 0, false);
    let (coin, block) = (our_coin(&model), model.blocks[0].clone());
    let payment = tx(&[coin], &[(8, 50 * COIN)], 1);
    model.send(&payment);
    let store = &mut model.store;
    store.disconnect(&block.hash(), 1, &block);
    store.connect(block.hash(), 1, &block, &owns);
    store.remove_mempool_tx(&payment.txid());
    assert_eq!(store.status(&payment.txid()), Some(TxStatus::Abandoned));
    assert!(!store.is_spent(&coin));
}

/// Covers scenario W6.
#[test]
fn confirmed_conflict_releases_reserved_inputs() {
    let (mut model, _) = model_with_coin();
    model.pay(usize::MAX, 8, 1);
    model.pay(0, 8, 1);
    let before = observable_state(&model.store);
    model.mine(9, u64::MAX, true);
    assert_ne!(observable_state(&model.store).0, before.0);
    assert_eq!(observable_state(&model.store), observable_state(&model.rescan()));
    model.disconnect_blocks(1);
    model.finish_reorg();
    assert_eq!(observable_state(&model.store), observable_state(&model.rescan()));
}

#[test]
fn abandoning_evicted_tx_abandons_descendants() {
    let (mut model, coin) = model_with_coin();
    let parent = tx(&[coin], &[(1, 50 * COIN)], 1);
    let change = [(8, COIN), (1, 49 * COIN)];
    let child = tx(&[first_output(&parent)], &change, 2);
    for tx in [&parent, &child] {
        model.send(tx);
    }
    assert!(
        model.store.abandon(&parent.txid()).is_empty(),
        "a mempool transaction cannot be abandoned"
    );
    for tx in [&child, &parent] {
        model.store.remove_mempool_tx(&tx.txid());
    }
    assert_eq!(model.store.balances().trusted, Amount::ZERO, "its coin stays reserved");
    let before = observable_state(&model.store);
    let abandon_set = model.store.abandon_set(&parent.txid());
    assert_eq!(observable_state(&model.store), before, "abandon_set must not modify the store");
    let abandoned = model.store.abandon(&parent.txid());
    assert_eq!(abandoned, [parent.txid(), child.txid()]);
    assert_eq!(abandoned, abandon_set);
    assert!(model.store.abandon_set(&parent.txid()).is_empty());
    assert_eq!(model.store.balances().trusted.units(), 50 * COIN);
}

/// Abandoning a parent also abandons its two conflicting children, and lists each once.
#[test]
fn abandon_lists_each_tx_once() {
    let (mut model, coin) = model_with_coin();
    let all = family(coin);
    send_and_drop(&mut model, &all);
    let abandoned = model.store.abandon(&all[0].txid());
    assert_eq!(abandoned[0], all[0].txid());
    let distinct: BTreeSet<_> = abandoned.iter().collect();
    assert_eq!((abandoned.len(), distinct.len()), (3, 3));
}

/// When a block conflicts with a parent, both of its conflicting children become conflicted too.
///
/// Covers scenario W6.
#[test]
fn conflict_propagates_to_all_outgoing_descendants() {
    let (mut model, coin) = model_with_coin();
    let all = family(coin);
    send_and_drop(&mut model, &all);
    model.pool.push(tx(&[coin], &[(9, 50 * COIN)], 4));
    model.mine(9, u64::MAX, false);
    for tx in &model.sent {
        let place = model.store.transaction(&tx.txid()).map(|tx| tx.status);
        assert!(matches!(place, Some(TxStatus::Conflicted { .. })), "{place:?}");
    }
    assert_eq!(observable_state(&model.store), observable_state(&model.rescan()));
}

/// A transaction is replaced twice, and then the original is mined. The coin has several
/// unconfirmed spenders, but must be subtracted from the balance only once.
///
/// Covers scenario W6.
#[test]
fn balance_is_correct_when_twice_replaced_tx_confirms() {
    let (mut model, coin) = model_with_coin();
    let first = tx(&[coin], &[(8, 10 * COIN), (1, 40 * COIN)], 1);
    model.send(&first);
    model.pool.push(first.clone());
    model.replace(0);
    model.replace(0);
    let last = std::mem::replace(&mut model.pool, vec![first]);
    model.mine(9, u64::MAX, false);
    for gone in last {
        model.store.remove_mempool_tx(&gone.txid());
    }
    assert_eq!(model.store.balances().trusted.units(), 40 * COIN);
    assert_eq!(observable_state(&model.store), observable_state(&model.rescan()));
}

/// An outgoing transaction's parent spends a wallet coin but was not sent by this wallet. When a
/// block conflicts with the parent, the child is conflicted too, also after a restart.
///
/// Covers scenario W6.
#[test]
fn child_of_conflicted_foreign_tx_is_conflicted() {
    let (mut model, coin) = model_with_coin();
    let foreign = tx(&[coin], &[(1, 50 * COIN)], 1);
    model.store.add_mempool_tx(&foreign, foreign.txid(), 5, &owns);
    let child = tx(&[first_output(&foreign)], &[(8, 40 * COIN)], 2);
    model.send(&child);
    model.pool.push(tx(&[coin], &[(9, 50 * COIN)], 3));
    model.mine(9, u64::MAX, false);
    for gone in [&foreign, &child] {
        model.store.remove_mempool_tx(&gone.txid());
    }
    let place = model.store.transaction(&child.txid()).map(|tx| tx.status);
    let with = Some((model.blocks[4].hash(), 5));
    assert_eq!(place, Some(TxStatus::Conflicted { with }));
    assert_eq!(observable_state(&model.store), observable_state(&model.rescan()));
}

/// Abandoning an evicted replacement must also abandon the transactions that it replaced. Otherwise
/// they would keep the coin reserved and could be rebroadcast.
#[test]
fn abandoning_replacement_abandons_originals() {
    let (mut model, coin) = model_with_coin();
    let versions = [1, 2, 3].map(|salt| tx(&[coin], &[(8, 50 * COIN)], salt));
    send_and_drop(&mut model, &versions);
    let [first, second, third] = versions.map(|tx| tx.txid());
    assert_eq!(model.store.rebroadcast_candidates(), [third]);
    assert_eq!(model.store.abandon(&first), [first], "later replacements are not abandoned");
    assert_eq!(model.store.balances().trusted, Amount::ZERO);
    assert_eq!(model.store.abandon(&third), [third, second]);
    assert_eq!(model.store.balances().trusted.units(), 50 * COIN);
    assert!(model.store.rebroadcast_candidates().is_empty());
}

/// A replacement must still count as the newer transaction, for both rebroadcast and abandonment.
#[test]
fn send_order_survives_restart() {
    let (mut model, coin) = model_with_coin();
    let versions = [1, 2].map(|salt| tx(&[coin], &[(8, 50 * COIN)], salt));
    send_and_drop(&mut model, &versions);
    let [first, second] = versions.each_ref().map(Transaction::txid);
    model.pool.extend(versions.into_iter().skip(1));
    model.restart();
    model.evict(0);
    assert_eq!(model.store.rebroadcast_candidates(), [second]);
    assert_eq!(model.store.abandon(&second), [second, first]);
    assert_eq!(model.store.balances().trusted.units(), 50 * COIN);
}

/// A third party rebroadcasts an abandoned transaction. As in Bitcoin Core, it is then no longer
/// abandoned: other nodes evidently have it, so its coin stays reserved after an eviction.
///
/// Covers scenario W6.
#[test]
fn rebroadcast_ends_abandonment() {
    let (mut model, coin) = model_with_coin();
    let payment = tx(&[coin], &[(8, 50 * COIN)], 1);
    send_and_drop(&mut model, std::slice::from_ref(&payment));
    model.store.abandon(&payment.txid());
    model.save();
    let place = |model: &Model| model.store.transaction(&payment.txid()).map(|tx| tx.status);

    model.rebroadcast(0);
    assert_eq!(place(&model), Some(TxStatus::Mempool));
    assert_eq!(model.store.balances().trusted, Amount::ZERO);
    model.evict(0);
    assert_eq!(place(&model), Some(TxStatus::Sent));
    assert_eq!(model.store.balances().trusted, Amount::ZERO);
    model.restart();
    assert_eq!(place(&model), Some(TxStatus::Sent));

    model.store.abandon(&payment.txid());
    model.rebroadcast(0);
    model.mine(9, u64::MAX, false);
    assert!(place(&model).is_some_and(|place| place.is_confirmed()));
    model.disconnect_blocks(1);
    assert_eq!(place(&model), Some(TxStatus::Sent));
    model.finish_reorg();
    assert_eq!(place(&model), Some(TxStatus::Mempool));
    assert_eq!(observable_state(&model.store), observable_state(&model.rescan()));
}

/// The store is built on a branch that lacks an outgoing transaction's input. After a reorg to the
/// branch that has the input, the transaction must reserve it.
///
/// Covers scenario W6.
#[test]
fn mempool_tx_reserves_input_that_confirms_later() {
    let (mut model, coin) = model_with_coin();
    let payment = tx(&[coin], &[(8, 20 * COIN), (1, 30 * COIN)], 1);
    let txid = payment.txid();
    let mut store = TxStore::new(BlockHash::ZERO, 0, MATURITY);
    store.add_sent_tx(&payment, txid, 5, false, &owns);
    for (height, block) in (1..).zip(&model.blocks) {
        store.connect(block.header.hash(), height, block, &owns);
    }
    store.add_mempool_tx(&payment, txid, 5, &owns);
    model.store = store;
    model.sent.push(payment.clone());
    model.pool.push(payment);
    assert_eq!(model.store.balances().trusted.units(), 30 * COIN);
    assert_eq!(observable_state(&model.store), observable_state(&model.rescan()));
}

/// The store is rebuilt while a block conflicts with an outgoing transaction. Once that block is
/// disconnected, the transaction must reserve its input again.
///
/// ```text
/// 4 ── 5 (double-spends our transaction's input), then the node restarts
///   └─ 5' ── 6'
/// ```
///
/// Covers scenario W6.
#[test]
fn disconnecting_conflict_reserves_input_again() {
    let (mut model, coin) = model_with_coin();
    send_and_drop(&mut model, &[tx(&[coin], &[(8, 50 * COIN)], 1)]);
    model.pool.push(tx(&[coin], &[(9, 50 * COIN)], 2));
    model.mine(9, u64::MAX, false);
    model.restart();
    reorg_to_empty_blocks(&mut model);
    let txid = model.sent[0].txid();
    assert!(model.store.has_spender(&coin));
    assert!(model.store.all_spenders(coin).any(|spender| spender == txid));
    assert_eq!(model.store.balances().trusted, Amount::ZERO);
    assert_eq!(observable_state(&model.store), observable_state(&model.rescan()));
}

/// Two blocks conflict with a transaction, and the later one spends its first input. After a
/// restart, disconnecting only the later block must leave the transaction conflicted.
///
/// Covers scenario W6.
#[test]
fn tx_stays_conflicted_until_lowest_conflict_is_disconnected() {
    let mut model = Model::new();
    for to in [0, 0, 9, 9] {
        model.mine(to, 0, false);
    }
    let mined = model.blocks[..2].iter().map(|block| &block.transactions[0]);
    let coins: Vec<OutPoint> = mined.map(first_output).collect();
    send_and_drop(&mut model, &[tx(&coins, &[(8, 100 * COIN)], 1)]);
    for (salt, coin) in (2..).zip(coins.iter().rev()) {
        model.pool.push(tx(&[*coin], &[(9, 50 * COIN)], salt));
        model.mine(9, u64::MAX, false);
    }
    model.restart();
    let disconnected = model.blocks[5].transactions[1].txid();
    reorg_to_empty_blocks(&mut model);
    assert_eq!(model.store.abandon(&disconnected), [disconnected]);
    assert_eq!(model.store.balances().trusted.units(), 50 * COIN);
    assert_eq!(observable_state(&model.store), observable_state(&model.rescan()));
}

/// After a reorg removes an outgoing transaction's only input, its change must not be reported as
/// income, even after a restart.
///
/// Covers scenario W6.
#[test]
fn tx_stays_outgoing_when_reorg_removes_its_input() {
    let (mut model, coin) = model_with_coin();
    let payment = tx(&[coin], &[(8, 10 * COIN), (1, 40 * COIN)], 1);
    model.send(&payment);
    model.disconnect_blocks(model.blocks.len());
    model.finish_reorg();
    for store in [&model.store, &model.rescan()] {
        let known = store.transaction(&payment.txid()).expect("outgoing transactions are kept");
        assert!(known.is_outgoing());
        assert_eq!(known.payees.len(), 1);
        assert_eq!(known.balance_change(), -i128::from(10 * COIN));
    }
}

/// After a reorg removes one of an outgoing transaction's two inputs, its change minus the
/// remaining input must not be reported as income.
///
/// Covers scenario W6.
#[test]
fn tx_stays_outgoing_when_one_input_is_missing() {
    let (model, coin) = model_with_coin();
    let gone = OutPoint { txid: Txid::from_bytes([7; 32]), vout: 0 };
    let mut payment = tx(&[coin, gone], &[(8, 10 * COIN), (1, 90 * COIN)], 1);
    let key = SecretKey::from_bytes(&[7; 32]).expect("in range");
    for index in 0..2 {
        sign_input(&mut payment, index, &key);
    }
    let (txid, signer) = (payment.txid(), key.public_key().pubkey_hash());
    // If the missing input belongs to another party, the wallet really does gain.
    for (is_ours, coins) in [(true, -10), (false, 40)] {
        let is_own = |hash: &PubkeyHash| if *hash == signer { is_ours } else { owns(hash) };
        let mut store = model.rescan();
        store.add_sent_tx(&payment, txid, 5, false, &is_own);
        let known = store.transaction(&txid).expect("outgoing transactions are kept");
        assert_eq!(known.balance_change(), coins * i128::from(COIN));
    }
}

/// If the wallet has no record of a parent, its spender is inactive. Once a reorg
/// restores the coin, the spender must reserve it, or the next payment would spend it again.
///
/// Covers scenario W6.
#[test]
fn outgoing_tx_reserves_input_restored_by_reorg() {
    let (mut model, coin) = model_with_coin();
    let payment = tx(&[coin], &[(8, 10 * COIN), (1, 40 * COIN)], 1);
    send_and_drop(&mut model, std::slice::from_ref(&payment));
    let (blocks, before) = (model.blocks.clone(), model.rescan());
    let mut store = TxStore::new(BlockHash::ZERO, 0, MATURITY);
    store.add_sent_tx(&payment, payment.txid(), 5, false, &owns);
    for (height, block) in (1..).zip(&blocks) {
        store.connect(block.hash(), height, block, &owns);
    }
    assert_eq!(Vec::from_iter(store.all_spenders(coin)), [payment.txid()]);
    assert_eq!(observable_state(&store), observable_state(&before));
}

/// An outgoing transaction without wallet inputs must keep its payees when it confirms.
///
/// Covers scenario W6.
#[test]
fn outgoing_tx_with_foreign_inputs_keeps_payees() {
    let mut model = Model::new();
    model.mine(9, 0, false);
    let coin = first_output(&model.blocks[0].transactions[0]);
    let payment = tx(&[coin], &[(8, 10 * COIN), (1, 40 * COIN)], 1);
    model.send(&payment);
    model.pool.push(payment.clone());
    model.mine(9, u64::MAX, false);
    let known = model.store.transaction(&payment.txid()).expect("outgoing transactions are kept");
    assert!(known.status.is_confirmed());
    assert_eq!(known.payees.len(), 1);
    assert_eq!(observable_state(&model.store), observable_state(&model.rescan()));
}

/// Replaces the tip with two empty blocks, and empties the mempool.
fn reorg_to_empty_blocks(model: &mut Model) {
    model.disconnect_blocks(1);
    model.pool.clear();
    for _ in 0..2 {
        model.mine(9, 0, false);
    }
    model.finish_reorg();
}

/// The store is interrupted after each record and each block.
#[test]
fn moved_wallet_keeps_rewards_on_disk_and_writes_payments_once() {
    let (mut model, coin) = model_with_coin();
    let payment = tx(&[coin], &[(8, COIN)], 0);
    model.pool.push(payment.clone());
    for include in [0, 0, 1, 0] {
        model.mine(1, include, false);
    }
    model.save();
    let dir = tempfile::tempdir().unwrap();
    let db = TableDb::open(dir.path(), b"test").unwrap();
    let restart = |store: &mut TxStore| {
        let mark = HistoryMark { length: 0, digest: [0; 32] };
        store.checkpoint(&db, mark).unwrap();
        (*store, _) = TxStore::resume(&db, MATURITY, &owns).unwrap();
        assert_eq!(store.rows_in_memory(), 0);
        store.finish_restore();
    };
    let mut store = TxStore::new(BlockHash::ZERO, 0, MATURITY);
    for record in &model.history {
        store.restore(record.clone(), &owns);
        restart(&mut store);
    }
    assert_eq!(store.unconfirmed_txids(), [payment.txid()]);
    assert!(store.history().all(|tx| tx.status == TxStatus::Abandoned));
    let txids = || model.history.iter().map(|record| record.tx.txid());
    itertools::assert_equal(store.history().map(|tx| tx.txid), txids());
    itertools::assert_equal(store.newest_first().map(|tx| tx.txid), txids().rev());
    for (height, block) in (1..).zip(&model.blocks) {
        store.connect(block.hash(), height, block, &owns);
        restart(&mut store);
        assert_eq!(store.transaction_count(), model.history.len());
        assert!(txids().all(|txid| store.transaction(&txid).is_some()));
    }
    assert_eq!(observable_state(&store), observable_state(&model.store));
    assert_eq!((store.unsaved(), db.failure()), (Vec::new(), None));
}

//! Specific reorg, conflict and abandonment scenarios for the transaction store.

use super::*;
use crate::keys::{SecretKey, sign_input};

/// Returns a confirmed UTXO of the wallet.
fn our_coin(world: &World) -> OutPoint {
    let mut coins = world.coins().into_iter();
    let ours = coins.find(|(_, coin)| owns(&coin.pubkey_hash));
    ours.expect("ours").0
}

/// Returns a model in which the wallet has one mature coin, and that coin.
fn world_with_a_coin() -> (World, OutPoint) {
    let mut world = World::new();
    world.mine(0, 0, false);
    for _ in 0..3 {
        world.mine(9, 0, false);
    }
    let coin = our_coin(&world);
    (world, coin)
}

fn first_output(tx: &Transaction) -> OutPoint {
    OutPoint {
        txid: tx.txid(),
        vout: 0,
    }
}

/// Returns a 50-coin self-transfer and two conflicting children that spend its output.
fn family(coin: OutPoint) -> [Transaction; 3] {
    let parent = tx(&[coin], &[(1, 50 * COIN)], 1);
    let child = |salt| tx(&[first_output(&parent)], &[(8, 40 * COIN)], salt);
    let children = (child(2), child(3));
    [parent, children.0, children.1]
}

/// Sends each transaction and evicts it at once, since the mempool cannot hold conflicting ones.
fn send_and_drop(world: &mut World, family: &[Transaction]) {
    for tx in family {
        world.send(tx);
        world.book.left(&tx.txid());
    }
}

/// ```text
/// 1 ── 2a (pays us 50, then 20 to them and 30 back) ── 3a
///   └─ 2b ── 3b ── 4b
/// ```
#[test]
fn w06_a_payment_leaves_with_its_block_and_comes_back() {
    let mut world = World::new();
    world.mine(9, 0, false);
    world.mine(0, 0, false);
    for _ in 0..2 {
        world.mine(9, 0, false);
    }
    let coin = our_coin(&world);
    let payment = tx(&[coin], &[(8, 20 * COIN), (1, 30 * COIN)], 77);
    world.send(&payment);
    world.pool.push(payment.clone());
    let coins = |world: &World| world.book.balances().trusted.units() / COIN;
    assert_eq!(coins(&world), 30);
    world.mine(9, u64::MAX, false);
    assert_eq!((coins(&world), world.pool.len()), (30, 0));

    world.leave(4);
    world.settle();
    assert_eq!(coins(&world), 0, "the coin that it spent is gone, too");
    assert_eq!(
        world.book.transaction(&payment.txid()).map(|tx| tx.place),
        Some(Place::Sent)
    );
    assert_eq!(said(&world.book).0, said(&world.rescan()).0);
}

#[test]
fn w06_a_conflict_in_the_chain_frees_what_a_payment_held() {
    let (mut world, _) = world_with_a_coin();
    world.pay(usize::MAX, 8, 1);
    world.pay(0, 8, 1);
    let before = said(&world.book);
    world.mine(9, u64::MAX, true);
    assert_ne!(said(&world.book).0, before.0);
    assert_eq!(said(&world.book), said(&world.rescan()));
    world.leave(1);
    world.settle();
    assert_eq!(said(&world.book), said(&world.rescan()));
}

#[test]
fn what_nobody_holds_is_given_up_with_what_depends_on_it() {
    let (mut world, coin) = world_with_a_coin();
    let parent = tx(&[coin], &[(1, 50 * COIN)], 1);
    let change = [(8, COIN), (1, 49 * COIN)];
    let child = tx(&[first_output(&parent)], &change, 2);
    for tx in [&parent, &child] {
        world.send(tx);
    }
    assert!(
        world.book.abandon(&parent.txid()).is_empty(),
        "it waits in the mempool"
    );
    for tx in [&child, &parent] {
        world.book.left(&tx.txid());
    }
    assert_eq!(
        world.book.balances().trusted,
        Amount::ZERO,
        "its coin stays reserved"
    );
    let before = said(&world.book);
    let to_give_up = world.book.to_give_up(&parent.txid());
    assert_eq!(said(&world.book), before, "told, and not done");
    let given_up = world.book.abandon(&parent.txid());
    assert_eq!(given_up, [parent.txid(), child.txid()]);
    assert_eq!(given_up, to_give_up);
    assert!(world.book.to_give_up(&parent.txid()).is_empty());
    assert_eq!(world.book.balances().trusted.units(), 50 * COIN);
}

/// Abandoning a parent also abandons its two conflicting children, and lists each once.
#[test]
fn what_is_given_up_is_told_once() {
    let (mut world, coin) = world_with_a_coin();
    let all = family(coin);
    send_and_drop(&mut world, &all);
    let given_up = world.book.abandon(&all[0].txid());
    assert_eq!(given_up[0], all[0].txid());
    let told: BTreeSet<_> = given_up.iter().collect();
    assert_eq!((given_up.len(), told.len()), (3, 3));
}

/// When a block conflicts with a parent, both of its conflicting children become conflicted too.
#[test]
fn w06_a_conflict_reaches_every_payment_that_was_sent() {
    let (mut world, coin) = world_with_a_coin();
    let all = family(coin);
    send_and_drop(&mut world, &all);
    world.pool.push(tx(&[coin], &[(9, 50 * COIN)], 4));
    world.mine(9, u64::MAX, false);
    for tx in &world.sent {
        let place = world.book.transaction(&tx.txid()).map(|tx| tx.place);
        assert!(matches!(place, Some(Place::Conflicted { .. })), "{place:?}");
    }
    assert_eq!(said(&world.book), said(&world.rescan()));
}

/// A transaction is replaced twice, and then the original is mined. The coin has several
/// unconfirmed spenders, but must be subtracted from the balance only once.
#[test]
fn w06_the_first_of_three_payments_that_replace_each_other_is_mined() {
    let (mut world, coin) = world_with_a_coin();
    let first = tx(&[coin], &[(8, 10 * COIN), (1, 40 * COIN)], 1);
    world.send(&first);
    world.pool.push(first.clone());
    world.replace(0);
    world.replace(0);
    let last = std::mem::replace(&mut world.pool, vec![first]);
    world.mine(9, u64::MAX, false);
    for gone in last {
        world.book.left(&gone.txid());
    }
    assert_eq!(world.book.balances().trusted.units(), 40 * COIN);
    assert_eq!(said(&world.book), said(&world.rescan()));
}

/// An outgoing transaction's parent spends a wallet coin but was not sent by this wallet. When a
/// block conflicts with the parent, the store drops it, and the child must have the same status as
/// after a rescan.
#[test]
fn w06_what_depends_on_a_forgotten_payment_is_as_after_a_rescan() {
    let (mut world, coin) = world_with_a_coin();
    let foreign = tx(&[coin], &[(1, 50 * COIN)], 1);
    world.book.seen(&foreign, foreign.txid(), 5, &owns);
    let child = tx(&[first_output(&foreign)], &[(8, 40 * COIN)], 2);
    world.send(&child);
    world.pool.push(tx(&[coin], &[(9, 50 * COIN)], 3));
    world.mine(9, u64::MAX, false);
    for gone in [&foreign, &child] {
        world.book.left(&gone.txid());
    }
    let place = world.book.transaction(&child.txid()).map(|tx| tx.place);
    assert_eq!(place, Some(Place::Sent));
    assert_eq!(said(&world.book), said(&world.rescan()));
}

/// Abandoning an evicted replacement must also abandon the transactions that it replaced. Otherwise
/// they would keep the coin reserved and could be rebroadcast.
#[test]
fn what_is_given_up_takes_along_what_it_replaced() {
    let (mut world, coin) = world_with_a_coin();
    let versions = [1, 2, 3].map(|salt| tx(&[coin], &[(8, 50 * COIN)], salt));
    send_and_drop(&mut world, &versions);
    let [first, second, third] = versions.map(|tx| tx.txid());
    assert_eq!(world.book.sent_in_vain(), [third]);
    assert_eq!(world.book.abandon(&first), [first], "what came later stays");
    assert_eq!(world.book.balances().trusted, Amount::ZERO);
    assert_eq!(world.book.abandon(&third), [third, second]);
    assert_eq!(world.book.balances().trusted.units(), 50 * COIN);
    assert!(world.book.sent_in_vain().is_empty());
}

/// At startup the mempool is loaded before the outgoing transactions, so a replacement is seen
/// before its original. The replacement must still count as the newer one, for both rebroadcast and
/// abandonment.
#[test]
fn payments_keep_the_order_of_their_sending_after_a_start() {
    let (mut world, coin) = world_with_a_coin();
    let versions = [1, 2].map(|salt| tx(&[coin], &[(8, 50 * COIN)], salt));
    send_and_drop(&mut world, &versions);
    let [first, second] = versions.each_ref().map(Transaction::txid);
    world.pool.extend(versions.into_iter().skip(1));
    world.book = world.rescan();
    world.evict(0);
    assert_eq!(world.book.sent_in_vain(), [second]);
    assert_eq!(world.book.abandon(&second), [second, first]);
    assert_eq!(world.book.balances().trusted.units(), 50 * COIN);
}

/// A third party rebroadcasts an abandoned transaction. After it is evicted or its block is
/// disconnected, it must be abandoned again and release its coin.
#[test]
fn w06_a_payment_that_was_given_up_and_comes_back_stays_given_up() {
    let (mut world, coin) = world_with_a_coin();
    let payment = tx(&[coin], &[(8, 50 * COIN)], 1);
    send_and_drop(&mut world, std::slice::from_ref(&payment));
    let given_up = world.book.abandon(&payment.txid());
    world.abandoned.extend(given_up);
    let place = |world: &World| world.book.transaction(&payment.txid()).map(|tx| tx.place);

    world.come_back(0);
    assert_eq!(place(&world), Some(Place::Mempool));
    assert_eq!(world.book.balances().trusted, Amount::ZERO);
    world.evict(0);
    assert_eq!(place(&world), Some(Place::Abandoned));
    assert_eq!(world.book.balances().trusted.units(), 50 * COIN);

    world.come_back(0);
    world.mine(9, u64::MAX, false);
    assert!(place(&world).is_some_and(|place| place.is_confirmed()));
    world.leave(1);
    assert_eq!(place(&world), Some(Place::Abandoned));
    world.settle();
    assert_eq!(place(&world), Some(Place::Mempool));
    assert_eq!(said(&world.book), said(&world.rescan()));
}

/// The store is built on a branch that lacks an outgoing transaction's input. After a reorg to the
/// branch that has the input, the transaction must reserve it.
#[test]
fn w06_a_payment_holds_a_coin_that_came_after_it() {
    let (mut world, coin) = world_with_a_coin();
    let payment = tx(&[coin], &[(8, 20 * COIN), (1, 30 * COIN)], 1);
    let txid = payment.txid();
    let mut book = Book::new(BlockHash::ZERO, 0, MATURITY);
    book.sent(&payment, txid, 5, false, &owns);
    for (height, block) in (1..).zip(&world.blocks) {
        book.connect(block.header.hash(), height, block, &owns);
    }
    book.seen(&payment, txid, 5, &owns);
    world.book = book;
    world.sent.push(payment.clone());
    world.pool.push(payment);
    assert_eq!(world.book.balances().trusted.units(), 30 * COIN);
    assert_eq!(said(&world.book), said(&world.rescan()));
}

/// The store is rebuilt while a block conflicts with an outgoing transaction. Once that block is
/// disconnected, the transaction must reserve its input again.
///
/// ```text
/// 4 ── 5 (double-spends our transaction's input), then the node restarts
///   └─ 5' ── 6'
/// ```
#[test]
fn w06_a_payment_holds_its_coin_again_when_what_conflicts_is_left() {
    let (mut world, coin) = world_with_a_coin();
    send_and_drop(&mut world, &[tx(&[coin], &[(8, 50 * COIN)], 1)]);
    world.pool.push(tx(&[coin], &[(9, 50 * COIN)], 2));
    world.mine(9, u64::MAX, false);
    world.book = world.rescan();
    leave_for_empty_blocks(&mut world);
    assert_eq!(world.book.balances().trusted, Amount::ZERO);
    assert_eq!(said(&world.book), said(&world.rescan()));
}

/// Two blocks conflict with a transaction, and the later one spends its first input. After a
/// restart, disconnecting only the later block must leave the transaction conflicted.
#[test]
fn w06_a_payment_stays_in_conflict_until_the_first_of_two_blocks_is_left() {
    let mut world = World::new();
    for to in [0, 0, 9, 9] {
        world.mine(to, 0, false);
    }
    let mined = world.blocks[..2].iter().map(|block| &block.transactions[0]);
    let coins: Vec<OutPoint> = mined.map(first_output).collect();
    send_and_drop(&mut world, &[tx(&coins, &[(8, 100 * COIN)], 1)]);
    for (salt, coin) in (2..).zip(coins.iter().rev()) {
        world.pool.push(tx(&[*coin], &[(9, 50 * COIN)], salt));
        world.mine(9, u64::MAX, false);
    }
    world.book = world.rescan();
    leave_for_empty_blocks(&mut world);
    assert_eq!(world.book.balances().trusted.units(), 50 * COIN);
    assert_eq!(said(&world.book), said(&world.rescan()));
}

/// After a reorg removes an outgoing transaction's only input, its change must not be reported as
/// income, even after a restart.
#[test]
fn w06_a_payment_whose_coin_has_gone_stays_a_payment() {
    let (mut world, coin) = world_with_a_coin();
    let payment = tx(&[coin], &[(8, 10 * COIN), (1, 40 * COIN)], 1);
    world.send(&payment);
    world.leave(world.blocks.len());
    world.settle();
    for book in [&world.book, &world.rescan()] {
        let known = book.transaction(&payment.txid()).expect("it was sent");
        assert!(known.is_outgoing());
        assert_eq!(known.payees.len(), 1);
        assert_eq!(known.balance_change(), -i128::from(10 * COIN));
    }
}

/// After a reorg removes one of an outgoing transaction's two inputs, its change minus the
/// remaining input must not be reported as income.
#[test]
fn w06_a_payment_that_lacks_one_of_its_coins_stays_a_payment() {
    let (world, coin) = world_with_a_coin();
    let gone = OutPoint {
        txid: Txid::from_bytes([7; 32]),
        vout: 0,
    };
    let mut payment = tx(&[coin, gone], &[(8, 10 * COIN), (1, 90 * COIN)], 1);
    let key = SecretKey::from_bytes(&[7; 32]).expect("in range");
    for index in 0..2 {
        sign_input(&mut payment, index, &key);
    }
    let (txid, signer) = (payment.txid(), key.public_key().pubkey_hash());
    // If the missing input belongs to another party, the wallet really does gain.
    for (is_ours, coins) in [(true, -10), (false, 40)] {
        let is_own = |hash: &PubkeyHash| match *hash == signer {
            true => is_ours,
            false => owns(hash),
        };
        let mut book = world.rescan();
        book.sent(&payment, txid, 5, false, &is_own);
        let known = book.transaction(&txid).expect("it was sent");
        assert_eq!(known.balance_change(), coins * i128::from(COIN));
    }
}

/// A coin that a reorg restores must be reserved by its outgoing spender, or the next payment would
/// spend it again.
#[test]
fn w06_a_payment_holds_a_coin_that_was_away_when_the_book_was_made() {
    let (mut world, coin) = world_with_a_coin();
    let payment = tx(&[coin], &[(8, 10 * COIN), (1, 40 * COIN)], 1);
    world.send(&payment);
    let (blocks, before) = (world.blocks.clone(), world.rescan());
    world.leave(blocks.len());
    world.settle();
    let mut book = world.rescan();
    for (height, block) in (1..).zip(&blocks) {
        book.connect(block.hash(), height, block, &owns);
    }
    assert_eq!(Vec::from_iter(book.spenders(&coin)), [&payment.txid()]);
    assert_eq!(said(&book), said(&before));
}

/// An outgoing transaction without wallet inputs must keep its payees when it confirms.
#[test]
fn w06_a_payment_of_foreign_coins_keeps_its_payees() {
    let mut world = World::new();
    world.mine(9, 0, false);
    let coin = first_output(&world.blocks[0].transactions[0]);
    let payment = tx(&[coin], &[(8, 10 * COIN), (1, 40 * COIN)], 1);
    world.send(&payment);
    world.pool.push(payment.clone());
    world.mine(9, u64::MAX, false);
    let known = world
        .book
        .transaction(&payment.txid())
        .expect("it was sent");
    assert!(known.place.is_confirmed());
    assert_eq!(known.payees.len(), 1);
    assert_eq!(said(&world.book), said(&world.rescan()));
}

/// Replaces the tip with two empty blocks, and empties the mempool.
fn leave_for_empty_blocks(world: &mut World) {
    world.leave(1);
    world.pool.clear();
    for _ in 0..2 {
        world.mine(9, 0, false);
    }
    world.settle();
}

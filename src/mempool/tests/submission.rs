//! Batches, packages and orphans, tested through the mempool thread on a real chain.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quarry_chain::events::MempoolEvent;
use quarry_chain::events::{Event, PeerEvent, Published};
use quarry_chain::testing::{coinbase_coin, pay};
use quarry_core::consensus::RuleError;
use quarry_core::primitives::{Block, COIN, OutPoint, Transaction};

use super::reorg::Node;
use crate::orphanage::BATCH_SIZE;
use crate::{Policy, RejectError, TxSource, TxSubmission};

fn output(tx: &Transaction, vout: u32) -> OutPoint {
    OutPoint { txid: tx.txid(), vout }
}

fn submissions(transactions: &[&Transaction]) -> Vec<TxSubmission> {
    let submission = |tx: &&Transaction| TxSubmission::new(Arc::new((*tx).clone()));
    transactions.iter().map(submission).collect()
}

fn peer(name: &str) -> TxSource {
    TxSource::Peer(name.into())
}

/// Splits a block's coinbase output into `outputs` equal parts, paying no fee.
fn split(reward: &Block, outputs: u64) -> Transaction {
    let parts = vec![(2, 50 * COIN / outputs); usize::try_from(outputs).unwrap()];
    pay(1, &[coinbase_coin(reward)], &parts)
}

/// Polls until the mempool has `count` transactions. Orphans are revalidated in the background.
fn wait_for(node: &Node, count: usize) {
    let end = Instant::now() + Duration::from_secs(60);
    while node.mempool().ids_blocking().unwrap().len() != count {
        assert!(Instant::now() < end, "timed out waiting for {count} transactions");
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn batch_members_are_validated_individually() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let parent = split(&blocks[0], 2);
    let child = pay(2, &[output(&parent, 0)], &[(3, COIN)]);
    // A transaction signed with the wrong key, and its child.
    let forged = pay(3, &[output(&parent, 1)], &[(3, COIN)]);
    let forged_child = pay(3, &[output(&forged, 0)], &[(4, COIN)]);
    let batch = [&forged_child, &forged, &child, &parent].map(Clone::clone).to_vec();
    let results = node.mempool().submit_many_blocking(batch, peer("a"));
    assert!(matches!(results[0], Err(RejectError::MissingInputs { .. })));
    assert!(matches!(results[1], Err(RejectError::Rule(RuleError::WrongKey { .. }))));
    assert!(results[2].is_ok() && results[3].is_ok());
    node.assert_mempool(&[&parent, &child]);
}

/// A peer's two batches arrive together, and the second spends from the first. If the second were
/// validated while the first is in script verification, its transactions would become orphans, and
/// those beyond the peer's quota of 100 would be lost.
#[test]
fn batch_waits_for_the_in_flight_batch_with_its_parents() {
    let node = Node::new();
    let blocks = node.chain.extend(121);
    let coins = blocks[..120].iter().map(coinbase_coin);
    let parents: Vec<_> = coins.map(|coin| pay(1, &[coin], &[(2, COIN)])).collect();
    let children = parents.iter().map(|tx| pay(2, &[output(tx, 0)], &[(3, COIN)]));
    let children: Vec<_> = children.collect();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (first, second) = runtime.block_on(async {
        tokio::join!(
            node.mempool().submit_many(parents, peer("a")),
            node.mempool().submit_many(children, peer("a")),
        )
    });
    let rejected = first.iter().chain(&second).find(|result| result.is_err());
    assert_eq!(rejected, None);
}

#[test]
fn fee_above_maxfeerate_is_rejected() {
    let node = Node::new();
    let blocks = node.chain.extend(2);
    let high_fee_tx = pay(1, &[coinbase_coin(&blocks[0])], &[(2, 49 * COIN)]);
    let send = |max_fee_rate| {
        let tx = Arc::new(high_fee_tx.clone());
        let submission = TxSubmission { tx, max_fee_rate };
        node.mempool().submit_with_fee_limits_blocking(vec![submission], TxSource::Local)
    };
    let error = send(Some(10_000_000)).remove(0).unwrap_err();
    assert_eq!(error.reject_reason(), "max-fee-exceeded");
    node.assert_mempool(&[]);
    send(None).remove(0).unwrap();
    node.assert_mempool(&[&high_fee_tx]);
}

#[test]
fn test_accept_leaves_the_mempool_unchanged() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let parent = split(&blocks[0], 2);
    let child = pay(2, &[output(&parent, 0)], &[(3, COIN)]);
    let other = pay(1, &[coinbase_coin(&blocks[1])], &[(2, COIN)]);
    let replacement = pay(1, &[coinbase_coin(&blocks[1])], &[(2, COIN / 2)]);
    node.submit(&other);
    let before = node.mempool().entries_blocking().unwrap();
    let sequence = node.mempool().ids_at_blocking().unwrap().1;
    let test_accept = |all: &[&Transaction]| node.mempool().test_accept_blocking(submissions(all));
    let results = test_accept(&[&parent, &child]);
    assert!(results.iter().all(|result| result.as_ref().is_ok_and(|accepted| accepted.is_new)));
    assert_eq!(test_accept(&[&other]), [Err(RejectError::AlreadyInMempool)]);
    assert!(test_accept(&[&replacement])[0].is_ok());
    let error = test_accept(&[&replacement, &parent]).remove(0).unwrap_err();
    assert_eq!(error.reject_reason(), "bip125-replacement-disallowed");
    assert_eq!(node.mempool().entries_blocking().unwrap(), before);
    assert_eq!(node.mempool().ids_at_blocking().unwrap().1, sequence);
}

/// ```text
/// zero_fee (0) ── child (low or high fee)
/// fair ───────────┘
/// ```
#[test]
fn package_child_pays_for_a_low_fee_parent() {
    let node = Node::with(Policy { min_relay_fee: 1_000, ..Policy::default() });
    let blocks = node.chain.extend(3);
    let zero_fee = split(&blocks[0], 1);
    let fair = pay(1, &[coinbase_coin(&blocks[1])], &[(2, 50 * COIN - 1_000)]);
    let child = |fee: u64| {
        let both = [output(&zero_fee, 0), output(&fair, 0)];
        pay(2, &both, &[(3, 100 * COIN - 1_000 - fee)])
    };
    let (low_fee, high_fee) = (child(350), child(5_000));
    let mempool = node.mempool();
    let rejected = mempool.submit_package_blocking(submissions(&[&zero_fee, &fair, &low_fee]));
    let reason = |index: usize| {
        let result: &Result<_, RejectError> = &rejected.results[index];
        result.as_ref().unwrap_err().reject_reason()
    };
    assert_eq!((reason(0), reason(2)), ("min relay fee not met", "min relay fee not met"));
    assert!(rejected.results[1].is_ok() && rejected.accepted_as_package.is_empty());
    node.assert_mempool(&[&fair]);
    let mut events = node.chain.handle().subscribe();
    let accepted = mempool.submit_package_blocking(submissions(&[&zero_fee, &fair, &high_fee]));
    assert!(accepted.results.iter().all(Result::is_ok), "{accepted:?}");
    assert!(!accepted.results[1].as_ref().unwrap().is_new);
    assert_eq!(accepted.accepted_as_package, [zero_fee.txid(), high_fee.txid()]);
    assert!(accepted.rate.unwrap().per_kilobyte() > 1_000);
    node.assert_mempool(&[&zero_fee, &fair, &high_fee]);
    let mut announced = Vec::new();
    while let Some(Ok(Published { event, .. })) = events.try_next() {
        if let Event::Mempool(MempoolEvent::Added { txid, .. }) = &*event {
            announced.push(*txid);
        }
    }
    assert_eq!(announced, [zero_fee.txid(), high_fee.txid()]);
}

/// Zero-fee parents that confirm through CPFP must not teach the estimator that a zero fee
/// suffices.
#[test]
fn cpfp_parents_are_excluded_from_fee_estimates() {
    let node = Node::with(Policy { min_relay_fee: 1_000, ..Policy::default() });
    let blocks = node.chain.extend(9);
    let mut mined = Vec::new();
    for reward in &blocks[..4] {
        let alone = pay(1, &[coinbase_coin(reward)], &[(2, 50 * COIN - 2_000)]);
        node.submit(&alone);
        mined.push(alone);
    }
    for reward in &blocks[4..8] {
        let parent = split(reward, 1);
        let child = pay(2, &[output(&parent, 0)], &[(3, 50 * COIN - 5_000)]);
        let package = submissions(&[&parent, &child]);
        let accepted = node.mempool().submit_package_blocking(package);
        assert_eq!(accepted.accepted_as_package, [parent.txid(), child.txid()]);
        mined.extend([parent, child]);
    }
    node.block(&blocks[8], &mined.iter().collect::<Vec<_>>(), 0);
    node.assert_mempool(&[]);
    // Expect the rate of the standalone transactions: 2,000 satoshis for about 190 bytes.
    let found = node.mempool().estimate_fee_blocking(1, 1_000_000).unwrap();
    assert!(found.is_some_and(|found| found.rate > 9_000), "{found:?}");
}

/// CVE-2024-52914: a hundred orphans with many signatures share one parent. They are accepted in
/// batches, up to the descendant limit, and the thread publishes events and serves commands between
/// batches.
///
/// Covers scenario T11.
#[test]
fn expensive_orphans_are_accepted_in_batches() {
    let node = Node::new();
    let blocks = node.chain.extend(2);
    let parent = split(&blocks[0], 500);
    let orphans: Vec<Transaction> = (0..100)
        .map(|number| {
            let inputs: Vec<_> = (0..5).map(|vout| output(&parent, number * 5 + vout)).collect();
            pay(2, &inputs, &[(3, COIN / 10)])
        })
        .collect();
    let results = node.mempool().submit_many_blocking(orphans.clone(), peer("a"));
    let misses =
        |result: &Result<_, RejectError>| matches!(result, Err(RejectError::MissingInputs { .. }));
    assert!(results.iter().all(misses));
    node.assert_mempool(&[]);
    let mut events = node.chain.handle().subscribe();
    let policy = Policy::default().max_descendants;
    let changes = node.mempool().changed();
    let before = *changes.borrow();
    node.mempool().submit_blocking(parent.clone(), peer("b")).unwrap();
    // The descendant limit includes the parent itself.
    let count = usize::try_from(policy).unwrap();
    wait_for(&node, count);
    let batches = (count - 1).div_ceil(BATCH_SIZE) as u64;
    assert_eq!(*changes.borrow() - before, 1 + batches);
    let mut relayed = 0;
    while let Some(Ok(Published { event, .. })) = events.try_next() {
        if let Event::Mempool(MempoolEvent::Added { relay, local, .. }) = &*event {
            assert!(!local);
            relayed += u64::from(*relay);
        }
    }
    assert_eq!(relayed, policy - 1, "accepted orphans are announced to peers");
}

/// ```text
/// block: grandparent        peer: child ── grandchild, sent in reverse order
/// ```
///
/// Covers scenario T11.
#[test]
fn orphan_chain_is_accepted_when_its_parent_confirms() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let grandparent = split(&blocks[0], 1);
    let child = pay(2, &[output(&grandparent, 0)], &[(3, COIN)]);
    let grandchild = pay(3, &[output(&child, 0)], &[(4, COIN)]);
    for tx in [&grandchild, &child] {
        let error = node.mempool().submit_blocking(tx.clone(), peer("a"));
        assert!(matches!(error, Err(RejectError::MissingInputs { .. })));
    }
    node.block(&blocks[2], &[&grandparent], 1);
    wait_for(&node, 2);
    node.assert_mempool(&[&child, &grandchild]);
}

/// A peer on the other branch relays a spend of a coin that our branch has spent.
#[test]
fn orphan_is_accepted_when_a_reorg_makes_its_coin_unspent() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let spend = |value| pay(1, &[coinbase_coin(&blocks[0])], &[(2, value)]);
    let (ours, theirs) = (spend(COIN), spend(COIN / 2));
    node.block(&blocks[2], &[&ours], 1);
    let error = node.mempool().submit_blocking(theirs.clone(), peer("a"));
    assert!(matches!(error, Err(RejectError::MissingInputs { .. })));
    let other = node.block(&blocks[2], &[], 2);
    node.block(&other, &[], 2);
    let deadline = Instant::now() + Duration::from_secs(60);
    while !node.mempool().contains_blocking(theirs.txid()).unwrap() {
        assert!(Instant::now() < deadline, "the orphan is not accepted");
        std::thread::sleep(Duration::from_millis(5));
    }
    node.assert_mempool(&[&theirs]);
}

/// A peer's orphans are dropped when it disconnects or sends an invalid orphan. Other peers'
/// orphans stay.
///
/// ```text
/// parent ─┬─ left (disconnected peer)      late ─┬─ beside (dishonest peer)
///         ├─ good (honest peer)                  └─ fence (honest peer)
///         └─ forged (dishonest peer)
/// ```
///
/// Covers scenario T11.
#[test]
fn orphans_are_dropped_on_disconnect_or_misbehavior() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let (parent, late) = (split(&blocks[0], 3), split(&blocks[1], 2));
    let orphan = |of: &Transaction, vout, key| pay(key, &[output(of, vout)], &[(3, COIN)]);
    let (left, good, forged) =
        (orphan(&parent, 0, 2), orphan(&parent, 1, 2), orphan(&parent, 2, 3));
    let (beside, fence) = (orphan(&late, 0, 2), orphan(&late, 1, 2));
    let send = |tx: &Transaction, from| {
        let result = node.mempool().submit_blocking(tx.clone(), peer(from));
        assert!(matches!(result, Err(RejectError::MissingInputs { .. })));
    };
    send(&left, "gone");
    send(&good, "honest");
    send(&fence, "honest");
    send(&forged, "dishonest");
    send(&beside, "dishonest");
    let gone = PeerEvent::Disconnected { peer: "gone".into(), reason: "it left".into() };
    node.chain.handle().events().publish(Event::Peer(gone));
    node.submit(&parent);
    wait_for(&node, 2);
    node.assert_mempool(&[&parent, &good]);
    // Orphans of one parent share a batch, so `beside` would arrive with `fence` had it been kept.
    node.submit(&late);
    wait_for(&node, 4);
    node.assert_mempool(&[&parent, &good, &late, &fence]);
}

/// Package RBF: a zero-fee transaction replaces a mempool transaction if its child pays for both.
///
/// ```text
/// a (1000) ── b (2000)
/// p (conflicts with a, 0) ── c
/// ```
///
/// Covers scenario T7.
#[test]
fn package_rbf_child_pays_for_the_replacement() {
    let node = Node::new();
    let blocks = node.chain.extend(2);
    let coin = coinbase_coin(&blocks[0]);
    let a = pay(1, &[coin], &[(2, 50 * COIN - 1_000)]);
    let b = pay(2, &[output(&a, 0)], &[(3, 50 * COIN - 3_000)]);
    let p = pay(1, &[coin], &[(3, 50 * COIN)]);
    let child = |fee: u64| pay(3, &[output(&p, 0)], &[(2, 50 * COIN - fee)]);
    node.submit(&a);
    node.submit(&b);
    // Each fee is below the evicted fees plus the incremental relay fee for the package.
    for fee in [0, 2_000, 3_000, 3_100] {
        let rejected = node.mempool().submit_package_blocking(submissions(&[&p, &child(fee)]));
        assert!(rejected.results.iter().any(Result::is_err), "{fee}: {rejected:?}");
        node.assert_mempool(&[&a, &b]);
    }
    let enough = child(10_000);
    let result = node.mempool().submit_package_blocking(submissions(&[&p, &enough]));
    assert!(result.results.iter().all(Result::is_ok), "{result:?}");
    let mut replaced = result.replaced.clone();
    replaced.sort();
    let mut expected = vec![a.txid(), b.txid()];
    expected.sort();
    assert_eq!(replaced, expected);
    assert_eq!(result.accepted_as_package, [p.txid(), enough.txid()]);
    node.assert_mempool(&[&p, &enough]);
}

/// Parent and child each fit the size limit, but not together. Both are rejected and the original
/// stays.
///
/// Covers scenario T7.
#[test]
fn package_rbf_enforces_the_size_limit() {
    let node = Node::with(Policy { max_package_size: 300, ..Policy::default() });
    let blocks = node.chain.extend(2);
    let coin = coinbase_coin(&blocks[0]);
    let original = pay(1, &[coin], &[(2, 50 * COIN - 1_000)]);
    let parent = pay(1, &[coin], &[(3, 50 * COIN)]);
    let child = pay(3, &[output(&parent, 0)], &[(2, 50 * COIN - 10_000)]);
    node.submit(&original);
    let package = submissions(&[&parent, &child]);
    let rejected = node.mempool().submit_package_blocking(package);
    assert!(
        matches!(rejected.results[1], Err(RejectError::PackageTooLarge { limit: 300, .. })),
        "{rejected:?}"
    );
    assert!(rejected.results[0].is_err() && rejected.replaced.is_empty());
    node.assert_mempool(&[&original]);
}

/// The child funds the replacement but has a lower fee rate than its parent, so it lowers the
/// package's rate.
///
/// Covers scenario T7.
#[test]
fn package_rbf_child_must_raise_the_fee_rate() {
    let node = Node::new();
    let blocks = node.chain.extend(2);
    let coin = coinbase_coin(&blocks[0]);
    let original = pay(1, &[coin], &[(2, 50 * COIN - 1_000)]);
    let parent = pay(1, &[coin], &[(3, 50 * COIN - 1_100)]);
    let child = |fee: u64| pay(3, &[output(&parent, 0)], &[(2, 50 * COIN - 1_100 - fee)]);
    node.submit(&original);
    let send = |child: &Transaction| {
        let package = submissions(&[&parent, child]);
        node.mempool().submit_package_blocking(package)
    };
    let rejected = send(&child(1_000));
    assert!(matches!(rejected.results[1], Err(RejectError::ChildRate { .. })), "{rejected:?}");
    node.assert_mempool(&[&original]);
    let more = child(1_300);
    let accepted = send(&more);
    assert!(accepted.results.iter().all(Result::is_ok), "{accepted:?}");
    node.assert_mempool(&[&parent, &more]);
}

/// The child is the replacement, and its parent pays too little to be accepted alone.
///
/// ```text
/// original (1000)
/// zero_fee (0) ── child (also conflicts with original)
/// ```
///
/// Covers scenario T7.
#[test]
fn package_rbf_allows_the_child_to_conflict() {
    let node = Node::with(Policy { min_relay_fee: 1_000, ..Policy::default() });
    let blocks = node.chain.extend(3);
    let coins = [&blocks[0], &blocks[1]].map(coinbase_coin);
    let original = pay(1, &coins[1..], &[(2, 50 * COIN - 1_000)]);
    let zero_fee = pay(1, &coins[..1], &[(1, 50 * COIN)]);
    let both = [output(&zero_fee, 0), coins[1]];
    let child = pay(1, &both, &[(2, 100 * COIN - 20_000)]);
    node.submit(&original);
    let package = submissions(&[&zero_fee, &child]);
    let accepted = node.mempool().submit_package_blocking(package);
    assert!(accepted.results.iter().all(Result::is_ok), "{accepted:?}");
    assert_eq!(accepted.replaced, [original.txid()]);
    assert_eq!(accepted.accepted_as_package, [zero_fee.txid(), child.txid()]);
    let child = node.mempool().entry_blocking(child.txid()).unwrap().unwrap();
    assert_eq!((child.depends, child.ancestors.count), (vec![zero_fee.txid()], 2));
}

/// A large package pays higher total fees, but a lower fee rate, than the two transactions it would
/// evict.
///
/// ```text
/// w (0) ── c (50,000)
/// parent (conflicts with w, 0) ── child (150,000)
/// ```
///
/// Covers scenario T7.
#[test]
fn package_rbf_must_outbid_evicted_descendants() {
    let node = Node::new();
    let blocks = node.chain.extend(2);
    let coin = coinbase_coin(&blocks[0]);
    let w = pay(1, &[coin], &[(3, 50 * COIN)]);
    let c = pay(3, &[output(&w, 0)], &[(2, 50 * COIN - 50_000)]);
    node.submit(&w);
    node.submit(&c);
    let send = |outputs: u64| {
        let parent = split(&blocks[0], outputs);
        let value = parent.outputs[0].value.0 - 150_000;
        let child = pay(2, &[output(&parent, 0)], &[(3, value)]);
        let package = submissions(&[&parent, &child]);
        let result = node.mempool().submit_package_blocking(package);
        (parent, child, result)
    };
    let (_, _, rejected) = send(2_000);
    assert!(
        matches!(rejected.results[1], Err(RejectError::ReplacementRate { other, .. }) if other == c.txid()),
        "{rejected:?}"
    );
    node.assert_mempool(&[&w, &c]);
    let (parent, child, accepted) = send(1);
    assert!(accepted.results.iter().all(Result::is_ok), "{accepted:?}");
    node.assert_mempool(&[&parent, &child]);
}

/// ```text
/// original (1000)                              other (0) ─┐
/// parent (conflicts with original, 0) ── child ───────────┘
/// ```
///
/// Covers scenario T7.
#[test]
fn package_rbf_rejects_a_child_with_another_unconfirmed_parent() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let coin = coinbase_coin(&blocks[0]);
    let original = pay(1, &[coin], &[(2, 50 * COIN - 1_000)]);
    let (parent, other) = (split(&blocks[0], 1), split(&blocks[1], 1));
    let both = [output(&parent, 0), output(&other, 0)];
    let child = pay(2, &both, &[(3, 100 * COIN - 10_000)]);
    node.submit(&original);
    node.submit(&other);
    let package = submissions(&[&parent, &child]);
    let rejected = node.mempool().submit_package_blocking(package);
    let expected = RejectError::NewUnconfirmed { parent: other.txid() };
    assert_eq!(rejected.results[1], Err(expected));
    assert!(
        matches!(rejected.results[0], Err(RejectError::ReplacementRate { .. })),
        "{rejected:?}"
    );
    node.assert_mempool(&[&original, &other]);
}

//! Batches, packages and orphans, tested through the mempool thread on a real chain.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::reorg::Node;
use crate::chain::testing::{coinbase_coin, pay};
use crate::chain::{Event, PeerEvent};
use crate::consensus::RuleError;
use crate::mempool::orphans::PORTION;
use crate::mempool::{MempoolEvent, Offer, Policy, RejectError, TxSource};
use crate::primitives::{Block, COIN, OutPoint, Transaction};

fn output(tx: &Transaction, vout: u32) -> OutPoint {
    OutPoint {
        txid: tx.txid(),
        vout,
    }
}

fn offers(transactions: &[&Transaction]) -> Vec<Offer> {
    let offer = |tx: &&Transaction| Offer::new(Arc::new((*tx).clone()));
    transactions.iter().map(offer).collect()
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
    while node.mempool().ids_blocking().len() != count {
        assert!(
            Instant::now() < end,
            "timed out waiting for {count} transactions"
        );
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn a_batch_is_judged_one_by_one() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let parent = split(&blocks[0], 2);
    let child = pay(2, &[output(&parent, 0)], &[(3, COIN)]);
    // A transaction signed with the wrong key, and its child.
    let forged = pay(3, &[output(&parent, 1)], &[(3, COIN)]);
    let heir = pay(3, &[output(&forged, 0)], &[(4, COIN)]);
    let batch = [&heir, &forged, &child, &parent].map(Clone::clone).to_vec();
    let answers = node.mempool().submit_many_blocking(batch, peer("a"));
    assert!(matches!(answers[0], Err(RejectError::MissingInputs { .. })));
    assert!(matches!(
        answers[1],
        Err(RejectError::Rule(RuleError::WrongKey { .. }))
    ));
    assert!(answers[2].is_ok() && answers[3].is_ok());
    node.waits(&[&parent, &child]);
}

/// A peer's two batches arrive together, and the second spends from the first. If the second were
/// validated while the first is in script verification, its transactions would become orphans, and
/// those beyond the peer's quota of 100 would be lost.
#[test]
fn a_batch_waits_for_the_one_that_it_spends_from() {
    let node = Node::new();
    let blocks = node.chain.extend(121);
    let coins = blocks[..120].iter().map(coinbase_coin);
    let parents: Vec<_> = coins.map(|coin| pay(1, &[coin], &[(2, COIN)])).collect();
    let children = parents
        .iter()
        .map(|tx| pay(2, &[output(tx, 0)], &[(3, COIN)]));
    let children: Vec<_> = children.collect();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (first, second) = runtime.block_on(async {
        tokio::join!(
            node.mempool().submit_many(parents, peer("a")),
            node.mempool().submit_many(children, peer("a")),
        )
    });
    let refused = first.iter().chain(&second).find(|answer| answer.is_err());
    assert_eq!(refused, None);
}

#[test]
fn a_fee_above_what_is_meant_is_not_sent() {
    let node = Node::new();
    let blocks = node.chain.extend(2);
    let dear = pay(1, &[coinbase_coin(&blocks[0])], &[(2, 49 * COIN)]);
    let send = |max_fee_rate| {
        let tx = Arc::new(dear.clone());
        let offer = Offer { tx, max_fee_rate };
        node.mempool().offer_blocking(vec![offer], TxSource::Local)
    };
    let error = send(Some(10_000_000)).remove(0).unwrap_err();
    assert_eq!(error.reject_reason(), "max-fee-exceeded");
    node.waits(&[]);
    send(None).remove(0).unwrap();
    node.waits(&[&dear]);
}

#[test]
fn trying_out_changes_nothing() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let parent = split(&blocks[0], 2);
    let child = pay(2, &[output(&parent, 0)], &[(3, COIN)]);
    let other = pay(1, &[coinbase_coin(&blocks[1])], &[(2, COIN)]);
    let rival = pay(1, &[coinbase_coin(&blocks[1])], &[(2, COIN / 2)]);
    node.take(&other);
    let before = node.mempool().entries_blocking();
    let sequence = node.mempool().ids_at_blocking().1;
    let try_out = |all: &[&Transaction]| node.mempool().test_accept_blocking(offers(all));
    let answers = try_out(&[&parent, &child]);
    assert!(
        answers
            .iter()
            .all(|answer| answer.as_ref().is_ok_and(|accepted| accepted.newly))
    );
    assert_eq!(try_out(&[&other]), [Err(RejectError::AlreadyInMempool)]);
    assert!(try_out(&[&rival])[0].is_ok());
    let error = try_out(&[&rival, &parent]).remove(0).unwrap_err();
    assert_eq!(error.reject_reason(), "bip125-replacement-disallowed");
    assert_eq!(node.mempool().entries_blocking(), before);
    assert_eq!(node.mempool().ids_at_blocking().1, sequence);
}

/// ```text
/// zero_fee (0) ── child (low or high fee)
/// fair ───────────┘
/// ```
#[test]
fn a_child_brings_in_a_parent_that_pays_too_little() {
    let node = Node::with(Policy {
        min_relay_fee: 1_000,
        ..Policy::default()
    });
    let blocks = node.chain.extend(3);
    let poor = split(&blocks[0], 1);
    let fair = pay(1, &[coinbase_coin(&blocks[1])], &[(2, 50 * COIN - 1_000)]);
    let child = |fee: u64| {
        let both = [output(&poor, 0), output(&fair, 0)];
        pay(2, &both, &[(3, 100 * COIN - 1_000 - fee)])
    };
    let (mean, rich) = (child(350), child(5_000));
    let mempool = node.mempool();
    let refused = mempool.submit_package_blocking(offers(&[&poor, &fair, &mean]));
    let reason = |place: usize| {
        let answer: &Result<_, RejectError> = &refused.answers[place];
        answer.as_ref().unwrap_err().reject_reason()
    };
    assert_eq!(
        (reason(0), reason(2)),
        ("min relay fee not met", "min relay fee not met")
    );
    assert!(refused.answers[1].is_ok() && refused.together.is_empty());
    node.waits(&[&fair]);
    let mut events = node.chain.handle().subscribe();
    let taken = mempool.submit_package_blocking(offers(&[&poor, &fair, &rich]));
    assert!(taken.answers.iter().all(Result::is_ok), "{taken:?}");
    assert!(!taken.answers[1].as_ref().unwrap().newly);
    assert_eq!(taken.together, [poor.txid(), rich.txid()]);
    assert!(taken.rate.unwrap().per_kilobyte() > 1_000);
    node.waits(&[&poor, &fair, &rich]);
    let mut told = Vec::new();
    while let Some(Ok((_, event))) = events.try_next() {
        if let Event::Mempool(MempoolEvent::Added { txid, .. }) = &*event {
            told.push(*txid);
        }
    }
    assert_eq!(told, [poor.txid(), rich.txid()]);
}

/// Zero-fee parents that confirm through CPFP must not teach the estimator that a zero fee
/// suffices.
#[test]
fn a_parent_that_its_child_paid_for_teaches_no_rate() {
    let node = Node::with(Policy {
        min_relay_fee: 1_000,
        ..Policy::default()
    });
    let blocks = node.chain.extend(9);
    let mut mined = Vec::new();
    for reward in &blocks[..4] {
        let alone = pay(1, &[coinbase_coin(reward)], &[(2, 50 * COIN - 2_000)]);
        node.take(&alone);
        mined.push(alone);
    }
    for reward in &blocks[4..8] {
        let parent = split(reward, 1);
        let child = pay(2, &[output(&parent, 0)], &[(3, 50 * COIN - 5_000)]);
        let package = offers(&[&parent, &child]);
        let taken = node.mempool().submit_package_blocking(package);
        assert_eq!(taken.together, [parent.txid(), child.txid()]);
        mined.extend([parent, child]);
    }
    node.block(&blocks[8], &mined.iter().collect::<Vec<_>>(), 0);
    node.waits(&[]);
    // Expect the rate of the standalone transactions: 2,000 satoshis for about 190 bytes.
    let found = node.mempool().estimate_fee_blocking(1, 1_000_000);
    assert!(found.is_some_and(|found| found.rate > 9_000), "{found:?}");
}

/// CVE-2024-52914: a hundred orphans with many signatures share one parent. They are accepted in
/// batches, up to the descendant limit, and the thread publishes events and serves commands between
/// batches.
#[test]
fn t11_costly_orphans_wait_for_their_parent() {
    let node = Node::new();
    let blocks = node.chain.extend(2);
    let parent = split(&blocks[0], 500);
    let orphans: Vec<Transaction> = (0..100)
        .map(|number| {
            let inputs: Vec<_> = (0..5)
                .map(|vout| output(&parent, number * 5 + vout))
                .collect();
            pay(2, &inputs, &[(3, COIN / 10)])
        })
        .collect();
    let answers = node
        .mempool()
        .submit_many_blocking(orphans.clone(), peer("a"));
    let misses =
        |answer: &Result<_, RejectError>| matches!(answer, Err(RejectError::MissingInputs { .. }));
    assert!(answers.iter().all(misses));
    node.waits(&[]);
    let mut events = node.chain.handle().subscribe();
    let policy = Policy::default().max_descendants;
    let turns = node.mempool().changed();
    let before = *turns.borrow();
    node.mempool()
        .submit_blocking(parent.clone(), peer("b"))
        .unwrap();
    // The descendant limit includes the parent itself.
    let count = usize::try_from(policy).unwrap();
    wait_for(&node, count);
    let portions = (count - 1).div_ceil(PORTION) as u64;
    assert_eq!(*turns.borrow() - before, 1 + portions);
    let mut relayed = 0;
    while let Some(Ok((_, event))) = events.try_next() {
        if let Event::Mempool(MempoolEvent::Added { relay, local, .. }) = &*event {
            assert!(!local);
            relayed += u64::from(*relay);
        }
    }
    assert_eq!(
        relayed,
        policy - 1,
        "accepted orphans are announced to peers"
    );
}

/// ```text
/// block: grandparent        peer: child ── grandchild, sent in reverse order
/// ```
#[test]
fn t11_orphans_follow_blocks_and_each_other() {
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
    node.waits(&[&child, &grandchild]);
}

/// A peer's orphans are dropped when it disconnects or sends an invalid orphan. Other peers'
/// orphans stay.
///
/// ```text
/// parent ─┬─ left (disconnected peer)      late ─┬─ beside (dishonest peer)
///         ├─ good (honest peer)                  └─ fence (honest peer)
///         └─ forged (dishonest peer)
/// ```
#[test]
fn t11_orphans_go_with_their_peer() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let (parent, late) = (split(&blocks[0], 3), split(&blocks[1], 2));
    let orphan = |of: &Transaction, vout, key| pay(key, &[output(of, vout)], &[(3, COIN)]);
    let (left, good, forged) = (
        orphan(&parent, 0, 2),
        orphan(&parent, 1, 2),
        orphan(&parent, 2, 3),
    );
    let (beside, fence) = (orphan(&late, 0, 2), orphan(&late, 1, 2));
    let send = |tx: &Transaction, from| {
        let answer = node.mempool().submit_blocking(tx.clone(), peer(from));
        assert!(matches!(answer, Err(RejectError::MissingInputs { .. })));
    };
    send(&left, "gone");
    send(&good, "honest");
    send(&fence, "honest");
    send(&forged, "liar");
    send(&beside, "liar");
    let gone = PeerEvent::Disconnected {
        peer: "gone".into(),
        reason: "it left".into(),
    };
    node.chain.handle().events().publish(Event::Peer(gone));
    node.take(&parent);
    wait_for(&node, 2);
    node.waits(&[&parent, &good]);
    // Orphans of one parent share a batch, so `beside` would arrive with `fence` had it been kept.
    node.take(&late);
    wait_for(&node, 4);
    node.waits(&[&parent, &good, &late, &fence]);
}

/// Package RBF: a zero-fee transaction replaces a mempool transaction if its child pays for both.
///
/// ```text
/// a (1000) ── b (2000)
/// p (conflicts with a, 0) ── c
/// ```
#[test]
fn t07_a_child_pays_for_its_parents_replacement() {
    let node = Node::new();
    let blocks = node.chain.extend(2);
    let coin = coinbase_coin(&blocks[0]);
    let a = pay(1, &[coin], &[(2, 50 * COIN - 1_000)]);
    let b = pay(2, &[output(&a, 0)], &[(3, 50 * COIN - 3_000)]);
    let p = pay(1, &[coin], &[(3, 50 * COIN)]);
    let child = |fee: u64| pay(3, &[output(&p, 0)], &[(2, 50 * COIN - fee)]);
    node.take(&a);
    node.take(&b);
    // Each fee is below the evicted fees plus the incremental relay fee for the package.
    for fee in [0, 2_000, 3_000, 3_100] {
        let refused = node
            .mempool()
            .submit_package_blocking(offers(&[&p, &child(fee)]));
        assert!(
            refused.answers.iter().any(Result::is_err),
            "{fee}: {refused:?}"
        );
        node.waits(&[&a, &b]);
    }
    let enough = child(10_000);
    let answer = node
        .mempool()
        .submit_package_blocking(offers(&[&p, &enough]));
    assert!(answer.answers.iter().all(Result::is_ok), "{answer:?}");
    let mut replaced = answer.replaced.clone();
    replaced.sort();
    let mut expected = vec![a.txid(), b.txid()];
    expected.sort();
    assert_eq!(replaced, expected);
    assert_eq!(answer.together, [p.txid(), enough.txid()]);
    node.waits(&[&p, &enough]);
}

/// Parent and child each fit the size limit, but not together. Both are rejected and the original
/// stays.
#[test]
fn t07_a_pair_that_is_too_large_together_replaces_nothing() {
    let node = Node::with(Policy {
        max_package_size: 300,
        ..Policy::default()
    });
    let blocks = node.chain.extend(2);
    let coin = coinbase_coin(&blocks[0]);
    let waiting = pay(1, &[coin], &[(2, 50 * COIN - 1_000)]);
    let parent = pay(1, &[coin], &[(3, 50 * COIN)]);
    let child = pay(3, &[output(&parent, 0)], &[(2, 50 * COIN - 10_000)]);
    node.take(&waiting);
    let package = offers(&[&parent, &child]);
    let refused = node.mempool().submit_package_blocking(package);
    assert!(
        matches!(
            refused.answers[1],
            Err(RejectError::PackageTooLarge { limit: 300, .. })
        ),
        "{refused:?}"
    );
    assert!(refused.answers[0].is_err() && refused.replaced.is_empty());
    node.waits(&[&waiting]);
}

/// The child funds the replacement but has a lower fee rate than its parent, so it lowers the
/// package's rate.
#[test]
fn t07_a_child_that_pays_less_than_its_parent_replaces_nothing() {
    let node = Node::new();
    let blocks = node.chain.extend(2);
    let coin = coinbase_coin(&blocks[0]);
    let waiting = pay(1, &[coin], &[(2, 50 * COIN - 1_000)]);
    let parent = pay(1, &[coin], &[(3, 50 * COIN - 1_100)]);
    let child = |fee: u64| pay(3, &[output(&parent, 0)], &[(2, 50 * COIN - 1_100 - fee)]);
    node.take(&waiting);
    let send = |child: &Transaction| {
        let package = offers(&[&parent, child]);
        node.mempool().submit_package_blocking(package)
    };
    let refused = send(&child(1_000));
    assert!(
        matches!(refused.answers[1], Err(RejectError::ChildRate { .. })),
        "{refused:?}"
    );
    node.waits(&[&waiting]);
    let more = child(1_300);
    let taken = send(&more);
    assert!(taken.answers.iter().all(Result::is_ok), "{taken:?}");
    node.waits(&[&parent, &more]);
}

/// The child is the replacement, and its parent pays too little to be accepted alone.
///
/// ```text
/// original (1000)
/// zero_fee (0) ── child (also conflicts with original)
/// ```
#[test]
fn t07_a_child_may_replace_for_itself_and_a_poor_parent() {
    let node = Node::with(Policy {
        min_relay_fee: 1_000,
        ..Policy::default()
    });
    let blocks = node.chain.extend(3);
    let coins = [&blocks[0], &blocks[1]].map(coinbase_coin);
    let waiting = pay(1, &coins[1..], &[(2, 50 * COIN - 1_000)]);
    let poor = pay(1, &coins[..1], &[(1, 50 * COIN)]);
    let both = [output(&poor, 0), coins[1]];
    let child = pay(1, &both, &[(2, 100 * COIN - 20_000)]);
    node.take(&waiting);
    let package = offers(&[&poor, &child]);
    let taken = node.mempool().submit_package_blocking(package);
    assert!(taken.answers.iter().all(Result::is_ok), "{taken:?}");
    assert_eq!(taken.replaced, [waiting.txid()]);
    assert_eq!(taken.together, [poor.txid(), child.txid()]);
    let child = node.mempool().entry_blocking(child.txid()).unwrap();
    assert_eq!(
        (child.depends, child.ancestors.count),
        (vec![poor.txid()], 2)
    );
}

/// A large package pays higher total fees, but a lower fee rate, than the two transactions it would
/// evict.
///
/// ```text
/// w (0) ── c (50,000)
/// parent (conflicts with w, 0) ── child (150,000)
/// ```
#[test]
fn t07_a_pair_is_better_to_mine_than_what_goes_along() {
    let node = Node::new();
    let blocks = node.chain.extend(2);
    let coin = coinbase_coin(&blocks[0]);
    let w = pay(1, &[coin], &[(3, 50 * COIN)]);
    let c = pay(3, &[output(&w, 0)], &[(2, 50 * COIN - 50_000)]);
    node.take(&w);
    node.take(&c);
    let send = |outputs: u64| {
        let parent = split(&blocks[0], outputs);
        let value = parent.outputs[0].value.0 - 150_000;
        let child = pay(2, &[output(&parent, 0)], &[(3, value)]);
        let package = offers(&[&parent, &child]);
        let answer = node.mempool().submit_package_blocking(package);
        (parent, child, answer)
    };
    let (_, _, refused) = send(2_000);
    assert!(
        matches!(refused.answers[1], Err(RejectError::ReplacementRate { other, .. }) if other == c.txid()),
        "{refused:?}"
    );
    node.waits(&[&w, &c]);
    let (parent, child, taken) = send(1);
    assert!(taken.answers.iter().all(Result::is_ok), "{taken:?}");
    node.waits(&[&parent, &child]);
}

/// ```text
/// original (1000)                              other (0) ─┐
/// parent (conflicts with original, 0) ── child ───────────┘
/// ```
#[test]
fn t07_what_a_child_needs_beside_its_parent_is_told_of_the_child() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let coin = coinbase_coin(&blocks[0]);
    let waiting = pay(1, &[coin], &[(2, 50 * COIN - 1_000)]);
    let (parent, other) = (split(&blocks[0], 1), split(&blocks[1], 1));
    let both = [output(&parent, 0), output(&other, 0)];
    let child = pay(2, &both, &[(3, 100 * COIN - 10_000)]);
    node.take(&waiting);
    node.take(&other);
    let package = offers(&[&parent, &child]);
    let refused = node.mempool().submit_package_blocking(package);
    let told = RejectError::NewUnconfirmed {
        parent: other.txid(),
    };
    assert_eq!(refused.answers[1], Err(told));
    assert!(
        matches!(refused.answers[0], Err(RejectError::ReplacementRate { .. })),
        "{refused:?}"
    );
    node.waits(&[&waiting, &other]);
}

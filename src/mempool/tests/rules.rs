//! Admission, eviction and selection cases.

use quarry_core::consensus::RuleError;
use quarry_core::primitives::{
    Amount, Coin, Encode, OutPoint, SEQUENCE_FINAL, Transaction, Txid, UncheckedAmount,
};

use super::model::{COIN_VALUE, Model, NOW, initial_coin, make_tx, output};
use crate::{Policy, RejectError};

pub(super) fn model() -> Model {
    Model::new(Policy::default(), 40)
}

pub(super) fn amount(units: u64) -> Amount {
    Amount::from_units(units).unwrap()
}

/// Covers scenario T1.
#[test]
fn malformed_transactions_are_misbehavior() {
    let mut model = model();
    let no_inputs = make_tx(&[], &[1]);
    let no_outputs = make_tx(&[initial_coin(0)], &[]);
    let mut negative = make_tx(&[initial_coin(0)], &[1]);
    negative.outputs[0].value = UncheckedAmount(1 << 63);
    let too_much = make_tx(&[initial_coin(0)], &[COIN_VALUE + 1]);
    let coinbase = make_tx(&[OutPoint::NULL], &[1]);
    for (tx, reason) in [
        (no_inputs, "bad-txns-vin-empty"),
        (no_outputs, "bad-txns-vout-empty"),
        (negative, "bad-txns-vout-negative"),
        (too_much, "bad-txns-in-belowout"),
        (coinbase, "bad-cb-length"),
    ] {
        let error = model.submit(&tx).unwrap_err();
        assert_eq!(error.reject_reason(), reason);
        assert!(error.is_misbehavior(), "{reason}");
    }
    model.check();
    assert!(model.pool.is_empty());
}

/// Covers scenario T6.
#[test]
fn only_p2pkh_outputs_are_accepted() {
    let mut model = model();
    let mut tx = make_tx(&[initial_coin(0)], &[1]);
    tx.outputs[0].script_pubkey = vec![0x51].into();
    assert_eq!(model.submit(&tx), Err(RejectError::Rule(RuleError::OutputScript { index: 0 })));
}

#[test]
fn descendant_count_and_package_size_are_limited() {
    let mut model = model();
    let root = make_tx(&[initial_coin(0)], &[COIN_VALUE / 30; 30]);
    model.submit(&root).unwrap();
    for vout in 0..24 {
        let child = make_tx(&[output(&root, vout)], &[1000]);
        model.submit(&child).unwrap();
    }
    let one_more = make_tx(&[output(&root, 24)], &[1000]);
    assert_eq!(
        model.submit(&one_more),
        Err(RejectError::TooManyDescendants { ancestor: root.txid(), found: 26, limit: 25 })
    );
    // A replacement does not increase the descendant count.
    let instead = make_tx(&[output(&root, 3)], &[900]);
    model.submit(&instead).unwrap();
    model.check();

    let wide = |coin: OutPoint| {
        let mut tx = make_tx(&[coin], &[COIN_VALUE / 2]);
        tx.inputs[0].script_sig = vec![0; 60_000].into();
        tx
    };
    let first = wide(initial_coin(1));
    model.submit(&first).unwrap();
    let error = model.submit(&wide(output(&first, 0))).unwrap_err();
    assert!(matches!(error, RejectError::PackageTooLarge { limit: 101_000, .. }), "{error:?}");
}

#[test]
fn already_known_is_distinguished_from_missing_inputs() {
    let mut model = model();
    let parent = make_tx(&[initial_coin(0)], &[COIN_VALUE]);
    let child = make_tx(&[output(&parent, 0)], &[COIN_VALUE]);
    assert_eq!(
        model.submit(&child),
        Err(RejectError::MissingInputs { outpoint: output(&parent, 0) })
    );
    let beyond = make_tx(&[output(&parent, 1)], &[1]);
    model.submit(&parent).unwrap();
    assert_eq!(
        model.submit(&beyond),
        Err(RejectError::MissingInputs { outpoint: output(&parent, 1) })
    );
    model.submit(&child).unwrap();
    model.connect(vec![parent.clone()]);
    model.check();
    assert_eq!(model.ids(), [child.txid()].into());
    assert_eq!(model.submit(&parent), Err(RejectError::AlreadyKnown));
}

/// A block confirms a double spend, which evicts the conflicting transaction and its descendants.
///
/// ```text
/// mempool: a ── b ── c      d
/// block:   x (conflicts with a)
/// ```
///
/// Covers scenario T8.
#[test]
fn confirmed_conflict_evicts_descendants() {
    let mut model = model();
    let a = make_tx(&[initial_coin(0)], &[COIN_VALUE]);
    let b = make_tx(&[output(&a, 0)], &[COIN_VALUE]);
    let c = make_tx(&[output(&b, 0)], &[COIN_VALUE]);
    let d = make_tx(&[initial_coin(1)], &[COIN_VALUE]);
    for tx in [&a, &b, &c, &d] {
        model.submit(tx).unwrap();
    }
    model.connect(vec![make_tx(&[initial_coin(0)], &[1])]);
    model.check();
    assert_eq!(model.ids(), [d.txid()].into());
}

/// Covers scenario T9.
#[test]
fn full_mempool_evicts_lowest_rates_and_raises_the_minimum_fee() {
    let mut model = Model::new(Policy { max_usage: 17_000, ..Policy::default() }, 40);
    let mut all = Vec::new();
    for number in 0..40 {
        let tx = make_tx(&[initial_coin(number)], &[COIN_VALUE - 1000 * u64::from(number)]);
        model.submit(&tx).unwrap();
        all.push(tx);
        model.check();
    }
    let kept = model.ids();
    assert!(
        kept.len() < 10 && all.iter().rev().take(kept.len()).all(|tx| kept.contains(&tx.txid()))
    );
    let info = model.pool.info(NOW);
    assert!(info.usage <= info.max_usage && info.min_fee_rate > 0);
    let low_fee = make_tx(&[initial_coin(0)], &[COIN_VALUE - 1]);
    let error = model.submit(&low_fee).unwrap_err();
    assert!(matches!(error, RejectError::BelowMempoolMinFee { .. }), "{error:?}");
    // The rolling minimum fee halves every twelve hours and eventually drops to zero.
    assert!(model.pool.info(NOW + 12 * 3600).min_fee_rate <= info.min_fee_rate / 2 + 1);
    assert_eq!(model.pool.info(NOW + 30 * 24 * 3600).min_fee_rate, 0);
    // It also drops to zero once blocks have drained the mempool.
    all.retain(|tx| kept.contains(&tx.txid()));
    model.connect(all);
    assert_eq!(model.pool.info(NOW).min_fee_rate, 0);
}

// CPFP: a high-fee child protects its zero-fee parent from eviction and gets both mined.
#[test]
fn a_child_pays_for_its_parent() {
    let mut model = Model::new(Policy { max_usage: 10_000, ..Policy::default() }, 40);
    let parent = make_tx(&[initial_coin(0)], &[COIN_VALUE]);
    let child = make_tx(&[output(&parent, 0)], &[COIN_VALUE - 100_000]);
    model.submit(&parent).unwrap();
    model.submit(&child).unwrap();
    for number in 1..20 {
        // These only create eviction pressure, so the result is irrelevant.
        let _ = model.submit(&make_tx(&[initial_coin(number)], &[COIN_VALUE - 10_000]));
    }
    model.check();
    assert!(model.ids().is_superset(&[parent.txid(), child.txid()].into()));
    let size = model.pool.entry(&child.txid()).unwrap().ancestors.size;
    let template = model.pool.template(size, 100).transactions;
    assert_eq!(
        template.iter().map(|tx| tx.txid).collect::<Vec<_>>(),
        [parent.txid(), child.txid()]
    );
}

/// Covers scenario T10.
#[test]
fn reorg_readds_a_chain_above_the_ancestor_limit() {
    let mut model = model();
    let mut chain = vec![make_tx(&[initial_coin(0)], &[COIN_VALUE])];
    for _ in 0..60 {
        let last = chain.last().unwrap();
        chain.push(make_tx(&[output(last, 0)], &[COIN_VALUE]));
    }
    model.connect(chain[..30].to_vec());
    model.connect(chain[30..].to_vec());
    assert!(model.pool.is_empty());
    model.disconnect();
    model.disconnect();
    model.revalidate();
    model.check();
    assert_eq!(model.pool.len(), chain.len());
    let next = make_tx(&[output(chain.last().unwrap(), 0)], &[COIN_VALUE]);
    assert!(matches!(model.submit(&next), Err(RejectError::TooLongChain { found: 62, limit: 25 })));
}

/// A block can hold a chain of thousands of transactions. Those beyond the ancestor limit are
/// deferred rather than lost, which keeps re-adding linear in the block size.
///
/// Covers scenario T10.
#[test]
fn reorg_readds_a_very_long_chain_in_stages() {
    let mut model = model();
    let mut chain = vec![make_tx(&[initial_coin(0)], &[COIN_VALUE])];
    for _ in 1..350 {
        let last = chain.last().unwrap();
        chain.push(make_tx(&[output(last, 0)], &[COIN_VALUE]));
    }
    model.connect(chain.clone());
    model.disconnect();
    model.revalidate();
    model.check();
    for part in chain.chunks(100) {
        let template = model.pool.template(u64::MAX, u64::MAX).transactions;
        let block: Vec<_> = template.iter().map(|tx| (*tx.tx).clone()).collect();
        assert_eq!(block, part);
        model.connect(block);
        model.readmit();
        model.check();
    }
    assert!(model.pool.is_empty() && !model.pool.reorg.has_deferred());
}

/// The node can shut down at any point in a reorg, and the mempool file is loaded in order.
///
/// Covers scenario T10.
#[test]
fn saving_during_a_reorg_keeps_parents_first() {
    let mut model = model();
    let confirmed = make_tx(&[initial_coin(0)], &[COIN_VALUE]);
    let unconfirmed = make_tx(&[output(&confirmed, 0)], &[COIN_VALUE]);
    let other = make_tx(&[initial_coin(1)], &[COIN_VALUE]);
    model.connect(vec![confirmed.clone()]);
    model.submit(&unconfirmed).unwrap();
    model.submit(&other).unwrap();
    let saved = |model: &Model| -> Vec<Transaction> {
        let saved = model.pool.to_save(model.now).into_iter();
        saved.map(|saved| (*saved.tx).clone()).collect()
    };
    assert_eq!(saved(&model), [unconfirmed.clone(), other.clone()]);
    model.disconnect();
    let all = [confirmed.clone(), unconfirmed.clone(), other.clone()];
    assert_eq!(saved(&model), all);
    model.pool.prepare_revalidation(&model.spec, model.height, 0, model.now);
    assert_eq!(saved(&model), [other, confirmed, unconfirmed]);
    model.revalidate();
    assert_eq!(saved(&model), all);
}

/// A deferred transaction is dropped if a block double-spends its chain.
///
/// Covers scenario T10.
#[test]
fn deferred_transactions_are_revalidated() {
    let mut model = model();
    let mut chain = vec![make_tx(&[initial_coin(0)], &[COIN_VALUE])];
    for _ in 1..150 {
        let last = chain.last().unwrap();
        chain.push(make_tx(&[output(last, 0)], &[COIN_VALUE]));
    }
    model.connect(chain.clone());
    model.disconnect();
    model.revalidate();
    assert!(model.pool.reorg.has_deferred());
    model.connect(vec![make_tx(&[initial_coin(0)], &[1])]);
    model.readmit();
    model.check();
    assert!(model.pool.is_empty() && !model.pool.reorg.has_deferred());
}

/// Covers scenario T10.
#[test]
fn reorg_evicts_immature_and_non_final_transactions() {
    let mut model = model();
    let reward = Coin {
        value: amount(COIN_VALUE),
        pubkey_hash: quarry_core::primitives::PubkeyHash::ZERO,
        height: 3,
        is_coinbase: true,
    };
    // At the next height, 101, this coinbase has depth 98. It matures after two more blocks.
    let coinbase = OutPoint { txid: Txid::from_bytes([0xcb; 32]), vout: 0 };
    model.coins.insert(coinbase, reward);
    let spend = make_tx(&[coinbase], &[COIN_VALUE]);
    let child = make_tx(&[output(&spend, 0)], &[COIN_VALUE]);
    let mut locked = make_tx(&[initial_coin(1)], &[COIN_VALUE]);
    locked.lock_time = 102;
    locked.inputs[0].sequence = SEQUENCE_FINAL - 1;
    let error = model.submit(&spend).unwrap_err();
    assert_eq!(error.reject_reason(), "bad-txns-premature-spend-of-coinbase");
    assert_eq!(model.submit(&locked), Err(RejectError::NotFinal { lock_time: 102 }));
    model.connect(Vec::new());
    model.connect(Vec::new());
    for tx in [&spend, &child, &locked] {
        model.submit(tx).unwrap();
    }
    model.disconnect();
    model.revalidate();
    model.check();
    assert!(model.pool.is_empty());
}

/// If the estimator kept tracking it, it would count as overdue forever and block all estimates.
///
/// Covers scenario T10.
#[test]
fn estimator_stops_tracking_transactions_evicted_by_a_reorg() {
    let mut model = model();
    let mut locked = make_tx(&[initial_coin(1)], &[COIN_VALUE]);
    locked.lock_time = 101;
    locked.inputs[0].sequence = SEQUENCE_FINAL - 1;
    model.connect(Vec::new());
    model.submit(&locked).unwrap();
    model.disconnect();
    model.revalidate();
    model.check();
    assert!(model.pool.is_empty());
    for _ in 0..12 {
        model.connect(Vec::new());
    }
    let step = Policy::default().incremental_fee;
    let found = model.pool.estimate_fees([1], 1_000_000, NOW)[0];
    assert_eq!(found.map(|found| found.rate), Some(step));
}

/// A transaction confirmed in a block whose event was missed must not count as a failure for its
/// fee rate.
///
/// ```text
/// 101: seen ── 102: missed (no event)
/// ```
#[test]
fn confirmation_in_a_missed_block_does_not_change_the_estimate() {
    let mut model = model();
    let paying = |number: u8| {
        let mut tx = make_tx(&[initial_coin(number)], &[COIN_VALUE]);
        let fee = 10 * tx.encoded_len() as u64;
        tx.outputs[0].value = amount(COIN_VALUE - fee).into();
        tx
    };
    let (seen, missed): (Vec<_>, Vec<_>) =
        ((0..5).map(paying).collect(), (5..10).map(paying).collect());
    for tx in seen.iter().chain(&missed) {
        model.submit(tx).unwrap();
    }
    model.connect(seen);
    let estimate = |model: &Model| {
        let found = model.pool.estimate_fees([2], 1_000_000, NOW)[0];
        found.map(|found| found.rate)
    };
    assert_eq!(estimate(&model), Some(10_000));
    for (number, tx) in (5..).zip(&missed) {
        let spent = model.coins.remove(&initial_coin(number)).unwrap();
        let value = tx.outputs[0].value.check().unwrap();
        model.coins.insert(output(tx, 0), Coin { value, ..spent });
    }
    model.pool.reorg.request_full_revalidation();
    model.revalidate();
    model.check();
    assert!(model.pool.is_empty());
    assert_eq!(estimate(&model), Some(10_000));
}

/// Covers scenario T13.
#[test]
fn expiry_removes_old_transactions_and_descendants() {
    let mut model = model();
    let parent = make_tx(&[initial_coin(0)], &[COIN_VALUE]);
    model.submit(&parent).unwrap();
    model.now += 300 * 3600;
    let child = make_tx(&[output(&parent, 0)], &[COIN_VALUE]);
    let other = make_tx(&[initial_coin(1)], &[COIN_VALUE]);
    model.submit(&child).unwrap();
    model.submit(&other).unwrap();
    model.pool.expire(model.now);
    assert_eq!(model.pool.len(), 3);
    model.pool.expire(NOW + 337 * 3600);
    model.check();
    assert_eq!(model.ids(), [other.txid()].into());
}

/// A downloaded or reloaded transaction is older than those that the last check has seen.
#[test]
fn each_transaction_expires_on_time_in_any_order_of_arrival() {
    let mut model = model();
    let expiry = Policy::default().expiry;
    let txs = [0, 1, 2].map(|n| make_tx(&[initial_coin(n)], &[COIN_VALUE]));
    for (tx, time) in txs.iter().zip([2, 0, 1]) {
        model.now = NOW + time;
        model.submit(tx).unwrap();
        model.pool.expire(model.now);
    }
    let left = [0, 1, 2, 3].map(|late| {
        model.pool.expire(NOW + expiry + late);
        model.pool.len()
    });
    assert_eq!(left, [3, 2, 1, 0]);
}

/// Covers scenario T14.
#[test]
fn each_policy_limit_has_its_reject_reason() {
    let mut model = Model::new(
        Policy {
            min_relay_fee: 1000,
            // With the default, the size limit is reached first.
            max_tx_sigops: 2500,
            ..Policy::default()
        },
        40,
    );
    let many = vec![300; 2501];
    let wide: Vec<OutPoint> = (0..40).map(initial_coin).collect();
    let mut large = make_tx(&wide, &[1]);
    for input in &mut large.inputs {
        input.script_sig = vec![0; 2600].into();
    }
    for (tx, reason) in [
        (make_tx(&[initial_coin(0)], &[COIN_VALUE]), "min relay fee not met"),
        (make_tx(&[initial_coin(0)], &[0]), "dust"),
        (make_tx(&[initial_coin(0)], &many), "bad-txns-too-many-sigops"),
        (large, "tx-size"),
    ] {
        let error = model.submit(&tx).unwrap_err();
        assert_eq!(error.reject_reason(), reason);
        assert!(!error.is_misbehavior());
    }
    let paying = make_tx(&[initial_coin(0)], &[COIN_VALUE - 85]);
    model.submit(&paying).unwrap();
    assert_eq!(model.pool.info(NOW).min_fee_rate, 1000);
}

#[test]
fn equal_rates_are_mined_in_the_order_of_arrival() {
    let mut model = model();
    let order: Vec<Txid> = (0..20)
        .map(|number| {
            let tx = make_tx(&[initial_coin(number)], &[COIN_VALUE]);
            model.submit(&tx).unwrap();
            tx.txid()
        })
        .collect();
    let template = model.pool.template(u64::MAX, u64::MAX).transactions;
    assert_eq!(template.iter().map(|tx| tx.txid).collect::<Vec<_>>(), order);
}

#[test]
fn address_delta_counts_received_and_spent() {
    let mut model = model();
    let key = quarry_core::primitives::PubkeyHash::ZERO;
    let tx = make_tx(&[initial_coin(0)], &[COIN_VALUE - 10, 6]);
    model.submit(&tx).unwrap();
    let delta = model.pool.address_delta(&key);
    assert_eq!((delta.received, delta.spent), (u128::from(COIN_VALUE) - 4, COIN_VALUE.into()));
    assert_eq!(delta.txids, [tx.txid()]);
    let other = quarry_core::primitives::PubkeyHash::from_bytes([1; 20]);
    assert_eq!(model.pool.address_delta(&other), Default::default());
}

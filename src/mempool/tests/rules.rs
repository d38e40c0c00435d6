//! Admission, eviction and selection cases. Test name prefixes refer to `tests/faults.md`.

use super::model::{COIN_VALUE, Model, NOW, first_coin, output, payment};
use crate::consensus::RuleError;
use crate::mempool::{Policy, RejectError};
use crate::primitives::{
    Amount, Coin, Encode, OutPoint, SEQUENCE_FINAL, Transaction, Txid, UncheckedAmount,
};

pub(super) fn model() -> Model {
    Model::new(Policy::default(), 40)
}

pub(super) fn amount(units: u64) -> Amount {
    Amount::from_units(units).unwrap()
}

#[test]
fn t01_malformed_transactions_are_the_senders_fault() {
    let mut model = model();
    let no_inputs = payment(&[], &[1]);
    let no_outputs = payment(&[first_coin(0)], &[]);
    let mut negative = payment(&[first_coin(0)], &[1]);
    negative.outputs[0].value = UncheckedAmount(1 << 63);
    let too_much = payment(&[first_coin(0)], &[COIN_VALUE + 1]);
    let coinbase = payment(&[OutPoint::NULL], &[1]);
    for (tx, reason) in [
        (no_inputs, "bad-txns-vin-empty"),
        (no_outputs, "bad-txns-vout-empty"),
        (negative, "bad-txns-vout-toolarge"),
        (too_much, "bad-txns-in-belowout"),
        (coinbase, "bad-cb-length"),
    ] {
        let error = model.submit(&tx).unwrap_err();
        assert_eq!(error.reject_reason(), reason);
        assert!(error.is_senders_fault(), "{reason}");
    }
    model.check();
    assert!(model.pool.is_empty());
}

#[test]
fn t06_only_p2pkh_is_taken() {
    let mut model = model();
    let mut tx = payment(&[first_coin(0)], &[1]);
    tx.outputs[0].script_pubkey = vec![0x51].into();
    assert_eq!(
        model.submit(&tx),
        Err(RejectError::Rule(RuleError::OutputScript { index: 0 }))
    );
}

#[test]
fn a_family_is_bounded_in_number_and_bytes() {
    let mut model = model();
    let root = payment(&[first_coin(0)], &[COIN_VALUE / 30; 30]);
    model.submit(&root).unwrap();
    for vout in 0..24 {
        let child = payment(&[output(&root, vout)], &[1000]);
        model.submit(&child).unwrap();
    }
    let one_more = payment(&[output(&root, 24)], &[1000]);
    assert_eq!(
        model.submit(&one_more),
        Err(RejectError::TooManyDescendants {
            ancestor: root.txid(),
            found: 26,
            limit: 25
        })
    );
    // A replacement does not increase the descendant count.
    let instead = payment(&[output(&root, 3)], &[900]);
    model.submit(&instead).unwrap();
    model.check();

    let wide = |coin: OutPoint| {
        let mut tx = payment(&[coin], &[COIN_VALUE / 2]);
        tx.inputs[0].script_sig = vec![0; 60_000].into();
        tx
    };
    let first = wide(first_coin(1));
    model.submit(&first).unwrap();
    let error = model.submit(&wide(output(&first, 0))).unwrap_err();
    assert!(
        matches!(error, RejectError::PackageTooLarge { limit: 101_000, .. }),
        "{error:?}"
    );
}

#[test]
fn what_is_in_the_chain_or_misses_coins_is_told_apart() {
    let mut model = model();
    let parent = payment(&[first_coin(0)], &[COIN_VALUE]);
    let child = payment(&[output(&parent, 0)], &[COIN_VALUE]);
    assert_eq!(
        model.submit(&child),
        Err(RejectError::MissingInputs {
            outpoint: output(&parent, 0)
        })
    );
    let beyond = payment(&[output(&parent, 1)], &[1]);
    model.submit(&parent).unwrap();
    assert_eq!(
        model.submit(&beyond),
        Err(RejectError::MissingInputs {
            outpoint: output(&parent, 1)
        })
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
#[test]
fn t08_a_confirmed_conflict_takes_the_descendants_along() {
    let mut model = model();
    let a = payment(&[first_coin(0)], &[COIN_VALUE]);
    let b = payment(&[output(&a, 0)], &[COIN_VALUE]);
    let c = payment(&[output(&b, 0)], &[COIN_VALUE]);
    let d = payment(&[first_coin(1)], &[COIN_VALUE]);
    for tx in [&a, &b, &c, &d] {
        model.submit(tx).unwrap();
    }
    model.connect(vec![payment(&[first_coin(0)], &[1])]);
    model.check();
    assert_eq!(model.ids(), [d.txid()].into());
}

#[test]
fn t09_a_full_pool_drops_what_pays_least_and_asks_for_more() {
    let mut model = Model::new(
        Policy {
            max_usage: 17_000,
            ..Policy::default()
        },
        40,
    );
    let mut all = Vec::new();
    for number in 0..40 {
        let tx = payment(
            &[first_coin(number)],
            &[COIN_VALUE - 1000 * u64::from(number)],
        );
        model.submit(&tx).unwrap();
        all.push(tx);
        model.check();
    }
    let kept = model.ids();
    assert!(
        kept.len() < 10
            && all
                .iter()
                .rev()
                .take(kept.len())
                .all(|tx| kept.contains(&tx.txid()))
    );
    let info = model.pool.info(NOW);
    assert!(info.usage <= info.max_usage && info.min_fee_rate > 0);
    let poor = payment(&[first_coin(0)], &[COIN_VALUE - 1]);
    let error = model.submit(&poor).unwrap_err();
    assert!(matches!(error, RejectError::BelowFloor { .. }), "{error:?}");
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
    let mut model = Model::new(
        Policy {
            max_usage: 10_000,
            ..Policy::default()
        },
        40,
    );
    let parent = payment(&[first_coin(0)], &[COIN_VALUE]);
    let child = payment(&[output(&parent, 0)], &[COIN_VALUE - 100_000]);
    model.submit(&parent).unwrap();
    model.submit(&child).unwrap();
    for number in 1..20 {
        // These only create eviction pressure, so the result is irrelevant.
        let _ = model.submit(&payment(&[first_coin(number)], &[COIN_VALUE - 10_000]));
    }
    model.check();
    assert!(
        model
            .ids()
            .is_superset(&[parent.txid(), child.txid()].into())
    );
    let size = model.pool.entry(&child.txid()).unwrap().ancestors.size;
    let template = model.pool.template(size, 100).transactions;
    assert_eq!(
        template.iter().map(|tx| tx.txid).collect::<Vec<_>>(),
        [parent.txid(), child.txid()]
    );
}

#[test]
fn t10_a_long_chain_comes_back_from_a_reorganisation_whole() {
    let mut model = model();
    let mut chain = vec![payment(&[first_coin(0)], &[COIN_VALUE])];
    for _ in 0..60 {
        let last = chain.last().unwrap();
        chain.push(payment(&[output(last, 0)], &[COIN_VALUE]));
    }
    model.connect(chain[..30].to_vec());
    model.connect(chain[30..].to_vec());
    assert!(model.pool.is_empty());
    model.disconnect();
    model.disconnect();
    model.settle();
    model.check();
    assert_eq!(model.pool.len(), chain.len());
    let next = payment(&[output(chain.last().unwrap(), 0)], &[COIN_VALUE]);
    assert!(matches!(
        model.submit(&next),
        Err(RejectError::TooLongChain {
            found: 62,
            limit: 25
        })
    ));
}

/// A block can hold a chain of thousands of transactions. Those beyond the ancestor limit are
/// deferred rather than lost, which keeps re-adding linear in the block size.
#[test]
fn t10_a_very_long_chain_comes_back_part_by_part() {
    let mut model = model();
    let mut chain = vec![payment(&[first_coin(0)], &[COIN_VALUE])];
    for _ in 1..350 {
        let last = chain.last().unwrap();
        chain.push(payment(&[output(last, 0)], &[COIN_VALUE]));
    }
    model.connect(chain.clone());
    model.disconnect();
    model.settle();
    model.check();
    for part in chain.chunks(100) {
        let template = model.pool.template(u64::MAX, u64::MAX).transactions;
        let block: Vec<_> = template.iter().map(|tx| (*tx.tx).clone()).collect();
        assert_eq!(block, part);
        model.connect(block);
        model.readmit();
        model.check();
    }
    assert!(model.pool.is_empty() && !model.pool.has_more_to_return());
}

/// The node can shut down at any point in a reorg, and the mempool file is loaded in order.
#[test]
fn t10_what_a_reorganisation_takes_out_is_saved_after_what_it_depends_on() {
    let mut model = model();
    let confirmed = payment(&[first_coin(0)], &[COIN_VALUE]);
    let waiting = payment(&[output(&confirmed, 0)], &[COIN_VALUE]);
    let other = payment(&[first_coin(1)], &[COIN_VALUE]);
    model.connect(vec![confirmed.clone()]);
    model.submit(&waiting).unwrap();
    model.submit(&other).unwrap();
    let saved = |model: &Model| -> Vec<Transaction> {
        let saved = model.pool.to_save(model.now).into_iter();
        saved.map(|saved| (*saved.tx).clone()).collect()
    };
    assert_eq!(saved(&model), [waiting.clone(), other.clone()]);
    model.disconnect();
    let all = [confirmed.clone(), waiting.clone(), other.clone()];
    assert_eq!(saved(&model), all);
    model.pool.doubt(&model.spec, model.height, 0, model.now);
    assert_eq!(saved(&model), [other, confirmed, waiting]);
    model.settle();
    assert_eq!(saved(&model), all);
}

/// A deferred transaction is dropped if a block double-spends its chain.
#[test]
fn t10_what_waits_outside_is_judged_when_it_comes() {
    let mut model = model();
    let mut chain = vec![payment(&[first_coin(0)], &[COIN_VALUE])];
    for _ in 1..150 {
        let last = chain.last().unwrap();
        chain.push(payment(&[output(last, 0)], &[COIN_VALUE]));
    }
    model.connect(chain.clone());
    model.disconnect();
    model.settle();
    assert!(model.pool.has_more_to_return());
    model.connect(vec![payment(&[first_coin(0)], &[1])]);
    model.readmit();
    model.check();
    assert!(model.pool.is_empty() && !model.pool.has_more_to_return());
}

#[test]
fn t10_what_is_immature_or_not_final_after_a_reorganisation_goes() {
    let mut model = model();
    let reward = Coin {
        value: amount(COIN_VALUE),
        pubkey_hash: crate::primitives::PubkeyHash::ZERO,
        height: 3,
        is_coinbase: true,
    };
    // At the next height, 101, this coinbase has depth 98. It matures after two more blocks.
    let coinbase = OutPoint {
        txid: Txid::from_bytes([0xcb; 32]),
        vout: 0,
    };
    model.coins.insert(coinbase, reward);
    let spend = payment(&[coinbase], &[COIN_VALUE]);
    let child = payment(&[output(&spend, 0)], &[COIN_VALUE]);
    let mut locked = payment(&[first_coin(1)], &[COIN_VALUE]);
    locked.lock_time = 102;
    locked.inputs[0].sequence = SEQUENCE_FINAL - 1;
    let error = model.submit(&spend).unwrap_err();
    assert_eq!(
        error.reject_reason(),
        "bad-txns-premature-spend-of-coinbase"
    );
    assert_eq!(
        model.submit(&locked),
        Err(RejectError::NotFinal { lock_time: 102 })
    );
    model.connect(Vec::new());
    model.connect(Vec::new());
    for tx in [&spend, &child, &locked] {
        model.submit(tx).unwrap();
    }
    model.disconnect();
    model.settle();
    model.check();
    assert!(model.pool.is_empty());
}

/// If the estimator kept tracking it, it would count as overdue forever and block all estimates.
#[test]
fn t10_what_does_not_come_back_from_a_reorganisation_waits_no_more() {
    let mut model = model();
    let mut locked = payment(&[first_coin(1)], &[COIN_VALUE]);
    locked.lock_time = 101;
    locked.inputs[0].sequence = SEQUENCE_FINAL - 1;
    model.connect(Vec::new());
    model.submit(&locked).unwrap();
    model.disconnect();
    model.settle();
    model.check();
    assert!(model.pool.is_empty());
    for _ in 0..12 {
        model.connect(Vec::new());
    }
    let step = Policy::default().incremental_fee;
    let found = model.pool.estimate_fee(1, 1_000_000, NOW);
    assert_eq!(found.map(|found| found.rate), Some(step));
}

/// A transaction confirmed in a block whose event was missed must not count as a failure for its
/// fee rate.
///
/// ```text
/// 101: seen ── 102: missed (no event)
/// ```
#[test]
fn what_was_confirmed_by_a_missed_block_does_not_speak_against_its_rate() {
    let mut model = model();
    let paying = |number: u8| {
        let mut tx = payment(&[first_coin(number)], &[COIN_VALUE]);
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
        let found = model.pool.estimate_fee(2, 1_000_000, NOW);
        found.map(|found| found.rate)
    };
    assert_eq!(estimate(&model), Some(10_000));
    for (number, tx) in (5..).zip(&missed) {
        let spent = model.coins.remove(&first_coin(number)).unwrap();
        let value = tx.outputs[0].value.check().unwrap();
        model.coins.insert(output(tx, 0), Coin { value, ..spent });
    }
    model.pool.unsettle();
    model.settle();
    model.check();
    assert!(model.pool.is_empty());
    assert_eq!(estimate(&model), Some(10_000));
}

#[test]
fn t13_what_waits_too_long_goes() {
    let mut model = model();
    let parent = payment(&[first_coin(0)], &[COIN_VALUE]);
    model.submit(&parent).unwrap();
    model.now += 300 * 3600;
    let child = payment(&[output(&parent, 0)], &[COIN_VALUE]);
    let other = payment(&[first_coin(1)], &[COIN_VALUE]);
    model.submit(&child).unwrap();
    model.submit(&other).unwrap();
    model.pool.expire(model.now);
    assert_eq!(model.pool.len(), 3);
    model.pool.expire(NOW + 337 * 3600);
    model.check();
    assert_eq!(model.ids(), [other.txid()].into());
}

#[test]
fn t14_policy_names_its_limits() {
    let mut model = Model::new(
        Policy {
            min_relay_fee: 1000,
            ..Policy::default()
        },
        40,
    );
    let many = vec![300; 2501];
    let wide: Vec<OutPoint> = (0..40).map(first_coin).collect();
    let mut large = payment(&wide, &[1]);
    for input in &mut large.inputs {
        input.script_sig = vec![0; 2600].into();
    }
    for (tx, reason) in [
        (
            payment(&[first_coin(0)], &[COIN_VALUE]),
            "min relay fee not met",
        ),
        (payment(&[first_coin(0)], &[0]), "dust"),
        (payment(&[first_coin(0)], &many), "bad-txns-too-many-sigops"),
        (large, "tx-size"),
    ] {
        let error = model.submit(&tx).unwrap_err();
        assert_eq!(error.reject_reason(), reason);
        assert!(!error.is_senders_fault());
    }
    let paying = payment(&[first_coin(0)], &[COIN_VALUE - 85]);
    model.submit(&paying).unwrap();
    assert_eq!(model.pool.info(NOW).min_fee_rate, 1000);
}

#[test]
fn equal_rates_are_mined_in_the_order_of_arrival() {
    let mut model = model();
    let order: Vec<Txid> = (0..20)
        .map(|number| {
            let tx = payment(&[first_coin(number)], &[COIN_VALUE]);
            model.submit(&tx).unwrap();
            tx.txid()
        })
        .collect();
    let template = model.pool.template(u64::MAX, u64::MAX).transactions;
    assert_eq!(template.iter().map(|tx| tx.txid).collect::<Vec<_>>(), order);
}

#[test]
fn deltas_of_a_key_count_both_sides() {
    let mut model = model();
    let key = crate::primitives::PubkeyHash::ZERO;
    let tx = payment(&[first_coin(0)], &[COIN_VALUE - 10, 6]);
    model.submit(&tx).unwrap();
    let delta = model.pool.address_delta(&key);
    assert_eq!(
        (delta.received, delta.spent),
        (u128::from(COIN_VALUE) - 4, COIN_VALUE.into())
    );
    assert_eq!(delta.txids, [tx.txid()]);
    let other = crate::primitives::PubkeyHash::from_bytes([1; 20]);
    assert_eq!(model.pool.address_delta(&other), Default::default());
}

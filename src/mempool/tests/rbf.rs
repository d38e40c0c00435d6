//! Replace-by-fee rules (T7 in `tests/faults.md`).

use quarry_core::primitives::Encode;

use super::model::{COIN_VALUE, initial_coin, make_tx, output};
use super::rules::{amount, model};
use crate::RejectError;

/// BIP125 rules 3 and 4, and the higher fee rate rule. The original stays until a replacement pays
/// enough.
///
/// Covers scenario T7.
#[test]
fn replacement_pays_the_original_fee_plus_its_relay() {
    let mut model = model();
    let paying = |fee: u64| make_tx(&[initial_coin(0)], &[COIN_VALUE - fee]);
    let first = paying(1000);
    let size = first.encoded_len() as u64;
    model.submit(&first).unwrap();
    assert_eq!(model.submit(&first), Err(RejectError::AlreadyInMempool));
    for (fee, what) in [
        (0, "a lower fee"),
        (1001, "a higher rate, but less than the incremental relay fee"),
        (1000 + size - 1, "one satoshi short of the incremental relay fee"),
    ] {
        let error = model.submit(&paying(fee)).unwrap_err();
        assert_eq!(error.reject_reason(), "insufficient fee", "{what}");
        assert!(!error.is_misbehavior());
        assert_eq!(model.ids(), [first.txid()].into());
    }
    let enough = paying(1000 + size);
    model.submit(&enough).unwrap();
    model.check();
    assert_eq!(model.ids(), [enough.txid()].into());
}

/// The replacement outbids its direct conflict's fee rate, but must also cover the descendant's
/// fee.
///
/// ```text
/// a (1000) ── b (5000)
/// x (conflicts with a)
/// ```
///
/// Covers scenario T7.
#[test]
fn replacement_pays_the_fees_of_evicted_descendants() {
    let mut model = model();
    let a = make_tx(&[initial_coin(0)], &[COIN_VALUE - 1000]);
    let b = make_tx(&[output(&a, 0)], &[COIN_VALUE - 6000]);
    model.submit(&a).unwrap();
    model.submit(&b).unwrap();
    let low_fee = make_tx(&[initial_coin(0)], &[COIN_VALUE - 6000]);
    assert!(matches!(model.submit(&low_fee), Err(RejectError::ReplacementFee { .. })));
    let high_fee = make_tx(&[initial_coin(0)], &[COIN_VALUE - 7000]);
    model.submit(&high_fee).unwrap();
    model.check();
    assert_eq!(model.ids(), [high_fee.txid()].into());
}

/// A large replacement with higher total fees must not evict a CPFP package with a higher fee rate.
///
/// ```text
/// w (0) ── c (50,000)
/// x (conflicts with w)
/// ```
///
/// Covers scenario T7.
#[test]
fn replacement_must_outbid_evicted_descendants() {
    let mut model = model();
    let w = make_tx(&[initial_coin(0)], &[COIN_VALUE]);
    let c = make_tx(&[output(&w, 0)], &[COIN_VALUE - 50_000]);
    model.submit(&w).unwrap();
    model.submit(&c).unwrap();
    let mut large = make_tx(&[initial_coin(0)], &[COIN_VALUE - 140_000]);
    large.inputs[0].script_sig = vec![0; 80_000].into();
    let both = (w.encoded_len() + c.encoded_len()) as u64;
    assert_eq!(
        model.submit(&large),
        Err(RejectError::ReplacementRate {
            found: 140_000 * 1000 / large.encoded_len() as u64,
            other: c.txid(),
            rate: 50_000 * 1000 / both,
        })
    );
    assert_eq!(model.ids(), [w.txid(), c.txid()].into());
    let small = make_tx(&[initial_coin(0)], &[COIN_VALUE - 51_000]);
    model.submit(&small).unwrap();
    model.check();
    assert_eq!(model.ids(), [small.txid()].into());
}

/// A surviving high-fee parent would be mined first anyway, so it does not raise the fee rate that
/// the replacement must beat.
///
/// ```text
/// stays (300,000) ─┐
/// w (0) ───────────┴─ c (5,000)
/// x (conflicts with w; its fee rate is above that of w and c together, below that of c)
/// ```
///
/// Covers scenario T7.
#[test]
fn surviving_high_fee_parent_does_not_raise_the_required_rate() {
    let mut model = model();
    let stays = make_tx(&[initial_coin(0)], &[COIN_VALUE - 300_000]);
    let w = make_tx(&[initial_coin(1)], &[COIN_VALUE]);
    let c = make_tx(&[output(&stays, 0), output(&w, 0)], &[2 * COIN_VALUE - 305_000]);
    for tx in [&stays, &w, &c] {
        model.submit(tx).unwrap();
    }
    let mut x = make_tx(&[initial_coin(1)], &[COIN_VALUE]);
    x.inputs[0].script_sig = vec![0; 200].into();
    let fee = 30 * x.encoded_len() as u64;
    assert!(30 * c.encoded_len() < 5_000);
    assert!(30 * (w.encoded_len() + c.encoded_len()) > 5_000);
    x.outputs[0].value = amount(COIN_VALUE - fee).into();
    model.submit(&x).unwrap();
    model.check();
    assert_eq!(model.ids(), [stays.txid(), x.txid()].into());
}

/// BIP125 rule 2, and the rule that a transaction cannot replace its own parent.
///
/// Covers scenario T7.
#[test]
fn replacement_adds_no_unconfirmed_parent() {
    let mut model = model();
    let a = make_tx(&[initial_coin(0)], &[COIN_VALUE - 1000]);
    let other = make_tx(&[initial_coin(1)], &[COIN_VALUE]);
    model.submit(&a).unwrap();
    model.submit(&other).unwrap();
    let on_other = make_tx(&[initial_coin(0), output(&other, 0)], &[COIN_VALUE]);
    assert_eq!(model.submit(&on_other), Err(RejectError::NewUnconfirmed { parent: other.txid() }));
    let on_itself = make_tx(&[initial_coin(0), output(&a, 0)], &[COIN_VALUE / 2]);
    assert_eq!(model.submit(&on_itself), Err(RejectError::SpendsReplaced { parent: a.txid() }));
    // An unconfirmed parent of the original is allowed.
    let child = make_tx(&[output(&other, 0)], &[COIN_VALUE - 1000]);
    model.submit(&child).unwrap();
    let better = make_tx(&[output(&other, 0)], &[COIN_VALUE - 2000]);
    model.submit(&better).unwrap();
    model.check();
    assert_eq!(model.ids(), [a.txid(), other.txid(), better.txid()].into());
}

/// BIP125 rule 5: 25 conflicts with 4 children each exceed the limit of 100.
///
/// Covers scenario T7.
#[test]
fn replacement_evicts_at_most_100_transactions() {
    let mut model = model();
    let mut coins = Vec::new();
    for number in 0..25 {
        let root = make_tx(&[initial_coin(number)], &[COIN_VALUE / 4; 4]);
        model.submit(&root).unwrap();
        for vout in 0..4 {
            let child = make_tx(&[output(&root, vout)], &[COIN_VALUE / 4]);
            model.submit(&child).unwrap();
        }
        coins.push(initial_coin(number));
    }
    assert_eq!(
        model.submit(&make_tx(&coins, &[1])),
        Err(RejectError::TooManyReplaced { found: 125, limit: 100 })
    );
    let twenty = make_tx(&coins[..20], &[1]);
    model.submit(&twenty).unwrap();
    model.check();
    assert_eq!(model.pool.len(), 1 + 5 * 5);
}

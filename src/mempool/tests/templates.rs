//! Block template quality, compared with an upper bound on the fees.

use quarry_core::primitives::{Encode, OutPoint, Txid};
use quarry_core::util::limits::sized;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

use super::model::{COIN_VALUE, Model, initial_coin, make_tx, output};
use super::reorg::Node;
use crate::Policy;

const BLOCK_BYTES: u64 = 1_000_000;

/// A transaction's fee, its size and the index of its parent.
type Payment = (f64, f64, Option<usize>);

/// Builds a mempool of about three blocks, with fee rates from 1 to 128. One payment in fifty has up
/// to 100 outputs, and `chained` percent try to spend an unconfirmed output.
fn random_pool(seed: u64, chained: u64) -> (Model, Vec<Payment>) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut below = |limit: u64| rng.next_u64() % limit;
    let mut model = Model::new(Policy::default(), 1);
    let (mut payments, mut unspent) = (Vec::new(), Vec::new());
    for vout in 0..10_000 {
        let (coin, value, parent) = if !unspent.is_empty() && below(100) < chained {
            unspent.swap_remove(below(unspent.len() as u64) as usize)
        } else {
            let coin = OutPoint { vout, ..initial_coin(1) };
            model.coins.insert(coin, model.coins[&initial_coin(0)]);
            (coin, COIN_VALUE, None)
        };
        let outputs = if below(50) == 0 { 1 + below(100) } else { 2 };
        let script = 107 + 148 * below(2);
        let rate = (below(7_000) as f64 / 1_000.0).exp2();
        let fee = (rate * (51 + script + 34 * outputs) as f64) as u64;
        let each = (value - fee.min(value / 2)) / outputs;
        let mut tx = make_tx(&[coin], &vec![each; outputs as usize]);
        tx.inputs[0].script_sig = vec![0; script as usize].into();
        if model.submit(&tx).is_ok() {
            let index = Some(payments.len());
            unspent.extend((0..outputs as u32).map(|vout| (output(&tx, vout), each, index)));
            payments.push(((value - each * outputs) as f64, tx.encoded_len() as f64, parent));
        }
    }
    (model, payments)
}

/// For any `rate`, no block pays more than its size at that rate, plus the most by which a set of
/// transactions with their ancestors exceeds that rate.
fn fee_bound(payments: &[Payment], rate: f64) -> f64 {
    let mut bound = rate * BLOCK_BYTES as f64;
    let mut from_children = vec![0.0; payments.len()];
    for (index, (fee, size, parent)) in payments.iter().enumerate().rev() {
        let excess = f64::max(fee - rate * size + from_children[index], 0.0);
        *parent.map_or(&mut bound, |parent| &mut from_children[parent]) += excess;
    }
    bound
}

#[test]
fn templates_pay_within_two_percent_of_the_best_full_block() {
    for (seed, chained) in (1..).zip([0, 20, 40, 60, 80]).step_by(sized(4, 1)) {
        let (model, payments) = random_pool(seed, chained);
        assert!(model.pool.graph().total().size > 3 * BLOCK_BYTES / 2);
        let template = model.pool.template(BLOCK_BYTES, 20_000).transactions;
        let fees: u64 = template.iter().map(|tx| tx.fee.units()).sum();
        let bounds = (0..1_280).map(|tenths| fee_bound(&payments, f64::from(tenths) / 10.0));
        let share = fees as f64 / bounds.fold(f64::MAX, f64::min);
        println!("{chained} % chained: {share:.5} of the bound");
        assert!((0.98..=1.0).contains(&share));
    }
}

/// A positive fee delta outranks higher fees, and a negative one excludes a transaction. Cached
/// totals and indexes stay consistent.
#[test]
fn fee_deltas_change_the_order_but_not_the_fees() {
    let mut model = Model::new(Policy::default(), 40);
    let parent = make_tx(&[initial_coin(0)], &[COIN_VALUE]);
    let child = make_tx(&[output(&parent, 0)], &[COIN_VALUE - 10]);
    let high_fee = make_tx(&[initial_coin(1)], &[COIN_VALUE - 5000]);
    // Set the delta before the transaction arrives.
    model.pool.prioritise(child.txid(), 1_000_000).unwrap();
    for tx in [&parent, &child, &high_fee] {
        model.submit(tx).unwrap();
    }
    model.check_graph_with_priorities();
    let order = |model: &Model| -> Vec<(Txid, u64)> {
        let template = model.pool.template(1_000_000, 1_000).transactions;
        template.iter().map(|tx| (tx.txid, tx.fee.units())).collect()
    };
    let (parent, child, high_fee) = (parent.txid(), child.txid(), high_fee.txid());
    assert_eq!(order(&model), [(parent, 0), (child, 10), (high_fee, 5000)]);
    model.pool.prioritise(child, -1_000_000).unwrap();
    assert_eq!(order(&model), [(high_fee, 5000), (parent, 0), (child, 10)]);
    assert_eq!(model.pool.priorities(), []);
    model.pool.prioritise(high_fee, -5001).unwrap();
    model.check_graph_with_priorities();
    assert_eq!(order(&model), [(parent, 0), (child, 10)]);
    assert_eq!(model.pool.priorities().len(), 1);
    // Confirmation removes the delta.
    let block = make_tx(&[initial_coin(1)], &[COIN_VALUE - 5000]);
    model.connect(vec![block]);
    assert_eq!(model.pool.priorities(), []);
    model.check();
}

/// Without a notification, miners would keep using a template with a deprioritised transaction
/// until the mempool next changed.
#[test]
fn fee_delta_notifies_change_subscribers() {
    let node = Node::new();
    let changed = node.mempool().changed();
    assert!(!changed.has_changed().unwrap());
    node.mempool().prioritise_blocking(Txid::ZERO, -1).unwrap();
    assert!(changed.has_changed().unwrap());
}

//! Block template quality, compared with the optimum found by exhaustive search.

use std::collections::HashMap;

use quarry_core::primitives::{OutPoint, Txid};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

use super::model::{COIN_VALUE, Model, initial_coin, make_tx, output};
use super::reorg::Node;
use crate::mempool::Policy;

/// Number of random mempools. Several block sizes are tried on each.
const POOLS: u64 = 250;
/// Maximum transactions per mempool, small enough to enumerate every subset.
const MAX_TXS: u64 = 16;

struct Rng(ChaCha8Rng);

impl Rng {
    fn below(&mut self, limit: u64) -> u64 {
        self.0.next_u64() % limit
    }

    /// Returns a roughly log-uniform number up to `max`.
    fn spread(&mut self, max: u64) -> u64 {
        let max = max.max(1);
        let scale = self.below(u64::from(max.ilog2()) + 1);
        self.below((2 << scale).min(max) + 1)
    }
}

/// Builds a mempool of related transactions with random sizes, fees and output counts. `dense` is
/// the percentage of inputs that spend mempool outputs.
fn random_pool(rng: &mut Rng, dense: u64) -> Model {
    let policy = Policy {
        max_ancestors: MAX_TXS,
        max_descendants: MAX_TXS,
        ..Policy::default()
    };
    let mut model = Model::new(policy, 100);
    let mut coins: Vec<u8> = (0..100).collect();
    let mut free: Vec<(OutPoint, u64)> = Vec::new();
    for _ in 0..4 + rng.below(MAX_TXS - 3) {
        let (mut inputs, mut value) = (Vec::new(), 0);
        for _ in 0..1 + rng.below(3) {
            if !free.is_empty() && rng.below(100) < dense {
                let (outpoint, units) = free.swap_remove(rng.below(free.len() as u64) as usize);
                inputs.push(outpoint);
                value += units;
            } else {
                inputs.push(initial_coin(coins.pop().unwrap()));
                value += COIN_VALUE;
            }
        }
        let fee = rng.spread(value / 4).min(value / 2);
        let outputs = 1 + rng.spread(30);
        let each = ((value - fee) / outputs).max(1);
        let mut tx = make_tx(&inputs, &vec![each; outputs as usize]);
        tx.inputs[0].script_sig = vec![0; rng.spread(4000) as usize].into();
        if model.submit(&tx).is_ok() {
            free.extend((0..outputs as u32).map(|vout| (output(&tx, vout), each)));
        }
    }
    model
}

/// Returns, for each capacity (bytes, sigops), the highest total fee of any ancestor-closed subset
/// that fits.
fn best_fees(model: &Model, capacities: &[(u64, u64)]) -> Vec<u64> {
    let mut entries = model.pool.entries();
    // Sort parents first, so that a missing parent is detected when its child is added.
    entries.sort_by_key(|entry| entry.ancestors.count);
    let indexes: HashMap<Txid, usize> = (0..)
        .zip(&entries)
        .map(|(index, entry)| (entry.txid, index))
        .collect();
    let parents = entries.iter().map(|entry| {
        let depends = entry.depends.iter();
        depends.fold(0, |set, txid| set | 1 << indexes[txid])
    });
    let parents: Vec<u32> = parents.collect();
    let mut best = vec![0_u64; capacities.len()];
    let mut open = vec![(0, 0_u32, 0_u64, 0_u64, 0_u64)];
    while let Some((index, set, fee, bytes, sigops)) = open.pop() {
        let Some(entry) = entries.get(index) else {
            for (best, capacity) in best.iter_mut().zip(capacities) {
                if bytes <= capacity.0 && sigops <= capacity.1 {
                    *best = fee.max(*best);
                }
            }
            continue;
        };
        open.push((index + 1, set, fee, bytes, sigops));
        if parents[index] & !set == 0 {
            let more = (
                fee + entry.fee.units(),
                bytes + entry.size,
                sigops + entry.sigops,
            );
            open.push((index + 1, set | 1 << index, more.0, more.1, more.2));
        }
    }
    best
}

/// Covers mempools of up to 16 transactions, from mostly unrelated to a single cluster, and blocks
/// limited by size, sigops or both.
#[test]
fn templates_pay_as_much_as_the_best_set_of_small_mempools() {
    let mut worst = (1.0_f64, 0);
    for seed in 0..POOLS {
        let mut rng = Rng(ChaCha8Rng::seed_from_u64(seed));
        let dense = rng.below(95);
        let mut model = random_pool(&mut rng, dense);
        model.check();
        let (bytes, sigops) = (
            model.pool.graph().total().size,
            model.pool.graph().total().sigops,
        );
        let parts = [(2, 10), (5, 10), (8, 10), (10, 4), (4, 5), (6, 6)];
        let capacities =
            parts.map(|(byte_part, sigop_part)| (bytes * byte_part / 10, sigops * sigop_part / 10));
        for ((bytes, sigops), best) in capacities.into_iter().zip(best_fees(&model, &capacities)) {
            let template = model.pool.template(bytes, sigops).transactions;
            let found: u64 = template.iter().map(|tx| tx.fee.units()).sum();
            assert!(found <= best);
            let part = if best == 0 {
                1.0
            } else {
                found as f64 / best as f64
            };
            if part < worst.0 {
                worst = (part, seed);
            }
        }
    }
    println!(
        "the worst of {} templates has {:.5} of the best fees (seed {})",
        POOLS * 6,
        worst.0,
        worst.1
    );
    assert!(worst.0 >= 0.99, "seed {}: {:.5}", worst.1, worst.0);
}

/// No single child pays enough for the parent, but all of them together do.
///
/// ```text
/// parent (0) ─┬─ child (300)      other (800), twice the size of a child
///             ├─ child (300)
///             └─ …
/// ```
#[test]
fn siblings_pay_for_their_parent_together() {
    let mut model = Model::new(Policy::default(), 40);
    let parent = make_tx(&[initial_coin(0)], &[COIN_VALUE / 10; 10]);
    model.submit(&parent).unwrap();
    for vout in 0..10 {
        let child = make_tx(&[output(&parent, vout)], &[COIN_VALUE / 10 - 300]);
        model.submit(&child).unwrap();
    }
    let cluster_size = model.pool.graph().total().size;
    for number in 1..9 {
        let other = make_tx(&[initial_coin(number)], &[COIN_VALUE - 160]);
        model.submit(&other).unwrap();
    }
    let template = model.pool.template(cluster_size, 1_000).transactions;
    let fees: u64 = template.iter().map(|tx| tx.fee.units()).sum();
    assert_eq!((template.len(), fees), (11, 3000));
    assert_eq!(template[0].txid, parent.txid());
    model.check();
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
        template
            .iter()
            .map(|tx| (tx.txid, tx.fee.units()))
            .collect()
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

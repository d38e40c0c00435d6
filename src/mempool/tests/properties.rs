//! Property tests over random sequences of transactions, blocks and reorgs.

use proptest::prelude::*;
use quarry_core::primitives::{OutPoint, SEQUENCE_FINAL, Transaction};

use super::model::{COIN_VALUE, Model, initial_coin, make_tx, output};
use crate::{MempoolTx, Policy, RejectError};

/// Number of UTXOs at the start.
const COINS: u8 = 12;

#[derive(Debug, Clone)]
enum Step {
    /// Submit a transaction that spends some of the known outputs.
    Arrive { sources: Vec<usize>, outputs: u64, fee: u64, lock: Lock },
    /// Mine a block with this many of the mempool's best transactions.
    Mine(usize),
    /// Mine a block with a transaction that was never in the mempool.
    MineUnseen(usize),
    /// Reorg: the numbers of blocks to disconnect and to connect.
    Reorg(usize, usize),
    /// Advance the clock by this many hours.
    Wait(u64),
}

/// The timelock of a generated transaction.
#[derive(Debug, Clone, Copy)]
enum Lock {
    None,
    /// A height lock that is just satisfied in the next block.
    Height,
    /// A time lock that the tip's median time past just satisfies.
    Time,
    /// A BIP68 relative lock of this many blocks on the first input.
    Age(u32),
}

fn lock() -> impl Strategy<Value = Lock> {
    prop_oneof![
        4 => Just(Lock::None),
        1 => Just(Lock::Height),
        1 => Just(Lock::Time),
        1 => (0..4_u32).prop_map(Lock::Age),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (prop::collection::vec(any::<usize>(), 1..4), 1..4_u64, 0..5000_u64, lock())
            .prop_map(|(sources, outputs, fee, lock)| Step::Arrive { sources, outputs, fee, lock }),
        2 => (0..6_usize).prop_map(Step::Mine),
        1 => any::<usize>().prop_map(Step::MineUnseen),
        1 => (1..4_usize, 0..4_usize).prop_map(|(down, up)| Step::Reorg(down, up)),
        1 => (0..200_u64).prop_map(Step::Wait),
    ]
}

/// Returns the outputs that a new transaction may try to spend: the initial coins, the current UTXO
/// set and the mempool's outputs.
fn known(model: &Model) -> Vec<(OutPoint, u64)> {
    let mut known: Vec<(OutPoint, u64)> =
        (0..COINS).map(|number| (initial_coin(number), COIN_VALUE)).collect();
    known.extend(model.coins.iter().map(|(outpoint, coin)| (*outpoint, coin.value.units())));
    for MempoolTx { tx, .. } in model.pool.transactions() {
        let outputs = (0..).zip(&tx.outputs);
        known.extend(outputs.map(|(vout, made)| (output(&tx, vout), made.value.0)));
    }
    known.sort();
    known.dedup();
    known
}

fn arrival(model: &Model, sources: &[usize], outputs: u64, fee: u64, lock: Lock) -> Transaction {
    let known = known(model);
    let mut chosen: Vec<(OutPoint, u64)> =
        sources.iter().map(|source| known[source % known.len()]).collect();
    chosen.sort();
    chosen.dedup();
    let value: u64 = chosen.iter().map(|(_, value)| value).sum();
    let each = value.saturating_sub(fee) / outputs;
    let inputs: Vec<OutPoint> = chosen.iter().map(|(outpoint, _)| *outpoint).collect();
    let mut tx = make_tx(&inputs, &vec![each.max(1); usize::try_from(outputs).unwrap()]);
    let (lock_time, sequence) = match lock {
        Lock::None => (0, SEQUENCE_FINAL),
        Lock::Height => (model.height, SEQUENCE_FINAL - 1),
        Lock::Time => (model.view().median_time_past - 1, SEQUENCE_FINAL - 1),
        Lock::Age(blocks) => (0, blocks),
    };
    (tx.lock_time, tx.inputs[0].sequence) = (lock_time, sequence);
    tx
}

fn apply(model: &mut Model, step: &Step) {
    match step {
        Step::Arrive { sources, outputs, fee, lock } => {
            let tx = arrival(model, sources, *outputs, *fee, *lock);
            let before = model.ids();
            let was_full = model.pool.graph().usage() > model.pool.policy().max_usage / 2;
            match model.submit(&tx) {
                Ok(()) => assert!(model.ids().contains(&tx.txid())),
                Err(RejectError::Full) => assert!(was_full && !model.ids().contains(&tx.txid())),
                Err(_) => {
                    assert_eq!(model.ids(), before, "a rejection leaves the mempool unchanged")
                }
            }
        }
        Step::Mine(count) => mine(model, *count),
        Step::MineUnseen(which) => mine_unseen(model, *which),
        Step::Reorg(down, up) => {
            reorganise(model, *down, *up);
            model.revalidate();
        }
        Step::Wait(hours) => {
            model.now += hours * 3600;
            let now = model.now;
            model.pool.expire(now);
        }
    }
}

fn reorganise(model: &mut Model, down: usize, up: usize) {
    for _ in 0..down {
        model.disconnect();
    }
    for which in 0..up {
        mine_unseen(model, which * 7);
    }
}

fn mine(model: &mut Model, count: usize) {
    let template = model.pool.template(u64::MAX, u64::MAX).transactions;
    let chosen = template.into_iter().take(count).map(|tx| (*tx.tx).clone());
    model.connect(chosen.collect());
}

fn mine_unseen(model: &mut Model, which: usize) {
    let mut coins: Vec<OutPoint> = model.coins.keys().copied().collect();
    coins.sort();
    let coin = coins[which % coins.len()];
    let value = model.coins[&coin].value.units();
    model.connect(vec![make_tx(&[coin], &[value])]);
}

/// Creates a model with a short coinbase maturity, so that some coinbase outputs get spent.
fn new_model(limited: bool) -> Model {
    let small = Policy { max_usage: 20_000, max_ancestors: 5, ..Policy::default() };
    let mut model = Model::new(if limited { small } else { Policy::default() }, COINS);
    model.spec.coinbase_maturity = 2;
    model
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]

    #[test]
    fn invariants_hold_after_every_step(steps in prop::collection::vec(step(), 1..60), limited: bool) {
        let mut model = new_model(limited);
        for step in &steps {
            apply(&mut model, step);
            model.check();
        }
    }

    // Revalidating only the entries a reorg may affect gives the same result as revalidating all.
    /// Covers scenario T10.
    #[test]
    fn partial_revalidation_equals_full_revalidation(
        steps in prop::collection::vec(step(), 1..60),
        (down, up) in (1..5_usize, 0..5_usize),
        limited: bool,
    ) {
        let [some, all] = [false, true].map(|revalidate_all| {
            let mut model = new_model(limited);
            for step in &steps {
                apply(&mut model, step);
            }
            model.check();
            let before = model.pool.ids().collect::<Vec<_>>();
            reorganise(&mut model, down, up);
            if revalidate_all {
                model.pool.reorg.request_full_revalidation();
            }
            model.revalidate();
            let events = format!("{:?}", model.pool.take_events());
            let (targets, now) = ([1, 2, 2, 5, 100], model.now);
            let alone = targets.map(|target| model.pool.estimate_fees([target], 100, now)[0]);
            assert_eq!(model.pool.estimate_fees(targets, 100, now), alone);
            let [estimate] = model.pool.estimate_fees([1], 1_000, now);
            let entries = model.pool.entries();
            (before, events, entries, estimate, model.pool.reorg.has_deferred())
        });
        prop_assert_eq!(some, all);
    }

    // For independent transactions with distinct fee rates, arrival order affects neither the
    // mempool's order nor the template.
    #[test]
    fn the_order_of_arrival_does_not_matter(order in Just((0..COINS).collect::<Vec<_>>()).prop_shuffle()) {
        let transactions: Vec<Transaction> = (0..COINS)
            .map(|number| make_tx(&[initial_coin(number)], &[COIN_VALUE - 100 * u64::from(number)]))
            .collect();
        let mut model = Model::new(Policy::default(), COINS);
        for number in order {
            model.submit(&transactions[usize::from(number)]).unwrap();
        }
        let best_first: Vec<_> = transactions.iter().rev().map(Transaction::txid).collect();
        prop_assert_eq!(model.pool.ids().collect::<Vec<_>>(), best_first.clone());
        let template = model.pool.template(u64::MAX, u64::MAX).transactions;
        prop_assert_eq!(template.iter().map(|tx| tx.txid).collect::<Vec<_>>(), best_first);
    }

    // Mining mempool transactions and then disconnecting that block restores the mempool.
    #[test]
    fn connecting_and_disconnecting_a_block_restores_the_mempool(steps in prop::collection::vec(step(), 1..30), count in 1..8_usize) {
        let mut model = Model::new(Policy::default(), COINS);
        for step in &steps {
            apply(&mut model, step);
        }
        let before = model.ids();
        mine(&mut model, count);
        model.check();
        prop_assert!(model.disconnect());
        model.revalidate();
        model.check();
        prop_assert_eq!(model.ids(), before);
    }
}

//! Tests of how a balance classifies confirmed and mempool outputs.

use proptest::prelude::*;
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{
    Amount, COIN, Coin, OutPoint, PubkeyHash, SEQUENCE_FINAL, Script, Transaction, TxIn, TxOut,
    Txid, UncheckedAmount,
};

use crate::{BalanceContext, BalanceOverflowError, Balances, coinbase_confirmations};

const MATURITY_100: BalanceContext = BalanceContext { tip_height: 200, coinbase_maturity: 100 };

fn ours() -> PubkeyHash {
    PubkeyHash::from_bytes([1; 20])
}

fn theirs() -> PubkeyHash {
    PubkeyHash::from_bytes([2; 20])
}

fn point(tag: u8) -> OutPoint {
    OutPoint { txid: Txid::from_bytes([tag; 32]), vout: 0 }
}

fn coin(coins: u64, height: u32, is_coinbase: bool) -> Coin {
    let value = Amount::from_units(coins * COIN).expect("amount");
    Coin { value, pubkey_hash: ours(), height, is_coinbase }
}

fn spend(from: &[OutPoint], to: &[(PubkeyHash, u64)]) -> (Txid, Transaction) {
    let tx = Transaction {
        version: 2,
        inputs: from
            .iter()
            .map(|previous_output| TxIn {
                previous_output: *previous_output,
                script_sig: Script::default(),
                sequence: SEQUENCE_FINAL,
            })
            .collect(),
        outputs: to
            .iter()
            .map(|(hash, coins)| TxOut {
                value: UncheckedAmount(coins * COIN),
                script_pubkey: Script::p2pkh(hash),
            })
            .collect(),
        lock_time: 0,
    };
    (tx.txid(), tx)
}

fn balances(
    context: BalanceContext,
    coins: &[(OutPoint, Coin)],
    pool: &[(Txid, Transaction)],
) -> Balances {
    let pool = pool.iter().map(|(txid, tx)| (*txid, tx));
    Balances::of(context, ours(), coins.iter().copied(), pool).expect("sums fit")
}

/// Returns (spendable, immature, pending, being spent) in whole coins.
fn sums(all: &Balances) -> (u64, u64, u64, u64) {
    let coins = |amount: Amount| amount.units() / COIN;
    assert_eq!(coins(all.total), coins(all.spendable) + coins(all.immature) + coins(all.pending));
    (coins(all.spendable), coins(all.immature), coins(all.pending), coins(all.being_spent))
}

/// As in Bitcoin Core, 101 regtest blocks must yield 50 spendable coins, not 100.
#[test]
fn coinbase_maturity_matches_bitcoin_core() {
    assert_eq!(coinbase_confirmations(&ChainSpec::regtest()), 101);
    assert_eq!(coinbase_confirmations(&ChainSpec::dev()), 1);
}

/// A coinbase output is spendable once the next block is at least `maturity` above its height.
#[test]
fn maturity_counts_to_the_next_block() {
    let one = |height| balances(MATURITY_100, &[(point(1), coin(50, height, true))], &[]);
    assert_eq!(sums(&one(101)), (50, 0, 0, 0), "100 confirmations");
    assert_eq!(sums(&one(102)), (0, 50, 0, 0), "99 confirmations");
    assert_eq!(sums(&one(300)), (0, 50, 0, 0), "above a tip that moved back");
    let payment = balances(MATURITY_100, &[(point(1), coin(50, 200, false))], &[]);
    assert_eq!(sums(&payment), (50, 0, 0, 0), "only coinbase outputs must mature");

    let dev = BalanceContext { tip_height: 0, coinbase_maturity: 1 };
    let genesis = balances(dev, &[(point(1), coin(50, 0, true))], &[]);
    assert_eq!(sums(&genesis), (50, 0, 0, 0));
}

/// ```text
/// confirmed 50 ── tx a ──> 10 to them, 40 change ── tx b ──> 15 to them, 25 change
/// ```
#[test]
fn own_change_is_followed_through_the_mempool() {
    let coins = [(point(1), coin(50, 1, false)), (point(2), coin(7, 1, false))];
    let a = spend(&[point(1)], &[(theirs(), 10), (ours(), 40)]);
    let b = spend(&[OutPoint { txid: a.0, vout: 1 }], &[(theirs(), 15), (ours(), 25)]);
    for pool in [[a.clone(), b.clone()], [b, a]] {
        let balances = balances(MATURITY_100, &coins, &pool);
        assert_eq!(sums(&balances), (7, 0, 25, 50));
    }
}

/// Unconfirmed outputs from other parties are pending, not spendable: the sender could double-spend
/// them.
#[test]
fn foreign_money_is_pending() {
    let coins = [(point(1), coin(50, 1, false))];
    let gift = spend(&[point(9)], &[(ours(), 5)]);
    // A transaction that mixes that output with a wallet coin is untrusted too.
    let mixed = spend(&[OutPoint { txid: gift.0, vout: 0 }, point(1)], &[(ours(), 55)]);
    let alone = balances(MATURITY_100, &coins, std::slice::from_ref(&gift));
    assert_eq!(sums(&alone), (50, 0, 5, 0));
    let both = balances(MATURITY_100, &coins, &[gift, mixed]);
    assert_eq!(sums(&both), (0, 0, 55, 50));
}

/// W4: a coin spent in the mempool is not available to the next payment.
#[test]
fn coin_spent_in_mempool_is_not_spendable() {
    let coins = [(point(1), coin(50, 1, false)), (point(2), coin(30, 1, false))];
    let first = spend(&[point(1)], &[(theirs(), 50)]);
    let balances = balances(MATURITY_100, &coins, &[first]);
    assert_eq!(sums(&balances), (30, 0, 0, 50));
}

/// Simulates a block that arrives between reading the chain and reading the mempool.
#[test]
fn tx_in_both_chain_and_mempool_counts_once() {
    let (txid, tx) = spend(&[point(1)], &[(ours(), 40)]);
    let mined = [(OutPoint { txid, vout: 0 }, coin(40, 200, false))];
    assert_eq!(sums(&balances(MATURITY_100, &mined, &[(txid, tx)])), (40, 0, 0, 0));
}

#[test]
fn others_coins_do_not_count_and_impossible_sums_are_an_error() {
    let foreign = Coin { pubkey_hash: theirs(), ..coin(50, 1, false) };
    assert_eq!(sums(&balances(MATURITY_100, &[(point(1), foreign)], &[])), (0, 0, 0, 0));
    let all = Coin { value: Amount::MAX, ..coin(1, 1, false) };
    let twice = [(point(1), all), (point(2), all)];
    let result = Balances::of(MATURITY_100, ours(), twice, []);
    assert_eq!(result.err(), Some(BalanceOverflowError));
}

proptest! {
    /// Confirming all mempool transactions leaves `total` unchanged.
    #[test]
    fn mining_the_mempool_keeps_the_total(
        coins in proptest::collection::vec((1..50_u64, 90..200_u32, any::<bool>()), 1..12),
        payments in proptest::collection::vec((any::<prop::sample::Index>(), 0..100_u64), 0..8),
    ) {
        let mut unspent: Vec<(OutPoint, Coin)> = (1_u8..).zip(coins)
            .map(|(tag, (value, height, mined))| (point(tag), coin(value, height, mined)))
            .collect();
        let confirmed = unspent.clone();
        let mut pool = Vec::new();
        for (which, share) in payments {
            if unspent.is_empty() {
                break;
            }
            let (from, spent) = unspent.swap_remove(which.index(unspent.len()));
            let value = spent.value.units() / COIN;
            let kept = value * share / 100;
            let (txid, tx) = spend(&[from], &[(theirs(), value - kept), (ours(), kept)]);
            unspent.push((OutPoint { txid, vout: 1 }, coin(kept, 201, false)));
            pool.push((txid, tx));
        }
        let before = balances(MATURITY_100, &confirmed, &pool);
        let mined = BalanceContext { tip_height: 201, ..MATURITY_100 };
        let after = balances(mined, &unspent, &[]);
        prop_assert_eq!(before.total, after.total);
        prop_assert_eq!(before.pending.units() == 0 || !pool.is_empty(), true);
        pool.reverse();
        let reversed = balances(MATURITY_100, &confirmed, &pool);
        prop_assert_eq!(before, reversed);
    }
}

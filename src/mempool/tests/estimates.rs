//! Fee estimation in a simulated fee market: paying the estimate gets a transaction confirmed.

use quarry_core::primitives::{Amount, Coin, Encode, OutPoint, PubkeyHash, Transaction, Txid};

use super::model::{COIN_VALUE, Model, make_tx};
use crate::Policy;

/// A chain with a steady stream of transactions and a fixed block capacity.
struct Market {
    model: Model,
    made: u64,
    capacity: u64,
    /// The lowest fee rate in the latest block, in sat/kvB.
    lowest: u64,
}

impl Market {
    fn new(txs_per_block: u64) -> Self {
        let size = make_tx(&[OutPoint::NULL], &[1]).encoded_len() as u64;
        Self {
            model: Model::new(Policy::default(), 0),
            made: 0,
            capacity: size * txs_per_block,
            lowest: 0,
        }
    }

    fn pay(&mut self, fee: u64) -> Transaction {
        self.made += 1;
        let mut id = [0; 32];
        id[..8].copy_from_slice(&self.made.to_le_bytes());
        let outpoint = OutPoint { txid: Txid::from_bytes(id), vout: 0 };
        let coin = Coin {
            value: Amount::from_units(COIN_VALUE).unwrap(),
            pubkey_hash: PubkeyHash::ZERO,
            height: 1,
            is_coinbase: false,
        };
        self.model.coins.insert(outpoint, coin);
        let tx = make_tx(&[outpoint], &[COIN_VALUE - fee]);
        self.model.submit(&tx).unwrap();
        tx
    }

    /// Submits twenty transactions with fees from 200 to 4,000 satoshis, then mines a block.
    fn block(&mut self) -> Vec<Txid> {
        for step in 0..20 {
            self.pay(200 + (step * 7 % 20) * 200);
        }
        let best = self.model.pool.template(self.capacity, u64::MAX).transactions;
        let rates = best.iter().map(|tx| tx.fee.units() * 1000 / tx.size);
        self.lowest = rates.min().unwrap();
        let block = best.iter().map(|tx| (*tx.tx).clone()).collect();
        self.model.connect(block);
        best.iter().map(|tx| tx.txid).collect()
    }

    fn estimate(&self, target: u32) -> Option<u64> {
        let capacity = u32::try_from(self.capacity).unwrap();
        let found = self.model.pool.estimate_fees([target], capacity, self.model.now)[0];
        found.map(|found| found.rate)
    }

    /// Submits a transaction at `rate`, and returns the number of blocks it takes to confirm.
    fn blocks_to_confirm(&mut self, rate: u64) -> u32 {
        let size = make_tx(&[OutPoint::NULL], &[1]).encoded_len() as u64;
        let txid = self.pay((rate * size).div_ceil(1000)).txid();
        (1..100).find(|_| self.block().contains(&txid)).unwrap()
    }
}

#[test]
fn estimates_confirm_without_overpaying_after_ten_blocks() {
    let mut market = Market::new(12);
    for _ in 0..10 {
        market.block();
    }
    let mut delays = Vec::new();
    for _ in 0..20 {
        let next = market.estimate(1).unwrap();
        let lowest = market.lowest;
        assert!(next <= 2 * lowest, "estimated {next}, but {lowest} was confirmed");
        let economical = market.estimate(48).unwrap();
        assert!(economical <= next, "{economical} for 48 blocks, {next} for one");
        delays.push(market.blocks_to_confirm(next));
    }
    // A transaction at the marginal fee rate can miss a block before the estimator adapts. The
    // estimator aims for 85% success.
    let at_once = delays.iter().filter(|blocks| **blocks == 1).count();
    assert!(at_once >= 15 && delays.iter().all(|blocks| *blocks <= 5), "{delays:?}");
}

#[test]
fn estimate_is_low_when_blocks_are_not_full() {
    let mut market = Market::new(40);
    for _ in 0..10 {
        market.block();
    }
    let step = Policy::default().incremental_fee;
    for target in [1, 6, 48] {
        let rate = market.estimate(target).unwrap();
        // Even the lowest fees always confirmed, so the estimate is near the lowest bucket's mean.
        assert!((step..=6_000).contains(&rate), "{rate}");
        assert_eq!(market.blocks_to_confirm(rate), 1);
    }
}

/// After a burst of high-fee transactions that exceeds a block, the next-block estimate immediately
/// outbids the burst's marginal fee rate.
#[test]
fn backlog_raises_the_estimate_immediately() {
    let mut market = Market::new(12);
    for _ in 0..10 {
        market.block();
    }
    let before = market.estimate(1).unwrap();
    for number in 0..60 {
        market.pay(20_000 + number);
    }
    let after = market.estimate(1).unwrap();
    assert!(after > 200_000 && after > 3 * before, "{before}, then {after}");
    assert_eq!(market.blocks_to_confirm(after), 1);
}

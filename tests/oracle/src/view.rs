//! The spendable coins of one branch, from which the generator builds transactions.

use quarry_core::primitives::{BlockHash, OutPoint, Transaction};

/// Coinbase maturity on regtest, in blocks.
pub const MATURITY: u32 = 100;

/// An unspent output that pays to a test key.
#[derive(Debug, Clone, Copy)]
pub struct Owned {
    /// The coin's outpoint.
    pub outpoint: OutPoint,
    /// Value in satoshis.
    pub value: u64,
    /// Index of the test key.
    pub key: usize,
    /// Height of the block that created the coin.
    pub height: u32,
    /// Whether it is a coinbase output.
    pub coinbase: bool,
    /// Median time past of the creating block's parent, for BIP68.
    pub median_before: u32,
}

/// A transaction and the coins that it spends.
pub type Spend = (Transaction, Vec<Owned>);

/// The state of a branch at one block.
#[derive(Debug, Clone)]
pub struct View {
    /// Hash of the branch's tip.
    pub tip: BlockHash,
    /// Height of the tip.
    pub height: u32,
    /// Timestamps of the tip and its ten ancestors, oldest first.
    pub times: Vec<u32>,
    /// The unspent coins.
    pub coins: Vec<Owned>,
}

impl View {
    /// Returns the median time past of the tip.
    pub fn median(&self) -> u32 {
        let mut times = self.times.clone();
        times.sort_unstable();
        times[times.len() / 2]
    }

    /// Whether the next block may spend the coin.
    pub fn is_mature(&self, coin: &Owned) -> bool {
        !coin.coinbase || self.height + 1 >= coin.height + MATURITY
    }
}

//! Incrementally maintained statistics and checksum of the UTXO set.

use ruint::aliases::U256;
use serde::{Deserialize, Serialize};

use super::codec::Encode;
use super::coin::{Coin, UtxoDiff};
use super::hash::{BlockHash, sha256};
use super::transaction::OutPoint;

/// Statistics of the UTXO set at one block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoinStats {
    /// Hash of the block.
    pub tip: BlockHash,
    /// Height of the block.
    pub height: u32,
    /// Number of UTXOs.
    pub coins: u64,
    /// Total value in satoshis.
    pub total: u64,
    /// Checksum of the UTXO set.
    pub accumulator: CoinAccumulator,
}

/// An order-independent checksum of the UTXO set: the sum of each coin's SHA-256, modulo 2^256.
///
/// # Security
/// It detects accidental corruption only. An attacker who chooses enough coins can forge a sum of
/// hashes, so it is never sent to peers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoinAccumulator([u8; 32]);

impl CoinAccumulator {
    fn element(outpoint: &OutPoint, coin: &Coin) -> U256 {
        let mut bytes = Vec::with_capacity(36 + 8 + 20 + 4 + 1);
        outpoint.encode(&mut bytes);
        coin.value.units().encode(&mut bytes);
        bytes.extend_from_slice(coin.pubkey_hash.as_bytes());
        coin.height.encode(&mut bytes);
        bytes.push(u8::from(coin.is_coinbase));
        U256::from_be_bytes(sha256(&bytes))
    }

    /// Adds a coin.
    pub fn add(&mut self, outpoint: &OutPoint, coin: &Coin) {
        let sum = U256::from_be_bytes(self.0).wrapping_add(Self::element(outpoint, coin));
        self.0 = sum.to_be_bytes();
    }

    /// Removes a coin.
    pub fn remove(&mut self, outpoint: &OutPoint, coin: &Coin) {
        let rest = U256::from_be_bytes(self.0).wrapping_sub(Self::element(outpoint, coin));
        self.0 = rest.to_be_bytes();
    }

    /// Returns the checksum in hexadecimal.
    pub fn to_hex(self) -> String {
        hex::encode(self.0)
    }
}

impl CoinStats {
    /// The empty UTXO set, before the genesis block.
    pub const EMPTY: Self = Self {
        tip: BlockHash::ZERO,
        height: 0,
        coins: 0,
        total: 0,
        accumulator: CoinAccumulator([0; 32]),
    };

    /// Adds a coin to the set.
    pub fn add(&mut self, outpoint: &OutPoint, coin: &Coin) {
        self.accumulator.add(outpoint, coin);
        self.coins += 1;
        self.total += coin.value.units();
    }

    /// Removes a coin from the set. Returns `None` if the count or total would underflow.
    #[must_use]
    pub fn remove(&mut self, outpoint: &OutPoint, coin: &Coin) -> Option<()> {
        self.accumulator.remove(outpoint, coin);
        self.coins = self.coins.checked_sub(1)?;
        self.total = self.total.checked_sub(coin.value.units())?;
        Some(())
    }

    /// Returns the statistics after applying `diff`, at block `tip` and `height`. Returns `None` on
    /// underflow, as [`CoinStats::remove`] does.
    #[must_use]
    pub fn after(mut self, diff: &UtxoDiff, tip: BlockHash, height: u32) -> Option<Self> {
        for (outpoint, coin) in diff.created() {
            self.add(outpoint, coin);
        }
        for (outpoint, coin) in diff.spent() {
            self.remove(outpoint, coin)?;
        }
        (self.tip, self.height) = (tip, height);
        Some(self)
    }
}

//! Incrementally maintained statistics and checksum of the UTXO set.

use std::iter::once;

use ruint::aliases::U256;
use serde::{Deserialize, Serialize};

use super::coin::{Coin, UtxoDiff};
use super::hash::BlockHash;
use super::transaction::OutPoint;
use crate::sha256::digests;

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
    /// The bytes that are hashed for a coin.
    fn preimage(outpoint: &OutPoint, coin: &Coin) -> [u8; 69] {
        let mut bytes = [0; 69];
        bytes[..32].copy_from_slice(outpoint.txid.as_bytes());
        bytes[32..36].copy_from_slice(&outpoint.vout.to_le_bytes());
        bytes[36..44].copy_from_slice(&coin.value.units().to_le_bytes());
        bytes[44..64].copy_from_slice(coin.pubkey_hash.as_bytes());
        bytes[64..68].copy_from_slice(&coin.height.to_le_bytes());
        bytes[68] = u8::from(coin.is_coinbase);
        bytes
    }

    /// Combines the checksum with the hash of each coin.
    fn update<'a>(
        &mut self,
        coins: impl Iterator<Item = (&'a OutPoint, &'a Coin)>,
        combine: fn(U256, U256) -> U256,
    ) {
        let preimages = coins.map(|(outpoint, coin)| Self::preimage(outpoint, coin));
        let hashes = digests(preimages).map(U256::from_be_bytes);
        let sum = hashes.fold(U256::from_be_bytes(self.0), combine);
        self.0 = sum.to_be_bytes();
    }

    /// Adds a coin.
    pub fn add(&mut self, outpoint: &OutPoint, coin: &Coin) {
        self.update(once((outpoint, coin)), U256::wrapping_add);
    }

    /// Removes a coin.
    pub fn remove(&mut self, outpoint: &OutPoint, coin: &Coin) {
        self.update(once((outpoint, coin)), U256::wrapping_sub);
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
        self.accumulator.update(diff.created(), U256::wrapping_add);
        self.accumulator.update(diff.spent(), U256::wrapping_sub);
        for (_, coin) in diff.created() {
            self.coins += 1;
            self.total += coin.value.units();
        }
        for (_, coin) in diff.spent() {
            self.coins = self.coins.checked_sub(1)?;
            self.total = self.total.checked_sub(coin.value.units())?;
        }
        self.tip = tip;
        self.height = height;
        Some(self)
    }
}

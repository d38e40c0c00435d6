//! Coins (UTXOs), UTXO lookup, UTXO set diffs and undo data.

use std::collections::HashMap;
use std::hash::BuildHasher;

use serde::{Deserialize, Serialize};

use super::amount::Amount;
use super::coin_map::{CoinMap, coin_map};
use super::hash::{PubkeyHash, Txid};
use super::transaction::{OutPoint, Transaction};

/// An unspent output, with the metadata that validation needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coin {
    /// The output's value.
    pub value: Amount,
    /// The public key hash that the output pays.
    #[serde(with = "key_hash_bytes")]
    pub pubkey_hash: PubkeyHash,
    /// Height of the block that created the output.
    pub height: u32,
    /// Whether the output belongs to a coinbase, and so must mature before it is spent.
    pub is_coinbase: bool,
}

/// Returns the coins that `tx` creates when confirmed at `height`, in output order.
///
/// Outputs that are not P2PKH are skipped. Only the regtest genesis block has one.
pub fn coins_of(
    tx: &Transaction,
    txid: Txid,
    height: u32,
    is_coinbase: bool,
) -> impl Iterator<Item = (OutPoint, Coin)> {
    (0..).zip(&tx.outputs).filter_map(move |(vout, output)| {
        let coin = Coin {
            value: output.value.check().ok()?,
            pubkey_hash: output.script_pubkey.as_p2pkh()?,
            height,
            is_coinbase,
        };
        Some((OutPoint { txid, vout }, coin))
    })
}

/// Serializes a key hash as 20 raw bytes in on-disk records.
mod key_hash_bytes {
    use super::PubkeyHash;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(super) fn serialize<S: Serializer>(
        hash: &PubkeyHash,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        hash.to_bytes().serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<PubkeyHash, D::Error> {
        <[u8; 20]>::deserialize(deserializer).map(PubkeyHash::from_bytes)
    }
}

/// An infallible view of UTXOs. Callers prefetch the coins that will be looked up.
pub trait UtxoView {
    /// Returns the coin at `outpoint` if it is unspent.
    fn coin(&self, outpoint: &OutPoint) -> Option<Coin>;
}

impl<S: BuildHasher> UtxoView for HashMap<OutPoint, Coin, S> {
    fn coin(&self, outpoint: &OutPoint) -> Option<Coin> {
        self.get(outpoint).copied()
    }
}

/// A change to the UTXO set: the coins spent and the coins created.
///
/// # Invariants
/// No coin is both spent and created; a coin created and then spent within the diff appears in
/// neither map. The same outpoint can appear in both with different coins, when a reorg moves a
/// transaction to another height, so spends must be applied first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UtxoDiff {
    spent: CoinMap<Coin>,
    created: CoinMap<Coin>,
}

impl UtxoDiff {
    /// An empty diff with capacity for the given numbers of spent and created coins.
    pub(crate) fn with_capacity(spent: usize, created: usize) -> Self {
        Self { spent: coin_map(spent), created: coin_map(created) }
    }

    /// Empties the diff, and keeps its memory.
    pub fn clear(&mut self) {
        self.spent.clear();
        self.created.clear();
    }

    /// Records the creation of a coin.
    pub fn create(&mut self, outpoint: OutPoint, coin: Coin) {
        // Recreating an identical coin, as when a block is disconnected and reconnected, cancels
        // the spend.
        if self.spent.get(&outpoint) == Some(&coin) {
            self.spent.remove(&outpoint);
        } else {
            self.created.insert(outpoint, coin);
        }
    }

    /// Records the spending of a coin.
    pub fn spend(&mut self, outpoint: OutPoint, coin: Coin) {
        if self.created.remove(&outpoint).is_none() {
            self.spent.insert(outpoint, coin);
        }
    }

    /// Applies a later diff on top of this one.
    pub fn merge(&mut self, later: &Self) {
        for (outpoint, coin) in &later.spent {
            self.spend(*outpoint, *coin);
        }
        for (outpoint, coin) in &later.created {
            self.create(*outpoint, *coin);
        }
    }

    /// Looks up a coin in the UTXO set that results from applying this diff to `base`.
    pub(crate) fn coin_over(&self, outpoint: &OutPoint, base: &impl UtxoView) -> Option<Coin> {
        match self.created.get(outpoint) {
            Some(coin) => Some(*coin),
            None if self.spent.contains_key(outpoint) => None,
            None => base.coin(outpoint),
        }
    }

    /// Returns `Some(Some(coin))` if the diff creates the outpoint, `Some(None)` if it spends it,
    /// and `None` if it does neither.
    pub fn get(&self, outpoint: &OutPoint) -> Option<Option<Coin>> {
        match self.created.get(outpoint) {
            Some(coin) => Some(Some(*coin)),
            None => self.spent.contains_key(outpoint).then_some(None),
        }
    }

    /// Iterates over the coins that the diff removes.
    pub fn spent(&self) -> impl Iterator<Item = (&OutPoint, &Coin)> {
        self.spent.iter()
    }

    /// Iterates over the coins that the diff adds.
    pub fn created(&self) -> impl Iterator<Item = (&OutPoint, &Coin)> {
        self.created.iter()
    }
}

/// The undo data needed to disconnect a block.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockUndo {
    /// The coins spent by all non-coinbase inputs, in block order.
    pub spent: Vec<Coin>,
}

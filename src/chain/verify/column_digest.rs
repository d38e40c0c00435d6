//! Order-independent digests, for comparing column families in constant memory.

use quarry_core::primitives::{Coin, Encode, OutPoint, PubkeyHash, sha256};
use ruint::aliases::U256;

use crate::storage::HistoryEntry;

/// A digest of a set of entries: their count and the sum of their SHA-256 hashes modulo 2^256.
///
/// Entries can be added and removed in any order. Like the UTXO set digest, it detects corruption
/// but is not secure against an attacker who chooses the entries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ColumnDigest {
    entries: i64,
    sum: U256,
}

impl ColumnDigest {
    /// Number of entries added minus the number removed.
    pub const fn entries(&self) -> i64 {
        self.entries
    }

    /// Adds an entry, given as fixed-length parts.
    pub fn add(&mut self, entry: &[&[u8]]) {
        self.entries += 1;
        self.sum = self.sum.wrapping_add(hash(entry));
    }

    /// Removes an entry.
    pub fn remove(&mut self, entry: &[&[u8]]) {
        self.entries -= 1;
        self.sum = self.sum.wrapping_sub(hash(entry));
    }
}

fn hash(entry: &[&[u8]]) -> U256 {
    U256::from_be_bytes(sha256(&entry.concat()))
}

/// Serializes an `address_coins` entry for hashing.
pub(super) fn address_coin_entry(owner: &PubkeyHash, outpoint: &OutPoint, coin: &Coin) -> Vec<u8> {
    let mut entry = owner.as_bytes().to_vec();
    outpoint.encode(&mut entry);
    coin.value.units().encode(&mut entry);
    entry.extend_from_slice(coin.pubkey_hash.as_bytes());
    coin.height.encode(&mut entry);
    entry.push(u8::from(coin.is_coinbase));
    entry
}

/// Serializes an `address_history` entry for hashing.
pub(super) fn history_entry(owner: &PubkeyHash, entry: &HistoryEntry) -> Vec<u8> {
    let (height, index, txid) = entry;
    [&owner.as_bytes()[..], &height.to_be_bytes(), &index.to_be_bytes(), txid.as_bytes()].concat()
}

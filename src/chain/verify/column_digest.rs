//! Order-independent digests, for comparing column families in constant memory.

use ruint::aliases::U256;

use crate::primitives::{Coin, Encode, OutPoint, PubkeyHash, sha256};
use crate::storage::HistoryRow;

/// A digest of a set of entries: their count and the sum of their SHA-256 hashes modulo 2^256.
///
/// Entries can be added and removed in any order. Like the UTXO set digest, it detects corruption
/// but is not secure against an attacker who chooses the entries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RowSum {
    rows: i64,
    sum: U256,
}

impl RowSum {
    /// Number of entries added minus the number removed.
    pub const fn rows(&self) -> i64 {
        self.rows
    }

    /// Adds an entry, given as fixed-length parts.
    pub fn add(&mut self, row: &[&[u8]]) {
        self.rows += 1;
        self.sum = self.sum.wrapping_add(hash(row));
    }

    /// Removes an entry.
    pub fn remove(&mut self, row: &[&[u8]]) {
        self.rows -= 1;
        self.sum = self.sum.wrapping_sub(hash(row));
    }
}

fn hash(row: &[&[u8]]) -> U256 {
    U256::from_be_bytes(sha256(&row.concat()))
}

/// Serializes an `address_coins` entry for hashing.
pub(super) fn address_coin_row(owner: &PubkeyHash, outpoint: &OutPoint, coin: &Coin) -> Vec<u8> {
    let mut row = owner.as_bytes().to_vec();
    outpoint.encode(&mut row);
    coin.value.units().encode(&mut row);
    row.extend_from_slice(coin.pubkey_hash.as_bytes());
    coin.height.encode(&mut row);
    row.push(u8::from(coin.is_coinbase));
    row
}

/// Serializes an `address_history` entry for hashing.
pub(super) fn history_row(owner: &PubkeyHash, row: &HistoryRow) -> Vec<u8> {
    let (height, index, txid) = row;
    [
        &owner.as_bytes()[..],
        &height.to_be_bytes(),
        &index.to_be_bytes(),
        txid.as_bytes(),
    ]
    .concat()
}

//! Address index queries: UTXOs and transaction history by public key hash.

use std::collections::BTreeMap;

use itertools::Itertools;
use quarry_core::primitives::{Coin, OutPoint, PubkeyHash, Txid};
use rocksdb::{Direction, IteratorMode, PrefixRange};

use super::{Entry, Store};
use crate::storage::codec;
use crate::storage::error::StorageError;
use crate::storage::keys::{self, PUBKEY_HASH_LEN, column};

/// An address history entry: `(height, index in block, txid)`.
pub(crate) type HistoryEntry = (u32, u32, Txid);

/// Deleted entries that a seek of [`Store::history_filter`] may step over. A reorg can leave
/// millions of consecutive ones.
const MAX_SKIPPED_ENTRIES: u64 = 32;

impl Store {
    /// Returns a predicate that is false only for addresses that have no history now.
    ///
    /// A wallet queries thousands of unused addresses, and a seek reads every level-0 file. The
    /// predicate therefore remembers the empty range of addresses that each seek has passed.
    pub(crate) fn history_filter(&self) -> impl FnMut(&PubkeyHash) -> bool {
        let mut options = self.read_options();
        options.set_max_skippable_internal_keys(MAX_SKIPPED_ENTRIES);
        let column = self.column(column::ADDRESS_HISTORY);
        let mut entries = self.db.raw_iterator_cf_opt(column, options);
        // Maps the first address of each empty range to the first address after it.
        let mut empty_ranges = BTreeMap::<[u8; PUBKEY_HASH_LEN], [u8; PUBKEY_HASH_LEN]>::new();
        move |hash: &PubkeyHash| {
            let hash = hash.to_bytes();
            let nearest = empty_ranges.range(..=hash).next_back();
            if nearest.is_some_and(|(_, end)| hash < *end) {
                return false;
            }

            entries.seek(hash);
            let next_used = match entries.key() {
                Some(key) => key.first_chunk().copied(),
                // No address from here on has a history.
                None if entries.status().is_ok() => Some([0xff; PUBKEY_HASH_LEN]),
                None => None,
            };
            // After a failure, the caller's own lookup decides, or reports the error.
            let next_used = next_used.unwrap_or(hash);
            empty_ranges.insert(hash, next_used);
            next_used == hash
        }
    }

    /// Looks up one UTXO in the address index.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub(crate) fn address_coin(
        &self,
        hash: &PubkeyHash,
        outpoint: &OutPoint,
    ) -> Result<Option<Coin>, StorageError> {
        let key = keys::address_coin(hash, outpoint);
        self.get(column::ADDRESS_COINS, &key)?
            .map(|bytes| codec::decode(column::ADDRESS_COINS, &key, &bytes))
            .transpose()
    }

    /// Whether an address's history has `txid` at the given height and index.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub(crate) fn has_history(
        &self,
        hash: &PubkeyHash,
        height: u32,
        index: u32,
        txid: &Txid,
    ) -> Result<bool, StorageError> {
        let key = keys::address_history(hash, height, index);
        let stored_txid = self.get(column::ADDRESS_HISTORY, &key)?;
        Ok(stored_txid.as_deref() == Some(&txid.as_bytes()[..]))
    }

    /// Iterates over the UTXOs of an address, ordered by outpoint.
    pub(crate) fn each_address_coin(
        &self,
        hash: &PubkeyHash,
    ) -> impl Iterator<Item = Result<(OutPoint, Coin), StorageError>> + use<'_> {
        let column = column::ADDRESS_COINS;
        let start = IteratorMode::From(hash.as_bytes(), Direction::Forward);
        self.address_entries(column, hash, start).map(move |entry| {
            let (key, value) = entry?;
            let outpoint = keys::parse_address_coin(&key)
                .ok_or_else(|| StorageError::malformed(column, &key))?;
            Ok((outpoint, codec::decode(column, &key, &value)?))
        })
    }

    /// Reads up to `count` confirmed transactions of an address from `height` on, oldest first.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub(crate) fn history_since(
        &self,
        hash: &PubkeyHash,
        height: u32,
        count: usize,
    ) -> Result<Vec<HistoryEntry>, StorageError> {
        self.each_history_since(hash, height).take(count).collect()
    }

    /// Iterates over the confirmed transactions of an address from `height` on, oldest first.
    pub(crate) fn each_history_since(
        &self,
        hash: &PubkeyHash,
        height: u32,
    ) -> impl Iterator<Item = Result<HistoryEntry, StorageError>> + use<'_> {
        let first = keys::address_history(hash, height, 0);
        let start = IteratorMode::From(&first, Direction::Forward);
        self.address_entries(column::ADDRESS_HISTORY, hash, start)
            .map(|entry| history_entry(&entry?))
    }

    /// Iterates over an address's history, newest first: from before the position `(height, index
    /// in block)`, or from the newest if `before` is `None`. The cost of starting does not depend
    /// on the length of the history.
    pub(crate) fn each_history_before(
        &self,
        hash: &PubkeyHash,
        before: Option<(u32, u32)>,
    ) -> impl Iterator<Item = Result<HistoryEntry, StorageError>> + use<'_> {
        let (height, index) = before.unwrap_or((u32::MAX, u32::MAX));
        let last = keys::address_history(hash, height, index);
        let start = IteratorMode::From(&last, Direction::Reverse);
        self.address_entries(column::ADDRESS_HISTORY, hash, start)
            .map(|entry| history_entry(&entry?))
            // The seek is inclusive, so skip the entry at `before` itself.
            .filter(move |entry| match entry {
                Ok((height, index, _)) => before != Some((*height, *index)),
                Err(_) => true,
            })
    }

    /// Counts the transactions in an address's history by scanning them in constant memory.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub(crate) fn history_len(&self, hash: &PubkeyHash) -> Result<usize, StorageError> {
        let first = keys::address_history(hash, 0, 0);
        let start = IteratorMode::From(&first, Direction::Forward);
        self.address_entries(column::ADDRESS_HISTORY, hash, start)
            .process_results(|entries| entries.count())
    }

    /// Iterates from `start` over the entries whose keys begin with `hash`.
    fn address_entries<'s>(
        &'s self,
        column: &'static str,
        hash: &PubkeyHash,
        start: IteratorMode<'_>,
    ) -> impl Iterator<Item = Result<Entry, StorageError>> + use<'s> {
        self.entries_within(column, PrefixRange(hash.to_bytes()), start)
    }
}

/// Like `parse_history`, but reports a malformed entry as corruption.
fn history_entry((key, value): &Entry) -> Result<HistoryEntry, StorageError> {
    parse_history(key, value).ok_or_else(|| StorageError::malformed(column::ADDRESS_HISTORY, key))
}

/// Parses an address history entry.
pub(super) fn parse_history(key: &[u8], value: &[u8]) -> Option<HistoryEntry> {
    let (height, index) = keys::parse_address_history(key)?;
    Some((height, index, Txid::from_bytes(value.try_into().ok()?)))
}

//! Address index queries: UTXOs and transaction history by public key hash.

use rocksdb::{Direction, IteratorMode, PrefixRange};

use super::{Row, Store};
use crate::primitives::{Coin, OutPoint, PubkeyHash, Txid};
use crate::storage::codec;
use crate::storage::error::StorageError;
use crate::storage::keys::{self, column};

/// An address history entry: `(height, index in block, txid)`.
pub type HistoryRow = (u32, u32, Txid);

impl Store {
    /// Reads the UTXOs of an address, ordered by outpoint.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn address_coins(&self, hash: &PubkeyHash) -> Result<Vec<(OutPoint, Coin)>, StorageError> {
        self.each_address_coin(hash).collect()
    }

    /// Iterates over the UTXOs of an address, ordered by outpoint.
    pub fn each_address_coin(
        &self,
        hash: &PubkeyHash,
    ) -> impl Iterator<Item = Result<(OutPoint, Coin), StorageError>> + use<'_> {
        let column = column::ADDRESS_COINS;
        let start = IteratorMode::From(hash.as_bytes(), Direction::Forward);
        self.rows_of(column, hash, start).map(move |row| {
            let (key, value) = row?;
            let outpoint = key.get(20..).and_then(keys::parse_outpoint);
            let outpoint = outpoint.ok_or_else(|| malformed(column, &key))?;
            Ok((outpoint, codec::decode(column, &key, &value)?))
        })
    }

    /// Reads up to `count` confirmed transactions of an address from `height` on, oldest first.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn history_since(
        &self,
        hash: &PubkeyHash,
        height: u32,
        count: usize,
    ) -> Result<Vec<HistoryRow>, StorageError> {
        let first = keys::address_history(hash, height, 0);
        let start = IteratorMode::From(&first, Direction::Forward);
        self.rows_of(column::ADDRESS_HISTORY, hash, start)
            .take(count)
            .map(|row| history_row(&row?))
            .collect()
    }

    /// Reads a page of an address's history, newest first: up to `count` transactions before the
    /// position `(height, index in block)`, or the newest ones if `before` is `None`. The cost does
    /// not depend on the length of the history.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn history_before(
        &self,
        hash: &PubkeyHash,
        before: Option<(u32, u32)>,
        count: usize,
    ) -> Result<Vec<HistoryRow>, StorageError> {
        let (height, index) = before.unwrap_or((u32::MAX, u32::MAX));
        let last = keys::address_history(hash, height, index);
        let start = IteratorMode::From(&last, Direction::Reverse);
        self.rows_of(column::ADDRESS_HISTORY, hash, start)
            .map(|row| history_row(&row?))
            // The seek is inclusive, so skip the entry at `before` itself.
            .filter(|row| !matches!(row, Ok((at, place, _)) if before == Some((*at, *place))))
            .take(count)
            .collect()
    }

    /// Counts the transactions in an address's history by scanning them in constant memory.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn history_len(&self, hash: &PubkeyHash) -> Result<usize, StorageError> {
        let first = keys::address_history(hash, 0, 0);
        let start = IteratorMode::From(&first, Direction::Forward);
        let mut rows = self.rows_of(column::ADDRESS_HISTORY, hash, start);
        rows.try_fold(0, |count, row| row.map(|_| count + 1))
    }

    /// Iterates from `start` over the entries whose keys begin with `hash`.
    fn rows_of<'s>(
        &'s self,
        column: &'static str,
        hash: &PubkeyHash,
        start: IteratorMode<'_>,
    ) -> impl Iterator<Item = Result<Row, StorageError>> + use<'s> {
        self.rows_within(column, PrefixRange(hash.to_bytes()), start)
    }
}

fn history_row((key, value): &Row) -> Result<HistoryRow, StorageError> {
    parse_history(key, value).ok_or_else(|| malformed(column::ADDRESS_HISTORY, key))
}

/// Parses an address history entry.
pub(super) fn parse_history(key: &[u8], value: &[u8]) -> Option<HistoryRow> {
    let (height, index) = keys::parse_address_history(key)?;
    Some((height, index, Txid::from_bytes(value.try_into().ok()?)))
}

fn malformed(column: &'static str, key: &[u8]) -> StorageError {
    StorageError::damaged(column, key, "malformed entry".into())
}

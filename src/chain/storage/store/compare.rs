//! Reads of whole derived column families, with which `crate::verify` compares a database with its
//! blocks or with another database.

use itertools::{EitherOrBoth, Itertools};
use quarry_core::primitives::{BlockHash, Coin, OutPoint, PubkeyHash, Txid};
use rocksdb::IteratorMode;

use super::Store;
use super::addresses::{HistoryEntry, parse_history};
use crate::storage::codec;
use crate::storage::error::StorageError;
use crate::storage::keys::{self, column};
use crate::storage::records::TransactionRecord;

/// Column families derived from the blocks of the active chain.
const DERIVED: [&str; 6] = [
    column::HEIGHTS,
    column::UNDO,
    column::COINS,
    column::ADDRESS_COINS,
    column::ADDRESS_HISTORY,
    column::TRANSACTIONS,
];

/// An entry of the address UTXO index.
pub(crate) struct AddressCoin {
    /// The address in the entry's key.
    pub owner: PubkeyHash,
    pub outpoint: OutPoint,
    pub coin: Coin,
}

/// An entry that differs between two databases of the same chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// Name of the column family.
    pub column: &'static str,
    /// The key, in hexadecimal.
    pub key: String,
    /// How the entry differs: missing, unexpected, or with another value.
    pub what: &'static str,
}

impl Store {
    /// Iterates over the height index.
    pub(crate) fn all_heights(
        &self,
    ) -> impl Iterator<Item = Result<(u32, BlockHash), StorageError>> {
        self.parsed_entries(column::HEIGHTS, |key, value| {
            let height = u32::from_be_bytes(key.try_into().ok()?);
            Some(Ok((height, BlockHash::from_bytes(value.try_into().ok()?))))
        })
    }

    /// Iterates over the hashes of the blocks that have undo data.
    pub(crate) fn all_undo(&self) -> impl Iterator<Item = Result<BlockHash, StorageError>> {
        self.parsed_entries(column::UNDO, |key, _| keys::parse_block(key).map(Ok))
    }

    /// Iterates over the transaction index.
    pub(crate) fn all_transactions(
        &self,
    ) -> impl Iterator<Item = Result<(Txid, TransactionRecord), StorageError>> {
        self.parsed_entries(column::TRANSACTIONS, |key, value| {
            let record = TransactionRecord::parse(value)?;
            Some(Ok((Txid::from_bytes(key.try_into().ok()?), record)))
        })
    }

    /// Iterates over the history entries of all addresses.
    pub(crate) fn all_history(
        &self,
    ) -> impl Iterator<Item = Result<(PubkeyHash, HistoryEntry), StorageError>> {
        self.parsed_entries(column::ADDRESS_HISTORY, |key, value| {
            Some(Ok((keys::parse_address(key)?, parse_history(key, value)?)))
        })
    }

    /// Iterates over the UTXO entries of all addresses.
    pub(crate) fn all_address_coins(
        &self,
    ) -> impl Iterator<Item = Result<AddressCoin, StorageError>> {
        self.parsed_entries(column::ADDRESS_COINS, |key, value| {
            let owner = keys::parse_address(key)?;
            let outpoint = keys::parse_address_coin(key)?;
            let coin = codec::decode(column::ADDRESS_COINS, key, value);
            Some(coin.map(|coin| AddressCoin { owner, outpoint, coin }))
        })
    }

    /// Iterates over a column family. `parse` returns `None` for a malformed entry.
    fn parsed_entries<T>(
        &self,
        column: &'static str,
        parse: impl Fn(&[u8], &[u8]) -> Option<Result<T, StorageError>>,
    ) -> impl Iterator<Item = Result<T, StorageError>> {
        self.entries(column, IteratorMode::Start).map(move |entry| {
            let (key, value) = entry?;
            parse(&key, &value).unwrap_or_else(|| Err(StorageError::malformed(column, &key)))
        })
    }

    /// Compares the derived column families with those of `expected`, a database of the same chain.
    /// Returns up to `max` differences and their total number.
    ///
    /// # Errors
    /// Fails on the first unreadable entry, so both databases must be fully readable.
    pub(crate) fn differences(
        &self,
        expected: &Self,
        max: usize,
    ) -> Result<(Vec<Difference>, u64), StorageError> {
        let mut differences = Vec::new();
        let mut total = 0;
        for name in DERIVED {
            let actual = self.db.iterator_cf(self.column(name), IteratorMode::Start);
            let expected = expected.db.iterator_cf(expected.column(name), IteratorMode::Start);
            // An error sorts first, so that it ends the comparison at once.
            let pairs = actual.merge_join_by(expected, |left, right| {
                let left_key = left.as_ref().ok().map(|(key, _)| key);
                let right_key = right.as_ref().ok().map(|(key, _)| key);
                left_key.cmp(&right_key)
            });
            for pair in pairs {
                let ((key, _), what) = match pair {
                    EitherOrBoth::Left(left) => (left?, "should not be there"),
                    EitherOrBoth::Right(right) => (right?, "is missing"),
                    EitherOrBoth::Both(Ok(left), Ok(right)) if left == right => continue,
                    EitherOrBoth::Both(left, _) => (left?, "has another value"),
                };
                total += 1;
                if differences.len() < max {
                    differences.push(Difference { column: name, key: hex::encode(key), what });
                }
            }
        }
        Ok((differences, total))
    }
}

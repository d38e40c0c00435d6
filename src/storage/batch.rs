//! Atomic write batches, the only way to modify the database.

use rocksdb::WriteBatch;

use super::checksum;
use super::codec;
use super::keys::{self, column, meta};
use super::records::{HeaderRecord, StoredHeader, encode_stats};
use super::store::Store;
use crate::primitives::{BlockHash, BlockUndo, CoinStats, PubkeyHash, Txid, UtxoDiff};

/// A set of changes that [`Store::commit`] writes atomically.
#[must_use = "a batch does nothing until it is committed"]
pub struct Batch<'s> {
    store: &'s Store,
    pub(super) inner: WriteBatch,
}

impl<'s> Batch<'s> {
    pub(super) fn new(store: &'s Store) -> Self {
        Self {
            store,
            inner: WriteBatch::default(),
        }
    }

    /// Size of the batch in bytes.
    pub fn size(&self) -> usize {
        self.inner.size_in_bytes()
    }

    pub(super) fn put(&mut self, column: &'static str, key: &[u8], value: &[u8]) {
        let column_family = self.store.column(column);
        match checksum::suffix(column, key, value) {
            Some(checksum) => {
                let entry = [value, &checksum].concat();
                self.inner.put_cf(column_family, key, entry);
            }
            None => self.inner.put_cf(column_family, key, value),
        }
    }

    fn delete(&mut self, column: &'static str, key: &[u8]) {
        self.inner.delete_cf(self.store.column(column), key);
    }

    /// Stores a header record.
    pub fn put_header(&mut self, hash: &BlockHash, record: &HeaderRecord) {
        let bytes = codec::encode(&StoredHeader::from(record));
        self.put(column::HEADERS, hash.as_bytes(), &bytes);
    }

    /// Stores a serialized block. Its header record must be stored too.
    pub fn put_body(&mut self, hash: &BlockHash, height: u32, body: &[u8]) {
        self.put(column::BODIES, &keys::block(height, hash), body);
    }

    /// Adds a block to the active chain: its height index entry, undo data and transaction index
    /// entries.
    pub fn put_active(&mut self, hash: &BlockHash, height: u32, undo: &BlockUndo, txids: &[Txid]) {
        self.put(column::HEIGHTS, &height.to_be_bytes(), hash.as_bytes());
        let key = keys::block(height, hash);
        self.put(column::UNDO, &key, &codec::encode(undo));
        for (index, txid) in (0_u32..).zip(txids) {
            let location = [&hash.as_bytes()[..], &index.to_be_bytes()].concat();
            self.put(column::TRANSACTIONS, txid.as_bytes(), &location);
        }
    }

    /// Removes a block from the active chain: the exact inverse of [`Batch::put_active`].
    pub fn delete_active(&mut self, hash: &BlockHash, height: u32, txids: &[Txid]) {
        self.delete(column::HEIGHTS, &height.to_be_bytes());
        self.delete(column::UNDO, &keys::block(height, hash));
        for txid in txids {
            self.delete(column::TRANSACTIONS, txid.as_bytes());
        }
    }

    /// Adds a confirmed transaction to an address's history.
    pub fn put_history(&mut self, hash: &PubkeyHash, height: u32, index: u32, txid: &Txid) {
        let key = keys::address_history(hash, height, index);
        self.put(column::ADDRESS_HISTORY, &key, txid.as_bytes());
    }

    /// The inverse of [`Batch::put_history`].
    pub fn delete_history(&mut self, hash: &PubkeyHash, height: u32, index: u32) {
        self.delete(
            column::ADDRESS_HISTORY,
            &keys::address_history(hash, height, index),
        );
    }

    /// Applies a diff to the UTXO set and the address index, and stores the new UTXO set
    /// statistics.
    pub fn apply(&mut self, diff: &UtxoDiff, stats: &CoinStats) {
        // Sorted keys insert faster than keys in hash map order.
        let mut spent: Vec<_> = diff.spent().collect();
        let mut created: Vec<_> = diff.created().collect();
        spent.sort_unstable_by_key(|(outpoint, _)| *outpoint);
        created.sort_unstable_by_key(|(outpoint, _)| *outpoint);
        // Delete first: an outpoint may be both spent and created, and then the new coin must
        // remain.
        for (outpoint, _) in &spent {
            self.delete(column::COINS, &keys::outpoint(outpoint));
        }
        for (outpoint, coin) in &created {
            let bytes = codec::encode(coin);
            self.put(column::COINS, &keys::outpoint(outpoint), &bytes);
        }
        spent.sort_by_key(|(_, coin)| coin.pubkey_hash);
        created.sort_by_key(|(_, coin)| coin.pubkey_hash);
        for (outpoint, coin) in spent {
            let key = keys::address_coin(&coin.pubkey_hash, outpoint);
            self.delete(column::ADDRESS_COINS, &key);
        }
        for (outpoint, coin) in created {
            let key = keys::address_coin(&coin.pubkey_hash, outpoint);
            self.put(column::ADDRESS_COINS, &key, &codec::encode(coin));
        }
        self.put(column::META, meta::COIN_STATS, &encode_stats(stats));
    }
}

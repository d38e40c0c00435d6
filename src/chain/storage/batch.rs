//! Atomic write batches, the only way to modify the database.
//!
//! Most entries have keys that begin with a hash. A batch writes those in key order, so that
//! RocksDB finds each position in the memtable next to the previous one (see `options`).

use quarry_core::primitives::{
    BlockHash, BlockUndo, Coin, CoinStats, OutPoint, PubkeyHash, Txid, UtxoDiff,
};
use rocksdb::{ColumnFamily, DB, WriteBatch};

use super::checksum;
use super::codec;
use super::keys::{self, ADDRESS_HISTORY_LEN, HASH_LEN, column, meta};
use super::records::{
    ArchivedSides, BlockSummary, HeaderRecord, SideSummary, StoredHeader, TransactionRecord,
    encode_coin, encode_stats, encode_undo,
};

/// Changes to one column family in the order in which they were made: a key and its new value, or
/// `None` for a deletion.
type Changes<const KEY_LEN: usize, V> = Vec<([u8; KEY_LEN], Option<V>)>;

/// Number of changes that are copied into key order at a time. In a loop that does nothing else,
/// the processor overlaps their cache misses.
const GATHER_CHUNK_LEN: usize = 128;

/// A set of changes that [`Store::commit`](super::Store::commit) writes atomically.
#[must_use = "a batch does nothing until it is committed"]
pub struct Batch<'s> {
    db: &'s DB,
    inner: WriteBatch,
    /// Index entries, held back so that those of all blocks in the batch are sorted together.
    history: Changes<ADDRESS_HISTORY_LEN, Txid>,
    transactions: Changes<HASH_LEN, TransactionRecord>,
    /// The value being written. Reused, to save an allocation per entry.
    value: Vec<u8>,
}

impl<'s> Batch<'s> {
    pub(super) fn new(db: &'s DB, inner: WriteBatch) -> Self {
        Self { db, inner, history: Vec::new(), transactions: Vec::new(), value: Vec::new() }
    }

    /// Approximate size of the batch in bytes.
    pub fn size(&self) -> usize {
        self.inner.size_in_bytes()
            + size_of_val(&self.history[..])
            + size_of_val(&self.transactions[..])
    }

    /// Reserves capacity for entries of the address history and of the transaction index.
    pub(crate) fn reserve_indexes(&mut self, history: usize, transactions: usize) {
        self.history.reserve(history);
        self.transactions.reserve(transactions);
    }

    /// Returns the complete batch.
    pub(super) fn finish(mut self) -> WriteBatch {
        self.encode_indexes();
        self.inner
    }

    /// Sorts and encodes the index entries added so far, so that the commit does not have to.
    pub(crate) fn encode_indexes(&mut self) {
        let history = std::mem::take(&mut self.history);
        self.write_sorted(column::ADDRESS_HISTORY, history, |txid, out| {
            out.extend_from_slice(txid.as_bytes());
        });
        let transactions = std::mem::take(&mut self.transactions);
        self.write_sorted(column::TRANSACTIONS, transactions, |record, out| {
            out.extend_from_slice(record.block.as_bytes());
            out.extend_from_slice(&record.index.to_be_bytes());
        });
    }

    pub(super) fn put(&mut self, column: &'static str, key: &[u8], value: &[u8]) {
        let handle = column::handle(self.db, column);
        self.put_with(column, handle, key, |out| out.extend_from_slice(value));
    }

    /// Stores the value that `encode` appends, followed by its checksum.
    fn put_with(
        &mut self,
        column: &'static str,
        handle: &ColumnFamily,
        key: &[u8],
        encode: impl FnOnce(&mut Vec<u8>),
    ) {
        self.value.clear();
        encode(&mut self.value);
        if let Some(checksum) = checksum::suffix(column, key, &self.value) {
            self.value.extend_from_slice(&checksum);
        }
        self.inner.put_cf(handle, key, &self.value);
    }

    pub(super) fn delete(&mut self, column: &'static str, key: &[u8]) {
        self.inner.delete_cf(column::handle(self.db, column), key);
    }

    /// Writes changes in key order. Of several changes to one key, the last one takes effect.
    fn write_sorted<const KEY_LEN: usize, V: Copy>(
        &mut self,
        column: &'static str,
        changes: Changes<KEY_LEN, V>,
        encode: impl Fn(&V, &mut Vec<u8>),
    ) {
        let order = key_order(&changes);
        let handle = column::handle(self.db, column);
        let mut gathered = Vec::with_capacity(GATHER_CHUNK_LEN.min(order.len()));
        for chunk in order.chunks(GATHER_CHUNK_LEN) {
            gathered.extend(chunk.iter().map(|(_, index)| changes[*index]));
            for (key, value) in gathered.drain(..) {
                match value {
                    Some(value) => self.put_with(column, handle, &key, |out| encode(&value, out)),
                    None => self.inner.delete_cf(handle, key),
                }
            }
        }
    }

    /// Stores a header record.
    pub(crate) fn put_header(&mut self, hash: &BlockHash, record: &HeaderRecord) {
        let bytes = codec::encode(&StoredHeader::from(record));
        self.put(column::HEADERS, hash.as_bytes(), &bytes);
        self.list_header(hash, record);
    }

    /// Adds a header to the list by height.
    pub(super) fn list_header(&mut self, hash: &BlockHash, record: &HeaderRecord) {
        let key = keys::listed(meta::BY_HEIGHT, record.height, hash);
        let value = codec::encode(&(record.header.time, record.tx_count));
        self.put(column::META, &key, &value);
    }

    /// Adds a header to the list of side branches at archived heights. Headers at those heights are
    /// not loaded at startup unless they are in this list.
    pub(crate) fn put_side(&mut self, hash: &BlockHash, height: u32) {
        self.put(column::META, &keys::listed(meta::SIDE, height, hash), &[]);
    }

    /// The inverse of [`Batch::put_side`].
    pub(crate) fn delete_side(&mut self, hash: &BlockHash, height: u32) {
        self.delete(column::META, &keys::listed(meta::SIDE, height, hash));
    }

    /// Stores the summary of a side-branch header that is being archived, in its entry of the list
    /// of side branches.
    pub(crate) fn put_side_summary(
        &mut self,
        hash: &BlockHash,
        height: u32,
        summary: &SideSummary,
    ) {
        let key = keys::listed(meta::SIDE, height, hash);
        self.put(column::META, &key, &codec::encode(summary));
    }

    /// Stores which headers of side branches are archived.
    pub(crate) fn put_archived_sides(&mut self, sides: ArchivedSides) {
        self.put(column::META, meta::ARCHIVED_SIDES, &codec::encode(&sides));
    }

    /// Stores the summary of the active chain's block at `height`, which is being archived.
    pub(crate) fn put_summary(&mut self, height: u32, summary: &BlockSummary) {
        let key = keys::list_start(meta::SUMMARIES, height);
        self.put(column::META, &key, &codec::encode(summary));
    }

    /// Stores how many of the active chain's lowest blocks are archived, that is, read on demand
    /// instead of being loaded at startup.
    pub(crate) fn put_archived_count(&mut self, count: u32) {
        self.put(column::META, meta::ARCHIVED, &codec::encode(&count));
    }

    /// Stores a serialized block. Its header record must be stored too.
    pub fn put_body(&mut self, hash: &BlockHash, height: u32, body: &[u8]) {
        self.put(column::BODIES, &keys::block(height, hash), body);
    }

    /// Stores a block's signature hints, unless there are none. Like the body, they stay when the
    /// block is disconnected.
    pub(crate) fn put_hints(&mut self, hash: &BlockHash, height: u32, hints: &[u8]) {
        if !hints.is_empty() {
            self.put(column::BODIES, &keys::hints(height, hash), hints);
        }
    }

    /// Adds a block to the active chain: its height index entry, undo data and transaction index
    /// entries.
    pub(crate) fn put_active(
        &mut self,
        hash: &BlockHash,
        height: u32,
        undo: &BlockUndo,
        txids: &[Txid],
    ) {
        self.put(column::HEIGHTS, &height.to_be_bytes(), hash.as_bytes());
        self.put(column::UNDO, &keys::block(height, hash), &encode_undo(undo));
        for (index, txid) in (0_u32..).zip(txids) {
            let record = TransactionRecord { block: *hash, index };
            self.transactions.push((txid.to_bytes(), Some(record)));
        }
    }

    /// Removes a block from the active chain: the exact inverse of [`Batch::put_active`].
    pub(crate) fn delete_active(&mut self, hash: &BlockHash, height: u32, txids: &[Txid]) {
        self.delete(column::HEIGHTS, &height.to_be_bytes());
        self.delete(column::UNDO, &keys::block(height, hash));
        for txid in txids {
            self.transactions.push((txid.to_bytes(), None));
        }
    }

    /// Adds a confirmed transaction to an address's history.
    pub(crate) fn put_history(&mut self, hash: &PubkeyHash, height: u32, index: u32, txid: &Txid) {
        let key = keys::address_history(hash, height, index);
        self.history.push((key, Some(*txid)));
    }

    /// The inverse of [`Batch::put_history`].
    pub(crate) fn delete_history(&mut self, hash: &PubkeyHash, height: u32, index: u32) {
        let key = keys::address_history(hash, height, index);
        self.history.push((key, None));
    }

    /// Applies a diff to the UTXO set and the address index, and stores the new UTXO set
    /// statistics.
    pub fn apply(&mut self, diff: &UtxoDiff, stats: &CoinStats) {
        let by_outpoint = coin_changes(diff, |outpoint, _| keys::outpoint(outpoint));
        self.write_sorted(column::COINS, by_outpoint, encode_coin);
        let by_address =
            coin_changes(diff, |outpoint, coin| keys::address_coin(&coin.pubkey_hash, outpoint));
        self.write_sorted(column::ADDRESS_COINS, by_address, encode_coin);
        self.put(column::META, meta::COIN_STATS, &encode_stats(stats));
    }
}

/// Returns the key prefix and the index of each change, sorted by key. Changes to the same key keep
/// their order.
fn key_order<const KEY_LEN: usize, V>(changes: &Changes<KEY_LEN, V>) -> Vec<(u64, usize)> {
    // Sorting by an integer prefix is several times faster than comparing and moving whole entries.
    let prefix_of = |key: &[u8]| key.first_chunk().copied().map_or(0, u64::from_be_bytes);
    let mut order: Vec<_> =
        changes.iter().enumerate().map(|(index, (key, _))| (prefix_of(key), index)).collect();
    order.sort_unstable_by_key(|(prefix, _)| *prefix);

    // The whole key breaks ties, and then the index.
    for same_prefix in order.chunk_by_mut(|(left, _), (right, _)| left == right) {
        same_prefix.sort_unstable_by_key(|&(_, index)| {
            let (key, _) = &changes[index];
            (key, index)
        });
    }
    order
}

/// The changes of a diff under the keys that `key` assigns. Deletions come first: an outpoint may
/// be both spent and created, and then the new coin must remain.
fn coin_changes<const KEY_LEN: usize>(
    diff: &UtxoDiff,
    key: impl Fn(&OutPoint, &Coin) -> [u8; KEY_LEN],
) -> Changes<KEY_LEN, Coin> {
    let spent = diff.spent().map(|(outpoint, coin)| (key(outpoint, coin), None));
    let created = diff.created().map(|(outpoint, coin)| (key(outpoint, coin), Some(*coin)));
    spent.chain(created).collect()
}

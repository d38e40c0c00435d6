//! [`ChainReader`]: concurrent read access to the block index and the database.
//!
//! An archived block is an old block of the active chain whose header is read from the database on
//! demand, instead of being kept in memory. Those are the blocks below the block index's height
//! `base`.
//!
//! Block index queries are fast: an old header costs a few point lookups in the database, and an
//! unknown hash a check of its Bloom filters. Methods that return a [`StorageError`] can read much
//! more, so async callers must use `spawn_blocking`.

use std::collections::HashSet;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use itertools::{Either, Itertools};
use quarry_core::consensus::{ChainSpec, HeaderChain, ParentContext};
use quarry_core::primitives::{
    Block, BlockHash, BlockHeader, BlockUndo, Coin, CoinStats, Decode, HEADER_LEN, OutPoint,
    PubkeyHash, Transaction, Txid,
};
use quarry_core::util::limits::small_in_unit_tests;

use super::archive::no_block_at;
use super::block_index::{BlockIndex, ChainTip, HeaderInfo};
use super::state::SharedState;
use super::view::{Tip, View};
use crate::storage::{HistoryEntry, StorageError, Store, StoredBlock};

/// Number of consecutive hashes at the start of a block locator, before the step size doubles.
const LOCATOR_DENSE: u32 = 10;

/// Largest gap between two heights that a scan of headers steps over. A larger gap costs more than
/// a new seek.
const MAX_HEADER_GAP: u32 = 32;
/// Largest gap between two heights that a scan of blocks steps over. A larger gap costs more than a
/// lookup.
const MAX_BLOCK_GAP: u32 = 4;
/// Up to this many blocks are looked up one by one, which costs less than the seek of a scan.
const MAX_BLOCK_LOOKUPS: usize = 4;

/// Maximum bytes of old blocks scanned for the headers of one response. Reading small blocks in
/// order is faster than looking up their headers, but reading large ones is slower.
fn max_header_scan_bytes() -> usize {
    small_in_unit_tests(2 << 20, 1 << 10)
}

/// A block of the active chain and its timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockTime {
    /// The block's height.
    pub height: u32,
    /// The block's hash.
    pub hash: BlockHash,
    /// The header's timestamp, in Unix seconds.
    pub time: u32,
}

/// A confirmed transaction and its location in the active chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxLocation {
    /// The transaction.
    pub tx: Transaction,
    /// Hash of the containing block.
    pub block: BlockHash,
    /// Height of the containing block.
    pub height: u32,
    /// Index of the transaction in the block.
    pub index: u32,
}

/// An iterator over the UTXO set, ordered by outpoint.
pub(crate) type AllCoins<'a> =
    Box<dyn Iterator<Item = Result<(OutPoint, Coin), StorageError>> + 'a>;

/// A cloneable, read-only view of the chain.
#[derive(Clone)]
pub struct ChainReader {
    /// The snapshot to which the reader is pinned. `None` for a reader that follows the tip.
    view: Option<Arc<View>>,
    shared: Arc<SharedState>,
}

impl ChainReader {
    pub(super) const fn new(shared: Arc<SharedState>) -> Self {
        Self { view: None, shared }
    }

    /// Returns a reader whose active chain, coins, address histories, transactions and undo data
    /// stay at the current tip. Hold it for one query, because the database keeps that state
    /// meanwhile.
    pub fn view(&self) -> Self {
        Self {
            view: Some(self.view.clone().unwrap_or_else(|| self.shared.view())),
            shared: Arc::clone(&self.shared),
        }
    }

    pub(super) const fn shared(&self) -> &Arc<SharedState> {
        &self.shared
    }

    pub(super) fn store(&self) -> &Store {
        &self.shared.store
    }

    /// The store for data that depends on the tip: the pinned snapshot, if there is one. Headers
    /// and bodies do not depend on the tip, and are read from the live database.
    fn chainstate(&self) -> &Store {
        self.view.as_ref().map_or(self.store(), |view| &view.snapshot)
    }

    fn active_at(&self, block_index: &BlockIndex, height: u32) -> Option<BlockHash> {
        match &self.view {
            Some(view) => view.hash_at(&self.shared.store, block_index, height),
            None => block_index.active_at(height),
        }
    }

    /// The network's parameters.
    pub fn spec(&self) -> &Arc<ChainSpec> {
        &self.shared.spec
    }

    /// The tip of the active chain.
    pub fn tip(&self) -> Tip {
        match &self.view {
            Some(view) => view.tip,
            None => Tip::of(&self.shared.block_index()),
        }
    }

    /// Number of tip updates since startup. If it is equal before and after a series of queries,
    /// they all saw the same chain.
    #[doc(hidden)]
    pub fn tip_change_count(&self) -> u64 {
        self.shared.block_index().tip_change_count()
    }

    /// Number of tip updates since startup that disconnected blocks. If it is equal before and
    /// after a series of queries, the chain only grew in between.
    pub fn rollback_count(&self) -> u64 {
        self.shared.block_index().rollback_count()
    }

    /// The valid header with the most work; its body may be missing.
    pub fn best_header(&self) -> HeaderInfo {
        let (hash, _) = self.shared.block_index().best_header();
        self.header_info(&hash).expect("headers are never removed from the block index")
    }

    /// How often `invalidateblock` and `reconsiderblock` have run since startup. They publish no
    /// event unless the tip changes.
    pub fn manual_validity_changes(&self) -> u64 {
        self.shared.manual_validity_changes.load(Ordering::Acquire)
    }

    /// A number that grows whenever a side branch gains a stored block.
    pub fn side_changes(&self) -> u64 {
        self.rollback_count() + self.shared.side_commits.load(Ordering::Acquire)
    }

    /// Looks up a header in the block index.
    pub fn header_info(&self, hash: &BlockHash) -> Option<HeaderInfo> {
        let block_index = self.shared.block_index();
        let mut info = block_index.describe(hash)?;
        // The block index describes the current chain, so correct the flag for a pinned reader.
        match &self.view {
            Some(view) if view.is_prefix_of(&block_index) => {
                info.in_active_chain &= info.height <= view.tip.height;
            }
            Some(_) => {
                info.in_active_chain = self.active_at(&block_index, info.height) == Some(*hash)
            }
            None => {}
        }
        Some(info)
    }

    /// Iterates over the heights and hashes of the headers outside the active chain, lowest first.
    pub fn side_headers(
        &self,
        heights: Range<u32>,
    ) -> Result<impl Iterator<Item = Result<(u32, BlockHash), StorageError>>, StorageError> {
        let base = self.shared.block_index().base();
        let listed = self.store().side_and_recent_headers(heights)?;
        // The list already omits the active blocks below `base`, so only higher ones need a lookup.
        Ok(listed.filter_ok(move |(height, hash)| {
            *height < base || self.hash_at(*height) != Some(*hash)
        }))
    }

    /// Returns a [`HeaderChain`] ending at a known header, for validating its successors without
    /// storing them.
    pub fn header_chain(&self, hash: &BlockHash) -> Option<HeaderChain> {
        self.shared.block_index().header_chain(hash)
    }

    /// Number of headers in the block index.
    pub fn header_count(&self) -> usize {
        self.shared.block_index().len()
    }

    /// Returns up to `count` headers that end at the tip, oldest first, without the genesis block.
    pub fn recent_headers(&self, count: usize) -> Vec<BlockHeader> {
        let tip = self.header_info(&self.tip().hash);
        let mut headers: Vec<_> =
            std::iter::successors(tip, |info| self.header_info(&info.header.prev_block))
                .take_while(|info| info.height > 0)
                .take(count)
                .map(|info| info.header)
                .collect();
        headers.reverse();
        headers
    }

    /// The hash of the active chain's block at a height.
    pub fn hash_at(&self, height: u32) -> Option<BlockHash> {
        self.active_at(&self.shared.block_index(), height)
    }

    /// Reads the height, hash and timestamp of the active chain's blocks at `heights`, which must
    /// ascend. For many blocks, this is much faster than a lookup by hash for each.
    pub fn block_times(&self, heights: &[u32]) -> Result<Vec<BlockTime>, StorageError> {
        let tip_height = self.tip().height;
        let mut blocks = Vec::new();
        for run in heights.chunk_by(|low, high| high - low <= MAX_HEADER_GAP) {
            let headers: Vec<_> = self.store().headers_at(span_of(run)).try_collect()?;
            for same_height in headers.chunk_by(|a, b| a.height == b.height) {
                let height = same_height[0].height;
                if height > tip_height || run.binary_search(&height).is_err() {
                    continue;
                }
                // The hash at an old height takes another read, and only a fork needs it.
                let active = match same_height {
                    [only] => Some(only),
                    _ => {
                        same_height.iter().find(|header| self.hash_at(height) == Some(header.hash))
                    }
                };
                if let Some(header) = active {
                    blocks.push(BlockTime { height, hash: header.hash, time: header.time });
                }
            }
        }
        Ok(blocks)
    }

    /// The ancestor of a known header at `height`, or `None` if `height` is above the header.
    pub fn ancestor(&self, hash: &BlockHash, height: u32) -> Option<BlockHash> {
        self.shared.block_index().ancestor(hash, height)
    }

    /// Median time past of the active chain's block at `height`, or 0 above the tip.
    pub fn median_time_at(&self, height: u32) -> u32 {
        let block_index = self.shared.block_index();
        self.active_at(&block_index, height).map_or(0, |hash| block_index.median_time_past(&hash))
    }

    /// Cumulative transaction count of the active chain up to and including `height`, or 0 above
    /// the tip.
    pub fn transactions_up_to(&self, height: u32) -> u64 {
        let block_index = self.shared.block_index();
        self.active_at(&block_index, height).map_or(0, |hash| block_index.transactions_up_to(&hash))
    }

    /// The context for validating a child of the tip.
    pub fn parent_context(&self) -> ParentContext {
        let tip = self.tip().hash;
        self.shared.block_index().parent_context(&tip).expect("the tip is in the block index")
    }

    /// All chain tips, highest first (`getchaintips`).
    pub fn tips(&self) -> Vec<ChainTip> {
        self.tips_from(0)
    }

    /// Like [`Self::tips`], but skips side branches that end below `min_height` at no cost.
    pub fn tips_from(&self, min_height: u32) -> Vec<ChainTip> {
        self.shared.block_index().tips(min_height)
    }

    /// A block locator for the active chain: hashes from the tip back to the genesis block,
    /// consecutive at first and then in doubling steps. A peer uses it to find the fork point.
    pub fn locator(&self) -> Vec<BlockHash> {
        let block_index = self.shared.block_index();
        let mut locator = Vec::new();
        let mut height = block_index.tip_record().height;
        let mut step = 1_u32;
        while let Some(hash) = block_index.active_at(height) {
            locator.push(hash);
            if height == 0 {
                break;
            }
            if locator.len() >= LOCATOR_DENSE as usize {
                step = step.saturating_mul(2);
            }
            height = height.saturating_sub(step);
        }
        locator
    }

    /// The height that follows the first `locator` hash on the active chain.
    pub fn height_after(&self, locator: &[BlockHash]) -> u32 {
        let fork_point = locator
            .iter()
            .filter_map(|hash| self.header_info(hash))
            .find(|info| info.in_active_chain);
        // Without a common block, start after the genesis block, which every peer has.
        fork_point.map_or(1, |info| info.height + 1)
    }

    /// Serves a headers request: up to `max` active-chain headers after the first `locator` hash on
    /// the active chain, up to and including `stop`.
    pub fn headers_after(
        &self,
        locator: &[BlockHash],
        stop: &BlockHash,
        max: usize,
    ) -> Vec<BlockHeader> {
        let view = self.view();
        let base = self.shared.block_index().base();
        let start = view.height_after(locator);

        let mut scanned = view.scan_old_headers(start..base);
        let mut headers = Vec::new();
        for height in (start..).take(max) {
            let Some((hash, header)) = scanned.next().or_else(|| view.active_header(height)) else {
                break;
            };
            headers.push(header);
            if hash == *stop {
                break;
            }
        }
        headers
    }

    /// Reads the headers at archived `heights` from their blocks. Ends early at an unreadable
    /// block, or after [`max_header_scan_bytes`].
    fn scan_old_headers(
        &self,
        heights: Range<u32>,
    ) -> impl Iterator<Item = (BlockHash, BlockHeader)> {
        let mut scanned_bytes = 0;
        self.readable_blocks(heights)
            .map_while(move |block| {
                scanned_bytes += block.body.len();
                if scanned_bytes > max_header_scan_bytes() {
                    return None;
                }
                let header = BlockHeader::from_bytes(block.body.get(..HEADER_LEN)?).ok()?;
                Some((block.hash, header))
            })
            .fuse()
    }

    fn active_header(&self, height: u32) -> Option<(BlockHash, BlockHeader)> {
        let block_index = self.shared.block_index();
        let hash = self.active_at(&block_index, height)?;
        Some((hash, block_index.get(&hash)?.header))
    }

    /// Iterates over the archived blocks of the active chain, from the height of `first`. They are
    /// all valid. The iterator ends at an unreadable block; a lookup of that block reports the
    /// cause.
    pub fn old_blocks_from(&self, first: &BlockHash) -> impl Iterator<Item = StoredBlock> {
        let block_index = self.shared.block_index();
        // An unknown block gives an empty range.
        let start = block_index.get(first).map_or(u32::MAX, |record| record.height);
        self.readable_blocks(start..block_index.base())
    }

    /// Iterates over the active chain's blocks at `heights`, and ends at the first unreadable one.
    pub fn readable_blocks(&self, heights: Range<u32>) -> impl Iterator<Item = StoredBlock> {
        let blocks = (!heights.is_empty()).then(|| self.chainstate().active_blocks(heights));
        blocks.into_iter().flatten().map_while(Result::ok)
    }

    /// Iterates over the blocks of the active chain at `heights`, which must ascend and exist.
    pub fn blocks_at(
        &self,
        heights: &[u32],
    ) -> impl Iterator<Item = Result<(BlockHash, u32, Block), StorageError>> {
        heights.chunk_by(|low, high| high - low <= MAX_BLOCK_GAP).flat_map(move |run| {
            if run.len() <= MAX_BLOCK_LOOKUPS {
                Either::Left(run.iter().map(|height| self.active_block(*height)))
            } else {
                Either::Right(self.scan_blocks(run))
            }
        })
    }

    /// Reads the active chain's blocks at the ascending heights of `run` in one scan.
    fn scan_blocks(
        &self,
        run: &[u32],
    ) -> impl Iterator<Item = Result<(BlockHash, u32, Block), StorageError>> {
        let heights = span_of(run);
        let mut scan = heights.clone().zip(self.chainstate().active_blocks(heights));
        run.iter().map(move |&height| {
            if let Some((_, Ok(stored))) =
                scan.find(|(scanned_height, _)| *scanned_height == height)
                && let Ok(block) = Block::from_bytes(&stored.body)
            {
                return Ok((stored.hash, height, block));
            }
            // If the scan cannot read the block, a lookup reports the cause.
            self.active_block(height)
        })
    }

    fn active_block(&self, height: u32) -> Result<(BlockHash, u32, Block), StorageError> {
        let hash = self.hash_at(height).ok_or_else(|| no_block_at("heights", height))?;
        let block = self.block_at(&hash, height)?.ok_or_else(|| no_block_at("bodies", height))?;
        Ok((hash, height, block))
    }

    /// Iterates over the serialized blocks of the active chain, from the genesis block.
    pub fn each_raw_block(&self) -> impl Iterator<Item = Result<Vec<u8>, StorageError>> {
        self.chainstate().active_blocks(0..u32::MAX).map_ok(|block| block.body)
    }

    /// Up to `max` blocks with missing bodies on the chain that ends at `hash`, lowest first.
    pub fn missing_blocks_towards(&self, hash: &BlockHash, max: usize) -> Vec<(u32, BlockHash)> {
        self.shared.block_index().missing_bodies_towards(hash, max)
    }

    /// Reads a block.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn block(&self, hash: &BlockHash) -> Result<Option<Block>, StorageError> {
        self.store().body(hash)
    }

    /// Like [`Self::block`]. Blocks are stored by height, so a scan with this reads sequentially.
    pub fn block_at(&self, hash: &BlockHash, height: u32) -> Result<Option<Block>, StorageError> {
        self.store().body_at(hash, height)
    }

    /// Returns up to `count` hashes of known headers that are displayed with `tail` at the end.
    pub fn hashes_ending_in(
        &self,
        tail: &[u8],
        count: usize,
    ) -> Result<Vec<BlockHash>, StorageError> {
        self.store().hashes_ending_in(tail, count)
    }

    /// Returns up to `count` IDs of confirmed transactions that are displayed with `tail` at the
    /// end. It reads the latest state, even on a view.
    pub fn txids_ending_in(&self, tail: &[u8], count: usize) -> Result<Vec<Txid>, StorageError> {
        self.store().txids_ending_in(tail, count)
    }

    /// Reads a block's consensus serialization.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn raw_block(&self, hash: &BlockHash) -> Result<Option<Vec<u8>>, StorageError> {
        self.store().raw_body(hash)
    }

    /// Reads the concatenated hints of a block, which speed up the verification of its signatures.
    /// `None` if it was stored without hints.
    pub fn hints(&self, hash: &BlockHash) -> Result<Option<Vec<u8>>, StorageError> {
        self.store().hints(hash)
    }

    /// Reads the undo data of an active-chain block: the coins that it spent, in block order.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn undo(&self, hash: &BlockHash) -> Result<Option<BlockUndo>, StorageError> {
        self.chainstate().undo(hash)
    }

    /// Looks up UTXOs in one batched read. The results are in the order of `outpoints`.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn coins(&self, outpoints: &[OutPoint]) -> Result<Vec<Option<Coin>>, StorageError> {
        self.chainstate().coins(outpoints)
    }

    /// Reads the UTXOs of an address.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn address_coins(&self, hash: &PubkeyHash) -> Result<Vec<(OutPoint, Coin)>, StorageError> {
        self.each_address_coin(hash).collect()
    }

    /// Reads the confirmed transactions of an address from height `from` on, oldest first, as
    /// `(height, index in block, txid)`.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    #[cfg(test)]
    pub(crate) fn address_history(
        &self,
        hash: &PubkeyHash,
        from: u32,
    ) -> Result<Vec<HistoryEntry>, StorageError> {
        self.chainstate().history_since(hash, from, usize::MAX)
    }

    /// Reads the confirmed transactions of an address from height `from` on, in constant memory.
    pub fn each_history_since(
        &self,
        hash: &PubkeyHash,
        from: u32,
    ) -> impl Iterator<Item = Result<HistoryEntry, StorageError>> {
        self.chainstate().each_history_since(hash, from)
    }

    /// Returns a fast predicate that is false only for addresses that have no history now.
    pub fn history_filter(&self) -> impl FnMut(&PubkeyHash) -> bool {
        self.chainstate().history_filter()
    }

    /// Like [`Self::address_coins`], in constant memory.
    pub fn each_address_coin(
        &self,
        hash: &PubkeyHash,
    ) -> impl Iterator<Item = Result<(OutPoint, Coin), StorageError>> {
        self.chainstate().each_address_coin(hash)
    }

    /// Whether any confirmed transaction pays to or spends from an address.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn has_history(&self, hash: &PubkeyHash) -> Result<bool, StorageError> {
        Ok(!self.chainstate().history_since(hash, 0, 1)?.is_empty())
    }

    /// Reads a page of an address's history, newest first: up to `count` transactions before the
    /// position `(height, index in block)`, or the newest ones if `before` is `None`.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn history_before(
        &self,
        hash: &PubkeyHash,
        before: Option<(u32, u32)>,
        count: usize,
    ) -> Result<Vec<HistoryEntry>, StorageError> {
        self.chainstate().each_history_before(hash, before).take(count).collect()
    }

    /// Counts the transactions in an address's history by scanning all of them.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn history_len(&self, hash: &PubkeyHash) -> Result<usize, StorageError> {
        self.chainstate().history_len(hash)
    }

    /// Returns the number of an address's UTXOs and their total in satoshis. Scans them in constant
    /// memory.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn address_sum(&self, hash: &PubkeyHash) -> Result<(usize, u128), StorageError> {
        let mut count = 0;
        let mut total = 0;
        for entry in self.each_address_coin(hash) {
            let (_, coin) = entry?;
            count += 1;
            total += u128::from(coin.value.units());
        }
        Ok((count, total))
    }

    /// Looks up a confirmed transaction.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn transaction(&self, txid: &Txid) -> Result<Option<TxLocation>, StorageError> {
        let Some(record) = self.chainstate().transaction(txid)? else {
            return Ok(None);
        };
        let Some((tx, height)) = self.store().body_transaction(txid, &record)? else {
            return Ok(None);
        };
        Ok(Some(TxLocation { tx, block: record.block, height, index: record.index }))
    }

    /// Finds the confirmed transaction that spends an output.
    /// Call this on a [view](Self::view).
    ///
    /// The spender is in the history of the output's address, which is searched from both ends. An
    /// unspent or unknown output costs no block read.
    pub fn spender(&self, outpoint: &OutPoint) -> Result<Option<TxLocation>, StorageError> {
        if self.coins(&[*outpoint])?.iter().any(Option::is_some) {
            return Ok(None);
        }
        let Some(funding) = self.transaction(&outpoint.txid)? else {
            return Ok(None);
        };
        let output = funding.tx.outputs.get(outpoint.vout as usize);
        let Some(owner) = output.and_then(|output| output.script_pubkey.as_p2pkh()) else {
            return Ok(None);
        };

        let newest_first = self.chainstate().each_history_before(&owner, None);
        let oldest_first = self.each_history_since(&owner, funding.height);
        let mut searched_heights = HashSet::new();
        for entry in oldest_first.interleave_shortest(newest_first) {
            let (height, index, _) = entry?;
            // A coinbase spends nothing, and a miner's address has one in millions of blocks.
            let is_coinbase = index == 0;
            if is_coinbase || !searched_heights.insert(height) {
                continue;
            }
            let (hash, _, block) = self.active_block(height)?;
            for (index, tx) in (0..).zip(block.transactions) {
                if tx.inputs.iter().any(|input| input.previous_output == *outpoint) {
                    return Ok(Some(TxLocation { tx, block: hash, height, index }));
                }
            }
        }
        Ok(None)
    }

    /// Returns an iterator over a snapshot of the UTXO set, with the statistics of that snapshot.
    /// Blocks connected later do not affect it.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn all_coins(&self) -> Result<(CoinStats, AllCoins<'_>), StorageError> {
        let snapshot = self.chainstate().snapshot();
        let stats = snapshot.coin_stats()?.unwrap_or(CoinStats::EMPTY);
        Ok((stats, Box::new(self.store().coins_of(snapshot))))
    }

    /// Writes a consistent copy of the database to `dir`, which must not exist. Returns the
    /// statistics of the copy, which name its tip.
    pub fn checkpoint(&self, dir: &Path) -> Result<CoinStats, StorageError> {
        self.store().checkpoint(dir)?;
        Ok(Store::open_read_only(dir)?.coin_stats()?.unwrap_or(CoinStats::EMPTY))
    }

    /// Bytes used by RocksDB's memtables and block cache. Does not touch the disk.
    pub fn database_memory(&self) -> u64 {
        self.store().memory()
    }

    /// Reads the UTXO set statistics.
    ///
    /// # Errors
    /// Fails on an I/O error or a corrupt record.
    pub fn coin_stats(&self) -> Result<CoinStats, StorageError> {
        Ok(self.chainstate().coin_stats()?.unwrap_or(CoinStats::EMPTY))
    }
}

/// The smallest range that contains `heights`, which must ascend and not be empty.
fn span_of(heights: &[u32]) -> Range<u32> {
    heights[0]..heights[heights.len() - 1] + 1
}

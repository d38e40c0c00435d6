//! Block connection and disconnection, collected into one atomic write batch (Bitcoin Core's
//! `ActivateBestChainStep`).
//!
//! Scripts are verified in the background while later blocks are connected. A block may come with
//! *hints*, untrusted data that speeds up the verification of its signatures.
//!
//! Disconnecting a block is the exact inverse of connecting it in every derived column family.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use quarry_core::consensus::{CheckedBlock, ConnectContext, RuleError, connect_block};
use quarry_core::primitives::{
    Block, BlockHash, BlockUndo, Coin, CoinMap, CoinStats, PubkeyHash, Txid, UtxoDiff, coin_map,
    coins_of,
};
use quarry_core::util::limits::{small_in_tests, small_in_unit_tests};

use super::block_index::BlockIndex;
use super::coin_cache::CoinCache;
use super::hints::OfferedHints;
use super::script_pool::{PendingScripts, Urgency};
use super::state::SharedState;
use crate::storage::{Batch, BodyState, HeaderRecord, StorageError, Store};

/// Maximum total size of connected blocks with script verification in flight. Above it, connection
/// waits for the oldest block.
fn max_unverified_bytes() -> usize {
    small_in_unit_tests(16 << 20, 1 << 10)
}

/// Maximum total size of blocks cached for their events. A deeper reorg reads the rest from disk
/// again, so depth costs time rather than memory. Small in tests, to cover both paths.
fn max_cached_bytes() -> usize {
    small_in_unit_tests(8 << 20, 4 << 10)
}

/// Size (write batch plus UTXO diff) at which an update is committed and a new one begins: about
/// thirty full blocks, or thousands of small ones. Peak memory is about four times this. Small in
/// tests, to cover multi-batch changes.
fn max_update_bytes() -> usize {
    small_in_tests(64 << 20, small_in_unit_tests(2 << 20, 16 << 10))
}

/// Approximate memory used per coin in a UTXO diff.
const COIN_BYTES: usize = 150;

/// The reason why a block could not be connected.
pub(super) enum ConnectError {
    /// The named block violates a consensus rule.
    Rule(BlockHash, RuleError),
    /// A storage error.
    Storage(StorageError),
}

impl From<StorageError> for ConnectError {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

/// A block that is being submitted and is not on disk yet.
pub(super) struct NewBlock {
    pub block: CheckedBlock,
    pub hints: Option<OfferedHints>,
}

/// A connected block whose scripts are being verified.
struct Unverified {
    block: CheckedBlock,
    scripts: PendingScripts,
}

/// A series of block disconnects and connects under construction. Nothing is written until the
/// caller commits the batch from [`ChainUpdate::finish`].
pub(super) struct ChainUpdate<'s, 't> {
    shared: &'s SharedState,
    block_index: &'t BlockIndex,
    cache: &'t CoinCache,
    batch: Batch<'s>,
    diff: UtxoDiff,
    /// The connected blocks whose scripts have not been waited for, oldest first.
    unverified: VecDeque<Unverified>,
    /// Total serialized size of the blocks in `unverified`.
    unverified_bytes: usize,
    cached_blocks: HashMap<BlockHash, CheckedBlock>,
    /// Total serialized size of all blocks of the update, including those that were not cached.
    cached_bytes: usize,
}

/// A [`ChainUpdate`] that is ready to commit, with its net UTXO changes and the statistics after
/// them.
pub(super) struct FinishedUpdate<'s> {
    pub batch: Batch<'s>,
    pub diff: UtxoDiff,
    pub stats: CoinStats,
    /// The disconnected and connected blocks, up to `max_cached_bytes`.
    pub cached_blocks: HashMap<BlockHash, CheckedBlock>,
}

/// A layered view of the UTXO set: uncommitted diffs, then the coin cache, then the database.
pub(super) struct CoinsView<'a> {
    /// Uncommitted diffs, newest first.
    pub changes: &'a [&'a UtxoDiff],
    pub cache: &'a CoinCache,
    pub store: &'a Store,
}

impl CoinsView<'_> {
    /// Fetches the existing coins that the block spends, with one batched database read.
    fn fetch(&self, block: &CheckedBlock) -> Result<CoinMap<Coin>, StorageError> {
        let mut coins = coin_map(block.spent_outpoints().count());
        let mut uncached = Vec::new();
        for outpoint in block.spent_outpoints() {
            let coin = match self.changes.iter().find_map(|diff| diff.get(&outpoint)) {
                Some(Some(created)) => Some(created),
                // An uncommitted block has spent the coin.
                Some(None) => continue,
                None => self.cache.get(&outpoint),
            };
            if let Some(coin) = coin {
                coins.insert(outpoint, coin);
            } else {
                uncached.push(outpoint);
            }
        }

        let stored = self.store.coins(&uncached)?;
        for (outpoint, coin) in uncached.into_iter().zip(stored) {
            if let Some(coin) = coin {
                coins.insert(outpoint, coin);
            }
        }
        Ok(coins)
    }
}

/// The effects of connecting a block, pending script verification.
pub(super) struct ConnectEffects {
    pub diff: UtxoDiff,
    pub undo: BlockUndo,
    /// Must succeed before the effects are committed.
    pub scripts: Option<PendingScripts>,
}

/// Checks the UTXO-dependent rules for a block at `height` and starts verifying its scripts in the
/// background.
pub(super) fn validate_for_connect(
    shared: &SharedState,
    block_index: &BlockIndex,
    block: &CheckedBlock,
    height: u32,
    coins: &CoinsView<'_>,
    offered: Option<&OfferedHints>,
    urgency: Urgency,
) -> Result<ConnectEffects, ConnectError> {
    let parent = block.block().header.prev_block;
    let context = ConnectContext {
        height,
        median_time_past: block_index.median_time_past(&parent),
        median_time_at: &|height| {
            let ancestor = block_index.ancestor(&parent, height);
            ancestor.map_or(0, |hash| block_index.median_time_past(&hash))
        },
    };
    let spent_coins = coins.fetch(block)?;
    let is_verified = |txid: &Txid| shared.signatures.contains(txid);
    let effect = connect_block(&shared.spec, block, &context, &spent_coins, &is_verified)
        .map_err(|error| ConnectError::Rule(block.hash(), error))?;
    Ok(ConnectEffects {
        diff: effect.diff,
        undo: effect.undo,
        scripts: shared.scripts.verify(block, effect.script_checks, offered, urgency),
    })
}

/// Adds a connected block's database entries to the batch, except its UTXO changes.
pub(super) fn put_connected(
    batch: &mut Batch<'_>,
    block: &CheckedBlock,
    undo: &BlockUndo,
    record: &HeaderRecord,
) {
    let hash = block.hash();
    let height = record.height;
    for (address, index) in touched_addresses(block.block(), undo) {
        batch.put_history(&address, height, index, &block.txids()[index as usize]);
    }
    batch.put_active(&hash, height, undo, block.txids());
    let connected = HeaderRecord { state: BodyState::Connected, ..*record };
    batch.put_header(&hash, &connected);
}

/// Adds the hints of a block whose scripts are verified to the batch.
pub(super) fn put_hints(
    batch: &mut Batch<'_>,
    shared: &SharedState,
    hash: &BlockHash,
    height: u32,
    scripts: &PendingScripts,
) {
    if let Some(hints) = scripts.hints(&shared.signatures) {
        batch.put_hints(hash, height, &hints);
    }
}

impl<'s, 't> ChainUpdate<'s, 't> {
    /// Starts at the active tip; `batch` may already hold the body of a new block.
    pub(super) fn new(
        shared: &'s SharedState,
        block_index: &'t BlockIndex,
        cache: &'t CoinCache,
        batch: Batch<'s>,
    ) -> Self {
        Self {
            shared,
            block_index,
            cache,
            batch,
            diff: UtxoDiff::default(),
            unverified: VecDeque::new(),
            unverified_bytes: 0,
            cached_blocks: HashMap::new(),
            cached_bytes: 0,
        }
    }

    /// The write batch under construction.
    pub(super) const fn batch(&mut self) -> &mut Batch<'s> {
        &mut self.batch
    }

    /// Whether the update must be committed before more blocks are added.
    pub(super) fn is_full(&self) -> bool {
        self.batch.size() + changed_coin_count(&self.diff) * COIN_BYTES >= max_update_bytes()
    }

    /// Disconnects the current tip.
    pub(super) fn disconnect(&mut self, hash: &BlockHash) -> Result<(), StorageError> {
        let store = &self.shared.store;
        let block = stored_block(store, hash)?;
        let undo = store.undo(hash)?.ok_or_else(|| missing("undo", hash))?;
        let height = self.height_of(hash);
        self.disconnect_coins(&block, &undo, height)
            .ok_or_else(|| missing("undo data matching the block", hash))?;
        self.batch.delete_active(hash, height, block.txids());
        for (address, index) in touched_addresses(block.block(), &undo) {
            self.batch.delete_history(&address, height, index);
        }
        self.cache_block(&block);
        Ok(())
    }

    /// Removes the coins that a block created and restores those that it spent, last transaction
    /// first. Returns `None` if the length of the undo data does not match the block's inputs.
    fn disconnect_coins(
        &mut self,
        block: &CheckedBlock,
        undo: &BlockUndo,
        height: u32,
    ) -> Option<()> {
        let mut spent = undo.spent.iter().rev();
        let transactions = block.block().transactions.iter().zip(block.txids());
        for (index, (tx, txid)) in transactions.enumerate().rev() {
            let is_coinbase = index == 0;
            for (outpoint, coin) in coins_of(tx, *txid, height, is_coinbase) {
                self.diff.spend(outpoint, coin);
            }
            if !is_coinbase {
                for input in tx.inputs.iter().rev() {
                    self.diff.create(input.previous_output, *spent.next()?);
                }
            }
        }
        spent.next().is_none().then_some(())
    }

    /// Connects a block after checking all rules except scripts. The scripts are verified in the
    /// background, and [`ChainUpdate::verify`] waits for them.
    pub(super) fn connect(
        &mut self,
        hash: &BlockHash,
        new_block: Option<&NewBlock>,
    ) -> Result<(), ConnectError> {
        let shared = self.shared;
        let (block, offered, urgency) = match new_block {
            Some(NewBlock { block, hints }) if block.hash() == *hash => {
                (block.clone(), hints.as_ref(), Urgency::Now)
            }
            _ => (stored_block(&shared.store, hash)?, None, Urgency::Batched),
        };
        let height = self.height_of(hash);
        let coins = CoinsView { changes: &[&self.diff], cache: self.cache, store: &shared.store };
        let validated = validate_for_connect(
            shared,
            self.block_index,
            &block,
            height,
            &coins,
            offered,
            urgency,
        );
        let effects = match validated {
            Ok(effects) => effects,
            Err(error) => {
                // A script failure in an earlier block takes precedence.
                self.verify()?;
                return Err(error);
            }
        };

        if let Some(record) = self.block_index.get(hash) {
            put_connected(&mut self.batch, &block, &effects.undo, &record);
        }
        // Moving the first block's diff saves copying its entries.
        if self.diff == UtxoDiff::default() {
            self.diff = effects.diff;
        } else {
            self.diff.merge(&effects.diff);
        }
        self.cache_block(&block);

        if let Some(scripts) = effects.scripts {
            self.unverified_bytes += block.encoded_len();
            self.unverified.push_back(Unverified { block, scripts });
            while self.unverified_bytes > max_unverified_bytes() {
                self.verify_next()?;
            }
        }
        Ok(())
    }

    /// Waits until the scripts of all connected blocks are verified.
    pub(super) fn verify(&mut self) -> Result<(), ConnectError> {
        while !self.unverified.is_empty() {
            self.verify_next()?;
        }
        Ok(())
    }

    /// Waits for the scripts of the oldest unverified block. Then adds its hints to the batch, and
    /// its transactions to the signature cache.
    fn verify_next(&mut self) -> Result<(), ConnectError> {
        let Some(Unverified { block, scripts }) = self.unverified.pop_front() else {
            return Ok(());
        };
        self.unverified_bytes -= block.encoded_len();
        scripts.wait().map_err(|error| ConnectError::Rule(block.hash(), error))?;
        let height = self.height_of(&block.hash());
        put_hints(&mut self.batch, self.shared, &block.hash(), height, &scripts);
        scripts.add_to_cache(&self.shared.signatures);
        Ok(())
    }

    /// Keeps a block in memory for its event, unless the update's blocks exceed the size limit.
    fn cache_block(&mut self, block: &CheckedBlock) {
        self.cached_bytes = self.cached_bytes.saturating_add(block.encoded_len());
        if self.cached_bytes <= max_cached_bytes() {
            self.cached_blocks.insert(block.hash(), block.clone());
        }
    }

    /// Adds the UTXO changes and the UTXO set statistics at `tip` to the batch.
    /// [`ChainUpdate::verify`] must have succeeded.
    pub(super) fn finish(
        mut self,
        before: &CoinStats,
        tip: &BlockHash,
    ) -> Result<FinishedUpdate<'s>, StorageError> {
        let stats = before
            .after(&self.diff, *tip, self.height_of(tip))
            .ok_or_else(|| missing("a consistent UTXO statistics record", tip))?;
        self.batch.apply(&self.diff, &stats);
        Ok(FinishedUpdate {
            batch: self.batch,
            diff: self.diff,
            stats,
            cached_blocks: self.cached_blocks,
        })
    }

    /// The height of a block that is in the block index. The lookup fails only after a read error,
    /// and the database then rejects the commit.
    fn height_of(&self, hash: &BlockHash) -> u32 {
        self.block_index.get(hash).map_or(0, |record| record.height)
    }
}

/// The number of coins that a diff creates or spends.
pub(super) fn changed_coin_count(diff: &UtxoDiff) -> usize {
    // Both iterators know their exact length.
    let (created, _) = diff.created().size_hint();
    let (spent, _) = diff.spent().size_hint();
    created + spent
}

/// A corruption error: `what` is missing for the block `hash`.
pub(super) fn missing(what: &str, hash: &BlockHash) -> StorageError {
    StorageError::Damaged {
        column: "chain",
        key: hash.to_string(),
        reason: format!("{what} is missing"),
    }
}

/// Reads a block that must be stored. A missing body is reported as corruption.
pub(super) fn stored_block(store: &Store, hash: &BlockHash) -> Result<CheckedBlock, StorageError> {
    let body = store.body_hashed(hash)?.ok_or_else(|| missing("the body", hash))?;
    Ok(CheckedBlock::hashed(Arc::new(body.block), *hash, body.txids, body.encoded_len))
}

/// The distinct `(address, transaction index)` pairs for all addresses that a block's transactions
/// pay to or spend from.
pub(super) fn touched_addresses(block: &Block, undo: &BlockUndo) -> Vec<(PubkeyHash, u32)> {
    let mut spent_coins = undo.spent.iter();
    let mut touched = Vec::new();
    let mut addresses = Vec::new();
    for (index, tx) in (0_u32..).zip(&block.transactions) {
        addresses.extend(tx.outputs.iter().filter_map(|output| output.script_pubkey.as_p2pkh()));
        if index > 0 {
            let coins = spent_coins.by_ref().take(tx.inputs.len());
            addresses.extend(coins.map(|coin| coin.pubkey_hash));
        }
        addresses.sort_unstable();
        addresses.dedup();
        touched.extend(addresses.drain(..).map(|address| (address, index)));
    }
    touched
}

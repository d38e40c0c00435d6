//! Adds the chain's blocks to the index, many in each write batch.

use std::collections::HashMap;

use itertools::Itertools;
use quarry_chain::ChainReader;
use quarry_chain::storage::{
    AddressTotals, BlockId, IndexBatch, IndexStore, StorageError, TxPosition,
};
use quarry_core::keys::Address;
use quarry_core::primitives::{Block, CoinHasher, Encode, PubkeyHash};
use quarry_core::util::caches;
use quarry_core::util::limits::small_in_unit_tests;

use super::branch::Branch;
use super::effects::{address_effects, spent_by_each};

/// A larger block is copied into the index, so that a request need not read all of it for one
/// transaction. RocksDB reads this many bytes for any lookup.
const MAX_UNCOPIED_BLOCK_BYTES: usize = 4 << 10;
/// Maximum number of blocks in a batch. It bounds the list of their heights.
const MAX_BATCH_BLOCKS: u32 = 1 << 16;
/// Memory for each address of a batch: its totals, and the entries that the commit adds for it.
const BYTES_PER_ADDRESS: usize = 400;

/// A batch ends with the block that takes its memory to this many bytes. Smaller batches store the
/// totals of a busy address more often, and RocksDB inserts their entries more slowly.
fn max_batch_bytes() -> usize {
    small_in_unit_tests(caches::size(8 << 20, 1 << 20), 2 << 10)
}

/// Indexes the missing blocks of `branch`, lowest first. Before each block, calls `should_continue`
/// with its height. Returns `false` if that callback ended the work early.
pub(super) fn index_branch(
    branch: &Branch,
    mut should_continue: impl FnMut(u32) -> bool,
) -> Result<bool, StorageError> {
    let mut next_height = branch.first_missing_height()?;
    while next_height <= branch.tip.height {
        // After a reorg, indexing resumes at the end of a batch. A batch therefore goes at most
        // halfway to the tip, so that a reorg repeats no more blocks than it disconnects.
        let count = ((branch.tip.height - next_height) / 2 + 1).min(MAX_BATCH_BLOCKS);
        let heights = (next_height..next_height + count).collect_vec();

        let mut batch = BranchBatch::new(branch);
        for block in branch.reader.blocks_at(&heights) {
            let (hash, height, block) = block?;
            if !should_continue(height) {
                batch.commit()?;
                return Ok(false);
            }
            batch.add(BlockId { height, hash }, &block)?;
            next_height = height + 1;
            if batch.size() >= max_batch_bytes() {
                break;
            }
        }
        batch.commit()?;
    }
    Ok(true)
}

/// Consecutive blocks of a branch. A batch has ended at the parent of the first one.
struct BranchBatch<'a> {
    branch: &'a Branch,
    entries: IndexBatch,
    /// What the blocks add to the totals of each address.
    changes: HashMap<PubkeyHash, AddressTotals, CoinHasher>,
    first_height: Option<u32>,
    last_block: Option<BlockId>,
}

impl<'a> BranchBatch<'a> {
    fn new(branch: &'a Branch) -> Self {
        Self {
            branch,
            entries: IndexBatch::default(),
            changes: HashMap::default(),
            first_height: None,
            last_block: None,
        }
    }

    fn size(&self) -> usize {
        self.entries.size() + self.changes.len() * BYTES_PER_ADDRESS
    }

    fn add(&mut self, id: BlockId, block: &Block) -> Result<(), StorageError> {
        let is_copied = block.encoded_len() > MAX_UNCOPIED_BLOCK_BYTES;
        let spent = spent_by_each(&self.branch.reader, &id.hash, block)?;
        for ((index, tx), spent) in (0..).zip(&block.transactions).zip(spent) {
            let txid = tx.txid();
            if is_copied {
                let position = TxPosition { block: id.hash, height: id.height, index };
                self.entries.put_position(&txid, &position);
                self.entries.put_transaction(&txid, tx, &spent);
            } else {
                self.entries.put_txid(&txid);
            }
            self.entries.put_spends(&txid, tx);
            for (owner, effect) in address_effects(tx, &spent) {
                *self.changes.entry(owner).or_default() += effect;
            }
        }
        self.entries.put_block(&id.hash, is_copied);
        self.first_height.get_or_insert(id.height);
        self.last_block = Some(id);
        Ok(())
    }

    /// Writes the entries, and the new totals of each address that the blocks involve.
    fn commit(self) -> Result<(), StorageError> {
        let Self { branch, mut entries, changes, first_height, last_block } = self;
        let (Some(first_height), Some(last_block)) = (first_height, last_block) else {
            return Ok(());
        };
        let address_version = branch.reader.spec().address_version;
        // In key order, consecutive seeks read the same parts of the index.
        for (owner, mut totals) in changes.into_iter().sorted_unstable_by_key(|(owner, _)| *owner) {
            if !branch.store.has_address(&owner)? {
                entries.put_address(&owner, &Address::new(owner, address_version).to_string());
            } else if let Some(parent_height) = first_height.checked_sub(1)
                && let Some((_, earlier)) = branch.stored_totals(&owner, parent_height)?
            {
                totals += earlier;
            }
            entries.put_totals(&owner, &last_block, &totals);
        }
        entries.put_batch_end(&last_block);
        branch.store.commit(entries)
    }
}

/// Copies all stored blocks outside the active chain, because the chain database cannot find their
/// transactions. Before each block, calls `should_continue` with its height. Returns `false` if
/// that callback ended the work early.
///
/// `reader` must follow the tip. A view would miss the blocks that were disconnected since.
pub(super) fn index_side_branches(
    reader: &ChainReader,
    store: &IndexStore,
    mut should_continue: impl FnMut(u32) -> bool,
) -> Result<bool, StorageError> {
    let mut batch = IndexBatch::default();
    for header in reader.side_headers(0..u32::MAX)? {
        let (height, hash) = header?;
        if !should_continue(height) {
            store.commit(batch)?;
            return Ok(false);
        }
        if !store.has_copy(&hash)?
            && let Some(block) = reader.block_at(&hash, height)?
        {
            copy_side_block(store, &mut batch, BlockId { height, hash }, &block)?;
        }
        if batch.size() >= max_batch_bytes() {
            store.commit(std::mem::take(&mut batch))?;
        }
    }
    store.commit(batch)?;
    Ok(true)
}

fn copy_side_block(
    store: &IndexStore,
    batch: &mut IndexBatch,
    id: BlockId,
    block: &Block,
) -> Result<(), StorageError> {
    for (index, tx) in (0..).zip(&block.transactions) {
        let txid = tx.txid();
        // A side branch has no undo data, but an existing copy may have the spent outputs.
        if store.transaction(&txid)?.is_none() {
            batch.put_transaction(&txid, tx, &[]);
            batch.put_spends(&txid, tx);
        }
        batch.put_position(&txid, &TxPosition { block: id.hash, height: id.height, index });
    }
    let is_copied = true;
    batch.put_block(&id.hash, is_copied);
    Ok(())
}

//! Block reconstruction and transaction extraction. Both take milliseconds for a large block, so
//! they run in background tasks.

use std::sync::Arc;

use quarry_core::primitives::{Block, BlockHeader, Encode, Transaction};

use crate::wire::limits::MAX_BLOCK_BYTES;

/// Builds the block, or returns `None` if it is oversized, mutated or has the wrong merkle root.
pub(crate) fn assemble(header: BlockHeader, transactions: &[Arc<Transaction>]) -> Option<Block> {
    // Check the size before cloning: a forged compact block can reference too many transactions.
    let bytes: usize = transactions.iter().map(|tx| tx.encoded_len()).sum();
    if bytes > MAX_BLOCK_BYTES {
        return None;
    }
    let transactions = transactions.iter().map(|tx| (**tx).clone()).collect();
    let block = Block {
        header,
        transactions,
    };
    let (root, mutated) = block.compute_merkle_root();
    (root == header.merkle_root && !mutated).then_some(block)
}

/// Returns the transactions at `indexes`, or an empty list if any index is out of range.
pub(crate) fn pick(block: &Block, indexes: &[u32]) -> Vec<Transaction> {
    let at = |index: &u32| {
        let index = usize::try_from(*index).ok()?;
        block.transactions.get(index).cloned()
    };
    indexes
        .iter()
        .map(at)
        .collect::<Option<_>>()
        .unwrap_or_default()
}

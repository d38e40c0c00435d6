//! Block reconstruction and transaction extraction. Both take milliseconds for a large block, so
//! they run in background tasks.

use std::sync::Arc;

use quarry_chain::PreparedBlock;
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Block, BlockHeader, Encode, Transaction, Txid};

use crate::wire::limits::MAX_BLOCK_BYTES;

/// A transaction of a block, with its txid if it comes from the mempool. A peer's is not hashed yet.
pub(crate) type Part = (Option<Txid>, Arc<Transaction>);

/// Builds and checks the block, or returns `None` if it is oversized, mutated or has the wrong
/// merkle root.
pub(crate) fn assemble(
    spec: &ChainSpec,
    header: BlockHeader,
    parts: &[Part],
) -> Option<PreparedBlock> {
    // Check the size before cloning: a forged compact block can reference too many transactions.
    let bytes: usize = parts.iter().map(|(_, tx)| tx.encoded_len()).sum();
    if bytes > MAX_BLOCK_BYTES {
        return None;
    }
    let (txids, transactions) =
        parts.iter().map(|(txid, tx)| (txid.unwrap_or_else(|| tx.txid()), (**tx).clone())).unzip();
    let block = Block { header, transactions };
    let mut block = PreparedBlock::received(Arc::new(block)).with_txids(txids);
    block.matches_header(spec).then_some(block)
}

/// Returns the transactions at `indexes`, or an empty list if any index is out of range.
pub(crate) fn pick(block: &Block, indexes: &[u32]) -> Vec<Transaction> {
    let at = |index: &u32| {
        let index = usize::try_from(*index).ok()?;
        block.transactions.get(index).cloned()
    };
    indexes.iter().map(at).collect::<Option<_>>().unwrap_or_default()
}

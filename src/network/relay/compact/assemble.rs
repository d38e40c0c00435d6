//! Block reconstruction and transaction extraction. Both take milliseconds for a large block, so
//! they run in background tasks.

use std::sync::Arc;

use quarry_chain::PreparedBlock;
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Block, BlockHeader, Encode, Transaction, Txid};
use quarry_mempool::HashedTx;

use crate::wire::limits::MAX_BLOCK_BYTES;

/// A transaction that is believed to belong to the block under reconstruction.
#[derive(Debug, Clone)]
pub(crate) struct Candidate {
    /// Known if the transaction comes from the mempool. One from a peer is not hashed yet.
    txid: Option<Txid>,
    tx: Arc<Transaction>,
}

impl Candidate {
    pub(super) fn from_mempool((txid, tx): HashedTx) -> Self {
        Self { txid: Some(txid), tx }
    }

    pub(super) fn from_peer(tx: Transaction) -> Self {
        Self { txid: None, tx: Arc::new(tx) }
    }

    fn txid(&self) -> Txid {
        self.txid.unwrap_or_else(|| self.tx.txid())
    }
}

/// Builds and checks the block, or returns `None` if it is oversized, mutated or has the wrong
/// merkle root.
pub(crate) fn assemble(
    spec: &ChainSpec,
    header: BlockHeader,
    candidates: &[Candidate],
) -> Option<PreparedBlock> {
    // Check the size before cloning: a forged compact block can reference too many transactions.
    let bytes: usize = candidates.iter().map(|candidate| candidate.tx.encoded_len()).sum();
    if bytes > MAX_BLOCK_BYTES {
        return None;
    }
    let (txids, transactions) = candidates
        .iter()
        .map(|candidate| (candidate.txid(), Transaction::clone(&candidate.tx)))
        .unzip();
    let block = Block { header, transactions };
    let mut block = PreparedBlock::received(Arc::new(block)).with_txids(txids);
    block.matches_header(spec).then_some(block)
}

/// Returns the transactions at `indexes`, or an empty list if any index is out of range.
pub(crate) fn pick(block: &Block, indexes: &[u32]) -> Vec<Transaction> {
    let transaction_at = |index: &u32| {
        let index = usize::try_from(*index).ok()?;
        block.transactions.get(index).cloned()
    };
    indexes.iter().map(transaction_at).collect::<Option<_>>().unwrap_or_default()
}

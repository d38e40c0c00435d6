//! Looks up the coins spent by a block's transactions in its undo data.

use super::error::{PageError, stored};
use crate::chain::ChainReader;
use crate::primitives::{Block, BlockHash, Coin, Transaction};

/// An active-chain block and the coins that it spent.
pub(super) struct BlockWithUndo {
    pub(super) block: Block,
    spent: Vec<Coin>,
}

impl BlockWithUndo {
    /// Reads a block and its undo data. Returns `None` if the block is not stored.
    pub(super) fn read(reader: &ChainReader, hash: &BlockHash) -> Result<Option<Self>, PageError> {
        let undo = stored(reader.undo(hash))?;
        let block = stored(reader.block(hash))?;
        Ok(block.map(|block| Self {
            block,
            spent: undo.map_or_else(Vec::new, |undo| undo.spent),
        }))
    }

    /// Returns the coins spent by the transaction at `index`, in input order. The result is empty
    /// for the coinbase, and if the block has just been disconnected.
    pub(super) fn spent_by(&self, index: usize) -> &[Coin] {
        let transactions = &self.block.transactions;
        if index == 0 || index >= transactions.len() {
            return &[];
        }
        // Undo data lists the spent coins of all non-coinbase transactions in block order.
        let inputs = |tx: &Transaction| tx.inputs.len();
        let start: usize = transactions[1..index].iter().map(inputs).sum();
        let count = inputs(&transactions[index]);
        self.spent.get(start..start + count).unwrap_or_default()
    }
}

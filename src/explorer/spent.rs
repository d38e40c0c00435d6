//! Looks up the outputs that a transaction spends.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use quarry_chain::ChainReader;
use quarry_chain::storage::StorageError;
use quarry_core::primitives::{Block, BlockHash, Coin, OutPoint, Transaction, TxOut, Txid};

use super::index::{Branch, output_of};
use super::site::Site;

/// Returns the output that each input of a transaction outside the active chain spends, if it is
/// known. An output that is not in the UTXO set is taken from the parent transaction.
pub(super) fn spent_outputs(
    site: &Site,
    branch: Option<&Branch>,
    tx: &Transaction,
) -> Result<Vec<Option<TxOut>>, StorageError> {
    let outpoints = tx.inputs.iter().map(|input| input.previous_output);
    let outpoints: Vec<OutPoint> = outpoints.collect();
    let coins = site.reader().coins(&outpoints)?;
    let mut parents = HashMap::new();
    let mut spent = Vec::with_capacity(coins.len());
    for (coin, outpoint) in coins.iter().zip(&outpoints) {
        spent.push(match (coin, parents.entry(outpoint.txid)) {
            (Some(coin), _) => Some(output_of(coin)),
            (None, parent) => {
                let outputs = match parent {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => new.insert(outputs_of(site, branch, outpoint.txid)?),
                };
                outputs.get(outpoint.vout as usize).cloned()
            }
        });
    }
    Ok(spent)
}

/// Returns the outputs of a transaction, or none if it is unknown.
fn outputs_of(
    site: &Site,
    branch: Option<&Branch>,
    txid: Txid,
) -> Result<Vec<TxOut>, StorageError> {
    if let Some(tx) = site.context.mempool.get_blocking(txid) {
        return Ok(tx.outputs.clone());
    }
    if let Some(branch) = branch
        && let Some(found) = branch.store.transaction(&txid)?
    {
        return Ok(found.tx.outputs);
    }
    if let Some(found) = site.reader().transaction(&txid)? {
        return Ok(found.tx.outputs);
    }
    let removed = site.mempool_log.current().find_removed(&txid);
    Ok(removed.map_or_else(Vec::new, |it| it.tx.outputs.clone()))
}

/// Returns the fee of a transaction in satoshis, if all its spent outputs are known.
pub(super) fn fee(tx: &Transaction, spent: &[Option<TxOut>]) -> Option<u64> {
    let add = |sum: u64, output: &TxOut| sum.checked_add(output.value.0);
    let mut inputs = spent.iter();
    let available = inputs.try_fold(0, |sum, output| add(sum, output.as_ref()?))?;
    available.checked_sub(tx.outputs.iter().try_fold(0, add)?)
}

/// An active-chain block and the coins that it spent.
pub(super) struct BlockWithUndo {
    pub(super) block: Block,
    spent: Vec<Coin>,
}

impl BlockWithUndo {
    /// Reads a block and its undo data. Returns `None` if the block is not stored.
    pub(super) fn read(
        reader: &ChainReader,
        hash: &BlockHash,
    ) -> Result<Option<Self>, StorageError> {
        let undo = reader.undo(hash)?;
        let block = reader.block(hash)?;
        Ok(block.map(|block| Self { block, spent: undo.map_or_else(Vec::new, |undo| undo.spent) }))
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

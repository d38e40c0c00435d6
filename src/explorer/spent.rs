//! Looks up the outputs that a transaction spends.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use quarry_chain::ChainReader;
use quarry_chain::storage::StorageError;
use quarry_core::primitives::{Block, BlockHash, Coin, OutPoint, Transaction, TxOut, Txid};

use super::error::RequestError;
use super::index::{Branch, output_of};
use super::site::Site;

/// Returns the output that each input of a transaction outside the active chain spends, if it is
/// known. An output that is not in the UTXO set is taken from the parent transaction.
pub(super) fn spent_outputs(
    site: &Site,
    branch: Option<&Branch>,
    tx: &Transaction,
) -> Result<Vec<Option<TxOut>>, RequestError> {
    let outpoints: Vec<OutPoint> = tx.inputs.iter().map(|input| input.previous_output).collect();
    let coins = site.reader().coins(&outpoints)?;
    let mut parents = HashMap::new();
    let mut spent = Vec::with_capacity(coins.len());
    for (coin, outpoint) in coins.iter().zip(&outpoints) {
        if let Some(coin) = coin {
            spent.push(Some(output_of(coin)));
            continue;
        }
        let parent_outputs = match parents.entry(outpoint.txid) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(outputs_of(site, branch, outpoint.txid)?),
        };
        spent.push(parent_outputs.get(outpoint.vout as usize).cloned());
    }
    Ok(spent)
}

/// Returns the outputs of a transaction, or none if it is unknown.
fn outputs_of(
    site: &Site,
    branch: Option<&Branch>,
    txid: Txid,
) -> Result<Vec<TxOut>, RequestError> {
    if let Some(tx) = site.context.mempool.get_blocking(txid)? {
        return Ok(tx.outputs.clone());
    }
    if let Some(branch) = branch
        && let Some(tx) = branch.transaction(&txid)?
    {
        return Ok(tx.outputs);
    }
    if let Some(confirmed) = site.reader().transaction(&txid)? {
        return Ok(confirmed.tx.outputs);
    }
    let removed = site.mempool_log.current()?.find_removed(&txid);
    Ok(removed.map(|removed| removed.tx.outputs.clone()).unwrap_or_default())
}

/// Returns the fee of a transaction in satoshis, if all its spent outputs are known.
pub(super) fn fee(tx: &Transaction, spent: &[Option<TxOut>]) -> Option<u64> {
    let add = |sum: u64, output: &TxOut| sum.checked_add(output.value.0);
    let input_sum = spent.iter().try_fold(0, |sum, output| add(sum, output.as_ref()?))?;
    let output_sum = tx.outputs.iter().try_fold(0, add)?;
    input_sum.checked_sub(output_sum)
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
        let Some(block) = reader.block(hash)? else {
            return Ok(None);
        };
        let spent = undo.map(|undo| undo.spent).unwrap_or_default();
        Ok(Some(Self { block, spent }))
    }

    /// Returns the coins spent by the transaction at `index`, in input order. The result is empty
    /// for the coinbase, and if the block has just been disconnected.
    pub(super) fn spent_by(&self, index: usize) -> &[Coin] {
        let transactions = &self.block.transactions;
        if index == 0 || index >= transactions.len() {
            return &[];
        }
        // Undo data lists the spent coins of all non-coinbase transactions in block order.
        let start: usize = transactions[1..index].iter().map(|tx| tx.inputs.len()).sum();
        let count = transactions[index].inputs.len();
        self.spent.get(start..start + count).unwrap_or_default()
    }
}

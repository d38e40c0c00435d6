//! Adds the chain's blocks to the index.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use quarry_chain::storage::{AddressEntry, IndexBatch, StorageError, TxPosition};
use quarry_core::keys::Address;
use quarry_core::primitives::{BlockHash, Coin, Script, TxOut};

use super::branch::{Branch, add_transaction};

/// Returns the output that created a coin.
pub(crate) fn output_of(coin: &Coin) -> TxOut {
    TxOut { value: coin.value.into(), script_pubkey: Script::p2pkh(&coin.pubkey_hash) }
}

/// Indexes the blocks of `branch` that are missing, lowest first. Calls `proceed` with the height
/// of each. Returns `false` if `proceed` or a missing block ended the work early.
pub(super) fn index_branch(
    branch: &Branch,
    mut proceed: impl FnMut(u32) -> bool,
) -> Result<bool, StorageError> {
    let hash_at = |height| branch.reader.ancestor(&branch.tip.hash, height);
    // Indexed blocks are a prefix of every branch, so a binary search finds the first missing one.
    let (mut first, mut end) = (0, branch.tip.height + 1);
    while first < end {
        let middle = first.midpoint(end);
        match hash_at(middle) {
            Some(hash) if branch.store.has_chain(&hash)? => first = middle + 1,
            Some(_) | None => end = middle,
        }
    }
    for height in first..=branch.tip.height {
        match hash_at(height) {
            Some(hash) if proceed(height) && index_connected(branch, hash, height)? => {}
            Some(_) | None => return Ok(false),
        }
    }
    Ok(true)
}

/// Indexes a block whose parent is indexed. Returns `false` if it or its undo data is missing.
fn index_connected(branch: &Branch, hash: BlockHash, height: u32) -> Result<bool, StorageError> {
    let (Some(block), Some(undo)) = (branch.reader.block(&hash)?, branch.reader.undo(&hash)?)
    else {
        return Ok(false);
    };
    let version = branch.reader.spec().address_version;
    let mut coins = undo.spent.iter();
    let mut totals = HashMap::new();
    let mut batch = IndexBatch::default();
    for (index, tx) in (0..).zip(&block.transactions) {
        let txid = tx.txid();
        let position = TxPosition { block: hash, height, index };
        let inputs = if index == 0 { 0 } else { tx.inputs.len() };
        let spent: Vec<TxOut> = coins.by_ref().take(inputs).map(output_of).collect();
        batch.put_transaction(&txid, tx, &spent);
        batch.put_position(&txid, &position);

        let outputs = tx.outputs.iter().chain(&spent);
        for owner in outputs.filter_map(|output| output.script_pubkey.as_p2pkh()) {
            if let Entry::Vacant(slot) = totals.entry(owner)
                && slot.insert(branch.totals(&owner, Some((height, 0)))?).tx_count == 0
            {
                batch.put_address(&owner, &Address::new(owner, version).to_string());
            }
        }
        for owner in add_transaction(&mut totals, tx, &spent) {
            let entry = AddressEntry { txid, position, totals: totals[&owner] };
            batch.put_history(&owner, &entry);
        }
    }
    batch.put_block(&hash);
    batch.put_chain(&hash);
    branch.store.commit(batch)?;
    Ok(true)
}

/// Indexes the transactions of all stored blocks outside the active chain, until `proceed` returns
/// `false`. These blocks have no undo data, so they get no address histories.
pub(super) fn index_side_branches(
    branch: &Branch,
    proceed: impl Fn() -> bool,
) -> Result<(), StorageError> {
    let Branch { reader, store, .. } = branch;
    for header in reader.side_headers(0..u32::MAX)?.take_while(|_| proceed()) {
        let (height, hash) = header?;
        if !store.has_block(&hash)? {
            index_side_block(branch, hash, height)?;
        }
    }
    Ok(())
}

fn index_side_block(branch: &Branch, hash: BlockHash, height: u32) -> Result<(), StorageError> {
    let Some(block) = branch.reader.block(&hash)? else {
        return Ok(());
    };
    let mut batch = IndexBatch::default();
    for (index, tx) in (0..).zip(&block.transactions) {
        let txid = tx.txid();
        // An existing entry may have the spent outputs, which are unknown here.
        if branch.store.transaction(&txid)?.is_none() {
            batch.put_transaction(&txid, tx, &[]);
        }
        let position = TxPosition { block: hash, height, index };
        batch.put_position(&txid, &position);
    }
    batch.put_block(&hash);
    branch.store.commit(batch)
}

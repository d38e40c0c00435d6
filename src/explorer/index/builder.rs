//! Adds the chain's blocks to the index.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use quarry_chain::storage::{AddressEntry, AddressTotals, IndexBatch, StorageError, TxPosition};
use quarry_core::keys::Address;
use quarry_core::primitives::{BlockHash, Coin, PubkeyHash, Script, Transaction, TxOut};

use super::branch::Branch;

/// Returns the output that created a coin.
pub(crate) fn output_of(coin: &Coin) -> TxOut {
    TxOut { value: coin.value.into(), script_pubkey: Script::p2pkh(&coin.pubkey_hash) }
}

/// Indexes the missing blocks of `branch`, lowest first. Before each block, calls `should_continue`
/// with its height. Returns `false` if that callback or a missing block ended the work early.
pub(super) fn index_branch(
    branch: &Branch,
    mut should_continue: impl FnMut(u32) -> bool,
) -> Result<bool, StorageError> {
    for height in first_missing_height(branch)?..=branch.tip.height {
        let Some(hash) = branch.reader.ancestor(&branch.tip.hash, height) else {
            return Ok(false);
        };
        if !should_continue(height) || !index_connected(branch, hash, height)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the lowest height of `branch` that is not indexed. The indexed blocks are a prefix of
/// every branch, so a binary search finds it.
fn first_missing_height(branch: &Branch) -> Result<u32, StorageError> {
    let mut low = 0;
    let mut high = branch.tip.height + 1;
    while low < high {
        let middle = low.midpoint(high);
        match branch.reader.ancestor(&branch.tip.hash, middle) {
            Some(hash) if branch.store.has_chain(&hash)? => low = middle + 1,
            Some(_) | None => high = middle,
        }
    }
    Ok(low)
}

/// Indexes a block whose parent is indexed. Returns `false` if it or its undo data is missing.
fn index_connected(branch: &Branch, hash: BlockHash, height: u32) -> Result<bool, StorageError> {
    let block = branch.reader.block(&hash)?;
    let undo = branch.reader.undo(&hash)?;
    let (Some(block), Some(undo)) = (block, undo) else {
        return Ok(false);
    };

    let address_version = branch.reader.spec().address_version;
    let mut spent_coins = undo.spent.iter();
    let mut totals = HashMap::new();
    let mut batch = IndexBatch::default();
    for (index, tx) in (0..).zip(&block.transactions) {
        let txid = tx.txid();
        let position = TxPosition { block: hash, height, index };
        // The undo data has no coin for the input of the coinbase.
        let spent_count = if index == 0 { 0 } else { tx.inputs.len() };
        let spent: Vec<TxOut> = spent_coins.by_ref().take(spent_count).map(output_of).collect();
        batch.put_transaction(&txid, tx, &spent);
        batch.put_position(&txid, &position);

        // When the block first involves an address, load the address's totals up to the parent.
        let outputs = tx.outputs.iter().chain(&spent);
        for owner in outputs.filter_map(|output| output.script_pubkey.as_p2pkh()) {
            if let Entry::Vacant(slot) = totals.entry(owner) {
                let earlier = branch.totals_before(&owner, Some((height, 0)))?;
                if earlier.tx_count == 0 {
                    batch.put_address(&owner, &Address::new(owner, address_version).to_string());
                }
                slot.insert(earlier);
            }
        }
        for owner in add_transaction(&mut totals, tx, &spent) {
            let entry = AddressEntry { txid, position, totals: totals[&owner] };
            batch.put_history(&owner, &entry);
        }
    }
    batch.put_block(&hash);
    // The parent is fully indexed, so this block and all its ancestors now are.
    batch.put_chain(&hash);
    branch.store.commit(batch)?;
    Ok(true)
}

/// Adds a transaction that spends `spent` to the totals of each address that it involves, and
/// returns those addresses.
fn add_transaction(
    totals: &mut HashMap<PubkeyHash, AddressTotals>,
    tx: &Transaction,
    spent: &[TxOut],
) -> Vec<PubkeyHash> {
    let mut owners = Vec::new();
    for output in &tx.outputs {
        if let Some(owner) = output.script_pubkey.as_p2pkh() {
            let totals = totals.entry(owner).or_default();
            totals.funded_txo_count += 1;
            totals.funded_txo_sum += u128::from(output.value.0);
            owners.push(owner);
        }
    }
    for output in spent {
        if let Some(owner) = output.script_pubkey.as_p2pkh() {
            let totals = totals.entry(owner).or_default();
            totals.spent_txo_count += 1;
            totals.spent_txo_sum += u128::from(output.value.0);
            owners.push(owner);
        }
    }

    owners.sort_unstable();
    owners.dedup();
    for owner in &owners {
        totals.entry(*owner).or_default().tx_count += 1;
    }
    owners
}

/// Indexes the transactions of all stored blocks outside the active chain, until `should_continue`
/// returns `false`. These blocks have no undo data, so they get no address histories.
pub(super) fn index_side_branches(
    branch: &Branch,
    should_continue: impl Fn() -> bool,
) -> Result<(), StorageError> {
    let Branch { reader, store, .. } = branch;
    for header in reader.side_headers(0..u32::MAX)?.take_while(|_| should_continue()) {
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

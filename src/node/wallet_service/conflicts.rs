//! Finds the blocks that double-spend the non-wallet inputs of wallet transactions. Such a block
//! may involve no wallet address, so a rescan skips it.

use itertools::Itertools;
use quarry_core::primitives::{OutPoint, Transaction, Txid};

use super::context::WalletContext;
use super::error::{Error, db_read};
use super::rescan::{check_shutdown, is_in_chain_of};
use crate::wallet::{BlockConflict, TxStore};

/// Adds to the store the conflicts of `txids` that it has not seen.
pub(super) fn find_conflicts(
    context: &WalletContext,
    tx_store: &mut TxStore,
    txids: &[Txid],
) -> Result<(), Error> {
    for txid in txids {
        for point in tx_store.unchecked_inputs(txid) {
            // The store sees a block above its tip when it connects that block.
            if let Some(conflict) = find_conflict(context, point, *txid)?
                && is_in_chain_of(context, tx_store.tip().0, &conflict)
            {
                tx_store.add_conflict(txid, conflict);
            }
        }
    }
    Ok(())
}

/// The transaction other than `wallet_txid` that spends `point` in the active chain.
fn find_conflict(
    context: &WalletContext,
    point: OutPoint,
    wallet_txid: Txid,
) -> Result<Option<BlockConflict>, Error> {
    let reader = context.reader();
    if db_read(reader.coins(&[point]))?.iter().any(Option::is_some) {
        return Ok(None);
    }
    let Some(parent) = db_read(reader.transaction(&point.txid))? else {
        return Ok(None);
    };
    let output = parent.tx.outputs.get(point.vout as usize);
    let Some(owner) = output.and_then(|output| output.script_pubkey.as_p2pkh()) else {
        return Ok(None);
    };
    // A miner's address has a coinbase, which spends nothing, in millions of blocks.
    let history = reader.each_history_since(&owner, parent.height);
    let heights = history.filter_map_ok(|(height, index, _)| (index > 0).then_some(height));
    let heights: Vec<u32> = db_read(heights.collect())?;
    // Search newest first, as the coin was unspent when the wallet transaction was sent.
    for height in heights.into_iter().rev().dedup() {
        check_shutdown(context)?;
        let Some(hash) = reader.hash_at(height) else {
            continue;
        };
        let Some(block) = db_read(reader.block(&hash))? else {
            continue;
        };
        let spends = |tx: &&Transaction| tx.inputs.iter().any(|it| it.previous_output == point);
        if let Some(spender) = block.transactions.iter().find(spends) {
            let spender = Some(spender.txid()).filter(|txid| *txid != wallet_txid);
            return Ok(spender.map(|spender| BlockConflict::new(point, spender, (hash, height))));
        }
    }
    Ok(None)
}

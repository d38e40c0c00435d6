//! Finds the blocks that double-spend the non-wallet inputs of wallet transactions, or the inputs
//! of their ancestors. Such a block may involve no wallet address, so a rescan skips it.

use quarry_chain::ChainReader;
use quarry_core::primitives::{OutPoint, Transaction, Txid};

use super::active_chain::is_in_chain_of;
use super::context::WalletContext;
use super::error::{Error, db_read};
use super::side_blocks;
use crate::{BlockConflict, TxStore, WalletTx};

/// Adds to the store the conflicts of `txids` that it has not seen.
pub(super) fn find_conflicts(
    context: &WalletContext,
    tx_store: &mut TxStore,
    txids: &[Txid],
) -> Result<(), Error> {
    let view = context.reader().view();
    for txid in txids {
        for point in tx_store.unchecked_inputs(txid) {
            if let Some(spend) = find_spend(context, &view, tx_store, point)?
                && spend.spender != *txid
            {
                tx_store.add_conflicts(txid, [spend]);
            }
        }
    }

    for (point, known_spend) in tx_store.ancestor_inputs(txids) {
        let spend = match known_spend {
            Some(spend) => Some(spend),
            None => find_spend(context, &view, tx_store, point)?,
        };
        if let Some(spend) = spend {
            tx_store.add_ancestor_conflict(spend);
        }
    }
    Ok(())
}

/// Finds the confirmed transaction that spends `point`, at or below the store's tip. A later spend
/// is ignored, because the store detects it when it connects that block.
fn find_spend(
    context: &WalletContext,
    view: &ChainReader,
    tx_store: &TxStore,
    point: OutPoint,
) -> Result<Option<BlockConflict>, Error> {
    context.check_shutdown()?;
    let Some(spender) = db_read(view.spender(&point))? else {
        return Ok(None);
    };
    let spend = BlockConflict::new(point, spender.tx.txid(), (spender.block, spender.height));
    Ok(is_in_chain_of(context, tx_store.tip_hash(), &spend).then_some(spend))
}

/// Offers a new mempool transaction and its mempool ancestors to the store, which keeps those that
/// a wallet transaction descends from. This cannot wait: once a block double-spends them, the
/// mempool no longer has them.
pub(super) fn trace_in_mempool(
    context: &WalletContext,
    tx_store: &mut TxStore,
    tx: &Transaction,
    txid: Txid,
) {
    let view = tx_store.unconfirmed_view(&txid);
    let has_foreign_inputs = view.is_some_and(WalletTx::has_foreign_inputs);
    let is_ancestor = tx_store.offer_ancestor(tx, txid);
    if !has_foreign_inputs && !is_ancestor {
        return;
    }
    let mut stack: Vec<Txid> = parents(tx).collect();
    while let Some(txid) = stack.pop() {
        if let Some(parent) = context.mempool.get_cached(&txid)
            && tx_store.offer_ancestor(&parent, txid)
        {
            stack.extend(parents(&parent));
        }
    }
}

fn parents(tx: &Transaction) -> impl Iterator<Item = Txid> {
    tx.inputs.iter().map(|input| input.previous_output.txid)
}

/// Adds to a new store the ancestors in the blocks that were disconnected before it existed.
pub(super) fn trace_in_side_blocks(context: &WalletContext, tx_store: &mut TxStore) {
    let view = context.reader().view();
    let is_missing = |txid: &Txid| matches!(view.transaction(txid), Ok(None));
    if !tx_store.unknown_parents().any(|txid| is_missing(&txid)) {
        return;
    }
    // If the blocks cannot be read, the ancestors stay unknown, which can only hide a conflict.
    for tx in side_blocks::transactions(&view).unwrap_or_default() {
        if !tx.is_reward && tx_store.lacks_ancestor(tx.txid) && is_missing(&tx.txid) {
            tx_store.add_ancestor(tx.txid, tx.inputs);
        }
    }
}

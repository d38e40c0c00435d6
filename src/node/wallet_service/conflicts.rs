//! Finds the blocks that double-spend the non-wallet inputs of wallet transactions. Such a block
//! may involve no wallet address, so a rescan skips it.

use quarry_core::primitives::Txid;

use super::active_chain::is_in_chain_of;
use super::context::WalletContext;
use super::error::{Error, db_read};
use crate::wallet::{BlockConflict, TxStore};

/// Adds to the store the conflicts of `txids` that it has not seen.
pub(super) fn find_conflicts(
    context: &WalletContext,
    tx_store: &mut TxStore,
    txids: &[Txid],
) -> Result<(), Error> {
    let view = context.reader().view();
    for txid in txids {
        for point in tx_store.unchecked_inputs(txid) {
            context.check_shutdown()?;
            let Some(found) = db_read(view.spender(&point))? else {
                continue;
            };
            let spender = found.tx.txid();
            let conflict = BlockConflict::new(point, spender, (found.block, found.height));
            // The store sees a block above its tip when it connects that block.
            if spender != *txid && is_in_chain_of(context, tx_store.tip().0, &conflict) {
                tx_store.add_conflicts(txid, [conflict]);
            }
        }
    }
    Ok(())
}

//! Conflict detection for wallet transactions with foreign inputs. A block can double-spend such an
//! input without touching any wallet address, so normal sync would miss the conflict.

use crate::primitives::{BlockHash, OutPoint, Transaction, Txid};
use crate::wallet::{TxStatus, TxStore, Wallet};

use super::context::WalletContext;
use super::error::{Error, db_read};
use super::rescan::check_shutdown;

/// Marks outgoing transactions that are neither confirmed nor in the mempool as conflicted if a
/// block spent one of their foreign inputs. This frees their wallet inputs.
pub(crate) fn detect_foreign_conflicts(
    context: &WalletContext,
    wallet: &Wallet,
    tx_store: &mut TxStore,
) {
    let (reader, chain) = (context.reader(), context.spec().chain_id());
    for sent in wallet.outgoing(&chain) {
        for input in &sent.tx.inputs {
            if tx_store.status(&sent.txid) != Some(TxStatus::Sent) {
                break;
            }
            if tx_store.output(&input.previous_output).is_some() {
                continue;
            }
            match conflicting_block(context, input.previous_output, sent.txid) {
                // Only use blocks on the store's own chain, so that it sees their disconnection.
                Ok(Some((hash, height)))
                    if reader.ancestor(&tx_store.tip().0, height) == Some(hash) =>
                {
                    tx_store.mark_conflicted(&sent.txid, (hash, height));
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(%error, "cannot look up an input of a wallet transaction")
                }
            }
        }
    }
}

/// The hash and height of the active-chain block in which a transaction other than `wallet_txid`
/// spends `point`.
fn conflicting_block(
    context: &WalletContext,
    point: OutPoint,
    wallet_txid: Txid,
) -> Result<Option<(BlockHash, u32)>, Error> {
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
    let history = db_read(reader.address_history(&owner, parent.height))?;
    // Search newest first, as the coin was unspent when the wallet transaction was sent. Grouping
    // by height reads each block once.
    for entries in history.chunk_by(|one, next| one.0 == next.0).rev() {
        check_shutdown(context)?;
        let height = entries[0].0;
        let Some(hash) = reader.hash_at(height) else {
            continue;
        };
        let Some(block) = db_read(reader.block(&hash))? else {
            continue;
        };
        let spends = |tx: &&Transaction| tx.inputs.iter().any(|it| it.previous_output == point);
        if let Some(spender) = block.transactions.iter().find(spends) {
            return Ok((spender.txid() != wallet_txid).then_some((hash, height)));
        }
    }
    Ok(None)
}

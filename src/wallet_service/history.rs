//! Saves the transaction store's records to the wallet's history, and restores them.

use itertools::Itertools;

use crate::primitives::{Block, BlockHash, PubkeyHash, Txid};
use crate::wallet::{Outgoing, TxRecord, TxStatus, TxStore, Wallet};

use super::context::WalletContext;
use super::error::{Error, db_read};
use super::rebroadcast::record_outgoing;
use super::rescan::{check_shutdown, is_in_chain_of};

/// Records per write. This bounds memory when a wallet's whole history is saved at once.
const BATCH_SIZE: usize = 1_000;

/// Adds the history and the journal to a store that has just scanned the chain. The journal comes
/// last, because it is written first and may be ahead after a crash.
pub(super) fn restore(
    context: &WalletContext,
    wallet: &Wallet,
    tx_store: &mut TxStore,
    owns: &dyn Fn(&PubkeyHash) -> bool,
) -> Result<(), Error> {
    let (chain, (tip, _)) = (context.spec().chain_id(), tx_store.tip());
    let records = wallet.history(chain)?.map(|record| -> Result<_, Error> {
        check_shutdown(context)?;
        let mut record = record?;
        let conflicts = &mut record.conflicts;
        conflicts.retain(|conflict| is_in_chain_of(context, tip, conflict));
        Ok(record)
    });
    records.process_results(|records| tx_store.restore(records, owns))?;
    for sent in wallet.outgoing(&chain) {
        tx_store.add_sent_tx(&sent.tx, sent.txid, sent.time, sent.abandoned, owns);
    }
    Ok(())
}

/// Writes the records that are new or have changed.
pub(super) fn save(
    context: &WalletContext,
    wallet: &mut Wallet,
    tx_store: &mut TxStore,
) -> Result<(), Error> {
    let mut block: Option<(BlockHash, Block)> = None;
    let mut read = |hash: BlockHash, index: u32| -> Result<_, Error> {
        if block.as_ref().is_none_or(|(cached, _)| *cached != hash) {
            block = db_read(context.reader().block(&hash))?.map(|block| (hash, block));
        }
        let block = block.as_ref();
        Ok(block.and_then(|(_, block)| block.transactions.get(index as usize).cloned()))
    };
    for batch in tx_store.unsaved().chunks(BATCH_SIZE) {
        let (mut records, mut outgoing) = (Vec::new(), Vec::new());
        for txid in batch {
            if let Some(record) = tx_store.record(txid, &mut read)? {
                outgoing.extend(journal_update(context, wallet, tx_store, txid, &record));
                records.push(record);
            }
        }
        if !outgoing.is_empty() {
            record_outgoing(context, wallet, tx_store, &outgoing)?;
        }
        wallet.append_history(context.spec().chain_id(), &records)?;
    }
    tx_store.mark_saved();
    Ok(())
}

/// Returns the journal entry that a record calls for. Without a node, the wallet knows from the
/// journal alone which coins are reserved, so it also lists spends that were broadcast elsewhere.
fn journal_update(
    context: &WalletContext,
    wallet: &Wallet,
    tx_store: &TxStore,
    txid: &Txid,
    record: &TxRecord,
) -> Option<Outgoing> {
    if let Some(sent) = wallet.outgoing_payment(&context.spec().chain_id(), txid) {
        return (sent.abandoned != record.abandoned).then(|| Outgoing {
            abandoned: record.abandoned,
            ..sent.clone()
        });
    }
    let known = tx_store.transaction(txid)?;
    let is_pending = known.place == TxStatus::Mempool && known.is_outgoing();
    is_pending.then(|| Outgoing::new((*record.tx).clone(), record.seen))
}

//! Saves the transaction store's records to the wallet's history, and restores them.

use quarry_core::primitives::{Block, BlockHash, ChainId, PubkeyHash, Txid};
use quarry_core::util::log;
use quarry_core::util::progress::ProgressLog;

use super::abandoned::share_abandoned;
use super::active_chain::is_in_chain_of;
use super::context::WalletContext;
use super::error::{Error, db_read};
use super::index::Index;
use super::journal::record_outgoing;
use crate::{Outgoing, TxRecord, TxStatus, TxStore, Wallet, WalletTx};

/// The rewards that a rescan saves as it reads their blocks, so that [`save`] need not read them again.
pub(super) struct NewRewards {
    /// Unset if the unread part of the history may have them already, or if it cannot be written.
    is_enabled: bool,
    found: Vec<(Txid, TxRecord)>,
}

impl NewRewards {
    pub(super) fn start(
        context: &WalletContext,
        wallet: &Wallet,
        index: &mut Index,
    ) -> Result<Self, Error> {
        if let Some(offset) = index.restored
            && wallet.history(context.spec().chain_id(), offset)?.next().is_none()
        {
            index.restored = None;
        }
        Ok(Self { is_enabled: index.restored.is_none(), found: Vec::new() })
    }

    /// Takes the block that the store has just connected.
    pub(super) fn add(&mut self, tx_store: &TxStore, mut block: Block) {
        if self.is_enabled
            && let Some(txid) = tx_store.unsaved_reward()
        {
            let record = TxRecord {
                tx: block.transactions.swap_remove(0).into(),
                seen: block.header.time.into(),
                abandoned: false,
                conflicts: Vec::new(),
            };
            self.found.push((txid, record));
        }
    }

    /// Call this before each checkpoint. After a failure, [`save`] tries again and reports it.
    pub(super) fn save(
        &mut self,
        context: &WalletContext,
        wallet: &Wallet,
        tx_store: &mut TxStore,
    ) {
        let (txids, records): (Vec<_>, Vec<_>) = self.found.drain(..).unzip();
        self.is_enabled &= records.is_empty()
            || wallet.append_history(context.spec().chain_id(), &records).is_ok();
        for txid in txids.iter().filter(|_| self.is_enabled) {
            tx_store.mark_reward_saved(txid);
        }
    }
}

/// Adds the history and the journal to a store that has just scanned the chain. The journal comes
/// last, because it is written first and may be ahead after a crash.
pub(super) fn restore(
    context: &WalletContext,
    wallet: &Wallet,
    (tx_store, index): (&mut TxStore, &mut Index),
    owns: &dyn Fn(&PubkeyHash) -> bool,
) -> Result<(), Error> {
    let (chain, (tip, _)) = (context.spec().chain_id(), tx_store.tip());
    let (mut progress, size) = (ProgressLog::start(), wallet.history_file().size());
    for line in wallet.history(chain, index.restored.unwrap_or(size))? {
        context.check_shutdown()?;
        let (offset, mut record) = line?;
        index.restored = Some(offset);
        index.checkpoint_if_due(wallet, tx_store)?;
        let conflicts = &mut record.conflicts;
        conflicts.retain(|conflict| is_in_chain_of(context, tip, conflict));
        tx_store.restore(record, owns);
        progress.log("reading the wallet's history", offset, size);
    }
    index.finish_restore(tx_store);
    tx_store.finish_restore();
    for sent in wallet.outgoing(&chain) {
        tx_store.add_sent_tx(&sent.tx, sent.txid, sent.time, sent.abandoned, owns);
    }
    Ok(())
}

/// Writes the records that are new or have changed, and any checkpoint that is due.
pub(super) fn save(
    context: &WalletContext,
    wallet: &mut Wallet,
    (tx_store, index): (&mut TxStore, &mut Index),
) -> Result<(), Error> {
    let (mut progress, total) = (ProgressLog::start(), tx_store.transaction_count() as u64);
    let mut done = 0;
    // Each round shortens the list of unsaved transactions.
    loop {
        let batch = tx_store.unsaved();
        index.check()?;
        if batch.is_empty() {
            return index.checkpoint_if_due(wallet, tx_store);
        }
        if done > 0 {
            context.check_shutdown()?;
            progress.log("writing the wallet's history", done, total);
        }
        save_batch(context, wallet, tx_store, &batch)?;
        for known in &batch {
            tx_store.mark_saved(&known.txid, &known.place);
        }
        index.checkpoint_if_due(wallet, tx_store)?;
        done += batch.len() as u64;
    }
}

fn save_batch(
    context: &WalletContext,
    wallet: &mut Wallet,
    tx_store: &TxStore,
    batch: &[WalletTx],
) -> Result<(), Error> {
    let mut block: Option<(BlockHash, Block)> = None;
    let mut read = |(hash, height): (BlockHash, u32), index: u32| -> Result<_, Error> {
        if block.as_ref().is_none_or(|(cached, _)| *cached != hash) {
            block = db_read(context.reader().block_at(&hash, height))?.map(|block| (hash, block));
        }
        let block = block.as_ref();
        Ok(block.and_then(|(_, block)| block.transactions.get(index as usize).cloned()))
    };
    let (mut records, mut outgoing) = (Vec::new(), Vec::new());
    let mut newly_abandoned = Vec::new();
    let chain = context.spec().chain_id();
    for known in batch {
        if let Some(record) = tx_store.record(known, &mut read)? {
            // What the journal has abandoned already is shared, or has come from another name.
            let sent = wallet.outgoing_payment(&chain, &known.txid);
            if record.abandoned && sent.is_none_or(|sent| !sent.abandoned) {
                newly_abandoned.push(known.txid);
            }
            outgoing.extend(journal_update(&chain, wallet, known, &record));
            records.push(record);
        }
    }
    // The unusable files of another name must not stop this one.
    if let Err(error) = share_abandoned(context, wallet, tx_store, &newly_abandoned) {
        log::warn!(%error, "cannot abandon a payment under another name of this wallet");
    }
    if !outgoing.is_empty() {
        record_outgoing(context, wallet, tx_store, &outgoing, None)?;
    }
    Ok(wallet.append_history(chain, &records)?)
}

/// Returns the journal entry that a record calls for. Rebroadcasts read only the
/// journal, so it also lists spends that were broadcast elsewhere.
fn journal_update(
    chain: &ChainId,
    wallet: &Wallet,
    known: &WalletTx,
    record: &TxRecord,
) -> Option<Outgoing> {
    if let Some(sent) = wallet.outgoing_payment(chain, &known.txid) {
        return (sent.abandoned != record.abandoned)
            .then(|| Outgoing { abandoned: record.abandoned, ..sent.clone() });
    }
    let is_pending = known.place == TxStatus::Mempool && known.is_outgoing();
    is_pending.then(|| Outgoing::new((*record.tx).clone(), record.seen))
}

//! Saves the transaction store's records to the wallet's history, and restores them.
//!
//! The *history* is the append-only file with a record of each wallet transaction. It keeps what a
//! rescan cannot recover, such as the time first seen. The *journal* is the wallet's file of
//! outgoing transactions and idempotency keys. A *reward* is a coinbase transaction.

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

/// The rewards that a rescan saves as it reads their blocks, so that [`save`] need not read them
/// again.
pub(super) struct NewRewards {
    /// Whether rewards are saved here. It is `false` if the part of the history that has not been
    /// restored yet may already contain them, or after a write has failed.
    is_enabled: bool,
    pending: Vec<(Txid, TxRecord)>,
}

impl NewRewards {
    /// Starts an empty queue. If the history has nothing left to restore, this also notes that in
    /// `index`.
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
        Ok(Self { is_enabled: index.restored.is_none(), pending: Vec::new() })
    }

    /// Queues the reward of the block that the store has just connected, if its record is unsaved.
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
            self.pending.push((txid, record));
        }
    }

    /// Writes the queued rewards. Call this before each checkpoint. After a failure, the function
    /// [`save`] tries again and reports the error.
    pub(super) fn save(
        &mut self,
        context: &WalletContext,
        wallet: &Wallet,
        tx_store: &mut TxStore,
    ) {
        let (txids, records): (Vec<_>, Vec<_>) = self.pending.drain(..).unzip();
        if !records.is_empty()
            && wallet.append_history(context.spec().chain_id(), &records).is_err()
        {
            self.is_enabled = false;
        }
        if self.is_enabled {
            for txid in &txids {
                tx_store.mark_reward_saved(txid);
            }
        }
    }
}

/// Adds the history and the journal to a store that has just scanned the chain. The journal comes
/// last, because it is written first and may be ahead after a crash.
pub(super) fn restore(
    context: &WalletContext,
    wallet: &Wallet,
    tx_store: &mut TxStore,
    index: &mut Index,
    owns: &dyn Fn(&PubkeyHash) -> bool,
) -> Result<(), Error> {
    let chain = context.spec().chain_id();
    let tip = tx_store.tip_hash();
    let mut progress = ProgressLog::start();
    let size = wallet.history_file().size();
    for line in wallet.history(chain, index.restored.unwrap_or(size))? {
        context.check_shutdown()?;
        let (offset, mut record) = line?;
        index.restored = Some(offset);
        index.checkpoint_if_due(wallet, tx_store)?;
        record.conflicts.retain(|conflict| is_in_chain_of(context, tip, conflict));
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
    tx_store: &mut TxStore,
    index: &mut Index,
) -> Result<(), Error> {
    let mut progress = ProgressLog::start();
    let total = tx_store.transaction_count() as u64;
    let mut saved_count = 0;
    // Each round shortens the list of unsaved transactions.
    loop {
        let batch = tx_store.unsaved();
        index.check()?;
        if batch.is_empty() {
            return index.checkpoint_if_due(wallet, tx_store);
        }
        if saved_count > 0 {
            context.check_shutdown()?;
            progress.log("writing the wallet's history", saved_count, total);
        }
        save_batch(context, wallet, tx_store, &batch)?;
        for tx in &batch {
            tx_store.mark_saved(&tx.txid, &tx.status);
        }
        index.checkpoint_if_due(wallet, tx_store)?;
        saved_count += batch.len() as u64;
    }
}

/// Appends the records of `batch` to the history, after updating the journal to match them.
fn save_batch(
    context: &WalletContext,
    wallet: &mut Wallet,
    tx_store: &TxStore,
    batch: &[WalletTx],
) -> Result<(), Error> {
    // A batch is in chain order, so caching one block is enough.
    let mut cache: Option<(BlockHash, Block)> = None;
    let mut read = |(hash, height): (BlockHash, u32), index: u32| -> Result<_, Error> {
        if cache.as_ref().is_none_or(|(cached_hash, _)| *cached_hash != hash) {
            cache = db_read(context.reader().block_at(&hash, height))?.map(|block| (hash, block));
        }
        Ok(cache.as_ref().and_then(|(_, block)| block.transactions.get(index as usize).cloned()))
    };

    let mut records = Vec::new();
    let mut outgoing = Vec::new();
    let mut newly_abandoned = Vec::new();
    let chain = context.spec().chain_id();
    for tx in batch {
        if let Some(record) = tx_store.record(tx, &mut read)? {
            // If the journal has the abandonment already, it has been shared with the wallet's
            // other names, or has come from one of them.
            let sent = wallet.outgoing_payment(&chain, &tx.txid);
            if record.abandoned && sent.is_none_or(|sent| !sent.abandoned) {
                newly_abandoned.push(tx.txid);
            }
            outgoing.extend(journal_update(&chain, wallet, tx, &record));
            records.push(record);
        }
    }

    // Unusable files under another name must not keep this wallet from saving.
    if let Err(error) = share_abandoned(context, wallet, tx_store, &newly_abandoned) {
        log::warn!(%error, "cannot abandon a payment under another name of this wallet");
    }
    if !outgoing.is_empty() {
        let payment_id = None;
        record_outgoing(context, wallet, tx_store, &outgoing, payment_id)?;
    }
    Ok(wallet.append_history(chain, &records)?)
}

/// Returns the journal entry to write for a transaction, if any: either its abandonment has
/// changed, or it is an outgoing mempool transaction that the journal lacks. The latter was
/// broadcast elsewhere, and is added because rebroadcasts read only the journal.
fn journal_update(
    chain: &ChainId,
    wallet: &Wallet,
    tx: &WalletTx,
    record: &TxRecord,
) -> Option<Outgoing> {
    if let Some(sent) = wallet.outgoing_payment(chain, &tx.txid) {
        return (sent.abandoned != record.abandoned)
            .then(|| Outgoing { abandoned: record.abandoned, ..sent.clone() });
    }
    let is_pending = tx.status == TxStatus::Mempool && tx.is_outgoing();
    is_pending.then(|| Outgoing::new((*record.tx).clone(), record.seen))
}

//! Rebroadcasts or abandons outgoing transactions.
//!
//! A transaction is *inactive* if it is neither confirmed nor in the mempool. The *journal* is the
//! wallet's file of outgoing transactions and idempotency keys.

use std::collections::HashSet;

use quarry_chain::events::{ChainEvent, Event, MempoolEvent, RemovalReason};
use quarry_core::consensus::{RuleError, is_final};
use quarry_core::primitives::{Transaction, Txid};
use quarry_core::util::log;
use quarry_mempool::RejectError;

use super::abandoned::share_abandoned;
use super::context::WalletContext;
use super::error::Error;
use super::fate::cancelled_by;
use super::history;
use super::open::OpenWallet;
use crate::{TxStatus, TxStore, Wallet};

/// Whether the journal has a payment that the chain lacks. This needs no sync of the wallet.
pub(super) fn has_unconfirmed(context: &WalletContext, wallet: &Wallet) -> bool {
    wallet.outgoing(&context.spec().chain_id()).any(|sent| {
        !sent.abandoned
            && sent.replaced_by.is_none()
            && matches!(context.reader().transaction(&sent.txid), Ok(None))
    })
}

/// Decides when a wallet's inactive outgoing transactions are submitted again.
///
/// Each is tried after every tip change, unless it is paused. The schedule follows events and does
/// not compare tips, because a transaction can lose and regain its finality between two syncs.
#[derive(Debug, Default)]
pub(super) struct Rebroadcaster {
    /// Whether the next [`run`](Self::run) looks for transactions to submit.
    is_due: bool,
    /// Transactions that the mempool evicted, or rejected for a reason other than a lock time. They
    /// wait for [`retry_all`](Self::retry_all), which leaves the user time to abandon them.
    paused: HashSet<Txid>,
    /// Transactions whose rejection has been logged.
    reported: HashSet<Txid>,
}

impl Rebroadcaster {
    /// Makes the next [`run`](Self::run) try every inactive outgoing transaction.
    pub(super) fn retry_all(&mut self) {
        self.is_due = true;
        self.paused.clear();
    }

    /// Updates the schedule after a chain or mempool event.
    pub(super) fn observe(&mut self, event: &Event, tx_store: &TxStore) {
        match event {
            Event::Chain(ChainEvent::Disconnected { .. }) => self.retry_all(),
            Event::Chain(ChainEvent::TipChanged { .. }) => self.is_due = true,
            Event::Mempool(MempoolEvent::Removed { txid, reason }) => match reason {
                // The removal can be published after the block that makes the transaction final.
                RemovalReason::Reorg => self.is_due = true,
                RemovalReason::Evicted | RemovalReason::Expired => {
                    if tx_store.status(txid).is_some() {
                        self.paused.insert(*txid);
                    }
                }
                RemovalReason::Confirmed | RemovalReason::Conflict | RemovalReason::Replaced => {}
            },
            _ => {}
        }
    }

    /// Submits the transactions that are due, final and not cancelled. Returns whether the mempool
    /// accepted any.
    pub(super) fn run(
        &mut self,
        context: &WalletContext,
        wallet: &Wallet,
        tx_store: &TxStore,
    ) -> bool {
        if !self.is_due {
            return false;
        }

        let chain = context.spec().chain_id();
        let tip = context.reader().parent_context();
        // These tests run for every waiting transaction after every block, so they must be cheap.
        let is_ready = |txid: &Txid, tx: &Transaction| {
            is_final(tx, tip.height.saturating_add(1), tip.median_time_past)
                && !self.paused.contains(txid)
                && tx_store.missing_ancestor(txid).is_none()
        };
        let ready: Vec<_> = tx_store.rebroadcast_candidates_where(is_ready).collect();

        let mut accepted = HashSet::new();
        for (txid, tx) in ready {
            let mut parents = tx.inputs.iter().map(|input| input.previous_output.txid);
            let lacks_parent =
                parents.any(|parent| is_inactive(tx_store, &parent) && !accepted.contains(&parent));
            if lacks_parent || cancelled_by(wallet, chain, tx_store, &txid).is_some() {
                continue;
            }
            match context.mempool.resubmit_blocking(tx.clone()) {
                Ok(result) => {
                    if result.is_new {
                        accepted.insert(txid);
                    }
                }
                // A later block can end these two rejections, so they do not pause the transaction.
                Err(RejectError::Rule(RuleError::ImmatureCoinbase { .. })) => {}
                Err(error) if is_premature(&error) => {}
                Err(error) => {
                    self.paused.insert(txid);
                    if self.reported.insert(txid) {
                        log::info!(
                            %txid,
                            %error,
                            "cannot rebroadcast a wallet transaction; will retry every minute"
                        );
                    }
                }
            }
        }
        // A child that was first seen before its parent is submitted by the next run.
        self.is_due = !accepted.is_empty();
        self.is_due
    }
}

/// Whether the store has a transaction that is neither confirmed nor in the mempool.
fn is_inactive(tx_store: &TxStore, txid: &Txid) -> bool {
    let status = tx_store.status(txid);
    status.is_some_and(|status| !status.is_confirmed() && status != TxStatus::Mempool)
}

/// Whether the mempool rejected a transaction for an absolute or relative lock time.
pub(super) const fn is_premature(error: &RejectError) -> bool {
    matches!(
        error,
        RejectError::NotFinal { .. } | RejectError::Rule(RuleError::SequenceLock { .. })
    )
}

/// Abandons a transaction that is neither confirmed nor in the mempool, freeing its inputs.
pub fn abandon(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
    txid: &Txid,
) -> Result<(), Error> {
    let tx = open.tx_store.transaction(txid).ok_or(Error::UnknownTransaction)?;
    if tx.status == TxStatus::Abandoned {
        // The transaction may have this status only because it descends from a coinbase that the
        // chain lacks. Marking it keeps it abandoned even if that coinbase returns.
        if !tx.is_coinbase {
            open.tx_store.mark_abandoned(txid);
        }
        return history::save(context, open.wallet, open.tx_store, open.index);
    }

    let abandoned = open.tx_store.abandon_set(txid);
    if abandoned.is_empty() {
        return Err(Error::NotAbandonable);
    }
    // Persist first, so that the inputs are not freed unless a restart would free them too.
    share_abandoned(context, open.wallet, open.tx_store, &abandoned)?;
    open.wallet.abandon(&open.chain, &abandoned)?;
    open.tx_store.abandon(txid);
    history::save(context, open.wallet, open.tx_store, open.index)
}

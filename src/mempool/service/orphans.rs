//! Orphan reprocessing: stores orphans and revalidates them when their parents arrive.

use std::sync::Arc;

use quarry_chain::Clock;
use quarry_core::primitives::{Block, Txid};
use quarry_core::util::log;

use super::batch::{Batch, BatchItem, Origin};
use super::command::{Accepted, Mode, TxSource};
use crate::entry::{AdmissionKind, Arrival};
use crate::error::RejectError;
use crate::orphanage::{EXPIRY, Orphanage, PeerName};

/// Feeds orphans back into validation, one batch at a time.
#[derive(Default)]
pub(super) struct OrphanProcessor {
    pub(super) orphanage: Orphanage,
    /// Whether a batch of orphans is being validated.
    in_flight: bool,
}

impl OrphanProcessor {
    /// Returns whether orphans are queued and no batch of them is in flight.
    pub(super) fn is_ready(&self) -> bool {
        !self.in_flight && self.orphanage.has_ready()
    }

    /// Records that the batch from `next_batch` has been validated, so that the next can start.
    pub(super) const fn batch_done(&mut self) {
        self.in_flight = false;
    }

    /// Updates the orphanage after a batch: stores peers' transactions with missing inputs, queues
    /// the children of accepted transactions, and removes rejected orphans.
    pub(super) fn after_batch(
        &mut self,
        batch: &Batch,
        results: &[Result<Accepted, RejectError>],
        clock: &Clock,
    ) {
        if batch.mode == Mode::DryRun {
            return;
        }
        let now = clock();
        for (item, result) in batch.items.iter().zip(results) {
            match (result, &batch.origin) {
                (Ok(accepted), _) if accepted.is_new => self.orphanage.on_accepted(&item.txid),
                (Ok(_), _) => self.orphanage.on_resubmitted(&item.txid),
                (Err(error), Origin::Submitted(TxSource::Peer(peer), _)) => {
                    self.store_if_orphan(item, error, peer, now);
                }
                (Err(error), Origin::Orphans) => self.on_orphan_rejected(&item.txid, error),
                (Err(_), Origin::Submitted(TxSource::Local, _) | Origin::Restore) => {}
            }
        }
    }

    /// Stores a peer's rejected transaction if it only lacks a parent.
    fn store_if_orphan(
        &mut self,
        item: &BatchItem,
        error: &RejectError,
        peer: &PeerName,
        now: u64,
    ) {
        // Only recent transactions are stored. An orphan later enters the mempool as a new arrival,
        // which would restart the expiry of an old transaction. Mempool sync downloads an old
        // transaction again instead, together with its age.
        let is_recent = now < item.arrival.time.saturating_add(EXPIRY);
        if is_recent && matches!(error, RejectError::MissingInputs { .. }) {
            self.orphanage.insert(item.txid, Arc::clone(&item.tx), peer, now);
        }
    }

    /// Removes an orphan that failed revalidation, unless another of its parents is still missing.
    fn on_orphan_rejected(&mut self, txid: &Txid, error: &RejectError) {
        if matches!(error, RejectError::MissingInputs { .. }) {
            return;
        }
        // An honest peer validates what it relays, so spend no more signature checks on this peer's
        // orphans.
        if error.is_misbehavior()
            && let Some(peer) = self.orphanage.peer_of(txid)
        {
            log::debug!(%peer, %error, "invalid orphan; dropping all orphans from this peer");
            self.orphanage.remove_peer(&peer);
        }
        self.orphanage.remove(txid);
    }

    /// Removes the orphans that a block confirms, and queues those whose parents it confirms.
    pub(super) fn after_block(&mut self, txids: &[Txid]) {
        if self.orphanage.is_empty() {
            return;
        }
        for txid in txids {
            self.orphanage.on_accepted(txid);
        }
    }

    /// Queues the orphans that may spend the coins which a disconnected block had spent.
    pub(super) fn after_disconnect(&mut self, block: &Block) {
        if self.orphanage.is_empty() {
            return;
        }
        for input in block.transactions.iter().flat_map(|tx| &tx.inputs) {
            self.orphanage.on_accepted(&input.previous_output.txid);
        }
    }

    /// Dequeues the next batch of orphans to revalidate, and marks it as in flight.
    pub(super) fn next_batch(&mut self, now: u64) -> Vec<BatchItem> {
        let to_item = |(txid, tx)| BatchItem {
            txid,
            tx,
            arrival: Arrival {
                time: now,
                local: false,
                // Gossip did not forward the batch that carried the orphan, because not all of it
                // was accepted.
                relay: true,
                is_manual: false,
                kind: AdmissionKind::New,
                max_fee_rate: None,
            },
        };
        let items: Vec<BatchItem> = self.orphanage.next_batch().into_iter().map(to_item).collect();
        self.in_flight = !items.is_empty();
        items
    }
}

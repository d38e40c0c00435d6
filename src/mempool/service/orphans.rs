//! Orphan reprocessing: stores orphans and revalidates them when their parents arrive.

use quarry_chain::Clock;
use quarry_core::primitives::{Block, Txid};
use quarry_core::util::log;

use super::batch::{Batch, BatchItem, Origin};
use super::handle::{Accepted, Mode, TxSource};
use crate::entry::{AdmissionKind, Arrival};
use crate::error::RejectError;
use crate::orphanage::{EXPIRY, Orphanage};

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
                (Ok(accepted), _) => self.orphanage.on_accepted(&item.txid, accepted.newly),
                (
                    Err(RejectError::MissingInputs { .. }),
                    Origin::Submitted(TxSource::Peer(peer), _),
                ) if now < item.arrival.time.saturating_add(EXPIRY) => {
                    // An adopted orphan counts as new, so an old download is repeated instead.
                    let tx = std::sync::Arc::clone(&item.tx);
                    self.orphanage.insert(item.txid, tx, peer, now);
                }
                // Another parent is still missing, so keep the orphan.
                (Err(RejectError::MissingInputs { .. }), Origin::Orphans) => {}
                (Err(error), Origin::Orphans) => {
                    // An honest peer validates what it relays, so spend no more signature checks on
                    // this peer's orphans.
                    let peer = self.orphanage.peer_of(&item.txid);
                    if let Some(peer) = peer.filter(|_| error.is_misbehavior()) {
                        log::debug!(%peer, %error, "invalid orphan; dropping all orphans from this peer");
                        self.orphanage.remove_peer(&peer);
                    }
                    self.orphanage.remove(&item.txid);
                }
                (Err(_), Origin::Submitted(..) | Origin::Restore) => {}
            }
        }
    }

    /// Removes the orphans that a block confirms, and queues those whose parents it confirms.
    pub(super) fn after_block(&mut self, txids: &[Txid]) {
        if self.orphanage.len() == 0 {
            return;
        }
        for txid in txids {
            self.orphanage.on_accepted(txid, true);
        }
    }

    /// Queues the orphans that may spend the coins which a disconnected block had spent.
    pub(super) fn after_disconnect(&mut self, block: &Block) {
        if self.orphanage.len() == 0 {
            return;
        }
        for input in block.transactions.iter().flat_map(|tx| &tx.inputs) {
            self.orphanage.on_accepted(&input.previous_output.txid, true);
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
                by_hand: false,
                kind: AdmissionKind::New,
                max_fee_rate: None,
            },
        };
        let items: Vec<BatchItem> = self.orphanage.next_batch().into_iter().map(to_item).collect();
        self.in_flight = !items.is_empty();
        items
    }
}

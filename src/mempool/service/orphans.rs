//! Orphans: kept when they come, judged again when what they spend from has come.

use super::Task;
use super::batch::{Batch, BatchItem, Origin};
use crate::mempool::entry::{AdmissionKind, Arrival};
use crate::mempool::error::{MempoolError, RejectError};
use crate::mempool::service::handle::{Accepted, Mode, TxSource};
use crate::primitives::Block;

impl Task {
    /// Updates the orphanage after a batch: stores peers' transactions with missing inputs, queues
    /// the children of accepted transactions, and removes rejected orphans.
    pub(super) fn orphans_after_batch(
        &mut self,
        batch: &Batch,
        answers: &[Result<Accepted, RejectError>],
    ) {
        if batch.mode == Mode::DryRun {
            return;
        }
        let now = (self.clock)();
        for (item, result) in batch.items.iter().zip(answers) {
            match (result, &batch.origin) {
                (Ok(accepted), _) => self.orphans.on_accepted(&item.txid, accepted.newly),
                (
                    Err(RejectError::MissingInputs { .. }),
                    Origin::Submitted(TxSource::Peer(peer), _),
                ) => {
                    let tx = std::sync::Arc::clone(&item.tx);
                    self.orphans.insert(item.txid, tx, peer, now);
                }
                // Another parent is still missing, so keep the orphan.
                (Err(RejectError::MissingInputs { .. }), Origin::Orphans) => {}
                (Err(error), Origin::Orphans) => {
                    // An honest peer validates what it relays, so spend no more signature checks on
                    // this peer's orphans.
                    let peer = self.orphans.peer_of(&item.txid);
                    if let Some(peer) = peer.filter(|_| error.is_misbehavior()) {
                        tracing::debug!(%peer, %error, "invalid orphan; dropping all orphans from this peer");
                        self.orphans.remove_peer(&peer);
                    }
                    self.orphans.remove(&item.txid);
                }
                (Err(_), Origin::Submitted(..) | Origin::Restore) => {}
            }
        }
    }

    /// Removes the orphans that a block confirms, and queues those whose parents it confirms.
    pub(super) fn orphans_after_block(&mut self, block: &Block) {
        if self.orphans.len() == 0 {
            return;
        }
        for tx in &block.transactions {
            self.orphans.on_accepted(&tx.txid(), true);
        }
    }

    /// Dequeues the next batch of orphans to revalidate, and marks it as in flight.
    pub(super) async fn adopt(&mut self) -> Result<(), MempoolError> {
        let now = (self.clock)();
        let to_item = |(txid, tx)| BatchItem {
            txid,
            tx,
            arrival: Arrival {
                time: now,
                local: false,
                // Gossip did not forward the batch that carried the orphan, because not all of it
                // was accepted.
                relay: true,
                kind: AdmissionKind::New,
                max_fee_rate: None,
            },
        };
        let items: Vec<BatchItem> = self.orphans.next_batch().into_iter().map(to_item).collect();
        if items.is_empty() {
            return Ok(());
        }
        self.adopting = true;
        self.begin(items, Mode::Each, Origin::Orphans).await
    }
}

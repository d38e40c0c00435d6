//! Orphans: kept when they come, judged again when what they spend from has come.

use super::Task;
use super::intake::{Arriving, Batch, Purpose};
use crate::mempool::entry::{Arrival, Occasion};
use crate::mempool::error::{MempoolError, RejectError};
use crate::mempool::handle::{Accepted, Mode, TxSource};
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
        for (item, answer) in batch.items.iter().zip(answers) {
            match (answer, &batch.purpose) {
                (Ok(accepted), _) => self.orphans.taken(&item.txid, accepted.newly),
                (
                    Err(RejectError::MissingInputs { .. }),
                    Purpose::Answer(TxSource::Peer(peer), _),
                ) => {
                    let tx = std::sync::Arc::clone(&item.tx);
                    self.orphans.keep(item.txid, tx, peer, now);
                }
                // Another parent is still missing, so keep the orphan.
                (Err(RejectError::MissingInputs { .. }), Purpose::Adopt) => {}
                (Err(error), Purpose::Adopt) => {
                    // An honest peer validates what it relays, so spend no more signature checks on
                    // this peer's orphans.
                    let peer = self.orphans.peer_of(&item.txid);
                    if let Some(peer) = peer.filter(|_| error.is_senders_fault()) {
                        tracing::debug!(%peer, %error, "invalid orphan; dropping all orphans from this peer");
                        self.orphans.forget_peer(&peer);
                    }
                    self.orphans.remove(&item.txid);
                }
                (Err(_), Purpose::Answer(..) | Purpose::Restore) => {}
            }
        }
    }

    /// Removes the orphans that a block confirms, and queues those whose parents it confirms.
    pub(super) fn orphans_after_block(&mut self, block: &Block) {
        if self.orphans.len() == 0 {
            return;
        }
        for tx in &block.transactions {
            self.orphans.taken(&tx.txid(), true);
        }
    }

    /// Dequeues the next batch of orphans to revalidate, and marks it as in flight.
    pub(super) async fn adopt(&mut self) -> Result<(), MempoolError> {
        let now = (self.clock)();
        let arriving = |(txid, tx)| Arriving {
            txid,
            tx,
            arrival: Arrival {
                time: now,
                local: false,
                // Gossip did not forward the batch that carried the orphan, because not all of it
                // was accepted.
                relay: true,
                occasion: Occasion::New,
                max_fee_rate: None,
            },
        };
        let items: Vec<Arriving> = self
            .orphans
            .next_portion()
            .into_iter()
            .map(arriving)
            .collect();
        if items.is_empty() {
            return Ok(());
        }
        self.adopting = true;
        self.begin(items, Mode::Each, Purpose::Adopt).await
    }
}

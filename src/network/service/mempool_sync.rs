//! Payments that passed before we were there: asked for as `network::missed` says, and told to those who ask.

use std::sync::Arc;

use libp2p::PeerId;

use super::{Outgoing, Service, tx_validation};
use crate::{
    mempool::{Cursor, MempoolHandle},
    network::peers::Misbehavior,
    primitives::Transaction,
    wire::{Bookmark, Request, Response, WaitingTransactions, limits::MAX_WAITING_BYTES},
};

/// Maximum new transactions per page that we gossip. After a partition, other nodes may lack them;
/// but a freshly started node should not echo a whole mempool.
const ANNOUNCED: usize = 1_000;

impl Service {
    /// Requests mempool pages from peers that have our tip.
    pub(super) fn ask_mempools(&mut self, now: Duration) {
        if self.syncing.is_initial_block_download() {
            return;
        }
        let tip = self.chain.reader().tip().hash;
        let level = self.peers.iter().filter(|(_, peer)| {
            let status = peer.status.as_ref();
            status.is_some_and(|status| status.best_hash == tip)
        });
        let due = self.missed.due(now, level.map(|(_, peer)| peer.key));
        for (peer, after) in due {
            if let Some(id) = self.peers.by_key(peer) {
                self.send_request(id, Request::Mempool(after), Outgoing::Mempool);
            }
        }
    }

    /// Schedules a download of the mempool of a peer whose transactions we dropped or could not
    /// get.
    pub(super) fn lost_payments(&mut self, id: PeerId) {
        let now = self.now();
        if let Some(peer) = self.peers.get(&id) {
            self.missed.on_dropped(now, peer.key);
        }
    }

    /// Starts validating a page of a peer's mempool.
    pub(super) fn on_mempool_told(&mut self, id: PeerId, told: WaitingTransactions) {
        let mempool = self.mempool.clone();
        self.tasks
            .spawn(tx_validation::validate_mempool_page(mempool, id, told));
    }

    /// Handles the validation result of a mempool page.
    pub(super) fn on_missed(
        &mut self,
        id: PeerId,
        misbehavior: Option<Misbehavior>,
        new: Vec<Arc<Transaction>>,
        next: Option<Bookmark>,
    ) {
        tracing::debug!(peer = %id, new = new.len(), more = next.is_some(), "mempool page processed");
        if let Some(misbehavior) = misbehavior {
            self.punish(id, misbehavior);
            return;
        }
        let now = self.now();
        for transaction in new.into_iter().take(ANNOUNCED) {
            self.gossip.outbox.add(now, transaction);
        }
        if let Some(peer) = self.peers.get(&id) {
            self.missed.on_page(peer.key, next);
        }
    }
}

/// Builds the mempool page that follows `after`, of at most `budget` bytes. Blocking.
pub(super) fn serve(mempool: &MempoolHandle, after: Option<Bookmark>, room: usize) -> Response {
    let most = u64::try_from(room.min(MAX_WAITING_BYTES)).unwrap_or(u64::MAX);
    let portion = mempool.portion_blocking(after.map(Cursor::from_bytes), most);
    let transactions = portion.transactions.into_iter();
    Response::Mempool(WaitingTransactions {
        transactions: transactions.map(|(_, transaction)| transaction).collect(),
        next: portion.next.map(Cursor::to_bytes),
    })
}

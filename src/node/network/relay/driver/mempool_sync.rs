//! Drives mempool sync: requests pages of peers' mempools, and builds pages of ours.

use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use quarry_core::primitives::Transaction;
use quarry_core::util::log;

use super::transactions::TransactionRelay;
use super::tx_validation;
use crate::mempool::{Cursor, MempoolHandle};
use crate::network::context::{Context, Outgoing};
use crate::network::peers::Misbehavior;
use crate::network::relay::mempool_sync::MempoolSync;
use crate::network::sync::PeerKey;
use crate::wire::limits::MAX_MEMPOOL_PAGE_BYTES;
use crate::wire::{MempoolCursor, MempoolPage, Request, Response};

/// Maximum new transactions per page that we gossip. After a partition, other nodes may lack them;
/// but a freshly started node should not echo a whole mempool.
const MAX_ANNOUNCED_PER_PAGE: usize = 1_000;

/// Owns the mempool sync schedule and performs its requests.
#[derive(Default)]
pub(crate) struct MempoolSyncDriver {
    schedule: MempoolSync,
}

impl MempoolSyncDriver {
    /// Starts over, because any peer may have transactions that we lack.
    pub(crate) fn reset(&mut self) {
        self.schedule.reset();
    }

    /// Schedules a download from an allowed peer, whose link may be cut and healed at any rate.
    pub(crate) fn on_connected(&mut self, ctx: &Context, id: &PeerId) {
        if let Some(peer) = ctx.peers.get(id).filter(|_| ctx.is_allowed(id)) {
            self.schedule.expedite(peer.key);
        }
    }

    pub(crate) fn on_disconnected(&mut self, ctx: &Context, peer: PeerKey) {
        self.schedule.remove_peer(peer);
        // We miss all gossip until a peer connects.
        if ctx.peers.counts().0 == 0 {
            self.reset();
        }
    }

    /// Schedules a delayed retry of a request that got no response.
    pub(crate) fn on_timeout(&mut self, ctx: &Context, id: &PeerId) {
        if let Some(peer) = ctx.peers.get(id) {
            self.schedule.on_timeout(ctx.now(), peer.key);
        }
    }

    pub(crate) fn has_work(&self) -> bool {
        self.schedule.has_work()
    }

    /// Requests mempool pages from peers that have our tip.
    pub(crate) fn request_pages(&mut self, ctx: &mut Context, now: Duration) {
        let tip = ctx.chain.reader().tip().hash;
        let synced = ctx.peers.iter().filter(|(_, peer)| {
            let status = peer.status.as_ref();
            status.is_some_and(|status| status.best_hash == tip)
        });
        let due = self.schedule.due(now, synced.map(|(_, peer)| peer.key));
        for (peer, after) in due {
            if let Some(id) = ctx.peers.by_key(peer) {
                ctx.send_request(id, Request::Mempool(after), Outgoing::Mempool);
            }
        }
    }

    /// Schedules a download of the mempool of a peer whose transactions we dropped or could not
    /// get.
    pub(crate) fn on_transactions_dropped(&mut self, ctx: &Context, id: PeerId) {
        let now = ctx.now();
        if let Some(peer) = ctx.peers.get(&id) {
            self.schedule.on_dropped(now, peer.key);
        }
    }

    /// Handles the validation result of a mempool page.
    pub(crate) fn on_page_validated(
        &mut self,
        ctx: &mut Context,
        relay: &mut TransactionRelay,
        id: PeerId,
        misbehavior: Option<Misbehavior>,
        new: Vec<Arc<Transaction>>,
        next: Option<MempoolCursor>,
    ) {
        log::debug!(peer = %id, new = new.len(), more = next.is_some(), "mempool page processed");
        if let Some(misbehavior) = misbehavior {
            ctx.penalize(id, misbehavior);
            return;
        }
        let now = ctx.now();
        for transaction in new.into_iter().take(MAX_ANNOUNCED_PER_PAGE) {
            relay.announce(now, transaction);
        }
        if let Some(peer) = ctx.peers.get(&id) {
            self.schedule.on_page(peer.key, next);
        }
    }
}

/// Starts validating a page of a peer's mempool.
pub(crate) fn validate_page(ctx: &mut Context, id: PeerId, page: MempoolPage) {
    let mempool = ctx.mempool.clone();
    ctx.tasks
        .spawn(tx_validation::validate_mempool_page(mempool, id, page));
}

/// Builds the mempool page that follows `after`, of at most `budget` bytes. Blocking.
pub(crate) fn serve(
    mempool: &MempoolHandle,
    after: Option<MempoolCursor>,
    budget: usize,
) -> Response {
    let max = u64::try_from(budget.min(MAX_MEMPOOL_PAGE_BYTES)).unwrap_or(u64::MAX);
    let page = mempool.page_blocking(after.map(Cursor::from_bytes), max);
    mempool.mark_broadcast(page.transactions.iter().map(|(_, tx)| tx.txid()));
    let transactions = page.transactions.into_iter();
    Response::Mempool(MempoolPage {
        transactions: transactions.map(|(_, transaction)| transaction).collect(),
        next: page.next.map(Cursor::to_bytes),
    })
}

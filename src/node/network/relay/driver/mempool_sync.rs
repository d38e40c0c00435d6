//! Drives mempool sync: requests pages of peers' mempools.
//!
//! A page takes two requests. The first carries the digests of our mempool, and returns the IDs in
//! the buckets that differ. The second fetches the transactions that we lack. A basic peer sends
//! the whole page instead.

use std::time::Duration;

use libp2p::PeerId;
use quarry_core::primitives::Txid;
use quarry_core::util::log;

use super::transactions::TransactionRelay;
use super::tx_validation;
use crate::mempool::MempoolHandle;
use crate::network::context::{Context, Outgoing};
use crate::network::relay::gossip::QUEUE_TIME;
use crate::network::relay::mempool_sync::MempoolSync;
use crate::network::relay::rejected::Rejected;
use crate::network::sync::PeerKey;
use crate::network::task_result::{PageResult, TaskResult};
use crate::wire::limits::MAX_MEMPOOL_BUCKETS;
use crate::wire::{MempoolCursor, MempoolFilter, MempoolRequest, Request, Response, Status};

/// Maximum new transactions per page that we gossip. After a partition, other nodes may lack them;
/// but a freshly started node should not echo a whole mempool.
const MAX_ANNOUNCED_PER_PAGE: usize = 1_000;

/// Owns the mempool sync schedule and performs its requests.
#[derive(Default)]
pub(crate) struct MempoolSyncDriver {
    schedule: MempoolSync,
    rejected: Rejected,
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

    /// Compares the mempool digest in a peer's status with ours.
    pub(crate) fn on_status(&mut self, ctx: &mut Context, id: &PeerId, status: &Status) {
        let (now, ours) = (ctx.now(), ctx.mempool.digest());
        if let Some((peer, digest)) = ctx.peers.get_mut(id).zip(status.mempool_digest) {
            peer.is_basic = false;
            self.schedule.on_digest(now, peer.key, digest, ours);
        }
    }

    /// Ends a download whose request has failed. If there was no response, it is retried later.
    pub(crate) fn on_failed(&mut self, ctx: &Context, id: &PeerId, is_unanswered: bool) {
        if let Some(peer) = ctx.peers.get(id) {
            self.schedule.forget_comparison(peer.key);
            self.schedule.on_page(ctx.now(), peer.key, None);
            if is_unanswered {
                self.schedule.on_timeout(ctx.now(), peer.key);
            }
        }
    }

    pub(crate) fn has_work(&self) -> bool {
        self.schedule.has_work()
    }

    /// Requests mempool pages from peers that have our tip.
    pub(crate) fn request_pages(&mut self, ctx: &mut Context, relay: &TransactionRelay) {
        let (now, tip) = (ctx.now(), ctx.chain.reader().tip().hash);
        let synced = ctx.peers.iter().filter(|(_, peer)| {
            let status = peer.status.as_ref();
            status.is_some_and(|status| status.best_hash == tip)
        });
        let synced: Vec<_> = synced.map(|(_, peer)| peer.key).collect();
        self.schedule
            .start_repairs(now, &synced, ctx.mempool.digest(), tip);
        for (key, after) in self.schedule.due(now, synced.into_iter()) {
            let Some(id) = ctx.peers.by_key(key) else {
                continue;
            };
            if let Some(peer) = ctx.peers.get(&id).filter(|peer| !peer.is_basic) {
                // On a slow link, recent transactions may still be queued for us, but none that
                // the peer had before it connected.
                let awaits_gossip = self.schedule.is_repair(key) && relay.is_receiving(now);
                let min_age = if awaits_gossip {
                    self.schedule.forget_comparison(key);
                    QUEUE_TIME.min(now.saturating_sub(peer.since().unwrap_or_default()))
                } else {
                    Duration::ZERO
                };
                let mempool = ctx.mempool.clone();
                ctx.tasks.spawn(async move {
                    TaskResult::MempoolFilterBuilt(id, after, filter(mempool, min_age).await)
                });
            } else {
                let request = Request::Mempool(MempoolRequest::Page(after));
                ctx.send_request(id, request, Outgoing::Mempool);
            }
        }
    }

    /// Handles the response to a request for a page, its IDs or its transactions.
    pub(crate) fn on_response(
        &mut self,
        ctx: &mut Context,
        id: PeerId,
        purpose: Outgoing,
        response: Response,
    ) {
        let mut page = match (purpose, response) {
            (_, Response::Mempool(page)) if page.txids.is_empty() => page,
            (Outgoing::Mempool, Response::Mempool(page)) => {
                return self.request_transactions(ctx, id, page.txids, page.next);
            }
            // Rate-limited: retry later.
            _ => {
                self.on_failed(ctx, &id, false);
                return self.on_transactions_dropped(ctx, id);
            }
        };
        if let Outgoing::MempoolTransactions(next) = purpose {
            page.next = next;
        }
        let (mempool, tip) = (ctx.mempool.clone(), ctx.chain.reader().tip().hash);
        let call = tx_validation::validate_mempool_page(mempool, id, page, tip);
        ctx.tasks.spawn(call);
    }

    /// Requests those of a page's transactions that we lack and have not rejected.
    fn request_transactions(
        &mut self,
        ctx: &mut Context,
        id: PeerId,
        mut txids: Vec<Txid>,
        next: Option<MempoolCursor>,
    ) {
        let (tip, listed) = (ctx.chain.reader().tip().hash, txids.len());
        let in_mempool = |txid: &Txid| ctx.mempool.get_cached(txid).is_some();
        txids.retain(|txid| !in_mempool(txid) && !self.rejected.contains(txid, tip, in_mempool));
        log::debug!(peer = %id, listed, wanted = txids.len(), "mempool IDs received");
        let Some(peer) = ctx.peers.get(&id) else {
            return;
        };
        if txids.is_empty() {
            return self.schedule.on_page(ctx.now(), peer.key, next);
        }
        self.schedule.forget_comparison(peer.key);
        if next.is_some() && !self.schedule.try_fetch_large(ctx.now(), peer.key) {
            return self.schedule.on_page(ctx.now(), peer.key, None);
        }
        let request = Request::Mempool(MempoolRequest::Transactions(txids));
        ctx.send_request(id, request, Outgoing::MempoolTransactions(next));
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
        page: PageResult,
    ) {
        let PageResult {
            misbehavior,
            new,
            rejected,
            tip,
            next,
        } = page;
        log::debug!(peer = %id, new = new.len(), more = next.is_some(), "mempool page processed");
        if let Some(misbehavior) = misbehavior {
            ctx.penalize(id, misbehavior);
            return self.on_failed(ctx, &id, false);
        }
        let in_mempool = |txid: &Txid| ctx.mempool.get_cached(txid).is_some();
        for rejection in &rejected {
            self.rejected.insert(rejection, tip, in_mempool);
        }
        for transaction in new.into_iter().take(MAX_ANNOUNCED_PER_PAGE) {
            relay.relay(ctx, transaction);
        }
        if let Some(peer) = ctx.peers.get(&id) {
            self.schedule.on_page(ctx.now(), peer.key, next);
        }
    }
}

/// Describes our mempool for a peer. Returns `None` once the mempool has stopped.
async fn filter(mempool: MempoolHandle, min_age: Duration) -> Option<MempoolFilter> {
    let summary = mempool.summary(MAX_MEMPOOL_BUCKETS).await?;
    let seconds = |age: u64| u32::try_from(age).unwrap_or(u32::MAX);
    Some(MempoolFilter {
        buckets: summary.buckets,
        min_fee_rate: summary.min_fee_rate,
        min_age: seconds(min_age.as_secs()),
        max_age: seconds(*summary.ages.end()),
    })
}

/// Requests the IDs of the page after `after`, once its `filter` is built.
pub(crate) fn request_ids(
    ctx: &mut Context,
    id: PeerId,
    after: Option<MempoolCursor>,
    filter: Option<MempoolFilter>,
) {
    if let Some(filter) = filter.filter(|_| ctx.peers.contains(&id)) {
        let request = Request::Mempool(MempoolRequest::Ids(after, filter));
        ctx.send_request(id, request, Outgoing::Mempool);
    }
}

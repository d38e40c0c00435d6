//! Drives mempool sync: requests pages of peers' mempools.
//!
//! A page takes two requests. The first carries the digests of our mempool, and returns the IDs in
//! the buckets that differ. The second fetches the transactions that we lack. A basic peer sends
//! the whole page instead.

use std::collections::HashSet;
use std::time::Duration;

use libp2p::PeerId;
use quarry_core::primitives::Txid;
use quarry_core::util::log;
use quarry_mempool::MempoolHandle;

use super::transactions::TransactionRelay;
use super::tx_validation::{self, is_orphan};
use crate::context::{Context, Outgoing};
use crate::relay::gossip::QUEUE_TIME;
use crate::relay::mempool_sync::{MempoolSync, PageRequest};
use crate::relay::rejected::Rejected;
use crate::sync::PeerKey;
use crate::task_result::{PageResult, TaskResult};
use crate::wire::limits::MAX_MEMPOOL_BUCKETS;
use crate::wire::{MempoolCursor, MempoolFilter, MempoolRequest, Request, Response, Status};

/// Maximum new transactions per page that we gossip. After a partition, other nodes may lack them;
/// but a freshly started node should not echo a whole mempool.
const MAX_ANNOUNCED_PER_PAGE: usize = 1_000;
/// Maximum transactions in the blocks that a peer lacks, for a comparison with its mempool. It still
/// has them, so we would download them all. Without any margin, quick blocks would prevent comparisons.
const MAX_PEER_LAG: u64 = 250;

/// Owns the mempool sync schedule and performs its requests.
#[derive(Default)]
pub(crate) struct MempoolSyncDriver {
    pub(crate) schedule: MempoolSync,
    rejected: Rejected,
}

impl MempoolSyncDriver {
    /// Records the mempool digest in a peer's status.
    pub(crate) fn on_status(&mut self, ctx: &mut Context, id: &PeerId, status: &Status) {
        let (now, is_trusted, digest) = (ctx.now(), ctx.is_trusted(id), status.mempool_digest);
        if digest == Some(ctx.mempool.digest()) {
            let unbroadcast = ctx.mempool.with_unbroadcast(HashSet::clone);
            ctx.mempool.mark_broadcast(unbroadcast);
        }
        let chain = ctx.chain.reader();
        if let Some(peer) = ctx.peers.get_mut(id) {
            // On a busy chain, a distant peer never has our tip, so the goal must not move with it.
            let tip = chain.tip().height;
            let goal = peer.awaited_height.unwrap_or(tip).min(tip);
            let heights = [goal, status.best_height.min(goal)];
            let [ours, theirs] = heights.map(|it| chain.transactions_up_to(it));
            let is_lagging = ours > theirs + MAX_PEER_LAG;
            peer.awaited_height = is_lagging.then_some(goal);
            // The digest of an empty mempool is 0.
            let digest = digest.map(|it| if is_lagging { 0 } else { it });
            peer.is_basic &= digest.is_none();
            self.schedule.on_status(now, peer.key, is_trusted, digest);
        }
    }

    /// Ends a comparison whose request has failed.
    pub(crate) fn on_failed(&mut self, now: Duration, key: PeerKey, may_retry: bool) {
        self.schedule.on_failed(now, key, may_retry);
    }

    pub(crate) fn has_work(&self, ctx: &Context) -> bool {
        self.schedule.has_work(ctx.chain.reader().tip().hash)
    }

    /// Requests a page from the peer whose turn it is, if any.
    pub(crate) fn request_page(&mut self, ctx: &mut Context, relay: &TransactionRelay) {
        let (now, tip) = (ctx.now(), ctx.chain.reader().tip().hash);
        let Some(PageRequest { peer: key, after, has_gap }) =
            self.schedule.next_request(now, ctx.mempool.digest(), tip)
        else {
            return;
        };
        let Some((id, peer)) = ctx.peers.iter().find(|(_, peer)| peer.key == key) else {
            return;
        };
        let id = *id;
        if peer.is_basic {
            let request = Request::Mempool(MempoolRequest::Page(after));
            return ctx.send_request(id, request, Outgoing::Mempool(key));
        }
        // On a slow link, recent transactions may still be queued for us, but none that the peer
        // had before it connected. If ours are queued, the peer would list all that it has of them.
        let is_busy = relay.is_receiving(now) || ctx.swarm.behaviour().gossip.may_have_backlog();
        let min_age = if !has_gap && is_busy {
            self.schedule.retry(now, key);
            QUEUE_TIME.min(now.saturating_sub(peer.since().unwrap_or_default()))
        } else {
            Duration::ZERO
        };
        let mempool = ctx.mempool.clone();
        ctx.tasks.spawn(async move {
            TaskResult::MempoolFilterBuilt(key, after, filter(mempool, min_age).await)
        });
    }

    /// Handles the response to a request for a page, its IDs or its transactions.
    pub(crate) fn on_response(
        &mut self,
        ctx: &mut Context,
        id: PeerId,
        key: PeerKey,
        purpose: Outgoing,
        response: Response,
    ) {
        let mut page = match (purpose, response) {
            (_, Response::Mempool(page)) if page.txids.is_empty() => page,
            (Outgoing::Mempool(_), Response::Mempool(page)) => {
                return self.request_transactions(ctx, id, key, page.txids, page.next);
            }
            // Rate-limited.
            _ => return self.on_failed(ctx.now(), key, true),
        };
        if let Outgoing::MempoolTransactions(_, next) = purpose {
            page.next = next;
        }
        let (mempool, tip) = (ctx.mempool.clone(), ctx.chain.reader().tip().hash);
        ctx.tasks.spawn(async move {
            let page = tx_validation::validate_mempool_page(mempool, id, page, tip).await;
            TaskResult::MempoolPageValidated(id, key, page)
        });
    }

    /// Requests those of a page's transactions that we lack and have not rejected.
    fn request_transactions(
        &mut self,
        ctx: &mut Context,
        id: PeerId,
        key: PeerKey,
        mut txids: Vec<Txid>,
        next: Option<MempoolCursor>,
    ) {
        let (tip, listed) = (ctx.chain.reader().tip().hash, txids.len());
        let in_mempool = |txid: &Txid| ctx.mempool.get_cached(txid).is_some();
        txids.retain(|txid| !in_mempool(txid));
        let rejected = txids.extract_if(.., |txid| self.rejected.contains(txid, tip, in_mempool));
        if rejected.count() > 0 {
            self.schedule.on_rejected(key, tip);
        }
        log::debug!(peer = %id, listed, wanted = txids.len(), "mempool IDs received");
        if txids.is_empty() {
            return self.schedule.on_page(ctx.now(), key, next);
        }
        let request = Request::Mempool(MempoolRequest::Transactions(txids));
        ctx.send_request(id, request, Outgoing::MempoolTransactions(key, next));
    }

    /// Handles the validation result of a mempool page.
    pub(crate) fn on_page_validated(
        &mut self,
        ctx: &mut Context,
        relay: &mut TransactionRelay,
        id: PeerId,
        key: PeerKey,
        mut page: PageResult,
    ) {
        log::debug!(peer = %id, new = page.new.len(), more = page.next.is_some(), "mempool page processed");
        if let Some(misbehavior) = page.misbehavior {
            ctx.penalize(id, misbehavior);
            return self.on_failed(ctx.now(), key, false);
        }
        let in_mempool = |txid: &Txid| ctx.mempool.get_cached(txid).is_some();
        for rejection in &page.rejected {
            self.rejected.insert(rejection, page.tip, in_mempool);
            // A basic peer would send all of its mempool again.
            if ctx.peers.get(&id).is_some_and(|peer| !peer.is_basic) {
                self.schedule.on_rejected(key, page.tip);
            }
        }
        let orphans = page.rejected.iter().filter(|it| is_orphan(&it.error));
        relay.note_orphans(orphans.map(|it| it.txid), key);
        page.new.truncate(MAX_ANNOUNCED_PER_PAGE);
        // Our new digest makes the other peers fetch what we do not gossip.
        if page.added > page.new.len() && page.next.is_none() {
            let now = ctx.now();
            for (_, peer) in ctx.peers.iter_mut() {
                peer.schedule_status(now);
            }
        }
        relay.announce(page.new, Some(key));
        self.schedule.on_page(ctx.now(), key, page.next);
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
    key: PeerKey,
    after: Option<MempoolCursor>,
    filter: Option<MempoolFilter>,
) {
    if let Some((id, filter)) = ctx.peers.by_key(key).zip(filter) {
        let request = Request::Mempool(MempoolRequest::Ids(after, filter));
        ctx.send_request(id, request, Outgoing::Mempool(key));
    }
}

//! Drives mempool sync: requests pages of peers' mempools.
//!
//! Mempool sync fetches the transactions that gossip has missed. A *digest* is a short checksum of
//! a set of txids: a status has one for the whole mempool, and a request has one for each *bucket*
//! into which the txids are divided. A *basic peer* supports no digests.
//!
//! A page takes two requests. The first carries the digests of our mempool, and returns the IDs in
//! the buckets that differ. The second fetches the transactions that we lack. A basic peer sends
//! the whole page instead.

use std::collections::HashSet;
use std::time::Duration;

use libp2p::PeerId;
use quarry_chain::ChainReader;
use quarry_core::primitives::Txid;
use quarry_core::util::log;
use quarry_mempool::{MempoolHandle, MempoolStopped};

use super::transactions::TransactionRelay;
use super::tx_validation::{self, is_orphan};
use crate::context::{Context, Outgoing};
use crate::peers::Peer;
use crate::relay::gossip::QUEUE_TIME;
use crate::relay::mempool_sync::{MempoolSync, PageRequest};
use crate::relay::rejected::Rejected;
use crate::sync::PeerKey;
use crate::task_result::{PageResult, TaskResult};
use crate::wire::limits::MAX_MEMPOOL_BUCKETS;
use crate::wire::{
    EMPTY_MEMPOOL_DIGEST, MempoolCursor, MempoolFilter, MempoolRequest, Request, Response, Status,
};

/// Maximum new transactions per page that we gossip. After a partition, other nodes may lack them.
/// They fetch the remainder by mempool sync, which sends nothing that they have.
const MAX_ANNOUNCED_PER_PAGE: usize = 1_000;
/// We do not compare mempools with a peer that lacks blocks with more than this many transactions.
/// They are still in its mempool, so we would download them all. With a limit of zero, blocks in
/// quick succession would prevent every comparison.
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
        let now = ctx.now();
        let is_trusted = ctx.is_trusted(id);
        // A peer with the same digest has all our transactions, so they count as broadcast.
        if status.mempool_digest == Some(ctx.mempool.digest()) {
            let unbroadcast = ctx.mempool.with_unbroadcast(HashSet::clone);
            ctx.mempool.mark_broadcast(unbroadcast);
        }

        let Some(peer) = ctx.peers.get_mut(id) else {
            return;
        };
        peer.awaited_height = awaited_height(ctx.chain.reader(), peer, status.best_height);
        peer.is_basic &= status.mempool_digest.is_none();
        let digest = match status.mempool_digest {
            // The mempool of a lagging peer counts as empty, so that it is not compared.
            Some(_) if peer.awaited_height.is_some() => Some(EMPTY_MEMPOOL_DIGEST),
            digest => digest,
        };
        self.schedule.on_status(now, peer.key, is_trusted, digest);
    }

    pub(crate) fn has_work(&self, ctx: &Context) -> bool {
        self.schedule.has_work(ctx.chain.reader().tip().hash)
    }

    /// Requests a page from the peer whose turn it is, if any, and schedules the statuses for the
    /// peers that our gossip has skipped.
    pub(crate) fn request_page(&mut self, ctx: &mut Context, relay: &TransactionRelay) {
        let now = ctx.now();
        let tip = ctx.chain.reader().tip().hash;
        let request = self.schedule.next_request(now, ctx.mempool.digest(), tip);
        self.report_to_skipped_peers(ctx);
        let Some(PageRequest { peer: key, after, has_gap }) = request else {
            return;
        };
        let Some((&id, peer)) = ctx.peers.iter().find(|(_, peer)| peer.key == key) else {
            return;
        };
        if peer.is_basic {
            let request = Request::Mempool(MempoolRequest::Page(after));
            ctx.send_request(id, request, Outgoing::Mempool(key));
            return;
        }

        // While gossip may be queued on a slow link, leave recent transactions for a later
        // comparison. The peer's recent transactions may still be on their way to us, unless it had
        // them before it connected. And while ours are on their way to the peer, the digests
        // differ, so that it would list txids that we already have.
        let is_gossip_queued =
            relay.is_receiving(now) || ctx.swarm.behaviour().gossip.may_have_backlog();
        let min_age = if is_gossip_queued && !has_gap {
            self.schedule.retry(now, key);
            let connected_for = now.saturating_sub(peer.since().unwrap_or_default());
            QUEUE_TIME.min(connected_for)
        } else {
            Duration::ZERO
        };
        let mempool = ctx.mempool.clone();
        ctx.tasks.spawn(async move {
            match build_filter(mempool, min_age).await {
                Ok(filter) => TaskResult::MempoolFilterBuilt { peer: key, after, filter },
                Err(MempoolStopped) => TaskResult::MempoolStopped,
            }
        });
    }

    fn report_to_skipped_peers(&mut self, ctx: &mut Context) {
        for key in self.schedule.take_status_recipients() {
            if let Some(id) = ctx.peers.by_key(key) {
                ctx.schedule_status(&id, Duration::ZERO);
            }
        }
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
            // The peer has rate-limited the request.
            _ => return self.schedule.on_transient_failure(ctx.now(), key),
        };
        if let Outgoing::MempoolTransactions(_, next) = purpose {
            page.next = next;
        }

        let mempool = ctx.mempool.clone();
        let tip = ctx.chain.reader().tip().hash;
        ctx.tasks.spawn(async move {
            match tx_validation::validate_mempool_page(mempool, id, page, tip).await {
                Ok(page) => TaskResult::MempoolPageValidated { source: id, key, page },
                Err(MempoolStopped) => TaskResult::MempoolStopped,
            }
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
        let tip = ctx.chain.reader().tip().hash;
        let listed = txids.len();
        let in_mempool = |txid: &Txid| ctx.mempool.get_cached(txid).is_some();
        txids.retain(|txid| !in_mempool(txid));
        let missing = txids.len();
        txids.retain(|txid| !self.rejected.contains(txid, tip, in_mempool));
        if txids.len() < missing {
            self.schedule.on_rejected(key, tip);
        }

        log::debug!(peer = %id, listed, wanted = txids.len(), "mempool IDs received");
        if txids.is_empty() {
            self.schedule.on_page(ctx.now(), key, next);
            return;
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
            self.schedule.on_failure(key);
            return;
        }

        let in_mempool = |txid: &Txid| ctx.mempool.get_cached(txid).is_some();
        for rejection in &page.rejected {
            self.rejected.insert(rejection, page.tip, in_mempool);
            // A basic peer would send all of its mempool again.
            if ctx.peers.get(&id).is_some_and(|peer| !peer.is_basic) {
                self.schedule.on_rejected(key, page.tip);
            }
        }
        let orphans = page.rejected.iter().filter(|rejection| is_orphan(&rejection.error));
        relay.record_orphans(orphans.map(|rejection| rejection.txid), key);

        page.new.truncate(MAX_ANNOUNCED_PER_PAGE);
        // Our new digest makes the other peers fetch what we do not gossip.
        if page.added > page.new.len() && page.next.is_none() {
            let now = ctx.now();
            for (_, peer) in ctx.peers.iter_mut() {
                peer.schedule_status(now);
            }
        }
        if !page.new.is_empty() {
            relay.announce(page.new, &self.schedule.exclude_from_gossip(key));
        }
        self.schedule.on_page(ctx.now(), key, page.next);
    }
}

/// The height that a peer must approach before we compare mempools, or `None` if it is close
/// enough.
fn awaited_height(reader: &ChainReader, peer: &Peer, peer_height: u32) -> Option<u32> {
    // On a busy chain, a distant peer never has our tip, so this height must not move with the tip.
    let tip_height = reader.tip().height;
    let height = peer.awaited_height.unwrap_or(tip_height).min(tip_height);
    let our_transactions = reader.transactions_up_to(height);
    let peer_transactions = reader.transactions_up_to(peer_height.min(height));
    let is_lagging = our_transactions > peer_transactions + MAX_PEER_LAG;
    is_lagging.then_some(height)
}

/// Describes our mempool for a peer.
async fn build_filter(
    mempool: MempoolHandle,
    min_age: Duration,
) -> Result<MempoolFilter, MempoolStopped> {
    let summary = mempool.summary(MAX_MEMPOOL_BUCKETS).await?;
    let seconds = |age: u64| u32::try_from(age).unwrap_or(u32::MAX);
    Ok(MempoolFilter {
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
    filter: MempoolFilter,
) {
    if let Some(id) = ctx.peers.by_key(key) {
        let request = Request::Mempool(MempoolRequest::Ids(after, filter));
        ctx.send_request(id, request, Outgoing::Mempool(key));
    }
}

//! The status protocol: the handshake, reports of our tip, and the periodic poll.
//!
//! A peer to which we have gossiped our new tip needs no status. After any other change of our tip,
//! we send a status until the peer has accepted it. A peer gets one request at a time, so the last
//! status that it receives has our current tip. A node that lacks an announced block requests
//! statuses itself. The periodic poll is a safeguard, and carries the digest that mempool sync
//! compares.
//!
//! A status holds a node's tip and a digest of its mempool. Both the request and the response carry
//! one. A *basic* peer is one whose status has no digest.

use std::sync::atomic::Ordering;
use std::time::Duration;

use libp2p::{PeerId, identify};
use quarry_chain::ChainHandle;
use quarry_chain::events::{Event as NodeEvent, PeerEvent};
use quarry_core::primitives::{BlockHash, Work};
use quarry_core::util::log;

use crate::context::{Context, Effect, Outgoing};
use crate::peers::{Peer, StatusRequest};
use crate::relay::driver::BlockRelay;
use crate::sync::driver::{SyncDriver, chain_up_to};
use crate::sync::{PeerKey, PeerStatus, SyncEvent};
use crate::wire::{Request, Status};

/// Bounds on the interval between status polls of one peer.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(5);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// Delay before we repeat a status exchange that has failed, or whose result may be outdated.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time for the mempool to take back the transactions of disconnected blocks.
const REORG_DELAY: Duration = Duration::from_secs(1);
/// How long an announcement may wait behind queued transactions before we also send a status.
const BACKLOG_DELAY: Duration = Duration::from_millis(250);
/// How long we lack an announced block before we look for other peers that have it.
const SEARCH_DELAY: Duration = Duration::from_secs(1);
/// A peer that is at most this many blocks behind can connect the tip that we gossip to it.
const MAX_FOLLOWER_LAG: u32 = 8;
/// How long after a poll has revealed a tip the peer may still announce it, excluding the round
/// trip. Its announcement may be queued behind transactions.
const ANNOUNCEMENT_GRACE: Duration = Duration::from_secs(5);

/// Why we send a status.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trigger {
    Handshake,
    /// The time in [`Peer::status_due`] has come.
    Scheduled,
    Poll,
}

/// The search for peers that have a block which we lack.
#[derive(Clone, Copy)]
struct BlockSearch {
    tip: BlockHash,
    best_header: BlockHash,
    /// Since when our tip and our best header have been unchanged.
    since: Duration,
}

/// Sends the statuses that are due, within the quotas.
#[derive(Default)]
pub(crate) struct StatusExchange {
    /// When to report our mempool's digest after a reorg.
    reorg_report: Option<Duration>,
    search: Option<BlockSearch>,
}

impl StatusExchange {
    /// Schedules a status to all peers after a reorg, so that they compare mempools with us. The
    /// transactions of the disconnected block return to our mempool, and a peer that never had that
    /// block may never have seen them.
    pub(crate) fn on_block_disconnected(&mut self, now: Duration) {
        self.reorg_report = Some(now + REORG_DELAY);
    }

    /// Whether a status may become due before the next poll.
    pub(crate) const fn has_work(&self) -> bool {
        self.reorg_report.is_some() || self.search.is_some()
    }

    /// Requests statuses at doubling intervals while an announced block does not arrive. A peer
    /// that has it may have sent us the same announcement, which gossipsub has dropped as a
    /// duplicate.
    pub(crate) fn search_missing_block(&mut self, ctx: &mut Context, is_reconstructing: bool) {
        let now = ctx.now();
        let reader = ctx.chain.reader();
        let best_header = reader.best_header();
        let tip = reader.tip();
        let lacks_block = is_reconstructing || best_header.chainwork > tip.chainwork;
        if !lacks_block {
            self.search = None;
            return;
        }
        let since = match self.search {
            Some(search) if search.tip == tip.hash && search.best_header == best_header.hash => {
                search.since
            }
            _ => now,
        };
        self.search = Some(BlockSearch { tip: tip.hash, best_header: best_header.hash, since });

        for (_, peer) in ctx.peers.iter_mut() {
            // Waiting for as long as the search had lasted at the last status doubles the interval.
            let pause = peer.status_at.saturating_sub(since).max(SEARCH_DELAY);
            if now >= peer.status_at.max(since) + pause
                && peer.status_request.is_none()
                && peer.status.as_ref().is_some_and(|status| status.total_work <= tip.chainwork)
            {
                peer.schedule_status(now);
            }
        }
    }

    /// Sends our status to each peer for which one is due, if that peer's quota allows it.
    pub(crate) fn send_due(&mut self, ctx: &mut Context, sync: &SyncDriver) {
        let now = ctx.now();
        let our_work = ctx.chain.reader().tip().chainwork;
        if self.reorg_report.take_if(|due| *due <= now).is_some() {
            report_tip_to_all(ctx);
        }

        let is_syncing = sync.machine.is_syncing();
        let due: Vec<_> = ctx
            .peers
            .iter()
            .filter_map(|(id, peer)| Some((*id, due_status(peer, now, our_work, is_syncing)?)))
            .collect();
        for (id, trigger) in due {
            let is_allowed = ctx.is_allowed(&id);
            let has_quota = |peer: &mut Peer| is_allowed || peer.status_requests.available(now) > 0;
            if ctx.peers.get_mut(&id).is_some_and(has_quota) {
                send_status(ctx, id, trigger);
            }
        }
    }
}

/// Returns why `peer` needs our status now, if it does.
fn due_status(peer: &Peer, now: Duration, our_work: Work, is_syncing: bool) -> Option<Trigger> {
    if peer.status_request.is_some() {
        return None;
    }
    let is_ahead = peer.status.as_ref()?.total_work > our_work;
    // Our progress in IBD is of no use to a peer that is ahead.
    let is_useless = is_ahead && is_syncing;
    let is_poll_due = peer.next_poll <= now;
    match peer.status_due {
        Some(due) if is_poll_due || (due <= now && !is_useless) => Some(Trigger::Scheduled),
        None if is_poll_due => Some(Trigger::Poll),
        _ => None,
    }
}

/// Makes our status due to every peer.
pub(crate) fn report_tip_to_all(ctx: &mut Context) {
    let now = ctx.now();
    for (_, peer) in ctx.peers.iter_mut() {
        peer.schedule_status(now);
    }
}

/// Makes our status due to every peer except the `recipients` of our gossip of the new `tip`.
///
/// A recipient has the block, or will send a status that corrects us. It still gets our status if
/// it is a basic peer, which may ignore gossip. It also gets one if the announcement may be queued
/// behind many transactions, because a status has a stream of its own.
pub(crate) fn report_tip(ctx: &mut Context, tip: Option<PeerStatus>, recipients: &[PeerId]) {
    let now = ctx.now();
    let may_have_backlog = ctx.swarm.behaviour().gossip.may_have_backlog();
    for (id, peer) in ctx.peers.iter_mut() {
        if may_have_backlog {
            peer.schedule_status(now + BACKLOG_DELAY);
        }
        if peer.is_basic || !recipients.contains(id) {
            peer.schedule_status(now);
        } else if let Some(tip) = tip
            && let Some(best) = peer.best()
            && best.work < tip.work
            && tip.best_height.saturating_sub(best.best_height) <= MAX_FOLLOWER_LAG
        {
            peer.relayed = Some(tip);
        }
    }
}

/// Sends our status to a peer that has just connected.
pub(crate) fn start_handshake(ctx: &mut Context, id: PeerId) {
    send_status(ctx, id, Trigger::Handshake);
}

/// Sends our status to a peer, which responds with its own.
fn send_status(ctx: &mut Context, id: PeerId, trigger: Trigger) {
    let now = ctx.now();
    let interval = poll_interval(ctx);
    if let Some(peer) = ctx.peers.get_mut(&id) {
        peer.status_request =
            Some(StatusRequest { is_poll: trigger == Trigger::Poll, is_crossed: false });
        peer.status_due = None;
        peer.next_poll = now + interval;
        peer.status_requests.try_acquire(now, 1);
    }
    let request = Request::Status(ctx.status_for(&id));
    ctx.send_request(id, request, Outgoing::Status);
}

/// Handles a status that a peer has sent as a request.
pub(crate) fn on_request(
    ctx: &mut Context,
    sync: &SyncDriver,
    relay: &BlockRelay,
    id: PeerId,
    status: Status,
) {
    if let Some(peer) = ctx.peers.get_mut(&id) {
        peer.polled_tip = None;
        if let Some(request) = &mut peer.status_request {
            request.is_crossed = true;
        }
    }
    on_status(ctx, sync, relay, id, status);
}

/// Handles the status with which a peer has responded to ours.
pub(crate) fn on_response(
    ctx: &mut Context,
    sync: &SyncDriver,
    relay: &BlockRelay,
    id: PeerId,
    status: Status,
) {
    let now = ctx.now();
    let reader = ctx.chain.reader();
    let is_unknown_better_tip = status.total_work > reader.tip().chainwork
        && reader.header_info(&status.best_hash).is_none();
    let Some(peer) = ctx.peers.get_mut(&id) else {
        return;
    };
    let request = peer.status_request.take().unwrap_or_default();
    let previous = peer.status.as_ref();
    // Streams are not ordered, so a response that has crossed the peer's request may be the older
    // status. If it is the newer one, the peer will send another request.
    if request.is_crossed
        && previous.is_some_and(|previous| previous.total_work >= status.total_work)
    {
        return;
    }

    let has_tip_changed = previous.is_some_and(|previous| previous.best_hash != status.best_hash);
    let has_gossiped_since = peer.delivered_at > peer.status_at;
    if request.is_poll && is_unknown_better_tip && has_tip_changed && !has_gossiped_since {
        let due = now + ANNOUNCEMENT_GRACE + peer.latency.unwrap_or_default();
        peer.polled_tip.get_or_insert((due, status.best_hash));
    }
    on_status(ctx, sync, relay, id, status);
}

/// Records that a peer has not accepted our status, which is then sent again.
pub(crate) fn on_failed(ctx: &mut Context, id: &PeerId) {
    let now = ctx.now();
    if let Some(peer) = ctx.peers.get_mut(id) {
        peer.status_request = None;
        peer.status_due = Some(now + RETRY_DELAY);
    }
}

/// Handles the response of a peer that has no slot for us.
pub(crate) fn on_full(ctx: &mut Context, id: PeerId) {
    if let Some(peer) = ctx.peers.get_mut(&id) {
        peer.is_full = true;
    }
    ctx.disconnect(id);
}

/// Counts the better tips that a poll has revealed and that no announcement has followed.
pub(crate) fn count_poll_discoveries(ctx: &mut Context, relay: &BlockRelay, now: Duration) {
    for (id, peer) in ctx.peers.iter_mut() {
        if let Some((_, tip)) = peer.polled_tip.take_if(|(due, _)| *due <= now)
            && !relay.is_recent(&tip)
        {
            log::debug!(peer = %id, %tip, "only the status poll revealed a better chain");
            ctx.counters.poll_discoveries.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Records a peer's status and passes it to sync.
fn on_status(ctx: &mut Context, sync: &SyncDriver, relay: &BlockRelay, id: PeerId, status: Status) {
    if !ctx.network.matches(&status) {
        ctx.emit(Effect::Incompatible(id, "the peer is on another network"));
        return;
    }
    let now = ctx.now();
    let tip = ctx.chain.reader().tip();
    let is_peer_ahead = status.total_work > tip.chainwork && status.best_hash != tip.hash;
    let is_synced = !sync.progress(ctx).is_behind();
    // With slow validation, a gossiped block becomes our tip late; peers need not resend it.
    let is_gossiped = relay.is_recent(&status.best_hash);
    let is_optional = ctx.peers.is_optional(&id);
    let next_poll = now + poll_interval(ctx);
    let Some(peer) = ctx.peers.get_mut(&id) else {
        return;
    };

    if peer.status.is_none() {
        peer.starting_height = status.best_height;
        publish_connected(&ctx.chain, id, peer, &status);
    } else if is_peer_ahead && is_synced && !is_gossiped && peer.ungossiped_tip.is_none() {
        // Gossip should have delivered this block, or should do so shortly.
        peer.ungossiped_tip = Some((now, status.best_hash));
    }
    // The poll of an optional connection is not postponed, because only the response to our own
    // request can ask that connection to leave.
    if !is_optional {
        peer.next_poll = next_poll;
    }
    // If we have gossiped a better block than this status shows, the peer may have sent it before
    // the block arrived. Exchange statuses again to find out.
    if peer.relayed.take().is_some_and(|relayed| relayed.work > status.total_work) {
        peer.schedule_status(now + RETRY_DELAY);
    }

    let was_behind = peer.status.as_ref().is_none_or(|before| before.total_work < tip.chainwork);
    let needs_rebroadcast = was_behind && status.best_hash == tip.hash && peer.is_basic;
    let key = peer.key;
    let claim = PeerStatus {
        best_hash: status.best_hash,
        best_height: status.best_height,
        work: status.total_work,
    };
    peer.agent.clone_from(&status.agent);
    peer.status = Some(status);
    peer.status_at = now;
    ctx.last_failure = None;
    ctx.lan_failure = None;

    pass_claim_to_sync(ctx, key, claim);
    if needs_rebroadcast {
        // The peer can now validate transactions that it may have missed, but compares no digests.
        ctx.emit(Effect::RebroadcastSoon);
    }
    ctx.emit(Effect::PublishStatus);
}

/// Publishes that a peer has completed the status handshake.
fn publish_connected(chain: &ChainHandle, id: PeerId, peer: &Peer, status: &Status) {
    // The node's event logger logs the connection at a higher level.
    log::debug!(
        peer = %id,
        agent = %status.agent,
        height = status.best_height,
        "status handshake completed"
    );
    chain.events().publish(NodeEvent::Peer(PeerEvent::Connected {
        peer: id.to_string(),
        address: peer.address().map_or_else(String::new, ToString::to_string),
        inbound: peer.is_inbound(),
    }));
}

/// Reports to sync the tip that a peer claims to have.
fn pass_claim_to_sync(ctx: &mut Context, peer: PeerKey, claim: PeerStatus) {
    // A tip whose header we already have needs no further proof.
    if let Some(proven) = chain_up_to(ctx.chain.reader(), &claim.best_hash) {
        ctx.notify_sync(SyncEvent::PeerHas { peer, status: proven });
    }
    ctx.notify_sync(SyncEvent::PeerStatus { peer, status: claim });
}

/// The network of a peer, as the short chain ID `<net>` in the protocol `/quarry/<net>/status/1` of
/// its identify message. If it lists several, `ours` is preferred. Returns `None` if the peer is
/// not a Quarry node.
pub(crate) fn network_of<'a>(ours: &str, info: &'a identify::Info) -> Option<&'a str> {
    info.protocols
        .iter()
        .map(AsRef::<str>::as_ref)
        .filter_map(|id| id.strip_prefix("/quarry/")?.strip_suffix("/status/1"))
        .filter(|net| net.len() == ours.len() && net.bytes().all(|c| c.is_ascii_hexdigit()))
        // `false` sorts first, so this prefers our own network.
        .min_by_key(|net| *net != ours)
}

/// Interval between status polls of a peer: the target spacing, clamped.
fn poll_interval(ctx: &Context) -> Duration {
    let spacing = u64::from(ctx.chain.reader().spec().target_spacing);
    Duration::from_secs(spacing).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)
}

/// Disconnects peers that have not completed the status handshake in time.
pub(crate) fn check_handshakes(ctx: &mut Context, now: Duration) {
    let late: Vec<_> = ctx
        .peers
        .iter()
        .filter(|(_, peer)| peer.status.is_none() && now >= peer.handshake_until)
        .map(|(id, _)| *id)
        .collect();
    for id in late {
        log::debug!(peer = %id, "status handshake timed out");
        ctx.disconnect(id);
    }
}

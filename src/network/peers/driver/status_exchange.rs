//! The status protocol: the handshake, reports of our tip, and the periodic poll.
//!
//! A peer to which we have gossiped our new tip needs no status. Any other tip change makes one due,
//! until the peer has accepted it. A peer gets one request at a time, so the last that it receives
//! has our current tip. In turn, a node that gossip has not served well requests statuses itself.
//! The periodic poll is a safeguard, and carries the digest that mempool sync compares.

use std::sync::atomic::Ordering;
use std::time::Duration;

use libp2p::{PeerId, identify};
use quarry_chain::events::{Event as NodeEvent, PeerEvent};
use quarry_core::primitives::BlockHash;
use quarry_core::util::log;

use crate::context::{Context, Effect, Outgoing};
use crate::peers::{Peer, StatusRequest};
use crate::relay::driver::BlockRelay;
use crate::sync::driver::SyncDriver;
use crate::sync::driver::chain_up_to;
use crate::sync::{PeerStatus, SyncEvent};
use crate::wire::{Request, Status};

/// Bounds on the interval between status polls of one peer.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(5);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// Delay before a status is sent again that failed, or that may have been outdated on its way.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time for the mempool to take back the transactions of disconnected blocks.
const REORG_DELAY: Duration = Duration::from_secs(1);
/// Time for an announcement to pass the transactions before it, after which a status overtakes them.
const BACKLOG_DELAY: Duration = Duration::from_millis(250);
/// How long we lack an announced block before we look for other peers that have it.
const SEARCH_DELAY: Duration = Duration::from_secs(1);
/// A peer that is at most so many blocks behind can connect the tip that we gossip to it.
const MAX_FOLLOWER_LAG: u32 = 8;
/// How long after a poll has revealed a tip the peer may still announce it, excluding the round
/// trip. Its announcement may be queued behind transactions.
const ANNOUNCEMENT_GRACE: Duration = Duration::from_secs(5);

/// Sends the statuses that are due, within the quotas.
#[derive(Default)]
pub(crate) struct StatusExchange {
    /// When to report our mempool's digest after a reorg.
    reorg_report: Option<Duration>,
    /// While we lack a block: our tip and best header, and since when they have been the same.
    search: Option<([BlockHash; 2], Duration)>,
}

impl StatusExchange {
    /// A peer that never had a disconnected block may never have seen its transactions.
    pub(crate) fn on_block_disconnected(&mut self, now: Duration) {
        self.reorg_report = Some(now + REORG_DELAY);
    }

    /// Whether a status may become due before the next poll.
    pub(crate) const fn has_work(&self) -> bool {
        self.reorg_report.is_some() || self.search.is_some()
    }

    /// Requests statuses at doubling intervals while an announced block does not arrive. A peer that
    /// has it may have sent us the same announcement, which gossipsub has dropped as a duplicate.
    pub(crate) fn search(&mut self, ctx: &mut Context, is_reconstructing: bool) {
        let (now, reader) = (ctx.now(), ctx.chain.reader());
        let (best, tip) = (reader.best_header(), reader.tip());
        let state = [tip.hash, best.hash];
        let current = self.search.filter(|(earlier, _)| *earlier == state);
        let lacks_block = is_reconstructing || best.chainwork > tip.chainwork;
        self.search = lacks_block.then(|| current.unwrap_or((state, now)));
        let Some((_, since)) = self.search else {
            return;
        };
        for (_, peer) in ctx.peers.iter_mut() {
            let pause = peer.status_at.saturating_sub(since).max(SEARCH_DELAY);
            if now >= peer.status_at.max(since) + pause
                && peer.status_request.is_none()
                && peer.status.as_ref().is_some_and(|it| it.total_work <= tip.chainwork)
            {
                peer.schedule_status(now);
            }
        }
    }

    pub(crate) fn send_due(&mut self, ctx: &mut Context, sync: &SyncDriver) {
        let (now, tip) = (ctx.now(), ctx.chain.reader().tip());
        if self.reorg_report.take_if(|due| *due <= now).is_some() {
            report_tip(ctx, None, &[]);
        }
        let is_syncing = sync.machine.is_syncing();
        let due: Vec<_> = ctx
            .peers
            .iter()
            .filter(|(_, peer)| peer.status_request.is_none())
            .filter_map(|(id, peer)| {
                let is_ahead = peer.status.as_ref()?.total_work > tip.chainwork;
                // Our progress in IBD is of no use to a peer that is ahead.
                let due = peer.status_due.filter(|_| !(is_ahead && is_syncing));
                let is_due = peer.next_poll <= now || due.is_some_and(|due| due <= now);
                is_due.then_some((*id, peer.status_due.is_none()))
            })
            .collect();
        for (id, is_poll) in due {
            let is_allowed = ctx.is_allowed(&id);
            let has_quota = |peer: &mut Peer| is_allowed || peer.status_requests.available(now) > 0;
            if ctx.peers.get_mut(&id).is_some_and(has_quota) {
                send_status(ctx, id, is_poll);
            }
        }
    }
}

/// Makes a status due to every peer but the `recipients` of our gossip of the new `tip`. A basic
/// peer may ignore gossip. The others have the block, or will send a status that corrects us.
/// Only behind many transactions do they get a status too, which has a stream of its own.
pub(crate) fn report_tip(ctx: &mut Context, tip: Option<PeerStatus>, recipients: &[PeerId]) {
    let now = ctx.now();
    let may_have_backlog = ctx.swarm.behaviour().gossip.may_have_backlog();
    for (id, peer) in ctx.peers.iter_mut() {
        if may_have_backlog {
            peer.schedule_status(now + BACKLOG_DELAY);
        }
        if peer.is_basic || !recipients.contains(id) {
            peer.schedule_status(now);
        } else if let Some((best, tip)) = peer.best().zip(tip)
            && best.work < tip.work
            && tip.best_height.saturating_sub(best.best_height) <= MAX_FOLLOWER_LAG
        {
            peer.relayed = Some(tip);
        }
    }
}

/// Sends our status to a peer that has just connected.
pub(crate) fn start_handshake(ctx: &mut Context, id: PeerId) {
    send_status(ctx, id, false);
}

/// Sends our status to a peer, which responds with its own.
fn send_status(ctx: &mut Context, id: PeerId, is_poll: bool) {
    let (now, interval) = (ctx.now(), poll_interval(ctx));
    if let Some(peer) = ctx.peers.get_mut(&id) {
        peer.status_request = Some(StatusRequest { is_poll, is_crossed: false });
        peer.status_due = None;
        peer.next_poll = now + interval;
        peer.status_requests.try_acquire(now, 1);
    }
    let request = Request::Status(ctx.own_status(&id));
    ctx.send_request(id, request, Outgoing::Status);
}

/// Handles a status that a peer has sent by itself.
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
    let (now, reader) = (ctx.now(), ctx.chain.reader());
    let is_better = status.total_work > reader.tip().chainwork
        && reader.header_info(&status.best_hash).is_none();
    let Some(peer) = ctx.peers.get_mut(&id) else {
        return;
    };
    let request = peer.status_request.take().unwrap_or_default();
    let known = peer.status.as_ref();
    // Streams are not ordered. If this response is the newer of the two, another request follows.
    if request.is_crossed && known.is_some_and(|known| known.total_work >= status.total_work) {
        return;
    }
    let is_new = known.is_some_and(|known| known.best_hash != status.best_hash);
    if request.is_poll && is_better && is_new && peer.delivered_at <= peer.status_at {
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
            let counter = &ctx.counters.poll_discoveries;
            counter.fetch_add(1, Ordering::Relaxed);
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
    let ahead = status.total_work > tip.chainwork && status.best_hash != tip.hash;
    let at_tip = !sync.progress(ctx).is_behind();
    // With slow validation, a gossiped block becomes our tip late; peers need not resend it.
    let is_gossiped = relay.is_recent(&status.best_hash);
    // Only the response to our own request can ask an optional connection to leave.
    let poll = (!ctx.peers.is_optional(&id)).then(|| poll_interval(ctx));
    let claim = PeerStatus {
        best_hash: status.best_hash,
        best_height: status.best_height,
        work: status.total_work,
    };
    let Some(peer) = ctx.peers.get_mut(&id) else {
        return;
    };
    if peer.status.is_none() {
        // The node's event logger logs the connection at a higher level.
        log::debug!(peer = %id, agent = %status.agent, height = status.best_height, "status handshake completed");
        ctx.chain.events().publish(NodeEvent::Peer(PeerEvent::Connected {
            peer: id.to_string(),
            address: peer.address().map_or_else(String::new, ToString::to_string),
            inbound: peer.inbound(),
        }));
    } else if ahead && at_tip && !is_gossiped && peer.ungossiped_tip.is_none() {
        // Gossip should have delivered this block, or should do so shortly.
        peer.ungossiped_tip = Some((now, status.best_hash));
    }
    let was_behind = peer.status.as_ref().is_none_or(|before| before.total_work < tip.chainwork);
    let needs_rebroadcast = was_behind && status.best_hash == tip.hash && peer.is_basic;
    peer.agent.clone_from(&status.agent);
    peer.next_poll = poll.map_or(peer.next_poll, |poll| now + poll);
    // The status may have crossed our gossip.
    if peer.relayed.take().is_some_and(|it| it.work > status.total_work) {
        peer.schedule_status(now + RETRY_DELAY);
    }
    (peer.status, peer.status_at) = (Some(status), now);
    let key = peer.key;
    (ctx.last_failure, ctx.lan_failure) = (None, None);
    // A tip whose header we already have needs no further proof.
    if let Some(status) = chain_up_to(ctx.chain.reader(), &claim.best_hash) {
        ctx.notify_sync(SyncEvent::PeerHas { peer: key, status });
    }
    ctx.notify_sync(SyncEvent::PeerStatus { peer: key, status: claim });
    if needs_rebroadcast {
        // The peer can now validate transactions that it may have missed, but compares no digests.
        ctx.emit(Effect::RebroadcastSoon);
    }
    ctx.emit(Effect::PublishStatus);
}

/// The `<net>` of the status protocol in a peer's identify message: ours if it is listed, and
/// `None` if the peer is not a Quarry node.
pub(crate) fn network_of<'a>(ours: &str, info: &'a identify::Info) -> Option<&'a str> {
    let ids = info.protocols.iter().map(AsRef::<str>::as_ref);
    ids.filter_map(|id| id.strip_prefix("/quarry/")?.strip_suffix("/status/1"))
        .filter(|net| net.len() == ours.len() && net.bytes().all(|c| c.is_ascii_hexdigit()))
        .min_by_key(|net| *net != ours)
}

/// Interval between status polls of a peer: the target spacing, clamped.
fn poll_interval(ctx: &Context) -> Duration {
    let spacing = u64::from(ctx.chain.reader().spec().target_spacing);
    Duration::from_secs(spacing).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)
}

/// Disconnects peers that have not completed the status handshake in time.
pub(crate) fn check_handshakes(ctx: &mut Context, now: Duration) {
    let late = |peer: &Peer| peer.status.is_none() && now >= peer.handshake_until;
    let late: Vec<_> = ctx.peers.iter().filter(|(_, peer)| late(peer)).map(|(id, _)| *id).collect();
    for id in late {
        log::debug!(peer = %id, "status handshake timed out");
        ctx.disconnect(id);
    }
}

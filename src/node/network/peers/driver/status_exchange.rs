//! The status protocol: the handshake, reports of our tip, and the periodic poll.
//!
//! Gossip reaches only the mesh at once, can drop a block, and cannot carry a tip that has moved
//! back. Each tip change therefore makes a status due to every peer, and it stays due until the peer
//! has accepted one. A peer gets one request at a time, so the last that it receives has our current
//! tip. The periodic poll is a safeguard, and carries the digest that mempool sync compares.

use std::sync::atomic::Ordering;
use std::time::Duration;

use libp2p::{PeerId, identify};
use quarry_core::primitives::BlockHash;
use quarry_core::util::TokenBucket;
use quarry_core::util::log;

use crate::events::{Event as NodeEvent, PeerEvent};
use crate::network::context::{Context, Effect, Outgoing};
use crate::network::peers::{Peer, StatusRequest};
use crate::network::relay::driver::BlockRelay;
use crate::network::sync::driver::SyncDriver;
use crate::network::sync::driver::chain_up_to;
use crate::network::sync::{PeerStatus, SyncEvent};
use crate::wire::{Request, Status};

/// Bounds on the interval between status polls of one peer.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(5);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// Statuses per [`MIN_POLL_INTERVAL`], over all peers, that report a tip which we have also gossiped
/// to that peer. This bounds their cost in a dense network with short block intervals.
const GOSSIPED_TIP_REPORTS: u64 = 32;
/// Delay before a new tip is reported to a peer outside the mesh. The block usually reaches that
/// peer through its own mesh meanwhile, and the statuses would only compete with the gossip.
const OUTSIDE_MESH_DELAY: Duration = Duration::from_millis(50);
/// Delay before a status is sent again that failed or exceeded the peer's quota.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long after a poll has revealed a tip the peer may still announce it, excluding the round
/// trip. A peer holds its status back for up to 3 s, while it gossips the block.
const ANNOUNCEMENT_GRACE: Duration = Duration::from_secs(5);

/// Sends the statuses that are due, within the quotas.
pub(crate) struct StatusExchange {
    gossiped_tip_reports: TokenBucket,
}

impl StatusExchange {
    pub(crate) fn new() -> Self {
        Self {
            gossiped_tip_reports: TokenBucket::new(GOSSIPED_TIP_REPORTS, MIN_POLL_INTERVAL),
        }
    }

    /// Reports our tip to the peers that have not been sent it, and polls the others in turn.
    pub(crate) fn send_due(&mut self, ctx: &mut Context, sync: &SyncDriver, relay: &BlockRelay) {
        let (now, tip) = (ctx.now(), ctx.chain.reader().tip());
        let is_syncing = sync.machine.is_syncing();
        let mut due: Vec<_> = ctx
            .peers
            .iter()
            .filter(|(_, peer)| peer.status_request.is_none())
            .filter_map(|(id, peer)| {
                let has_our_work = peer.status.as_ref()?.total_work >= tip.chainwork;
                // Our progress in IBD is of no use to a peer that is ahead.
                let tip_due = peer.tip_due.filter(|_| !(has_our_work && is_syncing));
                let is_poll_due = peer.next_poll <= now;
                (is_poll_due || tip_due.is_some_and(|due| due <= now)).then_some((
                    has_our_work,
                    tip_due,
                    is_poll_due,
                    *id,
                ))
            })
            .collect();
        // Peers that lack our tip go first, then those that have waited longest.
        due.sort_unstable();
        let recipients = ctx.block_recipients();
        for (_, tip_due, is_poll_due, id) in due {
            let is_allowed = ctx.is_allowed(&id);
            let has_quota = |peer: &mut Peer| is_allowed || peer.status_requests.available(now) > 0;
            if ctx.peers.get_mut(&id).is_some_and(has_quota)
                && (is_poll_due
                    || !(relay.is_recent(&tip.hash) && recipients.contains(&id))
                    || self.gossiped_tip_reports.try_acquire(now, 1))
            {
                send_status(ctx, id, tip_due.is_none());
            }
        }
    }
}

/// Makes a status due to every peer, because our tip has changed. Our gossip has left at `sent_at`.
pub(crate) fn on_tip_changed(ctx: &mut Context, sent_at: Duration) {
    let (soon, recipients) = (ctx.now() + OUTSIDE_MESH_DELAY, ctx.block_recipients());
    for (id, peer) in ctx.peers.iter_mut() {
        // An early status makes a peer request the compact block, but a basic peer the full one.
        let is_urgent = !peer.is_basic && !recipients.contains(id);
        let due = if is_urgent {
            sent_at.min(soon)
        } else {
            sent_at
        };
        peer.tip_due = Some(peer.tip_due.map_or(due, |earlier| earlier.min(due)));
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
        peer.status_request = Some(StatusRequest {
            is_poll,
            is_crossed: false,
        });
        peer.tip_due = None;
        peer.next_poll = now + interval;
        peer.status_requests.try_acquire(now, 1);
    }
    let request = Request::Status(ctx.own_status(&id));
    ctx.send_request(id, request, Outgoing::Status);
}

/// Handles a status that a peer has sent by itself, and that we have answered with the tip `answer`.
pub(crate) fn on_request(
    ctx: &mut Context,
    sync: &SyncDriver,
    relay: &BlockRelay,
    id: PeerId,
    status: Status,
    answer: BlockHash,
) {
    if let Some(peer) = ctx.peers.get_mut(&id) {
        peer.polled_tip = None;
        if let Some(request) = &mut peer.status_request {
            request.is_crossed = true;
        } else if status.best_hash == answer && relay.is_recent(&answer) {
            // The peer has our tip, and repeats its request if our response does not arrive.
            peer.tip_due = None;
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
    if request.is_poll && is_better && known.is_some_and(|it| it.best_hash != status.best_hash) {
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
        peer.tip_due = Some(now + RETRY_DELAY);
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
        ctx.chain
            .events()
            .publish(NodeEvent::Peer(PeerEvent::Connected {
                peer: id.to_string(),
                address: peer.address().map_or_else(String::new, ToString::to_string),
                inbound: peer.inbound(),
            }));
    } else if ahead && at_tip && !is_gossiped && peer.ungossiped_tip.is_none() {
        // Gossip should have delivered this block, or should do so shortly.
        peer.ungossiped_tip = Some((now, status.best_hash));
    }
    let was_behind = peer
        .status
        .as_ref()
        .is_none_or(|before| before.total_work < tip.chainwork);
    let needs_rebroadcast = was_behind && status.best_hash == tip.hash && peer.is_basic;
    peer.agent.clone_from(&status.agent);
    peer.next_poll = poll.map_or(peer.next_poll, |poll| now + poll);
    peer.status = Some(status);
    peer.relayed = None;
    let key = peer.key;
    (ctx.last_failure, ctx.lan_failure) = (None, None);
    // A tip whose header we already have needs no further proof.
    if let Some(status) = chain_up_to(ctx.chain.reader(), &claim.best_hash) {
        ctx.notify_sync(SyncEvent::PeerHas { peer: key, status });
    }
    ctx.notify_sync(SyncEvent::PeerStatus {
        peer: key,
        status: claim,
    });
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

/// Interval between status polls of a peer: the target spacing, clamped. A node with a list of
/// allowed peers doubles the spacing, so that the reports of new blocks replace most polls.
fn poll_interval(ctx: &Context) -> Duration {
    let spacing = u64::from(ctx.chain.reader().spec().target_spacing);
    let spacing = if ctx.is_restricted() {
        2 * spacing
    } else {
        spacing
    };
    Duration::from_secs(spacing).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)
}

/// Disconnects peers that have not completed the status handshake in time.
pub(crate) fn check_handshakes(ctx: &mut Context, now: Duration) {
    let late = |peer: &Peer| peer.status.is_none() && now >= peer.handshake_until;
    let late: Vec<_> = ctx
        .peers
        .iter()
        .filter(|(_, peer)| late(peer))
        .map(|(id, _)| *id)
        .collect();
    for id in late {
        log::debug!(peer = %id, "status handshake timed out");
        ctx.disconnect(id);
    }
}

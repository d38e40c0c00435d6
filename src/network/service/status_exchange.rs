//! The status protocol: the handshake, periodic polls, and broadcasts of our tip.

use std::time::Duration;

use libp2p::{PeerId, identify};

use super::chain_snapshot::chain_up_to;
use super::clock::Timer;
use super::context::{Context, Effect};
use super::gossip::GossipRelay;
use super::sync::SyncDriver;
use crate::events::{Event as NodeEvent, PeerEvent};
use crate::network::behaviour::protocol_id;
use crate::network::peers::Peer;
use crate::network::req_resp::Version;
use crate::network::sync::{Event as SyncEvent, PeerStatus};
use crate::primitives::BlockHash;
use crate::util::TokenBucket;
use crate::wire::{Protocol, Status};

/// Bounds on the interval between status polls of one peer.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(5);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// Minimum interval between status broadcasts. Some peers allow 5 status requests per 15 s.
const BROADCAST_INTERVAL: Duration = Duration::from_secs(5);
/// Polls per [`MIN_POLL_INTERVAL`], over all peers, that only report a new tip. This bounds their
/// cost in a dense network with short block intervals.
const TIP_POLLS: u64 = 32;

/// Schedules the status broadcasts that cover for gossip, within the peers' quotas.
pub(super) struct StatusExchange {
    /// Broadcasts that have been requested and not sent yet.
    pending: u8,
    timer: Timer,
    tip_polls: TokenBucket,
}

impl StatusExchange {
    pub(super) fn new() -> Self {
        Self {
            pending: 0,
            timer: Timer::new(BROADCAST_INTERVAL),
            tip_polls: TokenBucket::new(TIP_POLLS, MIN_POLL_INTERVAL),
        }
    }

    /// Schedules two broadcasts, because peers may still be validating the block that we lack
    /// when they respond to the first.
    pub(super) fn broadcast_twice(&mut self) {
        self.pending = 2;
    }

    /// Sends a scheduled broadcast if one is due.
    pub(super) fn tick(&mut self, ctx: &mut Context, now: Duration) {
        if self.take_due(now) {
            poll_all(ctx, now);
        }
    }

    /// Makes a poll due for the peers that have not been sent our tip, as far as the quotas allow.
    /// Gossip does not confirm a block, so this is how peers learn each other's heights.
    pub(super) fn share_new_tip(&mut self, ctx: &mut Context, now: Duration) {
        let tip = ctx.chain.reader().tip().hash;
        for (_, peer) in ctx.peers.iter_mut() {
            if peer.last_sent_tip != tip
                && !peer.polling
                && peer.status_requests.available(now) > 0
                && (peer.needs_tip || self.tip_polls.try_acquire(now, 1))
            {
                peer.next_poll = now;
            }
        }
    }

    fn take_due(&mut self, now: Duration) -> bool {
        let is_due = self.pending > 0 && self.timer.fire(now);
        self.pending -= u8::from(is_due);
        is_due
    }
}

/// Handles a peer's status, from the handshake or from a poll by either side.
pub(super) fn on_status(
    ctx: &mut Context,
    sync: &SyncDriver,
    gossip: &GossipRelay,
    id: PeerId,
    status: Status,
) {
    if !ctx.network.matches(&status) {
        ctx.emit(Effect::Incompatible(id, "the peer is on another network"));
        return;
    }
    let now = ctx.now();
    let tip = ctx.chain.reader().tip();
    let ahead = status.total_work > tip.chainwork && status.best_hash != tip.hash;
    let at_tip = sync.machine.blocks_behind() <= 1;
    // With slow validation, a gossiped block becomes our tip late; peers need not resend it.
    let is_gossiped = gossip.is_recent(&status.best_hash);
    let poll = poll_interval(ctx);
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
        tracing::debug!(peer = %id, agent = %status.agent, height = status.best_height, "status handshake completed");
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
    let caught_up = was_behind && status.best_hash == tip.hash;
    peer.agent.clone_from(&status.agent);
    peer.next_poll = now + poll;
    peer.status = Some(status);
    peer.relayed = None;
    let key = peer.key;
    ctx.last_failure = None;
    // A tip whose header we already have needs no further proof.
    if let Some(status) = chain_up_to(ctx.chain.reader(), &claim.best_hash) {
        ctx.notify_sync(SyncEvent::PeerHas { peer: key, status });
    }
    ctx.notify_sync(SyncEvent::PeerStatus {
        peer: key,
        status: claim,
    });
    if caught_up {
        // The peer can now validate transactions that it may have missed during sync.
        ctx.emit(Effect::RebroadcastSoon);
    }
    ctx.emit(Effect::PublishStatus);
}

/// Checks the protocols in a peer's identify message. Returns why the peer is incompatible, if it
/// is.
pub(super) fn incompatibility(ctx: &Context, info: &identify::Info) -> Option<String> {
    let ours = protocol_id(&ctx.network.chain_id, Protocol::Status, Version::V1);
    if info.protocols.contains(&ours) {
        return None;
    }
    let theirs = info
        .protocols
        .iter()
        .find(|p| p.as_ref().starts_with("/quarry/") && p.as_ref().ends_with("/status/1"));
    Some(match theirs {
        Some(theirs) => {
            format!("the peer is on another network: its protocol is {theirs}, ours is {ours}")
        }
        None => "the peer is not a Quarry node".into(),
    })
}

/// Records that a status request has ended. Returns whether the peer is still connected.
pub(super) fn end_poll(ctx: &mut Context, id: &PeerId) -> bool {
    let Some(peer) = ctx.peers.get_mut(id) else {
        return false;
    };
    peer.polling = false;
    true
}

/// Interval between status polls of a peer: the target spacing, clamped.
fn poll_interval(ctx: &Context) -> Duration {
    let spacing = u64::from(ctx.chain.reader().spec().target_spacing);
    Duration::from_secs(spacing).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)
}

/// Brings a peer's next status poll forward, within the minimum interval, so that it learns our
/// tip.
pub(super) fn poll_soon(ctx: &mut Context, id: PeerId) {
    let soon = ctx.now() + MIN_POLL_INTERVAL;
    if let Some(peer) = ctx.peers.get_mut(&id) {
        peer.next_poll = peer.next_poll.min(soon);
    }
}

/// Sends our status to a peer that may lack our tip: now if possible, or else when the request in
/// flight has ended and the peer's quota allows.
pub(super) fn send_tip(ctx: &mut Context, id: PeerId) {
    if let Some(peer) = ctx.peers.get_mut(&id) {
        peer.needs_tip = true;
    }
    send_tip_if_needed(ctx, id);
}

/// Calls [`send_tip`] for every peer.
pub(super) fn send_tip_to_all(ctx: &mut Context) {
    let all: Vec<_> = ctx.peers.iter().map(|(id, _)| *id).collect();
    for id in all {
        send_tip(ctx, id);
    }
}

/// Completes a [`send_tip`] that had to wait.
pub(super) fn send_tip_if_needed(ctx: &mut Context, id: PeerId) {
    let (now, tip) = (ctx.now(), ctx.chain.reader().tip().hash);
    let is_allowed = ctx.is_allowed(&id);
    let Some(peer) = ctx.peers.get_mut(&id) else {
        return;
    };
    peer.needs_tip &= peer.last_sent_tip != tip;
    if peer.needs_tip && !peer.polling && (is_allowed || peer.status_requests.available(now) > 0) {
        ctx.send_status(id);
    }
}

/// Disconnects peers that have not completed the status handshake in time.
pub(super) fn check_handshakes(ctx: &mut Context, now: Duration) {
    let late = |peer: &Peer| peer.status.is_none() && now >= peer.handshake_until;
    let late: Vec<_> = ctx
        .peers
        .iter()
        .filter(|(_, peer)| late(peer))
        .map(|(id, _)| *id)
        .collect();
    for id in late {
        tracing::debug!(peer = %id, "status handshake timed out");
        ctx.disconnect(id);
    }
}

/// Polls all peers now, which also sends them our status.
fn poll_all(ctx: &mut Context, now: Duration) {
    for (_, peer) in ctx.peers.iter_mut() {
        peer.next_poll = now;
        // A poll already in flight may carry an older tip.
        peer.polling = false;
    }
    poll_peers(ctx, now);
}

/// Records that a peer rejected our status for its quota, and so has not learned our tip.
pub(super) fn on_rate_limited(ctx: &mut Context, id: &PeerId) {
    if let Some(peer) = ctx.peers.get_mut(id) {
        peer.last_sent_tip = BlockHash::default();
    }
}

/// Polls the peers whose next poll is due.
pub(super) fn poll_peers(ctx: &mut Context, now: Duration) {
    let due: Vec<_> = ctx
        .peers
        .iter()
        .filter(|(_, peer)| peer.status.is_some() && !peer.polling && now >= peer.next_poll)
        .map(|(id, _)| *id)
        .collect();
    let interval = poll_interval(ctx);
    for id in due {
        if let Some(peer) = ctx.peers.get_mut(&id) {
            peer.next_poll = now + interval;
        }
        ctx.send_status(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::testing::ms;

    #[test]
    fn status_broadcasts_stay_within_the_peers_quota() {
        let mut exchange = StatusExchange::new();
        assert!(!exchange.take_due(ms(0)), "no broadcast was requested");
        exchange.broadcast_twice();
        assert!(exchange.take_due(ms(1_000)));
        assert!(!exchange.take_due(ms(5_999)));
        assert!(exchange.take_due(ms(9_000)));
        exchange.broadcast_twice();
        assert!(!exchange.take_due(ms(13_999)));
        assert!(exchange.take_due(ms(14_000)));
        assert!(exchange.take_due(ms(19_000)));
        assert!(!exchange.take_due(ms(24_000)));
    }
}

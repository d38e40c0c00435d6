//! Gives inbound peers their slots, or reports that the node is full.
//!
//! A new peer of a full node first waits without a slot. Its status request says whether it needs
//! one, and the response says why it gets none. A client that only fetches the chain spec therefore
//! evicts nobody.

use std::time::Duration;

use libp2p::PeerId;
use quarry_core::util::log;

use super::status_exchange;
use crate::context::Context;
use crate::discovery::ip_of;
use crate::limits::{HANDSHAKE_TIMEOUT, MAX_REJECTED, REJECTION_TIME};
use crate::peers::evict;
use crate::wire::Status;

/// Starts the handshake of a new peer, unless the peer must wait for a slot.
pub(super) fn on_new_peer(ctx: &mut Context, id: PeerId) {
    let is_full = !ctx.is_restricted() && ctx.peers.used_inbound_slots() > ctx.config.inbound_slots;
    let until = ctx.now() + REJECTION_TIME;
    let waiting = ctx.peers.get_mut(&id).filter(|it| is_full && it.inbound() && !it.manual);
    let Some(peer) = waiting else {
        return status_exchange::start_handshake(ctx, id);
    };
    (peer.lacks_slot, peer.handshake_until) = (true, until);
    check_waiting(ctx, ctx.now());
}

/// Decides about the peers that have waited too long, or are the oldest of too many.
pub(crate) fn check_waiting(ctx: &mut Context, now: Duration) {
    let waiting = ctx.peers.iter().filter(|it| it.1.lacks_slot && !it.1.evicted);
    let mut waiting: Vec<_> = waiting.map(|(id, it)| (it.handshake_until, *id)).collect();
    waiting.sort_unstable();
    let surplus = waiting.len().saturating_sub(MAX_REJECTED);
    for (index, (until, id)) in waiting.into_iter().enumerate() {
        if (index < surplus || until <= now) && !admit(ctx, id) {
            ctx.evict(id);
        }
    }
}

/// Whether the response to a peer's `status` is that we are full.
///
/// The last quarter of the slots is not for optional connections, or the peers of one hub would
/// also fill the next. Such a peer leaves by itself. It may stay while it has another tip, because
/// its connection may be the only one between two parts of the network.
pub(crate) fn rejects(ctx: &mut Context, id: PeerId, status: &Status) -> bool {
    if ctx.peers.get(&id).is_some_and(|peer| peer.lacks_slot) {
        return status.is_optional || !admit(ctx, id);
    }
    status.is_optional
        && 4 * ctx.peers.used_inbound_slots() > 3 * ctx.config.inbound_slots
        && status.best_hash == ctx.chain.reader().tip().hash
}

/// Gives a waiting peer a slot, if one is free or another peer must give up its own.
fn admit(ctx: &mut Context, id: PeerId) -> bool {
    let peer = ctx.peers.get(&id).filter(|peer| !peer.evicted);
    let Some(ip) = peer.and_then(|peer| ip_of(peer.address()?)) else {
        return false;
    };
    if ctx.peers.used_inbound_slots() >= ctx.config.inbound_slots {
        let Some(gone) = evict(ip, ctx.peers.eviction_candidates()) else {
            log::debug!(peer = %id, "no free slot");
            return false;
        };
        ctx.evict(gone);
    }
    let until = ctx.now() + HANDSHAKE_TIMEOUT;
    if let Some(peer) = ctx.peers.get_mut(&id) {
        (peer.lacks_slot, peer.handshake_until) = (false, until);
    }
    status_exchange::start_handshake(ctx, id);
    true
}

/// Closes the second connections of peers, if the free slots do not cover them.
pub(super) fn close_uncovered_duplicates(ctx: &mut Context) {
    let peers = ctx.peers.iter().filter(|(_, peer)| !peer.manual);
    let duplicates = peers.filter_map(|(id, peer)| {
        let link = peer.connections.get(1).filter(|link| link.inbound)?;
        Some((*id, link.id, link.is_reconnect))
    });
    let free = ctx.config.inbound_slots.saturating_sub(ctx.peers.used_inbound_slots());
    for (id, link, is_reconnect) in duplicates.skip(free).collect::<Vec<_>>() {
        if is_reconnect {
            // The first connection is dead, so the peer must start again.
            ctx.disconnect(id);
        } else {
            ctx.swarm.close_connection(link);
        }
    }
}

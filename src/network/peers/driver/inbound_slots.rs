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
use crate::limits::{HANDSHAKE_TIMEOUT, MAX_REJECTED, REJECTION_TIME};
use crate::peers::{Peer, select_inbound_to_evict};
use crate::wire::Status;

/// Starts the handshake of a new peer, unless the peer must wait for a slot.
pub(super) fn on_new_peer(ctx: &mut Context, id: PeerId) {
    let is_full = !ctx.is_restricted() && ctx.peers.used_inbound_slots() > ctx.config.inbound_slots;
    let deadline = ctx.now() + REJECTION_TIME;
    match ctx.peers.get_mut(&id) {
        Some(peer) if is_full && peer.is_inbound() && !peer.is_manual => {
            peer.lacks_slot = true;
            peer.handshake_until = deadline;
            check_waiting(ctx, ctx.now());
        }
        _ => status_exchange::start_handshake(ctx, id),
    }
}

/// Admits or disconnects the peers that have waited too long for a slot. If more than
/// [`MAX_REJECTED`] peers wait, the oldest are decided early.
pub(crate) fn check_waiting(ctx: &mut Context, now: Duration) {
    let mut waiting: Vec<_> = ctx
        .peers
        .iter()
        .filter(|(_, peer)| peer.lacks_slot && !peer.is_evicted)
        .map(|(id, peer)| (peer.handshake_until, *id))
        .collect();
    waiting.sort_unstable();

    let surplus = waiting.len().saturating_sub(MAX_REJECTED);
    for (index, (deadline, id)) in waiting.into_iter().enumerate() {
        let is_due = index < surplus || deadline <= now;
        if is_due && !admit(ctx, id) {
            ctx.evict(id);
        }
    }
}

/// Decides whether to respond to a peer's `status` that we are full. A waiting peer that needs a
/// slot is admitted here if possible, which may evict another peer.
///
/// A peer marks its connection as optional if it has only discovered us, and also has a manual
/// peer. Such connections do not get the last quarter of the slots. Otherwise the peers of one busy
/// node would also fill every node that they discover through it. The rejected peer disconnects by
/// itself. It may stay while its tip differs from ours, because its connection may be the only one
/// between two parts of the network.
pub(crate) fn rejects(ctx: &mut Context, id: PeerId, status: &Status) -> bool {
    if ctx.peers.get(&id).is_some_and(|peer| peer.lacks_slot) {
        return status.is_optional || !admit(ctx, id);
    }
    if !status.is_optional {
        return false;
    }
    let is_in_last_quarter = 4 * ctx.peers.used_inbound_slots() > 3 * ctx.config.inbound_slots;
    is_in_last_quarter && status.best_hash == ctx.chain.reader().tip().hash
}

/// Gives a waiting peer a slot, if one is free or another peer can be evicted. Returns whether the
/// peer has got a slot.
fn admit(ctx: &mut Context, id: PeerId) -> bool {
    let peer = ctx.peers.get(&id).filter(|peer| !peer.is_evicted);
    let Some(ip) = peer.and_then(Peer::ip) else {
        return false;
    };
    if ctx.peers.used_inbound_slots() >= ctx.config.inbound_slots {
        let Some(evicted) = select_inbound_to_evict(ip, ctx.peers.eviction_candidates()) else {
            log::debug!(peer = %id, "no free slot");
            return false;
        };
        ctx.evict(evicted);
    }

    let deadline = ctx.now() + HANDSHAKE_TIMEOUT;
    if let Some(peer) = ctx.peers.get_mut(&id) {
        peer.lacks_slot = false;
        peer.handshake_until = deadline;
    }
    status_exchange::start_handshake(ctx, id);
    true
}

/// Closes inbound second connections of peers, until there are no more of them than free slots.
pub(super) fn close_excess_duplicates(ctx: &mut Context) {
    let free_slots = ctx.config.inbound_slots.saturating_sub(ctx.peers.used_inbound_slots());
    let excess: Vec<_> = ctx
        .peers
        .iter()
        .filter(|(_, peer)| !peer.is_manual)
        .filter_map(|(id, peer)| Some((*id, peer.connections.get(1)?)))
        .filter(|(_, second)| second.inbound)
        .skip(free_slots)
        .map(|(id, second)| (id, second.clone()))
        .collect();
    for (id, second) in excess {
        if second.is_reconnect {
            // The first connection is dead, so the peer must start again.
            ctx.disconnect(id);
        } else {
            ctx.swarm.close_connection(second.id);
        }
    }
}

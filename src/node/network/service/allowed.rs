//! The list of allowed peers, applied consistently to the gate, the dialer and gossipsub.
//!
//! Connected allowed peers are gossipsub's *explicit* peers. They get every message at once,
//! whatever the size and the backoffs of the mesh, so that blocks follow the operator's topology.

use std::collections::HashSet;

use libp2p::PeerId;
use quarry_core::util::log;
use tokio::sync::watch;

use super::context::Context;
use crate::network::controls::AllowedPeer;
use crate::network::peers::Dialer;

/// Owns the list of allowed peers as the operator gave it, and publishes it to handles.
pub(super) struct AllowList {
    /// `None` allows all peers.
    entries: watch::Sender<Option<Vec<AllowedPeer>>>,
}

impl AllowList {
    pub(super) const fn new(entries: watch::Sender<Option<Vec<AllowedPeer>>>) -> Self {
        Self { entries }
    }

    /// Replaces the list, and disconnects the peers that are not on it.
    pub(super) fn set(
        &mut self,
        ctx: &mut Context,
        dialer: &mut Dialer,
        mut entries: Option<Vec<AllowedPeer>>,
    ) {
        // Ignoring our own ID lets all nodes of a network use the same list.
        let local = *ctx.swarm.local_peer_id();
        if let Some(entries) = &mut entries {
            entries.retain(|entry| entry.id().is_some_and(|id| id != local));
        }
        let list = entries.as_deref();
        let ids: Option<HashSet<PeerId>> =
            list.map(|list| list.iter().filter_map(AllowedPeer::id).collect());
        match &ids {
            Some(ids) => log::info!(peers = ids.len(), "only the allowed peers may connect"),
            None if ctx.is_restricted() => log::info!("all peers may connect again"),
            None => {}
        }
        ctx.swarm.behaviour_mut().gate.set_allowed(ids);
        let routes = list.map(|list| list.iter().filter_map(AllowedPeer::route).collect());
        dialer.set_allowed(ctx.now(), routes);
        self.entries.send_replace(entries);
        ctx.last_failure = None;
        let connected: Vec<PeerId> = ctx.swarm.connected_peers().copied().collect();
        for id in connected {
            update_gossip(ctx, &id);
            if ctx.swarm.behaviour().gate.is_excluded(&id) {
                ctx.disconnect(id);
            }
        }
    }
}

/// Makes a peer explicit while it is both allowed and connected. Gossipsub would try to dial an
/// explicit peer that is not connected.
pub(super) fn update_gossip(ctx: &mut Context, id: &PeerId) {
    let is_explicit = ctx.is_allowed(id) && ctx.swarm.is_connected(id);
    let gossip = &mut ctx.swarm.behaviour_mut().gossip;
    if is_explicit {
        gossip.add_explicit_peer(id);
    } else {
        gossip.remove_explicit_peer(id);
    }
}

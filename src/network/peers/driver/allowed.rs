//! The list of allowed peers, applied consistently to the connection gate and the dialer.
//!
//! While there is a list, only its peers may connect. A list that was set at run time can have a
//! lease: unless the lease is renewed in time, the node returns to the list from its configuration.

use std::collections::HashSet;
use std::time::Duration;

use libp2p::PeerId;
use quarry_core::util::log;
use tokio::sync::watch;

use crate::context::Context;
use crate::controls::AllowedPeer;
use crate::peers::Dialer;

/// Owns the list of allowed peers as the operator gave it, and publishes it to handles.
pub(crate) struct AllowList {
    /// `None` allows all peers.
    entries: watch::Sender<Option<Vec<AllowedPeer>>>,
    /// When the configured list replaces this list, unless its lease is renewed.
    lease_end: Option<Duration>,
    /// Whether a lease has expired since the list was last set.
    has_expired: bool,
}

impl AllowList {
    pub(crate) const fn new(entries: watch::Sender<Option<Vec<AllowedPeer>>>) -> Self {
        Self { entries, lease_end: None, has_expired: false }
    }

    /// Starts or renews the lease, so that it ends at `end`. Returns false if an earlier lease has
    /// already expired since the list was set.
    pub(crate) const fn lease_until(&mut self, end: Duration) -> bool {
        self.lease_end = Some(end);
        !self.has_expired
    }

    /// Returns to the configured list if the lease has ended.
    pub(crate) fn check_lease(&mut self, ctx: &mut Context, dialer: &mut Dialer) {
        if self.lease_end.is_some_and(|end| ctx.now() >= end) {
            log::warn!("the list of allowed peers has expired, because its lease was not renewed");
            self.set(ctx, dialer, ctx.config.controls.allowed.clone());
            self.has_expired = true;
        }
    }

    /// Replaces the list, and disconnects the peers that are not on it.
    pub(crate) fn set(
        &mut self,
        ctx: &mut Context,
        dialer: &mut Dialer,
        mut entries: Option<Vec<AllowedPeer>>,
    ) {
        self.lease_end = None;
        self.has_expired = false;

        // Ignoring our own ID lets all nodes of a network use the same list.
        let local_id = *ctx.swarm.local_peer_id();
        if let Some(entries) = &mut entries {
            entries.retain(|entry| entry.id().is_some_and(|id| id != local_id));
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
            if ctx.swarm.behaviour().gate.is_excluded(&id) {
                ctx.disconnect(id);
            }
        }
    }
}

//! The wait for peers after a start, before the node mines or `send` pays.
//!
//! A node that mines before it knows the network's tip can outmine a young or paced network within
//! a second, and so erase its blocks. One peer is not enough, because it may have just started too.

use std::time::Duration;

use libp2p::PeerId;

use crate::context::Context;
use crate::limits::{DIAL_TIMEOUT, HANDSHAKE_TIMEOUT};
use crate::peers::{Dialer, Peer};

/// Time for mDNS to find the nodes of the LAN. libp2p sends two queries within it.
const MDNS_TIME: Duration = Duration::from_millis(1500);
/// How long a peer that has rejected us counts as running. This exceeds the delay of the next dial.
const REJECTION_MEMORY: Duration = Duration::from_secs(15);

/// Ends the wait, unless a peer may still report or deliver a better chain.
pub(crate) fn update(ctx: &mut Context, dialer: &Dialer, is_syncing: bool) {
    let Some(mut startup) = ctx.startup.take() else {
        return;
    };
    let now = ctx.now();
    startup.rejection.take_if(|it| now >= it.0 + REJECTION_MEMORY || ctx.is_restricted());
    let has_free_slot = dialer.enough(now).is_none_or(|it| ctx.peers.outbound() < it);
    let is_in_handshake = |(id, peer): (&PeerId, &Peer)| {
        peer.status.is_none() && !peer.is_on_other_network && ctx.is_trusted(id)
    };
    let is_meeting = is_syncing
        || startup.rejection.is_some()
        || has_free_slot && dialer.has_untried(|id| ctx.peers.contains(id))
        || ctx.peers.iter().any(is_in_handshake);
    // A chain of its own would later replace every block of the network.
    let needs_chain = startup.is_joining && ctx.chain.reader().tip().height == 0;
    let lasts = is_meeting && (needs_chain || now < DIAL_TIMEOUT + HANDSHAKE_TIMEOUT)
        || startup.expects_peers && ctx.peers.counts().0 == 0 && now < DIAL_TIMEOUT
        || ctx.config.mdns && now < MDNS_TIME;
    ctx.startup = lasts.then_some(startup);
}

//! The wait for peers after a start, before the node mines or its wallet sends a payment.
//!
//! A node that mines before it knows the network's tip can overtake a young network, or one that
//! limits its hash rate, within a second, and so replace its blocks. Hearing from one peer is not
//! enough, because that peer may have just started too.

use std::time::Duration;

use libp2p::PeerId;

use crate::context::Context;
use crate::limits::{DIAL_TIMEOUT, HANDSHAKE_TIMEOUT};
use crate::peers::{Dialer, Peer};

/// Time for mDNS to find the nodes of the LAN. libp2p sends two queries within it.
const MDNS_TIME: Duration = Duration::from_millis(1500);
/// How long a peer that has rejected us counts as running. This exceeds the delay of the next dial.
const REJECTION_MEMORY: Duration = Duration::from_secs(15);

/// Ends the wait by clearing `ctx.startup`, unless a peer may still report or deliver a better
/// chain. The time limits count from the start of the network task, as `ctx.now()` does.
pub(crate) fn update(ctx: &mut Context, dialer: &Dialer, is_syncing: bool) {
    let Some(mut startup) = ctx.startup.take() else {
        return;
    };
    let now = ctx.now();
    startup.last_rejection.take_if(|rejection| {
        now >= rejection.rejected_at + REJECTION_MEMORY || ctx.is_restricted()
    });

    let may_learn_of_chain =
        is_syncing || startup.last_rejection.is_some() || has_pending_peers(ctx, dialer, now);
    // A joining node without blocks waits without a time limit. If it mined a chain of its own,
    // that could later replace every block of the network.
    let needs_chain = startup.is_joining && ctx.chain.reader().tip().height == 0;
    let awaits_chain =
        may_learn_of_chain && (needs_chain || now < DIAL_TIMEOUT + HANDSHAKE_TIMEOUT);
    let awaits_first_peer =
        startup.expects_peers && !ctx.peers.has_ready_peers() && now < DIAL_TIMEOUT;
    let awaits_mdns = ctx.config.mdns && now < MDNS_TIME;

    if awaits_chain || awaits_first_peer || awaits_mdns {
        ctx.startup = Some(startup);
    }
}

/// Whether a peer is about to be dialed for the first time, or a trusted peer is in its handshake.
fn has_pending_peers(ctx: &Context, dialer: &Dialer, now: Duration) -> bool {
    let has_free_slot =
        dialer.outbound_limit(now).is_none_or(|limit| ctx.peers.outbound_count() < limit);
    let has_pending_dial = has_free_slot && dialer.has_untried(|id| ctx.peers.contains(id));
    let is_in_handshake = |(id, peer): (&PeerId, &Peer)| {
        peer.status.is_none() && !peer.is_on_other_network && ctx.is_trusted(id)
    };
    has_pending_dial || ctx.peers.iter().any(is_in_handshake)
}

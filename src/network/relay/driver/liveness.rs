//! Disconnects the peers whose gossip has stopped although their connection works.
//!
//! The connection handler reports a stream that fails on our side. A failure on the peer's side
//! shows only in its tips, of which we learn by gossip and from its status. If only the status
//! reports new tips, the peer's gossip stream is probably broken.

use std::sync::atomic::Ordering;
use std::time::Duration;

use libp2p::PeerId;
use quarry_core::primitives::BlockHash;
use quarry_core::util::log;

use crate::context::Context;
use crate::relay::gossip::StreamFailure;

/// How much later than a peer's status its gossip may deliver the same block.
const GOSSIP_GRACE: Duration = Duration::from_secs(3);
/// Consecutive tips that a mesh peer may report only by status before its gossip counts as broken.
const MAX_MISSED: u32 = 3;
/// Gossip counts as broken only after a silence of at least this many target spacings.
const MIN_SILENT_SPACINGS: u64 = 10;

/// Disconnects a peer whose gossip stream has failed, so that it notices and can reconnect. This is
/// not misbehavior: an honest peer's response to our IWANT can exceed the size of an RPC.
pub(super) fn on_stream_failed(ctx: &mut Context, id: PeerId, failure: &StreamFailure) {
    if ctx.may_log_misbehavior() {
        log::warn!(peer = %id, reason = %failure, "gossip stream failed; disconnecting");
    }
    ctx.counters.silent_links.fetch_add(1, Ordering::Relaxed);
    ctx.disconnect(id);
}

/// Records which peers have delivered block gossip, including duplicates.
fn record_deliveries(ctx: &mut Context, now: Duration) {
    for id in ctx.swarm.behaviour_mut().gossip.block_senders.drain() {
        if let Some(peer) = ctx.peers.get_mut(&id) {
            peer.delivered_at = now;
            peer.missed_tips = 0;
            peer.polled_tip = None;
        }
    }
}

/// Disconnects mesh peers whose gossip stream has silently broken, so that they reconnect.
///
/// The symptom is a peer that repeatedly reports new tips by status but delivers no block
/// gossip. A peer that is merely slower, or gets its blocks from us, reports only tips that
/// gossip has already delivered.
pub(crate) fn check(ctx: &mut Context, now: Duration) {
    record_deliveries(ctx, now);
    let topic = ctx.topics.blocks.hash();
    for id in find_silent_peers(ctx, now) {
        let gossip = &ctx.swarm.behaviour().gossip;
        if gossip.mesh_peers(&topic).any(|peer| *peer == id) {
            // Rate-limited, because a peer can trigger this repeatedly by withholding gossip.
            if ctx.may_log_misbehavior() {
                log::warn!(peer = %id, "peer delivers no block gossip; reconnecting");
            }
            ctx.counters.silent_links.fetch_add(1, Ordering::Relaxed);
            ctx.disconnect(id);
        }
    }
}

/// Counts the tips whose gossip is overdue, and returns the peers that have missed too many.
fn find_silent_peers(ctx: &mut Context, now: Duration) -> Vec<PeerId> {
    let spacing = u64::from(ctx.chain.reader().spec().target_spacing);
    let min_silence = Duration::from_secs(spacing * MIN_SILENT_SPACINGS);
    let timeout = ctx.config.link_times.gossip_silence.max(min_silence);

    let mut silent_peers = Vec::new();
    for (id, peer) in ctx.peers.iter_mut() {
        let Some((reported_at, _)) = peer.ungossiped_tip else {
            continue;
        };
        if now < reported_at + GOSSIP_GRACE {
            continue;
        }
        peer.ungossiped_tip = None;
        if peer.delivered_at >= reported_at {
            peer.missed_tips = 0;
            continue;
        }
        peer.missed_tips += 1;
        let silence = now.saturating_sub(peer.delivered_at);
        if peer.missed_tips >= MAX_MISSED && silence >= timeout {
            silent_peers.push(*id);
        }
    }
    silent_peers
}

/// Records that gossip delivered `block`, so that peers that reported it by status are not
/// suspected of broken gossip.
pub(super) fn clear_ungossiped_tip(ctx: &mut Context, block: BlockHash) {
    for (_, peer) in ctx.peers.iter_mut() {
        peer.ungossiped_tip.take_if(|(_, ungossiped_tip)| *ungossiped_tip == block);
    }
}

//! Passes gossipsub's events to the relay of blocks or of transactions, and reports the validation
//! results back.

mod block_validation;
pub(crate) mod blocks;
pub(crate) mod compact;
pub(crate) mod liveness;
pub(crate) mod mempool_responses;
pub(crate) mod mempool_sync;
mod transactions;
mod tx_validation;

use std::time::Duration;

pub(crate) use blocks::BlockRelay;
pub(crate) use compact::CompactDriver;
use libp2p::PeerId;
use libp2p::gossipsub::{Event, MessageAcceptance, MessageId};
use quarry_core::util::log;
pub(crate) use transactions::TransactionRelay;

use crate::context::Context;
use crate::limits::ignored_quota;
use crate::relay::gossip::{GossipEvent, Inbox, Incoming, Kind};

/// Handles an event of the gossip behaviour.
pub(crate) fn on_event(ctx: &mut Context, inbox: &mut Inbox, event: GossipEvent) {
    match event {
        GossipEvent::Gossipsub(event) => on_gossipsub_event(ctx, inbox, event),
        GossipEvent::StreamFailed(peer, failure) => liveness::on_stream_failed(ctx, peer, &failure),
    }
}

/// Handles a gossipsub event. A message is queued, and later gets exactly one [`report`]. That
/// follows its validation, unless we are overloaded and ignore the message without a penalty.
fn on_gossipsub_event(ctx: &mut Context, inbox: &mut Inbox, event: Event) {
    match event {
        Event::Message { propagation_source: source, message_id: id, message } => {
            if let Some(peer) = ctx.peers.get_mut(&source) {
                peer.messages_received += 1;
            }
            // We subscribe to no other topic.
            let kind = if message.topic == ctx.topics.blocks.hash() {
                Kind::Block
            } else {
                Kind::Transactions
            };
            let message = Incoming { kind, source, id, data: message.data };
            inbox.push(ctx.now(), message);
        }
        Event::Subscribed { peer_id, topic } => {
            log::debug!(peer = %peer_id, %topic, "subscribed");
            // What we have gossiped since the handshake has not reached this peer.
            ctx.schedule_status(&peer_id, Duration::ZERO);
        }
        Event::Unsubscribed { .. } => {}
        Event::GossipsubNotSupported { peer_id } => {
            log::debug!(peer = %peer_id, "peer does not support gossipsub");
        }
        Event::SlowPeer { peer_id, .. } => {
            log::debug!(peer = %peer_id, "peer is too slow for gossip");
            ctx.schedule_status(&peer_id, Duration::ZERO);
        }
    }
}

/// Drops a message without a penalty.
fn ignore(ctx: &mut Context, id: &MessageId, source: PeerId) {
    count_ignored(ctx, source);
    report(ctx, id, source, MessageAcceptance::Ignore);
}

/// Reports a validation result to gossipsub. Returns whether the message is forwarded;
/// gossipsub forgets a message whose validation takes more than eight seconds.
///
/// # Security
/// [`MessageAcceptance::Reject`] penalizes every peer that sent the message, so use it only for
/// messages that no honest peer forwards.
fn report(
    ctx: &mut Context,
    id: &MessageId,
    source: PeerId,
    acceptance: MessageAcceptance,
) -> bool {
    let gossip = &mut ctx.swarm.behaviour_mut().gossip;
    let was_cached = gossip.report_message_validation_result(id, &source, acceptance);
    was_cached && acceptance == MessageAcceptance::Accept
}

/// Counts an ignored message, and disconnects a peer that exceeds its quota, because gossipsub
/// caches each message ID for two minutes.
///
/// This is not misbehavior. By sending duplicate or conflicting transactions to many nodes at
/// once, an attacker could otherwise make honest nodes ban each other.
///
/// # Security
/// Gossipsub's blacklist cannot be used instead. It sends IDONTWANT to other peers for a
/// message that it then drops, so a blacklisted peer could censor any message that it delivers
/// first.
fn count_ignored(ctx: &mut Context, source: PeerId) {
    let now = ctx.now();
    if !ctx.is_allowed(&source)
        && let Some(peer) = ctx.peers.get_mut(&source)
        && !peer.quotas.ignored.try_acquire(now, 1)
    {
        log::debug!(peer = %source, "too many ignored gossip messages; disconnecting");
        // Reset the quota, so that this does not repeat while the connection closes.
        peer.quotas.ignored = ignored_quota();
        ctx.disconnect(source);
    }
}

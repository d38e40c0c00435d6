//! Bounds the bytes of transactions that gossipsub queues for untrusted peers.
//!
//! Gossipsub copies a message for each peer, and keeps 256 of any size for a peer that does not
//! read. It has one way to take a message back: an IDONTWANT from that peer. We supply that in the
//! peer's name once too many later bytes have followed the message. It has no effect if the message
//! has left, and otherwise mempool sync fetches the transactions.
//!
//! Remove this when `gossipsub::Config` bounds a send queue by size (not in 0.50.1).

use std::collections::VecDeque;

use futures::io::Cursor;
use futures::{FutureExt, StreamExt};
use libp2p::core::{InboundUpgrade, UpgradeInfo};
use libp2p::gossipsub::MessageId;
use libp2p::swarm::{ConnectionHandler, THandler, THandlerOutEvent};

use super::GossipBehaviour;
use super::settings::ID_BYTES;
use crate::limits::MAX_QUEUED_BATCH_BYTES;

/// Batches up to this size are not tracked. The length of a queue bounds them at 256 KiB per peer.
const SMALL_BATCH: usize = 1 << 10;

/// Gossipsub's protocol upgrade, whose type is private.
pub(super) type Upgrade = <THandler<GossipBehaviour> as ConnectionHandler>::OutboundProtocol;

/// The latest batches larger than [`SMALL_BATCH`] that we have sent, with their sizes, oldest
/// first.
#[derive(Debug, Default)]
pub(super) struct SendWindow {
    batches: VecDeque<(MessageId, usize)>,
    bytes: usize,
}

impl SendWindow {
    pub(super) fn push(&mut self, id: &MessageId, bytes: usize) {
        if bytes > SMALL_BATCH {
            self.batches.push_back((id.clone(), bytes));
            self.bytes += bytes;
        }
    }

    /// Removes the oldest batch, if a copy of the window for each of `peers` would exceed the
    /// limit.
    pub(super) fn pop_excess(&mut self, peers: usize) -> Option<MessageId> {
        if self.bytes * peers.max(1) <= MAX_QUEUED_BATCH_BYTES {
            return None;
        }
        let (id, bytes) = self.batches.pop_front()?;
        self.bytes -= bytes;
        Some(id)
    }
}

/// Builds the handler event for an IDONTWANT of the message `id`, as if a peer had sent it. The
/// event's fields are private, so we encode the frame by hand and let gossipsub's codec decode it.
/// Returns `None` if the codec does not accept the frame.
pub(super) fn idontwant(
    upgrade: &Upgrade,
    id: &MessageId,
) -> Option<THandlerOutEvent<GossipBehaviour>> {
    const ID_LEN: u8 = ID_BYTES as u8;
    // The protobuf keys of the three nested fields. Each key and each length takes one byte.
    const CONTROL: u8 = 0x1a;
    const IDONTWANT: u8 = 0x2a;
    const MESSAGE_IDS: u8 = 0x0a;

    // The frame's length comes first, and then each field's key and length.
    let prefix = [ID_LEN + 6, CONTROL, ID_LEN + 4, IDONTWANT, ID_LEN + 2, MESSAGE_IDS, ID_LEN];
    let frame = [prefix.as_slice(), id.0.as_slice()].concat();

    // The frame is in memory, so the futures are ready at once.
    let version = upgrade.protocol_info().into_iter().next()?;
    let upgraded = upgrade.clone().upgrade_inbound(Cursor::new(frame), version).now_or_never()?;
    let (mut events, _) = upgraded.ok()?;
    let event = events.next().now_or_never().flatten()?;
    event.ok()
}

#[cfg(test)]
mod tests {
    use super::super::settings::MAX_TRANSACTION_MESSAGE;
    use super::*;

    #[test]
    fn window_shrinks_with_more_peers_and_loses_its_oldest_batches() {
        let mut window = SendWindow::default();
        for number in 0..=u8::MAX {
            window.push(&MessageId::new(&[number]), MAX_TRANSACTION_MESSAGE);
            window.push(&MessageId::new(&[]), SMALL_BATCH);
        }
        assert_eq!(window.pop_excess(2), None);
        let excess: Vec<_> = std::iter::from_fn(|| window.pop_excess(128)).collect();
        let oldest: Vec<_> = (0..252).map(|number| MessageId::new(&[number])).collect();
        assert_eq!(excess, oldest);
    }
}

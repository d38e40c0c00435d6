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

/// The length of a queue alone bounds the batches up to this size, at 256 KiB for each peer.
const SMALL_BATCH: usize = 1 << 10;

/// Gossipsub's protocol upgrade, whose type is private.
pub(super) type Upgrade = <THandler<GossipBehaviour> as ConnectionHandler>::OutboundProtocol;

/// The latest larger batches that we have sent, oldest first.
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

    /// Removes the oldest batch, if the queues of so many `peers` could not afford all of them.
    pub(super) fn pop_excess(&mut self, peers: usize) -> Option<MessageId> {
        let is_excess = self.bytes * peers.max(1) > MAX_QUEUED_BATCH_BYTES;
        let (id, bytes) = self.batches.pop_front_if(|_| is_excess)?;
        self.bytes -= bytes;
        Some(id)
    }
}

/// The event of a received IDONTWANT. Its fields are private, so gossipsub's codec builds it.
pub(super) fn idontwant(
    upgrade: &Upgrade,
    id: &MessageId,
) -> Option<THandlerOutEvent<GossipBehaviour>> {
    const ID: u8 = ID_BYTES as u8;
    // The frame's length, and the tag and length of `control`, `idontwant` and `message_ids`.
    let frame = [&[ID + 6, 0x1a, ID + 4, 0x2a, ID + 2, 0x0a, ID], &id.0[..]].concat();
    let version = upgrade.protocol_info().into_iter().next()?;
    let stream = upgrade.clone().upgrade_inbound(Cursor::new(frame), version);
    let (mut frames, _) = stream.now_or_never()?.ok()?;
    frames.next().now_or_never()??.ok()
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

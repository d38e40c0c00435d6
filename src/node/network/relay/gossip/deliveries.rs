//! Records which peers deliver gossip, including duplicates.
//!
//! Gossipsub reports a message only for the first peer that sent it. The liveness check also needs
//! duplicates, which appear only in the delivery-time callback, a stateless function pointer. The
//! callback runs inside the swarm's `poll`, so it appends to a thread-local list that the swarm's
//! owner drains after each poll ([`drain_deliveries`]). This keeps several swarms in one process
//! separate.

use std::cell::RefCell;

use libp2p::PeerId;
use libp2p::gossipsub::TopicHash;

/// Maximum deliveries recorded per poll. One poll normally handles only a few messages.
const MAX_NOTED: usize = 1_024;

/// The delivery of one message by a mesh peer.
#[derive(Debug, Clone)]
pub(crate) struct Delivery {
    pub(crate) peer: PeerId,
    pub(crate) topic: TopicHash,
}

thread_local! {
    static NOTED: RefCell<Vec<Delivery>> = const { RefCell::new(Vec::new()) };
}

/// The callback given to gossipsub.
pub(super) fn record_delivery(peer: &PeerId, topic: &TopicHash, _seconds: f64) {
    NOTED.with_borrow_mut(|noted| {
        if noted.len() < MAX_NOTED {
            noted.push(Delivery {
                peer: *peer,
                topic: topic.clone(),
            });
        }
    });
}

/// Returns the deliveries recorded during the poll that just ended on this thread.
pub(crate) fn drain_deliveries() -> Vec<Delivery> {
    NOTED.with_borrow_mut(std::mem::take)
}

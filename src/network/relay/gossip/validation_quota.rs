//! Per-peer shares of gossip validation capacity, so that one flooding peer cannot crowd out other
//! peers' messages. Capacity is measured in messages or in bytes.

use std::collections::HashMap;

use libp2p::PeerId;

/// Tracks the gossip under validation, per peer.
#[derive(Debug)]
pub(crate) struct ValidationQuota {
    capacity: usize,
    /// Minimum cost of one message.
    min_cost: usize,
    in_flight: usize,
    /// Cost in flight per peer; `None` stands for senders that have disconnected.
    per_peer: HashMap<Option<PeerId>, usize>,
}

impl ValidationQuota {
    /// Creates a quota with total `capacity`, in which each message costs at least `min_cost`.
    pub(crate) fn new(capacity: usize, min_cost: usize) -> Self {
        Self { capacity, min_cost, in_flight: 0, per_peer: HashMap::new() }
    }

    pub(crate) const fn is_idle(&self) -> bool {
        self.in_flight == 0
    }

    /// Whether a message from `peer` may be validated now. A peer may use as much capacity as
    /// remains free, so a lone peer gets half, and a flooding peer leaves as much as it uses.
    pub(crate) fn has_capacity(&self, peer: PeerId, size: usize) -> bool {
        let used_by_peer = self.per_peer.get(&Some(peer)).copied().unwrap_or_default();
        let free = self.capacity.saturating_sub(self.in_flight);
        used_by_peer + size.max(self.min_cost) <= free
    }

    /// Records the start of a validation. [`Self::end`] must follow, with the same size.
    pub(crate) fn begin(&mut self, peer: Option<PeerId>, size: usize) {
        let size = size.max(self.min_cost);
        self.in_flight += size;
        *self.per_peer.entry(peer).or_default() += size;
    }

    /// Records the end of a validation.
    pub(crate) fn end(&mut self, peer: Option<PeerId>, size: usize) {
        let size = size.max(self.min_cost);
        self.in_flight = self.in_flight.saturating_sub(size);
        if let Some(used_by_peer) = self.per_peer.get_mut(&peer) {
            *used_by_peer = used_by_peer.saturating_sub(size);
            if *used_by_peer == 0 {
                self.per_peer.remove(&peer);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{MAX_TRANSACTION_BYTES, MIN_BATCH_COST};

    /// P11: if one peer took all capacity, other peers' messages would be dropped.
    ///
    /// Covers scenario P11.
    #[test]
    fn flooding_peer_leaves_capacity_for_others() {
        let mut quota = ValidationQuota::new(128, 1);
        let fill = |quota: &mut ValidationQuota| {
            let peer = PeerId::random();
            let mut count = 0;
            while quota.has_capacity(peer, 1) {
                quota.begin(Some(peer), 1);
                count += 1;
            }
            (peer, count)
        };
        let (first, count) = fill(&mut quota);
        assert_eq!(count, 64);
        let others: Vec<_> = (0..5).map(|_| fill(&mut quota).1).collect();
        assert_eq!(others, [32, 16, 8, 4, 2]);
        assert!(quota.has_capacity(PeerId::random(), 1));
        for _ in 0..64 {
            quota.end(Some(first), 1);
        }
        assert!(quota.has_capacity(first, 1));
        assert_eq!(
            (quota.in_flight, quota.per_peer.len()),
            (62, 5),
            "the first peer leaves no state"
        );
    }

    /// Batches are counted in bytes. A count limit would drop traffic from two peers at 2,000
    /// transactions per second while the mempool spends two seconds on a large block.
    #[test]
    fn many_small_batches_fit() {
        let mut quota = ValidationQuota::new(MAX_TRANSACTION_BYTES, MIN_BATCH_COST);
        let peers = [PeerId::random(), PeerId::random()];
        // Each peer sends 20 batches of 40 transactions per second.
        for _ in 0..20 * 15 {
            for peer in peers {
                assert!(quota.has_capacity(peer, 7_800));
                quota.begin(Some(peer), 7_800);
            }
        }
        let mut few = ValidationQuota::new(MAX_TRANSACTION_BYTES, MIN_BATCH_COST);
        let mut count = 0;
        while few.has_capacity(peers[0], 1) {
            few.begin(Some(peers[0]), 1);
            count += 1;
        }
        assert_eq!(count, 1_024, "every batch has a minimum cost");
    }
}

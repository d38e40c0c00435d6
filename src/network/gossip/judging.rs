//! Per-peer shares of gossip validation capacity, so that one flooding peer cannot crowd out other
//! peers' messages. Capacity is measured in messages or in bytes.

use std::collections::HashMap;

use libp2p::PeerId;

/// Tracks the gossip under validation, per peer.
#[derive(Debug)]
pub(in crate::network) struct Judging {
    most: usize,
    /// Minimum cost of one message.
    least: usize,
    all: usize,
    /// Cost in flight per peer; `None` stands for senders that have disconnected.
    of: HashMap<Option<PeerId>, usize>,
}

impl Judging {
    /// Creates a quota with total `capacity`, in which each message costs at least `min_cost`.
    pub(in crate::network) fn new(most: usize, least: usize) -> Self {
        Self {
            most,
            least,
            all: 0,
            of: HashMap::new(),
        }
    }

    /// Whether a message from `peer` may be validated now. A peer may use as much capacity as
    /// remains free, so a lone peer gets half, and a flooding peer leaves as much as it uses.
    pub(in crate::network) fn has_place(&self, peer: PeerId, size: usize) -> bool {
        let own = self.of.get(&Some(peer)).copied().unwrap_or_default();
        own + size.max(self.least) <= self.most.saturating_sub(self.all)
    }

    /// Records the start of a validation. [`Self::end`] must follow, with the same size.
    pub(in crate::network) fn begin(&mut self, peer: Option<PeerId>, size: usize) {
        let size = size.max(self.least);
        self.all += size;
        *self.of.entry(peer).or_default() += size;
    }

    /// Records the end of a validation.
    pub(in crate::network) fn end(&mut self, peer: Option<PeerId>, size: usize) {
        let size = size.max(self.least);
        self.all = self.all.saturating_sub(size);
        if let Some(own) = self.of.get_mut(&peer) {
            *own = own.saturating_sub(size);
            if *own == 0 {
                self.of.remove(&peer);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::limits::{LEAST_BATCH, MAX_TRANSACTION_BYTES};

    /// P11: if one peer took all capacity, other peers' messages would be dropped.
    #[test]
    fn p11_flooding_peer_leaves_capacity_for_others() {
        let mut judging = Judging::new(128, 1);
        let fill = |judging: &mut Judging| {
            let peer = PeerId::random();
            let mut count = 0;
            while judging.has_place(peer, 1) {
                judging.begin(Some(peer), 1);
                count += 1;
            }
            (peer, count)
        };
        let (first, count) = fill(&mut judging);
        assert_eq!(count, 64);
        let others: Vec<_> = (0..5).map(|_| fill(&mut judging).1).collect();
        assert_eq!(others, [32, 16, 8, 4, 2]);
        assert!(judging.has_place(PeerId::random(), 1));
        for _ in 0..64 {
            judging.end(Some(first), 1);
        }
        assert!(judging.has_place(first, 1));
        assert_eq!(
            (judging.all, judging.of.len()),
            (62, 5),
            "the first peer leaves no state"
        );
    }

    /// Batches are counted in bytes. A count limit would drop traffic from two peers at 2,000
    /// transactions per second while the mempool spends two seconds on a large block.
    #[test]
    fn many_small_batches_fit() {
        let mut judging = Judging::new(MAX_TRANSACTION_BYTES, LEAST_BATCH);
        let neighbours = [PeerId::random(), PeerId::random()];
        // Each peer sends 20 batches of 40 transactions per second.
        for _ in 0..20 * 15 {
            for peer in neighbours {
                assert!(judging.has_place(peer, 7_800));
                judging.begin(Some(peer), 7_800);
            }
        }
        let mut few = Judging::new(MAX_TRANSACTION_BYTES, LEAST_BATCH);
        let mut count = 0;
        while few.has_place(neighbours[0], 1) {
            few.begin(Some(neighbours[0]), 1);
            count += 1;
        }
        assert_eq!(count, 1_024, "every batch has a minimum cost");
    }
}

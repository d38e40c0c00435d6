//! Remembers which peers have sent wrong signature hints.
//!
//! Hints are optional data that a peer sends with a block to speed up the verification of its
//! signatures. The chain marks a peer's `HintSource` as failed when one of its hints is wrong.

use std::collections::VecDeque;

use libp2p::PeerId;
use quarry_chain::HintSource;

/// Peers to remember, far more than can be connected. An attacker who displaces a record gains
/// nothing that a new peer ID would not give.
const MAX_SOURCES: usize = 1_000;

struct Entry {
    peer: PeerId,
    source: HintSource,
    /// Whether `take_failed` has already returned this peer.
    is_reported: bool,
}

/// The [`HintSource`] of each peer that we have downloaded from, most recently used first. Entries
/// outlive connections: a peer's blocks may be verified after it has left, and it may reconnect.
#[derive(Default)]
pub(crate) struct HintSources {
    entries: VecDeque<Entry>,
}

impl HintSources {
    /// Returns the source for `peer`'s hints, creating it if necessary.
    pub(crate) fn of(&mut self, peer: PeerId) -> HintSource {
        let index = self.entries.iter().position(|entry| entry.peer == peer);
        let entry = match index.and_then(|index| self.entries.remove(index)) {
            Some(entry) => entry,
            None => Entry { peer, source: HintSource::default(), is_reported: false },
        };
        let source = entry.source.clone();
        self.entries.push_front(entry);
        self.entries.truncate(MAX_SOURCES);
        source
    }

    /// Returns the peers whose source has failed since the last call.
    pub(crate) fn take_failed(&mut self) -> Vec<PeerId> {
        let mut failed = Vec::new();
        for entry in &mut self.entries {
            if !entry.is_reported && entry.source.has_failed() {
                entry.is_reported = true;
                failed.push(entry.peer);
            }
        }
        failed
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quarry_chain::PreparedBlock;
    use quarry_core::consensus::ChainSpec;

    use super::*;

    /// Offers a hint for a block without signatures.
    fn fail(source: &HintSource) {
        let block = Arc::new(ChainSpec::regtest().genesis_block());
        drop(PreparedBlock::received(block).with_hints(&[1; 32], source));
    }

    #[test]
    fn failure_is_reported_once_and_affects_one_peer() {
        let mut sources = HintSources::default();
        let (liar, honest) = (PeerId::random(), PeerId::random());
        let source = sources.of(liar);
        assert!(!sources.of(honest).has_failed());
        assert!(sources.take_failed().is_empty());
        fail(&source);
        assert_eq!(sources.take_failed(), [liar]);
        assert!(sources.of(liar).has_failed());
        assert!(!sources.of(honest).has_failed());
        assert!(sources.take_failed().is_empty());
    }

    #[test]
    fn memory_is_bounded_and_keeps_the_peers_in_use() {
        let mut sources = HintSources::default();
        let liar = PeerId::random();
        fail(&sources.of(liar));
        for _ in 0..2 * MAX_SOURCES {
            sources.of(PeerId::random());
            assert!(sources.of(liar).has_failed());
        }
        assert_eq!(sources.entries.len(), MAX_SOURCES);
    }
}

//! Block announcements that are waiting for their parent's header.
//!
//! When blocks follow each other closely, one can arrive while its parent is still being stored or
//! downloaded. Gossipsub never resends a message, so dropping it would cost two round trips, during
//! which more blocks would be dropped.

use std::time::Duration;

use libp2p::PeerId;
use libp2p::gossipsub::MessageId;
use quarry_core::primitives::BlockHash;

/// Maximum waiting announcements. Sync downloads the blocks of those that do not fit.
const MAX_ORPHANS: usize = 64;
/// Maximum total size of the waiting announcements.
const MAX_BYTES: usize = 2 << 20;
/// How long an announcement waits. Gossipsub forgets an unvalidated message after eight seconds.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// A gossip message whose validation result has not been reported yet.
#[derive(Debug)]
pub(crate) struct Orphan {
    pub(crate) source: PeerId,
    pub(crate) id: MessageId,
    pub(crate) parent: BlockHash,
    pub(crate) data: Vec<u8>,
}

/// The waiting announcements with their deadlines, in order of arrival.
#[derive(Debug, Default)]
pub(crate) struct Orphans {
    entries: Vec<(Duration, Orphan)>,
}

impl Orphans {
    pub(crate) const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Adds an announcement. Returns false if it does not fit.
    pub(crate) fn add(&mut self, now: Duration, orphan: Orphan) -> bool {
        let bytes: usize = self.entries.iter().map(|(_, other)| other.data.len()).sum();
        let fits = self.entries.len() < MAX_ORPHANS && bytes + orphan.data.len() <= MAX_BYTES;
        if fits {
            self.entries.push((now + MAX_WAIT, orphan));
        }
        fits
    }

    /// Removes the announcements whose parent is now known.
    pub(crate) fn take_ready(&mut self, is_known: impl Fn(&BlockHash) -> bool) -> Vec<Orphan> {
        let ready = self.entries.extract_if(.., |(_, orphan)| is_known(&orphan.parent));
        ready.map(|(_, orphan)| orphan).collect()
    }

    /// Removes the announcements that have waited too long.
    pub(crate) fn take_expired(&mut self, now: Duration) -> Vec<Orphan> {
        let expired = self.entries.extract_if(.., |(deadline, _)| *deadline <= now);
        expired.map(|(_, orphan)| orphan).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::ms;

    fn orphan(parent: u8, bytes: usize) -> Orphan {
        Orphan {
            source: PeerId::random(),
            id: MessageId::new(&[parent]),
            parent: BlockHash::from_bytes([parent; 32]),
            data: vec![0; bytes],
        }
    }

    #[test]
    fn orphans_are_bounded_and_leave_with_their_parent_or_on_timeout() {
        let mut orphans = Orphans::default();
        assert!(orphans.add(ms(0), orphan(0, MAX_BYTES)));
        assert!(!orphans.add(ms(0), orphan(1, 1)));
        let parent = BlockHash::from_bytes([0; 32]);
        assert_eq!(orphans.take_ready(|hash| *hash == parent).len(), 1);
        let added = (1..=200).filter(|parent| orphans.add(ms(0), orphan(*parent, 100)));
        assert_eq!(added.count(), MAX_ORPHANS);
        assert!(orphans.take_ready(|hash| *hash == parent).is_empty());
        assert!(orphans.take_expired(MAX_WAIT - ms(1)).is_empty());
        assert_eq!(orphans.take_expired(MAX_WAIT).len(), MAX_ORPHANS);
    }
}

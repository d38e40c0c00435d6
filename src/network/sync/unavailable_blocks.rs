//! Tracks announced blocks that no peer delivers.
//!
//! A miner can withhold a block while its header is relayed. Every chain through that block then
//! looks better than it is and would cost a long timeout. We therefore record the block itself, not
//! the chains that contain it.

use std::collections::BTreeMap;
use std::time::Duration;

use quarry_core::primitives::BlockHash;

use super::timeouts::WITHHOLD_TIMEOUT;

/// Base time for which chains through an unavailable block are excluded. They are retried, with a
/// doubled pause, because a peer that has the block may have connected.
const PAUSE: Duration = Duration::from_secs(60);
const MAX_DOUBLINGS: u32 = 2;
/// Maximum wait for a block even if untried peers remain, since an attacker can keep adding peers.
const MAX_WAIT: Duration = WITHHOLD_TIMEOUT.saturating_mul(4);
/// Maximum blocks tracked. Each one costs an attacker real proof of work.
const MAX_TRACKED: usize = 64;

#[derive(Debug, Clone, Copy)]
struct Pause {
    until: Duration,
    times: u32,
}

/// Blocks whose chains are temporarily excluded from being the sync target.
#[derive(Debug, Default)]
pub(super) struct UnavailableBlocks {
    /// The first missing block of the sync target, and since when we have waited for it.
    awaited: Option<(BlockHash, Duration)>,
    pauses: BTreeMap<BlockHash, Pause>,
}

impl UnavailableBlocks {
    /// Updates the wait. `awaited` is the first undelivered block of the sync target, and whether
    /// an untried peer may still deliver it.
    pub(super) fn update(&mut self, now: Duration, awaited: Option<(BlockHash, bool)>) {
        let may_come = awaited.is_some_and(|(_, may_come)| may_come);
        let awaited = awaited.map(|(hash, _)| hash);
        if self.awaited.map(|(hash, _)| hash) != awaited {
            self.awaited = awaited.map(|hash| (hash, now));
        }
        let Some((hash, since)) = self.awaited else {
            return;
        };
        let timeout = if may_come { MAX_WAIT } else { WITHHOLD_TIMEOUT };
        if now < since.saturating_add(timeout) {
            return;
        }
        let times = self.pauses.get(&hash).map_or(0, |pause| pause.times + 1);
        let until = now + PAUSE * (1 << times.min(MAX_DOUBLINGS));
        self.pauses.insert(hash, Pause { until, times });
        self.awaited = None;
        if self.pauses.len() > MAX_TRACKED {
            let oldest = self.pauses.iter().min_by_key(|(_, pause)| pause.until);
            if let Some(hash) = oldest.map(|(hash, _)| *hash) {
                self.pauses.remove(&hash);
            }
        }
    }

    /// Removes a block that has been delivered.
    pub(super) fn forget(&mut self, hash: &BlockHash) {
        self.pauses.remove(hash);
    }

    /// The sorted hashes of the blocks that are currently unavailable.
    pub(super) fn blocks(&self, now: Duration) -> Vec<BlockHash> {
        let pauses = self.pauses.iter();
        let paused = pauses.filter(|(_, pause)| now < pause.until);
        paused.map(|(hash, _)| *hash).collect()
    }
}

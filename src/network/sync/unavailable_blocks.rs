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
/// Each repeated pause of a block is twice as long, up to 60 s × 2^2 = 240 s.
const MAX_DOUBLINGS: u32 = 2;
/// Maximum wait for a block even if untried peers remain, since an attacker can keep adding peers.
const MAX_WAIT: Duration = WITHHOLD_TIMEOUT.saturating_mul(4);
/// Maximum blocks tracked. Each one costs an attacker real proof of work.
const MAX_TRACKED: usize = 64;

/// The first missing block of the sync target, while no peer has delivered it.
#[derive(Debug, Clone, Copy)]
pub(super) struct AwaitedBlock {
    pub(super) hash: BlockHash,
    /// Whether a responsive peer that should have the block has not failed to deliver it yet.
    pub(super) has_untried_peer: bool,
}

/// The period for which chains through one block are excluded.
#[derive(Debug, Clone, Copy)]
struct Pause {
    until: Duration,
    /// The number of earlier pauses for the same block.
    repeats: u32,
}

/// Blocks whose chains are temporarily excluded from being the sync target.
#[derive(Debug, Default)]
pub(super) struct UnavailableBlocks {
    /// The first missing block of the sync target, and since when we have waited for it.
    awaited: Option<(BlockHash, Duration)>,
    pauses: BTreeMap<BlockHash, Pause>,
}

impl UnavailableBlocks {
    /// Continues or starts the wait for a block, and marks the block unavailable after the timeout.
    pub(super) fn update(&mut self, now: Duration, awaited: Option<AwaitedBlock>) {
        let Some(block) = awaited else {
            self.reset_wait();
            return;
        };
        let since = match self.awaited {
            Some((hash, since)) if hash == block.hash => since,
            _ => now,
        };
        let timeout = if block.has_untried_peer { MAX_WAIT } else { WITHHOLD_TIMEOUT };
        if now < since.saturating_add(timeout) {
            self.awaited = Some((block.hash, since));
        } else {
            self.reset_wait();
            self.pause(now, block.hash);
        }
    }

    /// Forgets how long we have waited for the current block.
    pub(super) const fn reset_wait(&mut self) {
        self.awaited = None;
    }

    /// Marks a block unavailable. If too many are tracked, drops the pause that ends first.
    fn pause(&mut self, now: Duration, hash: BlockHash) {
        let repeats = self.pauses.get(&hash).map_or(0, |pause| pause.repeats + 1);
        let until = now + PAUSE * (1 << repeats.min(MAX_DOUBLINGS));
        self.pauses.insert(hash, Pause { until, repeats });
        if self.pauses.len() > MAX_TRACKED
            && let Some((&oldest, _)) = self.pauses.iter().min_by_key(|(_, pause)| pause.until)
        {
            self.pauses.remove(&oldest);
        }
    }

    /// Removes a block that has been delivered.
    pub(super) fn forget(&mut self, hash: &BlockHash) {
        self.pauses.remove(hash);
    }

    /// The sorted hashes of the blocks that are currently unavailable.
    pub(super) fn blocks(&self, now: Duration) -> Vec<BlockHash> {
        self.pauses.iter().filter(|(_, pause)| now < pause.until).map(|(hash, _)| *hash).collect()
    }
}

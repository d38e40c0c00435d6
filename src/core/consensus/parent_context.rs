//! The ancestor data needed to validate a header.

use crate::primitives::{BlockHash, CompactTarget};

/// Number of blocks in the median-time-past window (Bitcoin Core's `CBlockIndex::nMedianTimeSpan`).
pub const MEDIAN_TIME_SPAN: usize = 11;

/// The state of the chain at a block's parent, as needed by the contextual checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParentContext {
    /// The parent's hash.
    pub hash: BlockHash,
    /// The parent's height.
    pub height: u32,
    /// The maximum timestamp of the parent and all its ancestors, in Unix seconds.
    pub latest_time: u32,
    /// The parent's base target: its target without the emergency difficulty adjustment.
    pub base: CompactTarget,
    /// The maximum timestamp of the parent's ancestors, without the parent. `None` if the parent is
    /// the genesis block.
    pub latest_time_before: Option<u32>,
    /// The median timestamp of the parent and its ten predecessors.
    pub median_time_past: u32,
}

/// Sorts `times` in place and returns their median, or 0 if there are none. For an even count, the
/// median is the upper of the two middle values.
pub fn median_time(times: &mut [u32]) -> u32 {
    times.sort_unstable();
    times.get(times.len() / 2).copied().unwrap_or_default()
}

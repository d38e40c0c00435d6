//! What a caller chooses about a simulation, besides its network.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use super::finds::GivenFind;

/// The shortcuts that a simulation may take. They change its speed, and none of its results.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shortcuts {
    /// Whether a message that cannot bring anything new is left out.
    pub drop_messages: bool,
    /// Whether a block that nothing can compete with reaches all nodes in one step.
    pub skip_propagation: bool,
    /// Whether final blocks are dropped from memory.
    pub drop_final_blocks: bool,
}

impl Shortcuts {
    pub const ALL: Self =
        Self { drop_messages: true, skip_propagation: true, drop_final_blocks: true };
}

#[derive(Debug, Clone)]
pub struct Options {
    /// The blocks that the run will probably find. The more there are, the fewer are sampled for the
    /// delay statistics.
    pub expected_blocks: u64,
    /// The approximate size of that sample.
    pub sampled_arrivals: u64,
    /// The run fails when it has found more blocks than this.
    pub max_blocks: u64,
    /// The numbers of the nodes with a strategy, which reacts to each arrival.
    pub attackers: Vec<usize>,
    /// Whether blocks, arrivals, tips and reorgs also appear as records. Every block is then
    /// propagated.
    pub writes_records: bool,
    pub shortcuts: Shortcuts,
    /// The finds in the order of their times, unless they are drawn at random.
    pub finds: Option<Arc<[GivenFind]>>,
    pub stop: CancellationToken,
}

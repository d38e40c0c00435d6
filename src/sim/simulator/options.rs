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

/// The settings of one run of the simulator.
#[derive(Debug, Clone)]
pub struct Options {
    /// An estimate of the number of blocks in the run. The delay statistics come from a sample of
    /// the blocks, and this estimate decides how far apart the sampled blocks are.
    pub expected_blocks: u64,
    /// The approximate size of that sample, counted in arrivals of one block at one node.
    pub sampled_arrivals: u64,
    /// The run fails when it has found more blocks than this.
    pub max_blocks: u64,
    /// The sorted numbers of the nodes that follow a mining strategy, such as selfish mining.
    pub attackers: Vec<usize>,
    /// Whether blocks, arrivals, tips and reorgs are also reported as log records. This disables
    /// `Shortcuts::skip_propagation`.
    pub writes_records: bool,
    pub shortcuts: Shortcuts,
    /// Dictates when each block is found and by which node, in the order of time. With `None`, both
    /// are drawn at random.
    pub finds: Option<Arc<[GivenFind]>>,
    /// Cancelled to abort the run.
    pub stop: CancellationToken,
}

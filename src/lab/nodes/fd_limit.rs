//! The file descriptors that the lab's own process needs for its nodes.

use quarry_node::raise_fd_limit;
use quarry_sim::error::LabError;

/// The limit to ask for. It is enough for the largest lab and the dashboard's connections.
const WANTED: u64 = 8_192;
/// A node's standard input, its RPC connection and its event stream.
const PER_NODE: u64 = 3;
/// The lab's own files, its listener and a few requests.
const RESERVED: u64 = 48;

/// Raises the soft limit as far as is useful and allowed, and returns it.
pub(super) fn raise() -> u64 {
    raise_fd_limit(WANTED)
}

/// Fails if the limit cannot be raised far enough for this many node processes.
pub(super) fn require(nodes: usize) -> Result<(), LabError> {
    let limit = raise();
    let needed = RESERVED + PER_NODE * nodes as u64;
    if limit >= needed {
        return Ok(());
    }
    Err(LabError::invalid(format!(
        "too few open files are allowed: the limit is {limit}, and a lab of this size needs \
         {needed}; use fewer nodes, or raise the hard limit, which `ulimit -Hn` shows"
    )))
}

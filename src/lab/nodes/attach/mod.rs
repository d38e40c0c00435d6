//! Nodes that run without the lab, such as containers and pods.
//!
//! The lab identifies such a node by its peer ID, so the node keeps its number when its address
//! changes.

pub(super) mod attachment;
mod clock;
mod discovery;
mod follower;
pub(super) mod running_node;
pub(super) mod scenario_lock;
pub(super) mod supervisor;
pub(super) mod target;

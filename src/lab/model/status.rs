//! A snapshot of a lab, as `quarry network status --json` prints it.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::event::NodeState;
use crate::primitives::BlockHash;

/// The state of the whole lab.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Status {
    /// The URL of the dashboard, without the token.
    pub(crate) dashboard: String,
    /// Whether all nodes have been started and linked.
    pub(crate) ready: bool,
    /// Whether the nodes run without the lab.
    #[serde(default)]
    pub(crate) attached: bool,
    pub(crate) chain: String,
    /// The intended block interval in seconds, if the nodes have miners.
    pub(crate) block_time: Option<f64>,
    pub(crate) mining: bool,
    /// Background payments per second.
    pub(crate) traffic: f64,
    /// The groups of the partition; empty without one.
    pub(crate) partition: Vec<Vec<usize>>,
    pub(crate) nodes: Vec<NodeStatus>,
}

/// The state of one node. A node that is down keeps its last height and tip.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct NodeStatus {
    pub(crate) node: usize,
    pub(crate) name: String,
    pub(crate) up: bool,
    pub(crate) state: NodeState,
    /// Why the node has failed.
    pub(crate) reason: Option<String>,
    pub(crate) height: u32,
    pub(crate) tip: BlockHash,
    pub(crate) peers: Vec<usize>,
    pub(crate) hash_share: f64,
    pub(crate) blocks_found: u64,
    pub(crate) color: String,
    /// `None` for an attached node.
    pub(crate) datadir: Option<PathBuf>,
    pub(crate) pid: Option<u32>,
    pub(crate) rpc: Option<SocketAddr>,
    /// The node's own URL if it is on this machine, and otherwise the dashboard's relay.
    pub(crate) explorer: Option<String>,
    /// Seconds by which the node's clock is ahead of the lab's. Its events are corrected by this.
    pub(crate) clock_offset: Option<f64>,
}

/// Returns the URL at which the dashboard at `dashboard` relays a node's explorer.
pub(crate) fn explorer_url(dashboard: &str, node: usize) -> String {
    format!("{dashboard}explorer/{node}/")
}

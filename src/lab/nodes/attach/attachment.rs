//! The settings of a lab that attaches to running nodes.

use std::time::Duration;

use zeroize::Zeroizing;

use super::target::Target;

/// Where the nodes are, and how the lab treats them.
#[derive(Clone)]
pub struct Attachment {
    /// The host names and addresses at which the lab looks for nodes.
    pub targets: Vec<Target>,
    /// The RPC user name, which is the same for all nodes.
    pub user: String,
    pub password: Zeroizing<String>,
    /// How long to look for the first nodes. Without a timeout, the lab waits until a node appears.
    pub timeout: Option<Duration>,
    /// Whether the lab plays a scenario. Each configured node is then a role that a running node
    /// must fill. Otherwise the configuration only says how many nodes to wait for.
    pub is_scenario: bool,
    /// Whether the lab sets the hash rates.
    pub paces_miners: bool,
    /// Whether the topology follows the number of nodes, because the user has chosen none.
    pub has_default_topology: bool,
    /// The URL of the page Connect of the network's published explorer, if it has one.
    pub connect_url: Option<String>,
}

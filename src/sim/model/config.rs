//! What a lab starts with: its nodes, links, chain, hash rates and traffic.

use std::ops::RangeInclusive;
use std::time::Duration;

use quarry_core::consensus::ChainSpec;
use quarry_core::util::format;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::chain::Retargeting;
use super::regions::Placement;
use super::topology::{Edge, Topology};
use super::values::{LinkSettings, LinkShape, NodeBandwidth, Percent};
use crate::error::LabError;

/// The allowed counts of real nodes, which are also the possible node numbers.
pub const NODES: RangeInclusive<u64> = 1..=512;
/// The most nodes that are listed individually. In a larger network, reports and messages name
/// groups instead, and a simulation shows only a sample of the nodes.
pub(crate) const MAX_LISTED_NODES: usize = 256;
/// The default number of arrivals, each of one block at one node, from which the simulator computes
/// its delay statistics. A larger sample is slower, because a sampled block is simulated hop by
/// hop.
pub const SAMPLED_ARRIVALS: u64 = 1_000_000;
/// How far from 1 the sum of the shares may be, so that three shares of 0.333 are accepted.
pub(crate) const SHARES_TOLERANCE: f64 = 0.005;

/// What runs a network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "Backend")]
pub enum BackendKind {
    /// Real nodes ran in real time.
    Nodes,
    /// The simulator ran in virtual time.
    Simulator,
}

/// How simulated nodes pass blocks on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Relay {
    /// A node sends each block to all its peers before validating it, as Quarry does.
    #[default]
    Flood,
    /// A node announces a block that it has validated, and sends it to the peers that request it.
    Announce,
    /// Like `"announce"`, but the response is a compact block, as in BIP152.
    Compact,
}

/// How an honest node chooses between tips with the same work.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TieRule {
    /// It keeps the tip that it received first, as Quarry and Bitcoin Core do.
    #[default]
    FirstSeen,
    /// It relays all of them, and mines on each with the same probability, as Eyal and Sirer propose.
    Uniform,
}

/// The properties of the simulator's nodes. They do not apply to real nodes.
#[derive(Debug, Clone, PartialEq)]
pub struct Model {
    /// What each hop adds to the link's delay.
    pub hop: Duration,
    /// From a block's arrival until the node mines on it.
    pub validation: Duration,
    /// From an attacker's decision until the other node has the block.
    pub reaction: Duration,
    /// The fraction of the honest hash rate that mines on an attacker's block in a tie. Without it,
    /// each node follows `ties`.
    pub gamma: Option<f64>,
    pub ties: TieRule,
    /// The numbers of the attackers that exchange blocks over links, in order.
    pub linked_attackers: Vec<usize>,
    pub relay: Relay,
    /// The bytes of every block. Without it, the size follows from the payments.
    pub block_size: Option<u32>,
    /// The fraction of the compact blocks for which the receiver lacks transactions.
    pub miss_rate: f64,
    /// The fraction of the block that such a receiver requests.
    pub miss_size: f64,
    /// The bandwidth of each node. It is empty if all are unlimited. Added nodes repeat the list.
    pub bandwidths: Vec<NodeBandwidth>,
    /// Whether payments are signed transactions, and blocks have their proof of work.
    pub signs_payments: bool,
}

impl Model {
    /// Returns γ, the fraction of the honest hash rate that mines on an attacker's block in a tie,
    /// if the settings determine it. Returns `None` if it depends on the network's delays.
    pub(crate) fn known_gamma(&self) -> Option<f64> {
        self.gamma.or((self.ties == TieRule::Uniform).then_some(0.5))
    }
}

impl Default for Model {
    /// The delays are rounded medians of an idle lab; `docs/reference/model.md` gives the method.
    fn default() -> Self {
        Self {
            hop: Duration::from_micros(2_000),
            validation: Duration::from_micros(1_500),
            reaction: Duration::from_micros(3_000),
            gamma: None,
            ties: TieRule::FirstSeen,
            linked_attackers: Vec::new(),
            relay: Relay::Flood,
            block_size: None,
            miss_rate: 0.0,
            miss_size: 0.1,
            bandwidths: Vec::new(),
            signs_payments: false,
        }
    }
}

/// Nodes with consecutive numbers, which reports and pages show as one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeGroup {
    pub name: String,
    pub nodes: RangeInclusive<usize>,
}

/// One node of a configuration.
#[derive(Debug, Clone, PartialEq)]
pub struct LabNodeConfig {
    pub name: String,
    /// Its fraction of the hash rate. The fractions of a configuration add up to 1.
    pub share: f64,
}

/// The initial state of a lab.
#[derive(Debug, Clone, PartialEq)]
pub struct LabConfig {
    /// The back end whose limits apply.
    pub backend: BackendKind,
    pub model: Model,
    pub nodes: Vec<LabNodeConfig>,
    /// In the order of their nodes. A node is in at most one group.
    pub groups: Vec<NodeGroup>,
    pub topology: Topology,
    /// The shape of every link, unless `links` changes it.
    pub link: LinkShape,
    /// The regions of the nodes, whose latencies are added to that of `link`.
    pub placement: Option<Placement>,
    /// The changes that are applied before the start. A heal returns to their result.
    pub links: Vec<(Edge, LinkSettings)>,
    pub chain: ChainSpec,
    /// The difficulty adjustment that a scenario has chosen.
    pub retargeting: Retargeting,
    /// The mean block interval. The default is the chain's target spacing.
    pub block_time: Option<Duration>,
    /// Whether mining starts at once. Without it and without a block time, nodes have no miners.
    pub mining: bool,
    /// Background payments per second.
    pub traffic: f64,
    /// Fixes the random choices of the traffic and of the simulator.
    pub seed: u64,
    /// Fixes a random topology.
    pub topology_seed: u64,
    /// Whether some nodes may be unable to reach others, as a strategy's private node is.
    pub allow_disconnected: bool,
}

impl LabConfig {
    pub(crate) fn group_of(&self, node: usize) -> Option<&NodeGroup> {
        let next = self.groups.partition_point(|group| *group.nodes.end() < node);
        self.groups.get(next).filter(|group| group.nodes.contains(&node))
    }

    /// Returns the mean block interval, or `None` if the nodes have no miners.
    pub fn interval(&self) -> Option<Duration> {
        let spacing = Duration::from_secs(self.chain.target_spacing.into());
        self.block_time.or(self.mining.then_some(spacing))
    }
}

/// Forms a group from the nodes at the end of `nodes` that all have the same share, so that a
/// report can show them as one. The first `described` nodes are never part of it. The group gets a
/// name that no node or other group has.
///
/// Returns `None` if the network is small enough to list each node, or if no node remains.
pub fn remaining_group(
    nodes: &[LabNodeConfig],
    groups: &[NodeGroup],
    described: usize,
) -> Option<NodeGroup> {
    if nodes.len() <= MAX_LISTED_NODES {
        return None;
    }
    let last_equal_run = nodes.get(described..)?.chunk_by(|a, b| a.share == b.share).next_back()?;
    let nodes_before = nodes.len() - last_equal_run.len();

    let is_used = |name: &str| {
        nodes.iter().any(|node| node.name.eq_ignore_ascii_case(name))
            || groups.iter().any(|group| group.name.eq_ignore_ascii_case(name))
    };
    let stem = if nodes_before == 0 { "nodes" } else { "others" };
    let numbered = (2..=nodes.len() + groups.len() + 1).map(|number| format!("{stem}{number}"));
    let name = std::iter::once(stem.to_owned()).chain(numbered).find(|name| !is_used(name))?;
    Some(NodeGroup { name, nodes: nodes_before + 1..=nodes.len() })
}

/// Converts one share per node to fractions that add up to 1. The shares are percentages, or
/// fractions already.
pub fn fractions(shares: &[Percent], nodes: usize) -> Result<Vec<f64>, LabError> {
    if shares.len() != nodes {
        return Err(LabError::invalid(format!(
            "expected one hash share for each of the {}, but got {}",
            format::count(nodes, "node"),
            shares.len()
        )));
    }
    let sum: f64 = shares.iter().map(|share| share.0).sum();
    let is_whole = |percent: f64| (percent - 100.0).abs() <= 100.0 * SHARES_TOLERANCE;
    let adds_up = is_whole(sum) || is_whole(100.0 * sum);
    if adds_up && shares.iter().all(|share| share.0 >= 0.0) {
        return Ok(shares.iter().map(|share| share.0 / sum).collect());
    }
    let sum = (sum * 100.0).round() / 100.0;
    Err(LabError::invalid(format!("the hash shares add up to {sum}, not 100")))
}

//! What a lab starts with: its nodes, links, chain, hash rates and traffic.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::action::Action;
use super::layout::{Layout, LinkShape};
use super::topology::Topology;
use super::values::Percent;
use super::{LabError, NODES};
use crate::consensus::{ChainSpec, Retarget};
use crate::primitives::{Amount, CompactTarget};
use crate::util::format;
use crate::util::input::is_direction_mark;
use crate::util::units::format_duration;

/// The name of the chain on which scenarios run. Its data is deleted at each start.
pub(crate) const SCENARIO_CHAIN: &str = "scenario";

/// The allowed block times. A node needs a few milliseconds for each block.
const BLOCK_TIMES: RangeInclusive<Duration> = Duration::from_millis(20)..=Duration::from_secs(3600);
/// The fixed target of a chain that a lab creates: 65,537 hashes per block. That is enough for block
/// intervals to be exponential, and leaves the cores to the nodes at any block time.
const TARGET: CompactTarget = CompactTarget(0x1f00_ffff);
/// How far from 100 the sum of the shares may be, so that 33.3,33.3,33.3 is accepted.
const SHARES_TOLERANCE: f64 = 0.5;
/// Maximum length of a node's name, in characters.
const MAX_NAME_LENGTH: usize = 32;

const NAMES: [&str; 20] = [
    "Granite", "Marble", "Slate", "Basalt", "Quartz", "Flint", "Jade", "Onyx", "Chalk", "Shale",
    "Agate", "Opal", "Gneiss", "Pumice", "Jasper", "Topaz", "Mica", "Garnet", "Tuff", "Beryl",
];

/// Colours that stand out on light and dark backgrounds.
const COLORS: [&str; 12] = [
    "#3b82f6", "#f59e0b", "#10b981", "#ec4899", "#8b5cf6", "#06b6d4", "#ef4444", "#84cc16",
    "#f97316", "#14b8a6", "#a16207", "#64748b",
];

/// Returns the name of a node that the user has not named.
pub(crate) fn default_name(number: usize) -> String {
    let name = NAMES[(number - 1) % NAMES.len()];
    match (number - 1) / NAMES.len() {
        0 => name.to_owned(),
        round => format!("{name}-{}", round + 1),
    }
}

/// Returns the name for the node after those with the names `used`: `wanted` if that is valid and
/// free, and otherwise a default name.
pub(super) fn free_name(wanted: Option<&str>, used: &[String]) -> String {
    let number = used.len() + 1;
    let wanted = wanted.filter(|name| check_name(name, &[]).is_ok());
    let defaults = (number..=2 * number).map(default_name);
    let mut candidates = wanted.map(str::to_owned).into_iter().chain(defaults);
    let name = candidates.find(|name| !used.iter().any(|used| used.eq_ignore_ascii_case(name)));
    name.expect("there are more candidates than names in use")
}

/// Returns a node's colour.
pub(crate) const fn color(number: usize) -> &'static str {
    COLORS[(number - 1) % COLORS.len()]
}

/// One node of a plan.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct NodePlan {
    pub(crate) name: String,
    /// Its fraction of the hash rate. The fractions of a plan add up to 1.
    pub(crate) share: f64,
}

/// The initial state of a lab.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Plan {
    pub(crate) nodes: Vec<NodePlan>,
    pub(crate) topology: Topology,
    /// The shape of every link, unless `links` changes it.
    pub(crate) link: LinkShape,
    /// [`Action::Link`]s that are applied before the start. A heal returns to their result.
    pub(crate) links: Vec<Action>,
    pub(crate) chain: ChainSpec,
    /// The mean block interval. The default is the chain's target spacing.
    pub(crate) block_time: Option<Duration>,
    /// Whether mining starts at once. Without it and without a block time, nodes have no miners.
    pub(crate) mining: bool,
    /// Background payments per second.
    pub(crate) traffic: f64,
    /// Fixes a random topology and the random choices of the traffic.
    pub(crate) seed: u64,
    /// Whether some nodes may be unable to reach others, as a strategy's private node is.
    pub(crate) allow_disconnected: bool,
}

impl Plan {
    /// Checks everything that can be checked before a node starts.
    pub(crate) fn validate(&self) -> Result<(), LabError> {
        self.layout().map(drop)
    }

    /// Returns the mean block interval, or `None` if the nodes have no miners.
    pub(super) fn interval(&self) -> Option<Duration> {
        let spacing = Duration::from_secs(self.chain.target_spacing.into());
        self.block_time.or(self.mining.then_some(spacing))
    }

    /// Returns the initial layout for the nodes that an attached lab has found, with the names that
    /// they have. If the plan expects another number of nodes, their shares are equal.
    pub(super) fn layout_for(
        &self,
        found: &[Option<&str>],
        topology: Topology,
    ) -> Result<Layout, LabError> {
        let mut names = Vec::new();
        for name in found {
            names.push(free_name(*name, &names));
        }
        let count = names.len();
        let node = |(index, name): (usize, String)| NodePlan {
            name,
            share: if count == self.nodes.len() {
                self.nodes[index].share
            } else {
                1.0 / count as f64
            },
        };
        let plan = Self {
            nodes: names.into_iter().enumerate().map(node).collect(),
            topology: match &topology {
                Topology::Random(degree) if *degree >= count => Topology::Mesh,
                other => other.clone(),
            },
            links: Vec::new(),
            ..self.clone()
        };
        let mut layout = plan.layout()?;
        layout.topology = topology;
        Ok(layout)
    }

    /// Validates the plan and returns its initial layout.
    pub(super) fn layout(&self) -> Result<Layout, LabError> {
        check_node_count(self.nodes.len())?;
        for (index, node) in self.nodes.iter().enumerate() {
            check_name(&node.name, &self.nodes[..index])?;
        }
        if let Some(block_time) = self.block_time {
            check_block_time(block_time)?;
        }
        let percents: Vec<_> = self
            .nodes
            .iter()
            .map(|node| Percent(node.share * 100.0))
            .collect();
        let mut layout = Layout::new(self, fractions(&percents, self.nodes.len())?)?;
        for action in &self.links {
            let Action::Link(change) = action else {
                return Err(LabError::invalid(
                    "only links can be changed before the start",
                ));
            };
            layout.change_link(change)?;
        }
        layout.keep_as_topology();
        match &layout.components(1..=self.nodes.len())[..] {
            parts @ [_, _, ..] if !self.allow_disconnected => Err(LabError::invalid(format!(
                "topology {} is disconnected: it falls into nodes {}",
                self.topology,
                format_groups(parts)
            ))),
            _ => Ok(layout),
        }
    }
}

/// Rejects a number of nodes that a lab cannot have.
pub(crate) fn check_node_count(count: usize) -> Result<(), LabError> {
    if NODES.contains(&(count as u64)) {
        return Ok(());
    }
    let (least, most) = NODES.into_inner();
    Err(LabError::invalid(format!(
        "a network has {least} to {most} nodes, not {count}"
    )))
}

/// Rejects a block time that is too short or too long.
pub(crate) fn check_block_time(block_time: Duration) -> Result<(), LabError> {
    if BLOCK_TIMES.contains(&block_time) {
        return Ok(());
    }
    let [least, most, given] =
        [*BLOCK_TIMES.start(), *BLOCK_TIMES.end(), block_time].map(format_duration);
    Err(LabError::invalid(format!(
        "the block time must be from {least} to {most}, not {given}"
    )))
}

pub(super) fn check_name(name: &str, earlier: &[NodePlan]) -> Result<(), LabError> {
    let fault = if !(1..=MAX_NAME_LENGTH).contains(&name.chars().count()) {
        format!("must have 1 to {MAX_NAME_LENGTH} characters")
    } else if name.chars().any(|c| c.is_control() || c == ',') || name.trim() != name {
        "must have no comma, control character or surrounding space".to_owned()
    } else if name.chars().any(is_direction_mark) {
        "must have no character that changes the direction of text".to_owned()
    } else if name.chars().all(|c| c.is_ascii_digit() || c == '-') {
        "would be read as node numbers".to_owned()
    } else if earlier
        .iter()
        .any(|node| node.name.eq_ignore_ascii_case(name))
    {
        "is used twice".to_owned()
    } else {
        return Ok(());
    };
    let name: String = name.chars().take(2 * MAX_NAME_LENGTH).collect();
    Err(LabError::invalid(format!("node name {name:?} {fault}")))
}

/// Converts one share per node to fractions that add up to 1. The shares are percentages, or
/// fractions already.
pub(crate) fn fractions(shares: &[Percent], nodes: usize) -> Result<Vec<f64>, LabError> {
    if shares.len() != nodes {
        return Err(LabError::invalid(format!(
            "expected one hash share for each of the {}, but got {}",
            format::count(nodes, "node"),
            shares.len()
        )));
    }
    let sum: f64 = shares.iter().map(|share| share.0).sum();
    let is_whole = |percent: f64| (percent - 100.0).abs() <= SHARES_TOLERANCE;
    if (is_whole(sum) || is_whole(100.0 * sum)) && shares.iter().all(|share| share.0 >= 0.0) {
        return Ok(shares.iter().map(|share| share.0 / sum).collect());
    }
    let sum = (sum * 100.0).round() / 100.0;
    Err(LabError::invalid(format!(
        "the hash shares add up to {sum}, not 100"
    )))
}

/// Formats groups of nodes, as in `1-2 | 3, 5`.
pub(crate) fn format_groups(groups: &[Vec<usize>]) -> String {
    let ranges =
        |group: &Vec<usize>| format::ranges(&Vec::from_iter(group.iter().map(|node| *node as u64)));
    groups.iter().map(ranges).collect::<Vec<_>>().join(" | ")
}

/// The consensus parameters that a scenario can choose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChainParameters {
    pub(crate) subsidy: Amount,
    pub(crate) halving_interval: u32,
    pub(crate) maturity: u32,
    pub(crate) max_block_size: u32,
}

impl Default for ChainParameters {
    fn default() -> Self {
        let dev = ChainSpec::dev();
        Self {
            subsidy: dev.subsidy,
            halving_interval: dev.halving_interval,
            maturity: dev.coinbase_maturity,
            max_block_size: dev.max_block_size,
        }
    }
}

/// Creates a chain with a fixed difficulty. The same arguments give the same chain.
pub(crate) fn lab_chain(
    name: &str,
    block_time: Duration,
    parameters: ChainParameters,
) -> Result<ChainSpec, LabError> {
    check_block_time(block_time)?;
    let mut spec = ChainSpec {
        name: name.to_owned(),
        pow_limit: TARGET,
        target_spacing: block_time.as_secs_f64().ceil() as u32,
        retarget: Retarget::Fixed,
        subsidy: parameters.subsidy,
        halving_interval: parameters.halving_interval,
        coinbase_maturity: parameters.maturity,
        max_block_size: parameters.max_block_size,
        // Above six blocks a second, the median-time-past rule pushes timestamps ahead of the clock.
        max_future_drift: 86_400,
        ..ChainSpec::dev()
    };
    spec.genesis.bits = TARGET;
    spec.genesis.message = "Quarry lab".to_owned();
    let target = spec.pow_limit_target();
    let mut header = spec.genesis_block().header;
    let nonce = (0..=u32::MAX).find(|nonce| {
        header.nonce = *nonce;
        target.is_met_by(&header.hash())
    });
    spec.genesis.nonce = nonce.unwrap_or_default();
    // Reading the spec back applies the checks that every node will apply.
    ChainSpec::from_toml(&spec.to_toml())
        .map_err(|error| LabError::invalid(format!("invalid chain parameters: {error}")))
}

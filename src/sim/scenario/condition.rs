//! Conditions on what has happened in a run. A step can wait for a condition, and an assertion
//! checks one. A condition consists of a `Metric`, such as a node's height, and bounds on its
//! value.

use std::fmt::{self, Display};

use quarry_core::primitives::COIN;
use schemars::JsonSchema;
use serde::Deserialize;

use super::observations::{Observations, Revision};
use super::payments::Receipt;

/// A number that describes the run so far.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, strum::Display, strum::IntoStaticStr, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub(crate) enum Metric {
    /// The height of the node's tip. Without `node`, the greatest height of any node.
    Height,
    /// The number of blocks that the node has found. Without `node`, the total of all nodes.
    Blocks,
    /// The number of blocks that are not in the best chain.
    StaleBlocks,
    /// The fraction of all blocks found that are not in the best chain.
    StaleRate,
    /// The mean time between blocks, as a duration.
    MeanInterval,
    /// The median time that a block takes from its miner to another node, as a duration.
    MedianDelay,
    /// The fraction of all blocks that `node` found.
    Share,
    /// The fraction of the blocks in the best chain that `node` found.
    Revenue,
    /// The number of reorgs at the node. Without `node`, the total of all nodes.
    Reorgs,
    /// The most blocks that the node has undone in one reorg. Without `node`, the most at any node.
    DeepestReorg,
    /// The number of different tips among the running nodes.
    Tips,
    /// The most blocks that any node would have to undo to switch to the best chain.
    ForkDepth,
    /// The number of blocks found by `node` that are in its chain, but not in that of `peer`.
    BranchBlocks,
    /// The number of confirmations that `payment` has in the chain of `node`.
    Confirmations,
    /// The number of nodes that have ever had `payment`. With `node`, only that node counts.
    Seen,
    /// The number of attempts that the `race` strategy has finished.
    Trials,
    /// The fraction of the `race` strategy's attempts that the attacker won.
    SuccessRate,
    /// The number of nodes that are connected directly to `node`.
    Peers,
    /// The number of running nodes that `node` can reach, including itself. With `peer`, only that
    /// node counts.
    Reachable,
    /// The difficulty of the best tip, as a multiple of that at the start.
    Difficulty,
    /// The coins of `node`: those in its chain and its own unconfirmed change, less what it has spent.
    Balance,
    /// The coins that `node` has paid to others, in payments that the recipient has in its mempool or
    /// its chain. With `peer`, only payments to that node count.
    Paid,
    /// Like `"paid"`, but only payments in the recipient's chain count.
    PaidConfirmed,
    /// Like `"paid"`, but for the payments that the recipient has had and has lost again. A fee
    /// bump loses nothing.
    Reversed,
    /// The number of falsified copies from `tamper` actions that nodes have rejected.
    Rejections,
}

/// What a metric is measured for. Validation has checked these against the metric's [`Need`]s.
#[derive(Debug, Clone, Copy, Default)]
struct Arguments<'a> {
    node: Option<usize>,
    peer: Option<usize>,
    /// A payment's label.
    payment: Option<&'a str>,
}

/// Whether a metric takes an argument.
#[derive(Debug, Clone, Copy)]
pub(super) enum Need {
    Never,
    Optional,
    Always,
}

impl Metric {
    pub(super) const fn needs_node(self) -> Need {
        match self {
            Self::Share
            | Self::Revenue
            | Self::BranchBlocks
            | Self::Confirmations
            | Self::Peers
            | Self::Reachable
            | Self::Balance
            | Self::Paid
            | Self::PaidConfirmed
            | Self::Reversed => Need::Always,
            Self::Height | Self::Blocks | Self::Reorgs | Self::DeepestReorg | Self::Seen => {
                Need::Optional
            }
            _ => Need::Never,
        }
    }

    pub(super) const fn needs_peer(self) -> Need {
        match self {
            Self::Reachable | Self::Paid | Self::PaidConfirmed | Self::Reversed => Need::Optional,
            Self::BranchBlocks => Need::Always,
            _ => Need::Never,
        }
    }

    pub(super) const fn needs_payment(self) -> Need {
        match self {
            Self::Confirmations | Self::Seen => Need::Always,
            _ => Need::Never,
        }
    }

    /// The current value for the whole network, or `None` if there is no data for it.
    pub(super) fn measure_network(self, seen: &Observations) -> Option<f64> {
        self.measure(seen, Arguments::default())
    }

    /// The current value, or `None` if there is no data for it.
    fn measure(self, seen: &Observations, arguments: Arguments<'_>) -> Option<f64> {
        let Arguments { node, peer, payment } = arguments;
        let reorgs = || match node {
            Some(node) => seen.node(node).map(|node| node.reorgs),
            None => Some(seen.reorgs),
        };
        let value = match self {
            Self::Height => {
                let height = match node {
                    Some(node) => seen.tree.height(seen.tip(node)?),
                    None => seen.tips.best_height(&seen.tree)?,
                };
                height.saturating_sub(seen.base_height).into()
            }
            Self::Blocks => match node {
                Some(node) => seen.node(node)?.found as f64,
                None => seen.found as f64,
            },
            Self::StaleBlocks => seen.stale_blocks() as f64,
            Self::StaleRate => ratio(seen.stale_blocks(), seen.found)?,
            Self::MeanInterval => seen.mean_interval()?,
            Self::MedianDelay => seen.arrival_delays.quantile(0.5)?,
            Self::Share => seen.share(node?).value()?,
            Self::Revenue => {
                ratio(seen.main_chain_blocks(Some(node?)), seen.main_chain_blocks(None))?
            }
            Self::Reorgs => reorgs()?.count as f64,
            Self::DeepestReorg => reorgs()?.deepest.into(),
            Self::Tips => seen.tips.running().count() as f64,
            Self::ForkDepth => seen.fork_depth() as f64,
            Self::BranchBlocks => seen.branch_blocks(node?, peer?)? as f64,
            Self::Confirmations => {
                seen.payments.labelled(payment?)?.confirmations(&seen.tree, seen.tip(node?)?).into()
            }
            Self::Seen => {
                let seen_by = &seen.payments.labelled(payment?)?.seen_by;
                match node {
                    Some(node) => seen_by.contains(&node).into(),
                    None => seen_by.len() as f64,
                }
            }
            Self::Trials => seen.trials as f64,
            Self::SuccessRate => seen.success_rate().value()?,
            Self::Peers => seen.network.node(node?)?.peers.len() as f64,
            Self::Reachable => {
                let nodes = reachable(seen, node?);
                match peer {
                    Some(peer) => nodes.contains(&peer).into(),
                    None => nodes.len() as f64,
                }
            }
            Self::Difficulty => seen.tip_difficulty(),
            Self::Balance => coins(seen.network.node(node?)?.balance?.units()),
            Self::Paid | Self::PaidConfirmed | Self::Reversed => self.paid(seen, node?, peer),
            Self::Rejections => seen.rejections as f64,
        };
        Some(value)
    }

    /// The coins that this metric counts of the payments from one node to another, or to any other.
    fn paid(self, seen: &Observations, from: usize, to: Option<usize>) -> f64 {
        let is_counted = |receipt: Receipt| match self {
            Self::PaidConfirmed => receipt == Receipt::Chain,
            Self::Reversed => receipt == Receipt::Lost,
            _ => matches!(receipt, Receipt::Mempool | Receipt::Chain),
        };
        let satoshis = seen
            .payments
            .sent(from, to, &seen.tree, &seen.tips)
            .filter(|(_, receipt)| is_counted(*receipt))
            .map(|(satoshis, _)| satoshis)
            .fold(0, u64::saturating_add);
        coins(satoshis)
    }
}

fn ratio(part: usize, whole: usize) -> Option<f64> {
    (whole > 0).then(|| part as f64 / whole as f64)
}

fn coins(satoshis: u64) -> f64 {
    satoshis as f64 / COIN as f64
}

/// The running nodes that `node` can reach, with itself. A node that is down reaches none.
fn reachable(seen: &Observations, node: usize) -> Vec<usize> {
    seen.network.components().into_iter().find(|part| part.contains(&node)).unwrap_or_default()
}

/// A node that a condition refers to.
#[derive(Debug, Clone)]
pub(super) struct NamedNode {
    pub(super) number: usize,
    pub(super) name: String,
}

/// Bounds on a metric, both inclusive.
#[derive(Debug, Clone)]
pub(super) struct Condition {
    pub(super) metric: Metric,
    pub(super) node: Option<NamedNode>,
    /// The only other node that the metric counts.
    pub(super) peer: Option<NamedNode>,
    /// A payment's label.
    pub(super) payment: Option<String>,
    pub(super) min: Option<f64>,
    pub(super) max: Option<f64>,
}

impl Condition {
    pub(super) fn at_least(metric: Metric, min: u32) -> Self {
        Self { metric, node: None, peer: None, payment: None, min: Some(min.into()), max: None }
    }

    pub(super) fn measure(&self, seen: &Observations) -> Option<f64> {
        let arguments = Arguments {
            node: self.node.as_ref().map(|node| node.number),
            peer: self.peer.as_ref().map(|peer| peer.number),
            payment: self.payment.as_deref(),
        };
        self.metric.measure(seen, arguments)
    }

    /// The node and the peer, as far as they are given.
    pub(super) fn nodes(&self) -> impl Iterator<Item = &NamedNode> {
        self.node.iter().chain(&self.peer)
    }

    /// Returns a copy that measures the node `new` wherever this condition measures `old`.
    pub(super) fn replacing_node(&self, old: usize, new: usize) -> Self {
        let mut copy = self.clone();
        for node in copy.node.iter_mut().chain(&mut copy.peer) {
            if node.number == old {
                node.number = new;
            }
        }
        copy
    }

    /// Whether a reorg can make the condition true for a moment by mistake. A node reports its new
    /// tip before the payments that return to its mempool, so those payments briefly seem lost.
    pub(super) const fn is_transient(&self) -> bool {
        match self.metric {
            Metric::Reversed => true,
            Metric::Paid | Metric::Balance => self.max.is_some(),
            _ => false,
        }
    }

    /// Whether the condition can change merely because a new block reaches one more node. The back
    /// end must then report each arrival.
    pub(super) const fn follows_arrivals(&self) -> bool {
        match self.metric {
            Metric::Height => self.node.is_some(),
            Metric::Tips | Metric::Confirmations | Metric::BranchBlocks => true,
            Metric::Balance | Metric::Paid | Metric::PaidConfirmed | Metric::Reversed => true,
            _ => false,
        }
    }

    /// Whether it can change only together with [`Observations::revision`]. These conditions include
    /// all that are slow to measure.
    const fn follows_revision(&self) -> bool {
        match self.metric {
            Metric::Height => self.node.is_none(),
            Metric::StaleBlocks | Metric::StaleRate | Metric::Revenue => true,
            Metric::Peers | Metric::Reachable => true,
            _ => false,
        }
    }

    /// Whether `value` is within the bounds.
    fn admits(&self, value: f64) -> bool {
        self.min.is_none_or(|min| value >= min) && self.max.is_none_or(|max| value <= max)
    }

    /// Whether the condition is true now. It is false while the metric has no data.
    pub(super) fn holds(&self, seen: &Observations) -> bool {
        self.measure(seen).is_some_and(|value| self.admits(value))
    }

    /// Evaluates the condition as an assertion.
    pub(super) fn check(&self, seen: &Observations) -> Check {
        let value = self.measure(seen);
        Check {
            condition: self.to_string(),
            value,
            passed: value.is_some_and(|value| self.admits(value)),
        }
    }
}

impl Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.metric)?;
        match (&self.payment, &self.node) {
            (Some(payment), Some(NamedNode { name: node, .. })) => {
                write!(f, " of '{payment}' at {node}")?
            }
            (Some(payment), None) => write!(f, " of '{payment}'")?,
            (None, Some(NamedNode { name: node, .. })) => write!(f, " of {node}")?,
            (None, None) => {}
        }
        if let Some(peer) = &self.peer {
            write!(f, " to {}", peer.name)?;
        }
        match (self.min, self.max) {
            (Some(min), Some(max)) if min == max => write!(f, " = {min}"),
            (Some(min), Some(max)) => write!(f, " from {min} to {max}"),
            (Some(min), None) => write!(f, " >= {min}"),
            (None, Some(max)) => write!(f, " <= {max}"),
            (None, None) => Ok(()),
        }
    }
}

/// The conditions for which a step waits.
pub(super) struct PendingConditions<'a> {
    conditions: &'a [Condition],
    /// Whether they can change only together with [`Observations::revision`].
    follows_revision: bool,
    /// The revision at which the conditions were last measured, if `follows_revision` is set.
    checked_at: Option<Revision>,
    /// The first condition that did not hold at the last update.
    pub(super) unmet: Option<&'a Condition>,
}

impl<'a> PendingConditions<'a> {
    pub(super) fn new(conditions: &'a [Condition]) -> Self {
        let follows_revision =
            !conditions.is_empty() && conditions.iter().all(Condition::follows_revision);
        Self { conditions, follows_revision, checked_at: None, unmet: conditions.first() }
    }

    /// Measures the conditions again, unless they cannot have changed.
    pub(super) fn update(&mut self, seen: &Observations) {
        if self.follows_revision {
            let revision = Some(seen.revision());
            if revision == self.checked_at {
                return;
            }
            self.checked_at = revision;
        }
        self.unmet = self.conditions.iter().find(|condition| !condition.holds(seen));
    }
}

/// The result of an assertion.
#[derive(Debug, Clone, serde::Serialize, Deserialize, JsonSchema)]
pub struct Check {
    /// The asserted condition, such as `deepest_reorg >= 3`.
    pub condition: String,
    /// The value of the condition's metric. It is null if there was no data, or if the run ended
    /// before the assertion's step.
    pub value: Option<f64>,
    /// Whether the condition held.
    pub passed: bool,
}

impl Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.value {
            Some(value) => {
                let rounded = (value * 1e6).round() / 1e6;
                write!(f, "{} (measured {rounded})", self.condition)
            }
            None => write!(f, "{} (not measured)", self.condition),
        }
    }
}

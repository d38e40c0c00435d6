//! The current state of a lab, derived from its events.

use std::collections::BTreeSet;

use quarry_core::primitives::{Amount, BlockHash};

use super::condition::NodeCondition;
use super::event::{Census, Event, NodeState, Pace};
use super::topology::components;

/// What the events say about one node.
#[derive(Debug, Clone, PartialEq)]
pub struct ObservedNode {
    pub name: String,
    pub color: &'static str,
    pub state: NodeState,
    pub explorer: Option<String>,
    /// Why the node has failed.
    pub reason: Option<String>,
    pub version: Option<String>,
    /// The conditions in its latest `diagnosis` record, which hold only while it is up.
    pub conditions: Vec<NodeCondition>,
    pub height: u32,
    pub tip: BlockHash,
    /// The nodes to which it is connected.
    pub peers: BTreeSet<usize>,
    /// Blocks that it has mined since the lab started, stale ones included.
    pub blocks_found: u64,
    /// The confirmed balance in its latest `balance` record, if it has one.
    pub balance: Option<Amount>,
}

impl ObservedNode {
    /// A node of which nothing is known yet.
    const fn starting(color: &'static str) -> Self {
        Self {
            name: String::new(),
            color,
            state: NodeState::Starting,
            explorer: None,
            reason: None,
            version: None,
            conditions: Vec::new(),
            height: 0,
            tip: BlockHash::ZERO,
            peers: BTreeSet::new(),
            blocks_found: 0,
            balance: None,
        }
    }
}

/// What the events say about the whole lab.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ObservedState {
    /// Node 1 comes first.
    pub nodes: Vec<ObservedNode>,
    /// The groups of the partition, if there is one.
    pub groups: Vec<Vec<usize>>,
    /// Each node's fraction of the hash rate, beginning with node 1.
    pub shares: Vec<f64>,
    pub mining: bool,
    /// Background payments per second.
    pub traffic: f64,
    /// Whether the lab has finished its setup.
    pub started: bool,
    /// Whether the lab is attached to nodes that it did not start.
    pub attached: bool,
    /// The speed of simulated time. It is `None` unless the lab is a live simulation.
    pub pace: Option<Pace>,
    /// The counts of all nodes, in a simulation so large that only a sample of the nodes has
    /// records. The nodes outside the sample stay in the state `Starting`.
    pub census: Option<Census>,
    /// The nodes of the students of a class.
    pub students: BTreeSet<usize>,
    /// The nodes of the students whom the teacher has removed.
    pub removed: BTreeSet<usize>,
}

impl ObservedState {
    /// Returns a node by its number.
    pub fn node(&self, number: usize) -> Option<&ObservedNode> {
        self.nodes.get(number.checked_sub(1)?)
    }

    /// Returns the nodes that are up, with their numbers.
    pub fn running(&self) -> impl Iterator<Item = (usize, &ObservedNode)> {
        (1..).zip(&self.nodes).filter(|(_, node)| node.state == NodeState::Up)
    }

    /// Returns the sets of running nodes that can reach each other.
    pub fn components(&self) -> Vec<Vec<usize>> {
        let edges = self.running().flat_map(|(a, node)| node.peers.iter().map(move |b| (a, *b)));
        components(self.running().map(|(number, _)| number), edges)
    }

    /// Returns the number of distinct tips among the running nodes.
    pub(crate) fn count_tips(&self) -> usize {
        let tips: BTreeSet<_> = self.running().map(|(_, node)| node.tip).collect();
        tips.len()
    }

    /// Returns true if the running nodes have one tip, and are not known to be disconnected.
    pub fn is_united(&self) -> bool {
        match &self.census {
            Some(census) => census.tip_count == 1 && self.groups.is_empty(),
            None => self.count_tips() == 1 && self.components().len() == 1,
        }
    }

    /// Changes the node with this number. Does nothing if no `node` event has introduced it yet.
    fn update(&mut self, number: usize, change: impl FnOnce(&mut ObservedNode)) {
        if let Some(node) = number.checked_sub(1).and_then(|index| self.nodes.get_mut(index)) {
            change(node);
        }
    }

    /// Applies the next event.
    pub fn apply(&mut self, event: &Event) {
        match event {
            Event::Lab { attached, .. } => self.attached = *attached,
            Event::Node { node, name, color, state, explorer, reason } => {
                // A reader that has missed events may meet a node before lower-numbered ones.
                while self.nodes.len() < *node {
                    self.nodes.push(ObservedNode::starting(color));
                }
                self.update(*node, |node| {
                    node.name.clone_from(name);
                    node.color = color;
                    node.state = *state;
                    node.explorer.clone_from(explorer);
                    node.reason.clone_from(reason);
                });
            }
            Event::Diagnosis { node, version, conditions } => self.update(*node, |node| {
                node.version.clone_from(version);
                node.conditions.clone_from(conditions);
            }),
            Event::Connection { a, b, connected } => {
                for (node, peer) in [(*a, *b), (*b, *a)] {
                    self.update(node, |node| {
                        if *connected {
                            node.peers.insert(peer);
                        } else {
                            node.peers.remove(&peer);
                        }
                    });
                }
            }
            Event::Tip { node, hash, height } => self.update(*node, |node| {
                node.tip = *hash;
                node.height = *height;
            }),
            Event::BlockSeen { node, mined: true, .. } => {
                self.update(*node, |node| node.blocks_found += 1)
            }
            Event::Balance { node, confirmed, .. } => {
                self.update(*node, |node| node.balance = confirmed.parse().ok())
            }
            Event::Student { node, removed, .. } => {
                if *removed {
                    self.students.remove(node);
                    self.removed.insert(*node);
                } else {
                    self.students.insert(*node);
                }
            }
            Event::Partition { groups } => self.groups.clone_from(groups),
            Event::Shares { shares, mining } => {
                self.shares.clone_from(shares);
                self.mining = *mining;
            }
            Event::Traffic { rate } => self.traffic = *rate,
            Event::Speed(pace) => self.pace = Some(*pace),
            Event::Census(census) => self.census = Some(Census::clone(census)),
            Event::Started => self.started = true,
            _ => {}
        }
    }
}

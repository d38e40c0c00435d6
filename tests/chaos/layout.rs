//! The state into which the steps so far have put the network. It depends on the seed alone.

use std::collections::{BTreeMap, BTreeSet};

use crate::step::{Shape, Step};
use crate::topology::{Link, NodeId, Topology};

pub struct Layout {
    pub topology: Topology,
    pub stopped: BTreeSet<NodeId>,
    pub cut: BTreeSet<Link>,
    pub isolated: BTreeSet<NodeId>,
    pub shapes: BTreeMap<Link, Shape>,
    /// The number of the step at which each node invalidated a block that it has not reconsidered.
    pub invalidations: BTreeMap<NodeId, usize>,
    /// Each node's clock, as in [`Step::MockTime`]. A restarted node gets the same clock again.
    pub clocks: BTreeMap<NodeId, i64>,
}

impl Layout {
    pub fn new(topology: Topology) -> Self {
        Self {
            stopped: BTreeSet::new(),
            cut: BTreeSet::new(),
            isolated: BTreeSet::new(),
            shapes: BTreeMap::new(),
            invalidations: BTreeMap::new(),
            clocks: topology.nodes().map(|node| (node, 0)).collect(),
            topology,
        }
    }

    pub fn apply(&mut self, number: usize, step: &Step) {
        match step {
            Step::Burst { .. }
            | Step::Payment { .. }
            | Step::Replacement { .. }
            | Step::LargeBlock { .. }
            | Step::LargePayment { .. }
            | Step::QuickBlocks { .. }
            | Step::Reorg { .. } => {}
            Step::Invalidate { node, .. } => _ = self.invalidations.insert(*node, number),
            Step::Reconsider { node, .. } => _ = self.invalidations.remove(node),
            Step::Cut(links) => self.cut.extend(links),
            Step::Heal(links) => self.cut.retain(|link| !links.contains(link)),
            Step::Isolate(node) => _ = self.isolated.insert(*node),
            Step::Rejoin(node) => _ = self.isolated.remove(node),
            Step::Shape(links, shape) => {
                self.shapes.extend(links.iter().map(|link| (*link, *shape)));
            }
            Step::Unshape(links) => self.shapes.retain(|link, _| !links.contains(link)),
            Step::MockTime { nodes, offset } => {
                self.clocks.extend(nodes.iter().map(|node| (*node, *offset)));
            }
            Step::Stop(node) | Step::Kill(node) => {
                self.stopped.insert(*node);
                // `setnetworkactive` does not outlast the process.
                self.isolated.remove(node);
            }
            Step::Start(node) => _ = self.stopped.remove(node),
        }
    }

    /// Whether every block and payment can reach every node, over unshaped links.
    pub fn is_intact(&self) -> bool {
        self.open_links().count() == self.topology.links().count()
            && self.shapes.is_empty()
            && self.invalidations.is_empty()
            && self.clocks.values().all(|clock| *clock == self.clocks[&1])
    }

    pub fn is_running(&self, node: NodeId) -> bool {
        !self.stopped.contains(&node)
    }

    pub fn running(&self) -> impl Iterator<Item = NodeId> {
        self.topology.nodes().filter(|node| self.is_running(*node))
    }

    /// Whether nothing keeps the two nodes apart.
    pub fn is_open(&self, link: Link) -> bool {
        let is_online = |node| self.is_running(node) && !self.isolated.contains(&node);
        is_online(link.0) && is_online(link.1) && !self.cut.contains(&link)
    }

    /// The links that must be connected.
    pub fn open_links(&self) -> impl Iterator<Item = Link> {
        self.topology.links().filter(|link| self.is_open(*link))
    }
}

//! The nodes of a large simulation whose events go to the log.

use std::collections::BTreeSet;

use crate::model::action::Action;
use crate::model::config::{LabConfig, MAX_LISTED_NODES};
use crate::model::event::Event;
use crate::model::names::default_name;
use crate::model::values::NodeRef;
use crate::simulator::Simulator;

/// The nodes that are spread evenly over the numbers. With one peer each, they leave a little room
/// below the 16 nodes that the page's graph can label.
const SPREAD: usize = 6;

pub(super) struct Sample {
    nodes: BTreeSet<usize>,
}

impl Sample {
    /// Returns `None` if all nodes can be shown. `attackers` are the nodes that have a strategy.
    pub(super) fn choose(
        config: &LabConfig,
        attackers: &[usize],
        simulator: &Simulator,
    ) -> Option<Self> {
        let count = config.nodes.len();
        if count <= MAX_LISTED_NODES {
            return None;
        }
        let spread = (0..SPREAD).map(|step| 1 + step * (count - 1) / (SPREAD - 1));
        // Without these, a sample of a sparse network would have no links.
        let peers = (0..).zip(spread.clone()).filter_map(|(turn, node)| {
            let mut peers = simulator.peers(node);
            // Low and high numbers in turn keep the halves of a cut about equal.
            if turn % 2 == 0 { peers.last() } else { peers.next() }
        });
        let groups = config.groups.iter().map(|group| &group.nodes);
        let named = (1..=count).filter(|node| {
            config.group_of(*node).is_none() && config.nodes[node - 1].name != default_name(*node)
        });
        let ends = groups.flat_map(|nodes| [*nodes.start(), *nodes.end()]);
        let mut sample =
            Self { nodes: attackers.iter().copied().take(MAX_LISTED_NODES / 2).collect() };
        for node in spread.chain(named).chain(ends).chain(peers) {
            sample.add(node);
        }
        Some(sample)
    }

    pub(super) const fn nodes(&self) -> &BTreeSet<usize> {
        &self.nodes
    }

    /// Returns true if the node is new, and there was room for it.
    pub(super) fn add(&mut self, node: usize) -> bool {
        self.nodes.len() < MAX_LISTED_NODES && self.nodes.insert(node)
    }

    /// Returns false for an event that concerns a node outside the sample. Every find is shown.
    pub(super) fn shows(&self, event: &Event) -> bool {
        match event {
            Event::Node { node, .. }
            | Event::Tip { node, .. }
            | Event::Reorg { node, .. }
            | Event::Mempool { node, .. }
            | Event::BlockSeen { node, mined: false, .. } => self.nodes.contains(node),
            Event::Link { a, b, .. } | Event::Connection { a, b, .. } => {
                self.nodes.contains(a) && self.nodes.contains(b)
            }
            _ => true,
        }
    }

    /// Returns a node of each side of a partition that the sample misses.
    pub(super) fn missed_sides(&self, sides: &[Vec<usize>]) -> Vec<usize> {
        let is_missed = |side: &&Vec<usize>| !side.iter().any(|node| self.nodes.contains(node));
        let missed = sides.iter().filter(is_missed);
        missed.filter_map(|side| side.first().copied()).collect()
    }
}

/// Returns the nodes that an action singles out. They join the sample, so that its effect is seen.
pub(super) fn subjects(action: &Action) -> Vec<&NodeRef> {
    match action {
        Action::Mine { node, .. }
        | Action::Fund { node }
        | Action::Stop { node }
        | Action::Kill { node }
        | Action::Start { node } => vec![node],
        Action::Link(link) => vec![&link.a, &link.b],
        Action::Pay(pay) => [&pay.from, &pay.to].into_iter().chain(&pay.via).collect(),
        _ => Vec::new(),
    }
}

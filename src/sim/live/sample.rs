//! The nodes of a large simulation whose events go to the log.

use std::collections::BTreeSet;

use crate::model::action::Action;
use crate::model::config::{LabConfig, MAX_LISTED_NODES};
use crate::model::event::Event;
use crate::model::names::default_name;
use crate::model::values::NodeRef;
use crate::simulator::Simulator;

/// The number of sampled nodes that are spread evenly over the node numbers. With one peer each,
/// they stay a little below the 16 nodes that the page's graph can label.
const SPREAD: usize = 6;

/// The numbers of the nodes that are shown. There are at most `MAX_LISTED_NODES`.
pub(super) struct Sample {
    nodes: BTreeSet<usize>,
}

impl Sample {
    /// Chooses the initial sample, or returns `None` if all nodes can be shown. `attackers` are the
    /// nodes that have a mining strategy. They come first, but fill at most half of the sample.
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
        // Without a peer of each, a sample of a sparse network would have no links.
        let peers = (0..).zip(spread.clone()).filter_map(|(turn, node)| {
            let mut peers = simulator.peers(node);
            // Alternate between the last and the first peer. If the user cuts the network in half
            // by node number, both halves then have about as many sampled nodes.
            if turn % 2 == 0 { peers.last() } else { peers.next() }
        });
        // The nodes outside any group to which the scenario gives a name.
        let named = (1..=count).filter(|node| {
            config.group_of(*node).is_none() && config.nodes[node - 1].name != default_name(*node)
        });
        let group_ends =
            config.groups.iter().flat_map(|group| [*group.nodes.start(), *group.nodes.end()]);

        let nodes = attackers.iter().copied().take(MAX_LISTED_NODES / 2).collect();
        let mut sample = Self { nodes };
        for node in spread.chain(named).chain(group_ends).chain(peers) {
            sample.add(node);
        }
        Some(sample)
    }

    pub(super) const fn nodes(&self) -> &BTreeSet<usize> {
        &self.nodes
    }

    /// Adds a node unless the sample is full. Returns whether the sample has grown.
    pub(super) fn add(&mut self, node: usize) -> bool {
        self.nodes.len() < MAX_LISTED_NODES && self.nodes.insert(node)
    }

    /// Whether an event goes to the log. Events that concern a node outside the sample do not,
    /// except for the mining of a block.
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
        sides
            .iter()
            .filter(|side| !side.iter().any(|node| self.nodes.contains(node)))
            .filter_map(|side| side.first().copied())
            .collect()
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

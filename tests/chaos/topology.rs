//! The nodes of a walk and the links between them.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;

use test_support::rng::Rng;

/// A node's number, starting at 1.
pub type NodeId = usize;

/// Two nodes, the lower number first.
pub type Link = (NodeId, NodeId);

pub fn link(one: NodeId, other: NodeId) -> Link {
    (one.min(other), one.max(other))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Graph {
    Line,
    Ring,
    Star,
    Random,
    Mesh,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Peering {
    /// `setallowedpeers` fixes the links exactly. No quotas apply.
    Allowed,
    /// `addnode` makes the links, and address exchange adds more. Quotas apply.
    Ordinary,
}

/// Seeds take these in turn, so that any eight consecutive seeds cover them all. Lines come twice,
/// because only there does every relay matter.
const ROTATION: [(Graph, Peering); 8] = [
    (Graph::Line, Peering::Ordinary),
    (Graph::Line, Peering::Allowed),
    (Graph::Random, Peering::Allowed),
    (Graph::Star, Peering::Allowed),
    (Graph::Random, Peering::Ordinary),
    (Graph::Line, Peering::Allowed),
    (Graph::Ring, Peering::Allowed),
    (Graph::Mesh, Peering::Allowed),
];

pub struct Topology {
    pub graph: Graph,
    pub peering: Peering,
    pub size: usize,
    /// Each link with the end that dials, or `None` if both do.
    dialers: BTreeMap<Link, Option<NodeId>>,
}

impl Topology {
    pub fn draw(seed: u64, rng: &mut Rng) -> Self {
        let (graph, peering) = ROTATION[(seed % ROTATION.len() as u64) as usize];
        let is_chain_of_relays = (graph, peering) == (Graph::Line, Peering::Allowed);
        let size = rng.within(if is_chain_of_relays { 5..=8 } else { 3..=8 });
        let mut links = Vec::new();
        for node in 2..=size {
            match graph {
                Graph::Line | Graph::Ring => links.push((node - 1, node)),
                Graph::Star => links.push((1, node)),
                Graph::Mesh => links.extend((1..node).map(|other| (other, node))),
                Graph::Random => {
                    // One link to an earlier node keeps the graph connected.
                    links.push((rng.within(1..=node - 1), node));
                    let more = (1..node).filter(|_| rng.one_in(6));
                    links.extend(more.map(|other| (other, node)));
                }
            }
        }
        if graph == Graph::Ring {
            links.push((1, size));
        }
        let with_dialer = |(low, high)| {
            let dialer = rng.weighted(&[(1, Some(low)), (1, Some(high)), (1, None)]);
            ((low, high), dialer)
        };
        Self {
            graph,
            peering,
            size,
            dialers: links.into_iter().map(with_dialer).collect(),
        }
    }

    pub fn nodes(&self) -> RangeInclusive<NodeId> {
        1..=self.size
    }

    pub fn links(&self) -> impl Iterator<Item = Link> {
        self.dialers.keys().copied()
    }

    pub fn peers(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        let is_linked = move |peer: &NodeId| self.dialers.contains_key(&link(node, *peer));
        self.nodes().filter(is_linked)
    }

    pub fn dials(&self, node: NodeId, peer: NodeId) -> bool {
        self.dialers[&link(node, peer)].is_none_or(|dialer| dialer == node)
    }
}

impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{:?}, {} {:?} peers", self.graph, self.size, self.peering);
        f.write_str(&text.to_lowercase())
    }
}

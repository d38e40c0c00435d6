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

/// The networks from which a seed draws.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Family {
    /// 3 to 8 nodes.
    Small,
    /// A hub whose leaves ban each other, which needs neither root nor a firewall.
    Star,
    /// A hub or two LANs of 12 to 24 nodes, which a firewall keeps apart.
    Large,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Graph {
    Line,
    Ring,
    Star,
    Random,
    Mesh,
    /// Node 1 is the only node that the others can reach.
    Hub,
    /// The odd nodes reach each other, and so do the even nodes. The last two nodes link the LANs.
    TwoLans,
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

/// The size of [`Family::Star`]. In a smaller one, the hub's gossip reaches every leaf by luck.
const STAR_SIZE: usize = 20;

pub struct Topology {
    pub family: Family,
    pub graph: Graph,
    pub peering: Peering,
    pub size: usize,
    /// Each link with the end that dials, or `None` if both do.
    dialers: BTreeMap<Link, Option<NodeId>>,
}

impl Topology {
    pub fn draw(family: Family, seed: u64, rng: &mut Rng) -> Self {
        let (graph, peering) = match family {
            Family::Small => ROTATION[(seed % ROTATION.len() as u64) as usize],
            Family::Large if seed.is_multiple_of(2) => (Graph::TwoLans, Peering::Ordinary),
            Family::Large | Family::Star => (Graph::Hub, Peering::Ordinary),
        };
        let size = rng.within(match (family, graph, peering) {
            (Family::Small, Graph::Line, Peering::Allowed) => 5..=8,
            (Family::Small, ..) => 3..=8,
            (Family::Star, ..) => STAR_SIZE..=STAR_SIZE,
            (Family::Large, ..) => 12..=24,
        });
        let mut links = Vec::new();
        for node in 2..=size {
            match graph {
                Graph::Line | Graph::Ring => links.push((node - 1, node)),
                Graph::Star | Graph::Hub => links.push((1, node)),
                Graph::TwoLans => {
                    let earlier = (1..node).rev().filter(|other| other % 2 == node % 2);
                    links.extend(earlier.take(3).map(|other| (other, node)));
                }
                Graph::Mesh => links.extend((1..node).map(|other| (other, node))),
                Graph::Random => {
                    // One link to an earlier node keeps the graph connected.
                    links.push((rng.within(1..=node - 1), node));
                    let more = (1..node).filter(|_| rng.one_in(6));
                    links.extend(more.map(|other| (other, node)));
                }
            }
        }
        match graph {
            Graph::Ring => links.push((1, size)),
            Graph::TwoLans => links.push((size - 1, size)),
            _ => {}
        }
        let with_dialer = |(low, high)| {
            let dialer = match family {
                Family::Small => rng.weighted(&[(1, Some(low)), (1, Some(high)), (1, None)]),
                Family::Star | Family::Large => Some(high),
            };
            ((low, high), dialer)
        };
        Self { family, graph, peering, size, dialers: links.into_iter().map(with_dialer).collect() }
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

    /// The only link between two LANs.
    pub fn bridge(&self) -> Option<Link> {
        (self.graph == Graph::TwoLans).then_some((self.size - 1, self.size))
    }

    /// Whether an ordinary node can open a connection to `peer`, once it has learned the address.
    pub fn reaches(&self, node: NodeId, peer: NodeId) -> bool {
        match self.graph {
            Graph::Hub => peer == 1,
            Graph::TwoLans => node % 2 == peer % 2 || self.bridge() == Some((peer, node)),
            _ => true,
        }
    }
}

impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{:?}, {} {:?} peers", self.graph, self.size, self.peering);
        f.write_str(&text.to_lowercase())
    }
}

//! Topologies: which nodes are linked.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer};

use super::random::Random;
use super::values::{TEXT_NEWTYPE, from_text};

/// Rounds of edge swaps that shuffle a random topology.
const SHUFFLE_ROUNDS: usize = 40;

/// Two node numbers, the lower one first.
pub(crate) type Edge = (usize, usize);

/// Returns the edge between two nodes.
pub(crate) fn edge(a: usize, b: usize) -> Edge {
    (a.min(b), a.max(b))
}

/// A rule for linking nodes: `mesh`, `ring`, `line`, `star` or `random:DEGREE`.
#[derive(Debug, Clone, PartialEq, Eq, JsonSchema)]
#[schemars(with = "String", extend("examples" = ["mesh", "ring", "line", "star", "random:4"]))]
pub(crate) enum Topology {
    /// Every node to every other.
    Mesh,
    /// Each node to the next, and the last to the first.
    Ring,
    /// Each node to the next.
    Line,
    /// Node 1 to every other.
    Star,
    /// A connected random graph in which every node has this many links. If the degree and the
    /// number of nodes are both odd, one node has one link fewer.
    Random(usize),
    /// Exactly these links.
    Edges(Vec<Edge>),
}

impl Topology {
    /// Returns the default: a mesh while that is cheap, and a random graph otherwise.
    pub(crate) const fn default_for(nodes: usize) -> Self {
        if nodes <= 16 {
            Self::Mesh
        } else {
            Self::Random(8)
        }
    }

    /// Returns the number of links among `nodes` nodes without building them, or the reason why
    /// there can be none.
    pub(crate) fn link_count(&self, nodes: usize) -> Result<usize, String> {
        let others = nodes.saturating_sub(1);
        Ok(match self {
            Self::Mesh => nodes.saturating_mul(others) / 2,
            Self::Ring if nodes > 2 => nodes,
            Self::Ring | Self::Line | Self::Star => others,
            Self::Random(degree) if *degree >= nodes => {
                return Err(format!(
                    "topology {self} needs more than {degree} nodes, but there are {nodes}"
                ));
            }
            Self::Random(degree) => nodes.saturating_mul(*degree) / 2,
            Self::Edges(edges) => {
                BTreeSet::from_iter(edges.iter().map(|(a, b)| edge(*a, *b))).len()
            }
        })
    }

    /// Returns the links among `nodes` nodes, or the reason why there can be none.
    pub(crate) fn edges(&self, nodes: usize, seed: u64) -> Result<BTreeSet<Edge>, String> {
        self.link_count(nodes)?;
        let line = (1..nodes).map(|a| (a, a + 1));
        Ok(match self {
            Self::Mesh => (1..=nodes)
                .flat_map(|b| (1..b).map(move |a| (a, b)))
                .collect(),
            Self::Line => line.collect(),
            Self::Ring => line.chain((nodes > 2).then_some((1, nodes))).collect(),
            Self::Star => (2..=nodes).map(|b| (1, b)).collect(),
            Self::Random(degree) => random_regular(nodes, *degree, seed),
            Self::Edges(edges) => {
                let exists = |node: &usize| (1..=nodes).contains(node);
                if let Some((a, b)) = edges
                    .iter()
                    .find(|(a, b)| a == b || !exists(a) || !exists(b))
                {
                    return Err(format!(
                        "cannot link {a} and {b}: a link joins two different nodes from 1 to {nodes}"
                    ));
                }
                edges.iter().map(|(a, b)| edge(*a, *b)).collect()
            }
        })
    }

    /// Returns the nodes to which a node added as `number` is linked.
    pub(crate) fn neighbours_of_new(&self, number: usize, seed: u64) -> BTreeSet<usize> {
        match self {
            Self::Mesh => (1..number).collect(),
            Self::Ring => [1, number - 1].into(),
            Self::Line => [number - 1].into(),
            Self::Star | Self::Edges(_) => [1].into(),
            Self::Random(degree) => {
                let mut random = Random::new(seed, &format!("node {number}"));
                let mut others: Vec<_> = (1..number).collect();
                let picks = 0..others.len().min(*degree);
                picks
                    .map(|_| others.swap_remove(random.below(others.len())))
                    .collect()
            }
        }
    }
}

/// Starts from a circulant graph and shuffles it by double edge swaps, which keep every degree. A
/// round of swaps that disconnects the graph is undone.
fn random_regular(nodes: usize, degree: usize, seed: u64) -> BTreeSet<Edge> {
    let near = (1..=degree / 2)
        .flat_map(|step| (0..nodes).map(move |a| edge(a + 1, (a + step) % nodes + 1)));
    let opposite = (1..=nodes / 2)
        .map(|a| (a, a + nodes / 2))
        .filter(|_| degree % 2 == 1);
    let mut graph: BTreeSet<Edge> = near.chain(opposite).collect();
    let mut random = Random::new(seed, "topology");
    for _ in 0..SHUFFLE_ROUNDS {
        let mut next = graph.clone();
        let mut list: Vec<Edge> = graph.iter().copied().collect();
        for _ in 0..list.len().div_ceil(4) {
            let [i, j] = [(); 2].map(|()| random.below(list.len()));
            let ((a, b), (c, d)) = (list[i], list[j]);
            let (c, d) = if random.below(2) == 0 { (c, d) } else { (d, c) };
            let swapped = [edge(a, c), edge(b, d)];
            if i != j
                && swapped
                    .iter()
                    .all(|(x, y)| x != y && !next.contains(&(*x, *y)))
            {
                next.remove(&list[i]);
                next.remove(&list[j]);
                next.extend(swapped);
                [list[i], list[j]] = swapped;
            }
        }
        if components(1..=nodes, list).len() == 1 {
            graph = next;
        }
    }
    graph
}

/// Returns the connected components, each sorted, in the order of their lowest nodes. An edge to a
/// node that is not in `nodes` is ignored.
pub(crate) fn components(
    nodes: impl IntoIterator<Item = usize>,
    edges: impl IntoIterator<Item = Edge>,
) -> Vec<Vec<usize>> {
    let mut unvisited: BTreeMap<usize, Vec<usize>> =
        nodes.into_iter().map(|node| (node, Vec::new())).collect();
    for (from, to) in edges.into_iter().flat_map(|(a, b)| [(a, b), (b, a)]) {
        if let Some(neighbours) = unvisited.get_mut(&from) {
            neighbours.push(to);
        }
    }
    let mut found = Vec::new();
    while let Some((first, mut pending)) = unvisited.pop_first() {
        let mut component = vec![first];
        while let Some(node) = pending.pop() {
            if let Some(neighbours) = unvisited.remove(&node) {
                component.push(node);
                pending.extend(neighbours);
            }
        }
        component.sort_unstable();
        found.push(component);
    }
    found
}

impl FromStr for Topology {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim().to_ascii_lowercase();
        let degree = text
            .strip_prefix("random:")
            .and_then(|degree| degree.trim().parse().ok());
        match (text.as_str(), degree) {
            ("mesh", _) => Ok(Self::Mesh),
            ("ring", _) => Ok(Self::Ring),
            ("line", _) => Ok(Self::Line),
            ("star", _) => Ok(Self::Star),
            (_, Some(degree)) => Ok(Self::Random(degree)),
            _ => {
                Err("expected mesh, ring, line, star or random:DEGREE, such as random:4".to_owned())
            }
        }
    }
}

impl<'de> Deserialize<'de> for Topology {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        from_text(TEXT_NEWTYPE, deserializer)
    }
}

impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mesh => f.write_str("mesh"),
            Self::Ring => f.write_str("ring"),
            Self::Line => f.write_str("line"),
            Self::Star => f.write_str("star"),
            Self::Random(degree) => write!(f, "random:{degree}"),
            Self::Edges(_) => f.write_str("custom"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_topologies_have_their_edges() {
        let edges = |name: &str, nodes| {
            Vec::from_iter(name.parse::<Topology>().unwrap().edges(nodes, 1).unwrap())
        };
        assert_eq!(edges("mesh", 3), [(1, 2), (1, 3), (2, 3)]);
        assert_eq!(edges("ring", 4), [(1, 2), (1, 4), (2, 3), (3, 4)]);
        assert_eq!(edges("ring", 2), [(1, 2)]);
        assert_eq!(edges("Line", 3), [(1, 2), (2, 3)]);
        assert_eq!(edges("star", 3), [(1, 2), (1, 3)]);
        assert_eq!(edges("ring", 1), []);
    }

    #[test]
    fn random_topology_is_regular_connected_and_fixed_by_the_seed() {
        for (nodes, degree) in [(3, 2), (4, 3), (7, 3), (9, 2), (20, 5), (200, 4)] {
            let edges = Topology::Random(degree).edges(nodes, 7).unwrap();
            assert_eq!(edges.len(), nodes * degree / 2, "{nodes} {degree}");
            for node in 1..=nodes {
                let links = edges.iter().filter(|(a, b)| *a == node || *b == node);
                assert!(links.count() <= degree);
            }
            assert_eq!(components(1..=nodes, edges).len(), 1);
        }
        let of_seed = |seed| Topology::Random(4).edges(30, seed).unwrap();
        assert_eq!(of_seed(1), of_seed(1));
        assert_ne!(of_seed(1), of_seed(2));
    }

    #[test]
    fn components_ignore_edges_through_missing_nodes() {
        assert_eq!(
            components([1, 3, 4], [(1, 2), (2, 3), (4, 3)]),
            [vec![1], vec![3, 4]]
        );
    }
}

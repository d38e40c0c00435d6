//! Topologies: which nodes are linked.

use std::collections::BTreeSet;
use std::ops::Range;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer};

use super::memo::Memo;
use super::random::Random;
use super::values::{TEXT_NEWTYPE, from_text};

/// Rounds of edge swaps that shuffle a random topology.
const SHUFFLE_ROUNDS: usize = 40;
/// The swaps whose memory is loaded together. Their rows fit into the first-level cache.
const SWAPS_PER_BATCH: usize = 32;

/// The latest random graphs, by their nodes, degree and seed. Loading a scenario needs its graph, and
/// so does each of its runs. The largest graph takes 32 MB.
static RANDOM_GRAPHS: Memo<(usize, usize, u64), Vec<Edge>> = Memo::new(4);

/// Two node numbers, the lower one first.
pub type Edge = (usize, usize);

/// Returns the edge between two nodes.
pub fn edge(a: usize, b: usize) -> Edge {
    (a.min(b), a.max(b))
}

/// A rule for linking nodes: `mesh`, `ring`, `line`, `star` or `random:DEGREE`.
#[derive(Debug, Clone, PartialEq, Eq, JsonSchema, strum::Display)]
#[schemars(with = "String", extend("examples" = ["mesh", "ring", "line", "star", "random:4"]))]
#[strum(serialize_all = "lowercase")]
pub enum Topology {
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
    #[strum(to_string = "random:{0}")]
    Random(usize),
    /// Exactly these links.
    #[strum(to_string = "custom")]
    Edges(Vec<Edge>),
}

impl Topology {
    /// Returns the default: a mesh while that is cheap, and a random graph otherwise.
    pub const fn default_for(nodes: usize) -> Self {
        if nodes <= 16 { Self::Mesh } else { Self::Random(8) }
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
            Self::Edges(edges) => sorted(edges.iter().copied()).len(),
        })
    }

    /// Returns the sorted links among `nodes` nodes, or the reason why there can be none.
    pub fn edges(&self, nodes: usize, seed: u64) -> Result<Vec<Edge>, String> {
        self.link_count(nodes)?;
        let line = (1..nodes).map(|a| (a, a + 1));
        Ok(match self {
            Self::Mesh => (1..=nodes).flat_map(|a| (a + 1..=nodes).map(move |b| (a, b))).collect(),
            Self::Line => line.collect(),
            Self::Ring => sorted(line.chain((nodes > 2).then_some((1, nodes)))),
            Self::Star => (2..=nodes).map(|b| (1, b)).collect(),
            Self::Random(degree) => {
                RANDOM_GRAPHS.get((nodes, *degree, seed), || random_regular(nodes, *degree, seed))
            }
            Self::Edges(edges) => {
                let exists = |node: &usize| (1..=nodes).contains(node);
                if let Some((a, b)) = edges.iter().find(|(a, b)| a == b || !exists(a) || !exists(b))
                {
                    return Err(format!(
                        "cannot link {a} and {b}: a link joins two different nodes from 1 to {nodes}"
                    ));
                }
                sorted(edges.iter().copied())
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
                picks.map(|_| others.swap_remove(random.below(others.len()))).collect()
            }
        }
    }
}

/// Returns the edge of each pair of nodes once, in order.
fn sorted(pairs: impl Iterator<Item = (usize, usize)>) -> Vec<Edge> {
    let mut edges = Vec::from_iter(pairs.map(|(a, b)| edge(a, b)));
    edges.sort_unstable();
    edges.dedup();
    edges
}

/// A set of edges in which no node has more than a fixed degree. Each operation reads one short run
/// of memory, because cache misses decide how long a large graph takes to shuffle.
#[derive(Clone)]
struct EdgeSet {
    /// One row for each node: the number of its higher neighbours, and then those in order.
    rows: Vec<u32>,
    row_length: usize,
}

impl EdgeSet {
    fn new(nodes: usize, degree: usize) -> Self {
        Self { rows: vec![0; (nodes + 1) * (degree + 1)], row_length: degree + 1 }
    }

    /// Returns where the higher neighbours of `node` are. Their number is just before them.
    fn neighbours(&self, node: usize) -> Range<usize> {
        let start = node * self.row_length + 1;
        start..start + self.rows[start - 1] as usize
    }

    /// Reads the rows of these edges' nodes, so that their cache misses overlap.
    fn preload(&self, edges: impl Iterator<Item = Edge>) {
        let ends = edges.map(|(a, b)| self.neighbours(a).end + self.neighbours(b).end);
        std::hint::black_box(ends.sum::<usize>());
    }

    fn contains(&self, (a, b): Edge) -> bool {
        self.rows[self.neighbours(a)].contains(&(b as u32))
    }

    /// Returns the neighbours of `a`, and where `b` is or belongs among them.
    fn locate(&self, (a, b): Edge) -> (Range<usize>, usize) {
        let row = self.neighbours(a);
        let lower = self.rows[row.clone()].partition_point(|other| (*other as usize) < b);
        let position = row.start + lower;
        (row, position)
    }

    /// Adds an edge that the set lacks.
    fn insert(&mut self, edge: Edge) {
        let (row, position) = self.locate(edge);
        self.rows.copy_within(position..row.end, position + 1);
        self.rows[position] = edge.1 as u32;
        self.rows[row.start - 1] += 1;
    }

    /// Removes an edge that the set has.
    fn remove(&mut self, edge: Edge) {
        let (row, position) = self.locate(edge);
        self.rows.copy_within(position + 1..row.end, position);
        self.rows[row.start - 1] -= 1;
    }

    /// Replaces the content of `list` with the sorted edges.
    fn list_into(&self, list: &mut Vec<Edge>) {
        list.clear();
        for a in 1..self.rows.len() / self.row_length {
            let higher = self.rows[self.neighbours(a)].iter();
            list.extend(higher.map(|b| (a, *b as usize)));
        }
    }
}

/// Starts from a circulant graph and shuffles it by double edge swaps, which keep every degree. A
/// round of swaps that disconnects the graph is undone.
fn random_regular(nodes: usize, degree: usize, seed: u64) -> Vec<Edge> {
    let near = (1..=degree / 2)
        .flat_map(|step| (0..nodes).map(move |a| edge(a + 1, (a + step) % nodes + 1)));
    let opposite = (1..=nodes / 2).map(|a| (a, a + nodes / 2)).filter(|_| degree % 2 == 1);
    let mut graph = EdgeSet::new(nodes, degree);
    near.chain(opposite).for_each(|edge| graph.insert(edge));
    let mut random = Random::new(seed, "topology");
    let mut list = Vec::new();
    for _ in 0..SHUFFLE_ROUNDS {
        let mut next = graph.clone();
        graph.list_into(&mut list);
        let draw = |_| [list.len(), list.len(), 2].map(|count| random.below(count));
        let swaps = Vec::from_iter((0..list.len().div_ceil(4)).map(draw));
        for batch in swaps.chunks(SWAPS_PER_BATCH) {
            next.preload(batch.iter().flat_map(|[i, j, _]| [list[*i], list[*j]]));
            for &[i, j, direction] in batch {
                let ((a, b), (c, d)) = (list[i], list[j]);
                let (c, d) = if direction == 0 { (c, d) } else { (d, c) };
                let swapped = [edge(a, c), edge(b, d)];
                let is_new = |edge: &Edge| edge.0 != edge.1 && !next.contains(*edge);
                if i != j && swapped.iter().all(is_new) {
                    next.remove(list[i]);
                    next.remove(list[j]);
                    next.insert(swapped[0]);
                    next.insert(swapped[1]);
                    [list[i], list[j]] = swapped;
                }
            }
        }
        if is_connected(nodes, &list) {
            graph = next;
        }
    }
    graph.list_into(&mut list);
    list
}

/// Disjoint sets of nodes (union-find). Each node refers to a lower one of its set, or to itself.
struct Sets(Vec<u32>);

impl Sets {
    fn up_to(last: usize) -> Self {
        Self((0..=last as u32).collect())
    }

    fn lowest(&mut self, mut node: usize) -> usize {
        while self.0[node] as usize != node {
            self.0[node] = self.0[self.0[node] as usize];
            node = self.0[node] as usize;
        }
        node
    }

    /// Returns false if both nodes were in one set already.
    fn join(&mut self, (a, b): Edge) -> bool {
        let (lower, higher) = edge(self.lowest(a), self.lowest(b));
        self.0[higher] = lower as u32;
        lower != higher
    }
}

fn is_connected(nodes: usize, edges: &[Edge]) -> bool {
    let mut sets = Sets::up_to(nodes);
    let joins = edges.iter().filter(|edge| sets.join(**edge));
    joins.take(nodes - 1).count() == nodes - 1
}

/// Returns the connected components, each sorted, in the order of their lowest nodes. An edge to a
/// node that is not in `nodes` is ignored.
pub(crate) fn components(
    nodes: impl IntoIterator<Item = usize>,
    edges: impl IntoIterator<Item = Edge>,
) -> Vec<Vec<usize>> {
    let nodes = Vec::from_iter(nodes);
    let last = nodes.iter().copied().max().unwrap_or(0);
    let mut is_listed = vec![false; last + 1];
    for node in nodes {
        is_listed[node] = true;
    }
    let mut sets = Sets::up_to(last);
    for (a, b) in edges {
        if a.max(b) <= last && is_listed[a] && is_listed[b] {
            sets.join((a, b));
        }
    }
    let mut by_lowest = vec![Vec::new(); last + 1];
    for node in (0..=last).filter(|node| is_listed[*node]) {
        by_lowest[sets.lowest(node)].push(node);
    }
    by_lowest.retain(|component| !component.is_empty());
    by_lowest
}

impl FromStr for Topology {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim().to_ascii_lowercase();
        let degree = text.strip_prefix("random:").and_then(|degree| degree.trim().parse().ok());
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

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    use super::*;

    #[test]
    fn named_topologies_have_their_edges() {
        let edges = |name: &str, nodes| name.parse::<Topology>().unwrap().edges(nodes, 1).unwrap();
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
    fn link_count_is_the_number_of_edges() {
        for name in ["mesh", "ring", "line", "star", "random:0", "random:3", "random:4"] {
            let topology: Topology = name.parse().unwrap();
            for nodes in 1..12 {
                let built = topology.edges(nodes, 1).map(|edges| edges.len());
                assert_eq!(topology.link_count(nodes), built, "{name} on {nodes}");
            }
        }
        let twice = Topology::Edges(vec![(1, 2), (2, 1), (2, 3)]);
        assert_eq!(twice.link_count(3), Ok(2));
    }

    /// A seed gives the same graph in every release.
    #[test]
    fn random_topologies_keep_their_released_edges() {
        let expected = [
            (6, 1, 1, "9b22d3a4beda882c"),
            (8, 7, 1, "8b75ec7b67d91cfa"),
            (9, 3, 2, "6fa883ed58980461"),
            (12, 2, 1, "e48e9b64394a4cc3"),
            (17, 8, 1, "7f5453d21f1e73f1"),
            (51, 5, u64::MAX, "d08e8f3f997746f1"),
            (60, 40, 3, "2a8b8ed05c1fca72"),
            (200, 2, 5, "a2d1bacf378538ab"),
            (256, 8, 0, "3a19c232aac455b5"),
            (2_000, 8, 7, "aff329669fdd8db8"),
        ];
        for (nodes, degree, seed, expected) in expected {
            let edges = Topology::Random(degree).edges(nodes, seed).unwrap();
            let text = String::from_iter(edges.iter().map(|(a, b)| format!("{a}-{b} ")));
            let digest = hex::encode(&Sha256::digest(text)[..8]);
            assert_eq!(digest, expected, "random:{degree} on {nodes} nodes");
        }
    }

    #[test]
    fn components_ignore_edges_through_missing_nodes() {
        assert_eq!(components([1, 3, 4], [(1, 2), (2, 3), (4, 3)]), [vec![1], vec![3, 4]]);
    }
}

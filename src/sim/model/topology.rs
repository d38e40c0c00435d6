//! Topologies, which say which nodes are linked, and the graph algorithms behind them. Nodes are
//! numbered from 1.

use std::collections::BTreeSet;
use std::mem;
use std::ops::Range;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer};

use super::memo::Memo;
use super::random::Random;
use super::values::{TEXT_NEWTYPE, from_text};

/// The most nodes for which the default topology is a mesh.
const MAX_DEFAULT_MESH: usize = 16;
/// The links of each node in the default topology of a larger network.
const DEFAULT_DEGREE: usize = 8;
/// Rounds of edge swaps that shuffle a random topology.
const SHUFFLE_ROUNDS: usize = 40;
/// A round tries one swap for this many edges.
const EDGES_PER_SWAP: usize = 4;
/// The number of swaps whose memory is loaded together. Their rows fit into the first-level cache.
const SWAPS_PER_BATCH: usize = 32;

/// What determines a random graph.
#[derive(PartialEq, Eq, Hash)]
struct GraphKey {
    nodes: usize,
    degree: usize,
    seed: u64,
}

/// The latest random graphs. Loading a scenario needs its graph, and so does each of its runs. The
/// largest graph takes 32 MB.
static RANDOM_GRAPHS: Memo<GraphKey, Vec<Edge>> = Memo::new(4);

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
        if nodes <= MAX_DEFAULT_MESH { Self::Mesh } else { Self::Random(DEFAULT_DEGREE) }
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
                let key = GraphKey { nodes, degree: *degree, seed };
                RANDOM_GRAPHS.get(key, || random_regular(nodes, *degree, seed))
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
    let mut edges: Vec<Edge> = pairs.map(|(a, b)| edge(a, b)).collect();
    edges.sort_unstable();
    edges.dedup();
    edges
}

/// A set of edges in which no node has more than a fixed degree. Each operation reads one short run
/// of memory, because cache misses decide how long a large graph takes to shuffle.
#[derive(Clone)]
struct EdgeSet {
    /// One row for each node: the number of its higher neighbours, and then those neighbours in order.
    rows: Vec<u32>,
    row_length: usize,
}

impl EdgeSet {
    fn new(nodes: usize, degree: usize) -> Self {
        // Nodes count from 1, so row 0 is unused. Each row has one extra entry for its length.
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
    fn insert(&mut self, (a, b): Edge) {
        let (row, position) = self.locate((a, b));
        self.rows.copy_within(position..row.end, position + 1);
        self.rows[position] = b as u32;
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

/// A double edge swap: two edges exchange one end each, which keeps every degree.
#[derive(Clone, Copy)]
struct Swap {
    /// The positions of the two edges in a list.
    first: usize,
    second: usize,
    /// Whether the ends of the second edge change places first.
    is_flipped: bool,
}

impl Swap {
    fn draw(random: &mut Random, edge_count: usize) -> Self {
        let first = random.below(edge_count);
        let second = random.below(edge_count);
        let is_flipped = random.below(2) != 0;
        Self { first, second, is_flipped }
    }

    /// Changes both the graph and its `list`, unless that would give a loop or a double edge.
    #[inline]
    fn apply(self, graph: &mut EdgeSet, list: &mut [Edge]) {
        let Self { first, second, is_flipped } = self;
        let (a, b) = list[first];
        let (mut c, mut d) = list[second];
        if is_flipped {
            mem::swap(&mut c, &mut d);
        }
        let new_first = edge(a, c);
        let new_second = edge(b, d);
        let is_new = |(low, high): Edge| low != high && !graph.contains((low, high));
        if first != second && is_new(new_first) && is_new(new_second) {
            graph.remove(list[first]);
            graph.remove(list[second]);
            graph.insert(new_first);
            graph.insert(new_second);
            list[first] = new_first;
            list[second] = new_second;
        }
    }
}

/// Links each node of a ring to the nearest ones and, for an odd degree, to the opposite one.
fn circulant(nodes: usize, degree: usize) -> EdgeSet {
    let mut graph = EdgeSet::new(nodes, degree);
    for step in 1..=degree / 2 {
        for index in 0..nodes {
            graph.insert(edge(index + 1, (index + step) % nodes + 1));
        }
    }
    if degree % 2 == 1 {
        for node in 1..=nodes / 2 {
            graph.insert((node, node + nodes / 2));
        }
    }
    graph
}

/// Returns the sorted edges of a random graph in which the nodes have `degree` links. It starts
/// from a circulant graph and shuffles it by edge swaps. A round of swaps that disconnects the
/// graph is undone.
fn random_regular(nodes: usize, degree: usize, seed: u64) -> Vec<Edge> {
    let mut graph = circulant(nodes, degree);
    let mut random = Random::new(seed, "topology");
    let mut list = Vec::new();
    for _ in 0..SHUFFLE_ROUNDS {
        let mut shuffled = graph.clone();
        graph.list_into(&mut list);
        let swap_count = list.len().div_ceil(EDGES_PER_SWAP);
        let swaps: Vec<Swap> =
            (0..swap_count).map(|_| Swap::draw(&mut random, list.len())).collect();
        for batch in swaps.chunks(SWAPS_PER_BATCH) {
            shuffled.preload(batch.iter().flat_map(|swap| [list[swap.first], list[swap.second]]));
            for swap in batch {
                swap.apply(&mut shuffled, &mut list);
            }
        }
        if is_connected(nodes, &list) {
            graph = shuffled;
        }
    }
    graph.list_into(&mut list);
    list
}

/// Disjoint sets of nodes (union-find).
struct Sets {
    /// For each node, a lower node of its set, or the node itself.
    parents: Vec<u32>,
}

impl Sets {
    fn up_to(last: usize) -> Self {
        Self { parents: (0..=last as u32).collect() }
    }

    /// Returns the lowest node of a node's set, and halves the path to it.
    fn lowest(&mut self, mut node: usize) -> usize {
        while self.parents[node] as usize != node {
            let grandparent = self.parents[self.parents[node] as usize];
            self.parents[node] = grandparent;
            node = grandparent as usize;
        }
        node
    }

    /// Merges the sets of an edge's two nodes. Returns false if they were in one set already.
    fn join(&mut self, (a, b): Edge) -> bool {
        let (lower, higher) = edge(self.lowest(a), self.lowest(b));
        self.parents[higher] = lower as u32;
        lower != higher
    }
}

fn is_connected(nodes: usize, edges: &[Edge]) -> bool {
    let mut sets = Sets::up_to(nodes);
    let mut set_count = nodes;
    for edge in edges {
        if set_count == 1 {
            break;
        }
        if sets.join(*edge) {
            set_count -= 1;
        }
    }
    set_count == 1
}

/// Returns the connected components, each sorted, in the order of their lowest nodes. An edge to a
/// node that is not in `nodes` is ignored.
pub(crate) fn components(
    nodes: impl IntoIterator<Item = usize>,
    edges: impl IntoIterator<Item = Edge>,
) -> Vec<Vec<usize>> {
    let nodes: Vec<usize> = nodes.into_iter().collect();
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

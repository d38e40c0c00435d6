//! Validates the links of a scenario: its topology and its `[[link]]` tables.
//!
//! An attacker, which is a node with a mining strategy, has no links unless it is `linked`. The
//! degree of a random topology is the number of links per node.

use std::ops::RangeInclusive;
use std::time::Duration;

use itertools::iproduct;

use super::cursor::{Cursor, Parsed};
use super::strategies::NO_LINKS;
use super::tables::{File, NetworkTable};
use super::values::OneOrList;
use crate::model::action::LinkChange;
use crate::model::config::{BackendKind, LabConfig};
use crate::model::desired::DesiredState;
use crate::model::limits::{self, MAX_SIMULATED_LINKS};
use crate::model::names::{NodeNames, format_groups};
use crate::model::random::Random;
use crate::model::topology::{Edge, Topology, edge};
use crate::model::values::{Bandwidth, Delay, LinkSettings, NodeRef};
use crate::scenario::attacker::Role;

/// Maximum number of changes to links before the start. Each takes 72 bytes.
const MAX_CHANGES: usize = 2 * MAX_SIMULATED_LINKS;

/// With an odd degree and an odd number of nodes, one node of a random topology must have one link
/// fewer. This says which node that is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rotation {
    /// The seed chooses that node.
    BySeed,
    /// It is always the last node.
    None,
}

/// Resolves a file's references to nodes, and knows which nodes can have links.
#[derive(Debug, Clone, Copy)]
pub(super) struct Names<'a> {
    pub(super) names: &'a NodeNames,
    /// In the order of their nodes.
    pub(super) attackers: &'a [Role],
}

impl Names<'_> {
    fn role(&self, node: usize) -> Option<&Role> {
        let index = self.attackers.binary_search_by_key(&node, |role| role.node).ok()?;
        Some(&self.attackers[index])
    }

    pub(super) fn is_attacker(self, node: usize) -> bool {
        self.role(node).is_some()
    }

    pub(super) fn node(self, node: &NodeRef, cursor: Cursor<'_>) -> Parsed<usize> {
        self.names.node(node).map_err(|error| cursor.invalid(error))
    }

    /// Rejects an attacker that has no links.
    pub(super) fn check_linked(self, node: usize) -> Result<usize, String> {
        if self.role(node).is_some_and(|role| !role.is_linked) {
            return Err(NO_LINKS.to_owned());
        }
        Ok(node)
    }

    /// The nodes that can have links.
    pub(super) fn linked(self) -> impl Iterator<Item = usize> {
        (1..=self.names.len()).filter_map(move |node| self.check_linked(node).ok())
    }

    fn linked_node(self, node: &NodeRef, cursor: Cursor<'_>) -> Parsed<usize> {
        self.check_linked(self.node(node, cursor)?).map_err(|error| cursor.invalid(error))
    }

    /// The nodes of a group or a range, or a single node.
    fn linked_range(self, nodes: &NodeRef, cursor: Cursor<'_>) -> Parsed<RangeInclusive<usize>> {
        let nodes = self.names.nodes(nodes).map_err(|error| cursor.invalid(error))?;
        if self.attackers.iter().any(|role| !role.is_linked && nodes.contains(&role.node)) {
            return Err(cursor.invalid(NO_LINKS));
        }
        Ok(nodes)
    }

    fn linked_nodes(self, nodes: &[NodeRef], list: Cursor<'_>) -> Parsed<Vec<usize>> {
        nodes
            .iter()
            .zip(list.items())
            .map(|(node, cursor)| self.linked_node(node, cursor))
            .collect()
    }

    /// Returns the change with the numbers of its nodes.
    pub(super) fn link(self, change: &LinkChange, table: Cursor<'_>) -> Parsed<LinkChange> {
        Ok(LinkChange {
            a: self.linked_node(&change.a, table.at("a"))?.into(),
            b: self.linked_node(&change.b, table.at("b"))?.into(),
            ..*change
        })
    }
}

/// Rejects a link's latency, jitter or bandwidth that the back end cannot honour.
pub(super) fn check_link_values(
    link: LinkSettings,
    table: Cursor<'_>,
    backend: BackendKind,
) -> Parsed<()> {
    for (key, delay) in [("latency", link.latency), ("jitter", link.jitter)] {
        let delay = delay.map_or(Duration::ZERO, |Delay(delay)| delay);
        limits::check_delay(delay, backend).map_err(|error| table.at(key).invalid(error))?;
    }
    limits::check_bandwidth(link.bandwidth.and_then(|Bandwidth(bits)| bits), backend)
        .map_err(|error| table.at("bandwidth").invalid(error))
}

/// Whether a step has the action `add`. A named topology must then stay a rule that the new node
/// can extend, and cannot be rotated into a fixed list of links.
pub(super) fn adds_nodes(root: Cursor<'_>) -> bool {
    let steps = root.get("step").map(Cursor::items).unwrap_or_default();
    steps
        .iter()
        .filter_map(|step| step.get("action"))
        .any(|action| action.keyword(&["add"]).is_ok())
}

/// Whether the topology is random with an odd degree. See `Rotation` for why that matters.
pub(super) const fn has_odd_degree(network: &NetworkTable) -> bool {
    matches!(network.topology, Some(OneOrList::One(Topology::Random(degree))) if degree % 2 == 1)
}

/// Returns the links of `topology`. A named topology is laid over the nodes that can have links.
pub(super) fn topology(
    network: &NetworkTable,
    cursor: Cursor<'_>,
    names: Names<'_>,
    rotation: Rotation,
    backend: BackendKind,
    warnings: &mut Vec<String>,
) -> Parsed<Topology> {
    let mut linked: Vec<_> = names.linked().collect();
    let named = match &network.topology {
        None => Topology::default_for(linked.len()),
        Some(OneOrList::One(named)) => named.clone(),
        Some(OneOrList::List(pairs)) => return listed_topology(pairs, cursor, names),
    };
    let seed = network.topology_seed();
    let size = linked.len();

    let is_uneven = has_odd_degree(network) && size % 2 == 1;
    if is_uneven && rotation == Rotation::None {
        warnings.push(format!(
            "{} has one link fewer than the other nodes with every seed, because the scenario adds \
             nodes or names links",
            names.names[linked[size - 1] - 1]
        ));
    }
    if is_uneven && rotation == Rotation::BySeed {
        // The generator always leaves its last node one link short. Rotating the nodes lets the
        // seed choose which node that is.
        linked.rotate_left(Random::new(seed, "rotation").below(size));
    } else if size == names.names.len() {
        return Ok(named);
    }

    let count = named.link_count(size).map_err(|error| cursor.problem(error))?;
    limits::check_link_count(count, backend).map_err(|error| cursor.problem(error))?;
    let edges = named.edges(size, seed).map_err(|error| cursor.problem(error))?;
    let renumbered = edges.into_iter().map(|(a, b)| (linked[a - 1], linked[b - 1]));
    Ok(Topology::Edges(renumbered.collect()))
}

/// Reads a topology that is a list of pairs of nodes.
fn listed_topology(pairs: &[Vec<NodeRef>], list: Cursor<'_>, names: Names<'_>) -> Parsed<Topology> {
    let mut edges = Vec::new();
    for (pair, cursor) in pairs.iter().zip(list.items()) {
        let [a, b] = names.linked_nodes(pair, cursor)?[..] else {
            return Err(cursor.invalid("each link is a pair of nodes, such as [1, 2]"));
        };
        edges.push((a, b));
    }
    Ok(Topology::Edges(edges))
}

/// Returns each possible link between two ranges of nodes once. It stops at one more than
/// `MAX_SIMULATED_LINKS`, so that the caller can detect an excess without building all links.
fn possible_links(a: &RangeInclusive<usize>, b: &RangeInclusive<usize>) -> Vec<Edge> {
    // Where the ranges overlap, a node is paired with itself, and each other pair occurs twice.
    let is_redundant = |x: usize, y: usize| x >= y && a.contains(&y) && b.contains(&x);
    iproduct!(a.clone(), b.clone())
        .filter(|(x, y)| !is_redundant(*x, *y))
        .map(|(x, y)| edge(x, y))
        .take(MAX_SIMULATED_LINKS + 1)
        .collect()
}

/// Returns the links that exist between two ranges of nodes.
fn existing_links(
    a: &RangeInclusive<usize>,
    b: &RangeInclusive<usize>,
    desired: &DesiredState,
) -> Vec<Edge> {
    // The links are sorted by their lower node, which lies between these two.
    let first = *a.start().min(b.start());
    let last = *a.end().min(b.end());
    desired
        .links
        .range((first, 0)..(last + 1, 0))
        .map(|(edge, _)| *edge)
        .filter(|(x, y)| (a.contains(x) && b.contains(y)) || (a.contains(y) && b.contains(x)))
        .collect()
}

/// Applies the `[[link]]` tables to `desired`, and adds their changes to `config`.
pub(super) fn apply_tables(
    file: &File,
    list: Cursor<'_>,
    names: Names<'_>,
    config: &mut LabConfig,
    desired: &mut DesiredState,
) -> Parsed<()> {
    for (change, table) in file.link.iter().zip(list.items()) {
        check_link_values(change.settings(), table, config.backend)?;
        let a = names.linked_range(&change.a, table.at("a"))?;
        let b = names.linked_range(&change.b, table.at("b"))?;
        let edges = if change.up == Some(true) {
            possible_links(&a, &b)
        } else {
            existing_links(&a, &b, desired)
        };

        // A graph that Quarry has written lacks the links that are down.
        let is_already_down = change.up == Some(false) && file.network.links.is_some();
        if edges.is_empty() && !is_already_down {
            // The error for a single link names its cause.
            if a.start() == a.end() && b.start() == b.end() {
                desired.change_link(change).map_err(|error| table.problem(error))?;
            }
            let LinkChange { a, b, .. } = change;
            return Err(table.problem(format!(
                "there is no link between '{a}' and '{b}'; add `up = true` to create them"
            )));
        }
        if edges.len() > MAX_SIMULATED_LINKS || config.links.len() + edges.len() > MAX_CHANGES {
            return Err(table.problem(format!(
                "a table can change at most {MAX_SIMULATED_LINKS} links, and all together \
                 {MAX_CHANGES}; use smaller groups"
            )));
        }

        for edge in edges {
            desired.set_link(edge, change.settings()).map_err(|error| table.problem(error))?;
            config.links.push((edge, change.settings()));
        }
    }
    Ok(())
}

/// Rejects a network in which some nodes that can have links cannot reach each other.
pub(super) fn check_connected(
    desired: &DesiredState,
    names: Names<'_>,
    cursor: Cursor<'_>,
) -> Parsed<()> {
    let mut parts = desired.components(names.linked());
    if parts.len() < 2 {
        return Ok(());
    }
    let groups = format_groups(&parts);
    parts.sort_by_key(Vec::len);
    let smallest = &parts[0];
    let largest = &parts[parts.len() - 1];
    let in_smallest = &names.names[smallest[0] - 1];
    let in_largest = &names.names[largest[0] - 1];

    if cursor.key == "links" {
        return Err(cursor.problem(format!(
            "the graph is disconnected: it has {} components, and the largest has {} of its {} \
             nodes; no links lead from {in_smallest} to {in_largest}; link them, or keep only the \
             largest component, in NetworkX with \
             g.subgraph(max(nx.connected_components(g), key=len))",
            parts.len(),
            largest.len(),
            names.linked().count()
        )));
    }
    let remedy = match smallest.len() {
        1 => format!("{in_smallest} has no link at all, so give it one or correct its name"),
        _ => "link them".to_owned(),
    };
    Err(cursor.problem(format!(
        "the topology is disconnected: it falls into nodes {groups}; no links lead from \
         {in_smallest} to {in_largest}; {remedy}, and use a `cut` step for a partition"
    )))
}

/// Whether a seed decides on links or regions, among `linked` nodes that can have links.
pub(super) fn is_random(network: &NetworkTable, config: &LabConfig, linked: usize) -> bool {
    // A degree that links each node to all others leaves nothing to choose.
    let has_choice =
        |named: &Topology| matches!(named, Topology::Random(degree) if degree + 1 < linked);
    let has_random_links = match &network.topology {
        _ if network.links.is_some() => false,
        None => has_choice(&Topology::default_for(linked)),
        Some(OneOrList::One(named)) => has_choice(named),
        Some(OneOrList::List(_)) => false,
    };
    has_random_links || config.placement.iter().any(|placement| placement.is_random)
}

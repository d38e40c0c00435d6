//! Validates the links of a scenario: its topology and its `[[link]]` tables.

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
use crate::model::values::{Bandwidth, Delay, NodeRef};
use crate::scenario::attacker::Role;

/// Maximum number of changes to links before the start. Each takes 72 bytes.
const MAX_CHANGES: usize = 2 * MAX_SIMULATED_LINKS;

/// The names of the nodes, by which a file refers to them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Names<'a> {
    pub(super) names: &'a NodeNames,
    /// In the order of their nodes.
    pub(super) attackers: &'a [Role],
}

impl Names<'_> {
    pub(super) fn is_attacker(self, node: usize) -> bool {
        let found = self.attackers.binary_search_by_key(&node, |role| role.node);
        found.is_ok()
    }

    pub(super) fn node(self, node: &NodeRef, cursor: Cursor<'_>) -> Parsed<usize> {
        self.names.node(node).map_err(|error| cursor.invalid(error))
    }

    /// Rejects an attacker that has no links.
    pub(super) fn check_linked(self, node: usize) -> Result<usize, String> {
        match self.attackers.binary_search_by_key(&node, |role| role.node) {
            Ok(index) if !self.attackers[index].is_linked => Err(NO_LINKS.to_owned()),
            _ => Ok(node),
        }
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
        match self.attackers.iter().any(|role| !role.is_linked && nodes.contains(&role.node)) {
            true => Err(cursor.invalid(NO_LINKS)),
            false => Ok(nodes),
        }
    }

    fn linked_nodes(self, nodes: &[NodeRef], list: Cursor<'_>) -> Parsed<Vec<usize>> {
        let nodes = nodes.iter().zip(list.items());
        nodes.map(|(node, cursor)| self.linked_node(node, cursor)).collect()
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
    delays: [Option<Delay>; 2],
    bandwidth: Option<Bandwidth>,
    table: Cursor<'_>,
    backend: BackendKind,
) -> Parsed<()> {
    for (key, delay) in ["latency", "jitter"].into_iter().zip(delays) {
        let delay = delay.map_or(Duration::ZERO, |delay| delay.0);
        limits::check_delay(delay, backend).map_err(|error| table.at(key).invalid(error))?;
    }
    limits::check_bandwidth(bandwidth.and_then(|bits| bits.0), backend)
        .map_err(|error| table.at("bandwidth").invalid(error))
}

/// Whether a step extends the topology, which must then keep its rule.
pub(super) fn adds_nodes(root: Cursor<'_>) -> bool {
    let steps = root.get("step").map(Cursor::items).unwrap_or_default();
    let mut actions = steps.iter().filter_map(|step| step.get("action"));
    actions.any(|action| action.keyword(&["add"]).is_ok())
}

/// Whether one node of the topology can have a link fewer than the others.
pub(super) const fn has_odd_degree(network: &NetworkTable) -> bool {
    matches!(network.topology, Some(OneOrList::One(Topology::Random(degree))) if degree % 2 == 1)
}

/// The links. A named topology is laid over the nodes that can have links.
pub(super) fn topology(
    network: &NetworkTable,
    cursor: Cursor<'_>,
    names: Names<'_>,
    may_rotate: bool,
    backend: BackendKind,
    doubts: &mut Vec<String>,
) -> Parsed<Topology> {
    let mut linked: Vec<_> = names.linked().collect();
    let named = match &network.topology {
        None => Topology::default_for(linked.len()),
        Some(OneOrList::One(named)) => named.clone(),
        Some(OneOrList::List(pairs)) => {
            let mut edges = Vec::new();
            for (pair, cursor) in pairs.iter().zip(cursor.items()) {
                let [a, b] = names.linked_nodes(pair, cursor)?[..] else {
                    return Err(cursor.invalid("each link is a pair of nodes, such as [1, 2]"));
                };
                edges.push((a, b));
            }
            return Ok(Topology::Edges(edges));
        }
    };
    let (seed, size) = (network.topology_seed(), linked.len());
    let is_uneven = has_odd_degree(network) && size % 2 == 1;
    if is_uneven && !may_rotate {
        doubts.push(format!(
            "{} has one link fewer than the other nodes with every seed, because the scenario adds \
             nodes or names links; use an even degree or an even number of nodes",
            names.names[linked[size - 1] - 1]
        ));
    }
    if is_uneven && may_rotate {
        // One node has a link fewer, which would always be the last.
        linked.rotate_left(Random::new(seed, "rotation").below(size));
    } else if size == names.names.len() {
        return Ok(named);
    }
    let count = named.link_count(linked.len()).map_err(|error| cursor.problem(error))?;
    limits::check_link_count(count, backend).map_err(|error| cursor.problem(error))?;
    let edges = named.edges(linked.len(), seed);
    let edges = edges.map_err(|error| cursor.problem(error))?.into_iter();
    let renumbered = edges.map(|(a, b)| (linked[a - 1], linked[b - 1]));
    Ok(Topology::Edges(renumbered.collect()))
}

/// The links between two sets of nodes that exist or, with `all_pairs`, that could. It stops after too many.
fn between(
    [a, b]: [RangeInclusive<usize>; 2],
    all_pairs: bool,
    desired: &DesiredState,
) -> Vec<Edge> {
    if all_pairs {
        let is_repeated = |x: usize, y: usize| x >= y && a.contains(&y) && b.contains(&x);
        let pairs = iproduct!(a.clone(), b.clone()).filter(|(x, y)| !is_repeated(*x, *y));
        return pairs.map(|(x, y)| edge(x, y)).take(MAX_SIMULATED_LINKS + 1).collect();
    }
    let lower = (*a.start().min(b.start()), 0)..(a.end().min(b.end()) + 1, 0);
    let joins = |(x, y): &Edge| a.contains(x) && b.contains(y) || a.contains(y) && b.contains(x);
    desired.links.range(lower).map(|(edge, _)| *edge).filter(joins).collect()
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
        check_link_values(
            [change.latency, change.jitter],
            change.bandwidth,
            table,
            config.backend,
        )?;
        let ends = [
            names.linked_range(&change.a, table.at("a"))?,
            names.linked_range(&change.b, table.at("b"))?,
        ];
        let is_pair = ends.iter().all(|nodes| nodes.start() == nodes.end());
        let edges = between(ends, change.up == Some(true), desired);
        // A graph that Quarry has written lacks the links that are down.
        let is_done = change.up == Some(false) && file.network.links.is_some();
        if edges.is_empty() && !is_done {
            // The error for a single link names its cause.
            if is_pair {
                desired.change_link(change).map_err(|error| table.problem(error))?;
            }
            let LinkChange { a, b, .. } = change;
            return Err(table.problem(format!(
                "there is no link between '{a}' and '{b}'; add `up = true` to create them"
            )));
        } else if edges.len() > MAX_SIMULATED_LINKS
            || config.links.len() + edges.len() > MAX_CHANGES
        {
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
    let [few, many] = [0, parts.len() - 1].map(|index| &names.names[parts[index][0] - 1]);
    if cursor.key == "links" {
        return Err(cursor.problem(format!(
            "the graph is disconnected: it has {} components, and the largest has {} of its {} \
             nodes; no links lead from {few} to {many}; link them, or keep only the largest \
             component, in NetworkX with g.subgraph(max(nx.connected_components(g), key=len))",
            parts.len(),
            parts[parts.len() - 1].len(),
            names.linked().count()
        )));
    }
    let remedy = match parts[0].len() {
        1 => format!("{few} has no link at all, so give it one or correct its name"),
        _ => "link them".to_owned(),
    };
    Err(cursor.problem(format!(
        "the topology is disconnected: it falls into nodes {groups}; no links lead from {few} to \
         {many}; {remedy}, and use a `cut` step for a partition"
    )))
}

/// Whether a seed decides on links or regions, among `linked` nodes that can have links.
pub(super) fn is_random(network: &NetworkTable, config: &LabConfig, linked: usize) -> bool {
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

//! Turns the `[[node]]` tables into nodes and groups, with their names and shares.
//!
//! Nodes are numbered from 1. A table with a `count` describes a group of equal nodes. A share is a
//! fraction of the total hash rate.

use std::ops::{Range, RangeInclusive};

use super::cursor::{Cursor, Parsed};
use super::graph::{LinkFile, NodeFile};
use super::inputs::InputReader;
use super::tables::{File, NetworkTable, NodeTable};
use super::values::Fraction;
use crate::model::config::{
    BackendKind, LabNodeConfig, NodeGroup, SHARES_TOLERANCE, remaining_group,
};
use crate::model::limits::check_node_count;
use crate::model::names::{NodeNames, default_name};

const DEFAULT_NODES: usize = 3;

/// A `[[node]]` table and the nodes that it describes.
pub(super) struct Described<'a> {
    pub(super) table: &'a NodeTable,
    pub(super) cursor: Cursor<'a>,
    pub(super) nodes: RangeInclusive<usize>,
}

impl Described<'_> {
    pub(super) const fn count(&self) -> usize {
        *self.nodes.end() + 1 - *self.nodes.start()
    }

    /// Whether the table has `linked = true`.
    pub(super) fn is_linked(&self) -> bool {
        self.table.linked == Some(true)
    }

    /// Where its nodes are in a list that begins with node 1.
    pub(super) const fn indices(&self) -> Range<usize> {
        *self.nodes.start() - 1..*self.nodes.end()
    }
}

/// Finds the table that describes a node. `tables` are in the order of their nodes.
pub(super) fn table_of<'t, 'a>(
    tables: &'t [Described<'a>],
    node: usize,
) -> Option<&'t Described<'a>> {
    tables.get(tables.partition_point(|described| *described.nodes.end() < node))
}

/// Gives each table the numbers of its nodes.
pub(super) fn assign_numbers<'a>(
    tables: &'a [NodeTable],
    list: Cursor<'a>,
    backend: BackendKind,
) -> Parsed<Vec<Described<'a>>> {
    let mut described = Vec::new();
    let mut last = 0_usize;
    for (table, cursor) in tables.iter().zip(list.items()) {
        let count = match &table.count {
            Some(count) => count.read(cursor.at("count"), backend)?,
            None => 1,
        };
        let first = last + 1;
        last = last.saturating_add(count);
        described.push(Described { table, cursor, nodes: first..=last });
    }
    Ok(described)
}

/// All nodes of the network.
pub(super) struct Nodes<'a> {
    pub(super) configs: Vec<LabNodeConfig>,
    pub(super) names: NodeNames,
    pub(super) tables: Vec<Described<'a>>,
    pub(super) file: Option<NodeFile<'a>>,
}

/// Names all nodes, and gives them their shares. The nodes of the `[[node]]` tables come first. The
/// others come from the file of nodes or the file of links, or get default names. `cursor` is at
/// `[network]`.
pub(super) fn build<'a>(
    scenario: &File,
    cursor: Cursor<'a>,
    tables: Vec<Described<'a>>,
    link_file: Option<&mut LinkFile<'_>>,
    reader: &mut InputReader<'_>,
    backend: BackendKind,
) -> Parsed<Nodes<'a>> {
    let network = &scenario.network;
    let stated_count = stated_count(network, cursor, &tables, backend)?;
    let mut names = described_names(&tables)?;
    let file = match network.nodes.as_ref().and_then(|nodes| nodes.as_path()) {
        Some(path) => Some(NodeFile::read(reader, path, cursor.at("nodes"), &mut names)?),
        None => None,
    };
    let described_count = names.len();

    if file.is_none() {
        let mut count = stated_count.unwrap_or(DEFAULT_NODES);
        let mut other_names = Vec::new();
        if let Some(link_file) = link_file {
            // `--set links` replaces the whole network of a scenario that describes no node and no link.
            let replaces_network = tables.is_empty()
                && scenario.link.is_empty()
                && reader.is_flag(cursor.at("links"))
                && !reader.is_flag(cursor.at("nodes"));
            let is_unlinked = |node| is_unlinked_attacker(&tables, node);
            other_names =
                link_file.other_names(&names, stated_count, replaces_network, is_unlinked)?;
            count = match stated_count {
                Some(count) if !replaces_network => count,
                _ => other_names.len(),
            };
        }
        let mut other_names = other_names.into_iter();
        for number in described_count + 1..=count {
            let name = other_names.next().unwrap_or_else(|| default_name(number));
            names.push(name).map_err(|error| cursor.problem(error))?;
        }
    }
    let key = cursor.get("nodes").unwrap_or(cursor.at("links"));
    check_node_count(names.len(), backend).map_err(|error| key.invalid(error))?;

    let shares = shares(names.len(), &tables, file.as_ref())?;
    let configs: Vec<_> = names
        .iter()
        .cloned()
        .zip(shares)
        .map(|(name, share)| LabNodeConfig { name, share })
        .collect();
    if let Some(group) = remaining_group(&configs, names.groups(), described_count) {
        names.push_group(group).map_err(|error| cursor.problem(error))?;
    }
    Ok(Nodes { configs, names, tables, file })
}

/// Whether a node's table gives it a strategy, but no links.
fn is_unlinked_attacker(tables: &[Described<'_>], node: usize) -> bool {
    table_of(tables, node)
        .is_some_and(|described| described.table.strategy.is_some() && !described.is_linked())
}

/// The number of nodes that `nodes` or the tables state.
fn stated_count(
    network: &NetworkTable,
    cursor: Cursor<'_>,
    tables: &[Described<'_>],
    backend: BackendKind,
) -> Parsed<Option<usize>> {
    let listed = tables.last().map_or(0, |last| *last.nodes.end());
    let cursor = cursor.at("nodes");
    let given = match &network.nodes {
        Some(nodes) if nodes.as_path().is_none() => Some(nodes.read::<usize>(cursor, backend)?),
        _ => None,
    };
    match (given, tables.last()) {
        (Some(count), _) if count < tables.len() => Err(cursor.invalid(format!(
            "the file has {} [[node]] tables, which is more than {count}",
            tables.len()
        ))),
        (Some(count), _) if count < listed => Err(cursor.invalid(format!(
            "the [[node]] tables describe {listed} nodes, which is more than {count}"
        ))),
        (Some(count), _) => Ok(Some(count)),
        (None, Some(last)) => {
            check_node_count(listed, backend)
                .map_err(|error| last.cursor.at("count").problem(error))?;
            Ok(Some(listed))
        }
        (None, None) => Ok(None),
    }
}

/// Returns the names of the nodes and groups that the tables describe. A table with a `count` is a
/// group even if that is 1, so that runs which vary the count use the same names.
fn described_names(tables: &[Described<'_>]) -> Parsed<NodeNames> {
    let mut names = NodeNames::default();
    for (position, described) in (1_usize..).zip(tables) {
        let given = described.table.name.clone();
        let invalid = |error| described.cursor.at("name").problem(error);
        if described.table.count.is_none() {
            let name = given.unwrap_or_else(|| default_name(*described.nodes.start()));
            names.push(name).map_err(invalid)?;
            continue;
        }

        let group =
            |name: &str| NodeGroup { name: name.to_owned(), nodes: described.nodes.clone() };
        // A group is named after its region, unless that name is invalid or in use.
        let name = if given.is_none()
            && let Some(region) = &described.table.region
            && names.push_group(group(region)).is_ok()
        {
            region.clone()
        } else {
            let name = given.unwrap_or_else(|| format!("group{position}"));
            names.push_group(group(&name)).map_err(invalid)?;
            name
        };
        for member in 1..=described.count() {
            names.push(format!("{name}-{member}")).map_err(invalid)?;
        }
    }
    Ok(names)
}

/// Returns the share of each of `count` nodes. The members of a group split the group's share
/// equally, and the nodes without a share split what the others leave.
fn shares(count: usize, tables: &[Described<'_>], file: Option<&NodeFile<'_>>) -> Parsed<Vec<f64>> {
    let mut given = vec![None; count];
    let mut sum = 0.0;
    let mut without_share = count;
    let mut last_share = None;
    for described in tables {
        if let Some(Fraction(share)) = described.table.share {
            let members = described.count();
            given[described.indices()].fill(Some(share / members as f64));
            sum += share;
            without_share -= members;
            last_share = described.cursor.get("share");
        }
    }

    let is_too_much = sum > 1.0 + SHARES_TOLERANCE;
    let is_too_little = without_share == 0 && sum < 1.0 - SHARES_TOLERANCE;
    if let Some(last) = last_share
        && (is_too_much || is_too_little)
    {
        let sum = (sum * 1e4_f64).round() / 1e4;
        return Err(last.problem(format!("the shares add up to {sum}, not 1")));
    }
    if let Some(file) = file
        && let Some(shares) = file.shares(&given)?
    {
        return Ok(shares);
    }

    let rest = (1.0 - sum).max(0.0) / without_share.max(1) as f64;
    // Shares that miss 1 within the tolerance are scaled to add up to it.
    let total = if without_share == 0 || sum > 1.0 { sum } else { 1.0 };
    Ok(given.into_iter().map(|share| share.unwrap_or(rest) / total).collect())
}

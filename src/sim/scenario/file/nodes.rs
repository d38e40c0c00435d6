//! Turns the `[[node]]` tables into nodes and groups, with their names and shares.

use std::ops::{Range, RangeInclusive};

use super::cursor::{Cursor, Parsed};
use super::graph::{LinkFile, NodeFile};
use super::inputs::InputReader;
use super::tables::{File, NetworkTable, NodeTable};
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

    /// Where its nodes are in a list that begins with node 1.
    pub(super) const fn indices(&self) -> Range<usize> {
        *self.nodes.start() - 1..*self.nodes.end()
    }
}

/// Gives each table the numbers of its nodes.
pub(super) fn number<'a>(
    tables: &'a [NodeTable],
    list: Cursor<'a>,
    backend: BackendKind,
) -> Parsed<Vec<Described<'a>>> {
    let (mut described, mut last) = (Vec::new(), 0_usize);
    for (table, cursor) in tables.iter().zip(list.items()) {
        let count = table.count.as_ref();
        let count = count.map_or(Ok(1), |count| count.read(cursor.at("count"), backend))?;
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

/// The nodes of the tables come first. A file of nodes or of links can name the others.
pub(super) fn build<'a>(
    (scenario, cursor): (&File, Cursor<'a>),
    tables: Vec<Described<'a>>,
    links: Option<&mut LinkFile<'_>>,
    reader: &mut InputReader<'_>,
    backend: BackendKind,
) -> Parsed<Nodes<'a>> {
    let network = &scenario.network;
    let path = network.nodes.as_ref().and_then(|nodes| nodes.as_path());
    let count = node_count(network, cursor, &tables, backend)?;
    let mut names = described_names(&tables)?;
    let file = path.map(|path| NodeFile::read(reader, (path, cursor.at("nodes")), &mut names));
    let (file, described) = (file.transpose()?, names.len());
    if file.is_none() {
        let is_outside = |node| {
            let found =
                tables.get(tables.partition_point(|described| *described.nodes.end() < node));
            found.is_some_and(|Described { table, .. }| {
                table.strategy.is_some() && table.linked != Some(true)
            })
        };
        // `--set links` replaces the whole network of a scenario that describes no node and no link.
        let is_default = links.is_some()
            && tables.is_empty()
            && scenario.link.is_empty()
            && reader.is_flag(cursor.at("links"))
            && !reader.is_flag(cursor.at("nodes"));
        let labels = links
            .map(|links| links.other_names(&names, count, is_default, is_outside))
            .transpose()?;
        let count = count
            .filter(|_| !is_default)
            .or(labels.as_ref().map(Vec::len))
            .unwrap_or(DEFAULT_NODES);
        let mut labels = labels.into_iter().flatten();
        for number in described + 1..=count {
            let added = names.push(labels.next().unwrap_or_else(|| default_name(number)));
            added.map_err(|error| cursor.problem(error))?;
        }
    }
    let key = cursor.get("nodes").unwrap_or(cursor.at("links"));
    check_node_count(names.len(), backend).map_err(|error| key.invalid(error))?;
    let named = names.iter().cloned().zip(shares(names.len(), &tables, file.as_ref())?);
    let configs: Vec<_> = named.map(|(name, share)| LabNodeConfig { name, share }).collect();
    if let Some(group) = remaining_group(&configs, names.groups(), described) {
        let added = names.push_group(group);
        added.map_err(|error| cursor.problem(error))?;
    }
    Ok(Nodes { configs, names, tables, file })
}

/// The number of nodes that `nodes` or the tables state.
fn node_count(
    network: &NetworkTable,
    cursor: Cursor<'_>,
    tables: &[Described<'_>],
    backend: BackendKind,
) -> Parsed<Option<usize>> {
    let listed = tables.last().map_or(0, |last| *last.nodes.end());
    let cursor = cursor.at("nodes");
    let given = network
        .nodes
        .as_ref()
        .filter(|nodes| nodes.as_path().is_none())
        .map(|count| count.read::<usize>(cursor, backend));
    match (given.transpose()?, tables.last()) {
        (Some(count), _) if count < tables.len() => Err(cursor.invalid(format!(
            "the file has {} [[node]] tables, which is more than {count}",
            tables.len()
        ))),
        (Some(count), _) if count < listed => Err(cursor.invalid(format!(
            "the [[node]] tables describe {listed} nodes, which is more than {count}"
        ))),
        (Some(count), _) => Ok(Some(count)),
        (None, Some(last)) => {
            let checked = check_node_count(listed, backend);
            checked.map_err(|error| last.cursor.at("count").problem(error))?;
            Ok(Some(listed))
        }
        (None, None) => Ok(None),
    }
}

/// A table with a `count` is a group even if that is 1, so that a sweep of the count keeps its names.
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
        let mut push = |name: String| {
            let nodes = described.nodes.clone();
            let group = NodeGroup { name: name.clone(), nodes };
            names.push_group(group).map(|()| name)
        };
        // A group is named after its region, unless that name is invalid or in use.
        let region = described.table.region.clone().filter(|_| given.is_none());
        let name = match region.and_then(|region| push(region).ok()) {
            Some(name) => name,
            None => push(given.unwrap_or_else(|| format!("group{position}"))).map_err(invalid)?,
        };
        for member in 1..=described.count() {
            names.push(format!("{name}-{member}")).map_err(invalid)?;
        }
    }
    Ok(names)
}

/// The members of a group split its share. The nodes without a share split what the others leave.
fn shares(count: usize, tables: &[Described<'_>], file: Option<&NodeFile<'_>>) -> Parsed<Vec<f64>> {
    let mut given = vec![None; count];
    let (mut sum, mut open, mut last_share) = (0.0, count, None);
    for described in tables {
        if let Some(share) = described.table.share {
            let members = described.count();
            given[described.indices()].fill(Some(share.0 / members as f64));
            (sum, open) = (sum + share.0, open - members);
            last_share = described.cursor.get("share");
        }
    }
    let is_wrong = sum > 1.0 + SHARES_TOLERANCE || open == 0 && sum < 1.0 - SHARES_TOLERANCE;
    if let Some(last) = last_share.filter(|_| is_wrong) {
        let sum = (sum * 1e4_f64).round() / 1e4;
        return Err(last.problem(format!("the shares add up to {sum}, not 1")));
    }
    if let Some(file) = file
        && let Some(shares) = file.shares(&given)?
    {
        return Ok(shares);
    }
    let rest = (1.0 - sum).max(0.0) / open.max(1) as f64;
    let total = if open == 0 || sum > 1.0 { sum } else { 1.0 };
    let share = |given: Option<f64>| given.unwrap_or(rest) / total;
    Ok(given.into_iter().map(share).collect())
}

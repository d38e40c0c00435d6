//! Turns the `[[node]]` tables into nodes and groups, with their names and shares.

use std::ops::{Range, RangeInclusive};

use super::cursor::{Cursor, Parsed};
use super::tables::{NetworkTable, NodeTable};
use crate::model::config::{BackendKind, LabNodeConfig, NodeGroup, remaining_group};
use crate::model::limits::check_node_count;
use crate::model::names::{NodeNames, default_name};

const DEFAULT_NODES: usize = 3;
/// How far from 1 the sum of the shares may be, so that three shares of 0.333 are accepted.
const SHARES_TOLERANCE: f64 = 0.005;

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
        described.push(Described {
            table,
            cursor,
            nodes: first..=last,
        });
    }
    Ok(described)
}

/// Returns all nodes of the network, and their names and groups.
pub(super) fn build(
    network: &NetworkTable,
    cursor: Cursor<'_>,
    tables: &[Described<'_>],
    backend: BackendKind,
) -> Parsed<(Vec<LabNodeConfig>, NodeNames)> {
    let count = node_count(network, cursor, tables, backend)?;
    let mut names = described_names(tables)?;
    let described = names.len();
    for number in described + 1..=count {
        let added = names.push(default_name(number));
        added.map_err(|error| cursor.problem(error))?;
    }
    let named = names.iter().cloned().zip(shares(count, tables)?);
    let nodes = Vec::from_iter(named.map(|(name, share)| LabNodeConfig { name, share }));
    if let Some(group) = remaining_group(&nodes, names.groups(), described) {
        let added = names.push_group(group);
        added.map_err(|error| cursor.problem(error))?;
    }
    Ok((nodes, names))
}

fn node_count(
    network: &NetworkTable,
    cursor: Cursor<'_>,
    tables: &[Described<'_>],
    backend: BackendKind,
) -> Parsed<usize> {
    let listed = tables.last().map_or(0, |last| *last.nodes.end());
    let cursor = cursor.at("nodes");
    let given = (network.nodes.as_ref()).map(|count| count.read::<usize>(cursor, backend));
    match (given.transpose()?, tables.last()) {
        (Some(count), _) if count < tables.len() => Err(cursor.invalid(format!(
            "the file has {} [[node]] tables, which is more than {count}",
            tables.len()
        ))),
        (Some(count), _) if count < listed => Err(cursor.invalid(format!(
            "the [[node]] tables describe {listed} nodes, which is more than {count}"
        ))),
        (Some(count), _) => Ok(count),
        (None, Some(last)) => {
            let checked = check_node_count(listed, backend);
            checked.map_err(|error| last.cursor.at("count").problem(error))?;
            Ok(listed)
        }
        (None, None) => Ok(DEFAULT_NODES),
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
            let group = NodeGroup {
                name: name.clone(),
                nodes,
            };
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
fn shares(count: usize, tables: &[Described<'_>]) -> Parsed<Vec<f64>> {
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
    let rest = (1.0 - sum).max(0.0) / open.max(1) as f64;
    let total = if open == 0 || sum > 1.0 { sum } else { 1.0 };
    let share = |given: Option<f64>| given.unwrap_or(rest) / total;
    Ok(given.into_iter().map(share).collect())
}

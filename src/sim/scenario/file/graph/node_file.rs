//! Adds the nodes of a file to those of the `[[node]]` tables, which take precedence.

use std::collections::HashMap;
use std::fmt::Display;

use indexmap::IndexMap;

use super::origin::Origin;
use super::rows::{NodeRow, parse_nodes};
use crate::model::config::{MAX_LISTED_NODES, NodeGroup, SHARES_TOLERANCE};
use crate::model::names::NodeNames;
use crate::scenario::file::cursor::{Cursor, Parsed, Problem};
use crate::scenario::file::inputs::InputReader;
use crate::scenario::file::numbers::Numbers;

/// Shares that are this close to their total stay as they are, so that a written file reads back exactly.
const ROUNDING: f64 = 1e-9;

/// What the results count as one miner.
#[derive(PartialEq, Eq, Hash)]
enum Miner {
    /// A group, by its name in lower case.
    Group(String),
    /// A node without a group.
    Single { line: u64 },
}

pub(in crate::scenario::file) struct NodeFile<'a> {
    origin: Origin<'a>,
    /// Each row with the number of its node.
    pub(crate) rows: Vec<(usize, NodeRow)>,
}

impl<'a> NodeFile<'a> {
    /// Reads the file, and adds the nodes that `names` lacks.
    pub(crate) fn read(
        reader: &mut InputReader<'_>,
        name: &str,
        cursor: Cursor<'a>,
        names: &mut NodeNames,
    ) -> Parsed<Self> {
        let (origin, rows) = Origin::read(reader, name, cursor, parse_nodes)?;
        if rows.iter().any(|row| row.label.number.is_some()) {
            reader.inputs.numbers = Numbers::Labels;
        }

        let mut file = Self { origin, rows: Vec::new() };
        let mut lines = HashMap::new();
        let mut new_rows = Vec::new();
        for row in rows {
            if let Some(line) = lines.insert(row.label.name.to_ascii_lowercase(), row.label.line) {
                let message = format!("line {line} has the node {} too", row.label.shown());
                return Err(file.error(&row, message));
            }
            match names.named(&row.label.name) {
                Some(number) => file.rows.push((number, row)),
                None => new_rows.push(row),
            }
        }
        for members in by_miner(new_rows) {
            file.add_miner(members, names)?;
        }
        Ok(file)
    }

    /// Adds a group with its members, or a single node, to `names`.
    fn add_miner(&mut self, members: Vec<NodeRow>, names: &mut NodeNames) -> Parsed<()> {
        if let Some(first) = members.first()
            && let Some(name) = first.group.clone()
        {
            let nodes = names.len() + 1..=names.len() + members.len();
            names
                .push_group(NodeGroup { name, nodes })
                .map_err(|error| self.error(first, format!("invalid group: {error}")))?;
        }
        for row in members {
            names.push(row.label.name.clone()).map_err(|error| self.error(&row, error))?;
            self.rows.push((names.len(), row));
        }
        Ok(())
    }

    pub(crate) fn error(&self, row: &NodeRow, message: impl Display) -> Problem {
        self.origin.error(row.label.line, message)
    }

    /// Completes the shares that the tables give. Returns `None` if the file adds none. If every row has
    /// a share, the rows divide what the tables leave, so that a sweep can vary one miner.
    pub(crate) fn shares(&self, of_tables: &[Option<f64>]) -> Parsed<Option<Vec<f64>>> {
        // The shares that the file lists, and those of them that no table replaces, by node index.
        let listed = || self.rows.iter().filter_map(|(node, row)| Some((node - 1, row.share?)));
        let added = || listed().filter(|(index, _)| of_tables[*index].is_none());
        if added().next().is_none() {
            return Ok(None);
        }
        let available = (1.0 - of_tables.iter().flatten().sum::<f64>()).max(0.0);
        let added_sum: f64 = added().map(|(_, share)| share).sum();
        let listed_sum: f64 = listed().map(|(_, share)| share).sum();
        let without_share =
            of_tables.iter().filter(|share| share.is_none()).count() - added().count();

        let is_complete = listed().count() == self.rows.len()
            && (listed_sum - 1.0).abs() <= SHARES_TOLERANCE
            && added_sum > 0.0;
        let fits = added_sum <= available + SHARES_TOLERANCE
            && (without_share > 0 || added_sum >= available - SHARES_TOLERANCE);
        if !is_complete && !fits {
            let sum = ((1.0 - available + added_sum) * 1e4).round() / 1e4;
            let reason = format!("with {}, the shares add up to {sum}, not 1", self.origin.path);
            return Err(self.origin.cursor.invalid(reason));
        }

        // Either the rows are scaled to take all that is available, or the other nodes split the rest.
        let takes_all = is_complete || without_share == 0 || added_sum > available;
        let is_scaled = takes_all && added_sum > 0.0 && (added_sum - available).abs() > ROUNDING;
        let factor = if is_scaled { available / added_sum } else { 1.0 };
        let rest = if takes_all { 0.0 } else { (available - added_sum) / without_share as f64 };
        let mut shares: Vec<_> = of_tables.iter().map(|share| share.unwrap_or(rest)).collect();
        for (index, share) in added() {
            shares[index] = share * factor;
        }
        Ok(Some(shares))
    }
}

/// Returns the rows of each miner. The members of a group need consecutive numbers, so they follow its
/// first row.
fn by_miner(rows: Vec<NodeRow>) -> impl Iterator<Item = Vec<NodeRow>> {
    // A report cannot list so many nodes one by one.
    let has_many_singles = rows.iter().filter(|row| row.group.is_none()).count() > MAX_LISTED_NODES;
    let mut miners: IndexMap<Miner, Vec<NodeRow>> = IndexMap::new();
    for mut row in rows {
        if has_many_singles && row.group.is_none() {
            row.group = Some("others".to_owned());
        }
        let miner = match &row.group {
            Some(group) => Miner::Group(group.to_ascii_lowercase()),
            None => Miner::Single { line: row.label.line },
        };
        miners.entry(miner).or_default().push(row);
    }
    miners.into_values()
}

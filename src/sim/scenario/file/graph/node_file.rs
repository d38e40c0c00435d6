//! Merges a CSV file of nodes with the scenario's `[[node]]` tables.
//!
//! A row of the file names a node, and can give it a group and a share, which is its fraction of
//! the hash rate. If a table describes the same node, the table takes precedence. Nodes are
//! numbered from 1.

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

/// Shares whose sum is this close to the required one are not scaled. A file that Quarry has
/// written thus reads back with exactly the same shares.
const ROUNDING: f64 = 1e-9;

/// What the results count as one miner.
#[derive(PartialEq, Eq, Hash)]
enum Miner {
    /// A group, by its name in lower case.
    Group(String),
    /// A node without a group, identified by the line of its row.
    Single { line: u64 },
}

/// The sums that decide how the hash rate is divided. All are fractions of the total hash rate.
struct ShareTotals {
    /// What the `[[node]]` tables leave for the other nodes.
    available: f64,
    /// The sum of the file's shares that no table overrides.
    from_rows: f64,
    /// The number of nodes that get a share from neither a table nor a row.
    nodes_without_share: usize,
}

/// How the hash rate that the tables leave is divided among the other nodes.
enum Division {
    /// The rows take all of it, in proportion to their shares. Nodes without a share get nothing.
    RowsTakeAll,
    /// The rows keep their shares, and the nodes without a share split the rest equally.
    OthersSplitRest,
}

impl ShareTotals {
    /// Chooses the division, or returns `None` if the shares cannot add up to 1. `is_file_complete`
    /// says whether the file by itself divides the whole hash rate.
    fn division(&self, is_file_complete: bool) -> Option<Division> {
        // A complete file is scaled to whatever the tables leave. A series of runs can then vary
        // the share of one miner in its table, without another file for each run.
        if is_file_complete && self.from_rows > 0.0 {
            return Some(Division::RowsTakeAll);
        }
        if self.from_rows > self.available + SHARES_TOLERANCE {
            return None;
        }
        if self.nodes_without_share == 0 {
            let uses_all = self.from_rows >= self.available - SHARES_TOLERANCE;
            return uses_all.then_some(Division::RowsTakeAll);
        }
        if self.from_rows > self.available {
            // The excess is within the tolerance, and scaling removes it.
            return Some(Division::RowsTakeAll);
        }
        Some(Division::OthersSplitRest)
    }

    /// The factor that makes the shares of the rows add up to `available`.
    fn scale_to_available(&self) -> f64 {
        let needs_scaling =
            self.from_rows > 0.0 && (self.from_rows - self.available).abs() > ROUNDING;
        if needs_scaling { self.available / self.from_rows } else { 1.0 }
    }

    /// The share of each node that has none, if those nodes split what the rows leave.
    fn rest_per_node(&self) -> f64 {
        (self.available - self.from_rows) / self.nodes_without_share as f64
    }
}

/// A parsed file of nodes, whose rows have been matched with the nodes of the scenario.
pub(in crate::scenario::file) struct NodeFile<'a> {
    /// The file's path and the key that names it, for error messages.
    origin: Origin<'a>,
    /// Each row with the number of its node.
    pub(crate) rows: Vec<(usize, NodeRow)>,
}

impl<'a> NodeFile<'a> {
    /// Reads the file at the path `name`, which is the value at `cursor`. `names` holds the nodes
    /// of the tables; the file's other nodes and their groups are appended to it.
    pub(crate) fn read(
        reader: &mut InputReader<'_>,
        name: &str,
        cursor: Cursor<'a>,
        names: &mut NodeNames,
    ) -> Parsed<Self> {
        let (origin, (rows, warning)) = Origin::read(reader, name, cursor, parse_nodes)?;
        reader.inputs.warnings.extend(warning);
        if rows.iter().any(|row| row.label.number.is_some()) {
            reader.inputs.numbers = Numbers::Labels;
        }

        let mut file = Self { origin, rows: Vec::new() };
        let mut line_by_name = HashMap::new();
        let mut new_rows = Vec::new();
        for row in rows {
            let lowercase_name = row.label.name.to_ascii_lowercase();
            if let Some(line) = line_by_name.insert(lowercase_name, row.label.line) {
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

    /// Returns an error that names this file and the line of `row`.
    pub(crate) fn error(&self, row: &NodeRow, message: impl Display) -> Problem {
        self.origin.error(row.label.line, message)
    }

    /// Returns the share of the hash rate of every node, or `None` if the file gives no share that
    /// a table does not override. `table_shares` has an entry for every node, beginning with node
    /// 1: the share from its `[[node]]` table, if there is one.
    pub(crate) fn shares(&self, table_shares: &[Option<f64>]) -> Parsed<Option<Vec<f64>>> {
        // The index of the node, and the share, of each row whose share no table overrides.
        let row_shares: Vec<(usize, f64)> = self
            .rows
            .iter()
            .filter_map(|(node, row)| Some((node - 1, row.share?)))
            .filter(|(index, _)| table_shares[*index].is_none())
            .collect();
        if row_shares.is_empty() {
            return Ok(None);
        }

        let without_table_share = table_shares.iter().filter(|share| share.is_none()).count();
        let totals = ShareTotals {
            available: (1.0 - table_shares.iter().flatten().sum::<f64>()).max(0.0),
            from_rows: row_shares.iter().map(|(_, share)| *share).sum(),
            nodes_without_share: without_table_share - row_shares.len(),
        };
        let (row_factor, default_share) = match totals.division(self.is_complete()) {
            Some(Division::RowsTakeAll) => (totals.scale_to_available(), 0.0),
            Some(Division::OthersSplitRest) => (1.0, totals.rest_per_node()),
            None => return Err(self.wrong_sum(1.0 - totals.available + totals.from_rows)),
        };

        let mut shares: Vec<_> =
            table_shares.iter().map(|share| share.unwrap_or(default_share)).collect();
        for (index, share) in row_shares {
            shares[index] = share * row_factor;
        }
        Ok(Some(shares))
    }

    /// Whether every row has a share, and these shares add up to 1.
    fn is_complete(&self) -> bool {
        let sum: Option<f64> = self.rows.iter().map(|(_, row)| row.share).sum();
        sum.is_some_and(|sum| (sum - 1.0).abs() <= SHARES_TOLERANCE)
    }

    /// Returns the error for shares that add up to `sum`, which it shows with four decimals.
    fn wrong_sum(&self, sum: f64) -> Problem {
        let sum = (sum * 1e4).round() / 1e4;
        let reason = format!("with {}, the shares add up to {sum}, not 1", self.origin.path);
        self.origin.cursor.invalid(reason)
    }
}

/// Returns the rows of each miner, in the order in which the miners first appear. This brings the
/// members of a group together, because they need consecutive node numbers.
fn by_miner(rows: Vec<NodeRow>) -> impl Iterator<Item = Vec<NodeRow>> {
    // If there are more nodes without a group than a report can list, they form one group.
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

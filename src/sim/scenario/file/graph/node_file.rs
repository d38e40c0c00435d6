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

pub(in crate::scenario::file) struct NodeFile<'a> {
    origin: Origin<'a>,
    /// Each row with the number of its node.
    pub(crate) rows: Vec<(usize, NodeRow)>,
}

impl<'a> NodeFile<'a> {
    /// Reads the file, and adds the nodes that `names` lacks.
    pub(crate) fn read(
        reader: &mut InputReader<'_>,
        key: (&str, Cursor<'a>),
        names: &mut NodeNames,
    ) -> Parsed<Self> {
        let (origin, rows) = Origin::read(reader, key, parse_nodes)?;
        if rows.iter().any(|row| row.label.number.is_some()) {
            reader.inputs.numbers = Numbers::Labels;
        }
        let mut file = Self { origin, rows: Vec::new() };
        let (mut lines, mut new) = (HashMap::new(), Vec::new());
        for row in rows {
            if let Some(line) = lines.insert(row.label.name.to_ascii_lowercase(), row.label.line) {
                return Err(
                    file.error(&row, format!("line {line} has the node {} too", row.label.shown()))
                );
            }
            match names.named(&row.label.name) {
                Some(number) => file.rows.push((number, row)),
                None => new.push(row),
            }
        }
        // A report cannot list so many nodes one by one.
        let has_many = new.iter().filter(|row| row.group.is_none()).count() > MAX_LISTED_NODES;
        // The members of a group need consecutive numbers, so they follow its first row.
        let mut miners: IndexMap<_, Vec<NodeRow>> = IndexMap::new();
        for mut row in new {
            row.group = row.group.or_else(|| has_many.then(|| "others".to_owned()));
            let key = row.group.as_deref().map(str::to_ascii_lowercase).ok_or(row.label.line);
            miners.entry(key).or_default().push(row);
        }
        for members in miners.into_values() {
            if let Some(name) = members[0].group.clone() {
                let nodes = names.len() + 1..=names.len() + members.len();
                names
                    .push_group(NodeGroup { name, nodes })
                    .map_err(|error| file.error(&members[0], format!("invalid group: {error}")))?;
            }
            for row in members {
                names.push(row.label.name.clone()).map_err(|error| file.error(&row, error))?;
                file.rows.push((names.len(), row));
            }
        }
        Ok(file)
    }

    pub(crate) fn error(&self, row: &NodeRow, message: impl Display) -> Problem {
        self.origin.error(row.label.line, message)
    }

    /// Completes the shares that the tables give. Returns `None` if the file adds none. If every row has
    /// a share, the rows divide what the tables leave, so that a sweep can vary one miner.
    pub(crate) fn shares(&self, of_tables: &[Option<f64>]) -> Parsed<Option<Vec<f64>>> {
        let listed = || self.rows.iter().filter_map(|(node, row)| Some((node - 1, row.share?)));
        let added = || listed().filter(|(index, _)| of_tables[*index].is_none());
        if added().next().is_none() {
            return Ok(None);
        }
        let left = (1.0 - of_tables.iter().flatten().sum::<f64>()).max(0.0);
        let sum: f64 = added().map(|(_, share)| share).sum();
        let open = of_tables.iter().filter(|share| share.is_none()).count() - added().count();
        let total: f64 = listed().map(|(_, share)| share).sum();
        let is_whole = listed().count() == self.rows.len()
            && (total - 1.0).abs() <= SHARES_TOLERANCE
            && sum > 0.0;
        let fits = sum <= left + SHARES_TOLERANCE && (open > 0 || sum >= left - SHARES_TOLERANCE);
        if !is_whole && !fits {
            let (path, sum) = (&self.origin.path, ((1.0 - left + sum) * 1e4).round() / 1e4);
            return Err(self
                .origin
                .cursor
                .invalid(format!("with {path}, the shares add up to {sum}, not 1")));
        }
        let takes_rest = is_whole || open == 0 || sum > left;
        let factor =
            if takes_rest && sum > 0.0 && (sum - left).abs() > ROUNDING { left / sum } else { 1.0 };
        let rest = if takes_rest { 0.0 } else { (left - sum) / open as f64 };
        let mut shares: Vec<_> = of_tables.iter().map(|share| share.unwrap_or(rest)).collect();
        for (index, share) in added() {
            shares[index] = share * factor;
        }
        Ok(Some(shares))
    }
}

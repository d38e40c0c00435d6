//! Turns a CSV file of links into links between the scenario's nodes.
//!
//! A label is what the file calls a node: a name or a number. A number can be a node's position, or
//! stand for the name `n<number>`. The described nodes are those of the `[[node]]` tables.

use std::collections::HashSet;

use itertools::Itertools;
use quarry_core::util::format;

use super::origin::Origin;
use super::rows::{Label, LinkList, parse_links};
use crate::model::config::BackendKind;
use crate::model::limits::check_shape;
use crate::model::names::{NodeNames, default_name};
use crate::model::spreadsheet::whole;
use crate::model::topology::{Edge, edge};
use crate::model::values::{LinkSettings, LinkShape};
use crate::scenario::file::cursor::{Cursor, Parsed, Problem};
use crate::scenario::file::inputs::{InputReader, Inputs};
use crate::scenario::file::numbers::Numbers;

/// A parsed file of links. Without a file of nodes, `other_names` must be called before `links`,
/// because it decides what the numbers mean.
pub(in crate::scenario::file) struct LinkFile<'a> {
    origin: Origin<'a>,
    list: LinkList,
    /// Whether the numbers in the file are positions or names.
    numbers: Numbers,
}

impl<'a> LinkFile<'a> {
    pub(crate) fn read(
        reader: &mut InputReader<'_>,
        name: &str,
        cursor: Cursor<'a>,
    ) -> Parsed<Self> {
        let (origin, list) = Origin::read(reader, name, cursor, parse_links)?;
        reader.inputs.warnings.extend(list.warning.clone());
        Ok(Self { origin, list, numbers: Numbers::Labels })
    }

    /// Returns the names of the nodes after the `described` ones, for a scenario without a file of
    /// nodes. Also decides whether the numbers in the file are positions.
    ///
    /// `count` is the number of all nodes, if the scenario states it. With `replaces_network`, the
    /// file may have another number of nodes. `is_unlinked` says whether a node is an attacker
    /// without links, which the file need not mention.
    pub(crate) fn other_names(
        &mut self,
        described: &NodeNames,
        count: Option<usize>,
        replaces_network: bool,
        is_unlinked: impl Fn(usize) -> bool,
    ) -> Parsed<Vec<String>> {
        let new_labels = self.new_labels(described)?;
        let needed = described.len() + new_labels.len();
        let count = count.filter(|count| !replaces_network || *count == needed);

        if let Some(count) = count {
            if let Some(first) = self.first_position(described, count, &is_unlinked) {
                self.numbers = Numbers::Positions { first };
                self.check_positions(described, first)?;
                return Ok((described.len()..count)
                    .map(|index| format!("n{}", first + index))
                    .collect());
            }
            if count < needed {
                return Err(self.too_many_nodes(described, &new_labels, count, &is_unlinked));
            }
        }

        let labels = &self.list.labels;
        let mut names: Vec<_> =
            new_labels.iter().map(|index| labels[*index].name.clone()).collect();
        // A graph that Quarry has written has the default names, which keep their numbers.
        let defaults: Vec<_> =
            (described.len() + 1..=count.unwrap_or(needed)).map(default_name).collect();
        let lowercase: HashSet<_> = names.iter().map(|name| name.to_ascii_lowercase()).collect();
        let used_defaults =
            defaults.iter().filter(|name| lowercase.contains(&name.to_ascii_lowercase())).count();
        if used_defaults == names.len() {
            return Ok(defaults);
        }
        // With sorted names, the order of the rows changes no result.
        names.sort_by_cached_key(|name| (name.len(), name.to_ascii_lowercase()));
        Ok(names)
    }

    /// Returns the index of the first label of each node that is not `described`.
    fn new_labels(&self, described: &NodeNames) -> Parsed<Vec<usize>> {
        let labels = &self.list.labels;
        let is_new = |label: &Label| described.named(&label.name).is_none();
        if let Some(Label { name, line, .. }) =
            labels.iter().find(|label| label.may_be_missing && is_new(label))
        {
            let message = format!("{name} can be a missing value; write '{name} for a node");
            return Err(self.origin.error(*line, message));
        }
        let indexes = labels.iter().positions(is_new);
        Ok(indexes.unique_by(|index| labels[*index].name.to_ascii_lowercase()).collect())
    }

    /// If the numbers in the file can be the positions of `count` nodes, returns the number of node 1,
    /// which is 0 or 1.
    fn first_position(
        &self,
        described: &NodeNames,
        count: usize,
        is_unlinked: impl Fn(usize) -> bool,
    ) -> Option<usize> {
        let labels = &self.list.labels;
        let numbers = || labels.iter().filter_map(|label| label.number);
        let first = numbers().min()?.min(1);
        let are_positions = numbers()
            .map(|number| number - first)
            .all(|index| index < count && !is_unlinked(index + 1));
        let names_described_node = labels
            .iter()
            .any(|label| label.number.is_some() && described.named(&label.name).is_some());
        (are_positions && !names_described_node).then_some(first)
    }

    /// Rejects a described node whose name contradicts its position, such as `n7` at position 2.
    fn check_positions(&self, described: &NodeNames, first: usize) -> Parsed<()> {
        for (position, name) in (first..).zip(described.iter()) {
            let number = name.strip_prefix('n').and_then(whole);
            if number.is_some_and(|number| number != position) {
                return Err(self.origin.cursor.invalid(format!(
                    "the file has no node {name}, which would take the place of {position}; give \
                     the [[node]] table the name of a node of the file, such as n{position}"
                )));
            }
        }
        Ok(())
    }

    /// Returns the error for a file that needs more than the scenario's `count` nodes.
    fn too_many_nodes(
        &self,
        described: &NodeNames,
        new_labels: &[usize],
        count: usize,
        is_unlinked: impl Fn(usize) -> bool,
    ) -> Problem {
        let label = self.rarest(new_labels);
        let in_file: HashSet<_> =
            self.list.labels.iter().filter_map(|label| described.named(&label.name)).collect();
        let absent =
            (1..=described.len()).find(|node| !in_file.contains(node) && !is_unlinked(*node));
        let needed = described.len() + new_labels.len();
        let message = match absent {
            Some(node) => format!(
                "unknown node {}, and the file lacks the scenario's node {}; give each \
                 [[node]] table the name of a node of the file, such as {}, and set \
                 `nodes` in [network] to the number of all nodes",
                label.shown(),
                described[node - 1],
                label.name
            ),
            None => format!(
                "unknown node {}: the scenario has {}; correct the name, or set \
                 `nodes = {needed}` in [network] to add the nodes of this file",
                label.shown(),
                format::count(count, "node")
            ),
        };
        self.origin.error(label.line, message)
    }

    /// The one of these labels that has the fewest links, and so is most likely to be mistyped.
    fn rarest(&self, indexes: &[usize]) -> &Label {
        let mut degrees = vec![0_u32; self.list.labels.len()];
        for end in self.list.rows.iter().flat_map(|row| row.ends) {
            degrees[end as usize] += 1;
        }
        let rarest = indexes.iter().min_by_key(|index| degrees[**index]);
        &self.list.labels[*rarest.expect("the file has more nodes than the scenario")]
    }

    /// Returns the number of the node that a label stands for.
    fn node(&self, label: &Label, names: &NodeNames) -> Result<usize, String> {
        let node = match label.number {
            Some(number) => self.numbers.node(number, names),
            None => names.named(&label.name),
        };
        node.ok_or_else(|| {
            format!(
                "unknown node {}: neither the file of nodes nor a [[node]] table has it",
                label.shown()
            )
        })
    }

    /// Checks a file for whose links the user has chosen no default latency. Rejects it if it seems
    /// to have latencies that Quarry has not read, and returns a warning about its weights.
    pub(crate) fn check_unread_latency(&self) -> Parsed<Option<String>> {
        if let Some((line, message)) = &self.list.unread_latency {
            let message = format!("the links have no latency, nor is `latency` set, and {message}");
            return Err(self.origin.error(*line, message));
        }
        let lacks_latency = self.list.rows.iter().all(|row| row.settings.latency.is_none());
        Ok((self.list.has_weights && lacks_latency).then(|| {
            "the links have weights, which have no effect: a weight is not a latency".to_owned()
        }))
    }

    /// Returns each link once, in order. `check` rejects a node that cannot have links.
    pub(crate) fn links(
        self,
        names: &NodeNames,
        check: impl Fn(usize) -> Result<usize, String>,
        backend: BackendKind,
        inputs: &mut Inputs,
    ) -> Parsed<Vec<(Edge, LinkSettings)>> {
        let origin = &self.origin;
        let rows = &self.list.rows;
        let node = |label: &Label| {
            self.node(label, names)
                .and_then(&check)
                .map_err(|error| origin.error(label.line, error))
        };
        let nodes = self.list.labels.iter().map(node).collect::<Parsed<Vec<_>>>()?;
        if self.list.labels.iter().any(|label| label.number.is_some()) {
            inputs.numbers = self.numbers;
        }

        let mut sorted_rows = Vec::with_capacity(rows.len());
        for (index, row) in rows.iter().enumerate() {
            let [a, b] = row.ends.map(|label| nodes[label as usize]);
            let shape = row.settings.applied_to(LinkShape::default());
            check_shape(shape, backend).map_err(|error| origin.error(row.line, error))?;
            sorted_rows.push((edge(a, b), index));
        }
        sorted_rows.sort_unstable();

        let mut links = Vec::with_capacity(sorted_rows.len());
        for parallel in sorted_rows.chunk_by(|(edge, _), (next_edge, _)| edge == next_edge) {
            let (edge, first_index) = parallel[0];
            let first = &rows[first_index];
            let mut others = parallel[1..].iter().map(|(_, index)| &rows[*index]);
            if let Some(other) = others.find(|other| other.settings != first.settings) {
                let message = format!(
                    "line {} gives this link other values, but two nodes have one link, \
                     which is the same in both directions; merge parallel links into one \
                     row, for example with their lowest latency",
                    first.line
                );
                return Err(origin.error(other.line, message));
            }
            links.push((edge, first.settings));
        }
        Ok(links)
    }
}

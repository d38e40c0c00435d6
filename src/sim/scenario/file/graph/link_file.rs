//! Finds the node that each label in a file of links stands for.

use std::collections::{HashMap, HashSet};

use quarry_core::util::format;

use super::origin::Origin;
use super::rows::{Label, LinkList, parse_links};
use crate::model::config::BackendKind;
use crate::model::limits::check_shape;
use crate::model::names::{NodeNames, default_name};
use crate::model::topology::{Edge, edge};
use crate::model::values::{LinkSettings, LinkShape};
use crate::scenario::file::cursor::{Cursor, Parsed};
use crate::scenario::file::inputs::{InputReader, Inputs};
use crate::scenario::file::numbers::Numbers;

pub(in crate::scenario::file) struct LinkFile<'a> {
    origin: Origin<'a>,
    list: LinkList,
    numbers: Numbers,
}

impl<'a> LinkFile<'a> {
    pub(crate) fn read(reader: &mut InputReader<'_>, key: (&str, Cursor<'a>)) -> Parsed<Self> {
        let (origin, list) = Origin::read(reader, key, parse_links)?;
        Ok(Self {
            origin,
            list,
            numbers: Numbers::Labels,
        })
    }

    /// Returns the names of the nodes after the `described` ones, for a scenario without a file of nodes.
    /// `count` is the number of all nodes, if the scenario states it. With `is_default`, the file can have
    /// another. `is_outside` is true of an attacker that has no links.
    pub(crate) fn other_names(
        &mut self,
        described: &NodeNames,
        count: Option<usize>,
        is_default: bool,
        is_outside: impl Fn(usize) -> bool,
        warnings: &mut Vec<String>,
    ) -> Parsed<Vec<String>> {
        let labels = &self.list.labels;
        let is_new = |label: &Label| described.named(&label.name).is_none();
        let mut seen = HashSet::new();
        let is_first = |index: &usize| {
            is_new(&labels[*index]) && seen.insert(labels[*index].name.to_ascii_lowercase())
        };
        let new: Vec<_> = (0..labels.len()).filter(is_first).collect();
        let needed = described.len() + new.len();
        let count = count.filter(|count| !is_default || *count == needed);
        let lowest = labels.iter().filter_map(|label| label.number).min();
        if let Some((count, lowest)) = count.zip(lowest)
            && labels
                .iter()
                .filter_map(|label| label.number)
                .map(|number| number - lowest.min(1))
                .all(|index| index < count && !is_outside(index + 1))
            && labels
                .iter()
                .all(|label| label.number.is_none() || is_new(label))
        {
            let first = lowest.min(1);
            self.numbers = Numbers::Positions { first };
            if lowest == first && (1..count).contains(&described.len()) {
                warnings.push(format!(
                    "the file of links has no node {}, so its numbers were read as positions, and \
                     that node took the place of {first}; to choose a place, give the [[node]] \
                     table a name such as n{first}",
                    described[0]
                ));
            }
            return Ok((described.len()..count)
                .map(|index| format!("n{}", first + index))
                .collect());
        }
        if let Some(count) = count.filter(|count| *count < needed) {
            let label = self.rarest(&new);
            let known: HashSet<_> = labels
                .iter()
                .filter_map(|label| described.named(&label.name))
                .collect();
            if let Some(node) =
                (1..=described.len()).find(|node| !known.contains(node) && !is_outside(*node))
            {
                return Err(self.origin.error(
                    label.line,
                    format!(
                        "unknown node {}, and the file lacks the scenario's node {}; give each \
                         [[node]] table the name of a node of the file, such as {}, and set \
                         `nodes` in [network] to the number of all nodes",
                        label.shown(),
                        described[node - 1],
                        label.name
                    ),
                ));
            }
            return Err(self.origin.error(
                label.line,
                format!(
                    "unknown node {}: the scenario has {}; correct the name, or set \
                 `nodes = {needed}` in [network] to add the nodes of this file",
                    label.shown(),
                    format::count(count, "node")
                ),
            ));
        }
        // A graph that Quarry has written has the default names, which keep their numbers.
        let defaults: Vec<_> = (described.len() + 1..=count.unwrap_or(needed))
            .map(default_name)
            .collect();
        if defaults
            .iter()
            .filter(|name| seen.contains(&name.to_ascii_lowercase()))
            .count()
            == new.len()
        {
            return Ok(defaults);
        }
        // The order of the rows then changes no result.
        let mut names: Vec<_> = new
            .into_iter()
            .map(|index| labels[index].name.clone())
            .collect();
        names.sort_by_cached_key(|name| (name.len(), name.to_ascii_lowercase()));
        Ok(names)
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

    fn node(&self, label: &Label, names: &NodeNames) -> Result<usize, String> {
        let node = label.number.map_or_else(
            || names.named(&label.name),
            |number| self.numbers.node(number, names),
        );
        node.ok_or_else(|| {
            format!(
                "unknown node {}: neither the file of nodes nor a [[node]] table has it",
                label.shown()
            )
        })
    }

    /// Returns each link once, in order. `check` rejects a node that cannot have links.
    pub(crate) fn links(
        self,
        names: &NodeNames,
        check: impl Fn(usize) -> Result<usize, String>,
        backend: BackendKind,
        inputs: &mut Inputs,
    ) -> Parsed<Vec<(Edge, LinkSettings)>> {
        let (origin, rows) = (&self.origin, &self.list.rows);
        let node = |label: &Label| {
            self.node(label, names)
                .and_then(&check)
                .map_err(|error| origin.error(label.line, error))
        };
        let nodes = self
            .list
            .labels
            .iter()
            .map(node)
            .collect::<Parsed<Vec<_>>>()?;
        if self.list.labels.iter().any(|label| label.number.is_some()) {
            inputs.numbers = self.numbers;
        }
        let mut spellings = HashMap::new();
        inputs.warnings.extend(self.list.labels.iter().zip(&nodes).find_map(|(label, node)| {
let other = spellings.insert(node, label).filter(|other| other.shown() != label.shown())?;
Some(format!("the file of links has {} and {}, which were read as one node; rename one if they \
                 differ", other.shown(), label.shown()))
}));
        let mut order = Vec::with_capacity(rows.len());
        for (index, row) in rows.iter().enumerate() {
            let [a, b] = row.ends.map(|label| nodes[label as usize]);
            let shape = row.settings.applied_to(LinkShape::default());
            check_shape(shape, backend).map_err(|error| origin.error(row.line, error))?;
            order.push((edge(a, b), index));
        }
        order.sort_unstable();
        let mut links = Vec::with_capacity(order.len());
        let mut parallel = Vec::new();
        for same in order.chunk_by(|a, b| a.0 == b.0) {
            let (edge, first) = (same[0].0, &rows[same[0].1]);
            let mut others = same[1..].iter().map(|(_, index)| &rows[*index]);
            if let Some(other) = others.find(|other| other.settings != first.settings) {
                return Err(origin.error(
                    other.line,
                    format!(
                        "line {} gives this link other values, but two nodes have one link, \
                         which is the same in both directions; merge parallel links into one \
                         row, for example with their lowest latency",
                        first.line
                    ),
                ));
            }
            // One row for each direction is the usual way to write one link.
            if same.len() > 2
                || same
                    .get(1)
                    .is_some_and(|(_, index)| rows[*index].ends == first.ends)
            {
                parallel.push(first.line);
            }
            links.push((edge, first.settings));
        }
        inputs.warnings.extend(parallel.iter().min().map(|line| {
            format!(
                "the file of links has parallel links between {} of nodes, first on line {line}; \
                 each pair got one link",
                format::count(parallel.len(), "pair")
            )
        }));
        Ok(links)
    }
}

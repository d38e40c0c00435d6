//! Finds the node that each label in a file of links stands for.

use std::collections::HashSet;

use quarry_core::util::format;

use super::origin::Origin;
use super::rows::{Label, LinkList, parse_links};
use crate::model::config::BackendKind;
use crate::model::limits::check_shape;
use crate::model::names::{NodeNames, default_name};
use crate::model::spreadsheet::whole;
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
        Ok(Self { origin, list, numbers: Numbers::Labels })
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
    ) -> Parsed<Vec<String>> {
        let labels = &self.list.labels;
        let is_new = |label: &Label| described.named(&label.name).is_none();
        let mut seen = HashSet::new();
        let is_first = |index: &usize| {
            is_new(&labels[*index]) && seen.insert(labels[*index].name.to_ascii_lowercase())
        };
        let new: Vec<_> = (0..labels.len()).filter(is_first).collect();
        let mut doubtful = labels.iter().filter(|label| label.may_be_missing);
        if let Some(Label { name, line, .. }) = doubtful.find(|label| is_new(label)) {
            let message = format!("{name} can be a missing value; write '{name} for a node");
            return Err(self.origin.error(*line, message));
        }
        let needed = described.len() + new.len();
        let count = count.filter(|count| !is_default || *count == needed);
        let lowest = labels.iter().filter_map(|label| label.number).min();
        if let Some((count, lowest)) = count.zip(lowest)
            && labels
                .iter()
                .filter_map(|label| label.number)
                .map(|number| number - lowest.min(1))
                .all(|index| index < count && !is_outside(index + 1))
            && labels.iter().all(|label| label.number.is_none() || is_new(label))
        {
            let first = lowest.min(1);
            self.numbers = Numbers::Positions { first };
            // A table that is named after a label must not take the place of another label.
            for (place, name) in (first..).zip(described.iter()) {
                let number = name.strip_prefix('n').and_then(whole);
                if number.is_some_and(|number| number != place) {
                    return Err(self.origin.cursor.invalid(format!(
                        "the file has no node {name}, which would take the place of {place}; give \
                         the [[node]] table the name of a node of the file, such as n{place}"
                    )));
                }
            }
            return Ok((described.len()..count)
                .map(|index| format!("n{}", first + index))
                .collect());
        }
        if let Some(count) = count.filter(|count| *count < needed) {
            let label = self.rarest(&new);
            let known: HashSet<_> =
                labels.iter().filter_map(|label| described.named(&label.name)).collect();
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
        let defaults: Vec<_> =
            (described.len() + 1..=count.unwrap_or(needed)).map(default_name).collect();
        if defaults.iter().filter(|name| seen.contains(&name.to_ascii_lowercase())).count()
            == new.len()
        {
            return Ok(defaults);
        }
        // The order of the rows then changes no result.
        let mut names: Vec<_> = new.into_iter().map(|index| labels[index].name.clone()).collect();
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
        let node = label
            .number
            .map_or_else(|| names.named(&label.name), |number| self.numbers.node(number, names));
        node.ok_or_else(|| {
            format!(
                "unknown node {}: neither the file of nodes nor a [[node]] table has it",
                label.shown()
            )
        })
    }

    /// Rejects weights, which have no effect, if they can be meant as the latencies that a scenario lacks.
    pub(crate) fn check_weights(&self, has_latency: bool) -> Parsed<()> {
        const MESSAGE: &str = "the links have weights, which have no effect, and no latency; name \
            the columns \"source,target,latency_ms\", or set `latency` yourself";
        let mut latencies = self.list.rows.iter().filter_map(|row| row.settings.latency);
        let line = (self.list.weighted).filter(|_| !has_latency && latencies.next().is_none());
        line.map_or(Ok(()), |line| Err(self.origin.error(line, MESSAGE)))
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
        let nodes = self.list.labels.iter().map(node).collect::<Parsed<Vec<_>>>()?;
        if self.list.labels.iter().any(|label| label.number.is_some()) {
            inputs.numbers = self.numbers;
        }
        let mut order = Vec::with_capacity(rows.len());
        for (index, row) in rows.iter().enumerate() {
            let [a, b] = row.ends.map(|label| nodes[label as usize]);
            let shape = row.settings.applied_to(LinkShape::default());
            check_shape(shape, backend).map_err(|error| origin.error(row.line, error))?;
            order.push((edge(a, b), index));
        }
        order.sort_unstable();
        let mut links = Vec::with_capacity(order.len());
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
            links.push((edge, first.settings));
        }
        Ok(links)
    }
}

//! What a whole number means as a node in the CSV files of a run.

use toml::de::DeValue;

use super::cursor::Cursor;
use crate::model::names::NodeNames;
use crate::model::values::NodeRef;

/// The keys of a scenario whose values can be nodes.
const NODE_KEYS: [&str; 11] =
    ["a", "b", "node", "peer", "peers", "from", "to", "via", "learner", "groups", "topology"];

/// How a number in a CSV file identifies a node. In the scenario file itself, a number is always a
/// position from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Numbers {
    /// A number is a node's position, and node 1 has the number `first`.
    Positions { first: usize },
    /// The number 17 is the node `n17`.
    Labels,
}

impl Default for Numbers {
    /// The meaning in the scenario itself.
    fn default() -> Self {
        Self::Positions { first: 1 }
    }
}

impl Numbers {
    /// Returns the position, from 1, of the node that `number` stands for, if that node exists.
    pub fn node(self, number: usize, names: &NodeNames) -> Option<usize> {
        match self {
            Self::Positions { first } => (1..=names.len()).nth(number.checked_sub(first)?),
            Self::Labels => names.named(&format!("n{number}")),
        }
    }

    /// Returns a warning if the scenario uses a number that means another node in its CSV files.
    /// `program_nodes` are the nodes that `--strategy` names.
    pub(super) fn doubt<'a>(
        self,
        root: Cursor<'_>,
        program_nodes: impl Iterator<Item = &'a NodeRef>,
        names: &NodeNames,
    ) -> Option<String> {
        if self == Self::default() {
            return None;
        }
        program_nodes
            .map(|NodeRef(reference)| reference.clone())
            .chain(node_references(root))
            .find_map(|reference| self.ambiguity(&reference, names))
    }

    /// Describes a reference whose number has two meanings. Of a range, only the start is checked.
    fn ambiguity(self, reference: &str, names: &NodeNames) -> Option<String> {
        let number = reference.split('-').next()?.trim().parse().ok()?;
        let in_scenario = &names[Self::default().node(number, names)? - 1];
        let in_files = &names[self.node(number, names)? - 1];
        (in_scenario != in_files).then(|| {
            format!(
                "the number {number} means {in_scenario} in the scenario, where it is a \
                 position from 1, but {in_files} in the graph's files; write the name of the \
                 node instead"
            )
        })
    }
}

/// Returns the text of each value in the scenario that can be a node.
fn node_references(root: Cursor<'_>) -> Vec<String> {
    let mut references = Vec::new();
    let mut unvisited = root.entries();
    unvisited.retain(|table| table.key != "parameters");
    while let Some(cursor) = unvisited.pop() {
        unvisited.extend(cursor.entries());
        unvisited.extend(cursor.items());
        if NODE_KEYS.contains(&cursor.key) {
            match cursor.value.get_ref() {
                DeValue::String(text) => references.push(text.to_string()),
                DeValue::Integer(number) => references.push(number.as_str().to_owned()),
                _ => {}
            }
        }
    }
    references
}

//! What a whole number means as a node in the CSV files of a run.

use super::cursor::Cursor;
use crate::model::names::NodeNames;
use crate::model::values::NodeRef;

/// The keys of a scenario whose values can be nodes.
const NODE_KEYS: [&str; 11] =
    ["a", "b", "node", "peer", "peers", "from", "to", "via", "learner", "groups", "topology"];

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
    pub fn node(self, number: usize, names: &NodeNames) -> Option<usize> {
        match self {
            Self::Positions { first } => (1..=names.len()).nth(number.checked_sub(first)?),
            Self::Labels => names.named(&format!("n{number}")),
        }
    }

    /// Finds a number in the scenario that is another node in its graph files.
    pub(super) fn doubt<'a>(
        self,
        root: Cursor<'_>,
        of_flags: impl Iterator<Item = &'a NodeRef>,
        names: &NodeNames,
    ) -> Option<String> {
        if self == Self::default() {
            return None;
        }
        let mut references: Vec<_> = of_flags.map(|node| node.0.clone()).collect();
        let mut open = root.entries();
        open.retain(|table| table.key != "parameters");
        while let Some(cursor) = open.pop() {
            open.extend(cursor.entries().into_iter().chain(cursor.items()));
            if NODE_KEYS.contains(&cursor.key) {
                let value = cursor.value.get_ref();
                references.extend(
                    value
                        .as_str()
                        .or(value.as_integer().map(|number| number.as_str()))
                        .map(str::to_owned),
                );
            }
        }
        references.iter().find_map(|reference| {
            let number = reference.split('-').next()?.trim().parse().ok()?;
            let [position, label] =
                [Self::default().node(number, names)?, self.node(number, names)?]
                    .map(|node| &names[node - 1]);
            (position != label).then(|| {
                format!(
                    "the number {number} means {position} in the scenario, where it is a \
                     position from 1, but {label} in the graph's files; write the name of the \
                     node instead"
                )
            })
        })
    }
}

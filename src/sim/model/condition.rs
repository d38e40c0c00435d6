//! A node's conditions, which are problems that it diagnoses itself, such as a wrong clock. This
//! module defines them for the lab, and summarizes them for the user.
//!
//! The doc comments of [`NodeCondition`] are the text of `docs/reference/lab.md`.

use itertools::Itertools;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::format_groups;

/// Something that keeps a node from working as usual, in the node's own words.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeCondition {
    /// A name that never changes, such as `invalid_chain`.
    pub name: String,
    /// What has happened.
    pub cause: String,
    /// What ends the condition.
    pub remedy: String,
    /// Whether the condition can keep the node from following the best chain.
    pub blocking: bool,
}

/// Names nodes as the subject of a verb, as in `node 3 stays` or `nodes 1-2 stay`.
pub fn subject(nodes: &[usize], singular: &str, plural: &str) -> String {
    match nodes {
        [node] => format!("node {node} {singular}"),
        _ => format!("nodes {} {plural}", format_groups(&[nodes.to_vec()])),
    }
}

/// Returns one sentence for each distinct result of `text`, with the nodes that share it.
fn sentences<'a>(
    nodes: impl IntoIterator<Item = (usize, &'a [NodeCondition])>,
    text: impl Fn(&NodeCondition) -> String,
) -> Vec<String> {
    nodes
        .into_iter()
        .flat_map(|(node, conditions)| conditions.iter().map(move |condition| (node, condition)))
        .map(|(node, condition)| (text(condition), node))
        .unique()
        .into_group_map()
        .into_iter()
        .sorted_by_key(|(text, nodes)| (nodes[0], text.clone()))
        .map(|(text, nodes)| format!("{} {text}", subject(&nodes, "reports", "report")))
        .collect()
}

/// Says which nodes have which conditions, by name only.
pub fn brief<'a>(nodes: impl IntoIterator<Item = (usize, &'a [NodeCondition])>) -> Vec<String> {
    sentences(nodes, |condition| condition.name.clone())
}

/// Like [`brief`], with each cause and remedy.
pub fn in_full<'a>(nodes: impl IntoIterator<Item = (usize, &'a [NodeCondition])>) -> Vec<String> {
    sentences(nodes, |condition| {
        format!("{}: {}; {}", condition.name, condition.cause, condition.remedy)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_say_the_same_share_a_line() {
        let clock = |cause: &str| NodeCondition {
            name: "wrong_clock".to_owned(),
            cause: cause.to_owned(),
            remedy: "check it".to_owned(),
            blocking: true,
        };
        let lists = [
            vec![clock("behind")],
            vec![clock("behind")],
            vec![],
            vec![clock("ahead"), clock("future tip")],
        ];
        let nodes = || (1..).zip(lists.iter().map(Vec::as_slice));
        assert_eq!(brief(nodes()), ["nodes 1-2, 4 report wrong_clock"]);
        assert_eq!(
            in_full(nodes()),
            [
                "nodes 1-2 report wrong_clock: behind; check it",
                "node 4 reports wrong_clock: ahead; check it",
                "node 4 reports wrong_clock: future tip; check it",
            ]
        );
    }
}

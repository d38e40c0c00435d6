//! How users refer to nodes: names, groups, colours and lists of numbers.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ops::{Deref, RangeInclusive};

use itertools::Itertools;
use quarry_core::util::format;
use quarry_core::util::input::{is_direction_mark, quoted, truncate};

use super::config::{LabConfig, MAX_LISTED_NODES, NodeGroup};
use super::values::{MAX_NAME_LENGTH, NodeRef};
use crate::error::LabError;

/// Maximum length of a student's name, which must fit on a phone.
pub const MAX_STUDENT_NAME_LENGTH: usize = 32;

/// How many groups, and how many ranges of each, a message about a large network lists.
const MAX_LISTED: usize = 5;

const NAMES: [&str; 20] = [
    "Granite", "Marble", "Slate", "Basalt", "Quartz", "Flint", "Jade", "Onyx", "Chalk", "Shale",
    "Agate", "Opal", "Gneiss", "Pumice", "Jasper", "Topaz", "Mica", "Garnet", "Tuff", "Beryl",
];

/// Colours that stand out on light and dark backgrounds.
const COLORS: [&str; 12] = [
    "#3b82f6", "#f59e0b", "#10b981", "#ec4899", "#8b5cf6", "#06b6d4", "#ef4444", "#84cc16",
    "#f97316", "#14b8a6", "#a16207", "#64748b",
];

/// Returns the name of a node that the user has not named.
pub fn default_name(number: usize) -> String {
    let name = NAMES[(number - 1) % NAMES.len()];
    match (number - 1) / NAMES.len() {
        0 => name.to_owned(),
        round => format!("{name}-{}", round + 1),
    }
}

/// Returns a node's colour.
pub const fn color(number: usize) -> &'static str {
    COLORS[(number - 1) % COLORS.len()]
}

/// Whether a text looks like a number or a range of nodes.
pub(crate) fn is_numeric(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_digit() || c == '-')
}

/// Rejects a name for a node or a group that could not be displayed, or parsed back from a list.
pub fn check_name(name: &str) -> Result<(), LabError> {
    let problem = if !(1..=MAX_NAME_LENGTH).contains(&name.chars().count()) {
        format!("must have 1 to {MAX_NAME_LENGTH} characters")
    } else if name.chars().any(|c| c.is_control() || c == ',') || name.trim() != name {
        "must have no comma, control character or surrounding space".to_owned()
    } else if name.chars().any(is_direction_mark) {
        "must have no character that changes the direction of text".to_owned()
    } else if is_numeric(name) {
        "would be read as node numbers".to_owned()
    } else {
        return Ok(());
    };
    // Keep the message short, even if the name is very long.
    let name = truncate(name, 2 * MAX_STUDENT_NAME_LENGTH);
    Err(LabError::invalid(format!("node name {} {problem}", quoted(name))))
}

/// The names of a lab's nodes and groups, which are valid and all different. As a slice, it has the
/// names of the nodes, starting with node 1's.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeNames {
    names: Vec<String>,
    groups: Vec<NodeGroup>,
    /// The nodes that each name, in lower case, stands for.
    index: HashMap<String, RangeInclusive<usize>>,
}

impl Deref for NodeNames {
    type Target = [String];

    fn deref(&self) -> &[String] {
        &self.names
    }
}

impl NodeNames {
    /// Collects the names in a configuration. Fails if one is invalid or used twice.
    pub fn of(config: &LabConfig) -> Result<Self, LabError> {
        let mut names = Self::default();
        names.index.reserve(config.nodes.len());
        for node in &config.nodes {
            names.push(node.name.clone())?;
        }
        for group in &config.groups {
            names.push_group(group.clone())?;
        }
        Ok(names)
    }

    pub(crate) fn groups(&self) -> &[NodeGroup] {
        &self.groups
    }

    fn register(&mut self, name: &str, nodes: RangeInclusive<usize>) -> Result<(), LabError> {
        check_name(name)?;
        let Entry::Vacant(entry) = self.index.entry(name.to_ascii_lowercase()) else {
            return Err(LabError::invalid(format!("node name {} is used twice", quoted(name))));
        };
        entry.insert(nodes);
        Ok(())
    }

    /// Names the next node.
    pub fn push(&mut self, name: String) -> Result<(), LabError> {
        let number = self.names.len() + 1;
        self.register(&name, number..=number)?;
        self.names.push(name);
        Ok(())
    }

    /// Names the next node `wanted` if that is valid and free, and otherwise gives it a default name.
    pub(crate) fn push_free(&mut self, wanted: Option<&str>) {
        let number = self.names.len() + 1;
        let defaults = (number..=number + self.index.len()).map(default_name);
        for name in wanted.map(str::to_owned).into_iter().chain(defaults) {
            if self.push(name).is_ok() {
                return;
            }
        }
        unreachable!("there are more candidates than names in use");
    }

    /// Returns `wanted` if no node or group has that name, and otherwise a variant such as `Ada (2)`.
    /// The name of the node `except` counts as free.
    pub(crate) fn free_variant(&self, wanted: &str, except: Option<usize>) -> String {
        let stem = truncate(wanted, MAX_STUDENT_NAME_LENGTH - " (999)".len());
        let numbered = (2..=self.index.len() + 2).map(|number| format!("{stem} ({number})"));
        let is_free = |name: &String| {
            let used = self.index.get(&name.to_ascii_lowercase());
            used.is_none_or(|nodes| except.is_some_and(|node| *nodes == (node..=node)))
        };
        std::iter::once(wanted.to_owned())
            .chain(numbered)
            .find(is_free)
            .expect("there are more candidates than names in use")
    }

    /// Renames a node to `wanted`, or to a variant such as `Ada (2)` if that name is in use. Fails
    /// if the name is invalid.
    pub fn rename(&mut self, node: usize, wanted: &str) -> Result<(), LabError> {
        let name = self.free_variant(wanted, Some(node));
        check_name(&name)?;
        self.index.remove(&self.names[node - 1].to_ascii_lowercase());
        self.index.insert(name.to_ascii_lowercase(), node..=node);
        self.names[node - 1] = name;
        Ok(())
    }

    /// Adds a group whose nodes come after those of the earlier groups.
    pub(crate) fn push_group(&mut self, group: NodeGroup) -> Result<(), LabError> {
        self.register(&group.name, group.nodes.clone())?;
        self.groups.push(group);
        Ok(())
    }

    /// Returns the nodes that a number, a range such as `1-50`, or the name of a node or a group
    /// stands for.
    pub fn nodes(&self, node: &NodeRef) -> Result<RangeInclusive<usize>, LabError> {
        if let Some(nodes) = self.index.get(&node.0.to_ascii_lowercase()) {
            return Ok(nodes.clone());
        }
        let count = self.names.len();
        let (first, last) = node.0.split_once('-').unwrap_or((&node.0, &node.0));
        match (first.trim().parse(), last.trim().parse()) {
            (Ok(first), Ok(last)) if 1 <= first && first <= last && last <= count => {
                Ok(first..=last)
            }
            (Ok(_), Ok(_)) if node.0.contains('-') => Err(LabError::invalid(format!(
                "invalid range '{node}': expected two numbers from 1 to {count}, the lower one first"
            ))),
            _ => {
                let groups = self.groups.iter().map(|group| &group.name);
                Err(unknown_node_error(node, count, groups.chain(&self.names).map(String::as_str)))
            }
        }
    }

    /// Returns the number of the node with this name, which can be that of a group of one.
    pub fn named(&self, name: &str) -> Option<usize> {
        let nodes = self.index.get(&name.to_ascii_lowercase())?;
        (nodes.start() == nodes.end()).then_some(*nodes.start())
    }

    /// Resolves a reference to a node's number. Fails if it is unknown, or stands for several
    /// nodes.
    pub fn node(&self, node: &NodeRef) -> Result<usize, LabError> {
        match self.nodes(node)?.into_inner() {
            (first, last) if first == last => Ok(first),
            (first, last) => Err(LabError::invalid(format!(
                "'{node}' is a group of {} nodes, but one node is needed here, such as {}",
                last + 1 - first,
                self.names[first - 1]
            ))),
        }
    }

    /// Returns the size of each group, and 1 for each node that is in none, in the order of the nodes.
    pub(crate) fn miner_sizes(&self) -> Vec<usize> {
        let mut sizes = Vec::new();
        let mut next = 1;
        for group in &self.groups {
            let (first, last) = group.nodes.clone().into_inner();
            sizes.extend((next..first).map(|_| 1));
            sizes.push(last + 1 - first);
            next = last + 1;
        }
        sizes.extend((next..=self.names.len()).map(|_| 1));
        sizes
    }
}

fn unknown_node_error<'a>(
    node: &NodeRef,
    count: usize,
    mut names: impl Iterator<Item = &'a str>,
) -> LabError {
    let examples = names.by_ref().take(MAX_LISTED).join(", ");
    let more = if names.next().is_some() { ", …" } else { "" };
    LabError::invalid(format!(
        "unknown node '{node}': expected a number from 1 to {count}, or a name ({examples}{more})"
    ))
}

/// Returns the number of the node with this number or name, for a caller that has no [`NodeNames`].
/// `names` starts with node 1's.
pub fn resolve<'a>(
    node: &NodeRef,
    names: impl ExactSizeIterator<Item = &'a str> + Clone,
) -> Result<usize, LabError> {
    let count = names.len();
    if let Ok(number) = node.0.parse()
        && (1..=count).contains(&number)
    {
        return Ok(number);
    }
    let position = |wanted: &str| names.clone().position(|name| name.eq_ignore_ascii_case(wanted));
    if let Some(index) = position(&node.0) {
        return Ok(index + 1);
    }

    // The name may be that of a group, whose members are numbered.
    let member = format!("{node}-1");
    if position(&member).is_some() {
        return Err(LabError::invalid(format!(
            "'{node}' is not the name of one node; give one, such as {member}"
        )));
    }
    Err(unknown_node_error(node, count, names))
}

/// Formats groups of nodes, as in `1-2 | 3, 5`. For a large network, it lists only the first few.
pub fn format_groups(groups: &[Vec<usize>]) -> String {
    let nodes: usize = groups.iter().map(Vec::len).sum();
    let is_large = nodes > MAX_LISTED_NODES;
    let limit = if is_large { MAX_LISTED } else { usize::MAX };
    let ranges = |group: &Vec<usize>| {
        let runs = group.chunk_by(|node, next| node + 1 == *next).take(limit);
        let listed: Vec<u64> = runs.flatten().map(|node| *node as u64).collect();
        match group.len() - listed.len() {
            0 => format::ranges(&listed),
            more => format!("{} and {more} more", format::ranges(&listed)),
        }
    };
    let mut parts: Vec<String> = groups.iter().take(limit).map(ranges).collect();
    if groups.len() > limit {
        parts.push(format::count(groups.len() - limit, "more group"));
    }
    parts.join(" | ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_networks_are_listed_in_part() {
        let odd = |last| Vec::from_iter((1..last).step_by(2));
        assert_eq!(format_groups(&[odd(14), vec![2]]), "1, 3, 5, 7, 9, 11, 13 | 2");
        assert_eq!(
            format_groups(&[odd(1_000), (1_001..=9_000).collect()]),
            "1, 3, 5, 7, 9 and 495 more | 1001-9000"
        );
        let singles = Vec::from_iter((1..=300).map(|node| vec![node]));
        assert_eq!(format_groups(&singles), "1 | 2 | 3 | 4 | 5 | 295 more groups");
    }

    #[test]
    fn added_node_avoids_the_names_of_nodes_and_groups() {
        let mut names = NodeNames::default();
        names.push("slate".to_owned()).unwrap();
        let (name, nodes) = ("marble".to_owned(), 1..=1);
        names.push_group(NodeGroup { name, nodes }).unwrap();
        names.push_free(Some("SLATE"));
        names.push_free(Some("zed"));
        assert_eq!(names[..], ["slate", "Basalt", "zed"]);
    }
}

//! How users refer to nodes: names, colours and lists of numbers.

use super::config::LabNodeConfig;
use super::values::NodeRef;
use crate::lab::error::LabError;
use crate::util::format;
use crate::util::input::is_direction_mark;

/// Maximum length of a node's name, in characters.
const MAX_NAME_LENGTH: usize = 32;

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
pub(crate) fn default_name(number: usize) -> String {
    let name = NAMES[(number - 1) % NAMES.len()];
    match (number - 1) / NAMES.len() {
        0 => name.to_owned(),
        round => format!("{name}-{}", round + 1),
    }
}

/// Returns the name for the node after those with the names `used`: `wanted` if that is valid and
/// free, and otherwise a default name.
pub(crate) fn free_name(wanted: Option<&str>, used: &[String]) -> String {
    let number = used.len() + 1;
    let wanted = wanted.filter(|name| check_name(name, &[]).is_ok());
    let defaults = (number..=2 * number).map(default_name);
    let mut candidates = wanted.map(str::to_owned).into_iter().chain(defaults);
    let name = candidates.find(|name| !used.iter().any(|used| used.eq_ignore_ascii_case(name)));
    name.expect("there are more candidates than names in use")
}

/// Returns a node's colour.
pub(crate) const fn color(number: usize) -> &'static str {
    COLORS[(number - 1) % COLORS.len()]
}

/// Rejects a name that is invalid, or is among the `earlier` nodes' names.
pub(crate) fn check_name(name: &str, earlier: &[LabNodeConfig]) -> Result<(), LabError> {
    let fault = if !(1..=MAX_NAME_LENGTH).contains(&name.chars().count()) {
        format!("must have 1 to {MAX_NAME_LENGTH} characters")
    } else if name.chars().any(|c| c.is_control() || c == ',') || name.trim() != name {
        "must have no comma, control character or surrounding space".to_owned()
    } else if name.chars().any(is_direction_mark) {
        "must have no character that changes the direction of text".to_owned()
    } else if name.chars().all(|c| c.is_ascii_digit() || c == '-') {
        "would be read as node numbers".to_owned()
    } else if earlier
        .iter()
        .any(|node| node.name.eq_ignore_ascii_case(name))
    {
        "is used twice".to_owned()
    } else {
        return Ok(());
    };
    let name: String = name.chars().take(2 * MAX_NAME_LENGTH).collect();
    Err(LabError::invalid(format!("node name {name:?} {fault}")))
}

/// Returns the number of the node with this number or name. `names` starts with node 1's.
pub(crate) fn resolve<'a>(
    node: &NodeRef,
    names: impl ExactSizeIterator<Item = &'a str> + Clone,
) -> Result<usize, LabError> {
    let count = names.len();
    let by_number = node
        .0
        .parse()
        .ok()
        .filter(|number| (1..=count).contains(number));
    let by_name = || {
        (1..)
            .zip(names.clone())
            .find(|(_, name)| name.eq_ignore_ascii_case(&node.0))
    };
    let found = by_number.or_else(|| by_name().map(|(number, _)| number));
    found.ok_or_else(|| {
        let examples = names.clone().take(5).collect::<Vec<_>>().join(", ");
        let more = if count > 5 { ", …" } else { "" };
        LabError::invalid(format!(
            "unknown node '{node}': expected a number from 1 to {count}, \
             or a name ({examples}{more})"
        ))
    })
}

/// Formats groups of nodes, as in `1-2 | 3, 5`.
pub(crate) fn format_groups(groups: &[Vec<usize>]) -> String {
    let ranges =
        |group: &Vec<usize>| format::ranges(&Vec::from_iter(group.iter().map(|node| *node as u64)));
    groups.iter().map(ranges).collect::<Vec<_>>().join(" | ")
}

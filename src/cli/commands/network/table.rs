//! The table of a network's nodes, for the live view and for `network status`.

use std::collections::HashSet;

use crate::lab::plan::format_groups;
use crate::lab::status::{NodeStatus, Status};
use crate::util::format;
use crate::util::input::escape_controls;

/// Formats one row per node, below a header.
pub(super) fn nodes(nodes: &[NodeStatus]) -> String {
    let width = nodes
        .iter()
        .map(|node| node.name.chars().count())
        .fold("NAME".len(), usize::max);
    // Nodes in containers have no explorer that a browser could reach.
    let has_explorers = nodes
        .iter()
        .any(|node| node.datadir.is_some() || node.explorer.is_some());
    let explorer = if has_explorers { "  EXPLORER" } else { "" };
    let mut lines = vec![format!(
        "{:>4}  {:<width$}  {:>6}  {:<12}  {:>5}  {:>6}  {:>5}{explorer}",
        "NODE", "NAME", "HEIGHT", "TIP", "PEERS", "SHARE", "FOUND"
    )];
    for node in nodes {
        let state = match &node.reason {
            _ if node.up => format!(
                "{:>6}  {:<12}  {:>5}  {:>5.1}%  {:>5}  {}",
                node.height,
                format::tail(&node.tip.to_string()),
                node.peers.len(),
                node.hash_share * 100.0,
                node.blocks_found,
                node.explorer.as_deref().unwrap_or_default()
            ),
            Some(reason) => format!(
                "{}: {}",
                node.state,
                escape_controls(reason.lines().next().unwrap_or_default())
            ),
            None => node.state.to_string(),
        };
        let state = state.trim_end();
        lines.push(format!("{:>4}  {:<width$}  {state}", node.node, node.name));
    }
    lines.join("\n")
}

/// Describes the network in one line.
pub(super) fn summary(status: &Status) -> String {
    let tips: HashSet<_> = status
        .nodes
        .iter()
        .filter(|node| node.up)
        .map(|node| node.tip)
        .collect();
    let tips = match tips.len() {
        1 => "one tip".to_owned(),
        count => format!("{count} tips"),
    };
    let mining = match status.block_time {
        Some(seconds) if status.mining => format!("a block every {seconds} s"),
        Some(_) => "mining is paused".to_owned(),
        None => "blocks on request".to_owned(),
    };
    match &status.partition[..] {
        _ if !status.ready => "starting".to_owned(),
        [] => format!("{tips}, {mining}"),
        groups => format!("cut: nodes {} ({tips}), {mining}", format_groups(groups)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn summary_counts_the_tips_of_running_nodes_and_names_the_partition() {
        let node = |number: usize, tip: &str, up: bool| {
            json!({
                "node": number, "name": "slate", "up": up, "state": if up { "up" } else { "failed" },
                "reason": (!up).then_some("disk\u{1b}[2J full\nmore"), "height": 1, "tip": tip.repeat(64), "peers": [],
                "hash_share": 0.25, "blocks_found": 0, "color": "", "datadir": "",
            })
        };
        let mut status: Status = serde_json::from_value(json!({
            "dashboard": "", "ready": true, "chain": "dev", "block_time": 2, "mining": true, "traffic": 0, "partition": [],
            "nodes": [node(1, "a", true), node(2, "b", false), node(3, "a", true)],
        }))
        .unwrap();
        assert_eq!(summary(&status), "one tip, a block every 2 s");
        let rows = nodes(&status.nodes);
        assert!(
            rows.contains("failed: disk") && !rows.contains('\u{1b}'),
            "{rows}"
        );
        assert_eq!(rows.lines().count(), 4);
        status.nodes[1].up = true;
        status.partition = vec![vec![1, 3], vec![2]];
        assert_eq!(
            summary(&status),
            "cut: nodes 1, 3 | 2 (2 tips), a block every 2 s"
        );
    }
}

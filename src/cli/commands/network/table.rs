//! The table of a network's nodes, for the live view and for `network status`.

use console::{Alignment, measure_text_width, pad_str};
use itertools::Itertools;
use quarry_core::util::format;
use quarry_core::util::input::escape_controls;
use quarry_lab::directory::{ClassName, Endpoint};
use quarry_network::Condition;
use quarry_sim::model::condition;
use quarry_sim::model::names::format_groups;
use quarry_sim::model::status::{ClassStatus, NodeStatus, Status};

use crate::cli::published;

/// Maximum number of tips in the row of a group.
const MAX_LISTED_TIPS: usize = 2;

/// The columns that a narrow terminal can do without.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Extras {
    None,
    Explorers,
    ExplorersAndVersions,
}

/// Formats one row per node, below a header.
pub(super) fn nodes(nodes: &[NodeStatus]) -> String {
    rows(nodes, "  ", Extras::ExplorersAndVersions)
}

/// Like [`nodes`], for a terminal with `width` columns. If necessary, the versions are left out,
/// the columns move closer together, and then the explorers are left out.
pub(super) fn nodes_within(nodes: &[NodeStatus], width: usize) -> String {
    // The reason why a node is down may be cut.
    let fits = |table: &String| {
        let mut rows = table.lines().skip(1).zip(nodes);
        rows.all(|(row, node)| !node.up || measure_text_width(row) <= width)
    };
    let layouts = [
        ("  ", Extras::ExplorersAndVersions),
        ("  ", Extras::Explorers),
        (" ", Extras::Explorers),
        ("  ", Extras::None),
    ];
    let mut tables = layouts.iter().map(|(gap, extras)| rows(nodes, gap, *extras));
    tables.find(fits).unwrap_or_else(|| rows(nodes, " ", Extras::None))
}

/// Formats the nodes' conditions, each on a line of its own after a line break.
pub(super) fn conditions(status: &Status) -> String {
    let lines = condition::in_full(status.conditions());
    lines.iter().map(|line| format!("\n{line}")).collect()
}

/// One node of a large simulation has a share that would be rounded to nothing.
fn percent(fraction: f64) -> String {
    if fraction > 0.0 && fraction < 0.0005 {
        return "<0.1%".to_owned();
    }
    format!("{:.1}%", fraction * 100.0)
}

fn rows(nodes: &[NodeStatus], gap: &str, extras: Extras) -> String {
    let has_explorers = extras >= Extras::Explorers && published::port() != Some(0);
    let versions = nodes.iter().filter_map(|node| node.version.as_deref());
    let version_width = versions.map(measure_text_width).max();
    let version = |text: &str| match version_width {
        Some(width) if extras == Extras::ExplorersAndVersions => {
            format!("{gap}{text:<0$}", width.max("VERSION".len()))
        }
        _ => String::new(),
    };
    let width =
        nodes.iter().map(|node| measure_text_width(&node.name)).fold("NAME".len(), usize::max);
    let digits = nodes.last().map_or(0, |last| last.node.to_string().len());
    let digits = digits.max("NODE".len());
    // Simulated nodes are up without an explorer.
    let is_simulated = nodes.iter().any(|node| node.up && node.explorer.is_none());
    let explorer =
        if has_explorers && !is_simulated { format!("{gap}EXPLORER") } else { String::new() };
    let mut lines = vec![format!(
        "{:>digits$}{gap}{:<width$}{gap}{:>6}{gap}{:<12}{gap}{:>5}{gap}{:>6}{gap}{:>5}{}{explorer}",
        "NODE",
        "NAME",
        "HEIGHT",
        "TIP",
        "PEERS",
        "SHARE",
        "FOUND",
        version("VERSION")
    )];
    for node in nodes {
        let state = match &node.reason {
            _ if node.up => format!(
                "{:>6}{gap}{:<12}{gap}{:>5}{gap}{:>6}{gap}{:>5}{}{gap}{}",
                node.height,
                format::tail(&node.tip.to_string()),
                node.peers.len(),
                percent(node.hash_share),
                node.blocks_found,
                version(node.version.as_deref().unwrap_or("-")),
                node.explorer
                    .as_deref()
                    .filter(|_| has_explorers)
                    .map(published::url)
                    .unwrap_or_default()
            ),
            Some(reason) => format!(
                "{}: {}",
                node.state,
                escape_controls(reason.lines().next().unwrap_or_default())
            ),
            None => node.state.to_string(),
        };
        let state = state.trim_end();
        lines.push(format!(
            "{:>digits$}{gap}{}{gap}{state}",
            node.node,
            pad_str(&node.name, width, Alignment::Left, None)
        ));
    }
    lines.join("\n")
}

/// Formats one row per group of a network whose `nodes` are a sample, and the title of that sample.
pub(super) fn census(status: &Status) -> Option<String> {
    let census = status.census()?;
    let names = census.groups.iter().map(|group| measure_text_width(&group.name));
    let width = names.fold("GROUP".len(), usize::max);
    let mut lines =
        vec![format!("{:<width$}  {:>6}  {:>6}  {:>6}  TIPS", "GROUP", "NODES", "UP", "SHARE")];
    for (index, group) in census.groups.iter().enumerate() {
        let tips = census.tips.iter().filter_map(|tip| {
            let nodes = *tip.nodes.get(index).filter(|nodes| **nodes > 0)?;
            Some((nodes, tip))
        });
        let (mut listed, mut rest) = (Vec::new(), group.running);
        for (nodes, tip) in tips.take(MAX_LISTED_TIPS) {
            let hash = tip.hash.to_string();
            listed.push(format!("{nodes} at {} ({})", tip.height, format::tail(&hash)));
            rest = rest.saturating_sub(nodes);
        }
        listed.extend((rest > 0).then(|| format!("{rest} elsewhere")));
        lines.push(format!(
            "{}  {:>6}  {:>6}  {:>6}  {}",
            pad_str(&group.name, width, Alignment::Left, None),
            group.nodes,
            group.running,
            percent(group.share),
            listed.join(", ")
        ));
    }
    let (shown, all) = (status.nodes.len(), census.nodes);
    lines
        .push(format!("\nA sample of {shown} of the {all} nodes, with their peers in the sample:"));
    Some(lines.join("\n"))
}

/// Returns the lines that say where other machines can watch or join, if they can.
pub(super) fn share_lines(endpoint: &Endpoint, status: &Status) -> impl Iterator<Item = String> {
    let open = endpoint.listen.filter(|listen| !listen.ip().is_loopback());
    let first = match &status.class {
        Some(_) => open.map(|listen| {
            format!("The lab listens on the LAN ({listen}): anyone with the code can watch")
        }),
        None => endpoint
            .share_url()
            .filter(|_| published::port().is_none())
            .map(|url| format!("Share (read-only): {url}")),
    };
    first.into_iter().chain(status.class.as_ref().map(join_line))
}

/// Describes the network in one line.
pub(super) fn summary(status: &Status) -> String {
    let up = status.nodes.iter().filter(|node| node.up);
    let tips = up.unique_by(|node| node.tip).count();
    let tips = match status.census().map_or(tips, |census| census.tip_count) {
        1 => "one tip".to_owned(),
        count => format!("{count} tips"),
    };
    let down = status.nodes.iter().filter(|node| !node.up);
    let down: f64 = down.map(|node| node.hash_share).sum();
    let mut conditions = status.nodes.iter().flat_map(|node| &node.conditions);
    let is_slow = conditions.any(|it| it.name == Condition::SLOW_BLOCKS);
    let mining = match status.block_time {
        Some(_) if status.mining && down > 0.001 => {
            format!("{} of the hash rate is down", percent(down))
        }
        Some(_) if status.mining && is_slow => "blocks are slow".to_owned(),
        Some(seconds) if status.mining => format!("a block every {seconds} s"),
        Some(_) => "mining is paused".to_owned(),
        None => "blocks on request".to_owned(),
    };
    let network = match &status.partition[..] {
        _ if !status.ready => "starting".to_owned(),
        [] => format!("{tips}, {mining}"),
        groups => format!("cut: nodes {} ({tips}), {mining}", format_groups(groups)),
    };
    let network = [vec![network], condition::brief(status.conditions())];
    let network = network.concat().join("; ");
    match &status.simulation {
        Some(simulation) => {
            let (time, pace) = (format::duration(simulation.time as u64), simulation.pace());
            format!("simulated for {time}, {pace}\n{network}")
        }
        None => network,
    }
}

/// Says how students join.
pub(super) fn join_line(class: &ClassStatus) -> String {
    let [url, code] = [&class.url, &class.code].map(|text| text.as_deref().unwrap_or_default());
    let locked = if class.locked { " (locked)" } else { "" };
    match &class.name {
        name if class.url.is_none() => format!("The class '{name}' is not running{locked}"),
        name if *name == ClassName::default().to_string() => {
            format!("Students join at {url} with the code {code}{locked}")
        }
        name => format!("Students of '{name}' join at {url} with the code {code}{locked}"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn explorer_url_is_shown_whole_or_not_at_all() {
        let url = "http://127.0.0.1:47679/";
        let node: NodeStatus = serde_json::from_value(json!({
            "node": 1, "name": "sandstone", "up": true, "state": "up", "height": 1,
            "tip": "a".repeat(64),
            "peers": [], "hash_share": 1, "blocks_found": 0, "color": "", "explorer": url,
        }))
        .unwrap();
        for (width, has_url) in [(120, true), (79, true), (70, false), (55, false)] {
            let table = nodes_within(std::slice::from_ref(&node), width);
            assert!(table.lines().all(|row| row.chars().count() <= width), "{table}");
            assert_eq!((table.contains(url), table.contains("http")), (has_url, has_url));
        }
    }

    #[test]
    fn columns_line_up_after_names_with_wide_or_combining_characters() {
        let node = |name: &str| {
            serde_json::from_value(json!({
                "node": 1, "name": name, "up": false, "state": "failed", "reason": "x",
                "height": 1, "tip": "a".repeat(64),
                "peers": [], "hash_share": 1, "blocks_found": 0, "color": "",
            }))
            .unwrap()
        };
        let table = nodes(&["alice", "山田太郎", "Zoe\u{308}"].map(node));
        let expected = [
            "   1  alice     failed: x",
            "   1  山田太郎  failed: x",
            "   1  Zoe\u{308}       failed: x",
        ];
        assert_eq!(table.lines().skip(1).collect::<Vec<_>>(), expected);
        assert!(table.starts_with("NODE  NAME      HEIGHT"), "{table}");
    }

    #[test]
    fn table_has_the_versions_and_the_summary_agrees_with_the_conditions() {
        let node = |number: usize, version: &str, names: &[&str]| {
            let condition =
                |name| json!({ "name": name, "cause": "why", "remedy": "how", "blocking": false });
            json!({
                "node": number, "name": "slate", "up": true, "state": "up", "height": 1,
                "tip": "a".repeat(64), "peers": [], "hash_share": 0.5, "blocks_found": 0,
                "color": "", "explorer": "http://x/", "version": version,
                "conditions": names.iter().map(condition).collect::<Vec<_>>(),
            })
        };
        let status: Status = serde_json::from_value(json!({
            "dashboard": "", "ready": true, "chain": "dev", "block_time": 2, "mining": true,
            "attached": true, "traffic": 0, "partition": [],
            "nodes": [node(1, "0.7.0", &["slow_blocks"]), node(2, "0.8.0-rc.1", &["alone", "slow_blocks"])],
        }))
        .unwrap();
        let table = nodes(&status.nodes);
        let ends =
            ["FOUND  VERSION     EXPLORER", "0  0.7.0       http://x/", "0  0.8.0-rc.1  http://x/"];
        assert!(table.lines().zip(ends).all(|(row, end)| row.ends_with(end)), "{table}");
        let narrow = nodes_within(&status.nodes, 70);
        assert!(narrow.contains("http") && !narrow.contains("0.7.0"), "{narrow}");
        assert_eq!(
            summary(&status),
            "one tip, blocks are slow; nodes 1-2 report slow_blocks; node 2 reports alone"
        );
        assert_eq!(
            conditions(&status),
            "\nnodes 1-2 report slow_blocks: why; how\nnode 2 reports alone: why; how"
        );
    }

    #[test]
    fn summary_counts_the_tips_of_running_nodes_and_names_the_partition() {
        let node = |number: usize, tip: &str, up: bool| {
            json!({
                "node": number, "name": "slate", "up": up,
                "state": if up { "up" } else { "failed" },
                "reason": (!up).then_some("disk\u{1b}[2J full\nmore"), "height": 1,
                "tip": tip.repeat(64), "peers": [],
                "hash_share": 0.25, "blocks_found": 0, "color": "", "datadir": "",
            })
        };
        let mut status: Status = serde_json::from_value(json!({
            "dashboard": "", "ready": true, "chain": "dev", "block_time": 2, "mining": true,
            "attached": false, "traffic": 0, "partition": [],
            "nodes": [node(1, "a", true), node(2, "b", false), node(3, "a", true)],
        }))
        .unwrap();
        assert_eq!(summary(&status), "one tip, 25.0% of the hash rate is down");
        let rows = nodes(&status.nodes);
        assert!(rows.contains("failed: disk") && !rows.contains('\u{1b}'), "{rows}");
        assert_eq!(rows.lines().count(), 4);
        status.nodes[1].up = true;
        status.partition = vec![vec![1, 3], vec![2]];
        assert_eq!(summary(&status), "cut: nodes 1, 3 | 2 (2 tips), a block every 2 s");
    }
}

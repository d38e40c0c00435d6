//! The table of a network's nodes and the lab's URLs, for the live view and for `network status`.
//!
//! The status of a large simulation lists only a sample of its nodes. It then has a census, which
//! counts all nodes by group and by tip.

use console::{Alignment, measure_text_width, pad_str};
use itertools::Itertools;
use quarry_core::util::format;
use quarry_core::util::input::escape_controls;
use quarry_lab::directory::{ClassName, Endpoint};
use quarry_network::Condition;
use quarry_sim::model::condition;
use quarry_sim::model::event::Census;
use quarry_sim::model::names::format_groups;
use quarry_sim::model::status::{ClassStatus, NodeStatus, Status};
use serde_json::json;

use crate::cli::context::Context;
use crate::cli::published;

/// Maximum number of tips in the row of a group.
const MAX_LISTED_TIPS: usize = 2;

/// A smaller share would be rounded to 0.0 %, as is that of one node in a large simulation.
const MIN_PRINTABLE_SHARE: f64 = 0.0005;
/// The summary says how much of the hash rate is down if that share exceeds this.
const MAX_IGNORED_DOWN_SHARE: f64 = 0.001;

/// The space between two columns.
const WIDE_GAP: &str = "  ";
const NARROW_GAP: &str = " ";

/// Which optional columns the table has, from the fewest to the most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Extras {
    None,
    Explorers,
    ExplorersAndVersions,
}

/// The columns of the table of the nodes, and their widths.
struct Layout {
    gap: &'static str,
    number_width: usize,
    name_width: usize,
    /// `None` if the table has no such column.
    version_width: Option<usize>,
    has_explorers: bool,
}

impl Layout {
    fn new(nodes: &[NodeStatus], gap: &'static str, extras: Extras) -> Self {
        let digits = nodes.last().map_or(0, |last| last.node.to_string().len());
        let name_widths = nodes.iter().map(|node| measure_text_width(&node.name));
        let version_widths =
            nodes.iter().filter_map(|node| node.version.as_deref()).map(measure_text_width);
        let version_width = match extras {
            Extras::ExplorersAndVersions => version_widths.max(),
            Extras::Explorers | Extras::None => None,
        };
        Self {
            gap,
            number_width: digits.max("NODE".len()),
            name_width: name_widths.fold("NAME".len(), usize::max),
            version_width: version_width.map(|width| width.max("VERSION".len())),
            has_explorers: extras >= Extras::Explorers
                && published::port() != Some(published::UNKNOWN_PORT),
        }
    }

    fn header(&self, nodes: &[NodeStatus]) -> String {
        let Self { gap, number_width, name_width, .. } = *self;
        let mut header = format!(
            "{:>number_width$}{gap}{:<name_width$}{gap}{:>6}{gap}{:<12}{gap}{:>5}{gap}{:>6}{gap}{:>5}",
            "NODE", "NAME", "HEIGHT", "TIP", "PEERS", "SHARE", "FOUND"
        );
        header += &self.version_cell("VERSION");
        // Simulated nodes are up without an explorer.
        let is_simulated = nodes.iter().any(|node| node.up && node.explorer.is_none());
        if self.has_explorers && !is_simulated {
            header += &format!("{gap}EXPLORER");
        }
        header
    }

    fn row(&self, node: &NodeStatus) -> String {
        let Self { gap, number_width, name_width, .. } = *self;
        let name = pad_str(&node.name, name_width, Alignment::Left, None);
        let state = if node.up { self.running_cells(node) } else { describe_down(node) };
        format!("{:>number_width$}{gap}{name}{gap}{}", node.node, state.trim_end())
    }

    /// Formats the cells that follow the name of a running node.
    fn running_cells(&self, node: &NodeStatus) -> String {
        let gap = self.gap;
        let version = self.version_cell(node.version.as_deref().unwrap_or("-"));
        let explorer = match &node.explorer {
            Some(url) if self.has_explorers => published::url(url),
            _ => String::new(),
        };
        format!(
            "{:>6}{gap}{:<12}{gap}{:>5}{gap}{:>6}{gap}{:>5}{version}{gap}{explorer}",
            node.height,
            format::tail(&node.tip.to_string()),
            node.peers.len(),
            percent(node.hash_share),
            node.blocks_found,
        )
    }

    fn version_cell(&self, text: &str) -> String {
        match self.version_width {
            Some(width) => format!("{}{text:<width$}", self.gap),
            None => String::new(),
        }
    }
}

/// Formats one row per node, below a header.
fn nodes(nodes: &[NodeStatus]) -> String {
    render(nodes, WIDE_GAP, Extras::ExplorersAndVersions)
}

/// Like [`nodes`], for a terminal with `width` columns. If necessary, the versions are left out,
/// the columns move closer together, and then the explorers are left out.
pub(super) fn nodes_within(nodes: &[NodeStatus], width: usize) -> String {
    for (gap, extras) in [
        (WIDE_GAP, Extras::ExplorersAndVersions),
        (WIDE_GAP, Extras::Explorers),
        (NARROW_GAP, Extras::Explorers),
        (WIDE_GAP, Extras::None),
    ] {
        let table = render(nodes, gap, extras);
        let rows = table.lines().skip(1);
        // Only the rows of running nodes must fit. The reason why a node is down may be truncated.
        if rows.zip(nodes).all(|(row, node)| !node.up || measure_text_width(row) <= width) {
            return table;
        }
    }
    render(nodes, NARROW_GAP, Extras::None)
}

/// Formats the problems that the nodes have diagnosed. Each line starts with a line break, so that
/// the text can be appended to a table.
pub(super) fn conditions(status: &Status) -> String {
    let lines = condition::in_full(status.conditions());
    lines.iter().map(|line| format!("\n{line}")).collect()
}

fn percent(fraction: f64) -> String {
    if fraction > 0.0 && fraction < MIN_PRINTABLE_SHARE {
        return "<0.1%".to_owned();
    }
    format!("{:.1}%", fraction * 100.0)
}

fn render(nodes: &[NodeStatus], gap: &'static str, extras: Extras) -> String {
    let layout = Layout::new(nodes, gap, extras);
    let mut lines = vec![layout.header(nodes)];
    lines.extend(nodes.iter().map(|node| layout.row(node)));
    lines.join("\n")
}

/// Formats the state of a node that is not up, with the first line of the reason.
fn describe_down(node: &NodeStatus) -> String {
    match &node.reason {
        Some(reason) => {
            let first_line = reason.lines().next().unwrap_or_default();
            format!("{}: {}", node.state, escape_controls(first_line))
        }
        None => node.state.to_string(),
    }
}

/// Formats one row per group of a network whose `nodes` are a sample, and the title of that sample.
pub(super) fn census(status: &Status) -> Option<String> {
    let census = status.census()?;
    let width = census
        .groups
        .iter()
        .map(|group| measure_text_width(&group.name))
        .fold("GROUP".len(), usize::max);
    let mut lines =
        vec![format!("{:<width$}  {:>6}  {:>6}  {:>6}  TIPS", "GROUP", "NODES", "UP", "SHARE")];
    for (index, group) in census.groups.iter().enumerate() {
        lines.push(format!(
            "{}  {:>6}  {:>6}  {:>6}  {}",
            pad_str(&group.name, width, Alignment::Left, None),
            group.nodes,
            group.running,
            percent(group.share),
            group_tips(census, index)
        ));
    }
    let sampled = status.nodes.len();
    let total = census.nodes;
    lines.push(format!(
        "\nA sample of {sampled} of the {total} nodes, with their peers in the sample:"
    ));
    Some(lines.join("\n"))
}

/// Says how many running nodes of the group with this index are at which tip.
fn group_tips(census: &Census, group: usize) -> String {
    let tips = census.tips.iter().filter_map(|tip| {
        let nodes = *tip.nodes.get(group)?;
        (nodes > 0).then_some((nodes, tip))
    });
    let mut parts = Vec::new();
    let mut elsewhere = census.groups[group].running;
    for (nodes, tip) in tips.take(MAX_LISTED_TIPS) {
        let hash = tip.hash.to_string();
        parts.push(format!("{nodes} at {} ({})", tip.height, format::tail(&hash)));
        elsewhere = elsewhere.saturating_sub(nodes);
    }
    if elsewhere > 0 {
        parts.push(format!("{elsewhere} elsewhere"));
    }
    parts.join(", ")
}

/// Formats the table of the nodes and the dashboard's URL.
pub(super) fn format_status(context: &Context, endpoint: &Endpoint, status: &Status) -> String {
    let json = || {
        let mut json = json!(status);
        json["control_url"] = endpoint.control_url().into();
        json["share_url"] = endpoint.share_url().into();
        json
    };
    let text = || {
        let groups = census(status).map(|table| format!("{table}\n")).unwrap_or_default();
        let nodes = nodes(&status.nodes);
        let summary = summary(status);
        let conditions = conditions(status);
        let lines = match &status.class {
            Some(class) => class_lines(context, endpoint, class),
            None => lab_lines(endpoint, &endpoint.control_url()),
        };
        format!("{groups}{nodes}\n{summary}{conditions}\n{}", lines.join("\n"))
    };
    context.out.format(json, text)
}

fn dashboard_line(url: &str) -> String {
    format!("Dashboard: {}", published::url(url))
}

/// Returns the lines that give the dashboard's `url`, and say where other machines can watch, if they can.
pub(super) fn lab_lines(endpoint: &Endpoint, url: &str) -> Vec<String> {
    let mut lines = vec![dashboard_line(url)];
    if let Some(url) = endpoint.share_url()
        && published::port().is_none()
    {
        lines.push(format!("Share (read-only): {url}"));
    }
    lines
}

/// Returns the lines that say how the teacher and the students reach a class. They have no token, because the
/// students see them.
pub(super) fn class_lines(
    context: &Context,
    endpoint: &Endpoint,
    class: &ClassStatus,
) -> Vec<String> {
    let command = context.command("network class dashboard");
    let mut lines = vec![
        dashboard_line(&endpoint.url),
        format!("For the teacher's controls, open the URL that `{command}` prints"),
    ];
    if let Some(listen) = endpoint.listen
        && !listen.ip().is_loopback()
    {
        lines
            .push(format!("The lab listens on the LAN ({listen}): anyone with the code can watch"));
    }
    lines.push(join_line(class));
    lines
}

/// Describes the network in one line.
pub(super) fn summary(status: &Status) -> String {
    let tips = describe_tips(status);
    let mining = describe_mining(status);
    let state = match &status.partition[..] {
        _ if !status.ready => "starting".to_owned(),
        [] => format!("{tips}, {mining}"),
        groups => format!("cut: nodes {} ({tips}), {mining}", format_groups(groups)),
    };
    let network = [state].into_iter().chain(condition::brief(status.conditions())).join("; ");
    match &status.simulation {
        Some(simulation) => {
            let time = format::duration(simulation.time as u64);
            format!("simulated for {time}, {}\n{network}", simulation.pace())
        }
        None => network,
    }
}

fn describe_tips(status: &Status) -> String {
    let count = match status.census() {
        Some(census) => census.tip_count,
        None => status.nodes.iter().filter(|node| node.up).unique_by(|node| node.tip).count(),
    };
    match count {
        1 => "one tip".to_owned(),
        count => format!("{count} tips"),
    }
}

fn describe_mining(status: &Status) -> String {
    let Some(seconds) = status.block_time else {
        return "blocks on request".to_owned();
    };
    let down_share: f64 =
        status.nodes.iter().filter(|node| !node.up).map(|node| node.hash_share).sum();
    let is_slow = status
        .nodes
        .iter()
        .flat_map(|node| &node.conditions)
        .any(|condition| condition.name == Condition::SLOW_BLOCKS);

    if !status.mining {
        "mining is paused".to_owned()
    } else if down_share > MAX_IGNORED_DOWN_SHARE {
        format!("{} of the hash rate is down", percent(down_share))
    } else if is_slow {
        "blocks are slow".to_owned()
    } else {
        format!("a block every {seconds} s")
    }
}

/// Says how students join.
pub(super) fn join_line(class: &ClassStatus) -> String {
    let name = &class.name;
    let locked = if class.locked { " (locked)" } else { "" };
    let Some(url) = &class.url else {
        return format!("The class '{name}' is not running{locked}");
    };
    let code = class.code.as_deref().unwrap_or_default();
    if *name == ClassName::default().to_string() {
        format!("Students join at {url} with the code {code}{locked}")
    } else {
        format!("Students of '{name}' join at {url} with the code {code}{locked}")
    }
}

#[cfg(test)]
mod tests {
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

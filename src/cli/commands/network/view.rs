//! Output of `quarry network`: a live table on a terminal, otherwise one line per change.

use crossterm::style::Stylize;
use serde_json::json;

use crate::cli::context::{Context, quarry_command};
use crate::cli::error::CliResult;
use crate::cli::term::screen::Screen;
use crate::lab::{Status, count_tips, partitions};
use crate::util::format;

/// The last known state of a node.
#[derive(Debug, Clone, PartialEq)]
enum State {
    Starting,
    Up(Status),
    Stopped,
}

/// Connectivity of the network as a whole.
#[derive(Debug, Clone, PartialEq)]
enum Links {
    /// The nodes are connecting to each other for the first time.
    Joining,
    /// All running nodes are connected, directly or through other nodes.
    Connected,
    /// A partition has ended, but the nodes do not have the same tip yet.
    Healing,
    /// The network is partitioned. The string lists the nodes of each partition, as in `1-2 | 3`.
    Cut(String),
}

impl Links {
    /// Returns the next connectivity state, given the current node states.
    fn next(&self, nodes: &[State]) -> Self {
        let running = running(nodes);
        match &partitions(&running)[..] {
            [] | [_] if nodes.contains(&State::Starting) => Self::Joining,
            [_] if matches!(self, Self::Cut(_) | Self::Healing) && count_tips(&running) > 1 => {
                Self::Healing
            }
            [] | [_] => Self::Connected,
            _ if *self == Self::Joining => Self::Joining,
            parts => {
                let names = parts.iter().map(|part| format::ranges(part));
                Self::Cut(names.collect::<Vec<_>>().join(" | "))
            }
        }
    }
}

/// Returns the running nodes with their numbers.
fn running(nodes: &[State]) -> Vec<(u64, &Status)> {
    let running = (1..).zip(nodes).filter_map(|(number, node)| match node {
        State::Up(status) => Some((number, status)),
        State::Starting | State::Stopped => None,
    });
    running.collect()
}

/// Tracks the state of all nodes and displays its changes.
pub(super) struct View<'a> {
    context: &'a Context,
    screen: Option<&'a Screen>,
    nodes: Vec<State>,
    links: Links,
}

impl<'a> View<'a> {
    /// Creates a view of `count` nodes that are still starting.
    pub(super) fn new(context: &'a Context, screen: Option<&'a Screen>, count: usize) -> Self {
        let nodes = vec![State::Starting; count];
        let view = Self {
            context,
            screen,
            nodes,
            links: Links::Joining,
        };
        view.draw();
        view
    }

    /// Returns true once no node is still starting.
    pub(super) fn all_started(&self) -> bool {
        !self.nodes.contains(&State::Starting)
    }

    /// Returns true if every node has stopped.
    pub(super) fn all_stopped(&self) -> bool {
        self.nodes.iter().all(|node| *node == State::Stopped)
    }

    /// Records a status report of the node at `index`.
    pub(super) fn update(&mut self, index: usize, status: Status) -> CliResult {
        // The report may have been queued just before the node exited.
        if self.nodes[index] == State::Stopped {
            return Ok(());
        }
        self.change(index, State::Up(status))
    }

    /// Records that the node at `index` has exited.
    pub(super) fn mark_stopped(&mut self, index: usize) -> CliResult {
        self.change(index, State::Stopped)
    }

    fn change(&mut self, index: usize, state: State) -> CliResult {
        let before = std::mem::replace(&mut self.nodes[index], state);
        let state = &self.nodes[index];
        match self.screen {
            None if is_reportable(&before, state) => self.context.out.show_line(
                || json(self.context, index + 1, state),
                || line(index + 1, state),
            )?,
            None => {}
            Some(screen) => {
                let links = self.links.next(&self.nodes);
                if let Some(message) = message(&self.links, &links) {
                    screen.line(&message);
                }
                self.links = links;
                if let State::Up(status) = state
                    && status.replaced > 0
                {
                    screen.line(&reorg_line(index + 1, status));
                }
                self.draw();
            }
        }
        Ok(())
    }

    /// Prints the startup banner with example commands, on a terminal only.
    pub(super) fn print_banner(&self) {
        let Some(screen) = self.screen else { return };
        let node_dir = self.context.lab().node_dir(1);
        let one = quarry_command(&node_dir, "", "");
        // A node that does not mine has no wallet yet; `mine` creates one.
        let first = if node_dir.wallet_file().exists() {
            "rpc getbalance"
        } else {
            "mine 1"
        };
        let datadir = self.context.lab().path();
        let lines = [
            format!(
                "Quarry {}: {} on network {}, in {}",
                env!("CARGO_PKG_VERSION"),
                format::count(self.nodes.len() as u64, "node"),
                self.context.spec.name,
                datadir.display()
            ),
            String::new(),
            "Try in another terminal, with any node's data directory:".to_owned(),
            format!("  {one}status"),
            format!("  {one}{first}"),
            format!("  {}", self.context.command("network cut")),
            String::new(),
        ];
        screen.line(&lines.join("\n"));
    }

    /// Prints a message above the table, on a terminal only.
    pub(super) fn print_message(&self, text: &str) {
        if let Some(screen) = self.screen {
            screen.line(text);
        }
    }

    fn draw(&self) {
        if let Some(screen) = self.screen {
            screen.set_status(table(&self.nodes, &self.links));
        }
    }
}

/// Returns true if the change deserves an output line. Hash rate changes are ignored, because they
/// happen constantly.
fn is_reportable(before: &State, now: &State) -> bool {
    match (before, now) {
        (State::Up(before), State::Up(now)) => {
            (&before.tip, before.peers.len()) != (&now.tip, now.peers.len())
        }
        (before, now) => before != now,
    }
}

fn json(context: &Context, number: usize, state: &State) -> serde_json::Value {
    let datadir = context.lab().node_dir(number);
    match state {
        State::Starting | State::Stopped => json!({ "node": number, "up": false }),
        State::Up(status) => json!({
            "node": number,
            "up": true,
            "height": status.height,
            "tip": status.tip,
            "replaced": status.replaced,
            "peers": status.peers.len(),
            "blocks_found": status.found,
            "explorer": status.explorer,
            "datadir": datadir.path(),
        }),
    }
}

fn line(number: usize, state: &State) -> String {
    let message = match state {
        State::Starting => "starting".to_owned(),
        State::Stopped => "stopped".to_owned(),
        State::Up(status) => {
            let reorg = match status.replaced {
                0 => String::new(),
                count => format!(", REORG: {count} replaced"),
            };
            format!(
                "height {}, tip {}, peers: {}{reorg}, {}",
                status.height,
                format::tail(&status.tip),
                status.peers.len(),
                status.explorer
            )
        }
    };
    format!("node {number}: {message}")
}

/// Returns the message for the start or end of a partition, whether a key press or another process
/// caused it.
fn message(before: &Links, now: &Links) -> Option<String> {
    match (before, now) {
        (before, now) if before == now => None,
        (_, Links::Cut(parts)) => Some(format!("cut: nodes {parts}")),
        (Links::Cut(_) | Links::Healing, Links::Connected) => {
            Some("healed: all nodes are connected and have the same tip".to_owned())
        }
        _ => None,
    }
}

fn reorg_line(number: usize, status: &Status) -> String {
    let what = format!(
        " REORG  node {number}: {} replaced, the tip is now {} at height {} ",
        status.replaced,
        format::tail(&status.tip),
        status.height
    );
    what.black().on_yellow().bold().to_string()
}

fn table(nodes: &[State], links: &Links) -> String {
    let mut lines = vec![format!(
        "{:>4}  {:>7}  {:<12}  {:>5}  {:>11}  {:>5}  EXPLORER",
        "NODE", "HEIGHT", "TIP", "PEERS", "HASH RATE", "FOUND"
    )];
    for (number, state) in (1..).zip(nodes) {
        lines.push(match state {
            State::Starting => format!("{number:>4}  starting"),
            State::Stopped => format!("{number:>4}  stopped"),
            State::Up(status) => format!(
                "{number:>4}  {:>7}  {:<12}  {:>5}  {:>11}  {:>5}  {}",
                status.height,
                format::tail(&status.tip),
                status.peers.len(),
                format::hash_rate(status.hash_rate),
                status.found,
                status.explorer
            ),
        });
    }
    let tips = match count_tips(&running(nodes)) {
        1 => "one tip".to_owned(),
        count => format!("{count} tips"),
    };
    lines.push(match links {
        Links::Cut(parts) => {
            format!("cut: nodes {parts} ({tips}); h heals the network, q stops it")
        }
        _ => format!("{tips} | c cuts the network in two, h heals it, q stops it"),
    });
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_reported_once_and_hash_rate_is_ignored() {
        let up = |tip: &str, hash_rate| {
            State::Up(Status {
                tip: tip.to_owned(),
                hash_rate,
                ..Status::default()
            })
        };
        assert!(is_reportable(&State::Starting, &up("a", 0.0)));
        assert!(!is_reportable(&up("a", 0.0), &up("a", 1.0)));
        assert!(is_reportable(&up("a", 1.0), &up("b", 1.0)));
        assert!(is_reportable(&up("b", 1.0), &State::Stopped));
        assert!(!is_reportable(&State::Stopped, &State::Stopped));
    }

    #[test]
    fn table_counts_distinct_tips() {
        let up = |tip: &str| {
            State::Up(Status {
                tip: tip.to_owned(),
                ..Status::default()
            })
        };
        let table = |nodes: &[State]| table(nodes, &Links::Connected);
        assert!(table(&[up("a"), up("a"), State::Starting]).contains("one tip"));
        assert!(table(&[up("a"), up("b"), up("a")]).contains("2 tips"));
    }

    /// Returns a running node with the given peer ID and peers.
    fn linked(id: &str, peers: &[&str]) -> State {
        State::Up(Status {
            id: id.to_owned(),
            peers: peers.iter().copied().map(str::to_owned).collect(),
            ..Status::default()
        })
    }

    // The view must also detect a `quarry network cut` that was run in another terminal.
    #[test]
    fn partition_is_shown_until_the_nodes_converge() {
        let apart = [linked("a", &[]), linked("b", &[]), linked("c", &[])];
        let connected = [
            linked("a", &["b"]),
            linked("b", &["a", "c"]),
            linked("c", &["b"]),
        ];
        let cut = [linked("a", &["c"]), linked("b", &[]), linked("c", &["a"])];
        let mut links = Links::Joining;
        let mut update = |nodes: &[State]| {
            let next = links.next(nodes);
            let before = std::mem::replace(&mut links, next);
            (message(&before, &links), table(nodes, &links))
        };
        for starting in [&[State::Starting, linked("b", &[])][..], &apart, &connected] {
            let (message, table) = update(starting);
            assert!(message.is_none() && table.contains("c cuts"), "{table}");
        }
        let (message, table) = update(&cut);
        assert_eq!(message.as_deref(), Some("cut: nodes 1, 3 | 2"));
        assert!(table.contains("cut: nodes 1, 3 | 2 (one tip)"), "{table}");
        assert_eq!(update(&cut).0, None);
        // "healed" must not be printed until the half with less work has reorganised.
        let mut behind = connected.clone();
        if let State::Up(status) = &mut behind[1] {
            status.tip = "an old one".to_owned();
        }
        let (message, table) = update(&behind);
        assert_eq!(message, None);
        assert!(!table.contains("cut:"), "{table}");
        let (message, _) = update(&connected);
        assert!(message.is_some_and(|message| message.starts_with("healed")));
    }
}

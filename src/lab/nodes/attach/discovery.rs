//! Searches the addresses of an attached lab's targets for running nodes.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quarry_core::util::format;
use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;
use quarry_sim::model::event::Level;

use super::attachment::Attachment;
use super::running_node::{ConnectError, RunningNode};
use crate::nodes::cluster::Cluster;
use crate::nodes::parallel::for_each;

/// Interval between two searches for nodes.
pub(super) const SEARCH_INTERVAL: Duration = Duration::from_secs(2);
/// How long the lab waits for the expected number of nodes once it has found one.
const GATHER_TIMEOUT: Duration = Duration::from_secs(60);
/// A name that is further ahead of the lab's nodes, such as `node-2024`, is taken for no position.
const MAX_GAP: usize = 100;

pub(super) struct Discovery {
    pub(super) attachment: Attachment,
    /// The messages of the last search, which the next one does not repeat.
    reported: Mutex<HashSet<String>>,
}

/// The result of one search.
#[derive(Default)]
pub(super) struct Found {
    pub(super) nodes: Vec<Arc<RunningNode>>,
    absent: Vec<String>,
    pub(super) unusable: Vec<String>,
}

impl Found {
    /// Returns true if every target resolves, and a usable node responds at each of its addresses.
    pub(super) const fn is_complete(&self) -> bool {
        self.absent.is_empty() && self.unusable.is_empty()
    }
}

/// Orders names so that `node-2` comes before `node-10`.
fn name_order(name: &str) -> (String, Option<u64>) {
    let stem = name.trim_end_matches(|c: char| c.is_ascii_digit());
    (stem.to_owned(), name[stem.len()..].parse().ok())
}

/// Returns the names of the nodes that a lab with `count` nodes lacks before the node `name`. Compose and
/// Helm name their nodes `node-N`, and such a node gets the number N whenever it appears.
pub(super) fn missing_before(name: Option<&str>, count: usize) -> Vec<String> {
    let digits = name.and_then(|name| name.strip_prefix("node-"));
    let number = digits.and_then(|digits| digits.parse::<usize>().ok());
    let number = number.filter(|number| *number <= count + MAX_GAP);
    let missing = count + 1..number.unwrap_or(0);
    missing.map(|number| format!("node-{number}")).collect()
}

impl Discovery {
    pub(super) fn new(attachment: Attachment) -> Self {
        Self { attachment, reported: Mutex::default() }
    }

    /// Connects to the targets' addresses and to `more`, except those in `known`. The nodes are in
    /// the order of their names, and then of their targets.
    pub(super) fn search(
        &self,
        cluster: &Cluster,
        more: &[SocketAddr],
        known: &HashSet<SocketAddr>,
    ) -> Found {
        let mut found = Found::default();
        let mut addresses: Vec<_> = more
            .iter()
            .filter(|at| !known.contains(at))
            .map(|at| Arc::new((usize::MAX, *at)))
            .collect();
        for (index, target) in self.attachment.targets.iter().enumerate() {
            match target.resolve() {
                Ok(resolved) => {
                    let new = resolved.into_iter().filter(|at| !known.contains(at));
                    addresses.extend(new.map(|at| Arc::new((index, at))));
                }
                Err(error) => found.absent.push(format!("cannot resolve {target}: {error}")),
            }
        }
        let chain = &cluster.config.chain;
        let mut nodes = Vec::new();
        for (index, result) in for_each(&addresses, |(index, at)| {
            (*index, RunningNode::open(*at, &self.attachment, chain))
        }) {
            match result {
                Ok(node) => nodes.push((index, Arc::new(node))),
                Err(ConnectError::Absent(reason)) => found.absent.push(reason),
                Err(ConnectError::Unusable(reason)) => found.unusable.push(reason),
            }
        }
        nodes.sort_by_cached_key(|(index, node)| {
            (node.name.as_deref().map(name_order), *index, node.rpc_address())
        });
        // A node may have several addresses.
        let mut ids = HashSet::new();
        let nodes = nodes.into_iter().map(|(_, node)| node);
        found.nodes = nodes.filter(|node| ids.insert(node.peer_id.clone())).collect();
        found
    }

    /// Logs the messages that the last search did not have.
    pub(super) fn report(&self, cluster: &Cluster, level: Level, messages: Vec<String>) {
        let mut reported = lock(&self.reported);
        for message in messages.iter().filter(|text| !reported.contains(*text)) {
            cluster.log.note(level, message);
        }
        *reported = messages.into_iter().collect();
    }

    /// Waits for the configured number of nodes, and returns all that it has found. Changes no node.
    pub(super) fn wait_for_nodes(
        &self,
        cluster: &Cluster,
    ) -> Result<Vec<Arc<RunningNode>>, LabError> {
        let wanted = cluster.config.nodes.len();
        let mut deadline = self.attachment.timeout.map(|limit| Instant::now() + limit);
        let found = loop {
            let mut found = self.search(cluster, &[], &HashSet::new());
            if let Some(reason) = found.unusable.pop() {
                return Err(LabError::Invalid(reason));
            }
            let count = found.nodes.len();
            if count >= wanted || deadline.is_some_and(|deadline| Instant::now() > deadline) {
                break found;
            }
            if count > 0 {
                deadline.get_or_insert_with(|| Instant::now() + GATHER_TIMEOUT);
            }
            let why = found.absent.first().map(|why| format!(" ({why})"));
            let text =
                format!("waiting for nodes: found {count} of {wanted}{}", why.unwrap_or_default());
            self.report(cluster, Level::Info, vec![text]);
            cluster.sleep(SEARCH_INTERVAL / 2)?;
        };
        let count = found.nodes.len();
        let why = found.absent.first().map(|why| format!(": {why}"));
        let why = why.unwrap_or_default();
        if count == 0 {
            return Err(LabError::invalid(format!("found no node{why}")));
        }
        if self.attachment.is_scenario && count < wanted {
            let wanted = format::count(wanted, "node");
            return Err(LabError::invalid(format!(
                "the scenario needs {wanted}, but the lab found {count}{why}"
            )));
        }
        Ok(found.nodes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_ordered_by_their_numbers() {
        let mut names = ["node-10", "node-2", "alice", "node-1"];
        names.sort_by_key(|name| name_order(name));
        assert_eq!(names, ["alice", "node-1", "node-2", "node-10"]);
    }

    #[test]
    fn only_a_small_gap_before_a_numbered_node_is_filled() {
        assert_eq!(missing_before(Some("node-4"), 1), ["node-2", "node-3"]);
        for name in ["node-1", "node-2", "node-2024", "pod-4", "node-"] {
            assert!(missing_before(Some(name), 1).is_empty(), "{name}");
        }
    }
}

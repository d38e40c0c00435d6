//! Finds the nodes of an attached lab: a lab that connects to running nodes instead of starting its
//! own. A *target* is a host name or address that the user has given. Each address to which it
//! resolves may be a node.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use itertools::Itertools;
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
/// Maximum number by which a name `node-N` may exceed the lab's node count. Beyond that, as in
/// `node-2024`, the lab does not read N as a node number.
const MAX_GAP: usize = 100;

/// Searches the targets for nodes, and logs problems without repeating them.
pub(super) struct Discovery {
    pub(super) attachment: Attachment,
    /// The messages of the last search, which the next one does not repeat.
    reported: Mutex<HashSet<String>>,
}

/// The result of one search.
#[derive(Default)]
pub(super) struct SearchResult {
    pub(super) nodes: Vec<Arc<RunningNode>>,
    /// One message for each target or address at which no node responds.
    absent: Vec<String>,
    /// One message for each node that responds, but that the lab cannot use.
    pub(super) unusable: Vec<String>,
}

impl SearchResult {
    /// Returns true if every target resolves, and a usable node responds at each of its addresses.
    pub(super) const fn is_complete(&self) -> bool {
        self.absent.is_empty() && self.unusable.is_empty()
    }
}

/// An address at which a node may be running.
struct Candidate {
    /// The position of the target that resolves to the address. Other addresses sort last.
    target_index: usize,
    address: SocketAddr,
}

/// Orders names so that `node-2` comes before `node-10`.
fn name_order(name: &str) -> (String, Option<u64>) {
    let stem = name.trim_end_matches(|c: char| c.is_ascii_digit());
    (stem.to_owned(), name[stem.len()..].parse().ok())
}

/// Returns the names `node-N` between a lab's `count` nodes and a new node called `name`.
///
/// Docker Compose and Helm name their nodes `node-N`. The lab adds placeholders for the missing
/// names, so that such a node gets the number N in whatever order the nodes appear.
pub(super) fn missing_before(name: Option<&str>, count: usize) -> Vec<String> {
    let digits = name.and_then(|name| name.strip_prefix("node-"));
    match digits.and_then(|digits| digits.parse::<usize>().ok()) {
        Some(number) if number <= count + MAX_GAP => {
            (count + 1..number).map(|missing| format!("node-{missing}")).collect()
        }
        _ => Vec::new(),
    }
}

impl Discovery {
    pub(super) fn new(attachment: Attachment) -> Self {
        Self { attachment, reported: Mutex::default() }
    }

    /// Connects to the targets' addresses and to `extra`, except those in `known`. The nodes are in
    /// the order of their names, and then of their targets.
    pub(super) fn search(
        &self,
        cluster: &Cluster,
        extra: &[SocketAddr],
        known: &HashSet<SocketAddr>,
    ) -> SearchResult {
        let mut result = SearchResult::default();
        let mut candidates: Vec<_> = extra
            .iter()
            .map(|&address| Arc::new(Candidate { target_index: usize::MAX, address }))
            .collect();
        for (target_index, target) in self.attachment.targets.iter().enumerate() {
            match target.resolve() {
                Ok(addresses) => {
                    for address in addresses {
                        candidates.push(Arc::new(Candidate { target_index, address }));
                    }
                }
                Err(error) => result.absent.push(format!("cannot resolve {target}: {error}")),
            }
        }
        candidates.retain(|candidate| !known.contains(&candidate.address));

        let attempts = for_each(&candidates, |candidate| {
            RunningNode::open(candidate.address, &self.attachment, &cluster.config.chain)
        });
        let mut nodes = Vec::new();
        for (candidate, attempt) in candidates.iter().zip(attempts) {
            match attempt {
                Ok(node) => nodes.push((candidate.target_index, Arc::new(node))),
                Err(ConnectError::Absent(reason)) => result.absent.push(reason),
                Err(ConnectError::Unusable(reason)) => result.unusable.push(reason),
            }
        }

        nodes.sort_by_cached_key(|(target_index, node)| {
            (node.name.as_deref().map(name_order), *target_index, node.rpc_address())
        });
        // A node may have several addresses.
        result.nodes = nodes
            .into_iter()
            .map(|(_, node)| node)
            .unique_by(|node| node.peer_id.clone())
            .collect();
        result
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
        let result = loop {
            let mut result = self.search(cluster, &[], &HashSet::new());
            if let Some(reason) = result.unusable.pop() {
                return Err(LabError::Invalid(reason));
            }
            let count = result.nodes.len();
            if count >= wanted || deadline.is_some_and(|deadline| Instant::now() > deadline) {
                break result;
            }
            if count > 0 {
                deadline.get_or_insert_with(|| Instant::now() + GATHER_TIMEOUT);
            }

            let cause =
                result.absent.first().map(|reason| format!(" ({reason})")).unwrap_or_default();
            let text = format!("waiting for nodes: found {count} of {wanted}{cause}");
            self.report(cluster, Level::Info, vec![text]);
            cluster.sleep(SEARCH_INTERVAL / 2)?;
        };

        let count = result.nodes.len();
        let cause = result.absent.first().map(|reason| format!(": {reason}")).unwrap_or_default();
        if count == 0 {
            return Err(LabError::invalid(format!("found no node{cause}")));
        }
        if self.attachment.is_scenario && count < wanted {
            let wanted = format::count(wanted, "node");
            return Err(LabError::invalid(format!(
                "the scenario needs {wanted}, but the lab found {count}{cause}"
            )));
        }
        Ok(result.nodes)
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

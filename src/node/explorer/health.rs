//! Health checks: `/healthy` (liveness) and `/ready` (readiness).

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;

use crate::network::sync::SyncState;
use crate::network::{Diagnosis, NetworkHandle};

use super::site::Site;

/// Number of blocks by which the node may trail its sync target and still be ready.
const MAX_BLOCKS_BEHIND: u32 = 2;

pub(super) async fn healthy() -> &'static str {
    "healthy\n"
}

pub(super) async fn ready(State(site): State<Arc<Site>>) -> (StatusCode, String) {
    match why_not_ready(&site) {
        None => (StatusCode::OK, "ready\n".to_owned()),
        Some(reason) => (
            StatusCode::SERVICE_UNAVAILABLE,
            format!("not ready: {reason}\n"),
        ),
    }
}

/// Returns why the node is not ready (chain failure, syncing, stuck behind its peers or no peers),
/// or `None` if it is ready.
pub(super) fn why_not_ready(site: &Site) -> Option<String> {
    if let Some(failure) = &*site.context.chain.failure().borrow() {
        return Some(format!("the chain has failed: {failure}"));
    }
    let status = site.network()?;
    let diagnosis = site.config.network.as_ref().map(NetworkHandle::diagnosis);
    let diagnosis = diagnosis.unwrap_or_default();
    if let Some(reason) = peer_problem(&diagnosis, site.config.expects_peers && status.peers == 0) {
        return Some(reason);
    }
    match status.sync {
        SyncState::Headers { height, target }
            if target > height.saturating_add(MAX_BLOCKS_BEHIND) =>
        {
            Some(format!("syncing headers, {height} of {target}"))
        }
        SyncState::Blocks { height, target }
            if target > height.saturating_add(MAX_BLOCKS_BEHIND) =>
        {
            Some(format!("syncing blocks, {height} of {target}"))
        }
        SyncState::Headers { .. }
        | SyncState::Blocks { .. }
        | SyncState::Alone
        | SyncState::Synced { .. } => None,
    }
}

/// Names the cause if the node cannot follow its peers, or `lacks_peers` that it should have.
fn peer_problem(diagnosis: &Diagnosis, lacks_peers: bool) -> Option<String> {
    if !lacks_peers || diagnosis.has_only_itself {
        return diagnosis.stuck.map(str::to_owned);
    }
    Some(match &diagnosis.alone {
        Some(cause) => format!("no peers are connected: {cause}"),
        None => "no peers are connected".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readiness_names_why_the_node_is_alone_or_stuck() {
        let mut alone = Diagnosis {
            alone: Some("a cause".into()),
            ..Diagnosis::default()
        };
        let expected = Some("no peers are connected: a cause".to_owned());
        assert_eq!(peer_problem(&alone, true), expected);
        assert_eq!(peer_problem(&alone, false), None);
        alone.has_only_itself = true;
        assert_eq!(peer_problem(&alone, true), None);
        let stuck = Diagnosis {
            stuck: Some("the clock"),
            ..Diagnosis::default()
        };
        assert_eq!(peer_problem(&stuck, false).as_deref(), Some("the clock"));
    }
}

//! Health checks: `/healthy` (liveness) and `/ready` (readiness).

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use quarry_network::Diagnosis;

use super::site::Site;

/// `GET /healthy`: succeeds whenever the server responds.
pub(super) async fn healthy() -> &'static str {
    "healthy\n"
}

/// `GET /ready`: responds with 200 if the node is ready, and otherwise with 503 and the reason.
pub(super) async fn ready(State(site): State<Arc<Site>>, request: Request) -> (StatusCode, String) {
    match why_not_ready(&site, quarry_http::is_local(&request)) {
        None => (StatusCode::OK, "ready\n".to_owned()),
        Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {reason}\n")),
    }
}

/// Whether `/ready` succeeds now.
pub(super) fn is_ready(site: &Site) -> bool {
    let is_local = false;
    why_not_ready(site, is_local).is_none()
}

/// Returns why the node is not ready (chain failure, syncing, stuck behind its peers or no peers),
/// or `None` if it is ready. Only a viewer that `is_local` gets details with paths or addresses.
fn why_not_ready(site: &Site, is_local: bool) -> Option<String> {
    if let Some(failure) = &*site.context.chain.failure().borrow() {
        let detail = if is_local { &failure.to_string() } else { "see the log" };
        return Some(format!("the chain has failed: {detail}"));
    }

    // A node without networking has no peers to wait for, so it is ready.
    let network = site.context.network.as_ref()?;
    let peers = network.status().borrow().peers;
    let mut diagnosis = network.diagnosis();
    if !is_local {
        // `alone` explains why no peer is connected, and can contain a peer's address.
        diagnosis.alone = None;
    }
    let lacks_peers = site.config.expects_peers && peers == 0;
    if let Some(reason) = peer_problem(&diagnosis, lacks_peers) {
        return Some(reason);
    }

    let progress = network.sync_progress(site.reader());
    progress.is_behind().then(|| progress.to_string())
}

/// Returns why the node is stuck behind its peers, or why it has none. `lacks_peers` means that
/// peers are expected but none is connected.
fn peer_problem(diagnosis: &Diagnosis, lacks_peers: bool) -> Option<String> {
    // A node whose configured peers all turned out to be itself has no peer to wait for.
    if !lacks_peers || diagnosis.has_only_itself {
        return diagnosis.stuck.clone();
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
        let mut alone = Diagnosis { alone: Some("a cause".into()), ..Diagnosis::default() };
        let expected = Some("no peers are connected: a cause".to_owned());
        assert_eq!(peer_problem(&alone, true), expected);
        assert_eq!(peer_problem(&alone, false), None);
        alone.has_only_itself = true;
        assert_eq!(peer_problem(&alone, true), None);
        let stuck = Diagnosis { stuck: Some("the clock".into()), ..Diagnosis::default() };
        assert_eq!(peer_problem(&stuck, false).as_deref(), Some("the clock"));
    }
}

//! The explorer's HTML pages, one module per route, and their shared parts. The pages are complete
//! without JavaScript, except for the block tree, live updates and the copy buttons.

mod address;
mod assets;
mod block;
mod block_tree;
mod blocks;
mod bytes;
mod charts;
mod connect;
mod error;
mod faucet;
mod forks;
mod home;
mod layout;
mod peers;
mod search;
mod transaction;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::middleware::map_response_with_state;
use axum::routing::get;
use tokio::time::Instant;

use super::error::RequestError;
use super::index::{Branch, Scope};
use super::site::Site;

/// Time that a page waits for the index before it is shown without the parts that need it.
const INDEX_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the routes of the pages and their assets, and the fallback for unknown paths.
pub(super) fn routes(site: &Arc<Site>) -> Router<Arc<Site>> {
    Router::new()
        .route("/", get(home::home))
        .route("/blocks", get(blocks::blocks))
        .route("/forks", get(forks::forks))
        .route("/peers", get(peers::peers))
        .route("/connect", get(connect::connect))
        .route("/faucet", get(faucet::form).post(faucet::submit))
        .route("/block/{id}", get(block::block))
        .route("/tx/{txid}", get(transaction::transaction))
        .route("/address/{address}", get(address::address))
        .route("/search", get(search::search))
        .merge(assets::routes())
        .fallback(error::unknown)
        .layer(map_response_with_state(Arc::clone(site), error::render))
}

/// Waits briefly for the index to cover all branches.
async fn index_of(site: &Site) -> Result<Branch, RequestError> {
    let deadline = Instant::now() + INDEX_TIMEOUT;
    site.index.synced(Scope::AllBranches, deadline).await
}

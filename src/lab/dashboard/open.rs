//! `/open/TICKET`: exchanges a [ticket](super::ticket) for the token.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use axum::extract::{ConnectInfo, Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use tokio::task::spawn_blocking;

use super::site::Site;
use super::ticket::is_own_connection;

/// `GET /open/TICKET`: redirects to the dashboard with the control token, if the one-time ticket is
/// valid and the client is the lab's own user.
pub(super) async fn open(
    State(site): State<Arc<Site>>,
    ConnectInfo(client): ConnectInfo<SocketAddr>,
    Path(given): Path<String>,
) -> Response {
    let ticket = site.ticket.clone();
    let listen = site.endpoint.listen;
    let is_allowed = move || listen.is_some_and(|server| is_own_connection(client, server));
    let redeemed = spawn_blocking(move || ticket.redeem(&given, Instant::now(), is_allowed));
    // If the check has panicked, access is denied.
    if redeemed.await.unwrap_or(false) {
        return Redirect::to(&format!("../#token={}", site.endpoint.token)).into_response();
    }
    let text = "This link works only once, for the user who started the lab. Open the URL that \
                `quarry network status` prints.\n";
    (StatusCode::FORBIDDEN, text).into_response()
}

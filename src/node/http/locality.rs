//! Decides whether a request comes from this machine.

use std::net::SocketAddr;

use axum::extract::{ConnectInfo, Request};

/// Headers that a reverse proxy adds.
const PROXY_HEADERS: [&str; 6] = [
    "forwarded",
    "via",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-proto",
    "x-real-ip",
];

/// Returns true if the client has a loopback address, and no proxy has marked the request.
pub fn is_local(request: &Request) -> bool {
    let client = request.extensions().get::<ConnectInfo<SocketAddr>>();
    let headers = request.headers();
    client.is_some_and(|client| client.ip().to_canonical().is_loopback())
        && !PROXY_HEADERS.iter().any(|name| headers.contains_key(*name))
}

//! Decides where a request comes from.

use std::net::{IpAddr, SocketAddr};

use axum::extract::{ConnectInfo, Request};
use quarry_core::os::pod::is_replica;

pub(super) const FORWARDED_FOR: &str = "x-forwarded-for";

/// Headers that a reverse proxy adds.
const PROXY_HEADERS: [&str; 6] =
    ["forwarded", "via", FORWARDED_FOR, "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];

/// Returns the client's address. A Compose replica believes `X-Forwarded-For`, because other machines
/// reach it only through the entrance, which sets that header.
pub fn client_ip(request: &Request) -> Option<IpAddr> {
    let header = request.headers().get(FORWARDED_FOR);
    let forwarded = header.filter(|_| is_replica());
    let forwarded = forwarded.and_then(|it| it.to_str().ok()?.parse().ok());
    let peer = request.extensions().get::<ConnectInfo<SocketAddr>>();
    Some(forwarded.or(peer.map(|it| it.ip()))?.to_canonical())
}

/// Returns true if the client has a loopback address, and no proxy has marked the request.
pub fn is_local(request: &Request) -> bool {
    let client = request.extensions().get::<ConnectInfo<SocketAddr>>();
    let headers = request.headers();
    client.is_some_and(|client| client.ip().to_canonical().is_loopback())
        && !PROXY_HEADERS.iter().any(|name| headers.contains_key(*name))
}

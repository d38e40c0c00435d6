//! Decides where a request comes from.

use std::net::{IpAddr, SocketAddr};

use axum::extract::{ConnectInfo, Request};
use axum::http::Version;
use quarry_core::os::pod::is_replica;

pub(super) const FORWARDED_FOR: &str = "x-forwarded-for";

/// Headers that a reverse proxy adds.
const PROXY_HEADERS: [&str; 6] =
    ["forwarded", "via", FORWARDED_FOR, "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];

/// Returns the client's address, which is normally that of the TCP peer.
///
/// A node that runs as a replica under Docker Compose trusts `X-Forwarded-For` instead. Other
/// machines reach it only through the forwarder (`quarry entrance`), which sets that header.
pub fn client_ip(request: &Request) -> Option<IpAddr> {
    let ip = trusted_forwarded_ip(request).or_else(|| peer_ip(request))?;
    Some(ip.to_canonical())
}

/// Returns true if the client has a loopback address, and the request shows no sign of a proxy.
pub fn is_local(request: &Request) -> bool {
    let is_loopback = peer_ip(request).is_some_and(|ip| ip.to_canonical().is_loopback());
    let has_proxy_header = PROXY_HEADERS.iter().any(|name| request.headers().contains_key(*name));
    // By default nginx adds no header, but before version 1.29.7 it uses HTTP/1.0.
    let is_proxied = has_proxy_header || request.version() == Version::HTTP_10;
    is_loopback && !is_proxied
}

/// Returns the address in `X-Forwarded-For`, if it is valid and this node trusts that header.
fn trusted_forwarded_ip(request: &Request) -> Option<IpAddr> {
    let header = request.headers().get(FORWARDED_FOR)?;
    if !is_replica() {
        return None;
    }
    header.to_str().ok()?.parse().ok()
}

/// Returns the address of the other end of the TCP connection.
fn peer_ip(request: &Request) -> Option<IpAddr> {
    let ConnectInfo(address) = request.extensions().get::<ConnectInfo<SocketAddr>>()?;
    Some(address.ip())
}

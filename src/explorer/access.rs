//! Access rules of the API: cross-origin requests (CORS) and broadcasting.

use std::str::FromStr;

use axum::extract::Request;
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ORIGIN, VARY,
};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode};

use crate::error::RequestError;

/// A web origin whose pages may use the API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CorsOrigin {
    /// `*`
    Any,
    /// `scheme://host[:port]`, as a browser sends it.
    Named(String),
}

impl FromStr for CorsOrigin {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let origin = text.trim().to_ascii_lowercase();
        let origin = origin.strip_suffix('/').unwrap_or(&origin);
        let is_host = |host: &str| host.parse::<Authority>().is_ok() && !host.contains(['@', '*']);
        match origin.split_once("://") {
            None if origin == "*" => Ok(Self::Any),
            Some((scheme, host)) if !scheme.is_empty() && is_host(host) => {
                // Browsers omit the default port.
                let default_port = if scheme == "https" { ":443" } else { ":80" };
                let origin = origin.strip_suffix(default_port).unwrap_or(origin);
                Ok(Self::Named(origin.to_owned()))
            }
            Some(_) | None => {
                Err("expected an origin without a path, such as http://localhost:5173, or *"
                    .to_owned())
            }
        }
    }
}

/// The permission for a page of another origin to use the API.
#[derive(Debug, Clone)]
pub(super) struct Grant {
    origin: HeaderValue,
    /// Whether `--esplora-cors` or `--allow-host` names the origin, or it is the explorer's own.
    /// Otherwise only `*` allows it.
    is_named: bool,
}

impl Grant {
    /// Adds the headers that let the page read a response.
    pub(super) fn add_headers(self, headers: &mut HeaderMap) {
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, self.origin);
        for (name, value) in [
            (ACCESS_CONTROL_ALLOW_METHODS, "GET, POST"),
            (ACCESS_CONTROL_ALLOW_HEADERS, "Content-Type"),
            (VARY, "Origin"),
        ] {
            headers.insert(name, HeaderValue::from_static(value));
        }
    }
}

/// Returns the CORS grant for a request, if the request is for the API and comes from an allowed
/// origin. A page that the host policy takes for the explorer's own gets one too, because it may be
/// an application on another port of the proxy's host.
pub(super) fn cross_origin(
    allowed: &[CorsOrigin],
    request: &Request,
    is_own_page: bool,
) -> Option<Grant> {
    let origin = request.headers().get(ORIGIN)?;
    let is_named = allowed.contains(&CorsOrigin::Named(origin.to_str().ok()?.to_owned()));
    let is_allowed = is_named || allowed.contains(&CorsOrigin::Any);
    let is_for_api = request.uri().path().starts_with("/api/");
    (is_allowed && is_for_api)
        .then(|| Grant { origin: origin.clone(), is_named: is_named || is_own_page })
}

/// Whether a request comes from a page whose origin is allowed only by `*`.
pub(super) fn is_from_unnamed_origin(request: &Request) -> bool {
    request.extensions().get::<Grant>().is_some_and(|grant| !grant.is_named)
}

/// The clients that may broadcast transactions and use the faucet of regtest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum BroadcastPolicy {
    /// Clients on this machine, except for pages whose origin is allowed only by `*`.
    #[default]
    Loopback,
    /// Every client that may use the API.
    All,
    /// No client.
    None,
}

impl FromStr for BroadcastPolicy {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "loopback" => Ok(Self::Loopback),
            "all" => Ok(Self::All),
            "none" => Ok(Self::None),
            _ => Err("expected loopback, all or none".to_owned()),
        }
    }
}

impl BroadcastPolicy {
    /// Fails with 403 unless the sender of `request` may broadcast.
    pub(super) fn check(self, request: &Request) -> Result<(), RequestError> {
        let is_local = quarry_http::is_local(request);
        let message = match self {
            Self::None => "Broadcasting is disabled by --esplora-broadcast none.",
            Self::Loopback if !is_local => {
                "Only loopback clients may broadcast, and not through a proxy or over HTTP/1.0, \
                 which nginx uses; start the node with --esplora-broadcast all to allow others."
            }
            Self::Loopback if is_from_unnamed_origin(request) => {
                "This page may only read; name its origin with --esplora-cors to let it broadcast."
            }
            Self::Loopback | Self::All => return Ok(()),
        };
        Err(RequestError::new(StatusCode::FORBIDDEN, message))
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use axum::extract::ConnectInfo;

    use super::*;

    #[test]
    fn only_loopback_clients_broadcast_by_default() {
        for (client, is_local) in [
            ("127.0.0.1:9", true),
            ("[::1]:9", true),
            ("[::ffff:127.0.0.1]:9", true),
            ("192.0.2.1:9", false),
            ("[2001:db8::1]:9", false),
        ] {
            let mut request = Request::default();
            let client: SocketAddr = client.parse().unwrap();
            request.extensions_mut().insert(ConnectInfo(client));
            assert_eq!(BroadcastPolicy::default().check(&request).is_ok(), is_local);
            assert!(BroadcastPolicy::All.check(&request).is_ok());
            assert!(BroadcastPolicy::None.check(&request).is_err());
        }
    }

    #[test]
    fn origins_are_normalised_to_what_browsers_send() {
        for (text, origin) in [
            ("HTTP://Localhost:5173/", "http://localhost:5173"),
            ("https://a.example:443", "https://a.example"),
            ("http://a.example:8080", "http://a.example:8080"),
        ] {
            assert_eq!(text.parse(), Ok(CorsOrigin::Named(origin.to_owned())));
        }
        for text in ["", "null", "localhost:5173", "http://a/b", "http://*.a"] {
            assert!(text.parse::<CorsOrigin>().is_err(), "{text}");
        }
    }
}

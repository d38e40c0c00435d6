//! Validation of the `Host` and `Origin` headers, against DNS rebinding and cross-site requests.
//!
//! Any web page can make a browser send requests to a local port. With DNS rebinding, the page's
//! own host name resolves to 127.0.0.1, so the browser also lets the page read the responses. Such
//! a request carries the page's name in `Host`, so names that are not configured are rejected. IP
//! addresses cannot be rebound and are always allowed.

use std::net::IpAddr;

use axum::http::header::{HOST, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName};
use quarry_core::util::input::excerpt;

/// The host names that a server accepts in addition to `localhost` and IP addresses.
#[derive(Debug, Clone, Default)]
pub struct HostPolicy {
    names: Vec<String>,
}

/// The reason why [`HostPolicy`] rejected a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HostRejection {
    /// The `Host` header is missing, repeated, or not of the form `name[:port]`.
    #[error("the Host header is missing or malformed")]
    BadHost,
    /// The `Host` header names a host that is not allowed.
    #[error(
        "host name '{0}' is not allowed; connect by IP address, or start the server with \
         --allow-host {0}"
    )]
    ForeignHost(String),
    /// The `Origin` header names another site.
    #[error("cross-origin requests are not allowed")]
    ForeignOrigin,
}

impl HostPolicy {
    /// Allows `names` (case-insensitive, without port) in addition to `localhost` and IP addresses.
    pub fn new(names: impl IntoIterator<Item = String>) -> Self {
        Self { names: names.into_iter().map(|name| name.to_ascii_lowercase()).collect() }
    }

    /// Checks the `Host` and `Origin` headers of a request.
    ///
    /// # Errors
    /// Returns a [`HostRejection`], to which the caller should respond with status 403.
    pub fn check(&self, headers: &HeaderMap) -> Result<(), HostRejection> {
        let host = single_header(headers, &HOST)?.ok_or(HostRejection::BadHost)?;
        let authority: Authority = host.parse().map_err(|_| HostRejection::BadHost)?;
        // `Authority` accepts `user@host`, which is not valid in a `Host` header.
        if host.contains('@') {
            return Err(HostRejection::BadHost);
        }
        if !self.is_allowed(authority.host()) {
            return Err(HostRejection::ForeignHost(excerpt(authority.host())));
        }

        let origin = single_header(headers, &ORIGIN).map_err(|_| HostRejection::ForeignOrigin)?;
        if origin.is_some_and(|origin| !is_same_origin(origin, host)) {
            return Err(HostRejection::ForeignOrigin);
        }
        Ok(())
    }

    /// Whether `host`, which has no port, is an IP address, a `localhost` name or a configured
    /// name.
    fn is_allowed(&self, host: &str) -> bool {
        let without_brackets = host.trim_start_matches('[').trim_end_matches(']');
        let name = host.to_ascii_lowercase();
        without_brackets.parse::<IpAddr>().is_ok()
            || name == "localhost"
            || name.ends_with(".localhost")
            || self.names.contains(&name)
    }
}

/// Returns the header's value, if present. Fails if the header is repeated or is not text.
fn single_header<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> Result<Option<&'a str>, HostRejection> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };
    if values.next().is_some() {
        return Err(HostRejection::BadHost);
    }
    value.to_str().map(Some).map_err(|_| HostRejection::BadHost)
}

/// Whether `origin` names the same host and port as the `Host` header, with any scheme. The origin
/// `null`, which browsers send for sandboxed pages and local files, never matches.
fn is_same_origin(origin: &str, host: &str) -> bool {
    origin.split_once("://").is_some_and(|(_, authority)| authority.eq_ignore_ascii_case(host))
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;

    fn check(host: &[&str], origin: Option<&str>) -> Result<(), HostRejection> {
        let mut headers = HeaderMap::new();
        for host in host {
            headers.append(HOST, HeaderValue::from_str(host).expect("test headers are text"));
        }
        if let Some(origin) = origin {
            headers.append(ORIGIN, HeaderValue::from_str(origin).expect("test headers are text"));
        }
        HostPolicy::new(["Node".to_owned()]).check(&headers)
    }

    #[test]
    fn allows_ip_addresses_localhost_and_configured_names() {
        for host in [
            "127.0.0.1:7668",
            "localhost",
            "LOCALHOST:1",
            "[::1]:7668",
            "10.0.0.7:80",
            "node:7668",
            "a.localhost",
        ] {
            assert_eq!(check(&[host], None), Ok(()), "{host}");
        }
    }

    #[test]
    fn rejects_unknown_and_malformed_hosts() {
        for host in [
            "evil.example",
            "evil.example:7668",
            "localhost.evil.example",
            "127.0.0.1.evil.example",
            "node.evil",
        ] {
            assert!(matches!(check(&[host], None), Err(HostRejection::ForeignHost(_))), "{host}");
        }
        for hosts in
            [&[][..], &[""], &["localhost", "localhost"], &["a@localhost"], &["local host"]]
        {
            assert_eq!(check(hosts, None), Err(HostRejection::BadHost), "{hosts:?}");
        }
    }

    #[test]
    fn rejection_names_the_flag_that_allows_the_host() {
        let message = check(&["lab.example:80"], None).unwrap_err().to_string();
        assert!(message.ends_with("--allow-host lab.example"), "{message}");
    }

    #[test]
    fn rejects_cross_origin_requests() {
        assert_eq!(check(&["127.0.0.1:7668"], Some("http://127.0.0.1:7668")), Ok(()));
        for origin in [
            "null",
            "",
            "http://evil.example",
            "http://127.0.0.1:7669",
            "http://127.0.0.1",
            "127.0.0.1:7668",
        ] {
            assert_eq!(
                check(&["127.0.0.1:7668"], Some(origin)),
                Err(HostRejection::ForeignOrigin),
                "{origin}"
            );
        }
    }
}

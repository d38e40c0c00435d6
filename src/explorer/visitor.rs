//! The address at which a visitor reaches the explorer.
//!
//! A client can claim any address. The claim affects only the response to that client, so it must
//! never decide what the client may do.

use std::net::{IpAddr, SocketAddr};

use axum::extract::{ConnectInfo, Request};
use axum::http::header::FORWARDED;
use axum::http::uri::Authority;
use quarry_http::{HostPolicy, Visited};

/// The header in which a page's script sends `location.origin`. A proxy may replace `Host` without
/// a trace, as nginx does by default, and then only the browser knows the address.
const BROWSER_ORIGIN: &str = "x-explorer-origin";

/// The scheme, host and port that a visitor uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Visitor {
    /// The explorer's URL, without a slash at the end.
    pub(super) origin: String,
    /// A name, an IPv4 address, or an IPv6 address in brackets.
    pub(super) host: String,
    pub(super) port: u16,
    /// Whether the connection comes from the node's machine, as it does if a proxy runs there.
    pub(super) is_local_connection: bool,
}

impl Visitor {
    /// Returns `None` if the address is unknown, as for a viewer of a lab's dashboard. The
    /// dashboard relays requests anonymously, and its `Host` is the node's internal address.
    pub(super) fn of(hosts: &HostPolicy, request: &Request) -> Option<Self> {
        let headers = request.headers();
        if headers.get(FORWARDED).is_some_and(|value| value == "for=unknown") {
            return None;
        }
        let reported = headers.get(BROWSER_ORIGIN).and_then(|value| value.to_str().ok());
        let mut visitor = reported.and_then(Self::at).or_else(|| {
            let Visited { scheme, authority } = hosts.visited(headers)?;
            Self::at(&format!("{scheme}://{authority}"))
        })?;
        let peer = request.extensions().get::<ConnectInfo<SocketAddr>>();
        visitor.is_local_connection =
            peer.is_some_and(|peer| peer.ip().to_canonical().is_loopback());
        Some(visitor)
    }

    /// Parses `SCHEME://HOST[:PORT]`.
    pub(super) fn at(origin: &str) -> Option<Self> {
        let (default_port, authority) = match origin.split_once("://")? {
            ("http", authority) => (80, authority),
            ("https", authority) => (443, authority),
            _ => return None,
        };
        // The text goes into shell commands and Python code, and a URI allows `$`, `;` and quotes.
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || ".-_:[]".contains(letter);
        if !authority.chars().all(is_plain) {
            return None;
        }
        let authority: Authority = authority.parse().ok()?;
        Some(Self {
            origin: origin.to_owned(),
            host: authority.host().to_ascii_lowercase(),
            port: authority.port_u16().unwrap_or(default_port),
            is_local_connection: false,
        })
    }

    /// Returns the host without the brackets of an IPv6 address.
    pub(super) fn bare_host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }

    /// Returns the host's IP address, unless the host is a name.
    pub(super) fn ip(&self) -> Option<IpAddr> {
        self.bare_host().parse().ok()
    }

    /// Whether the host is the visitor's own machine, from which a tunnel may lead to the node.
    pub(super) fn is_loopback(&self) -> bool {
        match self.ip() {
            Some(ip) => ip.is_loopback() || ip.is_unspecified(),
            None => self.host == "localhost" || self.host.ends_with(".localhost"),
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;
    use axum::http::header::HOST;

    use super::*;

    #[test]
    fn origin_comes_from_the_browser_then_a_proxy_then_the_host_header() {
        let hosts = HostPolicy::new(["a.example".to_owned()]);
        let upstream = Some("http://127.0.0.1:7669");
        let proxy = [("x-forwarded-proto", "https"), ("x-forwarded-host", "a.example, inner")];
        let browser = ("x-explorer-origin", "https://a.example:8443");
        for (added, origin) in [
            (&[][..], upstream),
            (&proxy, Some("https://a.example")),
            (&[proxy[1], browser], Some("https://a.example:8443")),
            (&[("x-explorer-origin", "http://a';$(b)")], upstream),
            (&[("x-explorer-origin", "javascript://a")], upstream),
            (&[("forwarded", "for=unknown")], None),
        ] {
            let mut request = Request::default();
            let headers = request.headers_mut();
            headers.insert(HOST, HeaderValue::from_static("127.0.0.1:7669"));
            for (name, value) in added {
                headers.insert(*name, HeaderValue::from_static(value));
            }
            let visitor = Visitor::of(&hosts, &request);
            assert_eq!(visitor.map(|visitor| visitor.origin).as_deref(), origin, "{added:?}");
        }
    }
}

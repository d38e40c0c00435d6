//! Validation of the `Host` and `Origin` headers, against DNS rebinding and cross-site requests.
//!
//! Any web page can make a browser send requests to a local port. With DNS rebinding, the page's
//! own host name resolves to 127.0.0.1, so the browser also lets the page read the responses. Such
//! a request carries the page's name in `Host`, so names that are not configured are rejected. IP
//! addresses cannot be rebound and are always allowed.
//!
//! A reverse proxy may replace `Host` with the server's address. `Origin` then has the only name that
//! the browser has used, so the same rule applies to that name.

use std::net::IpAddr;

use axum::http::header::{HOST, ORIGIN};
use axum::http::uri::{Authority, Scheme};
use axum::http::{HeaderMap, Method, Request};
use itertools::Itertools;
use quarry_core::util::input::excerpt;

/// The host names that a server accepts in addition to `localhost` and IP addresses.
#[derive(Debug, Clone, Default)]
pub struct HostPolicy {
    names: Vec<String>,
}

/// The reason why [`HostPolicy`] rejected a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HostRejection {
    /// The `Host` header is repeated, or not of the form `name[:port]`.
    #[error("the Host header is malformed")]
    BadHost,
    /// The `Host` header names a host that is not allowed.
    #[error(
        "host name '{0}' is not allowed; connect by IP address, or start the server with \
         --allow-host {0}"
    )]
    ForeignHost(String),
    /// The `Origin` header names another site.
    #[error(
        "the request comes from a page of another origin, '{0}'; a proxy's host counts as this \
         server's own only if --allow-host names it"
    )]
    ForeignOrigin(String),
}

/// The scheme and the host under which a client has reached the server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Visited {
    /// `https` if a proxy says so, and otherwise `http`.
    pub scheme: Scheme,
    /// An allowed host, with the port if the client has named one.
    pub authority: Authority,
}

impl HostPolicy {
    /// Allows `names` (case-insensitive, without port) in addition to `localhost` and IP addresses.
    pub fn new(names: impl IntoIterator<Item = String>) -> Self {
        Self { names: names.into_iter().collect() }
    }

    /// Checks the `Host` and `Origin` headers of a request.
    ///
    /// # Errors
    /// Returns a [`HostRejection`], to which the caller should respond with status 403.
    pub fn check<B>(&self, request: &Request<B>) -> Result<(), HostRejection> {
        let headers = request.headers();
        let host = host_of(headers)?;
        if let Some(host) = &host
            && !self.is_allowed(host.host())
        {
            return Err(HostRejection::ForeignHost(excerpt(host.host())));
        }

        // Browsers send `Origin` for a module script. The scripts are public, and without them a
        // page behind a proxy that is not allowed would stay blank, instead of showing the error.
        let extension = request.uri().path().rsplit_once('.').map(|(_, extension)| extension);
        if request.method() == Method::GET && extension == Some("js") {
            return Ok(());
        }
        for origin in headers.get_all(ORIGIN) {
            let origin = String::from_utf8_lossy(origin.as_bytes());
            if !host.as_ref().is_some_and(|host| self.is_own_origin(&origin, host, headers)) {
                return Err(HostRejection::ForeignOrigin(excerpt(&origin)));
            }
        }
        Ok(())
    }

    /// Returns where the client has sent a request, as far as the headers show it. If a proxy
    /// replaces `Host` and adds no `X-Forwarded-Host`, as nginx does by default, this is the address
    /// that the proxy uses.
    pub fn visited(&self, headers: &HeaderMap) -> Option<Visited> {
        // Each proxy of a chain may append its own value.
        let first = |name: &str| headers.get(name)?.to_str().ok()?.split(',').next();
        let authority = ["x-forwarded-host", "host"]
            .into_iter()
            .filter_map(|name| parse_authority(first(name)?))
            .find(|authority| self.is_allowed(authority.host()))?;
        let is_https = first("x-forwarded-proto") == Some("https");
        let scheme = if is_https { Scheme::HTTPS } else { Scheme::HTTP };
        Some(Visited { scheme, authority })
    }

    /// Whether the page at `origin` is one of this server's. The origin `null`, which browsers send
    /// for sandboxed pages and local files, never is.
    fn is_own_origin(&self, origin: &str, host: &Authority, headers: &HeaderMap) -> bool {
        let Some(page) = origin.split_once("://").and_then(|(_, page)| parse_authority(page))
        else {
            return false;
        };
        if page == *host {
            return true;
        }
        // Either the page is foreign, or a proxy has changed `Host`. A browser says which, but only
        // over HTTPS and to loopback.
        if let Some(site) = headers.get("sec-fetch-site") {
            return site == "same-origin" && self.is_allowed(page.host());
        }
        // Anyone can serve a page at an IP address, so only a configured host counts here.
        let is_other_port = page.host().eq_ignore_ascii_case(host.host()) && host.port().is_some();
        self.is_configured(page.host()) && !is_other_port
    }

    /// Whether `host`, which has no port, is an IP address, a `localhost` name or a configured
    /// name.
    fn is_allowed(&self, host: &str) -> bool {
        let name = host.to_ascii_lowercase();
        without_brackets(host).parse::<IpAddr>().is_ok()
            || name == "localhost"
            || name.ends_with(".localhost")
            || self.is_configured(host)
    }

    fn is_configured(&self, host: &str) -> bool {
        let host = without_brackets(host);
        self.names.iter().any(|name| without_brackets(name).eq_ignore_ascii_case(host))
    }
}

/// Returns the `Host` header. It is optional in HTTP/1.0, and the health checks of load balancers
/// omit it. Browsers never do.
fn host_of(headers: &HeaderMap) -> Result<Option<Authority>, HostRejection> {
    let host = headers.get_all(HOST).iter().at_most_one().map_err(|_| HostRejection::BadHost)?;
    host.map(|host| host.to_str().ok().and_then(parse_authority).ok_or(HostRejection::BadHost))
        .transpose()
}

/// Parses `host[:port]`.
fn parse_authority(text: &str) -> Option<Authority> {
    // `Authority` also accepts `user@host`.
    text.parse().ok().filter(|_| !text.contains('@'))
}

/// Removes the brackets around an IPv6 address.
fn without_brackets(host: &str) -> &str {
    host.trim_start_matches('[').trim_end_matches(']')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy() -> HostPolicy {
        HostPolicy::new(["Node", "192.0.2.7"].map(str::to_owned))
    }

    fn request(method: Method, path: &str, headers: &[(&str, &str)]) -> Request<()> {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).unwrap()
    }

    fn check(hosts: &[&str], origin: Option<&str>) -> Result<(), HostRejection> {
        let mut headers: Vec<_> = hosts.iter().map(|host| ("Host", *host)).collect();
        headers.extend(origin.map(|origin| ("Origin", origin)));
        policy().check(&request(Method::POST, "/", &headers))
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
        for hosts in [&[""][..], &["localhost", "localhost"], &["a@localhost"], &["local host"]] {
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
                Err(HostRejection::ForeignOrigin(origin.to_owned())),
                "{origin}"
            );
        }
    }

    #[test]
    fn only_a_client_without_an_origin_may_omit_the_host() {
        assert_eq!(check(&[], None), Ok(()));
        assert!(check(&[], Some("http://node")).is_err());
    }

    #[test]
    fn page_behind_a_proxy_needs_a_configured_host() {
        for (host, origin, is_own) in [
            ("127.0.0.1:7669", "https://node", true),
            ("127.0.0.1:7669", "http://node:8080", true),
            ("127.0.0.1:7669", "http://192.0.2.7", true),
            // nginx's `$host` has no port.
            ("node", "http://node:8080", true),
            ("node:7669", "http://node:3000", false),
            ("127.0.0.1:7669", "http://192.0.2.8", false),
            ("127.0.0.1:7669", "http://localhost:3000", false),
            ("127.0.0.1:7669", "http://node.evil.example", false),
            ("127.0.0.1:7669", "http://evil.example@node", false),
        ] {
            assert_eq!(check(&[host], Some(origin)).is_ok(), is_own, "{host} {origin}");
        }
    }

    #[test]
    fn browser_decides_whether_a_page_of_an_allowed_host_is_foreign() {
        for (origin, site, is_own) in [
            ("http://localhost:8080", "same-origin", true),
            ("https://node", "same-origin", true),
            ("http://localhost:3000", "same-site", false),
            ("https://node:3000", "same-site", false),
            ("https://node", "cross-site", false),
            // DNS rebinding to the proxy.
            ("http://evil.example", "same-origin", false),
        ] {
            let headers =
                [("Host", "127.0.0.1:7669"), ("Origin", origin), ("Sec-Fetch-Site", site)];
            let checked = policy().check(&request(Method::POST, "/", &headers));
            assert_eq!(checked.is_ok(), is_own, "{origin} {site}");
        }
    }

    #[test]
    fn any_origin_may_load_a_script_of_an_allowed_host() {
        for (method, path, host, is_accepted) in [
            (Method::GET, "/live.js", "localhost", true),
            (Method::GET, "/live.js", "evil.example", false),
            (Method::GET, "/api/status?.js", "localhost", false),
            (Method::POST, "/wallet/a.js", "localhost", false),
        ] {
            let request = request(method, path, &[("Host", host), ("Origin", "http://192.0.2.8")]);
            assert_eq!(policy().check(&request).is_ok(), is_accepted, "{path} {host}");
        }
    }

    #[test]
    fn visited_host_is_the_forwarded_one_if_that_is_allowed() {
        for (header, expected) in [
            (("Via", "1.1 proxy"), "http://127.0.0.1:7669"),
            (("X-Forwarded-Proto", "https"), "https://127.0.0.1:7669"),
            (("X-Forwarded-Proto", "javascript"), "http://127.0.0.1:7669"),
            (("X-Forwarded-Host", "node:8080, inner"), "http://node:8080"),
            (("X-Forwarded-Host", "evil.example"), "http://127.0.0.1:7669"),
        ] {
            let request = request(Method::GET, "/", &[("Host", "127.0.0.1:7669"), header]);
            let Visited { scheme, authority } = policy().visited(request.headers()).unwrap();
            assert_eq!(format!("{scheme}://{authority}"), expected);
        }
    }
}

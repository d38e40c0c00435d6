//! A name or address at which nodes serve RPC.

use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::str::FromStr;

use quarry_core::util::input::clean;

/// The default RPC port of a node.
const DEFAULT_PORT: u16 = 7668;

/// A host and a port. Each address of the host is one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    host: String,
    port: u16,
}

impl Target {
    pub(crate) fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        Ok((self.host.as_str(), self.port).to_socket_addrs()?.collect())
    }
}

impl FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = clean(text);
        let is_name = |host: &str| {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
            // The resolver would read a bare number, such as a port, as an IPv4 address.
            host.chars().all(is_allowed) && host.chars().any(|c| c.is_ascii_alphabetic())
        };
        let bare = text.trim_start_matches('[').trim_end_matches(']');
        let parsed = if let Ok(address) = text.parse::<SocketAddr>() {
            Some((address.ip().to_string(), address.port()))
        } else if bare.parse::<IpAddr>().is_ok() || is_name(text) {
            Some((bare.to_owned(), DEFAULT_PORT))
        } else {
            let parts = text.split_once(':').filter(|(host, _)| is_name(host));
            parts.and_then(|(host, port)| Some((host.to_owned(), port.parse().ok()?)))
        };
        match parsed {
            Some((host, port @ 1..)) => Ok(Self { host, port }),
            _ => {
                Err("expected HOST or HOST:PORT, such as node.example or 192.0.2.7:7668".to_owned())
            }
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_is_optional_and_other_forms_are_rejected() {
        for (text, shown) in [
            ("node", "node:7668"),
            (" quarry.lab.svc:9000 ", "quarry.lab.svc:9000"),
            ("192.0.2.7", "192.0.2.7:7668"),
            ("::1", "[::1]:7668"),
            ("[::1]", "[::1]:7668"),
            ("[::1]:9000", "[::1]:9000"),
        ] {
            assert_eq!(text.parse::<Target>().unwrap().to_string(), shown);
        }
        for text in ["", "7668", "node:", "node:0", "node:70000", "http://node", "a:b@node"] {
            assert!(text.parse::<Target>().is_err(), "{text}");
        }
    }
}

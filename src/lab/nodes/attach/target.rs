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

fn is_host_name(host: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    // The resolver would read a bare number, such as a port, as an IPv4 address.
    host.chars().all(is_allowed) && host.chars().any(|c| c.is_ascii_alphabetic())
}

/// Splits `HOST` or `HOST:PORT` into a host and a port.
fn split_host_and_port(text: &str) -> Option<(String, u16)> {
    if let Ok(address) = text.parse::<SocketAddr>() {
        return Some((address.ip().to_string(), address.port()));
    }
    let unbracketed = text.trim_start_matches('[').trim_end_matches(']');
    if unbracketed.parse::<IpAddr>().is_ok() || is_host_name(text) {
        return Some((unbracketed.to_owned(), DEFAULT_PORT));
    }
    let (host, port) = text.split_once(':')?;
    let port = port.parse().ok()?;
    is_host_name(host).then(|| (host.to_owned(), port))
}

impl FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match split_host_and_port(clean(text)) {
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

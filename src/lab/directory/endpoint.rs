//! `lab.json`: the URL and the token of a running lab.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use quarry_core::os::files::{Readers, write_atomic};
use quarry_core::os::interfaces::own_addresses;
use quarry_sim::error::LabError;
use serde::{Deserialize, Serialize};

/// The contents of `lab.json`: how to reach a running lab.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Endpoint {
    pub pid: u32,
    pub chain: String,
    /// The dashboard's URL, with a trailing slash.
    pub url: String,
    /// The secret that a client needs to control the lab.
    pub token: String,
    /// The address on which the dashboard listens.
    #[serde(default)]
    pub listen: Option<SocketAddr>,
    /// Whether the user has supplied the token. Such a token outlasts this lab, and must therefore
    /// stay out of its output.
    #[serde(skip)]
    pub(crate) is_token_given: bool,
}

/// Returns the address at which this machine reaches a server that listens on `address`.
pub(crate) fn reachable(mut address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        IpAddr::V4(_) | IpAddr::V6(_) => {}
    }
    address
}

/// Returns the address at which other machines reach a wildcard listener, preferably with IPv4.
fn external_address(listen: IpAddr) -> Option<IpAddr> {
    let best = own_addresses().into_iter().min_by_key(IpAddr::is_ipv6);
    best.filter(|ip| ip.is_ipv4() || listen.is_ipv6())
}

impl Endpoint {
    /// Writes `lab.json`, which only the user can read because it holds the token.
    pub(crate) fn publish(&self, path: &Path) -> Result<(), LabError> {
        serde_json::to_vec_pretty(self)
            .map_err(io::Error::other)
            .and_then(|bytes| write_atomic(path, &bytes, Readers::Owner))
            .map_err(LabError::file("write", path))
    }

    /// Returns the URL that enables the dashboard's controls. Browsers send a fragment to no server.
    pub fn control_url(&self) -> String {
        format!("{}#token={}", self.url, self.token)
    }

    /// Returns the URL that the lab itself prints, which may end up in a log.
    pub fn printed_url(&self) -> String {
        if self.is_token_given { self.url.clone() } else { self.control_url() }
    }

    /// Returns the URL at which other machines can watch, unless the dashboard listens on loopback.
    /// If this machine has no such address, the URL has a placeholder for the address.
    pub fn share_url(&self) -> Option<String> {
        let listen = self.listen.filter(|listen| !listen.ip().is_loopback())?;
        if !listen.ip().is_unspecified() {
            return Some(self.url.clone());
        }
        let port = listen.port();
        Some(match external_address(listen.ip()) {
            Some(ip) => format!("http://{}/", SocketAddr::new(ip, port)),
            None => format!("http://YOUR-IP:{port}/"),
        })
    }

    /// Returns the value of the `Authorization` header for a request to the lab.
    pub(crate) fn bearer(&self) -> String {
        format!("Bearer {}", self.token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_dashboard_that_others_can_reach_has_a_url_to_share() {
        let share_url = |listen: &str| {
            let listen = listen.parse().unwrap();
            let endpoint = Endpoint {
                pid: 1,
                chain: String::new(),
                url: format!("http://{}/", reachable(listen)),
                token: "secret".to_owned(),
                listen: Some(listen),
                is_token_given: false,
            };
            endpoint.share_url()
        };
        assert_eq!(share_url("127.0.0.1:7660"), None);
        assert_eq!(share_url("192.0.2.7:7660").unwrap(), "http://192.0.2.7:7660/");
        let url = share_url("0.0.0.0:7660").unwrap();
        assert!(url.ends_with(":7660/"), "{url}");
        assert!(!url.contains("//127.") && !url.contains("//0."), "{url}");
    }
}

//! Controls a running lab from another process, through the dashboard's HTTP API.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use ureq::http::{Response, StatusCode};

use super::action::{Action, Outcome};
use super::status::Status;
use super::{Lab, LabError};
use crate::os::files::{Readers, write_atomic};

/// Timeout for connecting, and for requests that the lab answers from memory.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The contents of `lab.json`: how to reach a running lab.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Remote {
    pub(crate) pid: u32,
    pub(super) chain: String,
    /// The dashboard's URL, with a trailing slash.
    pub(crate) url: String,
    pub(crate) token: String,
    /// The address on which the dashboard listens.
    #[serde(default)]
    pub(super) listen: Option<SocketAddr>,
    /// Whether the token outlasts this lab, and must therefore stay out of its output.
    #[serde(skip)]
    pub(super) is_token_given: bool,
}

/// Returns an HTTP client that ignores proxy variables and does not treat a status as an error.
pub(super) fn agent() -> ureq::Agent {
    let config = ureq::Agent::config_builder()
        .proxy(None)
        .http_status_as_error(false);
    config
        .max_redirects(0)
        .timeout_connect(Some(TIMEOUT))
        .build()
        .into()
}

/// Returns the address at which this machine reaches a server that listens on `address`.
pub(super) fn reachable(mut address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        IpAddr::V4(_) | IpAddr::V6(_) => {}
    }
    address
}

/// Returns this machine's address on its default route.
fn own_address(listen: IpAddr) -> Option<IpAddr> {
    // Connecting a UDP socket selects a route and sends nothing. Both addresses are reserved for
    // documentation, so only a default route leads to them.
    let source = |any: &str, outside: &str| {
        let socket = UdpSocket::bind(any).ok()?;
        socket.connect(outside).ok()?;
        Some(socket.local_addr().ok()?.ip()).filter(|ip| !ip.is_unspecified() && !ip.is_loopback())
    };
    match source("0.0.0.0:0", "203.0.113.1:9") {
        None if listen.is_ipv6() => source("[::]:0", "[2001:db8::1]:9"),
        found => found,
    }
}

impl Lab {
    pub(super) fn remote_file(&self) -> PathBuf {
        self.path().join("lab.json")
    }

    /// Finds the running lab. With `chain`, the lab must run on the chain of that name.
    pub(crate) fn find(&self, chain: Option<&str>) -> Result<Remote, LabError> {
        let datadir = self.datadir.path().to_owned();
        let not_running = || LabError::NotRunning(datadir.clone());
        let path = self.remote_file();
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(not_running()),
            read => read.map_err(LabError::io(format!("read {}", path.display())))?,
        };
        let remote: Remote = serde_json::from_slice(&bytes).map_err(|_| not_running())?;
        // A killed lab leaves its file, and a copied data directory has one. Neither is locked.
        if !self.is_locked().unwrap_or(false) {
            return Err(not_running());
        }
        // The process that holds the lock may not have replaced the file yet.
        let access = agent()
            .get(format!("{}api/access", remote.url))
            .header("Authorization", remote.bearer());
        let silent = |why: &str| {
            LabError::Remote(format!(
                "the network at {} (process {}) is running, but does not respond: {why}",
                remote.url, remote.pid
            ))
        };
        match access.config().timeout_global(Some(TIMEOUT)).build().call() {
            Ok(response) if response.status() == StatusCode::NO_CONTENT => {}
            Ok(response) if response.status() == StatusCode::SERVICE_UNAVAILABLE => {
                return Err(silent("it has too many connections; try again"));
            }
            Err(ureq::Error::Timeout(_)) => return Err(silent("the request timed out")),
            Err(ureq::Error::Io(error)) if error.kind() != io::ErrorKind::ConnectionRefused => {
                return Err(silent(&error.to_string()));
            }
            Ok(_) | Err(_) => return Err(not_running()),
        }
        match chain {
            Some(chain) if chain != remote.chain => Err(LabError::OtherChain {
                datadir,
                chain: chain.to_owned(),
            }),
            _ => Ok(remote),
        }
    }
}

impl Remote {
    /// Writes `lab.json`, which only the user can read because it holds the token.
    pub(super) fn publish(&self, lab: &Lab) -> Result<(), LabError> {
        let path = lab.remote_file();
        let written = serde_json::to_vec_pretty(self).map_err(io::Error::other);
        let written = written.and_then(|bytes| write_atomic(&path, &bytes, Readers::Owner));
        written.map_err(LabError::io(format!("write {}", path.display())))
    }

    /// Returns the URL that enables the dashboard's controls. Browsers send a fragment to no server.
    pub(crate) fn control_url(&self) -> String {
        format!("{}#token={}", self.url, self.token)
    }

    /// Returns the URL that the lab itself prints, which may end up in a log.
    pub(crate) fn printed_url(&self) -> String {
        if self.is_token_given {
            self.url.clone()
        } else {
            self.control_url()
        }
    }

    /// Returns the URL at which other machines can watch, unless the dashboard listens on loopback.
    /// If this machine has no default route, the URL has a placeholder for the address.
    pub(crate) fn share_url(&self) -> Option<String> {
        let listen = self.listen.filter(|listen| !listen.ip().is_loopback())?;
        let (ip, port) = (listen.ip(), listen.port());
        if !ip.is_unspecified() {
            return Some(self.url.clone());
        }
        Some(match own_address(ip) {
            Some(ip) => format!("http://{}/", SocketAddr::new(ip, port)),
            None => format!("http://YOUR-IP:{port}/"),
        })
    }

    pub(super) fn bearer(&self) -> String {
        format!("Bearer {}", self.token)
    }

    pub(crate) fn status(&self) -> Result<Status, LabError> {
        let request = agent().get(format!("{}api/status", self.url));
        self.read(
            request
                .header("Authorization", self.bearer())
                .config()
                .timeout_global(Some(TIMEOUT))
                .build()
                .call(),
        )
    }

    /// Applies an action. The lab bounds the time that it takes.
    pub(crate) fn apply(&self, action: &Action) -> Result<Outcome, LabError> {
        let body =
            serde_json::to_string(action).map_err(|error| LabError::invalid(error.to_string()))?;
        let request = agent().post(format!("{}api/action", self.url));
        self.read(
            request
                .header("Authorization", self.bearer())
                .content_type("application/json")
                .send(body),
        )
    }

    fn read<T: DeserializeOwned>(
        &self,
        response: Result<Response<ureq::Body>, ureq::Error>,
    ) -> Result<T, LabError> {
        let failed =
            |error: io::Error| LabError::io(format!("reach the network at {}", self.url))(error);
        let mut response = response.map_err(|error| failed(error.into_io()))?;
        let text = response
            .body_mut()
            .read_to_string()
            .map_err(|error| failed(error.into_io()))?;
        if response.status().is_success() {
            return serde_json::from_str(&text).map_err(|error| failed(error.into()));
        }
        let body: Value = serde_json::from_str(&text).unwrap_or_default();
        let message = body["error"].as_str().unwrap_or(text.trim()).to_owned();
        Err(match response.status() {
            StatusCode::BAD_REQUEST => LabError::Invalid(message),
            _ => LabError::Remote(message),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_dashboard_that_others_can_reach_has_a_url_to_share() {
        let share_url = |listen: &str| {
            let listen = listen.parse().unwrap();
            let remote = Remote {
                pid: 1,
                chain: String::new(),
                url: format!("http://{}/", reachable(listen)),
                token: "secret".to_owned(),
                listen: Some(listen),
                is_token_given: false,
            };
            remote.share_url()
        };
        assert_eq!(share_url("127.0.0.1:7660"), None);
        assert_eq!(
            share_url("192.0.2.7:7660").unwrap(),
            "http://192.0.2.7:7660/"
        );
        let url = share_url("0.0.0.0:7660").unwrap();
        assert!(url.ends_with(":7660/"), "{url}");
        assert!(!url.contains("//127.") && !url.contains("//0."), "{url}");
    }
}

//! Validates the network's configuration, at startup or ahead of it.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener, UdpSocket};

use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;

use crate::controls::check_length;
use crate::discovery::{Route, is_dialable};
use crate::peers::Source;
use crate::transport::{NetworkKey, Shaper, check_quic};
use crate::{AddressError, Config, ControlError, Controls, NetworkError};

/// The parts of a [`Config`] that can be invalid, parsed and loaded.
pub(super) struct ParsedConfig {
    pub(super) shaper: Shaper,
    pub(super) network_key: Option<NetworkKey>,
    /// The manual peers and the bootnodes.
    pub(super) routes: Vec<(Source, Route)>,
    pub(super) external: Vec<Multiaddr>,
}

impl ParsedConfig {
    /// Parses a configuration. This must change nothing, because [`check_config`] calls it too.
    pub(super) fn new(config: &Config) -> Result<Self, NetworkError> {
        let Controls { allowed, links } = &config.controls;
        let invalid =
            |part, error: ControlError| NetworkError::Setup { part, reason: error.to_string() };
        check_length(allowed.as_deref().unwrap_or_default())
            .map_err(|error| invalid("--allow-peer", error))?;
        let shaper = Shaper::new(config.quic);
        let jitter_seed = None;
        shaper.set(links.clone(), jitter_seed).map_err(|error| invalid("--link", error))?;

        let network_key = config.network_key_file.as_deref().map(NetworkKey::load).transpose()?;
        check_quic(config.quic, network_key.as_ref())?;

        let mut routes = Vec::new();
        for address in &config.peers {
            routes.push((Source::Manual, Route::parse(address)?));
        }
        for address in &config.bootnodes {
            routes.push((Source::Bootnode, Route::parse(address)?));
        }
        let external = external_addresses(&config.external)?;
        Ok(Self { shaper, network_key, routes, external })
    }
}

/// Fails if [`start`](super::start()) would reject a setting or the network key. Changes nothing.
pub fn check_config(config: &Config) -> Result<(), NetworkError> {
    ParsedConfig::new(config).map(drop)
}

/// Parses the configured external addresses.
fn external_addresses(texts: &[String]) -> Result<Vec<Multiaddr>, NetworkError> {
    let mut external = Vec::new();
    for text in texts {
        let invalid = |reason: String| NetworkError::External { input: text.clone(), reason };
        let route = Route::parse_with_required_port(text).map_err(invalid)?;
        if route.peer().is_some() {
            return Err(invalid("peer IDs are not allowed".into()));
        }
        match route {
            Route::Name { host, port, .. } => {
                external.push(Multiaddr::from(Protocol::Dns(host.into())).with(Protocol::Tcp(port)))
            }
            Route::Addresses { addresses, .. } if addresses.iter().all(is_dialable) => {
                external.extend(addresses)
            }
            Route::Addresses { .. } => return Err(invalid("the address is not dialable".into())),
        }
    }
    Ok(external)
}

/// Validates a peer address without starting the network.
///
/// # Errors
/// [`AddressError`] with the input and the reason.
pub fn check_peer_address(text: &str) -> Result<(), AddressError> {
    Route::parse(text).map(drop)
}

/// Returns a peer address in the form in which [`added_peers`](crate::NetworkHandle::added_peers)
/// lists it.
pub fn canonical_peer_address(text: &str) -> Option<String> {
    Route::parse(text).ok().map(|route| route.to_string())
}

/// Validates an external address without starting the network.
///
/// # Errors
/// [`NetworkError::External`] with the input and the reason.
pub fn check_external_address(text: &str) -> Result<(), NetworkError> {
    external_addresses(&[text.to_owned()]).map(drop)
}

/// Checks that the TCP port, and the UDP port if `quic` is set, is free. libp2p enables port reuse,
/// so it would otherwise share the port with another node and split the connections.
///
/// # Errors
/// [`NetworkError::PortBusy`], or [`NetworkError::Listen`] if binding fails for another reason.
pub fn check_free(address: SocketAddr, quic: bool) -> Result<(), NetworkError> {
    try_bind(address, quic).map_err(|error| match error.kind() {
        ErrorKind::AddrInUse => NetworkError::PortBusy { address: address.to_string() },
        _ => NetworkError::Listen { address: address.to_string(), reason: error.to_string() },
    })
}

/// Binds the ports, and releases them again.
fn try_bind(address: SocketAddr, quic: bool) -> io::Result<()> {
    let _listener = TcpListener::bind(address)?;
    if quic {
        UdpSocket::bind(address)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn external_address_must_be_dialable() {
        let read = |text: &str| external_addresses(&[text.to_owned()]);
        for good in [
            "203.0.113.5:7667",
            "[2001:db8::1]:7667",
            "a.example:7667",
            "/ip4/203.0.113.5/udp/7667/quic-v1",
        ] {
            assert_eq!(read(good).expect(good).len(), 1);
        }
        for bad in [
            "203.0.113.5",
            "203.0.113.5:0",
            "0.0.0.0:7667",
            "[::]:7667",
            "224.0.0.1:7667",
            "a.example",
            "/ip4/203.0.113.5/tcp/7667/p2p/12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN",
        ] {
            let error = read(bad).expect_err(bad).to_string();
            let names_both = error.contains("--external-address") && error.contains(bad);
            assert!(names_both, "{error}");
        }
    }
}

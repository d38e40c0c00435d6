//! Parsing of peer addresses, and helpers for multiaddrs.

use std::fmt::{self, Display};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};
use quarry_core::util::input::excerpt;

use crate::error::AddressError;

/// Maximum length of an address string. A host name has up to 253 bytes and a peer ID 52.
const MAX_INPUT: usize = 512;
/// Maximum length of a DNS name.
const MAX_HOST_LEN: usize = 253;
/// The port of a peer whose address has none.
const DEFAULT_PORT: u16 = 7667;
/// The remedy for an invalid peer address.
const FORMATS: &str = "use host, host:port, /ip4/1.2.3.4/tcp/7667, /ip4/1.2.3.4/udp/7667/quic-v1 \
    or /dns4/name/tcp/7667; a multiaddr may end in /p2p/<id>";

/// The address of a peer to dial.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Route {
    /// A DNS name, resolved on every attempt.
    Name {
        host: String,
        /// TCP port.
        port: u16,
        /// The expected peer ID, if given.
        peer: Option<PeerId>,
    },
    /// IP multiaddrs for TCP or QUIC, without `/p2p`.
    Addresses {
        addresses: Vec<Multiaddr>,
        /// The expected peer ID, if known.
        peer: Option<PeerId>,
    },
}

impl Route {
    /// The route to whichever node is at `address`.
    pub(crate) fn for_address(address: Multiaddr) -> Self {
        Self::Addresses { addresses: vec![address], peer: None }
    }

    /// The route to `peer` at `address`.
    pub(crate) fn for_peer(peer: PeerId, address: Multiaddr) -> Self {
        Self::Addresses { addresses: vec![address], peer: Some(peer) }
    }

    /// The expected peer ID, if known.
    pub(crate) fn peer(&self) -> Option<PeerId> {
        match self {
            Self::Name { peer, .. } | Self::Addresses { peer, .. } => *peer,
        }
    }

    /// Parses `host[:port]`, `1.2.3.4[:port]`, `::1`, `[::1][:port]`, `/ip4/…/tcp/…[/p2p/…]`,
    /// `/ip4/…/udp/…/quic-v1[/p2p/…]` or `/dns4/…/tcp/…[/p2p/…]`.
    ///
    /// # Errors
    /// [`AddressError`] with the input and the reason.
    pub(crate) fn parse(input: &str) -> Result<Self, AddressError> {
        Self::parse_with_default_port(input, Some(DEFAULT_PORT)).map_err(|reason| AddressError {
            input: if input.len() > MAX_INPUT { excerpt(input) } else { input.to_owned() },
            reason: format!("{reason}; {FORMATS}"),
        })
    }

    /// Parses the formats of [`Self::parse`] that include a port. An error is only the reason.
    pub(crate) fn parse_with_required_port(input: &str) -> Result<Self, String> {
        Self::parse_with_default_port(input, None)
    }

    fn parse_with_default_port(input: &str, default_port: Option<u16>) -> Result<Self, String> {
        // Base58 decoding takes quadratic time, and error messages repeat the input.
        if input.len() > MAX_INPUT {
            return Err("too long".into());
        }
        if input.starts_with('/') {
            let address: Multiaddr =
                input.parse().map_err(|error| format!("not a multiaddr: {error}"))?;
            return Self::from_multiaddr(&address).map_err(String::from);
        }
        if let Ok(address) = input.parse() {
            return Ok(Self::for_address(socket_address(address)));
        }

        let default_port = default_port.ok_or("the port is missing");
        let in_brackets = input.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        if let Ok(ip) = in_brackets.unwrap_or(input).parse() {
            return Ok(Self::for_address(socket_address(SocketAddr::new(ip, default_port?))));
        }

        let (host, port) = match input.rsplit_once(':') {
            Some((host, port)) => (host, parse_port(port)?),
            None if input.parse::<PeerId>().is_ok() => {
                return Err("a peer ID alone is not an address".into());
            }
            // A resolver would read a lone port number as an IP address.
            None if input.chars().all(|c| c.is_ascii_digit() || c == '.') => {
                return Err("expected a host name or an IP address".into());
            }
            None => (input, default_port?),
        };
        if !is_host_name(host) {
            return Err(format!("invalid host name '{host}'"));
        }
        Ok(Self::Name { host: host.into(), port, peer: None })
    }

    pub(crate) fn from_multiaddr(address: &Multiaddr) -> Result<Self, &'static str> {
        let by_quic = is_quic(address);
        let mut parts = address.iter();
        let host = parts.next();
        let port = match parts.next() {
            Some(Protocol::Tcp(port)) => port,
            Some(Protocol::Udp(port)) if by_quic => {
                // Skip `/quic-v1`.
                parts.next();
                port
            }
            _ => return Err("/tcp/<port> or /udp/<port>/quic-v1 must follow the host"),
        };
        let peer = match parts.next() {
            None => None,
            Some(Protocol::P2p(peer)) => Some(peer),
            Some(_) => return Err("only /p2p/<id> may follow the port"),
        };
        if parts.next().is_some() {
            return Err("nothing may follow /p2p/<id>");
        }
        match host {
            Some(Protocol::Ip4(_) | Protocol::Ip6(_)) => {
                Ok(Self::Addresses { addresses: vec![strip_peer_id(address)], peer })
            }
            Some(Protocol::Dns(_) | Protocol::Dns4(_) | Protocol::Dns6(_)) if by_quic => {
                Err("a DNS name must be followed by /tcp/<port>")
            }
            Some(Protocol::Dns(name) | Protocol::Dns4(name) | Protocol::Dns6(name)) => {
                Ok(Self::Name { host: name.into_owned(), port, peer })
            }
            _ => Err("a multiaddr must begin with /ip4, /ip6, /dns, /dns4 or /dns6"),
        }
    }
}

impl Display for Route {
    /// Formats the route so that [`Route::parse`] accepts it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name { host, port, peer: None } => write!(f, "{host}:{port}"),
            Self::Name { host, port, peer: Some(peer) } => {
                write!(f, "/dns/{host}/tcp/{port}/p2p/{peer}")
            }
            Self::Addresses { addresses, peer } => {
                let Some(address) = addresses.first() else {
                    return Ok(());
                };
                if let Some(peer) = peer {
                    return write!(f, "{address}/p2p/{peer}");
                }
                match socket_text(address) {
                    Some(socket) if !is_quic(address) => f.write_str(&socket),
                    _ => address.fmt(f),
                }
            }
        }
    }
}

fn parse_port(text: &str) -> Result<u16, String> {
    match text.parse() {
        Ok(port) if port != 0 => Ok(port),
        _ => Err(format!("invalid port '{text}': expected 1 to 65535")),
    }
}

fn is_host_name(text: &str) -> bool {
    let is_valid_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    !text.is_empty() && text.len() <= MAX_HOST_LEN && text.chars().all(is_valid_char)
}

/// Converts to `/ip4/…/tcp/…` or `/ip6/…/tcp/…`.
pub(crate) fn socket_address(address: SocketAddr) -> Multiaddr {
    Multiaddr::from(address.ip().to_canonical()).with(Protocol::Tcp(address.port()))
}

/// Converts to `/ip4/…/udp/…/quic-v1` or `/ip6/…/udp/…/quic-v1`.
pub(crate) fn quic_address(address: SocketAddr) -> Multiaddr {
    Multiaddr::from(address.ip().to_canonical())
        .with(Protocol::Udp(address.port()))
        .with(Protocol::QuicV1)
}

/// Whether this is a QUIC address.
pub(crate) fn is_quic(address: &Multiaddr) -> bool {
    matches!(address.iter().nth(2), Some(Protocol::QuicV1))
}

/// Whether an address received from the network can be dialed: a unicast IP that needs no scope ID,
/// followed by a nonzero TCP or QUIC port.
pub(crate) fn is_dialable(address: &Multiaddr) -> bool {
    let Some(ip) = ip_of(address) else {
        return false;
    };
    let is_usable_ip = match ip {
        IpAddr::V4(ip) => !ip.is_unspecified() && !ip.is_multicast() && !ip.is_broadcast(),
        // A link-local IPv6 address is unusable without its interface.
        IpAddr::V6(ip) => !ip.is_unspecified() && !ip.is_multicast() && !ip.is_unicast_link_local(),
    };
    let (port, expected_parts) = match address.iter().nth(1) {
        Some(Protocol::Tcp(port)) => (port, 2),
        Some(Protocol::Udp(port)) if is_quic(address) => (port, 3),
        _ => return false,
    };
    is_usable_ip && port != 0 && address.iter().count() == expected_parts
}

/// Formats IP and port as `10.0.0.7:7667` or `[::1]:7667`.
pub(crate) fn socket_text(address: &Multiaddr) -> Option<String> {
    let ip = ip_of(address)?;
    match address.iter().nth(1)? {
        Protocol::Tcp(port) | Protocol::Udp(port) => Some(SocketAddr::new(ip, port).to_string()),
        _ => None,
    }
}

/// The IP of an address. IPv4-mapped IPv6 addresses are converted to IPv4.
pub(crate) fn ip_of(address: &Multiaddr) -> Option<IpAddr> {
    match address.iter().next()? {
        Protocol::Ip4(ip) => Some(IpAddr::V4(ip)),
        Protocol::Ip6(ip) => Some(IpAddr::V6(ip).to_canonical()),
        _ => None,
    }
}

pub(crate) fn has_same_ip_version(first: &Multiaddr, second: &Multiaddr) -> bool {
    ip_of(first).map(|ip| ip.is_ipv4()) == ip_of(second).map(|ip| ip.is_ipv4())
}

/// The trailing `/p2p` peer ID of an address.
pub(crate) fn peer_id_of(address: &Multiaddr) -> Option<PeerId> {
    match address.iter().last()? {
        Protocol::P2p(peer) => Some(peer),
        _ => None,
    }
}

/// The address without `/p2p` components.
pub(crate) fn strip_peer_id(address: &Multiaddr) -> Multiaddr {
    address.iter().filter(|part| !matches!(part, Protocol::P2p(_))).collect()
}

/// Whether `ip` is loopback, private or link-local, and so probably the operator's own machine.
pub(crate) fn is_local(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => {
            // 100.64.0.0/10 (RFC 6598) is used by Tailscale and by pod networks.
            let is_shared = matches!(ip.octets(), [100, 64..=127, ..]);
            ip.is_loopback() || ip.is_private() || ip.is_link_local() || is_shared
        }
        IpAddr::V6(ip) => {
            ip == Ipv6Addr::LOCALHOST || ip.is_unique_local() || ip.is_unicast_link_local()
        }
    }
}

/// Selects from a peer's advertised `listen_addresses` the first TCP and the first QUIC address
/// whose IP matches `remote`, the remote address of our connection to it.
pub(crate) fn reachable(remote: &Multiaddr, listen_addresses: &[Multiaddr]) -> Vec<Multiaddr> {
    let Some(ip) = ip_of(remote) else {
        return Vec::new();
    };
    let usable: Vec<_> = listen_addresses
        .iter()
        .map(strip_peer_id)
        .filter(|address| ip_of(address) == Some(ip) && is_dialable(address))
        .collect();
    let first_tcp = usable.iter().find(|address| !is_quic(address));
    let first_quic = usable.iter().find(|address| is_quic(address));
    first_tcp.into_iter().chain(first_quic).cloned().collect()
}

/// Replaces the port of `observed`, the source address of one of our outbound TCP connections, with
/// the port on which we listen for that IP version. Other addresses are unchanged.
pub(crate) fn with_listen_port<'a>(
    observed: &Multiaddr,
    mut listen_addresses: impl Iterator<Item = &'a Multiaddr>,
) -> Option<Multiaddr> {
    if is_quic(observed) {
        return Some(observed.clone());
    }
    let listen = listen_addresses
        .find(|address| !is_quic(address) && has_same_ip_version(address, observed))?;
    // The port follows the IP.
    let port_index = 1;
    observed.replace(port_index, |_| listen.iter().nth(port_index))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn observed_source_port_is_replaced_with_the_listen_port() {
        let address = |text: &str| text.parse::<Multiaddr>().unwrap();
        let listens = ["/ip4/10.0.0.5/udp/9/quic-v1", "/ip4/10.0.0.5/tcp/7667"].map(address);
        let ours = |text| with_listen_port(&address(text), listens.iter());
        let public = address("/ip4/203.0.113.5/tcp/7667");
        assert_eq!(ours("/ip4/203.0.113.5/tcp/50123"), Some(public));
        assert_eq!(ours("/ip6/2001:db8::1/tcp/50123"), None);
        let by_quic = "/ip4/203.0.113.5/udp/4/quic-v1";
        assert_eq!(ours(by_quic), Some(address(by_quic)));
    }

    #[test]
    fn overlong_address_is_rejected() {
        let text = format!("/p2p/{}", "A".repeat(1 << 20));
        let error = Route::parse(&text).expect_err("the input is too long");
        assert!(error.input.len() <= 80, "{error}");
    }

    #[test]
    fn all_address_formats_round_trip() {
        let peer = PeerId::random();
        let ip =
            |text: &str, peer| Route::Addresses { addresses: vec![text.parse().unwrap()], peer };
        let name = |host: &str, port, peer| Route::Name { host: host.into(), port, peer };
        let cases = [
            ("1.2.3.4:7667".to_owned(), ip("/ip4/1.2.3.4/tcp/7667", None)),
            ("[::1]:7667".into(), ip("/ip6/::1/tcp/7667", None)),
            ("1.2.3.4".into(), ip("/ip4/1.2.3.4/tcp/7667", None)),
            ("::1".into(), ip("/ip6/::1/tcp/7667", None)),
            ("[::1]".into(), ip("/ip6/::1/tcp/7667", None)),
            ("node_1".into(), name("node_1", 7667, None)),
            ("node_1:7667".into(), name("node_1", 7667, None)),
            ("/ip4/1.2.3.4/tcp/1".into(), ip("/ip4/1.2.3.4/tcp/1", None)),
            ("/ip6/::1/udp/1/quic-v1".into(), ip("/ip6/::1/udp/1/quic-v1", None)),
            (
                format!("/ip4/1.2.3.4/udp/1/quic-v1/p2p/{peer}"),
                ip("/ip4/1.2.3.4/udp/1/quic-v1", Some(peer)),
            ),
            (format!("/ip4/1.2.3.4/tcp/1/p2p/{peer}"), ip("/ip4/1.2.3.4/tcp/1", Some(peer))),
            (format!("/dns4/a.example/tcp/9/p2p/{peer}"), name("a.example", 9, Some(peer))),
        ];
        for (text, route) in cases {
            assert_eq!(Route::parse(&text).unwrap(), route, "{text}");
            assert_eq!(Route::parse(&route.to_string()).unwrap(), route, "{text}");
        }
    }

    #[test]
    fn parse_error_contains_the_input() {
        for text in [
            "",
            "7667",
            "1.2.3",
            "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN",
            "host:",
            "host:0",
            "host:65536",
            ":7667",
            "a b:1",
            "/ip4/1.2.3.4",
            "/ip4/1.2.3.4/udp/1",
            "/ip4/1.2.3.4/udp/1/quic-v1/tcp/1",
            "/dns4/a.example/udp/1/quic-v1",
            "/tcp/1",
            "/ip4/1.2.3.4/tcp/1/ws",
            "/ip4/1.2.3/tcp/1",
        ] {
            let error = Route::parse(text).unwrap_err();
            assert_eq!(error.input, text);
        }
    }

    #[test]
    fn local_and_public_addresses_are_distinguished() {
        for ip in [
            "127.0.0.1",
            "10.1.2.3",
            "192.168.1.1",
            "172.17.0.2",
            "169.254.1.1",
            "100.64.0.0",
            "100.127.255.255",
            "::1",
            "fd00::1",
            "fe80::1",
            "::ffff:10.0.0.1",
        ] {
            assert!(is_local(ip.parse().unwrap()), "{ip}");
        }
        for ip in [
            "8.8.8.8",
            "100.63.255.255",
            "100.128.0.0",
            "172.32.0.1",
            "2001:db8::1",
            "::ffff:8.8.8.8",
        ] {
            assert!(!is_local(ip.parse().unwrap()), "{ip}");
        }
    }

    #[test]
    fn listen_address_must_match_the_observed_ip() {
        let seen: Multiaddr = "/ip4/10.0.0.5/tcp/50123".parse().unwrap();
        let listens =
            ["/ip4/10.0.0.9/tcp/7667".parse().unwrap(), "/ip4/10.0.0.5/tcp/7667".parse().unwrap()];
        assert_eq!(reachable(&seen, &listens), listens[1..]);
        assert_eq!(reachable(&seen, &listens[..1]), []);
        let both: [Multiaddr; 2] = [
            "/ip4/10.0.0.5/udp/7667/quic-v1".parse().unwrap(),
            "/ip4/10.0.0.5/tcp/7667".parse().unwrap(),
        ];
        let found = reachable(&seen, &both);
        assert_eq!(found, [both[1].clone(), both[0].clone()], "TCP first");
    }

    #[test]
    fn dialable_address_needs_unicast_ip_and_port() {
        let can = |text: &str| is_dialable(&text.parse().unwrap());
        for text in [
            "/ip4/10.0.0.5/tcp/7667",
            "/ip4/10.0.0.5/udp/7667/quic-v1",
            "/ip6/2001:db8::1/tcp/7667",
            "/ip6/::1/udp/7667/quic-v1",
        ] {
            assert!(can(text), "{text}");
        }
        for text in [
            "/ip4/10.0.0.5/tcp/0",
            "/ip4/10.0.0.5/udp/7667",
            "/ip4/0.0.0.0/tcp/7667",
            "/ip4/224.0.0.251/udp/7667/quic-v1",
            "/ip6/fe80::1/tcp/7667",
            "/ip4/10.0.0.5/tcp/7667/ws",
            "/dns4/a.example/tcp/7667",
        ] {
            assert!(!can(text), "{text}");
        }
    }
}

//! Listen addresses and port selection. A busy default port is skipped; a busy explicit port is an
//! error.

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::str::FromStr;

use quarry_core::util::input::{self, excerpt};
use serde::{Deserialize, Deserializer};

use super::values;

/// Number of higher ports to try if a default port is busy.
const FALLBACK_PORTS: u16 = 100;

/// One of the node's listening services.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    /// The libp2p listener.
    P2p,
    /// JSON-RPC.
    Rpc,
    /// The block explorer, with health and metrics endpoints.
    Explorer,
    /// The Stratum server for external miners.
    Stratum,
}

impl Service {
    const ALL: [Self; 4] = [Self::P2p, Self::Rpc, Self::Explorer, Self::Stratum];

    /// Returns the service's name for messages.
    pub const fn name(self) -> &'static str {
        match self {
            Self::P2p => "peer-to-peer",
            Self::Rpc => "RPC",
            Self::Explorer => "explorer",
            Self::Stratum => "Stratum",
        }
    }

    /// Returns the flag that sets the service's listen address.
    pub const fn flag(self) -> &'static str {
        match self {
            Self::P2p => "--listen",
            Self::Rpc => "--rpc-listen",
            Self::Explorer => "--explorer-listen",
            Self::Stratum => "--stratum-listen",
        }
    }

    const fn default_port(self) -> u16 {
        match self {
            Self::P2p => 7667,
            Self::Rpc => 7668,
            Self::Explorer => 7669,
            Self::Stratum => 3333,
        }
    }

    /// P2P listens on all interfaces by default, and every other service on loopback.
    const fn default_ip(self) -> IpAddr {
        IpAddr::V4(match self {
            Self::P2p => Ipv4Addr::UNSPECIFIED,
            Self::Rpc | Self::Explorer | Self::Stratum => Ipv4Addr::LOCALHOST,
        })
    }
}

/// A configured listen address. A missing IP or port is filled in with the service's default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ListenAt {
    /// The IP address to bind.
    pub ip: Option<IpAddr>,
    /// The port. With 0, the OS chooses a free port.
    pub port: Option<u16>,
}

/// A string that is not a valid listen address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid listen address '{0}': expected IP, PORT or IP:PORT, such as 0.0.0.0 or 127.0.0.1:9000"
)]
pub struct ListenAtError(String);

impl ListenAt {
    /// Resolves an additional P2P listen address. Without its own port, it uses the port of the
    /// primary address, `first`.
    pub(crate) fn resolve_secondary(self, first: SocketAddr) -> SocketAddr {
        let ip = self.ip.unwrap_or(Service::P2p.default_ip());
        SocketAddr::new(ip, self.port.unwrap_or(first.port()))
    }

    /// Returns true if this names the port of `address`, and the two IPs may overlap.
    pub(super) fn conflicts_with(self, address: SocketAddr) -> bool {
        let is_overlapping =
            |ip: IpAddr| ip == address.ip() || ip.is_unspecified() || address.ip().is_unspecified();
        self.port == Some(address.port()) && self.ip.is_none_or(is_overlapping)
    }
}

impl FromStr for ListenAt {
    type Err = ListenAtError;

    fn from_str(text: &str) -> Result<Self, ListenAtError> {
        let text = input::clean(text);
        let (host, port) = text.split_once(':').unwrap_or((text, ""));
        let is_localhost = host.eq_ignore_ascii_case("localhost");
        let loopback = IpAddr::from(Ipv4Addr::LOCALHOST);
        let (ip, port) = if let Ok(address) = text.parse::<SocketAddr>() {
            (Some(address.ip()), Some(address.port()))
        } else if is_localhost && host == text {
            (Some(loopback), None)
        } else if is_localhost && let Ok(port) = port.parse() {
            (Some(loopback), Some(port))
        } else if let Ok(ip) = text.parse::<IpAddr>() {
            (Some(ip), None)
        } else if let Ok(port) = text.parse::<u16>() {
            (None, Some(port))
        } else {
            return Err(ListenAtError(excerpt(text)));
        };
        Ok(Self { ip, port })
    }
}

impl fmt::Display for ListenAt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.ip, self.port) {
            (Some(ip), Some(port)) => SocketAddr::new(ip, port).fmt(f),
            (Some(ip), None) => ip.fmt(f),
            (None, Some(port)) => port.fmt(f),
            (None, None) => f.write_str("default"),
        }
    }
}

impl<'de> Deserialize<'de> for ListenAt {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        values::parsed(deserializer)
    }
}

/// A service cannot bind its port.
#[derive(Debug, thiserror::Error)]
pub enum PortError {
    /// An explicitly configured port is in use.
    #[error("cannot listen on {address} for {service}: port {port} is in use by another program; \
        choose another with {flag} IP:PORT", port = .address.port())]
    Busy {
        /// The service's name.
        service: &'static str,
        /// The address that could not be bound.
        address: SocketAddr,
        /// The flag that sets the address.
        flag: &'static str,
    },
    /// The default port and all fallback ports are in use.
    #[error("no free port for {service} from {first} to {last}; choose one with {flag} IP:PORT")]
    NoneFree {
        /// The service's name.
        service: &'static str,
        /// The first port tried.
        first: u16,
        /// The last port tried.
        last: u16,
        /// The flag that sets the address.
        flag: &'static str,
    },
    /// The default port plus `--port-offset` exceeds 65535.
    #[error("--port-offset {offset} is too large: {default} + {offset} is above 65535")]
    Offset {
        /// The configured offset.
        offset: u16,
        /// The default port.
        default: u16,
    },
    /// Binding failed for another reason.
    #[error(
        "cannot listen on {address} for {service}: {source}; choose another address with {flag} \
         IP:PORT"
    )]
    Other {
        /// The service's name.
        service: &'static str,
        /// The address that could not be bound.
        address: SocketAddr,
        /// The flag that sets the address.
        flag: &'static str,
        /// The I/O error.
        source: io::Error,
    },
}

/// A bound TCP listener.
#[derive(Debug)]
pub(crate) struct Bound {
    /// The listening socket.
    pub(crate) listener: TcpListener,
    /// The socket's local address.
    pub(crate) address: SocketAddr,
    /// The default port, if it was busy and a fallback port was bound instead.
    pub(crate) busy_default: Option<u16>,
}

/// Binds the TCP listener of a service. Without an explicit port, it also skips ports for which
/// `is_busy` returns true: the service may need the port on UDP or on other addresses, or it may be
/// configured for another service.
///
/// # Errors
/// [`PortError`], which names the port and the flag that changes it.
pub(crate) fn bind_unless(
    service: Service,
    listen: ListenAt,
    offset: u16,
    is_busy: impl Fn(SocketAddr) -> bool,
) -> Result<Bound, PortError> {
    let ip = listen.ip.unwrap_or(service.default_ip());
    // In an IPv6 Kubernetes cluster, `listen_ip` turns 0.0.0.0 into `::`, which serves both IP
    // families. P2P is exempt, because libp2p needs a separate socket for each family.
    let ip = if service == Service::P2p { ip } else { quarry_core::os::pod::listen_ip(ip) };
    match listen.port {
        Some(port) => {
            let address = SocketAddr::new(ip, port);
            try_bind(address).map_err(|source| bind_error(service, address, source))
        }
        None => bind_default(service, ip, offset, is_busy),
    }
}

/// Binds the service's default port, or else the next free one.
fn bind_default(
    service: Service,
    ip: IpAddr,
    offset: u16,
    is_busy: impl Fn(SocketAddr) -> bool,
) -> Result<Bound, PortError> {
    let default = service.default_port();
    let first = default.checked_add(offset).ok_or(PortError::Offset { offset, default })?;
    let last = first.saturating_add(FALLBACK_PORTS);
    let all_defaults = Service::ALL.map(|other| other.default_port().saturating_add(offset));
    for port in first..=last {
        // A service never falls back to another service's default.
        let is_fallback = port != first;
        if is_fallback && all_defaults.contains(&port) {
            continue;
        }
        let address = SocketAddr::new(ip, port);
        // Check before binding, or a probe of [::] would conflict with our own listener.
        if is_busy(address) {
            continue;
        }
        match try_bind(address) {
            Ok(bound) => return Ok(Bound { busy_default: is_fallback.then_some(first), ..bound }),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            Err(error) => return Err(bind_error(service, address, error)),
        }
    }
    Err(PortError::NoneFree { service: service.name(), first, last, flag: service.flag() })
}

fn bind_error(service: Service, address: SocketAddr, source: io::Error) -> PortError {
    let flag = service.flag();
    match source.kind() {
        io::ErrorKind::AddrInUse => PortError::Busy { service: service.name(), address, flag },
        _ => PortError::Other { service: service.name(), address, flag, source },
    }
}

fn try_bind(address: SocketAddr) -> io::Result<Bound> {
    let listener = TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    let address = listener.local_addr()?;
    Ok(Bound { listener, address, busy_default: None })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bind(service: Service, at: ListenAt, offset: u16) -> Result<Bound, PortError> {
        bind_unless(service, at, offset, |_| false)
    }

    #[test]
    fn listen_address_parses_ip_port_or_both() {
        let read = |text: &str| text.parse::<ListenAt>().map(|at| (at.ip, at.port));
        let ip: IpAddr = "10.0.0.1".parse().unwrap();
        assert_eq!(read("10.0.0.1"), Ok((Some(ip), None)));
        assert_eq!(read("10.0.0.1:5"), Ok((Some(ip), Some(5))));
        assert_eq!(read("5"), Ok((None, Some(5))));
        assert_eq!(read("[::1]:5").unwrap().1, Some(5));
        assert_eq!(read(" localhost:18443\r"), read("127.0.0.1:18443"));
        assert_eq!(read("LocalHost"), read("127.0.0.1"));
        for bad in ["", "localhost:x", "1.2.3:4", "70000", "1.2.3.4:70000"] {
            assert!(read(bad).unwrap_err().to_string().contains("IP:PORT"), "{bad}");
        }
    }

    #[test]
    fn an_explicit_busy_port_is_an_error_that_names_it() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = taken.local_addr().unwrap();
        let at = ListenAt { ip: Some(address.ip()), port: Some(address.port()) };
        let error = bind(Service::Rpc, at, 0).unwrap_err().to_string();
        assert!(error.contains(&address.to_string()) && error.contains("--rpc-listen"), "{error}");
    }

    #[test]
    fn busy_default_port_falls_back_without_taking_other_defaults() {
        // An offset that no other test uses, to avoid port conflicts.
        let offset = 31_000;
        let first = bind(Service::Rpc, ListenAt::default(), offset).unwrap();
        let second = bind(Service::Rpc, ListenAt::default(), offset).unwrap();
        assert_eq!(second.busy_default, Some(7668 + offset));
        assert!(second.address.port() > first.address.port());
        assert_ne!(second.address.port(), 7669 + offset);
        assert!(matches!(
            bind(Service::Rpc, ListenAt::default(), 60_000),
            Err(PortError::Offset { .. })
        ));
    }

    #[test]
    fn default_port_reported_busy_by_the_caller_is_skipped() {
        // An offset that no other test uses, and that stays below the ephemeral port range.
        let offset = 22_000;
        let first = 7667 + offset;
        let at = ListenAt { ip: Some(Ipv4Addr::LOCALHOST.into()), port: None };
        let is_busy = |address: SocketAddr| address.port() == first;
        let bound = bind_unless(Service::P2p, at, offset, is_busy).unwrap();
        assert_eq!(bound.busy_default, Some(first));
        // The next two ports are the defaults of RPC and explorer, and are skipped.
        assert!(bound.address.port() >= first + 3);
    }
}

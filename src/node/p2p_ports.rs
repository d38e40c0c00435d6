//! Chooses the P2P ports and reserves them for the life of the process.
//!
//! libp2p binds its own sockets, with `SO_REUSEPORT`, and closes them when a snapshot is restored.
//! A reservation is a socket that is bound with that option too, but does not listen. So libp2p can
//! share its port, while a program that looks for a free port finds it in use. Where the system
//! does not allow that, a port is free until libp2p binds it.

use std::io;
use std::iter;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::OwnedFd;

use quarry_core::os::interfaces::{CAN_RESERVE_PORTS, is_ipv6_preferred};
use quarry_network::NetworkError;
use tokio::net::TcpSocket;

use super::config::Config;
use super::config::ports::{self, ListenAt, Service};
use super::start_error::StartError;

/// The reserved P2P listen addresses.
pub(super) struct P2pPorts {
    /// The primary address comes first.
    pub(super) addresses: Vec<SocketAddr>,
    /// The default port, if it was busy.
    pub(super) busy_default: Option<u16>,
    _reservations: Vec<TcpSocket>,
}

impl P2pPorts {
    /// Chooses the primary port, and reserves every listen address. A further address without a
    /// port of its own shares the primary port.
    pub(super) fn reserve(config: &Config) -> Result<Self, StartError> {
        let listen = with_defaults(&config.listen);
        let (&first, others) = listen.split_first().expect("there is at least one address");
        // Check the other addresses before binding any, because 0.0.0.0 and [::] conflict.
        for other in others {
            if let Some(port) = other.port.or(first.port)
                && port != 0
            {
                let shared = SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
                quarry_network::check_free(other.resolve_secondary(shared), config.quic)?;
            }
        }

        let is_busy = |address| is_port_busy(&listen, config.quic, address);
        let bound = ports::bind_unless(Service::P2p, first, config.port_offset, is_busy)?;
        let primary = bound.address;
        if config.quic {
            UdpSocket::bind(primary).map_err(listen_error(primary))?;
        }

        // The listener stays until the reservations exist, so that the port is never free.
        let _listener = share(bound.listener).map_err(listen_error(primary))?;
        let mut addresses = Vec::new();
        let mut reservations = Vec::new();
        let others = others.iter().map(|other| other.resolve_secondary(primary));
        for address in iter::once(primary).chain(others) {
            let socket = reserve(address).map_err(listen_error(address))?;
            addresses.push(socket.local_addr().map_err(listen_error(address))?);
            if CAN_RESERVE_PORTS {
                reservations.push(socket);
            }
        }
        Ok(Self { addresses, busy_default: bound.busy_default, _reservations: reservations })
    }

    pub(super) fn primary_address(&self) -> SocketAddr {
        self.addresses[0]
    }
}

/// Returns the configured addresses, or the default address if there are none.
///
/// Unless an IP is configured, IPv6 is added on a machine that reaches its network over IPv6. It is
/// not added on other machines, because peers on the LAN would then connect from public IPv6
/// addresses, and get the limits of peers on the Internet.
fn with_defaults(configured: &[ListenAt]) -> Vec<ListenAt> {
    let mut listen = configured.to_vec();
    if listen.is_empty() {
        listen.push(ListenAt::default());
    }
    let has_ip = listen.iter().any(|address| address.ip.is_some());
    if !has_ip && is_ipv6_preferred() {
        listen.push(ListenAt { ip: Some(Ipv6Addr::UNSPECIFIED.into()), port: None });
    }
    listen
}

/// Lets sockets with `SO_REUSEPORT` bind the port of `listener`.
fn share(listener: TcpListener) -> io::Result<TcpSocket> {
    let socket = TcpSocket::from_std_stream(TcpStream::from(OwnedFd::from(listener)));
    socket.set_reuseport(true)?;
    Ok(socket)
}

/// Returns a socket that holds `address` without listening on it.
fn reserve(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    }?;
    socket.set_reuseport(true)?;
    // `SO_REUSEADDR` lets the bind succeed despite old connections in TIME_WAIT. It is cleared
    // afterwards, because it would also let any other listener bind the reserved port.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.set_reuseaddr(false)?;
    Ok(socket)
}

fn listen_error(address: SocketAddr) -> impl Fn(io::Error) -> NetworkError {
    move |error| match error.kind() {
        io::ErrorKind::AddrInUse => NetworkError::PortBusy { address: address.to_string() },
        _ => NetworkError::Listen { address: address.to_string(), reason: error.to_string() },
    }
}

/// Returns true if the port of the primary P2P address `first` is in use: on that address, on any
/// further `listen` address that shares the port, or on UDP if `quic` is enabled.
fn is_port_busy(listen: &[ListenAt], quic: bool, first: SocketAddr) -> bool {
    let sharing = listen
        .iter()
        .skip(1)
        .filter(|other| other.port.is_none())
        .map(|other| other.resolve_secondary(first));
    iter::once(first).chain(sharing).any(|address| {
        let checked = quarry_network::check_free(address, quic);
        matches!(checked, Err(NetworkError::PortBusy { .. }))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ip: &str, port: Option<u16>) -> ListenAt {
        let ip = Some(ip.parse().expect("an IP"));
        ListenAt { ip, port }
    }

    /// Such a default port must be skipped instead of failing the startup.
    #[test]
    fn port_is_busy_if_taken_on_udp_or_any_listen_address() {
        // Get the port number from a TCP bind, so that it is known to be free on TCP afterwards.
        let by_tcp = std::net::TcpListener::bind("127.0.0.1:0").expect("bind a port");
        let by_udp = by_tcp.local_addr().expect("the socket is bound");
        let _taken = std::net::UdpSocket::bind(by_udp).expect("the UDP port is free");
        drop(by_tcp);
        assert!(is_port_busy(&[], true, by_udp) && !is_port_busy(&[], false, by_udp));

        let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("bind a port");
        let by_tcp = taken.local_addr().expect("the socket is bound");
        assert!(is_port_busy(&[], false, by_tcp));
        // Only Linux routes all of 127.0.0.0/8 to loopback by default.
        if cfg!(target_os = "linux") {
            let beside = SocketAddr::from(([127, 0, 0, 2], by_tcp.port()));
            let listen = |port| [at("127.0.0.2", None), at("127.0.0.1", port)];
            assert!(is_port_busy(&listen(None), false, beside));
            assert!(!is_port_busy(&listen(Some(1)), false, beside));
            assert!(!is_port_busy(&listen(None)[..1], false, beside));
        }
    }

    #[test]
    fn reserved_port_is_busy_for_others_and_free_for_libp2p() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("bind a port");
        let address = listener.local_addr().expect("the socket is bound");
        let listener = share(listener).expect("set an option");
        let reservation = reserve(address).expect("the port is shared");
        drop(listener);
        assert!(is_port_busy(&[], false, address));
        assert!(TcpStream::connect(address).is_err(), "nothing listens");
        // libp2p binds with the same options as a reservation.
        drop(reserve(address).expect("the port is shared"));
        assert!(is_port_busy(&[], false, address));
        drop(reservation);
    }
}

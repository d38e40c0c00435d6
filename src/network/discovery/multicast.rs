//! Detects that mDNS cannot work: its port is busy, or an interface is a tunnel without multicast.
//! Also has the socket and address helpers that the mDNS behaviours share.
//!
//! libp2p reports such a failure only by logging an error for every packet, so its mDNS log is
//! turned off and we send one packet of our own instead.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4, UdpSocket};

use libp2p::Multiaddr;
use quarry_core::os::interfaces::{is_in_docker_network, is_on_link};
use quarry_core::util::log;
use socket2::{Domain, Socket, Type};

use super::multiaddr::{ip_of, is_dialable};
use crate::Condition;

pub(super) const MDNS_PORT: u16 = 5353;
const MDNS_GROUP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(224, 0, 0, 251), MDNS_PORT);
/// A DNS header without questions, to which nobody responds.
const EMPTY_QUERY: [u8; 12] = [0; 12];

/// Checks each interface on which the node listens, until one has failed.
#[derive(Debug, Default)]
pub(crate) struct MulticastCheck {
    has_warned: bool,
    /// Set if the port could not be shared when the latest address appeared.
    pub(crate) busy_port: Option<Condition>,
}

impl MulticastCheck {
    /// Checks that mDNS can work for a new listen address.
    pub(crate) fn on_listen_address(&mut self, address: &Multiaddr) {
        if ip_of(address).is_some_and(|ip| !ip.is_loopback()) {
            self.busy_port = check_port();
        }
        if let Some(warning) = self.check(address, send_query) {
            log::warn!("{warning}");
        }
    }

    /// Tries to `send` a query from the IP of `address`, and returns a warning if that fails. Only
    /// the first failure yields a warning.
    fn check(
        &mut self,
        address: &Multiaddr,
        send: impl FnOnce(IpAddr) -> io::Result<()>,
    ) -> Option<String> {
        let ip = ip_of(address)?;
        // mDNS does not run on loopback, and chooses its interfaces only with IPv4.
        if self.has_warned || !ip.is_ipv4() || ip.is_loopback() {
            return None;
        }
        let error = send(ip).err()?;
        self.has_warned = true;
        Some(format!(
            "mDNS cannot find peers through the interface with address {ip} ({error}); reach \
             them with --peer, and pass --no-mdns if no other interface needs it"
        ))
    }
}

/// Returns a condition if the mDNS port cannot be shared.
fn check_port() -> Option<Condition> {
    let error = share_port(Ipv4Addr::UNSPECIFIED.into()).err()?;
    let cause = format!("mDNS cannot use UDP port {MDNS_PORT} ({error})");
    let remedy = "restart the node when that port is free, or pass --peer and --no-mdns";
    Some(Condition::new("mdns_unavailable", cause, remedy))
}

/// Whether an address from mDNS may be dialed. libp2p also accepts unicast packets from beyond the
/// router, against RFC 6762, section 11, and reports their sender's IP. Our IPv6 responder already
/// ignores such packets.
pub(crate) fn is_from_lan(address: &Multiaddr) -> bool {
    is_dialable(address)
        && !is_container(address)
        && ip_of(address).is_some_and(|ip| ip.is_ipv6() || is_on_link(ip))
}

/// Whether an address is in a Docker Compose network on this machine. The node dials such an
/// address only if the operator asks for it.
pub(crate) fn is_container(address: &Multiaddr) -> bool {
    ip_of(address).is_some_and(is_in_docker_network)
}

/// Binds the mDNS port beside the other responders of this machine.
pub(super) fn share_port(wildcard: IpAddr) -> io::Result<UdpSocket> {
    let address = SocketAddr::new(wildcard, MDNS_PORT);
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
    if wildcard.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket.into())
}

fn send_query(ip: IpAddr) -> io::Result<()> {
    let socket = UdpSocket::bind((ip, 0))?;
    socket.set_nonblocking(true)?;
    socket.send_to(&EMPTY_QUERY, MDNS_GROUP).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sender_beyond_the_router_is_not_dialed() {
        let is_dialed = |ip: &str| is_from_lan(&format!("/ip4/{ip}/tcp/7667").parse().unwrap());
        assert!(is_dialed("127.0.0.9") && !is_dialed("203.0.113.9"));
    }

    #[test]
    fn interface_without_multicast_causes_one_warning() {
        let mut check = MulticastCheck::default();
        let address = |ip: &str| format!("/ip4/{ip}/tcp/7667").parse().unwrap();
        let rejects = |_| Err(io::ErrorKind::PermissionDenied.into());
        assert_eq!(check.check(&address("127.0.0.1"), rejects), None);
        assert_eq!(check.check(&address("192.168.1.2"), |_| Ok(())), None);
        let warning = check.check(&address("10.8.0.2"), rejects).unwrap();
        assert!(warning.contains("10.8.0.2") && warning.contains("--no-mdns"), "{warning}");
        assert_eq!(check.check(&address("10.9.0.2"), rejects), None);
    }
}

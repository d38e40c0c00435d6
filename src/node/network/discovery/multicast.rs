//! Detects an interface on which mDNS cannot work, such as a WireGuard tunnel.
//!
//! libp2p reports that only by logging an error for every packet, so its mDNS log is turned off and
//! we send one packet of our own instead.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4, UdpSocket};

use libp2p::Multiaddr;
use quarry_core::util::log;

use super::multiaddr::ip_of;

const MDNS_GROUP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(224, 0, 0, 251), 5353);
/// A DNS header without questions, to which nobody responds.
const EMPTY_QUERY: [u8; 12] = [0; 12];

/// Checks each interface on which the node listens, until one has failed.
#[derive(Debug, Default)]
pub(crate) struct MulticastCheck {
    has_warned: bool,
}

impl MulticastCheck {
    pub(crate) fn on_listen_address(&mut self, address: &Multiaddr) {
        if let Some(warning) = self.check(address, send_query) {
            log::warn!("{warning}");
        }
    }

    fn check(
        &mut self,
        address: &Multiaddr,
        send: impl FnOnce(IpAddr) -> io::Result<()>,
    ) -> Option<String> {
        // mDNS does not run on loopback, and chooses its interfaces only with IPv4.
        let ip =
            ip_of(address).filter(|ip| !self.has_warned && ip.is_ipv4() && !ip.is_loopback())?;
        let error = send(ip).err()?;
        self.has_warned = true;
        Some(format!(
            "mDNS cannot find peers through the interface with address {ip} ({error}); reach them with --peer, and pass --no-mdns if no other interface needs it"
        ))
    }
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
    fn interface_without_multicast_causes_one_warning() {
        let mut check = MulticastCheck::default();
        let address = |ip: &str| format!("/ip4/{ip}/tcp/7667").parse().unwrap();
        let rejects = |_| Err(io::ErrorKind::PermissionDenied.into());
        assert_eq!(check.check(&address("127.0.0.1"), rejects), None);
        assert_eq!(check.check(&address("192.168.1.2"), |_| Ok(())), None);
        let warning = check.check(&address("10.8.0.2"), rejects).unwrap();
        assert!(
            warning.contains("10.8.0.2") && warning.contains("--no-mdns"),
            "{warning}"
        );
        assert_eq!(check.check(&address("10.9.0.2"), rejects), None);
    }
}

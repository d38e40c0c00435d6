//! The addresses at which other machines can reach this one.

use std::net::{IpAddr, UdpSocket};

/// Whether a socket that does not listen can hold a port which it shares through `SO_REUSEPORT`. Linux
/// gives connections only to the listeners. macOS can choose the idle socket, and then drops them.
pub const CAN_RESERVE_PORTS: bool = cfg!(target_os = "linux");

/// Returns this machine's addresses, best first: those on the default routes, then those of any
/// interface. In both groups, IPv4 comes first. Link-local IPv6 addresses are left out, because
/// they are unusable without the name of an interface.
pub fn own_addresses() -> Vec<IpAddr> {
    // Connecting a UDP socket selects a route and sends nothing. Both addresses are reserved for
    // documentation, so only a default route leads to them.
    let routes = [
        ("0.0.0.0:0", "203.0.113.1:9"),
        ("[::]:0", "[2001:db8::1]:9"),
    ];
    let routed = routes.into_iter().filter_map(|(any, outside)| {
        let socket = UdpSocket::bind(any).ok()?;
        socket.connect(outside).ok()?;
        Some(socket.local_addr().ok()?.ip())
    });
    let mut interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    interfaces.retain(if_addrs::Interface::is_oper_up);
    interfaces.sort_by_key(|interface| interface.ip().is_ipv6());
    routed
        .chain(interfaces.iter().map(if_addrs::Interface::ip))
        .filter(|ip| !ip.is_unspecified() && !ip.is_loopback())
        .filter(|ip| !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local()))
        .collect()
}

/// Whether the best of [`own_addresses`] is an IPv6 address, as on a LAN without IPv4.
pub fn is_ipv6_preferred() -> bool {
    own_addresses().first().is_some_and(IpAddr::is_ipv6)
}

//! The addresses at which other machines can reach this one.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::num::NonZeroU32;

use if_addrs::IfAddr;

/// Whether a socket that does not listen can hold a port which it shares through `SO_REUSEPORT`. Linux
/// gives connections only to the listeners. macOS can choose the idle socket, and then drops them.
pub const CAN_RESERVE_PORTS: bool = cfg!(target_os = "linux");

/// Returns the address from which this machine would send to `remote`.
pub fn source_for(remote: IpAddr) -> Option<IpAddr> {
    let any: IpAddr = match remote {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    // Connecting a UDP socket selects a route and sends nothing.
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((remote, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Returns this machine's addresses on the default routes, with IPv4 first.
pub fn on_default_routes() -> impl Iterator<Item = IpAddr> {
    // Both addresses are reserved for documentation, so only a default route leads to them.
    let outside = [[203, 0, 113, 1].into(), [0x2001, 0xdb8, 0, 0, 0, 0, 0, 1].into()];
    outside.into_iter().filter_map(source_for)
}

/// Whether `ip` is link-local, or in the subnet of one of this machine's interfaces.
pub fn is_on_link(ip: IpAddr) -> bool {
    if matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local()) {
        return true;
    }
    interface_for(ip, subnets()).is_some()
}

/// Whether `ip` is in a Docker or Podman network that this machine hosts, other than the default
/// one. Compose creates such a network for each project.
pub fn is_in_docker_network(ip: IpAddr) -> bool {
    !ip.is_loopback() && interface_for(ip, subnets()).is_some_and(|name| is_docker_bridge(&name))
}

/// Docker names the bridge after the network's ID. A router's `br-lan` is a real LAN. Podman numbers
/// its bridges, and 0 is the default network.
fn is_docker_bridge(name: &str) -> bool {
    let id = name.strip_prefix("br-");
    let number = name.trim_start_matches("cni-").strip_prefix("podman");
    id.is_some_and(|id| id.len() == 12 && id.bytes().all(|it| it.is_ascii_hexdigit()))
        || number.is_some_and(|number| number.parse::<NonZeroU32>().is_ok())
}

/// The name, address and netmask of each interface.
fn subnets() -> impl Iterator<Item = (String, IpAddr, IpAddr)> {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    interfaces.into_iter().map(|it| match it.addr {
        IfAddr::V4(own) => (it.name, own.ip.into(), own.netmask.into()),
        IfAddr::V6(own) => (it.name, own.ip.into(), own.netmask.into()),
    })
}

/// The interface whose subnet contains `ip`. As in routing, the longest prefix decides.
fn interface_for(
    ip: IpAddr,
    subnets: impl Iterator<Item = (String, IpAddr, IpAddr)>,
) -> Option<String> {
    let matching = subnets.filter(|&(_, own, mask)| match (ip, own, mask) {
        (IpAddr::V4(ip), IpAddr::V4(own), IpAddr::V4(mask)) => own & mask == ip & mask,
        (IpAddr::V6(ip), IpAddr::V6(own), IpAddr::V6(mask)) => own & mask == ip & mask,
        _ => false,
    });
    matching.max_by_key(|&(.., mask)| mask).map(|(name, ..)| name)
}

/// Returns this machine's addresses, best first: those on the default routes, then those of any
/// interface. In both groups, IPv4 comes first. Link-local IPv6 addresses are left out, because
/// they are unusable without the name of an interface.
pub fn own_addresses() -> Vec<IpAddr> {
    let mut interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    interfaces.retain(if_addrs::Interface::is_oper_up);
    interfaces.sort_by_key(|interface| interface.ip().is_ipv6());
    on_default_routes()
        .chain(interfaces.iter().map(if_addrs::Interface::ip))
        .filter(|ip| !ip.is_unspecified() && !ip.is_loopback())
        .filter(|ip| !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local()))
        .collect()
}

/// Whether the best of [`own_addresses`] is an IPv6 address, as on a LAN without IPv4.
pub fn is_ipv6_preferred() -> bool {
    own_addresses().first().is_some_and(IpAddr::is_ipv6)
}

/// Returns the index of the interface that has the best IPv6 address of [`own_addresses`]. A tunnel
/// does not count, because it does not lead to the LAN.
pub fn ipv6_lan_index() -> Option<u32> {
    let mut interfaces = if_addrs::get_if_addrs().ok()?;
    interfaces.retain(|interface| interface.ip().is_ipv6() && !interface.is_p2p());
    let index_of = |ip| interfaces.iter().find(|it| it.ip() == ip)?.index;
    own_addresses().into_iter().find_map(index_of)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lan_within_the_subnet_of_a_bridge_is_still_the_lan() {
        let find = |ip: [u8; 4]| {
            let subnets = [
                ("eth0".to_owned(), [172, 18, 5, 2].into(), [255, 255, 255, 0].into()),
                ("bridge".to_owned(), [172, 18, 0, 1].into(), [255, 255, 0, 0].into()),
            ];
            interface_for(ip.into(), subnets.into_iter())
        };
        assert_eq!(find([172, 18, 5, 9]).unwrap(), "eth0");
        assert_eq!(find([172, 18, 0, 9]).unwrap(), "bridge");
        assert_eq!(find([172, 19, 0, 9]), None);
    }

    #[test]
    fn only_the_bridges_of_created_networks_count_as_dockers() {
        for name in ["br-0a1b2c3d4e5f", "podman1", "podman12", "cni-podman1"] {
            assert!(is_docker_bridge(name), "{name}");
        }
        for name in ["br-lan", "br0", "br-abc", "docker0", "podman0", "eth0"] {
            assert!(!is_docker_bridge(name), "{name}");
        }
    }
}

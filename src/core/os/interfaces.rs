//! The addresses at which other machines can reach this one.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::num::NonZeroU32;

use if_addrs::IfAddr;

/// Whether a socket that does not listen can hold a port which it shares through `SO_REUSEPORT`. Linux
/// gives connections only to the listeners. macOS can choose the idle socket, and then drops them.
pub const CAN_RESERVE_PORTS: bool = cfg!(target_os = "linux");

/// The port of the discard protocol (RFC 863). Any port would select the same route.
const DISCARD_PORT: u16 = 9;

/// Number of hexadecimal digits of a network's ID that Docker puts in the name of its bridge.
const DOCKER_ID_LEN: usize = 12;

/// An address of one of this machine's interfaces, with its netmask.
struct Subnet {
    interface: String,
    address: IpAddr,
    netmask: IpAddr,
}

impl Subnet {
    fn contains(&self, ip: IpAddr) -> bool {
        match (ip, self.address, self.netmask) {
            (IpAddr::V4(ip), IpAddr::V4(address), IpAddr::V4(mask)) => address & mask == ip & mask,
            (IpAddr::V6(ip), IpAddr::V6(address), IpAddr::V6(mask)) => address & mask == ip & mask,
            _ => false,
        }
    }
}

/// Returns the address from which this machine would send to `remote`.
pub fn source_for(remote: IpAddr) -> Option<IpAddr> {
    let unspecified: IpAddr = match remote {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    // Connecting a UDP socket selects a route and sends nothing.
    let socket = UdpSocket::bind((unspecified, 0)).ok()?;
    socket.connect((remote, DISCARD_PORT)).ok()?;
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
    is_ipv6_link_local(ip) || interface_for(ip, subnets()).is_some()
}

fn is_ipv6_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

/// Whether `ip` is in a Docker or Podman network that this machine hosts, other than the default
/// one. Compose creates such a network for each project.
pub fn is_in_docker_network(ip: IpAddr) -> bool {
    !ip.is_loopback() && interface_for(ip, subnets()).is_some_and(|name| is_docker_bridge(&name))
}

/// Whether an interface is the bridge of a Docker or Podman network other than the default one.
fn is_docker_bridge(name: &str) -> bool {
    // Docker names a bridge after the network's ID. A router's `br-lan`, however, is a real LAN.
    let is_docker = name.strip_prefix("br-").is_some_and(|id| {
        id.len() == DOCKER_ID_LEN && id.bytes().all(|byte| byte.is_ascii_hexdigit())
    });
    // Podman numbers its bridges, and 0 is the default network.
    let podman_number = name.trim_start_matches("cni-").strip_prefix("podman");
    let is_podman = podman_number.is_some_and(|number| number.parse::<NonZeroU32>().is_ok());
    is_docker || is_podman
}

/// Returns the subnets of all interfaces. If the system cannot list them, there are none, so no
/// address is taken to be in a local subnet.
fn subnets() -> impl Iterator<Item = Subnet> {
    if_addrs::get_if_addrs().unwrap_or_default().into_iter().map(|interface| {
        let address = interface.ip();
        let netmask = match interface.addr {
            IfAddr::V4(v4) => v4.netmask.into(),
            IfAddr::V6(v6) => v6.netmask.into(),
        };
        Subnet { interface: interface.name, address, netmask }
    })
}

/// Returns the name of the interface whose subnet contains `ip`. As in routing, the longest prefix
/// decides.
fn interface_for(ip: IpAddr, subnets: impl Iterator<Item = Subnet>) -> Option<String> {
    subnets
        .filter(|subnet| subnet.contains(ip))
        .max_by_key(|subnet| subnet.netmask)
        .map(|subnet| subnet.interface)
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
        .filter(|ip| !ip.is_unspecified() && !ip.is_loopback() && !is_ipv6_link_local(*ip))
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
    let index_of = |ip| interfaces.iter().find(|interface| interface.ip() == ip)?.index;
    own_addresses().into_iter().find_map(index_of)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lan_within_the_subnet_of_a_bridge_is_still_the_lan() {
        let subnet = |interface: &str, address: [u8; 4], netmask: [u8; 4]| Subnet {
            interface: interface.to_owned(),
            address: address.into(),
            netmask: netmask.into(),
        };
        let find = |ip: [u8; 4]| {
            let subnets = [
                subnet("eth0", [172, 18, 5, 2], [255, 255, 255, 0]),
                subnet("bridge", [172, 18, 0, 1], [255, 255, 0, 0]),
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

//! An invitation: all that a new node needs to join a network, as `CHAIN_ID@ADDRESS`.

use std::fmt::{self, Display};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

use libp2p::Multiaddr;
use quarry_core::os::interfaces::own_addresses;
use quarry_core::primitives::ChainId;
use quarry_core::util::input;

use super::multiaddr::{Route, ip_of, is_quic, socket_address, strip_peer_id};

/// A network's chain ID, and the address of one of its nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Invitation {
    pub chain_id: ChainId,
    pub(crate) route: Route,
}

impl Invitation {
    /// Creates an invitation to the node at `address`. Returns `None` if that is not a valid peer
    /// address. A peer ID in the address is dropped: the joining node checks the chain spec against
    /// the chain ID, so it does not matter which node sends the spec.
    pub(crate) fn new(chain_id: ChainId, address: &Multiaddr) -> Option<Self> {
        let route = Route::from_multiaddr(&strip_peer_id(address)).ok()?;
        Some(Self { chain_id, route })
    }

    /// Creates the invitation to this node, with the TCP address that the most machines can reach.
    /// In order of preference, that is an `external` multiaddr, the address of a network interface
    /// on which we `listen`, or a listen address that may work only on this machine.
    pub(crate) fn to_this_node(
        chain_id: ChainId,
        external: &[String],
        listen: &[SocketAddr],
    ) -> Option<Self> {
        let external = external
            .iter()
            .filter_map(|text| text.parse().ok())
            .filter(|address| !is_quic(address));
        let on_interface =
            own_addresses().into_iter().filter_map(|ip| listen_address_at(ip, listen));
        let on_this_machine = listen.iter().copied().map(wildcard_to_loopback);
        let listening = on_interface.chain(on_this_machine).filter(|address| address.port() != 0);
        let best = external.chain(listening.map(socket_address)).next()?;
        Self::new(chain_id, &best)
    }

    /// The node's address, as `--peer` accepts it.
    pub fn address(&self) -> String {
        // Shells would read the brackets around an IPv6 address as a pattern.
        if let Route::Addresses { addresses, peer: None } = &self.route
            && let Some(first) = addresses.first()
            && ip_of(first).is_some_and(|ip| ip.is_ipv6())
        {
            return first.to_string();
        }
        self.route.to_string()
    }
}

impl Display for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.chain_id, self.address())
    }
}

impl FromStr for Invitation {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // A terminal or a mail program may have wrapped the line.
        let text = input::clean(text).replace(char::is_whitespace, "");
        let (id, address) = text
            .split_once('@')
            .ok_or("expected CHAIN_ID@HOST:PORT; `quarry status` shows it on the other node")?;
        let chain_id =
            id.parse().map_err(|_| "expected a chain ID of 64 hexadecimal digits before the @")?;
        let route = Route::parse(address).map_err(|error| error.to_string())?;
        Ok(Self { chain_id, route })
    }
}

/// The address at which one of the `listen` sockets accepts connections to `ip`, if any does.
fn listen_address_at(ip: IpAddr, listen: &[SocketAddr]) -> Option<SocketAddr> {
    let socket = listen.iter().find(|socket| {
        let is_matching_wildcard = socket.ip().is_unspecified() && socket.is_ipv4() == ip.is_ipv4();
        socket.ip() == ip || is_matching_wildcard
    })?;
    Some(SocketAddr::new(ip, socket.port()))
}

fn wildcard_to_loopback(address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, address.port()).into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, address.port()).into(),
        _ => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: ChainId = ChainId::from_bytes([0xab; 32]);

    #[test]
    fn invitation_round_trips_and_needs_no_shell_quotes() {
        for (typed, shown) in [
            ("10.0.0.7", "10.0.0.7:7667"),
            ("node.example:\n9 ", "node.example:9"),
            ("[fd00::7]:9", "/ip6/fd00::7/tcp/9"),
        ] {
            let invitation: Invitation = format!("{ID}@{typed}").parse().unwrap();
            assert_eq!(invitation.to_string(), format!("{ID}@{shown}"));
            assert_eq!(invitation.to_string().parse(), Ok(invitation));
        }
    }

    #[test]
    fn error_names_the_wrong_part() {
        for (text, part) in [
            ("10.0.0.7:7667".to_owned(), "CHAIN_ID@HOST:PORT"),
            (format!("{}@host", ID.short()), "64 hexadecimal digits"),
            (format!("{ID}@host:0"), "invalid port"),
        ] {
            let error = text.parse::<Invitation>().unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn external_tcp_address_is_preferred() {
        let listen = ["127.0.0.1:5".parse().unwrap()];
        let address = |external: &[String]| {
            Invitation::to_this_node(ID, external, &listen).unwrap().address()
        };
        let external = ["/ip4/203.0.113.5/udp/6/quic-v1", "/dns/a.example/tcp/7"].map(String::from);
        assert_eq!(address(&external), "a.example:7");
        assert_eq!(address(&external[..1]), "127.0.0.1:5");
    }
}

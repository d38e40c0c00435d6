//! Shows libp2p's UPnP client only the address that leads to the router.
//!
//! libp2p requests a mapping for every private address, such as that of Docker's bridge. When the
//! router rejects one of them, libp2p forgets the mapping that works.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll};

use libp2p::swarm::{FromSwarm, NetworkBehaviour, ToSwarm};
use libp2p::{Multiaddr, upnp};
use quarry_core::os::interfaces::on_default_routes;

use super::multiaddr::ip_of;
use super::without_streams::without_streams;

pub(crate) struct Upnp {
    client: upnp::tokio::Behaviour,
    listen: Vec<SocketAddr>,
    /// The listen addresses that the client knows.
    shown: Vec<Multiaddr>,
}

impl Upnp {
    pub(crate) fn new(listen: Vec<SocketAddr>) -> Self {
        Self {
            client: upnp::tokio::Behaviour::default(),
            listen,
            shown: Vec::new(),
        }
    }
}

/// Whether to map `ip`, given the address on the default route. `--listen` can name another one.
fn is_mapped(ip: IpAddr, routed: Option<IpAddr>, listen: &[SocketAddr]) -> bool {
    routed.is_none_or(|routed| routed == ip) || listen.iter().any(|given| given.ip() == ip)
}

impl NetworkBehaviour for Upnp {
    type ToSwarm = upnp::Event;

    without_streams!();

    fn on_swarm_event(&mut self, event: FromSwarm) {
        let routed = || on_default_routes().find(IpAddr::is_ipv4);
        match event {
            FromSwarm::NewListenAddr(new)
                if ip_of(new.addr).is_some_and(|ip| is_mapped(ip, routed(), &self.listen)) =>
            {
                self.shown.push(new.addr.clone());
            }
            FromSwarm::ExpiredListenAddr(old) if self.shown.contains(old.addr) => {
                self.shown.retain(|address| address != old.addr);
            }
            _ => return,
        }
        self.client.on_swarm_event(event);
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<ToSwarm<upnp::Event, Infallible>> {
        self.client.poll(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers libp2p pitfall 16.
    #[test]
    fn only_the_address_on_the_default_route_or_a_given_one_is_mapped() {
        let [lan, bridge, any] = [[192, 168, 7, 2], [172, 17, 0, 1], [0; 4]].map(IpAddr::from);
        let maps = |ip, listen| is_mapped(ip, Some(lan), &[SocketAddr::new(listen, 7667)]);
        assert!(maps(lan, any) && !maps(bridge, any) && maps(bridge, bridge));
    }
}

//! Shows libp2p's UPnP client only the address that leads to the router.
//!
//! libp2p requests a mapping for every private address, such as that of Docker's bridge. When the
//! router rejects one of them, libp2p forgets the mapping that works.

use std::collections::HashSet;
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll};

use libp2p::core::transport::ListenerId;
use libp2p::swarm::{ExpiredListenAddr, FromSwarm, NetworkBehaviour, NewListenAddr, ToSwarm};
use libp2p::{Multiaddr, upnp};
use quarry_core::os::interfaces::on_default_routes;

use super::multiaddr::ip_of;
use super::without_streams::without_streams;

/// Wraps libp2p's UPnP client, and filters the listen addresses that it learns of.
pub(crate) struct Upnp {
    client: upnp::tokio::Behaviour,
    /// The addresses from `--listen`.
    listen: Vec<SocketAddr>,
    /// The listen addresses that the client knows.
    shown_addresses: HashSet<Multiaddr>,
    /// All listen addresses, because another one may inherit the default route.
    all_addresses: Vec<(ListenerId, Multiaddr)>,
}

impl Upnp {
    pub(crate) fn new(listen: Vec<SocketAddr>) -> Self {
        Self {
            client: upnp::tokio::Behaviour::default(),
            listen,
            shown_addresses: HashSet::new(),
            all_addresses: Vec::new(),
        }
    }

    fn on_new_address(&mut self, listener_id: ListenerId, address: &Multiaddr) {
        self.all_addresses.push((listener_id, address.clone()));
        if ip_of(address).is_some_and(|ip| is_mapped(ip, default_route_ip(), &self.listen)) {
            self.show(listener_id, address);
        }
    }

    /// Forgets a listen address. If the client knew it, the client is given the listener's address
    /// that is now on the default route instead.
    fn on_expired_address(&mut self, expired: ExpiredListenAddr) {
        self.all_addresses.retain(|(_, address)| address != expired.addr);
        if !self.shown_addresses.remove(expired.addr) {
            return;
        }
        self.client.on_swarm_event(FromSwarm::ExpiredListenAddr(expired));

        let successor = self.all_addresses.iter().find(|(listener_id, address)| {
            *listener_id == expired.listener_id && ip_of(address) == default_route_ip()
        });
        if let Some((listener_id, address)) = successor.cloned() {
            self.show(listener_id, &address);
        }
    }

    /// Reports a listen address to the client, which then requests a mapping for it.
    fn show(&mut self, listener_id: ListenerId, address: &Multiaddr) {
        self.shown_addresses.insert(address.clone());
        let event = NewListenAddr { listener_id, addr: address };
        self.client.on_swarm_event(FromSwarm::NewListenAddr(event));
    }
}

/// Our IPv4 address on the interface of the default route.
fn default_route_ip() -> Option<IpAddr> {
    on_default_routes().find(IpAddr::is_ipv4)
}

/// Whether to request a port mapping for `ip`. That is so if it is `routed`, our address on the
/// default route, if that address is unknown, or if the operator has named `ip` in `--listen`.
fn is_mapped(ip: IpAddr, routed: Option<IpAddr>, listen: &[SocketAddr]) -> bool {
    routed.is_none_or(|routed| routed == ip) || listen.iter().any(|address| address.ip() == ip)
}

impl NetworkBehaviour for Upnp {
    type ToSwarm = upnp::Event;

    without_streams!();

    fn on_swarm_event(&mut self, event: FromSwarm) {
        match event {
            FromSwarm::NewListenAddr(new) => self.on_new_address(new.listener_id, new.addr),
            FromSwarm::ExpiredListenAddr(expired) => self.on_expired_address(expired),
            _ => {}
        }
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

//! Shows libp2p's UPnP client only the address that leads to the router.
//!
//! libp2p requests a mapping for every private address, such as that of Docker's bridge. When the
//! router rejects one of them, libp2p forgets the mapping that works.

use std::collections::HashSet;
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll};

use libp2p::core::transport::ListenerId;
use libp2p::swarm::{FromSwarm, NetworkBehaviour, NewListenAddr, ToSwarm};
use libp2p::{Multiaddr, upnp};
use quarry_core::os::interfaces::on_default_routes;

use super::multiaddr::ip_of;
use super::without_streams::without_streams;

pub(crate) struct Upnp {
    client: upnp::tokio::Behaviour,
    listen: Vec<SocketAddr>,
    /// The listen addresses that the client knows.
    shown: HashSet<Multiaddr>,
    /// All listen addresses, because another one may inherit the default route.
    all: Vec<(ListenerId, Multiaddr)>,
}

impl Upnp {
    pub(crate) fn new(listen: Vec<SocketAddr>) -> Self {
        Self {
            client: upnp::tokio::Behaviour::default(),
            listen,
            shown: HashSet::new(),
            all: Vec::new(),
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
        let next = match event {
            FromSwarm::NewListenAddr(new) => {
                self.all.push((new.listener_id, new.addr.clone()));
                let is_wanted = |ip| is_mapped(ip, routed(), &self.listen);
                self.all.last().filter(|it| ip_of(&it.1).is_some_and(is_wanted))
            }
            FromSwarm::ExpiredListenAddr(old) => {
                self.all.retain(|(_, address)| address != old.addr);
                if !self.shown.remove(old.addr) {
                    return;
                }
                self.client.on_swarm_event(event);
                let mut others = self.all.iter().filter(|it| it.0 == old.listener_id);
                others.find(|it| ip_of(&it.1) == routed())
            }
            _ => None,
        };
        if let Some(&(listener_id, ref addr)) = next {
            self.shown.insert(addr.clone());
            let new = NewListenAddr { listener_id, addr };
            self.client.on_swarm_event(FromSwarm::NewListenAddr(new));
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

//! libp2p's mDNS discovery over IPv4, except that it does not announce this node to the Docker
//! Compose networks on this machine. The nodes in those containers would otherwise dial this node,
//! and its chain could replace theirs.

use std::convert::Infallible;
use std::io;
use std::task::{Context, Poll};

use libp2p::swarm::{FromSwarm, NetworkBehaviour, ToSwarm};
use libp2p::{PeerId, mdns};

use super::multicast::is_container;
use super::without_streams::without_streams;

/// Wraps libp2p's mDNS behaviour, and hides our addresses in container networks from it.
pub(crate) struct MdnsIpv4 {
    inner: mdns::tokio::Behaviour,
}

impl MdnsIpv4 {
    pub(crate) fn new(local: PeerId, config: mdns::Config) -> io::Result<Self> {
        Ok(Self { inner: mdns::tokio::Behaviour::new(config, local)? })
    }

    /// Whether `peer` is among the discovered peers.
    pub(crate) fn lists(&self, peer: &PeerId) -> bool {
        self.inner.discovered_nodes().any(|listed| listed == peer)
    }

    /// The number of stored records. A peer has one for each of its addresses.
    pub(crate) fn record_count(&self) -> usize {
        self.inner.discovered_nodes().len()
    }
}

impl NetworkBehaviour for MdnsIpv4 {
    type ToSwarm = mdns::Event;

    without_streams!();

    /// Forwards all events except new listen addresses in a container network. On each interface,
    /// libp2p announces only that interface's listen addresses, so it announces nothing there.
    fn on_swarm_event(&mut self, event: FromSwarm) {
        if !matches!(event, FromSwarm::NewListenAddr(new) if is_container(new.addr)) {
            self.inner.on_swarm_event(event);
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<ToSwarm<mdns::Event, Infallible>> {
        self.inner.poll(context)
    }
}

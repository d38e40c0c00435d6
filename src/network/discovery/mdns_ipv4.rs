//! libp2p's mDNS, without announcements to the Compose networks that this machine hosts. Their nodes
//! would dial this node, and its chain would replace theirs.

use std::convert::Infallible;
use std::io;
use std::task::{Context, Poll};

use libp2p::swarm::{FromSwarm, NetworkBehaviour, ToSwarm};
use libp2p::{PeerId, mdns};

use super::multicast::is_container;
use super::without_streams::without_streams;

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

    /// On each interface, libp2p announces only the listen addresses of that interface.
    fn on_swarm_event(&mut self, event: FromSwarm) {
        if !matches!(event, FromSwarm::NewListenAddr(new) if is_container(new.addr)) {
            self.inner.on_swarm_event(event);
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<ToSwarm<mdns::Event, Infallible>> {
        self.inner.poll(context)
    }
}

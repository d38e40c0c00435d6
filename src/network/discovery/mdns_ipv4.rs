//! libp2p's mDNS, without announcements to the Compose networks that this machine hosts. Their nodes
//! would dial this node, and its chain would replace theirs.

use std::convert::Infallible;
use std::task::{Context, Poll};

use libp2p::mdns;
use libp2p::swarm::{FromSwarm, NetworkBehaviour, ToSwarm};

use super::multicast::is_container;
use super::without_streams::without_streams;

pub(crate) struct MdnsIpv4(pub(crate) mdns::tokio::Behaviour);

impl NetworkBehaviour for MdnsIpv4 {
    type ToSwarm = mdns::Event;

    without_streams!();

    /// On each interface, libp2p announces only the listen addresses of that interface.
    fn on_swarm_event(&mut self, event: FromSwarm) {
        if !matches!(event, FromSwarm::NewListenAddr(new) if is_container(new.addr)) {
            self.0.on_swarm_event(event);
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<ToSwarm<mdns::Event, Infallible>> {
        self.0.poll(context)
    }
}

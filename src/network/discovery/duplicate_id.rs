//! Detects another node on the LAN with our peer ID, as happens when a data directory is copied.
//! Two such nodes never connect, and would otherwise report no error.
//!
//! The regular mDNS behaviour filters out our own ID. A second instance with a random ID therefore
//! listens for a minute after each new listen address, so the node that starts or joins later
//! detects the duplicate. That instance has no addresses and announces nothing. It also sees our
//! own announcements, so the service dials each address to check it.

use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use libp2p::swarm::{FromSwarm, NetworkBehaviour, THandlerInEvent, ToSwarm};
use libp2p::{Multiaddr, PeerId, mdns};
use quarry_core::util::log;

use super::multiaddr::ip_of;
use super::without_streams::without_streams;

/// How long to listen. Listening permanently would double the mDNS responses on the LAN.
const LISTEN_TIME: Duration = Duration::from_secs(60);

/// Emits the addresses at which our peer ID is announced, including our own addresses.
pub(crate) struct DuplicateIdDetector {
    local: PeerId,
    settings: mdns::Config,
    /// The second mDNS instance and its deadline.
    listener: Option<(mdns::tokio::Behaviour, Instant)>,
}

impl DuplicateIdDetector {
    /// Creates a detector for the peer ID `local`, with the node's mDNS settings.
    pub(crate) fn new(local: PeerId, settings: mdns::Config) -> Self {
        Self { local, settings, listener: None }
    }

    fn listen(&mut self) {
        let until = Instant::now() + LISTEN_TIME;
        if let Some((_, end)) = &mut self.listener {
            *end = until;
            return;
        }
        match mdns::tokio::Behaviour::new(self.settings.clone(), PeerId::random()) {
            Ok(listener) => self.listener = Some((listener, until)),
            Err(error) => log::debug!(%error, "cannot start duplicate peer ID detection"),
        }
    }
}

impl NetworkBehaviour for DuplicateIdDetector {
    type ToSwarm = Vec<Multiaddr>;

    without_streams!();

    fn on_swarm_event(&mut self, event: FromSwarm) {
        // mDNS does not run on loopback.
        if let FromSwarm::NewListenAddr(new) = event
            && ip_of(new.addr).is_some_and(|ip| !ip.is_loopback())
        {
            self.listen();
        }
    }

    fn poll(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<ToSwarm<Vec<Multiaddr>, THandlerInEvent<Self>>> {
        // The swarm is polled several times per second, so the deadline needs no timer.
        let now = Instant::now();
        let Some((listener, _)) = self.listener.as_mut().filter(|(_, end)| now < *end) else {
            self.listener = None;
            return Poll::Pending;
        };
        while let Poll::Ready(event) = listener.poll(context) {
            // The regular mDNS behaviour reports all other peers.
            if let ToSwarm::GenerateEvent(mdns::Event::Discovered(list)) = event {
                let ours = list.into_iter().filter(|(peer, _)| *peer == self.local);
                let addresses: Vec<_> = ours.map(|(_, address)| address).collect();
                if !addresses.is_empty() {
                    return Poll::Ready(ToSwarm::GenerateEvent(addresses));
                }
            }
        }
        Poll::Pending
    }
}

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

    /// Starts the second mDNS instance, or extends its deadline if it is running.
    fn listen(&mut self) {
        let deadline = Instant::now() + LISTEN_TIME;
        if let Some((_, old_deadline)) = &mut self.listener {
            *old_deadline = deadline;
            return;
        }
        match mdns::tokio::Behaviour::new(self.settings.clone(), PeerId::random()) {
            Ok(listener) => self.listener = Some((listener, deadline)),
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
        self.listener.take_if(|(_, deadline)| now >= *deadline);
        let Some((listener, _)) = &mut self.listener else {
            return Poll::Pending;
        };
        while let Poll::Ready(event) = listener.poll(context) {
            // The regular mDNS behaviour reports all other peers.
            if let ToSwarm::GenerateEvent(mdns::Event::Discovered(peers)) = event {
                let addresses: Vec<_> = peers
                    .into_iter()
                    .filter(|(peer, _)| *peer == self.local)
                    .map(|(_, address)| address)
                    .collect();
                if !addresses.is_empty() {
                    return Poll::Ready(ToSwarm::GenerateEvent(addresses));
                }
            }
        }
        Poll::Pending
    }
}

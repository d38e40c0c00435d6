//! Our own addresses: configured, observed by peers, or found by dialing ourselves.

use std::{collections::HashSet, net::IpAddr};

use libp2p::Multiaddr;

use crate::network::peers::{Believed, Observed};

/// Maximum self-dial addresses remembered.
const MAX_ANSWERED: usize = 64;

/// The known addresses of this node.
pub(super) struct OwnAddresses {
    /// From `--external-address`.
    given: Vec<Multiaddr>,
    observed: Observed,
    /// Addresses at which a dial reached our own peer ID.
    answered: HashSet<Multiaddr>,
}

impl OwnAddresses {
    /// Starts with only the configured addresses.
    pub(super) fn new(given: Vec<Multiaddr>) -> Self {
        Self {
            given,
            observed: Observed::default(),
            answered: HashSet::new(),
        }
    }

    /// Our external addresses: configured ones first, then confirmed observed ones.
    pub(super) fn external(&self) -> impl Iterator<Item = &Multiaddr> {
        self.given.iter().chain(self.observed.believed())
    }

    /// Records that the peer at `witness` sees us at `address`. Returns `Some` if this confirms an
    /// address that was not configured.
    pub(super) fn seen(&mut self, address: &Multiaddr, witness: IpAddr) -> Option<Believed> {
        if self.given.contains(address) {
            return None;
        }
        self.observed.note(address, witness)
    }

    /// Records that dialing `address` reached our own peer ID. Returns whether it was newly
    /// recorded.
    pub(super) fn note_answer(&mut self, address: &Multiaddr) -> bool {
        self.answered.len() < MAX_ANSWERED && self.answered.insert(address.clone())
    }

    /// Whether dialing `address` has reached our own peer ID.
    pub(super) fn answers_at(&self, address: &Multiaddr) -> bool {
        self.answered.contains(address)
    }
}

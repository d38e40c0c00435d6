//! Our own addresses: configured, observed by peers, or found by dialing ourselves.

use std::collections::{BTreeMap, HashSet};
use std::net::IpAddr;

use libp2p::Multiaddr;

use super::observed::{Confirmed, ObservedAddresses};

/// Maximum self-dial addresses remembered.
const MAX_SELF_DIALED: usize = 64;

/// The known addresses of this node.
pub(crate) struct OwnAddresses {
    /// From `--external-address`.
    configured: Vec<Multiaddr>,
    /// From the router, with `--upnp`, each with the listen address that it leads to.
    pub(crate) mapped: BTreeMap<Multiaddr, Multiaddr>,
    observed: ObservedAddresses,
    /// Addresses at which a dial reached our own peer ID.
    self_dialed: HashSet<Multiaddr>,
}

impl OwnAddresses {
    /// Starts with only the configured addresses.
    pub(crate) fn new(configured: Vec<Multiaddr>) -> Self {
        Self {
            configured,
            mapped: BTreeMap::new(),
            observed: ObservedAddresses::default(),
            self_dialed: HashSet::new(),
        }
    }

    /// Our external addresses: configured ones first, then mapped ones, then confirmed observed
    /// ones.
    pub(crate) fn external(&self) -> impl Iterator<Item = &Multiaddr> {
        self.configured.iter().chain(self.mapped.keys()).chain(self.observed.confirmed())
    }

    /// Records that the peer at `witness` sees us at `address`. Returns `Some` if this confirms an
    /// address that was not configured.
    pub(crate) fn record_observed(
        &mut self,
        address: &Multiaddr,
        witness: IpAddr,
    ) -> Option<Confirmed> {
        if self.configured.contains(address) || self.mapped.contains_key(address) {
            return None;
        }
        self.observed.record(address, witness)
    }

    /// Records that dialing `address` reached our own peer ID. Returns whether it was newly
    /// recorded.
    pub(crate) fn record_self_dial(&mut self, address: &Multiaddr) -> bool {
        self.self_dialed.len() < MAX_SELF_DIALED && self.self_dialed.insert(address.clone())
    }

    /// Whether dialing `address` has reached our own peer ID.
    pub(crate) fn is_self(&self, address: &Multiaddr) -> bool {
        self.self_dialed.contains(address)
    }
}

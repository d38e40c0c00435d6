//! Applies what a node learns about addresses to its address book and its dial schedule, without I/O.
//!
//! Only a connection changes the addresses of a known peer. An advertisement can merely suggest
//! where to look for a peer whose addresses fail.

#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::time::Duration;

use libp2p::{Multiaddr, PeerId};

use super::dialer::{Dialer, Source};
use crate::discovery::{AddressBook, SharedAddress};
use crate::limits::{ADDRESSES_PERIOD, OUTBOUND_TARGET};

/// Interval between address requests to a peer while outbound slots are free. With one failed dial
/// and its backoff, it must stay below a minute.
const SEEKING_INTERVAL: Duration = ADDRESSES_PERIOD.saturating_add(Duration::from_secs(5));
/// The interval otherwise.
const IDLE_INTERVAL: Duration = Duration::from_secs(1_800);
/// Maximum probes that one response can cause.
const MAX_PROBES_PER_RESPONSE: usize = 4;

/// Whether to request a peer's addresses, `elapsed` after the last request. Anyone can become an
/// inbound peer, so those are used only while outbound peers are lacking.
pub(crate) fn wants_addresses(outbound: usize, is_inbound: bool, elapsed: Duration) -> bool {
    if outbound < OUTBOUND_TARGET {
        elapsed >= SEEKING_INTERVAL
    } else {
        !is_inbound && elapsed >= IDLE_INTERVAL
    }
}

/// The address book and the dial schedule at one moment.
pub(crate) struct PeerFinder<'a> {
    pub(crate) book: &'a mut AddressBook,
    pub(crate) dialer: &'a mut Dialer,
    pub(crate) now: Duration,
    pub(crate) unix: u64,
}

impl PeerFinder<'_> {
    /// Handles the addresses that the peer at `source` has sent. Returns the number of new entries.
    pub(crate) fn advertised(
        self,
        source: IpAddr,
        list: impl IntoIterator<Item = SharedAddress>,
        is_connected: impl Fn(&PeerId) -> bool,
    ) -> usize {
        let (mut added, mut probes) = (0, 0);
        for (peer, address, seen) in list {
            if self.book.add_advertised(peer, &address, seen, self.unix, source) {
                added += 1;
            } else if probes < MAX_PROBES_PER_RESPONSE
                && !is_connected(&peer)
                && self.book.may_have_moved(&peer, &address, source)
            {
                probes += 1;
                self.dialer.probe(address, self.now);
            }
        }
        added
    }

    /// Records that a dial has reached `peer` at `address`.
    pub(crate) fn reached(self, peer: PeerId, address: Multiaddr) {
        self.book.mark_tried(peer, &address, self.unix);
        // The peer may return to an earlier address, which no probe would try.
        for address in self.book.addresses_up_to(&peer, address) {
            self.dialer.learn(Source::Known, peer, address, self.now);
        }
    }

    /// Records the listen address of a connected peer; see [`Dialer::identified`].
    pub(crate) fn identified(self, peer: PeerId, address: Multiaddr, unsolicited: bool) {
        self.book.identified(peer, &address, self.unix);
        for address in self.book.addresses_up_to(&peer, address) {
            self.dialer.identified(peer, address, self.now, unsolicited);
        }
    }

    /// Records a failed dial, given the `connected` peers. A node without any may be offline itself,
    /// and so forgets nobody.
    pub(crate) fn failed(self, peer: &PeerId, connected: &[PeerId]) {
        if connected.contains(peer) {
            return;
        }
        self.book.failed(peer, self.unix);
        if !connected.is_empty() && self.book.remove_if_failing(peer, self.unix) {
            self.dialer.give_up(peer);
        }
    }

    /// Gives the dialer as many entries of the address book as it wants.
    pub(crate) fn top_up(self, outbound: usize, salt: u64, skip: impl Fn(&PeerId) -> bool) {
        let wanted = self.dialer.wants(self.now, outbound);
        if wanted == 0 {
            return;
        }
        let skip = |peer: &PeerId| skip(peer) || self.dialer.knows(peer);
        for (peer, addresses) in self.book.candidates(self.unix, salt, wanted, skip) {
            for address in addresses {
                self.dialer.learn(Source::Advertised, peer, address, self.now);
            }
        }
    }
}

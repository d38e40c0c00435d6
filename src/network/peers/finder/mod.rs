//! Applies what a node learns about addresses to its address book and its dial schedule, without
//! I/O.
//!
//! Only a connection changes the addresses of a known peer. If its addresses fail and another peer
//! advertises a new one, we *probe* that address: we dial it once to see who is there.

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
/// Interval between address requests to an outbound peer while no outbound slot is free.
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

/// Borrows the address book and the dial schedule, to apply one event to both.
pub(crate) struct PeerFinder<'a> {
    pub(crate) book: &'a mut AddressBook,
    pub(crate) dialer: &'a mut Dialer,
    /// The time since the network started, which the dialer uses.
    pub(crate) now: Duration,
    /// The same moment in Unix seconds, which the address book uses.
    pub(crate) unix_time: u64,
}

impl PeerFinder<'_> {
    /// Handles the addresses that the peer at `source` has sent. Returns the number of new entries.
    pub(crate) fn on_advertised(
        self,
        source: IpAddr,
        addresses: impl IntoIterator<Item = SharedAddress>,
        is_connected: impl Fn(&PeerId) -> bool,
    ) -> usize {
        let mut added = 0;
        let mut probes = 0;
        for (peer, address, last_seen) in addresses {
            if self.book.add_advertised(peer, &address, last_seen, self.unix_time, source) {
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
    pub(crate) fn on_dial_succeeded(self, peer: PeerId, address: Multiaddr) {
        self.book.mark_tried(peer, &address, self.unix_time);
        // The peer may return to an earlier address, which no probe would try.
        for address in self.book.addresses_ending_with(&peer, address) {
            self.dialer.add_address(Source::Known, peer, address, self.now);
        }
    }

    /// Records the listen address of a connected peer; see [`Dialer::on_identified`].
    pub(crate) fn on_identified(self, peer: PeerId, address: Multiaddr, unsolicited: bool) {
        self.book.mark_identified(peer, &address, self.unix_time);
        for address in self.book.addresses_ending_with(&peer, address) {
            self.dialer.on_identified(peer, address, self.now, unsolicited);
        }
    }

    /// Records a failed dial. A node without `connected` peers may be offline itself, so it removes
    /// no peer from the address book.
    pub(crate) fn on_dial_failed(self, peer: &PeerId, connected: &[PeerId]) {
        if connected.contains(peer) {
            return;
        }
        self.book.mark_failed(peer, self.unix_time);
        if !connected.is_empty() && self.book.remove_if_failing(peer, self.unix_time) {
            self.dialer.give_up(peer);
        }
    }

    /// Adds entries of the address book to the dialer, to fill the slots that our `outbound`
    /// connections leave free. `salt` randomizes the choice, and `skip` excludes peers.
    pub(crate) fn top_up(self, outbound: usize, salt: u64, skip: impl Fn(&PeerId) -> bool) {
        let wanted = self.dialer.wanted_targets(self.now, outbound);
        if wanted == 0 {
            return;
        }
        let is_skipped = |peer: &PeerId| skip(peer) || self.dialer.knows(peer);
        for (peer, addresses) in self.book.candidates(self.unix_time, salt, wanted, is_skipped) {
            for address in addresses {
                self.dialer.add_address(Source::Advertised, peer, address, self.now);
            }
        }
    }
}

//! The address book, modelled on Bitcoin Core's addrman. The caller supplies time and randomness.
//!
//! A peer is *tried* once we have dialed it successfully, and *new* while it has only been
//! advertised. New entries never displace tried entries. They are limited per netgroup (IPv4 /16,
//! IPv6 /32) of both the address and its source. Dial candidates and shared addresses are also
//! sampled per netgroup, so an attacker's share depends on its netgroups, not on its address count.
//!
//! Private addresses form one group and are exchanged only with peers that have a private address.
//! Loopback addresses are exchanged only over loopback. LANs can therefore discover their nodes,
//! but an outside peer cannot make us dial internal hosts.
//!
//! Times are Unix seconds. Timestamps from peers are capped.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash, Hasher};
use std::net::IpAddr;

use itertools::Itertools;
use libp2p::{Multiaddr, PeerId};
use serde::{Deserialize, Serialize};

use super::multiaddr::{ip_of, is_dialable, is_local, is_quic};

/// Maximum addresses in total.
const MAX_ADDRESSES: usize = 1_000;
/// Maximum tried peers; the least recently dialed is evicted. The rest of [`MAX_ADDRESSES`] is left
/// for new peers.
const MAX_TRIED: usize = 500;
/// Maximum tried peers per public netgroup.
const MAX_TRIED_PER_GROUP: usize = 16;
/// Maximum new peers per public netgroup.
const MAX_PER_GROUP: usize = 32;
/// Maximum new peers advertised by one public netgroup.
const MAX_PER_SOURCE: usize = 128;
/// Maximum new peers with private addresses: the largest supported LAN.
const MAX_LOCAL: usize = 500;
/// Maximum addresses per peer; the oldest is evicted.
const MAX_PER_PEER: usize = 4;
/// Failed dials after which a new peer is removed.
const MAX_NEW_FAILURES: u32 = 3;
/// Failed dials after which a tried peer is removed, if its last success is older than
/// [`MIN_FAILURE_AGE`].
const MAX_FAILURES: u32 = 10;
/// One week, in seconds.
const MIN_FAILURE_AGE: u64 = 7 * 86_400;
/// Entries not seen for this many seconds are removed.
const MAX_AGE: u64 = 30 * 86_400;
/// Seconds subtracted from advertised timestamps, so that our own observations rank higher.
const TIME_PENALTY: u64 = 2 * 3_600;
/// Tolerated clock skew, in seconds.
const MAX_CLOCK_SKEW: u64 = 600;
/// Age in seconds assigned to an address whose timestamp is in the future.
const FUTURE_TIME_AGE: u64 = 5 * 86_400;
/// Seconds before a new peer is redialed after a failure.
const RETRY_DELAY: u64 = 20;
/// Number of former peers that are never removed for age or failures. A small network may pause
/// for months, and has no DNS seed from which to start again.
const PERMANENT_PEERS: usize = 16;

/// A range of addresses that one operator may control, as Bitcoin Core's netgroup.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub(crate) enum NetGroup {
    /// All loopback, private and link-local addresses.
    #[default]
    Local,
    /// An IPv4 /16.
    V4(u16),
    /// An IPv6 /32.
    V6(u32),
}

impl NetGroup {
    pub(crate) fn of(ip: IpAddr) -> Self {
        match ip.to_canonical() {
            ip if is_local(ip) => Self::Local,
            IpAddr::V4(ip) => {
                let [a, b, ..] = ip.octets();
                Self::V4(u16::from_be_bytes([a, b]))
            }
            IpAddr::V6(ip) => {
                let [a, b, c, d, ..] = ip.octets();
                Self::V6(u32::from_be_bytes([a, b, c, d]))
            }
        }
    }

    /// The netgroup of a multiaddr, if it has an IP.
    pub(crate) fn of_address(address: &Multiaddr) -> Option<Self> {
        ip_of(address).map(Self::of)
    }
}

/// The scope in which an IP is reachable, from narrowest to widest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    Loopback,
    Private,
    Public,
}

impl Scope {
    pub(crate) fn of(ip: IpAddr) -> Self {
        match ip.to_canonical() {
            ip if ip.is_loopback() => Self::Loopback,
            ip if is_local(ip) => Self::Private,
            _ => Self::Public,
        }
    }
}

/// Whether `address` may be sent to, or accepted from, a peer at `ip`.
fn in_scope(ip: IpAddr, address: &Multiaddr) -> bool {
    ip_of(address).is_some_and(|advertised| Scope::of(advertised) >= Scope::of(ip))
}

/// An address book entry.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// Ordered from oldest to newest.
    addresses: Vec<Multiaddr>,
    /// When we, or a peer that advertised the address, last saw the peer.
    last_seen: u64,
    /// Time of the last successful dial; 0 if none.
    #[serde(default, rename = "reached")]
    tried: u64,
    /// Whether the peer has ever identified itself on a connection, in either direction.
    #[serde(default)]
    identified: bool,
    /// Time of the last failed dial; 0 if none.
    #[serde(default)]
    failed: u64,
    /// Consecutive failed dials.
    #[serde(default)]
    failures: u32,
    /// Netgroup of the peer that first advertised this entry.
    #[serde(default)]
    source: NetGroup,
}

impl Entry {
    const fn is_tried(&self) -> bool {
        self.tried > 0
    }

    /// The netgroup of the newest address.
    fn group(&self) -> NetGroup {
        let newest = self.addresses.last().and_then(NetGroup::of_address);
        newest.unwrap_or(NetGroup::Local)
    }

    /// Records that the peer is connected and listens at `address`, and resets its failures.
    fn confirm(&mut self, address: &Multiaddr, now: u64) {
        self.last_seen = self.last_seen.max(now);
        self.failures = 0;
        self.addresses.retain(|other| other != address);
        if self.addresses.len() >= MAX_PER_PEER {
            self.addresses.remove(0);
        }
        self.addresses.push(address.clone());
    }

    /// Picks the address to share for this peer: the newest that passes `may_see`, preferring TCP,
    /// which all nodes support.
    fn address_to_share(
        &self,
        peer: &PeerId,
        may_see: impl Fn(&Multiaddr) -> bool,
    ) -> Option<SharedAddress> {
        let mut newest_first = self.addresses.iter().rev().filter(|address| may_see(address));
        let newest_tcp = newest_first.clone().find(|address| !is_quic(address));
        let address = newest_tcp.or_else(|| newest_first.next())?;
        Some((*peer, address.clone(), self.last_seen))
    }
}

/// A peer ID with all its known addresses.
pub(crate) type PeerAddresses = (PeerId, Vec<Multiaddr>);
/// A peer ID with one address and its last-seen time.
pub(crate) type SharedAddress = (PeerId, Multiaddr, u64);
/// The stored format of the address book, keyed by peer ID.
pub(crate) type FilePeers = BTreeMap<String, Entry>;
/// A peer ID with its entry.
type PeerEntry<'a> = (&'a PeerId, &'a Entry);

/// Selects the addresses of ours that may be advertised to a peer at `ip`. TCP comes first, because
/// the receiver stores only one address per peer.
pub(crate) fn advertisable<'a>(
    ip: IpAddr,
    our_addresses: impl Iterator<Item = &'a Multiaddr>,
) -> Vec<&'a Multiaddr> {
    let mut advertised: Vec<_> = our_addresses.filter(|address| in_scope(ip, address)).collect();
    advertised.sort_by_key(|address| is_quic(address));
    advertised
}

/// Known peers and their addresses.
#[derive(Debug, Default)]
pub(crate) struct AddressBook {
    peers: BTreeMap<PeerId, Entry>,
}

impl AddressBook {
    /// Number of peers.
    pub(crate) fn len(&self) -> usize {
        self.peers.len()
    }

    fn address_count(&self) -> usize {
        self.peers.values().map(|entry| entry.addresses.len()).sum()
    }

    fn tried_entries(&self) -> impl Iterator<Item = PeerEntry<'_>> {
        self.peers.iter().filter(|(_, entry)| entry.is_tried())
    }

    fn new_entries(&self) -> impl Iterator<Item = PeerEntry<'_>> {
        self.peers.iter().filter(|(_, entry)| !entry.is_tried())
    }

    /// The known addresses of `peer` other than `current`, oldest first, and then `current`.
    pub(crate) fn addresses_ending_with(
        &self,
        peer: &PeerId,
        current: Multiaddr,
    ) -> Vec<Multiaddr> {
        let entry = self.peers.get(peer);
        let mut addresses = entry.map(|entry| entry.addresses.clone()).unwrap_or_default();
        addresses.retain(|address| *address != current);
        addresses.push(current);
        addresses
    }

    /// Records a successful dial of `peer` at `address`.
    pub(crate) fn mark_tried(&mut self, peer: PeerId, address: &Multiaddr, now: u64) {
        if !is_dialable(address) {
            return;
        }
        let is_new = self.peers.get(&peer).is_none_or(|entry| !entry.is_tried());
        let group = NetGroup::of_address(address).unwrap_or(NetGroup::Local);
        if is_new {
            self.evict_tried(group);
        }
        let entry = self.peers.entry(peer).or_insert_with(|| Entry {
            last_seen: now,
            source: group,
            ..Entry::default()
        });
        entry.tried = now;
        entry.confirm(address, now);
        self.evict_excess();
    }

    /// Evicts the least recently dialed tried peer if `group`, or the tried table, is full.
    fn evict_tried(&mut self, group: NetGroup) {
        let in_group = || self.tried_entries().filter(|(_, entry)| entry.group() == group);
        let oldest = if group != NetGroup::Local && in_group().count() >= MAX_TRIED_PER_GROUP {
            in_group().min_by_key(|(_, entry)| entry.tried)
        } else if self.tried_entries().count() >= MAX_TRIED {
            self.tried_entries().min_by_key(|(_, entry)| entry.tried)
        } else {
            None
        };
        if let Some((&peer, _)) = oldest {
            self.peers.remove(&peer);
        }
    }

    /// Evicts new entries while there are more than [`MAX_ADDRESSES`] addresses.
    fn evict_excess(&mut self) {
        while self.address_count() > MAX_ADDRESSES {
            if !self.evict_new() {
                break;
            }
        }
    }

    /// Records a listen address from identify. The caller has checked that its IP matches the
    /// connection.
    pub(crate) fn mark_identified(&mut self, peer: PeerId, address: &Multiaddr, now: u64) {
        let Some(ip) = ip_of(address) else { return };
        if !self.peers.contains_key(&peer) {
            self.insert_new(peer, address, now, NetGroup::of(ip));
        }
        if is_dialable(address)
            && let Some(entry) = self.peers.get_mut(&peer)
        {
            entry.identified = true;
            entry.confirm(address, now);
            self.evict_excess();
        }
    }

    /// Whether `peer` may have moved to `address`, which the peer at `source` advertises for it.
    ///
    /// That is plausible if our last dial of `peer` has failed, the address is new to its entry,
    /// and no working peer is known to be at that address.
    pub(crate) fn may_have_moved(
        &self,
        peer: &PeerId,
        address: &Multiaddr,
        source: IpAddr,
    ) -> bool {
        let is_lost = |entry: &Entry| entry.failures > 0 && !entry.addresses.contains(address);
        let is_reachable_at_address = |entry: &Entry| {
            entry.identified && entry.failures == 0 && entry.addresses.last() == Some(address)
        };
        self.peers.get(peer).is_some_and(is_lost)
            && in_scope(source, address)
            && is_dialable(address)
            && !self.peers.values().any(is_reachable_at_address)
    }

    /// Records an address advertised by the peer at `source`, with last-seen time `claimed`.
    /// Returns whether an entry was added.
    pub(crate) fn add_advertised(
        &mut self,
        peer: PeerId,
        address: &Multiaddr,
        claimed: u64,
        now: u64,
        source: IpAddr,
    ) -> bool {
        if !in_scope(source, address) {
            return false;
        }
        let last_seen = if claimed > now.saturating_add(MAX_CLOCK_SKEW) {
            now.saturating_sub(FUTURE_TIME_AGE)
        } else {
            claimed.min(now).saturating_sub(TIME_PENALTY)
        };
        if last_seen.saturating_add(MAX_AGE) < now {
            return false;
        }
        if let Some(entry) = self.peers.get_mut(&peer) {
            // Third parties may refresh the timestamp of a known peer, but not add addresses to it.
            if entry.addresses.contains(address) {
                entry.last_seen = entry.last_seen.max(last_seen);
            }
            return false;
        }
        self.insert_new(peer, address, last_seen, NetGroup::of(source))
    }

    /// Inserts a new entry if the limits allow it.
    fn insert_new(
        &mut self,
        peer: PeerId,
        address: &Multiaddr,
        last_seen: u64,
        source: NetGroup,
    ) -> bool {
        if !is_dialable(address) {
            return false;
        }
        let Some(group) = NetGroup::of_address(address) else {
            return false;
        };
        let in_group = self.new_entries().filter(|(_, entry)| entry.group() == group).count();
        let from_source = self.new_entries().filter(|(_, entry)| entry.source == source).count();
        let max_in_group = if group == NetGroup::Local { MAX_LOCAL } else { MAX_PER_GROUP };
        let max_from_source = if source == NetGroup::Local { MAX_LOCAL } else { MAX_PER_SOURCE };
        if in_group >= max_in_group || from_source >= max_from_source {
            return false;
        }
        if self.address_count() >= MAX_ADDRESSES && !self.evict_new() {
            return false;
        }
        let entry =
            Entry { addresses: vec![address.clone()], last_seen, source, ..Entry::default() };
        self.peers.insert(peer, entry);
        true
    }

    /// Evicts the least recently seen new entry from the netgroup with the most new entries.
    /// Returns false if there is no new entry.
    fn evict_new(&mut self) -> bool {
        let group_sizes = self.new_entries().counts_by(|(_, entry)| entry.group());
        let Some((largest_group, _)) =
            group_sizes.into_iter().max_by_key(|&(group, size)| (size, group))
        else {
            return false;
        };
        let oldest = self
            .new_entries()
            .filter(|(_, entry)| entry.group() == largest_group)
            .min_by_key(|(_, entry)| entry.last_seen);
        let Some((&peer, _)) = oldest else {
            return false;
        };
        self.peers.remove(&peer);
        true
    }

    /// Records a failed dial.
    pub(crate) fn mark_failed(&mut self, peer: &PeerId, now: u64) {
        if let Some(entry) = self.peers.get_mut(peer) {
            entry.failures = entry.failures.saturating_add(1);
            entry.failed = now;
        }
    }

    /// The former peers that are never removed for age or failures: the [`PERMANENT_PEERS`] most
    /// recently seen. Tried peers are preferred to those that only dialed us, because anyone can
    /// dial us.
    fn permanent_peers(&self) -> Vec<PeerId> {
        self.peers
            .iter()
            .filter(|(_, entry)| entry.is_tried() || entry.identified)
            .k_largest_by_key(PERMANENT_PEERS, |(_, entry)| (entry.is_tried(), entry.last_seen))
            .map(|(peer, _)| *peer)
            .collect()
    }

    /// Removes a peer that has failed for too long, and returns whether it did.
    pub(crate) fn remove_if_failing(&mut self, peer: &PeerId, now: u64) -> bool {
        let Some(entry) = self.peers.get(peer) else {
            return false;
        };
        let is_failing = if entry.is_tried() {
            entry.failures >= MAX_FAILURES && entry.tried.saturating_add(MIN_FAILURE_AGE) < now
        } else {
            entry.failures >= MAX_NEW_FAILURES
        };
        if !is_failing || self.permanent_peers().contains(peer) {
            return false;
        }
        self.peers.remove(peer);
        true
    }

    /// Removes an address of `peer` at which a different peer ID was found.
    pub(crate) fn forget(&mut self, peer: &PeerId, address: &Multiaddr) {
        if let Some(entry) = self.peers.get_mut(peer) {
            entry.addresses.retain(|other| other != address);
            if entry.addresses.is_empty() {
                self.peers.remove(peer);
            }
        }
    }

    /// Removes entries not seen for [`MAX_AGE`].
    pub(crate) fn expire(&mut self, now: u64) {
        let permanent = self.permanent_peers();
        self.peers.retain(|peer, entry| {
            entry.last_seen.saturating_add(MAX_AGE) >= now || permanent.contains(peer)
        });
    }

    /// All tried peers, most recently dialed first.
    pub(crate) fn all_tried(&self) -> Vec<PeerAddresses> {
        self.tried_entries()
            .sorted_by_key(|(_, entry)| Reverse(entry.tried))
            .map(|(peer, entry)| (*peer, entry.addresses.clone()))
            .collect()
    }

    /// Samples up to `max` peers to dial, spread over netgroups and randomized by `salt`.
    pub(crate) fn candidates(
        &self,
        now: u64,
        salt: u64,
        max: usize,
        skip: impl Fn(&PeerId) -> bool,
    ) -> Vec<PeerAddresses> {
        let is_backing_off =
            |entry: &Entry| entry.failures > 0 && entry.failed.abs_diff(now) < RETRY_DELAY;
        let usable =
            self.peers.iter().filter(|(peer, entry)| !is_backing_off(entry) && !skip(peer));
        sample_by_netgroup(usable, salt, max)
            .map(|(peer, entry)| (*peer, entry.addresses.clone()))
            .collect()
    }

    /// Samples up to `max` addresses to share with the `recipient` at `ip`, spread over netgroups
    /// and randomized by `salt`. All peers in a public netgroup get the same sample, so that an
    /// attacker cannot scrape the book by changing peer IDs.
    pub(crate) fn sample_for(
        &self,
        salt: u64,
        max: usize,
        ip: IpAddr,
        recipient: &PeerId,
    ) -> Vec<SharedAddress> {
        let address_to_share = |peer: &PeerId, entry: &Entry| {
            entry.address_to_share(peer, |address| in_scope(ip, address))
        };
        let usable = self.peers.iter().filter(|(peer, entry)| {
            *peer != recipient && entry.failures == 0 && address_to_share(peer, entry).is_some()
        });
        let recipient_salt = match NetGroup::of(ip) {
            NetGroup::Local => salted_hash(salt, recipient),
            public_group => salted_hash(salt, &public_group),
        };
        sample_by_netgroup(usable, recipient_salt, max)
            .filter_map(|(peer, entry)| address_to_share(peer, entry))
            .collect()
    }

    /// All peers, interleaved by netgroup and randomized by `salt`, so that any prefix is a fair
    /// sample.
    pub(crate) fn all(&self, salt: u64) -> Vec<SharedAddress> {
        sample_by_netgroup(self.peers.iter(), salt, usize::MAX)
            .filter_map(|(peer, entry)| entry.address_to_share(peer, |_| true))
            .collect()
    }

    /// Converts to the stored format.
    pub(crate) fn to_file(&self) -> FilePeers {
        self.peers.iter().map(|(id, entry)| (id.to_string(), entry.clone())).collect()
    }

    /// Converts from the stored format, dropping entries that are invalid or over the limits.
    pub(crate) fn from_file(file: FilePeers) -> Self {
        let mut book = Self::default();
        for (id, mut entry) in file {
            entry.addresses.truncate(MAX_PER_PEER);
            entry.addresses.retain(is_dialable);
            if let Ok(id) = id.parse()
                && !entry.addresses.is_empty()
                && book.address_count() + entry.addresses.len() <= MAX_ADDRESSES
            {
                book.peers.insert(id, entry);
            }
        }
        book
    }
}

/// Selects up to `max` entries round-robin over netgroups, in an order determined by `salt`. If all
/// addresses are private, there is one group and this is a plain random sample.
fn sample_by_netgroup<'a>(
    entries: impl Iterator<Item = PeerEntry<'a>>,
    salt: u64,
    max: usize,
) -> impl Iterator<Item = PeerEntry<'a>> {
    let mut groups: BTreeMap<NetGroup, Vec<(u64, PeerEntry<'a>)>> = BTreeMap::new();
    for (peer, entry) in entries {
        let peer_rank = salted_hash(salt, peer);
        groups.entry(entry.group()).or_default().push((peer_rank, (peer, entry)));
    }

    // Each round takes one member of every group.
    let mut ranked = Vec::new();
    for (group, mut members) in groups {
        members.sort_by_key(|(peer_rank, _)| *peer_rank);
        let group_rank = salted_hash(salt, &group);
        for (round, (_, member)) in members.into_iter().enumerate() {
            ranked.push(((round, group_rank), member));
        }
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().take(max).map(|(_, member)| member)
}

fn salted_hash(salt: u64, value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    salt.hash(&mut hasher);
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests;

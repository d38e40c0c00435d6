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
const RETRY: u64 = 20;
/// Former peers that neither age nor failures remove. A small network may pause for months, and
/// has no DNS seed from which to start again.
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
            IpAddr::V4(ip) => Self::V4(u16::try_from(ip.to_bits() >> 16).unwrap_or(u16::MAX)),
            IpAddr::V6(ip) => Self::V6(u32::try_from(ip.to_bits() >> 96).unwrap_or(u32::MAX)),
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
    fn group(&self) -> NetGroup {
        let newest = self.addresses.last().and_then(NetGroup::of_address);
        newest.unwrap_or(NetGroup::Local)
    }

    /// Records that the peer is connected and listens at `address`, which outdates all failures.
    fn confirm(&mut self, address: &Multiaddr, now: u64) {
        (self.last_seen, self.failures) = (self.last_seen.max(now), 0);
        self.addresses.retain(|other| other != address);
        if self.addresses.len() >= MAX_PER_PEER {
            self.addresses.remove(0);
        }
        self.addresses.push(address.clone());
    }

    /// Picks the address to share for this peer: the newest that passes `may_see`, preferring TCP,
    /// which all nodes support.
    fn shared(&self, peer: &PeerId, may_see: impl Fn(&Multiaddr) -> bool) -> Option<SharedAddress> {
        let mut newest_first = self.addresses.iter().rev().filter(|one| may_see(one));
        let by_tcp = newest_first.clone().find(|one| !is_quic(one));
        let address = by_tcp.or_else(|| newest_first.next())?;
        Some((*peer, address.clone(), self.last_seen))
    }
}

/// A peer ID with all its known addresses.
pub(crate) type PeerAddresses = (PeerId, Vec<Multiaddr>);
/// A peer ID with one address and its last-seen time.
pub(crate) type SharedAddress = (PeerId, Multiaddr, u64);

/// Selects the addresses of ours that may be advertised to a peer at `ip`. TCP comes first, because
/// the receiver stores only one address per peer.
pub(crate) fn advertisable<'a>(
    ip: IpAddr,
    own: impl Iterator<Item = &'a Multiaddr>,
) -> Vec<&'a Multiaddr> {
    let mut advertised: Vec<_> = own.filter(|address| in_scope(ip, address)).collect();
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

    fn addresses(&self) -> usize {
        self.peers.values().map(|entry| entry.addresses.len()).sum()
    }

    /// The known addresses of `peer` other than `current`, oldest first, and then `current`.
    pub(crate) fn addresses_up_to(&self, peer: &PeerId, current: Multiaddr) -> Vec<Multiaddr> {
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
        let is_new = self.peers.get(&peer).is_none_or(|entry| entry.tried == 0);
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
        while self.addresses() > MAX_ADDRESSES && self.evict_new() {}
    }

    /// Evicts the least recently dialed tried peer if `group`, or the tried table, is full.
    fn evict_tried(&mut self, group: NetGroup) {
        let tried = || self.peers.iter().filter(|(_, entry)| entry.tried > 0);
        let of_group = || tried().filter(|(_, entry)| entry.group() == group);
        let oldest = if group != NetGroup::Local && of_group().count() >= MAX_TRIED_PER_GROUP {
            of_group().min_by_key(|(_, entry)| entry.tried)
        } else if tried().count() >= MAX_TRIED {
            tried().min_by_key(|(_, entry)| entry.tried)
        } else {
            None
        };
        if let Some(oldest) = oldest.map(|(id, _)| *id) {
            self.peers.remove(&oldest);
        }
    }

    /// Records a listen address from identify. The caller has checked that its IP matches the
    /// connection.
    pub(crate) fn identified(&mut self, peer: PeerId, address: &Multiaddr, now: u64) {
        let Some(ip) = ip_of(address) else { return };
        if !self.peers.contains_key(&peer) {
            self.insert_new(peer, address, now, NetGroup::of(ip));
        }
        if let Some(entry) = self.peers.get_mut(&peer).filter(|_| is_dialable(address)) {
            entry.identified = true;
            entry.confirm(address, now);
            while self.addresses() > MAX_ADDRESSES && self.evict_new() {}
        }
    }

    /// Whether `peer` may have moved to the `address` that the peer at `source` advertises, because
    /// its known addresses fail.
    pub(crate) fn may_have_moved(
        &self,
        peer: &PeerId,
        address: &Multiaddr,
        source: IpAddr,
    ) -> bool {
        let is_lost = |entry: &Entry| entry.failures > 0 && !entry.addresses.contains(address);
        let works_there = |entry: &Entry| {
            entry.identified && entry.failures == 0 && entry.addresses.last() == Some(address)
        };
        self.peers.get(peer).is_some_and(is_lost)
            && in_scope(source, address)
            && is_dialable(address)
            && !self.peers.values().any(works_there)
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
        let seen = if claimed > now.saturating_add(MAX_CLOCK_SKEW) {
            now.saturating_sub(FUTURE_TIME_AGE)
        } else {
            claimed.min(now).saturating_sub(TIME_PENALTY)
        };
        if seen.saturating_add(MAX_AGE) < now {
            return false;
        }
        if let Some(entry) = self.peers.get_mut(&peer) {
            // Third parties may refresh the timestamp of a known peer, but not add addresses to it.
            if entry.addresses.contains(address) {
                entry.last_seen = entry.last_seen.max(seen);
            }
            return false;
        }
        self.insert_new(peer, address, seen, NetGroup::of(source))
    }

    /// Inserts a new entry if the limits allow it.
    fn insert_new(
        &mut self,
        peer: PeerId,
        address: &Multiaddr,
        seen: u64,
        source: NetGroup,
    ) -> bool {
        if !is_dialable(address) {
            return false;
        }
        let Some(group) = NetGroup::of_address(address) else {
            return false;
        };
        let new = || self.peers.values().filter(|entry| entry.tried == 0);
        let of_group = new().filter(|entry| entry.group() == group).count();
        let of_source = new().filter(|entry| entry.source == source).count();
        let max = |group, public| {
            if group == NetGroup::Local { MAX_LOCAL } else { public }
        };
        if of_group >= max(group, MAX_PER_GROUP) || of_source >= max(source, MAX_PER_SOURCE) {
            return false;
        }
        if self.addresses() >= MAX_ADDRESSES && !self.evict_new() {
            return false;
        }
        let entry =
            Entry { addresses: vec![address.clone()], last_seen: seen, source, ..Entry::default() };
        self.peers.insert(peer, entry);
        true
    }

    /// Evicts the least recently seen new entry from the netgroup with the most new entries.
    fn evict_new(&mut self) -> bool {
        let new = || self.peers.iter().filter(|(_, entry)| entry.tried == 0);
        let sizes = new().counts_by(|(_, entry)| entry.group());
        let Some((largest, _)) = sizes.iter().max_by_key(|(group, size)| (**size, **group)) else {
            return false;
        };
        let oldest = new()
            .filter(|(_, entry)| entry.group() == *largest)
            .min_by_key(|(_, entry)| entry.last_seen)
            .map(|(id, _)| *id);
        oldest.is_some_and(|oldest| self.peers.remove(&oldest).is_some())
    }

    /// Records a failed dial.
    pub(crate) fn failed(&mut self, peer: &PeerId, now: u64) {
        if let Some(entry) = self.peers.get_mut(peer) {
            entry.failures = entry.failures.saturating_add(1);
            entry.failed = now;
        }
    }

    /// The latest [`PERMANENT_PEERS`]. Tried peers come first, because anyone can connect to us.
    fn permanent(&self) -> Vec<PeerId> {
        let former = self.peers.iter().filter(|(_, entry)| entry.tried > 0 || entry.identified);
        let latest = former
            .k_largest_by_key(PERMANENT_PEERS, |(_, entry)| (entry.tried > 0, entry.last_seen));
        latest.map(|(peer, _)| *peer).collect()
    }

    /// Removes a peer that has failed for too long, and returns whether it did.
    pub(crate) fn remove_if_failing(&mut self, peer: &PeerId, now: u64) -> bool {
        let Some(entry) = self.peers.get(peer) else {
            return false;
        };
        let is_bad = if entry.tried == 0 {
            entry.failures >= MAX_NEW_FAILURES
        } else {
            entry.failures >= MAX_FAILURES && entry.tried.saturating_add(MIN_FAILURE_AGE) < now
        };
        is_bad && !self.permanent().contains(peer) && self.peers.remove(peer).is_some()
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
        let permanent = self.permanent();
        self.peers.retain(|peer, entry| {
            entry.last_seen.saturating_add(MAX_AGE) >= now || permanent.contains(peer)
        });
    }

    /// All tried peers, most recently dialed first.
    pub(crate) fn all_tried(&self) -> Vec<PeerAddresses> {
        let mut tried: Vec<_> = self.peers.iter().filter(|(_, k)| k.tried > 0).collect();
        tried.sort_by_key(|(_, entry)| std::cmp::Reverse(entry.tried));
        tried.into_iter().map(|(peer, entry)| (*peer, entry.addresses.clone())).collect()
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
            |entry: &Entry| entry.failures > 0 && entry.failed.abs_diff(now) < RETRY;
        let usable =
            self.peers.iter().filter(|(peer, entry)| !is_backing_off(entry) && !skip(peer));
        let chosen = spread(usable.collect(), salt, max);
        let located = chosen.into_iter().map(|(peer, entry)| (*peer, entry.addresses.clone()));
        located.collect()
    }

    /// Samples up to `max` addresses to share with the peer `to` at `ip`, spread over netgroups and
    /// randomized by `salt`. All peers in a public netgroup get the same sample, so that an
    /// attacker cannot scrape the book by changing peer IDs.
    pub(crate) fn sample_for(
        &self,
        salt: u64,
        max: usize,
        ip: IpAddr,
        to: &PeerId,
    ) -> Vec<SharedAddress> {
        let shared =
            |peer: &PeerId, entry: &Entry| entry.shared(peer, |address| in_scope(ip, address));
        let usable = self.peers.iter().filter(|(peer, entry)| {
            *peer != to && entry.failures == 0 && shared(peer, entry).is_some()
        });
        let mut hasher = DefaultHasher::new();
        salt.hash(&mut hasher);
        match NetGroup::of(ip) {
            NetGroup::Local => to.hash(&mut hasher),
            public => public.hash(&mut hasher),
        }
        let chosen = spread(usable.collect(), hasher.finish(), max);
        let given = chosen.into_iter().filter_map(|(peer, entry)| shared(peer, entry));
        given.collect()
    }

    /// All peers, interleaved by netgroup and randomized by `salt`, so that any prefix is a fair
    /// sample.
    pub(crate) fn all(&self, salt: u64) -> Vec<SharedAddress> {
        let all = spread(self.peers.iter().collect(), salt, usize::MAX);
        let shared = all.into_iter().filter_map(|(peer, entry)| entry.shared(peer, |_| true));
        shared.collect()
    }

    /// Converts to the stored format.
    pub(crate) fn to_file(&self) -> FilePeers {
        let peers = self.peers.iter();
        peers.map(|(id, entry)| (id.to_string(), entry.clone())).collect()
    }

    /// Converts from the stored format, dropping entries that are invalid or over the limits.
    pub(crate) fn from_file(file: FilePeers) -> Self {
        let mut table = Self::default();
        for (id, mut entry) in file {
            entry.addresses.truncate(MAX_PER_PEER);
            entry.addresses.retain(is_dialable);
            if let Ok(id) = id.parse()
                && !entry.addresses.is_empty()
                && table.addresses() + entry.addresses.len() <= MAX_ADDRESSES
            {
                table.peers.insert(id, entry);
            }
        }
        table
    }
}

/// The stored format of the address book, keyed by peer ID.
pub(crate) type FilePeers = BTreeMap<String, Entry>;

/// Selects up to `max` entries round-robin over netgroups, in an order determined by `salt`. If all
/// addresses are private, there is one group and this is a plain random sample.
fn spread<'a>(
    all: Vec<(&'a PeerId, &'a Entry)>,
    salt: u64,
    max: usize,
) -> Vec<(&'a PeerId, &'a Entry)> {
    let rank = |value: &dyn Fn(&mut DefaultHasher)| {
        let mut hasher = DefaultHasher::new();
        salt.hash(&mut hasher);
        value(&mut hasher);
        hasher.finish()
    };
    let mut groups: BTreeMap<NetGroup, Vec<(u64, &PeerId, &Entry)>> = BTreeMap::new();
    for (peer, entry) in all {
        let order = rank(&|hasher| peer.hash(hasher));
        let group = groups.entry(entry.group()).or_default();
        group.push((order, peer, entry));
    }
    let mut placed = Vec::new();
    for (group, mut members) in groups {
        members.sort_by_key(|member| member.0);
        let order = rank(&|hasher| group.hash(hasher));
        let rounds = members.into_iter().enumerate();
        placed.extend(rounds.map(|(round, (_, peer, entry))| ((round, order), peer, entry)));
    }
    placed.sort_by_key(|member| member.0);
    placed.truncate(max);
    placed.into_iter().map(|(_, peer, entry)| (peer, entry)).collect()
}

#[cfg(test)]
mod tests;

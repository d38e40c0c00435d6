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

use std::{
    collections::{BTreeMap, HashMap, hash_map::DefaultHasher},
    hash::{Hash, Hasher},
    net::IpAddr,
};

use libp2p::{Multiaddr, PeerId};
use serde::{Deserialize, Serialize};

use super::address::{ip_of, is_dialable, is_local, is_quic};

/// Maximum addresses in total.
const MAX_ADDRESSES: usize = 1_000;
/// Maximum tried peers; the least recently dialed is evicted. The remainder is for new entries.
const MAX_REACHED: usize = 500;
/// Maximum tried peers per public netgroup.
const MAX_REACHED_PER_GROUP: usize = 16;
/// Maximum new peers per public netgroup.
const MAX_PER_GROUP: usize = 32;
/// Maximum new peers advertised by one public netgroup.
const MAX_PER_SOURCE: usize = 128;
/// Maximum new peers with private addresses: the largest supported LAN.
const MAX_LOCAL: usize = 500;
/// Maximum addresses per peer; the oldest is evicted.
const MAX_PER_PEER: usize = 4;
/// Failed dials after which a new peer is removed.
const MAX_HEARD_FAILURES: u32 = 3;
/// Failed dials after which a tried peer is removed, if its last success is older than
/// [`MIN_FAILURE_AGE`].
const MAX_FAILURES: u32 = 10;
/// One week, in seconds.
const UNREACHED: u64 = 7 * 86_400;
/// Entries not seen for this many seconds are removed.
const OLD: u64 = 30 * 86_400;
/// Seconds subtracted from advertised timestamps, so that our own observations rank higher.
const TOLD_AGE: u64 = 2 * 3_600;
/// Tolerated clock skew, in seconds.
const CLOCKS_DIFFER: u64 = 600;
/// Age in seconds assigned to an address whose timestamp is in the future.
const WRONG_TIME_AGE: u64 = 5 * 86_400;
/// Seconds before a new peer is redialed after a failure.
const RETRY: u64 = 600;

/// A range of addresses that one operator may control, as Bitcoin Core's netgroup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(in crate::network) enum Group {
    /// All loopback, private and link-local addresses.
    Local,
    /// An IPv4 /16.
    V4(u16),
    /// An IPv6 /32.
    V6(u32),
}

impl Group {
    pub(in crate::network) fn of(ip: IpAddr) -> Self {
        match ip.to_canonical() {
            ip if is_local(ip) => Self::Local,
            IpAddr::V4(ip) => Self::V4(u16::try_from(ip.to_bits() >> 16).unwrap_or(u16::MAX)),
            IpAddr::V6(ip) => Self::V6(u32::try_from(ip.to_bits() >> 96).unwrap_or(u32::MAX)),
        }
    }

    /// The netgroup of a multiaddr, if it has an IP.
    pub(in crate::network) fn of_address(address: &Multiaddr) -> Option<Self> {
        ip_of(address).map(Self::of)
    }
}

/// The scope in which an IP is reachable, from narrowest to widest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::network) enum Reach {
    Machine,
    LocalNetwork,
    Everywhere,
}

impl Reach {
    pub(in crate::network) fn of(ip: IpAddr) -> Self {
        match ip.to_canonical() {
            ip if ip.is_loopback() => Self::Machine,
            ip if is_local(ip) => Self::LocalNetwork,
            _ => Self::Everywhere,
        }
    }
}

/// Whether `address` may be sent to, or accepted from, a peer at `ip`.
fn may_pass(ip: IpAddr, address: &Multiaddr) -> bool {
    ip_of(address).is_some_and(|told| Reach::of(told) >= Reach::of(ip))
}

/// An address book entry.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Known {
    /// Ordered from oldest to newest.
    addresses: Vec<Multiaddr>,
    last_seen: u64,
    /// Time of the last successful dial; 0 if none.
    #[serde(default)]
    reached: u64,
    /// Time of the last failed dial; 0 if none.
    #[serde(default)]
    failed: u64,
    /// Consecutive failed dials.
    #[serde(default)]
    failures: u32,
    /// Netgroup of the peer that first advertised this entry.
    #[serde(default = "local")]
    source: Group,
}

fn local() -> Group {
    Group::Local
}

impl Known {
    fn group(&self) -> Group {
        let newest = self.addresses.last().and_then(Group::of_address);
        newest.unwrap_or(Group::Local)
    }

    fn add(&mut self, address: &Multiaddr) {
        if !self.addresses.contains(address) {
            if self.addresses.len() >= MAX_PER_PEER {
                self.addresses.remove(0);
            }
            self.addresses.push(address.clone());
        }
    }

    /// Picks the address to share for this peer: the newest that passes `may_see`, preferring TCP,
    /// which all nodes support.
    fn shown(&self, peer: &PeerId, may_see: impl Fn(&Multiaddr) -> bool) -> Option<Shown> {
        let mut newest_first = self.addresses.iter().rev().filter(|one| may_see(one));
        let by_tcp = newest_first.clone().find(|one| !is_quic(one));
        let address = by_tcp.or_else(|| newest_first.next())?;
        Some((*peer, address.clone(), self.last_seen))
    }
}

/// A peer ID with all its known addresses.
pub(in crate::network) type Located = (PeerId, Vec<Multiaddr>);
/// A peer ID with one address and its last-seen time.
pub(in crate::network) type Shown = (PeerId, Multiaddr, u64);

/// Selects the addresses of ours that may be advertised to a peer at `ip`. TCP comes first, because
/// the receiver stores only one address per peer.
pub(in crate::network) fn told_of_ourselves<'a>(
    ip: IpAddr,
    own: impl Iterator<Item = &'a Multiaddr>,
) -> Vec<&'a Multiaddr> {
    let mut told: Vec<_> = own.filter(|address| may_pass(ip, address)).collect();
    told.sort_by_key(|address| is_quic(address));
    told
}

/// Known peers and their addresses.
#[derive(Debug, Default)]
pub(in crate::network) struct AddressTable {
    peers: BTreeMap<PeerId, Known>,
}

impl AddressTable {
    /// Number of peers.
    pub(in crate::network) fn len(&self) -> usize {
        self.peers.len()
    }

    fn addresses(&self) -> usize {
        self.peers.values().map(|known| known.addresses.len()).sum()
    }

    /// Records a successful dial of `peer` at `address`.
    pub(in crate::network) fn reached(&mut self, peer: PeerId, address: &Multiaddr, now: u64) {
        if !is_dialable(address) {
            return;
        }
        let is_new = self.peers.get(&peer).is_none_or(|known| known.reached == 0);
        let group = Group::of_address(address).unwrap_or(Group::Local);
        if is_new {
            self.make_room_reached(group);
        }
        let known = self.peers.entry(peer).or_insert_with(|| Known {
            addresses: Vec::new(),
            last_seen: now,
            reached: now,
            failed: 0,
            failures: 0,
            source: group,
        });
        known.reached = now;
        known.last_seen = known.last_seen.max(now);
        known.failures = 0;
        known.add(address);
        while self.addresses() > MAX_ADDRESSES && self.drop_heard() {}
    }

    /// Evicts the least recently dialed tried peer if `group`, or the tried table, is full.
    fn make_room_reached(&mut self, group: Group) {
        let reached = || self.peers.iter().filter(|(_, known)| known.reached > 0);
        let of_group = || reached().filter(|(_, known)| known.group() == group);
        let oldest = if group != Group::Local && of_group().count() >= MAX_REACHED_PER_GROUP {
            of_group().min_by_key(|(_, known)| known.reached)
        } else if reached().count() >= MAX_REACHED {
            reached().min_by_key(|(_, known)| known.reached)
        } else {
            None
        };
        if let Some(oldest) = oldest.map(|(id, _)| *id) {
            self.peers.remove(&oldest);
        }
    }

    /// Records a listen address from identify. The caller has checked that its IP matches the
    /// connection.
    pub(in crate::network) fn identified(&mut self, peer: PeerId, address: &Multiaddr, now: u64) {
        let Some(ip) = ip_of(address) else { return };
        match self.peers.get_mut(&peer) {
            Some(known) if is_dialable(address) => {
                known.last_seen = known.last_seen.max(now);
                known.add(address);
                while self.addresses() > MAX_ADDRESSES && self.drop_heard() {}
            }
            Some(_) => {}
            None => {
                self.take(peer, address, now, Group::of(ip));
            }
        }
    }

    /// Records an address advertised by the peer at `source`, with last-seen time `claimed`.
    /// Returns whether an entry was added.
    pub(in crate::network) fn heard(
        &mut self,
        peer: PeerId,
        address: &Multiaddr,
        claimed: u64,
        now: u64,
        source: IpAddr,
    ) -> bool {
        if !may_pass(source, address) {
            return false;
        }
        let seen = if claimed > now.saturating_add(CLOCKS_DIFFER) {
            now.saturating_sub(WRONG_TIME_AGE)
        } else {
            claimed.min(now).saturating_sub(TOLD_AGE)
        };
        if seen.saturating_add(OLD) < now {
            return false;
        }
        if let Some(known) = self.peers.get_mut(&peer) {
            // Third parties may refresh the timestamp of a known peer, but not add addresses to it.
            if known.addresses.contains(address) {
                known.last_seen = known.last_seen.max(seen);
            }
            return false;
        }
        self.take(peer, address, seen, Group::of(source))
    }

    /// Inserts a new entry if the limits allow it.
    fn take(&mut self, peer: PeerId, address: &Multiaddr, seen: u64, source: Group) -> bool {
        if !is_dialable(address) {
            return false;
        }
        let Some(group) = Group::of_address(address) else {
            return false;
        };
        let heard = || self.peers.values().filter(|known| known.reached == 0);
        let of_group = heard().filter(|known| known.group() == group).count();
        let of_source = heard().filter(|known| known.source == source).count();
        let most = |group, public| {
            if group == Group::Local {
                MAX_LOCAL
            } else {
                public
            }
        };
        if of_group >= most(group, MAX_PER_GROUP) || of_source >= most(source, MAX_PER_SOURCE) {
            return false;
        }
        if self.addresses() >= MAX_ADDRESSES && !self.drop_heard() {
            return false;
        }
        let known = Known {
            addresses: vec![address.clone()],
            last_seen: seen,
            reached: 0,
            failed: 0,
            failures: 0,
            source,
        };
        self.peers.insert(peer, known);
        true
    }

    /// Evicts the least recently seen new entry from the netgroup with the most new entries.
    fn drop_heard(&mut self) -> bool {
        let mut sizes: HashMap<Group, usize> = HashMap::new();
        let heard = || self.peers.iter().filter(|(_, known)| known.reached == 0);
        for (_, known) in heard() {
            *sizes.entry(known.group()).or_default() += 1;
        }
        let Some((largest, _)) = sizes.iter().max_by_key(|(group, size)| (**size, **group)) else {
            return false;
        };
        let oldest = heard()
            .filter(|(_, known)| known.group() == *largest)
            .min_by_key(|(_, known)| known.last_seen)
            .map(|(id, _)| *id);
        oldest.is_some_and(|oldest| self.peers.remove(&oldest).is_some())
    }

    /// Records a failed dial.
    pub(in crate::network) fn failed(&mut self, peer: &PeerId, now: u64) {
        let Some(known) = self.peers.get_mut(peer) else {
            return;
        };
        known.failures = known.failures.saturating_add(1);
        known.failed = now;
        let is_bad = if known.reached == 0 {
            known.failures >= MAX_HEARD_FAILURES
        } else {
            known.failures >= MAX_FAILURES && known.reached.saturating_add(UNREACHED) < now
        };
        if is_bad {
            self.peers.remove(peer);
        }
    }

    /// Removes an address of `peer` at which a different peer ID was found.
    pub(in crate::network) fn forget(&mut self, peer: &PeerId, address: &Multiaddr) {
        if let Some(known) = self.peers.get_mut(peer) {
            known.addresses.retain(|other| other != address);
            if known.addresses.is_empty() {
                self.peers.remove(peer);
            }
        }
    }

    /// Removes entries not seen for [`MAX_AGE`].
    pub(in crate::network) fn expire(&mut self, now: u64) {
        self.peers
            .retain(|_, known| known.last_seen.saturating_add(OLD) >= now);
    }

    /// All tried peers, most recently dialed first.
    pub(in crate::network) fn all_reached(&self) -> Vec<Located> {
        let mut reached: Vec<_> = self.peers.iter().filter(|(_, k)| k.reached > 0).collect();
        reached.sort_by_key(|(_, known)| std::cmp::Reverse(known.reached));
        reached
            .into_iter()
            .map(|(peer, known)| (*peer, known.addresses.clone()))
            .collect()
    }

    /// Samples up to `max` new peers to dial, spread over netgroups and randomized by `salt`.
    pub(in crate::network) fn candidates(
        &self,
        now: u64,
        salt: u64,
        most: usize,
        skip: impl Fn(&PeerId) -> bool,
    ) -> Vec<Located> {
        let rests = |known: &Known| known.failures > 0 && known.failed + RETRY > now;
        let usable = self
            .peers
            .iter()
            .filter(|(peer, known)| known.reached == 0 && !rests(known) && !skip(peer));
        let chosen = spread(usable.collect(), salt, most);
        let located = chosen
            .into_iter()
            .map(|(peer, known)| (*peer, known.addresses.clone()));
        located.collect()
    }

    /// Samples up to `max` addresses to share with the peer `to` at `ip`, spread over netgroups and
    /// randomized by `salt`. All peers in a public netgroup get the same sample, so that an
    /// attacker cannot scrape the book by changing peer IDs.
    pub(in crate::network) fn give(
        &self,
        salt: u64,
        most: usize,
        ip: IpAddr,
        to: &PeerId,
    ) -> Vec<Shown> {
        let shown =
            |peer: &PeerId, known: &Known| known.shown(peer, |address| may_pass(ip, address));
        let usable = self.peers.iter().filter(|(peer, known)| {
            *peer != to && known.failures == 0 && shown(peer, known).is_some()
        });
        let mut hasher = DefaultHasher::new();
        salt.hash(&mut hasher);
        match Group::of(ip) {
            Group::Local => to.hash(&mut hasher),
            public => public.hash(&mut hasher),
        }
        let chosen = spread(usable.collect(), hasher.finish(), most);
        let given = chosen
            .into_iter()
            .filter_map(|(peer, known)| shown(peer, known));
        given.collect()
    }

    /// All peers, interleaved by netgroup and randomized by `salt`, so that any prefix is a fair
    /// sample.
    pub(in crate::network) fn all(&self, salt: u64) -> Vec<Shown> {
        let all = spread(self.peers.iter().collect(), salt, usize::MAX);
        let shown = all
            .into_iter()
            .filter_map(|(peer, known)| known.shown(peer, |_| true));
        shown.collect()
    }

    /// Converts to the stored format.
    pub(super) fn to_file(&self) -> FilePeers {
        let peers = self.peers.iter();
        FilePeers(
            peers
                .map(|(id, known)| (id.to_string(), known.clone()))
                .collect(),
        )
    }

    /// Converts from the stored format, dropping entries that are invalid or over the limits.
    pub(super) fn from_file(file: FilePeers) -> Self {
        let mut table = Self::default();
        for (id, mut known) in file.0 {
            known.addresses.truncate(MAX_PER_PEER);
            known.addresses.retain(is_dialable);
            if let Ok(id) = id.parse()
                && !known.addresses.is_empty()
                && table.addresses() + known.addresses.len() <= MAX_ADDRESSES
            {
                table.peers.insert(id, known);
            }
        }
        table
    }
}

/// The stored format of the address book, keyed by peer ID.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct FilePeers(BTreeMap<String, Known>);

/// Selects up to `max` entries round-robin over netgroups, in an order determined by `salt`. If all
/// addresses are private, there is one group and this is a plain random sample.
fn spread<'a>(
    all: Vec<(&'a PeerId, &'a Known)>,
    salt: u64,
    most: usize,
) -> Vec<(&'a PeerId, &'a Known)> {
    let rank = |value: &dyn Fn(&mut DefaultHasher)| {
        let mut hasher = DefaultHasher::new();
        salt.hash(&mut hasher);
        value(&mut hasher);
        hasher.finish()
    };
    let mut groups: BTreeMap<Group, Vec<(u64, &PeerId, &Known)>> = BTreeMap::new();
    for (peer, known) in all {
        let order = rank(&|hasher| peer.hash(hasher));
        let group = groups.entry(known.group()).or_default();
        group.push((order, peer, known));
    }
    let mut placed = Vec::new();
    for (group, mut members) in groups {
        members.sort_by_key(|member| member.0);
        let order = rank(&|hasher| group.hash(hasher));
        let rounds = members.into_iter().enumerate();
        placed.extend(rounds.map(|(round, (_, peer, known))| ((round, order), peer, known)));
    }
    placed.sort_by_key(|member| member.0);
    placed.truncate(most);
    placed
        .into_iter()
        .map(|(_, peer, known)| (peer, known))
        .collect()
}

#[cfg(test)]
mod tests;

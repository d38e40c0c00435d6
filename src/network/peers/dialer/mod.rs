//! The dial schedule: decides which peers to dial and when, without I/O.
//!
//! Retries back off exponentially. The delay grows from 1 s to 10 s for manual peers, mDNS peers
//! and peers lost in the last 10 minutes, so that LANs and outages recover within seconds. It grows
//! from 5 s to 20 s for other peers, or to 5 min if they reject us. Allowed peers are redialed
//! several times per second, so that a link returns as soon as both of its ends allow it.
//!
//! When all outbound slots are full, one extra target is dialed periodically and a random surplus
//! connection is closed (see `slots::select_surplus`). Otherwise the two sides of a long partition
//! would fill their slots and never reconnect.
//!
//! A *target* is a peer, an address or a DNS name that we dial. A *probe* is a target that is
//! dialed once, to see whether a known peer has moved there. A *service name* is a manual DNS name
//! that may resolve to many nodes. A *slot* is the capacity for one outbound connection.

mod target;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use itertools::Itertools;
use libp2p::{Multiaddr, PeerId};
use quarry_core::primitives::BlockHash;
use quarry_core::util::millis;
use target::{ALLOWED_QUICK_RETRIES, FAST, LOST_URGENCY, Target};
pub(crate) use target::{DisconnectReason, Rejection, Source};

use super::stale_tip::StaleTip;
use crate::discovery::{NetGroup, Route};
use crate::limits::{CONNECT_TO_ALL, OUTBOUND_TARGET};

/// Maximum dial targets.
const MAX_TARGETS: usize = 1_100;
/// Maximum probes that wait for a slot, so that advertisements cannot fill the list of targets.
const MAX_PROBES: usize = 64;
/// Maximum addresses per target.
const MAX_ADDRESSES: usize = 8;
/// Maximum peer IDs remembered per target, since one DNS name can resolve to many nodes.
const MAX_PEERS: usize = 64;
/// Maximum addresses dialed at once per DNS name.
const MAX_RESOLVED: usize = 16;
/// Interval between lookups of a service name whose addresses are all connected.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(10);
/// When two nodes discover each other by mDNS, the one with the larger peer ID waits this long
/// before dialing, to avoid a duplicate connection.
const MDNS_DIAL_DELAY: Duration = Duration::from_secs(3);
/// Interval between extra dials while all outbound slots are full.
const EXTRA_DIAL_INTERVAL: Duration = Duration::from_secs(120);
/// Minimum interval between warnings about one unreachable manual peer or bootnode.
const FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(600);
/// Jitter adds up to a quarter to a retry delay, so that nodes do not dial in lockstep.
const JITTER_DIVISOR: u64 = 4;
/// Up to this many consecutive failures may only mean that the peer has too many handshakes in
/// progress.
const MAX_BUSY_FAILURES: u32 = 2;

/// Identifies a dial target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct TargetId(u64);

/// A target that is ready to be dialed.
struct Candidate {
    id: TargetId,
    rank: Source,
    is_recently_lost: bool,
    next_dial: Duration,
}

impl Candidate {
    /// Manual, one-shot and recently lost peers are dialed even if no slot is free.
    const fn needs_slot(&self) -> bool {
        !matches!(self.rank, Source::Manual | Source::OneShot) && !self.is_recently_lost
    }
}

/// The outbound slots that each netgroup uses.
struct GroupSlots {
    max_per_group: usize,
    used: HashMap<NetGroup, usize>,
}

impl GroupSlots {
    /// Takes a slot for `group`. Returns false if the group already has its share.
    fn try_acquire(&mut self, group: NetGroup) -> bool {
        let used = self.used.entry(group).or_default();
        if *used >= self.max_per_group {
            return false;
        }
        *used += 1;
        true
    }
}

/// The dial targets and their retry state.
#[derive(Debug, Default)]
pub(crate) struct Dialer {
    targets: BTreeMap<TargetId, Target>,
    next_id: u64,
    /// Outbound connections wanted above [`OUTBOUND_TARGET`].
    extra_outbound: usize,
    stale_tip: StaleTip,
    /// When the outbound slots became full, or the last extra dial since then.
    full_since: Option<Duration>,
    /// Whether there is a list of allowed peers. Only the operator's targets are dialed then.
    is_restricted: bool,
    /// Whether a manual peer or bootnode was dropped for being one of our listen addresses.
    pub(crate) has_dropped_self: bool,
    /// Random per process, so that nodes differ in their jitter and their choice of addresses.
    salt: RandomState,
}

impl Dialer {
    /// Adds a target to dial at `when`, or updates the target that already has this route. Returns
    /// `None` if there are too many targets.
    pub(crate) fn add(&mut self, source: Source, route: Route, when: Duration) -> Option<TargetId> {
        let existing = self.targets.iter_mut().find(|(_, target)| {
            target.source != Source::Allowed
                && (target.route == route || target.is_manual_with(&route))
        });
        let Some((&id, target)) = existing else {
            if self.targets.len() >= MAX_TARGETS && !self.evict_most_failed() {
                return None;
            }
            return Some(self.insert(Target::new(source, route, when)));
        };

        if source == Source::OneShot {
            // Keep the target's source, but let it bypass the slot limit.
            target.lost_until = when + LOST_URGENCY;
            target.reset_backoff(when);
            return Some(id);
        }
        if source == Source::Manual {
            target.original_route = route;
            target.suspended_until = Duration::ZERO;
        }
        target.source = target.source.min(source);
        target.next_dial = target.next_dial.min(when);
        Some(id)
    }

    /// Dials `address` once, to learn who is there. Without a peer ID, a false address can neither
    /// delay the dials of a peer nor count against it.
    pub(crate) fn probe(&mut self, address: Multiaddr, now: Duration) {
        if self.targets.values().filter(|target| target.is_probe()).count() < MAX_PROBES {
            self.add(Source::Advertised, Route::for_address(address), now);
        }
    }

    /// Ends the backoff of unreachable targets, because this node's own network has changed.
    pub(crate) fn retry_all(&mut self, now: Duration) {
        for target in self.targets.values_mut() {
            if target.failures > 0 && !target.is_rejecting {
                target.reset_backoff(now);
            }
        }
    }

    /// Stops dialing a peer that has left the address book. Targets that come from the operator or
    /// from mDNS are kept.
    pub(crate) fn give_up(&mut self, peer: &PeerId) {
        self.targets.retain(|_, target| !(target.is_discovered() && target.leads_to(peer)));
    }

    fn insert(&mut self, target: Target) -> TargetId {
        self.next_id += 1;
        let id = TargetId(self.next_id);
        self.targets.insert(id, target);
        id
    }

    /// Replaces the addresses of allowed peers, and makes them all due. `None` lifts the
    /// restriction.
    pub(crate) fn set_allowed(&mut self, now: Duration, routes: Option<Vec<&Route>>) {
        self.is_restricted = routes.is_some();
        let routes = routes.unwrap_or_default();
        self.targets.retain(|_, target| {
            target.source != Source::Allowed || routes.contains(&&target.original_route)
        });
        for route in routes {
            let existing = self
                .targets
                .values_mut()
                .find(|target| target.source == Source::Allowed && target.original_route == *route);
            match existing {
                Some(target) => target.reset_backoff(now),
                None => {
                    self.insert(Target::new(Source::Allowed, route.clone(), now));
                }
            }
        }
    }

    /// Evicts the idle, automatically discovered target with the most failures. Returns false if no
    /// such target has failed.
    fn evict_most_failed(&mut self) -> bool {
        let most_failed = self
            .targets
            .iter()
            .filter(|(_, target)| target.is_discovered() || target.source == Source::Mdns)
            .filter(|(_, target)| target.in_flight == 0 && target.failures > 0)
            .max_by_key(|(_, target)| target.failures);
        let Some((&id, _)) = most_failed else {
            return false;
        };
        self.targets.remove(&id);
        true
    }

    /// Recomputes the extra outbound connections wanted for a stale tip.
    pub(crate) fn update_extra_outbound(&mut self, now: Duration, tip: BlockHash, spacing: u32) {
        self.extra_outbound = self.stale_tip.extra_outbound(now, tip, spacing);
    }

    /// The route of a target, unless the target was removed.
    pub(crate) fn route(&self, id: TargetId) -> Option<&Route> {
        self.targets.get(&id).map(|target| &target.route)
    }

    /// Whether any target leads to `peer`.
    pub(crate) fn knows(&self, peer: &PeerId) -> bool {
        self.targets.values().any(|target| target.leads_to(peer))
    }

    /// Whether we know so few peers that we connect to all of them. Suspended targets and probes do
    /// not count.
    fn is_small_network(&self, now: Duration) -> bool {
        let usable = self
            .targets
            .values()
            .filter(|target| target.suspended_until <= now && !target.is_probe());
        usable.count() <= CONNECT_TO_ALL
    }

    const fn outbound_slots(&self) -> usize {
        OUTBOUND_TARGET + self.extra_outbound
    }

    /// The desired number of outbound connections, or `None` to connect to all known peers.
    pub(crate) fn outbound_limit(&self, now: Duration) -> Option<usize> {
        if self.is_small_network(now) { None } else { Some(self.outbound_slots()) }
    }

    /// Number of additional targets needed: free outbound slots with no dial scheduled or in
    /// flight.
    pub(crate) fn wanted_targets(&self, now: Duration, outbound: usize) -> usize {
        let pending = self
            .targets
            .values()
            .filter(|target| {
                target.in_flight > 0 || (target.failures == 0 && target.next_dial > now)
            })
            .count();
        let slots = if self.targets.len() <= CONNECT_TO_ALL {
            CONNECT_TO_ALL
        } else {
            self.outbound_slots()
        };
        slots.saturating_sub(outbound + pending)
    }

    /// Adds an address for `peer`, creating a target if needed.
    pub(crate) fn add_address(
        &mut self,
        source: Source,
        peer: PeerId,
        address: Multiaddr,
        when: Duration,
    ) {
        let existing = self.targets.values_mut().find(|target| {
            target.source != Source::Allowed
                && matches!(target.route, Route::Addresses { .. })
                && target.route.peer() == Some(peer)
        });
        let Some(target) = existing else {
            self.add(source, Route::for_peer(peer, address), when);
            return;
        };
        target.source = target.source.min(source);

        let mut is_new_address = false;
        if let Route::Addresses { addresses, .. } = &mut target.route
            && !addresses.contains(&address)
        {
            // New addresses go first. The original, possibly configured, address stays last and is
            // never evicted.
            if addresses.len() == MAX_ADDRESSES {
                let second_to_last = MAX_ADDRESSES - 2;
                addresses.remove(second_to_last);
            }
            addresses.insert(0, address);
            is_new_address = true;
        }
        // mDNS reports an address only when it appears, so even a known address means that the peer
        // is back.
        if is_new_address || source == Source::Mdns {
            target.failures = 0;
            target.next_dial = target.next_dial.min(when);
        }
    }

    /// When to dial a peer found by mDNS: now if our peer ID is smaller, otherwise after a delay.
    pub(crate) fn mdns_dial_time(now: Duration, ours: &PeerId, theirs: &PeerId) -> Duration {
        if ours < theirs { now } else { now + MDNS_DIAL_DELAY }
    }

    /// Whether an allowed, manual or one-shot target is neither connected nor being dialed.
    pub(crate) fn has_idle_explicit_target(&self, is_connected: impl Fn(&PeerId) -> bool) -> bool {
        // A target that is only waiting for its next dial counts too.
        let any_time = Duration::MAX;
        self.targets
            .values()
            .any(|target| target.source.is_explicit() && target.is_ready(any_time, &is_connected))
    }

    /// Whether a peer that was configured or found on the LAN still awaits its first dial.
    pub(crate) fn has_untried(&self, is_connected: impl Fn(&PeerId) -> bool) -> bool {
        let lowest_priority = if self.is_restricted { Source::Allowed } else { Source::Mdns };
        self.targets.values().any(|target| {
            target.source <= lowest_priority
                && !(target.is_tried || target.is_self)
                && !target.route.peer().is_some_and(|peer| is_connected(&peer))
        })
    }

    /// Returns the targets to dial now. The caller must dial each and report the outcome.
    ///
    /// Except in small networks, known and advertised targets share the outbound slots equally by
    /// [`NetGroup`], counting the existing outbound connections in `groups`. With eight or more
    /// netgroups, each gets one slot, even for recently lost peers. This prevents an eclipse attack
    /// from one netgroup.
    pub(crate) fn take_due(
        &mut self,
        now: Duration,
        outbound: usize,
        groups: &[NetGroup],
        is_connected: impl Fn(&PeerId) -> bool,
    ) -> Vec<(TargetId, Route)> {
        if self.is_restricted {
            return self.take_due_explicit(now, is_connected);
        }
        let is_small_network = self.is_small_network(now);
        let in_flight: usize = self.targets.values().map(|target| target.in_flight).sum();
        let mut free_slots = self.outbound_slots().saturating_sub(outbound + in_flight);
        let mut group_slots = self.group_slots(groups);
        if is_small_network {
            free_slots = free_slots.max(CONNECT_TO_ALL);
            group_slots.max_per_group = usize::MAX;
        }
        let candidates = self.candidates(now, is_connected);

        let mut due = Vec::new();
        if free_slots > 0 {
            self.full_since = None;
        } else if let Some(id) = self.extra_dial(now, &candidates) {
            due.extend(self.begin_attempt(id));
        }

        for candidate in candidates {
            if candidate.needs_slot() && free_slots == 0 {
                continue;
            }
            let Some(target) = self.targets.get(&candidate.id) else {
                continue;
            };
            // A second connection would take the slot that the peer keeps for our reconnects.
            if !target.is_persistent()
                && self.targets.values().any(|other| other.may_be_reaching(target))
            {
                continue;
            }
            if target.is_discovered()
                && let Some(group) = target.group()
                && !group_slots.try_acquire(group)
            {
                continue;
            }
            if candidate.needs_slot() {
                free_slots -= 1;
            }
            due.extend(self.begin_attempt(candidate.id));
        }
        due
    }

    /// Returns the allowed, manual and one-shot targets to dial now. No slot limit applies to them.
    fn take_due_explicit(
        &mut self,
        now: Duration,
        is_connected: impl Fn(&PeerId) -> bool,
    ) -> Vec<(TargetId, Route)> {
        let ready: Vec<_> = self
            .targets
            .iter()
            .filter(|(_, target)| {
                target.source.is_explicit() && target.is_ready(now, &is_connected)
            })
            .map(|(id, _)| *id)
            .collect();
        ready.into_iter().filter_map(|id| self.begin_attempt(id)).collect()
    }

    /// Divides the outbound slots equally among the netgroups of all targets. The connections in
    /// `connected_groups` and the dials in flight already use slots.
    fn group_slots(&self, connected_groups: &[NetGroup]) -> GroupSlots {
        let all_groups: HashSet<NetGroup> =
            self.targets.values().filter_map(Target::group).collect();
        let dialing_groups =
            self.targets.values().filter(|target| target.in_flight > 0).filter_map(Target::group);
        GroupSlots {
            max_per_group: OUTBOUND_TARGET.div_ceil(all_groups.len().max(1)),
            used: connected_groups.iter().copied().chain(dialing_groups).counts(),
        }
    }

    /// The targets that are ready, in the order in which to dial them: by rank, then recently lost
    /// peers first, then by how long they have been due.
    fn candidates(&self, now: Duration, is_connected: impl Fn(&PeerId) -> bool) -> Vec<Candidate> {
        let mut candidates: Vec<_> = self
            .targets
            .iter()
            .filter(|(_, target)| target.is_ready(now, &is_connected))
            .map(|(id, target)| Candidate {
                id: *id,
                rank: target.rank(now),
                is_recently_lost: target.is_recently_lost(now),
                next_dial: target.next_dial,
            })
            .collect();
        candidates.sort_by_key(|candidate| {
            (candidate.rank, !candidate.is_recently_lost, candidate.next_dial, candidate.id)
        });
        candidates
    }

    /// Picks the longest-waiting candidate for an extra dial, once the slots have been full for
    /// [`EXTRA_DIAL_INTERVAL`]. Call this only while they are full.
    fn extra_dial(&mut self, now: Duration, candidates: &[Candidate]) -> Option<TargetId> {
        let full_since = *self.full_since.get_or_insert(now);
        let longest_waiting = candidates.iter().min_by_key(|candidate| candidate.next_dial)?;
        if now < full_since + EXTRA_DIAL_INTERVAL {
            return None;
        }
        self.full_since = Some(now);
        Some(longest_waiting.id)
    }

    /// Starts an attempt, unless one is in flight.
    fn begin_attempt(&mut self, id: TargetId) -> Option<(TargetId, Route)> {
        let target = self.targets.get_mut(&id).filter(|target| target.in_flight == 0)?;
        target.in_flight = 1;
        Some((id, target.route.clone()))
    }

    /// Sets the number of attempts in flight, for a target that is dialed at several addresses.
    pub(crate) fn set_attempts(&mut self, id: TargetId, attempts: usize) {
        if let Some(target) = self.targets.get_mut(&id) {
            target.in_flight = attempts;
        }
    }

    /// Records a failed attempt.
    pub(crate) fn on_dial_failed(&mut self, now: Duration, id: TargetId) {
        let Some(target) = self.targets.get_mut(&id) else {
            return;
        };
        target.in_flight = target.in_flight.saturating_sub(1);
        if target.in_flight > 0 {
            return;
        }
        if target.source.is_dialed_once() {
            self.targets.remove(&id);
            return;
        }

        target.is_tried = true;
        target.is_rejecting = false;
        target.rejection = None;
        let delay = target.retry_delay(now);
        let max_jitter_ms = millis(delay) / JITTER_DIVISOR;
        let jitter_ms = self.salt.hash_one((id, target.failures)) % (max_jitter_ms + 1);
        target.next_dial = now + delay + Duration::from_millis(jitter_ms);
        target.failures = target.failures.saturating_add(1);
    }

    /// Returns the target's address if the user should learn that it is unreachable. That is so if
    /// the operator has configured the target, and no attempt to dial it is still in flight.
    pub(crate) fn failure_to_report(&self, id: TargetId) -> Option<String> {
        let target = self.targets.get(&id)?;
        let is_worth_reporting = match target.source {
            Source::Manual | Source::Bootnode => true,
            // The nodes of a network start at about the same time, in any order.
            Source::Allowed => target.failures >= ALLOWED_QUICK_RETRIES,
            Source::OneShot | Source::Mdns | Source::Known | Source::Advertised => false,
        };
        (is_worth_reporting && target.in_flight == 0).then(|| target.original_route.to_string())
    }

    /// Like [`Self::failure_to_report`], for the first failure and then one per
    /// [`FAILURE_LOG_INTERVAL`]. A DNS name that is connected is not logged for its other
    /// addresses.
    pub(crate) fn failure_to_log(&mut self, now: Duration, id: TargetId) -> Option<String> {
        let name = self.failure_to_report(id)?;
        let target = self.targets.get_mut(&id).filter(|target| now >= target.quiet_until)?;
        target.quiet_until = now + FAILURE_LOG_INTERVAL;
        Some(name)
    }

    /// Selects which of a name's resolved `addresses`, without our own, to dial: a random sample of
    /// those that lead to no connected peer. If there are none, the attempt ends here.
    pub(crate) fn on_resolved(
        &mut self,
        now: Duration,
        id: TargetId,
        mut addresses: Vec<Multiaddr>,
        is_connected: impl Fn(&PeerId) -> bool,
    ) -> Vec<Multiaddr> {
        let Some(target) = self.targets.get_mut(&id) else {
            return Vec::new();
        };
        target.is_self = addresses.is_empty();
        target.is_unresolved = false;
        target.peers_by_address.retain(|(_, peer)| is_connected(peer));
        if !target.peers_by_address.is_empty() {
            target.quiet_until = now + FAILURE_LOG_INTERVAL;
        }

        addresses.retain(|address| {
            target.peers_by_address.iter().all(|(connected_at, _)| connected_at != address)
        });
        addresses.sort_by_key(|address| self.salt.hash_one((address, now)));
        let max_new_peers = MAX_PEERS.saturating_sub(target.peers_by_address.len());
        addresses.truncate(MAX_RESOLVED.min(max_new_peers));

        if addresses.is_empty() {
            target.in_flight = 0;
            target.next_dial = now + RESOLVE_INTERVAL;
            if target.source == Source::OneShot {
                self.targets.remove(&id);
            }
        }
        addresses
    }

    /// Records which peer a service name's `address` leads to.
    pub(crate) fn record_service_peer(&mut self, id: TargetId, address: &Multiaddr, peer: PeerId) {
        if let Some(target) = self.targets.get_mut(&id).filter(|target| target.is_service()) {
            target.peers_by_address.push((address.clone(), peer));
        }
    }

    /// Whether the target is a name that last resolved only to our own addresses.
    pub(crate) fn is_self(&self, id: TargetId) -> bool {
        self.targets.get(&id).is_some_and(|target| target.is_self)
    }

    /// Whether there is anything to dial.
    pub(crate) fn has_targets(&self) -> bool {
        !self.targets.is_empty()
    }

    /// Whether manual peers or bootnodes were given, and all have turned out to be this node or a
    /// service name without addresses.
    pub(crate) fn has_only_itself(&self) -> bool {
        let mut configured =
            self.targets.values().filter(|target| target.source.is_configured()).peekable();
        let had_configured = self.has_dropped_self || configured.peek().is_some();
        had_configured && configured.all(|target| target.is_self || target.is_unresolved)
    }

    /// Records a failed lookup. A Kubernetes Service has no DNS record until one of its pods is
    /// ready.
    pub(crate) fn on_lookup_failed(&mut self, id: TargetId) {
        if let Some(target) = self.targets.get_mut(&id) {
            target.is_unresolved = target.is_service();
        }
    }

    /// Records that an attempt connected to `peer`.
    pub(crate) fn on_connected(&mut self, now: Duration, id: TargetId, peer: PeerId) {
        let Some(target) = self.targets.get_mut(&id) else {
            return;
        };
        if target.is_probe() {
            self.targets.remove(&id);
            return;
        }

        target.in_flight = target.in_flight.saturating_sub(1);
        target.is_tried |= target.in_flight == 0;
        target.next_dial = now;
        target.quiet_until = now + FAILURE_LOG_INTERVAL;
        if target.source.is_dialed_once() {
            target.source = Source::Known;
        }
        if !target.peers.contains(&peer) {
            if target.peers.len() >= MAX_PEERS {
                target.peers.remove(0);
            }
            target.peers.push(peer);
        }
    }

    /// Records a listen address from identify. An `unsolicited` peer (public and inbound) does not
    /// become a new target, or an attacker could choose our outbound peers by connecting from many
    /// netgroups. It can still be picked from the address book.
    pub(crate) fn on_identified(
        &mut self,
        peer: PeerId,
        address: Multiaddr,
        when: Duration,
        unsolicited: bool,
    ) {
        if !unsolicited {
            self.add_address(Source::Known, peer, address, when);
        } else if self.knows(&peer) {
            self.add_address(Source::Advertised, peer, address, when);
        }
    }

    fn targets_leading_to(&mut self, peer: &PeerId) -> impl Iterator<Item = &mut Target> {
        self.targets.values_mut().filter(move |target| target.leads_to(peer))
    }

    /// Records that the last connection to `peer` has closed.
    pub(crate) fn on_disconnected(
        &mut self,
        now: Duration,
        peer: &PeerId,
        reason: DisconnectReason,
    ) {
        for target in self.targets_leading_to(peer) {
            target.on_disconnected(now, reason);
        }
    }

    /// Records whether the last connection to `peer` has ended in a rejection.
    pub(crate) fn set_rejection(&mut self, peer: &PeerId, rejection: Option<&Rejection>) {
        for target in self.targets_leading_to(peer) {
            target.rejection = rejection.cloned();
        }
    }

    /// Returns how a manual peer or bootnode has rejected our last connection, if one has. Peers
    /// for which `accepted` is true have since accepted us, and are skipped.
    pub(crate) fn rejection(&self, accepted: impl Fn(&PeerId) -> bool) -> Option<&Rejection> {
        self.targets
            .values()
            .filter(|target| target.source.is_configured())
            .filter(|target| !target.peers.iter().any(&accepted))
            .find_map(|target| target.rejection.as_ref())
    }

    /// Whether the target has failed too often in a row for the cause to be a busy peer.
    pub(crate) fn keeps_failing(&self, id: TargetId) -> bool {
        self.targets.get(&id).is_some_and(|target| target.failures > MAX_BUSY_FAILURES)
    }

    /// Suspends dialing `peer` for `time`. Manual targets are only delayed. Targets without a peer
    /// ID are not suspended, because another node may be at that address next time.
    pub(crate) fn suspend(&mut self, now: Duration, peer: &PeerId, time: Duration) {
        for target in self.targets_leading_to(peer) {
            target.lost_until = Duration::ZERO;
            if target.is_persistent() {
                target.next_dial = now + FAST.max;
            } else if target.route.peer().as_ref() == Some(peer) {
                target.suspended_until = now.saturating_add(time);
            }
        }
    }

    /// Undoes [`Self::suspend`].
    pub(crate) fn resume(&mut self, peer: &PeerId) {
        for target in self.targets_leading_to(peer) {
            target.suspended_until = Duration::ZERO;
        }
    }

    /// The manual targets, each with the peer IDs that it leads to.
    pub(crate) fn manual_targets(&self) -> Vec<(Route, Vec<PeerId>)> {
        self.targets
            .values()
            .filter(|target| target.source == Source::Manual)
            .map(|target| {
                let mut peers = target.peers.clone();
                if let Some(expected) = target.route.peer()
                    && !peers.contains(&expected)
                {
                    peers.push(expected);
                }
                (target.original_route.clone(), peers)
            })
            .collect()
    }

    /// Removes an address of `peer` at which a different peer ID, or our own, was found. A manually
    /// configured address is kept, because the expected peer may return to it.
    pub(crate) fn forget_address(&mut self, peer: &PeerId, address: &Multiaddr) {
        self.targets.retain(|_, target| {
            let is_persistent = target.is_persistent();
            let is_original = matches!(
                &target.original_route,
                Route::Addresses { addresses, .. } if addresses.contains(address)
            );
            if is_persistent && is_original {
                return true;
            }
            match &mut target.route {
                Route::Addresses { addresses, peer: Some(expected) } if expected == peer => {
                    addresses.retain(|other| other != address);
                    !addresses.is_empty() || is_persistent
                }
                _ => true,
            }
        });
    }

    /// Whether a manual target was added with `route`.
    pub(crate) fn has_manual(&self, route: &Route) -> bool {
        self.targets.values().any(|target| target.is_manual_with(route))
    }

    /// Removes a target's address at which we reached our own peer ID, even if manually configured.
    pub(crate) fn remove_own_address(&mut self, id: TargetId, address: &Multiaddr) {
        if let Some(target) = self.targets.get_mut(&id)
            && let Route::Addresses { addresses, .. } = &mut target.route
        {
            addresses.retain(|other| other != address);
            if addresses.is_empty() {
                self.targets.remove(&id);
            }
        }
    }

    /// Removes the manual targets added with `route`. Returns the peer IDs that they lead to,
    /// possibly none, or `None` if there is no such target.
    pub(crate) fn remove_manual(&mut self, route: &Route) -> Option<Vec<PeerId>> {
        let mut removed_peers = None;
        for (_, target) in self.targets.extract_if(.., |_, target| target.is_manual_with(route)) {
            let peers = removed_peers.get_or_insert_with(Vec::new);
            peers.extend(target.route.peer());
            peers.extend(target.peers);
        }
        removed_peers
    }

    /// Whether a target from `source` leads to `peer`.
    pub(crate) fn leads_to(&self, source: Source, peer: &PeerId) -> bool {
        self.targets.values().any(|target| target.source == source && target.leads_to(peer))
    }

    /// The source of a target, unless the target was removed.
    pub(crate) fn source(&self, id: TargetId) -> Option<Source> {
        self.targets.get(&id).map(|target| target.source)
    }
}

#[cfg(test)]
mod tests;

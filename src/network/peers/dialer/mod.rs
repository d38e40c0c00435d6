//! The dial schedule: decides which peers to dial and when, without I/O.
//!
//! Retries back off exponentially. The delay grows from 1 s to 10 s for manual peers, mDNS peers
//! and peers lost in the last 10 minutes, so that LANs and outages recover within seconds. It grows
//! from 5 s to 20 s for other peers, or to 5 min if they reject us. Allowed peers are redialed several
//! times per second, so that a link returns as soon as both of its ends allow it.
//!
//! When all outbound slots are full, one extra target is dialed periodically and a random surplus
//! connection is closed (see `slots::select_surplus`). Otherwise the two sides of a long partition
//! would fill their slots and never reconnect.

mod target;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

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

/// Identifies a dial target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct TargetId(u64);

/// The dial targets and their retry state.
#[derive(Debug, Default)]
pub(crate) struct Dialer {
    targets: BTreeMap<TargetId, Target>,
    next_id: u64,
    /// Outbound connections wanted above [`OUTBOUND_TARGET`].
    extra: usize,
    stale: StaleTip,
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
    /// Adds a target to dial at `when`. Returns `None` if there are too many targets.
    pub(crate) fn add(&mut self, source: Source, route: Route, when: Duration) -> Option<TargetId> {
        let is_same = |target: &Target| {
            target.route == route || target.source == Source::Manual && target.given == route
        };
        let mut targets = self.targets.iter_mut();
        let known = targets.find(|(_, target)| target.source != Source::Allowed && is_same(target));
        if let Some((id, target)) = known {
            if source == Source::OneShot {
                // Keep the target's source, but let it bypass the slot limit.
                target.lost_until = when + LOST_URGENCY;
                target.failures = 0;
                target.next = when;
                return Some(*id);
            }
            if source == Source::Manual {
                target.given = route;
                target.suspended_until = Duration::ZERO;
            }
            target.source = target.source.min(source);
            target.next = target.next.min(when);
            return Some(*id);
        }
        if self.targets.len() >= MAX_TARGETS && !self.drop_worst() {
            return None;
        }
        Some(self.insert(Target::new(source, route, when)))
    }

    /// Dials `address` once, to learn who is there. Without a peer ID, a false address can neither
    /// delay the dials of a peer nor count against it.
    pub(crate) fn probe(&mut self, address: Multiaddr, now: Duration) {
        if self.targets.values().filter(|target| target.is_probe()).count() < MAX_PROBES {
            self.add(Source::Advertised, Route::via(address, None), now);
        }
    }

    /// Ends the backoff of unreachable targets, because this node's own network has changed.
    pub(crate) fn retry_all(&mut self, now: Duration) {
        for target in self.targets.values_mut().filter(|t| t.failures > 0 && !t.is_rejecting) {
            (target.failures, target.next) = (0, now);
        }
    }

    /// Stops dialing a peer that has left the address book, unless the operator or mDNS has given it.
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
            target.source != Source::Allowed || routes.contains(&&target.given)
        });
        for route in routes {
            let mut targets = self.targets.values_mut();
            match targets.find(|target| target.source == Source::Allowed && target.given == *route)
            {
                Some(target) => (target.failures, target.next) = (0, now),
                None => {
                    self.insert(Target::new(Source::Allowed, route.clone(), now));
                }
            }
        }
    }

    /// Evicts the idle, automatically discovered target with the most failures, if any has failed.
    fn drop_worst(&mut self) -> bool {
        let idle = self
            .targets
            .iter()
            .filter(|(_, t)| (t.is_discovered() || t.source == Source::Mdns) && t.in_flight == 0);
        let worst = idle.max_by_key(|(_, target)| target.failures);
        let worst = worst.filter(|(_, target)| target.failures > 0).map(|(id, _)| *id);
        worst.is_some_and(|id| self.targets.remove(&id).is_some())
    }

    /// Recomputes the extra outbound connections wanted for a stale tip.
    pub(crate) fn update_extra_outbound(&mut self, now: Duration, tip: BlockHash, spacing: u32) {
        self.extra = self.stale.extra(now, tip, spacing);
    }

    /// The route of a target, unless the target was removed.
    pub(crate) fn route(&self, id: TargetId) -> Option<&Route> {
        self.targets.get(&id).map(|target| &target.route)
    }

    /// Whether any target leads to `peer`.
    pub(crate) fn knows(&self, peer: &PeerId) -> bool {
        self.targets.values().any(|target| target.leads_to(peer))
    }

    /// Number of targets that are not suspended.
    fn known(&self, now: Duration) -> usize {
        let targets = self.targets.values();
        targets.filter(|t| t.suspended_until <= now && !t.is_probe()).count()
    }

    /// The desired number of outbound connections, or `None` to connect to all known peers.
    pub(crate) fn enough(&self, now: Duration) -> Option<usize> {
        (self.known(now) > CONNECT_TO_ALL).then_some(OUTBOUND_TARGET + self.extra)
    }

    /// Number of additional targets needed: free outbound slots with no dial scheduled or in
    /// flight.
    pub(crate) fn wants(&self, now: Duration, outbound: usize) -> usize {
        let pending = self
            .targets
            .values()
            .filter(|target| target.in_flight > 0 || target.failures == 0 && target.next > now)
            .count();
        let aim = if self.targets.len() <= CONNECT_TO_ALL {
            CONNECT_TO_ALL
        } else {
            OUTBOUND_TARGET + self.extra
        };
        aim.saturating_sub(outbound + pending)
    }

    /// Adds an address for `peer`, creating a target if needed.
    pub(crate) fn learn(
        &mut self,
        source: Source,
        peer: PeerId,
        address: Multiaddr,
        when: Duration,
    ) {
        let others = self.targets.values_mut();
        let known = others.filter(|target| target.source != Source::Allowed).find(|target| {
            matches!(&target.route, Route::Addresses { peer: p, .. }
                if *p == Some(peer))
        });
        let Some(target) = known else {
            self.add(source, Route::via(address, Some(peer)), when);
            return;
        };
        target.source = target.source.min(source);
        let mut is_new = source == Source::Mdns;
        if let Route::Addresses { addresses, .. } = &mut target.route
            && !addresses.contains(&address)
        {
            // New addresses go first. The original, possibly configured, address stays last and is
            // never evicted.
            if addresses.len() == MAX_ADDRESSES {
                addresses.remove(MAX_ADDRESSES - 2);
            }
            addresses.insert(0, address);
            is_new = true;
        }
        // mDNS reports an address only when it appears, so even a known address means that the peer
        // is back.
        if is_new {
            target.failures = 0;
            target.next = target.next.min(when);
        }
    }

    /// When to dial a peer found by mDNS: now if our peer ID is smaller, otherwise after a delay.
    pub(crate) fn mdns_dial_time(now: Duration, ours: &PeerId, theirs: &PeerId) -> Duration {
        if ours < theirs { now } else { now + MDNS_DIAL_DELAY }
    }

    /// Whether a target that the user has given is neither connected nor being dialled.
    pub(crate) fn lacks_given(&self, connected: impl Fn(&PeerId) -> bool) -> bool {
        let is_lacking = |target: &Target| target.is_ready(Duration::MAX, &connected);
        (self.targets.values()).any(|target| target.source <= Source::OneShot && is_lacking(target))
    }

    /// Whether a peer that was configured or found on the LAN still awaits its first dial.
    pub(crate) fn has_untried(&self, connected: impl Fn(&PeerId) -> bool) -> bool {
        let lowest = if self.is_restricted { Source::Allowed } else { Source::Mdns };
        self.targets.values().any(|target| {
            target.source <= lowest
                && !(target.is_tried || target.is_self)
                && !target.route.peer().is_some_and(|peer| connected(&peer))
        })
    }

    /// Returns the targets to dial now. The caller must dial each and report the outcome.
    ///
    /// Except in small networks, known and advertised targets share the outbound slots equally by
    /// [`NetGroup`], counting the existing outbound connections in `groups`. With eight or more
    /// netgroups, each gets one slot, even for recently lost peers. This prevents an eclipse attack
    /// from one netgroup.
    pub(crate) fn due(
        &mut self,
        now: Duration,
        outbound: usize,
        groups: &[NetGroup],
        connected: impl Fn(&PeerId) -> bool,
    ) -> Vec<(TargetId, Route)> {
        if self.is_restricted {
            let given = self.targets.iter().filter(|(_, t)| t.source <= Source::OneShot);
            let ready = given.filter(|(_, target)| target.is_ready(now, &connected));
            let ready: Vec<_> = ready.map(|(id, _)| *id).collect();
            return ready.into_iter().filter_map(|id| self.begin(id)).collect();
        }
        let known = self.known(now);
        let dialing: usize = self.targets.values().map(|target| target.in_flight).sum();
        let mut free = (OUTBOUND_TARGET + self.extra).saturating_sub(outbound + dialing);
        if known <= CONNECT_TO_ALL {
            free = free.max(CONNECT_TO_ALL);
        }
        let all_groups: HashSet<NetGroup> =
            self.targets.values().filter_map(Target::group).collect();
        let share = if known <= CONNECT_TO_ALL {
            usize::MAX
        } else {
            OUTBOUND_TARGET.div_ceil(all_groups.len().max(1))
        };
        let mut taken: HashMap<NetGroup, usize> = HashMap::new();
        let in_flight = self.targets.values().filter(|target| target.in_flight > 0);
        let dialing_groups = in_flight.filter_map(Target::group);
        for group in groups.iter().copied().chain(dialing_groups) {
            *taken.entry(group).or_default() += 1;
        }
        let mut order: Vec<_> = self
            .targets
            .iter()
            .filter(|(_, target)| target.is_ready(now, &connected))
            .map(|(id, target)| (target.rank(now), target.lost_until <= now, target.next, *id))
            .collect();
        order.sort();
        let mut due = Vec::new();
        if let Some(id) = self.extra_dial(now, free == 0, &order) {
            due.extend(self.begin(id));
        }
        for (source, not_lost, _, id) in order {
            // Manual, one-shot and recently lost peers do not need a free slot.
            let waits = !matches!(source, Source::Manual | Source::OneShot) && not_lost;
            if waits && free == 0 {
                continue;
            }
            let Some(target) = self.targets.get(&id) else {
                continue;
            };
            // A second connection would take the slot that the peer keeps for our reconnects.
            if !target.is_persistent()
                && self.targets.values().any(|other| other.may_be_reaching(target))
            {
                continue;
            }
            if let Some(group) = target.group().filter(|_| target.is_discovered()) {
                let count = taken.entry(group).or_default();
                if *count >= share {
                    continue;
                }
                *count += 1;
            }
            if waits {
                free -= 1;
            }
            due.extend(self.begin(id));
        }
        due
    }

    /// Picks the longest-waiting target for an extra dial, once the slots have been full for
    /// [`EXTRA_DIAL_INTERVAL`].
    fn extra_dial(
        &mut self,
        now: Duration,
        is_full: bool,
        ready: &[(Source, bool, Duration, TargetId)],
    ) -> Option<TargetId> {
        if !is_full {
            self.full_since = None;
            return None;
        }
        let since = *self.full_since.get_or_insert(now);
        let longest = ready.iter().min_by_key(|(_, _, next, _)| next);
        let (.., id) = longest.filter(|_| now >= since + EXTRA_DIAL_INTERVAL)?;
        self.full_since = Some(now);
        Some(*id)
    }

    /// Starts an attempt, unless one is in flight.
    fn begin(&mut self, id: TargetId) -> Option<(TargetId, Route)> {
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
    pub(crate) fn failed(&mut self, now: Duration, id: TargetId) {
        let Some(target) = self.targets.get_mut(&id) else {
            return;
        };
        target.in_flight = target.in_flight.saturating_sub(1);
        target.is_tried |= target.in_flight == 0;
        if target.in_flight == 0 && matches!(target.source, Source::OneShot | Source::Advertised) {
            self.targets.remove(&id);
        } else if target.in_flight == 0 {
            (target.is_rejecting, target.rejection) = (false, None);
            // Up to 25% jitter, different for each node, so that nodes do not dial in lockstep.
            let delay = target.delay(now);
            let jitter = self.salt.hash_one((id, target.failures)) % (millis(delay) / 4 + 1);
            target.next = now + delay + Duration::from_millis(jitter);
            target.failures = target.failures.saturating_add(1);
        }
    }

    /// Returns the address of a target that the operator gave, once its failures are worth a report.
    pub(crate) fn failure_to_report(&self, id: TargetId) -> Option<String> {
        let target = self.targets.get(&id)?;
        let is_given = match target.source {
            Source::Manual | Source::Bootnode => true,
            // The nodes of a network start at about the same time, in any order.
            Source::Allowed => target.failures >= ALLOWED_QUICK_RETRIES,
            Source::OneShot | Source::Mdns | Source::Known | Source::Advertised => false,
        };
        (is_given && target.in_flight == 0).then(|| target.given.to_string())
    }

    /// Like [`Self::failure_to_report`], for the first failure and then one per
    /// [`FAILURE_LOG_INTERVAL`]. A DNS name that is connected is not logged for its other addresses.
    pub(crate) fn failure_to_log(&mut self, now: Duration, id: TargetId) -> Option<String> {
        let name = self.failure_to_report(id)?;
        let target = self.targets.get_mut(&id).filter(|target| now >= target.quiet_until)?;
        target.quiet_until = now + FAILURE_LOG_INTERVAL;
        Some(name)
    }

    /// Selects which of a name's resolved `addresses`, without our own, to dial: a random sample of
    /// those that lead to no connected peer. If there are none, the attempt ends here.
    pub(crate) fn resolved(
        &mut self,
        now: Duration,
        id: TargetId,
        mut addresses: Vec<Multiaddr>,
        connected: impl Fn(&PeerId) -> bool,
    ) -> Vec<Multiaddr> {
        let Some(target) = self.targets.get_mut(&id) else {
            return Vec::new();
        };
        target.is_self = addresses.is_empty();
        target.is_unresolved = false;
        target.reached.retain(|(_, peer)| connected(peer));
        if !target.reached.is_empty() {
            target.quiet_until = now + FAILURE_LOG_INTERVAL;
        }
        addresses.retain(|address| target.reached.iter().all(|(known, _)| known != address));
        addresses.sort_by_key(|address| self.salt.hash_one((address, now)));
        addresses.truncate(MAX_RESOLVED.min(MAX_PEERS.saturating_sub(target.reached.len())));
        if addresses.is_empty() {
            target.in_flight = 0;
            target.next = now + RESOLVE_INTERVAL;
            if target.source == Source::OneShot {
                self.targets.remove(&id);
            }
        }
        addresses
    }

    /// Records which peer a service name's `address` leads to.
    pub(crate) fn reached(&mut self, id: TargetId, address: &Multiaddr, peer: PeerId) {
        if let Some(target) = self.targets.get_mut(&id).filter(|target| target.is_service()) {
            target.reached.push((address.clone(), peer));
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
        let is_given =
            |target: &&Target| matches!(target.source, Source::Manual | Source::Bootnode);
        let mut given = self.targets.values().filter(is_given).peekable();
        (self.has_dropped_self || given.peek().is_some())
            && given.all(|target| target.is_self || target.is_unresolved)
    }

    /// Records a failed lookup. A Kubernetes Service has no DNS record until one of its pods is
    /// ready.
    pub(crate) fn unresolved(&mut self, id: TargetId) {
        if let Some(target) = self.targets.get_mut(&id) {
            target.is_unresolved = target.is_service();
        }
    }

    /// Records that an attempt connected to `peer`.
    pub(crate) fn connected(&mut self, now: Duration, id: TargetId, peer: PeerId) {
        if self.targets.get(&id).is_some_and(Target::is_probe) {
            self.targets.remove(&id);
        } else if let Some(target) = self.targets.get_mut(&id) {
            target.in_flight = target.in_flight.saturating_sub(1);
            target.is_tried |= target.in_flight == 0;
            target.next = now;
            target.quiet_until = now + FAILURE_LOG_INTERVAL;
            if matches!(target.source, Source::OneShot | Source::Advertised) {
                target.source = Source::Known;
            }
            if !target.peers.contains(&peer) {
                if target.peers.len() >= MAX_PEERS {
                    target.peers.remove(0);
                }
                target.peers.push(peer);
            }
        }
    }

    /// Records a listen address from identify. An `unsolicited` peer (public and inbound) does not
    /// become a new target, or an attacker could choose our outbound peers by connecting from many
    /// netgroups. It can still be picked from the address book.
    pub(crate) fn identified(
        &mut self,
        peer: PeerId,
        address: Multiaddr,
        when: Duration,
        unsolicited: bool,
    ) {
        if !unsolicited {
            self.learn(Source::Known, peer, address, when);
        } else if self.knows(&peer) {
            self.learn(Source::Advertised, peer, address, when);
        }
    }

    /// Records that the last connection to `peer` has closed.
    pub(crate) fn ended(&mut self, now: Duration, peer: &PeerId, reason: DisconnectReason) {
        for target in self.targets.values_mut().filter(|t| t.leads_to(peer)) {
            target.ended(now, reason);
        }
    }

    /// Records whether the last connection to `peer` has ended in a rejection.
    pub(crate) fn set_rejection(&mut self, peer: &PeerId, rejection: Option<&Rejection>) {
        for target in self.targets.values_mut().filter(|t| t.leads_to(peer)) {
            target.rejection = rejection.cloned();
        }
    }

    /// The latest rejection by a manual peer or bootnode that has not `accepted` us since.
    pub(crate) fn rejection(&self, accepted: impl Fn(&PeerId) -> bool) -> Option<&Rejection> {
        self.targets
            .values()
            .filter(|target| matches!(target.source, Source::Manual | Source::Bootnode))
            .filter(|target| !target.peers.iter().any(&accepted))
            .find_map(|target| target.rejection.as_ref())
    }

    /// Whether the target has failed too often in a row for the cause to be a busy peer.
    pub(crate) fn keeps_failing(&self, id: TargetId) -> bool {
        self.targets.get(&id).is_some_and(|it| it.failures > 2)
    }

    /// Suspends dialing `peer` for `time`. Manual targets are only delayed. Targets without a peer
    /// ID are not suspended, because another node may be at that address next time.
    pub(crate) fn suspend(&mut self, now: Duration, peer: &PeerId, time: Duration) {
        for target in self.targets.values_mut().filter(|t| t.leads_to(peer)) {
            target.lost_until = Duration::ZERO;
            if target.is_persistent() {
                target.next = now + FAST.1;
            } else if target.route.peer().as_ref() == Some(peer) {
                target.suspended_until = now.saturating_add(time);
            }
        }
    }

    /// Undoes [`Self::suspend`].
    pub(crate) fn resume(&mut self, peer: &PeerId) {
        for target in self.targets.values_mut().filter(|t| t.leads_to(peer)) {
            target.suspended_until = Duration::ZERO;
        }
    }

    /// The manual targets, each with the peer IDs that it leads to.
    pub(crate) fn manual(&self) -> Vec<(Route, Vec<PeerId>)> {
        let targets = self.targets.values();
        targets
            .filter(|target| target.source == Source::Manual)
            .map(|target| {
                let mut peers = target.peers.clone();
                peers.extend(target.route.peer().filter(|peer| !peers.contains(peer)));
                (target.given.clone(), peers)
            })
            .collect()
    }

    /// Removes an address of `peer` at which a different peer ID, or our own, was found. A manually
    /// configured address is kept, because the expected peer may return to it.
    pub(crate) fn forget(&mut self, peer: &PeerId, address: &Multiaddr) {
        self.targets.retain(|_, target| {
            let is_manual = target.is_persistent();
            let is_given = matches!(
                &target.given,
                Route::Addresses { addresses, .. } if addresses.contains(address)
            );
            match &mut target.route {
                Route::Addresses { addresses, peer: Some(p) }
                    if p == peer && !(is_manual && is_given) =>
                {
                    addresses.retain(|other| other != address);
                    !addresses.is_empty() || is_manual
                }
                _ => true,
            }
        });
    }

    /// Whether a manual target was added with `route`.
    pub(crate) fn has_manual(&self, route: &Route) -> bool {
        let mut targets = self.targets.values();
        targets.any(|target| target.source == Source::Manual && target.given == *route)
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
    pub(crate) fn remove(&mut self, route: &Route) -> Option<Vec<PeerId>> {
        let mut peers = Vec::new();
        let mut found = false;
        self.targets.retain(|_, target| {
            let same = target.source == Source::Manual && target.given == *route;
            found |= same;
            if same {
                peers.extend(target.route.peer());
                peers.append(&mut target.peers);
            }
            !same
        });
        found.then_some(peers)
    }

    /// Whether a target from `source` leads to `peer`.
    pub(crate) fn leads_to(&self, source: Source, peer: &PeerId) -> bool {
        let mut targets = self.targets.values();
        targets.any(|target| target.source == source && target.leads_to(peer))
    }

    pub(crate) fn is_from(&self, id: TargetId, source: Source) -> bool {
        self.targets.get(&id).is_some_and(|it| it.source == source)
    }
}

#[cfg(test)]
mod tests;

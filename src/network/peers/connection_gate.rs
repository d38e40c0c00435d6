//! The connection gate: denies connections before other behaviours allocate state for them.
//!
//! Inbound connections are checked by IP before the Noise handshake. Bans by peer ID and slot
//! limits are checked once the ID is known. The gate must be the swarm's first behaviour, because
//! earlier behaviours would leak state for denied connections.

use std::collections::{HashMap, HashSet};
use std::convert::Infallible;
use std::hash::Hash;
use std::net::IpAddr;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::AbortHandle;
use libp2p::core::transport::PortUse;
use libp2p::core::{ConnectedPoint, Endpoint};
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent,
    THandlerOutEvent, ToSwarm, dummy,
};
use libp2p::{Multiaddr, PeerId};
use quarry_chain::{Clock, system_clock};

use super::connection_counts::{ConnectionCounts, Denied, Direction};
use super::ip_prefix::{HOST, PrefixLengths, SUBNET, prefix};
use super::{BanTarget, Subnet};
use crate::discovery::{ip_of, is_local};
use crate::limits::{MAX_EARNED_PENDING, MAX_PENDING_PER_IP, MAX_PENDING_PER_SUBNET};
use crate::transport::Handshakes;

/// Maximum number of blocked peers, and of blocked subnets. The earliest to expire is evicted.
const MAX_BLOCKED: usize = 1_000;

/// The clock, in Unix seconds, by which blocks on peers and subnets expire.
struct BanClock(Clock);

impl Default for BanClock {
    fn default() -> Self {
        Self(system_clock())
    }
}

/// Enforces the list of allowed peers, bans, and the limits on handshakes and connections.
///
/// To block a peer or subnet is to deny its connections for a time. Blocks enforce bans, and also
/// keep incompatible peers away.
#[derive(Default)]
pub(crate) struct ConnectionGate {
    clock: BanClock,
    /// Whether all connections are denied (`setnetworkactive false`).
    is_closed: bool,
    /// The only peers that may connect, if restricted. No ban or limit applies to them.
    allowed: Option<HashSet<PeerId>>,
    /// Blocked peers with expiry in Unix seconds, as in the peers file. The monotonic clock is
    /// unsuitable because it stops during system suspend.
    blocked_peers: HashMap<PeerId, u64>,
    blocked_subnets: HashMap<Subnet, u64>,
    /// The remote IP of each inbound connection, whether pending or established.
    inbound_ips: HashMap<ConnectionId, IpAddr>,
    /// Number of peers banned since startup, per IPv4 address or IPv6 /64.
    ban_counts: HashMap<Subnet, usize>,
    counts: ConnectionCounts,
    /// Receives the abort handle of each new inbound handshake from the transport.
    pub(crate) handshakes: Handshakes,
    /// The handle that aborts the handshake of each inbound connection.
    abort_handles: HashMap<ConnectionId, AbortHandle>,
}

impl ConnectionGate {
    /// Replaces the system clock, so that bans follow `setmocktime`.
    pub(crate) fn set_clock(&mut self, clock: Clock) {
        self.clock = BanClock(clock);
    }

    fn now(&self) -> u64 {
        let BanClock(clock) = &self.clock;
        clock()
    }

    /// Starts or stops denying all connections.
    pub(crate) fn set_closed(&mut self, is_closed: bool) {
        self.is_closed = is_closed;
    }

    /// Whether all connections are denied.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Restricts connections to `allowed`, or lifts the restriction.
    pub(crate) fn set_allowed(&mut self, allowed: Option<HashSet<PeerId>>) {
        // All allowed peers may connect at the same moment.
        let count = allowed.as_ref().map_or(0, HashSet::len);
        self.counts.set_extra_pending(count);
        self.allowed = allowed;
    }

    /// Whether there is a list of allowed peers.
    pub(crate) fn is_restricted(&self) -> bool {
        self.allowed.is_some()
    }

    /// Whether the list of allowed peers is empty.
    pub(crate) fn allows_nobody(&self) -> bool {
        self.allowed.as_ref().is_some_and(HashSet::is_empty)
    }

    /// Whether `peer` is on the list of allowed peers.
    pub(crate) fn is_allowed(&self, peer: &PeerId) -> bool {
        self.allowed.as_ref().is_some_and(|allowed| allowed.contains(peer))
    }

    /// Whether there is a list of allowed peers and `peer` is not on it.
    pub(crate) fn is_excluded(&self, peer: &PeerId) -> bool {
        self.is_restricted() && !self.is_allowed(peer)
    }

    pub(crate) fn set_inbound_slots(&mut self, slots: usize) {
        self.counts.set_inbound_slots(slots);
    }

    /// Marks a manual peer: lifts any block on it and exempts it from slot limits.
    pub(crate) fn add_manual(&mut self, peer: &PeerId) {
        self.unblock_peer(peer);
        self.counts.add_manual(peer);
    }

    /// Makes a former manual peer subject to slot limits again.
    pub(crate) fn remove_manual(&mut self, peer: &PeerId) {
        self.counts.remove_manual(peer);
    }

    /// Denies connections with `peer` for `time`.
    pub(crate) fn block_peer(&mut self, peer: PeerId, time: Duration) {
        let until = self.now().saturating_add(time.as_secs());
        insert_bounded(&mut self.blocked_peers, peer, until);
    }

    /// Lifts the block on `peer`.
    pub(crate) fn unblock_peer(&mut self, peer: &PeerId) {
        self.blocked_peers.remove(peer);
    }

    /// Denies connections with a peer or subnet for `time`.
    pub(crate) fn block(&mut self, target: BanTarget, time: Duration) {
        match target {
            BanTarget::Peer(peer) => self.block_peer(peer, time),
            BanTarget::Subnet(subnet) => {
                let until = self.now().saturating_add(time.as_secs());
                insert_bounded(&mut self.blocked_subnets, subnet, until);
            }
        }
    }

    /// Lifts a block set by [`Self::block`].
    pub(crate) fn unblock(&mut self, target: &BanTarget) {
        match target {
            BanTarget::Peer(peer) => self.unblock_peer(peer),
            BanTarget::Subnet(subnet) => {
                self.blocked_subnets.remove(subnet);
            }
        }
    }

    /// Whether `ip` is in a blocked subnet.
    pub(crate) fn is_ip_blocked(&self, ip: IpAddr) -> bool {
        let now = self.now();
        self.blocked_subnets.iter().any(|(subnet, until)| *until > now && subnet.contains(ip))
    }

    /// Records the ban of a peer at `ip`. Returns its IPv4 address or IPv6 /64, and the number of
    /// bans recorded there.
    pub(crate) fn count_ban(&mut self, ip: IpAddr) -> (Subnet, usize) {
        if self.ban_counts.len() >= MAX_BLOCKED {
            self.ban_counts.clear();
        }
        let host = Subnet::of_owner(ip);
        let count = self.ban_counts.entry(host).or_default();
        *count += 1;
        (host, *count)
    }

    /// Whether `peer` is blocked.
    pub(crate) fn is_blocked(&self, peer: &PeerId) -> bool {
        self.blocked_peers.get(peer).is_some_and(|until| *until > self.now())
    }

    /// Removes blocks that have expired at `unix_time`, so that setting the clock back cannot
    /// revive them. Returns the unblocked peers.
    pub(crate) fn take_expired(&mut self, unix_time: u64) -> Vec<PeerId> {
        self.blocked_subnets.retain(|_, until| *until > unix_time);
        self.blocked_peers
            .extract_if(|_, until| *until <= unix_time)
            .map(|(peer, _)| peer)
            .collect()
    }

    fn forget_connection(&mut self, id: &ConnectionId) {
        self.inbound_ips.remove(id);
        self.abort_handles.remove(id);
        self.counts.remove(id);
    }

    /// Denies `peer` if networking is disabled, or if the peer is excluded or blocked.
    fn check_ban(&self, peer: &PeerId) -> Result<(), Denied> {
        if self.is_closed {
            return Err(Denied("networking is disabled"));
        }
        if self.is_excluded(peer) {
            return Err(Denied("the peer is not on the list of allowed peers"));
        }
        if self.is_blocked(peer) && !self.is_allowed(peer) {
            return Err(Denied("the peer is banned or incompatible"));
        }
        Ok(())
    }

    /// Decides on a connection after its handshake, when the peer ID is known.
    fn check_peer(
        &mut self,
        id: ConnectionId,
        peer: &PeerId,
        direction: Direction,
    ) -> Result<(), ConnectionDenied> {
        self.check_ban(peer).map_err(ConnectionDenied::new)?;
        if self.is_allowed(peer) {
            return Ok(());
        }
        self.counts.check(id, peer, direction).map_err(ConnectionDenied::new)
    }

    /// Decides on an inbound connection before its handshake, when only the IP is known.
    fn check_ip(&self, ip: IpAddr) -> Result<(), Denied> {
        if self.is_closed {
            return Err(Denied("networking is disabled"));
        }
        // An allowed peer may have any address, and the handshake will deny all others.
        if self.is_restricted() {
            return Ok(());
        }
        if self.is_ip_blocked(ip) {
            return Err(Denied("the address is banned"));
        }
        if is_local(ip) {
            return Ok(());
        }
        if self.has_too_many_handshakes(ip, HOST, MAX_PENDING_PER_IP)
            || self.has_too_many_handshakes(ip, SUBNET, MAX_PENDING_PER_SUBNET)
        {
            return Err(Denied("its address or subnet has too many unfinished handshakes"));
        }
        Ok(())
    }

    /// Whether the range around `ip` has reached its limit of unfinished handshakes. Each of its
    /// established connections raises `base_limit` by one, up to [`MAX_EARNED_PENDING`].
    fn has_too_many_handshakes(
        &self,
        ip: IpAddr,
        lengths: PrefixLengths,
        base_limit: usize,
    ) -> bool {
        let range = prefix(ip, lengths);
        let mut established = 0;
        let mut pending = 0;
        for (id, _) in
            self.inbound_ips.iter().filter(|(_, other)| prefix(**other, lengths) == range)
        {
            if self.counts.is_established(id) {
                established += 1;
            } else {
                pending += 1;
            }
        }
        pending >= base_limit + MAX_EARNED_PENDING.min(established)
    }
}

/// Inserts a block. If the map is full, this evicts the block that expires first.
fn insert_bounded<K: Copy + Eq + Hash>(map: &mut HashMap<K, u64>, key: K, until: u64) {
    if map.len() >= MAX_BLOCKED
        && !map.contains_key(&key)
        && let Some((&first_to_expire, _)) = map.iter().min_by_key(|(_, until)| **until)
    {
        map.remove(&first_to_expire);
    }
    map.insert(key, until);
}

impl NetworkBehaviour for ConnectionGate {
    type ConnectionHandler = dummy::ConnectionHandler;
    type ToSwarm = Infallible;

    fn handle_pending_inbound_connection(
        &mut self,
        connection_id: ConnectionId,
        _: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<(), ConnectionDenied> {
        if let Some(ip) = ip_of(remote) {
            self.check_ip(ip).map_err(ConnectionDenied::new)?;
            self.inbound_ips.insert(connection_id, ip);
        }
        if let Some(handle) = self.handshakes.take_latest() {
            self.abort_handles.insert(connection_id, handle);
        }
        if self.counts.add_pending(connection_id, Direction::Inbound).is_ok() {
            return Ok(());
        }

        // Abort the oldest handshake. Denying the newest would let idle connections block every
        // join.
        if let Some(oldest) = self.counts.drop_oldest_inbound()
            && let Some(handle) = self.abort_handles.get(&oldest)
        {
            handle.abort();
        }
        self.counts.add_pending(connection_id, Direction::Inbound).map_err(ConnectionDenied::new)
    }

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.check_peer(id, &peer, Direction::Inbound)?;
        Ok(dummy::ConnectionHandler)
    }

    fn handle_pending_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: Option<PeerId>,
        _: &[Multiaddr],
        _: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        if let Some(peer) = peer {
            self.check_ban(&peer).map_err(ConnectionDenied::new)?;
        }
        let is_exempt =
            peer.is_some_and(|peer| self.counts.is_manual(&peer) || self.is_allowed(&peer));
        if !is_exempt {
            self.counts.add_pending(id, Direction::Outbound).map_err(ConnectionDenied::new)?;
        }
        Ok(Vec::new())
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.check_peer(id, &peer, Direction::Outbound)?;
        Ok(dummy::ConnectionHandler)
    }

    fn on_swarm_event(&mut self, event: FromSwarm) {
        match event {
            FromSwarm::ConnectionEstablished(new) => {
                let direction = match new.endpoint {
                    ConnectedPoint::Listener { .. } => Direction::Inbound,
                    ConnectedPoint::Dialer { .. } => Direction::Outbound,
                };
                self.counts.add_established(new.connection_id, new.peer_id, direction);
            }
            FromSwarm::ConnectionClosed(closed) => self.forget_connection(&closed.connection_id),
            FromSwarm::ListenFailure(failure) => self.forget_connection(&failure.connection_id),
            FromSwarm::DialFailure(failure) => self.forget_connection(&failure.connection_id),
            _ => {}
        }
    }

    fn on_connection_handler_event(
        &mut self,
        _: PeerId,
        _: ConnectionId,
        event: THandlerOutEvent<Self>,
    ) {
        match event {}
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Infallible, THandlerInEvent<Self>>> {
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::unix_now;

    use super::*;

    fn try_connect(gate: &mut ConnectionGate, id: usize, ip: &str) -> bool {
        let remote: Multiaddr = format!("{ip}/tcp/1").parse().unwrap();
        let id = ConnectionId::new_unchecked(id);
        let comes_in = gate.handle_pending_inbound_connection(id, &Multiaddr::empty(), &remote);
        // These tests do not cover the limit on pending handshakes.
        gate.counts.remove(&id);
        comes_in.is_ok()
    }

    /// P8: one IP address cannot occupy all handshakes.
    ///
    /// Covers scenario P8.
    #[test]
    fn per_ip_limits_apply_only_to_public_addresses() {
        let mut gate = ConnectionGate::default();
        let same: Vec<_> = (0..6).map(|i| try_connect(&mut gate, i, "/ip4/9.9.9.9")).collect();
        assert_eq!(same, [true, true, true, true, false, false]);
        let subnet: Vec<_> =
            (10..20).map(|i| try_connect(&mut gate, i, &format!("/ip4/9.9.9.{i}"))).collect();
        assert_eq!(subnet.iter().filter(|ok| **ok).count(), 4);
        assert!((100..200).all(|i| try_connect(&mut gate, i, "/ip4/192.168.0.7")));
        assert!((200..300).all(|i| try_connect(&mut gate, i, "/ip4/127.0.0.1")));
    }

    /// Covers scenario P8.
    #[test]
    fn established_peers_earn_their_address_more_handshakes_but_never_all() {
        let mut gate = ConnectionGate::default();
        for id in 0..100 {
            assert!(try_connect(&mut gate, id, "/ip4/9.9.9.9"), "{id}");
            let id = ConnectionId::new_unchecked(id);
            gate.counts.add_established(id, PeerId::random(), Direction::Inbound);
        }
        let from_host = (100..200).filter(|id| try_connect(&mut gate, *id, "/ip4/9.9.9.9"));
        assert_eq!(from_host.count(), 16);
        let from = |id: usize| format!("/ip4/9.9.9.{}", id - 100);
        let from_subnet = (200..300).filter(|id| try_connect(&mut gate, *id, &from(*id)));
        assert_eq!(from_subnet.count(), 4);
        assert!(try_connect(&mut gate, 300, "/ip4/9.9.8.9"));
    }

    /// P8: 10,000 connections from distinct addresses in 40 subnets. Existing connections keep
    /// their slots, and a freed slot is reused.
    ///
    /// Covers scenario P8.
    #[test]
    fn connections_are_limited_per_subnet() {
        let mut gate = ConnectionGate::default();
        assert!(try_connect(&mut gate, 0, "/ip4/8.8.8.8"));
        let from = |i: usize| format!("/ip4/9.9.{}.{}", i % 40, i / 40);
        let taken: Vec<_> =
            (1..=10_000).filter(|i| try_connect(&mut gate, *i, &from(*i))).collect();
        assert_eq!(taken.len(), 40 * MAX_PENDING_PER_SUBNET);
        assert_eq!(gate.inbound_ips.len(), 1 + taken.len(), "denied connections leave no state");
        gate.inbound_ips.remove(&ConnectionId::new_unchecked(taken[0]));
        assert!(try_connect(&mut gate, 20_000, &from(taken[0])));
        assert!(!try_connect(&mut gate, 20_001, &from(taken[0])));
    }

    /// P20: an IPv4-mapped IPv6 address equals its IPv4 address.
    ///
    /// Covers scenario P20.
    #[test]
    fn ban_applies_to_ipv4_mapped_addresses() {
        let mut gate = ConnectionGate::default();
        let banned = BanTarget::Subnet(Subnet::host("9.9.9.9".parse().unwrap()));
        gate.block(banned, Duration::from_secs(60));
        assert!(!try_connect(&mut gate, 1, "/ip4/9.9.9.9"));
        assert!(!try_connect(&mut gate, 2, "/ip6/::ffff:9.9.9.9"));
        assert!(try_connect(&mut gate, 3, "/ip4/9.9.9.8"));
        gate.unblock(&banned);
        assert!(try_connect(&mut gate, 4, "/ip4/9.9.9.9"));
    }

    /// Bans persist across restarts, but must not stop a connection to a `--peer`.
    #[test]
    fn manual_peer_is_exempt_from_bans_and_limits() {
        let mut gate = ConnectionGate::default();
        let peer = PeerId::random();
        gate.block_peer(peer, Duration::from_secs(60));
        gate.add_manual(&peer);
        assert!(!gate.is_blocked(&peer) && gate.counts.is_manual(&peer));
    }

    #[test]
    fn allowed_peers_are_exempt_from_bans_and_limits_and_all_others_are_denied() {
        let mut gate = ConnectionGate::default();
        let (manual, banned) = (PeerId::random(), PeerId::random());
        gate.add_manual(&manual);
        gate.block_peer(banned, Duration::MAX);
        gate.block("9.9.9.9".parse().unwrap(), Duration::MAX);
        let peers: Vec<_> = (0..200).map(|_| PeerId::random()).chain([banned]).collect();
        gate.set_allowed(Some(peers.iter().copied().collect()));
        let id = ConnectionId::new_unchecked;
        let remote: Multiaddr = "/ip4/9.9.9.9/tcp/1".parse().unwrap();
        for at in 0..peers.len() {
            let pending = gate.handle_pending_inbound_connection(id(at), &remote, &remote);
            assert!(pending.is_ok(), "{at}");
        }
        for (at, peer) in peers.iter().enumerate() {
            assert!(gate.check_peer(id(at), peer, Direction::Inbound).is_ok());
            gate.counts.add_established(id(at), *peer, Direction::Inbound);
        }
        assert!(gate.check_peer(id(999), &manual, Direction::Inbound).is_err());
        gate.set_allowed(None);
        assert!(gate.check_ban(&manual).is_ok() && gate.check_ban(&banned).is_err());
    }

    /// An IPv6 attacker has 2^64 addresses and could use a new one after each ban.
    #[test]
    fn bans_are_counted_per_ipv4_address_or_ipv6_prefix() {
        let mut gate = ConnectionGate::default();
        let ip = |text: &str| -> IpAddr { text.parse().unwrap() };
        let mut count = |text: &str| gate.count_ban(ip(text));
        assert_eq!((count("9.9.9.9").1, count("9.9.9.8").1), (1, 1));
        assert_eq!(count("::ffff:9.9.9.9").1, 2);
        assert_eq!((count("2001:db8::1").1, count("2001:db8:0:1::1").1), (1, 1));
        let (owned, times) = count("2001:db8::2:3");
        assert_eq!((times, owned.to_string().as_str()), (2, "2001:db8::/64"));
    }

    #[test]
    fn blocks_can_be_lifted_and_are_bounded() {
        let mut gate = ConnectionGate::default();
        let peer = PeerId::random();
        gate.block_peer(peer, Duration::from_secs(60));
        assert!(gate.is_blocked(&peer));
        gate.unblock_peer(&peer);
        assert!(!gate.is_blocked(&peer));
        for _ in 0..2 * MAX_BLOCKED {
            gate.block_peer(PeerId::random(), Duration::from_secs(60));
        }
        assert_eq!(gate.blocked_peers.len(), MAX_BLOCKED);
    }

    /// A ban that expires during system suspend must end in the gate as it does in `listbanned`.
    #[test]
    fn blocks_expire_by_wall_clock() {
        let mut gate = ConnectionGate::default();
        let peer = PeerId::random();
        gate.block_peer(peer, Duration::from_secs(3_600));
        let ip = IpAddr::from([203, 0, 113, 5]);
        let subnet = ip.to_string().parse().unwrap();
        gate.block(subnet, Duration::from_secs(3_600));
        assert!(gate.take_expired(unix_now()).is_empty());
        assert!(gate.is_blocked(&peer) && gate.is_ip_blocked(ip));
        let morning = unix_now() + 8 * 3_600;
        assert_eq!(gate.take_expired(morning), [peer]);
        assert!(!gate.is_blocked(&peer) && !gate.is_ip_blocked(ip));
    }

    /// A manual ban can have any duration, so computing its expiry must not overflow.
    #[test]
    fn unlimited_block_duration_does_not_overflow() {
        let mut gate = ConnectionGate::default();
        let peer = PeerId::random();
        gate.block_peer(peer, Duration::MAX);
        assert!(gate.is_blocked(&peer));
        let ip = "9.9.9.9".parse().unwrap();
        gate.block(BanTarget::Subnet(Subnet::host(ip)), Duration::MAX);
        assert!(gate.is_ip_blocked(ip));
    }
}

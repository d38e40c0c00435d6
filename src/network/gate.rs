//! The first behaviour of the swarm: refuses connections before they cost anything.
//!
//! Inbound connections are judged by IP before the Noise handshake; banned peers, strangers of
//! other networks and those for whom there is no place as soon as their id is known. Behaviours
//! behind this one never hear of what it refuses (they would leak state, so the order in the struct
//! matters).

mod numbers;

use std::{
    collections::HashMap,
    convert::Infallible,
    net::IpAddr,
    task::{Context, Poll},
    time::Duration,
};

use libp2p::{
    Multiaddr, PeerId,
    core::{ConnectedPoint, Endpoint, transport::PortUse},
    swarm::{
        ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent,
        THandlerOutEvent, ToSwarm, dummy,
    },
};

use super::{
    limits::{MAX_PER_IP, MAX_PER_SUBNET},
    peers::{BanTarget, Places, Subnet, ip_of, is_local},
};
use crate::primitives::unix_now;
use numbers::{Direction, Numbers};

/// Refused peers and subnets remembered, each; the entries that end first make room.
const MAX_REFUSED: usize = 1_000;

/// Why a connection was refused.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Refused(&'static str);

/// See the module's documentation.
#[derive(Debug, Default)]
pub(super) struct Gate {
    /// Nobody gets through.
    closed: bool,
    /// Who is refused, and until when. Unix seconds, as in the book: the steady clock stands still while a computer sleeps.
    peers: HashMap<PeerId, u64>,
    subnets: HashMap<Subnet, u64>,
    inbound: HashMap<ConnectionId, IpAddr>,
    /// Peers banned since the start, by the owners of their addresses.
    bans: HashMap<Subnet, usize>,
    numbers: Numbers,
}

impl Gate {
    /// Refuses everybody from now on, or no longer.
    pub(super) fn set_closed(&mut self, closed: bool) {
        self.closed = closed;
    }

    /// Whether everybody is refused.
    pub(super) fn is_closed(&self) -> bool {
        self.closed
    }

    /// How many may come in from now on.
    pub(super) fn set_places(&mut self, places: Places) {
        self.numbers.set_places(places);
    }

    /// A peer is kept from now on: no ban holds against it, and it needs no free place.
    pub(super) fn keep(&mut self, peer: &PeerId) {
        self.forgive_peer(peer);
        self.numbers.set_kept(peer, true);
    }

    /// It needs a free place again.
    pub(super) fn keep_no_more(&mut self, peer: &PeerId) {
        self.numbers.set_kept(peer, false);
    }

    /// Refuses connections with `peer` for `time`.
    pub(super) fn refuse_peer(&mut self, peer: PeerId, time: Duration) {
        insert_bounded(&mut self.peers, peer, time);
    }

    /// Lets `peer` in again.
    pub(super) fn forgive_peer(&mut self, peer: &PeerId) {
        self.peers.remove(peer);
    }

    /// Refuses connections with whom the target means for `time`.
    pub(super) fn refuse(&mut self, target: BanTarget, time: Duration) {
        match target {
            BanTarget::Peer(peer) => self.refuse_peer(peer, time),
            BanTarget::Subnet(subnet) => {
                insert_bounded(&mut self.subnets, subnet, time);
            }
        }
    }

    /// Ends what [`Self::refuse`] began.
    pub(super) fn forgive(&mut self, target: &BanTarget) {
        match target {
            BanTarget::Peer(peer) => self.forgive_peer(peer),
            BanTarget::Subnet(subnet) => {
                self.subnets.remove(subnet);
            }
        }
    }

    /// Whether connections with `ip` are refused now.
    pub(super) fn refuses_ip(&self, ip: IpAddr) -> bool {
        let now = unix_now();
        let mut subnets = self.subnets.iter();
        subnets.any(|(subnet, end)| *end > now && subnet.contains(ip))
    }

    /// Counts a banned peer at `ip`; returns what else the owner of that has, and how many there were.
    pub(super) fn count_ban(&mut self, ip: IpAddr) -> (Subnet, usize) {
        if self.bans.len() >= MAX_REFUSED {
            self.bans.clear();
        }
        let owned = Subnet::of_owner(ip);
        let count = self.bans.entry(owned).or_default();
        *count += 1;
        (owned, *count)
    }

    /// Whether connections with `peer` are refused now.
    pub(super) fn refuses(&self, peer: &PeerId) -> bool {
        self.peers
            .get(peer)
            .is_some_and(|until| *until > unix_now())
    }

    /// Forgets the refusals that have ended at `unix`, so that a clock that is set back brings none of them back; returns the peers
    /// among them.
    pub(super) fn take_ended(&mut self, unix: u64) -> Vec<PeerId> {
        self.subnets.retain(|_, until| *until > unix);
        let ended = self.peers.extract_if(|_, until| *until <= unix);
        ended.map(|(peer, _)| peer).collect()
    }

    fn check_ban(&self, peer: &PeerId) -> Result<(), Refused> {
        if self.closed {
            return Err(Refused("the network is off"));
        }
        if self.refuses(peer) {
            return Err(Refused("refused peer"));
        }
        Ok(())
    }

    fn check_peer(
        &mut self,
        id: ConnectionId,
        peer: &PeerId,
        way: Direction,
    ) -> Result<(), ConnectionDenied> {
        let allowed = self.check_ban(peer);
        let allowed = allowed.and_then(|()| self.numbers.check(id, peer, way));
        allowed.map_err(ConnectionDenied::new)
    }

    fn check_ip(&self, ip: IpAddr) -> Result<(), Refused> {
        if self.closed {
            return Err(Refused("the network is off"));
        }
        if self.refuses_ip(ip) {
            return Err(Refused("refused address"));
        }
        if is_local(ip) {
            return Ok(());
        }
        let same = |bits| {
            let key = prefix(ip, bits);
            self.inbound
                .values()
                .filter(|other| prefix(**other, bits) == key)
                .count()
        };
        if same(HOST) >= MAX_PER_IP {
            return Err(Refused("too many connections from this IP"));
        }
        if same(SUBNET) >= MAX_PER_SUBNET {
            return Err(Refused("too many connections from this subnet"));
        }
        Ok(())
    }
}

/// Prefix lengths for IPv4 and IPv6 of what counts as one host and as one subnet.
const HOST: (u32, u32) = (32, 64);
const SUBNET: (u32, u32) = (24, 48);

/// The first bits of an address; IPv4 and IPv6 never compare equal.
fn prefix(ip: IpAddr, bits: (u32, u32)) -> (bool, u128) {
    match ip {
        IpAddr::V4(ip) => (false, u128::from(ip.to_bits() >> (32 - bits.0))),
        IpAddr::V6(ip) => (true, ip.to_bits() >> (128 - bits.1)),
    }
}

fn insert_bounded<K: Copy + Eq + std::hash::Hash>(
    map: &mut HashMap<K, u64>,
    key: K,
    time: Duration,
) {
    if map.len() >= MAX_REFUSED
        && !map.contains_key(&key)
        && let Some(first) = map
            .iter()
            .min_by_key(|entry| *entry.1)
            .map(|entry| *entry.0)
    {
        map.remove(&first);
    }
    map.insert(key, unix_now().saturating_add(time.as_secs()));
}

impl NetworkBehaviour for Gate {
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
            self.inbound.insert(connection_id, ip);
        }
        let begun = self.numbers.begin(connection_id, Direction::Inbound);
        begun.map_err(ConnectionDenied::new)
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
        if !peer.is_some_and(|peer| self.numbers.is_kept(&peer)) {
            let begun = self.numbers.begin(id, Direction::Outbound);
            begun.map_err(ConnectionDenied::new)?;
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
        let ended = match event {
            FromSwarm::ConnectionEstablished(new) => {
                let way = match new.endpoint {
                    ConnectedPoint::Listener { .. } => Direction::Inbound,
                    ConnectedPoint::Dialer { .. } => Direction::Outbound,
                };
                self.numbers
                    .established(new.connection_id, new.peer_id, way);
                return;
            }
            FromSwarm::ConnectionClosed(closed) => closed.connection_id,
            FromSwarm::ListenFailure(failure) => failure.connection_id,
            FromSwarm::DialFailure(failure) => failure.connection_id,
            _ => return,
        };
        self.inbound.remove(&ended);
        self.numbers.ended(&ended);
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
    use super::*;

    fn knock(gate: &mut Gate, id: usize, ip: &str) -> bool {
        let remote: Multiaddr = format!("{ip}/tcp/1").parse().unwrap();
        let id = ConnectionId::new_unchecked(id);
        let comes_in = gate.handle_pending_inbound_connection(id, &Multiaddr::empty(), &remote);
        // Its handshake is no matter here.
        gate.numbers.ended(&id);
        comes_in.is_ok()
    }

    /// P8: one address cannot take all places.
    #[test]
    fn p08_public_addresses_are_limited_and_local_ones_are_not() {
        let mut gate = Gate::default();
        let same: Vec<_> = (0..6)
            .map(|i| knock(&mut gate, i, "/ip4/9.9.9.9"))
            .collect();
        assert_eq!(same, [true, true, true, true, false, false]);
        let subnet: Vec<_> = (10..20)
            .map(|i| knock(&mut gate, i, &format!("/ip4/9.9.9.{i}")))
            .collect();
        assert_eq!(subnet.iter().filter(|ok| **ok).count(), 4);
        assert!((100..200).all(|i| knock(&mut gate, i, "/ip4/192.168.0.7")));
        assert!((200..300).all(|i| knock(&mut gate, i, "/ip4/127.0.0.1")));
    }

    /// P8: 10,000 connections from as many addresses of forty subnets; who has a place keeps it, and a place that is left is
    /// given again.
    #[test]
    fn p08_many_addresses_have_the_places_of_their_subnets() {
        let mut gate = Gate::default();
        assert!(knock(&mut gate, 0, "/ip4/8.8.8.8"));
        let from = |i: usize| format!("/ip4/9.9.{}.{}", i % 40, i / 40);
        let taken: Vec<_> = (1..=10_000)
            .filter(|i| knock(&mut gate, *i, &from(*i)))
            .collect();
        assert_eq!(taken.len(), 40 * MAX_PER_SUBNET);
        assert_eq!(
            gate.inbound.len(),
            1 + taken.len(),
            "the others leave nothing"
        );
        gate.inbound.remove(&ConnectionId::new_unchecked(taken[0]));
        assert!(knock(&mut gate, 20_000, &from(taken[0])));
        assert!(!knock(&mut gate, 20_001, &from(taken[0])));
    }

    /// P20: an IPv4 address written as IPv6 is the same address.
    #[test]
    fn p20_mapped_addresses_are_one() {
        let mut gate = Gate::default();
        let banned = BanTarget::Subnet(Subnet::host("9.9.9.9".parse().unwrap()));
        gate.refuse(banned, Duration::from_secs(60));
        assert!(!knock(&mut gate, 1, "/ip4/9.9.9.9"));
        assert!(!knock(&mut gate, 2, "/ip6/::ffff:9.9.9.9"));
        assert!(knock(&mut gate, 3, "/ip4/9.9.9.8"));
        gate.forgive(&banned);
        assert!(knock(&mut gate, 4, "/ip4/9.9.9.9"));
    }

    /// Bans are kept over restarts, and a node that was given a banned peer by `--peer` never connected to it.
    #[test]
    fn a_peer_that_is_kept_is_neither_refused_nor_counted() {
        let mut gate = Gate::default();
        let peer = PeerId::random();
        gate.refuse_peer(peer, Duration::from_secs(60));
        gate.keep(&peer);
        assert!(!gate.refuses(&peer) && gate.numbers.is_kept(&peer));
    }

    /// Whoever has one address of IPv6 has 2^64, and came back from the next after each ban.
    #[test]
    fn bans_are_counted_by_owner() {
        let mut gate = Gate::default();
        let ip = |text: &str| -> IpAddr { text.parse().unwrap() };
        let mut count = |text: &str| gate.count_ban(ip(text));
        assert_eq!((count("9.9.9.9").1, count("9.9.9.8").1), (1, 1));
        assert_eq!(count("::ffff:9.9.9.9").1, 2);
        assert_eq!((count("2001:db8::1").1, count("2001:db8:0:1::1").1), (1, 1));
        let (owned, times) = count("2001:db8::2:3");
        assert_eq!((times, owned.to_string().as_str()), (2, "2001:db8::/64"));
    }

    #[test]
    fn refusals_end_and_are_bounded() {
        let mut gate = Gate::default();
        let peer = PeerId::random();
        gate.refuse_peer(peer, Duration::from_secs(60));
        assert!(gate.refuses(&peer));
        gate.forgive_peer(&peer);
        assert!(!gate.refuses(&peer));
        for _ in 0..2 * MAX_REFUSED {
            gate.refuse_peer(PeerId::random(), Duration::from_secs(60));
        }
        assert_eq!(gate.peers.len(), MAX_REFUSED);
    }

    /// After a laptop had slept through a ban, `listbanned` showed none, and the peer was refused for all of its time.
    #[test]
    fn refusals_end_by_the_clock_on_the_wall() {
        let mut gate = Gate::default();
        let peer = PeerId::random();
        gate.refuse_peer(peer, Duration::from_secs(3_600));
        let ip = IpAddr::from([203, 0, 113, 5]);
        let subnet = ip.to_string().parse().unwrap();
        gate.refuse(subnet, Duration::from_secs(3_600));
        assert!(gate.take_ended(unix_now()).is_empty());
        assert!(gate.refuses(&peer) && gate.refuses_ip(ip));
        let morning = unix_now() + 8 * 3_600;
        assert_eq!(gate.take_ended(morning), [peer]);
        assert!(!gate.refuses(&peer) && !gate.refuses_ip(ip));
    }

    /// A ban by hand may have no end: the sum overflowed, and the node stopped.
    #[test]
    fn who_is_refused_for_ever_is_refused() {
        let mut gate = Gate::default();
        let peer = PeerId::random();
        gate.refuse_peer(peer, Duration::MAX);
        assert!(gate.refuses(&peer));
        let ip = "9.9.9.9".parse().unwrap();
        gate.refuse(BanTarget::Subnet(Subnet::host(ip)), Duration::MAX);
        assert!(gate.refuses_ip(ip));
    }
}

//! A gossipsub wrapper that bounds the memory which public inbound peers occupy.
//!
//! Gossipsub remembers each message and each advertised ID before we can validate anything, and
//! limits only some of that, for one peer at a time. Gossip beyond our quotas never reaches it.
//! Statuses and mempool sync recover what an honest peer loses in this way.
//!
//! Remove this when `gossipsub::Config` bounds its caches by size. In libp2p-gossipsub 0.50.1,
//! `duplicate_cache_time` and `history_length` bound them only by age, and
//! `max_ihave_messages_heartbeat` applies to each peer.

use std::collections::{HashMap, HashSet, VecDeque};
use std::hash::{Hash, Hasher, RandomState};
use std::ops::{Deref, DerefMut};
use std::task::{Context, Poll};
use std::time::Duration;

use hashlink::LinkedHashMap;
use libp2p::core::transport::PortUse;
use libp2p::core::{Endpoint, UpgradeInfo};
use libp2p::gossipsub::{MessageAcceptance, MessageId, PublishError, TopicHash};
use libp2p::swarm::{
    ConnectionDenied, ConnectionHandler, ConnectionId, FromSwarm, NetworkBehaviour, THandler,
    THandlerInEvent, THandlerOutEvent, ToSwarm,
};
use libp2p::{Multiaddr, PeerId, gossipsub};
use quarry_core::util::TokenBucket;

use super::handler::{Handler, HandlerEvent, StreamFailure};
use super::no_ip_tracking::forward_without_ip;
use super::send_window::{SendWindow, Upgrade, idontwant};
use super::settings::message_id;
use super::{GossipBehaviour, Topics};
use crate::discovery::{ip_of, is_local};
use crate::limits::{gossip_state_quota, shared_gossip_state_quota};
use crate::timer::Clock;

/// The bytes that gossipsub retains for each message during the two minutes of its duplicate cache.
const MESSAGE_COST: usize = 512;
/// The size of a message's data is divided by this, because the data is cached for under 10 s.
const DATA_DISCOUNT: usize = 16;
/// The bytes that gossipsub retains for each item of a control message, besides the item itself.
const ITEM_COST: usize = 64;
/// How long further copies of a message are dropped without a charge. All peers forward their
/// copies within moments.
const COPY_TIME: Duration = Duration::from_secs(10);
/// The rate of a slow link, 256 kbit/s. We estimate the send backlog from it, because gossipsub
/// does not reveal what a real link has yet to send.
const SLOW_BYTES_PER_SECOND: f64 = 32e3;
/// A shorter backlog is not noticeable.
const MIN_BACKLOG: Duration = Duration::from_secs(1);
/// The estimated backlog is capped at this, because peers learn of our tip from a status poll by
/// then anyway.
const MAX_BACKLOG: Duration = Duration::from_secs(30);

/// An application score at which gossipsub publishes nothing to a peer.
const EXCLUDED_SCORE: f64 = f64::NEG_INFINITY;
/// An application score at which gossipsub heeds a peer, whatever its other scores are.
const HEEDED_SCORE: f64 = f64::INFINITY;
/// The application score that all peers have otherwise.
const NEUTRAL_SCORE: f64 = 0.0;

/// An event of the gossip behaviour.
#[derive(Debug)]
pub(crate) enum GossipEvent {
    Gossipsub(gossipsub::Event),
    /// A connection to this peer no longer carries gossip.
    StreamFailed(PeerId, StreamFailure),
}

/// Gossipsub, behind quotas for public inbound peers.
pub(crate) struct InboundQuota {
    inner: GossipBehaviour,
    topics: Topics,
    /// The peer and the quota of each public inbound connection.
    quotas: HashMap<ConnectionId, (PeerId, TokenBucket)>,
    /// The quota that all those connections share once their own is used up.
    shared: TokenBucket,
    /// The messages that were charged to a quota, and when, oldest first. The hasher is keyed,
    /// because peers choose the IDs.
    admitted: LinkedHashMap<MessageId, Duration, RandomState>,
    /// The transaction batches that may still be in the send queues.
    window: SendWindow,
    /// When a slow link would have sent all our transactions.
    drained_at: Duration,
    /// Gossipsub's protocol upgrade, with which we build IDONTWANT messages.
    upgrade: Option<Upgrade>,
    /// All peers that have delivered block gossip. Gossipsub reports only the first for a message.
    pub(crate) block_senders: HashSet<PeerId>,
    /// The failed streams that we have yet to report.
    failures: VecDeque<(PeerId, StreamFailure)>,
    clock: Clock,
}

impl InboundQuota {
    pub(crate) fn new(inner: GossipBehaviour, topics: Topics) -> Self {
        Self {
            inner,
            topics,
            quotas: HashMap::new(),
            shared: shared_gossip_state_quota(),
            admitted: LinkedHashMap::default(),
            window: SendWindow::default(),
            drained_at: Duration::ZERO,
            upgrade: None,
            block_senders: HashSet::new(),
            failures: VecDeque::new(),
            clock: Clock::start(),
        }
    }

    /// Exempts the connection of a trusted peer.
    pub(crate) fn lift_quota(&mut self, connection: ConnectionId) {
        self.quotas.remove(&connection);
    }

    /// Publishes a block announcement to all peers but the `excluded` ones.
    pub(crate) fn publish_block(
        &mut self,
        data: Vec<u8>,
        excluded: &[PeerId],
    ) -> Result<MessageId, PublishError> {
        let topic = self.topics.blocks.hash();
        with_score(&mut self.inner, excluded, EXCLUDED_SCORE, |gossip| gossip.publish(topic, data))
    }

    /// Publishes a batch of transactions to all peers but the `excluded` ones.
    pub(crate) fn publish_batch(
        &mut self,
        data: Vec<u8>,
        excluded: &[PeerId],
    ) -> Result<(), PublishError> {
        let topic = self.topics.transactions.hash();
        let bytes = data.len();
        let id = with_score(&mut self.inner, excluded, EXCLUDED_SCORE, |gossip| {
            gossip.publish(topic, data)
        })?;
        self.on_batch_sent(&id, bytes);
        Ok(())
    }

    /// Records that a batch of transactions has entered the send queues.
    pub(crate) fn on_batch_sent(&mut self, id: &MessageId, bytes: usize) {
        let now = self.clock.now();
        let send_time = Duration::from_secs_f64(bytes as f64 / SLOW_BYTES_PER_SECOND);
        self.drained_at = (self.drained_at.max(now) + send_time).min(now + MAX_BACKLOG);
        self.window.push(id, bytes);
        self.withdraw_excess();
    }

    /// Returns true if an announcement would wait behind transactions on a slow link.
    pub(crate) fn may_have_backlog(&self) -> bool {
        self.drained_at > self.clock.now() + MIN_BACKLOG
    }

    /// Removes the oldest batches from gossipsub's send queues and cache, while the queues could
    /// exceed their limit. Gossipsub has no API for that, so we pass it an IDONTWANT for the batch
    /// in the name of each public inbound peer.
    fn withdraw_excess(&mut self) {
        while let Some(id) = self.window.pop_excess(self.quotas.len()) {
            let event = self.upgrade.as_ref().and_then(|upgrade| idontwant(upgrade, &id));
            let Some(HandlerEvent::Message { rpc, .. }) = event else {
                continue;
            };
            for (connection, (peer, _)) in &self.quotas {
                let event =
                    HandlerEvent::Message { rpc: rpc.clone(), invalid_messages: Vec::new() };
                // Gossipsub ignores the control messages of a peer with a low score.
                with_score(&mut self.inner, &[*peer], HEEDED_SCORE, |gossip| {
                    gossip.on_connection_handler_event(*peer, *connection, event);
                });
            }
            // Ignoring a message removes it from the cache.
            if let Some((peer, _)) = self.quotas.values().next() {
                self.inner.report_message_validation_result(&id, peer, MessageAcceptance::Ignore);
            }
        }
    }

    /// Puts a new connection under a quota.
    fn add_quota(&mut self, now: Duration, connection: ConnectionId, peer: PeerId) {
        // The quota starts empty. Otherwise each reconnection would earn a full one.
        let mut quota = gossip_state_quota();
        let tokens = quota.available(now);
        quota.charge(tokens);
        self.quotas.insert(connection, (peer, quota));
        self.withdraw_excess();
    }

    /// Charges `cost` to the connection's quota, or else to the shared one. Returns false if
    /// neither has enough.
    fn admits(&mut self, now: Duration, connection: ConnectionId, cost: usize) -> bool {
        let Some((_, quota)) = self.quotas.get_mut(&connection) else {
            return true;
        };
        let cost = cost as u64;
        let try_charge = |bucket: &mut TokenBucket| {
            bucket.available(now) >= cost && bucket.try_acquire(now, cost)
        };
        try_charge(quota) || try_charge(&mut self.shared)
    }

    /// Charges for a message, and returns whether it may reach gossipsub.
    ///
    /// A copy of a recent message is dropped without a charge. Otherwise, in a classroom whose
    /// nodes are also connected to each other, each transaction would be charged once per student.
    fn admits_message(
        &mut self,
        now: Duration,
        connection: ConnectionId,
        topic: &TopicHash,
        data: &[u8],
    ) -> bool {
        while self.admitted.front().is_some_and(|(_, admitted_at)| *admitted_at + COPY_TIME <= now)
        {
            self.admitted.pop_front();
        }

        let id = message_id(topic, data);
        let cost = MESSAGE_COST + data.len() / DATA_DISCOUNT;
        if self.admitted.contains_key(&id) || !self.admits(now, connection, cost) {
            return false;
        }
        // Gossipsub ignores a peer with a low score, whose message must not suppress the copies.
        if let Some((peer, _)) = self.quotas.get(&connection)
            && self.inner.peer_score(peer).is_some_and(|score| score >= 0.0)
        {
            self.admitted.insert(id, now);
        }
        true
    }
}

/// Gives `peers` an application score during `call`. Gossipsub has no other way to single them out.
fn with_score<T>(
    gossip: &mut GossipBehaviour,
    peers: &[PeerId],
    score: f64,
    call: impl FnOnce(&mut GossipBehaviour) -> T,
) -> T {
    for peer in peers {
        gossip.set_application_score(peer, score);
    }
    let result = call(gossip);
    for peer in peers {
        gossip.set_application_score(peer, NEUTRAL_SCORE);
    }
    result
}

/// Adds up the cost of a control message through its `Hash`, because its fields are private.
#[derive(Default)]
struct ControlCost {
    total: usize,
}

impl Hasher for ControlCost {
    fn write(&mut self, bytes: &[u8]) {
        self.total += ITEM_COST + bytes.len();
    }

    fn finish(&self) -> u64 {
        self.total as u64
    }
}

impl Deref for InboundQuota {
    type Target = GossipBehaviour;

    fn deref(&self) -> &GossipBehaviour {
        &self.inner
    }
}

impl DerefMut for InboundQuota {
    fn deref_mut(&mut self) -> &mut GossipBehaviour {
        &mut self.inner
    }
}

impl NetworkBehaviour for InboundQuota {
    type ConnectionHandler = Handler;
    type ToSwarm = GossipEvent;

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        let handler = self.inner.handle_established_inbound_connection(id, peer, local, remote)?;
        if ip_of(remote).is_some_and(is_local) {
            return Ok(Handler::new(handler));
        }
        // Gossipsub queues up to 20,000 IDONTWANT messages (6 MB) for a peer that does not read. It
        // keeps the first protocol version that is reported for a peer, so report version 1.1,
        // which has no IDONTWANT.
        self.upgrade = handler.listen_protocol().upgrade().clone().left();
        let mut versions = self.upgrade.iter().flat_map(UpgradeInfo::protocol_info);
        if let Some(version) = versions.find(|version| version.as_ref() == "/meshsub/1.1.0") {
            self.inner.on_connection_handler_event(peer, id, HandlerEvent::PeerKind(version.kind));
        }
        self.add_quota(self.clock.now(), id, peer);
        Ok(Handler::new(handler))
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        port_use: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        let handler =
            self.inner.handle_established_outbound_connection(id, peer, address, role, port_use)?;
        Ok(Handler::new(handler))
    }

    fn on_connection_handler_event(
        &mut self,
        peer: PeerId,
        id: ConnectionId,
        event: THandlerOutEvent<Self>,
    ) {
        let mut event = match event {
            Ok(event) => event,
            Err(failure) => return self.failures.push_back((peer, failure)),
        };
        if let HandlerEvent::Message { rpc, .. } = &mut event {
            let now = self.clock.now();
            let blocks_topic = self.topics.blocks.hash();
            if rpc.messages.iter().any(|message| message.topic == blocks_topic) {
                self.block_senders.insert(peer);
            }
            if self.quotas.contains_key(&id) {
                rpc.messages
                    .retain(|message| self.admits_message(now, id, &message.topic, &message.data));
                let mut cost = ControlCost::default();
                for control in &rpc.control_msgs {
                    control.hash(&mut cost);
                }
                if !self.admits(now, id, cost.total) {
                    rpc.control_msgs.clear();
                }
            }
        }
        self.inner.on_connection_handler_event(peer, id, event);
    }

    fn on_swarm_event(&mut self, event: FromSwarm) {
        if let FromSwarm::ConnectionClosed(closed) = &event {
            self.quotas.remove(&closed.connection_id);
        }
        forward_without_ip(&mut self.inner, event);
    }

    fn poll(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        if let Some((peer, failure)) = self.failures.pop_front() {
            return Poll::Ready(ToSwarm::GenerateEvent(GossipEvent::StreamFailed(peer, failure)));
        }
        self.inner.poll(context).map(|event| event.map_out(GossipEvent::Gossipsub))
    }
}

#[cfg(test)]
mod tests {
    use libp2p::core::ConnectedPoint;
    use libp2p::swarm::behaviour::ConnectionEstablished;
    use quarry_core::primitives::ChainId;

    use super::super::build;
    use super::*;
    use crate::testing::ms;

    fn gossip() -> InboundQuota {
        let topics = Topics::new(&ChainId::from_bytes([7; 32]));
        InboundQuota::new(build(&topics).unwrap(), topics)
    }

    /// Covers scenario P11.
    #[test]
    fn flood_over_ever_new_connections_is_bounded_and_leaves_others_their_share() {
        let (mut gossip, id) = (gossip(), ConnectionId::new_unchecked);
        gossip.add_quota(ms(0), id(0), PeerId::random());
        let mut admitted = 0;
        for tick in 1..=12_000 {
            let (now, attacker) = (ms(tick as u64 * 10), id(tick));
            gossip.add_quota(now, attacker, PeerId::random());
            let flood = (0..100).filter(|_| gossip.admits(now, attacker, MESSAGE_COST));
            admitted += flood.count() * MESSAGE_COST;
            gossip.lift_quota(attacker);
            assert!(tick % 100 != 0 || gossip.admits(now, id(0), 2 * MESSAGE_COST));
        }
        assert!((32 << 20..=36 << 20).contains(&admitted), "{admitted}");
    }

    #[test]
    fn only_public_inbound_peers_have_a_quota_and_get_no_idontwant() {
        let mut gossip = gossip();
        for (id, ip) in ["192.168.0.2", "9.9.9.9", "9.9.9.9"].into_iter().enumerate() {
            let (id, peer) = (ConnectionId::new_unchecked(id), PeerId::random());
            let address = format!("/ip4/{ip}/tcp/1").parse().unwrap();
            let handler =
                gossip.handle_established_inbound_connection(id, peer, &address, &address);
            assert!(handler.is_ok());
            let (_, kind) = gossip.peer_protocol().find(|it| *it.0 == peer).unwrap();
            assert_eq!(kind.to_string() == "Gossipsub v1.1", ip == "9.9.9.9");
            assert_eq!(gossip.admits(ms(0), id, 8 << 20), ip != "9.9.9.9");
        }
    }

    /// Each of 112 students forwards each of 100 payments a second to their server.
    #[test]
    fn copies_of_a_message_use_no_quota() {
        let (mut gossip, id) = (gossip(), ConnectionId::new_unchecked);
        for student in 0..112 {
            gossip.add_quota(ms(0), id(student), PeerId::random());
        }
        let topic = gossip.topics.transactions.hash();
        for now in (0..20_000_u64).step_by(10) {
            let data = now.to_be_bytes();
            let is_admitted = |it: &usize| gossip.admits_message(ms(now), id(*it), &topic, &data);
            assert_eq!((0..112).filter(is_admitted).count(), 1);
        }
        assert_eq!(gossip.admitted.len(), 1_000);
    }

    #[test]
    fn message_of_a_graylisted_peer_suppresses_no_copy() {
        let (mut gossip, id) = (gossip(), ConnectionId::new_unchecked);
        let peers = [PeerId::random(), PeerId::random()];
        gossip.on_swarm_event(FromSwarm::ConnectionEstablished(ConnectionEstablished {
            peer_id: peers[0],
            connection_id: id(0),
            endpoint: &ConnectedPoint::Listener {
                local_addr: Multiaddr::empty(),
                send_back_addr: Multiaddr::empty(),
            },
            failed_addresses: &[],
            other_established: 0,
        }));
        assert!(gossip.set_application_score(&peers[0], f64::NEG_INFINITY));
        let topic = gossip.topics.blocks.hash();
        for (number, peer) in peers.into_iter().enumerate() {
            gossip.add_quota(ms(0), id(number), peer);
            assert!(gossip.admits_message(ms(0), id(number), &topic, b"block"));
        }
    }
}

//! A gossipsub wrapper that bounds the memory which public inbound peers occupy.
//!
//! Gossipsub remembers each message and each advertised ID before we can validate anything, and
//! limits only some of that, for one peer at a time. Gossip beyond our quotas never reaches it.
//! Statuses and mempool sync recover what an honest peer loses in this way.
//!
//! Remove this when `gossipsub::Config` bounds its caches by size. In libp2p-gossipsub 0.50.1,
//! `duplicate_cache_time` and `history_length` bound them only by age, and
//! `max_ihave_messages_heartbeat` applies to each peer.

use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::ops::{Deref, DerefMut};
use std::task::{Context, Poll};
use std::time::Duration;

use libp2p::core::transport::PortUse;
use libp2p::core::{Endpoint, UpgradeInfo};
use libp2p::swarm::{
    ConnectionDenied, ConnectionHandler, ConnectionId, FromSwarm, NetworkBehaviour, THandler,
    THandlerInEvent, THandlerOutEvent, ToSwarm,
};
use libp2p::{Multiaddr, PeerId, gossipsub};
use quarry_core::util::TokenBucket;

use super::settings::MAX_TRANSACTION_MESSAGE;
use super::{GossipBehaviour, NoIpTracking};
use crate::network::discovery::{ip_of, is_local};
use crate::network::limits::{
    MAX_BATCH_COPIES_BYTES, MAX_PEERS_FOR_ANY_BATCH, gossip_state_quota, shared_gossip_state_quota,
};
use crate::network::timer::Clock;

type HandlerEvent = THandlerOutEvent<GossipBehaviour>;

/// The state that a message leaves for two minutes, in bytes.
const MESSAGE_COST: usize = 512;
/// The data of a message counts only in this proportion, because it is cached for just 8 s.
const DATA_DISCOUNT: usize = 16;
/// The state of each item of a control message, besides its bytes.
const ITEM_COST: usize = 64;

pub(crate) struct InboundQuota {
    inner: NoIpTracking,
    quotas: HashMap<ConnectionId, TokenBucket>,
    shared: TokenBucket,
    clock: Clock,
}

impl InboundQuota {
    pub(crate) fn new(inner: NoIpTracking) -> Self {
        Self {
            inner,
            quotas: HashMap::new(),
            shared: shared_gossip_state_quota(),
            clock: Clock::start(),
        }
    }

    /// Exempts the connection of a trusted peer.
    pub(crate) fn lift_quota(&mut self, connection: ConnectionId) {
        self.quotas.remove(&connection);
    }

    /// The largest transaction batch of a peer that the send queues can afford.
    pub(crate) fn max_relayed_bytes(&self) -> usize {
        match self.quotas.len() {
            ..=MAX_PEERS_FOR_ANY_BATCH => MAX_TRANSACTION_MESSAGE,
            peers => MAX_BATCH_COPIES_BYTES / peers,
        }
    }

    fn add_quota(&mut self, now: Duration, connection: ConnectionId) {
        // It starts empty, or each reconnection would earn a full one.
        let mut quota = gossip_state_quota();
        let tokens = quota.available(now);
        quota.charge(tokens);
        self.quotas.insert(connection, quota);
    }

    fn admits(&mut self, now: Duration, connection: ConnectionId, cost: usize) -> bool {
        let Some(quota) = self.quotas.get_mut(&connection) else {
            return true;
        };
        let cost = cost as u64;
        let pays = |it: &mut TokenBucket| it.available(now) >= cost && it.try_acquire(now, cost);
        pays(quota) || pays(&mut self.shared)
    }
}

/// Adds up the cost of a control message through its `Hash`, because its fields are private.
struct ControlCost(usize);

impl Hasher for ControlCost {
    fn write(&mut self, bytes: &[u8]) {
        self.0 += ITEM_COST + bytes.len();
    }

    fn finish(&self) -> u64 {
        self.0 as u64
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
    type ConnectionHandler = THandler<GossipBehaviour>;
    type ToSwarm = gossipsub::Event;

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        let inner = &mut self.inner;
        let handler = inner.handle_established_inbound_connection(id, peer, local, remote)?;
        if ip_of(remote).is_some_and(is_local) {
            return Ok(handler);
        }
        // Gossipsub queues 20,000 IDONTWANT messages (6 MB) for a peer that does not read, unless
        // the first version reported for that peer lacks them.
        let versions = handler.listen_protocol().upgrade().protocol_info();
        let mut versions = versions.into_iter().filter_map(|it| it.left());
        if let Some(version) = versions.find(|it| it.as_ref() == "/meshsub/1.1.0") {
            inner.on_connection_handler_event(peer, id, HandlerEvent::PeerKind(version.kind));
        }
        self.add_quota(self.clock.now(), id);
        Ok(handler)
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        port_use: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        let inner = &mut self.inner;
        inner.handle_established_outbound_connection(id, peer, address, role, port_use)
    }

    fn on_connection_handler_event(
        &mut self,
        peer: PeerId,
        id: ConnectionId,
        mut event: HandlerEvent,
    ) {
        if let HandlerEvent::Message { rpc, .. } = &mut event {
            let sizes = rpc.messages.iter().map(|message| message.data.len());
            let mut cost = ControlCost(sizes.map(|size| MESSAGE_COST + size / DATA_DISCOUNT).sum());
            rpc.control_msgs.iter().for_each(|it| it.hash(&mut cost));
            if !self.admits(self.clock.now(), id, cost.0) {
                rpc.messages.clear();
                rpc.control_msgs.clear();
            }
        }
        self.inner.on_connection_handler_event(peer, id, event);
    }

    fn on_swarm_event(&mut self, event: FromSwarm) {
        if let FromSwarm::ConnectionClosed(closed) = &event {
            self.quotas.remove(&closed.connection_id);
        }
        self.inner.on_swarm_event(event);
    }

    fn poll(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        self.inner.poll(context)
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::ChainId;

    use super::super::{Heartbeat, Topics, build};
    use super::*;
    use crate::network::testing::ms;

    fn gossip() -> InboundQuota {
        let topics = Topics::new(&ChainId::from_bytes([7; 32]));
        InboundQuota::new(NoIpTracking(build(&topics, Heartbeat::Normal).unwrap()))
    }

    /// Covers scenario P11.
    #[test]
    fn flood_over_ever_new_connections_is_bounded_and_leaves_others_their_share() {
        let (mut gossip, id) = (gossip(), ConnectionId::new_unchecked);
        gossip.add_quota(ms(0), id(0));
        let mut admitted = 0;
        for tick in 1..=12_000 {
            let (now, attacker) = (ms(tick as u64 * 10), id(tick));
            gossip.add_quota(now, attacker);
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
        for (id, ip) in ["192.168.0.2", "9.9.9.9", "9.9.9.9"]
            .into_iter()
            .enumerate()
        {
            let (id, peer) = (ConnectionId::new_unchecked(id), PeerId::random());
            let address = format!("/ip4/{ip}/tcp/1").parse().unwrap();
            let handler =
                gossip.handle_established_inbound_connection(id, peer, &address, &address);
            assert!(handler.is_ok());
            let (_, kind) = gossip.peer_protocol().find(|it| *it.0 == peer).unwrap();
            assert_eq!(kind.to_string() == "Gossipsub v1.1", ip == "9.9.9.9");
            assert_eq!(gossip.admits(ms(0), id, 8 << 20), ip != "9.9.9.9");
        }
        // Two of the peers are public.
        for id in 3..26 {
            assert_eq!(gossip.max_relayed_bytes(), MAX_TRANSACTION_MESSAGE);
            gossip.add_quota(ms(0), ConnectionId::new_unchecked(id));
        }
        assert_eq!(gossip.max_relayed_bytes(), MAX_BATCH_COPIES_BYTES / 25);
    }
}

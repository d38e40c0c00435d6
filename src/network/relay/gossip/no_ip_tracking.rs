//! Hides peers' IP addresses from gossipsub.
//!
//! With scoring enabled, gossipsub keeps about 400 bytes for every IP that ever connected
//! (`PeerScore::peer_ips`, as of 0.50.1), so an attacker with an IPv6 /64 could exhaust memory. The
//! IPs are used only for the colocation penalty (gossipsub's P6), which is disabled.
//!
//! Remove this when `PeerScore::remove_ip` and `remove_ips_for_peer` drop an IP whose set of peers
//! is empty, or when an `ip_colocation_factor_weight` of 0 turns the tracking off.

use libp2p::Multiaddr;
use libp2p::core::ConnectedPoint;
use libp2p::swarm::behaviour::ConnectionEstablished;
use libp2p::swarm::{FromSwarm, NetworkBehaviour};

use super::GossipBehaviour;

/// Forwards an event to gossipsub, with the remote address removed.
pub(super) fn forward_without_ip(gossip: &mut GossipBehaviour, event: FromSwarm) {
    match event {
        FromSwarm::ConnectionEstablished(established) => {
            let mut endpoint = established.endpoint.clone();
            match &mut endpoint {
                ConnectedPoint::Dialer { address, .. } => *address = Multiaddr::empty(),
                ConnectedPoint::Listener { send_back_addr, .. } => {
                    *send_back_addr = Multiaddr::empty();
                }
            }
            let without_ip = ConnectionEstablished { endpoint: &endpoint, ..established };
            gossip.on_swarm_event(FromSwarm::ConnectionEstablished(without_ip));
        }
        // This event carries only a new remote address.
        FromSwarm::AddressChange(_) => {}
        other => gossip.on_swarm_event(other),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use libp2p::PeerId;
    use libp2p::gossipsub::{
        ConfigBuilder, MaxCountSubscriptionFilter, MessageAuthenticity, PeerScoreParams,
        PeerScoreThresholds, ValidationMode, WhitelistSubscriptionFilter,
    };
    use libp2p::swarm::ConnectionId;
    use quarry_core::primitives::ChainId;

    use super::super::{InboundQuota, Topics};
    use super::*;

    /// Gossipsub with default scoring, which penalizes more than ten peers on one IP.
    fn with_ip_scoring() -> GossipBehaviour {
        let config =
            ConfigBuilder::default().validation_mode(ValidationMode::Anonymous).build().unwrap();
        let filter = MaxCountSubscriptionFilter {
            filter: WhitelistSubscriptionFilter(HashSet::new()),
            max_subscribed_topics: 4,
            max_subscriptions_per_request: 16,
        };
        let privacy = MessageAuthenticity::Anonymous;
        let mut gossip =
            GossipBehaviour::new_with_subscription_filter(privacy, config, filter).unwrap();
        gossip.with_peer_score(PeerScoreParams::default(), PeerScoreThresholds::default()).unwrap();
        gossip
    }

    /// Connects twelve peers from one IP and returns the first.
    fn connect_from_one_ip(gossip: &mut impl NetworkBehaviour) -> PeerId {
        let endpoint = ConnectedPoint::Listener {
            local_addr: Multiaddr::empty(),
            send_back_addr: "/ip6/2001:db8::1/tcp/1".parse().unwrap(),
        };
        let peers: Vec<_> = (0..12).map(|_| PeerId::random()).collect();
        for (number, peer) in peers.iter().enumerate() {
            gossip.on_swarm_event(FromSwarm::ConnectionEstablished(ConnectionEstablished {
                peer_id: *peer,
                connection_id: ConnectionId::new_unchecked(number),
                endpoint: &endpoint,
                failed_addresses: &[],
                other_established: 0,
            }));
        }
        peers[0]
    }

    /// The colocation penalty is the only visible sign that gossipsub has recorded an IP.
    ///
    /// Covers libp2p pitfall 14.
    #[tokio::test]
    async fn gossipsub_records_no_ip_addresses() {
        let mut bare = with_ip_scoring();
        let peer = connect_from_one_ip(&mut bare);
        assert!(
            bare.peer_score(&peer).unwrap() < 0.0,
            "the colocation penalty applies without the wrapper"
        );
        let mut wrapped = InboundQuota::new(with_ip_scoring(), Topics::new(&ChainId::ZERO));
        let peer = connect_from_one_ip(&mut wrapped);
        assert_eq!(wrapped.peer_score(&peer), Some(0.0));
    }
}

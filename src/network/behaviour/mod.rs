//! The combined libp2p behaviour and the construction of the swarm.

#[cfg(test)]
mod tests;

use std::net::SocketAddr;

use libp2p::core::upgrade;
use libp2p::identity::Keypair;
use libp2p::request_response::{self, ProtocolSupport};
use libp2p::swarm::NetworkBehaviour;
use libp2p::swarm::behaviour::toggle::Toggle;
use libp2p::{PeerId, StreamProtocol, Swarm, SwarmBuilder, identify, mdns, ping};
use quarry_core::primitives::ChainId;

use super::discovery::{DuplicateIdDetector, Kademlia, MdnsIpv4, MdnsIpv6, Upnp};
use super::limits::{
    DIAL_TIMEOUT, EVENT_BUFFER, IDLE_TIMEOUT, MDNS_QUERY, MDNS_TTL, PING, YAMUX_STREAMS,
    max_request_time, max_streams,
};
use super::peers::ConnectionGate;
use super::req_resp::{Codec, Version, info};
use super::transport::{self, Bandwidth, NetworkKey, Shaper};
use super::{Config, NetworkError};
use crate::relay::gossip::{self, InboundQuota, Topics};
use crate::wire::Protocol;

/// All protocols of the node.
///
/// Field order matters. The gate comes first, because behaviours listed before the one that denies
/// a connection leak their state for it. Gossipsub keeps the most state and comes last.
#[derive(NetworkBehaviour)]
pub(crate) struct Behaviour {
    /// Enforces bans and connection limits.
    pub(crate) gate: ConnectionGate,
    /// Exchanges listen addresses and supported protocols.
    pub(crate) identify: identify::Behaviour,
    /// Measures latency and detects dead connections.
    pub(crate) ping: ping::Behaviour,
    /// Discovers peers on the LAN.
    pub(crate) mdns: Toggle<MdnsIpv4>,
    /// Discovers peers on the LAN over IPv6, if the node listens on an IPv6 address.
    pub(crate) mdns_ipv6: Toggle<MdnsIpv6>,
    /// Makes the router forward the listen port.
    pub(crate) upnp: Toggle<Upnp>,
    /// Detects LAN nodes that use our peer ID.
    pub(crate) duplicate_id: Toggle<DuplicateIdDetector>,
    /// Discovers peers in large networks.
    pub(crate) kademlia: Toggle<Kademlia>,
    /// Exchanges the chain spec and the time with nodes of any chain.
    pub(crate) info: info::Behaviour,
    /// Status handshake and periodic status polls.
    pub(crate) status: request_response::Behaviour<Codec>,
    /// Block headers following a locator.
    pub(crate) headers: request_response::Behaviour<Codec>,
    /// Blocks by hash. Serves both versions and requests version 1.
    pub(crate) blocks: request_response::Behaviour<Codec>,
    /// Requests blocks in version 2. One behaviour that proposes both versions would spend a round
    /// trip on negotiation before each request.
    pub(crate) hinted_blocks: request_response::Behaviour<Codec>,
    /// Missing transactions of compact blocks.
    pub(crate) block_transactions: request_response::Behaviour<Codec>,
    /// Mempool sync.
    pub(crate) mempool: request_response::Behaviour<Codec>,
    /// Peer address exchange.
    pub(crate) addresses: request_response::Behaviour<Codec>,
    /// Relay of new blocks and transactions.
    pub(crate) gossip: InboundQuota,
}

impl Behaviour {
    /// Whether mDNS currently lists `peer`.
    pub(crate) fn is_on_lan(&self, peer: &PeerId) -> bool {
        self.mdns.as_ref().is_some_and(|mdns| mdns.lists(peer))
            || self.mdns_ipv6.as_ref().is_some_and(|mdns| mdns.lists(peer))
    }

    /// The behaviour of one request-response protocol, for all responses and version 1 requests.
    pub(crate) fn requests(
        &mut self,
        protocol: Protocol,
    ) -> &mut request_response::Behaviour<Codec> {
        match protocol {
            Protocol::Status => &mut self.status,
            Protocol::Headers => &mut self.headers,
            Protocol::Blocks => &mut self.blocks,
            Protocol::BlockTransactions => &mut self.block_transactions,
            Protocol::Mempool => &mut self.mempool,
            Protocol::Addresses => &mut self.addresses,
        }
    }
}

/// The chain-specific protocol ID: `/quarry/<net>/<name>/<version>`.
pub(crate) fn protocol_id(chain: &ChainId, protocol: Protocol, version: Version) -> StreamProtocol {
    let net = chain.short();
    let name = protocol.name();
    StreamProtocol::try_from_owned(format!("/quarry/{net}/{name}{}", version.suffix()))
        .expect("the protocol ID starts with a slash")
}

/// A request-response behaviour that serves and requests version 1 of `protocol`.
pub(super) fn requests(chain: &ChainId, protocol: Protocol) -> request_response::Behaviour<Codec> {
    versioned_requests(chain, protocol, [(Version::V1, ProtocolSupport::Full)])
}

/// A request-response behaviour for `protocol`, which serves or requests each of `versions` as
/// given.
fn versioned_requests(
    chain: &ChainId,
    protocol: Protocol,
    versions: impl IntoIterator<Item = (Version, ProtocolSupport)>,
) -> request_response::Behaviour<Codec> {
    let config = request_response::Config::default()
        .with_request_timeout(max_request_time(protocol))
        .with_max_concurrent_streams(max_streams(protocol));
    let ids = versions
        .into_iter()
        .map(|(version, support)| (protocol_id(chain, protocol, version), support));
    request_response::Behaviour::with_codec(Codec::new(protocol), ids, config)
}

/// Creates all behaviours. Those that `config` turns off are disabled.
fn behaviour(config: &Config, chain: &ChainId, key: &Keypair) -> Result<Behaviour, NetworkError> {
    let local_id = PeerId::from(key.public());
    let mdns_config =
        mdns::Config { ttl: MDNS_TTL, query_interval: MDNS_QUERY, enable_ipv6: false };
    let has_ipv6 = config.listen.iter().any(SocketAddr::is_ipv6);
    let mdns = config
        .mdns
        .then(|| MdnsIpv4::new(local_id, mdns_config.clone()))
        .transpose()
        .map_err(|error| NetworkError::Setup { part: "mDNS", reason: error.to_string() })?;
    let topics = Topics::new(chain);
    Ok(Behaviour {
        gate: ConnectionGate::default(),
        identify: identify::Behaviour::new(
            identify::Config::new("/quarry/1".into(), key.public())
                .with_agent_version(config.agent.clone())
                .with_cache_size(0),
        ),
        ping: ping::Behaviour::new(ping::Config::new().with_interval(PING).with_timeout(PING)),
        mdns: Toggle::from(mdns),
        mdns_ipv6: Toggle::from((config.mdns && has_ipv6).then(|| MdnsIpv6::new(local_id))),
        upnp: Toggle::from(config.upnp.then(|| Upnp::new(config.listen.clone()))),
        duplicate_id: Toggle::from(
            config.mdns.then(|| DuplicateIdDetector::new(local_id, mdns_config)),
        ),
        kademlia: Toggle::from(config.kademlia.then(|| Kademlia::new(chain, local_id))),
        info: info::behaviour(ProtocolSupport::Full),
        status: requests(chain, Protocol::Status),
        headers: requests(chain, Protocol::Headers),
        blocks: versioned_requests(
            chain,
            Protocol::Blocks,
            [(Version::V1, ProtocolSupport::Full), (Version::V2, ProtocolSupport::Inbound)],
        ),
        hinted_blocks: versioned_requests(
            chain,
            Protocol::Blocks,
            [(Version::V2, ProtocolSupport::Outbound)],
        ),
        block_transactions: requests(chain, Protocol::BlockTransactions),
        mempool: requests(chain, Protocol::Mempool),
        addresses: requests(chain, Protocol::Addresses),
        gossip: InboundQuota::new(gossip::build(&topics)?, topics),
    })
}

/// Builds the swarm, without listeners. Must be called inside a tokio runtime.
pub(crate) fn build(
    config: &Config,
    chain: &ChainId,
    key: Keypair,
    network_key: Option<&NetworkKey>,
    bandwidth: Bandwidth,
    shaper: Shaper,
) -> Result<Swarm<Behaviour>, NetworkError> {
    let behaviour = behaviour(config, chain, &key)?;
    let transport = transport::build(&key, network_key, config.quic, bandwidth, shaper)?;
    let transport = behaviour.gate.handshakes.watch(transport);
    let swarm = SwarmBuilder::with_existing_identity(key)
        .with_tokio()
        .with_other_transport(|_| transport)
        .expect("the closure cannot fail")
        .with_behaviour(|_| behaviour)
        .expect("the closure cannot fail")
        .with_swarm_config(|config| {
            config
                .with_idle_connection_timeout(IDLE_TIMEOUT)
                .with_per_connection_event_buffer_size(0)
                .with_notify_handler_buffer_size(
                    EVENT_BUFFER.try_into().expect("the constant is not zero"),
                )
                // Streams over this limit would be queued with their buffered data and no timeout.
                .with_max_negotiating_inbound_streams(YAMUX_STREAMS)
                // Saves one round trip per request.
                .with_substream_upgrade_protocol_override(upgrade::Version::V1Lazy)
        })
        .with_connection_timeout(DIAL_TIMEOUT)
        .build();
    Ok(swarm)
}

//! Downloads the chain spec (the network's consensus parameters) for a node that is about to join.
//!
//! The user has an invitation, which holds the chain ID and the address of one node, the inviter.
//! Our own node cannot start without the spec, so each request uses a temporary swarm.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use futures::{Stream, StreamExt, stream};
use libp2p::core::transport::timeout::TransportTimeout;
use libp2p::identity::Keypair;
use libp2p::request_response::{Message, OutboundFailure, ProtocolSupport};
use libp2p::swarm::{self, DialError, NetworkBehaviour, SwarmEvent, ToSwarm};
use libp2p::{Multiaddr, PeerId, Swarm, Transport as _, mdns};
use quarry_core::primitives::ChainId;
use tokio::net::lookup_host;
use tokio::time::sleep;

use crate::discovery::{MdnsIpv6, Route, is_from_lan, is_quic, socket_address, strip_peer_id};
use crate::limits::DIAL_TIMEOUT;
use crate::req_resp::info::{self, Info};
use crate::transport::{
    self, Bandwidth, NetworkKey, Shaper, is_handshake_aborted, why_unreachable,
};
use crate::{Invitation, NetworkError};

/// Addresses of one DNS name that are tried, one after the other.
const MAX_ADDRESSES: usize = 4;
/// Time for the nodes of the LAN to respond to mDNS.
const LAN_TIME: Duration = Duration::from_secs(2);
/// Maximum nodes of the LAN that are tried.
const MAX_LAN_NODES: usize = 64;
/// Maximum redials of a node that aborts the handshake. A whole classroom may join at once, and a
/// node runs only a few handshakes with one address at a time.
const MAX_REDIALS: usize = 8;
/// Maximum random pause before a redial.
const MAX_PAUSE_MS: u32 = 1_000;

/// Why the node of an invitation has not supplied the chain spec.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum FetchError {
    #[error(transparent)]
    Setup(#[from] NetworkError),
    #[error("it cannot be reached ({0})")]
    Unreachable(String),
    #[error("it does not send its chain spec")]
    Unsupported,
    #[error("it has accepted the connection, but has not responded ({0})")]
    NoResponse(String),
    #[error("it has sent an invalid chain spec: {0}")]
    Invalid(String),
    #[error(
        "it is on the network '{name}' with the chain ID {found}, but the invitation has another \
         ID; copy the invitation again from `quarry status` on that node"
    )]
    WrongId { name: String, found: ChainId },
}

/// Returns the inviter's response, whose chain spec is valid and has the invitation's chain ID.
///
/// The crate that polls an `async fn` compiles its body. With boxed futures, the command line does
/// not compile libp2p's swarm a second time.
pub fn fetch_spec<'a>(
    invitation: &'a Invitation,
    network_key_file: Option<&'a Path>,
) -> LocalBoxFuture<'a, Result<Info, FetchError>> {
    Box::pin(from_inviter(invitation, network_key_file))
}

/// Tries the inviter's addresses in turn, until one can be reached.
async fn from_inviter(
    invitation: &Invitation,
    network_key_file: Option<&Path>,
) -> Result<Info, FetchError> {
    let network_key =
        network_key_file.map(NetworkKey::load).transpose().map_err(NetworkError::from)?;
    let addresses = match &invitation.route {
        Route::Addresses { addresses, .. } => addresses.clone(),
        Route::Name { host, port, .. } => match lookup_host((host.as_str(), *port)).await {
            Ok(resolved) => resolved.map(socket_address).take(MAX_ADDRESSES).collect(),
            Err(error) => return Err(FetchError::Unreachable(error.to_string())),
        },
    };

    let mut reasons = Vec::new();
    for address in addresses {
        match request_info(address, network_key.as_ref()).await {
            Err(FetchError::Unreachable(reason)) => reasons.push(reason),
            Ok(Info { spec, .. }) if spec.chain_id() != invitation.chain_id => {
                return Err(FetchError::WrongId { found: spec.chain_id(), name: spec.name });
            }
            result => return result,
        }
    }
    reasons.dedup();
    Err(FetchError::Unreachable(reasons.join("; ")))
}

/// Finds nodes on the LAN with mDNS, and returns the first response whose chain spec has the ID
/// `chain`. Any node will do, because the chain ID authenticates the spec. Returns `None` if there
/// is no such response, or if the search cannot be started.
pub fn fetch_spec_on_lan<'a>(
    chain: &'a ChainId,
    network_key_file: Option<&'a Path>,
) -> LocalBoxFuture<'a, Option<Info>> {
    Box::pin(from_lan(chain, network_key_file))
}

async fn from_lan(chain: &ChainId, network_key_file: Option<&Path>) -> Option<Info> {
    let network_key = network_key_file.map(NetworkKey::load).transpose().ok()?;
    let mdns_ipv4 = mdns::tokio::Behaviour::new(mdns::Config::default(), PeerId::random()).ok()?;
    let mdns_ipv6 = MdnsIpv6::new(PeerId::random());
    let specs = stream::select(discovered_addresses(mdns_ipv4), discovered_addresses(mdns_ipv6))
        .take_until(sleep(LAN_TIME))
        .take(MAX_LAN_NODES)
        .map(|address| request_info(address, network_key.as_ref()))
        .buffer_unordered(MAX_LAN_NODES)
        .filter_map(async |info| info.ok().filter(|info| info.spec.chain_id() == *chain));
    std::pin::pin!(specs).next().await
}

/// Returns the TCP addresses that an mDNS behaviour finds.
fn discovered_addresses(
    mut mdns: impl NetworkBehaviour<ToSwarm = mdns::Event>,
) -> impl Stream<Item = Multiaddr> {
    stream::poll_fn(move |context| mdns.poll(context).map(Some)).flat_map(|event| {
        let peers = match event {
            ToSwarm::GenerateEvent(mdns::Event::Discovered(peers)) => peers,
            _ => Vec::new(),
        };
        let addresses = peers.into_iter().map(|(_, address)| strip_peer_id(&address));
        stream::iter(addresses.filter(|address| is_from_lan(address) && !is_quic(address)))
    })
}

/// Dials `address` and requests the chain spec. This always returns, because both the dial and the
/// request have a timeout.
async fn request_info(
    address: Multiaddr,
    network_key: Option<&NetworkKey>,
) -> Result<Info, FetchError> {
    let mut swarm = temporary_swarm(&address, network_key)?;
    swarm.dial(address.clone()).map_err(dial_error)?;
    let mut redials = 0;
    loop {
        match swarm.select_next_some().await {
            SwarmEvent::OutgoingConnectionError { error, .. } => {
                if !is_handshake_aborted(&error) || redials == MAX_REDIALS {
                    return Err(dial_error(error));
                }
                redials += 1;
                sleep(random_pause()).await;
                swarm.dial(address.clone()).map_err(dial_error)?;
            }
            SwarmEvent::ConnectionEstablished { peer_id, .. } => {
                swarm.behaviour_mut().send_request(&peer_id, ());
            }
            SwarmEvent::Behaviour(info::Event::Message {
                message: Message::Response { response, .. },
                ..
            }) => return Ok(response),
            SwarmEvent::Behaviour(info::Event::OutboundFailure { error, .. }) => {
                return Err(request_error(error));
            }
            _ => {}
        }
    }
}

/// Builds a swarm with a temporary identity, which can only request the chain spec from `address`.
fn temporary_swarm(
    address: &Multiaddr,
    network_key: Option<&NetworkKey>,
) -> Result<Swarm<info::Behaviour>, NetworkError> {
    let key = Keypair::generate_ed25519();
    let with_quic = is_quic(address);
    let transport = transport::build(
        &key,
        network_key,
        with_quic,
        Bandwidth::default(),
        Shaper::new(with_quic),
    )?;
    Ok(Swarm::new(
        TransportTimeout::new(transport, DIAL_TIMEOUT).boxed(),
        info::behaviour(ProtocolSupport::Outbound),
        key.public().into(),
        swarm::Config::with_tokio_executor(),
    ))
}

/// A random pause before a redial, or the longest one if the system has no randomness.
fn random_pause() -> Duration {
    let millis = getrandom::u32().map_or(MAX_PAUSE_MS, |random| random % MAX_PAUSE_MS);
    Duration::from_millis(millis.into())
}

fn dial_error(error: DialError) -> FetchError {
    FetchError::Unreachable(why_unreachable(&error).unwrap_or_else(|| error.to_string()))
}

fn request_error(failure: OutboundFailure) -> FetchError {
    match failure {
        OutboundFailure::UnsupportedProtocols => FetchError::Unsupported,
        OutboundFailure::Io(error) if error.kind() == ErrorKind::InvalidData => {
            FetchError::Invalid(error.to_string())
        }
        other => FetchError::NoResponse(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::consensus::ChainSpec;

    use super::*;

    #[tokio::test]
    async fn node_without_the_info_protocol_is_recognised() {
        let (key, chain) = (Keypair::generate_ed25519(), ChainSpec::dev().chain_id());
        let mut peer = Swarm::new(
            transport::build(&key, None, false, Bandwidth::default(), Shaper::new(false)).unwrap(),
            info::behaviour(ProtocolSupport::Outbound),
            key.public().into(),
            swarm::Config::with_tokio_executor(),
        );
        peer.listen_on("/ip4/127.0.0.1/tcp/0".parse().unwrap()).unwrap();
        let SwarmEvent::NewListenAddr { address, .. } = peer.select_next_some().await else {
            panic!("the first event is the address");
        };
        tokio::spawn(peer.count());
        let result = fetch_spec(&Invitation::new(chain, &address).unwrap(), None).await;
        assert!(matches!(result, Err(FetchError::Unsupported)), "{result:?}");
    }
}

//! Startup: validates the configuration, builds the swarm and spawns the network task.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;
use quarry_chain::ChainHandle;
use quarry_core::os::pod::is_replica;
use quarry_core::util::log;
use quarry_mempool::MempoolHandle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use super::{
    AllowList, BanManager, BlockRelay, CompactDriver, ConnectionManager, Diagnoser, DialManager,
    Discovery, MAINTENANCE_INTERVAL, MempoolSyncDriver, Reporter, RequestServer, SAVE_INTERVAL,
    Service, StatusExchange, TransactionRelay,
};
use crate::context::{Context, Startup};
use crate::controls::check_length;
use crate::discovery::{PeerStore, Route, is_dialable, quic_address, socket_address};
use crate::limits::COMMAND_BUFFER;
use crate::peers::{Dialer, Source, load_or_create_identity};
use crate::relay::gossip::Inbox;
use crate::sync::PeerChains;
use crate::sync::driver::{SnapshotSource, SyncDriver};
use crate::timer::Timer;
use crate::transport::{Bandwidth, NetworkKey, Shaper, check_quic, short_reason};
use crate::{
    AddressError, Config, ControlError, Controls, Diagnosis, NetworkError, NetworkHandle,
    NetworkMetrics, NetworkStatus, behaviour,
};

/// The parts of a [`Config`] that can be invalid, parsed and loaded.
struct Validated {
    shaper: Shaper,
    network_key: Option<NetworkKey>,
    /// The manual peers and the bootnodes.
    routes: Vec<(Source, Route)>,
    external: Vec<Multiaddr>,
}

impl Validated {
    /// This must change nothing, because [`check_config`] calls it too.
    fn new(config: &Config) -> Result<Self, NetworkError> {
        let Controls { allowed, links } = &config.controls;
        let invalid =
            |part, error: ControlError| NetworkError::Setup { part, reason: error.to_string() };
        check_length(allowed.as_deref().unwrap_or_default())
            .map_err(|error| invalid("--allow-peer", error))?;
        let shaper = Shaper::new(config.quic);
        shaper.set(links.clone(), None).map_err(|error| invalid("--link", error))?;
        let key_file = config.network_key_file.as_deref();
        let network_key = key_file.map(NetworkKey::load).transpose()?;
        check_quic(config.quic, network_key.as_ref())?;
        let mut routes = Vec::new();
        for address in &config.peers {
            routes.push((Source::Manual, Route::parse(address)?));
        }
        for address in &config.bootnodes {
            routes.push((Source::Bootnode, Route::parse(address)?));
        }
        Ok(Self { shaper, network_key, routes, external: external_addresses(&config.external)? })
    }
}

/// Fails if [`start`] would reject a setting or the network key. Changes nothing.
pub fn check_config(config: &Config) -> Result<(), NetworkError> {
    Validated::new(config).map(drop)
}

/// Starts the network task. Must be called inside a tokio runtime. The caller must have reserved
/// the listen ports, or checked them with [`check_free`].
///
/// The task ends when `cancel` is cancelled. It fails if the chain stops or a background task
/// panics; the caller should join it and stop the node on an error.
///
/// # Errors
/// [`NetworkError`] if an address is invalid, or the identity or network key cannot be loaded.
pub fn start(
    config: Config,
    chain: ChainHandle,
    mempool: MempoolHandle,
    cancel: CancellationToken,
) -> Result<(NetworkHandle, JoinHandle<Result<(), NetworkError>>), NetworkError> {
    let Validated { shaper, network_key, routes, external } = Validated::new(&config)?;
    let allowed = config.controls.allowed.clone();
    let key = load_or_create_identity(&config.identity_file)?;
    let book = PeerStore::load(&config.peers_file);
    let known = book.tried();
    let id = chain.reader().spec().chain_id();
    let bandwidth = Bandwidth::default();
    let mut swarm = behaviour::build(
        &config,
        &id,
        key,
        network_key.as_ref(),
        bandwidth.clone(),
        shaper.clone(),
    )?;
    let (gate, clock) = (&mut swarm.behaviour_mut().gate, chain.clone());
    gate.set_clock(Arc::new(move || clock.now()));
    gate.set_inbound_slots(config.inbound_slots);
    for ban in book.bans(chain.now()) {
        let left = ban.1.until.saturating_sub(chain.now());
        gate.block(ban.0, Duration::from_secs(left));
    }
    let mut dialer = Dialer::default();
    for (source, route) in routes {
        if source == Source::Manual
            && let Some(peer) = route.peer()
        {
            swarm.behaviour_mut().gate.add_manual(&peer);
        }
        dialer.add(source, route, Duration::ZERO);
    }
    for (peer, addresses) in known {
        let route = Route::Addresses { addresses, peer: Some(peer) };
        dialer.add(Source::Known, route, Duration::ZERO);
    }
    for address in &config.listen {
        let by_quic = config.quic.then(|| quic_address(*address));
        for address in [socket_address(*address)].into_iter().chain(by_quic) {
            swarm.listen_on(address.clone()).map_err(|error| NetworkError::Listen {
                address: address.to_string(),
                reason: short_reason(&error),
            })?;
        }
    }
    for address in &external {
        swarm.add_external_address(address.clone());
    }

    let mut salt = [0; 32];
    getrandom::fill(&mut salt).map_err(|error| NetworkError::Setup {
        part: "the random number generator",
        reason: error.to_string(),
    })?;
    let address_salt = salt.iter().fold(0, |all: u64, byte| all.rotate_left(8) ^ u64::from(*byte));
    let local_peer_id = *swarm.local_peer_id();
    let (commands, received) = mpsc::channel(COMMAND_BUFFER);
    let (status, watched) = watch::channel(NetworkStatus {
        active: true,
        peers: 0,
        inbound: 0,
        listening: Vec::new(),
        external: Vec::new(),
        metrics: NetworkMetrics::default(),
    });
    let (diagnosis, diagnosed) = watch::channel(Diagnosis::default());
    let is_configured = !(config.peers.is_empty() && config.bootnodes.is_empty());
    let startup = Startup {
        is_joining: is_configured || is_replica(),
        expects_peers: is_configured || book.has_had_peers,
        rejection: None,
    };
    let is_connecting = startup.expects_peers || config.mdns;
    let (peer_chains, known_chains) =
        watch::channel(PeerChains { is_connecting, ..PeerChains::default() });
    let (allow_list, listed) = watch::channel(allowed.clone());
    let handle = NetworkHandle {
        chain_id: id,
        has_network_key: network_key.is_some(),
        listen: config.listen.as_slice().into(),
        allowed: listed,
        diagnosis: diagnosed,
        peer_chains: known_chains,
        minimum_work: config.minimum_work,
        commands,
        status: watched,
        local_peer_id: local_peer_id.to_string(),
        bandwidth: bandwidth.clone(),
        shaper,
        counters: Arc::default(),
    };
    let counters = Arc::clone(&handle.counters);
    let reader = chain.reader().clone();
    let task = async move {
        let source = Arc::new(SnapshotSource::new(config.minimum_work, salt));
        let first = Arc::clone(&source);
        let snapshot = tokio::task::spawn_blocking(move || first.read(&reader))
            .await
            .map_err(|error| NetworkError::Task(error.to_string()))?;
        let mut service = Service {
            ctx: Context::new(config, swarm, chain, mempool, counters),
            discovery: Discovery::new(book, external, address_salt),
            dialing: DialManager::new(dialer),
            connections: ConnectionManager::new(),
            allowed: AllowList::new(allow_list),
            bans: BanManager::default(),
            status: StatusExchange::default(),
            sync: SyncDriver::new(snapshot, Arc::clone(&source)),
            mempool_sync: MempoolSyncDriver::default(),
            blocks: BlockRelay::new(source),
            transactions: TransactionRelay::new(),
            inbox: Inbox::default(),
            compact: CompactDriver::default(),
            server: RequestServer::default(),
            reporter: Reporter::new(status, peer_chains, bandwidth),
            diagnoser: Diagnoser::new(diagnosis),
            maintenance_timer: Timer::new(MAINTENANCE_INTERVAL),
            save_timer: Timer::new(SAVE_INTERVAL),
            sync_log_timer: Timer::new(super::ticks::SYNC_LOG_INTERVAL),
        };
        service.ctx.startup = is_connecting.then_some(startup);
        service.set_allowed(allowed);
        service.run(received, cancel).await
    };
    let span = log::info_span!("network");
    Ok((handle, tokio::spawn(task.instrument(span))))
}

/// Parses the configured external addresses.
fn external_addresses(texts: &[String]) -> Result<Vec<Multiaddr>, NetworkError> {
    let mut all = Vec::new();
    for text in texts {
        let refused = |reason: String| NetworkError::External { input: text.clone(), reason };
        match Route::parse_with(text, None).map_err(refused)? {
            route if route.peer().is_some() => {
                return Err(refused("peer IDs are not allowed".into()));
            }
            Route::Name { host, port, .. } => {
                all.push(Multiaddr::from(Protocol::Dns(host.into())).with(Protocol::Tcp(port)))
            }
            Route::Addresses { addresses, .. } if addresses.iter().all(is_dialable) => {
                all.extend(addresses)
            }
            Route::Addresses { .. } => return Err(refused("the address is not dialable".into())),
        }
    }
    Ok(all)
}

/// Validates a peer address without starting the network.
///
/// # Errors
/// [`AddressError`] with the input and the reason.
pub fn check_peer_address(text: &str) -> Result<(), AddressError> {
    Route::parse(text).map(drop)
}

/// Returns a peer address in the form in which [`NetworkHandle::added_peers`] lists it.
pub fn canonical_peer_address(text: &str) -> Option<String> {
    Route::parse(text).ok().map(|route| route.to_string())
}

/// Validates an external address without starting the network.
///
/// # Errors
/// [`NetworkError::External`] with the input and the reason.
pub fn check_external_address(text: &str) -> Result<(), NetworkError> {
    external_addresses(&[text.to_owned()]).map(drop)
}

/// Checks that the TCP port, and the UDP port if `quic` is set, is free. libp2p enables port reuse,
/// so it would otherwise share the port with another node and split the connections.
///
/// # Errors
/// [`NetworkError::PortBusy`], or [`NetworkError::Listen`] if binding fails for another reason.
pub fn check_free(address: SocketAddr, quic: bool) -> Result<(), NetworkError> {
    let by_udp = || {
        if quic { UdpSocket::bind(address).map(drop) } else { Ok(()) }
    };
    match TcpListener::bind(address).and_then(|_| by_udp()) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            Err(NetworkError::PortBusy { address: address.to_string() })
        }
        Err(error) => {
            Err(NetworkError::Listen { address: address.to_string(), reason: error.to_string() })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn external_address_must_be_dialable() {
        let read = |text: &str| external_addresses(&[text.to_owned()]);
        for good in [
            "203.0.113.5:7667",
            "[2001:db8::1]:7667",
            "a.example:7667",
            "/ip4/203.0.113.5/udp/7667/quic-v1",
        ] {
            assert_eq!(read(good).expect(good).len(), 1);
        }
        for bad in [
            "203.0.113.5",
            "203.0.113.5:0",
            "0.0.0.0:7667",
            "[::]:7667",
            "224.0.0.1:7667",
            "a.example",
            "/ip4/203.0.113.5/tcp/7667/p2p/12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN",
        ] {
            let error = read(bad).expect_err(bad).to_string();
            let names_both = error.contains("--external-address") && error.contains(bad);
            assert!(names_both, "{error}");
        }
    }
}

//! Startup: builds the swarm and spawns the network task.

use std::sync::Arc;
use std::time::Duration;

use libp2p::{Multiaddr, Swarm};
use quarry_chain::ChainHandle;
use quarry_core::os::pod::is_replica;
use quarry_core::util::log;
use quarry_mempool::MempoolHandle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use super::config_checks::ParsedConfig;
use super::ticks::SYNC_LOG_INTERVAL;
use super::{
    AllowList, BanManager, BlockRelay, CompactDriver, ConnectionManager, Diagnoser, DialManager,
    Discovery, MAINTENANCE_INTERVAL, MempoolSyncDriver, Reporter, RequestServer, SAVE_INTERVAL,
    Service, StatusExchange, TransactionRelay,
};
use crate::behaviour::{self, Behaviour};
use crate::context::{Context, Startup};
use crate::discovery::{PeerStore, Route, quic_address, socket_address};
use crate::limits::COMMAND_BUFFER;
use crate::peers::{Dialer, Source, load_or_create_identity};
use crate::relay::gossip::Inbox;
use crate::sync::driver::{SnapshotSource, SyncDriver};
use crate::sync::{ChainSnapshot, PeerChains};
use crate::timer::Timer;
use crate::transport::{Bandwidth, short_reason};
use crate::{Config, Diagnosis, NetworkError, NetworkHandle, NetworkMetrics, NetworkStatus};

/// Starts the network task. Must be called inside a tokio runtime. The caller must have reserved
/// the listen ports, or checked them with [`check_free`](super::check_free).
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
    let ParsedConfig { shaper, network_key, routes, external } = ParsedConfig::new(&config)?;
    let identity = load_or_create_identity(&config.identity_file)?;
    let peer_store = PeerStore::load(&config.peers_file);
    let chain_id = chain.reader().spec().chain_id();
    let bandwidth = Bandwidth::default();

    let mut swarm = behaviour::build(
        &config,
        &chain_id,
        identity,
        network_key.as_ref(),
        bandwidth.clone(),
        shaper.clone(),
    )?;
    configure_gate(&mut swarm, &config, &chain, &peer_store, &routes);
    let dialer = initial_dialer(routes, &peer_store);
    listen(&mut swarm, &config)?;
    for address in &external {
        swarm.add_external_address(address.clone());
    }

    let salt = random_salt()?;
    // Discovery needs a 64-bit salt, so XOR the four 8-byte words of the random one.
    let address_salt =
        salt.iter().fold(0, |folded: u64, byte| folded.rotate_left(8) ^ u64::from(*byte));
    let startup = wait_for_peers(&config, &peer_store);
    let allowed_peers = config.controls.allowed.clone();

    let (command_sender, command_receiver) = mpsc::channel(COMMAND_BUFFER);
    let (status_sender, status_receiver) = watch::channel(initial_status());
    let (diagnosis_sender, diagnosis_receiver) = watch::channel(Diagnosis::default());
    let (chains_sender, chains_receiver) =
        watch::channel(PeerChains { is_connecting: startup.is_some(), ..PeerChains::default() });
    let (allowed_sender, allowed_receiver) = watch::channel(allowed_peers.clone());
    let handle = NetworkHandle {
        chain_id,
        has_network_key: network_key.is_some(),
        listen: config.listen.as_slice().into(),
        allowed: allowed_receiver,
        diagnosis: diagnosis_receiver,
        peer_chains: chains_receiver,
        minimum_work: config.minimum_work,
        commands: command_sender,
        status: status_receiver,
        local_peer_id: swarm.local_peer_id().to_string(),
        bandwidth: bandwidth.clone(),
        shaper,
        counters: Arc::default(),
    };

    let counters = Arc::clone(&handle.counters);
    let task = async move {
        let snapshots = Arc::new(SnapshotSource::new(config.minimum_work, salt));
        let snapshot = first_snapshot(&chain, Arc::clone(&snapshots)).await?;
        let mut service = Service {
            ctx: Context::new(config, swarm, chain, mempool, counters),
            discovery: Discovery::new(peer_store, external, address_salt),
            dialing: DialManager::new(dialer),
            connections: ConnectionManager::new(),
            allowed: AllowList::new(allowed_sender),
            bans: BanManager::default(),
            status: StatusExchange::default(),
            sync: SyncDriver::new(snapshot, Arc::clone(&snapshots)),
            mempool_sync: MempoolSyncDriver::default(),
            blocks: BlockRelay::new(snapshots),
            transactions: TransactionRelay::new(),
            inbox: Inbox::default(),
            compact: CompactDriver::default(),
            server: RequestServer::default(),
            reporter: Reporter::new(status_sender, chains_sender, bandwidth),
            diagnoser: Diagnoser::new(diagnosis_sender),
            maintenance_timer: Timer::new(MAINTENANCE_INTERVAL),
            save_timer: Timer::new(SAVE_INTERVAL),
            sync_log_timer: Timer::new(SYNC_LOG_INTERVAL),
        };
        service.ctx.startup = startup;
        service.set_allowed(allowed_peers);
        service.run(command_receiver, cancel).await
    };
    let span = log::info_span!("network");
    Ok((handle, tokio::spawn(task.instrument(span))))
}

/// Gives the connection gate its clock, its slots, the stored bans and the manual peers.
fn configure_gate(
    swarm: &mut Swarm<Behaviour>,
    config: &Config,
    chain: &ChainHandle,
    peer_store: &PeerStore,
    routes: &[(Source, Route)],
) {
    let gate = &mut swarm.behaviour_mut().gate;
    let clock = chain.clone();
    gate.set_clock(Arc::new(move || clock.now()));
    gate.set_inbound_slots(config.inbound_slots);
    for (target, ban) in peer_store.bans(chain.now()) {
        let seconds_left = ban.until.saturating_sub(chain.now());
        gate.block(target, Duration::from_secs(seconds_left));
    }
    for (source, route) in routes {
        if *source == Source::Manual
            && let Some(peer) = route.peer()
        {
            gate.add_manual(&peer);
        }
    }
}

/// A dialer with the configured `routes`, and the peers that we have connected to before.
fn initial_dialer(routes: Vec<(Source, Route)>, peer_store: &PeerStore) -> Dialer {
    let now = Duration::ZERO;
    let mut dialer = Dialer::default();
    for (source, route) in routes {
        dialer.add(source, route, now);
    }
    for (peer, addresses) in peer_store.tried() {
        dialer.add(Source::Known, Route::Addresses { addresses, peer: Some(peer) }, now);
    }
    dialer
}

/// Listens on each configured address, with TCP and optionally with QUIC.
fn listen(swarm: &mut Swarm<Behaviour>, config: &Config) -> Result<(), NetworkError> {
    let mut listen_on = |address: Multiaddr| {
        swarm.listen_on(address.clone()).map_err(|error| NetworkError::Listen {
            address: address.to_string(),
            reason: short_reason(&error),
        })
    };
    for address in &config.listen {
        listen_on(socket_address(*address))?;
        if config.quic {
            listen_on(quic_address(*address))?;
        }
    }
    Ok(())
}

fn random_salt() -> Result<[u8; 32], NetworkError> {
    let mut salt = [0; 32];
    getrandom::fill(&mut salt).map_err(|error| NetworkError::Setup {
        part: "the random number generator",
        reason: error.to_string(),
    })?;
    Ok(salt)
}

/// The initial state of the wait for peers, or `None` if the node has no peers to wait for.
fn wait_for_peers(config: &Config, peer_store: &PeerStore) -> Option<Startup> {
    let has_configured_peers = !config.peers.is_empty() || !config.bootnodes.is_empty();
    let expects_peers = has_configured_peers || peer_store.has_had_peers;
    if !expects_peers && !config.mdns {
        return None;
    }
    Some(Startup {
        is_joining: has_configured_peers || is_replica(),
        expects_peers,
        last_rejection: None,
    })
}

fn initial_status() -> NetworkStatus {
    NetworkStatus {
        active: true,
        peers: 0,
        inbound: 0,
        listening: Vec::new(),
        external: Vec::new(),
        metrics: NetworkMetrics::default(),
    }
}

/// Reads the state of the local chain with which sync starts, on a blocking thread.
async fn first_snapshot(
    chain: &ChainHandle,
    snapshots: Arc<SnapshotSource>,
) -> Result<ChainSnapshot, NetworkError> {
    let reader = chain.reader().clone();
    tokio::task::spawn_blocking(move || snapshots.read(&reader))
        .await
        .map_err(|error| NetworkError::Task(error.to_string()))
}

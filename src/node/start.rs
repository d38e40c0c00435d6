//! Node startup.
//!
//! The order is: chain database (which locks the network directory), ports, mempool, network,
//! miner, Stratum, wallets, RPC and explorer. `node.json` is written last, because it signals to
//! commands that the node is ready. If a step fails, or shutdown is requested between steps, the
//! components already started are stopped.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::net::TcpListener;
use tokio::sync::broadcast;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::clock_watch;
use super::config::extended::ExtendedSettings;
use super::config::ports::PortError;
use super::config::{Endpoints, NodeConfig};
use super::datadir::open::{self, OpenError};
use super::event_logger::{self, NOTICE_CAPACITY};
use super::fd_limit::{FdLimit, TooFewFiles};
use super::funding;
use super::handover::{Adjustable, Handover, Presence};
use super::mining::{self, ExpectedPeers};
use super::mock_time;
use super::running::{Parts, Published, RunningNode};
use super::servers::Servers;
use super::tasks::{TaskError, Tasks};
use super::telemetry;
use crate::chain::{ChainHandle, ChainOptions, SettableClock};
use crate::consensus::ChainSpec;
use crate::explorer::{self, ExplorerConfig, ExplorerContext, ExplorerOptions};
use crate::mempool::{self, MempoolHandle, Policy};
use crate::miner::{self, MinerConfig, MinerHandle, Payouts, StratumConfig, StratumHandle};
use crate::network::{self, Controls, NetworkConfig, NetworkError, NetworkHandle};
use crate::rpc::{self, ActiveCalls, Cookie, LongPolls, NodeFile, RpcConfig, RpcContext};
use crate::wallet_service::WalletService;

/// How long opening the database may continue after shutdown is requested. The attempt is then
/// abandoned, which is safe for the database.
const OPEN_CANCEL_TIMEOUT: Duration = Duration::from_secs(4);
/// Shutdown timeout for the components of a node that failed to start.
const ABORT_TIMEOUT: Duration = Duration::from_secs(4);
/// Interval between checks whether the saved mempool has been loaded.
const LOAD_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The node could not start. Its stored data is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The file descriptor limit is too low.
    #[error(transparent)]
    Files(#[from] TooFewFiles),
    /// The chain database cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// A listen port cannot be bound.
    #[error(transparent)]
    Port(#[from] PortError),
    /// The P2P network failed to start.
    #[error(transparent)]
    Network(#[from] NetworkError),
    /// The RPC cookie cannot be created.
    #[error(transparent)]
    Cookie(#[from] rpc::CookieError),
    /// The OS failed to provide a thread, socket or file.
    #[error("cannot start {what}: {source}")]
    System {
        /// The component that was being started.
        what: &'static str,
        /// The OS error.
        source: io::Error,
    },
    /// Shutdown was requested during startup. This is not a failure.
    #[error("shutdown was requested while the node was starting")]
    Stopped,
}

/// The entry point for starting a node; see [`Node::start`].
#[derive(Debug)]
pub struct Node;

impl Node {
    /// Starts a node. Cancelling `stop` shuts it down, even during startup. Must be called inside a
    /// tokio runtime. It may take seconds, because the database recovers after a crash.
    ///
    /// # Errors
    /// [`StartError`]. All components already started have been stopped.
    pub async fn start(
        config: NodeConfig,
        stop: CancellationToken,
    ) -> Result<RunningNode, StartError> {
        Self::start_with(config, &ExtendedSettings::default(), None, stop).await
    }

    /// Like [`Self::start`], with the settings that [`NodeConfig`] lacks. With a `handover`, the
    /// node takes the place of one that stopped to restore a snapshot.
    pub(crate) async fn start_with(
        config: NodeConfig,
        extended: &ExtendedSettings,
        handover: Option<Handover>,
        stop: CancellationToken,
    ) -> Result<RunningNode, StartError> {
        let started = Instant::now();
        super::memory_limit::warn_if_low();
        let files = FdLimit::raise(config.stratum.is_some())?;
        let (presence, adjustable) = match handover {
            Some(handover) => (Some(handover.presence), handover.adjustable),
            None => (None, Adjustable::initial(extended)),
        };
        let time = adjustable.time.clone();
        let dir = config.folder.network(&config.spec);
        let (chain, writer) = {
            let (dir, spec) = (dir.clone(), config.spec.clone());
            let options = ChainOptions {
                clock: time.clock(),
                ..ChainOptions::default()
            };
            let ended = stop.clone();
            let open = move || open::open_when_free(&dir, &spec, &options, &ended);
            tokio::select! {
                opened = blocking(open) => opened.map_err(system("the chain"))??,
                () = after_cancel(&stop, OPEN_CANCEL_TIMEOUT) => return Err(StartError::Stopped),
            }
        };
        let mut starting = Starting {
            tasks: Tasks::default(),
            cancel: stop,
            files,
            time,
            chain: chain.clone(),
            mempool: None,
        };
        starting.tasks.spawn_join("chain", move || writer.join());
        match starting
            .start_components(&config, extended, adjustable, presence, started)
            .await
        {
            Ok(parts) => Ok(RunningNode::new(parts, starting.tasks, starting.cancel)),
            Err(error) => {
                starting.abandon().await;
                Err(error)
            }
        }
    }
}

/// The components started so far.
struct Starting {
    tasks: Tasks,
    cancel: CancellationToken,
    files: FdLimit,
    time: SettableClock,
    chain: ChainHandle,
    mempool: Option<MempoolHandle>,
}

impl Starting {
    async fn start_components(
        &mut self,
        config: &NodeConfig,
        extended: &ExtendedSettings,
        adjustable: Adjustable,
        presence: Option<Presence>,
        started: Instant,
    ) -> Result<Parts, StartError> {
        let dir = config.folder.network(&config.spec);
        self.check_cancelled()?;
        let is_restart = presence.is_some();
        let (servers, published) = match presence {
            Some(old) => (old.servers, Some(old.published)),
            None => (Servers::bind(config, self.files.connections())?, None),
        };
        let endpoints = &servers.endpoints;
        let mut users = config.rpc_users.clone();
        users.extend(extended.rpc_user().map_err(system("the RPC"))?);

        if !is_restart && let Some(time) = mock_time::resume(&self.time, self.chain.reader()) {
            tracing::warn!(
                time,
                "the chain is dated in the future, so the node starts with the time of its tip as the mock time; setmocktime changes it"
            );
        }

        // Before any request is handled, so that no client sees the accounts without their coins.
        if !is_restart && let count @ 1.. = extended.test_accounts() {
            let (chain, clock) = (self.chain.clone(), self.time.clock());
            let funded = blocking(move || funding::fund(&chain, &clock, count)).await;
            funded.flatten().map_err(system("with funded accounts"))?;
        }

        let (mempool, mempool_task) = mempool::spawn_with_file(
            self.chain.clone(),
            Policy::default(),
            self.time.clock(),
            dir.mempool_file(),
        )
        .map_err(system("the mempool"))?;
        mempool.set_fixed_fee_estimate(adjustable.fee_estimate);
        self.mempool = Some(mempool.clone());
        self.tasks
            .spawn_join("mempool", move || mempool_task.join());

        // The first call after a restore must see the whole restored mempool.
        while is_restart && mempool.info().await.is_some_and(|info| !info.is_loaded) {
            self.check_cancelled()?;
            sleep(LOAD_POLL_INTERVAL).await;
        }

        let (notices, _) = broadcast::channel(NOTICE_CAPACITY);
        let reporter =
            event_logger::report(self.chain.subscribe(), notices.clone(), self.cancel.clone());
        self.tasks.spawn("notices", reporter);
        let clock = clock_watch::watch(
            self.chain.reader().clone(),
            self.time.clone(),
            self.cancel.clone(),
        );
        self.tasks.spawn("clock watch", clock);

        self.check_cancelled()?;
        let listen = servers.p2p.addresses.clone();
        let network = self.network(config, listen, &adjustable.controls, &mempool)?;

        self.check_cancelled()?;
        let miner = self.miner(config, &mempool)?;
        miner.set_hash_rate(adjustable.hash_rate);
        miner.set_auto_mining(adjustable.auto_mining);
        let stop_miner = mining::StopOnDrop(miner.clone());
        let stratum = match servers
            .stratum_listener()
            .map_err(system("the Stratum server"))?
        {
            None => None,
            Some(listener) => Some(self.stratum(config, listener, &mempool)?),
        };
        let gate = mining::gate(
            stop_miner,
            stratum.clone(),
            network.clone(),
            ExpectedPeers {
                configured: expects_peers(config),
                mdns: config.mdns,
                has_chain: self.chain.reader().tip().height > 0,
            },
            self.cancel.clone(),
        );
        self.tasks.spawn("mining gate", gate);

        let wallet =
            WalletService::new(config.folder.path()).with_max_tx_fee(extended.max_tx_fee());
        let loading = wallet.clone();
        let load = move || load_wallets(&loading, &adjustable);
        blocking(load).await.map_err(system("the wallets"))?;
        self.check_cancelled()?;
        let cookie = match &published {
            Some(published) => published.cookie(),
            None => Arc::new(Cookie::create(dir.path())?),
        };
        let context = Arc::new(RpcContext {
            chain: self.chain.clone(),
            mempool: mempool.clone(),
            miner: Some(miner.clone()),
            stratum: stratum.clone(),
            network: Some(network.clone()),
            expects_peers: expects_peers(config),
            wallet: wallet.clone(),
            long_polls: LongPolls::default(),
            stop: self.cancel.clone(),
            clock: self.time.clock(),
            started,
            // `setmocktime` is for tests, so it is available only on regtest.
            mock_time: (config.spec == ChainSpec::regtest()).then(|| self.time.clone()),
            active: ActiveCalls::default(),
            database: dir.database(),
            set_debug_log: telemetry::set_debug,
        });
        let follower = rpc::sync_wallets(Arc::clone(&context), self.cancel.clone());
        self.tasks.spawn("wallets", follower);
        let restart = servers.restart();
        let rpc = rpc::router(
            context,
            Arc::clone(&cookie),
            RpcConfig {
                connections: Some(self.files.connections()),
                allowed_hosts: config.allowed_hosts.clone(),
                users,
            },
            rpc::NodeInfo {
                name: extended.node_name.clone(),
                p2p: Some(endpoints.p2p),
                explorer: Some(endpoints.explorer),
                controls: extended.controls(),
                hash_rate: extended.hash_rate,
                restart: restart.clone(),
            },
            self.cancel.clone(),
        );

        let (explorer, explorer_work) = explorer::application(
            ExplorerContext {
                chain: self.chain.clone(),
                mempool: mempool.clone(),
                miner: Some(miner.clone()),
                stratum: stratum.clone(),
                network: Some(network.status()),
                started,
            },
            ExplorerConfig {
                connections: Some(self.files.connections()),
                allowed_hosts: config.allowed_hosts.clone(),
                expects_peers: expects_peers(config),
            },
            ExplorerOptions {
                index_dir: Some(dir.path().join("index")),
                node_name: extended.node_name.clone(),
                peer_id: Some(network.local_peer_id().to_string()),
                network: Some(network.clone()),
                cors_origins: extended.esplora_cors.clone().unwrap_or_default(),
                broadcast: extended.esplora_broadcast.unwrap_or_default(),
                test_accounts: funding::test_accounts(&config.spec),
                time: self.time.clone(),
            },
            self.cancel.clone(),
        );
        self.tasks.spawn("explorer", async move {
            explorer_work.await;
            Ok::<(), Infallible>(())
        });
        // The explorer comes first: a restore, which the RPC may begin at once, must remove both.
        servers.explorer.install(explorer, self.cancel.clone());
        servers.rpc.install(rpc, self.cancel.clone());
        self.tasks
            .spawn("http", servers.supervise(self.cancel.clone()));

        let node_file = NodeFile {
            pid: std::process::id(),
            rpc: Endpoints::local(endpoints.rpc),
            explorer: Some(Endpoints::local(endpoints.explorer)),
            p2p: vec![format!(
                "/ip4/127.0.0.1/tcp/{}/p2p/{}",
                endpoints.p2p.port(),
                network.local_peer_id()
            )],
        };
        node_file.write(dir.path()).map_err(system("node.json"))?;
        Ok(Parts {
            chain: self.chain.clone(),
            mempool,
            network,
            miner,
            stratum,
            notices,
            wallets: wallet,
            time: self.time.clone(),
            servers,
            restart,
            published: published.unwrap_or_else(|| Published::new(dir, node_file, cookie)),
        })
    }

    /// Fails with [`StartError::Stopped`] if shutdown has been requested.
    fn check_cancelled(&self) -> Result<(), StartError> {
        if self.cancel.is_cancelled() {
            Err(StartError::Stopped)
        } else {
            Ok(())
        }
    }

    /// Starts the P2P network on the reserved addresses `listen`.
    fn network(
        &mut self,
        config: &NodeConfig,
        listen: Vec<SocketAddr>,
        controls: &Controls,
        mempool: &MempoolHandle,
    ) -> Result<NetworkHandle, StartError> {
        let settings = NetworkConfig {
            quic: config.quic,
            mdns: config.mdns,
            kademlia: config.kademlia,
            external: config.external_addresses.clone(),
            peers: config.peers.clone(),
            bootnodes: config.bootnodes.clone(),
            network_key_file: config.network_key_file.clone(),
            minimum_work: config.minimum_work,
            ..NetworkConfig::new(config.folder.network(&config.spec).path(), listen)
        };
        let (handle, task) = network::spawn_with_controls(
            settings,
            self.chain.clone(),
            mempool.clone(),
            self.cancel.clone(),
            controls.clone(),
        )?;
        self.tasks.spawn("network", async move {
            match task.await {
                Ok(result) => result.map_err(TaskError::from),
                Err(error) => Err(error.into()),
            }
        });
        Ok(handle)
    }

    /// Starts the CPU miner, paused.
    fn miner(
        &mut self,
        config: &NodeConfig,
        mempool: &MempoolHandle,
    ) -> Result<MinerHandle, StartError> {
        let settings = MinerConfig {
            threads: config.threads,
            kernel: config.miner_kernel,
            share: config.cpu_share,
            niceness: config.miner_nice,
            payout: config.mine_to,
            // `mining::gate` enables it once the node is synced.
            enabled: false,
        };
        let (miner, task) = miner::spawn(
            settings,
            self.chain.clone(),
            mempool.clone(),
            self.time.clock(),
        )
        .map_err(system("the miner"))?;
        self.tasks.spawn_join("miner", move || task.join());
        Ok(miner)
    }

    /// Starts the Stratum server, paused.
    fn stratum(
        &mut self,
        config: &NodeConfig,
        listener: TcpListener,
        mempool: &MempoolHandle,
    ) -> Result<StratumHandle, StartError> {
        let settings = StratumConfig {
            payouts: Payouts {
                address_version: config.spec.address_version,
                node: config.stratum.and_then(|stratum| stratum.payout),
            },
            connections: self.files.miners(),
        };
        let (stratum, task) = miner::serve_stratum(
            listener,
            settings,
            self.chain.clone(),
            mempool.clone(),
            self.time.clock(),
            self.cancel.clone(),
        )
        .map_err(system("the Stratum server"))?;
        self.tasks.spawn("stratum", task);
        // `mining::gate` enables it together with the CPU miner.
        stratum.set_enabled(false);
        Ok(stratum)
    }

    /// Stops the components started so far.
    async fn abandon(&mut self) {
        self.cancel.cancel();
        let ending = async {
            if let Some(mempool) = &self.mempool {
                mempool.stop().await;
            }
            self.chain.stop().await;
            while self.tasks.next().await.is_some() {}
        };
        if timeout(ABORT_TIMEOUT, ending).await.is_err() {
            tracing::warn!(
                tasks = self.tasks.running().join(", "),
                "abandoned tasks that did not exit in time"
            );
        }
    }
}

/// Loads the startup wallets, or after a restore those that were loaded before it. A node works
/// without them, so failures are only logged.
fn load_wallets(service: &WalletService, before: &Adjustable) {
    service.load_startup_wallets();
    for name in &before.unloaded_wallets {
        // This fails only for a wallet that is not loaded.
        let _ = service.unload(name);
    }
    let loaded = service.names();
    for name in before.wallets.iter().filter(|name| !loaded.contains(name)) {
        if let Err(error) = service.load_from_disk(name) {
            tracing::warn!(wallet = name, %error, "cannot load wallet");
        }
    }
}

/// Returns true if peers or bootnodes are configured, so that the node is not ready without a peer.
const fn expects_peers(config: &NodeConfig) -> bool {
    !config.peers.is_empty() || !config.bootnodes.is_empty()
}

/// Completes `delay` after `stop` is cancelled.
async fn after_cancel(stop: &CancellationToken, delay: Duration) {
    stop.cancelled().await;
    sleep(delay).await;
}

pub(super) fn system(what: &'static str) -> impl Fn(io::Error) -> StartError {
    move |source| StartError::System { what, source }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(io::Error::other)
}

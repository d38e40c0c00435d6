//! Node startup.
//!
//! The order is: the checks that `doctor` shares, chain database (which locks the network
//! directory), ports, mempool, network, miner, Stratum, wallets, RPC and explorer. `node.json` is
//! written last, because it signals to commands that the node is ready. If a step fails, or shutdown
//! is requested between steps, the components already started are stopped.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use quarry_chain::{ChainHandle, ChainOptions, ChainWriter, SettableClock};
use quarry_core::util::log;
use quarry_explorer::ExplorerContext;
use quarry_mempool::{MempoolHandle, Policy};
use quarry_miner::{MinerConfig, MinerHandle, Payouts, StratumConfig, StratumHandle};
use quarry_network::{Controls, NetworkHandle};
use quarry_rpc::results::DecimalAmount;
use quarry_rpc::{
    ActiveCalls, Cookie, FixedSettings, LongPolls, NodeFile, Restart, RpcConfig, RpcContext,
    RpcUser,
};
use quarry_wallet::service::WalletService;
use tokio::sync::broadcast;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::config::{Config, Endpoints};
use super::datadir::open;
use super::event_logger::{self, NOTICE_CAPACITY, ReorgNotice};
use super::faucet;
use super::fd_limit::FdLimit;
use super::funding;
use super::handover::{Frontend, Handover, PublishedFiles, RuntimeSettings};
use super::memory_limit;
use super::mining;
use super::mock_time;
use super::running::{NodeView, Parts, RunningNode};
use super::servers::Servers;
use super::start_checks::check_start;
use super::start_error::{StartError, system_error};
use super::tasks::{TaskError, Tasks};
use super::telemetry;

/// How long opening the database may continue after shutdown is requested. The attempt is then
/// abandoned, which is safe for the database.
const OPEN_CANCEL_TIMEOUT: Duration = Duration::from_secs(4);
/// Shutdown timeout for the components of a node that failed to start.
const ABORT_TIMEOUT: Duration = Duration::from_secs(4);
/// Interval between checks whether the saved mempool has been loaded.
const LOAD_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Starts a node. Cancelling `stop` shuts it down, even during startup. With a `handover`, the node
/// takes the place of one that stopped to restore a snapshot.
///
/// Must be called inside a tokio runtime. It may take seconds, because the database recovers after
/// a crash.
pub async fn start(
    config: &Config,
    handover: Option<Handover>,
    stop: CancellationToken,
) -> Result<RunningNode, StartError> {
    let started = Instant::now();
    log::debug!(directory = %config.network_dir().path().display(), "starting the node");
    memory_limit::warn_if_low();
    let fd_limit = FdLimit::raise(config.stratum.is_some())?;
    let (frontend, runtime_settings) = match handover {
        Some(handover) => (Some(handover.frontend), handover.runtime_settings),
        None => (None, RuntimeSettings::initial(config)),
    };

    let time = runtime_settings.time.clone();
    let is_restart = frontend.is_some();
    let (chain, writer) = open_chain(config, is_restart, &time, &stop).await?;
    let mut starting = Starting {
        config,
        started,
        tasks: Tasks::default(),
        cancel: stop,
        fd_limit,
        time,
        chain,
        mempool: None,
    };
    let mut failure = starting.chain.failure();
    starting.tasks.spawn_join("chain", async move {
        // The channel changes if the thread fails, and closes when it exits.
        let _ = failure.changed().await;
        move || writer.join()
    });

    match starting.start_components(runtime_settings, frontend).await {
        Ok(parts) => Ok(RunningNode::new(parts, starting.tasks, starting.cancel)),
        Err(error) => {
            starting.abandon().await;
            Err(error)
        }
    }
}

/// Opens the chain database on a blocking thread. Except on a restart, the startup checks
/// run first.
async fn open_chain(
    config: &Config,
    is_restart: bool,
    time: &SettableClock,
    stop: &CancellationToken,
) -> Result<(ChainHandle, ChainWriter), StartError> {
    let config = config.clone();
    let options = ChainOptions { clock: time.clock(), ..ChainOptions::default() };
    let thread_stop = stop.clone();
    let open = move || {
        if !is_restart {
            check_start(&config)?;
        }
        let dir = config.network_dir();
        open::open_when_free(&dir, &config.spec, &options, &thread_stop).map_err(StartError::from)
    };
    tokio::select! {
        opened = blocking(open) => opened.map_err(system_error("the chain"))?,
        () = after_cancel(stop, OPEN_CANCEL_TIMEOUT) => Err(StartError::Stopped),
    }
}

/// A node whose chain is open, and whose other components are being started.
struct Starting<'a> {
    config: &'a Config,
    started: Instant,
    tasks: Tasks,
    cancel: CancellationToken,
    fd_limit: FdLimit,
    time: SettableClock,
    chain: ChainHandle,
    /// Set once the mempool runs, so that a failed start can stop it.
    mempool: Option<MempoolHandle>,
}

impl Starting<'_> {
    /// Starts everything but the chain. A `frontend` is given on the restart after a restore.
    async fn start_components(
        &mut self,
        runtime_settings: RuntimeSettings,
        frontend: Option<Frontend>,
    ) -> Result<Parts, StartError> {
        self.check_cancelled()?;
        let is_restart = frontend.is_some();
        let (servers, published) = match frontend {
            Some(old) => (old.servers, Some(old.published)),
            None => (Servers::bind(self.config, self.fd_limit.connections())?, None),
        };
        let users = self.rpc_users()?;
        if !is_restart {
            self.resume_mock_time();
            if let Some(warning) = self.config.spec.half_life_warning() {
                log::warn!("{warning}");
            }
            // Fund the accounts before any request is handled, so that no client sees them empty.
            self.fund_test_accounts().await?;
        }

        let mempool = self.start_mempool(runtime_settings.fee_estimate)?;
        if is_restart {
            // The first call after a restore must see the whole restored mempool.
            self.wait_until_loaded(&mempool).await?;
        }
        let notices = self.start_event_logger();

        self.check_cancelled()?;
        let listen = servers.p2p.addresses.clone();
        let network = self.start_network(listen, &runtime_settings.controls, &mempool)?;

        self.check_cancelled()?;
        let miner = self.start_miner(&runtime_settings, &mempool)?;
        let stop_miner = mining::StopOnDrop(miner.clone());
        let stratum = self.start_stratum(&servers, &mempool)?;
        let gate = mining::gate(
            stop_miner,
            stratum.clone(),
            network.clone(),
            self.chain.reader().clone(),
            self.cancel.clone(),
        );
        self.tasks.spawn("mining gate", gate);

        let view = NodeView {
            chain: self.chain.clone(),
            mempool,
            network,
            miner,
            stratum,
            notices,
            wallets: self.open_wallets(runtime_settings).await?,
            time: self.time.clone(),
        };

        self.check_cancelled()?;
        let dir = self.config.network_dir();
        let cookie = match &published {
            Some(published) => Arc::clone(&published.cookie),
            None => Arc::new(Cookie::create(dir.path())?),
        };
        let endpoints = &servers.endpoints;
        let restart = servers.restart();
        let context = self.rpc_context(&view, endpoints, &restart);
        self.start_wallet_sync(Arc::clone(&context));
        let rpc = self.rpc_router(Arc::clone(&context), &cookie, users);
        let explorer = self.start_explorer(&view, &servers, context);
        self.serve_http(&servers, rpc, explorer);

        let node_file = node_file(self.config, endpoints, &view.network);
        node_file.write(dir.path()).map_err(system_error("node.json"))?;
        Ok(Parts {
            view,
            servers,
            restart,
            published: published.unwrap_or_else(|| PublishedFiles { dir, node_file, cookie }),
        })
    }

    /// Fails with [`StartError::Stopped`] if shutdown has been requested.
    fn check_cancelled(&self) -> Result<(), StartError> {
        if self.cancel.is_cancelled() { Err(StartError::Stopped) } else { Ok(()) }
    }

    /// Returns the users that the RPC server accepts besides the cookie.
    fn rpc_users(&self) -> Result<Vec<RpcUser>, StartError> {
        let mut users = self.config.rpc_users.clone();
        users.extend(self.config.password_user().map_err(system_error("the RPC"))?);
        Ok(users)
    }

    fn resume_mock_time(&self) {
        if let Some(time) = mock_time::resume(&self.time, self.chain.reader()) {
            log::warn!(
                time,
                "the chain is dated in the future, so the node starts with the time of its tip as \
                 the mock time; setmocktime changes it"
            );
        }
    }

    async fn fund_test_accounts(&mut self) -> Result<(), StartError> {
        let count = self.config.test_accounts;
        if count == 0 {
            return Ok(());
        }
        let chain = self.chain.clone();
        let clock = self.time.clock();
        let funded = blocking(move || funding::fund(&chain, &clock, count)).await;
        funded.flatten().map_err(system_error("with funded accounts"))
    }

    /// Starts the mempool, which loads its saved transactions in the background.
    fn start_mempool(&mut self, fee_estimate: Option<u64>) -> Result<MempoolHandle, StartError> {
        let (mempool, mut task) = quarry_mempool::spawn_with_file(
            self.chain.clone(),
            Policy::default(),
            self.time.clock(),
            self.config.network_dir().mempool_file(),
        )
        .map_err(system_error("the mempool"))?;
        mempool.set_fixed_fee_estimate(fee_estimate);
        self.mempool = Some(mempool.clone());
        self.tasks.spawn_join("mempool", async move {
            task.ended().await;
            move || task.join()
        });
        Ok(mempool)
    }

    async fn wait_until_loaded(&mut self, mempool: &MempoolHandle) -> Result<(), StartError> {
        // If the mempool fails meanwhile, `RunningNode::supervise` reports the cause.
        while mempool.info().await.is_ok_and(|info| !info.is_loaded) {
            self.check_cancelled()?;
            sleep(LOAD_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Starts logging node events. Returns the channel on which the logger announces reorgs.
    fn start_event_logger(&mut self) -> broadcast::Sender<ReorgNotice> {
        let (notices, _) = broadcast::channel(NOTICE_CAPACITY);
        let reporter =
            event_logger::report(self.chain.subscribe(), notices.clone(), self.cancel.clone());
        self.tasks.spawn("notices", reporter);
        notices
    }

    /// Starts the P2P network on the reserved addresses `listen`.
    fn start_network(
        &mut self,
        listen: Vec<SocketAddr>,
        controls: &Controls,
        mempool: &MempoolHandle,
    ) -> Result<NetworkHandle, StartError> {
        let configured = self.config.network(listen);
        let settings = quarry_network::Config {
            inbound_slots: configured.inbound_slots.min(self.fd_limit.connections()),
            controls: controls.clone(),
            ..configured
        };
        let (handle, task) = quarry_network::start(
            settings,
            self.chain.clone(),
            mempool.clone(),
            self.cancel.clone(),
        )?;
        self.tasks.spawn("network", async move { task.await?.map_err(TaskError::from) });
        Ok(handle)
    }

    /// Starts the CPU miner, paused.
    fn start_miner(
        &mut self,
        runtime_settings: &RuntimeSettings,
        mempool: &MempoolHandle,
    ) -> Result<MinerHandle, StartError> {
        let settings = MinerConfig {
            threads: self.config.threads,
            kernel: self.config.miner_kernel,
            share: self.config.cpu_share,
            niceness: self.config.miner_nice,
            payout: self.config.mine_to,
            // `mining::gate` enables it once the node is synced.
            enabled: false,
            guest: self.config.guest,
        };
        let (miner, mut task) =
            quarry_miner::spawn(settings, self.chain.clone(), mempool.clone(), self.time.clock())
                .map_err(system_error("the miner"))?;
        self.tasks.spawn_join("miner", async move {
            task.ended().await;
            move || task.join()
        });
        miner.set_hash_rate(runtime_settings.hash_rate);
        miner.set_auto_mining(runtime_settings.auto_mining);
        Ok(miner)
    }

    /// Starts the Stratum server, paused, if it is enabled.
    fn start_stratum(
        &mut self,
        servers: &Servers,
        mempool: &MempoolHandle,
    ) -> Result<Option<StratumHandle>, StartError> {
        let listener = servers.stratum_listener().map_err(system_error("the Stratum server"))?;
        let Some(listener) = listener else {
            return Ok(None);
        };
        let settings = StratumConfig {
            payouts: Payouts {
                address_version: self.config.spec.address_version,
                node: self.config.stratum.and_then(|stratum| stratum.payout),
            },
            connections: self.fd_limit.miners(),
        };
        let (stratum, task) = quarry_miner::serve_stratum(
            listener,
            settings,
            self.chain.clone(),
            mempool.clone(),
            self.time.clock(),
            self.cancel.clone(),
        )
        .map_err(system_error("the Stratum server"))?;
        self.tasks.spawn("stratum", task);
        // `mining::gate` enables it together with the CPU miner.
        stratum.set_enabled(false);
        Ok(Some(stratum))
    }

    async fn open_wallets(
        &mut self,
        runtime_settings: RuntimeSettings,
    ) -> Result<WalletService, StartError> {
        let wallets =
            WalletService::new(self.config.datadir.path()).with_max_tx_fee(self.config.max_tx_fee);
        let service = wallets.clone();
        blocking(move || load_wallets(&service, &runtime_settings))
            .await
            .map_err(system_error("the wallets"))?;
        Ok(wallets)
    }

    fn rpc_context(
        &self,
        view: &NodeView,
        endpoints: &Endpoints,
        restart: &Restart,
    ) -> Arc<RpcContext> {
        Arc::new(RpcContext {
            chain: self.chain.clone(),
            mempool: view.mempool.clone(),
            miner: Some(view.miner.clone()),
            stratum: view.stratum.clone(),
            network: Some(view.network.clone()),
            expects_peers: self.config.expects_peers(),
            wallet: view.wallets.clone(),
            long_polls: LongPolls::new(Some(self.fd_limit.connections())),
            stop: self.cancel.clone(),
            clock: self.time.clock(),
            started: self.started,
            // `setmocktime` is for tests, so it is available only on regtest.
            mock_time: self.config.spec.is_regtest().then(|| self.time.clone()),
            active: ActiveCalls::default(),
            database: self.config.network_dir().database(),
            set_debug_log: telemetry::set_debug,
            name: self.config.node_name.clone(),
            p2p: Some(endpoints.p2p),
            explorer: Some(endpoints.explorer),
            controls: self.config.controls.clone(),
            hash_rate: self.config.hash_rate,
            settings: Some(self.fixed_settings(endpoints)),
            restart: restart.clone(),
        })
    }

    fn fixed_settings(&self, endpoints: &Endpoints) -> FixedSettings {
        let config = &self.config;
        FixedSettings {
            mdns: config.mdns && !endpoints.p2p.ip().is_loopback(),
            cpushare: config.cpu_share.get(),
            stratum: endpoints.stratum,
            faucet: config.faucet.map(DecimalAmount),
            faucetwallet: (!config.spec.is_regtest()).then(|| config.faucet_wallet.clone()),
        }
    }

    fn start_wallet_sync(&mut self, context: Arc<RpcContext>) {
        let sync = quarry_rpc::sync_wallets(context, self.cancel.clone());
        self.tasks.spawn("wallets", sync);
    }

    fn rpc_router(
        &self,
        context: Arc<RpcContext>,
        cookie: &Arc<Cookie>,
        users: Vec<RpcUser>,
    ) -> Router {
        let settings = RpcConfig { allowed_hosts: self.config.allowed_hosts.clone(), users };
        let cookie = Arc::clone(cookie);
        quarry_rpc::router(context, cookie, settings, self.cancel.clone())
    }

    /// Starts the explorer's background work, and returns its routes.
    fn start_explorer(
        &mut self,
        view: &NodeView,
        servers: &Servers,
        rpc: Arc<RpcContext>,
    ) -> Router {
        let config = self.config;
        let context = ExplorerContext {
            chain: self.chain.clone(),
            mempool: view.mempool.clone(),
            miner: Some(view.miner.clone()),
            stratum: view.stratum.clone(),
            network: Some(view.network.clone()),
            faucet: faucet::start(config, rpc),
            started: self.started,
        };
        let settings = quarry_explorer::Config {
            allowed_hosts: config.allowed_hosts.clone(),
            expects_peers: config.expects_peers(),
            index_dir: Some(config.network_dir().path().join("index")),
            node_name: config.node_name.clone(),
            cors_origins: config.esplora_cors.clone(),
            broadcast: config.esplora_broadcast,
            test_accounts: funding::test_accounts(&config.spec),
            time: self.time.clone(),
            ports: servers.ports(),
        };
        let (router, background) =
            quarry_explorer::application(context, settings, self.cancel.clone());
        self.tasks.spawn("explorer", async move {
            background.await;
            Ok::<(), Infallible>(())
        });
        router
    }

    /// Lets the HTTP servers handle requests, including those that have been waiting.
    fn serve_http(&mut self, servers: &Servers, rpc: Router, explorer: Router) {
        // Install the explorer first. Once the RPC routes are installed, a call may begin a
        // restore, which removes the routes of both servers. Routes installed after that would
        // serve the old chain.
        servers.explorer.install(explorer, self.cancel.clone());
        servers.rpc.install(rpc, self.cancel.clone());
        self.tasks.spawn("http", servers.supervise(self.cancel.clone()));
    }

    /// Stops the components started so far.
    async fn abandon(&mut self) {
        self.cancel.cancel();
        let shutdown = async {
            if let Some(mempool) = &self.mempool {
                mempool.stop().await;
            }
            self.chain.stop().await;
            while self.tasks.next().await.is_some() {}
        };
        if timeout(ABORT_TIMEOUT, shutdown).await.is_err() {
            log::warn!(
                tasks = self.tasks.running().join(", "),
                "abandoned tasks that did not exit in time"
            );
        }
    }
}

/// Loads the startup wallets. After a restore, also loads and unloads wallets to match the state
/// `before` it. A node works without wallets, so failures are only logged.
fn load_wallets(service: &WalletService, before: &RuntimeSettings) {
    service.load_startup_wallets();
    for name in &before.unloaded_wallets {
        // This fails only for a wallet that is not loaded.
        let _ = service.unload(name);
    }
    let loaded = service.names();
    for name in before.wallets.iter().filter(|name| !loaded.contains(name)) {
        if let Err(error) = service.load_from_disk(name) {
            log::warn!(wallet = name, %error, "cannot load wallet");
        }
    }
}

/// Returns the contents of `node.json`, by which commands find this node.
fn node_file(config: &Config, endpoints: &Endpoints, network: &NetworkHandle) -> NodeFile {
    NodeFile {
        pid: std::process::id(),
        rpc: Endpoints::local(endpoints.rpc),
        explorer: Some(Endpoints::local(endpoints.explorer)),
        p2p: vec![format!(
            "/ip4/127.0.0.1/tcp/{}/p2p/{}",
            endpoints.p2p.port(),
            network.local_peer_id()
        )],
        mining_address: config.mining_address.clone(),
    }
}

/// Completes `delay` after `stop` is cancelled.
async fn after_cancel(stop: &CancellationToken, delay: Duration) {
    stop.cancelled().await;
    sleep(delay).await;
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)
}

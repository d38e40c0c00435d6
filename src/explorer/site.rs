//! The configuration and the state that all request handlers share.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use quarry_chain::{ChainHandle, ChainReader, SettableClock};
use quarry_core::keys::Address;
use quarry_core::primitives::{BlockHash, PubkeyHash};
use quarry_core::util::format::tail;
use quarry_http::{HostPolicy, PermitPool};
use quarry_mempool::MempoolHandle;
use quarry_miner::{MinerHandle, StratumHandle};
use quarry_network::{NetworkHandle, NetworkStatus};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::access::{BroadcastPolicy, CorsOrigin};
use super::counters::Counters;
use super::error::RequestError;
use super::index::Index;
use super::mempool_log::MempoolLog;
use super::ports::Ports;
use super::wallet_faucet::Faucet;

/// Configuration of the explorer.
#[derive(Debug, Clone, Default)]
pub struct Config {
    /// Host names accepted in the `Host` header, in addition to `localhost` and IP addresses.
    pub allowed_hosts: Vec<String>,
    /// Whether `/ready` fails while no peers are connected. Set if peers or bootnodes are
    /// configured.
    pub expects_peers: bool,
    /// The directory of the index. `None` keeps the index in memory.
    pub index_dir: Option<PathBuf>,
    /// The name that the pages show for this node.
    pub node_name: Option<String>,
    /// The origins whose pages may use the Esplora API.
    pub cors_origins: Vec<CorsOrigin>,
    /// The clients that may broadcast transactions.
    pub broadcast: BroadcastPolicy,
    /// The test accounts of `up --fund`, by their number. Empty on other networks than regtest.
    pub test_accounts: Vec<PubkeyHash>,
    /// The clock that `setmocktime` sets.
    pub time: SettableClock,
    /// The node's ports, for the page `/connect`.
    pub ports: Ports,
}

/// Handles to the node's components, from which the explorer reads.
#[derive(Clone)]
pub struct ExplorerContext {
    /// The chain and the event stream.
    pub chain: ChainHandle,
    /// The mempool.
    pub mempool: MempoolHandle,
    /// The CPU miner, if running.
    pub miner: Option<MinerHandle>,
    /// The Stratum server, if running.
    pub stratum: Option<StratumHandle>,
    /// The P2P network, if networking is running.
    pub network: Option<NetworkHandle>,
    /// The faucet of `--faucet`, if it is on.
    pub faucet: Option<Arc<Faucet>>,
    /// When the node started.
    pub started: Instant,
}

/// State shared by all request handlers.
pub(super) struct Site {
    pub(super) context: ExplorerContext,
    pub(super) config: Config,
    pub(super) index: Arc<Index>,
    pub(super) mempool_log: MempoolLog,
    /// The miners of blocks. Without this cache, the home page would read a hundred blocks at each
    /// event.
    pub(super) miner_cache: Mutex<HashMap<BlockHash, Option<PubkeyHash>>>,
    pub(super) counters: Arc<Counters>,
    /// Concurrency limit for subscribers of the event stream.
    pub(super) subscribers: Arc<Semaphore>,
    /// Cancelled when the node stops.
    pub(super) cancel: CancellationToken,
    /// Random ID of this run of the node, used in event IDs.
    pub(super) run: u64,
    /// Checks the `Host` and `Origin` headers of each request.
    pub(super) hosts: HostPolicy,
    /// Concurrency limit for pages that read from disk.
    pub(super) permits: PermitPool,
}

impl Site {
    pub(super) fn reader(&self) -> &ChainReader {
        self.context.chain.reader()
    }

    pub(super) fn parse_address(&self, text: &str) -> Result<Address, RequestError> {
        Address::parse(text, self.reader().spec().address_version)
            .map_err(|error| RequestError::bad_request(format!("{error}.")))
    }

    /// Returns the name of this node: the configured one, or else the end of its peer ID.
    pub(super) fn node_name(&self) -> String {
        match (&self.config.node_name, self.peer_id()) {
            (Some(name), _) => name.clone(),
            (None, Some(peer_id)) => format!("node …{}", tail(peer_id)),
            (None, None) => "node".to_owned(),
        }
    }

    pub(super) fn peer_id(&self) -> Option<&str> {
        self.context.network.as_ref().map(NetworkHandle::local_peer_id)
    }

    /// Returns the current P2P network status.
    pub(super) fn network_status(&self) -> Option<NetworkStatus> {
        self.context.network.as_ref().map(|network| network.status().borrow().clone())
    }

    /// Acquires a permit and runs `work` on a blocking thread, for disk reads and blocking mempool
    /// queries.
    pub(super) async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, RequestError> + Send + 'static,
    ) -> Result<T, RequestError> {
        let permit = self
            .permits
            .acquire()
            .await
            .ok_or_else(|| RequestError::unavailable("The node is busy"))?;
        let site = Arc::clone(self);
        permit.run(move || work(&site)).await.map_err(|error| RequestError::internal(&error))?
    }
}

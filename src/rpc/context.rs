//! The node services and settings that RPC methods use.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use quarry_chain::{ChainHandle, ChainReader, Clock, SettableClock};
use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::primitives::PubkeyHash;
use quarry_mempool::{MempoolHandle, Pool};
use quarry_miner::{HashRate, MinerHandle, StratumHandle};
use quarry_network::{Controls, NetworkHandle, SyncProgress, has_had_peers};
use quarry_wallet::service::{Peers, Progress, WalletContext, WalletService};
use tokio::task::JoinError;
use tokio_util::sync::CancellationToken;

use super::restart::Restart;
use super::server::active_calls::ActiveCalls;
use crate::error::RpcError;
use crate::server::long_polls::LongPolls;
use crate::settings::FixedSettings;

/// Handles to the running node's services, shared by all RPC calls.
pub struct RpcContext {
    /// The chain state.
    pub chain: ChainHandle,
    /// The mempool.
    pub mempool: MempoolHandle,
    /// The CPU miner, if enabled.
    pub miner: Option<MinerHandle>,
    /// The Stratum server, if enabled.
    pub stratum: Option<StratumHandle>,
    /// The P2P network. Methods that require it return -31 if it is `None`.
    pub network: Option<NetworkHandle>,
    /// Whether peers are configured, so that having no connection means the node is isolated.
    pub expects_peers: bool,
    /// The loaded wallets.
    pub wallet: WalletService,
    /// Limits the calls that wait for a change.
    pub long_polls: LongPolls,
    /// Cancelling this token shuts the node down.
    pub stop: CancellationToken,
    /// Source of Unix time, for block timestamps and wallet records.
    pub clock: Clock,
    /// When the node started.
    pub started: Instant,
    /// The clock that `setmocktime` overrides, if the network allows that.
    pub mock_time: Option<SettableClock>,
    /// The calls in flight.
    pub active: ActiveCalls,
    /// The chain database directory, for `size_on_disk`.
    pub database: PathBuf,
    /// Enables or disables `debug` logging for a top-level module.
    pub set_debug_log: fn(&'static str, bool),
    /// The name that the operator has given the node.
    pub name: Option<String>,
    /// The address at which the node accepts peers, if it does.
    pub p2p: Option<SocketAddr>,
    /// The explorer's address, if the node serves it.
    pub explorer: Option<SocketAddr>,
    /// The allowed peers and the simulated link delays with which the node was started.
    pub controls: Controls,
    /// The limit on the CPU miner's hash rate with which the node was started, if any.
    pub hash_rate: Option<HashRate>,
    /// The other settings that `getnodeinfo` reports. `None` in a process that is no node.
    pub settings: Option<FixedSettings>,
    /// Restarts the node's components, to restore a snapshot.
    pub restart: Restart,
}

/// The node's connections and sync progress, as the wallets see them.
struct NodePeers {
    network: Option<NetworkHandle>,
    chain: ChainHandle,
    database: PathBuf,
}

impl Peers for NodePeers {
    /// Whether the node has no peer now, but has known one before. The record of that is in the
    /// network's data directory, which is the parent of the database directory.
    fn is_cut_off(&self) -> bool {
        let has_peers =
            self.network.as_ref().is_some_and(|network| network.status().borrow().peers > 0);
        !has_peers && self.database.parent().is_some_and(has_had_peers)
    }

    fn progress(&self) -> Progress {
        let network = self.network.as_ref();
        let sync = SyncProgress::with(network, self.chain.reader());
        Progress {
            is_behind: sync.is_behind(),
            is_connecting: sync.connecting || network.is_some_and(NetworkHandle::lacks_mempool),
            height: sync.height,
            target: sync.target,
        }
    }

    fn is_chain_partial(&self) -> bool {
        SyncProgress::with(self.network.as_ref(), self.chain.reader()).is_partial()
    }
}

impl RpcContext {
    /// The services of a process without a miner, a network or a listening socket.
    pub fn offline(
        chain: ChainHandle,
        mempool: MempoolHandle,
        wallet: WalletService,
        clock: Clock,
        database: PathBuf,
    ) -> Self {
        Self {
            chain,
            mempool,
            miner: None,
            stratum: None,
            network: None,
            expects_peers: false,
            wallet,
            long_polls: LongPolls::new(None),
            stop: CancellationToken::new(),
            clock,
            started: Instant::now(),
            mock_time: None,
            active: ActiveCalls::default(),
            database,
            set_debug_log: |_, _| {},
            name: None,
            p2p: None,
            explorer: None,
            controls: Controls::default(),
            hash_rate: None,
            settings: None,
            restart: Restart::default(),
        }
    }

    /// Live read access to the chain. The tip may change between two reads; see `view`.
    pub(crate) fn reader(&self) -> &ChainReader {
        self.chain.reader()
    }

    /// A snapshot of the chain at the current tip, for several reads that must agree.
    pub(crate) fn view(&self) -> ChainReader {
        self.reader().view()
    }

    /// Queries the mempool, and returns the chain at the same tip.
    pub(crate) fn mempool_and_view<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Pool) -> T + Send + 'static,
    ) -> Result<(T, ChainReader), RpcError> {
        Ok(self.mempool.query_with_view_blocking(query)?)
    }

    /// The node's Unix time, which `setmocktime` can override.
    pub(crate) fn now(&self) -> u64 {
        (self.clock)()
    }

    /// The chain spec.
    pub(crate) fn spec(&self) -> &ChainSpec {
        self.chain.reader().spec()
    }

    /// The subset of the services that wallets use.
    pub fn wallet_context(&self) -> WalletContext {
        WalletContext {
            peers: Arc::new(NodePeers {
                network: self.network.clone(),
                chain: self.chain.clone(),
                database: self.database.clone(),
            }),
            chain: self.chain.clone(),
            mempool: self.mempool.clone(),
            data_dir: self.wallet.data_dir().to_owned(),
            clock: self.clock.clone(),
            stop: self.stop.clone(),
        }
    }

    /// Encodes a public key hash as an address of this network.
    pub(crate) fn address(&self, hash: PubkeyHash) -> String {
        Address::new(hash, self.spec().address_version).to_string()
    }
}

/// Keeps the node's loaded wallets in sync with the chain and the mempool until `cancel` fires.
///
/// # Errors
/// A sync pass panicked.
pub async fn sync_wallets(
    context: Arc<RpcContext>,
    cancel: CancellationToken,
) -> Result<(), JoinError> {
    context.wallet.run_sync(context.wallet_context(), cancel).await
}

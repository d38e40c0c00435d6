//! Released items that the crate itself does not use: adapters to the current entry points, and
//! deprecated aliases for items that were renamed or are no longer re-exported here.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;

use tokio_util::sync::CancellationToken;

use super::{
    DataDir, ListenAt, MineError, NetworkDir, NodeError, OfflineChain, RunningNode, StartError,
};
use crate::mempool::{self, MempoolError, Policy, RejectError, TxSource};
use crate::miner;
use quarry_core::primitives::{BlockHash, PubkeyHash, Transaction};

pub use super::config::compat::{NodeConfig, Settings};
pub use super::doctor::{DoctorReport as Diagnosis, Finding, examine as diagnose};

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
        super::start(&config.into(), None, stop).await
    }
}

impl RunningNode {
    /// Runs until the stop token is cancelled or a task fails, then shuts down gracefully. Shutdown
    /// takes less than ten seconds.
    ///
    /// The `restoresnapshot` RPC also ends the run. The next start then has the restored state.
    ///
    /// # Errors
    /// The first [`NodeError`] that occurred.
    pub async fn run(self) -> Result<(), NodeError> {
        let ended = self.supervise().await;
        ended.map(drop).map_err(|failure| failure.error)
    }
}

#[doc(hidden)]
#[deprecated(note = "renamed to `DataDir`")]
pub use super::DataDir as DataFolder;

#[doc(hidden)]
#[deprecated(note = "renamed to `NetworkDir`")]
pub use super::NetworkDir as NetworkFolder;

#[doc(hidden)]
#[deprecated(note = "renamed to `RebuildError`")]
pub use super::RebuildError as MendError;

#[doc(hidden)]
#[deprecated(note = "renamed to `Rebuilt`")]
pub use super::Rebuilt as Mended;

#[doc(hidden)]
#[deprecated(note = "renamed to `PendingBlock`")]
pub use super::PendingBlock as UnderWay;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::chain::PreparedBlock`")]
pub use crate::chain::PreparedBlock;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::miner::CpuShare`")]
pub use crate::miner::CpuShare;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::miner::Kernel`")]
pub use crate::miner::Kernel;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::miner::KernelSpeed`")]
pub use crate::miner::KernelSpeed;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::miner::StratumInfo`")]
pub use crate::miner::StratumInfo;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::miner::ThreadCount`")]
pub use crate::miner::ThreadCount;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::miner::TimeBase`")]
pub use crate::miner::TimeBase;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::miner::measure_kernels`")]
pub use crate::miner::measure_kernels;

#[doc(hidden)]
#[deprecated(note = "moved to `quarry::network::create_network_key`")]
pub use crate::network::create_network_key;

impl DataDir {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `platform_default`")]
    pub fn of_platform() -> Option<Self> {
        Self::platform_default()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `custom_networks`")]
    pub fn chains_of_own_networks(&self) -> Vec<NetworkDir> {
        self.custom_networks()
    }
}

impl NetworkDir {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `lock_holder_pid`")]
    pub fn chain_holder(&self) -> Option<u32> {
        self.lock_holder_pid()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `next_backup_path`")]
    pub fn free_damaged_name(&self) -> PathBuf {
        self.next_backup_path()
    }
}

impl Diagnosis {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_healthy`")]
    pub fn is_sound(&self) -> bool {
        self.is_healthy()
    }
}

impl ListenAt {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `resolve_secondary`")]
    pub fn beside(self, first: SocketAddr) -> SocketAddr {
        self.resolve_secondary(first)
    }
}

impl OfflineChain {
    /// Mines one block that contains `tx` and pays its reward to `payout`.
    ///
    /// # Errors
    /// [`MineError`]. The chain is unchanged.
    pub fn mine_transaction(
        &self,
        tx: Transaction,
        payout: PubkeyHash,
    ) -> Result<BlockHash, MineError> {
        let internal = |error: &dyn std::fmt::Display| MineError::Internal(error.to_string());
        let clock = self.time.clock();
        let (mempool, task) =
            mempool::spawn(self.chain().clone(), Policy::default(), clock.clone())
                .map_err(|error| internal(&error))?;
        let mined = mempool
            .submit_blocking(tx, TxSource::Local)
            .map_err(MineError::Refused)
            .and_then(|_| {
                let never = AtomicBool::new(false);
                miner::generate_blocking(self.chain(), Some(&mempool), payout, 1, &clock, &never)
                    .map_err(MineError::Mining)
            });
        mempool.stop_blocking();
        match task.join() {
            // The mempool's database error explains why mining failed.
            Err(MempoolError::Storage(reason)) if mined.is_err() => {
                return Err(MineError::Refused(RejectError::Storage(reason)));
            }
            joined => joined.map_err(|error| internal(&error))?,
        }
        let hashes = mined?;
        hashes
            .last()
            .copied()
            .ok_or_else(|| MineError::Internal("the miner returned no block".to_owned()))
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `has_header`")]
    pub fn knows(&self, hash: &BlockHash) -> bool {
        self.has_header(hash)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `mine_transaction`")]
    pub fn mine_payment(
        &self,
        tx: Transaction,
        payout: PubkeyHash,
    ) -> Result<BlockHash, MineError> {
        self.mine_transaction(tx, payout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quarry_core::consensus::ChainSpec;

    #[tokio::test(flavor = "multi_thread")]
    async fn released_entry_points_start_and_stop_a_node() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let (dir, spec) = (DataDir::new(tmp.path()), ChainSpec::regtest());
        let node_file = dir.network(&spec).node_file();
        let loopback: ListenAt = "127.0.0.1:0".parse().expect("valid address");
        let config = NodeConfig {
            folder: dir,
            spec,
            listen: vec![loopback],
            rpc_listen: loopback,
            explorer_listen: loopback,
            port_offset: 0,
            allowed_hosts: Vec::new(),
            rpc_users: Vec::new(),
            quic: false,
            mdns: false,
            kademlia: false,
            external_addresses: Vec::new(),
            peers: Vec::new(),
            bootnodes: Vec::new(),
            network_key_file: None,
            minimum_work: Default::default(),
            mine_to: None,
            threads: Default::default(),
            miner_kernel: None,
            cpu_share: Default::default(),
            miner_nice: Default::default(),
            stratum: None,
        };
        let node = tokio::spawn(Node::start(config, CancellationToken::new())).await;
        let node = node.expect("no panic").expect("startup succeeds");
        assert!(node.endpoints().p2p.ip().is_loopback() && node_file.exists());
        node.stop_token().cancel();
        node.run().await.expect("graceful shutdown");
        assert!(!node_file.exists());
    }
}

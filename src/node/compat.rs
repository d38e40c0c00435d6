//! Deprecated aliases for items that were renamed or are no longer re-exported here.

use std::net::SocketAddr;
use std::path::PathBuf;

use super::{DataDir, Diagnosis, ListenAt, MineError, NetworkDir, OfflineChain};
use crate::primitives::{BlockHash, PubkeyHash, Transaction};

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

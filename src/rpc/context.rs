//! What methods work on.

use std::path::PathBuf;
use std::time::Instant;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

use crate::chain::{ChainHandle, ChainReader, Clock, SettableClock};
use crate::consensus::ChainSpec;
use crate::keys::Address;
use crate::mempool::MempoolHandle;
use crate::miner::{MinerHandle, StratumHandle};
use crate::network::NetworkHandle;
use crate::primitives::PubkeyHash;

use super::active::ActiveCalls;
use super::error::{RpcError, stored};
use super::wallet_service::WalletService;

/// Long polls at a time: each holds a connection and a thread, of which others must be left.
pub(super) const MAX_LONG_POLLS: usize = 8;

/// The places for long polls of one node.
#[derive(Debug)]
pub struct LongPolls(Semaphore);

impl Default for LongPolls {
    fn default() -> Self {
        Self(Semaphore::new(MAX_LONG_POLLS))
    }
}

impl LongPolls {
    /// Takes a place until it is dropped; `None` when none is free.
    pub(super) fn take(&self) -> Option<SemaphorePermit<'_>> {
        self.0.try_acquire().ok()
    }
}

/// The running node, as the RPC server sees it.
pub struct RpcContext {
    /// The chain.
    pub chain: ChainHandle,
    /// The mempool.
    pub mempool: MempoolHandle,
    /// The miner; methods that need it say so where there is none.
    pub miner: Option<MinerHandle>,
    /// The server for external miners, if there is one.
    pub stratum: Option<StratumHandle>,
    /// The network; methods that need it say so where there is none.
    pub network: Option<NetworkHandle>,
    /// Whether a node without peers is of no use: it was told whom to connect to.
    pub expects_peers: bool,
    /// The wallet.
    pub wallet: WalletService,
    /// Who waits for another block template.
    pub long_polls: LongPolls,
    /// Stops the node.
    pub stop: CancellationToken,
    /// Seconds since 1970, for new blocks and for what wallets note.
    pub clock: Clock,
    /// When the node started.
    pub started: Instant,
    /// The clock, where it may be set by hand.
    pub mock_time: Option<SettableClock>,
    /// The calls that run.
    pub active: ActiveCalls,
    /// The chain's database folder, for `size_on_disk`.
    pub database: PathBuf,
    /// Lets a module of the node log at `debug`, or no longer.
    pub set_debug_log: fn(&'static str, bool),
}

impl RpcContext {
    /// Questions to the chain.
    pub(super) fn reader(&self) -> &ChainReader {
        self.chain.reader()
    }

    /// The node's time, in seconds since 1970: the one that `setmocktime` sets.
    pub(super) fn now(&self) -> u64 {
        (self.clock)()
    }

    /// The network's rules.
    pub(super) fn spec(&self) -> &ChainSpec {
        self.chain.reader().spec()
    }

    /// Whether an address was ever paid, in the chain or by what waits. Blocks. The mempool is asked first: what is mined in
    /// between is not missed.
    pub(super) fn is_used(&self, hash: &PubkeyHash) -> Result<bool, RpcError> {
        let waiting = self.mempool.address_delta_blocking(*hash);
        Ok(!waiting.txids.is_empty() || stored(self.reader().has_history(hash))?)
    }

    /// The text of an address on this network.
    pub(super) fn address(&self, hash: PubkeyHash) -> String {
        Address::new(hash, self.spec().address_version).to_string()
    }
}

//! State shared by the explorer's handlers.

use std::sync::Arc;
use std::time::Instant;

use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use crate::chain::{ChainHandle, ChainReader};
use crate::http::{HostPolicy, Places};
use crate::mempool::MempoolHandle;
use crate::miner::{MinerHandle, StratumHandle};
use crate::network::NetworkStatus;

use super::counters::Counters;
use super::pages::PageError;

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
    /// The P2P network status, if networking is running.
    pub network: Option<watch::Receiver<NetworkStatus>>,
    /// When the node started.
    pub started: Instant,
}

/// State shared by all request handlers.
pub(super) struct Site {
    pub(super) context: ExplorerContext,
    pub(super) counters: Arc<Counters>,
    pub(super) subscribers: Arc<Semaphore>,
    pub(super) expects_peers: bool,
    pub(super) cancel: CancellationToken,
    /// Random ID of this run of the node, used in event IDs.
    pub(super) run: u64,
    pub(super) hosts: HostPolicy,
    /// Concurrency limit for pages that read from disk.
    pub(super) permits: Places,
}

impl Site {
    pub(super) fn reader(&self) -> &ChainReader {
        self.context.chain.reader()
    }

    /// Returns the current P2P network status.
    pub(super) fn network(&self) -> Option<NetworkStatus> {
        self.context
            .network
            .as_ref()
            .map(|status| status.borrow().clone())
    }

    /// Acquires a permit and runs `work` on a blocking thread, for disk reads and blocking mempool
    /// queries.
    pub(super) async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, PageError> + Send + 'static,
    ) -> Result<T, PageError> {
        let permit = self.permits.take().await.ok_or_else(PageError::busy)?;
        let site = Arc::clone(self);
        match permit.run(move || work(&site)).await {
            Ok(result) => result,
            Err(error) => Err(PageError::internal(&error)),
        }
    }
}

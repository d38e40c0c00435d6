//! State shared by all Stratum connections.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use tokio::sync::mpsc;

use super::jobs::{EXTRA_NONCE1_LEN, Work};
use super::payout::Payouts;
use super::session::{FoundBlock, Now, Session};
use super::stats::Stats;
use crate::chain::{BlockAccepted, ChainHandle, Clock};
use crate::primitives::BlockHash;

/// State shared by all connections: the clock, extra nonce allocation and block submission.
pub(super) struct ServerContext {
    pub(super) chain: ChainHandle,
    pub(super) clock: Clock,
    pub(super) started: Instant,
    pub(super) payouts: Payouts,
    pub(super) next_extra_nonce: AtomicU32,
    pub(super) rejected: mpsc::Sender<BlockHash>,
    pub(super) stats: Arc<Stats>,
    /// The most recent tip during which a stale block was submitted.
    pub(super) last_fork_tip: Mutex<Option<BlockHash>>,
}

impl ServerContext {
    pub(super) fn now(&self) -> Now {
        Now {
            unix: (self.clock)(),
            uptime: self.started.elapsed(),
        }
    }

    /// Creates the session for a new connection, with a unique `extranonce1`.
    pub(super) fn session(&self, work: Option<Arc<Work>>) -> Session {
        let spec = Arc::clone(self.chain.reader().spec());
        let number = self.next_extra_nonce.fetch_add(1, Ordering::Relaxed);
        Session::new(spec, self.payouts, extra_nonce1(number), work, self.now())
    }

    /// Returns whether a block on `parent` is stale and another stale block was already submitted
    /// during the current tip. One is enough to show the fork; at a low difficulty, storing them
    /// all would let a miner fill the disk.
    fn is_surplus_stale_block(&self, parent: &BlockHash) -> bool {
        let tip = self.chain.reader().tip().hash;
        // Ignoring poison is safe: each update is a single assignment.
        let mut last_fork_tip = self.last_fork_tip.lock().unwrap_or_else(PoisonError::into_inner);
        *parent != tip && last_fork_tip.replace(tip) == Some(tip)
    }

    /// Submits a solved block to the chain, from where it is announced to peers.
    pub(super) async fn submit(&self, found: FoundBlock) {
        let FoundBlock { block, worker } = found;
        let (hash, parent) = (block.hash(), block.header.prev_block);
        if self.is_surplus_stale_block(&parent) {
            self.stats.stale_block(&worker);
            return;
        }
        match self.chain.submit_block(block).await {
            Ok(BlockAccepted::NewTip { height }) => {
                self.stats.found_block(&worker);
                tracing::info!(height, %hash, worker = &*worker, "an external miner found a block");
            }
            Ok(BlockAccepted::SideBranch { height }) => {
                self.stats.stale_block(&worker);
                tracing::info!(height, %hash, worker = &*worker, "an external miner found a stale block");
            }
            Ok(BlockAccepted::AlreadyKnown) => {}
            Err(error) if error.blames_block() => {
                tracing::error!(%error, %hash, "external miner's block was rejected as invalid; sending empty templates until the tip changes");
                // If the channel is full, the job source already has reports to act on.
                let _ = self.rejected.try_send(parent);
            }
            Err(error) => {
                // The chain writer thread reports its own failure to the node.
                tracing::debug!(%error, "cannot submit external miner's block");
            }
        }
    }
}

/// Derives `extranonce1` from a connection number. The third byte is 0xff, which the CPU miner's
/// counters never reach, so external miners and CPU threads paying the same address hash different
/// headers.
const fn extra_nonce1(number: u32) -> [u8; EXTRA_NONCE1_LEN] {
    let [_, a, b, c] = number.to_be_bytes();
    [a, b, 0xff, c]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chain::testing::TestChain;
    use crate::primitives::Block;

    // On regtest every second hash solves a block, so unlimited stale blocks would fill the disk.
    #[test]
    fn one_stale_block_is_stored_per_tip() {
        let chain = TestChain::new();
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let context = ServerContext {
            chain: chain.handle().clone(),
            clock: chain.as_clock(),
            started: Instant::now(),
            payouts: Payouts {
                address_version: 0,
                node: None,
            },
            next_extra_nonce: AtomicU32::new(0),
            rejected: mpsc::channel(1).0,
            stats: Arc::default(),
            last_fork_tip: Mutex::default(),
        };
        let parent = || chain.reader().tip().hash;
        let siblings = |parent: BlockHash| -> Vec<Block> {
            let salts = 0..5;
            salts
                .map(|salt| chain.block_on(parent, Vec::new(), salt))
                .collect()
        };
        for height in 1..4 {
            for block in siblings(parent()) {
                let worker = "worker".into();
                runtime.block_on(context.submit(FoundBlock { block, worker }));
            }
            assert_eq!(chain.reader().tip().height, height);
            let headers = chain.reader().header_count();
            assert_eq!(headers, 1 + 2 * height as usize, "one stale block per tip");
        }
    }

    #[test]
    fn extra_nonces_are_unique_and_disjoint_from_cpu_miner() {
        let all: std::collections::HashSet<_> = (0..70_000).map(extra_nonce1).collect();
        assert_eq!(all.len(), 70_000);
        assert!(all.iter().all(|one| one[2] == 0xff));
    }
}

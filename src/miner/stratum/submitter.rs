//! Submission of the blocks that external miners find to the chain.

use std::sync::{Arc, Mutex};

use quarry_chain::{BlockAccepted, ChainHandle};
use quarry_core::primitives::BlockHash;
use quarry_core::util::log;
use quarry_core::util::sync::lock;
use tokio::sync::mpsc;

use super::session::FoundBlock;
use super::stats::Stats;

/// Submits the blocks that the connections find.
pub(super) struct BlockSubmitter {
    chain: ChainHandle,
    /// Reports the parent of each invalid block to the job source.
    rejected: mpsc::Sender<BlockHash>,
    stats: Arc<Stats>,
    /// The most recent tip during which a stale block was submitted.
    last_fork_tip: Mutex<Option<BlockHash>>,
}

impl BlockSubmitter {
    pub(super) fn new(
        chain: ChainHandle,
        rejected: mpsc::Sender<BlockHash>,
        stats: Arc<Stats>,
    ) -> Self {
        Self { chain, rejected, stats, last_fork_tip: Mutex::default() }
    }

    /// Returns whether a block on `parent` is stale and another stale block was already submitted
    /// during the current tip. One is enough to show the fork; at a low difficulty, storing them
    /// all would let a miner fill the disk.
    ///
    /// A call for a stale block records it as submitted, so call this once per block.
    fn is_surplus_stale_block(&self, parent: &BlockHash) -> bool {
        let tip = self.chain.reader().tip().hash;
        if *parent == tip {
            return false;
        }
        // Ignoring poison is safe: each update is a single assignment.
        let previous_fork_tip = lock(&self.last_fork_tip).replace(tip);
        previous_fork_tip == Some(tip)
    }

    /// Submits a solved block to the chain, which also has it announced to peers.
    pub(super) async fn submit(self: Arc<Self>, found_block: FoundBlock) {
        let FoundBlock { block, worker } = found_block;
        let hash = block.hash();
        let parent = block.block().header.prev_block;
        if self.is_surplus_stale_block(&parent) {
            self.stats.stale_block(&worker);
            return;
        }

        match self.chain.submit_found(block).await {
            Ok(BlockAccepted::NewTip { height }) => {
                self.stats.found_block(&worker);
                log::info!(height, %hash, worker = &*worker, "an external miner found a block");
            }
            Ok(BlockAccepted::SideBranch { height }) => {
                self.stats.stale_block(&worker);
                log::info!(height, %hash, worker = &*worker, "an external miner found a stale block");
            }
            Ok(BlockAccepted::AlreadyKnown) => {}
            Err(error) if error.blames_block() => {
                log::error!(%error, %hash, "external miner's block was rejected as invalid; sending empty templates until the tip changes");
                // If the channel is full, the job source already has reports to act on.
                let _ = self.rejected.try_send(parent);
            }
            Err(error) => {
                // The chain writer thread reports its own failure to the node.
                log::debug!(%error, "cannot submit external miner's block");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use quarry_chain::testing::TestChain;
    use quarry_core::primitives::Block;

    use super::*;

    // On regtest every second hash solves a block, so unlimited stale blocks would fill the disk.
    #[test]
    fn one_stale_block_is_stored_per_tip() {
        let chain = TestChain::new();
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let submitter = Arc::new(BlockSubmitter {
            chain: chain.handle().clone(),
            rejected: mpsc::channel(1).0,
            stats: Arc::default(),
            last_fork_tip: Mutex::default(),
        });
        let parent = || chain.reader().tip().hash;
        let siblings = |parent: BlockHash| -> Vec<Block> {
            let salts = 0..5;
            salts.map(|salt| chain.block_on(parent, Vec::new(), salt)).collect()
        };
        for height in 1..4 {
            for block in siblings(parent()) {
                let (block, worker) = (quarry_chain::PreparedBlock::mined(block), "worker".into());
                runtime.block_on(Arc::clone(&submitter).submit(FoundBlock { block, worker }));
            }
            assert_eq!(chain.reader().tip().height, height);
            let headers = chain.reader().header_count();
            assert_eq!(headers, 1 + 2 * height as usize, "one stale block per tip");
        }
    }
}

//! An in-process chain and mempool for the mining benchmarks.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use quarry_chain::{ChainHandle, ChainOptions, ChainWriter, open, system_clock};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{BlockHash, PubkeyHash};
use quarry_mempool::{MempoolHandle, Policy};
use quarry_miner::{GenerateOptions, generate_blocking};

/// A chain and its mempool, both stopped on drop.
pub struct Node {
    pub chain: ChainHandle,
    pub mempool: MempoolHandle,
    ends: Option<(ChainWriter, quarry_mempool::MempoolTask)>,
}

impl Node {
    pub fn new(dir: &Path, spec: ChainSpec) -> Self {
        let (chain, writer) =
            open(dir, spec, ChainOptions::default()).expect("the directory is empty and writable");
        let (mempool, task) =
            quarry_mempool::spawn(chain.clone(), Policy::default(), system_clock())
                .expect("a thread");
        Self { chain, mempool, ends: Some((writer, task)) }
    }

    /// Generates `count` blocks in one call and returns the hash of the last.
    pub fn generate(
        &self,
        count: u32,
        payout: PubkeyHash,
        cancel: &AtomicBool,
    ) -> Option<BlockHash> {
        let mempool = Some(&self.mempool);
        let found = generate_blocking(
            &self.chain,
            mempool,
            &GenerateOptions::new(payout, count),
            &system_clock(),
            cancel,
        );
        assert!(found.is_ok() || cancel.load(Ordering::Relaxed));
        found.ok()?.pop()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.mempool.stop_blocking();
        if let Some((writer, task)) = self.ends.take() {
            task.join().expect("the mempool shuts down cleanly");
            self.chain.stop_blocking();
            writer.join().expect("the chain shuts down cleanly");
        }
    }
}

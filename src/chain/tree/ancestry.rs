//! Ancestor queries on the block index: heights, median time past and validation contexts.

use super::BlockTree;
use crate::consensus::{HeaderChain, MEDIAN_TIME_SPAN, ParentContext, median_time};
use crate::primitives::BlockHash;
use crate::storage::HeaderRecord;

impl BlockTree {
    /// The path from `old_tip` to the active tip through their common ancestor at height `lowest`.
    /// Returns that ancestor, the disconnected blocks and the connected blocks, both lowest first.
    pub fn way_from(
        &self,
        old_tip: &BlockHash,
        lowest: u32,
    ) -> (BlockHash, Vec<BlockHash>, Vec<BlockHash>) {
        let (below, entered) = self.active.split_at(lowest as usize + 1);
        let (_, left) = self.path_to(below, old_tip);
        (below[lowest as usize], left, entered.to_vec())
    }

    /// The ancestor of `hash` at `height`.
    pub fn ancestor(&self, hash: &BlockHash, height: u32) -> Option<BlockHash> {
        let mut at = *hash;
        loop {
            let record = self.get(&at)?;
            if record.height < height {
                return None;
            }
            if record.height == height {
                return Some(at);
            }
            let at_height = record.height as usize;
            for chain in [&self.active, &self.best_headers] {
                if chain.get(at_height) == Some(&at) {
                    return chain.get(height as usize).copied();
                }
            }
            at = record.header.prev_block;
        }
    }

    /// Cumulative transaction count up to and including a block, valid once all those bodies are
    /// stored.
    pub fn transactions_up_to(&self, hash: &BlockHash) -> u64 {
        self.entries.get(hash).map_or(0, |entry| entry.transactions)
    }

    /// The median timestamp of a block and its ten predecessors.
    pub fn median_time_past(&self, hash: &BlockHash) -> u32 {
        self.entries.get(hash).map_or(0, |entry| entry.median_time)
    }

    /// Computes the median time past of a header whose ancestors are in the index.
    pub(super) fn median_time_of(&self, record: &HeaderRecord) -> u32 {
        median_time(&mut self.times_back_from(record))
    }

    /// The timestamps of a header and its ten predecessors, newest first.
    fn times_back_from(&self, record: &HeaderRecord) -> Vec<u32> {
        let mut times = Vec::with_capacity(MEDIAN_TIME_SPAN);
        times.push(record.header.time);
        let mut at = record.header.prev_block;
        while times.len() < MEDIAN_TIME_SPAN {
            let Some(record) = self.get(&at) else {
                break;
            };
            times.push(record.header.time);
            at = record.header.prev_block;
        }
        times
    }

    /// The chain of headers that ends in `hash`.
    pub fn header_chain(&self, hash: &BlockHash) -> Option<HeaderChain> {
        let record = self.get(hash)?;
        let end = self.parent_context(hash)?;
        let times = self.times_back_from(record);
        Some(HeaderChain::new(end, times, record.chainwork))
    }

    /// The context for validating a child of `hash`.
    pub fn parent_context(&self, hash: &BlockHash) -> Option<ParentContext> {
        let record = self.get(hash)?;
        Some(ParentContext {
            hash: *hash,
            height: record.height,
            latest_time: record.latest_time,
            base: record.base,
            latest_time_before: self
                .get(&record.header.prev_block)
                .map(|record| record.latest_time),
            median_time_past: self.median_time_past(hash),
        })
    }
}

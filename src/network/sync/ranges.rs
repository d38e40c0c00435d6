//! Range download: small blocks that one peer sends in place of their headers.
//!
//! Round trips, and not bytes, limit the download of small blocks by hash. Once a peer's headers
//! have put the *sync target* a full response ahead of our tip, header sync therefore lets that
//! peer, the *source*, continue with *ranges* of thousands of blocks. They wait here until the
//! blocks before them are stored, and go straight to the chain, which checks their headers too.
//!
//! A range is used only if it extends the sync target. So it has more work than any chain that we
//! could follow instead, and needs no presync.

use std::collections::VecDeque;

use quarry_chain::PreparedBlock;
use quarry_core::primitives::BlockHash;

use super::types::{BlockValidationResult, ChainSnapshot, Download, PeerKey, SyncMisbehavior};

/// No further range is requested while this many bytes of blocks are queued. With less, the chain
/// would run idle during the round trip to a distant peer. With more, it would only cost memory.
pub(super) const QUEUE_BYTES: usize = 3 << 20;

/// The source of ranges, and its blocks that the chain has not accepted yet.
#[derive(Debug, Default)]
pub(super) struct Ranges {
    /// The peer that has sent the queued blocks, or whose next range we await.
    source: Option<PeerKey>,
    /// The height and hash of the parent of the first queued block.
    parent: (u32, BlockHash),
    /// The hash and size of each queued block, in chain order.
    queue: VecDeque<(BlockHash, usize)>,
    /// The total size of the queued blocks.
    bytes: usize,
    /// The blocks at the end of the queue that have not been submitted.
    waiting: Vec<PreparedBlock>,
}

impl Ranges {
    pub(super) const fn source(&self) -> Option<PeerKey> {
        self.source
    }

    /// Changes the source. The queue must be empty, unless the source stays the same.
    pub(super) fn set_source(&mut self, source: Option<PeerKey>) {
        assert!(self.is_empty() || source == self.source, "the queue has one source");
        self.source = source;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Whether a further range should be requested. On a slow link, it would delay the earlier
    /// blocks for which the queue waits.
    pub(super) fn wants_more(&self, snapshot: &ChainSnapshot) -> bool {
        let awaits_earlier_blocks =
            snapshot.missing.first().is_some_and(|(height, _)| *height <= self.parent.0);
        self.bytes < QUEUE_BYTES && !awaits_earlier_blocks
    }

    #[cfg(test)]
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The block that the next range must extend.
    pub(super) fn end(&self, snapshot: &ChainSnapshot) -> BlockHash {
        self.queue.back().map_or(snapshot.target, |(hash, _)| *hash)
    }

    /// Whether the block with this height and hash is queued.
    pub(super) fn contains(&self, height: u32, hash: BlockHash) -> bool {
        let index = height.checked_sub(self.parent.0 + 1);
        let queued = index.and_then(|index| self.queue.get(index as usize));
        queued.is_some_and(|(queued_hash, _)| *queued_hash == hash)
    }

    /// Queues those of `peer`'s consecutive `blocks` that follow [`Self::end`]. Returns all blocks
    /// if none does, or if another peer is the source.
    pub(super) fn append(
        &mut self,
        peer: PeerKey,
        blocks: Vec<Download>,
        snapshot: &ChainSnapshot,
    ) -> Result<(), Vec<Download>> {
        let end = self.end(snapshot);
        let follows_end = |download: &Download| download.block.block().header.prev_block == end;
        let has_other_source = self.source.is_some_and(|source| source != peer);
        // Another peer may have delivered the first headers meanwhile.
        let first_new = match blocks.iter().position(follows_end) {
            Some(index) if !has_other_source => index,
            Some(_) | None => return Err(blocks),
        };

        if self.is_empty() {
            self.parent = (snapshot.target_height, snapshot.target);
        }
        self.source = Some(peer);
        for Download { block, bytes } in blocks.into_iter().skip(first_new) {
            self.queue.push_back((block.hash(), bytes));
            self.bytes += bytes;
            self.waiting.push(block);
        }
        Ok(())
    }

    /// Takes the blocks to submit. No earlier block may be missing.
    pub(super) fn take_waiting(&mut self) -> Vec<PreparedBlock> {
        std::mem::take(&mut self.waiting)
    }

    /// Drops the queue if it extends neither our tip nor the sync target any more.
    pub(super) fn on_snapshot(&mut self, snapshot: &ChainSnapshot) {
        let is_on_queue =
            |height, hash| self.parent == (height, hash) || self.contains(height, hash);
        if !is_on_queue(snapshot.tip_height, snapshot.tip)
            && !is_on_queue(snapshot.target_height, snapshot.target)
        {
            self.clear();
        }
    }

    /// Removes the blocks that the chain has accepted. A rejected block ends the queue, and header
    /// sync then finds out what can be done about it. Returns the source, if it is to blame.
    pub(super) fn on_validated(
        &mut self,
        results: &[(BlockHash, BlockValidationResult)],
    ) -> Option<(PeerKey, SyncMisbehavior)> {
        use BlockValidationResult::{Accepted, Future, Invalid, Mutated, OurFault, UnknownParent};

        // All results but the last are `Accepted`.
        let (last_hash, result) = results.last()?;
        let submitted = self.queue.len() - self.waiting.len();
        let index = self.queue.iter().take(submitted).position(|(hash, _)| hash == last_hash)?;
        let misbehavior = match result {
            Accepted => {
                for (hash, bytes) in self.queue.drain(..=index) {
                    self.parent = (self.parent.0 + 1, hash);
                    self.bytes -= bytes;
                }
                return None;
            }
            // It follows from the rejection of an earlier block, whose result is still to come.
            UnknownParent if index > 0 && results.len() == 1 => return None,
            Invalid => Some(SyncMisbehavior::InvalidBlock),
            Mutated => Some(SyncMisbehavior::MutatedBlock),
            UnknownParent | Future | OurFault => None,
        };
        self.clear();
        self.source.zip(misbehavior)
    }

    /// Drops all queued blocks.
    pub(super) fn clear(&mut self) {
        *self = Self { source: self.source, ..Self::default() };
    }
}

//! Activation of the best chain (Bitcoin Core's `ActivateBestChain`). A tip change is written as
//! one atomic batch, or as several if one would use too much memory.
//!
//! A `Route` lists the blocks between the tip and the best chain, a `Step` is the part of a route
//! that fits in one batch, and a `TipChange` holds the state across steps. A *manual* change is one
//! that `invalidateblock`, `reconsiderblock` or `preciousblock` has caused.
//!
//! # Invariants
//! - Every batch leaves a valid, complete chain on disk. After a crash between two batches, the
//!   next startup continues to the best chain.
//! - Events are published once, after the whole tip change, even if it took several batches. If an
//!   invalid block interrupts the change, the part already written is published first. Subscribers
//!   therefore see every block that was ever on the active chain and can undo state derived from
//!   it.
//! - A reorg or a manual change is fsynced before its events are published. Blocks that only extend
//!   the tip are published first, so that miners and peers do not wait for the disk.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quarry_core::consensus::{CheckedBlock, RuleError};
use quarry_core::primitives::BlockHash;

use super::block_index::{BlockIndex, ChainDiff, TipPath};
use super::connect::{ChainUpdate, ConnectError, FinishedUpdate, NewBlock, stored_block};
use super::engine::{Engine, PendingWrite};
use super::error::SubmitError;
use super::state::SharedState;
use super::verify::check_local_corruption;
use crate::events::{BlockSeen, ChainEvent, Event};
use crate::storage::{Batch, Durability, StorageError, Store};

/// Maximum number of blocks between fsyncs while they are deferred. Bounds the loss on power
/// failure.
const SYNC_EVERY: u32 = 500;
/// Upper estimate of a write batch's size, for a block of ordinary transactions. A batch that has
/// to grow is copied.
const BATCH_BYTES_PER_BLOCK_BYTE: usize = 5;

/// Tip updates that are committed, but whose events are not published yet.
#[derive(Clone, Copy)]
struct Unpublished {
    /// The last tip that subscribers have seen.
    old_tip: BlockHash,
    /// The lowest height that the tip has had since then.
    fork_height: u32,
}

/// State of a tip change in progress, which may span several write batches.
pub(super) struct TipChange<'p> {
    /// Block index changes that are not on disk yet. They are written with the first batch that
    /// reaches the fork point. Writing them earlier could leave the stored tip above a block that
    /// is stored as invalid.
    pending: Option<&'p PendingWrite>,
    /// The newly submitted block that triggered the change. `None` for a manual change and at
    /// startup.
    new_block: Option<&'p NewBlock>,
    /// The announcement of the new block, until it is published.
    seen: Option<BlockSeen>,
    /// Whether `invalidateblock`, `reconsiderblock` or `preciousblock` triggered the change.
    is_manual: bool,
    /// Whether the new block is one of a series, such as a download or an import.
    expects_more: bool,
    /// `None` if the subscribers have seen the current tip.
    unpublished: Option<Unpublished>,
    /// Whether any block was disconnected.
    has_disconnected: bool,
    /// Blocks of the last batch, cached so that their events need no disk read.
    cached_blocks: HashMap<BlockHash, CheckedBlock>,
    /// The blocks found invalid so far, each with the rule that it violates.
    rejected: Vec<(BlockHash, RuleError)>,
}

impl<'p> TipChange<'p> {
    pub(super) fn new(pending: Option<&'p PendingWrite>) -> Self {
        let new_block = pending.and_then(|pending| pending.block.as_ref());
        Self {
            pending,
            new_block,
            seen: pending.and_then(|pending| pending.seen),
            is_manual: pending.is_some() && new_block.is_none(),
            expects_more: pending.is_some_and(|pending| pending.expects_more),
            unpublished: None,
            has_disconnected: false,
            cached_blocks: HashMap::new(),
            rejected: Vec::new(),
        }
    }

    /// Whether to fsync before the change is published: after a reorg or a manual change. Newly
    /// connected blocks can be downloaded again after a power loss; these changes cannot.
    const fn requires_sync(&self) -> bool {
        self.has_disconnected || self.is_manual
    }

    /// Records a step that starts at the route's old tip and disconnects down to `base_height`.
    fn record_step(&mut self, route: &Route<'_>, base_height: u32) {
        let unpublished = self
            .unpublished
            .get_or_insert(Unpublished { old_tip: route.old_tip, fork_height: route.old_height });
        unpublished.fork_height = unpublished.fork_height.min(base_height);
        self.has_disconnected |= base_height < route.old_height;
    }

    /// Takes a disconnected or connected block from the cache, or reads it from disk.
    fn take_block(
        &mut self,
        store: &Store,
        hash: &BlockHash,
    ) -> Result<CheckedBlock, StorageError> {
        match self.cached_blocks.remove(hash) {
            Some(block) => Ok(block),
            None => stored_block(store, hash),
        }
    }
}

/// The blocks between the active tip and the best tip candidate.
struct Route<'s> {
    old_tip: BlockHash,
    old_height: u32,
    target: BlockHash,
    fork_height: u32,
    /// Highest first.
    disconnect: Vec<BlockHash>,
    /// Lowest first.
    connect: Vec<BlockHash>,
    /// The shutdown flag, if a shutdown may interrupt this route.
    shutdown: Option<&'s AtomicBool>,
}

impl<'s> Route<'s> {
    /// Plans the route to the best tip candidate. Returns `None` if that is already the tip, or if
    /// old headers cannot be read from the database.
    fn to_best_chain(shared: &'s SharedState, change: &TipChange<'_>) -> Option<Self> {
        let mut block_index = shared.block_index_mut();
        let (old_tip, &old_record) = block_index.tip();
        let target = block_index.best_candidate()?;
        if target == old_tip || !block_index.load_fork(&target) {
            return None;
        }

        let TipPath { fork_height, disconnect, connect } = block_index.path_from_tip(&target);
        // A manual change must be complete when its caller gets the response.
        let is_interruptible = !change.is_manual && disconnect.len() + connect.len() > 1;
        Some(Self {
            old_tip,
            old_height: old_record.height,
            target,
            fork_height,
            disconnect,
            connect,
            shutdown: is_interruptible.then_some(&shared.is_shutting_down),
        })
    }

    /// Disconnects blocks until the fork point is reached or the update is full. Returns the
    /// height of the remaining chain.
    fn disconnect_blocks(&self, update: &mut ChainUpdate<'_, '_>) -> Result<u32, StepError> {
        let mut height = self.old_height;
        for hash in &self.disconnect {
            self.check_shutdown()?;
            update.disconnect(hash)?;
            height -= 1;
            if update.is_full() {
                break;
            }
        }
        Ok(height)
    }

    /// Connects blocks until the target is reached or the update is full. Returns their number.
    fn connect_blocks(
        &self,
        update: &mut ChainUpdate<'_, '_>,
        new_block: Option<&NewBlock>,
    ) -> Result<usize, StepError> {
        let mut connected = 0;
        for hash in &self.connect {
            self.check_shutdown()?;
            update.connect(hash, new_block)?;
            connected += 1;
            if update.is_full() {
                break;
            }
        }
        Ok(connected)
    }

    fn check_shutdown(&self) -> Result<(), StepError> {
        if self.shutdown.is_some_and(|flag| flag.load(Ordering::Relaxed)) {
            return Err(StepError::Interrupted);
        }
        Ok(())
    }
}

/// The part of a [`Route`] that fits in one write batch, validated and ready to commit.
struct Step<'s> {
    update: FinishedUpdate<'s>,
    /// Height of the chain after the disconnects and before the connects.
    base_height: u32,
    /// Number of blocks connected, from the start of [`Route::connect`].
    connected: usize,
    /// The tip after this step.
    tip: BlockHash,
}

/// The reason why a [`Step`] could not be built.
enum StepError {
    /// The node is shutting down.
    Interrupted,
    /// The named block violates a consensus rule.
    Invalid(BlockHash, RuleError),
    Storage(StorageError),
}

impl From<StorageError> for StepError {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

impl From<ConnectError> for StepError {
    fn from(error: ConnectError) -> Self {
        match error {
            ConnectError::Rule(hash, rule) => Self::Invalid(hash, rule),
            ConnectError::Storage(error) => Self::Storage(error),
        }
    }
}

impl Engine {
    /// Moves the tip to the best valid chain and returns the blocks found invalid on the way.
    ///
    /// `pending` is always written. If it changes the tip, it shares a batch with that change, so
    /// that a crash cannot separate the two. A branch that fails validation changes nothing, except
    /// that its invalid block is marked.
    pub(super) fn activate(
        &mut self,
        pending: Option<&PendingWrite>,
    ) -> Result<Vec<(BlockHash, RuleError)>, StorageError> {
        let mut change = TipChange::new(pending);
        while self.step(&mut change)? {}

        if let Some(pending) = change.pending.take() {
            let mut batch = self.shared.store.batch();
            put_pending(&mut batch, &self.shared.block_index(), pending);
            // No fsync: a side-branch block can be downloaded again.
            self.shared.store.commit(batch, Durability::Buffered)?;
            self.shared.side_commits.fetch_add(1, Ordering::Release);
        }

        // The last batch skipped its fsync if another batch was expected to follow.
        if change.requires_sync() {
            self.sync()?;
        }
        self.publish_tip_change(&mut change)?;
        self.archive_old_blocks()?;
        Ok(change.rejected)
    }

    /// Advances towards the best chain by one write batch (Bitcoin Core's
    /// `ActivateBestChainStep`). Returns `false` if the best chain is already active, or if the
    /// node is shutting down and leaves the rest to the next startup.
    pub(super) fn step(&mut self, change: &mut TipChange<'_>) -> Result<bool, StorageError> {
        let shared = Arc::clone(&self.shared);
        let Some(route) = Route::to_best_chain(&shared, change) else {
            // Distinguish a read error from having reached the best chain.
            shared.store.check_readable()?;
            return Ok(false);
        };
        match self.build_step(&shared, &route, change) {
            Ok(step) => self.commit_step(step, &route, change)?,
            Err(StepError::Invalid(hash, rule)) => {
                self.handle_invalid_block(hash, rule, &route, change)?
            }
            Err(StepError::Interrupted) => return Ok(false),
            Err(StepError::Storage(error)) => return Err(error),
        }
        Ok(true)
    }

    /// Builds and validates as much of `route` as fits in one write batch. Writes nothing.
    fn build_step<'s>(
        &self,
        shared: &'s SharedState,
        route: &Route<'_>,
        change: &TipChange<'_>,
    ) -> Result<Step<'s>, StepError> {
        let block_index = shared.block_index();
        let block_bytes = change.pending.map_or(0, |pending| pending.raw.len());
        let batch = shared.store.batch_with_capacity(block_bytes * BATCH_BYTES_PER_BLOCK_BYTE);
        let mut update = ChainUpdate::new(shared, &block_index, &self.coins, batch);

        let base_height = route.disconnect_blocks(&mut update)?;
        // Only active blocks may be archived (kept on disk instead of in the block index). The
        // blocks that remain active are those at the heights 0 to `base_height`.
        if base_height < self.archived_count {
            update.batch().put_archived_count(base_height + 1);
        }

        let mut connected = 0;
        if base_height == route.fork_height {
            if let Some(pending) = change.pending {
                put_pending(update.batch(), &block_index, pending);
            }
            connected = route.connect_blocks(&mut update, change.new_block)?;
        }
        update.verify()?;

        let last_connected = route.connect[..connected].last().copied();
        // The lookup fails only after a read error, and the database then rejects the commit.
        let tip = last_connected.or_else(|| block_index.active_at(base_height)).unwrap_or_default();
        Ok(Step { update: update.finish(&self.stats, &tip)?, base_height, connected, tip })
    }

    /// Commits a step and updates the in-memory state to match.
    fn commit_step(
        &mut self,
        step: Step<'_>,
        route: &Route<'_>,
        change: &mut TipChange<'_>,
    ) -> Result<(), StorageError> {
        change.record_step(route, step.base_height);
        // An intermediate step may always defer its fsync.
        let may_defer = step.tip != route.target || !change.requires_sync();
        let blocks = route.disconnect.len() + step.connected;
        let durability = self.durability(u32::try_from(blocks).unwrap_or(u32::MAX), may_defer);
        self.shared.store.commit(step.update.batch, durability)?;

        // Update the block index immediately: until then, it disagrees with the database.
        let connected = &route.connect[..step.connected];
        let mut block_index = self.shared.block_index_mut();
        block_index.set_active(step.base_height, connected);
        // Readers keep their old view while a reorg passes through chains with less work.
        let has_more_work = block_index.tip_record().chainwork > self.shared.view().tip.chainwork;
        if has_more_work || step.tip == route.target {
            self.shared.publish_view(&block_index);
        }
        drop(block_index);

        // Outside a series of blocks, the coin cache is not worth its memory.
        if change.expects_more {
            self.coins.apply(&step.update.diff);
        } else {
            self.coins.clear();
        }
        self.stats = step.update.stats;
        self.archived_count = self.archived_count.min(step.base_height + 1);
        change.cached_blocks = step.update.cached_blocks;
        if step.base_height == route.fork_height {
            // `build_step` put the pending changes into this batch.
            change.pending = None;
        }
        Ok(())
    }

    /// Marks a block that failed to connect as invalid, unless local corruption caused the
    /// failure. `change.pending` stays unwritten: it goes with a later step, or on its own.
    fn handle_invalid_block(
        &mut self,
        hash: BlockHash,
        rule: RuleError,
        route: &Route<'_>,
        change: &mut TipChange<'_>,
    ) -> Result<(), StorageError> {
        check_local_corruption(
            &self.shared.store,
            &self.shared.block_index(),
            &hash,
            &rule,
            change.new_block.map(|new_block| new_block.block.block().as_ref()),
            &route.disconnect,
        )?;

        self.persist_invalid(&hash)?;
        // `accept_block` publishes the rejection of the block being submitted.
        let is_being_submitted =
            change.new_block.is_some_and(|new_block| new_block.block.hash() == hash);
        if !is_being_submitted {
            self.publish_rejection(hash, &rule);
        }
        change.rejected.push((hash, rule));
        // Publish the steps committed so far: the next one may go back, or to a third branch.
        self.publish_tip_change(change)
    }

    /// Publishes events for everything written since the last publication: the new block, the
    /// disconnected blocks, the connected blocks, the reorg (if any) and the new tip.
    fn publish_tip_change(&self, change: &mut TipChange<'_>) -> Result<(), StorageError> {
        self.publish_block_seen(change);
        let Some(Unpublished { old_tip, fork_height }) = change.unpublished.take() else {
            return Ok(());
        };
        let new_tip = self.stats.tip;

        // The view is behind if an invalid block or a shutdown has ended the change early.
        if self.shared.view().tip.hash != new_tip {
            self.shared.publish_view(&self.shared.block_index());
        }

        let ChainDiff { fork, disconnected, connected } =
            self.shared.block_index().diff_since(&old_tip, fork_height);
        self.publish_disconnected(&disconnected, fork_height, change)?;
        self.publish_connected(&connected, fork_height, change)?;
        if !disconnected.is_empty() {
            self.publish(ChainEvent::Reorg {
                fork,
                fork_height,
                old_tip,
                new_tip,
                disconnected: block_count(&disconnected),
                connected: block_count(&connected),
            });
        }
        self.publish(ChainEvent::TipChanged { hash: new_tip, height: self.stats.height });
        Ok(())
    }

    /// Announces the new block once it is on disk, unless it is invalid.
    fn publish_block_seen(&self, change: &mut TipChange<'_>) {
        if change.pending.is_none()
            && let Some(seen) = change.seen.take()
            && !self.shared.block_index().is_invalid(&seen.hash)
        {
            // If the events of a tip change follow, they wake the subscribers for this one too.
            if change.unpublished.is_some() {
                self.shared.events.publish_with_next(Event::BlockSeen(seen));
            } else {
                self.shared.events.publish(Event::BlockSeen(seen));
            }
        }
    }

    /// Publishes the disconnection of `hashes`, which ascend from the fork point, highest first.
    fn publish_disconnected(
        &self,
        hashes: &[BlockHash],
        fork_height: u32,
        change: &mut TipChange<'_>,
    ) -> Result<(), StorageError> {
        let heights = fork_height + 1..fork_height + 1 + block_count(hashes);
        for (&hash, height) in hashes.iter().zip(heights).rev() {
            let checked = change.take_block(&self.shared.store, &hash)?;
            let block = Arc::clone(checked.block());
            self.publish(ChainEvent::Disconnected { hash, height, block });
        }
        Ok(())
    }

    /// Publishes the connection of `hashes`, which ascend from the fork point.
    fn publish_connected(
        &self,
        hashes: &[BlockHash],
        fork_height: u32,
        change: &mut TipChange<'_>,
    ) -> Result<(), StorageError> {
        for (hash, height) in hashes.iter().zip(fork_height + 1..) {
            let block = Arc::new(change.take_block(&self.shared.store, hash)?);
            let event = Event::Chain(ChainEvent::Connected { height, block });
            // Each block wakes the subscribers, so that they keep up with a long series. The last
            // block shares its wakeup with the next event.
            if height == self.stats.height {
                self.shared.events.publish_with_next(event);
            } else {
                self.shared.events.publish(event);
            }
        }
        Ok(())
    }

    /// Decides whether a commit of `blocks` blocks is fsynced. With `may_defer`, only one commit
    /// per `SYNC_EVERY` blocks is, and the others wait for [`Engine::sync`].
    pub(super) fn durability(&mut self, blocks: u32, may_defer: bool) -> Durability {
        self.unsynced_blocks += blocks;
        if !self.sync_writes || (may_defer && self.unsynced_blocks < SYNC_EVERY) {
            return Durability::Buffered;
        }
        self.unsynced_blocks = 0;
        Durability::Synced
    }

    /// Whether there are committed blocks that [`Engine::sync`] still has to fsync.
    pub(super) const fn has_unsynced(&self) -> bool {
        self.sync_writes && self.unsynced_blocks > 0
    }

    /// Fsyncs all commits so far.
    pub(super) fn sync(&mut self) -> Result<(), StorageError> {
        if self.has_unsynced() {
            self.shared.store.sync()?;
        }
        self.unsynced_blocks = 0;
        Ok(())
    }

    /// Persists the invalid flag of a block that is not on the active chain.
    pub(super) fn persist_invalid(&mut self, hash: &BlockHash) -> Result<(), StorageError> {
        self.shared.block_index_mut().mark_invalid(hash);
        let mut batch = self.shared.store.batch();
        put_record(&mut batch, &self.shared.block_index(), hash);
        self.shared.store.commit(batch, Durability::Buffered)
    }

    /// Marks a block invalid and disconnects it if it is on the active chain (`invalidateblock`).
    ///
    /// The flag and the block's disconnection share one batch, so a crash keeps both or neither.
    pub(super) fn invalidate(&mut self, hash: &BlockHash) -> Result<(), SubmitError> {
        let height = self.shared.block_index().get(hash).map(|record| record.height);
        // The genesis block cannot be invalidated.
        if matches!(height, None | Some(0)) {
            return Err(SubmitError::UnknownBlock(*hash));
        }
        self.shared.block_index_mut().mark_invalid(hash);
        self.activate_after_manual_change(vec![*hash])
    }

    /// Clears the invalid flag of a block, its ancestors and its descendants (`reconsiderblock`).
    pub(super) fn reconsider(&mut self, hash: &BlockHash) -> Result<(), SubmitError> {
        let shared = Arc::clone(&self.shared);
        if shared.block_index().get(hash).is_none() {
            return Err(SubmitError::UnknownBlock(*hash));
        }

        let mut read_error = None;
        let mut has_body = |hash: &BlockHash| match shared.store.raw_body(hash) {
            Ok(body) => body.is_some(),
            Err(error) => {
                read_error = Some(error);
                false
            }
        };
        let changed = shared.block_index_mut().clear_invalid(hash, &mut has_body);
        // Do not record an unreadable body as missing: fail before anything is written.
        if let Some(error) = read_error {
            return Err(error.into());
        }
        self.activate_after_manual_change(changed)
    }

    /// Counts a manual change of the invalid flags of `changed`, stores it and moves the tip.
    fn activate_after_manual_change(&mut self, changed: Vec<BlockHash>) -> Result<(), SubmitError> {
        self.shared.manual_validity_changes.fetch_add(1, Ordering::Release);
        self.activate(Some(&PendingWrite::of_records(changed)))?;
        Ok(())
    }

    /// Makes a block the tip, unless another chain has more work (`preciousblock`).
    pub(super) fn prefer(&mut self, hash: &BlockHash) -> Result<(), SubmitError> {
        if self.shared.block_index().get(hash).is_none() {
            return Err(SubmitError::UnknownBlock(*hash));
        }
        let changed = self.shared.block_index_mut().prefer(hash);
        self.activate(Some(&PendingWrite::of_records(changed)))?;
        Ok(())
    }

    pub(super) fn publish(&self, event: ChainEvent) {
        self.shared.events.publish(Event::Chain(event));
    }

    pub(super) fn publish_rejection(&self, hash: BlockHash, rule: &RuleError) {
        let reason = format!("{}: {rule}", rule.reject_reason());
        self.publish(ChainEvent::Rejected { hash, reason });
    }

    /// Flushes the database before a graceful shutdown.
    pub(super) fn flush(&self) -> Result<(), StorageError> {
        self.shared.store.flush()
    }
}

fn block_count(hashes: &[BlockHash]) -> u32 {
    u32::try_from(hashes.len()).expect("heights are 32-bit")
}

/// Adds the pending block body and header records to the batch.
fn put_pending(batch: &mut Batch<'_>, block_index: &BlockIndex, pending: &PendingWrite) {
    if let Some(NewBlock { block, .. }) = &pending.block
        && let Some(record) = block_index.get(&block.hash())
    {
        batch.put_body(&block.hash(), record.height, &pending.raw);
    }
    for hash in &pending.changed {
        put_record(batch, block_index, hash);
    }
}

/// Adds the current block index record of `hash` to the batch.
fn put_record(batch: &mut Batch<'_>, block_index: &BlockIndex, hash: &BlockHash) {
    if let Some(record) = block_index.get(hash) {
        batch.put_header(hash, &record);
    }
}

//! Activation of the best chain (Bitcoin Core's `ActivateBestChain`). A tip change is written as
//! one atomic batch, or as several if one would use too much memory.
//!
//! # Invariants
//! - Every batch leaves a valid, complete chain on disk. After a crash between two batches, the
//!   next startup continues to the best chain.
//! - Events are published once, after the whole tip change, even if it took several batches. If an
//!   invalid block interrupts the change, the part already written is published first. Subscribers
//!   therefore see every block that was ever on the active chain and can undo state derived from
//!   it.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::block_index::BlockTree;
use super::connect::{Transition, TransitionError, stored_block};
use super::engine::{Engine, Pending};
use super::error::SubmitError;
use super::verify::check_own_store;
use crate::consensus::{CheckedBlock, RuleError};
use crate::events::{ChainEvent, Event};
use crate::primitives::{Block, BlockHash, UtxoDiff};
use crate::storage::{Batch, Durability, StorageError};

/// Blocks older than this many target spacings count as initial block download (IBD). Their commits
/// are not fsynced individually.
const CATCH_UP_SPACINGS: u64 = 60;
/// Maximum number of blocks between fsyncs while they are deferred. Bounds the loss on power
/// failure.
const SYNC_EVERY: u32 = 500;

/// State of a tip change in progress, which may span several write batches.
pub(super) struct Change<'p> {
    /// Block index changes that are not on disk yet. They are written with the first batch that
    /// reaches the fork point. Writing them earlier could leave the stored tip above a block that
    /// is stored as invalid.
    pending: Option<&'p Pending>,
    /// The newly submitted block that triggered the change. `None` for a manual change and at
    /// startup.
    fresh: Option<&'p CheckedBlock>,
    /// Whether `invalidateblock`, `reconsiderblock` or `preciousblock` triggered the change.
    is_asked_for: bool,
    /// The last published tip, and the lowest tip height since then. `None` if the published tip is
    /// current.
    since: Option<(BlockHash, u32)>,
    /// Whether any block was disconnected.
    went_back: bool,
    /// Blocks of the last batch, cached so that their events need no disk read.
    kept: HashMap<BlockHash, Arc<Block>>,
    rejected: Vec<(BlockHash, RuleError)>,
}

impl<'p> Change<'p> {
    pub fn new(pending: Option<&'p Pending>) -> Self {
        let fresh = pending.and_then(|pending| pending.block.as_ref());
        Self {
            pending,
            fresh,
            is_asked_for: pending.is_some() && fresh.is_none(),
            since: None,
            went_back: false,
            kept: HashMap::new(),
            rejected: Vec::new(),
        }
    }

    /// Whether to fsync: after a reorg or a manual change. Newly connected blocks can be downloaded
    /// again after a power loss; these changes cannot.
    const fn must_be_synced(&self) -> bool {
        self.went_back || self.is_asked_for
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
        pending: Option<&Pending>,
        now: u64,
    ) -> Result<Vec<(BlockHash, RuleError)>, StorageError> {
        let mut change = Change::new(pending);
        while self.step(&mut change, now)? {}
        if let Some(pending) = change.pending {
            let mut batch = self.shared.store.batch();
            put_pending(&mut batch, &self.shared.tree(), pending);
            // No fsync: a side-branch block can be downloaded again.
            self.shared.store.commit(batch, Durability::Buffered)?;
        }
        // The last batch skipped its fsync if another batch was expected to follow.
        if change.must_be_synced() && self.has_unsynced() {
            self.sync()?;
        }
        self.tell(&mut change)?;
        Ok(change.rejected)
    }

    /// Goes as far towards the best chain as one batch reaches; false where it is the active one, or is left to the next start.
    pub(super) fn step(&mut self, change: &mut Change<'_>, now: u64) -> Result<bool, StorageError> {
        let shared = Arc::clone(&self.shared);
        let tree = shared.tree();
        let (old_tip, old_height) = (tree.tip().0, tree.tip().1.height);
        let best = tree.best_candidate();
        let Some(target) = best.filter(|best| *best != old_tip) else {
            return Ok(false);
        };
        let (disconnect, connect, fork_height) = tree.route(&target);
        // What somebody asked for is done when he is answered.
        let may_wait = !change.is_asked_for && disconnect.len() + connect.len() > 1;
        let gives_up = || may_wait && shared.is_ending.load(Ordering::Relaxed);
        let mut transition = Transition::new(&shared, &tree, &self.coins, shared.store.batch());
        let mut height = old_height;
        for hash in &disconnect {
            if gives_up() {
                return Ok(false);
            }
            transition.disconnect(hash)?;
            height -= 1;
            if transition.is_full() {
                break;
            }
        }
        let mut connected = 0;
        let mut outcome = Ok(());
        if height == fork_height {
            if let Some(pending) = change.pending {
                put_pending(transition.batch(), &tree, pending);
            }
            for hash in &connect {
                if gives_up() {
                    return Ok(false);
                }
                outcome = transition.connect(hash, change.fresh);
                if outcome.is_err() {
                    break;
                }
                connected += 1;
                if transition.is_full() {
                    break;
                }
            }
        }
        let connect = &connect[..connected];
        match outcome.and_then(|()| transition.verify()) {
            Ok(()) => {}
            Err(TransitionError::Storage(error)) => return Err(error),
            Err(TransitionError::Rule(bad, rule)) => {
                drop(transition);
                let fresh = change.fresh.map(|block| &**block.block());
                check_own_store(&shared.store, &tree, (&bad, &rule), fresh, &disconnect)?;
                drop(tree);
                // What is pending stays so: it is written with the change that comes instead, or without one.
                let is_new = change.fresh.is_some_and(|block| block.hash() == bad);
                self.reject(bad, &rule, is_new)?;
                change.rejected.push((bad, rule));
                // From here the way may lead back, or to a third branch.
                self.tell(change)?;
                return Ok(true);
            }
        }
        let tip = connect.last().copied().or_else(|| tree.active_at(height));
        let tip = tip.unwrap_or_default();
        let finished = transition.finish(&self.stats, &tip)?;
        let time = tree.get(&tip).map_or(0, |record| record.header.time);
        drop(tree);
        let (since, lowest) = change.since.unwrap_or((old_tip, old_height));
        change.since = Some((since, lowest.min(height)));
        change.went_back |= height < old_height;
        let is_followed = change.pending.is_some_and(|pending| pending.followed)
            || self.is_catching_up(time.into(), now);
        let may_wait = tip != target || (is_followed && !change.must_be_synced());
        let moved = disconnect.len() + connect.len();
        let durability = self.durability(u32::try_from(moved).unwrap_or(u32::MAX), may_wait);
        shared.store.commit(finished.batch, durability)?;
        // At once: until then, readers find disk and tree at odds.
        shared.tree_mut().set_active(height, connect);
        self.follow_coins(&finished.diff, time.into(), now);
        self.stats = finished.stats;
        change.kept = finished.kept;
        if height == fork_height {
            change.pending = None;
        }
        Ok(true)
    }

    /// Publishes events for everything written since the last publication: the disconnected blocks,
    /// the connected blocks, the reorg (if any) and the new tip.
    fn tell(&self, change: &mut Change<'_>) -> Result<(), StorageError> {
        let Some((old_tip, lowest)) = change.since.take() else {
            return Ok(());
        };
        let shared = &self.shared;
        let (fork, left, entered) = shared.tree().way_from(&old_tip, lowest);
        let block = |hash: &BlockHash| match change.kept.get(hash) {
            Some(block) => Ok(Arc::clone(block)),
            None => stored_block(&shared.store, hash).map(|block| Arc::clone(block.block())),
        };
        let count = |moved: &[BlockHash]| u32::try_from(moved.len()).expect("heights are 32-bit");
        let (disconnected, connected) = (count(&left), count(&entered));
        for (hash, below) in left.iter().rev().zip((0..disconnected).rev()) {
            self.publish(ChainEvent::Disconnected {
                hash: *hash,
                height: lowest + 1 + below,
                block: block(hash)?,
            });
        }
        for (hash, height) in entered.iter().zip(lowest + 1..) {
            self.publish(ChainEvent::Connected {
                hash: *hash,
                height,
                block: block(hash)?,
            });
        }
        let new_tip = self.stats.tip;
        if disconnected > 0 {
            self.publish(ChainEvent::Reorg {
                fork,
                fork_height: lowest,
                old_tip,
                new_tip,
                disconnected,
                connected,
            });
        }
        self.publish(ChainEvent::TipChanged {
            hash: new_tip,
            height: self.stats.height,
        });
        Ok(())
    }

    /// Applies a committed diff to the coin cache during IBD. After IBD the cache is not worth its
    /// memory and is cleared.
    pub(super) fn follow_coins(&mut self, diff: &UtxoDiff, block_time: u64, now: u64) {
        match self.is_catching_up(block_time, now) {
            true => self.coins.apply(diff),
            false => self.coins.clear(),
        }
    }

    /// Whether a block with this timestamp is old enough to count as IBD.
    pub(super) fn is_catching_up(&self, block_time: u64, now: u64) -> bool {
        let age = now.saturating_sub(block_time);
        age > CATCH_UP_SPACINGS * u64::from(self.shared.spec.target_spacing)
    }

    /// Decides whether a commit of `blocks` blocks is fsynced. With `may_defer` (more blocks
    /// follow, or IBD), only one commit per `SYNC_EVERY` blocks is.
    pub(super) fn durability(&mut self, blocks: u32, may_wait: bool) -> Durability {
        self.unsynced += blocks;
        if !self.sync_writes || (may_wait && self.unsynced < SYNC_EVERY) {
            return Durability::Buffered;
        }
        self.unsynced = 0;
        Durability::Synced
    }

    /// Whether there are committed blocks that [`Engine::sync`] still has to fsync.
    pub const fn has_unsynced(&self) -> bool {
        self.sync_writes && self.unsynced > 0
    }

    /// Fsyncs all commits so far.
    pub fn sync(&mut self) -> Result<(), StorageError> {
        self.shared.store.sync()?;
        self.unsynced = 0;
        Ok(())
    }

    /// Marks a block invalid and publishes its rejection. `is_new` means that it is the block being
    /// submitted.
    fn reject(
        &mut self,
        bad: BlockHash,
        rule: &RuleError,
        is_new: bool,
    ) -> Result<(), StorageError> {
        self.remember_invalid(&bad)?;
        // `accept_block` publishes the rejection of the block being submitted.
        if !is_new {
            self.publish(ChainEvent::Rejected {
                hash: bad,
                reason: format!("{}: {rule}", rule.reject_reason()),
            });
        }
        Ok(())
    }

    /// Persists the invalid flag of a block that is not on the active chain.
    pub(super) fn remember_invalid(&mut self, hash: &BlockHash) -> Result<(), StorageError> {
        self.shared.tree_mut().mark_invalid(hash);
        let mut batch = self.shared.store.batch();
        put_record(&mut batch, &self.shared.tree(), hash);
        self.shared.store.commit(batch, Durability::Buffered)
    }

    /// Marks a block invalid and disconnects it if it is on the active chain (`invalidateblock`).
    ///
    /// The flag and the block's disconnection share one batch, so a crash keeps both or neither.
    pub fn invalidate(&mut self, hash: &BlockHash, now: u64) -> Result<(), SubmitError> {
        let known = self.shared.tree().get(hash).map(|record| record.height);
        if known.is_none_or(|height| height == 0) {
            return Err(SubmitError::UnknownBlock(*hash));
        }
        self.shared.tree_mut().mark_invalid(hash);
        let mark = Pending {
            block: None,
            raw: Vec::new(),
            changed: vec![*hash],
            followed: false,
        };
        self.activate(Some(&mark), now)?;
        Ok(())
    }

    /// Clears the invalid flag of a block, its ancestors and its descendants (`reconsiderblock`).
    pub fn reconsider(&mut self, hash: &BlockHash, now: u64) -> Result<(), SubmitError> {
        let shared = Arc::clone(&self.shared);
        if shared.tree().get(hash).is_none() {
            return Err(SubmitError::UnknownBlock(*hash));
        }
        let mut failure = None;
        let mut stored = |hash: &BlockHash| match shared.store.raw_body(hash) {
            Ok(body) => body.is_some(),
            Err(error) => {
                failure = Some(error);
                false
            }
        };
        let changed = shared.tree_mut().clear_invalid(hash, &mut stored);
        // Do not record an unreadable body as missing: fail before anything is written.
        if let Some(error) = failure {
            return Err(error.into());
        }
        let marks = Pending {
            block: None,
            raw: Vec::new(),
            changed,
            followed: false,
        };
        self.activate(Some(&marks), now)?;
        Ok(())
    }

    /// Makes a block the tip, unless another chain has more work (`preciousblock`).
    pub fn prefer(&mut self, hash: &BlockHash, now: u64) -> Result<(), SubmitError> {
        if self.shared.tree().get(hash).is_none() {
            return Err(SubmitError::UnknownBlock(*hash));
        }
        let changed = self.shared.tree_mut().prefer(hash);
        let places = Pending {
            block: None,
            raw: Vec::new(),
            changed,
            followed: false,
        };
        self.activate(Some(&places), now)?;
        Ok(())
    }

    pub(super) fn publish(&self, event: ChainEvent) {
        self.shared.events.publish(Event::Chain(event));
    }

    /// Flushes the database before a graceful shutdown.
    pub fn flush(&self) -> Result<(), StorageError> {
        self.shared.store.flush()
    }
}

/// Adds the pending block body and header records to the batch.
fn put_pending(batch: &mut Batch<'_>, tree: &BlockTree, pending: &Pending) {
    if let Some(block) = &pending.block
        && let Some(record) = tree.get(&block.hash())
    {
        batch.put_body(&block.hash(), record.height, &pending.raw);
    }
    for hash in &pending.changed {
        put_record(batch, tree, hash);
    }
}

/// Adds the current block index record of `hash` to the batch.
fn put_record(batch: &mut Batch<'_>, tree: &BlockTree, hash: &BlockHash) {
    if let Some(record) = tree.get(hash) {
        batch.put_header(hash, record);
    }
}

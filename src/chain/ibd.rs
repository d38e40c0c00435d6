//! Batched block connection for initial block download (IBD) and imports.
//!
//! A series of blocks on the tip is staged in a [`Segment`]: their coins go into a UTXO diff,
//! and their scripts to the script pool. A segment is committed in one write batch when it is full
//! or no more blocks arrive. A second segment fills meanwhile, so that script verification overlaps
//! with disk writes. While the chain thread commits one segment, the thread `chain-batch` encodes
//! the next. A coin that is created and spent within one segment is never written.
//!
//! # Invariants
//! - A segment is a run of blocks on top of the active tip, so a crash leaves a prefix of the
//!   chain.
//! - A block is not visible before its segment is committed. Until then the block index has only
//!   its header, the submitter gets no response, and no `Connected` event is published.
//! - Committing a segment gives the same state as connecting its blocks one at a time. Forks and
//!   invalid blocks take the single-block path, after all segments are committed.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::thread;

use quarry_core::consensus::CheckedBlock;
use quarry_core::primitives::{BlockHash, BlockUndo, CoinStats, UtxoDiff};
use quarry_core::util::limits::small_in_unit_tests;

use super::block_index::BlockIndex;
use super::connect::{
    CoinsView, ConnectEffects, ConnectError, missing, put_connected, put_hints,
    validate_for_connect,
};
use super::engine::{BlockAccepted, Engine};
use super::error::SubmitError;
use super::handle::Reply;
use super::prepared::PreparedBlock;
use super::script_pool::{PendingScripts, Urgency};
use super::state::SharedState;
use crate::events::ChainEvent;
use crate::storage::{Batch, BodyState, Durability, HeaderRecord, StorageError};

/// Serialized size of the blocks at which a segment is committed. Larger segments avoid writing
/// more short-lived coins, but need about ten times their size in memory.
const SEGMENT_BYTES: usize = 500_000;
/// Number of coins spent or created at which a segment is committed. Each has three database
/// entries, and blocks of many outputs would otherwise need much more memory than their size says.
const SEGMENT_COINS: usize = 7_000;
/// Upper estimate of the size of a write batch per coin, with its index entries.
const BATCH_BYTES_PER_COIN: usize = 300;

/// Block count at which a segment is committed. Small in tests, so that they span several segments.
fn segment_blocks() -> usize {
    small_in_unit_tests(500, 3)
}

/// A block in a segment that is not committed yet.
struct Staged {
    block: PreparedBlock,
    checked: CheckedBlock,
    record: HeaderRecord,
    undo: BlockUndo,
    scripts: Option<PendingScripts>,
    reply: Reply<BlockAccepted>,
}

/// Consecutive blocks that are committed in one write batch.
#[derive(Default)]
struct Segment {
    diff: UtxoDiff,
    bytes: usize,
    coins: usize,
    blocks: Vec<Staged>,
}

/// A segment's write batch, which lacks only the signature hints, and the resulting statistics.
struct Encoded<'s> {
    batch: Batch<'s>,
    stats: CoinStats,
}

/// The uncommitted segments: one being filled, and at most one being verified.
pub(super) struct IbdPipeline<'s> {
    shared: &'s SharedState,
    /// A full segment that is waiting for script verification.
    full: Option<(Segment, Encoded<'s>)>,
    open: Segment,
}

/// A block handed back for the single-block path, with its response channel.
pub(super) type NotStaged = (PreparedBlock, Reply<BlockAccepted>);

impl Segment {
    fn is_full(&self) -> bool {
        self.blocks.len() >= segment_blocks()
            || self.bytes >= SEGMENT_BYTES
            || self.coins >= SEGMENT_COINS
    }

    /// An empty batch with room for this segment. The chain thread allocates all of them, because
    /// glibc would retain that much memory for each other thread.
    fn empty_batch<'s>(&self, shared: &'s SharedState) -> Batch<'s> {
        // Hints and undo data are smaller than their block.
        let capacity = 2 * self.bytes + self.coins * BATCH_BYTES_PER_COIN;
        let mut batch = shared.store.batch_with_capacity(capacity);
        let transactions = self.blocks.iter().map(|it| it.checked.txids().len());
        batch.reserve_indexes(self.coins, transactions.sum());
        batch
    }

    /// Encodes a segment that is not empty, on top of a UTXO set with the statistics `before`.
    fn encode<'s>(
        &mut self,
        mut batch: Batch<'s>,
        before: CoinStats,
    ) -> Result<Encoded<'s>, StorageError> {
        let (mut tip, mut height) = (before.tip, before.height);
        for staged in &mut self.blocks {
            (tip, height) = (staged.checked.hash(), staged.record.height);
            batch.put_body(&tip, height, &staged.block.take_raw());
            put_connected(&mut batch, &staged.checked, &staged.undo, &staged.record);
        }
        batch.encode_indexes();
        let stats = before.after(&self.diff, tip, height);
        let stats = stats.ok_or_else(|| missing("a consistent UTXO statistics record", &tip))?;
        batch.apply(&self.diff, &stats);
        Ok(Encoded { batch, stats })
    }

    /// Waits for the verification of the segment's scripts.
    fn has_valid_scripts(&self) -> bool {
        let mut scripts = self.blocks.iter().flat_map(|staged| &staged.scripts);
        scripts.all(|scripts| scripts.wait().is_ok())
    }

    /// Sends each submitter the result of the segment's commit, and returns that result.
    fn respond(self, written: Result<(), StorageError>) -> Result<(), StorageError> {
        // A submitter waits for its first block first, so in this order it wakes only once.
        for staged in self.blocks.into_iter().rev() {
            let height = staged.record.height;
            let result = written.clone().map(|()| BlockAccepted::NewTip { height });
            // The submitter may have dropped its receiver.
            let _ = staged.reply.send(result.map_err(SubmitError::from));
        }
        written
    }
}

impl<'s> IbdPipeline<'s> {
    pub(super) fn new(shared: &'s SharedState) -> Self {
        Self { shared, full: None, open: Segment::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.full.is_none() && self.open.blocks.is_empty()
    }

    /// Hash of the last staged block.
    pub(super) fn last(&self) -> Option<BlockHash> {
        let last = self.staged().next_back();
        last.map(|staged| staged.checked.hash())
    }

    fn staged(&self) -> impl DoubleEndedIterator<Item = &Staged> {
        let full = self.full.iter().flat_map(|(segment, _)| &segment.blocks);
        full.chain(&self.open.blocks)
    }

    /// Stages a block of a series. If it needs the single-block path, returns it and changes nothing.
    pub(crate) fn stage(
        &mut self,
        engine: &mut Engine,
        block: PreparedBlock,
        reply: Reply<BlockAccepted>,
        now: u64,
    ) -> Result<Option<NotStaged>, StorageError> {
        let (shared, mut block) = (self.shared, block.defer_sync());
        let block_index = shared.block_index();
        let Some((record, is_new)) = self.stageable_record(&block_index, &block, now) else {
            return Ok(Some((block, reply)));
        };
        let Ok(checked) = shared.check_body(&block_index, &mut block) else {
            return Ok(Some((block, reply)));
        };
        let changes: Vec<&UtxoDiff> = std::iter::once(&self.open.diff)
            .chain(self.full.as_ref().map(|(segment, _)| &segment.diff))
            .collect();
        let coins = CoinsView { changes: &changes, cache: &engine.coins, store: &shared.store };
        let validated = validate_for_connect(
            shared,
            &block_index,
            &checked,
            record.height,
            &coins,
            block.offered_hints(),
            Urgency::Batched,
        );
        let effects = match validated {
            Ok(effects) => effects,
            Err(ConnectError::Rule(..)) => return Ok(Some((block, reply))),
            Err(ConnectError::Storage(error)) => {
                let _ = reply.send(Err(error.clone().into()));
                return Err(error);
            }
        };
        drop(block_index);
        if is_new {
            self.insert_header(engine, &checked, &record);
        }
        let ConnectEffects { diff, undo, scripts } = effects;
        let record = HeaderRecord { tx_count: u32::try_from(checked.txids().len()).ok(), ..record };
        let segment = &mut self.open;
        segment.bytes += checked.encoded_len();
        segment.coins += diff.created().size_hint().0 + diff.spent().size_hint().0;
        segment.diff.merge(&diff);
        // The spent coins have just been looked up, so their entries are in the processor's cache.
        engine.coins.apply(&diff);
        segment.blocks.push(Staged { block, checked, record, undo, scripts, reply });
        if segment.is_full() {
            // In a batch with the next segment's checks, its last ones would delay its commit.
            shared.scripts.flush();
            self.advance(engine, now)?;
        }
        Ok(None)
    }

    /// Returns the block's future header record and whether the header is new. `None` if the block
    /// needs the single-block path.
    fn stageable_record(
        &self,
        block_index: &BlockIndex,
        block: &PreparedBlock,
        now: u64,
    ) -> Option<(HeaderRecord, bool)> {
        let header = &block.block().header;
        let hash = block.hash();
        let active = block_index.tip().0;
        let tip = self.last().unwrap_or(active);
        if header.prev_block != tip || block_index.best_candidate() != Some(active) {
            return None;
        }
        let (record, is_new) = match block_index.get_header(&hash, header) {
            Some(known) if block_index.awaits_body(&hash) => (known, false),
            Some(_) => return None,
            None => {
                let effects = self.shared.validate_header(block_index, header, &hash, now);
                (effects.ok()?, true)
            }
        };
        let received = block_index.next_received() + self.staged().count() as u64;
        let record = HeaderRecord { received: Some(received), ..record };
        Some((record, is_new))
    }

    /// Adds a header to the block index, as if it had been submitted without its body.
    fn insert_header(&self, engine: &Engine, checked: &CheckedBlock, record: &HeaderRecord) {
        let header_only = HeaderRecord {
            state: BodyState::HeaderOnly,
            received: None,
            tx_count: None,
            ..*record
        };
        if let Some(event) = self.shared.insert_header(checked.hash(), header_only) {
            engine.publish(event);
        }
    }

    /// Commits all staged blocks.
    pub(crate) fn commit_all(&mut self, engine: &mut Engine, now: u64) -> Result<(), StorageError> {
        while !self.is_empty() {
            self.advance(engine, now)?;
        }
        self.open = Segment::default();
        Ok(())
    }

    /// Commits the full segment, and puts the open one in its place. If a script of the full segment
    /// fails, all staged blocks are resubmitted one at a time.
    fn advance(&mut self, engine: &mut Engine, now: u64) -> Result<(), StorageError> {
        let (shared, mut open) = (self.shared, std::mem::take(&mut self.open));
        let mut next = None;
        if let Some((mut full, encoded)) = self.full.take() {
            let (batch, before) = (open.empty_batch(shared), encoded.stats);
            let written = thread::scope(|scope| {
                let thread = thread::Builder::new().name("chain-batch".into());
                let encoding = (!open.blocks.is_empty())
                    .then(|| thread.spawn_scoped(scope, || open.encode(batch, before)));
                let is_valid = full.has_valid_scripts();
                let written = is_valid.then(|| write(engine, encoded, &full.blocks));
                // Without a thread, the segment is encoded below.
                if let Some(Ok(encoding)) = encoding {
                    next = Some(encoding.join().unwrap_or_else(|panic| resume_unwind(panic)));
                }
                written
            });
            let Some(written) = written else {
                engine.coins.clear();
                full.blocks.extend(open.blocks);
                return resubmit_individually(engine, full.blocks, now);
            };
            // New tables of this size would cost a page fault for every fifty coins.
            self.open.diff = std::mem::take(&mut full.diff);
            self.open.diff.clear();
            full.respond(written)?;
        }
        if !open.blocks.is_empty() {
            match next.unwrap_or_else(|| open.encode(open.empty_batch(shared), engine.stats)) {
                Ok(encoded) => self.full = Some((open, encoded)),
                Err(error) => return open.respond(Err(error)),
            }
        }
        Ok(())
    }
}

/// Commits blocks whose scripts are verified and publishes their events. The caller responds to the
/// submitters.
fn write(engine: &mut Engine, encoded: Encoded<'_>, blocks: &[Staged]) -> Result<(), StorageError> {
    let shared = Arc::clone(engine.shared());
    let Encoded { mut batch, stats } = encoded;
    for staged in blocks {
        // The transactions stay out of the signature cache: these blocks are rarely disconnected.
        if let Some(scripts) = &staged.scripts {
            let (hash, height) = (staged.checked.hash(), staged.record.height);
            put_hints(&mut batch, &shared, &hash, height, scripts);
        }
    }
    let count = u32::try_from(blocks.len()).unwrap_or(u32::MAX);
    let durability = engine.durability(count, true);
    shared.store.commit(batch, durability)?;
    // Update the block index immediately: until then, it disagrees with the database.
    let mut block_index = shared.block_index_mut();
    let hashes: Vec<BlockHash> = blocks.iter().map(|staged| staged.checked.hash()).collect();
    for (hash, staged) in hashes.iter().zip(blocks) {
        block_index.body_stored(hash, staged.record.tx_count.unwrap_or(u32::MAX));
        let received = block_index.get(hash).and_then(|record| record.received);
        assert_eq!(
            received, staged.record.received,
            "no other block is accepted while blocks are staged"
        );
    }
    block_index.set_active(engine.stats.height, &hashes);
    shared.publish_view(&block_index);
    engine.stats = stats;
    shared.events.publish_connected(blocks.iter().map(|staged| {
        let height = staged.record.height;
        (staged.block.seen(height), height, staged.checked.clone())
    }));
    engine.publish(ChainEvent::TipChanged { hash: stats.tip, height: stats.height });
    // A reader of the new tip must find its events, or a wallet would pay from the old tip.
    drop(block_index);
    engine.archive_old_blocks()
}

/// Resubmits staged blocks through the single-block path.
fn resubmit_individually(
    engine: &mut Engine,
    blocks: Vec<Staged>,
    now: u64,
) -> Result<(), StorageError> {
    let shared = Arc::clone(engine.shared());
    // Their headers are in the block index but not on disk. Store them first, because a stored
    // header needs a stored parent.
    let mut batch = shared.store.batch();
    for staged in &blocks {
        let hash = staged.checked.hash();
        if let Some(record) = shared.block_index().get(&hash) {
            batch.put_header(&hash, &record);
        }
    }
    shared.store.commit(batch, Durability::Buffered)?;
    for staged in blocks {
        let result = engine.accept_block(staged.block, now);
        let failure = result.clone().err();
        let _ = staged.reply.send(result);
        if let Some(SubmitError::Storage(failure)) = failure {
            return Err(failure);
        }
    }
    Ok(())
}

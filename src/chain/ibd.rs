//! Batched block connection for initial block download (IBD) and imports.
//!
//! The *single-block path* is `Engine::accept_block`, which handles any block but commits each one
//! separately. A *series* is a run of blocks whose submitter has said that more will follow.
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
    CoinsView, ConnectEffects, ConnectError, changed_coin_count, missing, put_connected, put_hints,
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
/// entries, and blocks of many outputs would otherwise need much more memory than their size
/// suggests.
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
    /// The net change that the blocks make to the UTXO set.
    diff: UtxoDiff,
    /// Total serialized size of the blocks.
    bytes: usize,
    /// Sum of the coins that each block spends or creates.
    coins: usize,
    blocks: Vec<Staged>,
    /// The event for the last of these blocks that has become the best header. An event for each
    /// would wake all subscribers for every block.
    headers_advanced: Option<ChainEvent>,
}

/// A segment's write batch, and the UTXO set statistics after it. The batch lacks only the
/// signature hints, which are a result of script verification.
struct Encoded<'s> {
    batch: Batch<'s>,
    stats: CoinStats,
}

/// The header record that a block will have once it is committed.
struct StageableHeader {
    record: HeaderRecord,
    /// Whether the header still has to be added to the block index.
    is_new: bool,
}

/// The uncommitted segments: one being filled, and at most one being verified.
pub(super) struct IbdPipeline<'s> {
    shared: &'s SharedState,
    /// A full segment that is waiting for script verification.
    full: Option<(Segment, Encoded<'s>)>,
    /// The segment to which new blocks are added.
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

    /// Appends a block whose changes to the UTXO set are `diff`.
    fn push(&mut self, staged: Staged, diff: &UtxoDiff) {
        self.bytes += staged.checked.encoded_len();
        self.coins += changed_coin_count(diff);
        self.diff.merge(diff);
        self.blocks.push(staged);
    }

    /// An empty batch with capacity for this segment. Call it on the chain thread, because glibc
    /// would retain that much memory for each thread that allocates a batch.
    fn empty_batch<'s>(&self, shared: &'s SharedState) -> Batch<'s> {
        // Hints and undo data are smaller than their block.
        let capacity = 2 * self.bytes + self.coins * BATCH_BYTES_PER_COIN;
        let mut batch = shared.store.batch_with_capacity(capacity);
        let tx_count = self.blocks.iter().map(|staged| staged.checked.txids().len()).sum();
        batch.reserve_indexes(self.coins, tx_count);
        batch
    }

    /// Encodes a segment that is not empty, on top of a UTXO set with the statistics `before`.
    fn encode<'s>(
        &mut self,
        mut batch: Batch<'s>,
        before: CoinStats,
    ) -> Result<Encoded<'s>, StorageError> {
        let mut tip = before.tip;
        let mut height = before.height;
        for staged in &mut self.blocks {
            tip = staged.checked.hash();
            height = staged.record.height;
            batch.put_body(&tip, height, &staged.block.take_raw());
            put_connected(&mut batch, &staged.checked, &staged.undo, &staged.record);
        }
        batch.encode_indexes();
        let stats = before
            .after(&self.diff, tip, height)
            .ok_or_else(|| missing("a consistent UTXO statistics record", &tip))?;
        batch.apply(&self.diff, &stats);
        Ok(Encoded { batch, stats })
    }

    /// Encodes the segment on the thread `chain-batch`, while this thread runs `work`. Returns both
    /// results. The first is `None` if the segment is empty or the thread cannot be spawned.
    fn encode_during<'s, T>(
        &mut self,
        batch: Batch<'s>,
        before: CoinStats,
        work: impl FnOnce() -> T,
    ) -> (Option<Result<Encoded<'s>, StorageError>>, T) {
        if self.blocks.is_empty() {
            return (None, work());
        }
        thread::scope(|scope| {
            let encoder = thread::Builder::new()
                .name("chain-batch".into())
                .spawn_scoped(scope, || self.encode(batch, before));
            let output = work();
            let encoded = match encoder {
                Ok(encoder) => Some(encoder.join().unwrap_or_else(|panic| resume_unwind(panic))),
                Err(_) => None,
            };
            (encoded, output)
        })
    }

    /// Waits for the verification of the segment's scripts.
    fn has_valid_scripts(&self) -> bool {
        self.blocks.iter().flat_map(|staged| &staged.scripts).all(|scripts| scripts.wait().is_ok())
    }

    /// Sends each submitter the result of the segment's commit, and returns that result.
    fn respond(self, written: Result<(), StorageError>) -> Result<(), StorageError> {
        // A submitter waits for its blocks in order. Responding in reverse wakes it only once.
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
        self.staged().next_back().map(|staged| staged.checked.hash())
    }

    fn staged(&self) -> impl DoubleEndedIterator<Item = &Staged> {
        let full = self.full.iter().flat_map(|(segment, _)| &segment.blocks);
        full.chain(&self.open.blocks)
    }

    /// Stages a block of a series. If it needs the single-block path, returns it and changes
    /// nothing.
    pub(super) fn stage(
        &mut self,
        engine: &mut Engine,
        block: PreparedBlock,
        reply: Reply<BlockAccepted>,
        now: u64,
    ) -> Result<Option<NotStaged>, StorageError> {
        let shared = self.shared;
        let mut block = block.defer_sync();
        let block_index = shared.block_index();
        let Some(StageableHeader { record, is_new }) =
            self.stageable_header(&block_index, &block, now)
        else {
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
        let ConnectEffects { diff, undo, scripts } = match validated {
            Ok(effects) => effects,
            Err(ConnectError::Rule(..)) => return Ok(Some((block, reply))),
            Err(ConnectError::Storage(error)) => {
                let _ = reply.send(Err(error.clone().into()));
                return Err(error);
            }
        };
        drop(block_index);

        if is_new {
            self.insert_header(&checked, &record);
        }
        let record = HeaderRecord { tx_count: u32::try_from(checked.txids().len()).ok(), ..record };
        self.open.push(Staged { block, checked, record, undo, scripts, reply }, &diff);
        // The spent coins have just been looked up, so their entries are in the CPU cache.
        engine.coins.apply(&diff);

        if self.open.is_full() {
            // Start the segment's last script checks now. If they waited to share a batch with
            // those of the next segment, they would delay this segment's commit.
            shared.scripts.flush();
            self.advance(engine, now)?;
        }
        Ok(None)
    }

    /// Checks that a block's header is valid and extends the staged blocks, and that no other tip
    /// change is due. Returns `None` if the block needs the single-block path, which also reports
    /// any error.
    fn stageable_header(
        &self,
        block_index: &BlockIndex,
        block: &PreparedBlock,
        now: u64,
    ) -> Option<StageableHeader> {
        let header = &block.block().header;
        let hash = block.hash();
        let active_tip = block_index.tip_hash();
        let staged_tip = self.last().unwrap_or(active_tip);
        if header.prev_block != staged_tip || block_index.best_candidate() != Some(active_tip) {
            return None;
        }
        let (record, is_new) = match block_index.get_header(&hash, header) {
            Some(record) if block_index.awaits_body(&hash) => (record, false),
            Some(_) => return None,
            None => {
                let record = self.shared.validate_header(block_index, header, &hash, now).ok()?;
                (record, true)
            }
        };
        // Predict the sequence number that the commit will assign: each staged block takes one
        // first.
        let received = block_index.next_received() + self.staged().count() as u64;
        let record = HeaderRecord { received: Some(received), ..record };
        Some(StageableHeader { record, is_new })
    }

    /// Adds a header to the block index, as if it had been submitted without its body.
    fn insert_header(&mut self, checked: &CheckedBlock, record: &HeaderRecord) {
        let header_only = HeaderRecord {
            state: BodyState::HeaderOnly,
            received: None,
            tx_count: None,
            ..*record
        };
        if let Some(event) = self.shared.insert_header(checked.hash(), header_only) {
            self.open.headers_advanced = Some(event);
        }
    }

    /// Commits all staged blocks.
    pub(super) fn commit_all(&mut self, engine: &mut Engine, now: u64) -> Result<(), StorageError> {
        while !self.is_empty() {
            self.advance(engine, now)?;
        }
        self.open = Segment::default();
        Ok(())
    }

    /// Commits the full segment, and puts the open one in its place. If a script of the full
    /// segment fails, all staged blocks are resubmitted one at a time.
    fn advance(&mut self, engine: &mut Engine, now: u64) -> Result<(), StorageError> {
        let shared = self.shared;
        let mut open = std::mem::take(&mut self.open);
        if let Some(event) = open.headers_advanced.take() {
            engine.publish(event);
        }
        let mut encoded_open = None;
        if let Some((mut full, encoded_full)) = self.full.take() {
            let batch = open.empty_batch(shared);
            // `written` is the result of the commit, or `None` if a script is invalid.
            let (encoded, written) = open.encode_during(batch, encoded_full.stats, || {
                if full.has_valid_scripts() {
                    Some(commit_blocks(engine, encoded_full, &full.blocks))
                } else {
                    None
                }
            });
            encoded_open = encoded;
            let Some(written) = written else {
                // The cache holds coins of the staged blocks, which will not be committed as
                // staged.
                engine.coins.clear();
                full.blocks.extend(open.blocks);
                return resubmit_individually(engine, full.blocks, now);
            };
            // Reuse the diff's hash tables: new ones would cost a page fault for every fifty coins.
            self.open.diff = std::mem::take(&mut full.diff);
            self.open.diff.clear();
            full.respond(written)?;
        }

        if !open.blocks.is_empty() {
            // Encode on this thread if there was no commit to overlap with, or no second thread.
            let encoded_open =
                encoded_open.unwrap_or_else(|| open.encode(open.empty_batch(shared), engine.stats));
            match encoded_open {
                Ok(encoded) => self.full = Some((open, encoded)),
                Err(error) => return open.respond(Err(error)),
            }
        }
        Ok(())
    }
}

/// Commits blocks whose scripts are verified and publishes their events. The caller responds to the
/// submitters.
fn commit_blocks(
    engine: &mut Engine,
    encoded: Encoded<'_>,
    blocks: &[Staged],
) -> Result<(), StorageError> {
    let shared = Arc::clone(engine.shared());
    let Encoded { mut batch, stats } = encoded;
    for staged in blocks {
        // The transactions stay out of the signature cache: these blocks are rarely disconnected.
        if let Some(scripts) = &staged.scripts {
            put_hints(&mut batch, &shared, &staged.checked.hash(), staged.record.height, scripts);
        }
    }
    let count = u32::try_from(blocks.len()).unwrap_or(u32::MAX);
    let may_defer_sync = true;
    let durability = engine.durability(count, may_defer_sync);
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

    // Publish before releasing the lock. A reader that sees the new tip must find its events, or a
    // wallet would pay from the old tip.
    let connected = blocks
        .iter()
        .map(|staged| (staged.block.seen(staged.record.height), staged.checked.clone()));
    shared.events.publish_connected(connected);
    engine.publish(ChainEvent::TipChanged { hash: stats.tip, height: stats.height });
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
    // The headers are in the block index but not on disk. Store them first, because a stored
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

//! The chain engine: validates and stores headers and blocks. It is synchronous and takes the
//! current time as an argument.
//!
//! Old blocks of the active chain are *archived*: their headers leave the block index's memory, and
//! are read from the database on demand.

use std::sync::Arc;

use quarry_core::consensus::{BlockValidationResult, ChainSpec, CheckedBlock};
use quarry_core::primitives::{Block, BlockHash, BlockHeader, CoinStats, Encode, Work};

use super::archive::{self, Archive};
use super::block_index::{BlockIndex, LoadError};
use super::coin_cache::CoinCache;
use super::connect::{ChainUpdate, ConnectError, NewBlock};
use super::error::{ChainError, SubmitError};
use super::prepared::PreparedBlock;
use super::state::{SharedState, check_known_header};
use super::verify::startup;
use crate::events::{BlockSeen, ChainEvent, Event, EventLog};
use crate::storage::{Batch, BodyState, Durability, HeaderRecord, StorageError, Store};

/// The result of accepting a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BlockAccepted {
    /// The block is on the active chain: it is the new tip or an ancestor of it.
    NewTip {
        /// Height of the block.
        height: u32,
    },
    /// The block is stored but not active. Its branch has less work, lost a tie or lacks bodies, or
    /// the node is shutting down and left the reorg to the next startup.
    SideBranch {
        /// Height of the block.
        height: u32,
    },
    /// The block was already stored.
    AlreadyKnown,
}

/// The result of accepting headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeadersAccepted {
    /// Number of headers that were not known before.
    pub new: usize,
}

/// Block index changes that are not on disk yet. They are committed together with the tip change
/// that they cause.
pub(super) struct PendingWrite {
    /// The newly submitted block, if any.
    pub block: Option<NewBlock>,
    /// The serialization of `block`.
    pub raw: Vec<u8>,
    /// Blocks whose header records must be written.
    pub changed: Vec<BlockHash>,
    /// Whether `block` is one of a series; see [`PreparedBlock::defer_sync`].
    pub expects_more: bool,
    /// The announcement of `block`, published once it is on disk.
    pub seen: Option<BlockSeen>,
}

impl PendingWrite {
    /// A change of header records only.
    pub(super) const fn of_records(changed: Vec<BlockHash>) -> Self {
        Self { block: None, raw: Vec::new(), changed, expects_more: false, seen: None }
    }
}

/// The only writer of the block index and the database.
pub(super) struct Engine {
    pub(super) shared: Arc<SharedState>,
    /// The UTXO set statistics of the last commit, which also name the tip and its height.
    pub(super) stats: CoinStats,
    pub(super) coins: CoinCache,
    /// Whether commits are fsynced at all.
    pub(super) sync_writes: bool,
    /// Number of blocks committed since the last fsync.
    pub(super) unsynced_blocks: u32,
    /// Number of archived blocks, which is also the lowest height that is not archived.
    pub(super) archived_count: u32,
}

impl Engine {
    /// Loads the block index, connects the genesis block in a new database, and completes any tip
    /// change that a crash interrupted.
    pub(super) fn open(
        store: Store,
        spec: Arc<ChainSpec>,
        events: EventLog,
        sync_writes: bool,
    ) -> Result<Self, ChainError> {
        let genesis = spec.genesis_block();
        let genesis_hash = genesis.hash();
        let is_new = store.headers().next().is_none();
        let stats = if is_new {
            startup::check_is_new(&store)?
        } else {
            startup::check_tip(&store, &genesis_hash)?
        };

        // After an upgrade, this archives nearly the whole chain.
        let archived_count = archive::extend(&store, store.archived_count()?, stats.height)?;
        let records = if is_new {
            vec![(genesis_hash, genesis_record(&genesis))]
        } else {
            store.unarchived_headers()?
        };
        let store = Arc::new(store);
        let block_index = load_block_index(&store, genesis_hash, archived_count, records)?;

        let shared =
            SharedState::new(spec, store, block_index, events).map_err(ChainError::Thread)?;
        let shared = Arc::new(shared);
        let mut engine = Self {
            shared,
            stats,
            coins: CoinCache::default(),
            sync_writes,
            unsynced_blocks: 0,
            archived_count,
        };
        if is_new {
            engine.write_genesis(genesis, genesis_hash)?;
        } else {
            engine.resume()?;
        }
        engine.shared.publish_view(&engine.shared.block_index());
        Ok(engine)
    }

    /// Restores the stored active chain, and moves the tip on to the best chain.
    fn resume(&mut self) -> Result<(), ChainError> {
        let tip = self.stats.tip;
        if !self.shared.block_index_mut().restore_active(&tip) {
            return Err(ChainError::Damaged(format!("blocks below the tip {tip} are missing")));
        }
        self.activate(None)?;
        // Old side branches that a change has loaded would otherwise stay in memory until more
        // blocks are archived.
        self.shared.block_index_mut().evict(self.archived_count)?;
        Ok(())
    }

    pub(super) const fn shared(&self) -> &Arc<SharedState> {
        &self.shared
    }

    /// Archives the blocks that have become old. No tip change may be in progress.
    pub(super) fn archive_old_blocks(&mut self) -> Result<(), StorageError> {
        let archived_count =
            archive::extend(&self.shared.store, self.archived_count, self.stats.height)?;
        let has_grown = archived_count > self.archived_count;
        self.archived_count = archived_count;
        if has_grown {
            self.shared.block_index_mut().evict(archived_count)?;
        }
        Ok(())
    }

    /// Stores and connects the genesis block in a new database.
    fn write_genesis(&mut self, genesis: Block, hash: BlockHash) -> Result<(), ChainError> {
        let shared = Arc::clone(&self.shared);
        let mut batch = shared.store.batch();
        batch.put_header(&hash, &genesis_record(&genesis));
        batch.put_body(&hash, 0, &genesis.to_bytes());

        let block = CheckedBlock::trusted(Arc::new(genesis), hash);
        let block_index = shared.block_index();
        let mut update = ChainUpdate::new(&shared, &block_index, &self.coins, batch);
        let connected = update.connect(&hash, Some(&NewBlock { block, hints: None }));
        match connected.and_then(|()| update.verify()) {
            Ok(()) => {}
            Err(ConnectError::Storage(error)) => return Err(error.into()),
            Err(ConnectError::Rule(_, rule)) => {
                return Err(ChainError::Damaged(format!(
                    "the chain spec's genesis block is invalid: {rule}"
                )));
            }
        }

        let finished = update.finish(&self.stats, &hash)?;
        shared.store.commit(finished.batch, Durability::Synced)?;
        // Give every column family an SST file: RocksDB's repair finds column families only through
        // their SST files.
        shared.store.flush()?;
        self.stats = finished.stats;
        Ok(())
    }

    /// Accepts headers in order, stopping at the first invalid one. Each needs a known parent.
    pub(super) fn accept_headers(
        &mut self,
        headers: &[BlockHeader],
        now: u64,
    ) -> Result<HeadersAccepted, SubmitError> {
        let shared = Arc::clone(&self.shared);
        let mut batch = shared.store.batch();
        let mut new_count = 0;
        let mut outcome = Ok(());
        let old_best_work = shared.block_index().best_header_record().chainwork;
        for header in headers {
            match self.accept_header(&mut batch, header, now) {
                Ok(is_new) => new_count += usize::from(is_new),
                Err(error) => {
                    outcome = Err(error);
                    break;
                }
            }
        }

        // A rejection must not blame the sender for a header that this node cannot read.
        shared.store.check_readable()?;
        if new_count > 0 {
            // No fsync: headers are cheap to download again.
            shared.store.commit(batch, Durability::Buffered)?;
        }
        let best = *shared.block_index().best_header_record();
        if best.chainwork > old_best_work {
            self.publish(ChainEvent::HeadersAdvanced { height: best.height });
        }
        outcome.map(|()| HeadersAccepted { new: new_count })
    }

    /// Validates a header, and adds it to the block index and to `batch`. Returns `false` if the
    /// header was already known.
    fn accept_header(
        &self,
        batch: &mut Batch<'_>,
        header: &BlockHeader,
        now: u64,
    ) -> Result<bool, SubmitError> {
        let hash = header.hash();
        let block_index = self.shared.block_index();
        if block_index.get_header(&hash, header).is_some() {
            check_known_header(&block_index, &hash)?;
            return Ok(false);
        }
        let record = self.shared.validate_header(&block_index, header, &hash, now)?;
        drop(block_index);

        batch.put_header(&hash, &record);
        // The active block at an archived height is known already, so this header is on a side
        // branch. Startup finds such headers only through the list of side branches.
        if record.height < self.archived_count {
            batch.put_side(&hash, record.height);
        }
        self.shared.block_index_mut().insert(hash, record);
        Ok(true)
    }

    /// Accepts a block whose parent header is known, and activates its chain if that is the best.
    /// A block that extends the tip is durable only after [`Engine::sync`].
    pub(super) fn accept_block(
        &mut self,
        block: PreparedBlock,
        now: u64,
    ) -> Result<BlockAccepted, SubmitError> {
        let hash = block.hash();
        let result = self.process_block(block, &hash, now);
        if let Err(SubmitError::Invalid(rule)) = &result {
            self.publish_rejection(hash, rule);
        }
        result
    }

    /// Accepts the header of a new child of the tip whose body is certain to be stored. The header
    /// then shares the body's write, and its event shares the body's wakeup of the subscribers.
    /// Returns `false`, without a change, for any other block.
    fn accept_header_with_body(&self, block: &mut PreparedBlock, now: u64) -> bool {
        let shared = &self.shared;
        let header = block.block().header;
        let hash = block.hash();
        let block_index = shared.block_index();
        if header.prev_block == self.stats.tip
            && block_index.get_header(&hash, &header).is_none()
            && let Ok(record) = shared.validate_header(&block_index, &header, &hash, now)
            && shared.check_body(&block_index, block).is_ok()
        {
            drop(block_index);
            if let Some(event) = shared.insert_header(hash, record) {
                shared.events.publish_with_next(Event::Chain(event));
            }
            return true;
        }
        false
    }

    /// Validates the header and the body, records the body in the block index, and moves the tip to
    /// the best chain. The activation writes the body, whether or not the block becomes active.
    fn process_block(
        &mut self,
        mut block: PreparedBlock,
        hash: &BlockHash,
        now: u64,
    ) -> Result<BlockAccepted, SubmitError> {
        let shared = Arc::clone(&self.shared);
        if shared.block_index().has_body(hash) {
            check_known_header(&shared.block_index(), hash)?;
            return Ok(BlockAccepted::AlreadyKnown);
        }

        let is_header_accepted = self.accept_header_with_body(&mut block, now);
        if !is_header_accepted {
            self.accept_headers(&[block.block().header], now)?;
        }
        // A separate statement releases the read lock before `persist_invalid` takes the write
        // lock.
        let body_check = shared.check_body(&shared.block_index(), &mut block);
        let checked = match body_check {
            Ok(checked) => checked,
            Err(rule) => {
                // A mutated body says nothing about the real block, so it does not mark the header.
                if rule.validation_result() == BlockValidationResult::Invalid {
                    self.persist_invalid(hash)?;
                }
                return Err(rule.into());
            }
        };

        let tx_count = u32::try_from(checked.txids().len()).unwrap_or(u32::MAX);
        let mut changed = shared.block_index_mut().body_stored(hash, tx_count);
        // `body_stored` omits the block if an ancestor's body is missing, but its record has
        // changed.
        if !changed.contains(hash) {
            changed.push(*hash);
        }
        let height = shared.block_index().get(hash).map_or(0, |record| record.height);
        let pending = PendingWrite {
            seen: Some(block.seen(height)),
            block: Some(NewBlock { block: checked, hints: block.offered_hints().cloned() }),
            expects_more: block.is_sync_deferred(),
            raw: block.take_raw(),
            changed,
        };

        let rejected = self.activate(Some(&pending))?;
        if let Some((_, rule)) = rejected.into_iter().find(|(invalid, _)| invalid == hash) {
            return Err(SubmitError::Invalid(rule));
        }
        let block_index = shared.block_index();
        check_known_header(&block_index, hash)?;
        if block_index.is_active(hash) {
            Ok(BlockAccepted::NewTip { height })
        } else {
            Ok(BlockAccepted::SideBranch { height })
        }
    }
}

fn load_block_index(
    store: &Arc<Store>,
    genesis_hash: BlockHash,
    archived_count: u32,
    records: Vec<(BlockHash, HeaderRecord)>,
) -> Result<BlockIndex, ChainError> {
    let archive = Archive::new(Arc::clone(store));
    let loaded = BlockIndex::load(genesis_hash, archive, archived_count, records);
    // Report a read failure first, because it makes a header look unconnected.
    store.check_readable()?;
    loaded.map_err(|error| match error {
        LoadError::UnreadableArchive => {
            ChainError::Damaged("the archived headers cannot be read".into())
        }
        LoadError::UnconnectedHeader(hash) => {
            ChainError::Damaged(format!("header {hash} does not connect to its parent"))
        }
    })
}

fn genesis_record(genesis: &Block) -> HeaderRecord {
    let target = genesis.header.bits.to_target();
    HeaderRecord {
        header: genesis.header,
        height: 0,
        chainwork: target.map_or(Work::ZERO, |target| target.work()),
        base: genesis.header.bits,
        latest_time: genesis.header.time,
        state: BodyState::Connected,
        received: Some(0),
        tx_count: u32::try_from(genesis.transactions.len()).ok(),
    }
}

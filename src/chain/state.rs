//! State shared by the engine and its readers, and the header and body checks that depend on the
//! block index.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use quarry_core::consensus::{
    ChainSpec, CheckedBlock, ParentContext, RuleError, check_block_contextual,
    check_header_context_free, check_header_contextual, required_bits,
};
use quarry_core::primitives::{BlockHash, BlockHeader, Work};
use quarry_core::util::sync::lock;
use tokio::sync::watch;

use super::block_index::BlockIndex;
use super::error::SubmitError;
use super::prepared::PreparedBlock;
use super::script_pool::ScriptPool;
use super::signature_cache::SignatureCache;
use super::view::View;
use crate::events::{ChainEvent, EventLog};
use crate::storage::{BodyState, HeaderRecord, Store};

/// The block index, database, event log and caches of an open chain.
pub(super) struct SharedState {
    pub spec: Arc<ChainSpec>,
    pub store: Arc<Store>,
    block_index: RwLock<BlockIndex>,
    /// The database snapshot that consistent queries read. It is normally at the tip, but stays
    /// behind while a large reorg passes through chains with less work.
    view: Mutex<Arc<View>>,
    pub events: EventLog,
    pub signatures: Arc<SignatureCache>,
    pub scripts: ScriptPool,
    /// Set at shutdown: multi-block tip changes are then neither started nor continued.
    pub is_shutting_down: AtomicBool,
    /// Counts the calls of `invalidateblock` and `reconsiderblock`.
    pub manual_validity_changes: AtomicU64,
    /// Counts the commits that have stored a block without connecting it.
    pub side_commits: AtomicU64,
    /// The latest block that `offer_new_block` has offered for announcement to peers.
    pub new_block: watch::Sender<Option<Arc<CheckedBlock>>>,
}

impl SharedState {
    /// Creates the state and starts the script verification threads. Fails if they cannot be
    /// spawned.
    pub(super) fn new(
        spec: Arc<ChainSpec>,
        store: Arc<Store>,
        block_index: BlockIndex,
        events: EventLog,
    ) -> std::io::Result<Self> {
        Ok(Self {
            view: Mutex::new(View::new(&store, &block_index)),
            block_index: RwLock::new(block_index),
            signatures: Arc::default(),
            scripts: ScriptPool::start()?,
            is_shutting_down: AtomicBool::new(false),
            manual_validity_changes: AtomicU64::new(0),
            side_commits: AtomicU64::new(0),
            new_block: watch::Sender::default(),
            spec,
            store,
            events,
        })
    }

    /// Locks the block index for reading. Readers must hold this lock only for lookups, never while
    /// waiting or reading a block.
    pub(super) fn block_index(&self) -> RwLockReadGuard<'_, BlockIndex> {
        self.block_index.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn block_index_mut(&self) -> RwLockWriteGuard<'_, BlockIndex> {
        self.block_index.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn view(&self) -> Arc<View> {
        Arc::clone(&lock(&self.view))
    }

    /// Moves the view to the tip. Call it while holding the write lock that has moved the tip, so
    /// that readers find the new tip in both the block index and the view, or in neither.
    pub(super) fn publish_view(&self, block_index: &BlockIndex) {
        let new_view = View::new(&self.store, block_index);
        // Drop the old view after the lock: releasing its snapshot takes RocksDB's mutex, for which
        // readers must not wait.
        let _old_view = std::mem::replace(&mut *lock(&self.view), new_view);
    }

    /// Validates a header without storing it, to decide whether its block may be relayed.
    pub(super) fn check_header(&self, header: &BlockHeader, now: u64) -> Result<(), SubmitError> {
        let hash = header.hash();
        let block_index = self.block_index();
        if block_index.get(&hash).is_some() {
            return check_known_header(&block_index, &hash);
        }
        self.validate_header(&block_index, header, &hash, now).map(|_| ())
    }

    /// Checks all rules for a new header, and returns its block index record. Stores nothing. `now`
    /// is the Unix time in seconds.
    pub(super) fn validate_header(
        &self,
        block_index: &BlockIndex,
        header: &BlockHeader,
        hash: &BlockHash,
        now: u64,
    ) -> Result<HeaderRecord, SubmitError> {
        let spec = &self.spec;
        // Check the proof of work first, so that reaching the later checks is costly for an
        // attacker.
        check_header_context_free(spec, header, hash)?;
        let parent = header.prev_block;
        let context =
            block_index.parent_context(&parent).ok_or(SubmitError::UnknownParent(parent))?;
        if block_index.is_invalid(&parent) {
            return Err(SubmitError::InvalidParent(parent));
        }
        check_header_contextual(spec, header, &context, now)?;
        let parent_work = block_index.get(&parent).map_or(Work::ZERO, |record| record.chainwork);
        header_record(spec, header, &context, parent_work)
    }

    /// Adds a valid header to the block index, and returns the event for it if it is the best one.
    pub(super) fn insert_header(
        &self,
        hash: BlockHash,
        record: HeaderRecord,
    ) -> Option<ChainEvent> {
        let mut block_index = self.block_index_mut();
        let old_best_work = block_index.best_header_record().chainwork;
        block_index.insert(hash, record);
        let has_advanced = block_index.best_header_record().chainwork > old_best_work;
        has_advanced.then_some(ChainEvent::HeadersAdvanced { height: record.height })
    }

    /// Offers a block for announcement if it extends the tip, and passes all checks that do not
    /// need the UTXO set (Bitcoin Core's `NewPoWValidBlock`). As in Core, only the first such child
    /// of a parent is offered.
    pub(super) fn offer_new_block(&self, block: &mut PreparedBlock, now: u64) {
        let header = block.block().header;
        // The first call of `block.check` hashes the block, so make it before locking the block
        // index.
        let is_candidate = !block.is_sync_deferred()
            && header.prev_block == self.view().tip.hash
            && self.check_header(&header, now).is_ok()
            && block.check(&self.spec).is_ok();
        if is_candidate && let Ok(checked) = self.check_body(&self.block_index(), block) {
            self.new_block.send_if_modified(|latest| {
                let latest_parent =
                    latest.as_ref().map(|offered| offered.block().header.prev_block);
                let is_first_child = latest_parent != Some(header.prev_block);
                if is_first_child {
                    *latest = Some(Arc::new(checked));
                }
                is_first_child
            });
        }
    }

    /// Runs the block checks that do not need the UTXO set. The header must be validated already.
    pub(super) fn check_body(
        &self,
        block_index: &BlockIndex,
        block: &mut PreparedBlock,
    ) -> Result<CheckedBlock, RuleError> {
        let checked = block.check(&self.spec)?;
        let context = block_index
            .parent_context(&block.block().header.prev_block)
            .expect("the parent of a validated header is known");
        check_block_contextual(&checked, context.height + 1, context.median_time_past)?;
        Ok(checked)
    }
}

/// Fails if a known header is marked invalid or descends from an invalid block.
pub(super) fn check_known_header(
    block_index: &BlockIndex,
    hash: &BlockHash,
) -> Result<(), SubmitError> {
    match block_index.get(hash) {
        Some(record) if record.state == BodyState::Invalid => Err(SubmitError::KnownInvalid(*hash)),
        Some(record) if block_index.is_invalid(hash) => {
            Err(SubmitError::InvalidParent(record.header.prev_block))
        }
        _ => Ok(()),
    }
}

/// Builds the block index record of a valid header.
fn header_record(
    spec: &ChainSpec,
    header: &BlockHeader,
    parent: &ParentContext,
    parent_work: Work,
) -> Result<HeaderRecord, SubmitError> {
    let bits = header.bits;
    let target = bits.to_target().map_err(|reason| RuleError::TargetInvalid { bits, reason })?;
    Ok(HeaderRecord {
        header: *header,
        height: parent.height + 1,
        chainwork: parent_work
            .checked_add(target.work())
            .expect("no chain can hold 2^256 hashes of work"),
        base: required_bits(spec, parent, header.time).base,
        latest_time: parent.latest_time.max(header.time),
        state: BodyState::HeaderOnly,
        received: None,
        tx_count: None,
    })
}

//! Reindexing: rebuilds the chain from the headers and bodies of a possibly corrupt database.
//!
//! Headers and bodies can be verified by their hashes, and all other data derives from them. They
//! are read, skipping unreadable ranges, and fed to a new engine in another directory. That engine
//! validates everything again, including proof of work and signatures. Blocks that were marked
//! invalid, manually or because of corruption, are revalidated too.
//!
//! # Invariants
//! - The source database is not modified.
//! - The target is always a consistent chain. An interrupted reindex resumes when it is called
//!   again with the same directories, and skips the blocks already stored.
//! - Interruptions do not affect the result. The source's active chain is imported first, so that
//!   it wins its ties again.

mod source;

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{BlockHash, BlockHeader, CoinStats, unix_now};
use source::SourceIndex;
use tokio::sync::oneshot;

use super::engine::{BlockAccepted, Engine};
use super::error::{ChainError, SubmitError};
use super::ibd::IbdPipeline;
use super::prepared::PreparedBlock;
use super::writer::to_chain_error;
use crate::events::EventLog;
use crate::storage::{BodyState, SCHEMA_VERSION, StorageError, Store};

/// Number of headers accepted per write batch.
const HEADERS_PER_BATCH: usize = 500;

/// Selects the blocks to import from the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BlockSelection {
    /// All indexed blocks, including side branches.
    Indexed,
    /// All indexed blocks, and the bodies that no index refers to, which a full scan finds. For
    /// databases that may have lost whole files.
    Scanned,
    /// Only the active chain.
    Active,
}

/// Summary of a completed reindex.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reindexed {
    /// UTXO set statistics at the new tip.
    pub stats: CoinStats,
    /// The source's tip height according to its height index or UTXO set statistics, if readable.
    pub old_height: Option<u32>,
    /// Number of blocks in the new database.
    pub blocks: u64,
    /// Number of blocks whose stored bodies are missing or corrupt.
    pub damaged: u64,
    /// Number of blocks that violate a consensus rule.
    pub invalid: u64,
    /// Number of intact blocks skipped because an ancestor is missing.
    pub above_gap: u64,
    /// Number of unreadable key ranges in the source.
    pub unreadable: u64,
}

impl Reindexed {
    /// Whether the source contained no blocks.
    pub fn source_was_empty(&self) -> bool {
        self.blocks == 0 && self.old_height.is_none()
    }

    /// Whether all stored blocks were recovered and the new chain is at least as high as the old
    /// one.
    pub fn is_complete(&self) -> bool {
        let all_recovered = self.damaged == 0 && self.above_gap == 0 && self.unreadable == 0;
        all_recovered && self.old_height.is_none_or(|old| old <= self.stats.height)
    }
}

/// How a reindex ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// All blocks were processed.
    Done(Reindexed),
    /// The progress callback cancelled the reindex. The work done so far is on disk.
    Stopped,
}

/// Progress callback. Receives the number of blocks done and the total, and returns `false` to
/// cancel.
pub type Progress<'p> = dyn FnMut(u64, u64) -> bool + 'p;

/// A reindex failure, by the database that caused it.
#[derive(Debug, thiserror::Error)]
pub enum ReindexError {
    /// The source cannot be opened, belongs to another network or has a newer schema.
    #[error("{0}")]
    Source(#[source] ChainError),
    /// The target cannot be opened or written.
    #[error("cannot build the new database: {0}")]
    Target(#[source] ChainError),
}

/// Rebuilds the chain stored in `source` in the directory `target`, resuming an interrupted reindex
/// if there is one.
///
/// With `repair`, RocksDB's repair runs on the source first. That modifies it, so pass a copy.
///
/// # Errors
/// [`ReindexError`].
pub fn reindex(
    source: &Path,
    repair: bool,
    target: &Path,
    spec: &ChainSpec,
    progress: &mut Progress<'_>,
) -> Result<Outcome, ReindexError> {
    let opened = if repair { Store::open_repaired(source) } else { Store::open_read_only(source) };
    let source = opened.map_err(|error| ReindexError::Source(error.into()))?;
    check_source(&source, spec).map_err(ReindexError::Source)?;

    let target_error = |error: StorageError| ReindexError::Target(error.into());
    let target = Store::open(target, &spec.chain_id(), &spec.to_toml()).map_err(target_error)?;

    let spec = Arc::new(spec.clone());
    let selection = if repair { BlockSelection::Scanned } else { BlockSelection::Indexed };
    let (outcome, _) =
        rebuild(&source, target, &spec, selection, progress).map_err(ReindexError::Target)?;
    Ok(outcome)
}

/// Rejects a source of another network or with a newer schema. A source that lost its identity is
/// allowed, because only descendants of `spec`'s genesis block are imported.
fn check_source(source: &Store, spec: &ChainSpec) -> Result<(), ChainError> {
    // An unreadable identity counts as lost.
    let Ok(identity) = source.identity() else {
        return Ok(());
    };
    if let Some(version) = identity.schema
        && version > SCHEMA_VERSION
    {
        return Err(ChainError::Storage(StorageError::NewerSchema {
            path: source.path().to_owned(),
            found: version,
            known: SCHEMA_VERSION,
        }));
    }
    if identity.chain_id.is_some_and(|id| id != spec.chain_id()) {
        let error = StorageError::OtherNetwork {
            path: source.path().to_owned(),
            stored_spec: identity.spec.unwrap_or_default(),
        };
        return Err(to_chain_error(error, source.path(), spec));
    }
    Ok(())
}

/// Imports the blocks of `source` into `target`.
///
/// # Errors
/// Fails on a storage error in the target. Problems with the source are counted in the outcome.
pub(super) fn rebuild(
    source: &Store,
    target: Store,
    spec: &Arc<ChainSpec>,
    selection: BlockSelection,
    progress: &mut Progress<'_>,
) -> Result<(Outcome, Engine), ChainError> {
    let index = SourceIndex::read(source, &spec.genesis_block().header, selection);
    // Do not reject previously accepted blocks because the system clock has since gone back.
    let now = unix_now().max(u64::from(index.latest_time));
    let sync_writes = false;
    let mut engine = Engine::open(target, Arc::clone(spec), EventLog::default(), sync_writes)?;
    for hashes in index.parents_first.chunks(HEADERS_PER_BATCH) {
        let headers: Vec<_> = hashes.iter().map(|hash| index.headers[hash].header).collect();
        import_headers(&mut engine, &headers, now)?;
    }

    let shared = Arc::clone(engine.shared());
    let mut importer = Importer {
        source,
        index: &index,
        engine,
        ibd: IbdPipeline::new(&shared),
        results: VecDeque::new(),
        now,
        summary: Reindexed {
            stats: CoinStats::EMPTY,
            old_height: index.old_height,
            blocks: 0,
            damaged: index.lost_headers,
            invalid: 0,
            above_gap: index.unconnected,
            unreadable: index.unreadable,
        },
    };
    let total = index.bodies.len() as u64;
    let mut is_cancelled = false;
    for (hash, done) in index.bodies.iter().zip(1_u64..) {
        importer.import(hash)?;
        if !progress(done, total) {
            is_cancelled = true;
            break;
        }
    }
    importer.commit_all()?;

    let Importer { engine, mut summary, .. } = importer;
    engine.flush()?;
    summary.stats = engine.stats;
    let outcome = if is_cancelled { Outcome::Stopped } else { Outcome::Done(summary) };
    Ok((outcome, engine))
}

/// Imports headers. An invalid header excludes only itself and its descendants.
fn import_headers(
    engine: &mut Engine,
    headers: &[BlockHeader],
    now: u64,
) -> Result<(), ChainError> {
    // A batch stops at its first invalid header, so retry one at a time. Headers that were already
    // accepted pass quickly.
    if !try_accept_headers(engine, headers, now)? {
        for header in headers {
            try_accept_headers(engine, std::slice::from_ref(header), now)?;
        }
    }
    Ok(())
}

/// Returns whether the engine accepted all `headers`.
fn try_accept_headers(
    engine: &mut Engine,
    headers: &[BlockHeader],
    now: u64,
) -> Result<bool, StorageError> {
    match engine.accept_headers(headers, now) {
        Ok(_) => Ok(true),
        Err(SubmitError::Storage(error)) => Err(error),
        Err(_) => Ok(false),
    }
}

/// Imports block bodies into the new database, batched through the IBD pipeline where possible.
struct Importer<'a> {
    source: &'a Store,
    index: &'a SourceIndex,
    engine: Engine,
    ibd: IbdPipeline<'a>,
    /// Pending results of the staged blocks, which the pipeline has connected but not yet
    /// committed.
    results: VecDeque<oneshot::Receiver<Result<BlockAccepted, SubmitError>>>,
    now: u64,
    summary: Reindexed,
}

impl Importer<'_> {
    /// Imports a block, unless an earlier run already did.
    fn import(&mut self, hash: &BlockHash) -> Result<(), ChainError> {
        let source_header = &self.index.headers[hash];
        let extends_staged = self.ibd.last() == Some(source_header.header.prev_block);
        if !extends_staged {
            // The block index lookups below reflect only committed blocks.
            self.commit_all()?;
        }

        let block_index = self.engine.shared().block_index();
        let record = block_index.get(hash);
        let parent = record.and_then(|record| block_index.get(&record.header.prev_block));
        drop(block_index);
        match record.map(|record| record.state) {
            Some(BodyState::Stored | BodyState::Connected) => {
                self.summary.blocks += 1;
                return Ok(());
            }
            Some(BodyState::Invalid) => {
                self.summary.invalid += 1;
                return Ok(());
            }
            Some(BodyState::HeaderOnly) | None => {}
        }

        // A block has a sequence number (`received`) once it and all its ancestors have bodies.
        let has_all_ancestors =
            extends_staged || parent.is_some_and(|parent| parent.received.is_some());
        if !has_all_ancestors {
            // An ancestor's body is lost, so the block cannot be connected now. Storing it would
            // save little: it would still have to be validated once the gap is filled.
            self.summary.above_gap += 1;
            return Ok(());
        }

        let spec = &self.engine.shared().spec;
        let raw = self.source.salvage_body(source_header.height, hash);
        let Some(block) = raw.and_then(|raw| PreparedBlock::decode(spec, raw).ok()) else {
            // Not corruption if the block is marked invalid: a body rejected on arrival is never
            // stored.
            if source_header.state != BodyState::Invalid {
                self.summary.damaged += 1;
            }
            return Ok(());
        };
        self.submit(block)
    }

    /// Adds a block to the pipeline's next write batch. A block that cannot be batched, such as a
    /// fork, is accepted by itself.
    fn submit(&mut self, block: PreparedBlock) -> Result<(), ChainError> {
        let (reply, response) = oneshot::channel();
        if let Some((block, _)) = self.ibd.stage(&mut self.engine, block, reply, self.now)? {
            self.commit_all()?;
            let outcome = self.engine.accept_block(block, self.now);
            self.count(outcome)
        } else {
            self.results.push_back(response);
            self.count_results()
        }
    }

    /// Commits the staged blocks and counts their results.
    fn commit_all(&mut self) -> Result<(), ChainError> {
        self.ibd.commit_all(&mut self.engine, self.now)?;
        self.count_results()
    }

    /// Counts the results that have arrived so far.
    fn count_results(&mut self) -> Result<(), ChainError> {
        while let Some(response) = self.results.front_mut()
            && let Ok(outcome) = response.try_recv()
        {
            self.results.pop_front();
            self.count(outcome)?;
        }
        Ok(())
    }

    /// Adds the result of one block to the summary. Fails only on a storage error in the target.
    fn count(&mut self, outcome: Result<BlockAccepted, SubmitError>) -> Result<(), ChainError> {
        match outcome {
            Ok(_) => self.summary.blocks += 1,
            Err(SubmitError::Storage(error)) => return Err(error.into()),
            Err(SubmitError::Mutated(_)) => self.summary.damaged += 1,
            Err(
                SubmitError::Invalid(_)
                | SubmitError::KnownInvalid(_)
                | SubmitError::InvalidParent(_),
            ) => self.summary.invalid += 1,
            Err(_) => self.summary.above_gap += 1,
        }
        Ok(())
    }
}

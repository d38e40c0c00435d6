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
pub(super) enum Blocks {
    /// All indexed blocks, including side branches.
    All,
    /// Also bodies that no index refers to, found by a full scan. For databases that may have lost
    /// whole files.
    Found,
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
    let blocks = if repair { Blocks::Found } else { Blocks::All };
    let (outcome, _) =
        rebuild(&source, target, &spec, blocks, progress).map_err(ReindexError::Target)?;
    Ok(outcome)
}

/// Rejects a source of another network or with a newer schema. A source that lost its identity is
/// allowed, because only descendants of `spec`'s genesis block are imported.
fn check_source(source: &Store, spec: &ChainSpec) -> Result<(), ChainError> {
    let Ok(identity) = source.identity() else {
        return Ok(());
    };
    if let Some(found) = identity.schema.filter(|found| *found > SCHEMA_VERSION) {
        return Err(ChainError::Storage(StorageError::NewerSchema {
            path: source.path().to_owned(),
            found,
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
    blocks: Blocks,
    progress: &mut Progress<'_>,
) -> Result<(Outcome, Engine), ChainError> {
    let known = SourceIndex::read(source, &spec.genesis_block().header, blocks);
    // Do not reject previously accepted blocks because the system clock has since gone back.
    let now = unix_now().max(u64::from(known.latest_time));
    let mut engine = Engine::open(target, Arc::clone(spec), EventLog::default(), false)?;
    for headers in known.parents_first.chunks(HEADERS_PER_BATCH) {
        let headers: Vec<_> = headers.iter().map(|hash| known.headers[hash].header).collect();
        import_headers(&mut engine, &headers, now)?;
    }
    let total = known.bodies.len() as u64;
    let shared = Arc::clone(engine.shared());
    let mut importer = Importer {
        source,
        known: &known,
        engine,
        ibd: IbdPipeline::new(&shared),
        results: VecDeque::new(),
        now,
        done: Reindexed {
            stats: CoinStats::EMPTY,
            old_height: known.old_height,
            blocks: 0,
            damaged: known.lost_headers,
            invalid: 0,
            above_gap: known.unconnected,
            unreadable: known.unreadable,
        },
    };
    let mut should_continue = true;
    for (hash, count) in known.bodies.iter().zip(1_u64..) {
        importer.import(hash)?;
        should_continue = progress(count, total);
        if !should_continue {
            break;
        }
    }
    importer.commit_all()?;
    let Importer { engine, mut done, .. } = importer;
    engine.flush()?;
    done.stats = engine.stats;
    let outcome = if should_continue { Outcome::Done(done) } else { Outcome::Stopped };
    Ok((outcome, engine))
}

/// Imports headers. An invalid header excludes only itself and its descendants.
fn import_headers(
    engine: &mut Engine,
    headers: &[BlockHeader],
    now: u64,
) -> Result<(), ChainError> {
    let mut take = |headers: &[BlockHeader]| match engine.accept_headers(headers, now) {
        Ok(_) => Ok(true),
        Err(SubmitError::Storage(error)) => Err(error),
        Err(_) => Ok(false),
    };
    // A batch stops at its first invalid header, so retry one at a time. Headers that were already
    // accepted pass quickly.
    if !take(headers)? {
        for header in headers {
            take(std::slice::from_ref(header))?;
        }
    }
    Ok(())
}

/// Imports block bodies into the new database, batched through the IBD pipeline where possible.
struct Importer<'a> {
    source: &'a Store,
    known: &'a SourceIndex,
    engine: Engine,
    ibd: IbdPipeline<'a>,
    /// Pending results of the staged blocks.
    results: VecDeque<oneshot::Receiver<Result<BlockAccepted, SubmitError>>>,
    now: u64,
    done: Reindexed,
}

impl Importer<'_> {
    /// Imports a block, unless an earlier run already did.
    fn import(&mut self, hash: &BlockHash) -> Result<(), ChainError> {
        let known = &self.known.headers[hash];
        let is_next = self.ibd.last() == Some(known.header.prev_block);
        if !is_next {
            // The block index lookups below reflect only committed blocks.
            self.commit_all()?;
        }
        let (state, is_linked) = {
            let block_index = self.engine.shared().block_index();
            let record = block_index.get(hash);
            let parent = record.and_then(|record| block_index.get(&record.header.prev_block));
            let is_linked = parent.is_some_and(|parent| parent.received.is_some());
            (record.map(|record| record.state), is_next || is_linked)
        };
        match state {
            Some(BodyState::Stored | BodyState::Connected) => {
                self.done.blocks += 1;
                return Ok(());
            }
            Some(BodyState::Invalid) => {
                self.done.invalid += 1;
                return Ok(());
            }
            Some(BodyState::HeaderOnly) | None => {}
        }
        if !is_linked {
            // Skip it: connecting a long chain once the gap is filled would cost as much again.
            self.done.above_gap += 1;
            return Ok(());
        }
        let spec = &self.engine.shared().spec;
        let raw = self.source.salvage_body(known.height, hash);
        let Some(block) = raw.and_then(|raw| PreparedBlock::decode(spec, raw).ok()) else {
            // Not corruption if the block is marked invalid: a body rejected on arrival is never
            // stored.
            let was_rejected = known.state == BodyState::Invalid;
            self.done.damaged += u64::from(!was_rejected);
            return Ok(());
        };
        let (reply, response) = oneshot::channel();
        let staged = self.ibd.stage(&mut self.engine, block, reply, self.now);
        match staged {
            Ok(None) => {
                self.results.push_back(response);
                self.count_results()?;
            }
            Ok(Some((block, _))) => {
                self.commit_all()?;
                let outcome = self.engine.accept_block(block, self.now);
                self.count(outcome)?;
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Commits the staged blocks and counts their results.
    fn commit_all(&mut self) -> Result<(), ChainError> {
        self.ibd.commit_all(&mut self.engine, self.now)?;
        self.count_results()
    }

    /// Counts the results that have arrived so far.
    fn count_results(&mut self) -> Result<(), ChainError> {
        while let Some(Ok(outcome)) = self.results.front_mut().map(|response| response.try_recv()) {
            self.results.pop_front();
            self.count(outcome)?;
        }
        Ok(())
    }

    fn count(&mut self, outcome: Result<BlockAccepted, SubmitError>) -> Result<(), ChainError> {
        let done = &mut self.done;
        match outcome {
            Ok(_) => done.blocks += 1,
            Err(SubmitError::Storage(error)) => return Err(error.into()),
            Err(SubmitError::Mutated(_)) => done.damaged += 1,
            Err(
                SubmitError::Invalid(_)
                | SubmitError::KnownInvalid(_)
                | SubmitError::InvalidParent(_),
            ) => done.invalid += 1,
            Err(_) => done.above_gap += 1,
        }
        Ok(())
    }
}

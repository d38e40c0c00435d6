//! A chain built anew from the bodies and headers of a database that may be damaged.
//!
//! Bodies and headers are known by their hashes, so each tells by itself whether it is whole; all else follows from them. They
//! are read past whatever cannot be read, and given to a fresh engine in another folder, which judges everything again:
//! proof of work, every rule, every signature. What was marked invalid before, by hand or through damage, is judged anew too.
//!
//! # Invariants
//! - The source is not changed.
//! - The target is a sound chain at any moment: whoever is interrupted calls again with the same folders, and what is there
//!   already is not done twice.
//! - The result does not depend on interruptions: the source's active chain comes first, so that it wins its ties again.

mod known;

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::catch_up::CatchUp;
use super::engine::{BlockAccepted, Engine};
use super::error::{ChainError, SubmitError};
use super::events::EventLog;
use super::prepared::PreparedBlock;
use super::writer::explain;
use crate::consensus::ChainSpec;
use crate::primitives::{BlockHash, BlockHeader, CoinStats, unix_now};
use crate::storage::{BodyState, SCHEMA_VERSION, StorageError, Store};
use known::Known;

/// Headers that are taken in one batch.
const HEADERS_AT_ONCE: usize = 500;

/// Which blocks are taken over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Blocks {
    /// All that are stored, side branches too.
    All,
    /// Those too that nothing tells of but their own rows: whole files of the database may be lost.
    Found,
    /// The active chain.
    Active,
}

/// What a reindex did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reindexed {
    /// The coins at the new tip.
    pub stats: CoinStats,
    /// The height that the source's index or its coins ended at, if it could be read.
    pub old_height: Option<u32>,
    /// Blocks that are stored now.
    pub blocks: u64,
    /// Blocks whose bodies should be there and are missing or damaged.
    pub damaged: u64,
    /// Blocks that break a rule.
    pub invalid: u64,
    /// Good blocks that were left out, because a block below them is missing.
    pub above_gap: u64,
    /// Places of the source that could not be read.
    pub unreadable: u64,
}

impl Reindexed {
    /// Whether the source had no block at all.
    pub fn has_nothing(&self) -> bool {
        self.blocks == 0 && self.old_height.is_none()
    }

    /// Whether everything that was stored is stored again, and no block of the best chain was refused.
    pub fn is_complete(&self) -> bool {
        let is_whole = self.damaged == 0 && self.above_gap == 0 && self.unreadable == 0;
        is_whole && self.old_height.is_none_or(|old| old <= self.stats.height)
    }
}

/// How a reindex ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// All blocks were looked at.
    Done(Reindexed),
    /// `progress` said to stop; what was done is on the disk.
    Stopped,
}

/// Is told how many of how many blocks are done, and says whether to go on.
pub type Progress<'p> = dyn FnMut(u64, u64) -> bool + 'p;

/// Which of the two databases made a reindex fail.
#[derive(Debug, thiserror::Error)]
pub enum ReindexError {
    /// The old one: it cannot be opened, or is another network's or a newer program's.
    #[error(transparent)]
    Source(ChainError),
    /// The new one.
    #[error("the new database: {0}")]
    Target(ChainError),
}

/// Builds the chain of the database in `source` in the folder `target`, where an interrupted reindex may have begun. With
/// `repair` the source is put together from what RocksDB finds in its folder, which changes it: it must be a copy.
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
    let opened = match repair {
        true => Store::open_repaired(source),
        false => Store::open_read_only(source),
    };
    let source = opened.map_err(|error| ReindexError::Source(error.into()))?;
    check_source(&source, spec).map_err(ReindexError::Source)?;
    let of_target = |error: StorageError| ReindexError::Target(error.into());
    let target = Store::open(target, &spec.chain_id(), &spec.to_toml()).map_err(of_target)?;
    let spec = Arc::new(spec.clone());
    let blocks = match repair {
        true => Blocks::Found,
        false => Blocks::All,
    };
    let (outcome, _) =
        rebuild(&source, target, &spec, blocks, progress).map_err(ReindexError::Target)?;
    Ok(outcome)
}

/// Refuses another network's blocks. A source that does not know whose it is any more may be this one's: only blocks that lead to
/// the first block of `spec` are taken.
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
        return Err(explain(error, source.path(), spec));
    }
    Ok(())
}

/// Builds the chain of `source` in the database `target`.
///
/// # Errors
/// A failure of the target's disk. What is wrong with the source is counted in the outcome.
pub(super) fn rebuild(
    source: &Store,
    target: Store,
    spec: &Arc<ChainSpec>,
    blocks: Blocks,
    progress: &mut Progress<'_>,
) -> Result<(Outcome, Engine), ChainError> {
    let known = Known::read(source, &spec.genesis_block().header, blocks);
    // Blocks that were taken once are not refused because this computer's clock went back since.
    let now = unix_now().max(u64::from(known.latest_time));
    let mut engine = Engine::open(target, Arc::clone(spec), EventLog::default(), false, now)?;
    for headers in known.parents_first.chunks(HEADERS_AT_ONCE) {
        let headers: Vec<_> = headers
            .iter()
            .map(|hash| known.headers[hash].header)
            .collect();
        take_headers(&mut engine, &headers, now)?;
    }
    let total = known.bodies.len() as u64;
    let shared = Arc::clone(engine.shared());
    let mut rebuilding = Rebuilding {
        source,
        known: &known,
        engine,
        catch_up: CatchUp::new(&shared),
        answers: VecDeque::new(),
        now,
        done: Reindexed {
            stats: CoinStats::EMPTY,
            old_height: known.old_height,
            blocks: 0,
            damaged: known.lost_headers,
            invalid: 0,
            above_gap: known.astray,
            unreadable: known.unreadable,
        },
    };
    let mut goes_on = true;
    for (hash, count) in known.bodies.iter().zip(1_u64..) {
        rebuilding.take(hash)?;
        goes_on = progress(count, total);
        if !goes_on {
            break;
        }
    }
    rebuilding.settle()?;
    let Rebuilding {
        engine, mut done, ..
    } = rebuilding;
    engine.flush()?;
    done.stats = engine.stats;
    let outcome = match goes_on {
        true => Outcome::Done(done),
        false => Outcome::Stopped,
    };
    Ok((outcome, engine))
}

/// Takes headers; one that is refused costs only itself and those above it.
fn take_headers(engine: &mut Engine, headers: &[BlockHeader], now: u64) -> Result<(), ChainError> {
    let mut take = |headers: &[BlockHeader]| match engine.accept_headers(headers, now) {
        Ok(_) => Ok(true),
        Err(SubmitError::Storage(error)) => Err(ChainError::Damaged(error)),
        Err(_) => Ok(false),
    };
    // It stops at the first bad one. Then each is taken by itself; those before it are known and pass quickly.
    if !take(headers)? {
        for header in headers {
            take(std::slice::from_ref(header))?;
        }
    }
    Ok(())
}

/// Bodies on their way into the new database: many at once where they can be, as in an import.
struct Rebuilding<'a> {
    source: &'a Store,
    known: &'a Known,
    engine: Engine,
    catch_up: CatchUp<'a>,
    /// What becomes of the blocks that are collected.
    answers: VecDeque<oneshot::Receiver<Result<BlockAccepted, SubmitError>>>,
    now: u64,
    done: Reindexed,
}

impl Rebuilding<'_> {
    /// Takes a body, unless an earlier run did.
    fn take(&mut self, hash: &BlockHash) -> Result<(), ChainError> {
        let known = &self.known.headers[hash];
        let is_next = self.catch_up.last() == Some(known.header.prev_block);
        if !is_next {
            // The tree tells the rest only of what is written.
            self.settle()?;
        }
        let (state, is_linked) = {
            let tree = self.engine.shared().tree();
            let record = tree.get(hash);
            let parent = record.and_then(|record| tree.get(&record.header.prev_block));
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
            // Connecting a long chain at once, when the gap is filled, would cost the same again.
            self.done.above_gap += 1;
            return Ok(());
        }
        let spec = &self.engine.shared().spec;
        let raw = self.source.salvage_body(known.height, hash);
        let Some(block) = raw.and_then(|raw| PreparedBlock::decode(spec, raw).ok()) else {
            // A block that was refused for its body alone was never stored.
            let was_refused = known.state == BodyState::Invalid;
            self.done.damaged += u64::from(!was_refused);
            return Ok(());
        };
        let (reply, answer) = oneshot::channel();
        let staged = self
            .catch_up
            .stage(&mut self.engine, block, reply, self.now);
        match staged {
            Ok(None) => {
                self.answers.push_back(answer);
                self.hear()?;
            }
            Ok(Some((block, _))) => {
                self.settle()?;
                let outcome = self.engine.accept_block(block, self.now);
                self.count(outcome)?;
            }
            Err(error) => return Err(failure(error)),
        }
        Ok(())
    }

    /// Writes what is collected.
    fn settle(&mut self) -> Result<(), ChainError> {
        let written = self.catch_up.settle(&mut self.engine, self.now);
        written.map_err(failure)?;
        self.hear()
    }

    /// Counts the blocks that were written.
    fn hear(&mut self) -> Result<(), ChainError> {
        while let Some(Ok(outcome)) = self.answers.front_mut().map(|answer| answer.try_recv()) {
            self.answers.pop_front();
            self.count(outcome)?;
        }
        Ok(())
    }

    fn count(&mut self, outcome: Result<BlockAccepted, SubmitError>) -> Result<(), ChainError> {
        let done = &mut self.done;
        match outcome {
            Ok(_) => done.blocks += 1,
            Err(error @ SubmitError::Storage(_)) => return Err(failure(error)),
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

fn failure(error: SubmitError) -> ChainError {
    ChainError::Damaged(match error {
        SubmitError::Storage(failure) => failure,
        other => other.to_string(),
    })
}

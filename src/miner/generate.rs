//! On-demand block generation on the caller's thread, for `generatetoaddress`, `generateblock` and
//! commands that run without a node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use quarry_chain::{
    BlockAccepted, ChainHandle, ChainReader, Clock, PreparedBlock, ProposalError, SubmitError,
};
use quarry_core::consensus::Retarget;
use quarry_core::primitives::{
    Amount, Block, BlockHash, BlockHeader, Encode, PubkeyHash, Transaction,
};
use quarry_core::sha256d::{NonceRange, NonceScanner};
use quarry_core::util::log;
use quarry_mempool::{MempoolHandle, MempoolStopped, TemplateTx};

use super::cpu::{ChunkSize, NonceCursor, Throttle};
use super::template::{Template, TemplateError, build_template_blocking};

/// Number of blocks that can share a timestamp. A block's time must exceed the median of the
/// previous eleven, and six equal timestamps become that median.
const BLOCKS_PER_SECOND: u64 = 6;

/// Parameters for generating a batch of blocks.
#[derive(Debug, Clone, Copy)]
pub struct GenerateOptions {
    /// Recipient of the block rewards.
    pub payout: PubkeyHash,
    /// Number of blocks to generate.
    pub count: u32,
    /// Number of blocks that the caller will request right after this batch. Timestamps are
    /// backdated so that the last block of all batches has the current time.
    pub following_blocks: u32,
    /// Maximum number of nonces to try for the whole batch (`maxtries`).
    pub tries: u64,
    /// How the timestamps relate to the clock.
    pub dating: Dating,
}

impl GenerateOptions {
    /// Returns the options for a single batch that ends at the current time, with no nonce limit.
    pub const fn new(payout: PubkeyHash, count: u32) -> Self {
        Self { payout, count, following_blocks: 0, tries: u64::MAX, dating: Dating::EndNow }
    }
}

/// How the timestamps of a batch of blocks relate to the clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dating {
    /// Backdate the batch, so that its last block has the current time.
    EndNow,
    /// Date no block before the current time, as Bitcoin Core does. Tests that set a mock time rely
    /// on it to mature time locks.
    StartNow,
}

/// A failure to generate any block.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GenerateError {
    /// The caller cancelled generation.
    #[error("block generation was cancelled before any block was found")]
    Cancelled,
    /// The block template could not be built.
    #[error(transparent)]
    Template(#[from] TemplateError),
    /// The given transactions do not form a valid block.
    #[error("the block would be invalid: {reason}, {message}")]
    Proposal {
        /// The reject reason, such as `bad-txns-inputs-missingorspent`.
        reason: &'static str,
        /// Human-readable description of the validation failure.
        message: String,
    },
    /// The chain rejected a generated block.
    #[error(transparent)]
    Submit(#[from] SubmitError),
    /// The OS random number generator failed.
    #[error("cannot read from the OS random number generator: {0}")]
    Random(String),
}

impl From<MempoolStopped> for GenerateError {
    fn from(error: MempoolStopped) -> Self {
        Self::Template(error.into())
    }
}

/// Mines consecutive blocks that include mempool transactions, and returns their hashes. If the nonce
/// limit is reached, returns the blocks found so far.
///
/// Setting `cancel` stops generation within a millisecond. If another block becomes the tip, mining
/// continues on that block. All blocks are durable on return; only the last write is fsynced.
///
/// An error after the first block only shortens the returned list. The caller gets the error by
/// requesting the remaining blocks.
///
/// # Errors
/// See [`GenerateError`].
///
/// # Panics
/// Panics if called on an async executor thread.
pub fn generate_blocking(
    chain: &ChainHandle,
    mempool: Option<&MempoolHandle>,
    options: &GenerateOptions,
    clock: &Clock,
    cancel: &AtomicBool,
) -> Result<Vec<BlockHash>, GenerateError> {
    let throttle = None;
    generate_throttled(chain, mempool, options, clock, cancel, throttle)
}

/// Like [`generate_blocking`], at the hash rate that `throttle` allows.
pub fn generate_throttled(
    chain: &ChainHandle,
    mempool: Option<&MempoolHandle>,
    options: &GenerateOptions,
    clock: &Clock,
    cancel: &AtomicBool,
    throttle: Option<Throttle<'_>>,
) -> Result<Vec<BlockHash>, GenerateError> {
    let mut hashes = Vec::new();
    let solver = Solver::new(clock, cancel, throttle)?;
    let result = add_blocks(chain, mempool, options, solver, &mut hashes);
    // Without any block, the caller gets the error. A complete batch needs no further fsync.
    if hashes.is_empty() || hashes.len() == options.count as usize {
        result?;
        return Ok(hashes);
    }

    if let Err(reason) = result {
        log::info!(%reason, found = hashes.len(), wanted = options.count, "block generation stopped early");
    }
    // Only the batch's final block is fsynced on submission, and generation may have stopped before
    // it.
    chain.sync_blocking()?;
    Ok(hashes)
}

/// Mines blocks and appends them to `hashes`, until the count or the nonce limit is reached.
fn add_blocks(
    chain: &ChainHandle,
    mempool: Option<&MempoolHandle>,
    options: &GenerateOptions,
    mut solver: Solver<'_>,
    hashes: &mut Vec<BlockHash>,
) -> Result<(), GenerateError> {
    let reader = chain.reader();
    let count = options.count as usize;
    solver.tries = options.tries;
    while hashes.len() < count {
        let blocks_after = count - hashes.len() - 1;
        let is_last = blocks_after == 0;
        if options.dating == Dating::EndNow {
            solver.remaining_blocks = blocks_after as u64 + u64::from(options.following_blocks);
        }
        let now = solver.timestamp(reader);
        let template = build_template_blocking(reader, mempool, options.payout, now)?;
        let block = match solver.solve(reader, template)? {
            Outcome::Found(block) => *block,
            Outcome::TipChanged => continue,
            Outcome::TriesExhausted => break,
            Outcome::Cancelled => return Err(GenerateError::Cancelled),
        };

        let hash = block.hash();
        let block = if is_last { block } else { block.defer_sync() };
        match chain.submit_prepared_blocking(block)? {
            BlockAccepted::NewTip { .. } => hashes.push(hash),
            // A competing block became the tip first.
            BlockAccepted::SideBranch { .. } | BlockAccepted::AlreadyKnown => {}
        }
    }
    Ok(())
}

/// Mines a block on the tip with exactly `transactions`, in the given order, without submitting it.
/// The coinbase pays the subsidy, but not the fees, to `payout`.
///
/// Setting `cancel` stops generation within a millisecond. If another block becomes the tip, mining
/// restarts on that block.
///
/// # Errors
/// Returns [`GenerateError::Proposal`] if the transactions are invalid on the tip. See
/// [`GenerateError`] for other failures.
///
/// # Panics
/// Panics if called on an async executor thread.
pub fn generate_block_blocking(
    chain: &ChainHandle,
    transactions: Vec<Arc<Transaction>>,
    payout: PubkeyHash,
    clock: &Clock,
    cancel: &AtomicBool,
) -> Result<Block, GenerateError> {
    let throttle = None;
    generate_block_throttled(chain, transactions, payout, clock, cancel, throttle)
}

/// Like [`generate_block_blocking`], at the hash rate that `throttle` allows.
pub fn generate_block_throttled(
    chain: &ChainHandle,
    transactions: Vec<Arc<Transaction>>,
    payout: PubkeyHash,
    clock: &Clock,
    cancel: &AtomicBool,
    throttle: Option<Throttle<'_>>,
) -> Result<Block, GenerateError> {
    let reader = chain.reader();
    let mut solver = Solver::new(clock, cancel, throttle)?;
    let transactions: Vec<_> = transactions.into_iter().map(zero_fee_entry).collect();
    // Check `cancel` on every retry, so that a constantly changing tip cannot block the caller
    // forever.
    while !cancel.load(Ordering::Relaxed) {
        let parent = reader.parent_context();
        let transactions = transactions.clone();
        let template = Template::assemble(reader.spec(), parent, transactions, payout, clock())?;
        // Validate everything except the proof of work before mining.
        let extra_nonce = 0;
        let proposal = template.block(extra_nonce, template.header(extra_nonce));
        match reader.check_proposal(proposal, clock()) {
            Ok(()) => {}
            Err(ProposalError::NotOnTip) => continue,
            Err(error) => {
                return Err(GenerateError::Proposal {
                    reason: error.reject_reason(),
                    message: error.to_string(),
                });
            }
        }
        match solver.solve(reader, template)? {
            Outcome::Found(block) => return Ok(Block::clone(block.block())),
            // No nonce limit is set here, so `TriesExhausted` cannot occur.
            Outcome::TipChanged | Outcome::TriesExhausted | Outcome::Cancelled => {}
        }
    }
    Err(GenerateError::Cancelled)
}

/// Wraps a caller-supplied transaction for a template. Its fee is recorded as zero, so the coinbase
/// does not claim it.
pub(super) fn zero_fee_entry(tx: Arc<Transaction>) -> TemplateTx {
    TemplateTx {
        txid: tx.txid(),
        fee: Amount::ZERO,
        sigops: tx.outputs.len() as u64,
        size: tx.encoded_len() as u64,
        tx,
    }
}

/// How an attempt to solve a template ended.
enum Outcome {
    Found(Box<PreparedBlock>),
    TipChanged,
    /// The nonce limit was reached.
    TriesExhausted,
    Cancelled,
}

/// Solves templates on the caller's thread.
struct Solver<'a> {
    cursor: NonceCursor,
    chunk: ChunkSize,
    /// Remaining number of nonces that may be tried.
    tries: u64,
    /// Number of blocks to be generated immediately after the current one.
    remaining_blocks: u64,
    clock: &'a Clock,
    cancel: &'a AtomicBool,
    throttle: Option<Throttle<'a>>,
}

impl<'a> Solver<'a> {
    fn new(
        clock: &'a Clock,
        cancel: &'a AtomicBool,
        throttle: Option<Throttle<'a>>,
    ) -> Result<Self, GenerateError> {
        let salt = getrandom::u32().map_err(|error| GenerateError::Random(error.to_string()))?;
        Ok(Self {
            cursor: NonceCursor::new(salt, 0),
            chunk: ChunkSize::new(),
            tries: u64::MAX,
            remaining_blocks: 0,
            clock,
            cancel,
            throttle,
        })
    }

    /// Returns the next block's timestamp (Unix seconds): the current time, backdated by as much as
    /// the following blocks will advance the median time past.
    ///
    /// Without backdating, a batch of tens of thousands of blocks would exceed the future time
    /// limit. Chains that retarget never produce blocks that fast, so they use the current time.
    fn timestamp(&self, reader: &ChainReader) -> u64 {
        let now = (self.clock)();
        if self.remaining_blocks < BLOCKS_PER_SECOND || reader.spec().retarget != Retarget::Fixed {
            return now;
        }
        let earliest = u64::from(reader.parent_context().median_time_past) + 1;
        let backdated = now.saturating_sub(self.remaining_blocks / BLOCKS_PER_SECOND);
        backdated.max(earliest).min(now)
    }

    /// Returns the size of the next chunk of nonces.
    fn next_chunk_size(&self) -> u32 {
        let allowed = u32::try_from(self.tries).unwrap_or(u32::MAX);
        self.chunk.count().min(allowed.max(1))
    }

    /// Returns the number of nonces tried, and any solution.
    fn scan(
        &mut self,
        scanner: &NonceScanner,
        range: NonceRange,
        reader: &ChainReader,
    ) -> (u32, Option<BlockHeader>) {
        if let Some(throttle) = &mut self.throttle {
            return throttle.scan(scanner, range, reader);
        }
        let solution = scanner.run(range);
        (range.tried(solution.as_ref()), solution)
    }

    /// Scans nonces until `template` is solved, keeping its timestamp up to date meanwhile.
    fn solve(
        &mut self,
        reader: &ChainReader,
        mut template: Template,
    ) -> Result<Outcome, TemplateError> {
        loop {
            let extra_nonce = self.cursor.next_header();
            let scanner = NonceScanner::new(&template.header(extra_nonce), template.target());
            while let Some(range) = self.cursor.take(self.next_chunk_size()) {
                if self.cancel.load(Ordering::Relaxed) {
                    return Ok(Outcome::Cancelled);
                }
                if self.tries == 0 {
                    return Ok(Outcome::TriesExhausted);
                }

                let begin = Instant::now();
                let (tried, solution) = self.scan(&scanner, range, reader);
                self.tries = self.tries.saturating_sub(tried.into());
                if let Some(header) = solution {
                    let block = template.solved(extra_nonce, header);
                    return Ok(Outcome::Found(Box::new(block)));
                }
                self.chunk.adapt(begin.elapsed());

                if reader.tip().hash != template.parent() {
                    return Ok(Outcome::TipChanged);
                }
                let now = self.timestamp(reader);
                if template.needs_time_update(reader.spec(), now) {
                    template = template.at_time(reader.spec(), now)?;
                    break;
                }
            }
        }
    }
}

//! Block templates: complete blocks except for the proof of work.
//!
//! A miner varies the nonce and some version bits. When all 2^32 nonces are exhausted it changes
//! the extra nonce, eight bytes in the coinbase scriptSig. The template stores the coinbase's
//! merkle branch, so this costs only one txid and one hash per tree level. External miners use
//! their own coinbase, so a header and a block can be built over any coinbase.

use std::iter::successors;
use std::ops::RangeInclusive;

use quarry_chain::{ChainReader, PreparedBlock};
use quarry_core::consensus::{
    BLOCK_VERSION, ChainSpec, ParentContext, required_bits, times_with_equal_bits,
};
use quarry_core::primitives::{
    Amount, Block, BlockHash, BlockHeader, CompactTarget, HEADER_LEN, MerkleRoot, PubkeyHash,
    Target, Transaction, Txid, sha256d,
};
use quarry_mempool::{MempoolHandle, MempoolStopped, TemplateTransactions, TemplateTx};

use super::coinbase::Coinbase;

/// Maximum size in bytes of the CompactSize that encodes a block's transaction count.
const MAX_COUNT_LEN: u64 = 9;
/// Maximum number of attempts to get a mempool selection that was validated against the current
/// tip.
const MAX_SELECTION_ATTEMPTS: u32 = 3;

/// A failure to build a block template.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    /// The timestamp does not fit in the header's 32-bit field.
    #[error(
        "timestamp {0} does not fit in a block header (the limit is the year 2106); check the \
         system clock"
    )]
    Time(u64),
    /// The median time past is so far ahead of the local clock that the next block would exceed the
    /// future time limit.
    #[error(
        "the next block's timestamp would be {ahead} s ahead of the node's clock (limit {allowed} s); \
         wait and retry: each second allows six more blocks. If a wrong clock has dated the chain, \
         the status command of a running node names the block to invalidate. On regtest, you \
         can instead call setmocktime with the `time` that getblockchaininfo reports"
    )]
    Early {
        /// Seconds by which the block's timestamp would be ahead of the local clock.
        ahead: u64,
        /// The network's future time limit, in seconds.
        allowed: u32,
    },
    /// The subsidy plus fees exceeds the maximum money supply.
    #[error("the block subsidy plus fees exceeds the maximum money supply")]
    Reward,
    /// The difficulty rules produced an invalid compact target.
    #[error("the required compact target {0} is invalid")]
    Target(CompactTarget),
    /// The mempool has stopped because the node is shutting down.
    #[error(transparent)]
    MempoolStopped(#[from] MempoolStopped),
}

/// A block's timestamp, and the target required at that timestamp.
struct TimedTarget {
    time: u32,
    bits: CompactTarget,
    target: Target,
}

/// A block that lacks only its proof of work.
#[derive(Debug, Clone)]
pub struct Template {
    parent: ParentContext,
    height: u32,
    version: i32,
    time: u32,
    bits: CompactTarget,
    target: Target,
    coinbase: Coinbase,
    /// Merkle branch of the coinbase: its sibling hash at each level, from the leaves up.
    branch: Vec<[u8; 32]>,
    transactions: Vec<TemplateTx>,
    reward: Amount,
}

impl Template {
    /// Builds a template on `parent` that pays the subsidy and fees to `payout`. `transactions`
    /// must be valid on `parent` in the given order. `now` is Unix time in seconds.
    ///
    /// # Errors
    /// See [`TemplateError`].
    pub(crate) fn assemble(
        spec: &ChainSpec,
        parent: ParentContext,
        transactions: Vec<TemplateTx>,
        payout: PubkeyHash,
        now: u64,
    ) -> Result<Self, TemplateError> {
        let height = parent.height + 1;
        let fees = Amount::checked_sum(transactions.iter().map(|tx| tx.fee));
        let reward = fees
            .and_then(|fees| fees.checked_add(spec.subsidy_at(height)))
            .ok_or(TemplateError::Reward)?;
        let TimedTarget { time, bits, target } = time_and_target(spec, &parent, now)?;
        Ok(Self {
            parent,
            height,
            version: BLOCK_VERSION,
            time,
            bits,
            target,
            coinbase: Coinbase::new(height, reward, payout),
            branch: merkle_branch(transactions.iter().map(|tx| tx.txid)),
            transactions,
            reward,
        })
    }

    /// Returns whether the timestamp exceeds the future time limit at `now`, which happens if the
    /// clock was set back.
    pub(crate) fn is_ahead(&self, spec: &ChainSpec, now: u64) -> bool {
        u64::from(self.time) > now.saturating_add(spec.max_future_drift.into())
    }

    /// Returns whether the timestamp is earlier than `now` or exceeds the future time limit.
    pub(crate) fn needs_time_update(&self, spec: &ChainSpec, now: u64) -> bool {
        now > self.time.into() || self.is_ahead(spec, now)
    }

    /// Returns a copy with the timestamp updated for `now`. On chains with an emergency difficulty
    /// adjustment, the copy may have an easier target.
    ///
    /// # Errors
    /// See [`TemplateError`].
    pub(crate) fn at_time(&self, spec: &ChainSpec, now: u64) -> Result<Self, TemplateError> {
        let TimedTarget { time, bits, target } = time_and_target(spec, &self.parent, now)?;
        Ok(Self { time, bits, target, ..self.clone() })
    }

    /// Returns the header for `extra_nonce`, with nonce 0.
    pub fn header(&self, extra_nonce: u64) -> BlockHeader {
        self.header_over(&self.coinbase.encode(extra_nonce.to_le_bytes()))
    }

    /// Returns the header that commits to the serialized `coinbase`, with nonce 0.
    pub(super) fn header_over(&self, coinbase: &[u8]) -> BlockHeader {
        let root =
            self.branch.iter().fold(sha256d(coinbase), |node, sibling| hash_pair(&node, sibling));
        BlockHeader {
            version: self.version,
            prev_block: self.parent.hash,
            merkle_root: MerkleRoot::from_bytes(root),
            time: self.time,
            bits: self.bits,
            nonce: 0,
        }
    }

    /// Assembles the full block from a header and the extra nonce that the header commits to.
    pub fn block(&self, extra_nonce: u64, header: BlockHeader) -> Block {
        self.block_with(header, self.coinbase.transaction(extra_nonce.to_le_bytes()))
    }

    /// Assembles the block for a solved header, prepared for submission to the chain.
    pub(super) fn solved(&self, extra_nonce: u64, header: BlockHeader) -> PreparedBlock {
        self.solved_with(header, self.coinbase.transaction(extra_nonce.to_le_bytes()))
    }

    /// Like [`Self::solved`], with any coinbase. The other txids are known, so only the coinbase is
    /// hashed.
    pub(super) fn solved_with(&self, header: BlockHeader, coinbase: Transaction) -> PreparedBlock {
        let others = self.transactions.iter().map(|tx| tx.txid);
        let txids = std::iter::once(coinbase.txid()).chain(others).collect();
        PreparedBlock::mined(self.block_with(header, coinbase)).with_txids(txids)
    }

    /// Assembles the full block from a header and the coinbase that the header commits to.
    fn block_with(&self, header: BlockHeader, coinbase: Transaction) -> Block {
        let others = self.transactions.iter().map(|tx| (*tx.tx).clone());
        Block { header, transactions: std::iter::once(coinbase).chain(others).collect() }
    }

    /// Returns a template that panics when mined, to test panic handling.
    pub(super) fn broken(self) -> Self {
        Self { coinbase: self.coinbase.broken(), ..self }
    }

    /// Returns the range of timestamps for which this template's target is valid. The range ignores
    /// the future time limit, which the caller must apply separately.
    pub fn times(&self, spec: &ChainSpec) -> RangeInclusive<u32> {
        // The emergency difficulty adjustment raises the target in steps, each a range of timestamps.
        let step_at = |time| times_with_equal_bits(spec, &self.parent, time);
        let has_same_bits = |time| required_bits(spec, &self.parent, time).bits == self.bits;
        let current_step = step_at(self.time);
        if !has_same_bits(current_step.end().saturating_add(1)) {
            return current_step;
        }

        // The next step has the same target, so the target has reached the proof-of-work limit and
        // stays there. Find the first step at that limit, which may precede the current one.
        let earliest = self.parent.median_time_past.saturating_add(1);
        let mut step_starts =
            successors(Some(earliest), |time| step_at(*time).end().checked_add(1));
        let start = step_starts.find(|time| has_same_bits(*time)).unwrap_or(*current_step.start());
        start..=u32::MAX
    }

    /// Returns the hash of the previous block.
    pub const fn parent(&self) -> BlockHash {
        self.parent.hash
    }

    /// Returns the block version.
    pub const fn version(&self) -> i32 {
        self.version
    }

    /// Returns the block height.
    pub const fn height(&self) -> u32 {
        self.height
    }

    /// Returns the header timestamp, as Unix time in seconds.
    pub const fn time(&self) -> u32 {
        self.time
    }

    /// Returns the target in compact form (`nBits`).
    pub const fn bits(&self) -> CompactTarget {
        self.bits
    }

    /// Returns the proof-of-work target.
    pub(crate) const fn target(&self) -> &Target {
        &self.target
    }

    /// Returns the transactions, excluding the coinbase.
    pub fn transactions(&self) -> &[TemplateTx] {
        &self.transactions
    }

    /// Returns the block reward: subsidy plus fees.
    pub const fn reward(&self) -> Amount {
        self.reward
    }

    /// Returns the coinbase's merkle branch from the leaves up, as Stratum sends it.
    pub(crate) fn merkle_branch(&self) -> &[[u8; 32]] {
        &self.branch
    }
}

/// Returns a block's timestamp (`now`, but later than the median time past) and the target required
/// at that timestamp.
fn time_and_target(
    spec: &ChainSpec,
    parent: &ParentContext,
    now: u64,
) -> Result<TimedTarget, TemplateError> {
    let earliest = u64::from(parent.median_time_past) + 1;
    let ahead = earliest.saturating_sub(now);
    if ahead > u64::from(spec.max_future_drift) {
        return Err(TemplateError::Early { ahead, allowed: spec.max_future_drift });
    }

    let time = now.max(earliest);
    let time = u32::try_from(time).map_err(|_| TemplateError::Time(time))?;
    let bits = required_bits(spec, parent, time).bits;
    let target = bits.to_target().map_err(|_| TemplateError::Target(bits))?;
    Ok(TimedTarget { time, bits, target })
}

/// Computes the merkle branch of the first leaf, given all the other leaves.
fn merkle_branch(others: impl Iterator<Item = Txid>) -> Vec<[u8; 32]> {
    let mut branch = Vec::new();
    // The current tree level without its first node, which depends on the coinbase.
    let mut level: Vec<[u8; 32]> = others.map(Txid::to_bytes).collect();
    while let Some((sibling, rest)) = level.split_first() {
        branch.push(*sibling);
        // A last node without a sibling is paired with itself.
        level = rest.chunks(2).map(|pair| hash_pair(&pair[0], &pair[pair.len() - 1])).collect();
    }
    branch
}

fn hash_pair(left: &[u8; 32], right: &[u8; 32]) -> [u8; 32] {
    let mut both = [0; 64];
    both[..32].copy_from_slice(left);
    both[32..].copy_from_slice(right);
    sha256d(&both)
}

/// Block space reserved for the coinbase, in bytes and sigops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CoinbaseReserve {
    bytes: u64,
    sigops: u64,
}

impl CoinbaseReserve {
    /// Reserve for a coinbase built by external software such as a pool, which may have many
    /// outputs. Matches Bitcoin Core's `DEFAULT_BLOCK_RESERVED_WEIGHT` and its 400 sigop cost, both
    /// divided by the witness scale factor of 4.
    pub(crate) const EXTERNAL: Self = Self { bytes: 2000, sigops: 100 };

    /// Returns [`Self::EXTERNAL`], or a fifth of the block if that would leave less than half of it.
    pub fn external(spec: &ChainSpec) -> Self {
        let block_size = u64::from(spec.max_block_size);
        if block_size < 2 * Self::EXTERNAL.bytes {
            return Self { bytes: block_size / 5, ..Self::EXTERNAL };
        }
        Self::EXTERNAL
    }

    /// Reserve for Quarry's own coinbase at `height`: one P2PKH output, and a push-only scriptSig
    /// without sigops.
    fn internal(height: u32) -> Self {
        let coinbase = Coinbase::new(height, Amount::ZERO, PubkeyHash::ZERO);
        Self { bytes: coinbase.encoded_len() as u64, sigops: 1 }
    }

    /// Returns the reserved bytes.
    pub const fn bytes(self) -> u64 {
        self.bytes
    }

    /// Returns the bytes and sigops that remain in a block for other transactions.
    fn remaining(self, spec: &ChainSpec) -> (u64, u64) {
        let overhead = HEADER_LEN as u64 + MAX_COUNT_LEN + self.bytes;
        let bytes = u64::from(spec.max_block_size).saturating_sub(overhead);
        let sigops = u64::from(spec.max_block_sigops).saturating_sub(self.sigops);
        (bytes, sigops)
    }
}

/// Builds a template on the tip with transactions from the mempool. `now` is Unix time in seconds.
///
/// # Errors
/// See [`TemplateError`].
pub(crate) async fn build_template(
    chain: &ChainReader,
    mempool: &MempoolHandle,
    payout: PubkeyHash,
    now: u64,
) -> Result<Template, TemplateError> {
    let mut parent = chain.parent_context();
    let mut transactions = Vec::new();
    for _ in 0..MAX_SELECTION_ATTEMPTS {
        let (bytes, sigops) = CoinbaseReserve::internal(parent.height + 1).remaining(chain.spec());
        let selection = mempool.template(bytes, sigops).await?;
        if let Some(selected) = transactions_for_parent(selection, &parent) {
            transactions = selected;
            break;
        }
        parent = chain.parent_context();
    }
    Template::assemble(chain.spec(), parent, transactions, payout, now)
}

/// Blocking version of [`build_template`].
///
/// # Errors
/// See [`TemplateError`].
pub(crate) fn build_template_blocking(
    chain: &ChainReader,
    mempool: Option<&MempoolHandle>,
    payout: PubkeyHash,
    now: u64,
) -> Result<Template, TemplateError> {
    // If the tip advances meanwhile, the height push may grow by one byte. The reserve for the
    // transaction count has spare bytes to cover that.
    let reserve = CoinbaseReserve::internal(chain.tip().height + 1);
    build_template_with_reserve_blocking(chain, mempool, payout, now, reserve)
}

/// Like [`build_template_blocking`], with a custom coinbase reserve.
///
/// # Errors
/// See [`TemplateError`].
pub fn build_template_with_reserve_blocking(
    chain: &ChainReader,
    mempool: Option<&MempoolHandle>,
    payout: PubkeyHash,
    now: u64,
    reserve: CoinbaseReserve,
) -> Result<Template, TemplateError> {
    let mut parent = chain.parent_context();
    let mut transactions = Vec::new();
    if let Some(mempool) = mempool {
        let (bytes, sigops) = reserve.remaining(chain.spec());
        for _ in 0..MAX_SELECTION_ATTEMPTS {
            let selection = mempool.template_blocking(bytes, sigops)?;
            if let Some(selected) = transactions_for_parent(selection, &parent) {
                transactions = selected;
                break;
            }
            parent = chain.parent_context();
        }
    }
    Template::assemble(chain.spec(), parent, transactions, payout, now)
}

/// Returns the selected transactions if they were validated against `parent`. A selection for
/// another tip could make the block invalid; if the tip keeps changing, callers fall back to an
/// empty block.
fn transactions_for_parent(
    selection: TemplateTransactions,
    parent: &ParentContext,
) -> Option<Vec<TemplateTx>> {
    (selection.tip == parent.hash).then_some(selection.transactions)
}

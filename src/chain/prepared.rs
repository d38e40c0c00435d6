//! Block preprocessing that needs no chain state and can run off the chain thread.

use std::sync::Arc;
use std::time::SystemTime;

use quarry_core::consensus::{ChainSpec, CheckedBlock, RuleError, check_hashed_block_context_free};
use quarry_core::primitives::{Block, BlockHash, DecodeError, Encode, Txid};

use super::hints::{HintSource, OfferedHints};
use crate::events::BlockSeen;

/// When the chain fsyncs a block that extends the tip, relative to its response to the submitter.
/// The new tip is visible before the fsync in every case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fsync {
    BeforeResponse,
    AfterResponse,
    /// With a later block, or when the chain is idle.
    Deferred,
}

/// A block with its hash and, once computed, its serialization and the result of its context-free
/// checks.
///
/// Importers and block download prepare blocks on other threads, so that the chain thread does not
/// have to decode and hash them.
#[derive(Debug, Clone)]
pub struct PreparedBlock {
    block: Arc<Block>,
    hash: BlockHash,
    /// The consensus serialization, if the block was decoded from it.
    raw: Option<Vec<u8>>,
    /// The txids, if they are known before the checks.
    txids: Option<Vec<Txid>>,
    /// The result of the context-free checks, once they have run.
    checked: Option<Result<CheckedBlock, RuleError>>,
    /// Untrusted data from the sender that speeds up the verification of the signatures.
    hints: Option<OfferedHints>,
    pub(super) fsync: Fsync,
    /// Whether this node mined the block.
    is_mined: bool,
    first_seen: SystemTime,
}

impl PreparedBlock {
    /// Wraps an unchecked block. The chain thread does all checks, starting with the proof of work.
    pub fn received(block: Arc<Block>) -> Self {
        Self {
            hash: block.hash(),
            block,
            raw: None,
            txids: None,
            checked: None,
            hints: None,
            fsync: Fsync::BeforeResponse,
            is_mined: false,
            first_seen: SystemTime::now(),
        }
    }

    /// Wraps a block that this node has just mined.
    pub fn mined(block: Block) -> Self {
        Self { is_mined: true, ..Self::received(Arc::new(block)) }
    }

    /// Attaches the txids, in block order, so that the checks need not hash the transactions.
    ///
    /// # Security
    /// This node must have computed each txid from that very transaction. The merkle root proves
    /// only that the header commits to the txids.
    #[must_use]
    pub fn with_txids(self, txids: Vec<Txid>) -> Self {
        assert_eq!(txids.len(), self.block.transactions.len());
        Self { txids: Some(txids), ..self }
    }

    /// The announcement to publish once the block is stored at `height`.
    pub(super) fn seen(&self, height: u32) -> BlockSeen {
        BlockSeen {
            hash: self.hash,
            parent: self.block.header.prev_block,
            height,
            mined: self.is_mined,
            time: self.first_seen,
        }
    }

    /// Allows the chain to skip the fsync for this block. Use it when another block follows
    /// immediately: the last block's fsync covers the earlier ones.
    #[must_use]
    pub fn defer_sync(self) -> Self {
        Self { fsync: Fsync::Deferred, ..self }
    }

    /// Decodes and hashes a block and runs the context-free checks. Keeps `raw` for storage.
    ///
    /// # Errors
    /// Fails only if the bytes do not decode. A rule violation is reported on submission, after the
    /// header has been validated.
    pub fn decode(spec: &ChainSpec, raw: Vec<u8>) -> Result<Self, DecodeError> {
        let (block, txids) = Block::from_bytes_hashed(&raw)?;
        let mut prepared = Self::received(Arc::new(block));
        let block = Arc::clone(&prepared.block);
        let hashed = CheckedBlock::hashed(block, prepared.hash, txids, raw.len());
        prepared.checked = Some(check_hashed_block_context_free(spec, hashed));
        prepared.raw = Some(raw);
        Ok(prepared)
    }

    /// Attaches the concatenated verification hints that `source` sent with the block. Empty means
    /// none. Any other length than one hint per non-coinbase input marks `source` as failed.
    #[must_use]
    pub fn with_hints(self, hints: &[u8], source: &HintSource) -> Self {
        Self { hints: OfferedHints::parse(&self.block, hints, source), ..self }
    }

    /// The unverified hints that came with the block.
    pub(super) const fn offered_hints(&self) -> Option<&OfferedHints> {
        self.hints.as_ref()
    }

    /// The block.
    pub const fn block(&self) -> &Arc<Block> {
        &self.block
    }

    /// The serialized size, or 0 if the serialization is not cached.
    pub fn raw_len(&self) -> usize {
        self.raw.as_ref().map_or(0, Vec::len)
    }

    /// The block hash.
    pub const fn hash(&self) -> BlockHash {
        self.hash
    }

    /// Whether [`Self::defer_sync`] was called.
    pub(super) const fn is_sync_deferred(&self) -> bool {
        matches!(self.fsync, Fsync::Deferred)
    }

    /// Runs the context-free checks, or returns their cached result.
    pub fn check(&mut self, spec: &ChainSpec) -> Result<CheckedBlock, RuleError> {
        let checked = self.checked.get_or_insert_with(|| {
            let block = Arc::clone(&self.block);
            let hashed = match self.txids.take() {
                Some(txids) => {
                    CheckedBlock::hashed(block, self.hash, txids, self.block.encoded_len())
                }
                None => CheckedBlock::trusted(block, self.hash),
            };
            check_hashed_block_context_free(spec, hashed)
        });
        checked.clone()
    }

    /// Runs the context-free checks, and returns whether the transactions are the ones to which the
    /// header commits. The block may still violate another rule.
    pub fn matches_header(&mut self, spec: &ChainSpec) -> bool {
        !matches!(
            self.check(spec),
            Err(RuleError::MerkleRootMismatch { .. } | RuleError::MerkleTreeMutated)
        )
    }

    /// Takes the cached consensus serialization, or computes it.
    pub(super) fn take_raw(&mut self) -> Vec<u8> {
        self.raw.take().unwrap_or_else(|| self.block.to_bytes())
    }
}

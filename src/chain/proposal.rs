//! BIP23 block proposals: validates a block on top of the tip, except for its proof of work.
//!
//! Validation runs on the caller's thread, concurrently with the chain thread. If the tip changes
//! while the UTXOs are read, the proposal fails with [`ProposalError::NotOnTip`].

use std::collections::HashMap;
use std::sync::Arc;

use quarry_core::consensus::{
    CheckedBlock, ConnectContext, ParentContext, RuleError, check_header_contextual, connect_block,
};
use quarry_core::primitives::{Block, BlockHash, Coin, OutPoint};

use super::block_index::BlockIndex;
use super::prepared::PreparedBlock;
use super::reader::ChainReader;
use super::script_pool::Urgency;
use super::state::SharedState;
use crate::storage::{BodyState, StorageError};

/// The reason why a block proposal was rejected.
#[derive(Debug, thiserror::Error)]
pub enum ProposalError {
    /// The block is already known and fully validated.
    #[error("the block is already known")]
    Duplicate,
    /// The block is already known, and it or an ancestor is invalid.
    #[error("the block is known to be invalid")]
    DuplicateInvalid,
    /// The block is already known but not fully validated.
    #[error("the block is already known but not fully validated")]
    DuplicateInconclusive,
    /// The block's parent is not the tip.
    #[error("the block does not build on the tip")]
    NotOnTip,
    /// The block violates a consensus rule.
    #[error(transparent)]
    Rule(#[from] RuleError),
    /// A local storage failure, unrelated to the block.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl ProposalError {
    /// The BIP22 reject reason, as returned by Bitcoin Core's `getblocktemplate`.
    pub const fn reject_reason(&self) -> &'static str {
        match self {
            Self::Duplicate => "duplicate",
            Self::DuplicateInvalid => "duplicate-invalid",
            Self::DuplicateInconclusive => "duplicate-inconclusive",
            Self::NotOnTip => "inconclusive-not-best-prevblk",
            Self::Rule(rule) => rule.reject_reason(),
            Self::Storage(_) => "storage",
        }
    }
}

impl ChainReader {
    /// Checks all consensus rules except proof of work for a block on top of the tip. `now` is the
    /// Unix time in seconds. Changes nothing, but can take as long as connecting the block.
    ///
    /// # Errors
    /// [`ProposalError`].
    pub fn check_proposal(&self, block: Block, now: u64) -> Result<(), ProposalError> {
        self.shared().check_proposal(block, now)
    }
}

impl SharedState {
    fn check_proposal(&self, block: Block, now: u64) -> Result<(), ProposalError> {
        let mut block = PreparedBlock::received(Arc::new(block));
        let header = block.block().header;
        let parent = header.prev_block;

        let block_index = self.block_index();
        check_not_duplicate(&block_index, &block.hash())?;
        if block_index.tip_hash() != parent {
            return Err(ProposalError::NotOnTip);
        }
        let context = block_index.parent_context(&parent).ok_or(ProposalError::NotOnTip)?;
        check_header_contextual(&self.spec, &header, &context, now)?;
        let checked = self.check_body(&block_index, &mut block)?;
        drop(block_index);

        let coins = self.coins_of_tip(&checked, &parent)?;
        self.connect_proposal(&checked, &context, &coins)
    }

    /// Reads the coins that a block spends. Fails unless the UTXO set is at `tip`.
    fn coins_of_tip(
        &self,
        block: &CheckedBlock,
        tip: &BlockHash,
    ) -> Result<HashMap<OutPoint, Coin>, ProposalError> {
        let view = self.view();
        if view.tip.hash != *tip {
            return Err(ProposalError::NotOnTip);
        }
        let outpoints: Vec<OutPoint> = block.spent_outpoints().collect();
        let coins = view.snapshot.coins(&outpoints)?;
        Ok(outpoints
            .into_iter()
            .zip(coins)
            .filter_map(|(outpoint, coin)| Some((outpoint, coin?)))
            .collect())
    }

    /// Checks the rules that need the spent `coins`, and verifies the scripts. Discards the
    /// effects.
    fn connect_proposal(
        &self,
        block: &CheckedBlock,
        parent: &ParentContext,
        coins: &HashMap<OutPoint, Coin>,
    ) -> Result<(), ProposalError> {
        let context = ConnectContext {
            height: parent.height + 1,
            median_time_past: parent.median_time_past,
            median_time_at: &|height| {
                let block_index = self.block_index();
                let ancestor = block_index.ancestor(&parent.hash, height);
                ancestor.map_or(0, |hash| block_index.median_time_past(&hash))
            },
        };
        let is_verified = |txid: &_| self.signatures.contains(txid);
        let effect = connect_block(&self.spec, block, &context, coins, &is_verified)?;
        // A proposal comes without the hints that speed up signature verification.
        let hints = None;
        if let Some(scripts) = self.scripts.verify(block, effect.script_checks, hints, Urgency::Now)
        {
            scripts.wait()?;
        }
        Ok(())
    }
}

/// Fails if the block is already known, with the error that matches its validation status.
fn check_not_duplicate(block_index: &BlockIndex, hash: &BlockHash) -> Result<(), ProposalError> {
    let Some(record) = block_index.get(hash) else {
        return Ok(());
    };
    if block_index.is_invalid(hash) {
        Err(ProposalError::DuplicateInvalid)
    } else if record.state == BodyState::Connected {
        Err(ProposalError::Duplicate)
    } else {
        Err(ProposalError::DuplicateInconclusive)
    }
}

//! State shared by the engine and its readers, and the header and body checks that depend on the
//! block index.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::block_index::BlockTree;
use super::error::SubmitError;
use super::prepared::PreparedBlock;
use super::script_pool::ScriptPool;
use super::signature_cache::SignatureCache;
use crate::consensus::{
    ChainSpec, CheckedBlock, ParentContext, RuleError, check_block_in_parent_context,
    check_header_in_isolation, check_header_in_parent_context, required_bits,
};
use crate::events::EventLog;
use crate::primitives::{BlockHash, BlockHeader, Work};
use crate::storage::{BodyState, HeaderRecord, Store};

/// The block index, database, event log and caches of an open chain.
pub(super) struct Shared {
    pub spec: Arc<ChainSpec>,
    pub store: Store,
    pub tree: RwLock<BlockTree>,
    pub events: EventLog,
    pub signatures: Arc<SignatureCache>,
    pub scripts: ScriptPool,
    /// Set at shutdown: multi-block tip changes are then neither started nor continued.
    pub is_ending: AtomicBool,
}

impl Shared {
    /// Readers must hold this lock only for lookups, never while waiting or reading the disk.
    pub fn tree(&self) -> RwLockReadGuard<'_, BlockTree> {
        self.tree.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn tree_mut(&self) -> RwLockWriteGuard<'_, BlockTree> {
        self.tree.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Validates a header without storing it, to decide whether its block may be relayed.
    pub fn check_header(&self, header: &BlockHeader, now: u64) -> Result<(), SubmitError> {
        let hash = header.hash();
        let tree = self.tree();
        if tree.get(&hash).is_some() {
            return known_header(&tree, &hash);
        }
        self.judge_header(&tree, header, &hash, now).map(|_| ())
    }

    pub fn judge_header(
        &self,
        tree: &BlockTree,
        header: &BlockHeader,
        hash: &BlockHash,
        now: u64,
    ) -> Result<HeaderRecord, SubmitError> {
        let spec = &self.spec;
        // Check the proof of work first, so that reaching the later checks is costly for an
        // attacker.
        check_header_in_isolation(spec, header, hash)?;
        let parent = header.prev_block;
        let context = tree
            .parent_context(&parent)
            .ok_or(SubmitError::UnknownParent(parent))?;
        if tree.is_bad(&parent) {
            return Err(SubmitError::InvalidParent(parent));
        }
        check_header_in_parent_context(spec, header, &context, now)?;
        let parent_work = tree
            .get(&parent)
            .map_or(Work::ZERO, |record| record.chainwork);
        header_record(spec, header, &context, parent_work)
    }

    /// Runs the block checks that do not need the UTXO set. The header must be validated already.
    pub fn check_body(
        &self,
        tree: &BlockTree,
        block: &mut PreparedBlock,
    ) -> Result<CheckedBlock, RuleError> {
        let checked = block.check(&self.spec)?;
        let context = tree.parent_context(&block.block().header.prev_block);
        let context = context.expect("the parent of a validated header is known");
        check_block_in_parent_context(&checked, context.height + 1, context.median_time_past)?;
        Ok(checked)
    }
}

/// Fails if a known header is marked invalid or descends from an invalid block.
pub(super) fn known_header(tree: &BlockTree, hash: &BlockHash) -> Result<(), SubmitError> {
    match tree.get(hash) {
        Some(record) if record.state == BodyState::Invalid => Err(SubmitError::KnownInvalid(*hash)),
        Some(record) if tree.is_bad(hash) => {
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
    let target = bits
        .to_target()
        .map_err(|reason| RuleError::TargetInvalid { bits, reason })?;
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

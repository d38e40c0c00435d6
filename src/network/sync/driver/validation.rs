//! Background tasks that submit downloaded headers and blocks to the chain, and classify its
//! errors.

use std::sync::Arc;

use quarry_chain::{
    BlockAccepted, ChainHandle, ChainReader, HeaderInfo, PreparedBlock, SubmitError,
};
use quarry_core::consensus::{RuleError, check_header_context_free};
use quarry_core::primitives::{BlockHeader, Work};
use quarry_core::util::log;
use tokio::sync::oneshot;

use super::chain_snapshot::SnapshotSource;
use crate::sync::{
    BlockValidationResult, ChainSnapshot, HeadersPresync, HeadersValidationResult, PeerKey,
    PresyncError, SyncEvent,
};
use crate::task_result::TaskResult;

/// Ends a task with the `result` of a new chain snapshot. That is taken on a blocking thread,
/// unless it needs only a few lookups because the node has all blocks but one.
pub(crate) async fn with_snapshot(
    chain: ChainHandle,
    snapshots: Arc<SnapshotSource>,
    result: impl FnOnce(ChainSnapshot) -> TaskResult,
) -> TaskResult {
    let reader = chain.reader().clone();
    let (best, tip) = (reader.best_header(), reader.tip().hash);
    let is_next = |info: HeaderInfo| info.header.prev_block == tip;
    if best.hash == tip || reader.header_info(&best.hash).is_some_and(is_next) {
        return result(snapshots.read(&reader));
    }
    match tokio::task::spawn_blocking(move || snapshots.read(&reader)).await {
        Ok(snapshot) => result(snapshot),
        Err(error) => TaskResult::ChainStopped(error.to_string()),
    }
}

/// Submits to the chain those headers that have proven enough work.
pub(crate) async fn validate_headers(
    chain: ChainHandle,
    snapshots: Arc<SnapshotSource>,
    peer: PeerKey,
    mut headers: Vec<BlockHeader>,
    min_work: Work,
    presync: Option<Box<HeadersPresync>>,
) -> TaskResult {
    let (reader, source) = (chain.reader().clone(), Arc::clone(&snapshots));
    let now = chain.now();
    let ends_in_future = drop_future_headers(&reader, now, &mut headers);
    let check = move || source.check_headers_work(&reader, now, headers, min_work, presync);
    let (stored, presync) = match tokio::task::spawn_blocking(check).await {
        Ok(Ok(outcome)) => (Ok(outcome.store), outcome.presync),
        Ok(Err(error)) => {
            log::debug!(?peer, %error, "headers rejected before storage");
            (Err(presync_result(error)), None)
        }
        Err(error) => return TaskResult::ChainStopped(error.to_string()),
    };
    let (result, last) = match stored {
        Ok(headers) => {
            let last = headers.last().map(BlockHeader::hash);
            match store_headers(&chain, headers).await {
                Ok(HeadersValidationResult::Accepted) if ends_in_future => {
                    (HeadersValidationResult::Future, last)
                }
                Ok(result) => (result, last),
                Err(gone) => return TaskResult::ChainStopped(gone),
            }
        }
        Err(result) => (result, None),
    };
    let has = last.and_then(|hash| snapshots.add_chain(chain.reader(), &hash));
    let event = |snapshot| SyncEvent::HeadersValidated { peer, result, presync, has, snapshot };
    with_snapshot(chain, snapshots, |it| TaskResult::Validated(event(it))).await
}

/// Removes the headers from the first one that is dated too far in the future, so that those before
/// it can be stored. Returns whether any were removed.
fn drop_future_headers(reader: &ChainReader, now: u64, headers: &mut Vec<BlockHeader>) -> bool {
    let spec = reader.spec();
    let latest = now.saturating_add(spec.max_future_drift.into());
    let is_future = |header: &BlockHeader| {
        u64::from(header.time) > latest && reader.header_info(&header.hash()).is_none()
    };
    // A header without proof of work stays, so that its sender is penalized.
    let has_work = |header| check_header_context_free(spec, header, &header.hash()).is_ok();
    let first = headers.iter().position(is_future);
    let Some(first) = first.filter(|at| *at > 0 && has_work(&headers[*at])) else {
        return false;
    };
    headers.truncate(first);
    true
}

/// Stores headers. An error means that the chain has stopped.
async fn store_headers(
    chain: &ChainHandle,
    headers: Vec<BlockHeader>,
) -> Result<HeadersValidationResult, String> {
    if headers.is_empty() {
        return Ok(HeadersValidationResult::Accepted);
    }
    match chain.submit_headers(headers).await {
        Ok(_) => Ok(HeadersValidationResult::Accepted),
        Err(error) => headers_result(&error).ok_or_else(|| error.to_string()),
    }
}

fn presync_result(error: PresyncError) -> HeadersValidationResult {
    match error {
        PresyncError::Unconnected => HeadersValidationResult::Unconnected,
        PresyncError::OtherChain | PresyncError::TooLong => HeadersValidationResult::OtherChain,
        PresyncError::Rule(RuleError::TimeTooNew { .. }) => HeadersValidationResult::Future,
        PresyncError::Rule(_) => HeadersValidationResult::Invalid,
    }
}

/// Orders calls to [`validate_blocks`], while letting one call submit its blocks as the previous
/// call awaits its results.
#[derive(Debug)]
pub(crate) struct SubmitOrder {
    /// Resolves when the previous call has submitted its blocks or ended.
    pub(crate) before: Option<oneshot::Receiver<()>>,
    /// Dropped to release the next call.
    pub(crate) sent: oneshot::Sender<()>,
}

/// Submits blocks in order without awaiting each result, so that the chain can batch their writes,
/// also with the next call's if `in_batches` is set. Reports results up to the first failure. Later
/// blocks fail with it, or stay stored on their branch.
pub(crate) async fn validate_blocks(
    chain: ChainHandle,
    snapshots: Arc<SnapshotSource>,
    blocks: Vec<PreparedBlock>,
    in_batches: bool,
    order: SubmitOrder,
) -> TaskResult {
    if let Some(before) = order.before {
        // The sender is dropped as the signal, so an error is the normal outcome.
        let _ = before.await;
    }
    let mut results = Vec::with_capacity(blocks.len());
    let mut pending = Vec::with_capacity(blocks.len());
    for block in blocks {
        let hash = block.hash();
        match chain.send_prepared(block, in_batches).await {
            Ok(reply) => pending.push((hash, reply)),
            Err(gone) => return TaskResult::ChainStopped(gone.to_string()),
        }
    }
    drop(order.sent);
    for (hash, reply) in pending {
        let result = match block_result(reply.wait().await) {
            Ok(result) => result,
            Err(gone) => return TaskResult::ChainStopped(gone),
        };
        results.push((hash, result));
        if result != BlockValidationResult::Accepted {
            break;
        }
    }
    let event = |snapshot| SyncEvent::BlocksValidated { results, snapshot };
    with_snapshot(chain, snapshots, |it| TaskResult::Validated(event(it))).await
}

/// Returns `None` if the chain has stopped.
pub(crate) fn headers_result(error: &SubmitError) -> Option<HeadersValidationResult> {
    Some(match error {
        SubmitError::Invalid(_) => HeadersValidationResult::Invalid,
        SubmitError::KnownInvalid(_) | SubmitError::InvalidParent(_) => {
            HeadersValidationResult::OnInvalid
        }
        SubmitError::UnknownParent(_) => HeadersValidationResult::Unconnected,
        SubmitError::Future { .. } => HeadersValidationResult::Future,
        // Neither error can result from submitting headers.
        SubmitError::Mutated(_) | SubmitError::UnknownBlock(_) => HeadersValidationResult::OurFault,
        SubmitError::Stopped | SubmitError::Storage(_) => return None,
    })
}

/// An error means that the chain has stopped.
pub(crate) fn block_result(
    reply: Result<BlockAccepted, SubmitError>,
) -> Result<BlockValidationResult, String> {
    let Err(error) = reply else {
        return Ok(BlockValidationResult::Accepted);
    };
    Ok(match error {
        SubmitError::Invalid(_) | SubmitError::KnownInvalid(_) | SubmitError::InvalidParent(_) => {
            BlockValidationResult::Invalid
        }
        SubmitError::UnknownParent(_) => BlockValidationResult::UnknownParent,
        SubmitError::Future { .. } => BlockValidationResult::Future,
        SubmitError::Mutated(_) => BlockValidationResult::Mutated,
        SubmitError::UnknownBlock(_) => BlockValidationResult::OurFault,
        SubmitError::Stopped | SubmitError::Storage(_) => return Err(error.to_string()),
    })
}

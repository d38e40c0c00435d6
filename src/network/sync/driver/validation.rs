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
    BlockValidationResult, ChainSnapshot, CheckedHeaders, HeadersPresync, HeadersValidationResult,
    PeerKey, PresyncError, SyncEvent,
};
use crate::task_result::TaskResult;

/// Orders calls to [`validate_blocks`], while letting one call submit its blocks as the previous
/// call awaits its results.
#[derive(Debug)]
pub(super) struct SubmitOrder {
    /// Resolves when the previous call has submitted its blocks or ended.
    pub(super) previous: Option<oneshot::Receiver<()>>,
    /// Dropped to release the next call.
    pub(super) sent: oneshot::Sender<()>,
}

/// Takes a new chain snapshot, and builds a task's result from it.
///
/// The snapshot is taken on a blocking thread, unless the node lacks at most one block. It then
/// needs only a few lookups.
pub(crate) async fn with_snapshot(
    chain: ChainHandle,
    snapshots: Arc<SnapshotSource>,
    to_result: impl FnOnce(ChainSnapshot) -> TaskResult,
) -> TaskResult {
    let reader = chain.reader().clone();
    let best_hash = reader.best_header().hash;
    let tip_hash = reader.tip().hash;
    let extends_tip = |info: HeaderInfo| info.header.prev_block == tip_hash;
    if best_hash == tip_hash || reader.header_info(&best_hash).is_some_and(extends_tip) {
        return to_result(snapshots.read(&reader));
    }
    match tokio::task::spawn_blocking(move || snapshots.read(&reader)).await {
        Ok(snapshot) => to_result(snapshot),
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
    let reader = chain.reader().clone();
    let source = Arc::clone(&snapshots);
    let now = chain.now();
    let had_future_headers = drop_future_headers(&reader, now, &mut headers);

    let check = move || source.check_headers_work(&reader, now, headers, min_work, presync);
    let CheckedHeaders { store, presync } = match tokio::task::spawn_blocking(check).await {
        Ok(Ok(checked)) => checked,
        Ok(Err(error)) => {
            log::debug!(?peer, %error, "headers rejected before storage");
            let to_result = |snapshot| {
                TaskResult::Validated(SyncEvent::HeadersValidated {
                    peer,
                    result: presync_result(error),
                    presync: None,
                    proven_chain: None,
                    snapshot,
                })
            };
            return with_snapshot(chain, snapshots, to_result).await;
        }
        Err(error) => return TaskResult::ChainStopped(error.to_string()),
    };

    let last_hash = store.last().map(BlockHeader::hash);
    let result = match store_headers(&chain, store).await {
        Ok(HeadersValidationResult::Accepted) if had_future_headers => {
            HeadersValidationResult::Future
        }
        Ok(result) => result,
        Err(reason) => return TaskResult::ChainStopped(reason),
    };
    let proven_chain = last_hash.and_then(|hash| snapshots.add_chain(chain.reader(), &hash));

    let to_result = |snapshot| {
        TaskResult::Validated(SyncEvent::HeadersValidated {
            peer,
            result,
            presync,
            proven_chain,
            snapshot,
        })
    };
    with_snapshot(chain, snapshots, to_result).await
}

/// Removes the headers from the first one that is dated too far in the future, so that those before
/// it can be stored. Returns whether any were removed.
fn drop_future_headers(reader: &ChainReader, now: u64, headers: &mut Vec<BlockHeader>) -> bool {
    let spec = reader.spec();
    let max_time = now.saturating_add(spec.max_future_drift.into());
    let is_future = |header: &BlockHeader| {
        u64::from(header.time) > max_time && reader.header_info(&header.hash()).is_none()
    };
    // If the very first header is in the future, nothing precedes it, and validation reports it.
    let index = match headers.iter().position(is_future) {
        None | Some(0) => return false,
        Some(index) => index,
    };
    // A header without proof of work stays, so that its sender is penalized.
    let header = &headers[index];
    if check_header_context_free(spec, header, &header.hash()).is_err() {
        return false;
    }
    headers.truncate(index);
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

/// Submits blocks in order without awaiting each result, so that the chain can batch their writes.
/// If `in_batches` is set, it may also batch them with those of the next call.
///
/// Reports results up to the first failure. Later blocks fail with it, or stay stored on their
/// branch.
pub(super) async fn validate_blocks(
    chain: ChainHandle,
    snapshots: Arc<SnapshotSource>,
    blocks: Vec<PreparedBlock>,
    in_batches: bool,
    order: SubmitOrder,
) -> TaskResult {
    if let Some(previous) = order.previous {
        // The sender is dropped as the signal, so an error is the normal outcome.
        let _ = previous.await;
    }

    let mut results = Vec::with_capacity(blocks.len());
    let mut pending = Vec::with_capacity(blocks.len());
    for block in blocks {
        let hash = block.hash();
        match chain.send_prepared(block, in_batches).await {
            Ok(reply) => pending.push((hash, reply)),
            Err(error) => return TaskResult::ChainStopped(error.to_string()),
        }
    }
    drop(order.sent);

    for (hash, reply) in pending {
        let result = match block_result(reply.wait().await) {
            Ok(result) => result,
            Err(reason) => return TaskResult::ChainStopped(reason),
        };
        results.push((hash, result));
        if result != BlockValidationResult::Accepted {
            break;
        }
    }

    let to_result =
        |snapshot| TaskResult::Validated(SyncEvent::BlocksValidated { results, snapshot });
    with_snapshot(chain, snapshots, to_result).await
}

/// Classifies the error from submitting headers. Returns `None` if the chain has stopped.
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

/// Classifies the chain's reply to a submitted block. An error means that the chain has stopped.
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

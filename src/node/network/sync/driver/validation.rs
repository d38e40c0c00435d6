//! Background tasks that validate headers and blocks.
//!
//! This file and `tx_validation` are the only places that map chain and mempool errors to peer
//! misbehavior. Each mapping is one exhaustive match.

use std::sync::Arc;

use libp2p::PeerId;
use libp2p::gossipsub::MessageId;
use quarry_core::consensus::{RuleError, check_header_context_free};
use quarry_core::primitives::{Block, BlockHeader, Work};
use quarry_core::util::log;
use tokio::sync::oneshot;

use super::chain_snapshot::{SnapshotSource, chain_up_to};
use super::task_result::{AnnouncementResult, TaskResult};
use crate::chain::{
    BlockAccepted, ChainHandle, ChainReader, HeaderInfo, PreparedBlock, SubmitError,
};
use crate::network::gossip::Form;
use crate::network::peers::Misbehavior;
use crate::network::sync::{
    BlockValidationResult, ChainSnapshot, HeadersPresync, HeadersValidationResult, PeerKey,
    PresyncError,
};
use crate::wire::limits::MAX_HEADERS;
use crate::wire::{BlockGossip, HeadersRequest, Response};

/// Runs [`SnapshotSource::read`] on a blocking thread, unless it needs only a few lookups because
/// the node has all blocks but one.
async fn read_snapshot(
    chain: &ChainHandle,
    snapshots: Arc<SnapshotSource>,
) -> Result<ChainSnapshot, String> {
    let reader = chain.reader().clone();
    let (best, tip) = (reader.best_header(), reader.tip().hash);
    let is_next = |info: HeaderInfo| info.header.prev_block == tip;
    if best.hash == tip || reader.header_info(&best.hash).is_some_and(is_next) {
        return Ok(snapshots.read(&reader));
    }
    tokio::task::spawn_blocking(move || snapshots.read(&reader))
        .await
        .map_err(|error| error.to_string())
}

/// Takes a new chain snapshot.
pub(super) async fn refresh(chain: ChainHandle, snapshots: Arc<SnapshotSource>) -> TaskResult {
    read_snapshot(&chain, snapshots)
        .await
        .map_or_else(TaskResult::ChainStopped, TaskResult::Snapshot)
}

/// Submits to the chain those headers that have proven enough work.
pub(super) async fn validate_headers(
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
    let has = last.and_then(|hash| chain_up_to(chain.reader(), &hash));
    if let Some(has) = &has {
        snapshots.add_tip(has.best_hash);
    }
    match read_snapshot(&chain, snapshots).await {
        Ok(snapshot) => TaskResult::HeadersValidated {
            peer,
            result,
            presync,
            has,
            snapshot,
        },
        Err(error) => TaskResult::ChainStopped(error),
    }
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
pub(super) struct SubmitOrder {
    /// Resolves when the previous call has submitted its blocks or ended.
    pub(super) before: Option<oneshot::Receiver<()>>,
    /// Dropped to release the next call.
    pub(super) sent: oneshot::Sender<()>,
}

/// Submits blocks in order without awaiting each result, so that the chain can batch their writes,
/// also with the next call's if `more` is set. Reports results up to the first failure. Later
/// blocks fail with it, or stay stored on their branch.
pub(super) async fn validate_blocks(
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
        let result = match block_result_of(reply.wait().await) {
            Ok(result) => result,
            Err(gone) => return TaskResult::ChainStopped(gone),
        };
        results.push((hash, result));
        if result != BlockValidationResult::Accepted {
            break;
        }
    }
    match read_snapshot(&chain, snapshots).await {
        Ok(snapshot) => TaskResult::BlocksValidated { results, snapshot },
        Err(error) => TaskResult::ChainStopped(error),
    }
}

fn block_result_of(
    reply: Result<BlockAccepted, SubmitError>,
) -> Result<BlockValidationResult, String> {
    match reply {
        Ok(_) => Ok(BlockValidationResult::Accepted),
        Err(error) => block_result(&error).ok_or_else(|| error.to_string()),
    }
}

/// Returns `None` if the chain has stopped.
fn headers_result(error: &SubmitError) -> Option<HeadersValidationResult> {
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

/// Returns `None` if the chain has stopped.
fn block_result(error: &SubmitError) -> Option<BlockValidationResult> {
    Some(match error {
        SubmitError::Invalid(_) | SubmitError::KnownInvalid(_) | SubmitError::InvalidParent(_) => {
            BlockValidationResult::Invalid
        }
        SubmitError::UnknownParent(_) => BlockValidationResult::UnknownParent,
        SubmitError::Future { .. } => BlockValidationResult::Future,
        SubmitError::Mutated(_) => BlockValidationResult::Mutated,
        SubmitError::UnknownBlock(_) => BlockValidationResult::OurFault,
        SubmitError::Stopped | SubmitError::Storage(_) => return None,
    })
}

/// Performs the checks needed before relaying a block announcement: its encoding, the header rules
/// and, for a full block, the merkle root.
pub(super) async fn check_announcement(
    chain: ChainHandle,
    snapshots: Arc<SnapshotSource>,
    source: PeerId,
    id: MessageId,
    data: Vec<u8>,
) -> TaskResult {
    let outcome = match check_block_message(&chain, &snapshots, &data) {
        Ok(outcome) => outcome,
        Err(gone) => return TaskResult::ChainStopped(gone),
    };
    TaskResult::AnnouncementChecked {
        source,
        id,
        outcome,
    }
}

fn check_block_message(
    chain: &ChainHandle,
    snapshots: &SnapshotSource,
    data: &[u8],
) -> Result<AnnouncementResult, String> {
    let message = match BlockGossip::decode(data) {
        Ok(message) => message,
        Err(error) => {
            log::debug!(%error, "malformed block gossip");
            return Ok(AnnouncementResult::Bad(Misbehavior::BadGossip));
        }
    };
    if let BlockGossip::Whole(block) = &message {
        let (root, mutated) = block.compute_merkle_root();
        if mutated || root != block.header.merkle_root {
            return Ok(AnnouncementResult::Bad(Misbehavior::BadGossip));
        }
    }
    let header = *message.header();
    if let Err(error) = chain.check_header(&header) {
        return announcement_result(&error, &header, data).ok_or_else(|| error.to_string());
    }
    let reader = chain.reader();
    if !snapshots.should_relay(reader, &header) {
        return Ok(AnnouncementResult::Stale);
    }
    let hash = header.hash();
    // The header may be known without the block.
    let have = reader
        .header_info(&hash)
        .is_some_and(|info| info.tx_count.is_some());
    Ok(if have {
        AnnouncementResult::Known(hash, Form::of(&message))
    } else {
        AnnouncementResult::NewBlock(message)
    })
}

/// Returns `None` if the chain has stopped.
fn announcement_result(
    error: &SubmitError,
    header: &BlockHeader,
    data: &[u8],
) -> Option<AnnouncementResult> {
    Some(match error {
        SubmitError::Invalid(_) => AnnouncementResult::Bad(Misbehavior::InvalidHeader),
        // The header itself is valid, so the relaying peer may be honest.
        SubmitError::KnownInvalid(_) | SubmitError::InvalidParent(_) => AnnouncementResult::Stale,
        SubmitError::UnknownParent(_) => AnnouncementResult::UnknownParent {
            parent: header.prev_block,
            data: data.to_vec(),
        },
        SubmitError::Future { .. } => AnnouncementResult::Future,
        SubmitError::Mutated(_) | SubmitError::UnknownBlock(_) => AnnouncementResult::OurFault,
        SubmitError::Stopped | SubmitError::Storage(_) => return None,
    })
}

/// Submits a gossiped block to the chain.
pub(super) async fn submit_gossip_block(
    chain: ChainHandle,
    snapshots: Arc<SnapshotSource>,
    source: Option<PeerId>,
    block: Arc<Block>,
) -> TaskResult {
    let hash = block.header.hash();
    let result = match block_result_of(chain.submit_block(block).await) {
        Ok(result) => result,
        Err(gone) => return TaskResult::ChainStopped(gone),
    };
    let has = chain_up_to(chain.reader(), &hash);
    if let Some(has) = &has {
        snapshots.add_tip(has.best_hash);
    }
    match read_snapshot(&chain, snapshots).await {
        Ok(snapshot) => TaskResult::GossipBlockValidated {
            source,
            hash,
            result,
            has,
            snapshot,
        },
        Err(gone) => TaskResult::ChainStopped(gone),
    }
}

/// Submits the header of an announced block to the chain.
pub(super) async fn submit_gossip_header(
    chain: ChainHandle,
    snapshots: Arc<SnapshotSource>,
    source: PeerId,
    header: BlockHeader,
) -> TaskResult {
    let accepted = match chain.submit_headers(vec![header]).await {
        Ok(_) => true,
        Err(error) if headers_result(&error).is_some() => false,
        Err(error) => return TaskResult::ChainStopped(error.to_string()),
    };
    let has = chain_up_to(chain.reader(), &header.hash()).filter(|_| accepted);
    if let Some(has) = &has {
        snapshots.add_tip(has.best_hash);
    }
    match read_snapshot(&chain, snapshots).await {
        Ok(snapshot) => TaskResult::GossipHeaderSubmitted {
            source,
            has,
            snapshot,
        },
        Err(error) => TaskResult::ChainStopped(error),
    }
}

/// Builds a headers response. Blocking.
pub(super) fn serve_headers(reader: &ChainReader, request: &HeadersRequest) -> Response {
    Response::Headers(reader.headers_after(&request.locator, &request.stop, MAX_HEADERS))
}

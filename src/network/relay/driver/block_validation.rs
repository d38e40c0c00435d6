//! Checks block announcements, and submits their blocks to the chain in background tasks.

use std::sync::Arc;

use libp2p::PeerId;
use quarry_chain::{ChainHandle, PreparedBlock, SubmitError};
use quarry_core::primitives::BlockHeader;
use quarry_core::util::log;

use crate::peers::Misbehavior;
use crate::relay::gossip::Form;
use crate::sync::driver::{SnapshotSource, block_result, headers_result, with_snapshot};
use crate::task_result::{Announced, AnnouncementResult, TaskResult};
use crate::wire::BlockGossip;

/// Performs the checks needed before relaying a block announcement: its encoding, the header rules
/// and, for a full block, the merkle root.
pub(super) fn check_announcement(
    chain: &ChainHandle,
    snapshots: &SnapshotSource,
    data: &[u8],
) -> AnnouncementResult {
    let message = match BlockGossip::decode(data) {
        Ok(message) => message,
        Err(error) => {
            log::debug!(%error, "malformed block gossip");
            return AnnouncementResult::Bad(Misbehavior::BadGossip);
        }
    };

    let header = *message.header();
    let form = Form::of(&message);
    let content = match message {
        BlockGossip::Whole(block) => {
            let mut block = Box::new(PreparedBlock::received(Arc::new(block)));
            if !block.matches_header(chain.reader().spec()) {
                return AnnouncementResult::Bad(Misbehavior::BadGossip);
            }
            Announced::Whole(block)
        }
        BlockGossip::Compact(compact) => Announced::Compact(Box::new(compact)),
        BlockGossip::Header(header) => Announced::Header(header),
    };

    if let Err(error) = chain.check_header(&header) {
        return announcement_result(&error, &header);
    }
    let reader = chain.reader();
    if !snapshots.should_relay(reader, &header) {
        return AnnouncementResult::Ignored;
    }

    let hash = header.hash();
    let bytes = data.len();
    // The header may be known without the block.
    let is_stored = reader.header_info(&hash).is_some_and(|info| info.tx_count.is_some());
    if is_stored {
        AnnouncementResult::Known { hash, form, bytes }
    } else {
        AnnouncementResult::NewBlock { hash, form, bytes, content }
    }
}

/// Classifies the error with which the chain has rejected an announced header.
fn announcement_result(error: &SubmitError, header: &BlockHeader) -> AnnouncementResult {
    match error {
        SubmitError::Invalid(_) => AnnouncementResult::Bad(Misbehavior::InvalidHeader),
        SubmitError::UnknownParent(_) => {
            AnnouncementResult::UnknownParent { parent: header.prev_block }
        }
        // On an invalid chain, the header itself is valid, so the relaying peer may be honest.
        SubmitError::KnownInvalid(_)
        | SubmitError::InvalidParent(_)
        | SubmitError::Future { .. }
        | SubmitError::Mutated(_)
        | SubmitError::UnknownBlock(_)
        | SubmitError::Stopped
        | SubmitError::Storage(_) => AnnouncementResult::Ignored,
    }
}

/// Submits a gossiped block to the chain.
pub(super) async fn submit_gossip_block(
    chain: ChainHandle,
    snapshots: Arc<SnapshotSource>,
    source: Option<PeerId>,
    block: PreparedBlock,
) -> TaskResult {
    let hash = block.hash();
    let more_blocks_follow = false;
    let reply = match chain.send_prepared(block, more_blocks_follow).await {
        Ok(pending) => pending.wait().await,
        Err(error) => Err(error),
    };
    let result = match block_result(reply) {
        Ok(result) => result,
        Err(reason) => return TaskResult::ChainStopped(reason),
    };
    let proven_chain = snapshots.add_chain(chain.reader(), &hash);
    let to_result = |snapshot| TaskResult::GossipBlockValidated {
        source,
        hash,
        result,
        proven_chain,
        snapshot,
    };
    with_snapshot(chain, snapshots, to_result).await
}

/// Submits the header of an announced block to the chain.
pub(super) async fn submit_gossip_header(
    chain: ChainHandle,
    snapshots: Arc<SnapshotSource>,
    source: Option<PeerId>,
    header: BlockHeader,
) -> TaskResult {
    let proven_chain = match chain.submit_headers(vec![header]).await {
        Ok(_) => snapshots.add_chain(chain.reader(), &header.hash()),
        // The header was rejected, so it proves nothing. Any other error means that the chain has
        // stopped.
        Err(error) if headers_result(&error).is_some() => None,
        Err(error) => return TaskResult::ChainStopped(error.to_string()),
    };
    let to_result = |snapshot| TaskResult::GossipHeaderSubmitted { source, proven_chain, snapshot };
    with_snapshot(chain, snapshots, to_result).await
}

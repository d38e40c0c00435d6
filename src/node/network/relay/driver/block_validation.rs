//! Background tasks that check block announcements, and submit their blocks to the chain.

use std::sync::Arc;

use libp2p::PeerId;
use libp2p::gossipsub::MessageId;
use quarry_core::primitives::BlockHeader;
use quarry_core::util::log;

use crate::chain::{ChainHandle, PreparedBlock, SubmitError};
use crate::network::peers::Misbehavior;
use crate::network::relay::gossip::Form;
use crate::network::sync::driver::{SnapshotSource, block_result, headers_result, with_snapshot};
use crate::network::task_result::{Announced, AnnouncementResult, TaskResult};
use crate::wire::BlockGossip;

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
    let (header, form) = (*message.header(), Form::of(&message));
    let content = match message {
        BlockGossip::Whole(block) => {
            let mut block = Box::new(PreparedBlock::received(Arc::new(block)));
            if !block.matches_header(chain.reader().spec()) {
                return Ok(AnnouncementResult::Bad(Misbehavior::BadGossip));
            }
            Announced::Whole(block)
        }
        BlockGossip::Compact(compact) => Announced::Compact(Box::new(compact)),
        BlockGossip::Header(header) => Announced::Header(header),
    };
    if let Err(error) = chain.check_header(&header) {
        return announcement_result(&error, &header, data).ok_or_else(|| error.to_string());
    }
    let reader = chain.reader();
    if !snapshots.should_relay(reader, &header) {
        return Ok(AnnouncementResult::Stale);
    }
    let (hash, bytes) = (header.hash(), data.len());
    // The header may be known without the block.
    let have = reader
        .header_info(&hash)
        .is_some_and(|info| info.tx_count.is_some());
    Ok(if have {
        AnnouncementResult::Known { hash, form, bytes }
    } else {
        AnnouncementResult::NewBlock {
            hash,
            form,
            bytes,
            content,
        }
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
    block: PreparedBlock,
) -> TaskResult {
    let hash = block.hash();
    let accepted = async { chain.send_prepared(block, false).await?.wait().await };
    let result = match block_result(accepted.await) {
        Ok(result) => result,
        Err(gone) => return TaskResult::ChainStopped(gone),
    };
    let has = snapshots.add_chain(chain.reader(), &hash);
    let result = |snapshot| TaskResult::GossipBlockValidated {
        source,
        hash,
        result,
        has,
        snapshot,
    };
    with_snapshot(chain, snapshots, result).await
}

/// Submits the header of an announced block to the chain.
pub(super) async fn submit_gossip_header(
    chain: ChainHandle,
    snapshots: Arc<SnapshotSource>,
    source: PeerId,
    header: BlockHeader,
) -> TaskResult {
    let has = match chain.submit_headers(vec![header]).await {
        Ok(_) => snapshots.add_chain(chain.reader(), &header.hash()),
        Err(error) if headers_result(&error).is_some() => None,
        Err(error) => return TaskResult::ChainStopped(error.to_string()),
    };
    let result = |snapshot| TaskResult::GossipHeaderSubmitted {
        source,
        has,
        snapshot,
    };
    with_snapshot(chain, snapshots, result).await
}

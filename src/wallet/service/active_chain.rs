//! Where a block or an address stands in the chain, and from which depth a block is settled.

use quarry_chain::ChainReader;
use quarry_core::primitives::{BlockHash, PubkeyHash};

use super::context::WalletContext;
use super::error::{Error, db_read};
use crate::BlockConflict;

/// Confirmations from which a block is not expected to be replaced.
pub(super) const SETTLED_DEPTH: u32 = 100;

/// A block hash and height.
type BlockId = (BlockHash, u32);

/// Whether an address appears in the chain at or below `height`.
pub(super) fn is_used_up_to(
    view: &ChainReader,
    hash: &PubkeyHash,
    height: u32,
) -> Result<bool, Error> {
    let first_use = db_read(view.each_history_since(hash, 0).next().transpose())?;
    Ok(first_use.is_some_and(|(first_height, ..)| first_height <= height))
}

/// Whether the block of a conflict is `tip` or one of its ancestors.
pub(super) fn is_in_chain_of(
    context: &WalletContext,
    tip: BlockHash,
    conflict: &BlockConflict,
) -> bool {
    context.reader().ancestor(&tip, conflict.height) == Some(conflict.block)
}

pub(super) fn is_active(reader: &ChainReader, (hash, height): BlockId) -> bool {
    reader.hash_at(height) == Some(hash)
}

/// The block itself if it is on the active chain, or else its nearest active ancestor.
pub(super) fn last_active(
    reader: &ChainReader,
    (mut hash, mut height): BlockId,
) -> Option<BlockId> {
    while !is_active(reader, (hash, height)) {
        hash = reader.header_info(&hash)?.header.prev_block;
        height = height.checked_sub(1)?;
    }
    Some((hash, height))
}

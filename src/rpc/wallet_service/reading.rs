//! Rescan: finds a wallet's blocks through the address index and connects them to its transaction
//! store, without pausing the chain.
//!
//! New blocks do not disturb a rescan, and after a reorg the store keeps the blocks that are still
//! active. A long rescan therefore does not have to restart.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

use crate::chain::ChainReader;
use crate::primitives::{BlockHash, PubkeyHash};
use crate::rpc::context::RpcContext;
use crate::rpc::error::{RpcError, code, stored};
use crate::wallet::Book;

/// Maximum polls for the database and the block index to agree on the tip. They differ briefly
/// while a block is connected.
const LOOKS: u32 = 1_000;
/// Interval between those polls.
const PAUSE: Duration = Duration::from_micros(200);
/// Addresses looked up per chunk, which takes a few milliseconds and must not overlap a reorg.
/// Smaller in tests, so that they cover several chunks.
const PART: usize = if cfg!(test) { 8 } else { 500 };
/// Maximum attempts for a chunk that reorgs keep interrupting.
const TRIES: u32 = 10;

/// A block hash and height.
type At = (BlockHash, u32);

/// The heights of the blocks that involve a wallet's addresses.
pub(super) struct Touching {
    heights: BTreeSet<u32>,
    /// The last block that the search covers.
    end: At,
}

/// Finds the blocks from height `from` that involve `addresses`, for a store whose tip is `after`.
/// Returns `None` if `after` is not on the active chain or reorgs keep interrupting.
///
/// For a large wallet the lookup can outlast the time between reorgs on some networks. Addresses
/// are therefore looked up in chunks, and the result covers the chain prefix common to all chunks.
pub(super) fn touching(
    context: &RpcContext,
    mut addresses: impl Iterator<Item = PubkeyHash>,
    from: u32,
    after: At,
) -> Result<Option<Touching>, RpcError> {
    let reader = context.reader();
    let (mut heights, mut end) = (BTreeSet::new(), None);
    loop {
        check_is_running(context)?;
        let part: Vec<PubkeyHash> = addresses.by_ref().take(PART).collect();
        let look = |_| touching_part(reader, &part, from, after, end).transpose();
        let Some(found) = (0..TRIES).find_map(look).transpose()? else {
            return Ok(None);
        };
        heights.extend(found.heights);
        if part.len() < PART {
            heights.retain(|height| *height <= found.end.1);
            let end = found.end;
            return Ok(Some(Touching { heights, end }));
        }
        end = Some(found.end);
    }
}

/// [`find_relevant`] for one chunk, up to the previous chunk's `end`. Also returns `None` if a
/// block was disconnected meanwhile.
fn touching_part(
    reader: &ChainReader,
    addresses: &[PubkeyHash],
    from: u32,
    after: At,
    end: Option<At>,
) -> Result<Option<Touching>, RpcError> {
    let retreats = reader.retreats();
    let tip = tip_of_both(reader)?.filter(|_| is_active(reader, after));
    let Some(end) = tip.and_then(|tip| last_active(reader, end.unwrap_or(tip))) else {
        return Ok(None);
    };
    let mut heights = BTreeSet::new();
    for hash in addresses {
        let rows = stored(reader.address_history(hash, from))?.into_iter();
        let all = rows.map(|(height, _, _)| height);
        heights.extend(all.filter(|height| *height <= end.1));
    }
    let is_settled = tip_of_both(reader)?.is_some();
    let has_only_grown = is_settled && reader.retreats() == retreats;
    Ok(has_only_grown.then_some(Touching { heights, end }))
}

pub(super) fn check_is_running(context: &RpcContext) -> Result<(), RpcError> {
    if context.stop.is_cancelled() {
        return Err(RpcError::new(code::WALLET_ERROR, "the node is stopping"));
    }
    Ok(())
}

/// Connects the found blocks to the store, leaving its tip on the active chain. Returns `false` if
/// the store must be discarded, as after a reorg below its previous tip.
pub(super) fn read(
    context: &RpcContext,
    touching: Touching,
    book: &mut Book,
    owns: &dyn Fn(&PubkeyHash) -> bool,
) -> Result<bool, RpcError> {
    let reader = context.reader();
    let before = book.tip().1;
    let mut taken = Vec::new();
    for height in touching.heights {
        check_is_running(context)?;
        let Some(hash) = reader.hash_at(height) else {
            return Ok(false);
        };
        let Some(block) = stored(reader.block(&hash))? else {
            return Ok(false);
        };
        book.connect(hash, height, &block, owns);
        taken.push((hash, height));
    }
    // After a reorg, roll back to the fork point: other blocks of the new branch may involve the
    // wallet.
    let left = taken.iter().copied().find(|at| !is_active(reader, *at));
    let ends = [Some(touching.end), left].into_iter().flatten();
    let ends = ends.filter_map(|at| last_active(reader, at));
    let end = ends.min_by_key(|(_, height)| *height);
    let Some(end) = end.filter(|(_, height)| *height >= before) else {
        return Ok(false);
    };
    for (hash, height) in taken.into_iter().rev() {
        if height <= end.1 {
            break;
        }
        let Some(block) = stored(reader.block(&hash))? else {
            return Ok(false);
        };
        book.disconnect(&hash, height, &block);
    }
    book.set_tip(end.0, end.1);
    Ok(true)
}

/// The tip, once the database and the block index agree on it; `None` on timeout.
fn tip_of_both(reader: &ChainReader) -> Result<Option<At>, RpcError> {
    for _ in 0..LOOKS {
        let stats = stored(reader.coin_stats())?;
        if reader.tip().hash == stats.tip {
            return Ok(Some((stats.tip, stats.height)));
        }
        sleep(PAUSE);
    }
    Ok(None)
}

fn is_active(reader: &ChainReader, (hash, height): At) -> bool {
    reader.hash_at(height) == Some(hash)
}

/// The block itself if it is on the active chain, or else its nearest active ancestor.
fn last_active(reader: &ChainReader, mut at: At) -> Option<At> {
    while !is_active(reader, at) {
        let header = reader.header_info(&at.0)?.header;
        at = (header.prev_block, at.1.checked_sub(1)?);
    }
    Some(at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chain::testing::key_hash;
    use crate::rpc::tests::Node;

    /// If the store's tip is disconnected during a rescan, keeping the store would keep stale
    /// coins.
    #[test]
    fn w06_a_book_whose_end_has_left_the_chain_is_of_no_use() {
        let node = Node::without_wallet();
        let blocks = node.chain.extend(3);
        let mut book = Book::new(blocks[1].hash(), 2, 1);
        let look = |after| touching(&node.context, std::iter::empty(), 3, after);
        let found = look(book.tip()).expect("the disk answers");
        let found = found.expect("the chain stands still");
        let handle = node.chain.handle();
        let left = handle.invalidate_block_blocking(blocks[1].hash());
        left.expect("it is known");
        let is_of_use = read(&node.context, found, &mut book, &|_| true);
        assert!(!is_of_use.expect("the disk answers"));
        let again = look(book.tip()).expect("the disk answers");
        assert!(again.is_none(), "the store's tip is stale");
    }

    /// If every reorg restarted the lookup, a large wallet would never load on an unstable network.
    #[test]
    fn s04_addresses_are_looked_up_while_the_chain_goes_back() {
        let node = Node::without_wallet();
        let blocks = node.chain.extend(4);
        let handle = node.chain.handle();
        let others = (1..3 * PART).map(|number| {
            if number == PART {
                let left = handle.invalidate_block_blocking(blocks[3].hash());
                left.expect("it is known");
            } else if number == 2 * PART {
                // The middle chunk did not see this block.
                let back = handle.reconsider_block_blocking(blocks[3].hash());
                back.expect("it is known");
            }
            PubkeyHash::from_bytes([0xee; 20])
        });
        let addresses = std::iter::once(key_hash(1)).chain(others);
        let found = touching(&node.context, addresses, 2, (blocks[0].hash(), 1));
        let found = found.expect("the disk answers").expect("it goes on");
        assert_eq!(found.end, (blocks[2].hash(), 3));
        assert_eq!(found.heights, BTreeSet::from([2, 3]));
    }

    #[test]
    fn s01_a_stop_ends_the_search_for_addresses() {
        let node = Node::without_wallet();
        let after = (node.chain.extend(1)[0].hash(), 1);
        let addresses = std::iter::repeat_n(PubkeyHash::ZERO, 2 * PART);
        let addresses = addresses.inspect(|_| node.context.stop.cancel());
        assert!(touching(&node.context, addresses, 2, after).is_err());
    }
}

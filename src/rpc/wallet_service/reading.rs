//! Reads the blocks that touch a wallet into its book, while the chain goes on.
//!
//! A chain that grows meanwhile does no harm, and of one that goes back the book keeps what is still in it: however long the
//! reading takes, it need not begin anew.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

use crate::chain::ChainReader;
use crate::primitives::{BlockHash, PubkeyHash};
use crate::rpc::context::RpcContext;
use crate::rpc::error::{RpcError, code, stored};
use crate::wallet::Book;

/// How often is looked for a state in which disk and tree of headers agree; they differ for a moment while a block is connected.
const LOOKS: u32 = 1_000;
/// The pause between two looks.
const PAUSE: Duration = Duration::from_micros(200);
/// Addresses that are looked up in one state of the chain: some milliseconds. Tests see several parts.
const PART: usize = if cfg!(test) { 8 } else { 500 };
/// How often a part is looked up while the chain goes back each time.
const TRIES: u32 = 10;

/// A block and its height.
type At = (BlockHash, u32);

/// Where the blocks are that touch a wallet.
pub(super) struct Touching {
    heights: BTreeSet<u32>,
    /// The end of the chain of which that is true.
    end: At,
}

/// Looks up which blocks from a height on touch some addresses, for a book that ends with the block `after`. `None` if that is
/// not in the chain, or if the chain hardly stands still.
///
/// A large wallet takes longer than some networks go without a reorganisation. So the addresses are looked up in parts, and the
/// answer is about the blocks that the chains of all parts share.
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

/// [`touching`] for one part, no further than the `end` of the part before it. `None` also if the chain went back meanwhile.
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

/// Takes those blocks into a book that ends before them; it ends then with a block of the chain. `false` if the book is of no
/// use, as when the chain went back to before its end.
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
    // Both what has left the chain and what came in its place, of which other blocks may touch the wallet.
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

/// The end of the chain on the disk, once the tree of headers has it, too; `None` if it does not get there.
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

/// A block, or the nearest before it that is in the chain.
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

    /// While blocks were read for a book, the chain left those that it ended with. They stayed in the book, and so did their coins.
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
        assert!(again.is_none(), "its end is not in the chain");
    }

    /// Each reorganisation made the search begin anew, so a large wallet never loaded on a network that has many.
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
                // The part between has not seen this block.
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

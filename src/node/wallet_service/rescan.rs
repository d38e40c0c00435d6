//! Rescan: finds a wallet's blocks through the address index and connects them to its transaction
//! store, without pausing the chain.
//!
//! New blocks do not disturb a rescan, and after a reorg the store keeps the blocks that are still
//! active. A long rescan therefore does not have to restart.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::thread::sleep;
use std::time::Duration;

use quarry_core::primitives::{BlockHash, PubkeyHash};
use quarry_core::util::progress::ProgressLog;

use super::context::WalletContext;
use super::error::{Error, db_read};
use crate::chain::ChainReader;
use crate::wallet::{BlockConflict, TxStore, Wallet};

/// Maximum polls for the database and the block index to agree on the tip. They differ briefly
/// while a block is connected.
const MAX_POLLS: u32 = 1_000;
/// Interval between those polls.
const POLL_INTERVAL: Duration = Duration::from_micros(200);
/// Addresses looked up per chunk, which takes a few milliseconds and must not overlap a reorg.
/// Smaller in tests, so that they cover several chunks.
const CHUNK_SIZE: usize = if cfg!(test) { 8 } else { 500 };
/// Maximum attempts for a chunk that reorgs keep interrupting.
const MAX_CHUNK_ATTEMPTS: u32 = 10;

/// A block hash and height.
type BlockId = (BlockHash, u32);

/// The heights of the blocks that involve a wallet's addresses.
pub(crate) struct RelevantBlocks {
    heights: BTreeSet<u32>,
    /// The addresses that appear in those blocks.
    pub(super) used: Vec<PubkeyHash>,
    /// The last block that the search covers.
    pub(super) end: BlockId,
}

/// Finds the blocks from height `from` that involve `addresses`, for a store whose tip is `after`.
/// The search stops at `end`, or else at the tip. Returns `None` if `after` is not on the active
/// chain or reorgs keep interrupting.
///
/// For a large wallet the lookup can outlast the time between reorgs on some networks. Addresses
/// are therefore looked up in chunks, and the result covers the chain prefix common to all chunks.
pub(crate) fn find_relevant(
    context: &WalletContext,
    mut addresses: impl Iterator<Item = PubkeyHash>,
    from: u32,
    after: BlockId,
    mut end: Option<BlockId>,
) -> Result<Option<RelevantBlocks>, Error> {
    let reader = context.reader();
    let (mut heights, mut used) = (BTreeSet::new(), Vec::new());
    loop {
        check_shutdown(context)?;
        let chunk: Vec<PubkeyHash> = addresses.by_ref().take(CHUNK_SIZE).collect();
        let look = |_| find_relevant_in_chunk(reader, &chunk, from, after, end).transpose();
        let Some(found) = (0..MAX_CHUNK_ATTEMPTS).find_map(look).transpose()? else {
            return Ok(None);
        };
        heights.extend(found.heights);
        used.extend(found.used);
        if chunk.len() < CHUNK_SIZE {
            heights.retain(|height| *height <= found.end.1);
            let end = found.end;
            return Ok(Some(RelevantBlocks { heights, used, end }));
        }
        end = Some(found.end);
    }
}

/// [`find_relevant`] for one chunk, up to the previous chunk's `end`. Also returns `None` if a
/// block was disconnected meanwhile.
fn find_relevant_in_chunk(
    reader: &ChainReader,
    addresses: &[PubkeyHash],
    from: u32,
    after: BlockId,
    end: Option<BlockId>,
) -> Result<Option<RelevantBlocks>, Error> {
    let retreats = reader.rollback_count();
    let tip = settled_tip(reader)?.filter(|_| is_active(reader, after));
    let Some(end) = tip.and_then(|tip| last_active(reader, end.unwrap_or(tip))) else {
        return Ok(None);
    };
    let (mut heights, mut used) = (BTreeSet::new(), Vec::new());
    let mut may_be_used = reader.history_filter();
    for hash in addresses.iter().filter(|hash| may_be_used(hash)) {
        for row in reader.each_history_since(hash, from) {
            let (height, ..) = db_read(row)?;
            if height > end.1 {
                break;
            }
            heights.insert(height);
            if used.last() != Some(hash) {
                used.push(*hash);
            }
        }
    }
    let is_settled = settled_tip(reader)?.is_some();
    let has_only_grown = is_settled && reader.rollback_count() == retreats;
    Ok(has_only_grown.then_some(RelevantBlocks { heights, used, end }))
}

pub(crate) fn check_shutdown(context: &WalletContext) -> Result<(), Error> {
    if context.stop.is_cancelled() {
        return Err(Error::ShuttingDown);
    }
    Ok(())
}

/// Connects the found blocks to the store, leaving its tip on the active chain. Returns `false` if
/// the store must be discarded, as after a reorg below its previous tip. At each call of
/// `after_block`, the store is complete up to its tip.
pub(crate) fn connect_relevant(
    context: &WalletContext,
    relevant: RelevantBlocks,
    tx_store: &mut TxStore,
    owns: &dyn Fn(&PubkeyHash) -> bool,
    after_block: &mut dyn FnMut(&mut TxStore) -> Result<(), Error>,
) -> Result<bool, Error> {
    let (reader, before) = (context.reader(), tx_store.tip().1);
    let (mut progress, total) = (ProgressLog::start(), relevant.heights.len() as u64);
    // After a reorg, end at the fork point: other blocks of the new branch may involve the wallet.
    let mut end = relevant.end;
    for (done, height) in (0..).zip(relevant.heights) {
        check_shutdown(context)?;
        end = last_active(reader, end).unwrap_or(end);
        if height > end.1 {
            break;
        }
        let Some(hash) = reader.ancestor(&end.0, height) else {
            return Ok(false);
        };
        let Some(block) = db_read(reader.block_at(&hash, height))? else {
            return Ok(false);
        };
        tx_store.connect(hash, height, &block, owns);
        after_block(tx_store)?;
        progress.log(
            "scanning the chain for the wallet's transactions",
            done,
            total,
        );
    }
    match last_active(reader, end).filter(|(_, height)| *height >= before) {
        Some((_, height)) if height < tx_store.tip().1 => rewind(context, tx_store, after_block),
        Some((hash, height)) => {
            tx_store.set_tip(hash, height);
            Ok(true)
        }
        None => Ok(false),
    }
}

/// Disconnects blocks from the store until its tip is on the active chain. Returns `false` if the
/// chain database lacks one of them.
pub(super) fn rewind(
    context: &WalletContext,
    tx_store: &mut TxStore,
    after_block: &mut dyn FnMut(&mut TxStore) -> Result<(), Error>,
) -> Result<bool, Error> {
    let reader = context.reader();
    while !is_active(reader, tx_store.tip()) {
        check_shutdown(context)?;
        let (hash, height) = tx_store.tip();
        let Some(block) = db_read(reader.block_at(&hash, height))? else {
            return Ok(false);
        };
        tx_store.disconnect(&hash, height, &block);
        after_block(tx_store)?;
    }
    Ok(true)
}

/// Reads the wallet's blocks within `heights`, and returns whether the store has all their wallet
/// transactions. Returns `false` if a reorg interferes.
pub(super) fn is_complete(
    context: &WalletContext,
    wallet: &Wallet,
    tx_store: &TxStore,
    heights: RangeInclusive<u32>,
) -> Result<bool, Error> {
    let (reader, coin_type, tip) = (context.reader(), context.spec().coin_type, tx_store.tip());
    let watched = wallet.watched(coin_type);
    let last = tip.1.min(*heights.end());
    let end = reader.ancestor(&tip.0, last).map(|hash| (hash, last));
    let Some(relevant) = find_relevant(context, watched, *heights.start(), tip, end)? else {
        return Ok(false);
    };
    let owns = |hash: &PubkeyHash| wallet.watches(coin_type, hash);
    for height in relevant.heights.range(..=last) {
        check_shutdown(context)?;
        let hash = reader.ancestor(&tip.0, *height);
        let block = hash
            .map(|hash| db_read(reader.block_at(&hash, *height)))
            .transpose()?;
        let Some(block) = block.flatten() else {
            return Ok(false);
        };
        let transactions = block.transactions.iter();
        let mut own = transactions.filter(|tx| tx_store.touches(tx, &owns));
        if !own.all(|tx| {
            tx_store
                .status(&tx.txid())
                .is_some_and(|it| it.is_confirmed())
        }) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether the block of a conflict is `tip` or one of its ancestors.
pub(super) fn is_in_chain_of(
    context: &WalletContext,
    tip: BlockHash,
    conflict: &BlockConflict,
) -> bool {
    context.reader().ancestor(&tip, conflict.height) == Some(conflict.block)
}

/// The tip, once the database and the block index agree on it; `None` on timeout.
fn settled_tip(reader: &ChainReader) -> Result<Option<BlockId>, Error> {
    for _ in 0..MAX_POLLS {
        let stats = db_read(reader.coin_stats())?;
        if reader.tip().hash == stats.tip {
            return Ok(Some((stats.tip, stats.height)));
        }
        sleep(POLL_INTERVAL);
    }
    Ok(None)
}

fn is_active(reader: &ChainReader, (hash, height): BlockId) -> bool {
    reader.hash_at(height) == Some(hash)
}

/// The block itself if it is on the active chain, or else its nearest active ancestor.
pub(super) fn last_active(reader: &ChainReader, mut at: BlockId) -> Option<BlockId> {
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
    ///
    /// Covers scenario W6.
    #[test]
    fn store_is_discarded_when_its_tip_is_disconnected() {
        let node = Node::without_wallet();
        let blocks = node.chain.extend(3);
        let mut tx_store = TxStore::new(blocks[1].hash(), 2, 1);
        let look = |after| {
            find_relevant(
                &node.context.wallet_context(),
                std::iter::empty(),
                3,
                after,
                None,
            )
        };
        let found = look(tx_store.tip()).expect("database read");
        let found = found.expect("no concurrent reorg");
        let handle = node.chain.handle();
        let left = handle.invalidate_block_blocking(blocks[1].hash());
        left.expect("known block");
        let is_usable = connect_relevant(
            &node.context.wallet_context(),
            found,
            &mut tx_store,
            &|_| true,
            &mut |_| Ok(()),
        );
        assert!(!is_usable.expect("database read"));
        let again = look(tx_store.tip()).expect("database read");
        assert!(again.is_none(), "the store's tip is stale");
    }

    /// If every reorg restarted the lookup, a large wallet would never load on an unstable network.
    ///
    /// Covers scenario S4.
    #[test]
    fn address_lookup_survives_reorgs() {
        let node = Node::without_wallet();
        let blocks = node.chain.extend(4);
        let handle = node.chain.handle();
        let others = (1..3 * CHUNK_SIZE).map(|number| {
            if number == CHUNK_SIZE {
                let left = handle.invalidate_block_blocking(blocks[3].hash());
                left.expect("known block");
            } else if number == 2 * CHUNK_SIZE {
                // The middle chunk did not see this block.
                let back = handle.reconsider_block_blocking(blocks[3].hash());
                back.expect("known block");
            }
            PubkeyHash::from_bytes([0xee; 20])
        });
        let addresses = std::iter::once(key_hash(1)).chain(others);
        let found = find_relevant(
            &node.context.wallet_context(),
            addresses,
            2,
            (blocks[0].hash(), 1),
            None,
        );
        let found = found.expect("database read").expect("lookup completes");
        assert_eq!(found.end, (blocks[2].hash(), 3));
        assert_eq!(found.heights, BTreeSet::from([2, 3]));
    }

    /// Covers scenario S1.
    #[test]
    fn shutdown_interrupts_the_address_lookup() {
        let node = Node::without_wallet();
        let after = (node.chain.extend(1)[0].hash(), 1);
        let addresses = std::iter::repeat_n(PubkeyHash::ZERO, 2 * CHUNK_SIZE);
        let addresses = addresses.inspect(|_| node.context.stop.cancel());
        assert!(find_relevant(&node.context.wallet_context(), addresses, 2, after, None).is_err());
    }
}

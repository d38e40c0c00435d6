//! Rescan: finds a wallet's blocks through the address index and connects them to its transaction
//! store. It reads a [view](ChainReader::view), so neither blocks nor reorgs disturb it.

use std::ops::RangeInclusive;

use quarry_chain::ChainReader;
use quarry_core::primitives::{PubkeyHash, Transaction};
use quarry_core::util::progress::ProgressLog;

use super::active_chain::last_active;
use super::context::WalletContext;
use super::error::{Error, db_read};
use super::history::NewRewards;
use super::index::Index;
use crate::{TxStore, Wallet};

/// The blocks that involve a wallet's addresses.
pub(super) struct RelevantBlocks {
    /// The heights of the blocks, in ascending order.
    heights: Vec<u32>,
    /// The addresses that appear in those blocks.
    pub(super) used: Vec<PubkeyHash>,
}

/// Finds the blocks within `range` that involve `addresses`.
pub(super) fn find_relevant(
    context: &WalletContext,
    view: &ChainReader,
    addresses: impl Iterator<Item = PubkeyHash>,
    range: RangeInclusive<u32>,
) -> Result<RelevantBlocks, Error> {
    let mut heights = Vec::new();
    let mut used = Vec::new();
    if range.is_empty() {
        return Ok(RelevantBlocks { heights, used });
    }

    let mut may_be_used = view.history_filter();
    for hash in addresses {
        context.check_shutdown()?;
        if !may_be_used(&hash) {
            continue;
        }
        let count_before = heights.len();
        for row in view.each_history_since(&hash, *range.start()) {
            let (height, ..) = db_read(row)?;
            if !range.contains(&height) {
                break;
            }
            heights.push(height);
        }
        if heights.len() > count_before {
            used.push(hash);
        }
    }
    heights.sort_unstable();
    heights.dedup();
    Ok(RelevantBlocks { heights, used })
}

/// Connects the found blocks to the store, which then has the view's tip. Along the way, it saves
/// the wallet's coinbase transactions to its history file, and writes the checkpoints that are due.
pub(super) fn connect_relevant(
    context: &WalletContext,
    view: &ChainReader,
    relevant: &RelevantBlocks,
    wallet: &Wallet,
    tx_store: &mut TxStore,
    index: &mut Index,
    owns: &dyn Fn(&PubkeyHash) -> bool,
) -> Result<(), Error> {
    let mut progress = ProgressLog::start();
    let total = relevant.heights.len() as u64;
    let mut rewards = NewRewards::start(context, wallet, index)?;
    for (blocks_scanned, row) in (0..).zip(view.blocks_at(&relevant.heights)) {
        context.check_shutdown()?;
        let (hash, height, block) = db_read(row)?;
        tx_store.connect(hash, height, &block, owns);
        rewards.add(tx_store, block);
        if index.is_checkpoint_due(tx_store) {
            rewards.save(context, wallet, tx_store);
            index.checkpoint_if_due(wallet, tx_store)?;
        }
        progress.log("scanning the chain for the wallet's transactions", blocks_scanned, total);
    }
    rewards.save(context, wallet, tx_store);
    tx_store.set_tip(view.tip().hash, view.tip().height);
    Ok(())
}

/// Reads the wallet's blocks within `heights`, and returns whether the store has all their wallet
/// transactions.
pub(super) fn is_complete(
    context: &WalletContext,
    wallet: &Wallet,
    tx_store: &TxStore,
    heights: RangeInclusive<u32>,
) -> Result<bool, Error> {
    let view = context.reader().view();
    let coin_type = context.spec().coin_type;
    let common_height = last_active(&view, tx_store.tip()).map_or(0, |(_, height)| height);
    let heights = *heights.start()..=common_height.min(*heights.end());
    let relevant = find_relevant(context, &view, wallet.watched(coin_type), heights)?;

    let owns = |hash: &PubkeyHash| wallet.watches(coin_type, hash);
    let is_confirmed = |txid| tx_store.status(&txid).is_some_and(|status| status.is_confirmed());
    for row in view.blocks_at(&relevant.heights) {
        context.check_shutdown()?;
        let (.., block) = db_read(row)?;
        let is_missing = |tx: &Transaction| tx_store.touches(tx, &owns) && !is_confirmed(tx.txid());
        if block.transactions.iter().any(is_missing) {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use quarry_chain::testing::key_hash;
    use quarry_core::primitives::{BlockHash, COIN};

    use super::*;
    use crate::service::testing::Node;

    /// If every reorg restarted the lookup, a large wallet would never load on an unstable network.
    ///
    /// Covers scenario S4.
    #[test]
    fn address_lookup_survives_reorgs() {
        let node = Node::new();
        let blocks = node.chain.extend(9);
        let view = node.chain.reader().view();
        let addresses = std::iter::once_with(|| {
            let left = node.chain.handle().invalidate_block_blocking(blocks[3].hash());
            left.expect("known block");
            key_hash(1)
        });
        let found = find_relevant(&node.context, &view, addresses, 2..=9).unwrap();
        let read = view.blocks_at(&found.heights).map(|it| it.unwrap().2.hash());
        itertools::assert_equal(read, blocks[1..].iter().map(|it| it.hash()));
    }

    /// The second round has a history but no index, as after an upgrade.
    #[test]
    fn interrupted_load_resumes_and_saves_each_reward_once() {
        let node = Node::new();
        let address = node.new_address();
        node.mine_to(address, 60);
        let (wallet, view) = (
            Wallet::open(node.dir.path().join("wallet.json")).unwrap(),
            node.chain.reader().view(),
        );
        for _ in 0..2 {
            let mut context = node.context.clone();
            context.stop = context.stop.child_token();
            let relevant = find_relevant(&context, &view, wallet.watched(1), 0..=60).unwrap();
            let calls = std::cell::Cell::new(0);
            let owns = |_: &PubkeyHash| {
                if calls.replace(calls.get() + 1) == 60 {
                    context.stop.cancel();
                }
                true
            };
            let (mut store, mut index) =
                (TxStore::new(BlockHash::ZERO, 0, 1), Index::new(&context, &wallet));
            let stopped = connect_relevant(
                &context, &view, &relevant, &wallet, &mut store, &mut index, &owns,
            );
            assert!(matches!(stopped, Err(Error::ShuttingDown)));
            let file = index.path().join("IDENTITY");
            let identity = std::fs::read(&file).unwrap();
            drop((store, index));
            let balances = node.with_wallet(|open| open.tx_store.balances());
            assert_eq!(balances.trusted.units(), 3_000 * COIN);
            assert_eq!(std::fs::read(&file).unwrap(), identity);
            assert_eq!(wallet.history_file().lines().unwrap().count(), 60);
        }
    }

    /// Covers scenario S1.
    #[test]
    fn shutdown_interrupts_the_address_lookup() {
        let node = Node::new();
        let addresses = std::iter::repeat_n(PubkeyHash::ZERO, 2);
        let addresses = addresses.inspect(|_| node.context.stop.cancel());
        let context = node.context.clone();
        assert!(find_relevant(&context, context.reader(), addresses, 0..=0).is_err());
    }
}

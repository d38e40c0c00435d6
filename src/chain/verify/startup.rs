//! Quick consistency check of the database, run at every startup.
//!
//! Every commit updates all column families, so one that is behind or ahead shows at the tip. A few
//! lookups confirm that each has the tip block's effects and that the height index ends at the tip.

use itertools::Itertools;
use quarry_core::primitives::{Block, BlockHash, CoinStats, Transaction, coins_of};

use crate::connect::touched_addresses;
use crate::error::ChainError;
use crate::storage::{BodyState, Store, UPGRADABLE_SCHEMA};

/// Checks that the UTXO set statistics, height index, header, body, undo data and indexes agree on
/// one tip, and that the chain starts at `genesis`. Returns the UTXO set statistics.
///
/// # Errors
/// [`ChainError::Damaged`] describing the inconsistency, or a storage error.
pub(crate) fn check_tip(store: &Store, genesis: &BlockHash) -> Result<CoinStats, ChainError> {
    let stats = store
        .coin_stats()?
        .ok_or_else(|| corrupt("blocks are stored, but the UTXO set statistics are missing"))?;
    check_heights(store, genesis, &stats)?;
    let block = check_header_and_body(store, &stats)?;
    check_effects(store, &stats, &block)?;
    Ok(stats)
}

/// Checks that a database without headers is new, rather than one that lost its headers. Returns
/// empty UTXO set statistics.
pub(crate) fn check_is_new(store: &Store) -> Result<CoinStats, ChainError> {
    if store.is_blank()? {
        Ok(CoinStats::EMPTY)
    } else {
        Err(corrupt("blocks or UTXOs are stored, but no headers"))
    }
}

/// Checks that every header except genesis has a known parent, the parent's height plus one, and
/// more chainwork. It reads all headers, so it is not part of a startup.
pub(crate) fn check_links(store: &Store, genesis: &BlockHash) -> Result<(), ChainError> {
    let mut count = 0;
    for entry in store.headers() {
        let (hash, record) = entry?;
        count += 1;
        let connects = store.header(&record.header.prev_block)?.is_some_and(|parent| {
            parent.height.checked_add(1) == Some(record.height)
                && parent.chainwork < record.chainwork
        });
        if hash != *genesis && !connects {
            return Err(corrupt(format!(
                "header {hash} at height {} does not connect to its parent {}",
                record.height, record.header.prev_block
            )));
        }
    }

    // Later schemas also list the headers by height, and startup loads them through those lists.
    // The oldest schema that can be upgraded has no such lists.
    if store.identity()?.schema > Some(UPGRADABLE_SCHEMA) {
        let listed = count_listed_headers(store)?;
        if listed != count {
            return Err(corrupt(format!("{count} headers are stored, but {listed} are listed")));
        }
    }
    Ok(())
}

/// Counts the headers that the block index would know after a startup: the archived ones, which
/// stay on disk, and those that it loads. Fails if the summary of an archived header cannot be
/// read.
fn count_listed_headers(store: &Store) -> Result<usize, ChainError> {
    let archived = store.archived_count()?;
    for height in 0..archived {
        store.summary(height)?;
    }
    let side_heights = 0..store.archived_sides()?.below;
    let archived_sides =
        store.side_summaries(side_heights).process_results(|sides| sides.count())?;
    Ok(archived as usize + archived_sides + store.unarchived_headers()?.len())
}

/// Checks that the height index starts at `genesis` and ends at the tip that `stats` names.
fn check_heights(store: &Store, genesis: &BlockHash, stats: &CoinStats) -> Result<(), ChainError> {
    if store.hash_at(0)? != Some(*genesis) {
        return Err(corrupt("the height index does not start with the genesis block"));
    }
    if store.hash_at(stats.height)? != Some(stats.tip) {
        return Err(corrupt(format!(
            "the height index and the UTXO set disagree on the block at height {}",
            stats.height
        )));
    }
    if let Some(next_height) = stats.height.checked_add(1)
        && let Some(next) = store.hash_at(next_height)?
    {
        return Err(corrupt(format!(
            "the UTXO set is at height {}, but the height index continues with block {next}",
            stats.height
        )));
    }
    Ok(())
}

/// Checks the tip's header record and body, and returns the body.
fn check_header_and_body(store: &Store, stats: &CoinStats) -> Result<Block, ChainError> {
    let tip = stats.tip;
    let record = store
        .header(&tip)?
        .ok_or_else(|| corrupt(format!("the header of the tip {tip} is missing")))?;
    if record.height != stats.height || record.state != BodyState::Connected {
        return Err(corrupt(format!(
            "the tip {tip} is recorded as {:?} at height {}, but the UTXO set is at height {}",
            record.state, record.height, stats.height
        )));
    }
    let block = store
        .body(&tip)?
        .ok_or_else(|| corrupt(format!("the body of the tip {tip} is missing")))?;
    if body_matches_header(&block, &tip) {
        Ok(block)
    } else {
        Err(corrupt(format!("the body of the tip {tip} does not match its header")))
    }
}

/// Checks that every column family reflects the tip block.
fn check_effects(store: &Store, stats: &CoinStats, block: &Block) -> Result<(), ChainError> {
    let CoinStats { tip, height, .. } = *stats;
    let lacks = |what: &str| Err(corrupt(format!("{what} of the tip {tip} is missing or wrong")));

    let Some(undo) = store.undo(&tip)? else {
        return lacks("the undo data");
    };
    let input_count: usize = block.transactions.iter().skip(1).map(|tx| tx.inputs.len()).sum();
    if undo.spent.len() != input_count {
        return lacks("the undo data");
    }

    let txids: Vec<_> = block.transactions.iter().map(Transaction::txid).collect();
    for (index, txid) in (0_u32..).zip(&txids) {
        match store.transaction(txid)? {
            Some(location) if location.block == tip && location.index == index => {}
            _ => return lacks("the transaction index"),
        }
    }
    for (address, index) in touched_addresses(block, &undo) {
        let txid = &txids[index as usize];
        if !store.has_history(&address, height, index, txid)? {
            return lacks("the address history");
        }
    }

    // The tip's coinbase outputs cannot have been spent yet.
    let (Some(coinbase), Some(txid)) = (block.transactions.first(), txids.first()) else {
        return Ok(());
    };
    let is_coinbase = true;
    for (outpoint, coin) in coins_of(coinbase, *txid, height, is_coinbase) {
        if store.coins(&[outpoint])? != [Some(coin)] {
            return lacks("a coinbase UTXO");
        }
        if store.address_coin(&coin.pubkey_hash, &outpoint)? != Some(coin) {
            return lacks("an address index entry");
        }
    }
    Ok(())
}

/// Whether `block` has the hash `hash` and the transactions that its header commits to.
pub(crate) fn body_matches_header(block: &Block, hash: &BlockHash) -> bool {
    let (root, mutated) = block.compute_merkle_root();
    block.hash() == *hash && root == block.header.merkle_root && !mutated
}

fn corrupt(what: impl Into<String>) -> ChainError {
    ChainError::Damaged(what.into())
}

//! Rules out local corruption before a block is marked invalid.
//!
//! A block that fails to connect is marked invalid permanently. If the real cause is a lost or
//! corrupt UTXO in the local database, the node would reject a valid block and fork off the
//! network. So the data used for validation is first compared with an independent copy: the body
//! with its header, and each coin with the transaction that created it.

use std::collections::{HashMap, HashSet};

use quarry_core::consensus::RuleError;
use quarry_core::primitives::{
    Block, BlockHash, Coin, Encode, OutPoint, Transaction, TxIn, coins_of,
};

use super::startup::body_matches_header;
use crate::block_index::BlockIndex;
use crate::storage::{StorageError, Store};

/// Maximum bytes of block bodies read per failed block, across all its inputs. The miner of an
/// invalid block chooses its inputs, so without a limit one block could keep every node reading for
/// hours. If the limit is reached, the block is treated as invalid.
const MAX_READ_BYTES: usize = 64 << 20;
/// Maximum address history entries read per failed block.
const MAX_HISTORY_ENTRIES: usize = 10_000;

/// Cross-checks coins within the remaining read budget.
struct CrossCheck<'s> {
    store: &'s Store,
    block_index: &'s BlockIndex,
    /// The blocks disconnected before the failed block was connected.
    disconnected: &'s [BlockHash],
    bytes_left: usize,
    history_entries_left: usize,
    /// The block that created the previous coin, already compared with its header.
    source: Option<(BlockHash, Block)>,
}

/// Checks whether local corruption explains why the block `hash` violated `rule`, after the blocks
/// in `disconnected` were disconnected. Returns `Ok` if no inconsistency is found.
///
/// # Errors
/// [`StorageError::Damaged`] if the database contradicts itself, or a read error.
pub(crate) fn check_local_corruption(
    store: &Store,
    block_index: &BlockIndex,
    hash: &BlockHash,
    rule: &RuleError,
    new_block: Option<&Block>,
    disconnected: &[BlockHash],
) -> Result<(), StorageError> {
    let stored;
    let block = match new_block {
        Some(block) if block.hash() == *hash => block,
        _ => {
            stored = require_matching_body(store.body(hash)?, hash)?;
            &stored
        }
    };
    let block_txids: HashSet<_> = block.transactions.iter().map(Transaction::txid).collect();
    let mut outpoints: Vec<_> = match rule {
        // No other coin can explain this error.
        RuleError::MissingCoin { outpoint } => vec![*outpoint],
        _ => spending_inputs(block).map(|input| input.previous_output).collect(),
    };
    group_by_source_block(store, &mut outpoints);

    let mut cross_check = CrossCheck {
        store,
        block_index,
        disconnected,
        bytes_left: MAX_READ_BYTES,
        history_entries_left: MAX_HISTORY_ENTRIES,
        source: None,
    };
    for outpoint in outpoints {
        if cross_check.is_exhausted() {
            break;
        }
        if !block_txids.contains(&outpoint.txid) {
            cross_check.check_coin(&outpoint)?;
        }
    }
    Ok(())
}

/// The inputs of all transactions except the coinbase, in block order.
fn spending_inputs(block: &Block) -> impl Iterator<Item = &TxIn> {
    block.transactions.iter().skip(1).flat_map(|tx| &tx.inputs)
}

/// Groups coins by the block that created them, so that each block is read once. The groups are in
/// the order of their first coins.
fn group_by_source_block(store: &Store, outpoints: &mut [OutPoint]) {
    let mut group_numbers = HashMap::new();
    outpoints.sort_by_cached_key(|outpoint| {
        // A failed lookup is ignored here, because `check_coin` repeats and reports it.
        let location = store.transaction(&outpoint.txid).ok().flatten();
        let source_block = location.map(|location| location.block);
        let next_number = group_numbers.len();
        *group_numbers.entry(source_block).or_insert(next_number)
    });
}

impl CrossCheck<'_> {
    const fn is_exhausted(&self) -> bool {
        self.bytes_left == 0 || self.history_entries_left == 0
    }

    /// Reads the body of an active-chain block and charges it to the budget.
    fn body(&mut self, hash: &BlockHash) -> Result<Block, StorageError> {
        let missing = || corrupt("bodies", hash, "the body is missing");
        let body = self.store.body(hash)?.ok_or_else(missing)?;
        self.bytes_left = self.bytes_left.saturating_sub(body.encoded_len());
        Ok(body)
    }

    /// Compares a stored coin, or its absence, with the active chain's transactions.
    fn check_coin(&mut self, outpoint: &OutPoint) -> Result<(), StorageError> {
        let stored = self.store.coins(&[*outpoint])?.into_iter().flatten().next();
        let created = self.original_coin(outpoint)?;
        let corrupt_coin = |reason| {
            let key = format!("{}:{}", outpoint.txid, outpoint.vout);
            Err(corrupt("coins", key, reason))
        };
        // The database is still at the old tip: the disconnects have not been committed.
        match (stored, created) {
            (Some(stored), Some((created, _))) if stored != created => {
                corrupt_coin("the UTXO differs from the transaction output that created it")
            }
            (Some(_), None) => {
                corrupt_coin("the UTXO was not created by any block of the active chain")
            }
            (Some(_), Some(_)) => Ok(()),
            // The reorg removes the block that created the coin, so the coin is rightly
            // unavailable.
            (None, Some((_, block))) if self.disconnected.contains(&block) => Ok(()),
            (None, Some((created, _))) => {
                if self.may_be_spent(outpoint, &created)? {
                    Ok(())
                } else {
                    corrupt_coin(
                        "the UTXO is missing, although the active chain created it and never \
                         spent it",
                    )
                }
            }
            // Neither the coin nor its transaction exists: the block spends a nonexistent output.
            (None, None) => Ok(()),
        }
    }

    /// Rebuilds a coin from the active-chain transaction that created it. Also returns that
    /// transaction's block hash.
    fn original_coin(
        &mut self,
        outpoint: &OutPoint,
    ) -> Result<Option<(Coin, BlockHash)>, StorageError> {
        let Some(location) = self.store.transaction(&outpoint.txid)? else {
            return Ok(None);
        };
        let Some(height) = self.block_index.get(&location.block).map(|record| record.height) else {
            return Err(corrupt("headers", location.block, "the header is missing"));
        };
        let block = match self.source.take() {
            Some((hash, block)) if hash == location.block => block,
            _ => require_matching_body(Some(self.body(&location.block)?), &location.block)?,
        };
        let (_, block) = self.source.insert((location.block, block));

        let Some(tx) = block.transactions.get(location.index as usize) else {
            return Ok(None);
        };
        let is_coinbase = location.index == 0;
        let created = coins_of(tx, outpoint.txid, height, is_coinbase)
            .find(|(created, _)| created == outpoint);
        Ok(created.map(|(_, coin)| (coin, location.block)))
    }

    /// Whether the active chain spends a coin, or the budget ran out before that was ruled out. Any
    /// spending transaction appears in the history of the coin's address.
    fn may_be_spent(&mut self, outpoint: &OutPoint, coin: &Coin) -> Result<bool, StorageError> {
        // A spend removes the coin from the UTXO set and the address index atomically. This lookup
        // therefore works even if the history is too long to scan, as a miner's may be.
        if self.store.address_coin(&coin.pubkey_hash, outpoint)?.is_some() {
            return Ok(false);
        }

        let entries =
            self.store.history_since(&coin.pubkey_hash, coin.height, self.history_entries_left)?;
        self.history_entries_left -= entries.len();
        for (height, index, _) in entries {
            let Some(hash) = self.store.hash_at(height)? else {
                return Err(corrupt("heights", height, "no block at this height"));
            };
            let block = self.body(&hash)?;
            let spends = block
                .transactions
                .get(index as usize)
                .is_some_and(|tx| tx.inputs.iter().any(|input| input.previous_output == *outpoint));
            if spends && self.disconnected.contains(&hash) {
                self.check_undo_coin(&hash, &block, outpoint, coin)?;
            }
            if spends || self.bytes_left == 0 {
                return Ok(true);
            }
        }
        Ok(self.history_entries_left == 0)
    }

    /// Checks that a block's undo data holds the coin as it was created, since disconnecting the
    /// block restores it from there.
    fn check_undo_coin(
        &self,
        hash: &BlockHash,
        block: &Block,
        outpoint: &OutPoint,
        coin: &Coin,
    ) -> Result<(), StorageError> {
        let position = spending_inputs(block).position(|input| input.previous_output == *outpoint);
        // Missing undo data fails the comparison below, and so is reported as corruption.
        let undo = self.store.undo(hash)?.unwrap_or_default();
        if position.and_then(|position| undo.spent.get(position)) == Some(coin) {
            Ok(())
        } else {
            Err(corrupt(
                "undo",
                hash,
                "the undo data restores a different coin than the block spent",
            ))
        }
    }
}

/// Returns a stored body, unless it is missing or does not match the header `hash`.
fn require_matching_body(body: Option<Block>, hash: &BlockHash) -> Result<Block, StorageError> {
    let reason = "the body is not the one that its header commits to";
    body.filter(|block| body_matches_header(block, hash))
        .ok_or_else(|| corrupt("bodies", hash, reason))
}

fn corrupt(column: &'static str, key: impl ToString, reason: &str) -> StorageError {
    StorageError::Damaged { column, key: key.to_string(), reason: reason.to_owned() }
}

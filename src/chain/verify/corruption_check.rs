//! Rules out local corruption before a block is marked invalid.
//!
//! A block that fails to connect is marked invalid permanently. If the real cause is a lost or
//! corrupt UTXO in the local database, the node would reject a valid block and fork off the
//! network. So the data used for validation is first compared with an independent copy: the body
//! with its header, and each coin with the transaction that created it.

use std::collections::HashSet;

use super::startup::is_own_body;
use crate::chain::block_index::BlockTree;
use crate::consensus::RuleError;
use crate::primitives::{Block, BlockHash, Coin, Encode, OutPoint, coins_of};
use crate::storage::{StorageError, Store};

/// Maximum bytes of block bodies read per failed block, across all its inputs. The miner of an
/// invalid block chooses its inputs, so without a limit one block could keep every node reading for
/// hours. If the limit is reached, the block is treated as invalid.
const MAX_READ_BYTES: usize = 64 << 20;
/// Maximum address history entries read per failed block.
const MAX_ROWS: usize = 10_000;

/// Cross-checks coins within the remaining read budget.
struct Search<'s> {
    store: &'s Store,
    tree: &'s BlockTree,
    /// The blocks disconnected before the failed block was connected.
    disconnected: &'s [BlockHash],
    bytes: usize,
    rows: usize,
}

/// Checks whether local corruption explains why block `bad` violated `rule`, after the blocks in
/// `disconnected` were disconnected. Returns `Ok` if no inconsistency is found.
///
/// # Errors
/// [`StorageError::Damaged`] if the database contradicts itself, or a read error.
pub(crate) fn check_own_store(
    store: &Store,
    tree: &BlockTree,
    (bad, rule): (&BlockHash, &RuleError),
    fresh: Option<&Block>,
    disconnected: &[BlockHash],
) -> Result<(), StorageError> {
    let stored;
    let block = match fresh.filter(|block| block.hash() == *bad) {
        Some(block) => block,
        None => {
            stored = store.body(bad)?;
            match &stored {
                Some(block) if is_own_body(block, bad) => block,
                _ => {
                    return Err(damaged(
                        "bodies",
                        bad,
                        "the body is not the one that its header commits to",
                    ));
                }
            }
        }
    };
    let mut search = Search {
        store,
        tree,
        disconnected,
        bytes: MAX_READ_BYTES,
        rows: MAX_ROWS,
    };
    let own: HashSet<_> = block.transactions.iter().map(|tx| tx.txid()).collect();
    let spenders = block.transactions.iter().skip(1);
    let inputs = spenders.flat_map(|tx| &tx.inputs);
    // Check the coin named in the error first, while the whole budget is available.
    let named = match rule {
        RuleError::MissingCoin { outpoint } => Some(*outpoint),
        _ => None,
    };
    let others = inputs.map(|input| input.previous_output);
    for outpoint in named.into_iter().chain(others) {
        if search.is_used_up() {
            break;
        }
        if !own.contains(&outpoint.txid) {
            search.check_coin(&outpoint)?;
        }
    }
    Ok(())
}

impl Search<'_> {
    const fn is_used_up(&self) -> bool {
        self.bytes == 0 || self.rows == 0
    }

    /// Reads the body of an active-chain block and charges it to the budget.
    fn body(&mut self, hash: &BlockHash) -> Result<Block, StorageError> {
        let missing = || damaged("bodies", hash, "the body is missing");
        let body = self.store.body(hash)?.ok_or_else(missing)?;
        self.bytes = self.bytes.saturating_sub(body.encoded_len());
        Ok(body)
    }

    /// Compares a stored coin, or its absence, with the active chain's transactions.
    fn check_coin(&mut self, outpoint: &OutPoint) -> Result<(), StorageError> {
        let stored = self.store.coins(&[*outpoint])?.into_iter().flatten().next();
        let made = self.made_by(outpoint)?;
        let at_fault = |reason| {
            let key = format!("{}:{}", outpoint.txid, outpoint.vout);
            Err(damaged("coins", key, reason))
        };
        match (stored, made) {
            (Some(stored), Some((made, _))) if stored != made => {
                at_fault("the UTXO differs from the transaction output that created it")
            }
            (Some(_), None) => {
                at_fault("the UTXO was not created by any block of the active chain")
            }
            (Some(_), Some(_)) => Ok(()),
            (None, Some((_, block))) if self.disconnected.contains(&block) => Ok(()),
            (None, Some((made, _))) => match self.may_be_spent(outpoint, &made)? {
                true => Ok(()),
                false => at_fault(
                    "the UTXO is missing, although the active chain created it and never spent it",
                ),
            },
            // Neither the coin nor its transaction exists: the block spends a nonexistent output.
            (None, None) => Ok(()),
        }
    }

    /// Rebuilds a coin from the active-chain transaction that created it. Also returns that
    /// transaction's block hash.
    fn made_by(&mut self, outpoint: &OutPoint) -> Result<Option<(Coin, BlockHash)>, StorageError> {
        let Some(place) = self.store.transaction(&outpoint.txid)? else {
            return Ok(None);
        };
        let Some(height) = self.tree.get(&place.block).map(|record| record.height) else {
            return Err(damaged("headers", place.block, "the header is missing"));
        };
        let block = self.body(&place.block)?;
        if !is_own_body(&block, &place.block) {
            return Err(damaged(
                "bodies",
                place.block,
                "the body is not the one that its header commits to",
            ));
        }
        let made = block.transactions.get(place.index as usize).and_then(|tx| {
            let mut coins = coins_of(tx, outpoint.txid, height, place.index == 0);
            coins.find(|(made, _)| made == outpoint)
        });
        Ok(made.map(|(_, coin)| (coin, place.block)))
    }

    /// Whether the active chain spends a coin, or the budget ran out before that was ruled out. Any
    /// spending transaction appears in the history of the coin's address.
    fn may_be_spent(&mut self, outpoint: &OutPoint, coin: &Coin) -> Result<bool, StorageError> {
        // A spend removes the coin from the UTXO set and the address index atomically. This lookup
        // therefore works even if the history is too long to scan, as a miner's may be.
        if self
            .store
            .address_coin(&coin.pubkey_hash, outpoint)?
            .is_some()
        {
            return Ok(false);
        }
        let rows = self
            .store
            .history_since(&coin.pubkey_hash, coin.height, self.rows)?;
        self.rows -= rows.len();
        for (height, index, _) in rows {
            let Some(hash) = self.store.hash_at(height)? else {
                return Err(damaged("heights", height, "no block at this height"));
            };
            let block = self.body(&hash)?;
            let spends = block.transactions.get(index as usize).is_some_and(|tx| {
                let mut inputs = tx.inputs.iter();
                inputs.any(|input| input.previous_output == *outpoint)
            });
            if spends && self.disconnected.contains(&hash) {
                self.check_given_back(&hash, &block, outpoint, coin)?;
            }
            if spends || self.bytes == 0 {
                return Ok(true);
            }
        }
        Ok(self.rows == 0)
    }

    /// Checks that a block's undo data holds the coin as it was created, since disconnecting the
    /// block restores it from there.
    fn check_given_back(
        &self,
        hash: &BlockHash,
        block: &Block,
        outpoint: &OutPoint,
        coin: &Coin,
    ) -> Result<(), StorageError> {
        let spenders = block.transactions.iter().skip(1);
        let mut inputs = spenders.flat_map(|tx| &tx.inputs);
        let place = inputs.position(|input| input.previous_output == *outpoint);
        let undo = self.store.undo(hash)?.unwrap_or_default();
        match place.and_then(|place| undo.spent.get(place)) == Some(coin) {
            true => Ok(()),
            false => Err(damaged(
                "undo",
                hash,
                "the undo data restores a different coin than the block spent",
            )),
        }
    }
}

fn damaged(column: &'static str, key: impl ToString, reason: &str) -> StorageError {
    StorageError::Damaged {
        column,
        key: key.to_string(),
        reason: reason.to_owned(),
    }
}

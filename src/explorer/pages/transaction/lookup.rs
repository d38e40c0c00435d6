//! Finds a transaction wherever the node has seen it, with the spenders of its outputs and its
//! rivals: the other transactions that spend one of the same coins.

use std::collections::HashSet;

use std::sync::Arc;

use itertools::izip;
use quarry_chain::HeaderInfo;
use quarry_chain::storage::StorageError;
use quarry_core::primitives::{BlockHash, OutPoint, Transaction, TxOut, Txid};
use quarry_mempool::RemovalReason;

use super::MAX_LISTED;
use crate::error::RequestError;
use crate::index::{Branch, output_of};
use crate::regtest;
use crate::site::Site;
use crate::spent::{BlockWithUndo, fee, spent_outputs};

/// Maximum number of rivals, and of side-branch blocks, listed for a transaction.
const MAX_RELATED: usize = 20;

/// Where a transaction is now.
#[derive(Debug, Clone, Copy)]
pub(super) enum Status {
    Confirmed(HeaderInfo),
    /// In the mempool.
    Unconfirmed,
    /// Removed from the mempool without being confirmed.
    Removed(RemovalReason),
    /// Taken out of the chain by the regtest tool `reorg`, and not submitted again.
    Dropped,
    /// Only in side-branch blocks.
    Stale,
}

/// A transaction and what the node knows about it.
pub(super) struct TxDetails {
    pub(super) txid: Txid,
    pub(super) tx: Transaction,
    pub(super) status: Status,
    /// The blocks outside the active chain that contain the transaction.
    pub(super) side_blocks: Vec<HeaderInfo>,
    /// The output that each input spends, if known.
    pub(super) spent: Vec<Option<TxOut>>,
}

impl TxDetails {
    pub(super) const fn is_confirmed(&self) -> bool {
        matches!(self.status, Status::Confirmed(_))
    }

    /// Returns the fee in satoshis, or `None` for a coinbase or an unknown input.
    pub(super) fn fee(&self) -> Option<u64> {
        fee(&self.tx, &self.spent)
    }
}

/// A conflicting transaction, and a coin that both transactions spend.
pub(super) struct Rival {
    pub(super) details: TxDetails,
    pub(super) coin: OutPoint,
}

/// The spend status of an output.
#[derive(Debug, Clone, Copy)]
pub(super) enum Spend {
    Unspent,
    /// The output's transaction is in neither the active chain nor the mempool.
    Void,
    /// The output is not P2PKH and never enters the UTXO set, like the `regtest` genesis output.
    Unspendable,
    /// Spent by a confirmed transaction, which only the index can name.
    Confirmed(Option<Txid>),
    /// Spent by a mempool transaction.
    Unconfirmed(Txid),
}

/// A transaction of the active chain.
struct Confirmed {
    tx: Transaction,
    block: HeaderInfo,
    /// The outputs that it spends. `None` for a coinbase, or if the block has just been
    /// disconnected.
    spent: Option<Vec<TxOut>>,
}

/// Looks up the data of a transaction page. Without `index`, side branches are not searched.
pub(super) struct Lookup<'a> {
    pub(super) site: &'a Site,
    pub(super) index: Option<&'a Branch>,
}

impl Lookup<'_> {
    /// Finds a transaction. The first source that has it decides its status: the mempool, the
    /// active chain, the transactions dropped by `reorg`, those removed from the mempool, or a side
    /// branch. `hint` is a side-branch block to search if there is no index.
    pub(super) fn find(
        &self,
        txid: Txid,
        hint: Option<BlockHash>,
    ) -> Result<Option<TxDetails>, RequestError> {
        let (side_blocks, stale) = self.on_side_branches(&txid, hint)?;
        let mut spent_from_undo = None;
        let (tx, status) = if let Some(tx) = self.site.context.mempool.get_blocking(txid)? {
            ((*tx).clone(), Status::Unconfirmed)
        } else if let Some(Confirmed { tx, block, spent }) = self.confirmed(&txid)? {
            spent_from_undo = spent;
            (tx, Status::Confirmed(block))
        } else if let Some(tx) = self.dropped(txid, stale.as_ref())? {
            (tx, Status::Dropped)
        } else if let Some(removed) = self.site.mempool_log.current()?.find_removed(&txid) {
            ((*removed.tx).clone(), Status::Removed(removed.reason))
        } else if let Some(tx) = stale {
            (tx, Status::Stale)
        } else {
            return Ok(None);
        };

        let spent = if tx.is_coinbase() {
            vec![None]
        } else if let Some(spent) = spent_from_undo {
            spent.into_iter().map(Some).collect()
        } else {
            spent_outputs(self.site, self.index, &tx)?
        };
        Ok(Some(TxDetails { txid, tx, status, side_blocks, spent }))
    }

    /// Returns a transaction that `reorg` dropped. `stale` is its copy on a side branch, if any.
    fn dropped(
        &self,
        txid: Txid,
        stale: Option<&Transaction>,
    ) -> Result<Option<Transaction>, RequestError> {
        let Some(tools) = regtest::tools(self.site) else {
            return Ok(None);
        };
        if !tools.ever_dropped()?.contains(&txid) {
            return Ok(None);
        }
        if let Some(tx) = stale {
            return Ok(Some(tx.clone()));
        }
        let dropped = self.site.context.mempool.dropped_blocking()?;
        Ok(dropped.into_iter().find(|tx| tx.txid() == txid).map(Arc::unwrap_or_clone))
    }

    fn confirmed(&self, txid: &Txid) -> Result<Option<Confirmed>, StorageError> {
        let reader = self.site.reader();
        let Some(location) = reader.transaction(txid)? else {
            return Ok(None);
        };
        let spent = BlockWithUndo::read(reader, &location.block)?.and_then(|block| {
            let coins = block.spent_by(location.index as usize);
            (!coins.is_empty()).then(|| coins.iter().map(output_of).collect())
        });
        let block = reader.header_info(&location.block);
        Ok(block.map(|block| Confirmed { tx: location.tx, block, spent }))
    }

    /// Returns the side-branch blocks that contain a transaction, and the transaction if any does.
    fn on_side_branches(
        &self,
        txid: &Txid,
        hint: Option<BlockHash>,
    ) -> Result<(Vec<HeaderInfo>, Option<Transaction>), StorageError> {
        let reader = self.site.reader();
        let (hashes, tx) = if let Some(index) = self.index {
            (index.blocks_with(txid)?, index.transaction(txid)?)
        } else if let Some(hash) = hint
            && let Some(block) = reader.block(&hash)?
        {
            (vec![hash], block.transactions.into_iter().find(|tx| tx.txid() == *txid))
        } else {
            (Vec::new(), None)
        };
        let Some(tx) = tx else {
            return Ok((Vec::new(), None));
        };

        let blocks: Vec<_> = hashes
            .iter()
            .filter_map(|hash| reader.header_info(hash))
            .filter(|block| !block.in_active_chain)
            .take(MAX_RELATED)
            .collect();
        let stale = (!blocks.is_empty()).then_some(tx);
        Ok((blocks, stale))
    }

    /// Returns the other transactions that spend a coin of `details`: those in blocks first, then
    /// those in the mempool, and then those removed from it.
    pub(super) fn rivals(&self, details: &TxDetails) -> Result<Vec<Rival>, RequestError> {
        let mut candidates = self.spenders_of_inputs(&details.tx)?;
        let mut seen = HashSet::from([details.txid]);
        candidates.retain(|(txid, _)| seen.insert(*txid));

        let block_hint = None;
        let mut rivals = Vec::new();
        for (txid, coin) in candidates.into_iter().take(MAX_RELATED) {
            if let Some(details) = self.find(txid, block_hint)? {
                rivals.push(Rival { details, coin });
            }
        }
        Ok(rivals)
    }

    /// Returns the known spenders of the coins that `tx` spends, each with such a coin. The list can
    /// contain duplicates, and `tx` itself.
    fn spenders_of_inputs(&self, tx: &Transaction) -> Result<Vec<(Txid, OutPoint)>, RequestError> {
        let coins: Vec<OutPoint> = tx.inputs.iter().map(|input| input.previous_output).collect();
        let mut spenders = Vec::new();
        if let Some(index) = self.index {
            for coin in &coins {
                for (txid, _) in index.store.spenders(coin)? {
                    spenders.push((txid, *coin));
                }
            }
        }

        let unconfirmed = self.site.context.mempool.spenders_blocking(coins.clone())?;
        for (spender, coin) in unconfirmed.into_iter().zip(&coins) {
            if let Some(txid) = spender {
                spenders.push((txid, *coin));
            }
        }

        let coins: HashSet<OutPoint> = coins.into_iter().collect();
        for removed in self.site.mempool_log.current()?.removed() {
            let inputs = &removed.tx.inputs;
            if let Some(input) = inputs.iter().find(|input| coins.contains(&input.previous_output))
            {
                spenders.push((removed.txid, input.previous_output));
            }
        }
        Ok(spenders)
    }

    /// Returns the spend status of each listed output.
    pub(super) fn spends(&self, details: &TxDetails) -> Result<Vec<Spend>, RequestError> {
        let TxDetails { txid, tx, status, .. } = details;
        let listed = tx.outputs.len().min(MAX_LISTED);
        let outpoints: Vec<_> =
            (0..).take(listed).map(|vout| OutPoint { txid: *txid, vout }).collect();
        let coins = self.site.reader().coins(&outpoints)?;
        let spenders = self.site.context.mempool.spenders_blocking(outpoints.clone())?;

        let mut spends = Vec::with_capacity(listed);
        for (output, outpoint, coin, spender) in izip!(&tx.outputs, &outpoints, coins, spenders) {
            let spend = match (status, spender) {
                (Status::Removed(_) | Status::Dropped | Status::Stale, _) => Spend::Void,
                (_, Some(spender)) => Spend::Unconfirmed(spender),
                _ if output.script_pubkey.as_p2pkh().is_none() => Spend::Unspendable,
                (Status::Confirmed(_), None) if coin.is_none() => {
                    Spend::Confirmed(self.confirmed_spender(outpoint)?)
                }
                (Status::Confirmed(_) | Status::Unconfirmed, None) => Spend::Unspent,
            };
            spends.push(spend);
        }
        Ok(spends)
    }

    /// Returns the confirmed transaction that spends an output, if the index knows it.
    fn confirmed_spender(&self, outpoint: &OutPoint) -> Result<Option<Txid>, StorageError> {
        let Some(index) = self.index else {
            return Ok(None);
        };
        Ok(index.spender(outpoint)?.map(|spender| spender.txid))
    }
}

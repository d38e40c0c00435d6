//! Finds a transaction wherever the node has seen it, with its rivals and the spenders of its
//! outputs.

use std::collections::HashSet;
use std::iter;
use std::sync::Arc;

use quarry_chain::HeaderInfo;
use quarry_chain::storage::StorageError;
use quarry_core::primitives::{BlockHash, OutPoint, Transaction, TxOut, Txid};
use quarry_mempool::RemovalReason;

use super::LISTED;
use crate::index::{Branch, output_of};
use crate::regtest;
use crate::site::Site;
use crate::spent::{BlockWithUndo, fee, spent_outputs};

/// Maximum number of rivals, and of side-branch blocks, listed for a transaction.
const MAX_LISTED: usize = 20;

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
pub(super) struct Found {
    pub(super) txid: Txid,
    pub(super) tx: Transaction,
    pub(super) status: Status,
    /// The blocks outside the active chain that contain the transaction.
    pub(super) side_blocks: Vec<HeaderInfo>,
    /// The output that each input spends, if known.
    pub(super) spent: Vec<Option<TxOut>>,
}

impl Found {
    pub(super) const fn is_confirmed(&self) -> bool {
        matches!(self.status, Status::Confirmed(_))
    }

    /// Returns the fee in satoshis, or `None` for a coinbase or an unknown input.
    pub(super) fn fee(&self) -> Option<u64> {
        fee(&self.tx, &self.spent)
    }
}

/// A transaction that spends `coin`, as another one does.
pub(super) struct Rival {
    pub(super) found: Found,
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

/// The sources of a transaction page. Without the index, side branches are not searched.
pub(super) struct Lookup<'a> {
    pub(super) site: &'a Site,
    pub(super) index: Option<&'a Branch>,
}

impl Lookup<'_> {
    /// Finds a transaction. `hint` is a side-branch block to search if there is no index.
    pub(super) fn find(
        &self,
        txid: Txid,
        hint: Option<BlockHash>,
    ) -> Result<Option<Found>, StorageError> {
        let (side_blocks, stale) = self.on_side_branches(&txid, hint)?;
        let (tx, status, spent) = if let Some(tx) = self.site.context.mempool.get_blocking(txid) {
            ((*tx).clone(), Status::Unconfirmed, None)
        } else if let Some((tx, block, spent)) = self.confirmed(&txid)? {
            (tx, Status::Confirmed(block), spent)
        } else if let Some(tx) = self.dropped(txid, stale.as_ref()) {
            (tx, Status::Dropped, None)
        } else if let Some(removed) = self.site.mempool_log.current().find_removed(&txid) {
            ((*removed.tx).clone(), Status::Removed(removed.reason), None)
        } else if let Some(tx) = stale {
            (tx, Status::Stale, None)
        } else {
            return Ok(None);
        };
        let spent = match spent {
            _ if tx.is_coinbase() => vec![None],
            Some(spent) => spent.into_iter().map(Some).collect(),
            None => spent_outputs(self.site, self.index, &tx)?,
        };
        Ok(Some(Found { txid, tx, status, side_blocks, spent }))
    }

    /// Returns a transaction that `reorg` dropped. `stale` is its copy on a side branch, if any.
    fn dropped(&self, txid: Txid, stale: Option<&Transaction>) -> Option<Transaction> {
        if !regtest::tools(self.site)?.ever_dropped().contains(&txid) {
            return None;
        }
        stale.cloned().or_else(|| {
            let mut named = self.site.context.mempool.dropped_blocking().into_iter();
            named.find(|tx| tx.txid() == txid).map(Arc::unwrap_or_clone)
        })
    }

    /// Returns a confirmed transaction, its block and its spent outputs. Those are missing if the
    /// block has just been disconnected.
    fn confirmed(&self, txid: &Txid) -> Result<Option<Confirmed>, StorageError> {
        let reader = self.site.reader();
        let Some(found) = reader.transaction(txid)? else {
            return Ok(None);
        };
        let spent = BlockWithUndo::read(reader, &found.block)?.and_then(|block| {
            let coins = block.spent_by(found.index as usize);
            (!coins.is_empty()).then(|| coins.iter().map(output_of).collect())
        });
        let block = reader.header_info(&found.block);
        Ok(block.map(|block| (found.tx, block, spent)))
    }

    /// Returns the side-branch blocks that contain a transaction, and the transaction if any does.
    fn on_side_branches(
        &self,
        txid: &Txid,
        hint: Option<BlockHash>,
    ) -> Result<(Vec<HeaderInfo>, Option<Transaction>), StorageError> {
        let reader = self.site.reader();
        let (hashes, tx) = match (self.index, hint) {
            (Some(Branch { store, .. }), _) => (
                store.positions(txid)?.iter().map(|at| at.block).collect(),
                store.transaction(txid)?.map(|found| found.tx),
            ),
            (None, Some(hash)) => {
                let mut all = reader.block(&hash)?.into_iter().flat_map(|block| block.transactions);
                (vec![hash], all.find(|tx| tx.txid() == *txid))
            }
            (None, None) => (Vec::new(), None),
        };
        let blocks = hashes.iter().filter_map(|hash| reader.header_info(hash));
        let blocks = blocks.filter(|block| tx.is_some() && !block.in_active_chain);
        let blocks: Vec<_> = blocks.take(MAX_LISTED).collect();
        let tx = tx.filter(|_| !blocks.is_empty());
        Ok((blocks, tx))
    }

    /// Returns the other transactions that spend a coin of `found`: those in blocks first, then
    /// those in the mempool, and then those removed from it.
    pub(super) fn rivals(&self, found: &Found) -> Result<Vec<Rival>, StorageError> {
        let coins_of =
            |tx: &Transaction| Vec::from_iter(tx.inputs.iter().map(|input| input.previous_output));
        let coins = coins_of(&found.tx);
        let mut candidates = Vec::new();
        if let Some(index) = self.index {
            for coin in &coins {
                let spenders = index.store.spenders(coin)?;
                candidates.extend(spenders.into_iter().map(|(txid, _)| (txid, *coin)));
            }
        }
        let unconfirmed = self.site.context.mempool.spenders_blocking(coins.clone());
        let unconfirmed = unconfirmed.into_iter().zip(&coins);
        candidates.extend(unconfirmed.filter_map(|(txid, coin)| Some((txid?, *coin))));
        let coins: HashSet<OutPoint> = coins.into_iter().collect();
        for removed in self.site.mempool_log.current().removed() {
            let shared = coins_of(&removed.tx).into_iter().find(|coin| coins.contains(coin));
            candidates.extend(shared.map(|coin| (removed.txid, coin)));
        }

        let mut seen = HashSet::from([found.txid]);
        candidates.retain(|(txid, _)| seen.insert(*txid));
        let mut rivals = Vec::new();
        for (txid, coin) in candidates.into_iter().take(MAX_LISTED) {
            rivals.extend(self.find(txid, None)?.map(|found| Rival { found, coin }));
        }
        Ok(rivals)
    }

    /// Returns the spend status of each listed output.
    pub(super) fn spends(&self, found: &Found) -> Result<Vec<Spend>, StorageError> {
        let Found { txid, tx, status, .. } = found;
        let listed = (0..).zip(tx.outputs.iter().take(LISTED));
        let outpoints: Vec<_> = listed.map(|(vout, _)| OutPoint { txid: *txid, vout }).collect();
        let coins = self.site.reader().coins(&outpoints)?;
        let spenders = self.site.context.mempool.spenders_blocking(outpoints.clone());
        // A stopped mempool returns an empty list, so pad it with `None`.
        let spenders = spenders.into_iter().chain(iter::repeat(None));
        let outputs = itertools::izip!(&tx.outputs, &outpoints, coins, spenders);
        let spends = outputs.map(|(output, outpoint, coin, spender)| {
            Ok(match (status, spender) {
                (Status::Removed(_) | Status::Dropped | Status::Stale, _) => Spend::Void,
                (_, Some(spender)) => Spend::Unconfirmed(spender),
                _ if output.script_pubkey.as_p2pkh().is_none() => Spend::Unspendable,
                (Status::Confirmed(_), None) if coin.is_none() => {
                    let spender = self.index.map(|index| index.spender(outpoint)).transpose()?;
                    Spend::Confirmed(spender.flatten().map(|(txid, ..)| txid))
                }
                (Status::Confirmed(_) | Status::Unconfirmed, None) => Spend::Unspent,
            })
        });
        spends.collect()
    }
}

/// A transaction, its block and the outputs that it spends.
type Confirmed = (Transaction, HeaderInfo, Option<Vec<TxOut>>);

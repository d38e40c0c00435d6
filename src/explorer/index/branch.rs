//! [`Branch`]: the index as seen from one tip.

use std::collections::HashMap;
use std::sync::Arc;

use itertools::Itertools;
use quarry_chain::storage::{AddressEntry, AddressTotals, IndexStore, StorageError, TxPosition};
use quarry_chain::{ChainReader, Tip};
use quarry_core::primitives::{OutPoint, PubkeyHash, Transaction, TxOut, Txid};

/// The index entries of `tip` and its ancestors. Later blocks and reorgs do not change the results.
#[derive(Clone)]
pub(crate) struct Branch {
    pub(crate) store: Arc<IndexStore>,
    pub(crate) tip: Tip,
    pub(crate) reader: ChainReader,
}

impl Branch {
    /// Returns the index as seen from the tip of `view`, unless it lacks that block.
    pub(crate) fn at(&self, view: ChainReader) -> Result<Option<Self>, StorageError> {
        let tip = view.tip();
        let is_indexed = tip == self.tip || self.store.has_chain(&tip.hash)?;
        Ok(is_indexed.then(|| Self { store: Arc::clone(&self.store), tip, reader: view }))
    }

    fn contains(&self, position: &TxPosition) -> bool {
        self.reader.ancestor(&self.tip.hash, position.height) == Some(position.block)
    }

    /// Returns where a transaction is confirmed.
    pub(crate) fn position(&self, txid: &Txid) -> Result<Option<TxPosition>, StorageError> {
        let positions = self.store.positions(txid)?;
        Ok(positions.into_iter().find(|at| self.contains(at)))
    }

    /// Returns the confirmed transaction that spends an output, with its input index and position.
    pub(crate) fn spender(
        &self,
        outpoint: &OutPoint,
    ) -> Result<Option<(Txid, u32, TxPosition)>, StorageError> {
        for (txid, vin) in self.store.spenders(outpoint)? {
            if let Some(position) = self.position(&txid)? {
                return Ok(Some((txid, vin, position)));
            }
        }
        Ok(None)
    }

    /// Iterates over an address's transactions, newest first. With `before`, a height and an index
    /// in the block, only over those before that position.
    pub(crate) fn history(
        &self,
        owner: &PubkeyHash,
        before: Option<(u32, u32)>,
    ) -> impl Iterator<Item = Result<AddressEntry, StorageError>> + use<'_> {
        let before = before.unwrap_or((self.tip.height, u32::MAX));
        let entries = self.store.history(owner, before);
        entries.filter_ok(|entry| self.contains(&entry.position))
    }

    /// Returns the totals of the transactions that [`Self::history`] lists, with a single seek.
    pub(crate) fn totals(
        &self,
        owner: &PubkeyHash,
        before: Option<(u32, u32)>,
    ) -> Result<AddressTotals, StorageError> {
        let newest = self.history(owner, before).next().transpose()?;
        Ok(newest.map(|entry| entry.totals).unwrap_or_default())
    }
}

/// Adds a transaction that spends `spent` to the totals of each address that it involves, and
/// returns those addresses.
pub(super) fn add_transaction(
    totals: &mut HashMap<PubkeyHash, AddressTotals>,
    tx: &Transaction,
    spent: &[TxOut],
) -> Vec<PubkeyHash> {
    let mut owners = Vec::new();
    for (outputs, is_spent) in [(&tx.outputs[..], false), (spent, true)] {
        for output in outputs {
            let Some(owner) = output.script_pubkey.as_p2pkh() else {
                continue;
            };
            let totals = totals.entry(owner).or_default();
            let (count, sum) = if is_spent {
                (&mut totals.spent_txo_count, &mut totals.spent_txo_sum)
            } else {
                (&mut totals.funded_txo_count, &mut totals.funded_txo_sum)
            };
            *count += 1;
            *sum += u128::from(output.value.0);
            owners.push(owner);
        }
    }
    owners.sort_unstable();
    owners.dedup();
    for owner in &owners {
        totals.entry(*owner).or_default().tx_count += 1;
    }
    owners
}

//! [`Branch`]: the index as seen from one tip.
//!
//! The index store keeps the entries of disconnected blocks. A branch filters them out, by checking
//! that an entry's block is the tip or one of its ancestors. An `owner` is the public key hash of
//! an address.

use std::sync::Arc;

use itertools::Itertools;
use quarry_chain::storage::{AddressEntry, AddressTotals, IndexStore, StorageError, TxPosition};
use quarry_chain::{ChainReader, Tip};
use quarry_core::primitives::{OutPoint, PubkeyHash, Txid};

/// The input of a confirmed transaction that spends an output.
pub(crate) struct ConfirmedSpender {
    pub(crate) txid: Txid,
    pub(crate) vin: u32,
    pub(crate) position: TxPosition,
}

/// The index entries of `tip` and its ancestors. Later blocks and reorgs do not change the results.
#[derive(Clone)]
pub(crate) struct Branch {
    pub(crate) store: Arc<IndexStore>,
    pub(crate) tip: Tip,
    pub(crate) reader: ChainReader,
}

impl Branch {
    /// Returns the index as seen from the tip of `view`, or `None` if that block is not indexed
    /// yet.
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
        Ok(positions.into_iter().find(|position| self.contains(position)))
    }

    /// Returns the confirmed transaction that spends an output.
    pub(crate) fn spender(
        &self,
        outpoint: &OutPoint,
    ) -> Result<Option<ConfirmedSpender>, StorageError> {
        for (txid, vin) in self.store.spenders(outpoint)? {
            if let Some(position) = self.position(&txid)? {
                return Ok(Some(ConfirmedSpender { txid, vin, position }));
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
        // Without a cursor, start after the last transaction of the tip.
        let before = before.unwrap_or((self.tip.height, u32::MAX));
        self.store.history(owner, before).filter_ok(|entry| self.contains(&entry.position))
    }

    /// Returns the totals of all confirmed transactions of an address.
    pub(crate) fn totals(&self, owner: &PubkeyHash) -> Result<AddressTotals, StorageError> {
        self.totals_before(owner, None)
    }

    /// Returns the totals of the transactions that [`Self::history`] lists, with a single seek.
    pub(super) fn totals_before(
        &self,
        owner: &PubkeyHash,
        before: Option<(u32, u32)>,
    ) -> Result<AddressTotals, StorageError> {
        // Each entry has the running totals up to its transaction. Without an entry, all totals are
        // zero.
        let newest = self.history(owner, before).next().transpose()?;
        Ok(newest.map(|entry| entry.totals).unwrap_or_default())
    }
}

//! [`Branch`]: the index and the chain database as seen from one tip.
//!
//! The index store keeps the entries of disconnected blocks. A branch filters them out, by checking
//! that an entry's block is the tip or one of its ancestors. An `owner` is the public key hash of
//! an address.

use std::sync::Arc;

use itertools::Itertools;
use quarry_chain::storage::{
    AddressTotals, BlockId, HashPart, IndexStore, IndexedTx, StorageError, TxPosition,
};
use quarry_chain::{ChainReader, Tip};
use quarry_core::primitives::{BlockHash, OutPoint, PubkeyHash, Transaction, Txid};

use super::effects::{address_effects, missing, spent_by_each};

/// The input of a confirmed transaction that spends an output.
pub(crate) struct ConfirmedSpender {
    pub(crate) txid: Txid,
    pub(crate) vin: u32,
    pub(crate) position: TxPosition,
}

/// The data of `tip` and its ancestors. Later blocks and reorgs do not change the results.
#[derive(Clone)]
pub(crate) struct Branch {
    pub(crate) store: Arc<IndexStore>,
    pub(crate) tip: Tip,
    /// The view of the chain at `tip`.
    pub(crate) reader: ChainReader,
}

impl Branch {
    pub(super) fn new(store: Arc<IndexStore>, view: ChainReader) -> Self {
        Self { store, tip: view.tip(), reader: view }
    }

    /// Returns the index as seen from the tip of `view`, or `None` if that block is not known to be
    /// indexed.
    pub(crate) fn at(&self, view: ChainReader) -> Result<Option<Self>, StorageError> {
        let other = Self::new(Arc::clone(&self.store), view);
        let Tip { height, hash, .. } = other.tip;
        let is_indexed = self.contains(height, hash) || other.first_missing_height()? > height;
        Ok(is_indexed.then_some(other))
    }

    fn contains(&self, height: u32, hash: BlockHash) -> bool {
        self.reader.hash_at(height) == Some(hash)
    }

    /// Returns the height after the last batch that ended on this branch.
    pub(super) fn first_missing_height(&self) -> Result<u32, StorageError> {
        let ends = self.store.batch_ends(self.tip.height);
        let last = ends.filter_ok(|end| self.contains(end.height, end.hash)).next().transpose()?;
        Ok(last.map_or(0, |end| end.height + 1))
    }

    /// Returns where a transaction is confirmed.
    pub(crate) fn position(&self, txid: &Txid) -> Result<Option<TxPosition>, StorageError> {
        // The chain database reads the transaction's whole block, so try the copied blocks first.
        for position in self.store.positions(txid)? {
            if self.contains(position.height, position.block) {
                return Ok(Some(position));
            }
        }
        Ok(self.reader.transaction(txid)?.map(|location| TxPosition {
            block: location.block,
            height: location.height,
            index: location.index,
        }))
    }

    /// Returns the blocks that contain a transaction: that of this branch, and all copied ones.
    pub(crate) fn blocks_with(&self, txid: &Txid) -> Result<Vec<BlockHash>, StorageError> {
        let positions = self.store.positions(txid)?.into_iter().chain(self.position(txid)?);
        Ok(positions.map(|position| position.block).unique().collect())
    }

    /// Reads a transaction of this branch or of a copied block.
    pub(crate) fn transaction(&self, txid: &Txid) -> Result<Option<Transaction>, StorageError> {
        if let Some(copy) = self.store.transaction(txid)? {
            return Ok(Some(copy.tx));
        }
        Ok(self.reader.transaction(txid)?.map(|location| location.tx))
    }

    /// Reads the transaction that is confirmed at `position`, with the outputs that it spends.
    pub(crate) fn confirmed(
        &self,
        txid: &Txid,
        position: &TxPosition,
    ) -> Result<IndexedTx, StorageError> {
        // A copy that was made on a side branch lacks the spent outputs.
        if let Some(copy) = self.store.transaction(txid)?
            && (copy.tx.is_coinbase() || !copy.spent.is_empty())
        {
            return Ok(copy);
        }
        let hash = &position.block;
        let missing_body = || missing("bodies", hash);
        let block = self.reader.block_at(hash, position.height)?.ok_or_else(missing_body)?;
        let index = position.index as usize;
        // The undo data has nothing for the coinbase, which saves a miner's history a read per block.
        let spent = match index {
            0 => Vec::new(),
            _ => spent_by_each(&self.reader, hash, &block)?.nth(index).unwrap_or_default(),
        };
        let tx = block.transactions.into_iter().nth(index).ok_or_else(missing_body)?;
        Ok(IndexedTx { tx, spent })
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

    /// Returns up to `count` transactions of an address, newest first. With `before`, a height and
    /// an index in the block, only those before that position.
    pub(crate) fn history(
        &self,
        owner: &PubkeyHash,
        before: Option<(u32, u32)>,
        count: usize,
    ) -> Result<Vec<(Txid, TxPosition)>, StorageError> {
        let entries = self.reader.history_before(owner, before, count)?;
        entries
            .into_iter()
            .map(|(height, index, txid)| Ok((txid, self.position_at(height, index)?)))
            .collect()
    }

    fn position_at(&self, height: u32, index: u32) -> Result<TxPosition, StorageError> {
        let block = self.reader.hash_at(height).ok_or_else(|| missing("heights", &height))?;
        Ok(TxPosition { block, height, index })
    }

    /// Returns the totals of all confirmed transactions of an address.
    pub(crate) fn totals(&self, owner: &PubkeyHash) -> Result<AddressTotals, StorageError> {
        let (next_height, mut totals) = match self.stored_totals(owner, self.tip.height)? {
            Some((block, totals)) => (block.height + 1, totals),
            None => (0, AddressTotals::default()),
        };
        // Totals are stored at the end of a batch. So there are later transactions only if the tip
        // is within a batch, as when more blocks arrived while the request waited.
        for entry in self.reader.each_history_since(owner, next_height) {
            let (height, index, txid) = entry?;
            let IndexedTx { tx, spent } =
                self.confirmed(&txid, &self.position_at(height, index)?)?;
            for (address, effect) in address_effects(&tx, &spent) {
                if address == *owner {
                    totals += effect;
                }
            }
        }
        Ok(totals)
    }

    /// Returns the latest totals of an address that are stored for a block of at most `max_height`.
    pub(super) fn stored_totals(
        &self,
        owner: &PubkeyHash,
        max_height: u32,
    ) -> Result<Option<(BlockId, AddressTotals)>, StorageError> {
        let entries = self.store.totals(owner, max_height);
        entries.filter_ok(|(block, _)| self.contains(block.height, block.hash)).next().transpose()
    }

    /// Returns IDs of transactions that are displayed with `part`: up to `count` from the index, and
    /// as many from the chain database. The list can contain duplicates.
    pub(crate) fn txids_with(
        &self,
        part: &HashPart,
        count: usize,
    ) -> Result<Vec<Txid>, StorageError> {
        let mut txids = self.store.txids_with(part, count)?;
        if let HashPart::Tail(tail) = part {
            txids.extend(self.reader.txids_ending_in(tail, count)?);
        }
        Ok(txids)
    }
}

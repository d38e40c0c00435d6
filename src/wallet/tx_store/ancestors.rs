//! The ancestors of unconfirmed wallet transactions that the wallet's own entries do not show.
//!
//! A payment to the wallet may descend from transactions of others that are in the mempool, or in a
//! disconnected block. A block that double-spends such an ancestor conflicts with the payment too.
//! The ancestors are only in memory. Their conflicts are saved with the wallet's transactions.

use std::collections::{BTreeSet, HashMap, HashSet};

use quarry_core::primitives::{Block, BlockHash, OutPoint, Transaction, Txid};

use super::records::BlockConflict;
use super::transaction::inputs;
use super::{TxStatus, TxStore};

/// The graph of those ancestors. All wallet transactions share it, because thousands of them may
/// descend from the same chain. An ancestor stays until a wallet transaction that descends from it
/// confirms.
#[derive(Debug, Clone, Default)]
pub(super) struct Ancestors {
    /// The inputs of each ancestor.
    inputs: HashMap<Txid, Vec<OutPoint>>,
    /// Every input, with the ancestor that spends it.
    spends: BTreeSet<(OutPoint, Txid)>,
}

impl Ancestors {
    fn insert(&mut self, txid: Txid, points: Vec<OutPoint>) {
        self.spends.extend(points.iter().map(|point| (*point, txid)));
        self.inputs.insert(txid, points);
    }

    /// Removes the ancestors of a confirmed transaction, which must all be confirmed too.
    pub(super) fn remove_ancestors_of(&mut self, confirmed: &Transaction) {
        if self.inputs.is_empty() {
            return;
        }
        let mut stack: Vec<Txid> = inputs(confirmed).map(|point| point.txid).collect();
        while let Some(txid) = stack.pop() {
            for point in self.inputs.remove(&txid).unwrap_or_default() {
                self.spends.remove(&(point, txid));
                stack.push(point.txid);
            }
        }
    }

    fn spenders(&self, point: OutPoint) -> impl Iterator<Item = Txid> {
        let spends = self.spends.range((point, Txid::ZERO)..);
        spends.map_while(move |(spent, txid)| (*spent == point).then_some(*txid))
    }

    fn children(&self, txid: Txid) -> impl Iterator<Item = Txid> {
        let first = (OutPoint { txid, vout: 0 }, Txid::ZERO);
        let spends = self.spends.range(first..);
        spends.map_while(move |(spent, child)| (spent.txid == txid).then_some(*child))
    }
}

impl TxStore {
    /// Returns whether the store should learn the inputs of `txid`, a transaction outside the
    /// chain. The caller must add children before it checks their parents.
    pub(crate) fn lacks_ancestor(&self, txid: Txid) -> bool {
        if self.ancestors.inputs.contains_key(&txid) {
            return false;
        }
        // A wallet transaction inherits the conflicts of its parents in the wallet. Such an
        // ancestor is needed here only if another party's transaction lies between the two.
        let is_foreign_parent = self.unconfirmed.children(txid).next().is_some()
            && self.unconfirmed.get(&txid).is_none();
        is_foreign_parent || self.ancestors.children(txid).next().is_some()
    }

    /// Records the inputs of a transaction that the store [lacks](Self::lacks_ancestor).
    pub(crate) fn add_ancestor(&mut self, txid: Txid, inputs: Vec<OutPoint>) {
        self.ancestors.insert(txid, inputs);
    }

    /// Records a transaction outside the chain if the store [lacks](Self::lacks_ancestor) it.
    /// Returns whether it did.
    pub(crate) fn offer_ancestor(&mut self, tx: &Transaction, txid: Txid) -> bool {
        let is_needed = !tx.is_coinbase() && self.lacks_ancestor(txid);
        if is_needed {
            self.add_ancestor(txid, inputs(tx).collect());
        }
        is_needed
    }

    /// Records the ancestors in a disconnected block, whose transactions are `txids`.
    pub(super) fn add_ancestors_in(&mut self, block: &Block, txids: &[Txid]) {
        for (tx, txid) in block.transactions.iter().zip(txids).rev() {
            self.offer_ancestor(tx, *txid);
        }
    }

    /// Returns the parents that the store [lacks](Self::lacks_ancestor): those of the ancestors,
    /// and those of the transactions that are neither confirmed nor in the mempool. Most such
    /// parents are confirmed.
    pub(crate) fn unknown_parents(&self) -> impl Iterator<Item = Txid> {
        let absent = self.unconfirmed.iter().filter(|entry| {
            entry.view.status != TxStatus::Mempool && entry.view.has_foreign_inputs()
        });
        let absent_inputs = absent.flat_map(|entry| inputs(&entry.tx));
        let ancestor_inputs = self.ancestors.spends.iter().map(|(point, _)| *point);
        let parents = absent_inputs.chain(ancestor_inputs).map(|point| point.txid);
        parents.filter(|txid| self.lacks_ancestor(*txid))
    }

    /// Returns the inputs of the ancestors of those `txids` that are neither confirmed nor in the
    /// mempool. Each input comes with its conflict, if the store knows one. Any other input may
    /// still be spent by a block that a rescan skipped.
    pub(crate) fn ancestor_inputs(&self, txids: &[Txid]) -> Vec<(OutPoint, Option<BlockConflict>)> {
        if self.ancestors.inputs.is_empty() {
            return Vec::new();
        }

        let mut stack = Vec::new();
        let mut conflicts = HashMap::new();
        for txid in txids {
            if let Some(entry) = self.unconfirmed.get(txid)
                && entry.view.status != TxStatus::Mempool
            {
                stack.extend(inputs(&entry.tx).map(|point| point.txid));
                for conflict in &entry.conflicts {
                    conflicts.insert(conflict.outpoint(), *conflict);
                }
            }
        }

        let mut points = BTreeSet::new();
        let mut visited = HashSet::new();
        while let Some(txid) = stack.pop() {
            if let Some(spent) = self.ancestors.inputs.get(&txid)
                && visited.insert(txid)
            {
                points.extend(spent.iter().copied());
                stack.extend(spent.iter().map(|point| point.txid));
            }
        }
        points.into_iter().map(|point| (point, conflicts.get(&point).copied())).collect()
    }

    /// Records the conflicts of `tx`, in `block`, with the ancestors.
    pub(super) fn record_ancestor_conflicts(&mut self, tx: &Transaction, block: (BlockHash, u32)) {
        if self.ancestors.inputs.is_empty() {
            return;
        }
        let mut txid = None;
        for point in inputs(tx) {
            if self.ancestors.spenders(point).next().is_some() {
                let spender = *txid.get_or_insert_with(|| tx.txid());
                self.add_ancestor_conflict(BlockConflict::new(point, spender, block));
            }
        }
    }

    /// Records a spend in a block at or below the store's tip, for the wallet transactions that
    /// descend from another spend of the same output.
    pub(crate) fn add_ancestor_conflict(&mut self, conflict: BlockConflict) {
        let spenders = self.ancestors.spenders(conflict.outpoint());
        let mut stack: Vec<Txid> = spenders.filter(|txid| *txid != conflict.spender).collect();
        let mut losers = BTreeSet::new();
        let mut visited = HashSet::new();
        while let Some(txid) = stack.pop() {
            if visited.insert(txid) {
                losers.extend(self.unconfirmed.children(txid));
                stack.extend(self.ancestors.children(txid));
            }
        }

        for txid in losers {
            // A reorg disconnects the lowest block last, so a higher conflict would add nothing.
            let lowest_conflict = self.status(&txid).and_then(|status| status.conflicting_block());
            if lowest_conflict.is_none_or(|(_, height)| conflict.height < height)
                && let Some(mut entry) = self.take(&txid)
            {
                entry.conflicts.push(conflict);
                self.unsaved.insert(txid);
                self.insert(entry);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::consensus::ChainSpec;
    use quarry_core::primitives::PubkeyHash;

    use super::*;
    use crate::testing::transaction;

    const OURS: PubkeyHash = PubkeyHash::from_bytes([1; 20]);

    fn child_of(txid: Txid, vout: u32, recipient: PubkeyHash) -> Transaction {
        let outputs = [(recipient, 1), (PubkeyHash::ZERO, 1)];
        transaction(&[OutPoint { txid, vout }], outputs, 0)
    }

    #[test]
    fn payments_share_their_ancestors_until_they_confirm() {
        let owns = |hash: &PubkeyHash| *hash == OURS;
        let mut block = ChainSpec::regtest().genesis_block();
        let mut parent = Txid::from_bytes([7; 32]);
        for _ in 0..50 {
            let link = child_of(parent, 0, PubkeyHash::ZERO);
            parent = link.txid();
            block.transactions.push(link);
            block.transactions.push(child_of(parent, 1, OURS));
        }
        let mut store = TxStore::new(BlockHash::ZERO, 0, 1);
        store.connect(block.hash(), 1, &block, &owns);
        store.disconnect(&block.hash(), 1, &block);
        assert_eq!(store.ancestors.spends.len(), 50);
        store.connect(block.hash(), 1, &block, &owns);
        assert!(store.ancestors.inputs.is_empty() && store.ancestors.spends.is_empty());
    }
}

//! The transaction store: every transaction that ever concerned the wallet, and its UTXOs.
//!
//! The store records facts: the wallet's transactions in the active chain, the mempool's spends,
//! and what the wallet sent or abandoned. Its owner supplies the facts, with a
//! predicate that identifies the wallet's addresses. Each [`TxStatus`] is derived from those facts
//! by one rule, in `status`, and balances and coins follow from the statuses. A store is in
//! memory, until a node moves its confirmed transactions and missing rewards to disk
//! (`checkpoint`).
//!
//! A *reward* is a coinbase transaction. A *credit* is an output that pays the wallet, and a
//! *debit* is an input that spends one. An unconfirmed transaction *reserves* its inputs, so that
//! no other payment selects them, unless it is abandoned or conflicted.
//!
//! # Invariants
//! - A transaction is never removed. It is either in `confirmed` or in `unconfirmed`.
//! - The confirmed UTXOs are the wallet's outputs that are unspent at `tip`.
//! - A rescan followed by [`TxStore::restore`] rebuilds an equal store (W6 in `tests/faults.md`).

mod ancestors;
mod checkpoint;
mod confirmed;
mod entry;
mod funds;
mod missing_rewards;
mod queries;
mod records;
mod status;
#[cfg(test)]
mod tests;
mod totals;
mod transaction;
mod unconfirmed;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use ancestors::Ancestors;
pub(crate) use checkpoint::HistoryMark;
use confirmed::Confirmed;
use entry::Entry;
pub(crate) use entry::MissingAncestor;
use itertools::Itertools;
use quarry_core::primitives::{Block, BlockHash, OutPoint, PubkeyHash, Transaction, Txid};
pub use queries::ListedCoin;
pub(crate) use queries::WalletBalances;
pub(crate) use records::{BlockConflict, TxRecord};
use totals::Change;
pub use totals::{Detail, Received, Total};
pub use transaction::{Payee, TxStatus, WalletTx};
use transaction::{UNCONFIRMED, credits, inputs};
use unconfirmed::Unconfirmed;

/// A view of the wallet's transactions, UTXOs and balances at one chain tip.
#[derive(Debug, Clone)]
pub struct TxStore {
    /// The confirmations that a coinbase output needs before it can be spent.
    maturity: u32,
    /// The hash and height of the last block processed.
    tip: (BlockHash, u32),
    confirmed: Confirmed,
    unconfirmed: Unconfirmed,
    /// The transactions of others from which the unconfirmed ones descend.
    ancestors: Ancestors,
    /// The inputs of each mempool transaction that concerns the wallet or conflicts with it.
    mempool: HashMap<Txid, Vec<OutPoint>>,
    /// The inverse of `mempool`.
    mempool_spends: HashMap<OutPoint, Txid>,
    /// The number of unconfirmed transactions that reserve each outpoint. No count is 0.
    reserved: HashMap<OutPoint, u32>,
    /// Total value of the confirmed UTXOs that are not reserved, in satoshis. Subtractions
    /// saturate, because an unreadable index must not cause a panic.
    free: u64,
    /// The transactions whose [`TxRecord`] is new or has changed. A checkpoint moves those that
    /// are confirmed to a table in `confirmed`.
    unsaved: HashSet<Txid>,
}

impl TxStore {
    /// Creates an empty store at the given tip. Coinbase outputs need `maturity` confirmations.
    #[must_use]
    pub(crate) fn new(tip: BlockHash, height: u32, maturity: u32) -> Self {
        Self {
            maturity,
            tip: (tip, height),
            confirmed: Confirmed::default(),
            unconfirmed: Unconfirmed::default(),
            ancestors: Ancestors::default(),
            mempool: HashMap::new(),
            mempool_spends: HashMap::new(),
            reserved: HashMap::new(),
            free: 0,
            unsaved: HashSet::new(),
        }
    }

    /// Returns the hash and height of the last block processed.
    #[must_use]
    pub const fn tip(&self) -> (BlockHash, u32) {
        self.tip
    }

    pub(crate) const fn tip_hash(&self) -> BlockHash {
        let (hash, _) = self.tip;
        hash
    }

    pub(crate) const fn tip_height(&self) -> u32 {
        let (_, height) = self.tip;
        height
    }

    /// Moves the tip without applying a block. Any skipped blocks must have no wallet transactions.
    pub(crate) const fn set_tip(&mut self, hash: BlockHash, height: u32) {
        self.tip = (hash, height);
    }

    /// Applies a connected block. Blocks must come in height order, but a rescan may skip those
    /// without wallet transactions.
    pub(crate) fn connect(
        &mut self,
        hash: BlockHash,
        height: u32,
        block: &Block,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        for (index, tx) in (0_u32..).zip(&block.transactions) {
            if self.touches(tx, owns) {
                let status = TxStatus::Block { hash, height, index, time: block.header.time };
                self.confirm(tx, status, height, owns);
            }
            self.record_double_spends(tx, (hash, height));
            self.record_ancestor_conflicts(tx, (hash, height));
        }
        self.tip = (hash, height);
    }

    /// Stores a wallet transaction as confirmed at `height`, and updates its unconfirmed children.
    fn confirm(
        &mut self,
        tx: &Transaction,
        status: TxStatus,
        height: u32,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        let txid = tx.txid();
        // A coinbase contains its height (BIP34), so one above the tip cannot be stored already.
        let is_new_reward = tx.is_coinbase() && height > self.tip_height();
        if !is_new_reward && self.confirmed.contains(&txid) {
            return;
        }

        let credits = credits(tx, txid, owns);
        let debits =
            inputs(tx).filter_map(|point| Some((point, self.confirmed.coin(&point)?))).collect();
        let mut view = WalletTx::new(tx, txid, status, credits, debits);
        let previous = self.take(&txid);
        if let Some(previous) = &previous {
            view.copy_metadata(tx, &previous.view);
        }
        if previous.as_ref().is_none_or(|previous| previous.abandoned) {
            self.unsaved.insert(txid);
        }

        self.free = self.free.saturating_sub(self.unreserved_debits(&view))
            + self.unreserved_credits(&view);
        self.confirmed.push(&view);
        self.ancestors.remove_ancestors_of(tx);
        self.remove_mempool_tx(&txid);

        // A reward that returns to the chain cannot change the status of a child that still lacks a
        // later reward, so such children are not derived again.
        let children = match previous {
            Some(previous) if view.is_coinbase && previous.view.credits == view.credits => {
                let reward = Some(MissingAncestor::reward(view.seen, txid));
                let lacks_later_reward = |child: &Entry| child.missing > reward;
                self.unconfirmed.move_reward(txid, height, lacks_later_reward)
            }
            _ => self.unconfirmed.children(txid).collect(),
        };
        self.update(children);
    }

    /// Records that `tx`, in `block`, conflicts with the unconfirmed spenders of its inputs.
    fn record_double_spends(&mut self, tx: &Transaction, block: (BlockHash, u32)) {
        let mut contested_inputs: BTreeMap<Txid, Vec<OutPoint>> = BTreeMap::new();
        for point in inputs(tx) {
            for loser in self.unconfirmed.spenders(point) {
                contested_inputs.entry(*loser).or_default().push(point);
            }
        }

        // Most transactions have no conflict, so the txid is computed on demand.
        let mut txid = None;
        for (loser, points) in contested_inputs {
            let spender = *txid.get_or_insert_with(|| tx.txid());
            if loser != spender {
                let conflicts =
                    points.into_iter().map(|point| BlockConflict::new(point, spender, block));
                self.add_conflicts(&loser, conflicts);
            }
        }
    }

    /// Records that a block at or below the store's tip double-spends inputs of `txid`.
    pub(crate) fn add_conflicts(
        &mut self,
        txid: &Txid,
        conflicts: impl IntoIterator<Item = BlockConflict>,
    ) {
        let Some(mut entry) = self.take(txid) else {
            return;
        };
        for conflict in conflicts {
            // The confirmed tables already show who spent a wallet output.
            let is_known = self.confirmed.spender(&conflict.outpoint()).is_some();
            if !is_known && !entry.conflicts.contains(&conflict) {
                entry.conflicts.push(conflict);
                self.unsaved.insert(*txid);
            }
        }
        self.insert(entry);
    }

    /// Undoes the tip block. Its transactions do not count as mempool transactions until they are
    /// passed to [`add_mempool_tx`](Self::add_mempool_tx).
    ///
    /// Returns the outputs whose spenders in the mempool the caller must add again, because the
    /// mempool may have no change to report: it skips a tip that another one replaces at once.
    pub(crate) fn disconnect(
        &mut self,
        hash: &BlockHash,
        height: u32,
        block: &Block,
    ) -> Vec<OutPoint> {
        let undone = self.pop_confirmed(hash, height);
        self.tip = (block.header.prev_block, height.saturating_sub(1));
        let txids: Vec<Txid> = block.transactions.iter().map(Transaction::txid).collect();
        let mut affected = self.remove_block_conflicts(hash, block, &txids);

        let mut reward_spenders = Vec::new();
        let mut uncertain = Vec::new();
        for mut view in undone.into_iter().rev() {
            if let TxStatus::Block { index, .. } = view.status
                && let Some(tx) = block.transactions.get(index as usize)
            {
                if view.is_coinbase {
                    view.status = TxStatus::Abandoned;
                    let reward = Some(MissingAncestor::reward(view.seen, view.txid));
                    let is_lost = |child: &Entry| child.abandoned && child.missing >= reward;
                    let children = self.unconfirmed.move_reward(view.txid, UNCONFIRMED, is_lost);
                    reward_spenders.extend(children);
                } else {
                    affected.push(view.txid);
                    uncertain.extend(inputs(tx));
                    uncertain.extend(view.credits.iter().map(|credit| view.outpoint(credit)));
                }
                let entry = self.unconfirmed.new_entry(Arc::new(tx.clone()), view);
                self.put(Entry { was_confirmed: true, ..entry });
            }
        }
        self.add_ancestors_in(block, &txids);
        self.update(affected);

        // Transactions that spend the disconnected coinbase are abandoned here, without waiting for
        // the mempool: it may report their removal only after the block has been connected again.
        for txid in reward_spenders {
            self.remove_mempool_tx(&txid);
            self.mark_abandoned(&txid);
            if let Some(entry) = self.unconfirmed.get(&txid) {
                uncertain.extend(inputs(&entry.tx));
            }
        }
        uncertain
    }

    /// Returns the confirmed UTXOs that were created at or above `height`.
    pub(crate) fn outpoints_since(&self, height: u32) -> impl Iterator<Item = OutPoint> {
        self.confirmed.coins_at(height..=u32::MAX).map(|(point, _)| point)
    }

    /// Removes the tip block's transactions from `confirmed`, and returns them, last first.
    fn pop_confirmed(&mut self, hash: &BlockHash, height: u32) -> Vec<WalletTx> {
        let mut undone = Vec::new();
        while let Some((view, was_unsaved)) = self.confirmed.pop(hash, height) {
            if was_unsaved {
                self.unsaved.insert(view.txid);
            }
            self.free = self.free.saturating_sub(self.unreserved_credits(&view))
                + self.unreserved_debits(&view);
            undone.push(view);
        }
        undone
    }

    /// Forgets the conflicts with a disconnected block, whose transactions are `txids`. Returns the
    /// transactions whose statuses must be derived again.
    fn remove_block_conflicts(
        &mut self,
        hash: &BlockHash,
        block: &Block,
        txids: &[Txid],
    ) -> Vec<Txid> {
        let points = block.transactions.iter().flat_map(inputs);
        let losers = points.flat_map(|point| self.unconfirmed.spenders(point));
        // These include the transactions whose ancestors the block double-spends.
        let descendants = txids.iter().flat_map(|txid| self.unconfirmed.double_spent_by(*txid));
        let affected: Vec<Txid> = losers.chain(descendants).copied().unique().collect();
        for txid in &affected {
            if let Some(mut entry) = self.take(txid) {
                entry.conflicts.retain(|conflict| conflict.block != *hash);
                self.put(entry);
            }
        }
        affected
    }

    /// Records a mempool transaction, first seen at Unix time `time`, if it involves the wallet or
    /// conflicts with a wallet transaction.
    pub(crate) fn add_mempool_tx(
        &mut self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        let spenders: Vec<Txid> =
            inputs(tx).flat_map(|point| self.unconfirmed.spenders(point)).copied().collect();
        let concerns_wallet = self.unconfirmed.get(&txid).is_some() || self.touches(tx, owns);
        if (!concerns_wallet && spenders.is_empty()) || self.confirmed.contains(&txid) {
            return;
        }

        self.mempool.insert(txid, inputs(tx).collect());
        self.mempool_spends.extend(inputs(tx).map(|point| (point, txid)));
        if concerns_wallet {
            let mut entry = self.take_or_new(tx, txid, time, owns);
            let is_abandoned = false;
            self.set_abandoned(&mut entry, is_abandoned);
            self.insert(entry);
        }
        self.update(spenders);
    }

    /// Whether a transaction neither involves the wallet nor spends what one of its unconfirmed
    /// transactions spends.
    pub(crate) fn ignores(&self, tx: &Transaction, owns: &dyn Fn(&PubkeyHash) -> bool) -> bool {
        let mut spenders = inputs(tx).flat_map(|point| self.unconfirmed.spenders(point));
        spenders.next().is_none() && !self.touches(tx, owns)
    }

    /// Handles a transaction's removal from the mempool. A wallet transaction stays in the store.
    pub(crate) fn remove_mempool_tx(&mut self, txid: &Txid) {
        let mut affected = Vec::new();
        for point in self.mempool.remove(txid).unwrap_or_default() {
            // A replacement may be reported before the removal of the transaction that it replaced.
            if self.mempool_spends.get(&point) == Some(txid) {
                self.mempool_spends.remove(&point);
            }
            affected.extend(self.unconfirmed.spenders(point));
        }
        self.update(affected);
    }

    /// Removes all transactions from the store's mempool, so that the caller can reload it.
    pub(crate) fn clear_mempool(&mut self) {
        for txid in self.mempool.keys().copied().collect::<Vec<_>>() {
            self.remove_mempool_tx(&txid);
        }
    }

    /// Records a transaction that the wallet sent. Call this in the order of sending. `abandoned`
    /// has no effect on a transaction that is confirmed or in the mempool.
    pub(crate) fn add_sent_tx(
        &mut self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        abandoned: bool,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        let mark_sent = |view: &mut WalletTx| {
            view.mark_sent(tx);
            view.seen = view.seen.min(time);
        };
        if self.confirmed.update(tx, &txid, mark_sent).is_some() {
            return;
        }
        let mut entry = self.take_or_new(tx, txid, time, owns);
        if !entry.view.is_own {
            entry.sequence = self.unconfirmed.next_sequence();
            entry.view.mark_sent(tx);
            entry.view.count_own_inputs(tx, owns);
        }
        entry.view.seen = entry.view.seen.min(time);
        self.set_abandoned(&mut entry, abandoned && !self.mempool.contains_key(&txid));
        self.insert(entry);
    }

    /// Abandons and returns the transactions listed by [`abandon_set`](Self::abandon_set).
    pub(crate) fn abandon(&mut self, txid: &Txid) -> Vec<Txid> {
        let abandoned = self.abandon_set(txid);
        for txid in &abandoned {
            self.mark_abandoned(txid);
        }
        abandoned
    }

    /// Keeps a transaction that is neither confirmed nor in the mempool, and its descendants, from
    /// being rebroadcast, even if a reorg makes it valid again.
    pub(crate) fn mark_abandoned(&mut self, txid: &Txid) {
        if let Some(mut entry) = self.take(txid) {
            let is_abandoned = true;
            self.set_abandoned(&mut entry, is_abandoned);
            self.insert(entry);
        }
    }

    fn set_abandoned(&mut self, entry: &mut Entry, abandoned: bool) {
        if entry.abandoned != abandoned {
            entry.abandoned = abandoned;
            self.unsaved.insert(entry.view.txid);
        }
    }

    /// Returns the transactions that have entered the unconfirmed set, left it or changed within it
    /// since the last call, except rewards. The first call returns `None`, which stands for all.
    pub(crate) fn take_changed(&mut self) -> Option<HashSet<Txid>> {
        self.unconfirmed.changed.replace(HashSet::new())
    }

    /// Returns whether [`take_changed`](Self::take_changed) has anything to return.
    pub(crate) fn has_changed(&self) -> bool {
        self.unconfirmed.changed.as_ref().is_none_or(|changed| !changed.is_empty())
    }

    /// Returns whether a transaction pays the wallet or spends one of its outputs.
    pub(crate) fn touches(&self, tx: &Transaction, owns: &dyn Fn(&PubkeyHash) -> bool) -> bool {
        let mut hashes = tx.outputs.iter().filter_map(|output| output.script_pubkey.as_p2pkh());
        hashes.any(|hash| owns(&hash)) || inputs(tx).any(|point| self.output(&point).is_some())
    }

    /// Takes the entry of an unconfirmed transaction, or makes one that is first seen at `time`.
    fn take_or_new(
        &mut self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) -> Entry {
        // The credits of a known transaction change if the wallet has gained addresses.
        let credits = credits(tx, txid, owns);
        let status = if tx.is_coinbase() { TxStatus::Abandoned } else { TxStatus::Sent };
        let mut view = WalletTx::new(tx, txid, status, credits, self.debits(tx));
        if let Some(entry) = self.take(&txid) {
            view.copy_metadata(tx, &entry.view);
            return Entry { view, ..entry };
        }
        view.seen = time;
        self.unsaved.insert(txid);
        self.unconfirmed.new_entry(Arc::new(tx.clone()), view)
    }

    /// Stores an entry whose facts have changed, and updates the statuses that depend on them.
    fn insert(&mut self, entry: Entry) {
        let txid = entry.view.txid;
        self.put(entry);
        let children = self.unconfirmed.children(txid);
        self.update(std::iter::once(txid).chain(children).collect());
    }

    /// Stores an entry as it is, and reserves its inputs if its status says so.
    fn put(&mut self, entry: Entry) {
        for point in entry.reserved_inputs() {
            let count = self.reserved.entry(point).or_default();
            *count += 1;
            if *count == 1 {
                self.free = self.free.saturating_sub(self.confirmed_value(&point));
            }
        }
        self.unconfirmed.insert(entry);
    }

    /// Undoes [`put`](Self::put). An entry is only modified between the two.
    fn take(&mut self, txid: &Txid) -> Option<Entry> {
        let entry = self.unconfirmed.remove(txid)?;
        for point in entry.reserved_inputs() {
            if let Some(count @ 2..) = self.reserved.remove(&point) {
                self.reserved.insert(point, count - 1);
            } else {
                self.free += self.confirmed_value(&point);
            }
        }
        Some(entry)
    }

    /// Returns the value of a confirmed UTXO of the wallet in satoshis, or 0 for any other
    /// outpoint.
    fn confirmed_value(&self, point: &OutPoint) -> u64 {
        self.confirmed.coin(point).map_or(0, |coin| coin.value.units())
    }

    /// Returns the value of the unreserved wallet outputs that a transaction spends, in satoshis.
    fn unreserved_debits(&self, tx: &WalletTx) -> u64 {
        self.unreserved_value(tx.debits.iter().copied())
    }

    /// Returns the value of the unreserved wallet outputs that a transaction creates, in satoshis.
    fn unreserved_credits(&self, tx: &WalletTx) -> u64 {
        tx.credits
            .iter()
            .filter(|credit| !self.reserved.contains_key(&tx.outpoint(credit)))
            .map(|credit| credit.value.units())
            .sum()
    }
}

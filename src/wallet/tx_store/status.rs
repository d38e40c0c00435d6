//! The rule that derives an unconfirmed transaction's status, and the queries about its conflicts.
//!
//! A transaction is *inactive* (`TxStatus::Sent`) if it is outside the chain and the mempool, but
//! neither abandoned nor conflicted. Two transactions are *rivals* if they spend the same output. A
//! *reward* is a coinbase transaction, and a *receipt* is a payment from someone else.

use std::collections::{BTreeSet, HashSet, VecDeque};

use quarry_core::primitives::{BlockHash, OutPoint, Transaction, Txid};

use super::TxStore;
use super::entry::{Entry, MissingAncestor};
use super::transaction::{TxStatus, WalletTx, inputs};

const MEMPOOL_CONFLICT: TxStatus = TxStatus::Conflicted { with: None };

impl TxStore {
    /// Derives the status from the facts and the parents' statuses. The first match wins.
    fn derive_status(&self, entry: &Entry, abandoned: bool) -> TxStatus {
        let conflicting_block = self.lowest_conflicting_block(entry);
        if conflicting_block.is_some() {
            TxStatus::Conflicted { with: conflicting_block }
        } else if self.mempool.contains_key(&entry.view.txid) {
            TxStatus::Mempool
        } else if abandoned || entry.view.is_coinbase {
            TxStatus::Abandoned
        } else if self.has_mempool_conflict(entry) {
            MEMPOOL_CONFLICT
        } else {
            TxStatus::Sent
        }
    }

    /// Returns the lowest block that double-spends an input of `entry` or of an ancestor. A reorg
    /// disconnects that block last, so its depth is that of the conflict.
    fn lowest_conflicting_block(&self, entry: &Entry) -> Option<(BlockHash, u32)> {
        let foreign_input_conflicts =
            entry.conflicts.iter().map(|conflict| (conflict.block, conflict.height));
        let wallet_input_conflicts = inputs(&entry.tx).filter_map(|point| {
            let spender = self.confirmed.spender(&point)?;
            self.confirmed.status(&spender)?.block()
        });
        let parent_conflicts = self
            .unconfirmed
            .parents(entry)
            .filter_map(|parent| parent.view.status.conflicting_block());
        foreign_input_conflicts
            .chain(wallet_input_conflicts)
            .chain(parent_conflicts)
            .min_by_key(|(_, height)| *height)
    }

    /// Returns whether a mempool transaction spends an input of `entry` or of an ancestor.
    fn has_mempool_conflict(&self, entry: &Entry) -> bool {
        inputs(&entry.tx).any(|point| self.mempool_spends.contains_key(&point))
            || self.unconfirmed.parents(entry).any(|parent| parent.view.status == MEMPOOL_CONFLICT)
    }

    /// Returns whether a transaction descends from an abandoned transaction. It stays abandoned if
    /// that ancestor returns, as in Bitcoin Core: the user may have paid again with other coins, so
    /// a rebroadcast would pay twice.
    fn inherits_abandonment(&self, entry: &Entry) -> bool {
        let mut parents = self.unconfirmed.parents(entry);
        !self.mempool.contains_key(&entry.view.txid) && parents.any(|parent| parent.abandoned)
    }

    /// Returns the latest missing reward among a transaction's ancestors, or else the latest
    /// missing receipt. Unlike abandonment, this ends when the ancestor confirms.
    fn derive_missing(&self, entry: &Entry) -> Option<MissingAncestor> {
        if self.mempool.contains_key(&entry.view.txid) {
            return None;
        }
        let rewards = inputs(&entry.tx).filter_map(|OutPoint { txid, .. }| {
            let order = self.unconfirmed.rewards.order(&txid)?;
            Some(MissingAncestor::reward(order.seen, txid))
        });
        let others = self.unconfirmed.parents(entry).filter_map(Entry::missing_for_children);
        rewards.chain(others).max()
    }

    /// Returns the reward or receipt that a transaction descends from and that the node lacks.
    pub(crate) fn missing_ancestor(&self, txid: &Txid) -> Option<MissingAncestor> {
        self.unconfirmed.get(txid)?.missing
    }

    /// Returns whether a transaction is abandoned for good, whatever becomes of its ancestors.
    pub fn is_abandoned(&self, txid: &Txid) -> bool {
        self.unconfirmed.get(txid).is_some_and(|entry| entry.abandoned)
    }

    /// Derives the status and debits of each of `txids` again, and then those of the children of
    /// each transaction that changed.
    pub(super) fn update(&mut self, txids: Vec<Txid>) {
        // A transaction is listed once for each affected input, and each visit reads all its
        // inputs.
        let mut queued = HashSet::new();
        let mut queue: VecDeque<_> =
            txids.into_iter().filter(|txid| queued.insert(*txid)).collect();
        while let Some(txid) = queue.pop_front() {
            queued.remove(&txid);
            if self.update_entry(txid) {
                queue.extend(self.unconfirmed.children(txid).filter(|child| queued.insert(*child)));
            }
        }
    }

    /// Derives the status and debits of one transaction again. Returns whether anything changed.
    fn update_entry(&mut self, txid: Txid) -> bool {
        let Some(entry) = self.unconfirmed.get(&txid) else {
            return false;
        };
        let abandoned = entry.abandoned || self.inherits_abandonment(entry);
        let missing = self.derive_missing(entry);
        let lacks_reward = missing.is_some_and(|ancestor| ancestor.is_reward);
        let status = self.derive_status(entry, abandoned || lacks_reward);
        let debits = self.debits(&entry.tx);
        let is_unchanged = status == entry.view.status
            && abandoned == entry.abandoned
            && missing == entry.missing
            && *debits == *entry.view.debits;
        if is_unchanged {
            return false;
        }

        let mut view = WalletTx::new(&entry.tx, txid, status, entry.view.credits.to_vec(), debits);
        view.copy_metadata(&entry.tx, &entry.view);
        if let Some(mut entry) = self.take(&txid) {
            self.set_abandoned(&mut entry, abandoned);
            self.put(Entry { view, missing, ..entry });
        }
        true
    }

    /// Returns the other wallet transactions that spend one of a transaction's inputs.
    pub fn wallet_conflicts(&self, tx: &WalletTx) -> BTreeSet<Txid> {
        let mut conflicts = BTreeSet::new();
        if let Some(entry) = self.unconfirmed.get(&tx.txid) {
            conflicts.extend(self.confirmed_rivals(entry));
            conflicts.extend(inputs(&entry.tx).flat_map(|point| self.all_spenders(point)));
        } else {
            let losers = self.unconfirmed.double_spent_by(tx.txid);
            for entry in losers.filter_map(|txid| self.unconfirmed.get(txid)) {
                if self.confirmed_rivals(entry).any(|rival| rival == tx.txid) {
                    conflicts.insert(entry.view.txid);
                }
            }
            for (point, _) in &tx.debits {
                conflicts.extend(self.unconfirmed.spenders(*point));
            }
        }
        conflicts.retain(|txid| *txid != tx.txid && self.status(txid).is_some());
        conflicts
    }

    /// Returns the confirmed transactions that spend a non-wallet input of `entry` itself.
    fn confirmed_rivals(&self, entry: &Entry) -> impl Iterator<Item = Txid> {
        let direct = entry.conflicts.iter().filter(move |conflict| {
            let mut spenders = self.unconfirmed.spenders(conflict.outpoint());
            spenders.any(|txid| *txid == entry.view.txid)
        });
        direct.map(|conflict| conflict.spender)
    }

    /// Returns the mempool transactions that conflict with a transaction or with its ancestors.
    pub fn mempool_conflicts(&self, txid: &Txid) -> BTreeSet<Txid> {
        let mut conflicts = BTreeSet::new();
        let mut visited = HashSet::new();
        let mut stack: Vec<&Entry> = self.unconfirmed.get(txid).into_iter().collect();
        while let Some(entry) = stack.pop() {
            if entry.view.status != TxStatus::Mempool && visited.insert(entry.view.txid) {
                let rivals = inputs(&entry.tx).filter_map(|point| self.mempool_spends.get(&point));
                conflicts.extend(rivals.filter(|rival| **rival != entry.view.txid));
                // Follow only the parents that have a mempool conflict. Chains of dead transactions
                // can be long, and a listing calls this for each of their members.
                let parents = self.unconfirmed.parents(entry);
                stack.extend(parents.filter(|parent| parent.view.status == MEMPOOL_CONFLICT));
            }
        }
        conflicts
    }

    /// Returns whether a confirmed, mempool or inactive wallet transaction spends `point`.
    pub(crate) fn has_spender(&self, point: &OutPoint) -> bool {
        self.reserved.contains_key(point) || self.confirmed.spender(point).is_some()
    }

    /// Returns the transactions, in any status, that spend a wallet output. A confirmed one is
    /// first.
    pub(crate) fn all_spenders(&self, point: OutPoint) -> impl Iterator<Item = Txid> {
        let confirmed = self.confirmed.spender(&point);
        confirmed.into_iter().chain(self.unconfirmed.spenders(point).copied())
    }

    /// Returns the end of the chain of mempool transactions that the wallet has built on `txid`.
    pub(crate) fn last_descendant(&self, txid: Txid) -> Option<Txid> {
        let is_built_by_wallet = |txid: &Txid| {
            self.unconfirmed_view(txid)
                .is_some_and(|tx| tx.status == TxStatus::Mempool && !tx.has_foreign_inputs())
        };
        let child_of = |parent: &Txid| self.unconfirmed.children(*parent).find(is_built_by_wallet);
        std::iter::successors(child_of(&txid), child_of).last()
    }

    /// Returns the unconfirmed transactions that spend one of `entry`'s inputs, including itself.
    fn rivals(&self, entry: &Entry) -> impl Iterator<Item = &Entry> {
        let spenders = inputs(&entry.tx).flat_map(|point| self.unconfirmed.spenders(point));
        spenders.filter_map(|txid| self.unconfirmed.get(txid))
    }

    /// Returns the inactive outgoing transactions, in the order sent.
    ///
    /// Transactions whose inputs the wallet has since respent are omitted: rebroadcasting one with
    /// a higher fee would replace the newer spend.
    #[must_use]
    pub(crate) fn rebroadcast_candidates(&self) -> Vec<Txid> {
        self.rebroadcast_candidates_where(|_, _| true).map(|(txid, _)| txid).collect()
    }

    /// Returns those [`rebroadcast_candidates`](Self::rebroadcast_candidates) that `filter`
    /// accepts.
    pub(crate) fn rebroadcast_candidates_where(
        &self,
        filter: impl Fn(&Txid, &Transaction) -> bool,
    ) -> impl Iterator<Item = (Txid, &Transaction)> {
        self.unconfirmed
            .inactive_outgoing()
            .filter(move |entry| filter(&entry.view.txid, &entry.tx) && self.is_newest(entry))
            .map(|entry| (entry.view.txid, &*entry.tx))
    }

    /// Returns whether [`rebroadcast_candidates`](Self::rebroadcast_candidates) has `txid`.
    pub(crate) fn is_rebroadcast_candidate(&self, txid: &Txid) -> bool {
        self.unconfirmed.get(txid).is_some_and(|entry| {
            entry.view.status == TxStatus::Sent && entry.view.is_outgoing() && self.is_newest(entry)
        })
    }

    /// Returns whether no later transaction reserves one of `entry`'s inputs.
    fn is_newest(&self, entry: &Entry) -> bool {
        !self
            .rivals(entry)
            .any(|rival| rival.view.status.reserves_inputs() && rival.order() > entry.order())
    }

    /// Returns the transactions that [`abandon`](Self::abandon) would affect, without duplicates:
    /// `txid`, its descendants, and earlier spends of the same inputs, which would otherwise keep
    /// those reserved. Only transactions that are inactive or conflicted in the mempool qualify.
    #[must_use]
    pub fn abandon_set(&self, txid: &Txid) -> Vec<Txid> {
        let mut affected = Vec::new();
        let mut visited = HashSet::new();
        let mut stack = vec![*txid];
        while let Some(txid) = stack.pop() {
            if let Some(entry) = self.unconfirmed.get(&txid)
                && matches!(entry.view.status, TxStatus::Sent | MEMPOOL_CONFLICT)
                && visited.insert(txid)
            {
                affected.push(txid);
                stack.extend(self.unconfirmed.children(txid));
                let earlier = self.rivals(entry).filter(|rival| rival.order() < entry.order());
                stack.extend(earlier.map(|rival| rival.view.txid));
            }
        }
        affected
    }

    /// Returns the non-wallet inputs of a transaction that is neither confirmed nor in the mempool,
    /// except those known to be double-spent. A block that a rescan skipped may spend them.
    pub(crate) fn unchecked_inputs(&self, txid: &Txid) -> Vec<OutPoint> {
        let entry = self.unconfirmed.get(txid);
        let Some(entry) = entry.filter(|entry| entry.view.status != TxStatus::Mempool) else {
            return Vec::new();
        };
        let has_conflict =
            |point: &OutPoint| entry.conflicts.iter().any(|conflict| conflict.outpoint() == *point);
        inputs(&entry.tx)
            .filter(|point| self.output(point).is_none() && !has_conflict(point))
            .collect()
    }
}

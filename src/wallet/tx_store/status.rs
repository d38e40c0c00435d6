//! The rule that derives an unconfirmed transaction's status, and the queries about its conflicts.

use std::collections::{BTreeSet, HashSet, VecDeque};

use quarry_core::primitives::{OutPoint, Transaction, Txid};

use super::TxStore;
use super::entry::{Entry, MissingAncestor};
use super::transaction::{TxStatus, WalletTx, inputs};

const MEMPOOL_CONFLICT: TxStatus = TxStatus::Conflicted { with: None };

impl TxStore {
    /// Derives the status from the facts and the parents' statuses. The first match wins.
    fn derive_status(&self, entry: &Entry, abandoned: bool) -> TxStatus {
        let parents = || self.unconfirmed.parents(entry).map(|it| it.view.place);
        let foreign = entry.conflicts.iter().map(|it| (it.block, it.height));
        let own = inputs(&entry.tx)
            .filter_map(|point| self.confirmed.status(&self.confirmed.spender(&point)?)?.block());
        let inherited = parents().filter_map(|place| place.conflicting_block());
        // A reorg disconnects the lowest block last, so its depth is that of the conflict.
        let with = foreign.chain(own).chain(inherited).min_by_key(|it| it.1);
        if with.is_some() {
            TxStatus::Conflicted { with }
        } else if self.mempool.contains_key(&entry.view.txid) {
            TxStatus::Mempool
        } else if abandoned || entry.view.is_coinbase {
            TxStatus::Abandoned
        } else if inputs(&entry.tx).any(|point| self.mempool_spends.contains_key(&point))
            || parents().any(|place| place == MEMPOOL_CONFLICT)
        {
            MEMPOOL_CONFLICT
        } else {
            TxStatus::Sent
        }
    }

    /// Returns whether a transaction descends from an abandoned transaction. It stays abandoned if
    /// that ancestor returns, as in Bitcoin Core: the user may have paid again with other coins, so a
    /// rebroadcast would pay twice.
    fn inherits_abandonment(&self, entry: &Entry) -> bool {
        let mut parents = self.unconfirmed.parents(entry);
        !self.mempool.contains_key(&entry.view.txid) && parents.any(|parent| parent.abandoned)
    }

    /// Returns the latest missing reward among a transaction's ancestors, or else the latest missing
    /// receipt. Unlike abandonment, this ends when the ancestor confirms.
    fn derive_missing(&self, entry: &Entry) -> Option<MissingAncestor> {
        let of_parent = |Entry { view, missing, .. }: &Entry| {
            let is_missing = !view.is_outgoing() && view.place != TxStatus::Mempool;
            let (is_reward, seen, txid) = (view.is_coinbase, view.seen, view.txid);
            (*missing).max(is_missing.then_some(MissingAncestor { is_reward, seen, txid }))
        };
        if self.mempool.contains_key(&entry.view.txid) {
            return None;
        }
        let rewards = inputs(&entry.tx).filter_map(|OutPoint { txid, .. }| {
            let order = self.unconfirmed.rewards.order(&txid)?;
            Some(MissingAncestor::reward(order.seen, txid))
        });
        let others = self.unconfirmed.parents(entry).filter_map(of_parent);
        rewards.chain(others).max()
    }

    /// Returns a transaction's missing ancestor, and whether the transaction is abandoned for good.
    pub(crate) fn missing_ancestor(&self, txid: &Txid) -> Option<(MissingAncestor, bool)> {
        let entry = self.unconfirmed.get(txid)?;
        Some((entry.missing?, entry.abandoned))
    }

    /// Returns whether the wallet has given a transaction up, whatever becomes of its ancestors.
    pub fn is_abandoned(&self, txid: &Txid) -> bool {
        self.unconfirmed.get(txid).is_some_and(|it| it.abandoned)
    }

    /// Derives the status and debits of each of `txids` again, and then those of the children of
    /// each transaction that changed.
    pub(super) fn update(&mut self, txids: Vec<Txid>) {
        // A transaction is listed once for each affected input, and each visit reads all its inputs.
        let mut queued = HashSet::new();
        let mut queue: VecDeque<_> = txids.into_iter().filter(|it| queued.insert(*it)).collect();
        while let Some(txid) = queue.pop_front() {
            queued.remove(&txid);
            let Some(entry) = self.unconfirmed.get(&txid) else {
                continue;
            };
            let abandoned = entry.abandoned || self.inherits_abandonment(entry);
            let missing = self.derive_missing(entry);
            let lacks_reward = missing.is_some_and(|it| it.is_reward);
            let place = self.derive_status(entry, abandoned || lacks_reward);
            let (old, debits) = (&entry.view, self.debits(&entry.tx));
            let before = (old.place, entry.abandoned, entry.missing, &*old.debits);
            if (place, abandoned, missing, &*debits) == before {
                continue;
            }
            let mut view = WalletTx::new(&entry.tx, txid, place, old.credits.to_vec(), debits);
            view.copy_metadata(&entry.tx, old);
            if let Some(mut entry) = self.take(&txid) {
                self.set_abandoned(&mut entry, abandoned);
                self.put(Entry { view, missing, ..entry });
            }
            queue.extend(self.unconfirmed.children(txid).filter(|it| queued.insert(*it)));
        }
    }

    /// Returns the other wallet transactions that spend one of a transaction's inputs.
    pub fn wallet_conflicts(&self, tx: &WalletTx) -> BTreeSet<Txid> {
        let mut found = BTreeSet::new();
        if let Some(entry) = self.unconfirmed.get(&tx.txid) {
            found.extend(self.confirmed_rivals(entry));
            found.extend(inputs(&entry.tx).flat_map(|point| self.all_spenders(point)));
        } else {
            let losers = self.unconfirmed.double_spent_by(tx.txid);
            for entry in losers.filter_map(|txid| self.unconfirmed.get(txid)) {
                if self.confirmed_rivals(entry).any(|rival| rival == tx.txid) {
                    found.insert(entry.view.txid);
                }
            }
            for (point, _) in &tx.debits {
                found.extend(self.unconfirmed.spenders(*point));
            }
        }
        found.retain(|txid| *txid != tx.txid && self.status(txid).is_some());
        found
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
        let (mut found, mut visited) = (BTreeSet::new(), HashSet::new());
        let mut stack = Vec::from_iter(self.unconfirmed.get(txid));
        while let Some(entry) = stack.pop() {
            if entry.view.place != TxStatus::Mempool && visited.insert(entry.view.txid) {
                let rivals = inputs(&entry.tx).filter_map(|point| self.mempool_spends.get(&point));
                found.extend(rivals.filter(|rival| **rival != entry.view.txid));
                // Dead chains can be long, and each of their transactions may be listed.
                let parents = self.unconfirmed.parents(entry);
                stack.extend(parents.filter(|parent| parent.view.place == MEMPOOL_CONFLICT));
            }
        }
        found
    }

    /// Returns whether a confirmed, mempool or inactive wallet transaction spends any output.
    pub(crate) fn has_spender(&self, point: &OutPoint) -> bool {
        self.reserved.contains_key(point) || self.confirmed.spender(point).is_some()
    }

    /// Returns the transactions, in any status, that spend a wallet output. A confirmed one is first.
    pub(crate) fn all_spenders(&self, point: OutPoint) -> impl Iterator<Item = Txid> {
        let confirmed = self.confirmed.spender(&point).into_iter();
        confirmed.chain(self.unconfirmed.spenders(point).copied())
    }

    /// Returns the end of the chain of mempool transactions that the wallet has built on `txid`.
    pub(crate) fn last_descendant(&self, txid: Txid) -> Option<Txid> {
        let is_own = |child: &Txid| {
            let view = self.unconfirmed.get(child).map(|entry| &entry.view);
            view.is_some_and(|it| it.place == TxStatus::Mempool && it.fee.is_some())
        };
        let child = |parent: &Txid| self.unconfirmed.children(*parent).find(is_own);
        std::iter::successors(child(&txid), child).last()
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
        let candidates = self.rebroadcast_candidates_where(|_, _| true);
        candidates.map(|(txid, _)| txid).collect()
    }

    /// Returns those [`rebroadcast_candidates`](Self::rebroadcast_candidates) that `filter`
    /// accepts.
    pub(crate) fn rebroadcast_candidates_where(
        &self,
        filter: impl Fn(&Txid, &Transaction) -> bool,
    ) -> impl Iterator<Item = (Txid, &Transaction)> {
        let inactive = self.unconfirmed.inactive_outgoing();
        let wanted = inactive
            .filter(move |entry| filter(&entry.view.txid, &entry.tx) && self.is_newest(entry));
        wanted.map(|entry| (entry.view.txid, &*entry.tx))
    }

    /// Returns whether [`rebroadcast_candidates`](Self::rebroadcast_candidates) has `txid`.
    pub(crate) fn is_rebroadcast_candidate(&self, txid: &Txid) -> bool {
        self.unconfirmed.get(txid).is_some_and(|entry| {
            entry.view.place == TxStatus::Sent && entry.view.is_outgoing() && self.is_newest(entry)
        })
    }

    fn is_newest(&self, entry: &Entry) -> bool {
        let mut rivals = self.rivals(entry);
        !rivals.any(|it| it.view.place.reserves_inputs() && it.order() > entry.order())
    }

    /// Returns the transactions that [`abandon`](Self::abandon) would affect, without duplicates:
    /// `txid`, its descendants, and earlier spends of the same inputs, which would otherwise keep
    /// those reserved. Only transactions that are inactive or conflicted in the mempool qualify.
    #[must_use]
    pub fn abandon_set(&self, txid: &Txid) -> Vec<Txid> {
        let (mut found, mut visited) = (Vec::new(), HashSet::new());
        let mut stack = vec![*txid];
        while let Some(txid) = stack.pop() {
            if let Some(entry) = self.unconfirmed.get(&txid)
                && matches!(entry.view.place, TxStatus::Sent | MEMPOOL_CONFLICT)
                && visited.insert(txid)
            {
                found.push(txid);
                stack.extend(self.unconfirmed.children(txid));
                let earlier = self.rivals(entry).filter(|it| it.order() < entry.order());
                stack.extend(earlier.map(|it| it.view.txid));
            }
        }
        found
    }

    /// Returns the non-wallet inputs of a transaction that is neither confirmed nor in the mempool,
    /// except those known to be double-spent. A block that a rescan skipped may spend them.
    pub(crate) fn unchecked_inputs(&self, txid: &Txid) -> Vec<OutPoint> {
        let entry = self.unconfirmed.get(txid);
        let Some(entry) = entry.filter(|entry| entry.view.place != TxStatus::Mempool) else {
            return Vec::new();
        };
        let is_known = |point: &OutPoint| entry.conflicts.iter().any(|it| it.outpoint() == *point);
        let foreign = inputs(&entry.tx).filter(|point| self.output(point).is_none());
        foreign.filter(|point| !is_known(point)).collect()
    }
}

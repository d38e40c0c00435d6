//! Double spends among wallet transactions: conflicts, abandonment and rebroadcast candidates.

use std::collections::HashSet;

use super::{TxStatus, TxStore, WalletTx};
use crate::primitives::{BlockHash, OutPoint, Transaction, Txid};

impl TxStore {
    /// Returns the outgoing transactions that are not confirmed, in the mempool, conflicted or
    /// abandoned, in the order sent.
    ///
    /// Transactions whose inputs the wallet has since respent are omitted: rebroadcasting one with
    /// a higher fee would replace the newer spend.
    #[must_use]
    pub fn rebroadcast_candidates(&self) -> Vec<Txid> {
        let evicted = self
            .unconfirmed
            .iter()
            .filter(|tx| tx.place == TxStatus::Sent);
        let evicted = evicted.filter(|tx| !self.is_superseded(tx));
        evicted.map(|tx| tx.txid).collect()
    }

    /// Returns whether a mempool transaction or a later outgoing transaction spends one of `tx`'s
    /// inputs.
    fn is_superseded(&self, tx: &WalletTx) -> bool {
        let spenders = tx
            .debits
            .iter()
            .flat_map(|(point, _)| self.reserved.of(point));
        let mut spenders = spenders.filter_map(|txid| self.unconfirmed.get(txid));
        spenders
            .any(|other| other.place == TxStatus::Mempool || other.send_sequence > tx.send_sequence)
    }

    /// Returns the transactions that [`abandon`](Self::abandon) would affect, without duplicates:
    /// `txid`, its outgoing descendants, and earlier outgoing spends of the same inputs. The result
    /// is empty unless `txid` has the status [`TxStatus::Sent`].
    #[must_use]
    pub fn abandon_set(&self, txid: &Txid) -> Vec<Txid> {
        let mut found = Vec::new();
        let mut stack = vec![*txid];
        let mut done = HashSet::new();
        while let Some(txid) = stack.pop() {
            let is_sent = |tx: &&WalletTx| tx.place == TxStatus::Sent;
            let Some(known) = self.unconfirmed.get(&txid).filter(is_sent) else {
                continue;
            };
            if done.insert(txid) {
                found.push(txid);
                stack.extend(self.children(known));
                stack.extend(self.sent_before(known));
            }
        }
        found
    }

    /// Abandons and returns the transactions listed by [`abandon_set`](Self::abandon_set).
    pub fn abandon(&mut self, txid: &Txid) -> Vec<Txid> {
        let abandoned = self.abandon_set(txid);
        for txid in &abandoned {
            if let Some(known) = self.unconfirmed.get_mut(txid) {
                known.is_abandoned = true;
            }
            self.set_status(*txid, TxStatus::Abandoned);
        }
        abandoned
    }

    /// Marks a transaction as conflicted because `block`, at or below the store's tip, spends one
    /// of its non-wallet inputs.
    pub fn mark_conflicted(&mut self, txid: &Txid, block: (BlockHash, u32)) {
        self.conflict(txid, Some(block));
    }

    /// Returns the earlier outgoing transactions that `known` replaced. Unless they are abandoned
    /// with it, they would keep its inputs reserved and be rebroadcast.
    fn sent_before(&self, known: &WalletTx) -> Vec<Txid> {
        let points: Vec<OutPoint> = known.debits.iter().map(|(point, _)| *point).collect();
        let mut conflicting_spenders = self.conflicting_spenders(&points);
        conflicting_spenders.retain(|txid| {
            let double_spend = self.unconfirmed.get(txid);
            double_spend
                .is_some_and(|double_spend| double_spend.send_sequence < known.send_sequence)
        });
        conflicting_spenders
    }

    /// Returns the unconfirmed spenders of a transaction's wallet outputs. An output can have
    /// several.
    fn children(&self, known: &WalletTx) -> Vec<Txid> {
        let outputs = known.credits.iter().map(|credit| known.outpoint(credit));
        self.conflicting_spenders(&outputs.collect::<Vec<_>>())
    }

    /// Returns the lowest block that conflicts with `tx` or one of its ancestors. A reorg
    /// disconnects that block last.
    pub(super) fn conflicting_block(&self, tx: &Transaction) -> Option<(BlockHash, u32)> {
        let spent = tx.inputs.iter().map(|input| input.previous_output);
        let blocks = spent.filter_map(|point| match self.status(&point.txid)? {
            TxStatus::Conflicted { with } => with,
            TxStatus::Block { .. } => self.status(self.confirmed.spender(&point)?)?.block(),
            TxStatus::Mempool | TxStatus::Sent | TxStatus::Abandoned => None,
        });
        blocks.min_by_key(|(_, height)| *height)
    }

    /// Returns the confirmed, mempool and outgoing transactions that spend a wallet output.
    pub fn spenders(&self, point: &OutPoint) -> impl Iterator<Item = &Txid> {
        let confirmed = self.confirmed.spender(point);
        confirmed.into_iter().chain(self.reserved.of(point))
    }

    /// Returns the mempool and outgoing transactions that spend any of `points`.
    pub(super) fn conflicting_spenders(&self, points: &[OutPoint]) -> Vec<Txid> {
        let spenders = points.iter().flat_map(|point| self.reserved.of(point));
        spenders.copied().collect()
    }

    /// Marks a double-spent outgoing transaction and its descendants as conflicted. A transaction
    /// that the wallet did not send is removed instead, and its descendants are left unchanged,
    /// because a rescan would not know about it.
    pub(super) fn conflict(&mut self, txid: &Txid, block: Option<(BlockHash, u32)>) {
        let mut stack = vec![*txid];
        let mut done = HashSet::new();
        while let Some(txid) = stack.pop() {
            let Some(known) = self.unconfirmed.get(&txid).cloned() else {
                continue;
            };
            if !done.insert(txid) {
                continue;
            }
            if known.is_abandoned {
                // Treat it as if it had never been rebroadcast: its descendants are unaffected.
                self.set_status(txid, TxStatus::Abandoned);
            } else if known.is_own {
                stack.extend(self.children(&known));
                self.set_status(txid, TxStatus::Conflicted { with: block });
            } else {
                self.remove_unconfirmed(&txid);
            }
        }
    }
}

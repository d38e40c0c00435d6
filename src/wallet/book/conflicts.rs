//! Double spends among wallet transactions: conflicts, abandonment and rebroadcast candidates.

use std::collections::HashSet;

use super::{Book, Place, WalletTx};
use crate::primitives::{BlockHash, OutPoint, Transaction, Txid};

impl Book {
    /// Returns the outgoing transactions that are not confirmed, in the mempool, conflicted or
    /// abandoned, in the order sent.
    ///
    /// Transactions whose inputs the wallet has since respent are omitted: rebroadcasting one with
    /// a higher fee would replace the newer spend.
    #[must_use]
    pub fn sent_in_vain(&self) -> Vec<Txid> {
        let lost = self.unconfirmed.iter().filter(|tx| tx.place == Place::Sent);
        let lost = lost.filter(|tx| !self.is_outdated(tx));
        lost.map(|tx| tx.txid).collect()
    }

    /// Returns whether a mempool transaction or a later outgoing transaction spends one of `tx`'s
    /// inputs.
    fn is_outdated(&self, tx: &WalletTx) -> bool {
        let holders = tx
            .debits
            .iter()
            .flat_map(|(point, _)| self.holders.of(point));
        let mut holders = holders.filter_map(|txid| self.unconfirmed.get(txid));
        holders.any(|other| other.place == Place::Mempool || other.sent_as > tx.sent_as)
    }

    /// Returns the transactions that [`abandon`](Self::abandon) would affect, without duplicates:
    /// `txid`, its outgoing descendants, and earlier outgoing spends of the same inputs. The result
    /// is empty unless `txid` has the status [`TxStatus::Sent`].
    #[must_use]
    pub fn to_give_up(&self, txid: &Txid) -> Vec<Txid> {
        let mut found = Vec::new();
        let mut open = vec![*txid];
        let mut done = HashSet::new();
        while let Some(txid) = open.pop() {
            let is_sent = |tx: &&WalletTx| tx.place == Place::Sent;
            let Some(known) = self.unconfirmed.get(&txid).filter(is_sent) else {
                continue;
            };
            if done.insert(txid) {
                found.push(txid);
                open.extend(self.children(known));
                open.extend(self.sent_before(known));
            }
        }
        found
    }

    /// Abandons and returns the transactions listed by [`abandon_set`](Self::abandon_set).
    pub fn abandon(&mut self, txid: &Txid) -> Vec<Txid> {
        let given_up = self.to_give_up(txid);
        for txid in &given_up {
            if let Some(known) = self.unconfirmed.get_mut(txid) {
                known.is_given_up = true;
            }
            self.set_place(*txid, Place::Abandoned);
        }
        given_up
    }

    /// Marks a transaction as conflicted because `block`, at or below the store's tip, spends one
    /// of its non-wallet inputs.
    pub fn rule_out(&mut self, txid: &Txid, block: (BlockHash, u32)) {
        self.conflict(txid, Some(block));
    }

    /// Returns the earlier outgoing transactions that `known` replaced. Unless they are abandoned
    /// with it, they would keep its inputs reserved and be rebroadcast.
    fn sent_before(&self, known: &WalletTx) -> Vec<Txid> {
        let points: Vec<OutPoint> = known.debits.iter().map(|(point, _)| *point).collect();
        let mut rivals = self.rivals(&points);
        rivals.retain(|txid| {
            let rival = self.unconfirmed.get(txid);
            rival.is_some_and(|rival| rival.sent_as < known.sent_as)
        });
        rivals
    }

    /// Returns the unconfirmed spenders of a transaction's wallet outputs. An output can have
    /// several.
    fn children(&self, known: &WalletTx) -> Vec<Txid> {
        let outputs = known.credits.iter().map(|credit| known.point(credit));
        self.rivals(&outputs.collect::<Vec<_>>())
    }

    /// Returns the lowest block that conflicts with `tx` or one of its ancestors. A reorg
    /// disconnects that block last.
    pub(super) fn rival_block(&self, tx: &Transaction) -> Option<(BlockHash, u32)> {
        let spent = tx.inputs.iter().map(|input| input.previous_output);
        let blocks = spent.filter_map(|point| match self.place(&point.txid)? {
            Place::Conflicted { with } => with,
            Place::Block { .. } => self.place(self.confirmed.spender(&point)?)?.block(),
            Place::Mempool | Place::Sent | Place::Abandoned => None,
        });
        blocks.min_by_key(|(_, height)| *height)
    }

    /// Returns the confirmed, mempool and outgoing transactions that spend a wallet output.
    pub fn spenders(&self, point: &OutPoint) -> impl Iterator<Item = &Txid> {
        let confirmed = self.confirmed.spender(point);
        confirmed.into_iter().chain(self.holders.of(point))
    }

    /// Returns the mempool and outgoing transactions that spend any of `points`.
    pub(super) fn rivals(&self, points: &[OutPoint]) -> Vec<Txid> {
        let holders = points.iter().flat_map(|point| self.holders.of(point));
        holders.copied().collect()
    }

    /// Marks a double-spent outgoing transaction and its descendants as conflicted. A transaction
    /// that the wallet did not send is removed instead, and its descendants are left unchanged,
    /// because a rescan would not know about it.
    pub(super) fn conflict(&mut self, txid: &Txid, block: Option<(BlockHash, u32)>) {
        let mut open = vec![*txid];
        let mut done = HashSet::new();
        while let Some(txid) = open.pop() {
            let Some(known) = self.unconfirmed.get(&txid).cloned() else {
                continue;
            };
            if !done.insert(txid) {
                continue;
            }
            if known.is_given_up {
                // Treat it as if it had never been rebroadcast: its descendants are unaffected.
                self.set_place(txid, Place::Abandoned);
            } else if known.is_own {
                open.extend(self.children(&known));
                self.set_place(txid, Place::Conflicted { with: block });
            } else {
                self.forget(&txid);
            }
        }
    }
}

//! What cannot be mined together: payments that spend the same coins, and what depends on them.

use std::collections::HashSet;

use super::{Book, Place, WalletTx};
use crate::primitives::{BlockHash, OutPoint, Transaction, Txid};

impl Book {
    /// What the wallet sent that is neither in the chain nor waiting and was not given up, in the order of their sending. Without
    /// those whose coins were spent again since: the last word counts, and one of a higher fee would take its place.
    #[must_use]
    pub fn sent_in_vain(&self) -> Vec<Txid> {
        let lost = self.unconfirmed.iter().filter(|tx| tx.place == Place::Sent);
        let lost = lost.filter(|tx| !self.is_outdated(tx));
        lost.map(|tx| tx.txid).collect()
    }

    /// Whether something that waits, or was sent later, spends what a payment spends.
    fn is_outdated(&self, tx: &WalletTx) -> bool {
        let holders = tx
            .debits
            .iter()
            .flat_map(|(point, _)| self.holders.of(point));
        let mut holders = holders.filter_map(|txid| self.unconfirmed.get(txid));
        holders.any(|other| other.place == Place::Mempool || other.sent_as > tx.sent_as)
    }

    /// What would be given up with a transaction that is neither in the chain nor waiting: it, what the wallet sent that depends
    /// on it, and what it sent of the same coins before, each once. None if it is not such a transaction.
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

    /// Gives up a transaction with all that [`Book::to_give_up`] tells, which it returns.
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

    /// Takes in that a block up to the book's tip spends a coin of somebody else that a payment of the wallet spends, too.
    pub fn rule_out(&mut self, txid: &Txid, block: (BlockHash, u32)) {
        self.conflict(txid, Some(block));
    }

    /// What spends the coins of a transaction and was sent before it, which took its place. Left alone, that would hold the coins,
    /// and be sent again.
    fn sent_before(&self, known: &WalletTx) -> Vec<Txid> {
        let points: Vec<OutPoint> = known.debits.iter().map(|(point, _)| *point).collect();
        let mut rivals = self.rivals(&points);
        rivals.retain(|txid| {
            let rival = self.unconfirmed.get(txid);
            rival.is_some_and(|rival| rival.sent_as < known.sent_as)
        });
        rivals
    }

    /// What waits or was sent and spends the outputs of a transaction to the wallet: several may spend one.
    fn children(&self, known: &WalletTx) -> Vec<Txid> {
        let outputs = known.credits.iter().map(|credit| known.point(credit));
        self.rivals(&outputs.collect::<Vec<_>>())
    }

    /// The first block because of which a transaction cannot be mined: it spends what this one spends, or what this one depends on.
    /// Others are left before it.
    pub(super) fn rival_block(&self, tx: &Transaction) -> Option<(BlockHash, u32)> {
        let spent = tx.inputs.iter().map(|input| input.previous_output);
        let blocks = spent.filter_map(|point| match self.place(&point.txid)? {
            Place::Conflicted { with } => with,
            Place::Block { .. } => self.place(self.confirmed.spender(&point)?)?.block(),
            Place::Mempool | Place::Sent | Place::Abandoned => None,
        });
        blocks.min_by_key(|(_, height)| *height)
    }

    /// What spends an output to the wallet: in the chain, in the mempool or sent by the wallet.
    pub fn spenders(&self, point: &OutPoint) -> impl Iterator<Item = &Txid> {
        let confirmed = self.confirmed.spender(point);
        confirmed.into_iter().chain(self.holders.of(point))
    }

    /// What cannot be mined any more when a block spends these outputs.
    pub(super) fn rivals(&self, points: &[OutPoint]) -> Vec<Txid> {
        let holders = points.iter().flat_map(|point| self.holders.of(point));
        holders.copied().collect()
    }

    /// A block spends what this one spends; what the wallet sent that depends on it cannot be mined either. What depends on a
    /// payment of somebody else is left alone: that one is forgotten, and a rescan would not know it.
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
                // As where it was given up and nobody sent it again: what depends on it is left alone, too.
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

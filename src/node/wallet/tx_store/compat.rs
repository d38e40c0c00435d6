//! Released methods that the product does not use.

use quarry_core::primitives::{BlockHash, OutPoint, PubkeyHash, Transaction, Txid};

use super::{BlockConflict, ListedCoin, TxStatus, TxStore, WalletTx, credits};

impl TxStore {
    /// Like [`unspent`](Self::unspent), but skips confirmed zero-value outputs at no cost.
    pub fn unspent_nonzero(&self) -> impl Iterator<Item = ListedCoin> {
        self.listed_all(self.confirmed.nonzero_coins())
            .chain(self.mempool_coins())
    }

    /// Describes a transaction of a disconnected block that pays the wallet. One that the store has
    /// never seen counts as inactive.
    #[must_use]
    pub fn reorged_out_tx(
        &self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) -> Option<WalletTx> {
        let credits = credits(tx, txid, owns);
        let place = self.status(&txid).unwrap_or(TxStatus::Sent);
        (!credits.is_empty()).then(|| WalletTx {
            seen: time,
            ..WalletTx::new(tx, txid, place, credits, self.debits(tx))
        })
    }

    /// Marks a transaction as conflicted because `block`, at or below the store's tip, spends one
    /// of its non-wallet inputs.
    pub fn mark_conflicted(&mut self, txid: &Txid, block: (BlockHash, u32)) {
        self.add_conflict(txid, BlockConflict::new(OutPoint::NULL, Txid::ZERO, block));
    }
}

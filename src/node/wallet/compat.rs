//! Deprecated aliases of renamed public items.

use quarry_core::primitives::{BlockHash, ChainId, OutPoint, PubkeyHash, Transaction, Txid};

use super::{
    AddressRanges, ListedCoin, Outgoing, Payee, TxStatus, TxStore, Wallet, WalletError, WalletTx,
};

#[doc(hidden)]
#[deprecated(note = "renamed to `AddressRanges`")]
pub use super::AddressRanges as Extent;
#[doc(hidden)]
#[deprecated(note = "renamed to `BalanceContext`")]
pub use super::BalanceContext as LedgerContext;
#[doc(hidden)]
#[deprecated(note = "renamed to `BalanceOverflowError`")]
pub use super::BalanceOverflowError as LedgerError;
#[doc(hidden)]
#[deprecated(note = "renamed to `BalanceSnapshot`")]
pub use super::BalanceSnapshot as Ledger;
#[doc(hidden)]
#[deprecated(note = "renamed to `PreparedTransaction`")]
pub use super::PreparedTransaction as PreparedPayment;
#[doc(hidden)]
#[deprecated(note = "renamed to `SignedTransaction`")]
pub use super::SignedTransaction as SignedPayment;
#[doc(hidden)]
#[deprecated(note = "renamed to `TxStatus`")]
pub use super::TxStatus as Place;
#[doc(hidden)]
#[deprecated(note = "renamed to `TxStore`")]
pub use super::TxStore as Book;
#[doc(hidden)]
#[deprecated(note = "renamed to `WalletBalances`")]
pub use super::WalletBalances as BookBalances;
#[doc(hidden)]
#[deprecated(note = "renamed to `wallets_dir`")]
pub use super::wallets_dir as named_folder;

impl Wallet {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `address_ranges`")]
    #[must_use]
    pub fn extent(&self, coin_type: u32) -> AddressRanges {
        self.address_ranges(coin_type)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `lookahead`")]
    #[must_use]
    pub fn ahead(&self, coin_type: u32) -> Vec<PubkeyHash> {
        self.lookahead(coin_type)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `lookahead_since`")]
    #[must_use]
    pub fn ahead_since(&self, coin_type: u32, before: &AddressRanges) -> Vec<PubkeyHash> {
        self.lookahead_since(coin_type, before)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `mark_used`")]
    pub fn take_up(&mut self, coin_type: u32, paid: &[PubkeyHash]) -> Result<bool, WalletError> {
        self.mark_used(coin_type, paid)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `ensure_account`")]
    pub fn begin_account(&mut self, coin_type: u32) -> Result<(), WalletError> {
        self.ensure_account(coin_type)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_unrevealed`")]
    #[must_use]
    pub fn is_unissued(&self, coin_type: u32, hash: &PubkeyHash) -> bool {
        self.is_unrevealed(coin_type, hash)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `record_outgoing`")]
    pub fn note_outgoing(
        &mut self,
        chain: ChainId,
        sent: &[Outgoing],
        is_settled: impl FnMut(&Outgoing) -> bool,
    ) -> Result<(), WalletError> {
        self.record_outgoing(chain, sent, is_settled)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `locked_coins`")]
    pub fn kept_back(&self, chain: &ChainId) -> impl Iterator<Item = OutPoint> {
        self.locked_coins(chain)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `lock_coins`")]
    pub fn keep_back(&mut self, chain: ChainId, points: &[OutPoint]) -> Result<(), WalletError> {
        self.lock_coins(chain, points)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `unlock_coins`")]
    pub fn let_go(
        &mut self,
        chain: &ChainId,
        points: Option<&[OutPoint]>,
    ) -> Result<(), WalletError> {
        self.unlock_coins(chain, points)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `corrupt_journal_lines`")]
    #[must_use]
    pub const fn damaged_log_lines(&self) -> u64 {
        self.corrupt_journal_lines()
    }
}

impl TxStore {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `add_mempool_tx`")]
    pub fn seen(
        &mut self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        self.add_mempool_tx(tx, txid, time, owns)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `add_sent_tx`")]
    pub fn sent(
        &mut self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        abandoned: bool,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) {
        self.add_sent_tx(tx, txid, time, abandoned, owns)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `remove_mempool_tx`")]
    pub fn left(&mut self, txid: &Txid) {
        self.remove_mempool_tx(txid)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `reorged_out_tx`")]
    #[must_use]
    pub fn lost(
        &self,
        tx: &Transaction,
        txid: Txid,
        time: u64,
        owns: &dyn Fn(&PubkeyHash) -> bool,
    ) -> Option<WalletTx> {
        self.reorged_out_tx(tx, txid, time, owns)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `status`")]
    #[must_use]
    pub fn place(&self, txid: &Txid) -> Option<TxStatus> {
        self.status(txid)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `clear_mempool`")]
    pub fn forget_waiting(&mut self) {
        self.clear_mempool()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `rebroadcast_candidates`")]
    #[must_use]
    pub fn sent_in_vain(&self) -> Vec<Txid> {
        self.rebroadcast_candidates()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `abandon_set`")]
    #[must_use]
    pub fn to_give_up(&self, txid: &Txid) -> Vec<Txid> {
        self.abandon_set(txid)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `mark_conflicted`")]
    pub fn rule_out(&mut self, txid: &Txid, block: (BlockHash, u32)) {
        self.mark_conflicted(txid, block)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_immature`")]
    #[must_use]
    pub fn is_too_young(&self, height: u32) -> bool {
        self.is_immature(height)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `unspent_nonzero`")]
    pub fn unspent_of_value(&self) -> impl Iterator<Item = ListedCoin> {
        self.unspent_nonzero()
    }
}

impl WalletTx {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `outpoint`")]
    #[must_use]
    pub const fn point(&self, output: &Payee) -> OutPoint {
        self.outpoint(output)
    }
}

//! Released items that the product does not use, and deprecated aliases for renamed ones.

use std::collections::HashSet;
use std::path::Path;

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::SecretKey;
use quarry_core::primitives::unix_now;
use quarry_core::primitives::{
    Amount, BlockHash, ChainId, OutPoint, PubkeyHash, Transaction, Txid,
};

use super::spend::tx_builder::{self, FeeTerms, sweep_amounts};
use super::{
    AddressRanges, FeeRate, GAP_LIMIT, ListedCoin, Outgoing, Payee, Payment, PaymentError,
    PreparedTransaction, SignedTransaction, TxStatus, TxStore, Wallet, WalletCoin, WalletError,
    WalletTx, prepare, sign_prepared, wallet_name,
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
    /// Returns the addresses that have entered the [`lookahead`](Self::lookahead) since `before`.
    #[must_use]
    pub fn lookahead_since(&self, coin_type: u32, before: &AddressRanges) -> Vec<PubkeyHash> {
        self.unrevealed(coin_type, GAP_LIMIT, Some(before))
    }

    /// Creates a watch-only wallet, which has no private keys and watches imported descriptors.
    ///
    /// # Errors
    /// [`WalletError::AlreadyExists`], or an I/O error.
    pub fn create_watch_only(path: impl AsRef<Path>) -> Result<Self, WalletError> {
        Self::create_watch_only_at(path.as_ref(), unix_now())
    }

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

/// Returns the wallet name for a file in [`super::wallets_dir`]. Returns `None` if it is not a wallet
/// file's name, or if the wallet name contains `/` and so differs from the file's stem.
#[must_use]
pub fn name_of_file(path: &Path) -> Option<&str> {
    let stem = path.file_stem()?.to_str()?;
    (wallet_name(path)? == stem).then_some(stem)
}

/// Selects coins, builds the transaction and signs every input. The result is deterministic (RFC
/// 6979 signatures).
///
/// `key_for` returns the private key of an address, or `None` if the wallet does not own it. The
/// signed transaction is checked against the context-free consensus rules of `spec`.
///
/// # Errors
/// The errors of [`prepare`] and [`sign_prepared`].
pub fn build_and_sign(
    spec: &ChainSpec,
    payment: &Payment,
    key_for: impl Fn(&PubkeyHash) -> Result<Option<SecretKey>, WalletError>,
) -> Result<SignedTransaction, PaymentError> {
    sign_prepared(spec, prepare(payment)?, key_for)
}

/// Builds a transaction that sweeps all `coins`, as `sendall` does. Recipients with an amount
/// receive it, and the others share the rest equally.
///
/// # Errors
/// [`PaymentError`].
pub fn prepare_all(
    coins: &[WalletCoin],
    recipients: &[(PubkeyHash, Option<Amount>)],
    fee_rate: FeeRate,
    lock_time: u32,
) -> Result<PreparedTransaction, PaymentError> {
    let paid = sweep_amounts(coins, recipients, fee_rate, Amount::ZERO)?;
    prepare(&Payment {
        fixed: coins.to_vec(),
        lock_time,
        ..Payment::new(paid, fee_rate, PubkeyHash::ZERO, Vec::new())
    })
}

impl Wallet {
    /// Selects coins, then builds and signs a transaction; see [`super::build_and_sign`].
    ///
    /// Locked coins and coins spent by recorded outgoing transactions are skipped, because a caller
    /// without a running node cannot see the mempool. The wallet is not modified: the caller must
    /// broadcast the transaction and keep the next payment from reusing its inputs.
    ///
    /// # Errors
    /// Fails if the payment is invalid or cannot be funded, or if the wallet is locked.
    pub fn pay(
        &self,
        spec: &ChainSpec,
        payment: &Payment,
    ) -> Result<SignedTransaction, PaymentError> {
        let prepared = self.prepare_payment(spec, payment, FeeTerms::default())?;
        tx_builder::sign_prepared(spec, prepared, |hash| self.secret_key_for(hash))
    }

    /// Like [`pay`](Self::pay), but does not sign, and so works while the wallet is locked.
    #[doc(hidden)]
    pub fn prepare_payment(
        &self,
        spec: &ChainSpec,
        payment: &Payment,
        terms: FeeTerms,
    ) -> Result<PreparedTransaction, PaymentError> {
        let free = Payment {
            from: self.not_reserved(&spec.chain_id(), &payment.from),
            ..payment.clone()
        };
        match tx_builder::prepare_with(&free, terms) {
            Err(PaymentError::NotEnoughFunds { .. }) => {
                tx_builder::prepare_with(payment, terms)?;
                Err(PaymentError::Reserved)
            }
            other => other,
        }
    }

    /// Returns the coins that are neither locked nor spent by an outgoing transaction that is still
    /// pending: not abandoned, and not replaced by a later spend of one of its inputs.
    pub(super) fn not_reserved(&self, chain: &ChainId, coins: &[WalletCoin]) -> Vec<WalletCoin> {
        let locked: HashSet<OutPoint> = self.locked_coins(chain).collect();
        let kept = |txid: &Txid| {
            self.outgoing_payment(chain, txid)
                .filter(|it| !it.abandoned)
        };
        let newest_spender = |point: &OutPoint| {
            let spenders = self.outgoing_spenders(chain, point).iter();
            spenders.rev().find(|txid| kept(txid).is_some())
        };
        let matches = |txid: &Txid| {
            kept(txid).is_some_and(|sent| {
                let mut inputs = sent.tx.inputs.iter();
                inputs.all(|input| newest_spender(&input.previous_output) == Some(txid))
            })
        };
        let is_free = |coin: &&WalletCoin| {
            let spenders = self.outgoing_spenders(chain, &coin.outpoint);
            !locked.contains(&coin.outpoint) && !spenders.iter().any(matches)
        };
        coins.iter().filter(is_free).copied().collect()
    }
}

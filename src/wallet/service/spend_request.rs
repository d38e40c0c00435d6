//! The request from which a new transaction is built.

use std::ops::RangeInclusive;

use quarry_core::primitives::{Amount, PubkeyHash};

use super::context::WalletContext;
use super::error::Error;
use super::relatives::ancestor_fee;
use crate::spend::coin_selection::tx_bytes;
use crate::spend::tx_builder;
use crate::{FeeRate, MAX_TX_BYTES, PaymentTag, WalletCoin};

/// The recipients and options of a transaction to build.
#[derive(Debug, Clone)]
pub struct SpendRequest {
    /// Each address to pay, with its amount.
    pub recipients: Vec<(PubkeyHash, Amount)>,
    /// Indexes of the recipients whose amounts the fee is subtracted from.
    pub fee_payers: Vec<usize>,
    /// The fee rate that the transaction must reach.
    pub fee_rate: FeeRate,
    /// If set, only this address's coins are spent, and it receives the change.
    pub from: Option<PubkeyHash>,
    /// Preselected inputs, which are always spent.
    pub preselected: Vec<WalletCoin>,
    /// Whether coin selection may add inputs to the preselected ones.
    pub add_inputs: bool,
    /// The change destination; `None` reveals a new change address.
    pub change: Option<PubkeyHash>,
    /// Index of the change output.
    pub change_position: Option<usize>,
    /// Confirmation counts eligible for coin selection.
    pub confirmations: RangeInclusive<u32>,
    /// Whether unconfirmed outputs of other wallets' transactions may be spent.
    pub include_unsafe: bool,
    /// The transaction's `nLockTime`; `None` discourages fee sniping, where that is safe.
    pub lock_time: Option<u32>,
    /// A hash of the payment's idempotency key, by which other copies of the wallet recognize the
    /// payment. It is stored in the transaction's lock time, so it overrides `lock_time`.
    pub tag: Option<PaymentTag>,
    /// Minimum absolute fee, regardless of the fee rate.
    pub min_fee: Amount,
    /// Maximum absolute fee.
    pub max_fee: Amount,
    /// Whether the transaction signals BIP125 replaceability.
    pub replaceable: bool,
    /// Maximum transaction size.
    pub max_bytes: u64,
}

impl SpendRequest {
    /// A request with default options that may spend any of the wallet's coins.
    pub fn new(recipients: Vec<(PubkeyHash, Amount)>, fee_rate: FeeRate) -> Self {
        Self {
            recipients,
            fee_payers: Vec::new(),
            fee_rate,
            from: None,
            preselected: Vec::new(),
            add_inputs: true,
            change: None,
            change_position: None,
            confirmations: 0..=u32::MAX,
            include_unsafe: false,
            lock_time: None,
            tag: None,
            min_fee: Amount::ZERO,
            max_fee: tx_builder::default_max_fee(),
            replaceable: true,
            max_bytes: MAX_TX_BYTES,
        }
    }

    /// Returns the smallest value with which one more coin would pay for the request without
    /// change. Returns `None` if the preselected inputs exceed that need, or a size or sum is out
    /// of range.
    pub(super) fn missing_value(&self) -> Option<Amount> {
        let bytes =
            tx_bytes(self.preselected.len() as u64 + 1, self.recipients.len() as u64).ok()?;
        let sender_fee =
            if self.fee_payers.is_empty() { self.fee_rate.fee(bytes).ok() } else { None };
        let amounts = self.recipients.iter().map(|(_, amount)| *amount);
        let needed = Amount::checked_sum(amounts.chain(sender_fee))?;
        let preselected = Amount::checked_sum(self.preselected.iter().map(|coin| coin.coin.value))?;
        needed.checked_sub(preselected)
    }

    /// A request that spends all of `coins` without change. Recipients with an amount receive it,
    /// and the others share the rest equally.
    pub fn sweep(
        context: &WalletContext,
        coins: Vec<WalletCoin>,
        recipients: &[(PubkeyHash, Option<Amount>)],
        fee_rate: FeeRate,
    ) -> Result<Self, Error> {
        let owed = ancestor_fee(context, &coins, fee_rate)?;
        let recipients = tx_builder::sweep_amounts(&coins, recipients, fee_rate, owed)?;
        Ok(Self { preselected: coins, add_inputs: false, ..Self::new(recipients, fee_rate) })
    }
}

//! Spending: coin selection, transaction building and signing.

pub(super) mod coin_selection;
pub(super) mod tx_builder;

use crate::consensus::ChainSpec;

use super::error::PaymentError;
use super::wallet::Wallet;
use tx_builder::{Payment, SignedTransaction};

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
        let free = Payment {
            from: self.not_reserved(&spec.chain_id(), &payment.from),
            ..payment.clone()
        };
        match tx_builder::build_and_sign(spec, &free, |hash| self.secret_key_for(hash)) {
            Err(PaymentError::NotEnoughFunds { .. }) => {
                tx_builder::prepare(payment)?;
                Err(PaymentError::Reserved)
            }
            other => other,
        }
    }
}

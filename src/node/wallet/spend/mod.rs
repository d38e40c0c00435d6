//! Spending: coin selection, transaction building and signing.

pub(crate) mod ancestors;
pub mod coin_selection;
pub mod tx_builder;

use quarry_core::consensus::ChainSpec;
use tx_builder::{FeeTerms, Payment, PreparedTransaction, SignedTransaction};

use super::error::PaymentError;
use super::wallet::Wallet;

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
}

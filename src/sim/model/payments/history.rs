//! The recent payments of a lab, which can be inspected, and whose coins a double spend can use again.

use std::collections::VecDeque;

use quarry_core::primitives::{Amount, OutPoint, Txid};

use super::funding::Funding;
use super::transaction::total;
use crate::error::LabError;

/// Number of payments that can be double-spent later.
const REMEMBERED: usize = 1_000;

/// A payment that was made.
#[derive(Clone)]
pub struct SentPayment {
    pub txid: Txid,
    pub label: Option<String>,
    /// The number of the node that paid.
    pub sender: usize,
    /// The number of the node that was paid.
    pub recipient: usize,
    pub amount: Amount,
    pub funding: Funding,
    /// The signed transaction, in hex.
    pub hex: String,
}

impl SentPayment {
    fn outpoints(&self) -> impl Iterator<Item = OutPoint> {
        self.funding.inputs.iter().map(|utxo| utxo.outpoint)
    }
}

/// The recent payments, whose coins can be spent again.
#[derive(Default)]
pub struct History {
    /// The latest comes first.
    payments: VecDeque<SentPayment>,
}

impl History {
    /// Remembers a payment. If the history is full, the oldest payment is forgotten.
    pub fn add(&mut self, payment: SentPayment) {
        self.payments.truncate(REMEMBERED - 1);
        self.payments.push_front(payment);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &SentPayment> {
        self.payments.iter()
    }

    /// Returns the latest payment with this txid or label.
    pub fn find(&self, name: &str) -> Result<&SentPayment, LabError> {
        // If `name` does not parse as a txid, it can still match a label.
        let txid = name.trim().parse().ok();
        self.iter()
            .find(|payment| Some(payment.txid) == txid || payment.label.as_deref() == Some(name))
            .ok_or_else(|| LabError::unknown_payment(name))
    }

    /// Fails if replacing `payment` with a higher-fee version would cancel a later payment. That is
    /// the case if the later one spends its outputs, or is a different payment from the same coins.
    /// Bitcoin Core's `bumpfee` has the first rule too.
    pub fn check_fee_bump(&self, payment: &str) -> Result<(), LabError> {
        let original = self.find(payment)?;
        let spent: Vec<OutPoint> = original.outpoints().collect();
        // The original, and the payments that have replaced it with another fee.
        let mut versions = vec![original.txid];
        for later in self.payments.iter().rev().skip_while(|other| other.txid != original.txid) {
            let is_rival = later.outpoints().any(|outpoint| spent.contains(&outpoint));
            let pays_the_same =
                later.recipient == original.recipient && later.amount == original.amount;
            let is_child = later.outpoints().any(|outpoint| versions.contains(&outpoint.txid));
            if is_rival && pays_the_same {
                versions.push(later.txid);
            } else if is_rival || is_child {
                return Err(LabError::Rejected(
                    "a later payment spends coins from this one, and a higher fee would cancel it; \
                     raise the fee of the later payment, or wait for a block"
                        .to_owned(),
                ));
            }
        }
        Ok(())
    }

    /// Returns the coins and the fee for a double spend that pays `amount`. It reuses the coins of
    /// the latest payment whose txid or label is `payment`. The default fee is twice that
    /// payment's, as far as the coins cover it.
    pub fn funding_of_rival(
        &self,
        payment: &str,
        sender: usize,
        amount: Amount,
        fee: Option<Amount>,
    ) -> Result<Funding, LabError> {
        let earlier = self.find(payment)?;
        if earlier.sender != sender {
            return Err(LabError::other_sender(earlier.sender));
        }
        let inputs = earlier.funding.inputs.clone();
        let needed = with_fee(amount, fee);
        if total(&inputs) < needed.units() {
            return Err(LabError::rival_too_large(needed));
        }
        let surplus = total(&inputs) - amount.units();
        let default_fee = earlier.funding.fee.saturating_mul(2).min(surplus);
        let fee = fee.map_or(default_fee, Amount::units);
        Ok(Funding { inputs, fee })
    }
}

/// Returns `amount` plus the fee that the user has chosen, if any. The sum saturates.
pub fn with_fee(amount: Amount, fee: Option<Amount>) -> Amount {
    amount.checked_add(fee.unwrap_or(Amount::ZERO)).unwrap_or(Amount::MAX)
}

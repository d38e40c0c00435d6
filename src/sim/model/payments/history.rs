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
pub struct Made {
    pub txid: Txid,
    pub label: Option<String>,
    pub sender: usize,
    pub recipient: usize,
    pub amount: Amount,
    pub funding: Funding,
    /// The signed transaction.
    pub hex: String,
}

/// The recent payments, whose coins can be spent again.
#[derive(Default)]
pub struct History(VecDeque<Made>);

impl History {
    pub fn add(&mut self, made: Made) {
        self.0.truncate(REMEMBERED - 1);
        self.0.push_front(made);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Made> {
        self.0.iter()
    }

    /// Returns the latest payment with this txid or label.
    pub fn find(&self, payment: &str) -> Result<&Made, LabError> {
        let txid = payment.trim().parse().ok();
        let is_meant =
            |made: &&Made| Some(made.txid) == txid || made.label.as_deref() == Some(payment);
        (self.0.iter().find(is_meant)).ok_or_else(|| LabError::unknown_payment(payment))
    }

    /// Fails if a higher fee for this payment would reverse another one: a later payment that spends
    /// its outputs, or its coins. Bitcoin Core's `bumpfee` has the first rule too.
    pub fn check_fee_bump(&self, payment: &str) -> Result<(), LabError> {
        let original = self.find(payment)?;
        let coins = |made: &Made| -> Vec<OutPoint> {
            made.funding.inputs.iter().map(|coin| coin.outpoint).collect()
        };
        let (spent, mut versions) = (coins(original), vec![original.txid]);
        for later in self.0.iter().rev().skip_while(|made| made.txid != original.txid) {
            let is_rival = coins(later).iter().any(|coin| spent.contains(coin));
            if is_rival && (later.recipient, later.amount) == (original.recipient, original.amount)
            {
                versions.push(later.txid);
            } else if is_rival || coins(later).iter().any(|coin| versions.contains(&coin.txid)) {
                return Err(LabError::Rejected(
                    "a later payment spends coins from this one, and a higher fee would cancel it; \
                     raise the fee of the later payment, or wait for a block"
                        .to_owned(),
                ));
            }
        }
        Ok(())
    }

    /// Returns the coins of the latest payment with this txid or label, for a rival of `amount`.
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
        let doubled = (total(&inputs) - amount.units()).min(earlier.funding.fee.saturating_mul(2));
        let fee = fee.map_or(doubled, Amount::units);
        Ok(Funding { inputs, fee })
    }
}

/// Returns what a payment costs, if the user has chosen its fee.
pub fn with_fee(amount: Amount, fee: Option<Amount>) -> Amount {
    (amount.checked_add(fee.unwrap_or(Amount::ZERO))).unwrap_or(Amount::MAX)
}

//! The recent payments of a lab, whose coins a double spend can use again.

use std::collections::VecDeque;

use super::funding::Funding;
use super::transaction::total;
use crate::lab::error::LabError;
use crate::primitives::{Amount, Txid};

/// Number of payments that can be double-spent later.
const REMEMBERED: usize = 1_000;

/// A payment that was made.
struct Made {
    txid: Txid,
    label: Option<String>,
    sender: usize,
    funding: Funding,
}

/// The recent payments, whose coins can be spent again.
#[derive(Default)]
pub(crate) struct History(VecDeque<Made>);

impl History {
    pub(super) fn add(
        &mut self,
        txid: Txid,
        label: Option<String>,
        sender: usize,
        funding: Funding,
    ) {
        self.0.truncate(REMEMBERED - 1);
        self.0.push_front(Made {
            txid,
            label,
            sender,
            funding,
        });
    }

    /// Returns the coins of the latest payment with this txid or label, for a rival of `amount`.
    pub(super) fn funding_of_rival(
        &self,
        payment: &str,
        sender: usize,
        amount: Amount,
    ) -> Result<Funding, LabError> {
        let txid = payment.trim().parse().ok();
        let Some(earlier) = self
            .0
            .iter()
            .find(|made| Some(made.txid) == txid || made.label.as_deref() == Some(payment))
        else {
            return Err(LabError::unknown_payment(payment));
        };
        if earlier.sender != sender {
            return Err(LabError::other_sender(earlier.sender));
        }
        let Funding { inputs, fee } = earlier.funding.clone();
        match total(&inputs).checked_sub(amount.units()) {
            Some(left) => Ok(Funding {
                inputs,
                fee: left.min(fee.saturating_mul(2)),
            }),
            None => Err(LabError::rival_too_large(amount)),
        }
    }
}

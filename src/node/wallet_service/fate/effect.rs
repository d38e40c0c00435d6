//! Who pays how much to whom in a wallet transaction.

use quarry_core::primitives::Amount;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::wallet::{Payee, WalletTx};
use crate::wallet_service::OpenWallet;

/// Who pays whom.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs)]
pub enum Direction {
    Sent,
    Received,
    Internal,
}

impl Direction {
    /// Returns the words that follow "a payment".
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Sent => "from you",
            Self::Received => "to you",
            Self::Internal => "within your wallet",
        }
    }
}

/// What a transaction means to the wallet's owner.
pub(crate) struct Effect {
    pub(crate) direction: Direction,
    /// The outputs without the change.
    pub(crate) outputs: Vec<Payee>,
    /// The value of `outputs`, or the net amount if others have added inputs.
    pub(crate) amount: Amount,
}

impl Effect {
    pub(crate) fn of(open: &OpenWallet<'_>, tx: &WalletTx) -> Self {
        let net = tx.balance_change();
        let (direction, outputs) = if !tx.is_outgoing() || net > 0 {
            (Direction::Received, tx.credits.to_vec())
        } else if tx.payees.is_empty() {
            (Direction::Internal, without_change(open, tx))
        } else {
            (Direction::Sent, tx.payees.to_vec())
        };
        let net = u64::try_from(net.unsigned_abs())
            .ok()
            .and_then(|it| Amount::from_units(it).ok());
        let net = net.filter(|_| tx.fee.is_none() && direction != Direction::Internal);
        let amount = net.unwrap_or_else(|| total(&outputs));
        Self {
            direction,
            outputs,
            amount,
        }
    }
}

/// Returns the outputs of a payment to the wallet itself, except its change: the last of several
/// outputs that goes to a change address, or back to an address that pays.
fn without_change(open: &OpenWallet<'_>, tx: &WalletTx) -> Vec<Payee> {
    let is_change = |it: &Payee| {
        open.is_change(&it.hash)
            || tx
                .debits
                .iter()
                .any(|(_, coin)| coin.pubkey_hash == it.hash)
    };
    let mut outputs = tx.credits.to_vec();
    if let Some(at) = outputs
        .iter()
        .rposition(is_change)
        .filter(|_| outputs.len() > 1)
    {
        outputs.remove(at);
    }
    outputs
}

/// The value of some outputs of one valid transaction.
fn total<'a>(outputs: impl IntoIterator<Item = &'a Payee>) -> Amount {
    Amount::checked_sum(outputs.into_iter().map(|it| it.value)).unwrap_or(Amount::MAX)
}

//! Who pays how much to whom in a wallet transaction.

use hashlink::LinkedHashMap;
use quarry_core::primitives::{Amount, PubkeyHash};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::service::OpenWallet;
use crate::{Payee, WalletTx};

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
pub struct Effect {
    /// Whether the wallet pays or is paid.
    pub direction: Direction,
    /// The outputs without the change.
    pub outputs: Vec<Payee>,
    /// The value of `outputs`, or the net amount if others have added inputs.
    pub amount: Amount,
}

impl Effect {
    /// Works out the effect of a transaction on the wallet.
    pub fn of(open: &OpenWallet<'_>, tx: &WalletTx) -> Self {
        let balance_change = tx.balance_change();
        let (direction, outputs) = if !tx.is_outgoing() || balance_change > 0 {
            (Direction::Received, tx.credits.to_vec())
        } else if tx.payees.is_empty() {
            (Direction::Internal, without_change(open, tx))
        } else {
            (Direction::Sent, tx.payees.to_vec())
        };
        let amount = if tx.has_foreign_inputs() && direction != Direction::Internal {
            magnitude(balance_change).unwrap_or_else(|| total(&outputs))
        } else {
            total(&outputs)
        };
        Self { direction, outputs, amount }
    }
}

/// Returns what a transaction pays to each address of the wallet, apart from change, in output
/// order.
pub fn received_by_address(open: &OpenWallet<'_>, tx: &WalletTx) -> Vec<(PubkeyHash, Amount)> {
    let has_mixed_inputs = tx.has_foreign_inputs() && !tx.debits.is_empty();
    let mut outputs = if tx.is_outgoing() && !has_mixed_inputs {
        without_change(open, tx)
    } else {
        tx.credits.to_vec()
    };
    // Only the wallet's own transactions have its change.
    if tx.is_outgoing() {
        outputs.retain(|output| !open.is_change(&output.hash));
    }

    let mut received = LinkedHashMap::new();
    for output in outputs {
        let earlier = received.get(&output.hash).copied().unwrap_or(0);
        received.replace(output.hash, earlier + output.value.units());
    }

    // Where others have added inputs, one output may hold both their payment and the wallet's
    // change. A sole output may include change too: a merge of an address's coins pays that address
    // nothing. In both cases, an address receives only what exceeds its inputs.
    let has_sole_output = tx.credits.len() + tx.payees.len() == 1;
    let is_net = has_mixed_inputs || (tx.is_outgoing() && has_sole_output);
    if is_net {
        for (_, coin) in &tx.debits {
            if let Some(units) = received.get_mut(&coin.pubkey_hash) {
                *units = units.saturating_sub(coin.value.units());
            }
        }
    }
    received
        .into_iter()
        .filter(|(_, units)| *units > 0 || !is_net)
        .map(|(hash, units)| (hash, Amount::from_units(units).unwrap_or(Amount::MAX)))
        .collect()
}

/// Returns the wallet's outputs of its own transaction, except the change. The change is the last
/// output to a change address, or else the last one to an address that the transaction spends from.
/// A sole output is never change.
fn without_change(open: &OpenWallet<'_>, tx: &WalletTx) -> Vec<Payee> {
    let mut outputs = tx.credits.to_vec();
    let is_returned =
        |output: &Payee| tx.debits.iter().any(|(_, coin)| coin.pubkey_hash == output.hash);
    let change = outputs
        .iter()
        .rposition(|output| open.is_change(&output.hash))
        .or_else(|| outputs.iter().rposition(is_returned));
    if let Some(index) = change
        && outputs.len() + tx.payees.len() > 1
    {
        outputs.remove(index);
    }
    outputs
}

/// The value of some outputs of one valid transaction.
fn total(outputs: &[Payee]) -> Amount {
    Amount::checked_sum(outputs.iter().map(|output| output.value)).unwrap_or(Amount::MAX)
}

/// The absolute value of a balance change, if that is a valid amount.
fn magnitude(balance_change: i128) -> Option<Amount> {
    let units = u64::try_from(balance_change.unsigned_abs()).ok()?;
    Amount::from_units(units).ok()
}

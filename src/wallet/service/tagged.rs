//! Finds the transaction that was sent with an idempotency key (an *ID*) of which the wallet has no
//! record. That happens if another copy of the wallet made the payment, or if this copy was
//! restored from a backup that is older than the payment.
//!
//! The transaction is recognized by its *tag*: a hash of the ID, stored in its lock time and
//! sequence number. The *order* is the request that now comes with the ID.

use itertools::Itertools;
use quarry_core::primitives::{Amount, PubkeyHash, Txid};

use super::context::WalletContext;
use super::error::Error;
use super::fate::payment_id_of;
use super::open::{OpenWallet, wallet_transaction};
use super::spend_request::SpendRequest;
use crate::{Payee, PaymentTag, TagMatch, TxStatus, WalletTx};

/// A transaction that has the tag of an ID.
pub(super) enum Tagged {
    /// It pays what the order asks for.
    Equal { txid: Txid, fee: Amount, change: Amount },
    /// It has other recipients or amounts.
    Different(Txid),
}

/// Returns the wallet's payment with `tag`. Of several versions, it prefers the one that the node
/// has.
pub(super) fn find(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    tag: PaymentTag,
    request: &SpendRequest,
) -> Result<Option<Tagged>, Error> {
    // Anyone can copy a tag, so only a transaction that spends the wallet's coins counts.
    let candidates = open
        .tx_store
        .outgoing_with_lock_time(tag.lock_time())
        .sorted_by_key(|candidate| rank(candidate.status));
    let mut first_different = None;
    for candidate in candidates {
        // The transaction is absent only if its block has just been disconnected. The next sync has
        // it.
        let tx = wallet_transaction(context, open, &candidate.txid)?.ok_or(Error::CatchingUp)?;
        let outputs = Outputs::assign(&candidate, &request.recipients);
        let has_id = match tag.compare(&tx) {
            TagMatch::Full => true,
            // The lock time alone may match by chance. Also require the order's recipients, and
            // that the transaction does not belong to another ID.
            TagMatch::LockTime => {
                outputs.is_some() && payment_id_of(context, open, &candidate).is_none()
            }
            TagMatch::None => false,
        };
        if !has_id {
            continue;
        }

        let fee = candidate.fee.unwrap_or(Amount::ZERO);
        // If the recipients pay the fee, they get that much less than the order's amounts.
        let subtracted_fee = if request.fee_payers.is_empty() { Amount::ZERO } else { fee };
        if let Some(Outputs { shortfall: Some(shortfall), change }) = outputs
            && shortfall <= subtracted_fee
        {
            return Ok(Some(Tagged::Equal { txid: candidate.txid, fee, change }));
        }
        first_different.get_or_insert(candidate.txid);
    }
    Ok(first_different.map(Tagged::Different))
}

/// Orders the versions of a payment, from the one that has arrived to those that have failed.
const fn rank(status: TxStatus) -> u8 {
    match status {
        TxStatus::Block { .. } => 0,
        TxStatus::Mempool => 1,
        TxStatus::Sent => 2,
        TxStatus::Abandoned | TxStatus::Conflicted { .. } => 3,
    }
}

/// The outputs of a transaction, compared with an order that has the same recipients.
struct Outputs {
    /// How much less than their amounts the recipients get in total. `None` if one of them gets
    /// more.
    shortfall: Option<Amount>,
    change: Amount,
}

impl Outputs {
    /// Matches each recipient with the output to its address whose value is nearest to its amount.
    /// Returns `None` if a recipient has no output, or if anything but one change output is left
    /// over.
    fn assign(tx: &WalletTx, recipients: &[(PubkeyHash, Amount)]) -> Option<Self> {
        let mut remaining: Vec<&Payee> = tx.payees.iter().chain(&tx.credits).collect();
        let mut shortfall = Some(Amount::ZERO);
        for (recipient, amount) in recipients {
            // A recipient within the wallet may get the change too.
            let index = remaining
                .iter()
                .positions(|output| output.hash == *recipient)
                .min_by_key(|index| remaining[*index].value.units().abs_diff(amount.units()))?;
            let missing = amount.checked_sub(remaining.swap_remove(index).value);
            shortfall =
                shortfall.zip(missing).and_then(|(total, missing)| total.checked_add(missing));
        }
        let change = match remaining[..] {
            [] => Amount::ZERO,
            [output] if tx.credits.contains(output) => output.value,
            _ => return None,
        };
        Some(Self { shortfall, change })
    }
}

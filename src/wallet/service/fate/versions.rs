//! Two transactions are versions of one payment if they conflict and pay the same recipients, apart
//! from the fee.

use std::collections::HashSet;

use itertools::Itertools;
use quarry_core::primitives::{Amount, ChainId, Transaction, Txid};

use super::Effect;
use crate::service::{OpenWallet, WalletContext, wallet_transaction};
use crate::{Payee, TxStatus, TxStore, Wallet, WalletTx};

/// Finds the other version of `tx` that is confirmed or in the mempool, or else the one that the
/// wallet sends instead of `tx`.
pub(super) fn replacement(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    tx: &WalletTx,
) -> Option<Txid> {
    let rivals = open.tx_store.wallet_conflicts(tx).into_iter();
    let rivals = rivals.filter_map(|txid| open.tx_store.transaction(&txid));
    let is_sent_instead = |other: &WalletTx| {
        tx.place != TxStatus::Sent
            && open.tx_store.is_rebroadcast_candidate(&other.txid)
            && cancelled_by(open.wallet, open.chain, open.tx_store, &other.txid).is_none()
    };
    let versions = rivals.filter(|other| {
        (other.place.is_confirmed() || other.place == TxStatus::Mempool || is_sent_instead(other))
            && is_version(context, open, tx, other)
            && id_of(context, open, tx) == id_of(context, open, other)
    });
    let found = versions.min_by_key(|it| it.place == TxStatus::Sent);
    found.map(|it| it.txid)
}

/// Returns the replacement with which the owner has cancelled `txid`. The wallet then does not send
/// `txid` again, even if that replacement fails. After a failed fee bump, the payment still stands.
pub(crate) fn cancelled_by(
    wallet: &Wallet,
    chain: ChainId,
    store: &TxStore,
    txid: &Txid,
) -> Option<Txid> {
    let by = wallet.outgoing_payment(&chain, txid)?.replaced_by?;
    let both = store.transaction(txid).zip(store.transaction(&by));
    let is_bump = both.is_some_and(|(old, new)| pays_the_same(&old.payees, &new, Amount::ZERO));
    (!is_bump).then_some(by)
}

/// Finds a confirmed transaction that conflicts with `tx`, and pays one of its recipients any amount.
pub(super) fn similar(open: &OpenWallet<'_>, tx: &WalletTx) -> Option<Txid> {
    let recipients = |tx: &WalletTx| -> HashSet<_> {
        Effect::of(open, tx).outputs.iter().map(|it| it.hash).collect()
    };
    open.tx_store.wallet_conflicts(tx).into_iter().find(|txid| {
        let other = open.tx_store.transaction(txid);
        other.is_some_and(|it| {
            it.place.is_confirmed() && !recipients(&it).is_disjoint(&recipients(tx))
        })
    })
}

/// Returns the idempotency key of a transaction, or of another version of it.
pub fn id_of<'a>(
    context: &WalletContext,
    open: &'a OpenWallet<'_>,
    tx: &WalletTx,
) -> Option<&'a str> {
    let ids = open.wallet.payment_ids();
    let inherited = || {
        let rivals = open.tx_store.wallet_conflicts(tx).into_iter();
        let rivals = rivals.filter_map(|txid| open.tx_store.transaction(&txid));
        let versions = rivals.filter(|first| is_version(context, open, first, tx));
        ids.latest_of(open.chain, versions.map(|it| it.txid))
    };
    let found = ids.latest_of(open.chain, [tx.txid]).or_else(inherited);
    found.map(|it| it.id.as_str())
}

/// Whether `other`, which conflicts with `tx`, makes its payment.
fn is_version(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    tx: &WalletTx,
    other: &WalletTx,
) -> bool {
    // A fee bump keeps the tag, so two tags belong to two orders.
    if let (Some(lock_time), Some(other_lock_time)) =
        (tx.tagged_lock_time(), other.tagged_lock_time())
        && lock_time != other_lock_time
    {
        return false;
    }
    let fee_difference = match tx.fee.zip(other.fee) {
        // That is an equal payment from another copy of the wallet, whose user expects both to arrive.
        Some((fee, other_fee)) if fee == other_fee => return false,
        Some((fee, other_fee)) => fee.units().abs_diff(other_fee.units()),
        None => foreign_fee_difference(context, open, [tx, other]).unwrap_or(0),
    };
    let tolerance = Amount::from_units(fee_difference).unwrap_or(Amount::ZERO);
    pays_the_same(&Effect::of(open, tx).outputs, other, tolerance)
}

/// A recipient does not know the fees, but knows their difference if the inputs are the same.
fn foreign_fee_difference(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    pair: [&WalletTx; 2],
) -> Option<u64> {
    let [one, other] = pair.map(|it| wallet_transaction(context, open, &it.txid).ok().flatten());
    let (one, other) = (one?, other?);
    let inputs = |tx: &Transaction| tx.inputs.iter().map(|it| it.previous_output).sorted();
    let paid = |tx: &Transaction| -> u64 {
        let values = tx.outputs.iter().filter_map(|it| it.value.check().ok());
        values.map(Amount::units).sum()
    };
    inputs(&one).eq(inputs(&other)).then(|| paid(&one).abs_diff(paid(&other)))
}

/// Whether `tx` has each of `outputs`, with values that differ by at most `tolerance` in total.
fn pays_the_same(outputs: &[Payee], tx: &WalletTx, tolerance: Amount) -> bool {
    let all = tx.payees.iter().chain(&tx.credits);
    let mut values = all.map(|it| (it.hash, it.value.units())).into_group_map();
    let differences = outputs.iter().map(|output| {
        let difference = |value: u64| value.abs_diff(output.value.units());
        let values = values.get_mut(&output.hash)?;
        let nearest = values.iter().position_min_by_key(|it| difference(**it))?;
        Some(difference(values.swap_remove(nearest)))
    });
    differences.sum::<Option<u64>>().is_some_and(|sum| sum <= tolerance.units())
}

//! Decides whether two transactions are *versions* of one payment: they conflict, and pay the same
//! amounts to the same recipients, apart from the fee. A fee bump makes a new version.
//!
//! A *rival* is any transaction that spends one of the same inputs. A *tag* is a hash of a
//! payment's idempotency key, stored in the transaction's lock time and sequence number.

use std::borrow::Cow;
use std::collections::HashSet;

use itertools::Itertools;
use quarry_core::primitives::{Amount, ChainId, PubkeyHash, Transaction, Txid};

use super::Effect;
use crate::service::{OpenWallet, WalletContext, wallet_transaction};
use crate::{Payee, TxStatus, TxStore, Wallet, WalletTx};

/// Finds the other version of `tx` that is confirmed or in the mempool, or else the one that the
/// wallet sends instead of `tx`. Both must have the same idempotency key, or none.
pub(super) fn replacement(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    tx: &WalletTx,
) -> Option<Txid> {
    let versions = conflicting_transactions(open.tx_store, tx).filter(|rival| {
        supersedes(open, rival, tx)
            && makes_same_payment(context, open, tx, rival)
            && payment_id_of(context, open, tx) == payment_id_of(context, open, rival)
    });
    // Prefer a version that the node has to one that the wallet has only sent.
    versions.min_by_key(|version| version.status == TxStatus::Sent).map(|version| version.txid)
}

/// Returns the transaction with which the owner has cancelled `txid`: a replacement that does not
/// pay the same recipients and amounts. The wallet then never sends `txid` again, even if the
/// replacement fails. A fee bump is no cancellation, so the original may be sent again if the bump
/// fails.
pub(crate) fn cancelled_by(
    wallet: &Wallet,
    chain: ChainId,
    store: &TxStore,
    txid: &Txid,
) -> Option<Txid> {
    let replaced_by = wallet.outgoing_payment(&chain, txid)?.replaced_by?;
    let is_fee_bump = match (store.transaction(txid), store.transaction(&replaced_by)) {
        (Some(original), Some(replacement)) => {
            pays_outputs(&replacement, &original.payees, Amount::ZERO)
        }
        _ => false,
    };
    if is_fee_bump { None } else { Some(replaced_by) }
}

/// Finds a confirmed transaction that conflicts with `tx`, and pays one of its recipients any
/// amount.
pub(super) fn confirmed_conflict_with_same_recipient(
    open: &OpenWallet<'_>,
    tx: &WalletTx,
) -> Option<Txid> {
    let recipients = |tx: &WalletTx| -> HashSet<PubkeyHash> {
        Effect::of(open, tx).outputs.iter().map(|output| output.hash).collect()
    };
    conflicting_transactions(open.tx_store, tx)
        .find(|rival| {
            rival.status.is_confirmed() && !recipients(rival).is_disjoint(&recipients(tx))
        })
        .map(|rival| rival.txid)
}

/// Returns the idempotency key of a transaction. A fee bump stores no key, so a transaction without
/// one has the key of another version.
pub fn payment_id_of<'a>(
    context: &WalletContext,
    open: &'a OpenWallet<'_>,
    tx: &WalletTx,
) -> Option<&'a str> {
    let keys = open.wallet.payment_ids();
    if let Some(key) = keys.latest_of(open.chain, [tx.txid]) {
        return Some(&key.id);
    }
    let versions = conflicting_transactions(open.tx_store, tx)
        .filter(|original| makes_same_payment(context, open, original, tx))
        .map(|version| version.txid);
    keys.latest_of(open.chain, versions).map(|key| key.id.as_str())
}

/// Returns the other wallet transactions that spend an input of `tx`.
fn conflicting_transactions<'a>(
    store: &'a TxStore,
    tx: &WalletTx,
) -> impl Iterator<Item = Cow<'a, WalletTx>> {
    store.wallet_conflicts(tx).into_iter().filter_map(|txid| store.transaction(&txid))
}

/// Whether `rival` has displaced `tx`: the node has `rival`, or the wallet sends it and not `tx`.
fn supersedes(open: &OpenWallet<'_>, rival: &WalletTx, tx: &WalletTx) -> bool {
    if rival.status.is_confirmed() || rival.status == TxStatus::Mempool {
        return true;
    }
    tx.status != TxStatus::Sent
        && open.tx_store.is_rebroadcast_candidate(&rival.txid)
        && cancelled_by(open.wallet, open.chain, open.tx_store, &rival.txid).is_none()
}

/// Whether `rival`, which conflicts with `original`, makes the same payment.
fn makes_same_payment(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    original: &WalletTx,
    rival: &WalletTx,
) -> bool {
    // A fee bump keeps the tag, so two tags belong to two orders.
    if let Some(original_tag) = original.tagged_lock_time()
        && let Some(rival_tag) = rival.tagged_lock_time()
        && original_tag != rival_tag
    {
        return false;
    }

    let fee_difference = match (original.fee, rival.fee) {
        // With the same fee, this is no fee bump but an equal payment from another copy of the
        // wallet, whose user expects both to arrive.
        (Some(original_fee), Some(rival_fee)) if original_fee == rival_fee => return false,
        (Some(original_fee), Some(rival_fee)) => original_fee.units().abs_diff(rival_fee.units()),
        // If the difference cannot be determined, the amounts must match exactly.
        _ => fee_difference_from_outputs(context, open, original, rival).unwrap_or(0),
    };
    // The recipients may pay the fee, so their amounts may differ by as much as the fees do.
    let tolerance = Amount::from_units(fee_difference).unwrap_or(Amount::ZERO);
    pays_outputs(rival, &Effect::of(open, original).outputs, tolerance)
}

/// Returns the difference between the fees of two transactions with the same inputs, in satoshis. A
/// recipient knows neither fee, but the outputs' totals differ by as much.
fn fee_difference_from_outputs(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    original: &WalletTx,
    rival: &WalletTx,
) -> Option<u64> {
    let read = |tx: &WalletTx| wallet_transaction(context, open, &tx.txid).ok().flatten();
    let (Some(original), Some(rival)) = (read(original), read(rival)) else {
        return None;
    };
    let sorted_inputs =
        |tx: &Transaction| tx.inputs.iter().map(|input| input.previous_output).sorted();
    if !sorted_inputs(&original).eq(sorted_inputs(&rival)) {
        return None;
    }
    Some(output_total(&original).abs_diff(output_total(&rival)))
}

/// Returns the value of a transaction's outputs, in satoshis.
fn output_total(tx: &Transaction) -> u64 {
    tx.outputs.iter().filter_map(|output| output.value.check().ok()).map(Amount::units).sum()
}

/// Whether `tx` has each of the `expected` outputs, with values that differ by at most `tolerance`
/// in total.
fn pays_outputs(tx: &WalletTx, expected: &[Payee], tolerance: Amount) -> bool {
    let outputs = tx.payees.iter().chain(&tx.credits);
    let mut unmatched = outputs.map(|output| (output.hash, output.value.units())).into_group_map();

    // Match each expected output with the nearest value that its address gets, and use each value
    // once.
    let mut total_difference = 0;
    for output in expected {
        let difference = |value: u64| value.abs_diff(output.value.units());
        let Some(values) = unmatched.get_mut(&output.hash) else {
            return false;
        };
        let Some(nearest) = values.iter().position_min_by_key(|value| difference(**value)) else {
            return false;
        };
        total_difference += difference(values.swap_remove(nearest));
    }
    total_difference <= tolerance.units()
}

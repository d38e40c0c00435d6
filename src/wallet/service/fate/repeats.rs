//! The earlier payments that a new one repeats.

use std::collections::HashSet;

use itertools::Itertools;
use quarry_core::primitives::{Amount, PubkeyHash, Transaction, Txid};

use super::{Fate, PaymentState};
use crate::service::active_chain::SETTLED_DEPTH;
use crate::service::{Error, OpenWallet, WalletContext, history};
use crate::{Payee, WalletTx};

fn outputs(tx: &Transaction) -> impl Iterator<Item = (PubkeyHash, Amount)> {
    let outputs = tx.outputs.iter();
    outputs.filter_map(|it| it.script_pubkey.as_p2pkh().zip(it.value.check().ok()))
}

/// Returns the payments that pay an output of `tx`, are neither confirmed nor in the mempool, and
/// could confirm together with `tx`.
fn absent_equals<'a>(open: &'a OpenWallet<'_>, tx: &Transaction) -> Vec<&'a WalletTx> {
    let paid: HashSet<_> = outputs(tx).collect();
    let inputs: HashSet<_> = tx.inputs.iter().map(|it| it.previous_output).collect();
    let is_equal = |earlier: &&WalletTx| {
        let is_paid_again = |it: &Payee| paid.contains(&(it.hash, it.value));
        earlier.payees.iter().any(is_paid_again)
            && !earlier.debits.iter().any(|it| inputs.contains(&it.0))
            && open.tx_store.confirmations(earlier.place) > -i64::from(SETTLED_DEPTH)
    };
    open.tx_store.absent_outgoing().filter(is_equal).collect()
}

/// Returns the oldest waiting payment of `amount` to `recipient` that its owner has not abandoned.
pub(crate) fn waiting_equal(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    recipient: PubkeyHash,
    amount: Amount,
) -> Option<(Txid, Fate)> {
    let is_equal = |earlier: &&WalletTx| {
        let mut outputs = earlier.payees.iter().chain(earlier.credits.iter());
        outputs.any(|it| it.hash == recipient && it.value == amount)
            && !open.tx_store.is_abandoned(&earlier.txid)
    };
    let equals = open.tx_store.absent_outgoing().filter(is_equal);
    equals
        .sorted_by_key(|it| it.seen)
        .map(|it| (it.txid, Fate::of(context, open, it)))
        .find(|(_, fate)| fate.state() == PaymentState::Waiting)
}

/// Returns the earlier payments that may arrive as well as `tx`: those that the wallet still sends, and
/// the last equal payment if that has failed. An older failure has been repeated already.
pub(crate) fn repeated_by(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    tx: &Transaction,
) -> Vec<Txid> {
    let earlier = absent_equals(open, tx);
    let Some(last_absent) = earlier.iter().max_by_key(|it| it.seen) else {
        return Vec::new();
    };
    let paid: HashSet<_> = outputs(tx).collect();
    let sent = open.wallet.outgoing(&open.chain);
    let last = sent.filter(|it| outputs(&it.tx).any(|it| paid.contains(&it))).last();
    // The journal may have dropped an abandoned payment.
    let last = last.filter(|it| it.time >= last_absent.seen).map_or(last_absent.txid, |it| it.txid);
    let is_named = |earlier: &&WalletTx| {
        if earlier.txid != last && open.tx_store.is_abandoned(&earlier.txid) {
            return false;
        }
        match Fate::of(context, open, earlier) {
            Fate::Replaced(_) => false,
            fate => earlier.txid == last || !fate.state().has_failed(),
        }
    };
    earlier.into_iter().filter(is_named).map(|it| it.txid).collect()
}

/// Abandons the lost payments that `tx` makes again, so that the wallet does not pay twice if a reorg
/// makes them valid.
pub(crate) fn abandon_repeated(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
    tx: &Transaction,
) -> Result<(), Error> {
    let is_lost = |it: &&WalletTx| {
        !open.tx_store.is_abandoned(&it.txid)
            && matches!(Fate::of(context, open, it), Fate::Lost(_))
    };
    let lost = absent_equals(open, tx).into_iter().filter(is_lost);
    for txid in lost.map(|it| it.txid).collect_vec() {
        open.tx_store.mark_abandoned(&txid);
        history::save(context, open.wallet, (open.tx_store, open.index))?;
    }
    Ok(())
}

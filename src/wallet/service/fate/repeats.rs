//! Guards against paying twice, by finding the earlier payments that a new one repeats: those that
//! pay the same amount to the same recipient, and are *absent* from both the chain and the mempool.
//! An absent payment may still confirm later.

use std::collections::HashSet;

use itertools::Itertools;
use quarry_core::primitives::{Amount, PubkeyHash, Transaction, Txid};

use super::{Fate, PaymentState};
use crate::service::active_chain::SETTLED_DEPTH;
use crate::service::{Error, OpenWallet, WalletContext, history};
use crate::{Payee, WalletTx};

fn outputs(tx: &Transaction) -> impl Iterator<Item = (PubkeyHash, Amount)> {
    tx.outputs
        .iter()
        .filter_map(|output| output.script_pubkey.as_p2pkh().zip(output.value.check().ok()))
}

/// Returns the payments that pay an output of `tx`, are neither confirmed nor in the mempool, and
/// could confirm together with `tx`.
fn absent_duplicates<'a>(open: &'a OpenWallet<'_>, tx: &Transaction) -> Vec<&'a WalletTx> {
    let paid: HashSet<_> = outputs(tx).collect();
    let inputs: HashSet<_> = tx.inputs.iter().map(|input| input.previous_output).collect();
    let is_duplicate = |earlier: &&WalletTx| {
        let is_paid_again = |payee: &Payee| paid.contains(&(payee.hash, payee.value));
        let conflicts_with_tx = || earlier.debits.iter().any(|(point, _)| inputs.contains(point));
        let has_settled_conflict =
            open.tx_store.confirmations(earlier.status) <= -i64::from(SETTLED_DEPTH);
        earlier.payees.iter().any(is_paid_again) && !conflicts_with_tx() && !has_settled_conflict
    };
    open.tx_store.absent_outgoing().filter(is_duplicate).collect()
}

/// Returns the oldest waiting payment of `amount` to `recipient` that its owner has not abandoned.
pub(crate) fn waiting_duplicate(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    recipient: PubkeyHash,
    amount: Amount,
) -> Option<(Txid, Fate)> {
    let is_duplicate = |earlier: &&WalletTx| {
        let mut outputs = earlier.payees.iter().chain(earlier.credits.iter());
        outputs.any(|output| output.hash == recipient && output.value == amount)
            && !open.tx_store.is_abandoned(&earlier.txid)
    };
    open.tx_store
        .absent_outgoing()
        .filter(is_duplicate)
        .sorted_by_key(|earlier| earlier.seen)
        .map(|earlier| (earlier.txid, Fate::of(context, open, earlier)))
        .find(|(_, fate)| fate.state() == PaymentState::Waiting)
}

/// Returns the earlier equal payments that may confirm in addition to `tx`. These are the ones that
/// the wallet still rebroadcasts, and the most recent one even if it has failed. An older failed
/// payment is left out, because a later payment has already repeated it.
pub(crate) fn repeated_by(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    tx: &Transaction,
) -> Vec<Txid> {
    let duplicates = absent_duplicates(open, tx);
    let Some(last_absent) = duplicates.iter().max_by_key(|earlier| earlier.seen) else {
        return Vec::new();
    };

    let paid: HashSet<_> = outputs(tx).collect();
    let last_in_journal = open
        .wallet
        .outgoing(&open.chain)
        .filter(|sent| outputs(&sent.tx).any(|output| paid.contains(&output)))
        .last();
    // The store may have a later payment, because the journal may have dropped an abandoned one.
    let last_txid = match last_in_journal {
        Some(sent) if sent.time >= last_absent.seen => sent.txid,
        Some(_) | None => last_absent.txid,
    };

    let may_arrive = |earlier: &&WalletTx| {
        let is_last = earlier.txid == last_txid;
        if !is_last && open.tx_store.is_abandoned(&earlier.txid) {
            return false;
        }
        match Fate::of(context, open, earlier) {
            Fate::Replaced(_) => false,
            fate => is_last || !fate.state().has_failed(),
        }
    };
    duplicates.into_iter().filter(may_arrive).map(|earlier| earlier.txid).collect()
}

/// Abandons the lost payments that `tx` makes again, so that the wallet does not pay twice if a
/// reorg makes them valid.
pub(crate) fn abandon_repeated(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
    tx: &Transaction,
) -> Result<(), Error> {
    let is_lost = |earlier: &&WalletTx| {
        !open.tx_store.is_abandoned(&earlier.txid)
            && matches!(Fate::of(context, open, earlier), Fate::Lost(_))
    };
    let duplicates = absent_duplicates(open, tx);
    let lost: Vec<Txid> =
        duplicates.into_iter().filter(is_lost).map(|earlier| earlier.txid).collect();
    for txid in lost {
        open.tx_store.mark_abandoned(&txid);
        history::save(context, open.wallet, open.tx_store, open.index)?;
    }
    Ok(())
}

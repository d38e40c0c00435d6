//! What has become of a payment: its state and the reason, in the words that its owner reads.

use std::collections::HashSet;

use itertools::Itertools;
use quarry_core::primitives::{Amount, PubkeyHash, Transaction, Txid};
use quarry_core::util::log;

use super::context::WalletContext;
use super::error::Error;
use super::history;
use super::loaded::OpenWallet;
use crate::wallet::{MissingAncestor, Payee, TxStatus, WalletTx};

/// Confirmations below which a block is often replaced on a network with short blocks.
pub(crate) const SHALLOW_DEPTH: u32 = 6;
/// Confirmations from which a block is not expected to be replaced.
pub(super) const SETTLED_DEPTH: u32 = 100;
/// After a start, the losses of payments from this many seconds before the tip are logged, because
/// they may have happened while the node was stopped.
const RECENT_SECONDS: u64 = 24 * 3600;
/// More losses at once are logged as their number.
const MAX_LOGGED: usize = 5;

/// The state of a payment. No state is final, because a reorg of any depth is possible.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Confirmed,
    InMempool,
    /// The wallet broadcasts it once the mempool accepts it.
    Inactive,
    /// The chain is older than the coins that it spends.
    NotDownloaded,
    /// An unconfirmed transaction spends the same coins.
    Contested,
    /// It is a receipt that has left the mempool or the chain.
    Dropped,
    /// This transaction makes the same payment with another fee.
    Replaced(Txid),
    Lost(Loss),
}

/// Why a payment cannot confirm on the active chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The block at this height spends an input of it or of an ancestor.
    Conflict(u32),
    /// The node has disconnected the block of a reward that it descends from.
    RewardErased,
    /// The chain has passed the time of an ancestor, without having it.
    Missing(MissingAncestor),
    Abandoned,
}

impl Fate {
    pub(crate) fn of(context: &WalletContext, open: &OpenWallet<'_>, tx: &WalletTx) -> Self {
        match (tx.place, open.tx_store.missing_ancestor(&tx.txid)) {
            (TxStatus::Block { .. }, _) => Self::Confirmed,
            (TxStatus::Mempool, _) => Self::InMempool,
            (TxStatus::Conflicted { with }, _) => match (replacement(context, open, tx), with) {
                (Some(txid), _) => Self::Replaced(txid),
                (None, Some((_, height))) => Self::Lost(Loss::Conflict(height)),
                (None, None) => Self::Contested,
            },
            (_, Some((missing, true))) if missing.is_reward => Self::Lost(Loss::RewardErased),
            (_, Some((missing, false))) if has_passed(context, open, missing.seen) => {
                Self::Lost(Loss::Missing(missing))
            }
            (_, Some((_, false))) => Self::NotDownloaded,
            (TxStatus::Abandoned, _) => Self::Lost(Loss::Abandoned),
            (TxStatus::Sent, _) if tx.is_outgoing() => Self::Inactive,
            (TxStatus::Sent, _) => Self::Dropped,
        }
    }

    /// Explains a state other than confirmed or in the mempool.
    pub(crate) fn reason(self) -> Option<String> {
        let reason = match self {
            Self::Confirmed | Self::InMempool => return None,
            Self::Inactive => {
                "the mempool does not accept it yet, for its lock time, its fee or its ancestors; \
                 the node keeps trying"
            }
            Self::NotDownloaded => "this node's chain does not have the coins that it spends yet",
            Self::Contested => "another unconfirmed transaction spends the same coins",
            Self::Dropped => "it is neither in this node's chain nor in its mempool",
            Self::Replaced(txid) => {
                return Some(format!("{txid} makes the same payment with another fee"));
            }
            Self::Lost(Loss::Conflict(height)) => {
                return Some(format!(
                    "another transaction, in block {height}, has spent the coins that it needs"
                ));
            }
            Self::Lost(Loss::Missing(ancestor)) if !ancestor.is_reward => {
                "its coins come from a payment to this wallet that the active chain does not have"
            }
            Self::Lost(Loss::RewardErased | Loss::Missing(_)) => {
                "its coins come from the reward of a block that another branch has replaced"
            }
            Self::Lost(Loss::Abandoned) => {
                "it was abandoned, by `abandontransaction` or while a reorg had erased its coins"
            }
        };
        Some(reason.to_owned())
    }
}

/// Whether the wallet has seen all known blocks, and the last one is not older than `time`.
fn has_passed(context: &WalletContext, open: &OpenWallet<'_>, time: u64) -> bool {
    !(context.lacks_blocks)(context.reader())
        && context.reader().tip().height <= open.tx_store.tip().1
        && tip_time(context, open) >= time
}

fn tip_time(context: &WalletContext, open: &OpenWallet<'_>) -> u64 {
    let tip = context.reader().header_info(&open.tx_store.tip().0);
    tip.map_or(0, |tip| tip.header.time.into())
}

/// Finds the confirmed or mempool transaction that is another version of a conflicted one.
fn replacement(context: &WalletContext, open: &OpenWallet<'_>, tx: &WalletTx) -> Option<Txid> {
    let effect = |tx: &WalletTx| {
        let paid = if tx.is_outgoing() {
            &tx.payees
        } else {
            &tx.credits
        };
        let paid = paid.iter().map(|it| (it.hash, it.value));
        paid.sorted().collect::<Vec<_>>()
    };
    let chain = context.spec().chain_id();
    let sent = open.wallet.outgoing_payment(&chain, &tx.txid);
    let is_linked = |txid| sent.is_some_and(|it| [it.replaces, it.replaced_by].contains(&txid));
    let is_version = |other: &WalletTx| {
        let is_live = other.place.is_confirmed() || other.place == TxStatus::Mempool;
        // With the same fee, it is an equal payment from another copy of the wallet.
        let is_bump = effect(other) == effect(tx) && (tx.fee.is_none() || other.fee != tx.fee);
        is_live && (is_bump || is_linked(Some(other.txid)))
    };
    let mut rivals = open.tx_store.wallet_conflicts(tx).into_iter();
    rivals.find(|txid| (open.tx_store.transaction(txid)).is_some_and(|it| is_version(&it)))
}

/// Returns the earlier payments that `tx` repeats: they pay an equal output, are neither confirmed
/// nor in the mempool, and could confirm together with `tx`.
pub(crate) fn repeated_by(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    tx: &Transaction,
) -> Vec<(Txid, Fate)> {
    let outputs = tx.outputs.iter();
    let outputs = outputs.filter_map(|it| it.script_pubkey.as_p2pkh().zip(it.value.check().ok()));
    let outputs: HashSet<(PubkeyHash, Amount)> = outputs.collect();
    let inputs: HashSet<_> = tx.inputs.iter().map(|it| it.previous_output).collect();
    let is_repeated = |earlier: &&WalletTx| {
        let is_paid_again = |it: &Payee| outputs.contains(&(it.hash, it.value));
        earlier.payees.iter().any(is_paid_again)
            && !earlier.debits.iter().any(|it| inputs.contains(&it.0))
            && open.tx_store.confirmations(earlier.place) > -i64::from(SETTLED_DEPTH)
    };
    let earlier = open.tx_store.absent_outgoing().filter(is_repeated);
    let earlier = earlier.map(|it| (it.txid, Fate::of(context, open, it)));
    earlier
        .filter(|it| !matches!(it.1, Fate::Replaced(_)))
        .collect()
}

/// Abandons the lost payments that `tx` makes again, so that the wallet does not pay twice if a reorg
/// makes them valid.
pub(super) fn abandon_repeated(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
    tx: &Transaction,
) -> Result<(), Error> {
    for (txid, fate) in repeated_by(context, open, tx) {
        if matches!(fate, Fate::Lost(_)) {
            open.tx_store.mark_abandoned(&txid);
            history::save(context, open.wallet, (open.tx_store, open.index))?;
        }
    }
    Ok(())
}

/// Logs each loss of a payment once.
#[derive(Debug, Default)]
pub(super) struct LossLog {
    /// The payments that need no further line, or `None` before the first update.
    known: Option<HashSet<Txid>>,
}

impl LossLog {
    /// Logs the new losses. A new node may mine before it meets its network, so a payment whose coins
    /// are merely missing is logged only by an update that `is_periodic`.
    pub(super) fn update(
        &mut self,
        context: &WalletContext,
        open: &OpenWallet<'_>,
        wallet: &str,
        is_periodic: bool,
    ) {
        let is_first = self.known.is_none();
        let before = self.known.take().unwrap_or_default();
        let known = self.known.insert(HashSet::new());
        let is_old = |tx: &WalletTx| tx.seen + RECENT_SECONDS < tip_time(context, open);
        let mut lost = Vec::new();
        for tx in open.tx_store.absent_outgoing() {
            if !before.contains(&tx.txid) && !tx.payees.is_empty() {
                match Fate::of(context, open, tx) {
                    Fate::Lost(_) if is_first && is_old(tx) => {}
                    Fate::Lost(Loss::Missing(_)) if !is_periodic => continue,
                    Fate::Lost(Loss::Abandoned) => {}
                    Fate::Replaced(_) if tx.place.conflicting_block().is_some() => {}
                    fate @ Fate::Lost(_) => lost.push((tx, fate.reason().unwrap_or_default())),
                    _ => continue,
                }
            }
            known.insert(tx.txid);
        }
        for (tx, reason) in lost.iter().take(MAX_LOGGED) {
            let (txid, amount) = (tx.txid, total(&tx.payees));
            log::warn!(wallet, %txid, "your payment of {amount} is lost: {reason}");
        }
        if lost.len() > MAX_LOGGED {
            let all = lost.len();
            log::warn!(
                wallet,
                "{all} of your payments are lost; the command `wallet history` lists them"
            );
        }
    }
}

/// The value of some outputs of one valid transaction.
pub(crate) fn total<'a>(outputs: impl IntoIterator<Item = &'a Payee>) -> Amount {
    Amount::checked_sum(outputs.into_iter().map(|it| it.value)).unwrap_or(Amount::MAX)
}

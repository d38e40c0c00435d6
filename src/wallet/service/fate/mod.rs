//! Decides a payment's *fate*: whether it has confirmed, still can, or is lost, and why. The texts
//! that explain this to users are here too, so that all interfaces agree.
//!
//! A *reward* is a coinbase transaction. It is *erased* if a reorg has disconnected its block.

mod changes;
mod cursor;
mod effect;
mod erased;
mod events;
mod repeats;
mod versions;

use std::fmt;

pub use changes::ChangeLog;
pub use cursor::Since;
pub use effect::{Direction, Effect, received_by_address};
pub(super) use erased::ErasedRewards;
pub use events::PaymentEvent;
pub(super) use events::Reporter;
use quarry_core::primitives::Txid;
pub(super) use repeats::abandon_repeated;
pub(super) use repeats::{repeated_by, waiting_duplicate};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
pub(super) use versions::cancelled_by;
pub use versions::payment_id_of;

use super::context::WalletContext;
use super::open::OpenWallet;
use crate::{MissingAncestor, TxStatus, WalletTx};

/// Confirmations below which a block is often replaced on a network with short blocks.
pub(crate) const SHALLOW_DEPTH: u32 = 6;

/// The states that `docs/wallet.md` describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs)]
pub enum PaymentState {
    Confirmed,
    Pending,
    Waiting,
    Dropped,
    Replaced,
    Lost,
}

impl PaymentState {
    /// Returns the words that follow "the payment is".
    pub fn describe(self, reason: Option<&str>) -> String {
        let name = match self {
            Self::Confirmed => "confirmed",
            Self::Pending => "pending",
            Self::Waiting => "waiting",
            Self::Dropped => "dropped",
            Self::Replaced => "replaced",
            Self::Lost => "lost",
        };
        match reason {
            Some(reason) => format!("{name}, because {reason}"),
            None => name.to_owned(),
        }
    }

    /// Whether this node will do nothing more to deliver the payment.
    pub const fn has_failed(self) -> bool {
        matches!(self, Self::Dropped | Self::Lost)
    }
}

/// The state of a payment with its cause. No state is final, because a reorg of any depth is
/// possible.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// The active chain has it.
    Confirmed,
    /// The mempool has it.
    InMempool,
    /// The wallet broadcasts it once the mempool accepts it.
    Inactive,
    /// The node lacks an ancestor, and does not know why.
    Missing(MissingAncestor),
    /// An unconfirmed transaction spends the same coins.
    Contested,
    /// It is an incoming payment that has left the mempool or the chain.
    Dropped,
    /// The wallet no longer broadcasts it, although it may be valid.
    Abandoned,
    /// The owner has replaced it with this other payment, which has failed.
    Cancelled(Txid),
    /// This transaction makes the same payment with another fee.
    Replaced(Txid),
    /// The node has evidence that it cannot arrive.
    Lost(Loss),
}

/// The evidence that a payment cannot confirm without a reorg.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// A block spends an input of the payment or of an ancestor.
    Conflict {
        /// The height of that block.
        height: u32,
        /// The conflicting transaction, if it pays one of the same recipients.
        lookalike: Option<Txid>,
    },
    /// The payment descends from a reward whose block was disconnected.
    RewardErased,
}

impl Fate {
    /// Decides what has become of a transaction. Several causes can apply at once, so they are
    /// tested in order: a replacement, then evidence of a loss, and then the reasons for being
    /// inactive.
    pub fn of(context: &WalletContext, open: &OpenWallet<'_>, tx: &WalletTx) -> Self {
        match tx.status {
            TxStatus::Block { .. } => return Self::Confirmed,
            TxStatus::Mempool => return Self::InMempool,
            TxStatus::Sent | TxStatus::Abandoned | TxStatus::Conflicted { .. } => {}
        }
        if let Some(txid) = versions::replacement(context, open, tx) {
            return Self::Replaced(txid);
        }
        if let Some((_, height)) = tx.status.conflicting_block() {
            let lookalike = versions::confirmed_conflict_with_same_recipient(open, tx);
            return Self::Lost(Loss::Conflict { height, lookalike });
        }

        let store = &*open.tx_store;
        let missing = store.missing_ancestor(&tx.txid);
        let is_erased = |txid| comes_from_erased_reward(context, open, txid);
        if missing.is_some_and(|ancestor| is_erased(ancestor.txid))
            || (tx.has_foreign_inputs() && is_erased(tx.txid))
        {
            return Self::Lost(Loss::RewardErased);
        }

        if matches!(tx.status, TxStatus::Conflicted { .. }) {
            return Self::Contested;
        }
        if let Some(ancestor) = missing
            && !store.is_abandoned(&tx.txid)
        {
            return Self::Missing(ancestor);
        }
        if !tx.is_outgoing() {
            return Self::Dropped;
        }
        if tx.status == TxStatus::Abandoned {
            return Self::Abandoned;
        }
        let has_failed = |txid| !store.status(&txid).is_some_and(|status| status.reserves_inputs());
        match cancelled_by(open.wallet, open.chain, store, &tx.txid) {
            Some(replacement) if has_failed(replacement) => Self::Cancelled(replacement),
            Some(_) | None => Self::Inactive,
        }
    }

    /// The state that users see, without its cause.
    pub const fn state(self) -> PaymentState {
        match self {
            Self::Confirmed => PaymentState::Confirmed,
            Self::InMempool => PaymentState::Pending,
            Self::Inactive | Self::Missing(_) | Self::Contested => PaymentState::Waiting,
            Self::Dropped | Self::Abandoned | Self::Cancelled(_) => PaymentState::Dropped,
            Self::Replaced(_) => PaymentState::Replaced,
            Self::Lost(_) => PaymentState::Lost,
        }
    }

    /// The transaction that has taken this one's place.
    pub const fn replaced_by(self) -> Option<Txid> {
        match self {
            Self::Replaced(txid) => Some(txid),
            _ => None,
        }
    }

    /// Explains a state other than confirmed or in the mempool.
    pub fn reason(self) -> Option<String> {
        let reason: &str = match self {
            Self::Confirmed | Self::InMempool => return None,
            Self::Inactive => {
                "the mempool does not accept it yet, for its lock time, its fee or its ancestors; \
                 the node keeps trying"
            }
            Self::Missing(MissingAncestor { is_reward, txid, .. }) => &format!(
                "its coins come from the {} {txid}, which this node's chain does not have",
                if is_reward { "reward" } else { "payment" }
            ),
            Self::Contested => "another unconfirmed transaction spends the same coins",
            Self::Dropped => "it is neither in this node's chain nor in its mempool",
            Self::Abandoned => {
                "it was abandoned, by `abandontransaction`, by `reset`, by the restore of a snapshot \
                 or while it was lost; this wallet no longer sends it, but another node that has it \
                 may still confirm it"
            }
            Self::Cancelled(txid) => &format!(
                "you have replaced it with {txid}; this wallet no longer sends it, but another node \
                 that has it may still confirm it"
            ),
            Self::Replaced(txid) => &format!("{txid} makes the same payment with another fee"),
            Self::Lost(Loss::Conflict { height, lookalike: None }) => &format!(
                "another transaction, in block {height}, has spent the coins that it needs"
            ),
            Self::Lost(Loss::Conflict { height, lookalike: Some(txid) }) => &format!(
                "another transaction, in block {height}, has spent the coins that it needs; that \
                 transaction, {txid}, pays the same recipient"
            ),
            Self::Lost(Loss::RewardErased) => {
                "its coins come from the reward of a block that another branch has replaced"
            }
        };
        Some(reason.to_owned())
    }
}

impl fmt::Display for Fate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.state().describe(self.reason().as_deref()))
    }
}

/// Whether the transaction `txid` is a reward that a reorg has erased, or descends from one.
fn comes_from_erased_reward(context: &WalletContext, open: &OpenWallet<'_>, txid: Txid) -> bool {
    let tx = open.tx_store.unconfirmed_tx(&txid);
    if let Some(tx) = &tx
        && tx.is_coinbase()
    {
        return erased::is_erased_reward(context.reader(), tx);
    }
    let parents = tx.iter().flat_map(|tx| &tx.inputs).map(|input| input.previous_output.txid);
    parents.chain([txid]).any(|txid| open.erased.borrow_mut().contains(context.reader(), &txid))
}

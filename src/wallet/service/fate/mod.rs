//! What has become of a payment. Only this module decides that, and has the words for it.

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
pub(crate) use repeats::{repeated_by, waiting_equal};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
pub(super) use versions::cancelled_by;
pub use versions::id_of;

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
        reason.map_or_else(|| name.to_owned(), |it| format!("{name}, because {it}"))
    }

    /// Whether this node will do nothing more to deliver the payment.
    pub const fn has_failed(self) -> bool {
        matches!(self, Self::Dropped | Self::Lost)
    }
}

/// The state of a payment with its cause. No state is final, because a reorg of any depth is possible.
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
    /// It is a receipt that has left the mempool or the chain.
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
    /// The block at this height spends an input of it or of an ancestor.
    /// The transaction that does so is named if it pays one of the same recipients.
    Conflict(u32, Option<Txid>),
    /// The block of a reward that it descends from was disconnected.
    RewardErased,
}

impl Fate {
    /// Decides what has become of a transaction.
    pub fn of(context: &WalletContext, open: &OpenWallet<'_>, tx: &WalletTx) -> Self {
        match tx.place {
            TxStatus::Block { .. } => return Self::Confirmed,
            TxStatus::Mempool => return Self::InMempool,
            TxStatus::Sent | TxStatus::Abandoned | TxStatus::Conflicted { .. } => {}
        }
        if let Some(txid) = versions::replacement(context, open, tx) {
            return Self::Replaced(txid);
        }
        let is_erased = |txid: Txid| {
            let tx = open.tx_store.unconfirmed_tx(&txid);
            if let Some(reward) = tx.as_ref().filter(|it| it.is_coinbase()) {
                return erased::is_erased_reward(context.reader(), reward);
            }
            let inputs = tx.iter().flat_map(|tx| &tx.inputs);
            let mut txids = inputs.map(|it| it.previous_output.txid).chain([txid]);
            txids.any(|it| open.erased.borrow_mut().contains(context.reader(), &it))
        };
        let erased = Self::Lost(Loss::RewardErased);
        match (tx.place, open.tx_store.missing_ancestor(&tx.txid)) {
            (TxStatus::Conflicted { with: Some(block) }, _) => {
                Self::Lost(Loss::Conflict(block.1, versions::similar(open, tx)))
            }
            (_, Some((missing, _))) if is_erased(missing.txid) => erased,
            _ if tx.fee.is_none() && is_erased(tx.txid) => erased,
            (TxStatus::Conflicted { .. }, _) => Self::Contested,
            (_, Some((missing, false))) => Self::Missing(missing),
            _ if !tx.is_outgoing() => Self::Dropped,
            (TxStatus::Abandoned, _) => Self::Abandoned,
            _ => cancelled_by(open.wallet, open.chain, open.tx_store, &tx.txid)
                .filter(|by| !open.tx_store.status(by).is_some_and(|it| it.reserves_inputs()))
                .map_or(Self::Inactive, Self::Cancelled),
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
            Self::Lost(Loss::Conflict(height, None)) => &format!(
                "another transaction, in block {height}, has spent the coins that it needs"
            ),
            Self::Lost(Loss::Conflict(height, Some(txid))) => &format!(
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

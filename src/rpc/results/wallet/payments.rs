//! Results of the methods that report what has become of each payment.

use quarry_core::primitives::Txid;
pub use quarry_wallet::service::fate::{Direction, PaymentState};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::results::DecimalAmount;
use crate::results::fields::nullable;

/// The wallet's latest payments, and the totals of its block rewards.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListPayments {
    /// The payments, oldest first.
    pub payments: Vec<PaymentEntry>,
    /// The number of older payments that `count` leaves out.
    pub omitted: usize,
    /// The totals of the wallet's block rewards. All are 0 if the call has an `id`.
    pub rewards: RewardTotals,
}

/// The payments that have changed since a cursor.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListPaymentChanges {
    /// The changed payments, in their current state.
    pub payments: Vec<PaymentEntry>,
    /// The cursor for the next call.
    pub cursor: String,
    /// True if a payment seems to have failed, and all changes are held back until the node has its
    /// peers' blocks.
    pub syncing: bool,
}

/// A payment of the wallet.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PaymentEntry {
    /// The transaction id.
    pub txid: Txid,
    /// Whether the wallet pays others, is paid, or pays only itself.
    pub direction: Direction,
    /// The address of each output that makes up the payment, without the change.
    pub addresses: Vec<String>,
    /// The amount paid, in coins. If others have added inputs, this is the net amount.
    pub amount: DecimalAmount,
    /// Each address of the wallet that the transaction pays, apart from change, whatever the
    /// direction.
    pub received: Vec<ReceivedAmount>,
    /// The fee in coins, or null unless all inputs are the wallet's.
    #[serde(deserialize_with = "nullable")]
    pub fee: Option<DecimalAmount>,
    /// When the wallet first saw the transaction, in Unix seconds. If that was in a block, this is
    /// the block's timestamp.
    pub time: u64,
    /// The transaction's confirmations, or 0 if it is not in the active chain.
    pub confirmations: u32,
    /// What has become of the payment. It is `confirmed` in the active chain, `pending` in the
    /// mempool, `waiting` while the node keeps trying, `dropped` if this node does not send it,
    /// `replaced` by a fee bump, or `lost` if it cannot confirm without a reorg.
    pub state: PaymentState,
    /// Why the payment is waiting, dropped, replaced or lost. Null if it is confirmed or pending.
    #[serde(deserialize_with = "nullable")]
    pub reason: Option<String>,
    /// The id of the transaction that makes this payment with another fee. Present if the state is
    /// `replaced`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<Txid>,
    /// The idempotency key. Present if the wallet sent the payment with one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
}

impl PaymentEntry {
    /// Describes the state and its reason, in words that complete the sentence "the payment is …".
    pub fn describe_state(&self) -> String {
        self.state.describe(self.reason.as_deref())
    }
}

/// What a payment pays to one address of the wallet, apart from change.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ReceivedAmount {
    /// The wallet's address.
    pub address: String,
    /// The amount that the address receives, in coins.
    pub amount: DecimalAmount,
    /// The address's label, or an empty string if it has none.
    pub label: String,
}

/// A wallet's block rewards in the active chain, and those outside it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RewardTotals {
    /// The number of rewards in the active chain.
    pub count: usize,
    /// The value of the rewards in the active chain, in coins.
    pub amount: DecimalAmount,
    /// The number of rewards that the active chain does not have.
    pub lost_count: usize,
    /// The value of the rewards that the active chain does not have, in coins.
    pub lost_amount: DecimalAmount,
}

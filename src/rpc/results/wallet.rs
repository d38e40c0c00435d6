//! Results of the wallet methods.

use quarry_core::primitives::{Amount, Txid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::blockchain::BlockId;
use super::fields::{DecimalAmount, nullable};
pub use quarry_wallet::service::fate::{Direction, PaymentState};

/// The result of `getaddressbalance`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetAddressBalance {
    pub address: String,
    pub balance: DecimalAmount,
    pub spendable: DecimalAmount,
    pub immature: DecimalAmount,
    pub pending: DecimalAmount,
    pub being_spent: DecimalAmount,
    /// The number of confirmed transactions that involve the address.
    pub transactions: usize,
}

/// The result of `getbalances`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetBalances {
    pub mine: WalletBalances,
    pub lastprocessedblock: BlockId,
}

/// The `mine` object of `getbalances`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct WalletBalances {
    pub trusted: DecimalAmount,
    pub untrusted_pending: DecimalAmount,
    pub immature: DecimalAmount,
    pub(crate) nonmempool: DecimalAmount,
}

/// The result of `sendfrom`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SendFrom {
    pub txid: Txid,
    pub fee: DecimalAmount,
    pub change: DecimalAmount,
    pub earlier: Vec<Txid>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shallow_origin: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repeated: Option<bool>,
}

/// The result of `getwalletbalance`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetWalletBalance {
    pub balance: DecimalAmount,
    pub spendable: DecimalAmount,
    pub immature: DecimalAmount,
    pub being_spent: DecimalAmount,
    pub reserved: DecimalAmount,
    pub locked: DecimalAmount,
    pub pending: DecimalAmount,
    pub available: DecimalAmount,
    pub reserved_by: Vec<Txid>,
}

impl From<GetAddressBalance> for GetWalletBalance {
    /// Without a wallet, nothing is reserved or locked, and no unconfirmed output is known as
    /// change.
    fn from(address: GetAddressBalance) -> Self {
        Self {
            balance: address.balance,
            spendable: address.spendable,
            immature: address.immature,
            being_spent: address.being_spent,
            reserved: DecimalAmount(Amount::ZERO),
            locked: DecimalAmount(Amount::ZERO),
            pending: address.pending,
            available: address.spendable,
            reserved_by: Vec::new(),
        }
    }
}

/// The result of `listpayments`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListPayments {
    pub payments: Vec<PaymentEntry>,
    /// The number of older payments.
    pub omitted: usize,
    pub rewards: RewardTotals,
}

/// The result of `listpaymentchanges`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListPaymentChanges {
    pub payments: Vec<PaymentEntry>,
    pub cursor: String,
    /// Whether the changes are held back until the node has its peers' blocks.
    pub syncing: bool,
}

/// A payment in the result of `listpayments`, and the result of `getpayment`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PaymentEntry {
    pub txid: Txid,
    pub direction: Direction,
    pub addresses: Vec<String>,
    pub amount: DecimalAmount,
    pub received: Vec<ReceivedAmount>,
    #[serde(deserialize_with = "nullable")]
    pub fee: Option<DecimalAmount>,
    pub time: u64,
    pub confirmations: u32,
    pub state: PaymentState,
    #[serde(deserialize_with = "nullable")]
    pub reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<Txid>,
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
    pub address: String,
    pub amount: DecimalAmount,
    /// Empty if the address has none.
    pub label: String,
}

/// A wallet's rewards in the active chain, and those outside it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RewardTotals {
    pub count: usize,
    pub amount: DecimalAmount,
    pub lost_count: usize,
    pub lost_amount: DecimalAmount,
}

/// The result of `mergeoutputs`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MergeOutputs {
    #[serde(deserialize_with = "nullable")]
    pub txid: Option<Txid>,
    pub inputs: usize,
    pub fee: DecimalAmount,
    pub complete: bool,
}

/// One element of the result of `listunspent`, as clients read it. A wallet may have 100,000 coins,
/// so the handler writes the text directly and formats the keys of each address only once. A test
/// checks that both have the same JSON form.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UnspentEntry {
    pub txid: Txid,
    pub vout: u32,
    pub address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    #[serde(rename = "scriptPubKey")]
    pub script_pubkey: String,
    pub spendable: bool,
    pub(crate) solvable: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) desc: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) parent_descs: Option<Vec<String>>,
    pub amount: DecimalAmount,
    pub confirmations: u32,
    pub(crate) safe: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<u32>,
    /// Present, like the next two keys, if the transaction is in the mempool.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ancestorcount: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ancestorsize: Option<u64>,
    /// In satoshis.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ancestorfees: Option<i128>,
}

//! Results of the wallet methods.

use quarry_core::primitives::Txid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::blockchain::BlockId;
use super::fields::DecimalAmount;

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
    /// Releases up to 538b58e lack this key.
    pub(crate) nonmempool: Option<DecimalAmount>,
}

/// The result of `sendfrom`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SendFrom {
    pub txid: Txid,
    pub fee: DecimalAmount,
    pub change: DecimalAmount,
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
    /// Present, like the next two keys, if the transaction is in the mempool.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ancestorcount: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ancestorsize: Option<u64>,
    /// In satoshis.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ancestorfees: Option<i128>,
}

//! Results of the wallet methods.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::primitives::Txid;

use super::blockchain::BlockId;
use super::fields::DecimalAmount;

/// The result of `getaddressbalance`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct GetAddressBalance {
    pub(crate) address: String,
    pub(crate) balance: DecimalAmount,
    pub(crate) spendable: DecimalAmount,
    pub(crate) immature: DecimalAmount,
    pub(crate) pending: DecimalAmount,
    pub(crate) being_spent: DecimalAmount,
    /// The number of confirmed transactions that involve the address.
    pub(crate) transactions: usize,
}

/// The result of `getbalances`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct GetBalances {
    pub(crate) mine: WalletBalances,
    pub(crate) lastprocessedblock: BlockId,
}

/// The `mine` object of `getbalances`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct WalletBalances {
    pub(crate) trusted: DecimalAmount,
    pub(crate) untrusted_pending: DecimalAmount,
    pub(crate) immature: DecimalAmount,
    /// Releases up to 538b58e lack this key.
    pub(crate) nonmempool: Option<DecimalAmount>,
}

/// The result of `sendfrom`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SendFrom {
    pub(crate) txid: Txid,
    pub(crate) fee: DecimalAmount,
    pub(crate) change: DecimalAmount,
}

/// One element of the result of `listunspent`, as clients read it. A wallet may have 100,000 coins,
/// so the handler writes the text directly and formats the keys of each address only once. A test
/// checks that both have the same JSON form.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct UnspentEntry {
    pub(crate) txid: Txid,
    pub(crate) vout: u32,
    pub(crate) address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) label: Option<String>,
    #[serde(rename = "scriptPubKey")]
    pub(crate) script_pubkey: String,
    pub(crate) spendable: bool,
    pub(crate) solvable: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) desc: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) parent_descs: Option<Vec<String>>,
    pub(crate) amount: DecimalAmount,
    pub(crate) confirmations: u32,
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

//! Results that describe the mempool.

use quarry_core::primitives::{BlockHash, Txid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::fields::DecimalAmount;

/// The result of `getmempoolinfo`. Fee rates are per 1,000 bytes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetMempoolInfo {
    pub loaded: bool,
    /// The number of transactions.
    pub size: usize,
    pub(crate) bytes: u64,
    pub(crate) usage: u64,
    pub(crate) total_fee: DecimalAmount,
    pub(crate) maxmempool: u64,
    pub(crate) mempoolminfee: DecimalAmount,
    pub(crate) minrelaytxfee: DecimalAmount,
    pub(crate) incrementalrelayfee: DecimalAmount,
    pub(crate) unbroadcastcount: usize,
    pub(crate) permitbaremultisig: bool,
    pub(crate) maxdatacarriersize: u64,
    pub(crate) fullrbf: bool,
}

/// One element of the result of `gettxspendingprevout`: an output and the transaction that spends it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SpenderEntry {
    pub txid: Txid,
    pub vout: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spendingtxid: Option<Txid>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) spendingtx: Option<String>,
    /// Present if the spending transaction is confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blockhash: Option<BlockHash>,
}

/// One element of the result of `testmempoolaccept`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MempoolAcceptEntry {
    pub txid: Txid,
    pub(crate) wtxid: Txid,
    /// Absent if the transaction was not tested, because the package or an earlier one is invalid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) allowed: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vsize: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fees: Option<EffectiveFees>,
    #[serde(rename = "reject-reason", skip_serializing_if = "Option::is_none")]
    pub reject_reason: Option<String>,
    #[serde(rename = "reject-details", skip_serializing_if = "Option::is_none")]
    pub(crate) reject_details: Option<String>,
    #[serde(rename = "package-error", skip_serializing_if = "Option::is_none")]
    pub(crate) package_error: Option<String>,
}

impl MempoolAcceptEntry {
    /// The entry of a transaction that was not tested.
    pub(crate) const fn untested(txid: Txid) -> Self {
        Self {
            txid,
            wtxid: txid,
            allowed: None,
            vsize: None,
            fees: None,
            reject_reason: None,
            reject_details: None,
            package_error: None,
        }
    }
}

/// The fee of a transaction, and the fee rate at which the mempool accepts it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct EffectiveFees {
    pub(crate) base: DecimalAmount,
    #[serde(rename = "effective-feerate")]
    pub(crate) effective_feerate: DecimalAmount,
    /// The transactions whose fees and sizes make up that rate.
    #[serde(rename = "effective-includes")]
    pub(crate) effective_includes: Vec<Txid>,
}

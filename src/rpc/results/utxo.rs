//! Results of queries of the UTXO set.

use quarry_core::primitives::{BlockHash, Txid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::fields::{DecimalAmount, nullable};
use super::transaction::ScriptPubKey;

/// The result of `gettxout` for an unspent output. For any other output the result is null.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetTxOut {
    pub(crate) bestblock: BlockHash,
    pub confirmations: u64,
    pub value: DecimalAmount,
    #[serde(rename = "scriptPubKey")]
    pub script_pubkey: ScriptPubKey,
    pub coinbase: bool,
}

/// The result of the `start` action of `scantxoutset`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScanTxOutSet {
    pub(crate) success: bool,
    /// The size of the whole UTXO set.
    pub(crate) txouts: u64,
    pub height: u32,
    pub(crate) bestblock: BlockHash,
    pub unspents: Vec<ScannedUtxo>,
    pub(crate) total_amount: DecimalAmount,
}

/// A UTXO that `scantxoutset` has found.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScannedUtxo {
    pub txid: Txid,
    pub vout: u32,
    #[serde(rename = "scriptPubKey")]
    pub script_pubkey: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) desc: Option<String>,
    pub amount: DecimalAmount,
    pub coinbase: bool,
    pub height: u32,
    /// Null if a reorg has removed the block during the scan.
    #[serde(deserialize_with = "nullable")]
    pub blockhash: Option<BlockHash>,
    pub confirmations: u64,
}

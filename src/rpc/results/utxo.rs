//! Results of queries of the UTXO set.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::primitives::{BlockHash, Txid};

use super::fields::{DecimalAmount, nullable};
use super::transaction::ScriptPubKey;

/// The result of `gettxout` for an unspent output. For any other output the result is null.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct GetTxOut {
    pub(crate) bestblock: BlockHash,
    pub(crate) confirmations: u64,
    pub(crate) value: DecimalAmount,
    #[serde(rename = "scriptPubKey")]
    pub(crate) script_pubkey: ScriptPubKey,
    pub(crate) coinbase: bool,
}

/// The result of the `start` action of `scantxoutset`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ScanTxOutSet {
    pub(crate) success: bool,
    /// The size of the whole UTXO set.
    pub(crate) txouts: u64,
    pub(crate) height: u32,
    pub(crate) bestblock: BlockHash,
    pub(crate) unspents: Vec<ScannedUtxo>,
    pub(crate) total_amount: DecimalAmount,
}

/// A UTXO that `scantxoutset` has found.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ScannedUtxo {
    pub(crate) txid: Txid,
    pub(crate) vout: u32,
    #[serde(rename = "scriptPubKey")]
    pub(crate) script_pubkey: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) desc: Option<String>,
    pub(crate) amount: DecimalAmount,
    pub(crate) coinbase: bool,
    pub(crate) height: u32,
    /// Null if a reorg has removed the block during the scan.
    #[serde(deserialize_with = "nullable")]
    pub(crate) blockhash: Option<BlockHash>,
    pub(crate) confirmations: u64,
}

//! Results of queries of the UTXO set, and Merkle inclusion proofs.

use quarry_core::primitives::{BlockHash, Txid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::results::fields::nullable;
use crate::results::{DecimalAmount, ScriptPubKey};

/// The unspent output, or null if the output is spent or unknown.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetTxOut {
    /// The hash of the tip.
    pub(crate) bestblock: BlockHash,
    /// The number of confirmations; 0 for an output of a mempool transaction.
    pub confirmations: u64,
    /// The output's value, in coins.
    pub value: DecimalAmount,
    /// The output's script.
    #[serde(rename = "scriptPubKey")]
    pub script_pubkey: ScriptPubKey,
    /// Whether a coinbase transaction created the output.
    pub coinbase: bool,
}

/// Statistics about the UTXO set.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetTxOutSetInfo {
    /// The height of the tip that the statistics describe.
    pub(crate) height: u32,
    /// The hash of the tip that the statistics describe.
    pub(crate) bestblock: BlockHash,
    /// The number of unspent outputs.
    pub(crate) txouts: u64,
    /// A measure of the set's size in bytes that does not depend on the database.
    pub(crate) bogosize: u64,
    /// The hash of the serialized set. Present if hash_type is "hash_serialized_3".
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hash_serialized_3: Option<BlockHash>,
    /// The MuHash of the set. Present if hash_type is "muhash".
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) muhash: Option<BlockHash>,
    /// The total value of the unspent outputs, in coins.
    pub(crate) total_amount: DecimalAmount,
    /// The number of transactions with unspent outputs.
    pub(crate) transactions: u64,
    /// The size of the whole chain database on disk, in bytes.
    pub(crate) disk_size: u64,
    /// Quarry: the incrementally updated digest that `quarry verify-chain` checks against the set,
    /// in hex.
    pub(crate) accumulator: String,
}

/// The proof, in hex.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetTxOutProof(pub(crate) String);

/// The ids of the proven transactions. Empty if the proof is invalid.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct VerifyTxOutProof(pub(crate) Vec<Txid>);

/// The outcome of the action.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum ScanTxOutSetResult {
    /// For "start": the matching outputs.
    Start(ScanTxOutSet),
    /// For "abort": always false, as no scan is ever in progress.
    Abort(bool),
    /// For "status": always null, as no scan is ever in progress.
    Status(()),
}

/// The unspent outputs that match the descriptors.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScanTxOutSet {
    /// Always true; a failure is reported as an error.
    pub(crate) success: bool,
    /// The number of outputs in the whole UTXO set.
    pub(crate) txouts: u64,
    /// The height of the tip at the time of the scan.
    pub height: u32,
    /// The hash of the tip at the time of the scan.
    pub(crate) bestblock: BlockHash,
    /// The matching outputs.
    pub unspents: Vec<ScannedUtxo>,
    /// The total value of the matching outputs, in coins.
    pub(crate) total_amount: DecimalAmount,
}

/// An unspent output that matches a descriptor.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScannedUtxo {
    /// The id of the transaction that created the output.
    pub txid: Txid,
    /// The index of the output.
    pub vout: u32,
    /// The output's script, in hex.
    #[serde(rename = "scriptPubKey")]
    pub script_pubkey: String,
    /// The descriptor of the output's address, from the first scan object that matches.
    #[serde(deserialize_with = "nullable")]
    pub(crate) desc: Option<String>,
    /// The output's value, in coins.
    pub amount: DecimalAmount,
    /// Whether a coinbase transaction created the output.
    pub coinbase: bool,
    /// The height of the block that created the output.
    pub height: u32,
    /// The hash of the block that created the output. Null if a reorg has removed the block during
    /// the scan.
    #[serde(deserialize_with = "nullable")]
    pub blockhash: Option<BlockHash>,
    /// The number of confirmations.
    pub confirmations: u64,
}

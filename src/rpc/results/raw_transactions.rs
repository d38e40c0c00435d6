//! Results of the methods that fetch raw transactions and decode scripts.

use schemars::JsonSchema;
use serde::Serialize;

use crate::results::GetRawTransaction;

/// The transaction, in the form that the verbosity selects.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum GetRawTransactionResult {
    /// With verbosity 0: the serialized transaction, in hex.
    Hex(String),
    /// With verbosity 1 or 2: the decoded transaction.
    Decoded(Box<GetRawTransaction>),
}

/// A decoded output script.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct DecodeScript {
    /// The disassembled script.
    pub(crate) asm: String,
    /// A descriptor of the script, with its checksum.
    pub(crate) desc: String,
    /// The script's type: `pubkeyhash`, `pubkey` or `nonstandard`.
    #[serde(rename = "type")]
    pub(crate) kind: String,
    /// The address that the script pays. Present for a P2PKH script.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) address: Option<String>,
}

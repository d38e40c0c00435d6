//! Results that contain a decoded or signed transaction.

use quarry_core::primitives::{BlockHash, Txid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::fields::DecimalAmount;

/// The result of `decoderawtransaction`, which is also the start of [`GetRawTransaction`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DecodedTransaction {
    pub txid: Txid,
    pub hash: Txid,
    pub version: u32,
    pub size: usize,
    pub(crate) vsize: usize,
    pub(crate) weight: usize,
    pub(crate) locktime: u32,
    pub vin: Vec<DecodedInput>,
    pub vout: Vec<DecodedOutput>,
    /// Present if the spent coins were looked up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fee: Option<DecimalAmount>,
}

/// The verbose result of `getrawtransaction`, and a transaction of a verbose `getblock`. The keys
/// after `hex` describe the block. They are absent for a mempool transaction and in `getblock`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetRawTransaction {
    #[serde(flatten)]
    pub decoded: DecodedTransaction,
    pub hex: String,
    /// Present only if the call names a block.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) in_active_chain: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blockhash: Option<BlockHash>,
    /// 0 if the block is not on the active chain.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirmations: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocktime: Option<u32>,
}

/// An input of a decoded transaction.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum DecodedInput {
    Coinbase {
        /// The coinbase script in hex.
        coinbase: String,
        sequence: u32,
    },
    Spend {
        txid: Txid,
        vout: u32,
        #[serde(rename = "scriptSig")]
        script_sig: ScriptSig,
        #[serde(skip_serializing_if = "Option::is_none")]
        prevout: Option<Prevout>,
        sequence: u32,
    },
}

/// The script of an input.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScriptSig {
    pub(crate) asm: String,
    pub hex: String,
}

/// The coin that an input spends.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Prevout {
    /// Whether a coinbase transaction created the coin.
    pub(crate) generated: bool,
    pub height: u32,
    pub value: DecimalAmount,
    #[serde(rename = "scriptPubKey")]
    pub script_pubkey: ScriptPubKey,
}

/// An output of a decoded transaction.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DecodedOutput {
    pub value: OutputValue,
    pub(crate) n: usize,
    #[serde(rename = "scriptPubKey")]
    pub script_pubkey: ScriptPubKey,
}

/// The value of an output, which may be invalid in a transaction that was never connected.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum OutputValue {
    Valid(DecimalAmount),
    /// A number of satoshis above `MAX_MONEY`.
    TooLarge(String),
}

/// The script of an output.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScriptPubKey {
    pub(crate) asm: String,
    pub(crate) desc: String,
    pub hex: String,
    /// Present for a P2PKH script.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    #[serde(rename = "type")]
    pub kind: String,
}

/// The result of `signrawtransactionwithwallet` and `signrawtransactionwithkey`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SignRawTransaction {
    pub hex: String,
    pub complete: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<SigningError>,
}

/// An input that could not be signed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SigningError {
    pub txid: Txid,
    pub vout: u32,
    pub(crate) witness: Vec<String>,
    #[serde(rename = "scriptSig")]
    pub script_sig: String,
    pub(crate) sequence: u32,
    pub error: String,
}

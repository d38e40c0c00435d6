//! Results that contain a decoded or signed transaction.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::primitives::{BlockHash, Txid};

use super::fields::DecimalAmount;

/// The result of `decoderawtransaction`, which is also the start of [`GetRawTransaction`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct DecodedTransaction {
    pub(crate) txid: Txid,
    pub(crate) hash: Txid,
    pub(crate) version: u32,
    pub(crate) size: usize,
    pub(crate) vsize: usize,
    pub(crate) weight: usize,
    pub(crate) locktime: u32,
    pub(crate) vin: Vec<DecodedInput>,
    pub(crate) vout: Vec<DecodedOutput>,
    /// Present if the spent coins were looked up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fee: Option<DecimalAmount>,
}

/// The verbose result of `getrawtransaction`, and a transaction of a verbose `getblock`. The keys
/// after `hex` describe the block. They are absent for a mempool transaction and in `getblock`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct GetRawTransaction {
    #[serde(flatten)]
    pub(crate) decoded: DecodedTransaction,
    pub(crate) hex: String,
    /// Present only if the call names a block.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) in_active_chain: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) blockhash: Option<BlockHash>,
    /// 0 if the block is not on the active chain.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) confirmations: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) time: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) blocktime: Option<u32>,
}

/// An input of a decoded transaction.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum DecodedInput {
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
pub(crate) struct ScriptSig {
    pub(crate) asm: String,
    pub(crate) hex: String,
}

/// The coin that an input spends.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Prevout {
    /// Whether a coinbase transaction created the coin.
    pub(crate) generated: bool,
    pub(crate) height: u32,
    pub(crate) value: DecimalAmount,
    #[serde(rename = "scriptPubKey")]
    pub(crate) script_pubkey: ScriptPubKey,
}

/// An output of a decoded transaction.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct DecodedOutput {
    pub(crate) value: OutputValue,
    pub(crate) n: usize,
    #[serde(rename = "scriptPubKey")]
    pub(crate) script_pubkey: ScriptPubKey,
}

/// The value of an output, which may be invalid in a transaction that was never connected.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum OutputValue {
    Valid(DecimalAmount),
    /// A number of satoshis above `MAX_MONEY`.
    TooLarge(String),
}

/// The script of an output.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ScriptPubKey {
    pub(crate) asm: String,
    pub(crate) desc: String,
    pub(crate) hex: String,
    /// Present for a P2PKH script.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) address: Option<String>,
    #[serde(rename = "type")]
    pub(crate) kind: String,
}

/// The result of `signrawtransactionwithwallet` and `signrawtransactionwithkey`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SignRawTransaction {
    pub(crate) hex: String,
    pub(crate) complete: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) errors: Vec<SigningError>,
}

/// An input that could not be signed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SigningError {
    pub(crate) txid: Txid,
    pub(crate) vout: u32,
    pub(crate) witness: Vec<String>,
    #[serde(rename = "scriptSig")]
    pub(crate) script_sig: String,
    pub(crate) sequence: u32,
    pub(crate) error: String,
}

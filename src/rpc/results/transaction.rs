//! Results that contain a decoded or signed transaction.

use quarry_core::primitives::{BlockHash, Txid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::fields::DecimalAmount;

/// A decoded transaction.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DecodedTransaction<O = DecodedOutput> {
    /// The transaction's id.
    pub txid: Txid,
    /// The transaction's hash. It equals `txid`, because there are no witnesses.
    pub hash: Txid,
    /// The transaction's version.
    pub version: u32,
    /// The serialized size, in bytes.
    pub size: usize,
    /// The virtual size, in bytes. It equals `size`.
    pub(crate) vsize: usize,
    /// The weight, which is four times `size`.
    pub(crate) weight: usize,
    /// The lock time: a block height, a Unix time, or 0 for none.
    pub(crate) locktime: u32,
    /// The inputs.
    pub vin: Vec<DecodedInput>,
    /// The outputs.
    pub vout: Vec<O>,
    /// The fee, in coins. Present only in `getblock` and `getrawtransaction` with verbosity 2 or
    /// more, for a transaction on the active chain that is not a coinbase.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fee: Option<DecimalAmount>,
}

impl<O> DecodedTransaction<O> {
    /// Converts each output, for a method that adds keys to the outputs.
    pub(crate) fn map_outputs<P>(self, convert: impl FnMut(O) -> P) -> DecodedTransaction<P> {
        DecodedTransaction {
            txid: self.txid,
            hash: self.hash,
            version: self.version,
            size: self.size,
            vsize: self.vsize,
            weight: self.weight,
            locktime: self.locktime,
            vin: self.vin,
            vout: self.vout.into_iter().map(convert).collect(),
            fee: self.fee,
        }
    }
}

/// A decoded transaction, with its serialized form.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetRawTransaction {
    /// The decoded transaction.
    #[serde(flatten)]
    pub decoded: DecodedTransaction,
    /// The serialized transaction, in hex.
    pub hex: String,
    /// The size from which the mempool computes the fee rate. It equals `size`. Present only in
    /// `getrawtransaction`, for a transaction in the mempool.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vsize_adjusted: Option<usize>,
    /// Whether the block is on the active chain. Present only in `getrawtransaction`, if the
    /// `blockhash` argument is given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) in_active_chain: Option<bool>,
    /// The hash of the block that contains the transaction. Present only in `getrawtransaction`,
    /// for a transaction in a block.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blockhash: Option<BlockHash>,
    /// The number of confirmations, or 0 if the block is not on the active chain. Present only in
    /// `getrawtransaction`, for a transaction in a block.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirmations: Option<u64>,
    /// The block's timestamp, in Unix time. Present only in `getrawtransaction`, for a transaction
    /// in a block.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<u32>,
    /// The block's timestamp, in Unix time. It equals `time`. Present only in `getrawtransaction`,
    /// for a transaction in a block.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocktime: Option<u32>,
}

/// An input of a transaction.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum DecodedInput {
    /// The input of a coinbase transaction.
    Coinbase {
        /// The coinbase script, in hex.
        coinbase: String,
        /// The input's sequence number.
        sequence: u32,
    },
    /// An input that spends an output.
    Spend {
        /// The id of the transaction whose output is spent.
        txid: Txid,
        /// The index of the spent output.
        vout: u32,
        /// The input's script.
        #[serde(rename = "scriptSig")]
        script_sig: ScriptSig,
        /// The spent output. Present only in `getblock` with verbosity 3 and `getrawtransaction`
        /// with verbosity 2, for a transaction on the active chain.
        #[serde(skip_serializing_if = "Option::is_none")]
        prevout: Option<Prevout>,
        /// The input's sequence number.
        sequence: u32,
    },
}

/// The script of an input.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScriptSig {
    /// The disassembled script.
    pub(crate) asm: String,
    /// The script, in hex.
    pub hex: String,
}

/// The output that an input spends.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Prevout {
    /// Whether a coinbase transaction created the output.
    pub(crate) generated: bool,
    /// The height of the block that created the output.
    pub height: u32,
    /// The output's value, in coins.
    pub value: DecimalAmount,
    /// The output's script.
    #[serde(rename = "scriptPubKey")]
    pub script_pubkey: ScriptPubKey,
}

/// An output of a transaction.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DecodedOutput {
    /// The output's value.
    pub value: OutputValue,
    /// The output's index in the transaction.
    pub(crate) n: usize,
    /// The output's script.
    #[serde(rename = "scriptPubKey")]
    pub script_pubkey: ScriptPubKey,
}

/// The value of an output, which may be invalid in a transaction that was never connected.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum OutputValue {
    /// A valid value, in coins.
    Valid(DecimalAmount),
    /// An invalid value above 21 million coins, in satoshis.
    TooLarge(String),
}

/// The script of an output.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScriptPubKey {
    /// The disassembled script.
    pub(crate) asm: String,
    /// A descriptor for the script, with its checksum.
    pub(crate) desc: String,
    /// The script, in hex.
    pub hex: String,
    /// The address that the script pays. Present for a P2PKH script.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The script's type: `pubkeyhash`, `pubkey` or `nonstandard`.
    #[serde(rename = "type")]
    pub kind: String,
}

/// The transaction after signing.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SignRawTransaction {
    /// The serialized transaction with its signatures, in hex.
    pub hex: String,
    /// Whether every input has a valid signature.
    pub complete: bool,
    /// The inputs that could not be signed. Present if there are any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<SigningError>,
}

/// An input that could not be signed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SigningError {
    /// The id of the transaction whose output the input spends.
    pub txid: Txid,
    /// The index of the spent output.
    pub vout: u32,
    /// Always empty, because there are no witnesses.
    pub(crate) witness: Vec<String>,
    /// The input's script, in hex.
    #[serde(rename = "scriptSig")]
    pub script_sig: String,
    /// The input's sequence number.
    pub(crate) sequence: u32,
    /// Why the input could not be signed.
    pub error: String,
}

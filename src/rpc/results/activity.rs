//! The spend and receive events of descriptors.

use quarry_core::primitives::{BlockHash, Txid};
use schemars::JsonSchema;
use serde::Serialize;

use crate::results::{DecimalAmount, ScriptPubKey};

/// The activity of the descriptors.
// Only the schema is used: the handler serializes the events one at a time. `pub` keeps the type
// from counting as dead code.
#[derive(Debug, Serialize, JsonSchema)]
pub struct GetDescriptorActivity {
    /// The events in order of block height, followed by those of the mempool.
    pub(crate) activity: Vec<ActivityEvent>,
}

/// A spend or a receipt.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum ActivityEvent {
    /// An input that spends an output of one of the descriptors.
    Spend(SpendEvent),
    /// An output that pays one of the descriptors.
    Receive(ReceiveEvent),
}

/// An input that spends an output of one of the descriptors.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct SpendEvent {
    /// Always "spend".
    #[serde(rename = "type")]
    pub(crate) kind: &'static str,
    /// The value of the spent output, in coins.
    pub(crate) amount: DecimalAmount,
    /// The hash of the block with the spending transaction. Present if it is confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) blockhash: Option<BlockHash>,
    /// The height of the block with the spending transaction. Present if it is confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) height: Option<u32>,
    /// The id of the spending transaction.
    pub(crate) spend_txid: Txid,
    /// The index of the input in the spending transaction.
    pub(crate) spend_vin: usize,
    /// The id of the transaction that created the spent output.
    pub(crate) prevout_txid: Txid,
    /// The index of the spent output.
    pub(crate) prevout_vout: u32,
    /// The script of the spent output.
    pub(crate) prevout_spk: ScriptPubKey,
}

/// An output that pays one of the descriptors.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ReceiveEvent {
    /// Always "receive".
    #[serde(rename = "type")]
    pub(crate) kind: &'static str,
    /// The value of the output, in coins.
    pub(crate) amount: DecimalAmount,
    /// The hash of the block with the transaction. Present if it is confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) blockhash: Option<BlockHash>,
    /// The height of the block with the transaction. Present if it is confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) height: Option<u32>,
    /// The id of the transaction that created the output.
    pub(crate) txid: Txid,
    /// The index of the output.
    pub(crate) vout: usize,
    /// The script of the output.
    pub(crate) output_spk: ScriptPubKey,
}

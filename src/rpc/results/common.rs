//! Results that methods of several categories return.

use quarry_core::primitives::{BlockHash, Txid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A block.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BlockId {
    /// The block's hash.
    pub hash: BlockHash,
    /// The block's height.
    pub height: u32,
}

/// The id of the transaction that was sent.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, JsonSchema)]
pub struct SentTxid(pub Txid);

/// The serialized transaction, in hex.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct TransactionHex(pub String);

/// The PSBT, in Base64.
#[derive(Debug, Clone, Serialize, JsonSchema)]
pub(crate) struct PsbtBase64(pub String);

/// Always true; a failure is reported as an error.
#[derive(Debug, Clone, Copy, Serialize, JsonSchema)]
pub(crate) struct Success(bool);

impl Success {
    pub(crate) const TRUE: Self = Self(true);
}

//! Results that describe one block or its header.

use quarry_core::primitives::{BlockHash, MerkleRoot, Txid, Work};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::results::GetRawTransaction;
use crate::results::fields::{buffered_float, nullable};

/// The block header.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum GetBlockHeaderResult {
    /// If `verbose` is false: the serialized header, in hex.
    Hex(String),
    /// If `verbose` is true: the decoded header.
    Decoded(Box<GetBlockHeader>),
}

/// The block.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum GetBlockResult {
    /// With verbosity 0: the serialized block, in hex.
    Hex(String),
    /// With verbosity 1: the decoded block, with the id of each transaction.
    WithTxids(GetBlock),
    /// With verbosity 2 or 3: the decoded block, with each transaction decoded.
    WithTransactions(GetBlock<GetRawTransaction>),
}

/// A decoded block header.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetBlockHeader {
    /// The block's hash.
    pub hash: BlockHash,
    /// The number of confirmations, or -1 if the block is not on the active chain.
    pub confirmations: i64,
    /// The block's height.
    pub height: u32,
    /// The block's version.
    pub version: i32,
    /// The block's version, in hex.
    #[serde(rename = "versionHex")]
    pub(crate) version_hex: String,
    /// The Merkle root of the block's transactions.
    pub(crate) merkleroot: MerkleRoot,
    /// The block's timestamp, in Unix time.
    pub time: u32,
    /// The median timestamp of the block and the ten before it, in Unix time.
    pub(crate) mediantime: u32,
    /// The proof-of-work nonce.
    pub nonce: u32,
    /// The block's target in compact form, in hex.
    pub bits: String,
    /// The block's target, in hex.
    pub target: String,
    /// The block's proof-of-work difficulty, as a multiple of Bitcoin's minimum difficulty.
    #[serde(deserialize_with = "buffered_float")]
    pub difficulty: f64,
    /// The total work of the chain up to and including the block, in hex.
    pub chainwork: Work,
    /// The number of transactions in the block, or 0 if the node has only the header.
    #[serde(rename = "nTx")]
    pub tx_count: usize,
    /// The hash of the previous block. Absent for the genesis block.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previousblockhash: Option<BlockHash>,
    /// The hash of the next block. Present if the block is on the active chain and is not the tip.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nextblockhash: Option<BlockHash>,
}

/// A decoded block.
// `T` is `Txid` for verbosity 1, and `GetRawTransaction` for verbosity 2 and 3.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetBlock<T = Txid> {
    /// The block's header.
    #[serde(flatten)]
    pub header: GetBlockHeader,
    /// The size without witnesses, in bytes. It equals `size`.
    pub(crate) strippedsize: usize,
    /// The serialized size, in bytes.
    pub size: usize,
    /// The weight, which is four times `size`.
    pub(crate) weight: usize,
    /// A summary of the coinbase transaction. Null only if the block has no transaction, or the
    /// first one has no input.
    #[serde(deserialize_with = "nullable")]
    pub(crate) coinbase_tx: Option<CoinbaseSummary>,
    /// The transactions, in the order of the block.
    pub tx: Vec<T>,
}

/// A summary of a block's coinbase transaction.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct CoinbaseSummary {
    /// The transaction's version.
    pub(crate) version: u32,
    /// The transaction's lock time.
    pub(crate) locktime: u32,
    /// The sequence number of the transaction's input.
    pub(crate) sequence: u32,
    /// The coinbase script, in hex.
    pub(crate) coinbase: String,
}

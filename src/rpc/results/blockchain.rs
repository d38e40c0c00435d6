//! Results that describe the chain and its blocks.

use quarry_core::primitives::{BlockHash, ChainId, MerkleRoot, Txid, Work};
use quarry_network::{Condition, SyncProgress};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::fields::{buffered_float, nullable};

/// The result of `getblockchaininfo`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetBlockchainInfo {
    pub chain: String,
    pub chainid: ChainId,
    /// The height of the tip.
    pub blocks: u32,
    /// The height of the best header.
    pub headers: u32,
    pub bestblockhash: BlockHash,
    pub bits: String,
    pub target: String,
    pub difficulty: f64,
    pub time: u32,
    pub(crate) mediantime: u32,
    pub(crate) verificationprogress: f64,
    pub initialblockdownload: bool,
    pub sync: SyncProgress,
    pub chainwork: Work,
    pub(crate) size_on_disk: u64,
    pub(crate) pruned: bool,
    pub warnings: Vec<String>,
    pub conditions: Vec<Condition>,
}

/// The verbose result of `getblockheader`, which is also the start of [`GetBlock`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetBlockHeader {
    pub hash: BlockHash,
    /// -1 if the block is not on the active chain.
    pub confirmations: i64,
    pub height: u32,
    pub version: i32,
    #[serde(rename = "versionHex")]
    pub(crate) version_hex: String,
    pub(crate) merkleroot: MerkleRoot,
    pub time: u32,
    pub(crate) mediantime: u32,
    pub nonce: u32,
    pub bits: String,
    pub target: String,
    #[serde(deserialize_with = "buffered_float")]
    pub difficulty: f64,
    pub chainwork: Work,
    #[serde(rename = "nTx")]
    pub tx_count: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previousblockhash: Option<BlockHash>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nextblockhash: Option<BlockHash>,
}

/// The result of `getblock`. `T` is [`Txid`] for verbosity 1, and
/// [`GetRawTransaction`](super::GetRawTransaction) for verbosity 2 and 3.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetBlock<T = Txid> {
    #[serde(flatten)]
    pub header: GetBlockHeader,
    pub(crate) strippedsize: usize,
    pub size: usize,
    pub(crate) weight: usize,
    #[serde(deserialize_with = "nullable")]
    pub(crate) coinbase_tx: Option<CoinbaseSummary>,
    pub tx: Vec<T>,
}

/// The `coinbase_tx` object of `getblock`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct CoinbaseSummary {
    pub(crate) version: u32,
    pub(crate) locktime: u32,
    pub(crate) sequence: u32,
    /// The coinbase script in hex.
    pub(crate) coinbase: String,
}

/// The hash and height of a block.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BlockId {
    pub hash: BlockHash,
    pub height: u32,
}

//! Results that describe the chain and its blocks.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::primitives::{BlockHash, ChainId, MerkleRoot, Txid, Work};

use super::fields::buffered_float;

/// The result of `getblockchaininfo`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct GetBlockchainInfo {
    pub(crate) chain: String,
    pub(crate) chainid: ChainId,
    /// The height of the tip.
    pub(crate) blocks: u32,
    /// The height of the best header.
    pub(crate) headers: u32,
    pub(crate) bestblockhash: BlockHash,
    pub(crate) bits: String,
    pub(crate) target: String,
    pub(crate) difficulty: f64,
    pub(crate) time: u32,
    pub(crate) mediantime: u32,
    pub(crate) verificationprogress: f64,
    pub(crate) initialblockdownload: bool,
    pub(crate) chainwork: Work,
    pub(crate) size_on_disk: u64,
    pub(crate) pruned: bool,
    pub(crate) warnings: Vec<String>,
}

/// The verbose result of `getblockheader`, which is also the start of [`GetBlock`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct GetBlockHeader {
    pub(crate) hash: BlockHash,
    /// -1 if the block is not on the active chain.
    pub(crate) confirmations: i64,
    pub(crate) height: u32,
    pub(crate) version: i32,
    #[serde(rename = "versionHex")]
    pub(crate) version_hex: String,
    pub(crate) merkleroot: MerkleRoot,
    pub(crate) time: u32,
    pub(crate) mediantime: u32,
    pub(crate) nonce: u32,
    pub(crate) bits: String,
    pub(crate) target: String,
    #[serde(deserialize_with = "buffered_float")]
    pub(crate) difficulty: f64,
    pub(crate) chainwork: Work,
    #[serde(rename = "nTx")]
    pub(crate) tx_count: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) previousblockhash: Option<BlockHash>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) nextblockhash: Option<BlockHash>,
}

/// The result of `getblock`. `T` is [`Txid`] for verbosity 1, and
/// [`GetRawTransaction`](super::GetRawTransaction) for verbosity 2 and 3.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct GetBlock<T = Txid> {
    #[serde(flatten)]
    pub(crate) header: GetBlockHeader,
    pub(crate) strippedsize: usize,
    pub(crate) size: usize,
    pub(crate) weight: usize,
    /// Releases up to 538b58e lack this key.
    pub(crate) coinbase_tx: Option<CoinbaseSummary>,
    pub(crate) tx: Vec<T>,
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
pub(crate) struct BlockId {
    pub(crate) hash: BlockHash,
    pub(crate) height: u32,
}

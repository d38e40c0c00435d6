//! Results of the mining and generating methods.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Number;

use crate::primitives::BlockHash;

use super::fields::{DecimalAmount, nullable};

/// The result of `getmininginfo`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct GetMiningInfo {
    pub(crate) blocks: u32,
    pub(crate) bits: String,
    pub(crate) difficulty: f64,
    pub(crate) target: String,
    pub(crate) networkhashps: f64,
    pub(crate) miner: GetMiningStatus,
    pub(crate) pooledtx: usize,
    /// Release a6c1b13 lacks this key.
    pub(crate) blockmintxfee: Option<DecimalAmount>,
    pub(crate) chain: String,
    pub(crate) next: NextBlock,
    pub(crate) warnings: Vec<String>,
    /// Present, like the next key, once the node has built a block template.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) currentblockweight: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) currentblocktx: Option<usize>,
}

/// The height and the proof-of-work target of the next block.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct NextBlock {
    pub(crate) height: u32,
    pub(crate) bits: String,
    pub(crate) difficulty: f64,
    pub(crate) target: String,
}

/// The result of `getminingstatus`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct GetMiningStatus {
    pub(crate) running: bool,
    pub(crate) threads: usize,
    /// Hashes per second. It is not an `f64`, because a node without a miner sends the integer 0.
    pub(crate) hashrate: Number,
    pub(crate) blocks_found: u64,
    pub(crate) stale_blocks: u64,
    #[serde(deserialize_with = "nullable")]
    pub(crate) expected_seconds: Option<f64>,
    /// The payout address; `None` if the CPU miner is off.
    #[serde(deserialize_with = "nullable")]
    pub(crate) address: Option<String>,
    /// Null if the miner is not paced. Release a6c1b13 lacks this key and the next one.
    pub(crate) target_hashrate: Option<f64>,
    pub(crate) keeps_rate: Option<bool>,
}

/// The result of `generateblock`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct GenerateBlock {
    pub(crate) hash: BlockHash,
    /// The block, if it was not submitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hex: Option<String>,
}

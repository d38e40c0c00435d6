//! Results of the mining and generating methods.

use quarry_core::primitives::BlockHash;
use quarry_miner::GuestMining;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Number;

use super::fields::{DecimalAmount, nullable};

/// The result of `getmininginfo`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetMiningInfo {
    pub blocks: u32,
    pub bits: String,
    pub difficulty: f64,
    pub target: String,
    pub networkhashps: f64,
    pub miner: GetMiningStatus,
    pub pooledtx: usize,
    pub blockmintxfee: DecimalAmount,
    pub chain: String,
    pub next: NextBlock,
    pub warnings: Vec<String>,
    /// Present, like the next key, once the node has built a block template.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub currentblockweight: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub currentblocktx: Option<usize>,
}

/// The height and the proof-of-work target of the next block.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NextBlock {
    pub height: u32,
    pub bits: String,
    pub difficulty: f64,
    pub target: String,
}

/// The result of `getminingstatus`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetMiningStatus {
    pub running: bool,
    pub threads: usize,
    /// Hashes per second. It is not an `f64`, because a node without a miner sends the integer 0.
    pub hashrate: Number,
    pub blocks_found: u64,
    pub stale_blocks: u64,
    #[serde(deserialize_with = "nullable")]
    pub expected_seconds: Option<f64>,
    /// The payout address; `None` if the CPU miner is off.
    #[serde(deserialize_with = "nullable")]
    pub address: Option<String>,
    /// Null if the miner is not paced.
    #[serde(deserialize_with = "nullable")]
    pub target_hashrate: Option<f64>,
    pub keeps_rate: bool,
    /// Absent unless the node is limited as a guest of a paced network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guest: Option<GuestMining>,
}

/// The result of `generateblock`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GenerateBlock {
    pub hash: BlockHash,
    /// The block, if it was not submitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hex: Option<String>,
}

//! Results of the mining and generating methods.

use std::net::SocketAddr;

use quarry_core::primitives::BlockHash;
use quarry_miner::GuestMining;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Number;

use crate::results::DecimalAmount;
use crate::results::fields::nullable;

/// The state of mining on the network and on this node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetMiningInfo {
    /// The tip's height.
    pub blocks: u32,
    /// The tip's hash.
    pub(crate) bestblockhash: BlockHash,
    /// The tip's proof-of-work target in compact form, in hex.
    pub bits: String,
    /// The tip's difficulty.
    pub difficulty: f64,
    /// The tip's proof-of-work target, in hex.
    pub target: String,
    /// The network's hashes per second, estimated from recent blocks.
    pub networkhashps: f64,
    /// Quarry: the status of the built-in CPU miner, as `getminingstatus` returns it.
    pub miner: GetMiningStatus,
    /// The number of transactions in the mempool.
    pub pooledtx: usize,
    /// The lowest fee rate that a block template accepts, in coins per 1000 bytes. Always 0.
    pub blockmintxfee: DecimalAmount,
    /// The network's name.
    pub chain: String,
    /// The next block, if it were mined now.
    pub next: NextBlock,
    /// The conditions that are not part of normal operation.
    pub warnings: Vec<String>,
    /// The weight of the last block template, including the space reserved for the coinbase.
    /// Present once the node has built a template.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub currentblockweight: Option<u64>,
    /// The number of transactions in the last block template, without the coinbase. Present once
    /// the node has built a template.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub currentblocktx: Option<usize>,
}

/// The height and the proof-of-work target of the next block.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NextBlock {
    /// The block's height.
    pub height: u32,
    /// The proof-of-work target in compact form, in hex.
    pub bits: String,
    /// The block's difficulty.
    pub difficulty: f64,
    /// The proof-of-work target, in hex.
    pub target: String,
}

/// The status of the built-in CPU miner.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetMiningStatus {
    /// Whether any thread is mining now.
    pub running: bool,
    /// The number of mining threads.
    pub threads: usize,
    /// The moving average of the hashes per second, or 0 while the miner is idle.
    // Not an `f64`, because a node without a miner sends the integer 0.
    pub hashrate: Number,
    /// The number of blocks mined since the node started that became the tip.
    pub blocks_found: u64,
    /// The number of blocks mined since the node started that came too late to become the tip.
    pub stale_blocks: u64,
    /// The mean time to find a block in seconds, or null while the miner is idle.
    #[serde(deserialize_with = "nullable")]
    pub expected_seconds: Option<f64>,
    /// The address that receives the block rewards, or null if the miner is off.
    #[serde(deserialize_with = "nullable")]
    pub address: Option<String>,
    /// The hashes per second at which the miner is paced, or null if it is not paced.
    #[serde(deserialize_with = "nullable")]
    pub target_hashrate: Option<f64>,
    /// False while a paced miner falls clearly behind `target_hashrate`.
    pub keeps_rate: bool,
    /// The limit on a guest of a paced network. With "off", the node mines no block. With "share",
    /// it keeps to a twentieth of the network's rate, and with "rate", to the rate that its user has
    /// set. Present only if the node is such a guest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guest: Option<GuestMining>,
}

/// The network's estimated hashes per second.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetNetworkHashPs(pub f64);

/// The statistics of the Stratum server. Shares and blocks are counted since the node started.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct GetStratumInfo {
    /// Whether the node runs a Stratum server.
    pub(crate) enabled: bool,
    /// The server's IP address and port. Present if the server is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) listening: Option<SocketAddr>,
    /// The number of open connections, including those without an authorized worker. Present if the
    /// server is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) connections: Option<usize>,
    /// The number of connected workers. Present if the server is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) active_workers: Option<usize>,
    /// The hashes per second of all workers, estimated from the shares of the last few minutes.
    /// Present if the server is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hashrate: Option<f64>,
    /// The number of accepted shares. Present if the server is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) accepted: Option<u64>,
    /// The number of shares for an outdated job. Present if the server is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stale: Option<u64>,
    /// The number of rejected shares, without the stale ones. Present if the server is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rejected: Option<u64>,
    /// The number of blocks that became the tip. Present if the server is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) blocks_found: Option<u64>,
    /// The number of blocks found too late to become the tip. Present if the server is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stale_blocks: Option<u64>,
    /// The workers, sorted by name.
    pub(crate) workers: Vec<StratumWorker>,
}

/// The statistics of a Stratum worker.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct StratumWorker {
    /// The name that the worker gave in `mining.authorize`.
    pub(crate) name: String,
    /// The address that receives the worker's block rewards.
    pub(crate) address: String,
    /// The user agent of the worker's latest connection.
    pub(crate) agent: String,
    /// The number of open connections.
    pub(crate) connections: u32,
    /// The difficulty of the latest accepted share.
    pub(crate) difficulty: f64,
    /// The hashes per second, estimated from the shares of the last few minutes.
    pub(crate) hashrate: f64,
    /// The number of accepted shares.
    pub(crate) accepted: u64,
    /// The number of shares for an outdated job.
    pub(crate) stale: u64,
    /// The number of rejected shares, without the stale ones.
    pub(crate) rejected: u64,
    /// The number of blocks that became the tip.
    pub(crate) blocks_found: u64,
    /// The number of blocks found too late to become the tip.
    pub(crate) stale_blocks: u64,
    /// The highest difficulty that the hash of any share has reached.
    pub(crate) best_share: f64,
    /// The time of the latest accepted share in Unix seconds, or null before the first.
    pub(crate) last_share: Option<u64>,
}

/// Null if the block was accepted as the new tip. Otherwise the BIP22 result, such as "duplicate",
/// "inconclusive" or "high-hash".
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SubmitBlock(pub String);

/// The mined block.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GenerateBlock {
    /// The block's hash.
    pub hash: BlockHash,
    /// The serialized block, in hex. Present if `submit` is false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hex: Option<String>,
}

/// The hashes of the mined blocks. They are fewer than requested if mining stopped early.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GeneratedBlocks(pub Vec<BlockHash>);

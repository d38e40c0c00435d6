//! Results that describe the chain as a whole.

use quarry_core::primitives::{BlockHash, ChainId, Work};
use quarry_network::{Condition, SyncProgress};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::results::{BlockId, OrderedMap};

/// The state of the block chain.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetBlockchainInfo {
    /// The network's name.
    pub chain: String,
    /// Quarry: the chain ID, a hash of the network's rules that identifies the network.
    pub chainid: ChainId,
    /// The height of the tip of the active chain.
    pub blocks: u32,
    /// The height of the best known header.
    pub headers: u32,
    /// The tip's hash.
    pub bestblockhash: BlockHash,
    /// The tip's target in compact form, in hex.
    pub bits: String,
    /// The tip's target, in hex.
    pub target: String,
    /// The tip's proof-of-work difficulty, as a multiple of Bitcoin's minimum difficulty.
    pub difficulty: f64,
    /// The tip's timestamp, in Unix time.
    pub time: u32,
    /// The median timestamp of the last 11 blocks, in Unix time.
    pub(crate) mediantime: u32,
    /// The share of the best known chain that the node has validated, from 0 to 1.
    pub(crate) verificationprogress: f64,
    /// Whether the node is far behind, which means that `sync.state` is not `synced`.
    pub initialblockdownload: bool,
    /// Quarry: why and how far the node is behind the best chain that it knows of.
    pub sync: SyncProgress,
    /// The total work of the active chain, in hex.
    pub chainwork: Work,
    /// The size of the database files, in bytes.
    pub(crate) size_on_disk: u64,
    /// Always false, because the node keeps all blocks.
    pub(crate) pruned: bool,
    /// A message for each condition that is not part of normal operation.
    pub warnings: Vec<String>,
    /// Quarry: the conditions that keep the node from working as usual.
    pub conditions: Vec<Condition>,
}

/// The block's hash.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetBlockHash(pub BlockHash);

/// The height of the tip.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetBlockCount(pub u32);

/// The tip's difficulty.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetDifficulty(pub f64);

/// The current tip, also after a timeout.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct TipAfterWait(pub BlockId);

/// Whether the verification succeeded. The node's log has the details of a failure.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct VerifyChain(pub bool);

/// The tip of the active chain or of a fork.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ChainTipEntry {
    /// The tip's height.
    pub(crate) height: u32,
    /// The tip's hash.
    pub(crate) hash: BlockHash,
    /// The number of blocks since the branch left the active chain, or 0 for the active chain.
    pub(crate) branchlen: u32,
    /// The status of the branch.
    pub(crate) status: ChainTipStatus,
}

/// The status of a branch of the block tree.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ChainTipStatus {
    /// The branch is the active chain.
    Active,
    /// The branch is fully validated, but is not the active chain.
    ValidFork,
    /// The node has all blocks of the branch, but has never fully validated them, or not since
    /// `reconsiderblock`.
    ValidHeaders,
    /// The node lacks some blocks of the branch.
    HeadersOnly,
    /// The branch contains an invalid block.
    Invalid,
}

/// The state of the soft forks at one block.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetDeploymentInfo {
    /// The block's hash.
    pub(crate) hash: BlockHash,
    /// The block's height.
    pub(crate) height: u32,
    /// The script verification flags of the active soft forks: `CHECKLOCKTIMEVERIFY`,
    /// `CHECKSEQUENCEVERIFY` and `DERSIG`.
    pub(crate) script_flags: Vec<&'static str>,
    /// The soft forks by name: `bip34`, `bip66`, `bip65`, `csv`, `segwit` and `taproot`.
    pub(crate) deployments: OrderedMap<&'static str, Deployment>,
}

/// The state of a soft fork.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Deployment {
    /// Always `buried`, which means that miners do not signal for the soft fork.
    #[serde(rename = "type")]
    pub(crate) kind: &'static str,
    /// Whether the soft fork's rules are enforced.
    pub(crate) active: bool,
    /// The height from which the rules are enforced, which is always 0. Present if the soft fork is
    /// active.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) height: Option<u32>,
}

/// The number and rate of transactions in the chain.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetChainTxStats {
    /// The timestamp of the window's last block, in Unix time.
    pub(crate) time: u32,
    /// The number of transactions in the chain, up to and including the window's last block.
    pub(crate) txcount: u64,
    /// The hash of the window's last block.
    pub(crate) window_final_block_hash: BlockHash,
    /// The height of the window's last block.
    pub(crate) window_final_block_height: u32,
    /// The number of blocks in the window.
    pub(crate) window_block_count: u32,
    /// The duration of the window by median block times, in seconds. Present if the window has any
    /// blocks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) window_interval: Option<i64>,
    /// The number of transactions in the window. Present if the window has any blocks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) window_tx_count: Option<u64>,
    /// The average number of transactions per second in the window. Present if `window_interval` is
    /// above 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) txrate: Option<f64>,
}

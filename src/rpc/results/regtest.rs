//! Results of the methods for developing against regtest.

use quarry_core::primitives::{BlockHash, Txid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::blockchain::BlockId;
use super::fields::DecimalAmount;

/// The result of `faucet`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Faucet {
    pub txid: Txid,
    pub vout: u32,
    pub amount: DecimalAmount,
    pub blockhash: BlockHash,
    pub height: u32,
}

/// The result of `reorg`, as clients read it. The handler serializes the miner's own report, and a
/// test checks that both have the same JSON form.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Reorg {
    pub fork: BlockId,
    /// Highest first.
    pub disconnected: Vec<BlockId>,
    /// Lowest first.
    pub connected: Vec<BlockId>,
    pub dropped: Vec<Txid>,
    pub dropped_hex: Vec<String>,
    pub double_spends: Vec<DoubleSpend>,
    pub unconfirmed: Vec<Txid>,
}

/// A transaction that a reorg has made invalid by spending its inputs, or an ancestor's, again.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DoubleSpend {
    pub txid: Txid,
    pub replaced: Txid,
    pub replacement: Txid,
}

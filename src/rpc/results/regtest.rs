//! Results of the methods for developing against regtest.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::primitives::{BlockHash, Txid};

use super::blockchain::BlockId;
use super::fields::DecimalAmount;

/// The result of `faucet`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Faucet {
    pub(crate) txid: Txid,
    pub(crate) vout: u32,
    pub(crate) amount: DecimalAmount,
    pub(crate) blockhash: BlockHash,
    pub(crate) height: u32,
}

/// The result of `reorg`, as clients read it. The handler serializes the miner's own report, and a
/// test checks that both have the same JSON form.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Reorg {
    pub(crate) fork: BlockId,
    /// Highest first.
    pub(crate) disconnected: Vec<BlockId>,
    /// Lowest first.
    pub(crate) connected: Vec<BlockId>,
    pub(crate) dropped: Vec<Txid>,
    /// Release 538b58e lacks this key.
    #[serde(default)]
    pub(crate) dropped_hex: Vec<String>,
    pub(crate) double_spends: Vec<DoubleSpend>,
    /// Release 538b58e lacks this key.
    #[serde(default)]
    pub(crate) unconfirmed: Vec<Txid>,
}

/// A transaction that a reorg has made invalid by spending its inputs, or an ancestor's, again.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct DoubleSpend {
    pub(crate) txid: Txid,
    pub(crate) replaced: Txid,
    pub(crate) replacement: Txid,
}

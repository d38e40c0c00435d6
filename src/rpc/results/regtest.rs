//! Results of the methods for developing against regtest.

use quarry_core::primitives::{BlockHash, Txid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::results::{BlockId, DecimalAmount};

/// The confirmed payment.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Faucet {
    /// The transaction's id.
    pub txid: Txid,
    /// The index of the output that pays the first address. The outputs for the other addresses
    /// follow it.
    pub vout: u32,
    /// The amount that each address has received, in coins.
    pub amount: DecimalAmount,
    /// The hash of the block that confirms the payment.
    pub blockhash: BlockHash,
    /// The height of the block that confirms the payment.
    pub height: u32,
}

/// What the reorg has changed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Reorg {
    /// The last block that both branches share.
    pub fork: BlockId,
    /// The blocks of the old branch, highest first.
    pub disconnected: Vec<BlockId>,
    /// The blocks of the new branch, lowest first.
    pub connected: Vec<BlockId>,
    /// The transactions that were removed without a replacement, including descendants, parents
    /// first.
    pub dropped: Vec<Txid>,
    /// The serialized transactions of `dropped`, in hex and in the same order.
    pub dropped_hex: Vec<String>,
    /// The transactions that were double-spent.
    pub double_spends: Vec<DoubleSpend>,
    /// The transactions that returned to the mempool, including descendants, parents first.
    pub unconfirmed: Vec<Txid>,
}

/// A transaction that a reorg has made invalid by spending its inputs, or an ancestor's, again.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DoubleSpend {
    /// The transaction that is now invalid.
    pub txid: Txid,
    /// The transaction whose inputs were spent again: `txid` or its ancestor.
    pub replaced: Txid,
    /// The confirmed transaction that spends the inputs of `replaced`.
    pub replacement: Txid,
}

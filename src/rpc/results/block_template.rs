//! The result of `getblocktemplate`. BIP22 and BIP23 define its keys.

use std::collections::BTreeMap;

use quarry_core::primitives::{BlockHash, Txid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A block template, or the verdict on a proposed block.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum GetBlockTemplateResult {
    /// In template mode: the data needed to build a block.
    Template(Box<GetBlockTemplate>),
    /// In proposal mode, if the block is valid.
    Valid(()),
    /// In proposal mode, if the block is rejected: the BIP22 reject reason.
    Rejected(String),
}

/// The data needed to build a block.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetBlockTemplate {
    /// The optional features that the node supports: only "proposal".
    pub capabilities: Vec<String>,
    /// The block version.
    pub version: i32,
    /// The active soft forks: only "csv".
    pub rules: Vec<String>,
    /// The version bit of each pending soft fork. Always empty.
    pub vbavailable: BTreeMap<String, u8>,
    /// The version bits that the block must set. Always 0.
    pub vbrequired: u32,
    /// The hash of the tip, on which the block builds.
    pub previousblockhash: BlockHash,
    /// The transactions that follow the coinbase, in block order.
    pub transactions: Vec<TemplateEntry>,
    /// Data for the coinbase's input script. Always empty.
    pub coinbaseaux: BTreeMap<String, String>,
    /// The most that the coinbase may pay, in satoshis: the subsidy and the fees.
    pub coinbasevalue: u64,
    /// The ID with which a later request waits until this template is outdated.
    pub longpollid: String,
    /// The proof-of-work target, in hex.
    pub target: String,
    /// The earliest timestamp that the block may have with these `bits`, in Unix seconds.
    pub mintime: u32,
    /// Quarry: the latest timestamp that the block may have with these `bits`, in Unix seconds.
    pub maxtime: u64,
    /// What the miner may change: "time", "transactions" and "prevblock".
    pub mutable: Vec<String>,
    /// The lowest and the highest valid nonce, as eight hex digits each.
    pub noncerange: String,
    /// The maximum number of signature operations in a block.
    pub sigoplimit: u32,
    /// The maximum size of a block, in bytes.
    pub sizelimit: u32,
    /// The maximum weight of a block, which is four times its maximum size.
    pub weightlimit: u64,
    /// The suggested timestamp, in Unix seconds.
    pub curtime: u32,
    /// The proof-of-work target in compact form, in hex.
    pub bits: String,
    /// The block's height.
    pub height: u32,
    /// Quarry: the seconds after which to request a new template.
    pub expires: u64,
}

/// A transaction of a block template.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TemplateEntry {
    /// The serialized transaction, in hex.
    pub data: String,
    /// The transaction's id.
    pub txid: Txid,
    /// Equal to `txid`, because transactions have no witness.
    pub hash: Txid,
    /// The positions of the transaction's parents in `transactions`, counted from 1.
    pub depends: Vec<usize>,
    /// The fee, in satoshis.
    pub fee: u64,
    /// The number of signature operations, which count towards `sigoplimit`.
    pub sigops: u64,
    /// The weight, which is four times the size in bytes.
    pub weight: u64,
}

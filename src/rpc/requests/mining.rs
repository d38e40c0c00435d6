//! Requests that control the miner, and that generate and submit blocks.

use std::num::NonZeroU32;

use quarry_core::keys::Address;
use quarry_core::primitives::{Amount, Txid};
use serde::Serialize;
use serde_json::json;

use super::{Request, coins};
use crate::methods::generating::{GENERATEBLOCK, GENERATETOADDRESS};
use crate::methods::mining::{
    GETBLOCKTEMPLATE, GETMININGINFO, GETMININGSTATUS, SETHASHRATE, SUBMITBLOCK,
};
use crate::methods::regtest::{FAUCET, REORG};
use crate::results::{
    Faucet, GenerateBlock, GeneratedBlocks, GetBlockTemplate, GetBlockTemplateResult,
    GetMiningInfo, GetMiningStatus, Reorg, SubmitBlock,
};

/// The parameters of [`reorg`], under their RPC names.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct ReorgParams<'a> {
    /// The number of blocks to disconnect. The default is the least that the transactions need.
    pub depth: Option<NonZeroU32>,
    /// The transactions to leave out of both the new chain and the mempool.
    pub drop: &'a [Txid],
    /// The transactions to replace with conflicting ones.
    pub double_spend: &'a [Txid],
    /// The transactions to return to the mempool.
    pub unconfirm: &'a [Txid],
    /// The address that receives the block rewards. Only regtest has a default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<&'a str>,
}

/// Pays `amount` to `address`, and confirms the payment. Only on regtest.
pub fn faucet(address: Address, amount: Amount) -> Request<Faucet> {
    Request::new(&FAUCET, json!([address.to_string(), coins(amount)]))
}

/// Mines a block that pays `address`, and contains only its coinbase and `txids`.
pub fn generateblock(address: &str, txids: &[Txid]) -> Request<GenerateBlock> {
    Request::new(&GENERATEBLOCK, json!([address, txids]))
}

/// Mines `count` blocks that pay `address`.
pub fn generatetoaddress(count: u32, address: &str) -> Request<GeneratedBlocks> {
    Request::new(&GENERATETOADDRESS, json!([count, address]))
}

/// Like [`generatetoaddress`], for a caller that will then request `following_blocks` more.
pub fn generatetoaddress_batch(
    count: u32,
    address: &str,
    following_blocks: u32,
) -> Request<GeneratedBlocks> {
    Request::new(&GENERATETOADDRESS, json!([count, address, null, following_blocks]))
}

/// The template of the next block.
pub fn getblocktemplate() -> Request<GetBlockTemplate> {
    let template =
        |template: GetBlockTemplate| GetBlockTemplateResult::Template(Box::new(template));
    Request::for_variant(&GETBLOCKTEMPLATE, template, json!([]))
}

/// The difficulty of the tip and of the next block, and the state of the miner.
pub fn getmininginfo() -> Request<GetMiningInfo> {
    Request::new(&GETMININGINFO, json!([]))
}

/// The state of the node's miner.
pub fn getminingstatus() -> Request<GetMiningStatus> {
    Request::new(&GETMININGSTATUS, json!([]))
}

/// Replaces the latest blocks with a longer branch.
pub fn reorg(params: ReorgParams<'_>) -> Request<Reorg> {
    Request::new(&REORG, json!(params))
}

/// Limits the miner to `rate` hashes per second. `None` removes the limit.
pub fn sethashrate(rate: Option<f64>) -> Request<()> {
    Request::new(&SETHASHRATE, json!([rate]))
}

/// Pauses the miner.
pub fn sethashrate_zero() -> Request<()> {
    Request::new(&SETHASHRATE, json!([0]))
}

/// Submits a serialized block. The result is `None` if the block is new and in the active chain.
pub fn submitblock(hex: &str) -> Request<Option<SubmitBlock>> {
    Request::new(&SUBMITBLOCK, json!([hex]))
}

/// Like [`submitblock`], but the node does not sync its database after the block.
pub fn submitblock_batch(hex: &str) -> Request<Option<SubmitBlock>> {
    Request::new(&SUBMITBLOCK, json!([hex, "batch"]))
}

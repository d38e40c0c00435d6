//! Requests that read the chain and the UTXO set.

use quarry_core::keys::Address;
use quarry_core::primitives::{BlockHash, OutPoint};
use serde_json::json;

use super::Request;
use crate::methods::blockchain::blocks::{GETBLOCK, GETBLOCKHEADER};
use crate::methods::blockchain::chain::{
    GETBESTBLOCKHASH, GETBLOCKCHAININFO, GETBLOCKCOUNT, GETBLOCKHASH,
};
use crate::methods::blockchain::scan::SCANTXOUTSET;
use crate::methods::blockchain::utxo::GETTXOUT;
use crate::results::{
    GetBlock, GetBlockCount, GetBlockHash, GetBlockHeader, GetBlockHeaderResult, GetBlockResult,
    GetBlockchainInfo, GetRawTransaction, GetTxOut, ScanTxOutSet, ScanTxOutSetResult,
};

/// The hash of the tip.
pub fn getbestblockhash() -> Request<GetBlockHash> {
    Request::new(&GETBESTBLOCKHASH, json!([]))
}

/// A block with its txids.
pub fn getblock(hash: BlockHash) -> Request<GetBlock> {
    Request::for_variant(&GETBLOCK, GetBlockResult::WithTxids, json!([hash]))
}

/// A serialized block, in hex.
pub fn getblock_hex(hash: BlockHash) -> Request<String> {
    Request::for_variant(&GETBLOCK, GetBlockResult::Hex, json!([hash, 0]))
}

/// A block with its decoded transactions.
pub fn getblock_with_transactions(hash: BlockHash) -> Request<GetBlock<GetRawTransaction>> {
    Request::for_variant(&GETBLOCK, GetBlockResult::WithTransactions, json!([hash, 2]))
}

/// The tip, the sync progress and the node's conditions.
pub fn getblockchaininfo() -> Request<GetBlockchainInfo> {
    Request::new(&GETBLOCKCHAININFO, json!([]))
}

/// The height of the tip.
pub fn getblockcount() -> Request<GetBlockCount> {
    Request::new(&GETBLOCKCOUNT, json!([]))
}

/// The hash of the active chain's block at `height`.
pub fn getblockhash(height: u32) -> Request<GetBlockHash> {
    Request::new(&GETBLOCKHASH, json!([height]))
}

/// A decoded block header.
pub fn getblockheader(hash: BlockHash) -> Request<GetBlockHeader> {
    let decoded = |header: GetBlockHeader| GetBlockHeaderResult::Decoded(Box::new(header));
    Request::for_variant(&GETBLOCKHEADER, decoded, json!([hash]))
}

/// A serialized block header, in hex.
pub fn getblockheader_hex(hash: BlockHash) -> Request<String> {
    Request::for_variant(&GETBLOCKHEADER, GetBlockHeaderResult::Hex, json!([hash, false]))
}

/// An output, or `None` if it is spent or unknown.
pub fn gettxout(outpoint: OutPoint) -> Request<Option<GetTxOut>> {
    Request::new(&GETTXOUT, json!([outpoint.txid, outpoint.vout]))
}

/// The confirmed, unspent outputs that pay `addresses`.
pub fn scantxoutset(addresses: &[Address]) -> Request<ScanTxOutSet> {
    let descriptors: Vec<_> = addresses.iter().map(|address| format!("addr({address})")).collect();
    Request::for_variant(&SCANTXOUTSET, ScanTxOutSetResult::Start, json!(["start", descriptors]))
}

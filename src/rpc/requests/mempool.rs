//! Requests that read the mempool, and that look up and submit transactions.

use quarry_core::primitives::{BlockHash, OutPoint, Txid};
use serde_json::{Value, json};

use super::Request;
use crate::methods::mempool::{
    GETMEMPOOLANCESTORS, GETMEMPOOLINFO, GETRAWMEMPOOL, GETTXSPENDINGPREVOUT,
};
use crate::methods::raw_transactions::packages::TESTMEMPOOLACCEPT;
use crate::methods::raw_transactions::relay::{GETRAWTRANSACTION, SENDRAWTRANSACTION};
use crate::results::{
    GetMempoolInfo, GetRawMempoolResult, GetRawTransaction, GetRawTransactionResult,
    MempoolAcceptEntry, MempoolRelativesResult, SentTxid, SpenderEntry,
};

/// The value of `maxfeerate` that lifts the limit on the fee rate.
const NO_MAX_FEE_RATE: u8 = 0;

/// The txids of a mempool transaction's unconfirmed ancestors.
pub fn getmempoolancestors(txid: Txid) -> Request<Vec<Txid>> {
    Request::for_variant(&GETMEMPOOLANCESTORS, MempoolRelativesResult::Txids, json!([txid]))
}

/// The size and the limits of the mempool.
pub fn getmempoolinfo() -> Request<GetMempoolInfo> {
    Request::new(&GETMEMPOOLINFO, json!([]))
}

/// The txids in the mempool.
pub fn getrawmempool() -> Request<Vec<Txid>> {
    Request::for_variant(&GETRAWMEMPOOL, GetRawMempoolResult::Txids, json!([]))
}

/// A serialized transaction, in hex.
pub fn getrawtransaction_hex(txid: Txid) -> Request<String> {
    Request::for_variant(&GETRAWTRANSACTION, GetRawTransactionResult::Hex, json!([txid]))
}

/// A decoded transaction, with its block if it has one.
pub fn getrawtransaction_decoded(txid: Txid) -> Request<GetRawTransaction> {
    decoded_transaction(json!([txid, 1]))
}

/// Like [`getrawtransaction_decoded`], but the node looks only in `block`, if that is given.
pub fn getrawtransaction_in_block(
    txid: Txid,
    block: Option<BlockHash>,
) -> Request<GetRawTransaction> {
    decoded_transaction(json!([txid, 1, block]))
}

fn decoded_transaction(params: Value) -> Request<GetRawTransaction> {
    let decoded = |tx: GetRawTransaction| GetRawTransactionResult::Decoded(Box::new(tx));
    Request::for_variant(&GETRAWTRANSACTION, decoded, params)
}

/// The transaction that spends each of `outpoints`, in the same order. The list must not be empty.
pub fn gettxspendingprevout(outpoints: &[OutPoint]) -> Request<Vec<SpenderEntry>> {
    let describe = |outpoint: &OutPoint| json!({ "txid": outpoint.txid, "vout": outpoint.vout });
    let outputs: Vec<_> = outpoints.iter().map(describe).collect();
    Request::new(&GETTXSPENDINGPREVOUT, json!([outputs]))
}

/// Submits a serialized transaction.
pub fn sendrawtransaction(hex: &str) -> Request<SentTxid> {
    Request::new(&SENDRAWTRANSACTION, json!([hex]))
}

/// Like [`sendrawtransaction`], but without a limit on the fee rate.
pub fn sendrawtransaction_any_fee(hex: &str) -> Request<SentTxid> {
    Request::new(&SENDRAWTRANSACTION, json!([hex, NO_MAX_FEE_RATE]))
}

/// Tests whether [`sendrawtransaction_any_fee`] would succeed. The result has one entry.
pub fn testmempoolaccept_any_fee(hex: &str) -> Request<Vec<MempoolAcceptEntry>> {
    Request::new(&TESTMEMPOOLACCEPT, json!([[hex], NO_MAX_FEE_RATE]))
}

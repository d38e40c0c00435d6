//! `/block/…` and `/blocks/…`: blocks of any branch, and the active chain by height.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::IntoResponse;
use quarry_chain::{ChainReader, HeaderInfo};
use quarry_core::primitives::{Block, BlockHash, Transaction, Txid};
use serde::Deserialize;
use serde_json::{Value, json};

use super::ApiResult;
use super::json::{WEIGHT_PER_BYTE, json, text};
use super::view::{View, read_all_branches, read_chain, unindexed};
use crate::error::RequestError;
use crate::site::Site;

/// Blocks per page of `/blocks`.
const BLOCKS_PER_PAGE: usize = 10;
/// Transactions per page of `/block/{hash}/txs`.
const TRANSACTIONS_PER_PAGE: usize = 25;

fn not_found(hash: &BlockHash) -> RequestError {
    RequestError::not_found(format!("Block {hash} not found."))
}

fn require_header(reader: &ChainReader, hash: &BlockHash) -> Result<HeaderInfo, RequestError> {
    reader.header_info(hash).ok_or_else(|| not_found(hash))
}

fn require_block(reader: &ChainReader, hash: &BlockHash) -> Result<Block, RequestError> {
    reader.block(hash)?.ok_or_else(|| not_found(hash))
}

fn require_hash_at(reader: &ChainReader, height: u32) -> Result<BlockHash, RequestError> {
    reader.hash_at(height).ok_or_else(|| {
        let tip = reader.tip().height;
        RequestError::not_found(format!("No block at height {height}; the tip is at height {tip}."))
    })
}

/// Describes a block in Esplora's format. Fails with 404 if only its header is stored.
fn describe(reader: &ChainReader, info: &HeaderInfo) -> Result<Value, RequestError> {
    let size = reader.raw_block(&info.hash)?.ok_or_else(|| not_found(&info.hash))?.len();
    let header = &info.header;
    Ok(json!({
        "id": info.hash,
        "height": info.height,
        "version": header.version,
        "timestamp": header.time,
        "tx_count": info.tx_count,
        "size": size,
        "weight": size * WEIGHT_PER_BYTE,
        "merkle_root": header.merkle_root,
        "previousblockhash": (info.height > 0).then_some(header.prev_block),
        "mediantime": info.median_time_past,
        "nonce": header.nonce,
        "bits": header.bits.0,
        "difficulty": header.bits.to_target().map_or(0.0, |target| target.difficulty()),
    }))
}

/// `GET /block/{hash}`: the header fields, size and transaction count of a block.
pub(super) async fn block(State(site): State<Arc<Site>>, Path(hash): Path<BlockHash>) -> ApiResult {
    site.blocking(move |site| {
        let info = require_header(site.reader(), &hash)?;
        json(describe(site.reader(), &info)?)
    })
    .await
}

/// `GET /block/{hash}/header`: the serialized header, in hexadecimal.
pub(super) async fn header(
    State(site): State<Arc<Site>>,
    Path(hash): Path<BlockHash>,
) -> ApiResult {
    let info = require_header(site.reader(), &hash)?;
    text(hex::encode(info.header.to_array()))
}

/// `GET /block/{hash}/status`: whether a block is in the active chain, and its successor there. As
/// on Blockstream's server, an unknown block is reported as not in that chain, not as an error.
pub(super) async fn status(
    State(site): State<Arc<Site>>,
    Path(hash): Path<BlockHash>,
) -> ApiResult {
    let reader = site.reader();
    let tip = reader.view().tip().hash;
    let active_height = reader
        .header_info(&hash)
        .map(|info| info.height)
        .filter(|height| reader.ancestor(&tip, *height) == Some(hash));
    json(json!({
        "in_best_chain": active_height.is_some(),
        "height": active_height,
        "next_best": active_height.and_then(|height| reader.ancestor(&tip, height + 1)),
    }))
}

/// The path parameters of `/block/{hash}/txs/{start}`.
#[derive(Debug, Clone, Copy, Deserialize)]
pub(super) struct Page {
    hash: BlockHash,
    /// The index in the block of the page's first transaction.
    #[serde(default)]
    start: usize,
}

/// `GET /block/{hash}/txs[/{start}]`: a page of a block's transactions.
pub(super) async fn transactions(
    State(site): State<Arc<Site>>,
    Path(Page { hash, start }): Path<Page>,
) -> ApiResult {
    if start % TRANSACTIONS_PER_PAGE != 0 {
        return Err(RequestError::bad_request(format!(
            "Invalid start index {start}: expected a multiple of {TRANSACTIONS_PER_PAGE}."
        )));
    }
    let unless_stale = move |view: &View<'_>| {
        let info = require_header(&view.branch.reader, &hash)?;
        info.in_active_chain.then(|| transaction_page(view, &hash, start)).transpose()
    };
    if let Some(page) = read_chain(&site, unless_stale).await? {
        return Ok(page);
    }
    // The transactions of a stale block can spend outputs that only its own branch has.
    read_all_branches(&site, move |view| transaction_page(view, &hash, start)).await
}

fn transaction_page(view: &View<'_>, hash: &BlockHash, start: usize) -> ApiResult {
    let branch = view.branch;
    let block = require_block(&branch.reader, hash)?;
    let mut page = Vec::new();
    for tx in transactions_from(&block, start)?.iter().take(TRANSACTIONS_PER_PAGE) {
        let txid = tx.txid();
        let position = branch.position(&txid)?;
        let indexed = match &position {
            Some(position) => branch.confirmed(&txid, position)?,
            None => branch.store.transaction(&txid)?.unwrap_or_else(|| unindexed(tx)),
        };
        page.push(view.describe(indexed, view.status(position))?);
    }
    json(page)
}

/// Returns the transactions from `index` on. Fails if there are none.
fn transactions_from(block: &Block, index: usize) -> Result<&[Transaction], RequestError> {
    if index >= block.transactions.len() {
        let last = block.transactions.len().saturating_sub(1);
        return Err(RequestError::not_found(format!(
            "No transaction at index {index}; the last index is {last}."
        )));
    }
    Ok(&block.transactions[index..])
}

/// `GET /block/{hash}/txids`: the IDs of all transactions of a block.
pub(super) async fn txids(State(site): State<Arc<Site>>, Path(hash): Path<BlockHash>) -> ApiResult {
    site.blocking(move |site| {
        let block = require_block(site.reader(), &hash)?;
        let txids: Vec<Txid> = block.transactions.iter().map(Transaction::txid).collect();
        json(txids)
    })
    .await
}

/// `GET /block/{hash}/txid/{index}`: the ID of the transaction at `index` in a block.
pub(super) async fn txid(
    State(site): State<Arc<Site>>,
    Path((hash, index)): Path<(BlockHash, usize)>,
) -> ApiResult {
    site.blocking(move |site| {
        let block = require_block(site.reader(), &hash)?;
        let tx = &transactions_from(&block, index)?[0];
        text(tx.txid())
    })
    .await
}

/// `GET /block/{hash}/raw`: the serialized block, in binary.
pub(super) async fn raw(State(site): State<Arc<Site>>, Path(hash): Path<BlockHash>) -> ApiResult {
    site.blocking(move |site| {
        let bytes = site.reader().raw_block(&hash)?.ok_or_else(|| not_found(&hash))?;
        Ok(bytes.into_response())
    })
    .await
}

/// `GET /block-height/{height}`: the hash of the active chain's block at `height`.
pub(super) async fn hash_at(State(site): State<Arc<Site>>, Path(height): Path<u32>) -> ApiResult {
    text(require_hash_at(&site.reader().view(), height)?)
}

/// `GET /blocks[/{height}]`: a page of the active chain, from `height` or the tip downwards.
pub(super) async fn list(State(site): State<Arc<Site>>, height: Option<Path<u32>>) -> ApiResult {
    site.blocking(move |site| {
        let reader = &site.reader().view();
        let first = match height {
            Some(Path(height)) => require_hash_at(reader, height)?,
            None => reader.tip().hash,
        };
        let infos = std::iter::successors(reader.header_info(&first), |info| {
            reader.header_info(&info.header.prev_block)
        });
        let blocks: Vec<Value> = infos
            .take(BLOCKS_PER_PAGE)
            .map(|info| describe(reader, &info))
            .collect::<Result<_, _>>()?;
        json(blocks)
    })
    .await
}

/// `GET /blocks/tip/height`: the height of the active chain.
pub(super) async fn tip_height(State(site): State<Arc<Site>>) -> ApiResult {
    text(site.reader().view().tip().height)
}

/// `GET /blocks/tip/hash`: the hash of the active chain's last block.
pub(super) async fn tip_hash(State(site): State<Arc<Site>>) -> ApiResult {
    text(site.reader().view().tip().hash)
}

//! `/tx/…`: transactions, their merkle proofs and the spenders of their outputs.

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::IntoResponse;
use itertools::Itertools;
use quarry_chain::storage::TxPosition;
use quarry_core::primitives::{
    BlockHeader, Encode, MerkleProof, OutPoint, Transaction, Txid, sha256d,
};
use quarry_mempool::Pool;
use serde::Serialize;
use serde_json::json;

use super::ApiResult;
use super::json::{Status, json, text};
use super::view::{View, read_tx, read_with, select};
use crate::error::RequestError;
use crate::site::Site;

/// The block that confirms a transaction.
struct ContainingBlock {
    /// The transaction's position in the block.
    position: TxPosition,
    header: BlockHeader,
    txids: Vec<Txid>,
}

/// `GET /tx/{txid}`: a transaction of the active chain or the mempool, as JSON.
pub(super) async fn transaction(
    State(site): State<Arc<Site>>,
    Path(txid): Path<Txid>,
) -> ApiResult {
    read_tx(&site, txid, move |view| {
        let (indexed, status) = view.find(&txid)?;
        json(view.describe(indexed, status)?)
    })
    .await
}

/// `GET /tx/{txid}/status`: the block that confirms a transaction, if any. As on Blockstream's
/// server, an unknown transaction is reported as unconfirmed, not as an error.
pub(super) async fn status(State(site): State<Arc<Site>>, Path(txid): Path<Txid>) -> ApiResult {
    read_tx(&site, txid, move |view| {
        let position = view.branch.position(&txid)?;
        json(view.status(position))
    })
    .await
}

/// `GET /tx/{txid}/hex`: the serialized transaction, in hexadecimal.
pub(super) async fn hex(State(site): State<Arc<Site>>, Path(txid): Path<Txid>) -> ApiResult {
    read_tx(&site, txid, move |view| {
        let (indexed, _) = view.find(&txid)?;
        text(hex::encode(indexed.tx.to_bytes()))
    })
    .await
}

/// `GET /tx/{txid}/raw`: the serialized transaction, in binary.
pub(super) async fn raw(State(site): State<Arc<Site>>, Path(txid): Path<Txid>) -> ApiResult {
    read_tx(&site, txid, move |view| {
        let (indexed, _) = view.find(&txid)?;
        Ok(indexed.tx.to_bytes().into_response())
    })
    .await
}

/// `GET /tx/{txid}/merkle-proof`: the proof of inclusion in a block, in Electrum's format.
pub(super) async fn merkle_proof(
    State(site): State<Arc<Site>>,
    Path(txid): Path<Txid>,
) -> ApiResult {
    read_tx(&site, txid, move |view| {
        let ContainingBlock { position, txids, .. } = containing_block(view, &txid)?;
        let merkle = merkle_branch(txids, position.index as usize);
        json(json!({ "block_height": position.height, "merkle": merkle, "pos": position.index }))
    })
    .await
}

/// `GET /tx/{txid}/merkleblock-proof`: the proof of inclusion as a BIP37 merkle block, in
/// hexadecimal.
pub(super) async fn merkle_block(
    State(site): State<Arc<Site>>,
    Path(txid): Path<Txid>,
) -> ApiResult {
    read_tx(&site, txid, move |view| {
        let ContainingBlock { header, txids, .. } = containing_block(view, &txid)?;
        let proof = MerkleProof::new(header, &txids, |other| *other == txid);
        text(hex::encode(proof.to_bytes()))
    })
    .await
}

fn containing_block(view: &View<'_>, txid: &Txid) -> Result<ContainingBlock, RequestError> {
    let missing =
        || RequestError::not_found(format!("Transaction {txid} is unknown or unconfirmed."));
    let position = view.branch.position(txid)?.ok_or_else(missing)?;
    let block = view.site.reader().block(&position.block)?.ok_or_else(missing)?;
    let txids = block.transactions.iter().map(Transaction::txid).collect();
    Ok(ContainingBlock { position, header: block.header, txids })
}

/// Returns the sibling of each node on the path from leaf `index` to the merkle root.
fn merkle_branch(mut level: Vec<Txid>, mut index: usize) -> Vec<Txid> {
    let mut branch = Vec::new();
    // The pattern matches every level below the root, which has at least two nodes.
    while let [_, .., last] = level[..] {
        if level.len() % 2 == 1 {
            level.push(last);
        }
        let sibling_index = index ^ 1;
        branch.push(level[sibling_index]);
        level = level.iter().tuples().map(|(left, right)| merkle_parent(left, right)).collect();
        index /= 2;
    }
    branch
}

fn merkle_parent(left: &Txid, right: &Txid) -> Txid {
    Txid::from_bytes(sha256d([*left.as_bytes(), *right.as_bytes()].as_flattened()))
}

/// Whether an output is spent, and by which input.
#[derive(Serialize)]
struct Outspend {
    spent: bool,
    #[serde(flatten)]
    spender: Option<Spender>,
}

#[derive(Serialize)]
struct Spender {
    txid: Txid,
    vin: u32,
    status: Status,
}

/// `GET /tx/{txid}/outspend/{vout}`: the input that spends an output, if any. As on Blockstream's
/// server, an unknown output is reported as unspent, not as an error.
pub(super) async fn outspend(
    State(site): State<Arc<Site>>,
    Path((txid, vout)): Path<(Txid, u32)>,
) -> ApiResult {
    let mut outspends = find_outspends(&site, vec![OutPoint { txid, vout }]).await?;
    json(outspends.pop())
}

/// `GET /tx/{txid}/outspends`: the input that spends each output of a transaction, if any.
pub(super) async fn outspends(State(site): State<Arc<Site>>, Path(txid): Path<Txid>) -> ApiResult {
    let (indexed, _) = read_tx(&site, txid, move |view| view.find(&txid)).await?;
    let output_count = indexed.tx.outputs.len();
    let outpoints = (0..).take(output_count).map(|vout| OutPoint { txid, vout }).collect();
    json(find_outspends(&site, outpoints).await?)
}

/// Looks up the spender of each outpoint, first in the active chain and then in the mempool.
async fn find_outspends(
    site: &Arc<Site>,
    outpoints: Vec<OutPoint>,
) -> Result<Vec<Outspend>, RequestError> {
    let select_spenders = {
        let outpoints = outpoints.clone();
        move |pool: &Pool| {
            let spenders = outpoints.iter().filter_map(|outpoint| pool.spender(outpoint));
            select(pool, spenders.unique())
        }
    };
    read_with(site, select_spenders, move |view| describe_outspends(view, &outpoints)).await
}

fn describe_outspends(
    view: &View<'_>,
    outpoints: &[OutPoint],
) -> Result<Vec<Outspend>, RequestError> {
    let mut unconfirmed = HashMap::new();
    for (txid, tx) in &view.unconfirmed {
        for (vin, input) in (0..).zip(&tx.inputs) {
            unconfirmed.insert(input.previous_output, (*txid, vin));
        }
    }

    let mut outspends = Vec::with_capacity(outpoints.len());
    for outpoint in outpoints {
        let spender = if let Some(spender) = view.branch.spender(outpoint)? {
            let status = view.status(Some(spender.position));
            Some(Spender { txid: spender.txid, vin: spender.vin, status })
        } else if let Some(&(txid, vin)) = unconfirmed.get(outpoint) {
            Some(Spender { txid, vin, status: Status::UNCONFIRMED })
        } else {
            None
        };
        outspends.push(Outspend { spent: spender.is_some(), spender });
    }
    Ok(outspends)
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::merkle_root;

    use super::*;

    #[test]
    fn merkle_branch_of_every_leaf_leads_to_the_root() {
        for count in 1..=9 {
            let txids: Vec<Txid> = (0..count).map(|n| Txid::from_bytes([n; 32])).collect();
            for (index, txid) in txids.iter().enumerate() {
                let mut node = *txid.as_bytes();
                for (depth, sibling) in merkle_branch(txids.clone(), index).iter().enumerate() {
                    let mut pair = [node, *sibling.as_bytes()];
                    pair.rotate_left(index >> depth & 1);
                    node = sha256d(pair.as_flattened());
                }
                assert_eq!(node, *merkle_root(&txids).0.as_bytes(), "{index} of {count}");
            }
        }
    }
}

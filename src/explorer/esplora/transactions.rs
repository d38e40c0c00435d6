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
use super::view::{View, read, read_with, select};
use crate::error::RequestError;
use crate::site::Site;

pub(super) async fn transaction(
    State(site): State<Arc<Site>>,
    Path(txid): Path<Txid>,
) -> ApiResult {
    read(&site, Some(txid), move |view| {
        let (found, status) = view.find(&txid)?;
        json(view.describe(found, status)?)
    })
    .await
}

/// An unknown transaction is unconfirmed, as on Blockstream's server.
pub(super) async fn status(State(site): State<Arc<Site>>, Path(txid): Path<Txid>) -> ApiResult {
    read(&site, Some(txid), move |view| json(view.status(view.branch.position(&txid)?))).await
}

pub(super) async fn hex(State(site): State<Arc<Site>>, Path(txid): Path<Txid>) -> ApiResult {
    read(&site, Some(txid), move |view| text(hex::encode(view.find(&txid)?.0.tx.to_bytes()))).await
}

pub(super) async fn raw(State(site): State<Arc<Site>>, Path(txid): Path<Txid>) -> ApiResult {
    read(&site, Some(txid), move |view| Ok(view.find(&txid)?.0.tx.to_bytes().into_response())).await
}

pub(super) async fn merkle_proof(
    State(site): State<Arc<Site>>,
    Path(txid): Path<Txid>,
) -> ApiResult {
    read(&site, Some(txid), move |view| {
        let (position, _, txids) = containing_block(view, &txid)?;
        let merkle = merkle_branch(txids, position.index as usize);
        json(json!({ "block_height": position.height, "merkle": merkle, "pos": position.index }))
    })
    .await
}

pub(super) async fn merkle_block(
    State(site): State<Arc<Site>>,
    Path(txid): Path<Txid>,
) -> ApiResult {
    read(&site, Some(txid), move |view| {
        let (_, header, txids) = containing_block(view, &txid)?;
        let proof = MerkleProof::new(header, &txids, |other| *other == txid);
        text(hex::encode(proof.to_bytes()))
    })
    .await
}

/// Returns a confirmed transaction's position, and the header and txids of its block.
fn containing_block(
    view: &View<'_>,
    txid: &Txid,
) -> Result<(TxPosition, BlockHeader, Vec<Txid>), RequestError> {
    let missing =
        || RequestError::not_found(format!("Transaction {txid} is unknown or unconfirmed."));
    let position = view.branch.position(txid)?.ok_or_else(missing)?;
    let block = view.site.reader().block(&position.block)?;
    let block = block.ok_or_else(missing)?;
    let txids = block.transactions.iter().map(Transaction::txid).collect();
    Ok((position, block.header, txids))
}

/// Returns the sibling of each node on the path from leaf `index` to the merkle root.
fn merkle_branch(mut level: Vec<Txid>, mut index: usize) -> Vec<Txid> {
    let mut branch = Vec::new();
    while let [_, .., last] = level[..] {
        if level.len() % 2 == 1 {
            level.push(last);
        }
        branch.push(level[index ^ 1]);
        let parent =
            |pair: &[Txid]| sha256d([*pair[0].as_bytes(), *pair[1].as_bytes()].as_flattened());
        level = level.chunks(2).map(parent).map(Txid::from_bytes).collect();
        index /= 2;
    }
    branch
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

/// An unknown output is not spent, as on Blockstream's server.
pub(super) async fn outspend(
    State(site): State<Arc<Site>>,
    Path((txid, vout)): Path<(Txid, u32)>,
) -> ApiResult {
    json(spends(&site, vec![OutPoint { txid, vout }]).await?.pop())
}

pub(super) async fn outspends(State(site): State<Arc<Site>>, Path(txid): Path<Txid>) -> ApiResult {
    let (found, _) = read(&site, Some(txid), move |view| view.find(&txid)).await?;
    let outpoints = (0..).take(found.tx.outputs.len());
    let outpoints = outpoints.map(|vout| OutPoint { txid, vout }).collect();
    json(spends(&site, outpoints).await?)
}

async fn spends(site: &Arc<Site>, outpoints: Vec<OutPoint>) -> Result<Vec<Outspend>, RequestError> {
    let spent = outpoints.clone();
    let spenders =
        move |pool: &Pool| select(pool, spent.iter().filter_map(|it| pool.spender(it)).unique());
    read_with(site, spenders, move |view| {
        let mut unconfirmed = HashMap::new();
        for (txid, tx) in &view.unconfirmed {
            let inputs = (0..).zip(&tx.inputs);
            unconfirmed.extend(inputs.map(|(vin, input)| (input.previous_output, (*txid, vin))));
        }
        let describe = |outpoint| {
            let spender = match view.branch.spender(outpoint)? {
                Some((txid, vin, position)) => Some((txid, vin, view.status(Some(position)))),
                None => {
                    unconfirmed.get(outpoint).map(|(txid, vin)| (*txid, *vin, Status::UNCONFIRMED))
                }
            };
            Ok(Outspend {
                spent: spender.is_some(),
                spender: spender.map(|(txid, vin, status)| Spender { txid, vin, status }),
            })
        };
        outpoints.iter().map(describe).collect()
    })
    .await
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

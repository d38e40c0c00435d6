//! Details that the dashboard asks the nodes for when the user selects something.

use serde_json::{Value, json};

use super::client::NodeClient;
use super::cluster::Cluster;
use super::observer::inputs;
use super::parallel::for_each;
use super::payments::transaction::coins;
use crate::lab::error::LabError;
use crate::lab::model::event::NodeState;
use crate::lab::model::values::NodeRef;
use crate::primitives::{Amount, BlockHash, Txid};

/// Maximum number of a block's transactions that are described.
const MAX_TRANSACTIONS: usize = 200;

/// Returns a node's balance and the size of its mempool.
pub(super) fn node(cluster: &Cluster, node: &NodeRef) -> Result<Value, LabError> {
    let client = cluster.client(node)?;
    let mempool = client.call("getmempoolinfo", json!([]))?;
    // A node that has never mined or been paid has no wallet.
    let balances = client.call("getbalances", json!([])).unwrap_or_default();
    let amount = |key: &str| {
        coins(&balances["mine"][key])
            .unwrap_or(Amount::ZERO)
            .to_decimal_string8()
    };
    Ok(
        json!({ "balance": amount("trusted"), "unconfirmed": amount("untrusted_pending"), "mempool": mempool["size"] }),
    )
}

/// Returns a block with its transactions, from the first node that has it.
pub(super) fn block(cluster: &Cluster, hash: BlockHash) -> Result<Value, LabError> {
    let mut clients = cluster.clients().into_iter();
    let block = clients.find_map(|client| client.call("getblock", json!([hash, 2])).ok());
    let block = block.ok_or_else(|| LabError::invalid("no running node has this block"))?;
    let transactions = block["tx"]
        .as_array()
        .into_iter()
        .flatten()
        .take(MAX_TRANSACTIONS);
    let txs = transactions.enumerate().map(|(index, tx)| {
        json!({ "txid": tx["txid"], "coinbase": index == 0, "outputs": cluster.observer.outputs(tx) })
    });
    Ok(json!({
        "hash": hash,
        "height": block["height"],
        "size": block["size"],
        "time": block["time"],
        "transactions": block["nTx"],
        "txs": Vec::from_iter(txs),
    }))
}

/// Returns a transaction and where each node has it. If none has it, only the states are known.
pub(super) fn transaction(cluster: &Cluster, txid: Txid) -> Result<Value, LabError> {
    let ask = |client: &NodeClient| {
        Some((
            client.number,
            client.call("getrawtransaction", json!([txid, 1])).ok()?,
        ))
    };
    let answers: Vec<_> = for_each(&cluster.clients(), ask)
        .into_iter()
        .flatten()
        .collect();
    let states: Vec<_> = cluster
        .log
        .observed(|observed| observed.nodes.iter().map(|node| node.state).collect());
    let nodes = (1..).zip(states).map(|(node, state)| {
        let tx = answers
            .iter()
            .find(|(number, _)| *number == node)
            .map_or(&Value::Null, |(_, tx)| tx);
        let confirmations = tx["confirmations"].as_u64().unwrap_or(0);
        let state = match (state, tx) {
            _ if confirmations > 0 => "confirmed",
            (_, Value::Object(_)) if tx["blockhash"].is_null() => "mempool",
            (NodeState::Up, _) => "unknown",
            _ => "down",
        };
        let block = (confirmations > 0).then_some(&tx["blockhash"]);
        json!({ "node": node, "state": state, "block": block, "confirmations": confirmations })
    });
    let tx = answers.first().map_or(&Value::Null, |(_, tx)| tx);
    Ok(json!({
        "txid": txid,
        "inputs": inputs(tx),
        "outputs": cluster.observer.outputs(tx),
        "nodes": Vec::from_iter(nodes),
    }))
}

//! Asks the nodes for the details of something that a viewer has selected.

use std::collections::BTreeMap;

use quarry_core::primitives::{BlockHash, Txid};
use quarry_rpc::requests;
use quarry_rpc::results::GetRawTransaction;
use quarry_sim::error::LabError;
use quarry_sim::model::details::{BlockTransaction, Details, TransactionAtNode, TransactionState};
use quarry_sim::model::event::NodeState;
use quarry_sim::model::values::NodeRef;

use super::client::Balances;
use super::cluster::Cluster;
use super::observer::inputs;
use super::parallel::for_each;

/// Maximum number of a block's transactions that are described.
const MAX_TRANSACTIONS: usize = 200;

/// Returns a node's balance and the size of its mempool.
pub(super) fn node(cluster: &Cluster, node: &NodeRef) -> Result<Details, LabError> {
    let client = cluster.client(node)?;
    let mempool = client.get(&requests::getmempoolinfo())?;
    // The mempool is still worth showing if the wallet cannot be read.
    let balances = client.balances().unwrap_or(Balances::ZERO);
    Ok(Details::Node {
        balance: balances.confirmed.to_decimal_string8(),
        unconfirmed: balances.pending.to_decimal_string8(),
        mempool: mempool.size,
    })
}

/// Returns a block with its transactions, from the first node that has it.
pub(super) fn block(cluster: &Cluster, hash: BlockHash) -> Result<Details, LabError> {
    let block = cluster
        .clients()
        .iter()
        .find_map(|client| client.get(&requests::getblock_with_transactions(hash)).ok())
        .ok_or_else(|| LabError::invalid("no running node has this block"))?;
    let txs =
        block.tx.iter().take(MAX_TRANSACTIONS).enumerate().map(|(index, tx)| BlockTransaction {
            txid: tx.decoded.txid,
            coinbase: index == 0,
            outputs: cluster.observer.outputs(&tx.decoded),
        });
    Ok(Details::Block {
        hash,
        height: block.header.height,
        size: block.size,
        time: Some(block.header.time),
        transactions: block.header.tx_count,
        txs: txs.collect(),
    })
}

/// Returns a transaction and where each node has it.
pub(super) fn transaction(cluster: &Cluster, txid: Txid) -> Details {
    let responses = for_each(&cluster.clients(), |client| {
        let tx = client.get(&requests::getrawtransaction_decoded(txid)).ok()?;
        Some((client.number, tx))
    });
    let by_node: BTreeMap<_, _> = responses.into_iter().flatten().collect();
    let nodes = (1..)
        .zip(cluster.node_states())
        .map(|(node, state)| transaction_at_node(node, state, by_node.get(&node)));
    let tx = by_node.values().next().map(|tx| &tx.decoded);
    Details::Transaction {
        txid,
        inputs: tx.map(inputs).unwrap_or_default(),
        outputs: tx.map(|tx| cluster.observer.outputs(tx)).unwrap_or_default(),
        nodes: nodes.collect(),
    }
}

/// Says where one node has a transaction. `tx` is `None` if the node has not returned it.
fn transaction_at_node(
    node: usize,
    node_state: NodeState,
    tx: Option<&GetRawTransaction>,
) -> TransactionAtNode {
    let confirmations = tx.and_then(|tx| tx.confirmations).unwrap_or(0);
    let (state, block) = match tx {
        Some(tx) if confirmations > 0 => (TransactionState::Confirmed, tx.blockhash),
        Some(tx) if tx.blockhash.is_none() => (TransactionState::Mempool, None),
        _ if node_state == NodeState::Up => (TransactionState::Unknown, None),
        _ => (TransactionState::Down, None),
    };
    TransactionAtNode { node, state, block, confirmations }
}

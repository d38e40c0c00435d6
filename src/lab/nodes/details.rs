//! Asks the nodes for the details of something that a viewer has selected.

use quarry_core::primitives::{Amount, BlockHash, Txid};
use quarry_rpc::results::{GetBlock, GetMempoolInfo, GetRawTransaction};
use quarry_sim::error::LabError;
use quarry_sim::model::details::{BlockTransaction, Details, TransactionAtNode, TransactionState};
use quarry_sim::model::event::NodeState;
use quarry_sim::model::values::NodeRef;
use serde_json::json;

use super::client::NodeClient;
use super::cluster::Cluster;
use super::observer::inputs;
use super::parallel::for_each;

/// Maximum number of a block's transactions that are described.
const MAX_TRANSACTIONS: usize = 200;

/// Returns a node's balance and the size of its mempool.
pub(super) fn node(cluster: &Cluster, node: &NodeRef) -> Result<Details, LabError> {
    let client = cluster.client(node)?;
    let mempool: GetMempoolInfo = client.get("getmempoolinfo", json!([]))?;
    let [balance, unconfirmed] = client.balances().unwrap_or([Amount::ZERO; 2]);
    Ok(Details::Node {
        balance: balance.to_decimal_string8(),
        unconfirmed: unconfirmed.to_decimal_string8(),
        mempool: mempool.size,
    })
}

/// Returns a block with its transactions, from the first node that has it.
pub(super) fn block(cluster: &Cluster, hash: BlockHash) -> Result<Details, LabError> {
    let mut clients = cluster.clients().into_iter();
    let block = clients.find_map(|client| client.get("getblock", json!([hash, 2])).ok());
    let block: GetBlock<GetRawTransaction> =
        block.ok_or_else(|| LabError::invalid("no running node has this block"))?;
    let transactions = block.tx.iter().take(MAX_TRANSACTIONS).enumerate();
    let txs = transactions.map(|(index, tx)| BlockTransaction {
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
    let look_up = |client: &NodeClient| -> Option<(usize, GetRawTransaction)> {
        let tx = client.get("getrawtransaction", json!([txid, 1])).ok()?;
        Some((client.number, tx))
    };
    let found = Vec::from_iter(for_each(&cluster.clients(), look_up).into_iter().flatten());
    let states: Vec<_> =
        (cluster.log).observed(|observed| observed.nodes.iter().map(|node| node.state).collect());
    let nodes = (1..).zip(states).map(|(node, state)| {
        let tx = found.iter().find(|(number, _)| *number == node);
        let tx = tx.map(|(_, tx)| tx);
        let confirmations = tx.and_then(|tx| tx.confirmations).unwrap_or(0);
        let state = match (state, tx) {
            _ if confirmations > 0 => TransactionState::Confirmed,
            (_, Some(tx)) if tx.blockhash.is_none() => TransactionState::Mempool,
            (NodeState::Up, _) => TransactionState::Unknown,
            _ => TransactionState::Down,
        };
        TransactionAtNode {
            node,
            state,
            block: tx.and_then(|tx| tx.blockhash).filter(|_| confirmations > 0),
            confirmations,
        }
    });
    let tx = found.first().map(|(_, tx)| &tx.decoded);
    Details::Transaction {
        txid,
        inputs: tx.map(inputs).unwrap_or_default(),
        outputs: tx.map(|tx| cluster.observer.outputs(tx)).unwrap_or_default(),
        nodes: nodes.collect(),
    }
}

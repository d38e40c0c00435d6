//! What the dashboard shows when a viewer selects a node, a block or a transaction.

use serde::Serialize;

use super::event::Output;
use super::values::NodeRef;
use crate::primitives::{BlockHash, Txid};

/// Something that a viewer has selected, and about which the log does not say enough.
#[derive(Debug, Clone)]
pub(crate) enum Query {
    Node(NodeRef),
    Block(BlockHash),
    Transaction(Txid),
}

/// The response to a [`Query`]. Amounts are coins with eight decimals.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Details {
    Node {
        balance: String,
        unconfirmed: String,
        /// The number of transactions in the node's mempool.
        mempool: usize,
    },
    Block {
        hash: BlockHash,
        height: u32,
        size: usize,
        /// The header's timestamp. A simulated block has none.
        time: Option<u32>,
        transactions: usize,
        /// The first of the block's transactions.
        txs: Vec<BlockTransaction>,
    },
    /// If no node has the transaction, `inputs` and `outputs` are empty.
    Transaction {
        txid: Txid,
        inputs: Vec<String>,
        outputs: Vec<Output>,
        nodes: Vec<TransactionAtNode>,
    },
}

#[derive(Debug, Serialize)]
pub(crate) struct BlockTransaction {
    pub(crate) txid: Txid,
    pub(crate) coinbase: bool,
    pub(crate) outputs: Vec<Output>,
}

/// Where one node has a transaction.
#[derive(Debug, Serialize)]
pub(crate) struct TransactionAtNode {
    pub(crate) node: usize,
    pub(crate) state: TransactionState,
    pub(crate) block: Option<BlockHash>,
    pub(crate) confirmations: u64,
}

#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TransactionState {
    Confirmed,
    Mempool,
    Unknown,
    /// The node is not running.
    Down,
}

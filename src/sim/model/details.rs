//! What the dashboard shows when a viewer selects a node, a block or a transaction.

use quarry_core::primitives::{BlockHash, Txid};
use serde::Serialize;

use super::event::Output;
use super::values::NodeRef;

/// Something that a viewer has selected, and about which the log does not say enough.
#[derive(Debug, Clone)]
pub enum Query {
    Node(NodeRef),
    Block(BlockHash),
    Transaction(Txid),
}

impl Query {
    /// Parses the last two segments of a URL path, such as `block` and a hash. Returns `None` if
    /// `kind` is not `node`, `block` or `tx`, and an error message if `id` is malformed.
    pub fn parse(kind: &str, id: &str) -> Option<Result<Self, String>> {
        let not_hex = |what| move |_| format!("{what} has 64 hex digits");
        Some(match kind {
            "node" => id.parse().map(Self::Node),
            "block" => id.parse().map(Self::Block).map_err(not_hex("a block hash")),
            "tx" => id.parse().map(Self::Transaction).map_err(not_hex("a txid")),
            _ => return None,
        })
    }
}

/// The response to a [`Query`]. Amounts are coins with eight decimals.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum Details {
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
        /// The header's timestamp. A simulated block has one only if payments are signed.
        time: Option<u32>,
        transactions: usize,
        /// The block's transactions from the start, up to a limit.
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

/// One transaction in the details of a block.
#[derive(Debug, Serialize)]
pub struct BlockTransaction {
    pub txid: Txid,
    pub coinbase: bool,
    pub outputs: Vec<Output>,
}

/// Where one node has a transaction.
#[derive(Debug, Serialize)]
pub struct TransactionAtNode {
    pub node: usize,
    pub state: TransactionState,
    /// The block of the node's best chain that contains the transaction, if it is confirmed.
    pub block: Option<BlockHash>,
    pub confirmations: u64,
}

#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TransactionState {
    Confirmed,
    Mempool,
    Unknown,
    /// The node is not running.
    Down,
}

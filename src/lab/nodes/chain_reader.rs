//! Reads the blocks and the transactions of one node, for the counts of a class.

use std::collections::HashSet;
use std::sync::Arc;

use quarry_core::primitives::{Block, BlockHash, Decode, Transaction, Txid};
use quarry_rpc::requests;
use quarry_sim::error::LabError;
use serde::{Deserialize, Serialize};

use super::client::NodeClient;

/// Decodes a block or a transaction from hex.
fn decode<T: Decode>(text: &str) -> Result<T, LabError> {
    let decoded = hex::decode(text).ok().and_then(|bytes| T::from_bytes(&bytes).ok());
    decoded.ok_or_else(|| LabError::invalid("a node has sent a malformed block or transaction"))
}

/// A signed transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SignedTransaction {
    pub(crate) txid: Txid,
    pub(super) hex: String,
}

impl SignedTransaction {
    pub(super) fn new(hex: String) -> Result<Self, LabError> {
        let txid = decode::<Transaction>(&hex)?.txid();
        Ok(Self { txid, hex })
    }

    pub(crate) fn decode(&self) -> Result<Transaction, LabError> {
        decode(&self.hex)
    }
}

/// Read-only access to the chain and the mempool of one node. Every method makes an RPC call.
pub(crate) struct ChainReader {
    client: Arc<NodeClient>,
}

impl ChainReader {
    pub(super) const fn new(client: Arc<NodeClient>) -> Self {
        Self { client }
    }

    /// Returns the tip and its height.
    pub(crate) fn tip(&self) -> Result<(BlockHash, u32), LabError> {
        let chain = self.client.get(&requests::getblockchaininfo())?;
        Ok((chain.bestblockhash, chain.blocks))
    }

    pub(crate) fn block(&self, hash: BlockHash) -> Result<Block, LabError> {
        decode(&self.client.raw_block(hash)?)
    }

    pub(crate) fn mempool(&self) -> Result<HashSet<Txid>, LabError> {
        let txids = self.client.get(&requests::getrawmempool())?;
        Ok(txids.into_iter().collect())
    }

    pub(crate) fn transaction(&self, txid: Txid) -> Result<SignedTransaction, LabError> {
        SignedTransaction::new(self.client.get(&requests::getrawtransaction_hex(txid))?)
    }
}

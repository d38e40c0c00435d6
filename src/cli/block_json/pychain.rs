//! A block with the field names of pychain, the teaching chain that Quarry re-creates.
//! `print-blockchain --full y` prints this form.

use quarry_core::primitives::{BlockHash, MerkleRoot, Txid};
use serde::Serialize;
use serde_json::Value;

/// A block in pychain's JSON format. It is converted from Quarry's own JSON form.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Block {
    hash: BlockHash,
    prev_hash: BlockHash,
    timestamp: u32,
    height: u32,
    nonce: u32,
    merkle_root: MerkleRoot,
    txs: Vec<Transaction>,
}

#[derive(Serialize)]
struct Transaction {
    id: Txid,
    inputs: Vec<Input>,
    outputs: Vec<Output>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Input {
    /// The transaction whose output is spent. It is empty in a coinbase input.
    ref_tx_id: String,
    /// The index of the spent output, or -1 in a coinbase input.
    ref_out_idx: i64,
    signature: String,
    pub_key: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Output {
    idx: usize,
    /// Amount in coins, not satoshis.
    value: Value,
    pub_key_hash: Option<String>,
}

impl From<super::Block> for Block {
    fn from(block: super::Block) -> Self {
        Self {
            hash: block.hash,
            prev_hash: block.prev_block_hash,
            timestamp: block.timestamp,
            height: block.height,
            nonce: block.nonce,
            merkle_root: block.merkle_root,
            txs: block.transactions.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<super::Transaction> for Transaction {
    fn from(tx: super::Transaction) -> Self {
        let inputs = tx.vin.into_iter().map(|input| Input {
            ref_tx_id: input.txid,
            ref_out_idx: input.vout,
            signature: input.signature,
            pub_key: input.pub_key,
        });
        let outputs = tx.vout.into_iter().enumerate().map(|(idx, output)| Output {
            idx,
            value: output.value,
            pub_key_hash: output.pub_key_hash,
        });
        Self { id: tx.id, inputs: inputs.collect(), outputs: outputs.collect() }
    }
}

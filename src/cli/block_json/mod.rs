//! The JSON format of blocks in `print-blockchain --full`.

pub(crate) mod pychain;

use quarry_core::keys::parse_script_sig;
use quarry_core::primitives::{self, BlockHash, MerkleRoot, Txid};
use serde::Serialize;
use serde_json::Value;

use crate::cli::term::output::coins;

/// A block with its height, ready to be serialized.
#[derive(Serialize)]
pub(crate) struct Block {
    timestamp: u32,
    prev_block_hash: BlockHash,
    hash: BlockHash,
    nonce: u32,
    height: u32,
    version: i32,
    bits: String,
    merkle_root: MerkleRoot,
    transactions: Vec<Transaction>,
}

#[derive(Serialize)]
struct Transaction {
    id: Txid,
    vin: Vec<Input>,
    vout: Vec<Output>,
}

/// A transaction input. The signature (DER) and the public key are hexadecimal.
#[derive(Serialize)]
struct Input {
    txid: String,
    vout: i64,
    signature: String,
    pub_key: String,
}

#[derive(Serialize)]
struct Output {
    /// Amount in coins, not satoshis. It is null if the amount is out of range.
    value: Value,
    /// `None` if the output is not P2PKH.
    pub_key_hash: Option<String>,
}

impl Block {
    /// Converts `block`, which is at `height`.
    pub(crate) fn new(block: &primitives::Block, height: u32) -> Self {
        let header = &block.header;
        Self {
            timestamp: header.time,
            prev_block_hash: header.prev_block,
            hash: block.hash(),
            nonce: header.nonce,
            height,
            version: header.version,
            bits: header.bits.to_string(),
            merkle_root: header.merkle_root,
            transactions: block.transactions.iter().map(Transaction::new).collect(),
        }
    }
}

impl Transaction {
    fn new(tx: &primitives::Transaction) -> Self {
        let coinbase = tx.is_coinbase();
        Self {
            id: tx.txid(),
            vin: tx.inputs.iter().map(|input| Input::new(input, coinbase)).collect(),
            vout: tx.outputs.iter().map(Output::new).collect(),
        }
    }
}

impl Input {
    /// A coinbase input is shown with an empty txid, output index -1 and its script as `pub_key`.
    fn new(input: &primitives::TxIn, coinbase: bool) -> Self {
        let script = hex::encode(input.script_sig.as_bytes());
        if coinbase {
            return Self {
                txid: String::new(),
                vout: -1,
                signature: String::new(),
                pub_key: script,
            };
        }
        // Consensus requires every non-coinbase input to be a P2PKH spend, so this parses.
        let (signature, pub_key) = match parse_script_sig(&input.script_sig) {
            Ok((signature, key)) => (hex::encode(signature.to_der()), hex::encode(key.to_bytes())),
            Err(_) => (script, String::new()),
        };
        Self {
            txid: input.previous_output.txid.to_string(),
            vout: input.previous_output.vout.into(),
            signature,
            pub_key,
        }
    }
}

impl Output {
    fn new(output: &primitives::TxOut) -> Self {
        Self {
            value: output.value.check().map_or(Value::Null, coins),
            pub_key_hash: output.script_pubkey.as_p2pkh().map(|hash| hash.to_string()),
        }
    }
}

//! Esplora's transaction format, and the response types of the endpoints.

use axum::Json;
use axum::response::IntoResponse;
use quarry_chain::HeaderInfo;
use quarry_core::keys::Address;
use quarry_core::primitives::{BlockHash, Encode, Transaction, TxOut, Txid};
use serde::Serialize;

use super::ApiResult;
use crate::format::asm;
use crate::spent::fee;

/// Weight units per byte; no transaction has a witness (BIP141).
pub(super) const WEIGHT_PER_BYTE: usize = 4;

/// Length of an uncompressed public key, which is also the opcode that pushes it.
const UNCOMPRESSED_KEY_LEN: u8 = 65;
const OP_CHECKSIG: u8 = 0xac;

/// Responds with JSON.
pub(super) fn json(value: impl Serialize) -> ApiResult {
    Ok(Json(value).into_response())
}

/// Responds with plain text.
pub(super) fn text(value: impl ToString) -> ApiResult {
    Ok(value.to_string().into_response())
}

/// The confirmation status of a transaction.
#[derive(Debug, Clone, Copy, Serialize)]
pub(super) struct Status {
    confirmed: bool,
    #[serde(flatten)]
    block: Option<Confirmation>,
}

#[derive(Debug, Clone, Copy, Serialize)]
struct Confirmation {
    block_height: u32,
    block_hash: BlockHash,
    block_time: u32,
}

impl Status {
    pub(super) const UNCONFIRMED: Self = Self { confirmed: false, block: None };

    /// Returns the status of a transaction in `block`, or in no block.
    pub(super) fn of(block: Option<HeaderInfo>) -> Self {
        match block {
            Some(info) => Self::confirmed(info.height, info.hash, info.header.time),
            None => Self::UNCONFIRMED,
        }
    }

    pub(super) const fn confirmed(
        block_height: u32,
        block_hash: BlockHash,
        block_time: u32,
    ) -> Self {
        Self { confirmed: true, block: Some(Confirmation { block_height, block_hash, block_time }) }
    }
}

/// A transaction with its spent outputs and status.
#[derive(Debug, Serialize)]
pub(super) struct TxJson {
    txid: Txid,
    version: i32,
    locktime: u32,
    vin: Vec<Input>,
    vout: Vec<Output>,
    size: usize,
    weight: usize,
    fee: u64,
    status: Status,
}

#[derive(Debug, Serialize)]
struct Input {
    txid: Txid,
    vout: u32,
    prevout: Option<Output>,
    scriptsig: String,
    scriptsig_asm: String,
    is_coinbase: bool,
    sequence: u32,
}

#[derive(Debug, Serialize)]
struct Output {
    scriptpubkey: String,
    scriptpubkey_asm: String,
    scriptpubkey_type: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    scriptpubkey_address: Option<String>,
    value: u64,
}

impl TxJson {
    /// Describes `tx`. `spent` has the output that each input spends, or `None` if that is unknown.
    pub(super) fn new(
        tx: &Transaction,
        spent: &[Option<TxOut>],
        status: Status,
        address_version: u8,
    ) -> Self {
        let inputs = tx.inputs.iter().zip(spent).map(|(input, spent)| Input {
            txid: input.previous_output.txid,
            vout: input.previous_output.vout,
            prevout: spent.as_ref().map(|output| Output::new(output, address_version)),
            scriptsig: hex::encode(input.script_sig.as_bytes()),
            scriptsig_asm: asm(input.script_sig.as_bytes()),
            is_coinbase: tx.is_coinbase(),
            sequence: input.sequence,
        });
        let outputs = tx.outputs.iter().map(|output| Output::new(output, address_version));
        let size = tx.encoded_len();
        Self {
            txid: tx.txid(),
            version: tx.version,
            locktime: tx.lock_time,
            vin: inputs.collect(),
            vout: outputs.collect(),
            size,
            weight: size * WEIGHT_PER_BYTE,
            // The format always has a fee, so a coinbase or an unknown spent output gives 0.
            fee: fee(tx, spent).unwrap_or(0),
            status,
        }
    }
}

impl Output {
    fn new(output: &TxOut, address_version: u8) -> Self {
        let script = output.script_pubkey.as_bytes();
        let owner = output.script_pubkey.as_p2pkh();
        let script_type = match script {
            _ if owner.is_some() => "p2pkh",
            // The regtest genesis block has such an output.
            [UNCOMPRESSED_KEY_LEN, key @ .., OP_CHECKSIG]
                if key.len() == usize::from(UNCOMPRESSED_KEY_LEN) =>
            {
                "p2pk"
            }
            _ => "unknown",
        };
        Self {
            scriptpubkey: hex::encode(script),
            scriptpubkey_asm: asm(script),
            scriptpubkey_type: script_type,
            scriptpubkey_address: owner
                .map(|owner| Address::new(owner, address_version).to_string()),
            value: output.value.0,
        }
    }
}

//! The coinbase transaction that Quarry's miners build, real or simulated.

use super::block::height_push;
use crate::primitives::opcodes::OP_PUSHBYTES_8;
use crate::primitives::{
    Amount, OutPoint, PubkeyHash, SEQUENCE_FINAL, Script, Transaction, TxIn, TxOut,
};

/// Pays `reward` to `payout`. The scriptSig is the BIP34 height, and one push of `extra_nonce`.
pub fn coinbase(height: u32, extra_nonce: u64, reward: Amount, payout: &PubkeyHash) -> Transaction {
    let script = [&height_push(height)[..], &[OP_PUSHBYTES_8], &extra_nonce.to_le_bytes()].concat();
    Transaction {
        version: 2,
        inputs: vec![TxIn {
            previous_output: OutPoint::NULL,
            script_sig: Script::from(script),
            sequence: SEQUENCE_FINAL,
        }],
        outputs: vec![TxOut { value: reward.into(), script_pubkey: Script::p2pkh(payout) }],
        lock_time: 0,
    }
}

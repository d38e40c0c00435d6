//! Unspent outputs, and the unsigned P2PKH transactions that the lab builds from them.

use quarry_core::primitives::{
    Amount, OutPoint, PubkeyHash, SEQUENCE_FINAL, Script, Transaction, TxIn, TxOut, UncheckedAmount,
};

/// An upper bound of the bytes of a transaction besides its inputs and outputs.
const OVERHEAD_SIZE: usize = 14;
/// The bytes of a signed P2PKH input, and of a P2PKH output.
const INPUT_SIZE: usize = 148;
const OUTPUT_SIZE: usize = 34;

/// An unspent output.
#[derive(Debug, Clone)]
pub struct Utxo {
    pub outpoint: OutPoint,
    pub amount: Amount,
    /// The output's script in hex. It is empty if the lab signs with its own key, and so needs no
    /// wallet to sign for it.
    pub script: String,
}

impl Utxo {
    /// Describes an output whose key the lab has itself.
    pub fn new(outpoint: OutPoint, amount: Amount) -> Self {
        Self { outpoint, amount, script: String::new() }
    }
}

/// Returns the total of `utxos` in satoshis.
pub fn total(utxos: &[Utxo]) -> u64 {
    utxos.iter().map(|utxo| utxo.amount.units()).sum()
}

/// Returns an upper bound of the size in bytes of a signed P2PKH transaction.
pub const fn size(inputs: usize, outputs: usize) -> u64 {
    (OVERHEAD_SIZE + INPUT_SIZE * inputs + OUTPUT_SIZE * outputs) as u64
}

/// Builds an unsigned transaction. Amounts are in satoshis, and empty outputs are left out.
pub fn unsigned(inputs: &[Utxo], outputs: &[(PubkeyHash, u64)]) -> Transaction {
    let input = |utxo: &Utxo| TxIn {
        previous_output: utxo.outpoint,
        script_sig: Script::default(),
        sequence: SEQUENCE_FINAL,
    };
    let output = |(hash, units): &(PubkeyHash, u64)| TxOut {
        value: UncheckedAmount(*units),
        script_pubkey: Script::p2pkh(hash),
    };
    Transaction {
        version: 2,
        inputs: inputs.iter().map(input).collect(),
        outputs: outputs.iter().filter(|(_, units)| *units > 0).map(output).collect(),
        lock_time: 0,
    }
}

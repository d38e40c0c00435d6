//! Unspent outputs, and the unsigned P2PKH transactions that the lab builds from them.

use quarry_core::primitives::{
    Amount, OutPoint, PubkeyHash, SEQUENCE_FINAL, Script, Transaction, TxIn, TxOut, UncheckedAmount,
};
use quarry_node::rpc::results::{ScannedUtxo, UnspentEntry};

/// An unspent output.
#[derive(Debug, Clone)]
pub(crate) struct Utxo {
    pub(crate) outpoint: OutPoint,
    pub(crate) amount: Amount,
    pub(super) script: String,
}

impl From<UnspentEntry> for Utxo {
    fn from(entry: UnspentEntry) -> Self {
        let (txid, vout) = (entry.txid, entry.vout);
        Self {
            outpoint: OutPoint { txid, vout },
            amount: entry.amount.0,
            script: entry.script_pubkey,
        }
    }
}

impl From<ScannedUtxo> for Utxo {
    fn from(entry: ScannedUtxo) -> Self {
        let (txid, vout) = (entry.txid, entry.vout);
        Self {
            outpoint: OutPoint { txid, vout },
            amount: entry.amount.0,
            script: entry.script_pubkey,
        }
    }
}

impl Utxo {
    /// Describes an output of a transaction that the lab has built.
    pub(crate) fn new(outpoint: OutPoint, amount: Amount) -> Self {
        Self {
            outpoint,
            amount,
            script: String::new(),
        }
    }
}

/// Returns the total of `utxos` in satoshis.
pub(crate) fn total(utxos: &[Utxo]) -> u64 {
    utxos.iter().map(|utxo| utxo.amount.units()).sum()
}

/// Returns an upper bound of the size in bytes of a signed P2PKH transaction.
pub(crate) const fn size(inputs: usize, outputs: usize) -> u64 {
    (14 + 148 * inputs + 34 * outputs) as u64
}

/// Builds an unsigned transaction. Amounts are in satoshis, and empty outputs are left out.
pub(crate) fn unsigned(inputs: &[Utxo], outputs: &[(PubkeyHash, u64)]) -> Transaction {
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
        outputs: outputs
            .iter()
            .filter(|(_, units)| *units > 0)
            .map(output)
            .collect(),
        lock_time: 0,
    }
}

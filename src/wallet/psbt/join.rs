//! Joining several PSBTs into one transaction (`joinpsbts`).

use std::collections::HashSet;

use quarry_core::primitives::{Transaction, sha256};

use super::version2::PsbtVersion;
use super::{Psbt, PsbtError, empty_container};

/// The lowest version that a joined transaction gets.
const MIN_TX_VERSION: i32 = 1;
/// Domain separator for shuffling the inputs.
const INPUTS_DOMAIN: u8 = 0;
/// Domain separator for shuffling the outputs, which makes the two orders independent.
const OUTPUTS_DOMAIN: u8 = 1;

impl Psbt {
    /// Joins the inputs and outputs of `parts`, shuffled by the random `salt` to hide which
    /// belonged together. The result has the highest transaction version and the lowest lock time
    /// among the parts. Signatures are dropped, because they signed other transactions.
    ///
    /// # Errors
    /// [`PsbtError::Twice`] if two parts share an input, [`PsbtError::Different`] if a
    /// part is not of version 0, or [`PsbtError::Transaction`].
    pub fn join(parts: &[Self], salt: &[u8; 32]) -> Result<Self, PsbtError> {
        if parts.iter().any(|part| part.version() != PsbtVersion::V0) {
            return Err(PsbtError::Different);
        }

        let mut points = HashSet::new();
        let mut inputs = Vec::new();
        let mut outputs = Vec::new();
        for part in parts {
            for (input, fields) in part.tx.inputs.iter().zip(&part.inner.inputs) {
                if !points.insert(input.previous_output) {
                    return Err(PsbtError::Twice(input.previous_output));
                }
                let mut fields = fields.clone();
                fields.partial_sigs.clear();
                fields.final_script_sig = None;
                fields.final_script_witness = None;
                inputs.push((input.clone(), fields));
            }
            for (output, fields) in part.tx.outputs.iter().zip(&part.inner.outputs) {
                outputs.push((output.clone(), fields.clone()));
            }
        }

        let (inputs, input_fields) = shuffled(inputs, salt, INPUTS_DOMAIN).into_iter().unzip();
        let (outputs, output_fields) = shuffled(outputs, salt, OUTPUTS_DOMAIN).into_iter().unzip();
        let tx = Transaction {
            version: parts.iter().map(|part| part.tx.version).fold(MIN_TX_VERSION, i32::max),
            inputs,
            outputs,
            lock_time: parts.iter().map(|part| part.tx.lock_time).min().unwrap_or(0),
        };

        let mut inner = empty_container(&tx)?;
        inner.inputs = input_fields;
        inner.outputs = output_fields;
        for part in parts {
            inner.xpub.extend(part.inner.xpub.clone());
            inner.proprietary.extend(part.inner.proprietary.clone());
            inner.unknown.extend(part.inner.unknown.clone());
        }
        Ok(Self::from_parts(inner, tx))
    }
}

/// Shuffles `items` into an order that is unpredictable without the salt.
fn shuffled<T>(items: Vec<T>, salt: &[u8; 32], domain: u8) -> Vec<T> {
    let sort_key = |index: u64| sha256(&[&salt[..], &[domain], &index.to_le_bytes()].concat());
    let mut keyed: Vec<_> = (0..).zip(items).map(|(index, item)| (sort_key(index), item)).collect();
    keyed.sort_by_key(|(key, _)| *key);
    keyed.into_iter().map(|(_, item)| item).collect()
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::{
        OutPoint, PubkeyHash, SEQUENCE_FINAL, Script, TxIn, TxOut, Txid, UncheckedAmount,
    };

    use super::*;

    /// Builds a PSBT with one input, and one output per value.
    fn part(coin: u8, values: &[u64], version: i32, lock_time: u32) -> Psbt {
        let input = TxIn {
            previous_output: OutPoint { txid: Txid::from_bytes([coin; 32]), vout: 0 },
            script_sig: Script::default(),
            sequence: SEQUENCE_FINAL - 1,
        };
        let output = |units: &u64| TxOut {
            value: UncheckedAmount(*units),
            script_pubkey: Script::p2pkh(&PubkeyHash::ZERO),
        };
        let tx = Transaction {
            version,
            inputs: vec![input],
            outputs: values.iter().map(output).collect(),
            lock_time,
        };
        Psbt::of(&tx).expect("unsigned")
    }

    fn values(psbt: &Psbt) -> Vec<u64> {
        let outputs = psbt.transaction().outputs.iter();
        outputs.map(|output| output.value.0).collect()
    }

    #[test]
    fn join_keeps_all_inputs_and_outputs_and_shuffles() {
        let parts = [part(1, &[10, 11], 1, 7), part(2, &[20], 2, 5), part(3, &[30, 31], 1, 9)];
        let mut orders = HashSet::new();
        for salt in 0..20 {
            let joined = Psbt::join(&parts, &[salt; 32]).expect("different coins");
            let read = Psbt::parse(&joined.to_text()).expect("round trip");
            assert_eq!(read, joined);
            let tx = joined.transaction();
            assert_eq!((tx.version, tx.lock_time), (2, 5));
            let coins: HashSet<OutPoint> =
                tx.inputs.iter().map(|input| input.previous_output).collect();
            assert_eq!((tx.inputs.len(), coins.len()), (3, 3));
            let mut sorted = values(&joined);
            orders.insert(sorted.clone());
            sorted.sort_unstable();
            assert_eq!(sorted, [10, 11, 20, 30, 31]);
        }
        assert!(orders.len() > 10, "{orders:?}");
    }

    #[test]
    fn join_rejects_shared_input() {
        let (one, same) = (part(1, &[10], 2, 0), part(1, &[20], 2, 0));
        let coin = one.point(0).expect("an input");
        assert_eq!(Psbt::join(&[one, same], &[0; 32]), Err(PsbtError::Twice(coin)));
    }
}

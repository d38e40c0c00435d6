//! The legacy signature hash for `SIGHASH_ALL`, which P2PKH inputs sign.

use sha2::{Digest, Sha256};

use crate::primitives::{Encode, Script, Transaction, sha256, write_compact_size};

/// The sighash type that commits to all inputs and outputs. It is appended to each signature.
pub const SIGHASH_ALL: u8 = 1;

/// Returns the digest to sign for input `input` of `tx`, which spends an output locked by
/// `script_code`.
///
/// As in Bitcoin Core's `SignatureHash` (`script/interpreter.cpp`), this hashes the transaction
/// with this input's script set to `script_code` and all others emptied, followed by the four-byte
/// sighash type.
pub fn signature_hash(tx: &Transaction, input: usize, script_code: &Script) -> [u8; 32] {
    SighashCache::new(tx).signature_hash(input, script_code)
}

/// Precomputed data shared by the signature hashes of a transaction's inputs.
///
/// The transaction is serialized once with empty input scripts, and each digest splices in one
/// script. The SHA-256 midstate before each splice is cached, which halves the quadratic cost of
/// legacy signature hashing (CVE-2013-2292).
#[derive(Debug)]
pub struct SighashCache {
    /// The serialization with empty input scripts, followed by the sighash type.
    blank: Vec<u8>,
    /// For each input, the offset of its script length in `blank` and the midstate up to there.
    inputs: Vec<(usize, Sha256)>,
    /// Number of bytes hashed so far, for the tests of signing and verification.
    hashed: std::sync::atomic::AtomicUsize,
}

impl SighashCache {
    /// Precomputes the shared data for `tx`.
    pub fn new(tx: &Transaction) -> Self {
        let mut blank = Vec::with_capacity(tx.encoded_len() + 4);
        let mut script_at = Vec::with_capacity(tx.inputs.len());
        tx.version.encode(&mut blank);
        write_compact_size(tx.inputs.len(), &mut blank);
        for input in &tx.inputs {
            input.previous_output.encode(&mut blank);
            script_at.push(blank.len());
            blank.push(0);
            input.sequence.encode(&mut blank);
        }
        write_compact_size(tx.outputs.len(), &mut blank);
        for output in &tx.outputs {
            output.encode(&mut blank);
        }
        tx.lock_time.encode(&mut blank);
        u32::from(SIGHASH_ALL).encode(&mut blank);
        let (mut prefix, mut hashed) = (Sha256::new(), 0);
        let inputs = script_at.into_iter().map(|at| {
            prefix.update(&blank[hashed..at]);
            hashed = at;
            (at, prefix.clone())
        });
        Self { inputs: inputs.collect(), hashed: hashed.into(), blank }
    }

    /// Returns the digest to sign for one input.
    ///
    /// # Panics
    /// Panics if `input` is out of range.
    pub fn signature_hash(&self, input: usize, script_code: &Script) -> [u8; 32] {
        let (at, prefix) = &self.inputs[input];
        let mut hash = prefix.clone();
        hash.update(script_code.to_bytes());
        hash.update(&self.blank[at + 1..]);
        self.hashed.fetch_add(
            script_code.encoded_len() + self.blank.len() - at - 1,
            std::sync::atomic::Ordering::Relaxed,
        );
        sha256(&hash.finalize())
    }

    /// Returns the number of bytes hashed so far, including precomputation.
    pub fn hashed_bytes(&self) -> usize {
        self.hashed.load(std::sync::atomic::Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::{
        OutPoint, PubkeyHash, SEQUENCE_FINAL, TxIn, TxOut, Txid, UncheckedAmount, sha256d,
    };

    // B23: cached midstates give the same digests as serializing for each input, as Core's
    // `SignatureHash` does.
    /// Covers scenario B23.
    #[test]
    fn cached_midstates_match_the_naive_signature_hash() {
        for count in [1, 2, 252, 253, 300] {
            let input = |vout| TxIn {
                previous_output: OutPoint { txid: Txid::from_bytes([3; 32]), vout },
                script_sig: vec![7; 5].into(),
                sequence: SEQUENCE_FINAL - vout,
            };
            let output = TxOut { value: UncheckedAmount(9), script_pubkey: vec![1; 25].into() };
            let tx = Transaction {
                version: 2,
                inputs: (0..count).map(input).collect(),
                outputs: vec![output; 3],
                lock_time: 77,
            };
            let code = Script::p2pkh(&PubkeyHash::from_bytes([8; 20]));
            let cache = SighashCache::new(&tx);
            for index in 0..tx.inputs.len() {
                let mut whole = tx.clone();
                for (at, input) in whole.inputs.iter_mut().enumerate() {
                    input.script_sig = if at == index { code.clone() } else { Script::default() };
                }
                let bytes = [whole.to_bytes(), vec![SIGHASH_ALL, 0, 0, 0]].concat();
                assert_eq!(cache.signature_hash(index, &code), sha256d(&bytes));
            }
        }
    }
}

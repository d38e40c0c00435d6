//! The legacy signature hash for `SIGHASH_ALL`, which P2PKH inputs sign.

use std::sync::atomic::{AtomicUsize, Ordering};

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
    /// One entry for each input.
    splices: Vec<Splice>,
    /// Number of bytes hashed so far, for the tests of signing and verification.
    hashed_bytes: AtomicUsize,
}

/// The position in the blank serialization at which an input's script is inserted.
#[derive(Debug)]
struct Splice {
    /// The offset of the empty script, which is a single length byte.
    offset: usize,
    /// The hash state after all bytes before `offset`.
    midstate: Sha256,
}

impl SighashCache {
    /// Precomputes the shared data for `tx`.
    pub fn new(tx: &Transaction) -> Self {
        let (blank, script_offsets) = serialize_blank(tx);
        let mut splices = Vec::with_capacity(script_offsets.len());
        let mut hasher = Sha256::new();
        let mut hashed_bytes = 0;
        for offset in script_offsets {
            hasher.update(&blank[hashed_bytes..offset]);
            hashed_bytes = offset;
            splices.push(Splice { offset, midstate: hasher.clone() });
        }
        Self { blank, splices, hashed_bytes: AtomicUsize::new(hashed_bytes) }
    }

    /// Returns the digest to sign for one input.
    ///
    /// # Panics
    /// Panics if `input` is out of range.
    pub fn signature_hash(&self, input: usize, script_code: &Script) -> [u8; 32] {
        let Splice { offset, midstate } = &self.splices[input];
        let suffix = &self.blank[offset + 1..];
        let mut hasher = midstate.clone();
        hasher.update(script_code.to_bytes());
        hasher.update(suffix);
        self.hashed_bytes.fetch_add(script_code.encoded_len() + suffix.len(), Ordering::Relaxed);
        sha256(&hasher.finalize())
    }

    /// Returns the number of bytes hashed so far, including precomputation.
    pub fn hashed_bytes(&self) -> usize {
        self.hashed_bytes.load(Ordering::Relaxed)
    }
}

/// Serializes `tx` with empty input scripts, followed by the sighash type. Also returns the offset
/// of each empty script.
fn serialize_blank(tx: &Transaction) -> (Vec<u8>, Vec<usize>) {
    let mut blank = Vec::with_capacity(tx.encoded_len() + size_of::<u32>());
    let mut script_offsets = Vec::with_capacity(tx.inputs.len());
    tx.version.encode(&mut blank);
    write_compact_size(tx.inputs.len(), &mut blank);
    for input in &tx.inputs {
        input.previous_output.encode(&mut blank);
        script_offsets.push(blank.len());
        // An empty script is only its length.
        blank.push(0);
        input.sequence.encode(&mut blank);
    }
    write_compact_size(tx.outputs.len(), &mut blank);
    for output in &tx.outputs {
        output.encode(&mut blank);
    }
    tx.lock_time.encode(&mut blank);
    u32::from(SIGHASH_ALL).encode(&mut blank);
    (blank, script_offsets)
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

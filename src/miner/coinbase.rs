//! The coinbase transaction of a template, with space for an extra nonce.

use quarry_core::consensus::coinbase;
use quarry_core::primitives::{Amount, Encode, PubkeyHash, Script, Transaction};

/// Length of the extra nonce in bytes.
pub(super) const EXTRA_NONCE_LEN: usize = 8;
/// Offset of the scriptSig in the serialized coinbase: after the version, the input count, the null
/// outpoint and the script length (one byte, because the script is short).
const SCRIPT_OFFSET: usize = 4 + 1 + 36 + 1;

/// A coinbase whose scriptSig is the BIP34 height followed by one push, the extra nonce.
///
/// # Invariants
/// The scriptSig is 10 to 15 bytes long (the height takes at most 6); consensus allows 100.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Coinbase {
    tx: Transaction,
    /// The serialized transaction, with an all-zero extra nonce.
    bytes: Vec<u8>,
    extra_nonce_offset: usize,
}

impl Coinbase {
    /// Creates a coinbase that pays `reward` to `payout` in the block at `height`.
    pub(super) fn new(height: u32, reward: Amount, payout: PubkeyHash) -> Self {
        let tx = coinbase(height, 0, reward, &payout);
        let extra_nonce_offset = SCRIPT_OFFSET + tx.inputs[0].script_sig.len() - EXTRA_NONCE_LEN;
        Self { bytes: tx.to_bytes(), tx, extra_nonce_offset }
    }

    /// Returns the serialized bytes before the extra nonce (Stratum's `coinb1`).
    pub(super) fn head(&self) -> &[u8] {
        &self.bytes[..self.extra_nonce_offset]
    }

    /// Returns the serialized bytes after the extra nonce (Stratum's `coinb2`).
    pub(super) fn tail(&self) -> &[u8] {
        &self.bytes[self.extra_nonce_offset + EXTRA_NONCE_LEN..]
    }

    /// Serializes the coinbase with the given extra nonce.
    pub(super) fn encode(&self, extra_nonce: [u8; EXTRA_NONCE_LEN]) -> Vec<u8> {
        [self.head(), &extra_nonce, self.tail()].concat()
    }

    /// Returns the coinbase transaction with the given extra nonce.
    pub(super) fn transaction(&self, extra_nonce: [u8; EXTRA_NONCE_LEN]) -> Transaction {
        let mut tx = self.tx.clone();
        let mut script = tx.inputs[0].script_sig.as_bytes().to_vec();
        let start = script.len() - EXTRA_NONCE_LEN;
        script[start..].copy_from_slice(&extra_nonce);
        tx.inputs[0].script_sig = Script::from(script);
        tx
    }

    /// Returns the serialized size in bytes.
    pub(super) fn encoded_len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns a coinbase that panics when serialized, to test panic handling.
    pub(super) fn broken(self) -> Self {
        Self { bytes: Vec::new(), ..self }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quarry_core::consensus::COINBASE_SCRIPT_LEN;
    use quarry_core::primitives::Decode;

    use quarry_core::consensus::height_push;

    use super::*;

    proptest! {
        #[test]
        fn serialization_matches_transaction_and_script_is_valid(height in 1_u32.., extra_nonce: [u8; EXTRA_NONCE_LEN]) {
            let coinbase = Coinbase::new(height, Amount::ZERO, PubkeyHash::ZERO);
            let tx = coinbase.transaction(extra_nonce);
            prop_assert_eq!(&Transaction::from_bytes(&coinbase.encode(extra_nonce)).unwrap(), &tx);
            let script = tx.inputs[0].script_sig.as_bytes();
            prop_assert!(script.starts_with(&height_push(height)));
            prop_assert!(script.ends_with(&extra_nonce));
            prop_assert!(COINBASE_SCRIPT_LEN.contains(&script.len()));
        }
    }
}

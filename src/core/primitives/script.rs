//! Scripts as opaque bytes, and P2PKH, the only output type this chain supports.

use std::fmt;

use super::codec::{Decode, DecodeError, Encode, Reader, compact_size_len, write_compact_size};
use super::hash::PubkeyHash;
use super::opcodes::{OP_CHECKSIG, OP_DUP, OP_EQUALVERIFY, OP_HASH160, OP_PUSHBYTES_20};

/// The part of a P2PKH script before the key hash.
const P2PKH_PREFIX: [u8; 3] = [OP_DUP, OP_HASH160, OP_PUSHBYTES_20];
/// The part of a P2PKH script after the key hash.
const P2PKH_SUFFIX: [u8; 2] = [OP_EQUALVERIFY, OP_CHECKSIG];

/// A scriptSig or scriptPubKey.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Script(Vec<u8>);

impl Script {
    /// Length of a P2PKH script in bytes.
    pub const P2PKH_LEN: usize = P2PKH_PREFIX.len() + size_of::<PubkeyHash>() + P2PKH_SUFFIX.len();

    /// Builds the P2PKH script `76a914<20-byte hash>88ac`.
    pub fn p2pkh(hash: &PubkeyHash) -> Self {
        let mut bytes = Vec::with_capacity(Self::P2PKH_LEN);
        Self::append_p2pkh(hash, &mut bytes);
        Self(bytes)
    }

    /// Appends the bytes of [`Script::p2pkh`] to `out`, without a length prefix.
    pub fn append_p2pkh(hash: &PubkeyHash, out: &mut Vec<u8>) {
        out.extend_from_slice(&P2PKH_PREFIX);
        out.extend_from_slice(hash.as_bytes());
        out.extend_from_slice(&P2PKH_SUFFIX);
    }

    /// Returns the key hash if the script exactly matches the [`Script::p2pkh`] template.
    pub fn as_p2pkh(&self) -> Option<PubkeyHash> {
        let hash = self.0.strip_prefix(&P2PKH_PREFIX)?.strip_suffix(&P2PKH_SUFFIX)?;
        Some(PubkeyHash::from_bytes(hash.try_into().ok()?))
    }

    /// Returns the script's bytes, without a length prefix.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the length in bytes.
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether the script is empty.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl From<Vec<u8>> for Script {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }
}

impl fmt::Debug for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Script({})", hex::encode(&self.0))
    }
}

impl Encode for Script {
    fn encode(&self, out: &mut Vec<u8>) {
        write_compact_size(self.0.len(), out);
        out.extend_from_slice(&self.0);
    }

    fn encoded_len(&self) -> usize {
        compact_size_len(self.0.len()) + self.0.len()
    }
}

impl Decode for Script {
    const MIN_LEN: usize = 1;

    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self(reader.var_bytes()?.to_vec()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_form_is_p2pkh() {
        let hash = PubkeyHash::from_bytes([7; 20]);
        let script = Script::p2pkh(&hash);
        assert_eq!(script.as_p2pkh(), Some(hash));
        for at in [0, 1, 2, 23, 24] {
            let mut bytes = script.as_bytes().to_vec();
            bytes[at] ^= 1;
            assert_eq!(Script::from(bytes).as_p2pkh(), None);
        }
        for cut in [&script.as_bytes()[1..], &script.as_bytes()[..24]] {
            assert_eq!(Script::from(cut.to_vec()).as_p2pkh(), None);
        }
    }
}

//! The six-byte short transaction IDs used in compact blocks (BIP152).
//!
//! # Security
//! The key is derived from the block header and the announcement's nonce, so collisions cannot be
//! prepared before the block is mined. About one pair in 2^48 collides accidentally. A node that
//! reconstructs a block must therefore check its merkle root, and must not penalize the peer for a
//! mismatch.

use std::fmt;

use siphasher::sip::SipHasher24;

use super::block::BlockHeader;
use super::hash::{Txid, sha256};

/// Length of a short ID in bytes.
pub const SHORT_ID_LEN: usize = 6;

/// A transaction's short ID under one [`ShortIdKey`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShortId([u8; SHORT_ID_LEN]);

impl ShortId {
    /// Creates a short ID from its wire bytes.
    pub const fn from_bytes(bytes: [u8; SHORT_ID_LEN]) -> Self {
        Self(bytes)
    }

    /// Returns the wire bytes, which are little-endian.
    pub const fn to_bytes(self) -> [u8; SHORT_ID_LEN] {
        self.0
    }
}

impl fmt::Debug for ShortId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// The SipHash key for the short IDs of one compact block.
#[derive(Clone, Copy)]
pub struct ShortIdKey(SipHasher24);

impl ShortIdKey {
    /// Derives the key as in BIP152: "Single-SHA256 hashing the block header with the nonce
    /// appended (in little-endian)", then "the keys (k0/k1) set to the first two little-endian
    /// 64-bit integers from the above hash, respectively".
    pub fn new(header: &BlockHeader, nonce: u64) -> Self {
        let bytes = [&header.to_array()[..], &nonce.to_le_bytes()].concat();
        let hash = sha256(&bytes);
        let mut key = [0; 16];
        key.copy_from_slice(&hash[..16]);
        Self(SipHasher24::new_with_key(&key))
    }

    /// Computes a short ID as in BIP152: SipHash-2-4 of the txid, "dropping the 2 most significant
    /// bytes".
    pub fn short_id(&self, txid: &Txid) -> ShortId {
        let [a, b, c, d, e, f, _, _] = self.0.hash(txid.as_bytes()).to_le_bytes();
        ShortId([a, b, c, d, e, f])
    }
}

impl fmt::Debug for ShortIdKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ShortIdKey")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::{BlockHash, CompactTarget, MerkleRoot};

    /// Compares the short IDs with rust-bitcoin's.
    #[test]
    fn short_ids_match_bip152() {
        use bitcoin::hashes::Hash as _;
        for number in 0..100_u8 {
            let header = BlockHeader {
                version: 4,
                prev_block: BlockHash::from_bytes([number; 32]),
                merkle_root: MerkleRoot::from_bytes([9; 32]),
                time: 1_700_000_000,
                bits: CompactTarget(0x207f_ffff),
                nonce: u32::from(number),
            };
            let nonce = u64::from(number) << 40 | 3;
            let txid = [number.wrapping_mul(7); 32];

            let theirs: bitcoin::block::Header =
                bitcoin::consensus::deserialize(&header.to_array()).unwrap();
            let keys = bitcoin::bip152::ShortId::calculate_siphash_keys(&theirs, nonce);
            let wtxid = bitcoin::Wtxid::from_byte_array(txid);
            let theirs = bitcoin::bip152::ShortId::with_siphash_keys(&wtxid, keys);

            let ours = ShortIdKey::new(&header, nonce).short_id(&Txid::from_bytes(txid));
            let theirs: &[u8; SHORT_ID_LEN] = theirs.as_ref();
            assert_eq!(ours.to_bytes(), *theirs);
        }
    }
}

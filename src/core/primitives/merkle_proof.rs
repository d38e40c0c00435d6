//! Merkle inclusion proofs in the format of BIP37's `merkleblock` (a partial merkle tree).
//!
//! The tree is traversed depth-first, left before right. One flag bit per visited node says whether
//! its subtree contains a matched transaction. The traversal descends into flagged inner nodes, and
//! stores the hash of every other visited node.

use super::block::{BlockHeader, HEADER_LEN};
use super::codec::{Decode, DecodeError, Encode, Reader, compact_size_len, write_compact_size};
use super::hash::{MerkleRoot, Txid, sha256d};

/// Upper bound on transactions per block: the largest block of any network divided by the smallest
/// transaction. Limits the tree height that a proof can claim.
const MAX_TRANSACTIONS: u32 = 4_000_000 / 60;

/// A proof that some transactions are included in a block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MerkleProof {
    /// The block's header.
    pub header: BlockHeader,
    /// The number of transactions in the block, as claimed by the proof.
    pub count: u32,
    /// The hashes of the nodes at which the traversal does not descend, in traversal order.
    hashes: Vec<[u8; 32]>,
    /// One flag per visited node, in traversal order. A decoded proof also has the padding bits.
    bits: Vec<bool>,
}

/// A node of the full merkle tree, from which a proof is built.
#[derive(Clone, Copy)]
struct Node {
    hash: [u8; 32],
    /// Whether the node's subtree contains a matched transaction.
    has_match: bool,
}

impl Node {
    /// Returns the parent of one or two siblings. A single node is paired with itself.
    fn parent_of(siblings: &[Self]) -> Self {
        let left = &siblings[0];
        let right = siblings.get(1).unwrap_or(left);
        Self { hash: parent(&left.hash, &right.hash), has_match: left.has_match || right.has_match }
    }
}

impl MerkleProof {
    /// Builds a proof for those of a block's `txids` for which `is_match` returns true.
    ///
    /// # Panics
    /// Panics if there are more than `u32::MAX` txids, which no block can hold.
    pub fn new(header: BlockHeader, txids: &[Txid], is_match: impl Fn(&Txid) -> bool) -> Self {
        let mut level: Vec<Node> = txids
            .iter()
            .map(|txid| Node { hash: *txid.as_bytes(), has_match: is_match(txid) })
            .collect();
        let mut levels = Vec::new();
        while level.len() > 1 {
            let parents = level.chunks(2).map(Node::parent_of).collect();
            levels.push(level);
            level = parents;
        }
        levels.push(level);

        let mut proof = Self {
            header,
            count: u32::try_from(txids.len()).expect("a block has fewer transactions than bytes"),
            hashes: Vec::new(),
            bits: Vec::new(),
        };
        proof.build(&levels, levels.len() - 1, 0);
        proof
    }

    /// Appends the bits and hashes for the node at `height` above the leaves, if that node exists.
    fn build(&mut self, levels: &[Vec<Node>], height: usize, index: usize) {
        let Some(node) = levels[height].get(index) else {
            return;
        };
        self.bits.push(node.has_match);
        if node.has_match && height > 0 {
            self.build(levels, height - 1, 2 * index);
            self.build(levels, height - 1, 2 * index + 1);
        } else {
            self.hashes.push(node.hash);
        }
    }

    /// Verifies the proof and returns the matched txids in block order, or `None` if it is invalid.
    ///
    /// # Security
    /// The caller must compare [`count`](Self::count) with the block's real transaction count.
    /// Otherwise an inner node could pass as a transaction.
    pub fn txids(&self) -> Option<Vec<Txid>> {
        let has_valid_counts = (1..=MAX_TRANSACTIONS).contains(&self.count)
            && u32::try_from(self.hashes.len()).is_ok_and(|hashes| hashes <= self.count)
            && self.bits.len() >= self.hashes.len();
        if !has_valid_counts {
            return None;
        }

        // The height of the tree is log₂ of the count, rounded up.
        let height = u32::BITS - (self.count - 1).leading_zeros();
        let mut traversal = Traversal {
            count: self.count,
            bits: self.bits.iter(),
            hashes: self.hashes.iter(),
            matched: Vec::new(),
        };
        let root = traversal.node(height, 0)?;

        // All hashes and bits must be consumed, except the last byte's padding.
        let is_consumed = traversal.hashes.next().is_none() && traversal.bits.len() < 8;
        let is_valid = is_consumed && MerkleRoot::from_bytes(root) == self.header.merkle_root;
        is_valid.then_some(traversal.matched)
    }
}

/// Returns the hash of the inner node with these two children.
fn parent(left: &[u8; 32], right: &[u8; 32]) -> [u8; 32] {
    sha256d(&[&left[..], right].concat())
}

/// State of the depth-first traversal that verifies a proof.
struct Traversal<'a> {
    count: u32,
    bits: std::slice::Iter<'a, bool>,
    hashes: std::slice::Iter<'a, [u8; 32]>,
    matched: Vec<Txid>,
}

impl Traversal<'_> {
    /// Computes the hash of the node at `height` above the leaves, or returns `None` if the proof
    /// is malformed.
    fn node(&mut self, height: u32, index: u32) -> Option<[u8; 32]> {
        let has_match = *self.bits.next()?;
        if height == 0 || !has_match {
            let hash = *self.hashes.next()?;
            if has_match {
                self.matched.push(Txid::from_bytes(hash));
            }
            return Some(hash);
        }

        let child_height = height - 1;
        let left = self.node(child_height, 2 * index)?;
        let child_level_width = self.count.div_ceil(1 << child_height);
        if 2 * index + 1 >= child_level_width {
            return Some(parent(&left, &left));
        }
        let right = self.node(child_height, 2 * index + 1)?;
        // Identical siblings could misrepresent the transaction count (CVE-2012-2459).
        (left != right).then(|| parent(&left, &right))
    }
}

impl Encode for MerkleProof {
    fn encode(&self, out: &mut Vec<u8>) {
        self.header.encode(out);
        self.count.encode(out);
        write_compact_size(self.hashes.len(), out);
        for hash in &self.hashes {
            out.extend_from_slice(hash);
        }
        write_compact_size(self.bits.len().div_ceil(8), out);
        // The bits are packed into bytes, least significant first.
        for bits in self.bits.chunks(8) {
            let mut byte = 0;
            for (position, bit) in bits.iter().enumerate() {
                byte |= u8::from(*bit) << position;
            }
            out.push(byte);
        }
    }

    fn encoded_len(&self) -> usize {
        let hashes_len = compact_size_len(self.hashes.len()) + 32 * self.hashes.len();
        let flag_bytes = self.bits.len().div_ceil(8);
        let flags_len = compact_size_len(flag_bytes) + flag_bytes;
        self.header.encoded_len() + self.count.encoded_len() + hashes_len + flags_len
    }
}

impl Decode for MerkleProof {
    /// The header, the count and two empty lists.
    const MIN_LEN: usize = HEADER_LEN + u32::MIN_LEN + 2;

    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let header = BlockHeader::decode(reader)?;
        let count = u32::decode(reader)?;
        let hashes = reader.list::<Txid>()?;
        let bytes = reader.var_bytes()?;
        // Preallocate, because a growing vector briefly needs 1.5 times its final memory.
        let mut bits = Vec::with_capacity(8 * bytes.len());
        for byte in bytes {
            bits.extend((0..8).map(|position| (byte >> position) & 1 == 1));
        }
        Ok(Self {
            header,
            count,
            hashes: hashes.iter().map(|hash| *hash.as_bytes()).collect(),
            bits,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::{BlockHash, CompactTarget, merkle_root};
    use proptest::prelude::*;

    fn txids(count: u32) -> Vec<Txid> {
        let id = |number: u32| Txid::from_bytes(sha256d(&number.to_le_bytes()));
        (0..count).map(id).collect()
    }

    fn header(txids: &[Txid]) -> BlockHeader {
        BlockHeader {
            version: 1,
            prev_block: BlockHash::ZERO,
            merkle_root: merkle_root(txids).0,
            time: 0,
            bits: CompactTarget(0x207f_ffff),
            nonce: 0,
        }
    }

    proptest! {
        #[test]
        fn proof_round_trips_and_yields_the_matched_txids(count in 1_u32..200, seed in any::<u64>()) {
            let all = txids(count);
            let is_wanted = |txid: &Txid| seed >> (txid.as_bytes()[0] % 64) & 1 == 1;
            let wanted: Vec<Txid> = all.iter().copied().filter(|txid| is_wanted(txid)).collect();
            let proof = MerkleProof::new(header(&all), &all, is_wanted);
            let bytes = proof.to_bytes();
            prop_assert_eq!(bytes.len(), proof.encoded_len());
            let read = MerkleProof::from_bytes(&bytes).expect("an encoded proof decodes");
            prop_assert_eq!(read.to_bytes(), bytes);
            prop_assert_eq!(read.txids(), Some(wanted.clone()));
            prop_assert_eq!(proof.txids(), Some(wanted));
        }

        #[test]
        fn corrupted_proof_never_yields_a_foreign_txid(count in 1_u32..40, at in any::<prop::sample::Index>(), bit in 0_u8..8) {
            let all = txids(count);
            let wanted = [all[0]];
            let proof = MerkleProof::new(header(&all), &all, |txid| wanted.contains(txid));
            let mut bytes = proof.to_bytes();
            let at = at.index(bytes.len());
            bytes[at] ^= 1 << bit;
            if let Ok(Some(found)) = MerkleProof::from_bytes(&bytes).map(|read| read.txids()) {
                // A flipped flag bit may match another of the block's transactions. Checking the
                // other header fields is the caller's job.
                prop_assert!(found.iter().all(|txid| all.contains(txid)), "{at}");
            }
        }
    }

    #[test]
    fn impossible_transaction_count_is_rejected() {
        let all = txids(1);
        let mut proof = MerkleProof::new(header(&all), &all, |_| true);
        assert_eq!(proof.txids(), Some(all));
        for count in [0, MAX_TRANSACTIONS + 1, u32::MAX] {
            proof.count = count;
            assert_eq!(proof.txids(), None);
        }
    }

    // B25 (CVE-2017-12842): a 64-byte transaction can pose as an inner node, and an inner node as a
    // transaction. Such a proof matches the root, and only its transaction count exposes it.
    /// Covers scenario B25.
    #[test]
    fn proof_with_wrong_depth_has_wrong_transaction_count() {
        // The block's only transaction has 64 bytes and poses as the parent of two txids.
        let halves = txids(2);
        let whole = [halves[0].as_bytes().as_slice(), halves[1].as_bytes()].concat();
        let all = [Txid::from_bytes(sha256d(&whole))];
        let deeper = MerkleProof {
            header: header(&all),
            count: 2,
            hashes: halves.iter().map(|half| *half.as_bytes()).collect(),
            bits: vec![true, true, false],
        };
        assert_eq!(deeper.txids(), Some(vec![halves[0]]));
        // With the block's real count, the proof is invalid.
        let honest = MerkleProof { count: 1, ..deeper };
        assert_eq!(honest.txids(), None);

        // In a block of four transactions, an inner node poses as a txid.
        let all = txids(4);
        let level: Vec<[u8; 32]> =
            all.chunks(2).map(|pair| parent(pair[0].as_bytes(), pair[1].as_bytes())).collect();
        let shallower = MerkleProof {
            header: header(&all),
            count: 2,
            hashes: level.clone(),
            bits: vec![true, true, false],
        };
        assert_eq!(shallower.txids(), Some(vec![Txid::from_bytes(level[0])]));
        let honest = MerkleProof { count: 4, ..shallower };
        assert_eq!(honest.txids(), None);
    }
}

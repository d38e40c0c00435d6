//! Bitcoin's merkle tree over transaction ids.

use super::hash::{MerkleRoot, Txid};
use crate::sha256::digests;

/// Computes the merkle root of `txids`, and whether the list is mutated.
///
/// A level with an odd number of nodes duplicates its last node, so repeating a list's tail can
/// leave the root unchanged. An attacker could send a block mutated in this way, and a node that
/// marked its hash invalid would reject the real block forever. Two identical siblings reveal the
/// mutation (CVE-2012-2459; Bitcoin Core, `consensus/merkle.cpp`).
pub fn merkle_root(txids: &[Txid]) -> (MerkleRoot, bool) {
    let mut level: Vec<[u8; 32]> = txids.iter().map(|txid| txid.to_bytes()).collect();
    let mut mutated = false;
    while level.len() > 1 {
        mutated |= level.chunks_exact(2).any(|pair| pair[0] == pair[1]);
        if !level.len().is_multiple_of(2) {
            level.extend_from_within(level.len() - 1..);
        }
        let pairs = level.as_flattened().chunks(2 * 32);
        level = digests(digests(pairs)).collect();
    }
    let root = level.first().copied().unwrap_or_default();
    (MerkleRoot::from_bytes(root), mutated)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(count: u8) -> Vec<Txid> {
        (1..=count).map(|n| Txid::from_bytes([n; 32])).collect()
    }

    #[test]
    fn duplicated_tail_keeps_the_root_and_is_detected() {
        for (count, repeat) in [(3, 1), (5, 1), (6, 2), (7, 1), (12, 4)] {
            let honest = ids(count);
            let mut altered = honest.clone();
            altered.extend_from_slice(&honest[honest.len() - repeat..]);
            let (root, mutated) = merkle_root(&honest);
            assert!(!mutated);
            assert_eq!(merkle_root(&altered), (root, true), "{count} + {repeat}");
        }
    }
}

//! Merkle proofs whose depth differs from the block's tree (B25 in `tests/faults.md`).

use quarry_chain::testing::{coinbase_coin, pay};
use quarry_core::primitives::{COIN, Encode, Txid, sha256d, write_compact_size};
use serde_json::json;

use crate::tests::Node;

/// B25: a proof that matches a block's Merkle root but presents an inner node as a txid proves
/// nothing (CVE-2017-12842).
///
/// Covers scenario B25.
#[test]
fn inner_merkle_node_is_not_proven_as_a_transaction() {
    let node = Node::without_wallet();
    let blocks = node.chain.extend(4);
    let transfers = blocks[..3].iter().map(|block| pay(1, &[coinbase_coin(block)], &[(2, COIN)]));
    let tip = node.chain.reader().tip().hash;
    let block = node.chain.block_on(tip, transfers.collect(), 0);
    node.chain.submit(&block).expect("a valid block");
    let txids: Vec<Txid> = block.transactions.iter().map(|tx| tx.txid()).collect();
    let pair =
        |at: usize| sha256d(&[txids[at].as_bytes().as_slice(), txids[at + 1].as_bytes()].concat());
    let proof = |count: u32, hashes: &[[u8; 32]], bits: u8| {
        let mut bytes = block.header.to_bytes();
        count.encode(&mut bytes);
        write_compact_size(hashes.len(), &mut bytes);
        bytes.extend(hashes.iter().flatten());
        bytes.extend([1, bits]);
        json!([hex::encode(bytes)])
    };
    let leaf = |at: usize| *txids[at].as_bytes();
    // Flag bits, least significant first: the root, left node and first leaf are on the path; the
    // second leaf and right node are not.
    let honest = proof(4, &[leaf(0), leaf(1), pair(2)], 0b0_0111);
    assert_eq!(node.call("verifytxoutproof", honest), json!([txids[0]]));
    // The same root as a tree of two leaves, with the first one matched.
    let lie = proof(2, &[pair(0), pair(2)], 0b011);
    assert_eq!(node.call("verifytxoutproof", lie), json!([]));
}

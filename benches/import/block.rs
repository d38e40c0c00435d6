//! Builds valid regtest blocks from caller-supplied transactions, without a node.

use quarry::consensus::{BLOCK_VERSION, ChainSpec, height_push};
use quarry::primitives::{
    Block, BlockHash, BlockHeader, MerkleRoot, OutPoint, SEQUENCE_FINAL, Script, Transaction, TxIn,
    TxOut,
};

/// Builds a coinbase whose scriptSig is the BIP34 height followed by `extra`.
pub fn coinbase(height: u32, extra: &[u8], reward: TxOut) -> Transaction {
    let mut script = height_push(height);
    script.extend_from_slice(extra);
    Transaction {
        version: 1,
        inputs: vec![TxIn {
            previous_output: OutPoint::NULL,
            script_sig: Script::from(script),
            sequence: SEQUENCE_FINAL,
        }],
        outputs: vec![reward],
        lock_time: 0,
    }
}

/// Mines a block with `transactions`, the first of which must be the coinbase.
pub fn mine(
    spec: &ChainSpec,
    prev_block: BlockHash,
    time: u32,
    transactions: Vec<Transaction>,
) -> Block {
    let mut block = Block {
        header: BlockHeader {
            version: BLOCK_VERSION,
            prev_block,
            merkle_root: MerkleRoot::ZERO,
            time,
            bits: spec.pow_limit,
            nonce: 0,
        },
        transactions,
    };
    block.header.merkle_root = block.compute_merkle_root().0;
    let target = block.header.bits.to_target().expect("a target");
    while !target.is_met_by(&block.header.hash()) {
        block.header.nonce += 1;
    }
    block
}

//! Builds valid blocks and transactions, without a node.

use quarry_core::consensus::{BLOCK_VERSION, ChainSpec, height_push};
use quarry_core::keys::{SecretKey, sign_input};
use quarry_core::primitives::{
    Block, BlockHash, BlockHeader, MerkleRoot, OutPoint, SEQUENCE_FINAL, Script, Transaction, TxIn,
    TxOut, UncheckedAmount,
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
    solve(&mut block.header);
    block
}

/// The key that owns the coins of tests.
pub fn key() -> SecretKey {
    SecretKey::from_bytes(&[7; 32]).expect("a small repeated byte is a valid secret key")
}

/// Finds a nonce that meets the header's target.
pub fn solve(header: &mut BlockHeader) {
    let target = header.bits.to_target().expect("the target is valid");
    while !target.is_met_by(&header.hash()) {
        header.nonce += 1;
    }
}

/// Builds an output that pays to the test key.
pub fn to_us(value: u64) -> TxOut {
    TxOut {
        value: UncheckedAmount(value),
        script_pubkey: Script::p2pkh(&key().public_key().pubkey_hash()),
    }
}

/// Builds a transaction that spends a `coin` of [`key`].
pub fn signed(coin: OutPoint, outputs: Vec<TxOut>) -> Transaction {
    let mut tx = Transaction {
        version: 2,
        inputs: vec![TxIn {
            previous_output: coin,
            script_sig: Script::default(),
            sequence: SEQUENCE_FINAL,
        }],
        outputs,
        lock_time: 0,
    };
    sign_input(&mut tx, 0, &key());
    tx
}

/// An unspent output that the test key can spend.
#[derive(Debug, Clone, Copy)]
pub struct OwnCoin {
    pub outpoint: OutPoint,
    pub value: u64,
}

impl OwnCoin {
    /// The first output of a transaction.
    pub fn first_of(transaction: &Transaction) -> Self {
        Self {
            outpoint: OutPoint { txid: transaction.txid(), vout: 0 },
            value: transaction.outputs[0].value.0,
        }
    }
}

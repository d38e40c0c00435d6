//! Builders for test keys, signatures, transactions and blocks.

use std::collections::HashSet;

use quarry_core::consensus::height_push;
use quarry_core::primitives::{
    Block, BlockHash, BlockHeader, CompactTarget, MerkleRoot, OutPoint, PubkeyHash, Script,
    Transaction, TxIn, TxOut, Txid, UncheckedAmount, hash160,
};
use secp256k1::{All, Message, PublicKey, Secp256k1, SecretKey, ecdsa};

use crate::sighash;
use crate::view::{Owned, Spend, View};

/// Number of test keys. They are derived once and reused.
pub const KEYS: usize = 8;
/// The compact target of every regtest block.
pub const BITS: CompactTarget = CompactTarget(0x207f_ffff);
/// The final sequence number, which disables an input's time locks.
pub const FINAL: u32 = u32::MAX;

/// A test key pair.
pub struct Key {
    /// The secret key.
    pub secret: SecretKey,
    /// The public key.
    pub public: PublicKey,
    /// HASH160 of the compressed public key.
    pub hash: PubkeyHash,
    /// The P2PKH output script.
    pub script: Script,
}

/// Builds and signs transactions and blocks.
pub struct Factory {
    /// The libsecp256k1 context.
    pub curve: Secp256k1<All>,
    /// The test keys.
    pub keys: Vec<Key>,
    /// Txids of validly signed transactions. The reference model consults this set instead of
    /// verifying signatures.
    pub signed: HashSet<Txid>,
    salt: u32,
}

/// The description of a transaction to build and sign.
pub struct TxSpec {
    /// Transaction version.
    pub version: i32,
    /// `nLockTime`.
    pub lock_time: u32,
    /// The coins to spend, each with its input's sequence number.
    pub inputs: Vec<(Owned, u32)>,
    /// The outputs, as `(key index, satoshis)`.
    pub outputs: Vec<(usize, u64)>,
}

impl TxSpec {
    /// Describes a transaction that sends `coins`, minus `fee`, to one key.
    pub fn plain(coins: &[Owned], key: usize, fee: u64) -> Self {
        let total: u64 = coins.iter().map(|coin| coin.value).sum();
        Self {
            version: 2,
            lock_time: 0,
            inputs: coins.iter().map(|coin| (*coin, FINAL)).collect(),
            outputs: vec![(key, total.saturating_sub(fee))],
        }
    }
}

impl Default for Factory {
    fn default() -> Self {
        Self::new()
    }
}

impl Factory {
    /// Creates a builder and derives its keys.
    ///
    /// # Panics
    /// Never: a small repeated byte is a valid secret key.
    pub fn new() -> Self {
        let curve = Secp256k1::new();
        let keys = (1..=KEYS)
            .map(|number| {
                let byte = u8::try_from(number).expect("there are few keys");
                let secret = SecretKey::from_slice(&[byte; 32]).expect("a number below the order");
                let public = PublicKey::from_secret_key(&curve, &secret);
                let hash = hash160(&public.serialize());
                let script = Script::p2pkh(&hash);
                Key { secret, public, hash, script }
            })
            .collect();
        Self { curve, keys, signed: HashSet::new(), salt: 0 }
    }

    /// Builds a P2PKH output to a test key.
    pub fn output(&self, key: usize, value: u64) -> TxOut {
        TxOut { value: UncheckedAmount(value), script_pubkey: self.keys[key].script.clone() }
    }

    /// Returns the DER signature for one input, without the sighash type byte.
    pub fn signature(&self, tx: &Transaction, index: usize, key: usize, hash_type: u8) -> Vec<u8> {
        let digest = sighash::signature_hash(tx, index, &self.keys[key].script, hash_type);
        self.sign_digest(&digest, key).serialize_der().to_vec()
    }

    /// Returns a low-S signature of a digest.
    pub fn sign_digest(&self, digest: &[u8; 32], key: usize) -> ecdsa::Signature {
        self.curve.sign_ecdsa(&Message::from_digest(*digest), &self.keys[key].secret)
    }

    /// Signs every input, and records the transaction in [`Self::signed`].
    pub fn sign(&mut self, tx: &mut Transaction, coins: &[Owned]) {
        let scripts: Vec<Script> = coins
            .iter()
            .enumerate()
            .map(|(index, coin)| {
                let mut signature = self.signature(tx, index, coin.key, sighash::ALL);
                signature.push(sighash::ALL);
                pushes(&[&signature, &self.keys[coin.key].public.serialize()])
            })
            .collect();
        for (input, script) in tx.inputs.iter_mut().zip(scripts) {
            input.script_sig = script;
        }
        self.signed.insert(tx.txid());
    }

    /// Builds and signs a transaction.
    pub fn pay(&mut self, payment: &TxSpec) -> Spend {
        let coins: Vec<Owned> = payment.inputs.iter().map(|(coin, _)| *coin).collect();
        let mut tx = Transaction {
            version: payment.version,
            inputs: payment
                .inputs
                .iter()
                .map(|(coin, sequence)| TxIn {
                    previous_output: coin.outpoint,
                    script_sig: Script::default(),
                    sequence: *sequence,
                })
                .collect(),
            outputs: payment.outputs.iter().map(|(key, value)| self.output(*key, *value)).collect(),
            lock_time: payment.lock_time,
        };
        self.sign(&mut tx, &coins);
        (tx, coins)
    }

    /// Builds a coinbase with a unique txid.
    pub fn coinbase(&mut self, height: u32, outputs: &[(usize, u64)]) -> Transaction {
        self.salt += 1;
        let mut script = height_push(height);
        script.push(4);
        script.extend_from_slice(&self.salt.to_le_bytes());
        Transaction {
            version: 1,
            inputs: vec![TxIn {
                previous_output: OutPoint::NULL,
                script_sig: Script::from(script),
                sequence: FINAL,
            }],
            outputs: outputs.iter().map(|(key, value)| self.output(*key, *value)).collect(),
            lock_time: 0,
        }
    }

    /// Builds a block on the view's tip, without a merkle root or proof of work.
    pub fn block(&mut self, view: &View, time: u32, transactions: Vec<Transaction>) -> Block {
        Block {
            header: BlockHeader {
                version: 0x2000_0000,
                prev_block: view.tip,
                merkle_root: MerkleRoot::ZERO,
                time,
                bits: BITS,
                // A distinct start nonce keeps headers unique, even for blocks without
                // transactions.
                nonce: self.salt << 8,
            },
            transactions,
        }
    }
}

/// Builds a script of direct data pushes.
///
/// # Panics
/// If an item is longer than 75 bytes.
pub fn pushes(items: &[&[u8]]) -> Script {
    let mut script = Vec::new();
    for item in items {
        let length = u8::try_from(item.len()).ok().filter(|length| *length <= 75);
        script.push(length.expect("the push is short"));
        script.extend_from_slice(item);
    }
    Script::from(script)
}

/// Sets the merkle root and finds a valid nonce (about two hashes).
pub fn finish(block: &mut Block) {
    block.header.merkle_root = block.compute_merkle_root().0;
    mine(&mut block.header, true);
}

/// Finds a nonce that meets the regtest target or, if `meet` is false, misses it. Ignores the
/// header's own bits, so that headers with invalid bits can be mined too.
pub fn mine(header: &mut BlockHeader, meet: bool) {
    while meets_regtest(&header.hash()) != meet {
        header.nonce = header.nonce.wrapping_add(1);
    }
}

/// Returns whether a hash meets the regtest target, 7fffff00…00.
pub fn meets_regtest(hash: &BlockHash) -> bool {
    let mut limit = [0; 32];
    limit[..3].copy_from_slice(&[0x7f, 0xff, 0xff]);
    let mut bytes = hash.to_bytes();
    bytes.reverse();
    bytes <= limit
}

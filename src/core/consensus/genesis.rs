//! Building a network's genesis block from its chain spec, and mining one for a new network.

use super::spec::{ChainSpec, GenesisPayout, Retarget};
use crate::primitives::opcodes::{OP_CHECKSIG, OP_PUSHBYTES_65};
use crate::primitives::{
    Amount, Block, BlockHash, BlockHeader, MerkleRoot, OutPoint, PubkeyHash, SEQUENCE_FINAL,
    Script, Transaction, TxIn, TxOut,
};

/// The pushes before the message in Bitcoin's genesis coinbase: 486604799 (`1d00ffff`) and 4.
const SCRIPT_PREFIX: [u8; 7] = [0x04, 0xff, 0xff, 0x00, 0x1d, 0x01, 0x04];

/// Maximum length of the genesis message: the most that a direct push can hold.
pub(super) const MAX_MESSAGE_LEN: usize = 75;

impl ChainSpec {
    /// Builds the genesis block in Bitcoin's format (Bitcoin Core's `CreateGenesisBlock`).
    pub fn genesis_block(&self) -> Block {
        let coinbase = genesis_coinbase(self, self.subsidy);
        Block {
            header: BlockHeader {
                version: 1,
                prev_block: BlockHash::ZERO,
                merkle_root: MerkleRoot::from_bytes(coinbase.txid().to_bytes()),
                time: self.genesis.time,
                bits: self.genesis.bits,
                nonce: self.genesis.nonce,
            },
            transactions: vec![coinbase],
        }
    }

    /// A new network with the rules of `dev`. Its genesis block is not mined yet, so that parameters
    /// can still be changed.
    pub fn draft(name: &str, payout: PubkeyHash, time: u32) -> Self {
        let mut spec = Self { name: name.into(), ..Self::dev() };
        spec.genesis.time = time;
        spec.genesis.message = format!("Quarry network {name}");
        spec.genesis.payout = GenesisPayout::KeyHash(payout);
        spec
    }

    /// Sets the target spacing in seconds. If it is longer than that of `dev`, the difficulty
    /// adjustment slows down in proportion. The adjustment never speeds up, because it must stay
    /// slow compared with the allowed clock drift.
    pub fn set_target_spacing(&mut self, seconds: u32) {
        let dev = Self::dev();
        let scale = |dev_seconds: u32| {
            let spacings = dev_seconds / dev.target_spacing;
            dev_seconds.max(seconds.saturating_mul(spacings))
        };
        self.target_spacing = seconds;
        if let Retarget::Exponential { half_life, stall_after, stall_doubling } = dev.retarget {
            self.retarget = Retarget::Exponential {
                half_life: scale(half_life),
                stall_after: scale(stall_after),
                stall_doubling: scale(stall_doubling),
            };
        }
    }

    /// Mines the genesis block of a spec whose parameters are valid.
    pub fn with_mined_genesis(mut self) -> Self {
        mine_genesis(&mut self);
        self
    }
}

/// Builds the genesis block's only transaction, which carries the spec's message and pays `value`.
fn genesis_coinbase(spec: &ChainSpec, value: Amount) -> Transaction {
    let message = spec.genesis.message.as_bytes();
    let direct_push = u8::try_from(message.len()).expect("a spec's message has at most 75 bytes");
    let script_pubkey = match &spec.genesis.payout {
        GenesisPayout::KeyHash(hash) => Script::p2pkh(hash),
        GenesisPayout::PublicKey(key) => {
            Script::from([&[OP_PUSHBYTES_65][..], key, &[OP_CHECKSIG]].concat())
        }
    };
    Transaction {
        version: 1,
        inputs: vec![TxIn {
            previous_output: OutPoint::NULL,
            script_sig: Script::from([&SCRIPT_PREFIX[..], &[direct_push], message].concat()),
            sequence: SEQUENCE_FINAL,
        }],
        outputs: vec![TxOut { value: value.into(), script_pubkey }],
        lock_time: 0,
    }
}

/// Mines the genesis block, incrementing the timestamp whenever the nonce range is exhausted.
fn mine_genesis(spec: &mut ChainSpec) {
    let target = spec.pow_limit_target();
    let mut header = spec.genesis_block().header;
    while !target.is_met_by(&header.hash()) {
        match header.nonce.checked_add(1) {
            Some(nonce) => header.nonce = nonce,
            None => {
                header.nonce = 0;
                header.time += 1;
            }
        }
    }
    spec.genesis.nonce = header.nonce;
    spec.genesis.time = header.time;
}

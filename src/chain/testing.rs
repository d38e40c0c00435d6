//! Test support for all crates: a chain with trivial proof of work in a temporary directory, and
//! block builders.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quarry_core::consensus::{BLOCK_VERSION, ChainSpec, ParentContext, height_push, required_bits};
use quarry_core::keys::{SecretKey, sign_input};
use quarry_core::primitives::{
    Amount, Block, BlockHash, BlockHeader, MerkleRoot, OutPoint, PubkeyHash, SEQUENCE_FINAL,
    Script, Transaction, TxIn, TxOut,
};
use tempfile::TempDir;

use super::{
    BlockAccepted, ChainHandle, ChainOptions, ChainReader, ChainWriter, Clock, HeaderInfo,
    SubmitError, open,
};

/// Initial mock time: one day after the regtest genesis block.
const START_TIME: u64 = 1_296_688_602 + 86_400;

/// The opcode that pushes the next four bytes.
const OP_PUSHBYTES_4: u8 = 4;

/// A running chain. Dropping it stops its thread and deletes its directory.
pub struct TestChain {
    /// The chain's handle and thread. `None` while it is stopped.
    running: Option<(ChainHandle, ChainWriter)>,
    /// The mock time, in Unix seconds.
    pub clock: Arc<AtomicU64>,
    pub dir: TempDir,
    spec: ChainSpec,
    sync_writes: bool,
}

impl TestChain {
    /// Regtest with a coinbase maturity of 1.
    #[allow(clippy::new_without_default, reason = "it starts threads")]
    pub fn new() -> Self {
        Self::with_spec(ChainSpec {
            name: "unit".into(),
            coinbase_maturity: 1,
            ..ChainSpec::regtest()
        })
    }

    /// Starts a new chain with the given parameters, and without fsync.
    pub fn with_spec(spec: ChainSpec) -> Self {
        let dir = TempDir::new().unwrap();
        let clock = Arc::new(AtomicU64::new(START_TIME));
        let mut chain = Self { running: None, clock, dir, spec, sync_writes: false };
        chain.start();
        chain
    }

    fn start(&mut self) {
        let options = ChainOptions { sync_writes: self.sync_writes, clock: self.as_clock() };
        self.running = Some(open(self.dir.path(), self.spec.clone(), options).unwrap());
    }

    fn stop(&mut self) {
        if let Some((handle, writer)) = self.running.take() {
            handle.stop_blocking();
            drop(handle);
            writer.join().unwrap();
        }
    }

    /// Stops the chain, and returns the storage error that terminated its thread. Panics if there
    /// was none.
    pub fn failure(mut self) -> String {
        let (handle, writer) = self.running.take().unwrap();
        handle.stop_blocking();
        drop(handle);
        writer.join().unwrap_err().to_string()
    }

    /// Restarts the chain with fsync enabled, as in production.
    pub fn syncing(mut self) -> Self {
        self.sync_writes = true;
        self.restart();
        self
    }

    /// Stops and reopens the chain. All clones of the old handle must have been dropped.
    pub fn restart(&mut self) {
        self.stop();
        self.start();
    }

    pub fn handle(&self) -> &ChainHandle {
        let (handle, _) = self.running.as_ref().unwrap();
        handle
    }

    /// The chain's mock clock, for components that must share its time.
    pub fn as_clock(&self) -> Clock {
        let clock = Arc::clone(&self.clock);
        Arc::new(move || clock.load(Ordering::Relaxed))
    }

    pub fn reader(&self) -> &ChainReader {
        self.handle().reader()
    }

    pub fn submit(&self, block: &Block) -> Result<BlockAccepted, SubmitError> {
        self.handle().submit_block_blocking(block.clone())
    }

    /// Mines `count` empty blocks on the tip.
    pub fn extend(&self, count: u32) -> Vec<Block> {
        let mut blocks = Vec::new();
        for _ in 0..count {
            let block = self.block_on(self.reader().tip().hash, Vec::new(), 0);
            self.submit(&block).unwrap();
            blocks.push(block);
        }
        blocks
    }

    /// Builds a block on the known header `parent` that pays the subsidy to [`key`]`(1)`. `salt`
    /// makes otherwise identical blocks differ.
    pub fn block_on(&self, parent: BlockHash, transactions: Vec<Transaction>, salt: u32) -> Block {
        self.block_with(parent, transactions, salt, |_| {})
    }

    /// Like [`Self::block_on`], but applies `change` before computing the merkle root and nonce.
    pub fn block_with(
        &self,
        parent: BlockHash,
        transactions: Vec<Transaction>,
        salt: u32,
        change: impl FnOnce(&mut Block),
    ) -> Block {
        let info = self.reader().header_info(&parent).unwrap();
        let mut block = child_of(&self.spec, &info, transactions, salt);
        change(&mut block);
        let (merkle_root, _) = block.compute_merkle_root();
        block.header.merkle_root = merkle_root;
        solve(&mut block.header);
        block
    }
}

impl Drop for TestChain {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Builds a block on `parent`, with a coinbase but without a merkle root or proof of work.
fn child_of(
    spec: &ChainSpec,
    parent: &HeaderInfo,
    transactions: Vec<Transaction>,
    salt: u32,
) -> Block {
    let height = parent.height + 1;
    let time = parent.header.time.max(parent.median_time_past).saturating_add(1);
    let mut script = height_push(height);
    script.push(OP_PUSHBYTES_4);
    script.extend_from_slice(&salt.to_le_bytes());
    let coinbase = Transaction {
        version: 1,
        inputs: vec![TxIn {
            previous_output: OutPoint::NULL,
            script_sig: Script::from(script),
            sequence: SEQUENCE_FINAL,
        }],
        outputs: vec![TxOut {
            value: spec.subsidy_at(height).into(),
            script_pubkey: Script::p2pkh(&key_hash(1)),
        }],
        lock_time: 0,
    };
    // Test chains do not retarget, so the difficulty rule reads only the parent's base target.
    let context = ParentContext {
        hash: parent.hash,
        height: parent.height,
        latest_time: parent.header.time,
        base: parent.header.bits,
        latest_time_before: None,
        median_time_past: parent.median_time_past,
    };
    Block {
        header: BlockHeader {
            version: BLOCK_VERSION,
            prev_block: parent.hash,
            merkle_root: MerkleRoot::ZERO,
            time,
            bits: required_bits(spec, &context, time).bits,
            nonce: 0,
        },
        transactions: [vec![coinbase], transactions].concat(),
    }
}

/// Finds a nonce; about two hashes on regtest.
pub fn solve(header: &mut BlockHeader) {
    let target = header.bits.to_target().unwrap();
    while !target.is_met_by(&header.hash()) {
        header.nonce += 1;
    }
}

/// A deterministic secret key: the byte `number` repeated.
pub fn key(number: u8) -> SecretKey {
    SecretKey::from_bytes(&[number; 32]).unwrap()
}

/// The public key hash of [`key`]`(number)`.
pub fn key_hash(number: u8) -> PubkeyHash {
    key(number).public_key().pubkey_hash()
}

/// The outpoint of a block's first coinbase output.
pub fn coinbase_coin(block: &Block) -> OutPoint {
    OutPoint { txid: block.transactions[0].txid(), vout: 0 }
}

/// A signed transaction that spends coins of [`key`]`(from)` to `(key number, satoshis)` outputs.
pub fn pay(from: u8, coins: &[OutPoint], outputs: &[(u8, u64)]) -> Transaction {
    let input = |coin: &OutPoint| TxIn {
        previous_output: *coin,
        script_sig: Script::default(),
        sequence: SEQUENCE_FINAL,
    };
    let output = |(to, units): &(u8, u64)| TxOut {
        value: Amount::from_units(*units).unwrap().into(),
        script_pubkey: Script::p2pkh(&key_hash(*to)),
    };
    let mut tx = Transaction {
        version: 1,
        inputs: coins.iter().map(input).collect(),
        outputs: outputs.iter().map(output).collect(),
        lock_time: 0,
    };
    for index in 0..coins.len() {
        sign_input(&mut tx, index, &key(from));
    }
    tx
}

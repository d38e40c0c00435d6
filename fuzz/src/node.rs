//! Fixtures for the fuzz targets: a chain engine with trivial proof of work and small limits, and
//! builders for blocks and transactions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bitcoin::script::Builder;
use quarry_chain::{ChainHandle, ChainOptions, ChainReader, ChainWriter, open};
use quarry_core::consensus::{BLOCK_VERSION, ChainSpec};
use quarry_core::keys::{SecretKey, sign_input};
use quarry_core::primitives::{
    Amount, Block, BlockHash, BlockHeader, MerkleRoot, OutPoint, PubkeyHash, SEQUENCE_FINAL,
    Script, Transaction, TxIn, TxOut, UncheckedAmount,
};
use tempfile::TempDir;

/// The engine's fixed clock: one day after the genesis block. The test blocks are old enough that
/// the engine treats them as initial block download.
pub const NOW: u32 = 1_296_688_602 + 86_400;
/// Length of the base chain that all inputs build on. Its earliest coinbases are mature.
pub const BASE: u32 = 5;
/// Number of test keys. Keys are numbered from 1.
pub const KEYS: u8 = 3;

/// Returns a regtest chain spec with limits low enough for small inputs to reach.
pub fn spec() -> ChainSpec {
    ChainSpec {
        name: "fuzz".to_owned(),
        coinbase_maturity: 3,
        halving_interval: 6,
        max_block_size: 1_500,
        max_block_sigops: 22,
        ..ChainSpec::regtest()
    }
}

/// A running chain engine in a temporary directory.
pub struct Node {
    running: Option<(ChainHandle, ChainWriter)>,
    dir: TempDir,
    spec: ChainSpec,
}

impl Node {
    /// Starts an engine with an empty database.
    pub fn new(spec: ChainSpec) -> Self {
        let dir = TempDir::new().expect("a temporary directory can be created");
        let mut node = Self { running: None, dir, spec };
        node.start();
        node
    }

    fn start(&mut self) {
        let options = ChainOptions { sync_writes: false, clock: Arc::new(|| u64::from(NOW)) };
        let running = open(self.dir.path(), self.spec.clone(), options);
        self.running = Some(running.expect("the chain opens"));
    }

    fn stop(&mut self) {
        if let Some((handle, writer)) = self.running.take() {
            // Dropping the last handle stops the engine. A stop command would need thread-locals,
            // which may already be destroyed when this runs at thread exit.
            drop(handle);
            writer.join().expect("the chain engine stops cleanly");
        }
    }

    /// Stops the engine and reopens its database.
    pub fn restart(&mut self) {
        self.stop();
        self.start();
    }

    /// Returns the handle for sending commands to the engine.
    pub fn handle(&self) -> &ChainHandle {
        &self.running.as_ref().expect("the engine runs until the node is dropped").0
    }

    /// Returns the read-only view of the chain.
    pub fn reader(&self) -> &ChainReader {
        self.handle().reader()
    }
}

impl Drop for Node {
    /// Waits for the engine to stop. A database that is still closing at process exit finds
    /// RocksDB's globals destroyed, and aborts.
    fn drop(&mut self) {
        // A second panic would abort and hide the first panic's message.
        if !std::thread::panicking() {
            self.stop();
        }
    }
}

/// Returns test key `number`, counted from 1.
pub fn key(number: u8) -> SecretKey {
    SecretKey::from_bytes(&[number; 32]).expect("a small repeated byte is a valid secret key")
}

/// Returns the public key hash of test key `number`.
pub fn key_hash(number: u8) -> PubkeyHash {
    key(number).public_key().pubkey_hash()
}

/// Returns the test key with this public key hash, if any.
pub fn key_of(hash: &PubkeyHash) -> Option<SecretKey> {
    (1..=KEYS).find(|number| key_hash(*number) == *hash).map(key)
}

/// Returns the BIP34 height push that starts a coinbase script, as rust-bitcoin encodes it.
pub fn height_script(height: u32) -> Vec<u8> {
    Builder::new().push_int(i64::from(height)).into_script().into_bytes()
}

/// Builds a coinbase that pays `units` satoshis to test key `to`. `salt` makes its txid unique.
pub fn coinbase(height: u32, to: u8, units: u64, salt: u32) -> Transaction {
    let mut script = height_script(height);
    script.push(4);
    script.extend_from_slice(&salt.to_le_bytes());
    Transaction {
        version: 1,
        inputs: vec![TxIn {
            previous_output: OutPoint::NULL,
            script_sig: Script::from(script),
            sequence: SEQUENCE_FINAL,
        }],
        outputs: vec![output(to, units)],
        lock_time: 0,
    }
}

/// Builds a P2PKH output to test key `to`.
pub fn output(to: u8, units: u64) -> TxOut {
    TxOut { value: UncheckedAmount(units), script_pubkey: Script::p2pkh(&key_hash(to)) }
}

/// Builds an unsigned transaction that spends `coins`.
pub fn transaction(coins: &[OutPoint], outputs: Vec<TxOut>) -> Transaction {
    let inputs = coins.iter().map(|coin| TxIn {
        previous_output: *coin,
        script_sig: Script::default(),
        sequence: SEQUENCE_FINAL,
    });
    Transaction { version: 2, inputs: inputs.collect(), outputs, lock_time: 0 }
}

/// Signs each input with the test key of the corresponding entry in `owners`.
pub fn sign(tx: &mut Transaction, owners: &[PubkeyHash]) {
    for (index, owner) in owners.iter().enumerate() {
        if let Some(key) = key_of(owner) {
            sign_input(tx, index, &key);
        }
    }
}

/// Builds a block without a merkle root or proof of work.
pub fn block(
    spec: &ChainSpec,
    parent: BlockHash,
    time: u32,
    transactions: Vec<Transaction>,
) -> Block {
    Block {
        header: BlockHeader {
            version: BLOCK_VERSION,
            prev_block: parent,
            merkle_root: MerkleRoot::ZERO,
            time,
            bits: spec.pow_limit,
            nonce: 0,
        },
        transactions,
    }
}

/// Returns a different number on each call. It is mixed into headers so that the same input yields
/// new block hashes, which a reused engine has not seen before.
pub fn next_salt() -> u32 {
    static TURN: AtomicU32 = AtomicU32::new(0);
    TURN.fetch_add(1, Ordering::Relaxed)
}

/// Finds a valid nonce (about two hashes). The start nonce differs per call; see [`next_salt`].
pub fn solve(header: &mut BlockHeader) {
    header.nonce = next_salt().wrapping_mul(1 << 8);
    solve_from(header);
}

/// Advances the nonce until the target is met. Gives up after 2^14 attempts.
pub fn solve_from(header: &mut BlockHeader) {
    if let Ok(target) = header.bits.to_target() {
        for _ in 0..1 << 14 {
            if target.is_met_by(&header.hash()) {
                return;
            }
            header.nonce = header.nonce.wrapping_add(1);
        }
    }
}

/// Sets the block's merkle root and finds a valid nonce.
pub fn finish(block: &mut Block) {
    block.header.merkle_root = block.compute_merkle_root().0;
    solve(&mut block.header);
}

/// Returns the base chain. Each block holds only a coinbase, paying keys 1, 2, 3, 1, … in turn.
pub fn base_blocks(spec: &ChainSpec) -> Vec<Block> {
    let genesis = spec.genesis_block();
    let mut parent = genesis.hash();
    (1..=BASE)
        .map(|height| {
            let to = u8::try_from((height - 1) % u32::from(KEYS)).expect("the value is small") + 1;
            let units = spec.subsidy_at(height).units();
            let time = genesis.header.time + 600 * height;
            let mut block = block(spec, parent, time, vec![coinbase(height, to, units, 0)]);
            block.header.merkle_root = block.compute_merkle_root().0;
            solve_from(&mut block.header);
            parent = block.hash();
            block
        })
        .collect()
}

/// Returns the timestamp of an on-schedule block at `height`.
pub fn time_at(height: u32) -> u32 {
    1_296_688_602 + 600 * height
}

/// Returns a few deterministic valid blocks with transactions, for use in seeds.
pub fn sample_blocks() -> Vec<Block> {
    let spec = spec();
    let base = base_blocks(&spec);
    let owner = base[0].transactions[0].outputs[0].script_pubkey.as_p2pkh();
    let owner = owner.expect("base blocks pay to keys");
    let coin = OutPoint { txid: base[0].transactions[0].txid(), vout: 0 };
    let half = Amount::from_units(25 * 100_000_000).expect("below the supply").units();
    let mut first = transaction(&[coin], vec![output(2, half), output(3, half - 500)]);
    sign(&mut first, &[owner]);
    let next = OutPoint { txid: first.txid(), vout: 0 };
    let mut second = transaction(&[next], vec![output(1, half - 1_000)]);
    second.inputs[0].sequence = 0;
    sign(&mut second, &[key_hash(2)]);
    let height = BASE + 1;
    let units = spec.subsidy_at(height).units();
    let parent = base[base.len() - 1].hash();
    let transactions = [vec![], vec![first.clone()], vec![first, second]];
    transactions
        .into_iter()
        .map(|spends| {
            let all = [vec![coinbase(height, 3, units, 7)], spends].concat();
            let mut block = block(&spec, parent, time_at(height), all);
            block.header.merkle_root = block.compute_merkle_root().0;
            solve_from(&mut block.header);
            block
        })
        .collect()
}

//! Test fixtures for mining: a chain with a mempool, and helpers to run a CPU miner on it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

use quarry_chain::testing::{TestChain, coinbase_coin, key_hash, pay};
use quarry_chain::{BlockAccepted, Clock};
use quarry_core::consensus::{ChainSpec, GenesisPayout};
use quarry_core::primitives::{Block, COIN, CompactTarget, OutPoint, Transaction};
use quarry_core::sha256d::{NonceRange, NonceScanner};
use quarry_mempool::testing::Running;
use quarry_mempool::{MempoolHandle, TxSource};

use super::GenerateOptions;
use crate::{
    CpuShare, MinerConfig, MinerError, MinerHandle, MinerTask, Niceness, ThreadCount,
    build_template_blocking, generate_blocking, spawn,
};

/// Timeout for events that must happen; generous enough that only a bug reaches it.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a miner configuration without a payout address, so the miner builds no templates.
pub fn config(threads: usize) -> MinerConfig {
    MinerConfig {
        threads: ThreadCount::new(threads).unwrap(),
        kernel: None,
        share: CpuShare::FULL,
        niceness: Niceness::default(),
        payout: None,
        enabled: true,
        guest: None,
    }
}

/// Returns a miner configuration with a payout address.
pub fn paid(threads: usize) -> MinerConfig {
    MinerConfig { payout: Some(key_hash(9)), ..config(threads) }
}

/// A chain with a running mempool.
pub struct Node {
    mempool: Running,
    pub clock: Clock,
    pub chain: TestChain,
}

impl Node {
    #[allow(clippy::new_without_default, reason = "it starts threads")]
    pub fn new() -> Self {
        Self::with_spec(ChainSpec {
            name: "unit".into(),
            coinbase_maturity: 1,
            ..ChainSpec::regtest()
        })
    }

    pub fn with_spec(spec: ChainSpec) -> Self {
        let chain = TestChain::with_spec(spec);
        Self { mempool: Running::over(&chain), clock: chain.as_clock(), chain }
    }

    pub fn mempool(&self) -> &MempoolHandle {
        self.mempool.handle()
    }

    /// Replaces the node's clock with one that counts its reads, and returns the counter.
    pub fn count_clock_reads(&mut self) -> Arc<AtomicU64> {
        let reads = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&reads);
        let clock = Arc::clone(&self.clock);
        self.clock = Arc::new(move || {
            counter.fetch_add(1, Ordering::Relaxed);
            clock()
        });
        reads
    }

    pub fn generate(&self, count: u32) -> Vec<Block> {
        let cancel = AtomicBool::new(false);
        let mempool = Some(self.mempool());
        let hashes = generate_blocking(
            self.chain.handle(),
            mempool,
            &GenerateOptions::new(key_hash(1), count),
            &self.clock,
            &cancel,
        )
        .unwrap();
        hashes.iter().map(|hash| self.chain.reader().block(hash).unwrap().unwrap()).collect()
    }

    pub fn submit_tx(&self, tx: &Transaction) {
        self.mempool().submit_blocking(tx.clone(), TxSource::Local).unwrap();
    }

    /// Mines a block and returns a transaction that spends its coinbase.
    pub fn spendable_tx(&self) -> Transaction {
        let blocks = self.generate(1);
        pay(1, &[coinbase_coin(&blocks[0])], &[(2, 49 * COIN)])
    }

    /// Builds a template on the tip, solves it and submits the block.
    pub fn mine_template(&self) -> Block {
        let now = (self.clock)();
        let template =
            build_template_blocking(self.chain.reader(), Some(self.mempool()), key_hash(4), now)
                .unwrap();
        let extra_nonce = 7;
        let scanner = NonceScanner::new(&template.header(extra_nonce), template.target());
        let header = scanner.run(NonceRange { first: 0, count: u32::MAX }).unwrap();
        let block = template.block(extra_nonce, header);
        let height = template.height();
        assert_eq!(self.chain.submit(&block), Ok(BlockAccepted::NewTip { height }));
        block
    }
}

/// Returns a node whose blocks need 2^72 hashes each, so the tip and the block counters never
/// change.
pub fn unminable() -> Node {
    Node::with_spec(unminable_spec())
}

fn unminable_spec() -> ChainSpec {
    ChainSpec {
        name: "unit".into(),
        pow_limit: CompactTarget(0x1800_ffff),
        coinbase_maturity: 1,
        ..ChainSpec::regtest()
    }
}

/// Like [`unminable`], with a spendable genesis output and a transaction that spends it.
pub fn unminable_with_tx() -> (Node, Transaction) {
    let mut spec = unminable_spec();
    spec.genesis.payout = GenesisPayout::KeyHash(key_hash(1));
    let coin = OutPoint { txid: spec.genesis_block().transactions[0].txid(), vout: 0 };
    (Node::with_spec(spec), pay(1, &[coin], &[(2, 49 * COIN)]))
}

pub fn wait_until(what: &str, done: impl Fn() -> bool) {
    let begin = Instant::now();
    while !done() {
        assert!(begin.elapsed() < TEST_TIMEOUT, "timed out waiting for {what}");
        thread::sleep(Duration::from_millis(5));
    }
}

/// Sleeps briefly before asserting that something has not happened. A slow machine may hide a bug
/// this way, but cannot fail the test.
pub fn sleep_briefly() {
    thread::sleep(Duration::from_millis(50));
}

/// Joins a miner with a timeout, so that a stuck miner fails the test instead of hanging it.
pub fn join(task: MinerTask) -> Result<(), MinerError> {
    let (sender, receiver) = channel();
    // The send fails if the receiver has already timed out.
    thread::spawn(move || drop(sender.send(task.join())));
    receiver.recv_timeout(TEST_TIMEOUT).expect("the miner exits before the timeout")
}

/// Starts a CPU miner on `node`.
pub fn mine(node: &Node, config: MinerConfig) -> (MinerHandle, MinerTask) {
    let chain = node.chain.handle().clone();
    let mempool = node.mempool().clone();
    spawn(config, chain, mempool, Arc::clone(&node.clock)).unwrap()
}

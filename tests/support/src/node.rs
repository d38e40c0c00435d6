//! In-process nodes (chain, mempool, network) on loopback, with mDNS off. Shared by tests and
//! benchmarks.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use quarry_chain::{ChainHandle, ChainOptions, ChainWriter, system_clock};
use quarry_core::consensus::{BLOCK_VERSION, ChainSpec, required_bits};
use quarry_core::primitives::{
    Block, BlockHash, BlockHeader, MerkleRoot, OutPoint, Transaction, TxOut,
};
use quarry_mempool::{MempoolHandle, MempoolTask, Policy};
use quarry_network::{Config, NetworkError, NetworkHandle};
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub use crate::block::{OwnCoin, solve, to_us};
use crate::block::{coinbase, signed};

/// Returns a regtest chain spec whose coinbases are spendable in the next block.
pub fn spec() -> ChainSpec {
    ChainSpec {
        name: "loopback".into(),
        coinbase_maturity: 1,
        target_spacing: 5,
        ..ChainSpec::regtest()
    }
}

/// A node's data directory and port, which persist across restarts.
pub struct DataDir {
    pub dir: TempDir,
    /// The listen port; 0 until the first start has picked one.
    pub port: u16,
}

pub struct Node {
    pub chain: ChainHandle,
    pub writer: ChainWriter,
    pub mempool: MempoolHandle,
    pub mempool_task: MempoolTask,
    pub network: NetworkHandle,
    pub task: JoinHandle<Result<(), NetworkError>>,
    pub cancel: CancellationToken,
    pub datadir: DataDir,
    pub spec: ChainSpec,
}

impl Node {
    pub async fn new(peers: &[&Self]) -> Self {
        Self::start(spec(), None, peers).await
    }

    pub async fn start(spec: ChainSpec, datadir: Option<DataDir>, peers: &[&Self]) -> Self {
        let peers = peers.iter().map(|peer| peer.address()).collect();
        Self::start_with(spec, datadir, |config| config.peers = peers).await
    }

    /// Starts a node whose network configuration is adjusted by `change`.
    pub async fn start_with(
        spec: ChainSpec,
        datadir: Option<DataDir>,
        change: impl FnOnce(&mut Config),
    ) -> Self {
        let mut datadir = datadir.unwrap_or_else(|| DataDir {
            dir: TempDir::new().expect("a temporary directory can be created"),
            port: 0,
        });
        let path: PathBuf = datadir.dir.path().join("db");
        let options = ChainOptions { sync_writes: false, ..ChainOptions::default() };
        let (chain, writer) =
            quarry_chain::open(&path, spec.clone(), options).expect("the chain opens");
        let (mempool, mempool_task) =
            quarry_mempool::spawn(chain.clone(), Policy::default(), system_clock())
                .expect("the mempool starts");
        let listen = format!("127.0.0.1:{}", datadir.port);
        let listen = vec![listen.parse().expect("an address")];
        let mut config = Config::new(datadir.dir.path(), listen);
        config.mdns = false;
        // Disable address exchange, so that the test fully controls the topology.
        config.ask_addresses = false;
        change(&mut config);
        for address in &config.listen {
            quarry_network::check_free(*address, config.quic).expect("the port is free");
        }
        let places = config.listen.len() * (1 + usize::from(config.quic));
        let cancel = CancellationToken::new();
        let (network, task) =
            quarry_network::start(config, chain.clone(), mempool.clone(), cancel.clone())
                .expect("the network starts");
        until("the node listens", || network.listen_addresses().len() == places).await;
        let port = on_loopback(&network).split('/').nth(4).map(str::parse);
        datadir.port = port.expect("a port").expect("a number");
        Self { chain, writer, mempool, mempool_task, network, task, cancel, datadir, spec }
    }

    pub fn address(&self) -> String {
        on_loopback(&self.network)
    }

    /// Returns the first listen address that starts with `begin` and contains `then`.
    pub fn address_like(&self, begin: &str, then: &str) -> String {
        let mut all = self.network.listen_addresses().into_iter();
        let found = all.find(|address| address.starts_with(begin) && address.contains(then));
        found.unwrap_or_else(|| panic!("no listen address matches {begin}…{then}"))
    }

    /// Returns the loopback listen address.
    pub fn socket(&self) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], self.datadir.port))
    }

    pub fn tip(&self) -> (u32, BlockHash) {
        let tip = self.chain.reader().tip();
        (tip.height, tip.hash)
    }

    pub fn peers(&self) -> usize {
        self.network.status().borrow().peers
    }

    /// Returns the next block's subsidy, in satoshis.
    pub fn subsidy(&self) -> u64 {
        let height = self.chain.reader().tip().height + 1;
        self.spec.subsidy_at(height).units()
    }

    /// Builds and solves the next block, with `outputs` in its coinbase. `salt` makes otherwise
    /// equal blocks differ.
    pub fn next_block(
        &self,
        salt: u32,
        outputs: Vec<TxOut>,
        transactions: Vec<Transaction>,
    ) -> Block {
        let reader = self.chain.reader();
        let tip = reader.tip();
        let time = tip.header.time.max(tip.median_time_past) + 1;
        let extra = [&[4], &salt.to_le_bytes()[..]].concat();
        let mut coinbase = coinbase(tip.height + 1, &extra, to_us(0));
        coinbase.outputs = outputs;
        let mut block = Block {
            header: BlockHeader {
                version: BLOCK_VERSION,
                prev_block: tip.hash,
                merkle_root: MerkleRoot::default(),
                time,
                bits: required_bits(&self.spec, &reader.parent_context(), time).bits,
                nonce: 0,
            },
            transactions: [vec![coinbase], transactions].concat(),
        };
        block.header.merkle_root = block.compute_merkle_root().0;
        solve(&mut block.header);
        block
    }

    pub async fn submit(&self, block: &Block) {
        self.chain.submit_block(block.clone()).await.expect("our own block is valid");
    }

    /// Mines a block padded with `outputs` zero-value outputs of 34 bytes each.
    pub async fn mine(&self, salt: u32, outputs: usize) -> Block {
        let mut all = vec![to_us(self.subsidy())];
        all.extend(vec![to_us(0); outputs]);
        let block = self.next_block(salt, all, Vec::new());
        self.submit(&block).await;
        block
    }

    /// Mines a coinbase with `count` outputs, and one more block to mature it.
    pub async fn mine_coins(&self, salt: u32, count: usize) -> Vec<OwnCoin> {
        let value = self.subsidy() / count as u64;
        let block = self.next_block(salt, vec![to_us(value); count], Vec::new());
        self.submit(&block).await;
        self.mine(salt, 0).await;
        let txid = block.transactions[0].txid();
        let coin = |vout| OwnCoin { outpoint: OutPoint { txid, vout }, value };
        (0..).map(coin).take(count).collect()
    }

    /// Mines a block of `transactions`.
    pub async fn mine_payments(&self, salt: u32, transactions: Vec<Transaction>) -> Block {
        let block = self.next_block(salt, vec![to_us(self.subsidy())], transactions);
        self.submit(&block).await;
        block
    }

    pub async fn mine_many(&self, salt: u32, count: u32) {
        for _ in 0..count {
            self.mine(salt, 0).await;
        }
    }

    /// Aborts the network task without closing its connections gracefully, as a crash would. Then
    /// shuts down the mempool and the chain normally.
    pub async fn crash(self) -> DataDir {
        self.task.abort();
        let _ = self.task.await;
        Self::end(self.chain, self.writer, self.mempool, self.mempool_task).await;
        self.datadir
    }

    pub async fn stop(self) -> DataDir {
        self.cancel.cancel();
        self.task.await.expect("the task does not panic").expect("the network task stops cleanly");
        Self::end(self.chain, self.writer, self.mempool, self.mempool_task).await;
        self.datadir
    }

    pub async fn end(
        chain: ChainHandle,
        writer: ChainWriter,
        mempool: MempoolHandle,
        mempool_task: MempoolTask,
    ) {
        mempool.stop().await;
        tokio::task::spawn_blocking(move || {
            let _ = mempool_task.join();
        })
        .await
        .expect("the mempool ends");
        chain.stop().await;
        drop((chain, mempool));
        tokio::task::spawn_blocking(move || writer.join())
            .await
            .expect("the chain does not panic")
            .expect("the chain engine stops cleanly");
    }
}

/// Timeout for every wait. It is generous, for busy machines, and is not a performance target.
pub const LIMIT: Duration = Duration::from_secs(60);

/// Waits until `condition` holds. Returns false after `limit`. This is the wait loop for tests on
/// the async runtime, which must not block a thread as the one in `harness` does.
#[must_use]
pub async fn holds_within(limit: Duration, mut condition: impl AsyncFnMut() -> bool) -> bool {
    let waiting = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(limit, waiting).await.is_ok()
}

/// Waits until `condition` holds, and returns the time that this took. Panics after [`LIMIT`].
pub async fn until(what: &str, condition: impl Fn() -> bool) -> Duration {
    let start = Instant::now();
    let holds = holds_within(LIMIT, async || condition()).await;
    assert!(holds, "timed out waiting for: {what}");
    start.elapsed()
}

pub async fn agree(what: &str, nodes: &[&Node]) -> Duration {
    until(what, || nodes.iter().all(|node| node.tip() == nodes[0].tip())).await
}

/// Returns the node's loopback TCP multiaddr.
fn on_loopback(network: &NetworkHandle) -> String {
    let mut all = network.listen_addresses().into_iter();
    let address = all.find(|address| address.starts_with("/ip4/127.0.0.1/tcp/"));
    address.expect("the node listens on loopback")
}

/// Builds a signed transaction of 191 or 192 bytes that spends `coin` back to the test key.
pub fn pay(coin: OwnCoin, fee: u64) -> Transaction {
    signed(coin.outpoint, vec![to_us(coin.value - fee)])
}

/// Builds a signed transaction that spends the coinbase of `block` back to the test key.
pub fn spend(block: &Block, fee: u64) -> Transaction {
    pay(OwnCoin::first_of(&block.transactions[0]), fee)
}

/// Waits until the mempools of all nodes hold `count` transactions.
pub async fn all_hold(what: &str, count: usize, nodes: &[&Node]) {
    for node in nodes {
        let is_full = async || node.mempool.info().await.is_ok_and(|info| info.count == count);
        assert!(holds_within(LIMIT, is_full).await, "timed out waiting for: {what}");
    }
}

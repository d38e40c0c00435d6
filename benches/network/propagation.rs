//! Block propagation through ten nodes: `make bench-propagation`.
//!
//! Relays 1 MB blocks whose transactions are already in every mempool in three ways: as compact
//! blocks (short IDs), by header announcement, and as full blocks over plain gossipsub
//! (`full_block_gossip`). `QUARRY_BENCH_BLOCKS` (default 20) sets the number of blocks.
//!
//! The nodes (real chain, mempool and network) share this process and its cores. They run in a
//! private network namespace, so the loopback counters capture all their traffic, including TCP
//! overhead and ACKs. The traffic of an equally long idle period is subtracted.

use std::{
    env, fs,
    process::Command,
    time::{Duration, Instant},
};

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Encode, Transaction};
use quarry_node::mempool::TxSource;
use test_support::harness;
use test_support::namespace;
use test_support::node::{self, Node, OwnCoin, agree, all_hold, pay, spec};

mod full_block_gossip;

const NODES: usize = 10;
/// Transactions per block. At about 192 bytes each, they fill it.
const TX_COUNT: usize = 5_200;
/// Environment variable that marks the child process, which runs the measurement.
const INSIDE: &str = "QUARRY_BENCH_INSIDE";
/// Idle period before and after each block.
const QUIET: Duration = Duration::from_millis(1_500);

fn main() {
    if env::var_os(INSIDE).is_some() {
        let runtime = tokio::runtime::Runtime::new().expect("the runtime starts");
        return runtime.block_on(measure());
    }
    let program = env::current_exe().expect("this program has a path");
    let command = namespace::command("ip link set lo up");
    let mut command = command.map_or_else(
        || {
            println!(
                "traffic is not measured: cannot create a network namespace with 'unshare' and 'ip'"
            );
            Command::new(&program)
        },
        |mut command| {
            command.arg(&program).env("QUARRY_BENCH_COUNTED", "1");
            command
        },
    );
    let status = harness::Process::spawn(command.env(INSIDE, "1"))
        .without_watchdog()
        .wait();
    assert!(status.success());
}

async fn measure() {
    let blocks = env::var("QUARRY_BENCH_BLOCKS").ok();
    let blocks = blocks.and_then(|text| text.parse().ok()).unwrap_or(20);
    println!("{NODES} nodes, {blocks} blocks of {TX_COUNT} transactions already in every mempool");
    println!(
        "relay mode   | KiB per block and node: median, max | ms to the last node: median, 95th percentile, max"
    );
    let mut made = Vec::new();
    for (name, compact) in [("short ids", true), ("header", false)] {
        let mut samples = Samples::default();
        made = round_trips(compact, blocks, &mut samples).await;
        println!("{name:12} | {} | {}", samples.bytes(), samples.times());
    }
    let mut samples = Samples::default();
    propagate_full_blocks(made, &mut samples).await;
    println!("full block   | {} | {}", samples.bytes(), samples.times());
}

async fn propagate_full_blocks(blocks: Vec<Vec<u8>>, samples: &mut Samples) {
    let mut relays = full_block_gossip::Relays::start(NODES).await;
    tokio::time::sleep(2 * QUIET).await;
    for (round, block) in blocks.into_iter().enumerate() {
        samples
            .measure(relays.spread((round * 3 + 1) % NODES, block))
            .await;
    }
}

#[derive(Default)]
struct Samples {
    bytes: Vec<f64>,
    times: Vec<f64>,
}

impl Samples {
    /// Records how long `propagation` takes, and the bytes sent per node from its start, net of
    /// idle traffic.
    async fn measure(&mut self, propagation: impl Future<Output = ()>) {
        let idle = sent_while_idle().await;
        let (before, start) = (sent(), Instant::now());
        propagation.await;
        self.times.push(start.elapsed().as_secs_f64() * 1_000.0);
        tokio::time::sleep_until((start + QUIET).into()).await;
        if let (Some(before), Some(after), Some(idle)) = (before, sent(), idle) {
            let bytes = (after - before).saturating_sub(idle);
            self.bytes.push(bytes as f64 / NODES as f64 / 1024.0);
        }
    }

    fn bytes(&mut self) -> String {
        if self.bytes.is_empty() {
            return "not measured".into();
        }
        self.bytes.sort_by(f64::total_cmp);
        format!("{:.1}, {:.1}", at(&self.bytes, 0.5), at(&self.bytes, 1.0))
    }

    fn times(&mut self) -> String {
        self.times.sort_by(f64::total_cmp);
        let [median, high, most] = [0.5, 0.95, 1.0].map(|part| at(&self.times, part));
        format!("{median:.0}, {high:.0}, {most:.0}")
    }
}

/// Returns the `part` quantile (0 to 1) of sorted values, by the nearest-rank method.
fn at(sorted: &[f64], part: f64) -> f64 {
    let index = (sorted.len() as f64 * part).ceil() as usize;
    sorted[index.saturating_sub(1)]
}

/// Measures the propagation of `blocks` blocks through real nodes and returns the serialized
/// blocks.
async fn round_trips(compact: bool, blocks: usize, samples: &mut Samples) -> Vec<Vec<u8>> {
    let mut made = Vec::new();
    let spec = ChainSpec {
        target_spacing: 10,
        ..spec()
    };
    let mut nodes: Vec<Node> = Vec::new();
    for index in 0..NODES {
        // Node i dials nodes i − 1 and i / 2, which gives redundant paths with few hops.
        let mut peers: Vec<String> = Vec::new();
        if let Some(before) = index.checked_sub(1) {
            peers.push(nodes[before].address());
            peers.extend((index / 2 != before).then(|| nodes[index / 2].address()));
        }
        let node = Node::start_with(spec.clone(), None, |config| {
            config.peers = peers;
            config.compact_blocks = compact;
        });
        nodes.push(node.await);
    }
    let all: Vec<&Node> = nodes.iter().collect();
    let mut coins = nodes[0].mine_coins(0, TX_COUNT).await;
    agree("the coins arrive", &all).await;
    tokio::time::sleep(2 * QUIET).await;

    for round in 0..blocks {
        let txs: Vec<Transaction> = coins.iter().map(|coin| pay(*coin, 500)).collect();
        let origin = &nodes[round % NODES];
        for batch in txs.chunks(256) {
            let results = origin
                .mempool
                .submit_many(batch.to_vec(), TxSource::Local)
                .await;
            assert!(results.iter().all(Result::is_ok), "{results:?}");
        }
        all_hold("the transactions arrive", TX_COUNT, &all).await;
        coins = txs.iter().map(OwnCoin::first_of).collect();

        tokio::time::sleep(QUIET).await;
        let miner = &nodes[(round * 3 + 1) % NODES];
        let salt = u32::try_from(round).expect("the round fits in a u32");
        let outputs = vec![node::to_us(miner.subsidy())];
        let block = miner.next_block(salt, outputs, txs);
        assert!(block.encoded_len() > 990_000, "{}", block.encoded_len());
        let propagation = async {
            miner.submit(&block).await;
            agree("the block arrives", &all).await;
        };
        samples.measure(propagation).await;
        made.push(block.to_bytes());
    }
    for node in nodes {
        node.stop().await;
    }
    made
}

async fn sent_while_idle() -> Option<u64> {
    let before = sent()?;
    tokio::time::sleep(QUIET).await;
    Some(sent()? - before)
}

/// Returns the bytes sent on the loopback device, or `None` outside a private network namespace.
fn sent() -> Option<u64> {
    env::var_os("QUARRY_BENCH_COUNTED")?;
    let devices = fs::read_to_string("/proc/self/net/dev").ok()?;
    let loopback = devices
        .lines()
        .find_map(|line| line.trim().strip_prefix("lo:"))?;
    loopback.split_whitespace().nth(8)?.parse().ok()
}

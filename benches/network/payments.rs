//! Transaction throughput of five local nodes: `make bench-payments`.
//!
//! Sends `QUARRY_BENCH_RATE` (default 2000) transactions per second for `QUARRY_BENCH_SECONDS`
//! (default 60). `QUARRY_BENCH_RATE=most` searches for the highest rate at which none is lost.
//!
//! The nodes (real chain, mempool and network) form a ring and share this process and its cores.
//! Pre-signed transactions are submitted to the nodes in rotation, and a block of up to 4 MB is
//! mined every ten seconds. At the end, every node must have each transaction in a block or in its
//! mempool, and no connection may have been dropped.

use std::{
    collections::BTreeMap,
    env, fs,
    time::{Duration, Instant},
};

use quarry_core::{consensus::ChainSpec, primitives::Transaction};
use quarry_mempool::TxSource;
use quarry_network::PeerInfo;
use test_support::node::{Node, agree, pay, spec, to_us};

const NODES: usize = 5;
/// Interval between batches of transactions; each batch goes to the next node.
const STEP: Duration = Duration::from_millis(20);
const BLOCK_EVERY: Duration = Duration::from_secs(10);
/// Time allowed for propagation after the last transaction is submitted.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(20);
/// A rate counts as not sustained if a batch is submitted this much behind schedule.
const LATE: Duration = Duration::from_secs(2);
/// Seconds per trial when searching for the highest rate.
const TRIAL: u64 = 15;

fn main() {
    let runtime = tokio::runtime::Runtime::new().expect("the runtime starts");
    runtime.block_on(async {
        let seconds = number("QUARRY_BENCH_SECONDS").unwrap_or(60);
        if env::var("QUARRY_BENCH_RATE").as_deref() != Ok("most") {
            let rate = number("QUARRY_BENCH_RATE").unwrap_or(2_000);
            let failures = run(rate, seconds).await;
            assert!(failures.is_empty(), "{}", failures.join("; "));
            return;
        }
        let mut rate = 1_000;
        while run(rate, TRIAL).await.is_empty() {
            rate += 250;
        }
    });
}

fn number(variable: &str) -> Option<u64> {
    env::var(variable).ok()?.parse().ok()
}

/// Sends `rate` transactions per second for `seconds` and returns the failures. The list is empty
/// if the rate was sustained, every transaction reached every node and no connection dropped.
async fn run(rate: u64, seconds: u64) -> Vec<String> {
    let spec = ChainSpec {
        target_spacing: 10,
        max_block_size: 4_000_000,
        max_block_sigops: 80_000,
        ..spec()
    };
    let mut nodes: Vec<Node> = Vec::new();
    for index in 0..NODES {
        let peers: Vec<&Node> = match index {
            0 => Vec::new(),
            4 => vec![&nodes[3], &nodes[0]],
            index => vec![&nodes[index - 1]],
        };
        let node = Node::start(spec.clone(), None, &peers).await;
        nodes.push(node);
    }
    let all: Vec<&Node> = nodes.iter().collect();
    let total = usize::try_from(rate * seconds).expect("the count fits in a usize");
    let txs = make_transactions(&nodes[0], total).await;
    agree("the coins arrive", &all).await;
    let (links_before, links_from) = (links(&all).await, Instant::now());

    let cpu = CpuTimes::read();
    let start = Instant::now();
    let (late, mut blocks) = send(&all, &txs, rate).await;
    let sent = start.elapsed();
    let deadline = Instant::now() + PROPAGATION_TIMEOUT;
    let mut counts = counts(&all).await;
    while counts.iter().any(|count| *count < total) && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(50)).await;
        counts = self::counts(&all).await;
    }
    let arrived = start.elapsed();
    let used = cpu.until_now();
    for (salt, node) in (5_000_000..).zip(&all) {
        node.mine(salt, 0).await;
        agree("the new block arrives", &all).await;
        blocks += 1;
    }
    let alive = are_alive(&links_before, &links(&all).await, links_from.elapsed());
    let lost: Vec<_> = counts.iter().map(|count| total.saturating_sub(*count)).collect();
    println!(
        "{rate} tx/s for {seconds} s: {total} sent in {:.1} s (at most {} ms behind schedule), fully propagated after {:.1} s, {blocks} blocks; lost per node: {lost:?}; connections {}",
        sent.as_secs_f64(),
        late.as_millis(),
        arrived.as_secs_f64(),
        if alive { "stable" } else { "changed" }
    );
    println!("  CPU seconds per 1,000 transactions: {}", used.per(total));
    for node in nodes {
        node.stop().await;
    }
    let failures = [
        (!alive).then(|| "connections were dropped".to_owned()),
        lost.iter().any(|lost| *lost > 0).then(|| format!("transactions lost per node: {lost:?}")),
        (late >= LATE).then(|| format!("a batch was {} ms behind schedule", late.as_millis())),
    ];
    failures.into_iter().flatten().collect()
}

/// Mines `total` coins on `node` and returns one signed transaction that spends each.
async fn make_transactions(node: &Node, total: usize) -> Vec<Transaction> {
    let mut txs = Vec::new();
    let mut salt = 1;
    while txs.len() < total {
        let count = (total - txs.len()).min(40_000);
        let coins = node.mine_coins(salt, count).await;
        txs.extend(coins.iter().map(|coin| pay(*coin, 1_000)));
        salt += 1;
    }
    txs
}

/// Submits the transactions at `rate` and mines periodically. Returns the worst delay behind
/// schedule and the number of blocks mined.
async fn send(nodes: &[&Node], txs: &[Transaction], rate: u64) -> (Duration, u32) {
    let start = Instant::now();
    let each_step = rate as f64 * STEP.as_secs_f64();
    let (mut late, mut blocks, mut entered) = (Duration::ZERO, 0, 0);
    for step in 1_u32.. {
        let due = ((f64::from(step) * each_step) as usize).min(txs.len());
        let node = nodes[step as usize % NODES];
        let batch = txs[entered..due].to_vec();
        let results = node.mempool.submit_many(batch, TxSource::Local).await;
        let rejected = results.iter().find_map(|result| result.as_ref().err());
        assert!(rejected.is_none(), "rejected by the originating node: {rejected:?}");
        entered = due;
        if entered == txs.len() {
            break;
        }
        if start.elapsed() > BLOCK_EVERY * (blocks + 1) && mine(node, blocks + 1).await {
            blocks += 1;
        }
        let next = start + STEP * step;
        late = late.max(Instant::now().saturating_duration_since(next));
        tokio::time::sleep_until(next.into()).await;
    }
    (late, blocks)
}

/// Mines a block from the mempool of `node`. Returns false if the tip changed after transaction
/// selection.
async fn mine(node: &Node, salt: u32) -> bool {
    let template = node.mempool.template(3_900_000, 79_000).await.expect("the mempool is running");
    if template.tip != node.tip().1 {
        return false;
    }
    let transactions = template.transactions.iter().map(|tx| (*tx.tx).clone()).collect();
    let block = node.next_block(salt, vec![to_us(node.subsidy())], transactions);
    node.submit(&block).await;
    true
}

/// Returns each node's number of non-coinbase transactions, confirmed or in the mempool.
async fn counts(nodes: &[&Node]) -> Vec<usize> {
    let mut counts = Vec::new();
    for node in nodes {
        let reader = node.chain.reader();
        let heights = 0..=reader.tip().height;
        let in_blocks = heights.filter_map(|height| {
            let info = reader.header_info(&reader.hash_at(height)?)?;
            info.tx_count.map(|count| count as usize - 1)
        });
        let in_blocks: usize = in_blocks.sum();
        let in_mempool = node.mempool.info().await.expect("the mempool is running").count;
        counts.push(in_blocks + in_mempool);
    }
    counts
}

/// Returns each node's connected peers.
async fn links(nodes: &[&Node]) -> Vec<Vec<PeerInfo>> {
    let mut links = Vec::new();
    for node in nodes {
        links.push(node.network.peers().await);
    }
    links
}

/// Returns whether every connection in `before`, sampled `ago` earlier, has stayed open since.
fn are_alive(before: &[Vec<PeerInfo>], now: &[Vec<PeerInfo>], ago: Duration) -> bool {
    let lives = |link: &PeerInfo, links: &[PeerInfo]| {
        let mut links = links.iter();
        links.any(|now| now.peer_id == link.peer_id && now.connected_seconds >= ago.as_secs())
    };
    let mut both = before.iter().zip(now);
    both.all(|(before, now)| before.iter().all(|link| lives(link, now)))
}

/// CPU time of this process's threads by name, in 10 ms ticks.
struct CpuTimes(BTreeMap<String, u64>);

impl CpuTimes {
    fn read() -> Self {
        let mut times = BTreeMap::new();
        let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
        for thread in threads {
            let Ok(stat) = fs::read_to_string(thread.path().join("stat")) else {
                continue;
            };
            // The line holds the ID, the name in parentheses, then further fields; the 12th and
            // 13th are user and system time.
            let Some((name, fields)) = stat.rsplit_once(") ") else {
                continue;
            };
            let name = name.split_once('(').map_or(name, |(_, name)| name);
            let used = fields.split(' ').skip(11).take(2);
            let ticks: u64 = used.filter_map(|ticks| ticks.parse::<u64>().ok()).sum();
            *times.entry(name.to_owned()).or_default() += ticks;
        }
        Self(times)
    }

    /// Returns the CPU time used since this sample.
    fn until_now(&self) -> Self {
        let now = Self::read();
        let used = now.0.into_iter().map(|(name, ticks)| {
            let before = self.0.get(&name).copied().unwrap_or(0);
            (name, ticks.saturating_sub(before))
        });
        Self(used.collect())
    }

    /// Formats each thread's CPU seconds per 1,000 transactions, given `count` transactions in
    /// total.
    fn per(&self, count: usize) -> String {
        let seconds = |ticks: u64| ticks as f64 / 100.0 * 1_000.0 / count as f64;
        let used = self.0.iter().filter(|(_, ticks)| **ticks > 0);
        let parts: Vec<_> =
            used.map(|(name, ticks)| format!("{name} {:.3}", seconds(*ticks))).collect();
        parts.join(", ")
    }
}

//! Mempool benchmarks: `make bench-mempool`. Measures accepted transactions per second with full
//! signature verification, and the latency of operations on a 300 MB mempool.
//!
//! Transactions have one input and two outputs. The RPC part sends batches of 500
//! `sendrawtransaction` calls to a node. The gossip part times messages of 256 transactions from
//! decoding to the validation result. Client and node share the machine's cores.

use std::env;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use quarry_chain::system_clock;
use quarry_core::primitives::{CompactTarget, Encode, Transaction};
use quarry_mempool::{MempoolHandle, MempoolTask, Policy, TxSource};
use quarry_network::wire::{decode_transaction_batch, encode_transaction_batch};
use tempfile::TempDir;
use test_support::bench::chain::{self, Chain, owner, pay, pay_all};
use test_support::bench::datadir;
use test_support::bench::http::{self, Client};
use test_support::bench::node;
use test_support::harness;

/// Name of the benchmark's chain.
const CHAIN: &str = "bench-mempool";
const EASY: CompactTarget = CompactTarget(0x207f_ffff);
/// Transactions per measurement (each combination of transport and sender count).
const TX_COUNT: usize = 20_000;
/// Transactions per HTTP request.
const BATCH: usize = 500;
/// Transactions per gossip message.
const MESSAGE: usize = 256;
const FEE: u64 = 1_000;
/// Memory limit of the large mempool, in bytes.
const LARGE: u64 = 300_000_000;
/// Number of coins, and so of transactions, used to fill the large mempool.
const MANY: usize = 120_000;
/// Number of samples per operation on the large mempool.
const ROUNDS: usize = 200;
/// Transactions in each of the `BLOCKS` blocks that are connected and then disconnected.
const TXS_PER_BLOCK: usize = 2_000;
const BLOCKS: usize = 15;

fn main() {
    let chosen = env::var("QUARRY_BENCH").unwrap_or_else(|_| "rpc gossip large reorg".to_owned());
    let is_chosen = |part: &str| chosen.split_whitespace().any(|chosen| chosen == part);
    if is_chosen("rpc") {
        by_rpc();
    }
    if is_chosen("gossip") {
        by_gossip();
    }
    if is_chosen("large") {
        large();
    }
    if is_chosen("reorg") {
        reorg();
    }
}

fn to_us(_: usize) -> [quarry_core::primitives::PubkeyHash; 2] {
    [owner(), owner()]
}

/// Distributes `work` over `senders` threads and returns the throughput in transactions per second.
fn rate<T: Send>(
    senders: usize,
    work: Vec<T>,
    tx_count: usize,
    send: impl Fn(usize, T) + Sync,
) -> f64 {
    let work = Mutex::new(work.into_iter());
    let start = Instant::now();
    thread::scope(|scope| {
        for sender in 0..senders {
            let (work, send) = (&work, &send);
            scope.spawn(move || {
                let next = || work.lock().expect("no thread panicked").next();
                while let Some(piece) = next() {
                    send(sender, piece);
                }
            });
        }
    });
    tx_count as f64 / start.elapsed().as_secs_f64()
}

fn by_rpc() {
    let spec = chain::spec(CHAIN, EASY);
    let mut chain = Chain::new(spec.clone());
    let coins = chain.coins(2 * TX_COUNT, &[owner()]);
    let dir = TempDir::new().expect("a temporary directory");
    datadir::fill(dir.path(), &spec, &chain.blocks);
    let path = dir.path().join("spec.toml");
    let _node = node::start(dir.path(), path.to_str().expect("a UTF-8 path"), &["--no-mine"]);
    node::wait(|| node::height(dir.path(), CHAIN));
    let txs = pay_all(&coins, &to_us, FEE);
    for (senders, txs) in [1, 2].into_iter().zip(txs.chunks(TX_COUNT)) {
        let bodies: Vec<String> = txs.chunks(BATCH).map(body).collect();
        let clients = (0..senders).map(|_| Mutex::new(Client::connect(dir.path(), CHAIN)));
        let clients: Vec<_> = clients.collect();
        let rate = rate(senders, bodies, txs.len(), |sender, body| {
            let response = clients[sender].lock().expect("no thread panicked").post(&body);
            let response = String::from_utf8(response).expect("a UTF-8 response");
            assert!(!response.contains(r#""error":{"#), "{response}");
        });
        println!(
            "sendrawtransaction, {BATCH} per request, {senders} connection(s): {rate:.0} tx/s"
        );
    }
}

fn body(txs: &[Transaction]) -> String {
    let calls = txs.iter().map(|tx| {
        http::request("sendrawtransaction", &format!(r#"["{}"]"#, hex::encode(tx.to_bytes())))
    });
    format!("[{}]", calls.collect::<Vec<_>>().join(","))
}

/// A running mempool, stopped on drop.
struct Pool {
    handle: MempoolHandle,
    task: Option<MempoolTask>,
}

impl Pool {
    fn new(chain: &Chain, policy: Policy) -> Self {
        let started = quarry_mempool::spawn(chain.handle.clone(), policy, system_clock());
        let (handle, task) = started.expect("a thread");
        Self { handle, task: Some(task) }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.handle.stop_blocking();
        if let Some(task) = self.task.take() {
            task.join().expect("the mempool shuts down cleanly");
        }
    }
}

fn by_gossip() {
    let mut chain = Chain::new(chain::spec(CHAIN, EASY));
    let coins = chain.coins(2 * TX_COUNT, &[owner()]);
    let pool = Pool::new(&chain, Policy::default());
    let txs = pay_all(&coins, &to_us, FEE);
    for (senders, txs) in [1, 2].into_iter().zip(txs.chunks(TX_COUNT)) {
        let messages = txs.chunks(MESSAGE);
        let messages: Vec<Vec<u8>> = messages.map(|txs| encode_transaction_batch(txs, 0)).collect();
        let rate = rate(senders, messages, txs.len(), |sender, message| {
            let batch = decode_transaction_batch(&message).expect("the message round-trips");
            let from = TxSource::Peer(format!("peer {sender}").into());
            let results = pool.handle.submit_many_blocking(batch, from);
            assert!(results.iter().all(Result::is_ok), "{results:?}");
        });
        println!("gossip, {MESSAGE} per message, {senders} peer(s): {rate:.0} tx/s");
    }
}

fn large() {
    let mut chain = Chain::new(chain::spec(CHAIN, EASY));
    eprintln!("generating {MANY} coins and transactions");
    let coins = chain.coins(MANY + 3 * ROUNDS + 10 * BATCH, &[owner()]);
    let (many, rest) = coins.split_at(MANY);
    let policy = Policy { max_usage: LARGE, ..Policy::default() };
    let pool = Pool::new(&chain, policy);
    let txs = pay_all(many, &to_us, FEE);
    let mut rest = rest.iter().copied();
    let mut next =
        |fee| pay(rest.next().expect("enough coins were created"), [owner(), owner()], fee);
    // Stay just below the limit, so that the first measurements involve no eviction.
    let filled = MANY - 5_000;
    let start = Instant::now();
    fill(&pool, &txs[..filled]);
    let took = start.elapsed().as_secs_f64();
    print_usage(&pool, &format!("filled at {:.0} tx/s", filled as f64 / took));
    report("accept one transaction", (0..ROUNDS).map(|_| next(FEE)), |tx| submit(&pool, tx));
    templates(&pool, &chain);
    fill(&pool, &txs[filled..]);
    print_usage(&pool, "full");
    report("accept one, evicting one", (0..ROUNDS).map(|_| next(2 * FEE)), |tx| {
        submit(&pool, tx);
    });
    let batches = (0..10).map(|_| (0..BATCH).map(|_| next(2 * FEE)).collect::<Vec<_>>());
    let batches: Vec<_> = batches.collect();
    report("accept 500, evicting 500", batches.into_iter(), |batch| {
        fill(&pool, &batch);
    });
    templates(&pool, &chain);
}

/// Measures how long a 300 MB mempool takes to process a connected block, a disconnected block and
/// an address query.
fn reorg() {
    let mut chain = Chain::new(chain::spec(CHAIN, EASY));
    eprintln!("generating {MANY} coins and transactions");
    let coins = chain.coins(MANY, &[owner()]);
    let policy = Policy { max_usage: LARGE, ..Policy::default() };
    let pool = Pool::new(&chain, policy);
    let txs = pay_all(&coins, &to_us, FEE);
    let before = resident();
    fill(&pool, &txs[..MANY - 5_000]);
    let taken = (resident() - before) / 1e6;
    print_usage(&pool, &format!("resident memory grew by {taken:.0} MB"));
    let (mut coming, mut going) = (Vec::new(), Vec::new());
    let until_it_answers = || {
        let begin = Instant::now();
        pool.handle.info_blocking().expect("the mempool is running");
        begin.elapsed()
    };
    for txs in txs.chunks(TXS_PER_BLOCK).take(BLOCKS) {
        chain.block(txs.to_vec());
        coming.push(until_it_answers());
        let hash = chain.blocks.last().expect("a block was mined").hash();
        let gone = chain.handle.invalidate_block_blocking(hash);
        gone.expect("the tip can be invalidated");
        going.push(until_it_answers());
    }
    summarise("connect a block of 2,000 txs", coming);
    summarise("disconnect that block", going);
    let nobody = quarry_core::primitives::PubkeyHash::ZERO;
    for (what, key) in
        [("query an unused address", nobody), ("query an address used by all txs", owner())]
    {
        report(what, 0..ROUNDS / 4, |_| {
            pool.handle.address_delta_blocking(key).expect("the mempool is running");
        });
    }
}

fn submit(pool: &Pool, tx: Transaction) {
    let response = pool.handle.submit_blocking(tx, TxSource::Local);
    response.expect("the fee is sufficient");
}

/// Returns this process's resident memory in bytes, or 0 if it is unavailable.
fn resident() -> f64 {
    1024.0 * harness::resident_kib("self").unwrap_or_default() as f64
}

/// Submits transactions and ignores the results, because a full mempool may reject or evict those
/// with the lowest fee rate.
fn fill(pool: &Pool, txs: &[Transaction]) {
    for batch in txs.chunks(BATCH) {
        pool.handle.submit_many_blocking(batch.to_vec(), TxSource::Local);
    }
}

fn print_usage(pool: &Pool, what: &str) {
    let info = pool.handle.info_blocking().expect("the mempool is running");
    println!("a mempool of {:.0} MB, {} transactions: {what}", info.usage as f64 / 1e6, info.count);
}

fn templates(pool: &Pool, chain: &Chain) {
    let spec = chain.handle.reader().spec();
    let (bytes, sigops) =
        (u64::from(spec.max_block_size) - 1_000, u64::from(spec.max_block_sigops) - 1);
    report("build a 1 MB template", 0..ROUNDS / 4, |_| {
        let template = pool.handle.template_blocking(bytes, sigops);
        assert!(!template.expect("the mempool is running").transactions.is_empty());
    });
}

/// Times `run` on each input and prints a summary.
fn report<T>(what: &str, rounds: impl Iterator<Item = T>, mut run: impl FnMut(T)) {
    let rounds: Vec<T> = rounds.collect();
    let times = rounds.into_iter().map(|round| {
        let begin = Instant::now();
        run(round);
        begin.elapsed()
    });
    summarise(what, times.collect());
}

fn summarise(what: &str, mut times: Vec<Duration>) {
    times.sort();
    let milliseconds = |time: Duration| time.as_secs_f64() * 1e3;
    println!(
        "  {what:<36} median {:6.2}  max {:6.2} ms  ({})",
        milliseconds(times[times.len() / 2]),
        milliseconds(times[times.len() - 1]),
        times.len()
    );
}

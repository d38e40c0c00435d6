//! Measures how quickly CPU threads and Stratum miners get work for a new tip while the mempool is
//! large.
//!
//! The difficulty is high enough that miners get an empty template before the mempool has selected
//! transactions. Each block takes 1 MB from the mempool. Times are measured from the tip event,
//! which is published after the disk write.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use quarry_chain::events::{ChainEvent, Event, EventReader, Published};
use quarry_chain::system_clock;
use quarry_core::consensus::{ChainSpec, GenesisPayout};
use quarry_core::keys::{SecretKey, sign_input};
use quarry_core::primitives::{
    Amount, BlockHash, CompactTarget, OutPoint, PubkeyHash, SEQUENCE_FINAL, Script, Transaction,
    TxIn, TxOut,
};
use quarry_mempool::TxSource;
use quarry_miner::{
    CpuShare, LatencyStats, MinerConfig, MinerHandle, Niceness, Payouts, StratumConfig,
    StratumHandle, ThreadCount, generate_block_blocking, serve_stratum, spawn,
};
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use crate::milliseconds;
use crate::node::Node;

/// A target that needs 2^27 hashes, which takes over a second at the hash rate assumed for
/// unmeasured miners.
const SLOW: CompactTarget = CompactTarget(0x1d20_0000);
/// Number of fan-out transactions, each in its own block and with `COINS` outputs, about as many as
/// a block allows.
const FAN_OUTS: u32 = 3;
const COINS: u32 = 19_000;
/// Number of measured tip changes; the mempool can fill more blocks than this.
const TIPS: usize = 9;
/// Fee per transaction, in satoshis.
const FEE: u64 = 1000;
/// Interval at which the CPU miner's template is polled.
const POLL_INTERVAL: Duration = Duration::from_micros(50);
/// Time allowed for work to arrive after a tip change.
const WORK_TIMEOUT: Duration = Duration::from_secs(2);

/// An observed tip change or template.
enum Seen {
    Tip,
    /// A template for the CPU miner or for Stratum; `full` means that it has transactions.
    Work {
        stratum: bool,
        full: bool,
    },
}

type Sightings = Sender<(Instant, BlockHash, Seen)>;

/// Runs the benchmark and prints the template latencies.
pub fn measure() {
    let key = SecretKey::from_bytes(&[7; 32]).expect("the constant is a valid key");
    let dir = TempDir::new().expect("a temporary directory");
    let node = Node::new(dir.path(), spec(&key));
    fill_mempool(&node, &key);
    let info = node.mempool.info_blocking().expect("the mempool is running");
    println!(
        "\nmempool of {} transactions ({:.1} MB); {TIPS} blocks of 1 MB",
        info.count,
        info.bytes as f64 / 1e6
    );
    let runtime = Runtime::new().expect("threads");
    let cancel = CancellationToken::new();
    let (sightings, seen) = channel();
    // Keep the handle: the server stops publishing work once it is dropped.
    let stratum = serve(&node, &runtime, &cancel);
    listen(stratum.info().listening, sightings.clone());
    let (miner, task) = mine(&node);
    watch_threads(miner.clone(), sightings.clone());
    runtime.spawn(watch_tips(node.chain.subscribe(), sightings));
    let never = AtomicBool::new(false);
    let mut tips = Vec::new();
    for _ in 0..TIPS {
        tips.extend(node.generate(1, PubkeyHash::ZERO, &never));
        thread::sleep(WORK_TIMEOUT);
    }
    miner.stop();
    task.join().expect("the miner shuts down cleanly");
    cancel.cancel();
    runtime.shutdown_timeout(WORK_TIMEOUT);
    print(&tips, seen.try_iter());
}

fn print(tips: &[BlockHash], seen: impl Iterator<Item = (Instant, BlockHash, Seen)>) {
    let mut began = HashMap::new();
    let mut first: HashMap<(BlockHash, bool, bool), Instant> = HashMap::new();
    for (at, tip, what) in seen {
        match what {
            Seen::Tip => {
                began.insert(tip, at);
            }
            Seen::Work { stratum, full } => {
                first.entry((tip, stratum, full)).or_insert(at);
            }
        }
    }
    println!(
        "new tip      empty template, median / 99 % / worst     full template, median / 99 % / worst"
    );
    for (stratum, name) in [(false, "threads"), (true, "Stratum")] {
        let spread = |full: bool| {
            let times = tips.iter().filter_map(|tip| {
                let at = first.get(&(*tip, stratum, full))?;
                Some(at.saturating_duration_since(*began.get(tip)?))
            });
            let times: Vec<Duration> = times.collect();
            assert_eq!(times.len(), tips.len(), "a template arrived for every tip");
            milliseconds(&LatencyStats::of(times))
        };
        println!("{name:<12} {:<41} {}", spread(false), spread(true));
    }
}

fn spec(key: &SecretKey) -> ChainSpec {
    let mut spec = ChainSpec {
        name: "bench".into(),
        pow_limit: SLOW,
        coinbase_maturity: 1,
        ..ChainSpec::regtest()
    };
    spec.genesis.payout = GenesisPayout::KeyHash(key.public_key().pubkey_hash());
    spec
}

/// Fills the mempool with more transactions than the measured blocks can hold.
fn fill_mempool(node: &Node, key: &SecretKey) {
    let (hash, clock, never) =
        (key.public_key().pubkey_hash(), system_clock(), AtomicBool::new(false));
    let mut coinbase = node.chain.reader().spec().genesis_block().transactions[0].clone();
    for _ in 0..FAN_OUTS {
        let units = (coinbase.outputs[0].value.0 - FEE) / u64::from(COINS);
        let fan_out = signed_tx(key, &coinbase, 0, &vec![units; COINS as usize]);
        let chosen = vec![Arc::new(fan_out.clone())];
        let block = generate_block_blocking(&node.chain, chosen, hash, &clock, &never)
            .expect("the block is valid");
        coinbase = block.transactions[0].clone();
        node.chain.submit_block_blocking(block).expect("the block is valid");
        let txs: Vec<_> =
            (0..COINS).map(|vout| signed_tx(key, &fan_out, vout, &[units - FEE])).collect();
        let results = node.mempool.submit_many_blocking(txs, TxSource::Local);
        assert!(results.iter().all(Result::is_ok), "all transactions are accepted");
    }
}

/// Builds a transaction that spends output `vout` of `from` back to the same key.
fn signed_tx(key: &SecretKey, from: &Transaction, vout: u32, outputs: &[u64]) -> Transaction {
    let script = Script::p2pkh(&key.public_key().pubkey_hash());
    let output = |units: &u64| TxOut {
        value: Amount::from_units(*units).expect("the amount is in range").into(),
        script_pubkey: script.clone(),
    };
    let mut tx = Transaction {
        version: 2,
        inputs: vec![TxIn {
            previous_output: OutPoint { txid: from.txid(), vout },
            script_sig: Script::default(),
            sequence: SEQUENCE_FINAL,
        }],
        outputs: outputs.iter().map(output).collect(),
        lock_time: 0,
    };
    sign_input(&mut tx, 0, key);
    tx
}

/// Starts one mining thread at the minimum CPU share, so that it finds no block and does not
/// disturb the measurement.
fn mine(node: &Node) -> (MinerHandle, quarry_miner::MinerTask) {
    let config = MinerConfig {
        threads: ThreadCount::new(1).expect("1 is a valid thread count"),
        kernel: None,
        share: CpuShare::new(0.001).expect("in range"),
        niceness: Niceness::default(),
        payout: Some(PubkeyHash::ZERO),
        enabled: true,
        guest: None,
    };
    let (chain, mempool) = (node.chain.clone(), node.mempool.clone());
    spawn(config, chain, mempool, system_clock()).expect("threads")
}

fn watch_threads(miner: MinerHandle, sightings: Sightings) {
    thread::spawn(move || {
        let mut before = None;
        loop {
            if let Some(template) = miner.template() {
                let work = (template.parent(), !template.transactions().is_empty());
                if before != Some(work) {
                    let seen = Seen::Work { stratum: false, full: work.1 };
                    if sightings.send((Instant::now(), work.0, seen)).is_err() {
                        return;
                    }
                    before = Some(work);
                }
            }
            thread::sleep(POLL_INTERVAL);
        }
    });
}

async fn watch_tips(mut events: EventReader, sightings: Sightings) {
    loop {
        let Ok(Published { event, .. }) = events.next().await else {
            continue;
        };
        if let Event::Chain(ChainEvent::TipChanged { hash, .. }) = &*event
            && sightings.send((Instant::now(), *hash, Seen::Tip)).is_err()
        {
            return;
        }
    }
}

fn serve(node: &Node, runtime: &Runtime, cancel: &CancellationToken) -> StratumHandle {
    let config = StratumConfig {
        payouts: Payouts { address_version: 0, node: Some(PubkeyHash::ZERO) },
        connections: 1,
    };
    let (chain, mempool) = (node.chain.clone(), node.mempool.clone());
    runtime.block_on(async {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
        let (handle, _) = serve_stratum(
            listener.expect("a port"),
            config,
            chain,
            mempool,
            system_clock(),
            cancel.clone(),
        )
        .expect("the listener is up");
        handle
    })
}

/// Connects a Stratum client that records the arrival time of each job.
fn listen(address: SocketAddr, sightings: Sightings) {
    let mut stream = TcpStream::connect(address).expect("the listener is up");
    let lines = concat!(
        r#"{"id":1,"method":"mining.subscribe","params":[]}"#,
        "\n",
        r#"{"id":2,"method":"mining.authorize","params":["bench","x"]}"#,
        "\n"
    );
    stream.write_all(lines.as_bytes()).expect("the server reads the request");
    thread::spawn(move || {
        for line in BufReader::new(stream).lines().map_while(Result::ok) {
            let at = Instant::now();
            let message: Value = serde_json::from_str(&line).expect("JSON");
            if message["method"] != "mining.notify" {
                continue;
            }
            let params = &message["params"];
            let mut parent = [0; 32];
            hex::decode_to_slice(params[1].as_str().expect("a string"), &mut parent)
                .expect("a hash");
            // Stratum sends the previous block hash with the bytes of each 32-bit word reversed.
            parent.chunks_mut(4).for_each(<[u8]>::reverse);
            let full = params[4].as_array().is_some_and(|branch| !branch.is_empty());
            let seen = Seen::Work { stratum: true, full };
            let sighting = (at, BlockHash::from_bytes(parent), seen);
            if sightings.send(sighting).is_err() {
                return;
            }
        }
    });
}

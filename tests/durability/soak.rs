//! Soak test (scenario S4). A node handles reorgs, transactions, RPC queries, short-lived peers and
//! one permanent peer that must stay in sync. Memory, open files and threads are sampled after each
//! round and must not grow.
//!
//! By default the rounds run back to back for twelve seconds (some hundred blocks and reorgs, and a
//! dozen peers), and the test checks files, threads, tasks and peak memory. Longer runs also write
//! a CSV file and check memory growth:
//!
//! - `make soak HOURS=…` runs in real time.
//! - `make soak ROUNDS=…` runs that many rounds without pauses; 1,800 rounds count as an hour.
//! - `make soak SPEED=…` keeps the pauses, but accelerates the nodes' clocks and timers.
//!
//! The thresholds are in real time: memory growth is checked in runs of four hours or more, and
//! runs under ten minutes do not pause.

use std::fs::{self, File};
use std::io::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{JoinHandle, sleep};
use std::time::{Duration, Instant};

use quarry_core::primitives::unix_now;
use quarry_rpc::results::Uptime;
use quarry_rpc::{Client, NodeFile, requests};
use serde_json::{Value, json};
use test_support::harness::{TIMEOUT, holds_within, resident_kib};

use crate::fake_clock::FakeClock;
use crate::fixtures::wallet_template;
use crate::support::{DataDir, EXTERNAL_ADDRESS, Tip, mine, setting, tip};

/// Default duration in seconds; override with `QUARRY_TEST_SOAK_SECONDS`.
const SECONDS: u64 = 12;
/// Seconds per round of blocks and reorgs, in a paced run.
const ROUND: u64 = 2;
/// Minimum duration in seconds of a paced run. Shorter runs do not pause between rounds.
const MIN_PACED_SECONDS: u64 = 600;
/// Minimum lifetime of a short-lived peer, in rounds. It also stays until it is seen connected.
const ROUNDS_OF_A_PEER: u64 = 5;
/// In a run by rounds, each query waits this multiple of its response time before repeating.
/// Otherwise `getchaintips` would saturate all cores.
const QUERY_BACKOFF: u32 = 50;
/// Minimum duration in seconds for checking memory growth. Before that, the heap is still warming
/// up.
const LONG: u64 = 4 * 3_600;
/// Allowed memory growth in MB per hour, for 9,000 block headers and 10,800 wallet transactions. It
/// excludes RocksDB, whose cache takes about a day to fill and has its own limit.
const MAX_GROWTH: f64 = 10.0;
/// Limit on RocksDB's memory: two sets of memtables (32 MiB each; one is flushed while the other
/// fills) plus the block cache (64 MiB).
const MAX_DATABASE_KIB: u64 = (2 * 32 + 64) << 10;
/// Limit on open SST files. About nine are added every 90 minutes, until a compaction.
const MAX_SST_FILES: usize = 256;
/// Limit on resident memory in short runs: startup usage (48 MiB) plus twice the memtables and the
/// block cache.
const MAX_RESIDENT_KIB: u64 = (48 + 2 * (64 + 64)) << 10;

/// Limit on the final size of the wallet journal: twice the size at which deeply confirmed
/// transactions are pruned from it.
const MAX_JOURNAL_BYTES: u64 = 2 << 20;

/// Length of a soak run.
#[derive(Debug, Clone, Copy)]
enum Length {
    Seconds(u64),
    /// A number of unpaced rounds. Each counts as [`ROUND`] seconds.
    Rounds(u64),
}

impl Length {
    fn asked_for() -> Self {
        match setting("QUARRY_TEST_SOAK_ROUNDS", 0) {
            0 => Self::Seconds(setting("QUARRY_TEST_SOAK_SECONDS", SECONDS)),
            rounds => Self::Rounds(rounds),
        }
    }

    const fn seconds(self) -> u64 {
        match self {
            Self::Seconds(seconds) => seconds,
            Self::Rounds(rounds) => rounds * ROUND,
        }
    }

    /// Returns the minimum real duration of the run.
    const fn least_true_seconds(self) -> u64 {
        match self {
            Self::Seconds(seconds) => seconds,
            Self::Rounds(_) => 0,
        }
    }

    /// Returns the nominal time elapsed so far.
    fn done(self, start: Instant, rounds: u64) -> Duration {
        match self {
            Self::Seconds(_) => start.elapsed(),
            Self::Rounds(_) => Duration::from_secs(rounds * ROUND),
        }
    }

    /// Returns the minimum duration of a round.
    const fn pause(self) -> Duration {
        match self {
            Self::Seconds(MIN_PACED_SECONDS..) => Duration::from_secs(ROUND),
            Self::Seconds(_) | Self::Rounds(_) => Duration::ZERO,
        }
    }

    /// Returns the query back-off factor; see [`QUERY_BACKOFF`].
    const fn rest(self) -> u32 {
        match self {
            Self::Seconds(_) => 0,
            Self::Rounds(_) => QUERY_BACKOFF,
        }
    }
}

/// One sample of the node's resource usage.
#[derive(Debug, Clone, Copy)]
struct Sample {
    seconds: f64,
    resident_kib: u64,
    /// The part of resident memory used by RocksDB's memtables and cache, from `/metrics`.
    database_kib: u64,
    /// Open SST files.
    tables: usize,
    /// All other open files and sockets.
    files: usize,
    threads: usize,
    /// Tokio tasks, from `/metrics`.
    tasks: usize,
}

/// Covers scenario S4.
#[test]
fn resource_usage_stays_bounded_under_sustained_load() {
    let length = Length::asked_for();
    let speed = setting("QUARRY_TEST_SOAK_SPEED", 1);
    let clock = (speed > 1)
        .then(|| FakeClock::fast("fast clocks", speed).expect("a C compiler is installed"));
    let up = |datadir: &DataDir, wrapper: &[&str], more: &[&str]| match &clock {
        Some(clock) => clock.up_wrapped(datadir, wrapper, more),
        None => datadir.up_wrapped(wrapper, more),
    };
    let datadir = DataDir::copy_of(&wallet_template().datadir.path);
    let mut node = up(&datadir, &[], &[]);
    let mut work = node.client();
    let file = NodeFile::read(&datadir.network()).expect("node.json");
    let file = file.expect("the node runs");
    let (address, explorer) =
        (file.p2p[0].clone(), file.explorer.expect("the explorer is enabled"));
    let companion_datadir = DataDir::new();
    let mut companion = up(&companion_datadir, &[], &["--peer", &address]);
    let follower = companion.client();
    await_tip(&follower, &tip(&work));
    let stop = Arc::new(AtomicBool::new(false));
    let queries_sent = Arc::new(AtomicU64::new(0));
    let query_threads: Vec<_> = (0..2)
        .map(|_| {
            spawn_queries(
                Client::find(&datadir.network()).expect("the service is running"),
                length.rest(),
                &stop,
                &queries_sent,
            )
        })
        .collect();
    let mut record = std::env::var_os("QUARRY_TEST_SOAK_CSV")
        .map(|path| File::create(path).expect("the record can be written"));
    if let Some(record) = &mut record {
        writeln!(
            record,
            "seconds,resident_kib,database_kib,tables,files,threads,tasks,height,questions"
        )
        .expect("the write succeeds");
    }
    let (start, mut samples, mut rounds, mut peers) = (Instant::now(), Vec::new(), 0, 0);
    let (mut peer, mut stays_until, mut last_seen, mut came) = (None, 0, newest_peer(&work), start);
    let began = unix_now();
    // Run at least two rounds, so that each half of the run has a sample even on a slow machine.
    while rounds < 2 || length.done(start, rounds).as_secs() < length.seconds() {
        let begun = Instant::now();
        if rounds >= stays_until {
            let newest = newest_peer(&work);
            if newest > last_seen {
                (peer, last_seen) = (None, newest);
                peers += 1;
            } else {
                assert!(came.elapsed() < TIMEOUT, "a peer cannot connect");
            }
        }
        if peer.is_none() {
            let guest = DataDir::new();
            // Use `nice`: the peer's initial block download would otherwise take half of the
            // machine.
            peer = Some((up(&guest, &["nice"], &["--peer", &address]), guest));
            (stays_until, came) = (rounds + ROUNDS_OF_A_PEER, begun);
        }
        if let Length::Rounds(all) = length {
            // Advance mock time with the rounds. At real time, the timestamp rules allow at most
            // six blocks per second.
            let time = began - (all - rounds) * ROUND;
            work.call_by_name("setmocktime", json!([time])).expect("the RPC call succeeds");
        }
        round(&mut work);
        rounds += 1;
        sleep(length.pause().saturating_sub(begun.elapsed()));
        assert!(node.exit_status().is_none(), "{}", node.log());
        let sample = take_sample(node.pid(), explorer, length.done(start, rounds));
        samples.push(sample);
        if let Some(record) = &mut record {
            let Sample { seconds, resident_kib, database_kib, tables, files, threads, tasks } =
                sample;
            let (height, queries_sent) = (tip(&work).height, queries_sent.load(Ordering::Relaxed));
            writeln!(
                record,
                "{seconds:.0},{resident_kib},{database_kib},{tables},{files},{threads},{tasks},\
                 {height},{queries_sent}"
            )
            .expect("the write succeeds");
        }
    }
    stop.store(true, Ordering::Relaxed);
    for query_thread in query_threads {
        query_thread.join().expect("the query thread stops");
    }
    let known = tip(&work);
    await_tip(&follower, &known);
    let Uptime(uptime) = work.get(&requests::uptime()).expect("the RPC call succeeds");
    assert!(uptime >= length.least_true_seconds() * speed, "{uptime} s");
    drop((work, follower, peer, companion));
    match clock {
        // An accelerated clock also shortens the shutdown timeout, but the disk is no faster.
        Some(_) => assert!(node.kill(), "the node exited early"),
        None => node.stop(),
    }
    assert_eq!(datadir.assert_consistent("after the soak"), known);
    eprintln!(
        "soak: {rounds} rounds with a reorg each, {peers} peers, {} queries, height {}, \
         {uptime} s by the node's clock",
        queries_sent.load(Ordering::Relaxed),
        known.height
    );
    assert_bounded(&samples, length.seconds());
    let log = fs::metadata(datadir.path.join("wallet.json.sent"));
    let log = log.expect("the wallet journal exists").len();
    assert!(log < MAX_JOURNAL_BYTES, "the wallet journal has {log} bytes");
}

/// Waits until the permanent peer has the node's tip.
fn await_tip(follower: &Client, wanted: &Tip) {
    let has_synced = holds_within(TIMEOUT, || tip(follower) == *wanted);
    assert!(has_synced, "the peer's tip is {:?}, expected {wanted:?}", tip(follower));
}

/// Returns the ID of the most recently connected peer.
fn newest_peer(client: &Client) -> Option<u64> {
    let peers = client.call_by_name("getpeerinfo", json!([])).expect("the RPC call succeeds");
    let peers = peers.as_array().expect("a list").iter();
    peers.map(|peer| peer["id"].as_u64().expect("a number")).max()
}

/// Sends three transactions, mines two blocks, and replaces them with three in a reorg.
fn round(client: &mut Client) {
    for _ in 0..3 {
        let paid = client.call_by_name("sendtoaddress", json!([EXTERNAL_ADDRESS, "0.001"]));
        paid.expect("the wallet has coins");
    }
    let address = &wallet_template().address;
    let mined: Vec<_> =
        (0..2).map(|_| mine(client, address).expect("the RPC call succeeds")).collect();
    client.call_by_name("invalidateblock", json!([mined[0]])).expect("the RPC call succeeds");
    for _ in 0..3 {
        mine(client, address).expect("the RPC call succeeds");
    }
    client.call_by_name("reconsiderblock", json!([mined[0]])).expect("the RPC call succeeds");
}

/// Spawns a thread that sends about a hundred RPC queries per second until `stop` is set.
fn spawn_queries(
    client: Client,
    rest: u32,
    stop: &Arc<AtomicBool>,
    queries_sent: &Arc<AtomicU64>,
) -> JoinHandle<()> {
    let (stop, queries_sent) = (Arc::clone(stop), Arc::clone(queries_sent));
    std::thread::spawn(move || {
        let queries = [
            ("getblockchaininfo", json!([])),
            ("getmempoolinfo", json!([])),
            ("getpeerinfo", json!([])),
            ("getchaintips", json!([])),
            ("getbalance", json!([])),
            ("getblockhash", json!([100])),
            ("getblockhash", json!([-1])),
        ];
        let mut queries = queries.map(|query| (query, Instant::now()));
        while !stop.load(Ordering::Relaxed) {
            for ((method, params), due) in &mut queries {
                let begun = Instant::now();
                if begun < *due {
                    continue;
                }
                // Error responses count too.
                let _: Result<Value, _> = client.call_by_name(method, params.clone());
                *due = begun + begun.elapsed() * rest;
                queries_sent.fetch_add(1, Ordering::Relaxed);
            }
            sleep(Duration::from_millis(50));
        }
    })
}

/// Reads the named values from the node's `/metrics`.
fn metrics<const N: usize>(explorer: SocketAddr, names: [&str; N]) -> [usize; N] {
    let request = ureq::get(format!("http://{explorer}/metrics"));
    // Ignore any proxy configured in the environment.
    let request = request.config().proxy(None).timeout_global(Some(TIMEOUT));
    let mut response = request.build().call().expect("the explorer responds");
    let response = response.body_mut().read_to_string().expect("text");
    names.map(|name| {
        let found = response.lines().find_map(|line| line.strip_prefix(name));
        let found = found.unwrap_or_else(|| panic!("no {name}: {response}"));
        found.trim().parse().expect("a number")
    })
}

fn take_sample(pid: u32, explorer: SocketAddr, done: Duration) -> Sample {
    let list = |name: &str| fs::read_dir(format!("/proc/{pid}/{name}")).expect("/proc is readable");
    // A file may be closed while the directory is being listed.
    let open = list("fd").filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    let (tables, files): (Vec<_>, Vec<_>) =
        open.partition(|path| path.extension().is_some_and(|ending| ending == "sst"));
    let [tasks, database] =
        metrics(explorer, ["quarry_runtime_tasks", "quarry_database_memory_bytes"]);
    Sample {
        seconds: done.as_secs_f64(),
        resident_kib: resident_kib(pid).expect("/proc is readable"),
        database_kib: (database >> 10) as u64,
        tables: tables.len(),
        files: files.len(),
        threads: list("task").count(),
        tasks,
    }
}

/// Asserts that resource usage is bounded, comparing the run's second half with its first.
fn assert_bounded(samples: &[Sample], seconds: u64) {
    let half = samples.len() / 2;
    let most = |part: &[Sample], what: fn(&Sample) -> usize| part.iter().map(what).max();
    let (first, second) = samples.split_at(half);
    let files = (most(first, |it| it.files), most(second, |it| it.files));
    let threads = (most(first, |it| it.threads), most(second, |it| it.threads));
    let tasks = (most(first, |it| it.tasks), most(second, |it| it.tasks));
    let whole = slope(second, |it| it.resident_kib);
    let slope = slope(second, |it| it.resident_kib.saturating_sub(it.database_kib));
    eprintln!(
        "soak: {} samples; peaks per half: files {files:?}, threads {threads:?}, tasks \
         {tasks:?}; memory {} to {} KiB, second half {whole:+.1} MB/h, {slope:+.1} excluding \
         RocksDB",
        samples.len(),
        samples.first().map_or(0, |it| it.resident_kib),
        samples.last().map_or(0, |it| it.resident_kib),
    );
    for sample in samples {
        let is_bounded = sample.tables <= MAX_SST_FILES && sample.database_kib <= MAX_DATABASE_KIB;
        assert!(is_bounded, "the database outgrows its limits: {sample:?}");
    }
    // The slack allows for an extra peer and for files that are being written.
    assert!(files.1 <= files.0.map(|count| count + 16), "file descriptors leak");
    assert!(threads.1 <= threads.0.map(|count| count + 16), "threads leak");
    // Each short-lived peer accounts for a few tasks.
    assert!(tasks.1 <= tasks.0.map(|count| count + 30), "tasks leak");
    let most = samples.iter().map(|it| it.resident_kib).max();
    assert!(seconds >= LONG || most < Some(MAX_RESIDENT_KIB), "{most:?} KiB");
    if seconds >= LONG {
        assert!(slope < MAX_GROWTH, "memory grows by {slope} MB an hour");
    }
}

/// Returns the least-squares slope of memory usage, in MB per hour.
fn slope(samples: &[Sample], kib: fn(&Sample) -> u64) -> f64 {
    let points: Vec<_> = samples
        .iter()
        .map(|it| {
            let kib = u32::try_from(kib(it)).expect("below 4 TiB");
            (it.seconds / 3_600.0, f64::from(kib) * 1_024.0 / 1e6)
        })
        .collect();
    let count = f64::from(u32::try_from(points.len()).expect("the value is small"));
    let mean = |of: fn(&(f64, f64)) -> f64| points.iter().map(of).sum::<f64>() / count;
    let (x, y) = (mean(|it| it.0), mean(|it| it.1));
    let above: f64 = points.iter().map(|it| (it.0 - x) * (it.1 - y)).sum();
    let below: f64 = points.iter().map(|it| (it.0 - x).powi(2)).sum();
    above / below
}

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

use quarry::primitives::unix_now;
use quarry::rpc::{Client, NodeFile};
use serde_json::{Value, json};

use crate::fake_clock::FakeClock;
use crate::fixtures::wallet_template;
use crate::support::{Folder, PATIENCE, SOMEBODY, Tip, mine, setting, tip};

/// Default duration in seconds; override with `QUARRY_TEST_SOAK_SECONDS`.
const SECONDS: u64 = 12;
/// Seconds per round of blocks and reorgs, in a paced run.
const ROUND: u64 = 2;
/// Minimum duration in seconds of a paced run. Shorter runs do not pause between rounds.
const UNHURRIED: u64 = 600;
/// Minimum lifetime of a short-lived peer, in rounds. It also stays until it is seen connected.
const ROUNDS_OF_A_PEER: u64 = 5;
/// In a run by rounds, each query waits this multiple of its response time before repeating.
/// Otherwise `getchaintips` would saturate all cores.
const REST: u32 = 50;
/// Minimum duration in seconds for checking memory growth. Before that, the heap is still warming
/// up.
const LONG: u64 = 4 * 3_600;
/// Allowed memory growth in MB per hour, for 9,000 block headers and 10,800 wallet transactions. It
/// excludes RocksDB, whose cache takes about a day to fill and has its own limit.
const MOST_GROWTH: f64 = 10.0;
/// Limit on RocksDB's memory: two sets of memtables (64 MiB each; one is flushed while the other
/// fills) plus the block cache (64 MiB).
const MOST_DATABASE_KIB: u64 = (2 * 64 + 64) << 10;
/// Limit on open SST files. About nine are added every 90 minutes, until a compaction.
const MOST_TABLES: usize = 256;
/// Limit on resident memory in short runs: startup usage (48 MiB) plus twice the memtables and the
/// block cache.
const MOST_KIB: u64 = (48 + 2 * (64 + 64)) << 10;

/// Limit on the final size of the wallet journal: twice the size at which deeply confirmed
/// transactions are pruned from it.
const MOST_LOG_BYTES: u64 = 2 << 20;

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
            Self::Seconds(UNHURRIED..) => Duration::from_secs(ROUND),
            Self::Seconds(_) | Self::Rounds(_) => Duration::ZERO,
        }
    }

    /// Returns the query back-off factor; see [`QUERY_BACKOFF`].
    const fn rest(self) -> u32 {
        match self {
            Self::Seconds(_) => 0,
            Self::Rounds(_) => REST,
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

#[test]
fn s04_working_for_long_it_does_not_grow() {
    let length = Length::asked_for();
    let speed = setting("QUARRY_TEST_SOAK_SPEED", 1);
    let clock = (speed > 1).then(|| FakeClock::fast("fast clocks", speed).expect("a C compiler is installed"));
    let up = |folder: &Folder, wrapper: &[&str], more: &[&str]| match &clock {
        Some(clock) => clock.up_behind(folder, wrapper, more),
        None => folder.up_behind(wrapper, more),
    };
    let folder = Folder::copy_of(&wallet_template().folder.path);
    let mut node = up(&folder, &[], &[]);
    let mut work = node.client();
    let file = NodeFile::read(&folder.network()).expect("node.json");
    let file = file.expect("the node runs");
    let (address, explorer) = (file.p2p[0].clone(), file.explorer.expect("it is served"));
    let companion_folder = Folder::new();
    let mut companion = up(&companion_folder, &[], &["--peer", &address]);
    let follower = companion.client();
    await_tip(&follower, &tip(&work));
    let stop = Arc::new(AtomicBool::new(false));
    let asked = Arc::new(AtomicU64::new(0));
    let askers: Vec<_> = (0..2)
        .map(|_| {
            ask(
                Client::find(&folder.network()).expect("it runs"),
                length.rest(),
                &stop,
                &asked,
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
        .expect("written");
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
                assert!(came.elapsed() < PATIENCE, "a peer cannot connect");
            }
        }
        if peer.is_none() {
            let guest = Folder::new();
            // Use `nice`: the peer's initial block download would otherwise take half of the
            // machine.
            peer = Some((up(&guest, &["nice"], &["--peer", &address]), guest));
            (stays_until, came) = (rounds + ROUNDS_OF_A_PEER, begun);
        }
        if let Length::Rounds(all) = length {
            // Advance mock time with the rounds. At real time, the timestamp rules allow at most
            // six blocks per second.
            let time = began - (all - rounds) * ROUND;
            work.call("setmocktime", json!([time]))
                .expect("the node answers");
        }
        round(&mut work);
        rounds += 1;
        sleep(length.pause().saturating_sub(begun.elapsed()));
        assert!(node.has_ended().is_none(), "{}", node.said());
        let sample = look(node.pid(), explorer, length.done(start, rounds));
        samples.push(sample);
        if let Some(record) = &mut record {
            let Sample {
                seconds,
                resident_kib,
                database_kib,
                tables,
                files,
                threads,
                tasks,
            } = sample;
            let (height, asked) = (tip(&work).height, asked.load(Ordering::Relaxed));
            writeln!(
                record,
                "{seconds:.0},{resident_kib},{database_kib},{tables},{files},{threads},{tasks},{height},{asked}"
            )
            .expect("written");
        }
    }
    stop.store(true, Ordering::Relaxed);
    for asker in askers {
        asker.join().expect("the query thread stops");
    }
    let known = tip(&work);
    await_tip(&follower, &known);
    let uptime: u64 = work.get("uptime", json!([])).expect("the node answers");
    assert!(uptime >= length.least_true_seconds() * speed, "{uptime} s");
    drop((work, follower, peer, companion));
    match clock {
        // An accelerated clock also shortens the shutdown timeout, but the disk is no faster.
        Some(_) => assert!(node.kill(), "the node exited early"),
        None => node.stop(),
    }
    assert_eq!(folder.assert_sound("after the soak"), known);
    eprintln!(
        "soak: {rounds} rounds with a reorg each, {peers} peers, {} queries, height {}, {uptime} s by the node's clock",
        asked.load(Ordering::Relaxed),
        known.height
    );
    judge(&samples, length.seconds());
    let log = fs::metadata(folder.path.join("wallet.json.sent"));
    let log = log.expect("payments were made").len();
    assert!(log < MOST_LOG_BYTES, "the wallet journal has {log} bytes");
}

/// Waits until the permanent peer has the node's tip.
fn await_tip(follower: &Client, wanted: &Tip) {
    let start = Instant::now();
    while tip(follower) != *wanted {
        let is_early = start.elapsed() < PATIENCE;
        assert!(is_early, "the peer's tip is {:?}, expected {wanted:?}", tip(follower));
        sleep(Duration::from_millis(50));
    }
}

/// Returns the ID of the most recently connected peer.
fn newest_peer(client: &Client) -> Option<u64> {
    let peers = client
        .call("getpeerinfo", json!([]))
        .expect("the node answers");
    let peers = peers.as_array().expect("a list").iter();
    peers
        .map(|peer| peer["id"].as_u64().expect("a number"))
        .max()
}

/// Sends three transactions, mines two blocks, and replaces them with three in a reorg.
fn round(client: &mut Client) {
    for _ in 0..3 {
        let paid = client.call("sendtoaddress", json!([SOMEBODY, "0.001"]));
        paid.expect("the wallet has coins");
    }
    let address = &wallet_template().address;
    let mined: Vec<_> = (0..2)
        .map(|_| mine(client, address).expect("the node answers"))
        .collect();
    client
        .call("invalidateblock", json!([mined[0]]))
        .expect("the node answers");
    for _ in 0..3 {
        mine(client, address).expect("the node answers");
    }
    client
        .call("reconsiderblock", json!([mined[0]]))
        .expect("the node answers");
}

/// Spawns a thread that sends about a hundred RPC queries per second until `stop` is set.
fn ask(
    client: Client,
    rest: u32,
    stop: &Arc<AtomicBool>,
    asked: &Arc<AtomicU64>,
) -> JoinHandle<()> {
    let (stop, asked) = (Arc::clone(stop), Arc::clone(asked));
    std::thread::spawn(move || {
        let questions = [
            ("getblockchaininfo", json!([])),
            ("getmempoolinfo", json!([])),
            ("getpeerinfo", json!([])),
            ("getchaintips", json!([])),
            ("getbalance", json!([])),
            ("getblockhash", json!([100])),
            ("getblockhash", json!([-1])),
        ];
        let mut questions = questions.map(|question| (question, Instant::now()));
        while !stop.load(Ordering::Relaxed) {
            for ((method, params), due) in &mut questions {
                let begun = Instant::now();
                if begun < *due {
                    continue;
                }
                // Error responses count too.
                let _: Result<Value, _> = client.call(method, params.clone());
                *due = begun + begun.elapsed() * rest;
                asked.fetch_add(1, Ordering::Relaxed);
            }
            sleep(Duration::from_millis(50));
        }
    })
}

/// Reads the named values from the node's `/metrics`.
fn metrics<const N: usize>(explorer: SocketAddr, names: [&str; N]) -> [usize; N] {
    let request = ureq::get(format!("http://{explorer}/metrics"));
    // Ignore any proxy configured in the environment.
    let request = request.config().proxy(None).timeout_global(Some(PATIENCE));
    let mut answer = request.build().call().expect("the explorer answers");
    let answer = answer.body_mut().read_to_string().expect("text");
    names.map(|name| {
        let found = answer.lines().find_map(|line| line.strip_prefix(name));
        let found = found.unwrap_or_else(|| panic!("no {name}: {answer}"));
        found.trim().parse().expect("a number")
    })
}

fn look(pid: u32, explorer: SocketAddr, done: Duration) -> Sample {
    let list = |name: &str| fs::read_dir(format!("/proc/{pid}/{name}")).expect("the kernel tells");
    // A file may be closed while the directory is being listed.
    let open = list("fd").filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    let (tables, files): (Vec<_>, Vec<_>) =
        open.partition(|path| path.extension().is_some_and(|ending| ending == "sst"));
    let [tasks, database] = metrics(
        explorer,
        ["quarry_runtime_tasks", "quarry_database_memory_bytes"],
    );
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let resident = resident.and_then(|text| text.trim().trim_end_matches(" kB").parse().ok());
    Sample {
        seconds: done.as_secs_f64(),
        resident_kib: resident.expect("the kernel tells"),
        database_kib: (database >> 10) as u64,
        tables: tables.len(),
        files: files.len(),
        threads: list("task").count(),
        tasks,
    }
}

/// Asserts that resource usage is bounded, comparing the run's second half with its first.
fn judge(samples: &[Sample], seconds: u64) {
    let half = samples.len() / 2;
    let most = |part: &[Sample], what: fn(&Sample) -> usize| part.iter().map(what).max();
    let (first, second) = samples.split_at(half);
    let files = (most(first, |it| it.files), most(second, |it| it.files));
    let threads = (most(first, |it| it.threads), most(second, |it| it.threads));
    let tasks = (most(first, |it| it.tasks), most(second, |it| it.tasks));
    let whole = slope(second, |it| it.resident_kib);
    let slope = slope(second, |it| it.resident_kib.saturating_sub(it.database_kib));
    eprintln!(
        "soak: {} samples; peaks per half: files {files:?}, threads {threads:?}, tasks {tasks:?}; memory {} to {} KiB, second half {whole:+.1} MB/h, {slope:+.1} excluding RocksDB",
        samples.len(),
        samples.first().map_or(0, |it| it.resident_kib),
        samples.last().map_or(0, |it| it.resident_kib),
    );
    for sample in samples {
        let is_bounded = sample.tables <= MOST_TABLES && sample.database_kib <= MOST_DATABASE_KIB;
        assert!(is_bounded, "the database outgrows its limits: {sample:?}");
    }
    // The slack allows for an extra peer and for files that are being written.
    assert!(
        files.1 <= files.0.map(|count| count + 16),
        "file descriptors leak"
    );
    assert!(
        threads.1 <= threads.0.map(|count| count + 16),
        "threads leak"
    );
    // Each short-lived peer accounts for a few tasks.
    assert!(
        tasks.1 <= tasks.0.map(|count| count + 30),
        "tasks leak"
    );
    let most = samples.iter().map(|it| it.resident_kib).max();
    assert!(seconds >= LONG || most < Some(MOST_KIB), "{most:?} KiB");
    if seconds >= LONG {
        assert!(slope < MOST_GROWTH, "memory grows by {slope} MB an hour");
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
    let count = f64::from(u32::try_from(points.len()).expect("few"));
    let mean = |of: fn(&(f64, f64)) -> f64| points.iter().map(of).sum::<f64>() / count;
    let (x, y) = (mean(|it| it.0), mean(|it| it.1));
    let above: f64 = points.iter().map(|it| (it.0 - x) * (it.1 - y)).sum();
    let below: f64 = points.iter().map(|it| (it.0 - x).powi(2)).sum();
    above / below
}

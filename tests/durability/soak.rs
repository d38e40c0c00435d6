//! A node that works for a long time (row S4): reorgs, peers that come and go, one that stays and must follow, payments, questions.
//! Its memory, open files and threads are recorded after each round; they must not grow.
//!
//! The short form runs its rounds without a pause, some hundred blocks and reorgs and a dozen peers in twelve seconds, and judges
//! files, threads, tasks and the most memory. `make soak HOURS=…` runs long, writes the record to a file, and judges how memory
//! grows. `make soak ROUNDS=…` does the same for the rounds of so many hours without their pauses: 1,800 are an hour.
//! `make soak SPEED=…` does the opposite: the rounds keep their pauses, and the nodes' clocks and timers go through those hours
//! so many times as fast. All limits here are of true time: the slope of the memory is judged from four true hours on, and a run
//! of less than ten true minutes makes no pauses.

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

/// Seconds in the short form; `QUARRY_TEST_SOAK_SECONDS` asks for more.
const SECONDS: u64 = 12;
/// A new round of blocks and reorgs each so many seconds, where there is time for it.
const ROUND: u64 = 2;
/// Rounds of a run that is shorter than this follow one another at once.
const UNHURRIED: u64 = 600;
/// A peer lives so many rounds, and until it was seen to be connected.
const ROUNDS_OF_A_PEER: u64 = 5;
/// Without pauses a question waits so many times as long as its answer took: the list of all forks would take all cores.
const REST: u32 = 50;
/// Seconds from which on the slope of the memory is judged: before that the heap is finding its size.
const LONG: u64 = 4 * 3_600;
/// Megabytes an hour that memory may grow by then, for the headers of 9,000 blocks and 10,800 transactions of the wallet. The
/// database's part is left out and has a limit instead: its cache takes about a day to fill.
const MOST_GROWTH: f64 = 10.0;
/// That limit: its buffers (64 MiB) twice, since full ones are written while new ones fill, and its cache (64 MiB).
const MOST_DATABASE_KIB: u64 = (2 * 64 + 64) << 10;
/// Sorted files that the database keeps open at most. It gets nine more about every 90 minutes, until it merges them.
const MOST_TABLES: usize = 256;
/// What memory may be at most in the first hours: what a node takes at its start (48 MiB), and those buffers and that cache twice.
const MOST_KIB: u64 = (48 + 2 * (64 + 64)) << 10;

/// What the wallet's log of payments may be at the end: twice the size at which the buried ones leave it.
const MOST_LOG_BYTES: u64 = 2 << 20;

/// How long a run is.
#[derive(Debug, Clone, Copy)]
enum Length {
    Seconds(u64),
    /// Without a pause; each counts as [`ROUND`] seconds.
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

    /// How long it takes at least.
    const fn least_true_seconds(self) -> u64 {
        match self {
            Self::Seconds(seconds) => seconds,
            Self::Rounds(_) => 0,
        }
    }

    /// How much of it is over.
    fn done(self, start: Instant, rounds: u64) -> Duration {
        match self {
            Self::Seconds(_) => start.elapsed(),
            Self::Rounds(_) => Duration::from_secs(rounds * ROUND),
        }
    }

    /// What a round takes at least.
    const fn pause(self) -> Duration {
        match self {
            Self::Seconds(UNHURRIED..) => Duration::from_secs(ROUND),
            Self::Seconds(_) | Self::Rounds(_) => Duration::ZERO,
        }
    }

    /// See [`REST`].
    const fn rest(self) -> u32 {
        match self {
            Self::Seconds(_) => 0,
            Self::Rounds(_) => REST,
        }
    }
}

/// What was seen at a moment.
#[derive(Debug, Clone, Copy)]
struct Sample {
    seconds: f64,
    resident_kib: u64,
    /// Of it, the database's buffers and cache, by `/metrics`.
    database_kib: u64,
    /// Open sorted files of the database.
    tables: usize,
    /// All other open files and sockets.
    files: usize,
    threads: usize,
    /// Tasks of the async runtime, by `/metrics`.
    tasks: usize,
}

#[test]
fn s04_working_for_long_it_does_not_grow() {
    let length = Length::asked_for();
    let speed = setting("QUARRY_TEST_SOAK_SPEED", 1);
    let clock = (speed > 1).then(|| FakeClock::fast("fast clocks", speed).expect("it is needed"));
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
    // Each half is to have a sample, however slow the machine is.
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
            // It fetches the chain as fast as it can, and would take half the machine.
            peer = Some((up(&guest, &["nice"], &["--peer", &address]), guest));
            (stays_until, came) = (rounds + ROUNDS_OF_A_PEER, begun);
        }
        if let Length::Rounds(all) = length {
            // The chain's clock goes through those hours: by the true one it takes six blocks a second at most.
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
        asker.join().expect("it ends when told");
    }
    let known = tip(&work);
    await_tip(&follower, &known);
    let uptime: u64 = work.get("uptime", json!([])).expect("the node answers");
    assert!(uptime >= length.least_true_seconds() * speed, "{uptime} s");
    drop((work, follower, peer, companion));
    match clock {
        // The time that it gives itself to end is that much shorter too, and the disk is no faster.
        Some(_) => assert!(node.kill(), "it runs until then"),
        None => node.stop(),
    }
    assert_eq!(folder.assert_sound("after the soak"), known);
    eprintln!(
        "soak: {rounds} rounds with a reorg each, {peers} peers, {} questions, height {}, {uptime} s by the node's clock",
        asked.load(Ordering::Relaxed),
        known.height
    );
    judge(&samples, length.seconds());
    let log = fs::metadata(folder.path.join("wallet.json.sent"));
    let log = log.expect("payments were made").len();
    assert!(log < MOST_LOG_BYTES, "the log of payments has {log} bytes");
}

/// Waits until the peer that stays has the node's tip.
fn await_tip(follower: &Client, wanted: &Tip) {
    let start = Instant::now();
    while tip(follower) != *wanted {
        let is_early = start.elapsed() < PATIENCE;
        assert!(is_early, "{:?} does not become {wanted:?}", tip(follower));
        sleep(Duration::from_millis(50));
    }
}

/// The number of the connected peer that came last.
fn newest_peer(client: &Client) -> Option<u64> {
    let peers = client
        .call("getpeerinfo", json!([]))
        .expect("the node answers");
    let peers = peers.as_array().expect("a list").iter();
    peers
        .map(|peer| peer["id"].as_u64().expect("a number"))
        .max()
}

/// Payments, three blocks, a reorg of two of them.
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

/// Asks this and that, some hundred questions a second, until told to stop.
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
                // An error is an answer too.
                let _: Result<Value, _> = client.call(method, params.clone());
                *due = begun + begun.elapsed() * rest;
                asked.fetch_add(1, Ordering::Relaxed);
            }
            sleep(Duration::from_millis(50));
        }
    })
}

/// Numbers that the node's `/metrics` tells.
fn metrics<const N: usize>(explorer: SocketAddr, names: [&str; N]) -> [usize; N] {
    let request = ureq::get(format!("http://{explorer}/metrics"));
    // Whatever proxy the environment names.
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
    // One may be closed meanwhile.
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

/// Compares the second half with the first.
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
        "soak: {} samples; most files {files:?}, most threads {threads:?}, most tasks {tasks:?} in the halves; memory {} to {} KiB, in the second half {whole:+.1} MB an hour, {slope:+.1} without the database's",
        samples.len(),
        samples.first().map_or(0, |it| it.resident_kib),
        samples.last().map_or(0, |it| it.resident_kib),
    );
    for sample in samples {
        let is_bounded = sample.tables <= MOST_TABLES && sample.database_kib <= MOST_DATABASE_KIB;
        assert!(is_bounded, "the database outgrows its limits: {sample:?}");
    }
    // A peer more or less, and files that are being written, are no leak.
    assert!(
        files.1 <= files.0.map(|count| count + 16),
        "open files grow"
    );
    assert!(
        threads.1 <= threads.0.map(|count| count + 16),
        "threads grow"
    );
    // Peers that come and go have some each.
    assert!(
        tasks.1 <= tasks.0.map(|count| count + 30),
        "tasks are left over"
    );
    let most = samples.iter().map(|it| it.resident_kib).max();
    assert!(seconds >= LONG || most < Some(MOST_KIB), "{most:?} KiB");
    if seconds >= LONG {
        assert!(slope < MOST_GROWTH, "memory grows by {slope} MB an hour");
    }
}

/// The slope of the memory by least squares, in megabytes an hour.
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

//! RPC latency of a node that is mining and importing blocks: `make bench-rpc`. If `QUARRY_BEFORE`
//! names an older `quarry` binary, that binary is measured first on the same data.
//!
//! The wallet has 100,000 coins on 1,000 addresses. 200 requests per second are sent on a fixed
//! schedule over eight connections. Latency is measured from the scheduled time, so it includes
//! queueing behind slow responses. Meanwhile the node mines on one thread and receives two blocks
//! per second, each with 2,000 transactions that it has not seen.

mod load;
mod prepare;

use std::env;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use prepare::{CHAIN, Prepared};
use tempfile::TempDir;
use test_support::bench::http::{Client, request};
use test_support::bench::node;
use test_support::harness;

/// Interval between blocks submitted to the node.
const BLOCK_EVERY: Duration = Duration::from_millis(500);
/// Number of blocks submitted before the measurement starts.
const FIRST_BLOCKS: usize = 5;
/// Duration of each scenario, in seconds.
const SECONDS: u64 = 20;
/// Number of unfiltered `listunspent` calls timed without other RPC load.
const FULL_LIST_CALLS: usize = 5;

fn main() {
    let prepared = Prepared::new();
    let before = env::var_os("QUARRY_BEFORE").map(PathBuf::from);
    let programs = before.into_iter().map(|path| ("before", path));
    for (name, program) in programs.chain([("now", PathBuf::from(harness::binary()))]) {
        println!("{name}: {}", program.display());
        measure(&prepared, &program);
    }
}

/// Sets a stop flag when dropped, including during a panic.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn measure(prepared: &Prepared, program: &Path) {
    let dir = TempDir::new().expect("a temporary directory");
    prepared.copy_to(dir.path());
    let spec = dir.path().join("spec.toml");
    let flags = ["--threads", "1", "--mining-address", &prepared.miner];
    let spec = spec.to_str().expect("a UTF-8 path");
    let _node = node::start_program(program, dir.path(), spec, &flags);
    node::wait(|| node::height(dir.path(), CHAIN));
    let mut client = Client::connect(dir.path(), CHAIN);
    for block in &prepared.blocks[..FIRST_BLOCKS] {
        client.call("submitblock", &format!(r#"["{block}"]"#));
    }
    let begin = Instant::now();
    let coins = client.call("listunspent", "[]").len();
    println!(
        "  first unfiltered listunspent: {:.0} ms, {:.1} MB",
        begin.elapsed().as_secs_f64() * 1e3,
        coins as f64 / 1e6
    );
    let kinds = prepared.kinds(FIRST_BLOCKS);
    let state = |name: &str, beside: &dyn Fn(&AtomicBool) -> String| {
        let stop = AtomicBool::new(false);
        let (times, summary) = thread::scope(|scope| {
            let running = scope.spawn(|| {
                let _stop = StopOnDrop(&stop);
                load::run(dir.path(), CHAIN, &kinds, SECONDS)
            });
            let summary = beside(&stop);
            (running.join().expect("every request succeeded"), summary)
        });
        println!("  {name}{summary}");
        for (kind, times) in kinds.iter().zip(times) {
            println!("    {}", kind.line(times));
        }
    };
    let blocks = &prepared.blocks[FIRST_BLOCKS..];
    state("mining and importing", &|stop| import(dir.path(), blocks, stop));
    state("mining", &|_| String::new());
    state("mining, with one unfiltered listunspent per second", &|stop| {
        list_all_coins(dir.path(), usize::MAX, Duration::from_secs(1), stop)
    });
    let never = AtomicBool::new(false);
    let lists = list_all_coins(dir.path(), FULL_LIST_CALLS, Duration::ZERO, &never);
    println!("  unfiltered listunspent, no other load{lists}");
}

/// Submits one block every `BLOCK_EVERY` until `stop` is set, and returns a timing summary.
fn import(datadir: &Path, blocks: &[String], stop: &AtomicBool) -> String {
    let mut client = Client::connect(datadir, CHAIN);
    let (start, mut times) = (Instant::now(), Vec::new());
    for (number, block) in (0_u32..).zip(blocks) {
        let due = start + BLOCK_EVERY * number;
        thread::sleep(due.saturating_duration_since(Instant::now()));
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let begin = Instant::now();
        let response = client.post(&request("submitblock", &format!(r#"["{block}"]"#)));
        times.push(begin.elapsed().as_secs_f64() * 1e3);
        let response = String::from_utf8_lossy(&response).into_owned();
        let parsed: serde_json::Value = serde_json::from_str(&response).expect("a JSON response");
        let result = parsed.get("result");
        let is_fine = result.is_some_and(|result| result.is_null() || result == "inconclusive");
        assert!(is_fine, "{response}");
    }
    times.sort_by(f64::total_cmp);
    let median = times[times.len() / 2];
    format!(": {} blocks, {median:.0} ms each (median)", times.len())
}

/// Repeats an unfiltered `listunspent` call up to `most` times, and returns a timing summary.
fn list_all_coins(datadir: &Path, most: usize, pause: Duration, stop: &AtomicBool) -> String {
    let mut client = Client::connect(datadir, CHAIN);
    let mut times = Vec::new();
    while times.len() < most && !stop.load(Ordering::Relaxed) {
        let begin = Instant::now();
        client.call("listunspent", "[]");
        times.push(begin.elapsed().as_secs_f64() * 1e3);
        thread::sleep(pause.saturating_sub(begin.elapsed()));
    }
    times.sort_by(f64::total_cmp);
    let (median, most) = (times[times.len() / 2], times[times.len() - 1]);
    format!(": {median:.0} ms (median of {}, max {most:.0})", times.len())
}

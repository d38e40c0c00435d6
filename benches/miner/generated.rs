//! Measures on-demand block generation: blocks per second in one call and with one call per block,
//! and the latency of cancellation. The two modes alternate, so that both see the same machine
//! load.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{CompactTarget, PubkeyHash};
use quarry_miner::LatencyStats;
use tempfile::TempDir;

use crate::milliseconds;
use crate::node::Node;

/// Number of cancellation latency samples.
const CANCELS: u64 = 100;
/// Blocks generated per run.
const BLOCKS: u32 = 1000;
/// Number of runs per mode.
const RUNS: usize = 5;

/// Prints the cancellation latency and the block rates.
pub fn measure() {
    let ended = cancel_latency();
    println!("\ncancelling generation, median / 99 % / worst: {}", milliseconds(&ended));
    block_rate();
}

/// Measures how long it takes to cancel generation against an unreachable target.
fn cancel_latency() -> LatencyStats {
    let spec = ChainSpec { pow_limit: CompactTarget(0x1000_ffff), ..ChainSpec::regtest() };
    let dir = TempDir::new().expect("a temporary directory");
    let node = Node::new(dir.path(), spec);
    let cancel = AtomicBool::new(false);
    let mut times = Vec::new();
    for round in 0..CANCELS {
        cancel.store(false, Ordering::Relaxed);
        std::thread::scope(|scope| {
            let generating = scope.spawn(|| {
                node.generate(1, PubkeyHash::ZERO, &cancel);
                Instant::now()
            });
            std::thread::sleep(Duration::from_micros(3000 + 377 * (round % 10)));
            let begin = Instant::now();
            cancel.store(true, Ordering::Relaxed);
            let ended = generating.join().expect("generation does not panic");
            times.push(ended.saturating_duration_since(begin));
        });
    }
    LatencyStats::of(times)
}

fn block_rate() {
    let dir = TempDir::new().expect("a temporary directory");
    let node = Node::new(dir.path(), ChainSpec::regtest());
    let never = AtomicBool::new(false);
    let (mut at_once, mut singly) = (Vec::new(), Vec::new());
    for _ in 0..RUNS {
        let begin = Instant::now();
        node.generate(BLOCKS, PubkeyHash::ZERO, &never);
        at_once.push(begin.elapsed());
        let begin = Instant::now();
        for _ in 0..BLOCKS {
            node.generate(1, PubkeyHash::ZERO, &never);
        }
        singly.push(begin.elapsed());
    }
    let rate =
        |times: Vec<Duration>| f64::from(BLOCKS) / LatencyStats::of(times).median.as_secs_f64();
    let (at_once, singly) = (rate(at_once), rate(singly));
    println!(
        "empty blocks per second: {at_once:.0} in one call, {singly:.0} with one call per block, ratio {:.1}",
        at_once / singly
    );
}

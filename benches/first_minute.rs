//! Startup benchmark of the `quarry` binary: `make bench`.
//!
//! Starting from an empty data directory, measures the time until the RPC server responds, the time
//! until the first block is mined, and the memory of an idle node. Prints the median, minimum and
//! maximum of several runs.

use std::thread::sleep;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use test_support::bench::node;
use test_support::harness::{self, Process};

const CHAIN: &str = "dev";
/// Number of measured starts.
const RUNS: usize = 5;
/// Time that the idle node runs before its memory is sampled.
const IDLE: Duration = Duration::from_secs(20);

fn main() {
    let mut rpc = Vec::new();
    let mut block = Vec::new();
    for _ in 0..RUNS {
        let (dir, node, start) = start(&["--threads", "1"]);
        node::wait(|| node::height(dir.path(), CHAIN));
        rpc.push(start.elapsed().as_secs_f64());
        node::wait(|| node::height(dir.path(), CHAIN).filter(|height| *height > 0));
        block.push(start.elapsed().as_secs_f64());
        drop(node);
    }
    report("time to RPC", "s", &mut rpc);
    report("time to first block", "s", &mut block);

    let (dir, node, _) = start(&["--no-mine"]);
    node::wait(|| node::height(dir.path(), CHAIN));
    sleep(IDLE);
    let kib = harness::resident_kib(node.pid()).expect("/proc is readable");
    let mut memory = vec![kib as f64 / 1024.0];
    drop(node);
    report("memory of an idle node", "MiB", &mut memory);
}

fn start(flags: &[&str]) -> (TempDir, Process, Instant) {
    let dir = TempDir::new().expect("a temporary directory");
    let begin = Instant::now();
    let node = node::start(dir.path(), CHAIN, flags);
    (dir, node, begin)
}

fn report(what: &str, unit: &str, values: &mut [f64]) {
    values.sort_by(f64::total_cmp);
    let (least, median, most) = (values[0], values[values.len() / 2], values[values.len() - 1]);
    println!(
        "{what:<24} {median:8.2} {unit:<4} (min {least:.2}, max {most:.2}, {} runs)",
        values.len()
    );
}

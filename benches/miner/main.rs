//! Mining latency and block generation benchmarks: `make bench-mining`.
//!
//! For each available kernel, measures how quickly mining threads switch work and stop: at full
//! speed, at a 25% CPU share, and at nice 19 as in a node. `new_tip` then measures template latency
//! with a large mempool, and `generated` measures block generation on a chain with fsync enabled.

mod generated;
mod new_tip;
mod node;

use std::num::NonZeroUsize;
use std::time::Duration;

use quarry_miner::{
    CpuShare, Kernel, LatencyStats, MinerConfig, Niceness, ThreadCount, measure_latency,
};

/// Number of latency rounds per configuration.
const ROUNDS: NonZeroUsize = NonZeroUsize::new(500).expect("the count is non-zero");

fn main() {
    println!(
        "threads  kernel     share  nice   new work, median / 99 % / worst   stop, median / 99 % / worst"
    );
    // Measure with a spare core for the controller thread (the default) and without one.
    let mut counts = vec![ThreadCount::default(), ThreadCount::all_cores()];
    counts.dedup();
    for threads in counts {
        for kernel in Kernel::available() {
            for (share, niceness) in [(1.0, 0), (0.25, 0), (1.0, 19)] {
                latency(threads, kernel, share, niceness);
            }
        }
    }
    new_tip::measure();
    generated::measure();
}

fn latency(threads: ThreadCount, kernel: Kernel, share: f64, niceness: u8) {
    let config = MinerConfig {
        threads,
        kernel: Some(kernel),
        share: CpuShare::new(share).expect("in range"),
        niceness: Niceness::new(niceness).expect("in range"),
        payout: None,
        enabled: true,
        guest: None,
    };
    let latency = measure_latency(&config, ROUNDS).expect("the template can be built");
    println!(
        "{:<8} {:<10} {share:<6} {niceness:<6} {:<33} {}",
        config.threads.get(),
        kernel.name(),
        milliseconds(&latency.new_work),
        milliseconds(&latency.cancel)
    );
}

pub(crate) fn milliseconds(spread: &LatencyStats) -> String {
    let milliseconds = |time: Duration| time.as_secs_f64() * 1000.0;
    format!(
        "{:.3} / {:.3} / {:.3} ms",
        milliseconds(spread.median),
        milliseconds(spread.p99),
        milliseconds(spread.worst)
    )
}

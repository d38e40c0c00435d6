//! The `bench-miner` command: measures the hash rate of each mining kernel, that is, of each
//! SHA-256 implementation (portable or SIMD) that this CPU supports.

use std::time::Duration;

use quarry_core::util::format;
use quarry_miner::{Kernel, KernelSpeed, ThreadCount, TimeBase, measure_kernels};
use serde_json::json;

use crate::cli::args::BenchMinerArgs;
use crate::cli::context::Context;
use crate::cli::error::CliResult;

/// Duration of one measurement. It must be much longer than a scheduler time slice.
const SAMPLE: Duration = Duration::from_millis(100);

/// Prints one row per kernel, with its speedup over the first kernel (the `sha2` crate).
pub(super) fn run(context: &Context, args: &BenchMinerArgs) -> CliResult {
    let threads = args.threads.unwrap_or_else(ThreadCount::all_cores);
    let base = if args.cpu_time { TimeBase::CpuTime } else { TimeBase::WallClock };
    let speeds = measure_kernels(threads, SAMPLE, args.rounds, base);
    let threads = threads.get().get();
    let chosen = Kernel::fastest();
    context.out.show(
        || {
            let kernels: Vec<_> = speeds
                .iter()
                .map(|speed| {
                    json!({
                        "kernel": speed.kernel.name(),
                        "one_thread": speed.one_thread.round(),
                        "all_threads": speed.all_threads.round(),
                        "scaling": scaling(speed, threads),
                    })
                })
                .collect();
            json!({ "threads": threads, "chosen": chosen.name(), "hashes_per_second": kernels })
        },
        || table(&speeds, threads, chosen),
    )
}

/// Parallel efficiency: the per-thread hash rate with all threads, divided by the single-thread
/// rate.
fn scaling(speed: &KernelSpeed, threads: usize) -> f64 {
    speed.all_threads / (speed.one_thread * threads as f64)
}

fn table(speeds: &[KernelSpeed], threads: usize, chosen: Kernel) -> String {
    let baseline = speeds.first().map_or(f64::NAN, |sha2| sha2.one_thread);
    let all_threads = format::count(threads, "thread");
    let mut lines = vec![format!("kernel      1 thread       × sha2   {all_threads:<13}  scaling")];
    lines.extend(speeds.iter().map(|speed| {
        format!(
            "{:<10}  {:<13}  {:<7.2}  {:<13}  {:>5.1} %{}",
            speed.kernel.name(),
            format::hash_rate(speed.one_thread),
            speed.one_thread / baseline,
            format::hash_rate(speed.all_threads),
            100.0 * scaling(speed, threads),
            if speed.kernel == chosen { "   <- chosen" } else { "" },
        )
    }));
    lines.join("\n")
}

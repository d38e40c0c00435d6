//! Measures the hash rate of each SHA-256d kernel on the local CPU.

use std::num::NonZeroUsize;
use std::sync::Barrier;
use std::thread;
use std::time::{Duration, Instant};

use quarry_core::sha256d::{HASHES_PER_NONCE, Kernel, NonceScanner};

use super::config::ThreadCount;
use super::duty_cycle::{ChunkSize, NonceCursor};

/// The clock by which a hash rate is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeBase {
    /// Wall-clock time: the rate achieved under the machine's current load.
    WallClock,
    /// Per-thread CPU time: the rate that an idle machine with one core per thread would achieve.
    CpuTime,
}

/// Median hash rates of one kernel.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct KernelSpeed {
    /// The measured kernel.
    pub kernel: Kernel,
    /// Hashes per second with one thread.
    pub one_thread: f64,
    /// Total hashes per second with all threads.
    pub all_threads: f64,
}

/// The hash rates measured for one kernel, one per round.
struct Samples {
    kernel: Kernel,
    one_thread: Vec<f64>,
    all_threads: Vec<f64>,
}

/// Benchmarks every available kernel with one thread and with `threads` threads, taking `rounds`
/// samples of length `sample`. Blocks until done.
///
/// The kernels are interleaved, so that temporary load on the machine affects them all equally.
pub fn measure_kernels(
    threads: ThreadCount,
    sample: Duration,
    rounds: NonZeroUsize,
    base: TimeBase,
) -> Vec<KernelSpeed> {
    let threads = threads.get().get();
    let mut all_samples: Vec<Samples> = Kernel::available()
        .into_iter()
        .map(|kernel| Samples { kernel, one_thread: Vec::new(), all_threads: Vec::new() })
        .collect();
    for _ in 0..rounds.get() {
        for samples in &mut all_samples {
            samples.one_thread.push(total_rate(samples.kernel, 1, sample, base));
            samples.all_threads.push(total_rate(samples.kernel, threads, sample, base));
        }
    }

    all_samples
        .into_iter()
        .map(|samples| KernelSpeed {
            kernel: samples.kernel,
            one_thread: median(samples.one_thread),
            all_threads: median(samples.all_threads),
        })
        .collect()
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Returns the total hashes per second of `threads` threads that hash in chunks, as mining threads
/// do.
fn total_rate(kernel: Kernel, threads: usize, sample: Duration, base: TimeBase) -> f64 {
    let start = Barrier::new(threads);
    thread::scope(|scope| {
        let handles: Vec<_> = (0..threads)
            .map(|_| {
                scope.spawn(|| {
                    start.wait();
                    thread_rate(kernel, sample, base)
                })
            })
            .collect();
        handles
            .into_iter()
            .map(|handle| handle.join().expect("nonce scanning does not panic"))
            .sum()
    })
}

/// Returns the calling thread's hashes per second against an unreachable target.
fn thread_rate(kernel: Kernel, sample: Duration, base: TimeBase) -> f64 {
    let scanner = NonceScanner::unsolvable(kernel);
    let mut chunk = ChunkSize::new();
    let mut cursor = NonceCursor::unsalted(0);
    let begin = Instant::now();
    let cpu_time_at_begin = thread_cpu_time();
    let mut hashes = 0_u64;
    loop {
        let Some(range) = cursor.take(chunk.count()) else {
            cursor.next_header();
            continue;
        };
        let chunk_begin = Instant::now();
        std::hint::black_box(scanner.run(range));
        chunk.adapt(chunk_begin.elapsed());
        hashes += u64::from(range.count) * HASHES_PER_NONCE;

        let elapsed = begin.elapsed();
        if elapsed >= sample {
            let time = match base {
                TimeBase::WallClock => elapsed,
                TimeBase::CpuTime => thread_cpu_time().saturating_sub(cpu_time_at_begin),
            };
            return hashes as f64 / time.as_secs_f64();
        }
    }
}

/// Returns the CPU time consumed by the calling thread.
fn thread_cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    // The conversion fails only for negative values, which this clock never returns.
    Duration::try_from(time).unwrap_or_default()
}

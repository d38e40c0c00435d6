//! Measures the hash rate of each SHA-256d kernel on the local CPU.

use std::num::NonZeroUsize;
use std::sync::Barrier;
use std::thread;
use std::time::{Duration, Instant};

use super::config::ThreadCount;
use super::duty_cycle::{ChunkSize, NonceCursor};
use quarry_core::sha256d::{HASHES_PER_NONCE, Kernel, NonceScanner};

/// The clock by which a hash rate is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeBase {
    /// Wall-clock time: the rate achieved under the machine's current load.
    Day,
    /// Per-thread CPU time: the rate that an idle machine with one core per thread would achieve.
    Processor,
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
    let kernels = Kernel::available();
    let mut samples = vec![(Vec::new(), Vec::new()); kernels.len()];
    for _ in 0..rounds.get() {
        for (kernel, (one, all)) in kernels.iter().zip(&mut samples) {
            one.push(rate(*kernel, 1, sample, base));
            all.push(rate(*kernel, threads.get().get(), sample, base));
        }
    }
    let medians = kernels.into_iter().zip(samples);
    medians
        .map(|(kernel, (one, all))| KernelSpeed {
            kernel,
            one_thread: median(one),
            all_threads: median(all),
        })
        .collect()
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Returns the total hashes per second of `threads` threads that hash in chunks, as mining threads
/// do.
fn rate(kernel: Kernel, threads: usize, sample: Duration, base: TimeBase) -> f64 {
    let start = Barrier::new(threads);
    thread::scope(|scope| {
        let running: Vec<_> = (0..threads)
            .map(|_| {
                scope.spawn(|| {
                    start.wait();
                    hash_for(kernel, sample, base)
                })
            })
            .collect();
        running
            .into_iter()
            .map(|thread| thread.join().expect("nonce scanning does not panic"))
            .sum()
    })
}

/// Returns the calling thread's hashes per second against an unreachable target.
fn hash_for(kernel: Kernel, sample: Duration, base: TimeBase) -> f64 {
    let search = NonceScanner::unsolvable(kernel);
    let (mut chunk, mut cursor) = (ChunkSize::new(), NonceCursor::new(0, 0));
    let (begin, begin_processor) = (Instant::now(), thread_cpu_time());
    let mut hashes = 0_u64;
    loop {
        let Some(range) = cursor.take(chunk.count()) else {
            cursor.next_header();
            continue;
        };
        let chunk_begin = Instant::now();
        std::hint::black_box(search.run(range));
        chunk.adapt(chunk_begin.elapsed());
        hashes += u64::from(range.count) * HASHES_PER_NONCE;
        let elapsed = begin.elapsed();
        if elapsed >= sample {
            let time = match base {
                TimeBase::Day => elapsed,
                TimeBase::Processor => thread_cpu_time().saturating_sub(begin_processor),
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

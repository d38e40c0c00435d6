//! Measures how quickly mining threads switch to new work and how quickly they stop.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use quarry_core::consensus::{ChainSpec, ParentContext};
use quarry_core::os::threads::lower_priority;
use quarry_core::primitives::{BlockHash, CompactTarget, PubkeyHash};
use quarry_core::sha256d::Kernel;

use super::config::MinerConfig;
use super::duty_cycle::{DutyCycle, NonceCursor};
use super::shared_work::{Pacing, SharedWork};
use super::workers::Worker;
use crate::template::{Template, TemplateError};

/// A target too hard to be met during a measurement.
const UNREACHABLE: CompactTarget = CompactTarget(0x1000_ffff);
/// The shortest time for which the threads mine before they are interrupted.
const MIN_PAUSE: Duration = Duration::from_micros(1500);
/// The pause grows by this step for [`PAUSE_STEPS`] rounds and then starts again, so that each round
/// interrupts the threads at a different point of their hash-and-sleep cycle.
const PAUSE_STEP: Duration = Duration::from_micros(377);
const PAUSE_STEPS: usize = 10;

/// Summary statistics of latency samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LatencyStats {
    /// The median.
    pub median: Duration,
    /// The 99th percentile.
    pub p99: Duration,
    /// The maximum.
    pub worst: Duration,
}

impl LatencyStats {
    /// Summarizes `values`. All statistics are zero if there are no values.
    pub fn of(mut values: Vec<Duration>) -> Self {
        values.sort_unstable();
        let value_at = |index: usize| values.get(index).copied().unwrap_or_default();
        Self {
            median: value_at(values.len() / 2),
            p99: value_at((values.len() * 99).div_ceil(100).saturating_sub(1)),
            worst: value_at(values.len().saturating_sub(1)),
        }
    }
}

/// Reaction times of the mining threads, with one sample per thread and round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Latency {
    /// Time from publishing a template until a busy thread starts mining it.
    pub new_work: LatencyStats,
    /// Time from disabling mining until a thread has stopped hashing.
    pub cancel: LatencyStats,
}

/// Starts mining threads with `config` and measures their reaction times `rounds` times. Blocks
/// until done.
///
/// # Errors
/// Returns [`TemplateError`] if the template for the measurement cannot be built.
pub fn measure_latency(
    config: &MinerConfig,
    rounds: NonZeroUsize,
) -> Result<Latency, TemplateError> {
    let template = Arc::new(unsolvable_template()?);
    let enabled = true;
    let shared = SharedWork::new(enabled);
    let threads = config.threads.get().get();
    let kernel = config.kernel.unwrap_or_else(Kernel::fastest);
    let (start_tx, start_rx) = channel();
    let (stop_tx, stop_rx) = channel();
    let publish = || {
        let begin = Instant::now();
        shared.publish(Arc::clone(&template));
        begin
    };

    let mut new_work = Vec::new();
    let mut cancel = Vec::new();
    thread::scope(|scope| {
        for index in (0..=u16::MAX).take(threads) {
            let shared = &shared;
            let start_tx = start_tx.clone();
            let stop_tx = stop_tx.clone();
            let worker =
                Worker::new(kernel, DutyCycle::new(config.share), NonceCursor::unsalted(index));
            scope.spawn(move || {
                lower_priority(config.niceness.get());
                run_worker(shared, worker, &start_tx, &stop_tx);
            });
        }

        for round in 0..rounds.get() {
            let pause = MIN_PAUSE + PAUSE_STEP * (round % PAUSE_STEPS) as u32;

            // Wait until every thread is mining.
            shared.set_enabled(true);
            delays_since(publish(), threads, &start_rx);

            // Measure the switch to new work.
            thread::sleep(pause);
            let begin = publish();
            delays_since(begin, threads, &stop_rx);
            new_work.extend(delays_since(begin, threads, &start_rx));

            // Measure the stop.
            thread::sleep(pause);
            let begin = Instant::now();
            shared.set_enabled(false);
            cancel.extend(delays_since(begin, threads, &stop_rx));
        }
        shared.stop();
    });
    Ok(Latency { new_work: LatencyStats::of(new_work), cancel: LatencyStats::of(cancel) })
}

/// Mines every published template, and sends a timestamp on starting and on stopping.
fn run_worker(
    shared: &SharedWork,
    mut worker: Worker,
    start_tx: &Sender<Instant>,
    stop_tx: &Sender<Instant>,
) {
    let mut last_generation = None;
    while let Some(work) = shared.wait(last_generation, Pacing::Unpaced) {
        last_generation = Some(work.generation);
        // The sends cannot fail: both receivers outlive this thread.
        let _ = start_tx.send(Instant::now());
        worker.mine(shared, &work);
        let _ = stop_tx.send(Instant::now());
    }
}

/// Receives one timestamp per thread and returns each one's delay after `begin`.
fn delays_since(begin: Instant, threads: usize, timestamps: &Receiver<Instant>) -> Vec<Duration> {
    timestamps.iter().take(threads).map(|time| time.saturating_duration_since(begin)).collect()
}

fn unsolvable_template() -> Result<Template, TemplateError> {
    let spec = ChainSpec { pow_limit: UNREACHABLE, ..ChainSpec::regtest() };
    let parent = ParentContext {
        hash: BlockHash::ZERO,
        height: 0,
        latest_time: spec.genesis.time,
        base: UNREACHABLE,
        latest_time_before: None,
        median_time_past: spec.genesis.time,
    };
    let now = u64::from(spec.genesis.time);
    Template::assemble(&spec, parent, Vec::new(), PubkeyHash::ZERO, now)
}

#[cfg(test)]
mod tests {
    use super::*;

    // Checks only the arithmetic of the measurement; the result does not depend on real timing.
    #[test]
    fn latency_stats_use_one_sample_per_thread() {
        assert_eq!(unsolvable_template().unwrap().bits(), UNREACHABLE);
        let stats = LatencyStats::of((1..=5).map(Duration::from_secs).collect());
        let (median, worst) = (Duration::from_secs(3), Duration::from_secs(5));
        let p99 = worst;
        assert_eq!(stats, LatencyStats { median, p99, worst });
        let stats = LatencyStats::of((1..=200).map(Duration::from_secs).collect());
        assert_eq!(stats.p99, Duration::from_secs(198));
        assert_eq!(LatencyStats::of(Vec::new()).worst, Duration::ZERO);
        let (sender, timestamps) = channel();
        let begin = Instant::now();
        for late in [2, 1, 9] {
            sender.send(begin + Duration::from_secs(late)).unwrap();
        }
        let found = delays_since(begin, 2, &timestamps);
        assert_eq!(found, [Duration::from_secs(2), Duration::from_secs(1)]);
    }
}

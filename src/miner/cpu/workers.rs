//! The mining threads.
//!
//! Each thread has a private range of extra nonces, so no two threads hash the same header. A
//! thread that finds a block reports it and waits for the next template, which the controller
//! publishes whether or not the block is accepted.
//!
//! Paced mining has a thread of its own at normal priority. It must wake on time, and a thread
//! cannot regain the priority that it gave up.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use quarry_core::os::threads::lower_priority;
use quarry_core::primitives::{BlockHash, BlockHeader};
use quarry_core::sha256d::{HASHES_PER_NONCE, Kernel, NonceRange, NonceScanner};
use tokio::sync::mpsc;

use super::config::MinerConfig;
use super::duty_cycle::{ChunkSize, DutyCycle, NonceCursor};
use super::shared_work::{Pacing, SharedWork, Work};
use crate::template::Template;

/// Lower bound on a slice: the stretch of its schedule that the paced thread hashes in advance
/// before it sleeps. Short slices wake it often, and long ones waste more hashes when the tip
/// changes, so the slice grows with the age of the tip.
const MIN_SLICE: Duration = Duration::from_millis(20);
/// Upper bound on a slice.
const MAX_SLICE: Duration = Duration::from_millis(250);
/// Minimum number of attempts (hashes) in a slice. Computing this many costs less than waking the
/// thread. For a very slow miner, they last until its next template.
const MIN_SLICE_ATTEMPTS: u64 = 256;

/// A message from a mining thread to the controller.
#[derive(Debug)]
pub(super) enum Report {
    /// The thread found a header that meets the target.
    Solved { template: Arc<Template>, extra_nonce: u64, header: BlockHeader },
    /// The thread exited, on shutdown or by a panic.
    Ended,
}

/// Sends [`Report::Ended`] when dropped, including during a panic.
struct ExitGuard {
    reports: mpsc::Sender<Report>,
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        // A send error means that the controller has already exited.
        let _ = self.reports.blocking_send(Report::Ended);
    }
}

/// Spawns mining thread number `index`. The one after the configured threads is the paced thread.
pub(super) fn start(
    index: u16,
    salt: u32,
    config: &MinerConfig,
    shared: Arc<SharedWork>,
    reports: mpsc::Sender<Report>,
) -> std::io::Result<JoinHandle<()>> {
    let config = *config;
    let (pacing, name) = if usize::from(index) == config.threads.get().get() {
        (Pacing::Paced, "miner-paced".to_owned())
    } else {
        (Pacing::Unpaced, format!("miner-{index}"))
    };
    thread::Builder::new().name(name).spawn(move || {
        let exit_guard = ExitGuard { reports };
        if pacing == Pacing::Unpaced {
            lower_priority(config.niceness.get());
        }
        let kernel = config.kernel.unwrap_or_else(Kernel::fastest);
        let worker =
            Worker::new(kernel, DutyCycle::new(config.share), NonceCursor::new(salt, index));
        run(&shared, worker, pacing, &exit_guard.reports);
    })
}

/// Mines each published template and reports the solutions, until shutdown.
fn run(shared: &SharedWork, mut worker: Worker, pacing: Pacing, reports: &mpsc::Sender<Report>) {
    let mut last_generation = None;
    let mut tip = BlockHash::ZERO;
    let mut tip_since = Instant::now();
    while let Some(work) = shared.wait(last_generation, pacing) {
        last_generation = Some(work.generation);
        if tip != work.template.parent() {
            tip = work.template.parent();
            tip_since = Instant::now();
        }

        shared.in_flight.fetch_add(1, Ordering::SeqCst);
        shared.active_threads.fetch_add(1, Ordering::Relaxed);
        let solution = match pacing {
            Pacing::Paced => worker.mine_paced(shared, &work, tip_since),
            Pacing::Unpaced => worker.mine(shared, &work),
        };
        shared.active_threads.fetch_sub(1, Ordering::Relaxed);

        // A solution stays in flight until the controller has submitted it.
        if let Some((extra_nonce, header)) = solution {
            let report = Report::Solved { template: work.template, extra_nonce, header };
            if reports.blocking_send(report).is_err() {
                return;
            }
        } else {
            shared.in_flight.fetch_sub(1, Ordering::SeqCst);
        }
    }
}

/// State that a mining thread keeps across templates.
pub(super) struct Worker {
    kernel: Kernel,
    chunk: ChunkSize,
    duty_cycle: DutyCycle,
    cursor: NonceCursor,
}

impl Worker {
    pub(super) const fn new(kernel: Kernel, duty_cycle: DutyCycle, cursor: NonceCursor) -> Self {
        Self { kernel, chunk: ChunkSize::new(), duty_cycle, cursor }
    }

    /// Mines `work` until it is solved or superseded. Returns the solution's extra nonce and
    /// header.
    pub(super) fn mine(&mut self, shared: &SharedWork, work: &Work) -> Option<(u64, BlockHeader)> {
        let template = &work.template;
        loop {
            let extra_nonce = self.cursor.next_header();
            let header = template.header(extra_nonce);
            let scanner = NonceScanner::with_kernel(&header, template.target(), self.kernel);
            while let Some(range) = self.cursor.take(self.chunk.count()) {
                if !shared.is_current(work.generation) {
                    return None;
                }
                let begin = Instant::now();
                let solution = scanner.run(range);
                let elapsed = begin.elapsed();
                let hashes = u64::from(range.tried(solution.as_ref())) * HASHES_PER_NONCE;
                shared.hashes.fetch_add(hashes, Ordering::Relaxed);
                if let Some(header) = solution {
                    return Some((extra_nonce, header));
                }
                self.finish_chunk(shared, work, range, elapsed);
            }
        }
    }

    /// Like [`Self::mine`], at the fixed rate of the schedule. The thread hashes one slice in
    /// advance, then sleeps until the last of those attempts is due. A solution is held back until
    /// its attempt is due, and is discarded if the work is superseded first.
    fn mine_paced(
        &mut self,
        shared: &SharedWork,
        work: &Work,
        tip_since: Instant,
    ) -> Option<(u64, BlockHeader)> {
        let template = &work.template;
        let generation = work.generation;
        // Attempts that remain in the current slice.
        let mut remaining = 0;
        loop {
            let extra_nonce = self.cursor.next_header();
            let header = template.header(extra_nonce);
            let scanner = NonceScanner::with_kernel(&header, template.target(), self.kernel);
            loop {
                if remaining == 0 {
                    let slice = tip_since.elapsed().clamp(MIN_SLICE, MAX_SLICE);
                    remaining = shared.with_schedule(generation, |schedule| {
                        schedule.plan(Instant::now(), slice).max(MIN_SLICE_ATTEMPTS)
                    })?;
                }
                let nonces =
                    u32::try_from(remaining.div_ceil(HASHES_PER_NONCE)).unwrap_or(u32::MAX);
                let Some(range) = self.cursor.take(nonces.min(self.chunk.count())) else {
                    break;
                };

                let begin = Instant::now();
                let solution = scanner.first(range);
                let elapsed = begin.elapsed();

                let attempts = match solution {
                    Some((attempts, _)) => attempts,
                    None => u64::from(range.count) * HASHES_PER_NONCE,
                };
                let last_attempt =
                    shared.with_schedule(generation, |schedule| schedule.record(attempts))?;
                remaining = remaining.saturating_sub(attempts);
                self.finish_chunk(shared, work, range, elapsed);

                if remaining == 0 || solution.is_some() {
                    let begin = Instant::now();
                    let is_due = shared.sleep_until_due(generation, last_attempt);
                    self.duty_cycle.record_sleep(begin.elapsed());
                    if let Some((_, header)) = solution {
                        return is_due.then_some((extra_nonce, header));
                    }
                }
            }
        }
    }

    /// Adapts the chunk size, and sleeps if the CPU share requires it.
    fn finish_chunk(
        &mut self,
        shared: &SharedWork,
        work: &Work,
        range: NonceRange,
        elapsed: Duration,
    ) {
        if range.count == self.chunk.count() {
            self.chunk.adapt(elapsed);
        }
        if let Some(duration) = self.duty_cycle.record_work(elapsed) {
            let begin = Instant::now();
            shared.sleep(work.generation, duration);
            self.duty_cycle.record_sleep(begin.elapsed());
        }
    }
}

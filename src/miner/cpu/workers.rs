//! The mining threads.
//!
//! Each thread has a private range of extra nonces, so no two threads hash the same header. A
//! thread that finds a block reports it and waits for the next template, which the controller
//! publishes whether or not the block is accepted.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};
use std::time::Instant;

use tokio::sync::mpsc;

use super::config::MinerConfig;
use super::duty_cycle::{ChunkSize, DutyCycle, NonceCursor};
use super::shared_work::{SharedWork, Work};
use crate::miner::sha256d::{HASHES_PER_NONCE, Kernel, NonceScanner};
use crate::miner::template::Template;
use crate::os::threads::lower_priority;
use crate::primitives::BlockHeader;

/// A message from a mining thread to the controller.
#[derive(Debug)]
pub(super) enum Report {
    /// The thread found a header that meets the target.
    Solved {
        template: Arc<Template>,
        extra_nonce: u64,
        header: BlockHeader,
    },
    /// The thread exited, on shutdown or by a panic.
    Ended,
}

/// Sends [`Report::Ended`] when dropped, including during a panic.
struct ExitGuard(mpsc::Sender<Report>);

impl Drop for ExitGuard {
    fn drop(&mut self) {
        // A send error means that the controller has already exited.
        let _ = self.0.blocking_send(Report::Ended);
    }
}

/// Spawns mining thread number `index`.
pub(super) fn start(
    index: u16,
    salt: u32,
    config: &MinerConfig,
    shared: Arc<SharedWork>,
    reports: mpsc::Sender<Report>,
) -> std::io::Result<JoinHandle<()>> {
    let (kernel, niceness) = (config.kernel, config.niceness);
    let duty_cycle = DutyCycle::new(config.share);
    thread::Builder::new()
        .name(format!("miner-{index}"))
        .spawn(move || {
            let end = ExitGuard(reports);
            lower_priority(niceness.get());
            let kernel = kernel.unwrap_or_else(Kernel::fastest);
            run(
                &shared,
                Worker::new(kernel, duty_cycle, NonceCursor::new(salt, index)),
                &end.0,
            );
        })
}

fn run(shared: &SharedWork, mut worker: Worker, reports: &mpsc::Sender<Report>) {
    let mut seen = None;
    while let Some(work) = shared.wait(seen) {
        seen = Some(work.generation);
        shared.active_threads.fetch_add(1, Ordering::Relaxed);
        let found = worker.mine(shared, &work);
        shared.active_threads.fetch_sub(1, Ordering::Relaxed);
        if let Some((extra_nonce, header)) = found {
            let report = Report::Solved {
                template: work.template,
                extra_nonce,
                header,
            };
            if reports.blocking_send(report).is_err() {
                return;
            }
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
        Self {
            kernel,
            chunk: ChunkSize::new(),
            duty_cycle,
            cursor,
        }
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
                let found = scanner.run(range);
                let took = begin.elapsed();
                let hashes = u64::from(range.tried(found.as_ref())) * HASHES_PER_NONCE;
                shared.hashes.fetch_add(hashes, Ordering::Relaxed);
                if let Some(header) = found {
                    return Some((extra_nonce, header));
                }
                if range.count == self.chunk.count() {
                    self.chunk.adapt(took);
                }
                if let Some(duration) = self.duty_cycle.record_work(took) {
                    let begin = Instant::now();
                    shared.sleep(work.generation, duration);
                    self.duty_cycle.record_sleep(begin.elapsed());
                }
            }
        }
    }
}

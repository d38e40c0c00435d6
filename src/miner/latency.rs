//! Measures how quickly mining threads switch to new work and how quickly they stop.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use super::board::Board;
use super::config::MinerConfig;
use super::pace::{Cursor, Rest};
use super::search::Kernel;
use super::template::{Template, TemplateError};
use super::workers::Searcher;
use crate::consensus::{ChainSpec, ParentContext};
use crate::os::threads::yield_to_others;
use crate::primitives::{BlockHash, CompactTarget, PubkeyHash};

/// A target too hard to be met during a measurement.
const UNREACHABLE: CompactTarget = CompactTarget(0x1000_ffff);

/// Summary statistics of latency samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Spread {
    /// The median.
    pub median: Duration,
    /// The 99th percentile.
    pub p99: Duration,
    /// The maximum.
    pub worst: Duration,
}

impl Spread {
    /// Summarizes `values`. All statistics are zero if there are no values.
    pub fn of(mut values: Vec<Duration>) -> Self {
        values.sort_unstable();
        let at = |index: usize| values.get(index).copied().unwrap_or_default();
        Self {
            median: at(values.len() / 2),
            p99: at((values.len() * 99).div_ceil(100).saturating_sub(1)),
            worst: at(values.len().saturating_sub(1)),
        }
    }
}

/// Reaction times of the mining threads, with one sample per thread and round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Latency {
    /// Time from publishing a template until a busy thread starts mining it.
    pub new_work: Spread,
    /// Time from disabling mining until a thread has stopped hashing.
    pub cancel: Spread,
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
    let template = Arc::new(unsolvable()?);
    let board = Board::new(true);
    let threads = config.threads.get().get();
    let kernel = config.kernel.unwrap_or_else(Kernel::fastest);
    let (begins, begun) = channel();
    let (leaves, left) = channel();
    let post = || {
        let begin = Instant::now();
        board.post(Arc::clone(&template));
        begin
    };
    let (mut new_work, mut cancel) = (Vec::new(), Vec::new());
    thread::scope(|scope| {
        for index in (0..=u16::MAX).take(threads) {
            let (board, begins, leaves) = (&board, begins.clone(), leaves.clone());
            let searcher = Searcher::new(kernel, Rest::new(config.share), Cursor::new(0, index));
            scope.spawn(move || {
                yield_to_others(config.niceness.get());
                follow(board, searcher, &begins, &leaves);
            });
        }
        for round in 0..rounds.get() {
            // Vary the pause, so that each round interrupts the threads at a different point of
            // their hash-and-sleep cycle.
            let pause = Duration::from_micros(1500 + 377 * (round as u64 % 10));
            board.set_enabled(true);
            since(post(), threads, &begun);
            thread::sleep(pause);
            let begin = post();
            since(begin, threads, &left);
            new_work.extend(since(begin, threads, &begun));
            thread::sleep(pause);
            let begin = Instant::now();
            board.set_enabled(false);
            cancel.extend(since(begin, threads, &left));
        }
        board.stop();
    });
    Ok(Latency {
        new_work: Spread::of(new_work),
        cancel: Spread::of(cancel),
    })
}

/// Mines every published template, and sends a timestamp on starting and on stopping.
fn follow(
    board: &Board,
    mut searcher: Searcher,
    begins: &Sender<Instant>,
    leaves: &Sender<Instant>,
) {
    let mut seen = None;
    while let Some(work) = board.wait(seen) {
        seen = Some(work.generation);
        // The sends cannot fail: both receivers outlive this thread.
        let _ = begins.send(Instant::now());
        searcher.search(board, &work);
        let _ = leaves.send(Instant::now());
    }
}

/// Receives one timestamp per thread and returns each one's delay after `begin`.
fn since(begin: Instant, threads: usize, told: &Receiver<Instant>) -> Vec<Duration> {
    let told = told.iter().take(threads);
    told.map(|at| at.saturating_duration_since(begin)).collect()
}

fn unsolvable() -> Result<Template, TemplateError> {
    let spec = ChainSpec {
        pow_limit: UNREACHABLE,
        ..ChainSpec::regtest()
    };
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
    fn every_thread_is_counted_in_every_round() {
        assert_eq!(unsolvable().unwrap().bits(), UNREACHABLE);
        let spread = Spread::of((1..=5).map(Duration::from_secs).collect());
        let (median, worst) = (Duration::from_secs(3), Duration::from_secs(5));
        let p99 = worst;
        assert_eq!(spread, Spread { median, p99, worst });
        let spread = Spread::of((1..=200).map(Duration::from_secs).collect());
        assert_eq!(spread.p99, Duration::from_secs(198));
        assert_eq!(Spread::of(Vec::new()).worst, Duration::ZERO);
        let (sender, told) = channel();
        let begin = Instant::now();
        for late in [2, 1, 9] {
            sender.send(begin + Duration::from_secs(late)).unwrap();
        }
        let found = since(begin, 2, &told);
        assert_eq!(found, [Duration::from_secs(2), Duration::from_secs(1)]);
    }
}

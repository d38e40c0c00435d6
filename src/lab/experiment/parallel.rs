//! Does runs side by side, and adds up their progress.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;

use quarry_sim::error::LabError;
use tokio_util::sync::CancellationToken;

use super::settings::{ExperimentProgress, Progress};

/// The number of messages that may wait for the thread that shows the progress.
const QUEUE_LENGTH: usize = 256;

/// What a worker thread reports about its current run.
enum Message<T> {
    /// The fraction of the run that is done, from 0 to 1.
    Advanced(f64),
    Ended(Result<T, LabError>),
}

/// Sends the progress of one run, with its position in the list.
struct Reporter<'a, T> {
    position: usize,
    sender: &'a SyncSender<(usize, Message<T>)>,
}

impl<T> Reporter<'_, T> {
    fn send(&self, message: Message<T>) {
        // The receiver is gone only if its thread has panicked.
        let _ = self.sender.send((self.position, message));
    }
}

impl<T> Progress for Reporter<'_, T> {
    fn start(&mut self, _: usize, _: usize, _: &str) {}

    fn advance(&mut self, fraction: f64, _: usize, _: usize) {
        self.send(Message::Advanced(fraction));
    }

    fn finish(&mut self, _: &[String]) {}
}

/// Calls `run` with each position in `weights`, on up to `jobs` threads. A weight is the run's
/// expected cost. A failure cancels `stop`, and no run starts after that.
///
/// Returns the positions and results of the runs that succeeded, and the first failure.
pub(super) fn run_all<T: Send>(
    weights: &[f64],
    jobs: usize,
    stop: &CancellationToken,
    progress: &mut dyn ExperimentProgress,
    run: impl Fn(usize, &mut dyn Progress) -> Result<T, LabError> + Sync,
) -> (Vec<(usize, T)>, Option<LabError>) {
    progress.advance_sweep(0.0, 0, weights.len());
    let next = AtomicUsize::new(0);
    let work = |sender: SyncSender<_>| {
        while !stop.is_cancelled() {
            let position = next.fetch_add(1, Ordering::Relaxed);
            if position >= weights.len() {
                break;
            }
            let mut reporter = Reporter { position, sender: &sender };
            let result = run(position, &mut reporter);
            let has_failed = result.is_err();
            reporter.send(Message::Ended(result));
            if has_failed {
                stop.cancel();
            }
        }
    };

    thread::scope(|scope| {
        let (sender, messages) = mpsc::sync_channel(QUEUE_LENGTH);
        let mut spawn_failure = None;
        for _ in 0..jobs.min(weights.len()) {
            let sender = sender.clone();
            if let Err(error) = thread::Builder::new().spawn_scoped(scope, || work(sender)) {
                spawn_failure = Some(LabError::io("start a thread for each of the --jobs")(error));
                stop.cancel();
            }
        }
        drop(sender);
        let (results, run_failure) = collect_results(messages, weights, progress);
        (results, spawn_failure.or(run_failure))
    })
}

/// Shows the progress of the runs until all of their threads have ended. Returns the positions and
/// results of the runs that succeeded, and the first failure.
fn collect_results<T>(
    messages: Receiver<(usize, Message<T>)>,
    weights: &[f64],
    progress: &mut dyn ExperimentProgress,
) -> (Vec<(usize, T)>, Option<LabError>) {
    let total_weight: f64 = weights.iter().sum();
    let mut finished_weight = 0.0;
    // The weight that each run in progress has completed, by its position.
    let mut running = BTreeMap::new();
    let mut results = Vec::new();
    let mut failure = None;
    for (position, message) in messages {
        match message {
            Message::Advanced(fraction) => {
                running.insert(position, fraction * weights[position]);
            }
            Message::Ended(Ok(result)) => {
                running.remove(&position);
                finished_weight += weights[position];
                results.push((position, result));
            }
            Message::Ended(Err(error)) => {
                failure.get_or_insert(error);
            }
        }
        let fraction = (finished_weight + running.values().sum::<f64>()) / total_weight;
        progress.advance_sweep(fraction, results.len(), weights.len());
    }
    (results, failure)
}

//! Calls many nodes at the same time.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

/// Maximum number of nodes that are called at the same time.
const PARALLEL_CALLS: usize = 16;

/// Calls `work` for each node, several at a time, and returns the results in order. The calls also
/// begin in order, so a node usually has its new peers before the higher-numbered ones dial it.
pub(super) fn for_each<N: Send + Sync, T: Send>(
    nodes: &[Arc<N>],
    work: impl Fn(&N) -> T + Sync,
) -> Vec<T> {
    let next_index = AtomicUsize::new(0);
    let worker = || {
        let mut results = Vec::new();
        loop {
            let index = next_index.fetch_add(1, Ordering::Relaxed);
            let Some(node) = nodes.get(index) else {
                return results;
            };
            results.push((index, work(node)));
        }
    };

    let mut results = Vec::new();
    thread::scope(|scope| {
        let thread_count = nodes.len().min(PARALLEL_CALLS);
        let threads: Vec<_> = (0..thread_count).map(|_| scope.spawn(worker)).collect();
        for thread in threads {
            results.extend(thread.join().unwrap_or_else(|panic| resume_unwind(panic)));
        }
    });
    results.sort_unstable_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_begin_and_return_in_order() {
        let finished = AtomicUsize::new(0);
        let nodes = Vec::from_iter((0..200).map(Arc::new));
        let results = for_each(&nodes, |at: &usize| {
            assert!(*at < finished.fetch_add(1, Ordering::SeqCst) + PARALLEL_CALLS);
            *at
        });
        assert_eq!(results, Vec::from_iter(0..200));
    }
}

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
    let next = AtomicUsize::new(0);
    let call_next = || {
        let at = next.fetch_add(1, Ordering::Relaxed);
        Some((at, work(nodes.get(at)?)))
    };
    let mut results: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = (0..nodes.len().min(PARALLEL_CALLS))
            .map(|_| scope.spawn(|| Vec::from_iter(std::iter::from_fn(&call_next))))
            .collect();
        let results = threads.into_iter().map(|thread| thread.join());
        results.flat_map(|result| result.unwrap_or_else(|panic| resume_unwind(panic))).collect()
    });
    results.sort_unstable_by_key(|(at, _)| *at);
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

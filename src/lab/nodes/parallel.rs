//! Calls many nodes at the same time.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::thread;

/// Maximum number of nodes that are called at the same time.
const PARALLEL_CALLS: usize = 16;

/// Calls `work` for each node, several at a time, and returns the results in order.
pub(super) fn for_each<N: Send + Sync, T: Send>(
    nodes: &[Arc<N>],
    work: impl Fn(&N) -> T + Sync,
) -> Vec<T> {
    let work = &work;
    thread::scope(|scope| {
        let chunks = nodes.chunks(nodes.len().div_ceil(PARALLEL_CALLS).max(1));
        let threads: Vec<_> = chunks
            .map(|chunk| scope.spawn(move || Vec::from_iter(chunk.iter().map(|node| work(node)))))
            .collect();
        let results = threads.into_iter().map(|thread| thread.join());
        results
            .flat_map(|result| result.unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    })
}

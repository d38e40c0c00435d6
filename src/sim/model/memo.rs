//! Caches the latest results of a slow function. A parameter sweep runs many similar simulations,
//! which need the same result many times.

use std::hash::Hash;
use std::sync::{Mutex, OnceLock};

use hashlink::LruCache;
use quarry_core::util::sync::lock;

/// A thread-safe cache that can be a `static`. When it is full, the oldest entry is dropped.
pub(crate) struct Memo<K, V> {
    capacity: usize,
    results: OnceLock<Mutex<LruCache<K, V>>>,
}

impl<K: Eq + Hash, V: Clone> Memo<K, V> {
    pub(crate) const fn new(capacity: usize) -> Self {
        Self { capacity, results: OnceLock::new() }
    }

    /// Returns the stored result for `key`, or else computes and stores it.
    ///
    /// The result of `compute` must depend only on `key`. It runs without the lock, so two threads
    /// may both compute the same result.
    pub(crate) fn get(&self, key: K, compute: impl FnOnce() -> V) -> V {
        let results = self.results.get_or_init(|| Mutex::new(LruCache::new(self.capacity)));
        if let Some(value) = lock(results).peek(&key) {
            return value.clone();
        }
        let value = compute();
        lock(results).insert(key, value.clone());
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_is_computed_again_only_after_newer_ones_have_replaced_it() {
        let memo = Memo::new(2);
        let calls = [(1, 'a'), (2, 'b'), (1, 'c'), (3, 'd'), (1, 'e')];
        let results = calls.map(|(key, value)| memo.get(key, || value));
        assert_eq!(results, ['a', 'b', 'a', 'd', 'e']);
    }
}

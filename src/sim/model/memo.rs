//! Keeps the latest results of a slow function, because a sweep asks for the same one many times.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

pub(crate) struct Memo<K, V> {
    capacity: usize,
    /// The newest comes first.
    results: Mutex<VecDeque<(K, V)>>,
}

impl<K: PartialEq, V: Clone> Memo<K, V> {
    pub(crate) const fn new(capacity: usize) -> Self {
        Self {
            capacity,
            results: Mutex::new(VecDeque::new()),
        }
    }

    /// The result of `compute` must depend only on `key`. Other threads do not wait for it.
    pub(crate) fn get(&self, key: K, compute: impl FnOnce() -> V) -> V {
        let results = || self.results.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, value)) = results().iter().find(|(known, _)| *known == key) {
            return value.clone();
        }
        let value = compute();
        let mut results = results();
        results.push_front((key, value.clone()));
        results.truncate(self.capacity);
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

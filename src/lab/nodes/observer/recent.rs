//! A bounded cache in which one thread computes each value while the others wait.

use std::collections::HashMap;
use std::hash::Hash;
use std::mem;
use std::sync::{Arc, Mutex};

use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;

/// The number of keys in one generation. The cache holds between one and two generations. A block or
/// transaction that is reported after it was forgotten is logged again.
const GENERATION_SIZE: usize = 50_000;

/// A slot that holds a value once one thread has computed it.
type Slot<V> = Arc<Mutex<Option<V>>>;

/// The entries of the cache. When `current` is full it replaces `previous`, whose entries are
/// dropped.
struct Generations<K, V> {
    current: HashMap<K, Slot<V>>,
    previous: HashMap<K, Slot<V>>,
}

impl<K: Eq + Hash, V> Generations<K, V> {
    fn find(&self, key: &K) -> Option<Slot<V>> {
        self.current.get(key).or_else(|| self.previous.get(key)).cloned()
    }
}

/// Remembers a value for each recent key.
pub(super) struct Recent<K, V> {
    generations: Mutex<Generations<K, V>>,
}

impl<K: Copy + Eq + Hash, V: Copy> Recent<K, V> {
    pub(super) fn new() -> Self {
        let generations = Generations { current: HashMap::new(), previous: HashMap::new() };
        Self { generations: Mutex::new(generations) }
    }

    /// Returns the key's slot, which it creates in the current generation or moves there.
    fn slot(&self, key: K) -> Slot<V> {
        let Generations { current, previous } = &mut *lock(&self.generations);
        if current.len() >= GENERATION_SIZE {
            *previous = mem::take(current);
        }
        Arc::clone(current.entry(key).or_insert_with(|| previous.remove(&key).unwrap_or_default()))
    }

    /// Returns the key's value, and waits if another thread is computing it. Marks the key as
    /// recently used, even if it has no value.
    pub(super) fn get(&self, key: K) -> Option<V> {
        *lock(&self.slot(key))
    }

    pub(super) fn set(&self, key: K, value: V) {
        *lock(&self.slot(key)) = Some(value);
    }

    /// Like [`Self::get`], but does not start to remember an unknown key.
    pub(super) fn peek(&self, key: K) -> Option<V> {
        let slot = lock(&self.generations).find(&key)?;
        *lock(&slot)
    }

    /// Returns the key's value. One caller computes it while the others wait.
    pub(super) fn get_or_try(
        &self,
        key: K,
        compute: impl FnOnce() -> Result<V, LabError>,
    ) -> Result<V, LabError> {
        let slot = self.slot(key);
        let mut value = lock(&slot);
        match *value {
            Some(cached) => Ok(cached),
            None => Ok(*value.insert(compute()?)),
        }
    }
}

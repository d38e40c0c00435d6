//! A bounded cache in which one thread computes each value while the others wait.

use std::collections::HashMap;
use std::hash::Hash;
use std::mem;
use std::sync::{Arc, Mutex};

use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;

/// Number of blocks, and of transactions, that are remembered at least, and twice as many at most.
/// One that is reported after it was forgotten is logged again.
const REMEMBERED: usize = 50_000;

/// A slot that holds a value once one thread has computed it.
type Slot<V> = Arc<Mutex<Option<V>>>;

/// Remembers a value for each recent key, in two generations.
pub(super) struct Recent<K, V>(Mutex<[HashMap<K, Slot<V>>; 2]>);

impl<K: Copy + Eq + Hash, V: Copy> Recent<K, V> {
    pub(super) fn new() -> Self {
        Self(Mutex::default())
    }

    fn slot(&self, key: K) -> Slot<V> {
        let [new, old] = &mut *lock(&self.0);
        if new.len() >= REMEMBERED {
            *old = mem::take(new);
        }
        Arc::clone(new.entry(key).or_insert_with(|| old.remove(&key).unwrap_or_default()))
    }

    pub(super) fn get(&self, key: K) -> Option<V> {
        *lock(&self.slot(key))
    }

    pub(super) fn set(&self, key: K, value: V) {
        *lock(&self.slot(key)) = Some(value);
    }

    /// Like [`Self::get`], but does not start to remember an unknown key.
    pub(super) fn peek(&self, key: K) -> Option<V> {
        let slot = lock(&self.0).iter().find_map(|map| map.get(&key).cloned())?;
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
        Ok(match *value {
            Some(known) => known,
            None => *value.insert(compute()?),
        })
    }
}

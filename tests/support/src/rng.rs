//! Seeded random choices.

use std::ops::RangeInclusive;
use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

pub struct Rng(ChaCha8Rng);

impl Rng {
    pub fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    pub fn within(&mut self, range: RangeInclusive<usize>) -> usize {
        let count = range.end() - range.start() + 1;
        range.start() + self.0.next_u32() as usize % count
    }

    pub fn below(&mut self, limit: u64) -> u64 {
        self.0.next_u64() % limit
    }

    /// Returns a random duration below `limit`, with microsecond resolution.
    pub fn moment(&mut self, limit: Duration) -> Duration {
        let limit = u64::try_from(limit.as_micros()).unwrap_or(u64::MAX).max(1);
        Duration::from_micros(self.below(limit))
    }

    pub fn one_in(&mut self, count: usize) -> bool {
        self.within(1..=count) == 1
    }

    /// Returns one of `items`, or `None` if there are none.
    pub fn pick<T: Copy>(&mut self, items: impl IntoIterator<Item = T>) -> Option<T> {
        let items: Vec<T> = items.into_iter().collect();
        let last = items.len().checked_sub(1)?;
        Some(items[self.within(0..=last)])
    }

    /// Returns one of `items`, with a probability proportional to its weight.
    pub fn weighted<T: Clone>(&mut self, items: &[(usize, T)]) -> T {
        let mut left = self.within(1..=items.iter().map(|(weight, _)| weight).sum());
        for (weight, item) in items {
            if left <= *weight {
                return item.clone();
            }
            left -= weight;
        }
        unreachable!("the draw is at most the sum of the weights")
    }
}

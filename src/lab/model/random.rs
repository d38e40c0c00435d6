//! Seeded random numbers, which are the same on every platform and in every release.

use siphasher::sip::SipHasher13;

/// A stream of random numbers: SipHash of a counter.
#[derive(Debug, Clone)]
pub(crate) struct Random {
    hasher: SipHasher13,
    counter: u64,
}

impl Random {
    /// Creates the stream of `seed` for one purpose. Streams of different purposes are independent.
    pub(crate) fn new(seed: u64, purpose: &str) -> Self {
        let key = SipHasher13::new().hash(purpose.as_bytes());
        Self {
            hasher: SipHasher13::new_with_keys(seed, key),
            counter: 0,
        }
    }

    /// Returns a number that is uniform in `[0, 1)`.
    pub(crate) fn fraction(&mut self) -> f64 {
        self.counter += 1;
        let bits = self.hasher.hash(&self.counter.to_le_bytes());
        (bits >> 11) as f64 / (1_u64 << 53) as f64
    }

    /// Returns a number that is uniform in `0..count`.
    pub(crate) fn below(&mut self, count: usize) -> usize {
        (self.fraction() * count as f64) as usize
    }
}

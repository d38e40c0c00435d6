//! Seeded random numbers, which are the same on every platform and in every release.

use siphasher::sip::SipHasher13;

/// Returns random bits that depend only on the arguments, so the order of calls does not matter. By
/// convention, `stream` names the purpose and `index` selects one number for that purpose.
///
/// Each round is the output function of SplitMix64 (Steele, Lea and Flood, 2014).
#[inline]
pub(crate) const fn keyed(seed: u64, stream: u64, index: u64) -> u64 {
    const fn round(state: u64, input: u64) -> u64 {
        let bits = state.wrapping_add(input.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }
    round(round(round(0, seed), stream), index)
}

/// Converts random bits to a number that is uniform in `[0, 1)`.
#[inline]
pub(crate) const fn to_fraction(bits: u64) -> f64 {
    let mantissa = bits >> (u64::BITS - f64::MANTISSA_DIGITS);
    mantissa as f64 / (1_u64 << f64::MANTISSA_DIGITS) as f64
}

/// A stream of random numbers: SipHash of a counter.
#[derive(Debug, Clone)]
pub struct Random {
    hasher: SipHasher13,
    counter: u64,
}

impl Random {
    /// Creates the stream of `seed` for one purpose. Streams of different purposes are independent.
    pub fn new(seed: u64, purpose: &str) -> Self {
        let key = SipHasher13::new().hash(purpose.as_bytes());
        Self { hasher: SipHasher13::new_with_keys(seed, key), counter: 0 }
    }

    /// Returns a number that is uniform in `[0, 1)`.
    pub fn fraction(&mut self) -> f64 {
        self.counter += 1;
        to_fraction(self.hasher.hash(&self.counter.to_le_bytes()))
    }

    /// Returns a number that is uniform in `0..count`.
    pub fn below(&mut self, count: usize) -> usize {
        (self.fraction() * count as f64) as usize
    }
}

//! Share difficulty: the difficulty-1 target divided by the share target. A share of difficulty 1
//! takes about 2^32 hashes.
//!
//! CPU-mined networks stay below 1, so difficulties may be fractional. Difficulties of 1 or more
//! are sent as integers, because some hardware cannot parse anything else.

use quarry_core::primitives::{BlockHash, Target};

/// The target of difficulty 1.
const TARGET_AT_DIFFICULTY_ONE: [u8; 32] = {
    let mut bytes = [0; 32];
    bytes[4] = 0xff;
    bytes[5] = 0xff;
    bytes
};
/// Expected number of hashes per share at difficulty 1.
const HASHES_AT_DIFFICULTY_ONE: f64 = 4_294_967_296.0;
/// Number of mantissa bits in an `f64`.
const FRACTION_BITS: i32 = 52;
/// Factor that keeps a share difficulty slightly below the block difficulty. Miners compute the
/// target with less precision and could otherwise miss a block.
const BELOW_BLOCK_FACTOR: f64 = 1.0 - 1.0 / 1_048_576.0;

/// A share's difficulty.
///
/// # Invariants
/// The value is between [`Difficulty::MIN`] and [`Difficulty::MAX`].
#[derive(Debug, Clone, Copy, PartialEq, PartialOrd)]
pub(super) struct Difficulty(f64);

impl Difficulty {
    /// The lowest difficulty, at which nearly every hash is a share.
    pub(super) const MIN: Self = Self(1.0 / HASHES_AT_DIFFICULTY_ONE);
    /// The highest difficulty, about 2^92 hashes per share and more than any miner needs.
    pub(super) const MAX: Self = Self(1e18);
    /// Initial difficulty if the miner requests none. A share takes one CPU thread about two
    /// seconds, and a slow chip adapts from it within a minute.
    pub(super) const START: Self = Self(1.0 / 256.0);

    /// Difficulty below which any CPU would flood the server: four shares per second at 1 MH/s.
    /// Until a miner's rate is known, easy blocks do not pull its difficulty below this.
    pub(super) const SLOW_CPU: Self = Self(1.0 / 16_384.0);

    fn clamped(value: f64) -> Self {
        Self(value.clamp(Self::MIN.0, Self::MAX.0))
    }

    /// Clamps `value` to the valid range. Returns `None` unless it is finite and positive.
    pub(super) fn new(value: f64) -> Option<Self> {
        (value.is_finite() && value > 0.0).then(|| Self::clamped(value))
    }

    /// Returns the difficulty of `target`.
    pub(super) fn of(target: &Target) -> Self {
        Self::clamped(target.difficulty())
    }

    /// Returns the highest difficulty that `hash` satisfies.
    pub(super) fn of_hash(hash: &BlockHash) -> Self {
        // A hash is stored little-endian, whereas a target is read big-endian.
        let mut bytes = hash.to_bytes();
        bytes.reverse();
        if bytes == [0; 32] { Self::MAX } else { Self::of(&Target::from_be_bytes(bytes)) }
    }

    /// Returns a difficulty at which every hash that meets the block `target` is also a share.
    pub(super) fn not_above_block(target: &Target) -> Self {
        Self::clamped(target.difficulty() * BELOW_BLOCK_FACTOR).round_down()
    }

    /// Rounds down to an integer, leaving values below 1 unchanged.
    pub(super) fn round_down(self) -> Self {
        if self.0 < 1.0 { self } else { Self(self.0.floor()) }
    }

    /// Rounds up to an integer, leaving values below 1 unchanged.
    pub(super) fn round_up(self) -> Self {
        if self.0 < 1.0 { self } else { Self(self.0.ceil()) }
    }

    /// Multiplies by a positive `factor` and clamps the result to the valid range.
    pub(super) fn times(self, factor: f64) -> Self {
        Self::new(self.0 * factor).unwrap_or(self)
    }

    pub(super) fn min(self, other: Self) -> Self {
        Self(self.0.min(other.0))
    }

    pub(super) fn max(self, other: Self) -> Self {
        Self(self.0.max(other.0))
    }

    pub(super) const fn value(self) -> f64 {
        self.0
    }

    /// Returns the expected number of hashes per share.
    pub(super) fn hashes(self) -> f64 {
        self.0 * HASHES_AT_DIFFICULTY_ONE
    }

    /// Returns the difficulty whose shares take `hashes` hashes on average, clamped to the valid
    /// range.
    pub(super) fn of_hashes(hashes: f64) -> Option<Self> {
        Self::new(hashes / HASHES_AT_DIFFICULTY_ONE)
    }

    /// Returns the share target for this difficulty.
    pub(super) fn target(self) -> Target {
        // Express 1 / difficulty as a 53-bit integer divided by a power of two.
        let inverse = 1.0 / self.0;
        let shift = FRACTION_BITS - inverse.log2().floor() as i32;
        // Exact, because multiplying by a power of two changes only the exponent. `factor` is at
        // most 2^53, and `shift` is 20 to 112.
        let factor = (inverse * 2_f64.powi(shift)) as u64;
        let shift = u32::try_from(shift).unwrap_or(0);
        let limit = Target::from_be_bytes([0xff; 32]);
        Target::from_be_bytes(TARGET_AT_DIFFICULTY_ONE).scale(factor, shift, limit)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quarry_core::primitives::CompactTarget;

    use super::*;

    #[test]
    fn known_difficulties() {
        let target = |value| Difficulty::new(value).unwrap().target();
        let one = CompactTarget(0x1d00_ffff).to_target().unwrap();
        assert_eq!(target(1.0), one);
        assert_eq!(target(1024.0).to_compact(), CompactTarget(0x1b3f_ffc0));
        let regtest = CompactTarget(0x207f_ffff).to_target().unwrap();
        assert!(Difficulty::not_above_block(&regtest).target() >= regtest);
        assert!((target(0.5).difficulty() - 0.5).abs() < 1e-12);
        for bad in [0.0, -1.0, f64::NAN, f64::INFINITY] {
            assert_eq!(Difficulty::new(bad), None);
        }
        assert_eq!(Difficulty::new(1e-30), Some(Difficulty::MIN));
        assert_eq!(Difficulty::new(1e30), Some(Difficulty::MAX));
        assert_eq!(Difficulty::new(3.9).unwrap().round_down().value(), 3.0);
    }

    proptest! {
        #[test]
        fn targets_and_difficulties_are_inverse(exponent in -32.0..59.0_f64) {
            let difficulty = Difficulty::new(exponent.exp2()).unwrap();
            let back = Difficulty::of(&difficulty.target());
            prop_assert!((back.value() / difficulty.value() - 1.0).abs() < 1e-9);
        }

        #[test]
        fn every_block_meets_capped_share_target(bits in 0x1500_0001_u32..0x2100_0000) {
            let Ok(target) = CompactTarget(bits).to_target() else { return Ok(()) };
            prop_assume!(target.difficulty() < Difficulty::MAX.value());
            prop_assume!(target.difficulty() > 2.0 * Difficulty::MIN.value());
            prop_assert!(Difficulty::not_above_block(&target).target() >= target);
        }
    }
}

//! Difficulty adjustment.
//!
//! The exponential rule retargets every block from the parent's target and solve time. Being
//! `half_life` seconds ahead of schedule doubles the difficulty. This is the relative form of
//! aserti3-2d, with its integer approximation of 2^x.
//!
//! An emergency difficulty adjustment keeps a network from stalling for hours after it was switched
//! off or its hash rate fell a hundredfold. A block more than `stall_after` seconds late gets an
//! easier target, doubled for every further `stall_doubling` seconds. That target applies to this
//! block only. Successors are computed from the unadjusted *base* target, so one late block does
//! not cause a burst of easy ones. Solve times are capped at `2 × stall_after`.
//!
//! Miners choose timestamps, and a timestamp may be earlier than the parent's. Solve times are
//! therefore measured in *chain time*, the maximum timestamp so far, which never decreases.
//! Backdating a block can neither trigger the emergency adjustment for the next block nor make an
//! interval count twice.

use std::ops::RangeInclusive;

use super::parent_context::ParentContext;
use super::spec::{ChainSpec, Retarget};
use crate::primitives::{CompactTarget, Target};

/// Fractional bits of the fixed-point numbers in aserti3-2d.
const FRACTION_BITS: u32 = 16;

/// The product of a target and a factor fits in this many bits, so a longer right shift gives the
/// same result.
const MAX_RIGHT_SHIFT: u32 = 320;

/// The required target of a block, and the base target for its successors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequiredBits {
    /// The bits that the header must contain.
    pub bits: CompactTarget,
    /// The target without the emergency difficulty adjustment.
    pub base: CompactTarget,
}

/// The required target for a child of `parent` with timestamp `time`.
pub fn required_bits(spec: &ChainSpec, parent: &ParentContext, time: u32) -> RequiredBits {
    let Retarget::Exponential { half_life, stall_after, stall_doubling } = spec.retarget else {
        return RequiredBits { bits: spec.pow_limit, base: spec.pow_limit };
    };
    let limit = spec.pow_limit_target();
    let parent_base = parent.base.to_target().unwrap_or(limit);
    let base = match parent.latest_time_before {
        // The genesis block has no solve time, so its child inherits its target.
        None => parent_base,
        Some(time_before) => {
            let max_solve_time = 2 * i64::from(stall_after);
            let solve_time = i64::from(parent.latest_time) - i64::from(time_before);
            let lateness = solve_time.min(max_solve_time) - i64::from(spec.target_spacing);
            exponential_target(parent_base, lateness, i64::from(half_life), limit)
        }
    };

    // The emergency difficulty adjustment applies only if the block is overdue.
    let overdue = i64::from(time) - i64::from(parent.latest_time) - i64::from(stall_after);
    // Otherwise `overdue` is negative, so the conversion fails and there are no doublings.
    let doublings = u32::try_from(overdue).map_or(0, |seconds| seconds / stall_doubling);
    // Start from the rounded base, so that a block that is not late gets exactly the base target.
    let base = base.to_compact();
    let adjusted = base.to_target().unwrap_or(limit).double(doublings, limit);
    RequiredBits { bits: adjusted.to_compact(), base }
}

/// A range of timestamps around `time` for which a child of `parent` is guaranteed the same target.
/// A miner that rolls the timestamp must stay within it. With a fixed target, the range extends to
/// `u32::MAX`.
pub fn times_with_equal_bits(
    spec: &ChainSpec,
    parent: &ParentContext,
    time: u32,
) -> RangeInclusive<u32> {
    let earliest = parent.median_time_past.saturating_add(1);
    let Retarget::Exponential { stall_after, stall_doubling, .. } = spec.retarget else {
        return earliest..=u32::MAX;
    };
    // The emergency adjustment raises the target in steps of `stall_doubling` seconds. Find the
    // step that contains `time`. The first step does not double yet, so it also covers all earlier
    // timestamps.
    let overdue_from = parent.latest_time.saturating_add(stall_after);
    let doublings = time.saturating_sub(overdue_from) / stall_doubling;
    let step_start = overdue_from.saturating_add(doublings.saturating_mul(stall_doubling));
    let step_end = step_start.saturating_add(stall_doubling - 1);
    if doublings == 0 { earliest..=step_end } else { step_start.max(earliest)..=step_end }
}

/// Returns `reference` × 2^(`lateness` / `half_life`), at least 1 and at most `limit`. `lateness`
/// and `half_life` are in seconds.
///
/// As in aserti3-2d (Bitcoin Cash, 2020-11-15 upgrade), the exponent is a fixed-point number.
fn exponential_target(reference: Target, lateness: i64, half_life: i64, limit: Target) -> Target {
    /// The fixed-point representation of 1.
    const RADIX: i128 = 1 << FRACTION_BITS;
    let exponent = i128::from(lateness) * RADIX / i128::from(half_life);
    let integer_part = exponent.div_euclid(RADIX);
    let fraction =
        u128::try_from(exponent.rem_euclid(RADIX)).expect("a euclidean remainder is not negative");
    let factor = exp2_of_fraction(fraction);

    // Combine the factor's fractional bits and the exponent's integer part into one shift, so that
    // no precision is lost in between.
    let right_shift = i128::from(FRACTION_BITS) - integer_part;
    if right_shift >= 0 {
        let right_shift = u32::try_from(right_shift).unwrap_or(u32::MAX);
        reference.scale(factor, right_shift.min(MAX_RIGHT_SHIFT), limit)
    } else {
        let left_shift = u32::try_from(-right_shift).unwrap_or(u32::MAX);
        let no_limit = Target::from_be_bytes([0xff; 32]);
        reference.scale(factor, 0, no_limit).double(left_shift, limit)
    }
}

/// Approximates 2^x for 0 ≤ x < 1 within 0.013%, with the cubic polynomial of aserti3-2d. The
/// argument and the result are fixed-point numbers.
fn exp2_of_fraction(fraction: u128) -> u64 {
    // The coefficients are scaled by 2^48. Adding 2^47 makes the shift below round to nearest.
    let polynomial = 195_766_423_245_049 * fraction
        + 971_821_376 * fraction.pow(2)
        + 5_127 * fraction.pow(3)
        + (1 << 47);
    (1 << FRACTION_BITS) + u64::try_from(polynomial >> 48).expect("the polynomial is below 2^64")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::BlockHash;
    use proptest::prelude::*;

    fn parent(base: CompactTarget, time: u32, solve: i64) -> ParentContext {
        ParentContext {
            hash: BlockHash::ZERO,
            height: 5,
            latest_time: time,
            base,
            latest_time_before: Some(u32::try_from(i64::from(time) - solve).unwrap()),
            median_time_past: time - 30,
        }
    }

    const NORMAL: CompactTarget = CompactTarget(0x1d00_ffff);

    #[test]
    fn on_schedule_changes_nothing() {
        let required =
            required_bits(&ChainSpec::dev(), &parent(NORMAL, 1_800_000_000, 10), 1_800_000_010);
        assert_eq!(required, RequiredBits { bits: NORMAL, base: NORMAL });
    }

    #[test]
    fn a_half_life_late_halves_the_difficulty_and_early_doubles_it() {
        let limit = Target::from_be_bytes([0xff; 32]);
        let one = NORMAL.to_target().unwrap();
        assert_eq!(exponential_target(one, 120, 120, limit), one.double(1, limit));
        assert_eq!(exponential_target(one, 0, 120, limit), one);
        assert_eq!(exponential_target(one.double(1, limit), -120, 120, limit), one);
    }

    #[test]
    fn week_long_stall_gives_only_one_easy_block() {
        let spec = ChainSpec::dev();
        let week = 604_800;
        let before = parent(NORMAL, 1_800_000_000, 10);
        let late = required_bits(&spec, &before, before.latest_time + week);
        assert_eq!(late.bits, spec.pow_limit);
        assert_eq!(late.base, NORMAL);
        let after = ParentContext {
            latest_time: before.latest_time + week,
            base: late.base,
            latest_time_before: Some(before.latest_time),
            ..before
        };
        let next = required_bits(&spec, &after, after.latest_time + 10);
        let ratio =
            next.bits.to_target().unwrap().difficulty() / NORMAL.to_target().unwrap().difficulty();
        assert!(
            (0.2..1.0).contains(&ratio),
            "one capped solve time scales the difficulty by {ratio}"
        );
    }

    // The published vectors use the absolute form: the exponent is the chain's delay since the
    // anchor block.
    /// Covers scenario H4.
    #[test]
    fn matches_published_aserti3_2d_vectors() {
        let mut limit = [0xff; 32];
        limit[..4].fill(0);
        let limit = Target::from_be_bytes(limit);
        let (mut runs, mut lines) = (0, 0);
        let (mut anchor, mut anchor_height, mut anchor_time) = (limit, 0_u64, 0_i64);
        let bits = |text: &str| CompactTarget(u32::from_str_radix(text, 16).unwrap());
        let vectors = include_str!("../../../tests/vectors/aserti3-2d.txt");
        for line in vectors.lines().filter(|line| !line.starts_with('#')) {
            let fields: Vec<&str> = line.split_whitespace().collect();
            if let ["run", anchor_bits, height, time] = fields[..] {
                anchor = bits(anchor_bits).to_target().unwrap();
                (anchor_height, anchor_time) = (height.parse().unwrap(), time.parse().unwrap());
                runs += 1;
                continue;
            }
            let [height, time, expected] = fields[..] else { panic!("{line}") };
            let after = i64::try_from(height.parse::<u64>().unwrap() - anchor_height).unwrap();
            let late = time.parse::<i64>().unwrap() - anchor_time - 600 * (after + 1);
            let found = exponential_target(anchor, late, 172_800, limit).to_compact();
            assert_eq!(found, bits(expected), "run {runs}: {line}");
            lines += 1;
        }
        assert_eq!((runs, lines), (12, 14_000));
    }

    // H4: the result is rounded only once, and extreme exponents clamp to the limit and to 1.
    /// Covers scenario H4.
    #[test]
    fn extreme_exponents_clamp_to_limit_and_one() {
        let limit = ChainSpec::regtest().pow_limit_target();
        let one = CompactTarget(0x0101_0000).to_target().unwrap();
        assert_eq!(exponential_target(one, i64::MAX, 1, limit), limit);
        assert_eq!(exponential_target(limit, i64::MIN, 1, limit), one);
        assert_eq!(exponential_target(limit, i64::MAX, i64::MAX, limit), limit);
        // 2^20.5: the approximated fraction 2^0.5 keeps its precision through the 20 doublings.
        let doubled = exponential_target(one, 41, 2, limit).to_be_bytes();
        assert_eq!(doubled[28..], 1_482_784_u32.to_be_bytes());
    }

    proptest! {
        // H7, time warp: for any timestamps, the target is no easier than the elapsed chain time
        // justifies.
        /// Covers scenario H7.
        #[test]
        fn timestamps_cannot_make_target_easier_than_chain_time_allows(steps in proptest::collection::vec(-3_000_i64..=60, 1..200)) {
            let spec = ChainSpec::dev();
            let start = CompactTarget(0x1c00_ffff);
            let mut times = vec![1_800_000_000_i64; 11];
            let (mut context, mut clock) = (parent(start, 1_800_000_000, 10), 1_800_000_000_i64);
            let begin = clock;
            let mut counted = -1_i64;
            for step in steps {
                let mut window: Vec<i64> = times[times.len() - 11..].to_vec();
                window.sort_unstable();
                // From the earliest valid timestamp to slightly after chain time, but never late
                // enough for the emergency adjustment.
                let time = (clock + step).max(window[5] + 1);
                let next = required_bits(&spec, &context, u32::try_from(time).unwrap());
                prop_assert_eq!(next.bits, next.base, "no block gets the emergency adjustment");
                counted += 1;
                let before = clock;
                clock = clock.max(time);
                times.push(time);
                if counted > 0 {
                    let late = (before - begin) - counted * i64::from(spec.target_spacing);
                    let limit = spec.pow_limit_target();
                    let justified = exponential_target(start.to_target().unwrap(), late, 120, limit);
                    // Each of up to 200 steps may be off by the 0.013% approximation error plus
                    // rounding.
                    prop_assert!(next.base.to_target().unwrap().difficulty() > justified.difficulty() * 0.95);
                }
                context = ParentContext {
                    latest_time: u32::try_from(clock).unwrap(),
                    latest_time_before: Some(u32::try_from(before).unwrap()),
                    base: next.base,
                    ..context
                };
            }
        }

        /// Covers scenario H4.
        #[test]
        fn never_zero_never_above_the_limit(late: i64, half_life in 1_i64..=31_536_000, bytes: [u8; 32]) {
            let limit = ChainSpec::dev().pow_limit_target();
            let reference = Target::from_be_bytes(bytes).scale(1, 8, limit);
            let next = exponential_target(reference, late, half_life, limit);
            prop_assert!(next <= limit && next.to_be_bytes() != [0; 32]);
        }

        #[test]
        fn times_with_equal_bits_contain_the_time_and_share_its_target(latest in 1_000_u32.., behind in 0_u32..1_000, block: u32, at in 0.0..=1.0_f64) {
            let spec = ChainSpec::dev();
            let context = ParentContext { latest_time: latest, median_time_past: latest - behind, ..parent(CompactTarget(0x1a00_ffff), latest, 10) };
            let time = block.max(context.median_time_past.saturating_add(1));
            let times = times_with_equal_bits(&spec, &context, time);
            prop_assert!(times.contains(&time), "{time} {times:?}");
            let (first, last) = times.into_inner();
            let other = first + (f64::from(last - first) * at) as u32;
            prop_assert_eq!(required_bits(&spec, &context, other).bits, required_bits(&spec, &context, time).bits);
        }

        /// Covers scenario H4.
        #[test]
        fn required_target_is_valid_for_any_timestamps(time: u32, before: u32, block: u32) {
            let spec = ChainSpec::dev();
            let context = ParentContext { latest_time: time.max(before), latest_time_before: Some(before), ..parent(NORMAL, 1_800_000_000, 0) };
            let required = required_bits(&spec, &context, block);
            prop_assert!(required.bits.to_target().unwrap() <= spec.pow_limit_target());
            prop_assert!(required.base.to_target().unwrap() <= required.bits.to_target().unwrap());
        }
    }
}

//! Virtual time, in whole microseconds since the start.

use std::time::Duration;

pub(super) type Micros = u64;

/// The time of something that does not happen.
pub(super) const NEVER: Micros = Micros::MAX;
/// The latest time of a run, about 146,000 years. Adding delays to it cannot overflow.
pub(super) const LATEST: Micros = 1 << 62;

/// The longest single delay, about 36 years. Thousands of them can be added to [`LATEST`].
const MAX_DELAY: Micros = LATEST >> 12;

/// Converts a delay, and caps it at [`MAX_DELAY`].
pub(super) fn micros(duration: Duration) -> Micros {
    duration.as_micros().min(u128::from(MAX_DELAY)) as Micros
}

/// Converts a time to seconds. The cast through `i64` is faster than a direct one, and changes no
/// time up to `LATEST`.
#[inline]
pub(super) fn seconds(time: Micros) -> f64 {
    time as i64 as f64 / 1e6
}

/// Converts a deadline in seconds to a time, rounding up so that `seconds` of the result is at
/// least `deadline`. Returns `NEVER` for a deadline after `LATEST`.
pub(super) fn not_before(deadline: f64) -> Micros {
    if deadline > seconds(LATEST) {
        return NEVER;
    }
    let mut time = (deadline * 1e6) as Micros;
    // The product may have been rounded down. Advance by one microsecond, or by more if the time is
    // so large that an `f64` cannot resolve single microseconds.
    while seconds(time) < deadline {
        time += 1 + (time >> f64::MANTISSA_DIGITS);
    }
    time
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadline_is_reached_at_its_own_microsecond() {
        assert_eq!(not_before(0.3), 300_000);
        assert_eq!(not_before(f64::INFINITY), NEVER);
        for deadline in [0.1 + 0.2, 1e-7, 86_400.000_001, 6e11 + 0.001, 4e12] {
            assert!(seconds(not_before(deadline)) >= deadline);
        }
    }
}

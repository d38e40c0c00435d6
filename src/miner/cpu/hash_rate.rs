//! The CPU miner's hash rate, as an exponential moving average.

use std::time::Duration;

/// Time constant of the average: after this long it reflects 63% of a change in the rate.
const TIME_CONSTANT: Duration = Duration::from_secs(10);

/// An exponential moving average of a rate.
#[derive(Debug, Default)]
pub(super) struct HashRateAverage {
    per_second: Option<f64>,
}

impl HashRateAverage {
    /// Adds a sample of `count` hashes over `elapsed` and returns the new average per second.
    pub(super) fn add(&mut self, count: u64, elapsed: Duration) -> f64 {
        let seconds = elapsed.as_secs_f64();
        let average = if seconds > 0.0 {
            let sample = count as f64 / seconds;
            let weight = 1.0 - (-seconds / TIME_CONSTANT.as_secs_f64()).exp();
            let previous = self.per_second.unwrap_or(sample);
            previous + weight * (sample - previous)
        } else {
            self.per_second.unwrap_or_default()
        };
        self.per_second = Some(average);
        average
    }

    /// Returns whether there has been no sample since the last reset.
    pub(super) const fn is_empty(&self) -> bool {
        self.per_second.is_none()
    }

    /// Discards the average, so that the next sample is used without smoothing.
    pub(super) fn reset(&mut self) {
        self.per_second = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn average_starts_at_first_sample_then_smooths() {
        let mut rate = HashRateAverage::default();
        let second = Duration::from_secs(1);
        assert_eq!(rate.add(1000, second), 1000.0);
        let next = rate.add(2000, second);
        assert!((1000.0..1200.0).contains(&next), "{next}");
        for _ in 0..100 {
            rate.add(2000, second);
        }
        assert!((rate.add(2000, second) - 2000.0).abs() < 1.0);
        assert!(
            (rate.add(5, Duration::ZERO) - 2000.0).abs() < 1.0,
            "a zero-length sample leaves the average unchanged"
        );
        rate.reset();
        assert_eq!(rate.add(10, second), 10.0);
    }
}

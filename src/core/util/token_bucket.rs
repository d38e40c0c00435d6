//! A token bucket rate limiter with millisecond resolution. The caller supplies the time.

use std::time::Duration;

use super::millis;

/// Allows bursts of up to `capacity` tokens, and refills `capacity` tokens per `period`.
#[derive(Debug, Clone)]
pub struct TokenBucket {
    capacity: u64,
    period: Duration,
    /// Available tokens multiplied by the period in milliseconds, so that each millisecond adds
    /// exactly `capacity`. Negative when the bucket is in debt.
    balance: i64,
    /// The time of the latest refill, on the caller's clock.
    refilled_at: Duration,
}

impl TokenBucket {
    /// Creates a full bucket.
    pub fn new(capacity: u64, period: Duration) -> Self {
        let period = period.max(Duration::from_millis(1));
        Self {
            capacity,
            period,
            balance: token_millis(capacity, period),
            refilled_at: Duration::ZERO,
        }
    }

    /// Returns a full bucket with 80% of this capacity. A client uses it to stay safely within a
    /// limit that the server enforces.
    pub fn with_margin(&self) -> Self {
        Self::new((self.capacity * 4 / 5).max(1), self.period)
    }

    /// Refills the bucket up to `now` and returns the available tokens.
    pub fn available(&mut self, now: Duration) -> u64 {
        // Round both times rather than their difference. Otherwise, frequent calls would each lose a
        // fraction of a millisecond.
        let elapsed = Duration::from_millis(millis(now).saturating_sub(millis(self.refilled_at)));
        let refill = token_millis(self.capacity, elapsed);
        let full = token_millis(self.capacity, self.period);
        self.balance = self.balance.saturating_add(refill).min(full);
        self.refilled_at = self.refilled_at.max(now);
        u64::try_from(self.balance).map_or(0, |balance| balance / millis(self.period))
    }

    /// Acquires `tokens` if they are available. Acquiring more than the capacity needs a full
    /// bucket.
    pub fn try_acquire(&mut self, now: Duration, tokens: u64) -> bool {
        if self.available(now) < tokens.min(self.capacity) {
            return false;
        }
        self.charge(tokens);
        true
    }

    /// Takes one token, and returns how long it takes to pay off the resulting debt.
    pub fn reserve(&mut self, now: Duration) -> Duration {
        // Called only to refill the bucket.
        self.available(now);
        self.charge(1);
        let debt = self.balance.min(0).unsigned_abs();
        // Each millisecond adds `capacity` to the balance.
        Duration::from_millis(debt.div_ceil(self.capacity.max(1)))
    }

    /// Deducts `tokens` unconditionally. Any shortfall becomes debt that refills must pay off
    /// first.
    pub fn charge(&mut self, tokens: u64) {
        self.balance = self.balance.saturating_sub(token_millis(tokens, self.period));
    }
}

/// Multiplies tokens by milliseconds, which gives the unit of a bucket's balance.
fn token_millis(tokens: u64, time: Duration) -> i64 {
    i64::try_from(tokens.saturating_mul(millis(time))).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_run_rate_is_capacity_per_period() {
        let mut bucket = TokenBucket::new(10, Duration::from_secs(1));
        let taken =
            (0..60_000).filter(|now| bucket.try_acquire(Duration::from_millis(*now), 1)).count();
        assert!((600..=611).contains(&taken), "{taken} tokens in 60 periods");
    }

    #[test]
    fn bucket_refills_only_as_time_advances() {
        let mut bucket = TokenBucket::new(5, Duration::from_secs(10));
        assert!(bucket.try_acquire(Duration::from_millis(0), 5));
        assert!(!bucket.try_acquire(Duration::from_millis(0), 1));
        assert!(!bucket.try_acquire(Duration::from_millis(1_999), 1));
        assert!(bucket.try_acquire(Duration::from_millis(2_000), 1));
        assert!(
            !bucket.try_acquire(Duration::from_millis(1_000), 1),
            "a clock going backwards adds no tokens"
        );
    }

    /// Responses are charged once their size is known. If the excess were forgiven, a peer could
    /// overdraw again every millisecond.
    ///
    /// Covers scenario P13.
    #[test]
    fn overdraft_is_carried_as_debt() {
        let mut bucket = TokenBucket::new(100, Duration::from_secs(1));
        let mut spent = 0;
        for now in 0..60_000 {
            if bucket.try_acquire(Duration::from_millis(now), 1) {
                bucket.charge(999);
                spent += 1_000;
            }
        }
        assert!((5_000..=7_000).contains(&spent), "{spent} of 6,000");
    }

    #[test]
    fn burst_is_allowed_and_flood_is_delayed() {
        let mut bucket = TokenBucket::new(1_000, Duration::from_secs(20));
        assert!((0..1_000).all(|_| bucket.reserve(Duration::ZERO).is_zero()));
        let end = (0..500).fold(Duration::ZERO, |now, _| now + bucket.reserve(now));
        assert_eq!(end, Duration::from_secs(10));
    }

    #[test]
    fn slow_refill_is_not_lost_to_rounding() {
        let mut bucket = TokenBucket::new(1, Duration::from_secs(300));
        assert!(bucket.try_acquire(Duration::from_millis(0), 1));
        let granted =
            (1..=600).filter(|s| bucket.try_acquire(Duration::from_millis(s * 1_000), 1)).count();
        assert_eq!(granted, 2);
    }
}

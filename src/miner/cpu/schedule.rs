//! The schedule of a paced miner: attempt `k` (one hash) is due `k / rate` seconds after the start.
//!
//! The miner hashes ahead of the schedule and holds a solution until its attempt is due. Attempts
//! that are not due yet when the work changes are discarded, whatever their result, and made again
//! on other headers. Attempts that fall due while there is no work are made late. Every attempt
//! therefore counts exactly once, and blocks form a Poisson process with mean interval work / rate.

use std::time::{Duration, Instant};

/// How late an attempt may be made; later ones are skipped. If this is too short, ordinary delays
/// lower the rate. If it is too long, a stall is followed by a burst of blocks.
const MAX_LAG: Duration = Duration::from_secs(1);
/// How long the miner counts as behind after it skipped attempts, so that polling notices it.
const BEHIND_FOR: Duration = Duration::from_secs(3);

/// Counts the attempts that are due and those that were made. The caller passes in the time.
#[derive(Debug)]
pub(super) struct Schedule {
    /// Attempts per second.
    rate: f64,
    /// Time of the last rate change.
    changed_at: Instant,
    /// The attempts due by `changed_at`. The fraction is kept, so that frequent changes do not lower
    /// a slow rate.
    due_at_change: f64,
    /// Number of the last attempt that was made or skipped.
    position: u64,
    /// Number of attempts that were skipped because they were more than `MAX_LAG` late.
    skipped: u64,
    last_skip: Option<Instant>,
}

impl Schedule {
    /// Creates a schedule with a rate of 0.
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            rate: 0.0,
            changed_at: now,
            due_at_change: 0.0,
            position: 0,
            skipped: 0,
            last_skip: None,
        }
    }

    /// Returns the number of attempts that are due by `now`, including a fraction of the next one.
    fn due(&self, now: Instant) -> f64 {
        let elapsed = now.saturating_duration_since(self.changed_at);
        self.due_at_change + elapsed.as_secs_f64() * self.rate
    }

    /// Changes the rate from `now` on.
    pub(super) fn set_rate(&mut self, rate: f64, now: Instant) {
        self.rewind(now);
        let mut late = self.due(now) - self.position as f64;
        if rate < self.rate {
            // Scale down the backlog of whole attempts, so that catching up takes no longer at the
            // new rate than it would have at the old one. Progress towards the next one stays.
            late = late.fract() + (late.trunc() * rate / self.rate).floor();
            self.last_skip = None;
        }
        self.changed_at = now;
        self.due_at_change = self.position as f64 + late;
        self.rate = rate;
    }

    /// Discards the attempts that were made ahead of `now`.
    pub(super) fn rewind(&mut self, now: Instant) {
        self.position = self.position.min(self.due(now) as u64);
    }

    /// Returns the number of attempts to make now, at least one, to get `ahead` of the schedule.
    /// Skips the expired attempts first.
    pub(super) fn plan(&mut self, now: Instant, ahead: Duration) -> u64 {
        let expired = self.expired_attempts(now);
        if expired > 0 {
            self.position += expired;
            self.skipped += expired;
            self.last_skip = Some(now);
        }
        let end = self.due(now + ahead) as u64;
        end.saturating_sub(self.position).max(1)
    }

    /// Returns the number of outstanding attempts that fell due more than [`MAX_LAG`] ago.
    fn expired_attempts(&self, now: Instant) -> u64 {
        let overdue = self.due(now) - MAX_LAG.as_secs_f64() * self.rate;
        (overdue as u64).saturating_sub(self.position)
    }

    /// Records attempts and returns the number of the last one.
    pub(super) const fn record(&mut self, attempts: u64) -> u64 {
        self.position += attempts;
        self.position
    }

    /// Returns whether attempt `number` was made and has not been discarded.
    pub(super) const fn has_made(&self, number: u64) -> bool {
        self.position >= number
    }

    /// Returns the time until attempt `number` is due, or zero if it is already due.
    pub(super) fn time_until(&self, number: u64, now: Instant) -> Duration {
        let missing = number as f64 - self.due(now);
        if missing <= 0.0 {
            return Duration::ZERO;
        }
        Duration::try_from_secs_f64(missing / self.rate).unwrap_or(Duration::MAX)
    }

    /// Returns the number of attempts that were made and are due.
    pub(super) fn completed(&self, now: Instant) -> u64 {
        let position = self.position.min(self.due(now) as u64);
        position.saturating_sub(self.skipped)
    }

    /// Returns whether every recent attempt was made, or can still be made, in time.
    pub(super) fn keeps_rate(&self, now: Instant) -> bool {
        let is_recent = |skip| now.saturating_duration_since(skip) < BEHIND_FOR;
        self.expired_attempts(now) == 0 && !self.last_skip.is_some_and(is_recent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn started(rate: f64) -> (Schedule, Instant) {
        let start = Instant::now();
        let mut schedule = Schedule::new(start);
        schedule.set_rate(rate, start);
        (schedule, start)
    }

    #[test]
    fn attempt_is_due_at_its_number_divided_by_the_rate() {
        let (mut schedule, start) = started(1024.0);
        assert_eq!(schedule.plan(start, 250 * MS), 256);
        let winner = schedule.record(128);
        assert_eq!(schedule.time_until(winner, start), 125 * MS);
        assert_eq!(schedule.time_until(winner, start + 125 * MS), Duration::ZERO);
        assert_eq!(schedule.completed(start + 125 * MS / 2), 64);
        // New work after the winner was due leaves it valid. Earlier new work discards it.
        schedule.rewind(start + 125 * MS);
        assert!(schedule.has_made(winner));
        schedule.rewind(start + 124 * MS);
        assert!(!schedule.has_made(winner));
    }

    // Work changes more often than a slow miner makes attempts, and each change is followed by a
    // time without work.
    #[test]
    fn interruptions_neither_lose_nor_add_attempts() {
        for rate in [0.5, 50.0, 65_536.0, 1e7] {
            let (mut schedule, start) = started(rate);
            let mut now = start;
            for round in 0..10_000 {
                now += 7 * MS;
                let attempts = schedule.plan(now, 100 * MS);
                schedule.record(attempts.next_multiple_of(16));
                now += 13 * MS;
                // The two rates alternate, so their mean is `rate`.
                let factor = if round % 2 == 0 { 0.5 } else { 1.5 };
                schedule.set_rate(rate * factor, now);
            }
            let expected = rate * 200.0;
            let error = (schedule.completed(now) as f64 - expected).abs();
            assert!(error <= 1.0 + expected * 1e-4, "{rate}: {error}");
            assert!(schedule.keeps_rate(now));
        }
    }

    #[test]
    fn long_stall_skips_attempts_and_is_reported() {
        let (mut schedule, start) = started(1000.0);
        assert!(schedule.keeps_rate(start + MAX_LAG));
        let now = start + 10 * MAX_LAG;
        assert!(!schedule.keeps_rate(now));
        assert_eq!(schedule.plan(now, Duration::ZERO), 1000);
        schedule.record(1_000_000);
        assert_eq!(schedule.completed(now), 1000);
        assert!(!schedule.keeps_rate(now) && schedule.keeps_rate(now + BEHIND_FOR));
    }

    #[test]
    fn nothing_falls_due_during_a_pause() {
        let (mut schedule, start) = started(1000.0);
        schedule.set_rate(0.0, start + 500 * MS);
        let later = start + Duration::from_secs(3600);
        assert!(schedule.keeps_rate(later));
        assert_eq!(schedule.time_until(1, later), Duration::MAX);
        schedule.set_rate(1000.0, later);
        assert_eq!(schedule.plan(later, 125 * MS), 125);
    }
}

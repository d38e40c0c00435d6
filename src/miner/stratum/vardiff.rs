//! Variable share difficulty (vardiff), targeting one share every few seconds per connection.
//!
//! Fewer shares give a poor hash rate estimate, and more add load without improving it. The
//! difficulty is reconsidered after twelve shares or one minute. The estimate uses only the work of
//! accepted shares, so a miner cannot overstate its rate.

use std::time::Duration;

use super::difficulty::Difficulty;

/// Target interval between shares, in seconds.
const TARGET_SHARE_SECONDS: f64 = 5.0;
/// Number of shares that ends a sampling window; estimates the rate to about 30%.
const WINDOW_SHARES: u32 = 12;
/// Time that ends a sampling window with fewer shares.
const WINDOW_TIME: Duration = Duration::from_secs(60);
/// Factor by which the share rate may miss its target without an adjustment, so that random
/// variation alone triggers none.
const TOLERANCE: f64 = 1.6;
/// Largest factor by which one adjustment lowers the difficulty. It is small because a lack of
/// shares may be bad luck.
const MAX_DECREASE: f64 = 4.0;
/// Largest factor by which one adjustment raises the difficulty. It is large because a very high
/// share rate is never luck, and a farm starting at a CPU's difficulty must converge quickly.
const MAX_INCREASE: f64 = 1_000_000.0;
/// Share rate above which useful shares would be delayed by the flood. The difficulty is raised to
/// stay below it, even if the miner requested a fixed difficulty or blocks are easier.
const MAX_SHARES_PER_SECOND: f64 = 5.0;
/// Shortest assumed length of a sampling window in seconds, so that simultaneous shares do not give
/// an infinite rate.
const MIN_WINDOW_SECONDS: f64 = 0.001;

/// The vardiff state of one connection.
#[derive(Debug)]
pub(super) struct Vardiff {
    /// The difficulty that suits the miner, before the limits of [`Self::for_block`].
    preferred: Difficulty,
    /// The minimum difficulty that the miner supports.
    minimum: Option<Difficulty>,
    /// The fixed difficulty requested in the password.
    fixed: Option<Difficulty>,
    /// Whether any share was accepted. From then on, suggested difficulties are ignored.
    has_shares: bool,
    /// Start of the current sampling window.
    window_start: Duration,
    /// Number of shares accepted in the current window.
    shares: u32,
    /// Expected number of hashes behind the shares in the current window.
    hashes: f64,
    /// Estimated difficulty below which this miner would flood the server.
    flood_threshold: Difficulty,
}

impl Vardiff {
    /// Starts at [`Difficulty::START`].
    pub(super) const fn new(now: Duration) -> Self {
        Self {
            preferred: Difficulty::START,
            minimum: None,
            fixed: None,
            has_shares: false,
            window_start: now,
            shares: 0,
            hashes: 0.0,
            flood_threshold: Difficulty::SLOW_CPU,
        }
    }

    /// Sets the initial difficulty. Ignored after the first share: it restarts the sampling window,
    /// so a miner repeating it could flood the server indefinitely.
    pub(super) fn suggest(&mut self, difficulty: Difficulty, now: Duration) {
        if self.fixed.is_none() && !self.has_shares {
            self.restart_at(difficulty, now);
        }
    }

    /// Fixes the difficulty. It is raised only while shares flood the server.
    pub(super) fn set_fixed(&mut self, difficulty: Difficulty, now: Duration) {
        self.fixed = Some(difficulty);
        self.restart_at(difficulty, now);
    }

    /// Sets the miner's minimum difficulty, which applies even if blocks are easier.
    pub(super) fn set_minimum(&mut self, minimum: Difficulty) {
        // Round up, because rounding down would go below the miner's minimum.
        self.minimum = Some(minimum.round_up());
    }

    /// Returns the share difficulty for work with block difficulty `block`. It is capped at `block`
    /// so that no blocks are missed, unless blocks alone would flood the server or the miner's
    /// minimum is higher.
    pub(super) fn for_block(&self, block: Difficulty) -> Difficulty {
        let difficulty = self.preferred.min(block.max(self.flood_threshold)).round_down();
        self.minimum.map_or(difficulty, |minimum| difficulty.max(minimum))
    }

    /// Records an accepted share.
    pub(super) fn record_share(&mut self, difficulty: Difficulty) {
        self.has_shares = true;
        self.shares = self.shares.saturating_add(1);
        self.hashes += difficulty.hashes();
    }

    /// Adjusts the difficulty if the sampling window is complete. `difficulty` is the one currently
    /// in effect.
    pub(super) fn adjust(&mut self, difficulty: Difficulty, now: Duration) {
        let elapsed = now.saturating_sub(self.window_start);
        if self.shares < WINDOW_SHARES && elapsed < WINDOW_TIME {
            return;
        }

        let hash_rate = self.hashes / elapsed.as_secs_f64().max(MIN_WINDOW_SECONDS);
        self.flood_threshold =
            Difficulty::of_hashes(hash_rate / MAX_SHARES_PER_SECOND).unwrap_or(Difficulty::MIN);
        self.restart(now);

        // This also restores a fixed difficulty after an apparent flood, because a burst of twelve
        // shares can be random.
        if let Some(fixed) = self.fixed
            && fixed >= self.flood_threshold
        {
            self.preferred = fixed;
            return;
        }

        let ideal_factor = hash_rate * TARGET_SHARE_SECONDS / difficulty.hashes();
        if !(1.0 / TOLERANCE..=TOLERANCE).contains(&ideal_factor) {
            let factor = ideal_factor.clamp(1.0 / MAX_DECREASE, MAX_INCREASE);
            self.preferred = difficulty.times(factor).round_down();
        }
    }

    /// Starts a new sampling window at `difficulty`.
    fn restart_at(&mut self, difficulty: Difficulty, now: Duration) {
        self.preferred = difficulty;
        self.restart(now);
    }

    /// Starts a new sampling window.
    pub(super) const fn restart(&mut self, now: Duration) {
        self.window_start = now;
        self.shares = 0;
        self.hashes = 0.0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates ten minutes of mining at `rate` hashes per second. Returns the final difficulty
    /// and the number of shares in the last minute.
    fn settle(mut vardiff: Vardiff, rate: f64, block: Difficulty) -> (Difficulty, u32) {
        let mut now = Duration::ZERO;
        let mut last_minute = 0;
        let mut due = 0.0;
        while now < Duration::from_secs(600) {
            let difficulty = vardiff.for_block(block);
            let wait = (difficulty.hashes() / rate).min(5.0);
            now += Duration::from_secs_f64(wait);
            due += wait * rate / difficulty.hashes();
            if due >= 0.999 {
                due -= 1.0;
                vardiff.record_share(difficulty);
                last_minute += u32::from(now > Duration::from_secs(540));
            }
            vardiff.adjust(difficulty, now);
        }
        (vardiff.for_block(block), last_minute)
    }

    #[test]
    fn every_miner_settles_at_a_dozen_shares_a_minute() {
        for rate in [3e3, 1e5, 1e7, 1e9, 1e12, 2e14] {
            let (difficulty, shares) = settle(Vardiff::new(Duration::ZERO), rate, Difficulty::MAX);
            let seconds = difficulty.hashes() / rate;
            assert!((3.0..9.0).contains(&seconds), "{rate}: {seconds} s a share");
            assert!((6..=21).contains(&shares), "{rate}: {shares}");
        }
    }

    #[test]
    fn a_share_is_never_harder_than_the_block() {
        let block = Difficulty::new(1e-9).unwrap();
        let (difficulty, _) = settle(Vardiff::new(Duration::ZERO), 10.0, block);
        assert_eq!(difficulty, block);
    }

    // On regtest a CPU finds a block every microsecond, and would otherwise submit only stale ones.
    #[test]
    fn difficulty_exceeds_block_to_prevent_flood() {
        let block = Difficulty::new(1e-9).unwrap();
        let begin = Vardiff::new(Duration::ZERO).for_block(block);
        assert_eq!(begin, Difficulty::SLOW_CPU);
        let (difficulty, _) = settle(Vardiff::new(Duration::ZERO), 1e7, block);
        let seconds = difficulty.hashes() / 1e7;
        assert!((0.1..0.4).contains(&seconds), "{seconds}");
    }

    #[test]
    fn fixed_difficulty_holds_unless_flooding() {
        let asked = Difficulty::new(0.5).unwrap();
        let keeping = || {
            let mut vardiff = Vardiff::new(Duration::ZERO);
            vardiff.set_fixed(asked, Duration::ZERO);
            vardiff.suggest(Difficulty::MAX, Duration::ZERO);
            vardiff
        };
        assert_eq!(settle(keeping(), 1e7, Difficulty::MAX).0, asked);
        assert!(settle(keeping(), 1e12, Difficulty::MAX).0 > asked);
    }

    /// At three shares per second, a random burst soon looks like a flood. That must not discard
    /// the fixed difficulty permanently.
    #[test]
    fn fixed_difficulty_is_restored_after_flood() {
        let asked = Difficulty::new(0.5).unwrap();
        let mut vardiff = Vardiff::new(Duration::ZERO);
        vardiff.set_fixed(asked, Duration::ZERO);
        for _ in 0..WINDOW_SHARES {
            vardiff.record_share(asked);
        }
        vardiff.adjust(asked, Duration::from_secs(2));
        let raised = vardiff.for_block(Difficulty::MAX);
        assert!(raised > asked);
        vardiff.record_share(raised);
        vardiff.adjust(raised, Duration::from_secs(70));
        assert_eq!(vardiff.for_block(Difficulty::MAX), asked);
    }

    #[test]
    fn suggestions_are_ignored_after_first_share() {
        let mut vardiff = Vardiff::new(Duration::ZERO);
        vardiff.suggest(Difficulty::MIN, Duration::ZERO);
        assert_eq!(vardiff.for_block(Difficulty::MAX), Difficulty::MIN);
        for _ in 0..2 * WINDOW_SHARES {
            vardiff.record_share(Difficulty::MIN);
            vardiff.suggest(Difficulty::MIN, Duration::ZERO);
        }
        vardiff.adjust(Difficulty::MIN, Duration::from_millis(1));
        assert!(vardiff.for_block(Difficulty::MAX) > Difficulty::MIN);
    }

    #[test]
    fn minimum_difficulty_overrides_block_difficulty() {
        let mut vardiff = Vardiff::new(Duration::ZERO);
        let minimum = Difficulty::new(256.0).unwrap();
        vardiff.set_minimum(minimum);
        assert_eq!(vardiff.for_block(Difficulty::MIN), minimum);
        for (asked, given) in [(1.5, 2.0), (1.0, 1.0), (0.75, 0.75), (2047.001, 2048.0)] {
            vardiff.set_minimum(Difficulty::new(asked).unwrap());
            assert_eq!(vardiff.for_block(Difficulty::MIN).value(), given);
        }
        vardiff.set_fixed(Difficulty::new(3000.9).unwrap(), Duration::ZERO);
        assert_eq!(vardiff.for_block(Difficulty::MAX).value(), 3000.0);
    }
}

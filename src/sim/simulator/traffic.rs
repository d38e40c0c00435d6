//! Background payments, which only make blocks larger.

use super::time::{Micros, seconds};

/// The mean size of a real lab's background payments, in bytes.
pub(super) const TRAFFIC_SIZE: u32 = 360;

/// Payments at a steady rate, which every miner knows at once.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    /// In payments per second.
    rate: f64,
    /// When the rate was last set.
    since: Micros,
    /// The payments before `since`.
    earlier: u64,
}

impl Traffic {
    pub(super) fn set_rate(&mut self, now: Micros, rate: f64) {
        *self = Self { rate, since: now, earlier: self.sent(now) };
    }

    /// The number of payments so far.
    pub(super) fn sent(&self, now: Micros) -> u64 {
        self.earlier + (self.rate * seconds(now - self.since)) as u64
    }
}

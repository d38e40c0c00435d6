//! Injectable time source for block validation.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quarry_core::primitives::unix_now;

/// A function that returns the current Unix time in seconds.
pub type Clock = Arc<dyn Fn() -> u64 + Send + Sync>;

/// The system clock.
pub fn system_clock() -> Clock {
    Arc::new(unix_now)
}

/// A clock that follows the system clock until a mock time is set (`setmocktime`), for tests of
/// whole nodes. Clones share the mock time.
#[derive(Debug, Clone, Default)]
pub struct SettableClock {
    /// The mock time, or 0 to use the system clock.
    time: Arc<AtomicU64>,
}

impl SettableClock {
    /// Freezes the clock at the Unix time `seconds`. 0 restores the system clock.
    pub fn set(&self, seconds: u64) {
        self.time.store(seconds, Ordering::Relaxed);
    }

    /// Returns whether a mock time is set.
    pub fn is_mocked(&self) -> bool {
        self.mock_time() != 0
    }

    /// Returns the mock time, or 0 for the system clock.
    pub fn mock_time(&self) -> u64 {
        self.time.load(Ordering::Relaxed)
    }

    /// Returns a [`Clock`] that reads this clock.
    pub fn clock(&self) -> Clock {
        let time = Arc::clone(&self.time);
        Arc::new(move || match time.load(Ordering::Relaxed) {
            0 => unix_now(),
            mock_time => mock_time,
        })
    }
}

//! A process-wide switch for small caches.
//!
//! In a classroom, dozens of nodes run on one machine. With the usual cache sizes, each of them
//! would keep several copies of all the session's transactions in memory.

use std::sync::atomic::{AtomicBool, Ordering};

static USE_SMALL_SIZES: AtomicBool = AtomicBool::new(false);

/// Selects the small sizes. Call this before any database is opened.
pub fn shrink() {
    USE_SMALL_SIZES.store(true, Ordering::Relaxed);
}

/// Chooses a cache's size: `small` if `shrink` has been called, and `usual` otherwise.
pub fn size(usual: usize, small: usize) -> usize {
    if USE_SMALL_SIZES.load(Ordering::Relaxed) { small } else { usual }
}

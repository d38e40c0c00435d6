//! A process-wide switch for small caches.
//!
//! A class runs dozens of nodes on one machine. With the usual sizes, each node would hold all
//! transactions of a lecture in memory several times.

use std::sync::atomic::{AtomicBool, Ordering};

static USE_SMALL_SIZES: AtomicBool = AtomicBool::new(false);

/// Selects the small sizes. Call this before any database is opened.
pub fn shrink() {
    USE_SMALL_SIZES.store(true, Ordering::Relaxed);
}

/// Returns the size that applies to this process.
pub fn size(usual: usize, small: usize) -> usize {
    if USE_SMALL_SIZES.load(Ordering::Relaxed) { small } else { usual }
}

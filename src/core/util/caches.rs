//! Whether this process keeps small caches. A class runs dozens of nodes on one machine, and each of them
//! would otherwise hold all payments of a lecture in memory several times.

use std::sync::atomic::{AtomicBool, Ordering};

static ARE_SMALL: AtomicBool = AtomicBool::new(false);

/// Selects the small sizes. It must precede the opening of any database.
pub fn shrink() {
    ARE_SMALL.store(true, Ordering::Relaxed);
}

/// Returns the size that applies to this process.
pub fn size(usual: usize, small: usize) -> usize {
    if ARE_SMALL.load(Ordering::Relaxed) { small } else { usual }
}

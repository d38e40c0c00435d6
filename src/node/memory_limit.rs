//! Warns of an address space limit under which a node may abort without giving a reason.

use quarry_core::os::process::address_space_limit;
use quarry_core::util::log;

/// The address space that a node reserves for its threads, their allocator arenas and RocksDB's
/// caches.
const NEEDED_BYTES: u64 = 2 << 30;

/// Warns if the limit is low. This must happen in advance, because a failed allocation in RocksDB is
/// a C++ exception, which Rust cannot catch or describe. A low limit is not an error, because it
/// often suffices.
pub(super) fn warn_if_low() {
    if let Some(limit) = address_space_limit()
        && limit < NEEDED_BYTES
    {
        log::warn!(
            "the virtual memory limit (ulimit -v) is {} MiB; a node needs about {} MiB, and aborts \
             if it gets less",
            limit >> 20,
            NEEDED_BYTES >> 20
        );
    }
}

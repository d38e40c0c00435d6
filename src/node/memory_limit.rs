//! Warns of an address space limit under which a node may abort without giving a reason.

/// What a node reserves with its threads, their allocator arenas and RocksDB's caches.
const NEEDED_BYTES: u64 = 2 << 30;

/// Logs the warning before anything can fail. A failed allocation in RocksDB is a C++ exception,
/// which Rust cannot catch or describe. The limit is no error, because smaller ones often suffice.
pub(super) fn warn_if_low() {
    let limit = quarry_core::os::process::address_space_limit();
    if let Some(limit) = limit.filter(|limit| *limit < NEEDED_BYTES) {
        quarry_core::util::log::warn!(
            "the virtual memory limit (ulimit -v) is {} MiB; a node needs about {} MiB, and aborts if it gets less",
            limit >> 20,
            NEEDED_BYTES >> 20
        );
    }
}

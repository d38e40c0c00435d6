//! Peak heap usage checks, using a counting allocator.

/// Runs `call` and panics if its peak heap usage exceeds `fixed + factor * input` bytes.
///
/// Only allocations of the calling thread are counted.
pub fn bounded<T>(
    what: &str,
    input: usize,
    factor: u64,
    fixed: u64,
    call: impl FnOnce() -> T,
) -> T {
    let mut result = None;
    let used = allocation_counter::measure(|| result = Some(call())).bytes_max;
    let allowed = fixed + factor * u64::try_from(input).expect("a length fits in 64 bits");
    assert!(
        used <= allowed,
        "{what}: allocated {used} bytes for {input} bytes of input (limit {allowed})"
    );
    result.expect("the closure ran")
}

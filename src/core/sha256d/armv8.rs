//! SHA-256d kernel for the ARMv8 SHA-2 extension.
//!
//! This file wraps the CPU's instructions. The `define_scan_batches` macro builds the miner's nonce
//! scan from these wrappers, and hashes several versions of the block header side by side.
//!
//! The state is two vectors, lowest word first: A B C D and E F G H. `sha256h` and `sha256h2` each
//! take both vectors and advance one of them by four rounds.

use std::arch::aarch64::{
    uint32x4_t, vaddq_u32, vcombine_u32, vcreate_u32, vgetq_lane_u32, vsha256h2q_u32,
    vsha256hq_u32, vsha256su0q_u32, vsha256su1q_u32,
};
use std::arch::is_aarch64_feature_detected;

use super::NonceRange;
use super::groups::{INTERLEAVE, define_scan_batches};
use super::kernel::{OnCandidate, ScanFlow};
use super::prepared::{HASH_BITS, HEADER_BITS, INITIAL, K, PAD, Prepared, Version};

/// Four 32-bit words.
type Vector = uint32x4_t;

/// One vector for each of the header versions that are hashed side by side.
type PerVersion = [Vector; INTERLEAVE];

#[target_feature(enable = "neon,sha2")]
#[inline]
fn vector([a, b, c, d]: [u32; 4]) -> Vector {
    let half = |low: u32, high: u32| vcreate_u32((u64::from(high) << 32) | u64::from(low));
    vcombine_u32(half(a, b), half(c, d))
}

#[target_feature(enable = "neon,sha2")]
#[inline]
fn add(a: Vector, b: Vector) -> Vector {
    vaddq_u32(a, b)
}

/// Converts the state words A to H to the two vectors that the SHA instructions expect.
#[target_feature(enable = "neon,sha2")]
#[inline]
fn packed([a, b, c, d, e, f, g, h]: [u32; 8]) -> (Vector, Vector) {
    (vector([a, b, c, d]), vector([e, f, g, h]))
}

/// Converts a state from the instructions' layout to the vectors A B C D and E F G H.
#[target_feature(enable = "neon,sha2")]
#[inline]
fn unpacked(abcd: Vector, efgh: Vector) -> (Vector, Vector) {
    (abcd, efgh)
}

/// Computes the next four words of the message schedule from the previous sixteen, oldest first.
#[target_feature(enable = "neon,sha2")]
#[inline]
fn next(a: Vector, b: Vector, c: Vector, d: Vector) -> Vector {
    vsha256su1q_u32(vsha256su0q_u32(a, b), c, d)
}

/// Runs four rounds for each header version. `x` and `y` are the two vectors of each state, and
/// `sums` holds the round constants plus the schedule words.
#[target_feature(enable = "neon,sha2")]
#[inline]
fn rounds(x: &mut PerVersion, y: &mut PerVersion, sums: &PerVersion) {
    for i in 0..INTERLEAVE {
        let abcd = x[i];
        x[i] = vsha256hq_u32(abcd, y[i], sums[i]);
        y[i] = vsha256h2q_u32(y[i], abcd, sums[i]);
    }
}

/// Returns the final `h` (round 63), which equals `e` after round 60.
#[target_feature(enable = "neon,sha2")]
#[inline]
fn top_word(x: Vector, y: Vector, sums: Vector) -> u32 {
    vgetq_lane_u32::<3>(vsha256h2q_u32(y, x, sums))
}

define_scan_batches!(#[target_feature(enable = "neon,sha2")]);

/// Returns whether the CPU supports this kernel.
pub(super) fn is_available() -> bool {
    is_aarch64_feature_detected!("neon") && is_aarch64_feature_detected!("sha2")
}

/// Scans a nonce range; see [`Scan`](super::kernel::Scan).
///
/// # Panics
/// Panics if [`is_available`] returns false.
#[expect(unsafe_code, reason = "calls a `#[target_feature]` function")]
pub(super) fn scan(
    prepared: &Prepared,
    range: NonceRange,
    on_candidate: &mut OnCandidate<'_>,
) -> ScanFlow {
    assert!(is_available(), "the CPU must support NEON and SHA-2");
    // SAFETY: `scan_batches` requires only the NEON and SHA-2 target features, which the assertion
    // above has checked.
    unsafe { scan_batches(prepared, range, on_candidate) }
}

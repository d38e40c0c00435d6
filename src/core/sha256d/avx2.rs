//! SHA-256d kernel for AVX2, hashing eight nonces in parallel.
//!
//! The `define_scan_batches` macro generates the miner's nonce scan, `scan_batches`. It refers by
//! name to the type `V`, which holds one 32-bit word per nonce, and to the operations and constants
//! that this file defines or imports.

use std::arch::x86_64::{
    _mm256_castsi256_ps, _mm256_cmpeq_epi32, _mm256_min_epu32, _mm256_movemask_ps,
    _mm256_setr_epi32, _mm256_shuffle_epi8,
};

use super::NonceRange;
use super::kernel::{OnCandidate, ScanFlow};
use super::prepared::{self as scalar, HASH_BITS, HEADER_BITS, INITIAL, K, PAD, Prepared, Version};
use super::rounds::{define_scan_batches, eight_times};
use crate::sha256::avx2::{V, add, big0, big1, ch, maj, small0, small1, splat};

/// Number of nonces hashed in parallel.
const LANES: u32 = 8;

/// Reverses the byte order of each word.
#[target_feature(enable = "avx2")]
#[inline]
fn swap_bytes(words: V) -> V {
    // The source index of each byte, within each 128-bit half.
    let [a, b, c, d] = [0x0001_0203, 0x0405_0607, 0x0809_0a0b, 0x0c0d_0e0f];
    _mm256_shuffle_epi8(words, _mm256_setr_epi32(a, b, c, d, a, b, c, d))
}

/// Returns a vector in which each lane holds its own index.
#[target_feature(enable = "avx2")]
#[inline]
fn lane_indices() -> V {
    _mm256_setr_epi32(0, 1, 2, 3, 4, 5, 6, 7)
}

/// Returns a bitmask of the lanes in which `words` is less than or equal to `top`.
#[target_feature(enable = "avx2")]
#[inline]
fn at_most(words: V, top: V) -> u32 {
    let is_low = _mm256_cmpeq_epi32(_mm256_min_epu32(words, top), words);
    _mm256_movemask_ps(_mm256_castsi256_ps(is_low)).cast_unsigned()
}

define_scan_batches!(#[target_feature(enable = "avx2")]);

/// Returns whether the CPU supports this kernel.
pub(super) fn is_available() -> bool {
    is_x86_feature_detected!("avx2")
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
    assert!(is_available(), "the CPU must support AVX2");
    // SAFETY: `scan_batches` requires only the AVX2 target feature, which the assertion above has
    // checked.
    unsafe { scan_batches(prepared, range, on_candidate) }
}

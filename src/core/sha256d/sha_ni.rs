//! SHA-256d kernel for the x86 SHA extensions (SHA-NI).
//!
//! This file wraps the CPU's instructions. The `define_scan_batches` macro builds the miner's nonce
//! scan from these wrappers, and hashes several versions of the block header side by side.
//!
//! The state is two vectors, lowest word first: F E B A and H G D C. `sha256rnds2` takes both and
//! returns F E B A after two more rounds; the old F E B A then becomes the new H G D C.

use std::arch::asm;
use std::arch::x86_64::{
    __m128i, _mm_add_epi32, _mm_alignr_epi8, _mm_blend_epi16, _mm_cvtsi128_si32, _mm_setr_epi32,
    _mm_sha256msg1_epu32, _mm_sha256msg2_epu32, _mm_sha256rnds2_epu32, _mm_shuffle_epi32,
};

use super::NonceRange;
use super::groups::{INTERLEAVE, define_scan_batches};
use super::kernel::{OnCandidate, ScanFlow};
use super::prepared::{HASH_BITS, HEADER_BITS, INITIAL, K, PAD, Prepared, Version};

/// Four 32-bit words.
type Vector = __m128i;

/// One vector for each of the header versions that are hashed side by side.
type PerVersion = [Vector; INTERLEAVE];

#[target_feature(enable = "sha,sse4.1,ssse3")]
#[inline]
fn vector([a, b, c, d]: [u32; 4]) -> Vector {
    _mm_setr_epi32(a.cast_signed(), b.cast_signed(), c.cast_signed(), d.cast_signed())
}

#[target_feature(enable = "sha,sse4.1,ssse3")]
#[inline]
fn add(a: Vector, b: Vector) -> Vector {
    _mm_add_epi32(a, b)
}

/// Converts the state words A to H to the two vectors that the SHA instructions expect.
#[target_feature(enable = "sha,sse4.1,ssse3")]
#[inline]
fn packed([a, b, c, d, e, f, g, h]: [u32; 8]) -> (Vector, Vector) {
    (vector([f, e, b, a]), vector([h, g, d, c]))
}

/// Converts a state from the instructions' layout to the vectors A B C D and E F G H.
#[target_feature(enable = "sha,sse4.1,ssse3")]
#[inline]
fn unpacked(feba: Vector, hgdc: Vector) -> (Vector, Vector) {
    let abef = _mm_shuffle_epi32::<0b0001_1011>(feba);
    let ghcd = _mm_shuffle_epi32::<0b1011_0001>(hgdc);
    let abcd = _mm_blend_epi16::<0b1111_0000>(abef, ghcd);
    (abcd, _mm_alignr_epi8::<8>(ghcd, abef))
}

/// Computes the next four words of the message schedule from the previous sixteen, oldest first.
#[target_feature(enable = "sha,sse4.1,ssse3")]
#[inline]
fn next(a: Vector, b: Vector, c: Vector, d: Vector) -> Vector {
    let old = add(_mm_sha256msg1_epu32(a, b), _mm_alignr_epi8::<4>(d, c));
    _mm_sha256msg2_epu32(old, d)
}

/// Runs four rounds for each header version. `x` and `y` are the two vectors of each state, and
/// `sums` holds the round constants plus the schedule words.
#[target_feature(enable = "sha,sse4.1,ssse3")]
#[inline]
fn rounds(x: &mut PerVersion, y: &mut PerVersion, sums: &PerVersion) {
    for i in 0..INTERLEAVE {
        y[i] = _mm_sha256rnds2_epu32(y[i], x[i], sums[i]);
    }
    scheduling_barrier(x, y);
    for i in 0..INTERLEAVE {
        let sums = _mm_shuffle_epi32::<0b0000_1110>(sums[i]);
        x[i] = _mm_sha256rnds2_epu32(x[i], y[i], sums);
    }
}

/// Emits no code, but forces the states of all interleaved versions into registers at this point.
/// Without it the compiler processes the versions in pairs to save registers, and the SHA
/// instructions stall on each other's results.
#[expect(unsafe_code, reason = "empty inline assembly as a scheduling barrier")]
#[target_feature(enable = "sha,sse4.1,ssse3")]
#[inline]
fn scheduling_barrier([a, b, c, d]: &mut PerVersion, [e, f, g, h]: &mut PerVersion) {
    // SAFETY: the template is only an assembler comment, so no instruction is executed.
    unsafe {
        asm!(
            "/* {} {} {} {} {} {} {} {} */",
            inout(xmm_reg) * a,
            inout(xmm_reg) * b,
            inout(xmm_reg) * c,
            inout(xmm_reg) * d,
            inout(xmm_reg) * e,
            inout(xmm_reg) * f,
            inout(xmm_reg) * g,
            inout(xmm_reg) * h,
            options(nomem, nostack, preserves_flags),
        );
    }
}

/// Returns the final `h` (round 63). It equals `e` after round 60, which is `f` after the two
/// rounds run here.
#[target_feature(enable = "sha,sse4.1,ssse3")]
#[inline]
fn top_word(x: Vector, y: Vector, sums: Vector) -> u32 {
    _mm_cvtsi128_si32(_mm_sha256rnds2_epu32(y, x, sums)).cast_unsigned()
}

define_scan_batches!(#[target_feature(enable = "sha,sse4.1,ssse3")]);

/// Returns whether the CPU supports this kernel.
pub(super) fn is_available() -> bool {
    is_x86_feature_detected!("sha")
        && is_x86_feature_detected!("sse4.1")
        && is_x86_feature_detected!("ssse3")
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
    assert!(is_available(), "the CPU must support SHA, SSE4.1 and SSSE3");
    // SAFETY: `scan_batches` requires only the SHA, SSE4.1 and SSSE3 target features, which the
    // assertion above has checked.
    unsafe { scan_batches(prepared, range, on_candidate) }
}

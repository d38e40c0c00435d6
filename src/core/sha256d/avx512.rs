//! SHA-256d kernel for AVX-512 (F and BW), hashing 32 nonces in parallel in pairs of vectors.
//!
//! The `define_scan_batches` macro generates the miner's nonce scan, `scan_batches`. It refers by
//! name to the type `V`, which holds one 32-bit word per nonce, and to the operations and constants
//! that this file defines or imports.
//!
//! The two vectors of a pair are interleaved to hide instruction latency. Each rotation is one
//! instruction (`vprord`), as is each three-operand bitwise function (`vpternlogd`).

use std::arch::x86_64::{
    __m512i, _mm512_add_epi32, _mm512_cmple_epu32_mask, _mm512_ror_epi32, _mm512_set1_epi32,
    _mm512_set4_epi32, _mm512_setr_epi32, _mm512_shuffle_epi8, _mm512_srli_epi32,
    _mm512_ternarylogic_epi32,
};

use super::NonceRange;
use super::kernel::{OnCandidate, ScanFlow};
use super::prepared::{self as scalar, HASH_BITS, HEADER_BITS, INITIAL, K, PAD, Prepared, Version};
use super::rounds::{define_scan_batches, eight_times};

/// A pair of vectors with sixteen words each.
#[derive(Clone, Copy)]
struct V(__m512i, __m512i);

/// Number of nonces hashed in parallel.
const LANES: u32 = 32;

/// Defines each function twice with this kernel's target features: on single vectors (in module
/// `single`) and on pairs.
macro_rules! vector_functions {
    ($($name:ident($($operand:ident),*) = $value:expr;)*) => {
        mod single {
            use super::*;
            $(
                #[target_feature(enable = "avx512f,avx512bw")]
                #[inline]
                pub(super) fn $name($($operand: __m512i),*) -> __m512i {
                    $value
                }
            )*
        }
        $(
            #[target_feature(enable = "avx512f,avx512bw")]
            #[inline]
            fn $name($($operand: V),*) -> V {
                V(single::$name($($operand.0),*), single::$name($($operand.1),*))
            }
        )*
    };
}

// The `vpternlogd` immediates are truth tables: bit 4a + 2b + c is the result for inputs a, b, c.
vector_functions! {
    add(a, b) = _mm512_add_epi32(a, b);
    ch(e, f, g) = _mm512_ternarylogic_epi32::<0b1100_1010>(e, f, g);
    maj(a, b, c) = _mm512_ternarylogic_epi32::<0b1110_1000>(a, b, c);
    big0(x) = xor(_mm512_ror_epi32::<2>(x), _mm512_ror_epi32::<13>(x), _mm512_ror_epi32::<22>(x));
    big1(x) = xor(_mm512_ror_epi32::<6>(x), _mm512_ror_epi32::<11>(x), _mm512_ror_epi32::<25>(x));
    small0(x) = xor(_mm512_ror_epi32::<7>(x), _mm512_ror_epi32::<18>(x), _mm512_srli_epi32::<3>(x));
    small1(x) = xor(_mm512_ror_epi32::<17>(x), _mm512_ror_epi32::<19>(x), _mm512_srli_epi32::<10>(x));
    // Reverses the byte order of each word.
    swap_bytes(x) = _mm512_shuffle_epi8(x, _mm512_set4_epi32(0x0c0d_0e0f, 0x0809_0a0b, 0x0405_0607, 0x0001_0203));
}

/// Returns the XOR of three vectors, in one instruction.
#[target_feature(enable = "avx512f,avx512bw")]
#[inline]
fn xor(a: __m512i, b: __m512i, c: __m512i) -> __m512i {
    _mm512_ternarylogic_epi32::<0b1001_0110>(a, b, c)
}

#[target_feature(enable = "avx512f,avx512bw")]
#[inline]
fn splat(word: u32) -> V {
    let vector = _mm512_set1_epi32(word.cast_signed());
    V(vector, vector)
}

/// Returns a vector pair in which each lane holds its own index.
#[target_feature(enable = "avx512f,avx512bw")]
#[inline]
fn lane_indices() -> V {
    let lanes = _mm512_setr_epi32(0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15);
    V(lanes, _mm512_add_epi32(lanes, _mm512_set1_epi32(16)))
}

/// Returns a bitmask of the lanes in which `words` is less than or equal to `top`.
#[target_feature(enable = "avx512f,avx512bw")]
#[inline]
fn at_most(words: V, top: V) -> u32 {
    let low = _mm512_cmple_epu32_mask(words.0, top.0);
    let high = _mm512_cmple_epu32_mask(words.1, top.1);
    (u32::from(high) << 16) | u32::from(low)
}

define_scan_batches!(#[target_feature(enable = "avx512f,avx512bw")]);

/// Returns whether the CPU supports this kernel.
pub(super) fn is_available() -> bool {
    is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512bw")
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
    assert!(is_available(), "the CPU must support AVX-512 F and BW");
    // SAFETY: `scan_batches` requires only the AVX-512 F and BW target features, which the
    // assertion above has checked.
    unsafe { scan_batches(prepared, range, on_candidate) }
}

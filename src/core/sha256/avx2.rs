//! SHA-256 of eight messages in parallel, one in each lane of an AVX2 vector.
//!
//! AVX2 has no rotate instruction, so each rotation is two shifts and an OR.

use std::arch::x86_64::{
    __m256i, _mm256_add_epi32, _mm256_and_si256, _mm256_extract_epi32, _mm256_or_si256,
    _mm256_set1_epi32, _mm256_setr_epi32, _mm256_slli_epi32, _mm256_srli_epi32, _mm256_xor_si256,
};

use super::{Digests, INITIAL, K, LANES};

/// A vector of eight 32-bit words.
pub(crate) type V = __m256i;

/// Size of a SHA-256 block in bytes.
const BLOCK_LEN: usize = 64;
/// Size of the message length with which the padding ends, in bytes.
const LENGTH_FIELD_LEN: usize = 8;

/// Defines vector functions that are compiled for AVX2.
macro_rules! vector_functions {
    ($($name:ident($($operand:ident),*) = $value:expr;)*) => {$(
        #[target_feature(enable = "avx2")]
        #[inline]
        pub(crate) fn $name($($operand: V),*) -> V {
            $value
        }
    )*};
}

// `big0`, `big1`, `small0` and `small1` are Σ0, Σ1, σ0 and σ1 of FIPS 180-4, 4.1.2.
vector_functions! {
    add(a, b) = _mm256_add_epi32(a, b);
    xor(a, b) = _mm256_xor_si256(a, b);
    big0(x) = xor(xor(rotate::<2, 30>(x), rotate::<13, 19>(x)), rotate::<22, 10>(x));
    big1(x) = xor(xor(rotate::<6, 26>(x), rotate::<11, 21>(x)), rotate::<25, 7>(x));
    small0(x) = xor(xor(rotate::<7, 25>(x), rotate::<18, 14>(x)), _mm256_srli_epi32::<3>(x));
    small1(x) = xor(xor(rotate::<17, 15>(x), rotate::<19, 13>(x)), _mm256_srli_epi32::<10>(x));
    ch(e, f, g) = xor(g, _mm256_and_si256(e, xor(f, g)));
    maj(a, b, c) = xor(b, _mm256_and_si256(xor(a, b), xor(b, c)));
}

/// Rotates each word right by `R` bits. `L` must be 32 − `R`.
#[target_feature(enable = "avx2")]
#[inline]
fn rotate<const R: i32, const L: i32>(x: V) -> V {
    const { assert!(R + L == 32) };
    _mm256_or_si256(_mm256_srli_epi32::<R>(x), _mm256_slli_epi32::<L>(x))
}

/// Returns a vector with `word` in every lane.
#[target_feature(enable = "avx2")]
#[inline]
pub(crate) fn splat(word: u32) -> V {
    _mm256_set1_epi32(word.cast_signed())
}

/// Returns the words of the lanes.
#[target_feature(enable = "avx2")]
#[inline]
fn lanes(words: V) -> [i32; LANES] {
    macro_rules! extract {
        ($($lane:literal)*) => { [$(_mm256_extract_epi32::<$lane>(words)),*] };
    }
    extract!(0 1 2 3 4 5 6 7)
}

/// Compresses one block of each lane into `state` (FIPS 180-4, 6.2.2).
#[target_feature(enable = "avx2")]
fn compress(state: &mut [V; 8], blocks: &[[u8; BLOCK_LEN]; LANES]) {
    // The latest 16 words of the message schedule, as a ring buffer.
    let mut w = [splat(0); 16];
    let [mut a, mut b, mut c, mut d, mut e, mut f, mut g, mut h] = *state;
    for (t, k) in K.into_iter().enumerate() {
        w[t % 16] = if t < 16 {
            let word = |lane: usize| {
                let (words, _) = blocks[lane].as_chunks();
                i32::from_be_bytes(words[t])
            };
            _mm256_setr_epi32(
                word(0),
                word(1),
                word(2),
                word(3),
                word(4),
                word(5),
                word(6),
                word(7),
            )
        } else {
            let older = add(w[t % 16], small0(w[(t + 1) % 16]));
            add(older, add(w[(t + 9) % 16], small1(w[(t + 14) % 16])))
        };
        let t1 = add(add(add(h, splat(k)), w[t % 16]), add(ch(e, f, g), big1(e)));
        let t2 = add(big0(a), maj(a, b, c));
        (h, g, f, e, d, c, b, a) = (g, f, e, add(d, t1), c, b, a, add(t1, t2));
    }
    for (word, last) in state.iter_mut().zip([a, b, c, d, e, f, g, h]) {
        *word = add(*word, last);
    }
}

/// Returns the index of the last block of a padded message.
const fn last_block(message: &[u8]) -> usize {
    (message.len() + LENGTH_FIELD_LEN) / BLOCK_LEN
}

/// Returns a block of the padded message (FIPS 180-4, 5.1.1), or zeros after its end.
fn padded_block(message: &[u8], index: usize) -> [u8; BLOCK_LEN] {
    let mut block = [0; BLOCK_LEN];
    if let Some(rest) = message.get(index * BLOCK_LEN..) {
        if let Some(whole) = rest.first_chunk() {
            return *whole;
        }
        block[..rest.len()].copy_from_slice(rest);
        block[rest.len()] = 0x80;
    }
    if index == last_block(message) {
        let bit_len = message.len() as u64 * 8;
        block[BLOCK_LEN - LENGTH_FIELD_LEN..].copy_from_slice(&bit_len.to_be_bytes());
    }
    block
}

/// Hashes one message in each lane. All lanes run until the longest message ends, so the digest of
/// a shorter message is saved right after its last block.
#[target_feature(enable = "avx2")]
fn hash_lanes(messages: &[&[u8]; LANES]) -> Digests {
    let mut state = INITIAL.map(|word| splat(word));
    let mut digests = Digests::default();
    let last_blocks = messages.map(last_block);
    for index in 0..=last_blocks.into_iter().fold(0, usize::max) {
        compress(&mut state, &messages.map(|message| padded_block(message, index)));
        if !last_blocks.contains(&index) {
            continue;
        }
        // Save the digests of the messages that end with this block.
        for (position, words) in state.iter().enumerate() {
            for (lane, word) in lanes(*words).into_iter().enumerate() {
                if last_blocks[lane] == index {
                    let (digest_words, _) = digests[lane].as_chunks_mut();
                    digest_words[position] = word.to_be_bytes();
                }
            }
        }
    }
    digests
}

/// Hashes eight messages in the time of the longest one. Returns `None` if the CPU lacks AVX2.
#[expect(unsafe_code, reason = "calls a `#[target_feature]` function")]
pub(super) fn hash(messages: &[&[u8]; LANES]) -> Option<Digests> {
    // SAFETY: `hash_lanes` requires only the AVX2 target feature, which is checked first.
    is_x86_feature_detected!("avx2").then(|| unsafe { hash_lanes(messages) })
}

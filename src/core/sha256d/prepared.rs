//! Nonce-independent precomputation for a header, and scalar SHA-256 primitives (FIPS 180-4).
//!
//! In the inner hash's second block, words 0 to 2 are the rest of the header, word 3 is the nonce
//! and the remainder is padding. Rounds 0 to 2 are therefore the same for all nonces, and round 3
//! differs only by an addition. The version lies in the first block, so headers that differ only in
//! version have different midstates but share the second block's message schedule.

use std::array;

use crate::primitives::{BlockHeader, HEADER_LEN, Target};
use sha2::block_api::compress256;

/// The initial hash value (FIPS 180-4, 5.3.3).
pub(super) const INITIAL: [u32; 8] = [
    0x6a09_e667,
    0xbb67_ae85,
    0x3c6e_f372,
    0xa54f_f53a,
    0x510e_527f,
    0x9b05_688c,
    0x1f83_d9ab,
    0x5be0_cd19,
];

/// The round constants (FIPS 180-4, 4.2.2).
#[rustfmt::skip]
pub(super) const K: [u32; 64] = [
    0x428a_2f98, 0x7137_4491, 0xb5c0_fbcf, 0xe9b5_dba5, 0x3956_c25b, 0x59f1_11f1, 0x923f_82a4, 0xab1c_5ed5,
    0xd807_aa98, 0x1283_5b01, 0x2431_85be, 0x550c_7dc3, 0x72be_5d74, 0x80de_b1fe, 0x9bdc_06a7, 0xc19b_f174,
    0xe49b_69c1, 0xefbe_4786, 0x0fc1_9dc6, 0x240c_a1cc, 0x2de9_2c6f, 0x4a74_84aa, 0x5cb0_a9dc, 0x76f9_88da,
    0x983e_5152, 0xa831_c66d, 0xb003_27c8, 0xbf59_7fc7, 0xc6e0_0bf3, 0xd5a7_9147, 0x06ca_6351, 0x1429_2967,
    0x27b7_0a85, 0x2e1b_2138, 0x4d2c_6dfc, 0x5338_0d13, 0x650a_7354, 0x766a_0abb, 0x81c2_c92e, 0x9272_2c85,
    0xa2bf_e8a1, 0xa81a_664b, 0xc24b_8b70, 0xc76c_51a3, 0xd192_e819, 0xd699_0624, 0xf40e_3585, 0x106a_a070,
    0x19a4_c116, 0x1e37_6c08, 0x2748_774c, 0x34b0_bcb5, 0x391c_0cb3, 0x4ed8_aa4a, 0x5b9c_ca4f, 0x682e_6ff3,
    0x748f_82ee, 0x78a5_636f, 0x84c8_7814, 0x8cc7_0208, 0x90be_fffa, 0xa450_6ceb, 0xbef9_a3f7, 0xc671_78f2,
];

/// Returns the K + W sums for schedule `words`, starting at round `first`.
#[inline]
pub(super) const fn constants<const N: usize>(first: usize, words: [u32; N]) -> [u32; N] {
    let mut sums = words;
    let mut i = 0;
    while i < N {
        sums[i] = sums[i].wrapping_add(K[first + i]);
        i += 1;
    }
    sums
}

/// First padding word: a single 1 bit (FIPS 180-4, 5.1.1).
pub(super) const PAD: u32 = 0x8000_0000;
/// Last padding word of the inner hash: the header's length in bits.
pub(super) const HEADER_BITS: u32 = 80 * 8;
/// Last padding word of the outer hash: the inner digest's length in bits.
pub(super) const HASH_BITS: u32 = 32 * 8;

// The functions Σ0, Σ1, σ0, σ1, Ch and Maj of FIPS 180-4, 4.1.2.

pub(super) const fn big0(x: u32) -> u32 {
    x.rotate_right(2) ^ x.rotate_right(13) ^ x.rotate_right(22)
}

pub(super) const fn big1(x: u32) -> u32 {
    x.rotate_right(6) ^ x.rotate_right(11) ^ x.rotate_right(25)
}

pub(super) const fn small0(x: u32) -> u32 {
    x.rotate_right(7) ^ x.rotate_right(18) ^ (x >> 3)
}

pub(super) const fn small1(x: u32) -> u32 {
    x.rotate_right(17) ^ x.rotate_right(19) ^ (x >> 10)
}

pub(super) const fn ch(e: u32, f: u32, g: u32) -> u32 {
    g ^ (e & (f ^ g))
}

pub(super) const fn maj(a: u32, b: u32, c: u32) -> u32 {
    b ^ ((a ^ b) & (b ^ c))
}

/// Runs one round (FIPS 180-4, 6.2.2, step 3). `kw` is the round constant plus the schedule word.
pub(super) const fn round([a, b, c, d, e, f, g, h]: [u32; 8], kw: u32) -> [u32; 8] {
    let t1 = h
        .wrapping_add(big1(e))
        .wrapping_add(ch(e, f, g))
        .wrapping_add(kw);
    let t2 = big0(a).wrapping_add(maj(a, b, c));
    [t1.wrapping_add(t2), a, b, c, d.wrapping_add(t1), e, f, g]
}

/// Number of header versions tried per nonce; enough to make the cost of their shared message
/// schedule negligible.
pub(super) const VERSIONS: usize = 16;
/// Lowest rolled version bit: the first of the bits that BIP320 reserves for miners.
const FIRST_ROLLED_BIT: u32 = 13;
/// Size of a SHA-256 block in bytes.
const BLOCK_LEN: usize = 64;

/// The nonce-independent input to a kernel.
#[derive(Debug, Clone, Copy)]
pub(super) struct Prepared {
    pub(super) versions: [Version; VERSIONS],
    /// The number of `versions` to hash. A kernel that interleaves them may round it up.
    pub(super) wanted: usize,
    /// Words 0 to 2 of the header's second SHA-256 block.
    pub(super) tail: [u32; 3],
    /// The top 32 bits of the target.
    pub(super) top: u32,
}

/// Precomputed SHA-256 states for one rolled version of the header.
#[derive(Debug, Clone, Copy)]
pub(super) struct Version {
    /// The header's version field.
    pub(super) number: i32,
    /// The state after the header's first SHA-256 block.
    pub(super) midstate: [u32; 8],
    /// The state after round 3 of the second block, for a nonce word of 0. Kernels add the actual
    /// nonce word to state words 0 and 4.
    pub(super) after_round_3: [u32; 8],
}

impl Prepared {
    /// Precomputes all rolled versions of `header`, starting with its unmodified version.
    pub(super) fn new(header: &BlockHeader, target: &Target) -> Self {
        let [a, b, c, d, ..] = target.to_be_bytes();
        let numbers =
            array::from_fn::<_, VERSIONS, _>(|i| header.version ^ (i as i32) << FIRST_ROLLED_BIT);
        let tail = tail(&header.to_array());
        Self {
            versions: numbers.map(|number| Version::new(number, header, tail)),
            wanted: VERSIONS,
            tail,
            top: u32::from_be_bytes([a, b, c, d]),
        }
    }
}

impl Version {
    fn new(number: i32, header: &BlockHeader, tail: [u32; 3]) -> Self {
        let bytes = BlockHeader {
            version: number,
            ..*header
        }
        .to_array();
        let mut block = [0; BLOCK_LEN];
        block.copy_from_slice(&bytes[..BLOCK_LEN]);
        let mut midstate = INITIAL;
        compress256(&mut midstate, &[block]);
        let rounds = tail.into_iter().zip(K);
        let state = rounds.fold(midstate, |state, (word, k)| {
            round(state, k.wrapping_add(word))
        });
        Self {
            number,
            midstate,
            after_round_3: round(state, K[3]),
        }
    }
}

/// Returns the words of the header's second SHA-256 block that precede the nonce.
fn tail(header: &[u8; HEADER_LEN]) -> [u32; 3] {
    array::from_fn(|i| {
        let at = BLOCK_LEN + 4 * i;
        u32::from_be_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]])
    })
}

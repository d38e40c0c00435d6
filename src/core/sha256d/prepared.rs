//! Nonce-independent precomputation for a header, and scalar SHA-256 primitives (FIPS 180-4).
//!
//! A header's hash is the SHA-256 (the *outer* hash) of its SHA-256 (the *inner* hash). The miner
//! tries each nonce with several *rolled* versions: copies of the header that differ in the version
//! bits which BIP320 reserves for miners. A *kernel* is the code that does this for one instruction
//! set.
//!
//! In the inner hash's second block, words 0 to 2 are the rest of the header, word 3 is the nonce
//! and the remainder is padding. Rounds 0 to 2 are therefore the same for all nonces, and round 3
//! differs only by an addition. The version lies in the first block, so headers that differ only in
//! version have different midstates but share the second block's message schedule.

use std::array;

use sha2::block_api::compress256;

use crate::primitives::{BlockHeader, HEADER_LEN, Target};
pub(super) use crate::sha256::{INITIAL, K};

/// First padding word: a single 1 bit (FIPS 180-4, 5.1.1).
pub(super) const PAD: u32 = 0x8000_0000;
/// Last padding word of the inner hash: the header's length in bits.
pub(super) const HEADER_BITS: u32 = 80 * 8;
/// Last padding word of the outer hash: the inner digest's length in bits.
pub(super) const HASH_BITS: u32 = 32 * 8;

/// Number of header versions tried per nonce; enough to make the cost of their shared message
/// schedule negligible.
pub(super) const VERSIONS: usize = 16;
/// Lowest rolled version bit: the first of the bits that BIP320 reserves for miners.
const FIRST_ROLLED_BIT: u32 = 13;
/// Size of a SHA-256 block in bytes.
const BLOCK_LEN: usize = 64;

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
    let t1 = h.wrapping_add(big1(e)).wrapping_add(ch(e, f, g)).wrapping_add(kw);
    let t2 = big0(a).wrapping_add(maj(a, b, c));
    [t1.wrapping_add(t2), a, b, c, d.wrapping_add(t1), e, f, g]
}

/// The nonce-independent input to a kernel.
#[derive(Debug, Clone, Copy)]
pub(super) struct Prepared {
    pub(super) versions: [Version; VERSIONS],
    /// The number of `versions` to hash. A kernel that interleaves them may round it up.
    pub(super) version_count: usize,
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
        let numbers: [i32; VERSIONS] =
            array::from_fn(|i| header.version ^ ((i as i32) << FIRST_ROLLED_BIT));
        let tail = tail(&header.to_array());
        Self {
            versions: numbers.map(|number| Version::new(number, header, tail)),
            version_count: VERSIONS,
            tail,
            top: u32::from_be_bytes([a, b, c, d]),
        }
    }
}

impl Version {
    fn new(number: i32, header: &BlockHeader, tail: [u32; 3]) -> Self {
        let bytes = BlockHeader { version: number, ..*header }.to_array();
        let mut block = [0; BLOCK_LEN];
        block.copy_from_slice(&bytes[..BLOCK_LEN]);
        let mut midstate = INITIAL;
        compress256(&mut midstate, &[block]);

        let mut state = midstate;
        for (word, k) in tail.into_iter().zip(K) {
            state = round(state, k.wrapping_add(word));
        }
        Self { number, midstate, after_round_3: round(state, K[3]) }
    }
}

/// Returns the words of the header's second SHA-256 block that precede the nonce.
fn tail(header: &[u8; HEADER_LEN]) -> [u32; 3] {
    array::from_fn(|i| {
        let start = BLOCK_LEN + 4 * i;
        u32::from_be_bytes([header[start], header[start + 1], header[start + 2], header[start + 3]])
    })
}

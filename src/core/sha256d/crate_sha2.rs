//! SHA-256d kernel built on the `sha2` crate: two full compressions per hash, with whatever
//! hardware acceleration the crate detects.
//!
//! It is the reference for testing and benchmarking the other kernels, and the fallback for CPUs
//! whose SHA instructions have no dedicated kernel.

use sha2::block_api::compress256;

use super::NonceRange;
use super::kernel::{OnCandidate, ScanFlow};
use super::prepared::{HASH_BITS, HEADER_BITS, INITIAL, PAD, Prepared};

/// Scans a nonce range; see [`Scan`](super::kernel::Scan).
pub(super) fn scan(
    prepared: &Prepared,
    range: NonceRange,
    on_candidate: &mut OnCandidate<'_>,
) -> ScanFlow {
    // The inner hash's second block: the end of the header, the nonce and the padding.
    let mut inner = [0; 64];
    let [a, b, c] = prepared.tail;
    write_words(&[a, b, c, 0, PAD], &mut inner);
    write_words(&[HEADER_BITS], &mut inner[60..]);
    // The outer hash's only block: the inner digest and the padding.
    let mut outer = [0; 64];
    write_words(&[PAD], &mut outer[32..]);
    write_words(&[HASH_BITS], &mut outer[60..]);

    for nonce in (0..range.count).map(|offset| range.first + offset) {
        inner[12..16].copy_from_slice(&nonce.to_le_bytes());
        for version in &prepared.versions[..prepared.version_count] {
            let mut state = version.midstate;
            compress256(&mut state, &[inner]);
            write_words(&state, &mut outer);
            let mut state = INITIAL;
            compress256(&mut state, &[outer]);
            // A block hash is a little-endian number, so its top 32 bits are the digest's last
            // word, byte-swapped. The callback compares the full hash with the target.
            if state[7].swap_bytes() <= prepared.top {
                on_candidate(version.number, nonce)?;
            }
        }
    }
    ScanFlow::Continue(())
}

/// Writes `words` in big-endian order to the start of `out`.
fn write_words(words: &[u32], out: &mut [u8]) {
    for (word, bytes) in words.iter().zip(out.chunks_exact_mut(4)) {
        bytes.copy_from_slice(&word.to_be_bytes());
    }
}

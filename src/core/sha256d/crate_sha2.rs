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
    let mut inner = [0; 64];
    let [a, b, c] = prepared.tail;
    write(&[a, b, c, 0, PAD], &mut inner);
    write(&[HEADER_BITS], &mut inner[60..]);
    let mut outer = [0; 64];
    write(&[PAD], &mut outer[32..]);
    write(&[HASH_BITS], &mut outer[60..]);
    for nonce in (0..range.count).map(|done| range.first + done) {
        inner[12..16].copy_from_slice(&nonce.to_le_bytes());
        for version in &prepared.versions[..prepared.wanted] {
            let mut state = version.midstate;
            compress256(&mut state, &[inner]);
            write(&state, &mut outer);
            let mut state = INITIAL;
            compress256(&mut state, &[outer]);
            if state[7].swap_bytes() <= prepared.top {
                on_candidate(version.number, nonce)?;
            }
        }
    }
    ScanFlow::Continue(())
}

/// Writes `words` in big-endian order to the start of `out`.
fn write(words: &[u32], out: &mut [u8]) {
    for (word, bytes) in words.iter().zip(out.chunks_exact_mut(4)) {
        bytes.copy_from_slice(&word.to_be_bytes());
    }
}

//! Scalar SHA-256d kernel that runs on any CPU, hashing one nonce at a time.
//!
//! The `define_scan_batches` macro generates the miner's nonce scan, `scan_batches`. It refers by
//! name to the type `V`, which holds one 32-bit word per nonce, and to the operations and constants
//! that this file defines or imports.

use super::NonceRange;
use super::kernel::{OnCandidate, ScanFlow};
use super::prepared::{self as scalar, HASH_BITS, HEADER_BITS, INITIAL, K, PAD, Prepared, Version};
use super::prepared::{big0, big1, ch, maj, small0, small1};
use super::rounds::{define_scan_batches, eight_times};

type V = u32;

/// Number of nonces hashed in parallel.
const LANES: u32 = 1;

#[inline]
fn add(a: V, b: V) -> V {
    a.wrapping_add(b)
}

#[inline]
fn splat(word: u32) -> V {
    word
}

#[inline]
fn swap_bytes(word: V) -> V {
    word.swap_bytes()
}

#[inline]
fn lane_indices() -> V {
    0
}

#[inline]
fn at_most(word: V, top: V) -> u32 {
    u32::from(word <= top)
}

define_scan_batches!();

/// Scans a nonce range; see [`Scan`](super::kernel::Scan).
pub(super) fn scan(
    prepared: &Prepared,
    range: NonceRange,
    on_candidate: &mut OnCandidate<'_>,
) -> ScanFlow {
    scan_batches(prepared, range, on_candidate)
}

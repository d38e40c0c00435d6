//! Nonce scanning: double SHA-256 of a block header over a range of nonces.
//!
//! The nonce is the last four of the header's 80 bytes, so the inner hash's first 64-byte block is
//! the same for all nonces and is compressed once (the *midstate*). Each hash then costs two
//! compressions. A *kernel* is an implementation for one instruction set. It only finds candidates
//! whose top 32 bits meet the target, and the ordinary hash function then checks each candidate in
//! full. A kernel bug can therefore miss a block, but never produce an invalid one.
//!
//! Each nonce is tried with sixteen header versions, using bits that BIP320 reserves for miners.
//! The version lies in the first block, so all sixteen share the second block's message schedule,
//! which is a sixth of the work (AsicBoost, <https://arxiv.org/abs/1604.00575>).
//!
//! | Module | Purpose |
//! |---|---|
//! | `kernel` | kernel list, CPU feature detection and selection |
//! | `prepared` | nonce-independent precomputation for each header version |
//! | `rounds` | double SHA-256 shared by the SIMD and portable kernels |
//! | `groups` | double SHA-256 shared by the kernels with hardware SHA instructions |
//! | `portable`, `avx2`, `avx512`, `sha_ni`, `armv8`, `crate_sha2` | the kernels |
//!
//! This module belongs to the core crate rather than the miner, because the node's crates are
//! compiled without optimisation for their unit tests. Measured hash rates are in
//! `docs/reference/performance.md`.

#[cfg(target_arch = "aarch64")]
mod armv8;
#[cfg(target_arch = "x86_64")]
mod avx2;
#[cfg(target_arch = "x86_64")]
mod avx512;
mod crate_sha2;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
mod groups;
mod kernel;
mod portable;
mod prepared;
mod rounds;
#[cfg(target_arch = "x86_64")]
mod sha_ni;
#[cfg(test)]
mod tests;

use crate::primitives::{BlockHash, BlockHeader, CompactTarget, MerkleRoot, Target};
use kernel::ScanFlow;
pub use kernel::{Kernel, KernelError};
use prepared::{Prepared, VERSIONS};

/// Number of hashes per nonce: one for each rolled header version.
pub const HASHES_PER_NONCE: u64 = VERSIONS as u64;

/// A range of nonces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NonceRange {
    /// The first nonce.
    pub first: u32,
    /// The number of nonces. The range is truncated at `u32::MAX`.
    pub count: u32,
}

impl NonceRange {
    /// Returns how many nonces a scan of this range covered, given its result.
    pub fn tried(&self, solution: Option<&BlockHeader>) -> u32 {
        solution.map_or(self.count, |header| header.nonce - self.first + 1)
    }
}

/// A header and a target, precomputed for nonce scanning.
#[derive(Debug, Clone)]
pub struct NonceScanner {
    header: BlockHeader,
    target: Target,
    prepared: Prepared,
    kernel: Kernel,
}

impl NonceScanner {
    /// Prepares to scan for a hash of `header` that meets `target`, using the fastest kernel. The
    /// nonce in `header` is ignored.
    pub fn new(header: &BlockHeader, target: &Target) -> Self {
        Self::with_kernel(header, target, Kernel::fastest())
    }

    /// Like [`NonceScanner::new`], with a specific kernel.
    pub fn with_kernel(header: &BlockHeader, target: &Target, kernel: Kernel) -> Self {
        Self { header: *header, target: *target, prepared: Prepared::new(header, target), kernel }
    }

    /// Like [`NonceScanner::new`], but does not roll the header's version.
    pub fn with_fixed_version(header: &BlockHeader, target: &Target) -> Self {
        // The kernels that interleave versions lose most of their speed, so another may be faster.
        let kernel = Kernel::fastest_with(|kernel| Self::unsolvable(kernel).fix_version());
        Self::with_kernel(header, target, kernel).fix_version()
    }

    /// Restricts the scan to the first prepared version, which is the header's own.
    fn fix_version(mut self) -> Self {
        self.prepared.version_count = 1;
        self
    }

    /// Creates a scanner with an unreachable target, for benchmarks.
    pub fn unsolvable(kernel: Kernel) -> Self {
        let header = BlockHeader {
            version: 1,
            prev_block: BlockHash::ZERO,
            merkle_root: MerkleRoot::from_bytes([0x5a; 32]),
            time: 1,
            bits: CompactTarget(0x1d00_ffff),
            nonce: 0,
        };
        Self::with_kernel(&header, &Target::from_be_bytes([0; 32]), kernel)
    }

    /// Returns a header that meets the target, with a nonce from `range` and one of the sixteen
    /// rolled versions. If there are several solutions, any of them may be returned.
    pub fn run(&self, range: NonceRange) -> Option<BlockHeader> {
        let flow = self.scan(range, |header| {
            if self.target.is_met_by(&header.hash()) {
                ScanFlow::Break(header)
            } else {
                ScanFlow::Continue(())
            }
        });
        flow.break_value()
    }

    /// Returns the first solution in `range`, ordered by nonce and then by version, and the number
    /// of hashes up to and including it.
    pub fn first(&self, range: NonceRange) -> Option<(u64, BlockHeader)> {
        let mut first: Option<(u64, BlockHeader)> = None;
        // Kernels report candidates in no particular order, so the scan never stops early.
        let _ = self.scan(range, |header| {
            let hashes = self.hashes_up_to(&header, range);
            let is_earliest = first.is_none_or(|(fewest_hashes, _)| hashes < fewest_hashes);
            if is_earliest && self.target.is_met_by(&header.hash()) {
                first = Some((hashes, header));
            }
            ScanFlow::Continue(())
        });
        first
    }

    /// Counts the hashes of `range` up to and including `header`, by nonce and then by version.
    fn hashes_up_to(&self, header: &BlockHeader, range: NonceRange) -> u64 {
        let earlier_nonces = header.nonce - range.first;
        let earlier_versions = self
            .prepared
            .versions
            .iter()
            .take_while(|version| version.number != header.version)
            .count();
        u64::from(earlier_nonces) * HASHES_PER_NONCE + earlier_versions as u64 + 1
    }

    /// Calls `on_candidate` with each header in `range` whose top 32 bits meet the target.
    fn scan(
        &self,
        range: NonceRange,
        mut on_candidate: impl FnMut(BlockHeader) -> ScanFlow,
    ) -> ScanFlow {
        // Truncate the range at `u32::MAX`. Saturation is harmless: a range that starts at 0 always
        // fits.
        let count = range.count.min((u32::MAX - range.first).saturating_add(1));
        let range = NonceRange { count, ..range };
        self.kernel.scan(&self.prepared, range, &mut |version, nonce| {
            // A kernel may round up both the number of nonces and the number of versions.
            let requested_versions = &self.prepared.versions[..self.prepared.version_count];
            // The subtraction wraps for a nonce below `range.first`, so one comparison checks both
            // ends of the range.
            let is_requested = nonce.wrapping_sub(range.first) < count
                && requested_versions.iter().any(|requested| requested.number == version);
            if !is_requested {
                return ScanFlow::Continue(());
            }
            on_candidate(BlockHeader { version, nonce, ..self.header })
        })
    }
}

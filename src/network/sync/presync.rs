//! Headers presync: verifies a chain's total work before storing any of its headers.
//!
//! Minimum-difficulty headers are nearly free to create but occupy memory and disk forever
//! (CVE-2019-25220, CVE-2024-52916). As in Bitcoin Core's `headerssync.cpp`, a chain that does not
//! prove enough work in one response is downloaded twice. The presync pass validates and discards
//! the headers, keeping only their total work and a salted one-bit commitment to every 64th hash.
//! Once the work suffices, the redownload pass checks the commitments. It releases a header when
//! 2,048 later headers have matched, or when the required work is reached.
//!
//! # Guarantees
//! - Headers that differ from the presync pass are released with probability 2^-32, provided that
//!   the salt is secret.
//! - A [`HeadersPresync`] never holds more than `MAX_BYTES` bytes.
//! - The most-work chain always passes, if it proves enough work within 67 million headers.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use quarry_core::consensus::{ChainSpec, HeaderChain, RuleError, check_header_context_free};
use quarry_core::primitives::{BlockHash, BlockHeader, Work, sha256};

/// One commitment bit is stored per this many headers.
const COMMITMENT_PERIOD: u32 = 64;
/// Headers buffered during redownload, so that 32 commitments are checked before any is released.
const REDOWNLOAD_BUFFER: usize = 32 * COMMITMENT_PERIOD as usize;
/// Maximum commitments, which bounds memory if an attacker sends low-work headers for months.
const MAX_COMMITMENTS: usize = 1 << 20;

/// A packed bit vector.
#[derive(Debug, Default)]
struct Bits {
    bytes: Vec<u8>,
    len: usize,
}

impl Bits {
    fn push(&mut self, bit: bool) {
        if self.len.is_multiple_of(8) {
            self.bytes.push(0);
        }
        if let Some(last) = self.bytes.last_mut() {
            *last |= u8::from(bit) << (self.len % 8);
        }
        self.len += 1;
    }

    fn get(&self, index: usize) -> Option<bool> {
        if index >= self.len {
            return None;
        }
        let byte = self.bytes.get(index / 8)?;
        Some((byte >> (index % 8)) & 1 == 1)
    }
}

/// Which of the two downloads of the chain is in progress.
#[derive(Debug)]
enum Pass {
    /// Headers are validated and discarded.
    Presync,
    /// Headers are checked against the commitments.
    Redownload {
        /// Commitments verified so far.
        matched: usize,
        /// Headers not yet released, oldest first.
        buffer: VecDeque<BlockHeader>,
        /// Whether the required work has been reached in this pass.
        is_proven: bool,
    },
}

/// The reason that a presync was aborted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PresyncError {
    /// A header does not connect to the previous one.
    #[error("the headers do not connect to the previous ones")]
    Unconnected,
    /// A header violates a consensus rule.
    #[error(transparent)]
    Rule(#[from] RuleError),
    /// The redownloaded headers do not match the commitments.
    #[error("the redownloaded headers do not match the presync commitments")]
    OtherChain,
    /// The chain exceeds the maximum number of commitments.
    #[error("the header chain is too long for its work")]
    TooLong,
}

/// The presync state of a header chain that has not yet proven enough work.
#[derive(Debug)]
pub(crate) struct HeadersPresync {
    spec: Arc<ChainSpec>,
    salt: [u8; 32],
    min_work: Work,
    /// The known block from which the chain forks.
    start: HeaderChain,
    /// The last header processed in the current pass.
    end: HeaderChain,
    commitments: Bits,
    pass: Pass,
}

impl HeadersPresync {
    /// Upper bound on memory use: the commitments, plus the redownload buffer and one response,
    /// doubled to allow for vector growth.
    #[cfg(test)]
    pub(crate) const MAX_BYTES: usize = 2
        * (MAX_COMMITMENTS / 8
            + (REDOWNLOAD_BUFFER + crate::wire::limits::MAX_HEADERS) * size_of::<BlockHeader>())
        + 1_024;

    /// Starts a presync of the headers that follow the known block `start`. They may be stored once
    /// their chain work exceeds `min_work`. `salt` must be random and secret.
    pub(crate) fn new(
        spec: Arc<ChainSpec>,
        salt: [u8; 32],
        min_work: Work,
        start: HeaderChain,
    ) -> Self {
        Self {
            spec,
            salt,
            min_work,
            end: start.clone(),
            start,
            commitments: Bits::default(),
            pass: Pass::Presync,
        }
    }

    /// Processes the next headers at Unix time `now`, and returns those that may be stored, in
    /// order.
    ///
    /// # Errors
    /// [`PresyncError`], after which the presync must be discarded.
    pub(crate) fn process(
        &mut self,
        headers: &[BlockHeader],
        now: u64,
    ) -> Result<Vec<BlockHeader>, PresyncError> {
        for header in headers {
            if header.prev_block != self.end.hash() {
                return Err(PresyncError::Unconnected);
            }
            let hash = header.hash();
            self.end.extend(&self.spec, header, &hash, now)?;
            let commitment = self.commitment(&hash);
            let has_enough_work = self.end.work() > self.min_work;
            match &mut self.pass {
                Pass::Presync => {
                    if self.commitments.len >= MAX_COMMITMENTS {
                        return Err(PresyncError::TooLong);
                    }
                    if let Some(bit) = commitment {
                        self.commitments.push(bit);
                    }
                    if has_enough_work {
                        self.end = self.start.clone();
                        self.pass = Pass::Redownload {
                            matched: 0,
                            buffer: VecDeque::new(),
                            is_proven: false,
                        };
                        return Ok(Vec::new());
                    }
                }
                Pass::Redownload { matched, buffer, is_proven } => {
                    // There are no commitments beyond the header that ended the presync pass.
                    if !*is_proven && let Some(bit) = commitment {
                        if self.commitments.get(*matched) != Some(bit) {
                            return Err(PresyncError::OtherChain);
                        }
                        *matched += 1;
                    }
                    buffer.push_back(*header);
                    *is_proven |= has_enough_work;
                }
            }
        }
        Ok(self.release())
    }

    /// The salted commitment bit of the current header, if its height has one.
    fn commitment(&self, hash: &BlockHash) -> Option<bool> {
        // The offset is secret too, so that an attacker cannot know which heights are checked.
        let offset = u32::from(self.salt[31]) % COMMITMENT_PERIOD;
        if self.end.height() % COMMITMENT_PERIOD != offset {
            return None;
        }
        let salted_hash = sha256(&[self.salt, hash.to_bytes()].concat());
        Some(salted_hash[0] & 1 == 1)
    }

    /// Takes the buffered headers that may be stored.
    fn release(&mut self) -> Vec<BlockHeader> {
        match &mut self.pass {
            Pass::Presync => Vec::new(),
            Pass::Redownload { buffer, is_proven, .. } => {
                let retained = if *is_proven { 0 } else { REDOWNLOAD_BUFFER };
                let released = buffer.len().saturating_sub(retained);
                buffer.drain(..released).collect()
            }
        }
    }

    /// The chain work that the headers must exceed.
    pub(super) const fn min_work(&self) -> Work {
        self.min_work
    }

    /// Whether the work is proven and all headers are released. Later headers can be stored
    /// directly.
    pub(crate) const fn is_done(&self) -> bool {
        matches!(&self.pass, Pass::Redownload { is_proven: true, .. })
    }

    /// Current memory use, in bytes.
    #[cfg(test)]
    pub(crate) fn bytes(&self) -> usize {
        let buffer_bytes = match &self.pass {
            Pass::Presync => 0,
            Pass::Redownload { buffer, .. } => buffer.capacity() * size_of::<BlockHeader>(),
        };
        size_of::<Self>() + self.commitments.bytes.capacity() + buffer_bytes
    }

    /// Whether the presync pass has just ended. The redownload must then start even if the last
    /// response was not full.
    pub(crate) fn is_redownload_starting(&self) -> bool {
        matches!(&self.pass, Pass::Redownload { .. }) && self.end.hash() == self.start.hash()
    }

    /// Chain work at the last header of the current pass.
    pub(crate) const fn work(&self) -> Work {
        self.end.work()
    }

    /// The hash after which to request the next headers.
    pub(crate) const fn next(&self) -> BlockHash {
        self.end.hash()
    }

    /// The heights from the fork point to the last header of the current pass.
    pub(super) const fn heights(&self) -> Range<u32> {
        self.start.height()..self.height()
    }

    /// Height of the last header of the current pass.
    pub(crate) const fn height(&self) -> u32 {
        self.end.height()
    }
}

/// The outcome of checking a batch of headers for sufficient work.
#[derive(Debug)]
pub(crate) struct CheckedHeaders {
    /// The headers that may be stored, in order.
    pub(crate) store: Vec<BlockHeader>,
    /// Presync state to use with the next response, if the chain has not been fully verified.
    pub(crate) presync: Option<Box<HeadersPresync>>,
}

/// Checks contiguous, unknown headers that follow `start`. If they bring the chain work above
/// `min_work`, they may be stored at once; otherwise a presync starts.
///
/// # Errors
/// [`PresyncError`] if a header is invalid or does not connect.
pub(crate) fn check_work(
    spec: &Arc<ChainSpec>,
    salt: [u8; 32],
    min_work: Work,
    start: HeaderChain,
    headers: Vec<BlockHeader>,
    now: u64,
) -> Result<CheckedHeaders, PresyncError> {
    let mut work = start.work();
    for header in &headers {
        // Verify proof of work first, or the last header could claim enough work for all the
        // others.
        check_header_context_free(spec, header, &header.hash())?;
        // The check above rejects an invalid target. A header whose work would overflow the sum
        // adds nothing, which can only understate the chain's work.
        let header_work = header.bits.to_target().map_or(Work::ZERO, |target| target.work());
        work = work.checked_add(header_work).unwrap_or(work);
    }
    if work > min_work {
        return Ok(CheckedHeaders { store: headers, presync: None });
    }
    let mut presync = Box::new(HeadersPresync::new(Arc::clone(spec), salt, min_work, start));
    presync.process(&headers, now)?;
    Ok(CheckedHeaders { store: Vec::new(), presync: Some(presync) })
}

//! Validation of a header chain in constant memory, without storing the headers.

use std::collections::VecDeque;

use super::error::RuleError;
use super::header::{check_header_context_free, check_header_contextual};
use super::parent_context::{MEDIAN_TIME_SPAN, ParentContext, median_time};
use super::retarget::required_bits;
use super::spec::ChainSpec;
use crate::primitives::{BlockHash, BlockHeader, Work};

/// The tip of a header chain, with the context needed to validate the next header. It takes a few
/// hundred bytes, however long the chain is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeaderChain {
    end: ParentContext,
    /// The timestamps in the tip's median-time-past window, newest first.
    times: VecDeque<u32>,
    work: Work,
}

impl HeaderChain {
    /// Creates a chain whose tip is `end`. `times` are the timestamps of the tip and its ten
    /// predecessors, newest first, and `work` is the chainwork.
    pub fn new(end: ParentContext, times: impl IntoIterator<Item = u32>, work: Work) -> Self {
        Self { end, times: times.into_iter().take(MEDIAN_TIME_SPAN).collect(), work }
    }

    /// A chain that contains only the genesis block.
    pub fn from_genesis(spec: &ChainSpec) -> Self {
        let header = spec.genesis_block().header;
        let end = ParentContext {
            hash: header.hash(),
            height: 0,
            latest_time: header.time,
            base: header.bits,
            latest_time_before: None,
            median_time_past: header.time,
        };
        Self::new(end, [header.time], work_of(&header))
    }

    /// Hash of the tip.
    pub const fn hash(&self) -> BlockHash {
        self.end.hash
    }

    /// Height of the tip.
    pub const fn height(&self) -> u32 {
        self.end.height
    }

    /// Cumulative work of the chain.
    pub const fn work(&self) -> Work {
        self.work
    }

    /// The context for validating a child of the tip.
    pub const fn tip_context(&self) -> &ParentContext {
        &self.end
    }

    /// Validates `header`, a child of the tip with hash `hash`, and makes it the new tip. `now` is
    /// the local Unix time in seconds.
    ///
    /// # Errors
    /// The first rule violated. The chain is then unchanged.
    pub fn extend(
        &mut self,
        spec: &ChainSpec,
        header: &BlockHeader,
        hash: &BlockHash,
        now: u64,
    ) -> Result<(), RuleError> {
        check_header_context_free(spec, header, hash)?;
        check_header_contextual(spec, header, &self.end, now)?;
        self.times.push_front(header.time);
        self.times.truncate(MEDIAN_TIME_SPAN);
        let mut times: Vec<u32> = self.times.iter().copied().collect();
        self.work =
            self.work.checked_add(work_of(header)).expect("no chain can hold 2^256 hashes of work");
        self.end = ParentContext {
            hash: *hash,
            height: self.end.height + 1,
            latest_time: self.end.latest_time.max(header.time),
            base: required_bits(spec, &self.end, header.time).base,
            latest_time_before: Some(self.end.latest_time),
            median_time_past: median_time(&mut times),
        };
        Ok(())
    }
}

/// The work implied by a header's target. Does not check the proof of work.
fn work_of(header: &BlockHeader) -> Work {
    let target = header.bits.to_target();
    target.map_or(Work::ZERO, |target| target.work())
}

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
    tip: ParentContext,
    /// The timestamps in the tip's median-time-past window, newest first.
    times: VecDeque<u32>,
    work: Work,
}

impl HeaderChain {
    /// Creates a chain whose tip is `tip`. `times` are the timestamps of the tip and its ten
    /// predecessors, newest first, and `work` is the chainwork.
    pub fn new(tip: ParentContext, times: impl IntoIterator<Item = u32>, work: Work) -> Self {
        Self { tip, times: times.into_iter().take(MEDIAN_TIME_SPAN).collect(), work }
    }

    /// A chain that contains only the genesis block.
    pub fn from_genesis(spec: &ChainSpec) -> Self {
        let header = spec.genesis_block().header;
        let tip = ParentContext {
            hash: header.hash(),
            height: 0,
            latest_time: header.time,
            base: header.bits,
            latest_time_before: None,
            median_time_past: header.time,
        };
        Self::new(tip, [header.time], work_of(&header))
    }

    /// Hash of the tip.
    pub const fn hash(&self) -> BlockHash {
        self.tip.hash
    }

    /// Height of the tip.
    pub const fn height(&self) -> u32 {
        self.tip.height
    }

    /// Cumulative work of the chain.
    pub const fn work(&self) -> Work {
        self.work
    }

    /// The context for validating a child of the tip.
    pub const fn tip_context(&self) -> &ParentContext {
        &self.tip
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
        check_header_contextual(spec, header, &self.tip, now)?;

        self.times.push_front(header.time);
        self.times.truncate(MEDIAN_TIME_SPAN);
        let mut times: Vec<u32> = self.times.iter().copied().collect();
        self.work =
            self.work.checked_add(work_of(header)).expect("no chain can hold 2^256 hashes of work");
        self.tip = ParentContext {
            hash: *hash,
            height: self.tip.height + 1,
            latest_time: self.tip.latest_time.max(header.time),
            base: required_bits(spec, &self.tip, header.time).base,
            latest_time_before: Some(self.tip.latest_time),
            median_time_past: median_time(&mut times),
        };
        Ok(())
    }
}

/// The work implied by a header's target. Does not check the proof of work. An invalid target
/// counts as no work, but `extend` rejects such a header before it gets here.
fn work_of(header: &BlockHeader) -> Work {
    header.bits.to_target().map_or(Work::ZERO, |target| target.work())
}

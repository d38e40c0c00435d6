//! The mining of one student's browser. A *job* is a block template that the browser has been
//! given, and a *find* is a nonce that solves a job.
//!
//! The lab tells each browser how fast it may hash, but cannot enforce that. It therefore limits
//! the submitted blocks, and detects a browser that finds them implausibly fast.

use std::collections::VecDeque;
use std::time::Duration;

use itertools::Itertools;
use quarry_core::util::TokenBucket;

use super::rejection::{Reason, Rejection};
use crate::nodes::Template;

/// A browser counts as mining for this long after it has requested work. A page requests it every
/// two seconds.
const LEASE: Duration = Duration::from_secs(5);
/// The number of jobs whose nonces are accepted.
const MAX_JOBS: usize = 8;
/// The blocks that a student may submit within two block times. That is enough for a 51 % attack, and
/// too little to overload the nodes.
const MAX_BLOCKS: u64 = 6;
/// The number of finds from which a miner's speed is estimated.
const FINDS: usize = 8;
/// A miner counts as fast if its hash rate gives fewer than this many expected finds in the time that
/// its last [`FINDS`] finds took. An honest miner meets that for one find in 23,000.
const EXPLAINED_FINDS: f64 = 0.9;

/// A block template that the browser may solve.
struct Job {
    id: u64,
    template: Template,
    /// The blocks per second that the browser's hash rate gives.
    pace: f64,
}

/// The recent jobs and finds of one browser. All times are measured from the opening of the class.
pub(super) struct Miner {
    /// The jobs whose nonces are accepted, the newest first.
    jobs: VecDeque<Job>,
    /// The browser counts as mining until this time.
    lease_ends: Duration,
    /// Limits the rate of submitted blocks.
    submissions: TokenBucket,
    /// The time and the job's pace of the latest finds, the newest first.
    finds: VecDeque<(Duration, f64)>,
}

impl Miner {
    pub(super) fn new(block_time: Duration) -> Self {
        Self {
            jobs: VecDeque::new(),
            lease_ends: Duration::ZERO,
            submissions: TokenBucket::new(MAX_BLOCKS, 2 * block_time),
            finds: VecDeque::new(),
        }
    }

    pub(super) fn is_mining(&self, now: Duration) -> bool {
        now < self.lease_ends
    }

    /// Ends the lease, and forgets the jobs and the finds.
    pub(super) fn stop(&mut self) {
        self.jobs.clear();
        self.finds.clear();
        self.lease_ends = Duration::ZERO;
    }

    /// Adds a job, and renews the lease. `rate` is in hashes per second.
    pub(super) fn assign(&mut self, now: Duration, id: u64, template: Template, rate: f64) {
        let pace = rate / template.target.work().to_f64();
        self.jobs.truncate(MAX_JOBS - 1);
        self.jobs.push_front(Job { id, template, pace });
        self.lease_ends = now + LEASE;
    }

    /// Returns the block of a job if `nonce` meets its target. Each job gives one block.
    pub(super) fn solve(
        &mut self,
        now: Duration,
        id: u64,
        nonce: u32,
    ) -> Result<Template, Rejection> {
        let Some(index) = self.jobs.iter().position(|job| job.id == id) else {
            let message = "That work is too old, or its block has been found already.";
            return Err(Reason::BadWork.because(message));
        };
        let Job { template, pace, .. } = &mut self.jobs[index];
        template.block.header.nonce = nonce;
        if !template.target.is_met_by(&template.block.hash()) {
            return Err(Reason::BadWork.because("The hash of that header is above the target."));
        }
        if !self.submissions.try_acquire(now, 1) {
            return Err(
                Reason::TooFast.because("You have submitted too many blocks. Wait a moment.")
            );
        }

        self.finds.truncate(FINDS - 1);
        self.finds.push_front((now, *pace));
        let job = self.jobs.remove(index).expect("the job was found at this index");
        Ok(job.template)
    }

    /// Whether the latest finds came far faster than the given hash rate explains.
    pub(super) fn is_fast(&self) -> bool {
        is_fast(&self.finds)
    }
}

/// Adds up the finds that the permitted hash rate would give between consecutive `finds`, and
/// returns true if that is implausibly few. The higher of two paces counts, in the miner's favour.
fn is_fast(finds: &VecDeque<(Duration, f64)>) -> bool {
    let explained = finds.iter().tuple_windows().map(|((end, pace), (begin, earlier_pace))| {
        end.saturating_sub(*begin).as_secs_f64() * pace.max(*earlier_pace)
    });
    finds.len() == FINDS && explained.sum::<f64>() < EXPLAINED_FINDS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn miner_is_fast_only_after_enough_finds_that_its_rate_cannot_explain() {
        // The rate gives one block in 40 s.
        let finds = |count: u64, seconds: u64| {
            let find = |index| (Duration::from_secs(index * seconds), 0.025);
            VecDeque::from_iter((0..count).rev().map(find))
        };
        assert!(is_fast(&finds(8, 4)));
        assert!(!is_fast(&finds(8, 10)));
        assert!(!is_fast(&finds(7, 0)));
    }
}

//! A connection's Stratum jobs, and share validation. Performs no I/O; the time is an argument.

use std::collections::{HashSet, VecDeque};
use std::mem;
use std::sync::Arc;

use quarry_chain::PreparedBlock;
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{BlockHash, BlockHeader, PubkeyHash, Target};
use serde_json::{Value, json};

use super::difficulty::Difficulty;
use super::limits::{MAX_JOBS, MAX_SHARES};
use super::protocol::{Code, EXTRA_NONCE2_LEN, Rejection, Submission};
use crate::coinbase::{Coinbase, EXTRA_NONCE_LEN};
use crate::template::Template;

/// Length in bytes of `extranonce1`, the part of the extra nonce that is unique per connection.
pub(super) const EXTRA_NONCE1_LEN: usize = EXTRA_NONCE_LEN - EXTRA_NONCE2_LEN;

/// The work shared by all connections.
#[derive(Debug)]
pub(super) struct Work {
    /// The block template. Its payout is a placeholder, because each job has its own coinbase.
    pub(super) template: Template,
    /// Whether miners must abandon their current jobs (`clean_jobs`), for example after a tip
    /// change or when the target becomes easier.
    pub(super) urgent: bool,
}

/// An accepted share.
#[derive(Debug, Clone)]
pub(super) struct Share {
    /// The difficulty credited to the worker.
    pub(super) difficulty: Difficulty,
    /// The highest difficulty that the share's hash satisfies.
    pub(super) reached: Difficulty,
    /// The full block, if the share also meets the network target.
    pub(super) block: Option<PreparedBlock>,
}

/// Per-connection parameters for validating shares.
#[derive(Debug)]
pub(super) struct ShareRules {
    pub(super) spec: Arc<ChainSpec>,
    pub(super) extra_nonce1: [u8; EXTRA_NONCE1_LEN],
    /// Version bits that the miner may roll (BIP310).
    pub(super) version_mask: u32,
}

#[derive(Debug)]
struct Job {
    number: u32,
    /// The `ntime` sent in `mining.notify`.
    time: u32,
    work: Arc<Work>,
    coinbase: Coinbase,
    difficulty: Difficulty,
    /// The share target, or the block target if that is easier.
    target: Target,
}

/// A connection's recent jobs on the current tip and on the previous tip. The latter are kept
/// because a late share that meets the network target is still a valid block.
#[derive(Debug, Default)]
pub(super) struct Jobs {
    current: TipJobs,
    previous: TipJobs,
    next: u32,
}

/// A connection's recent jobs on one parent block.
#[derive(Debug, Default)]
struct TipJobs {
    jobs: VecDeque<Job>,
    /// Hashes of the accepted shares, for duplicate detection. The set spans all jobs on this
    /// parent, because one header can be submitted under several job IDs: the same work is resent
    /// when the difficulty changes, and the miner can roll `ntime` back.
    seen: HashSet<BlockHash>,
}

impl Jobs {
    /// Creates a job for `work` and returns its `mining.notify` parameters. Drops the oldest job if
    /// the limit is reached, and all jobs from before the previous tip. `now` is Unix time in
    /// seconds.
    ///
    /// Each job gets a later timestamp than the previous one where possible, so that the miner does
    /// not repeat headers. Resending the same work never sets `clean_jobs`.
    pub(super) fn add(
        &mut self,
        spec: &ChainSpec,
        work: &Arc<Work>,
        payout: PubkeyHash,
        difficulty: Difficulty,
        now: u64,
    ) -> Value {
        let template = &work.template;
        let latest = self.current.jobs.back();
        if latest.is_some_and(|job| job.work.template.parent() != template.parent()) {
            self.previous = mem::take(&mut self.current);
        }
        let jobs = &mut self.current.jobs;
        if jobs.len() == MAX_JOBS {
            jobs.pop_front();
        }
        let latest = jobs.back();
        let is_again = latest.is_some_and(|job| Arc::ptr_eq(&job.work, work));
        let clean = !is_again && (work.urgent || jobs.is_empty());
        let before = latest.map(|job| job.time);
        // Cap the timestamp at the last one valid for this target; new work is published after
        // that.
        let last = *template.times(spec).end();
        let drift = now.saturating_add(spec.max_future_drift.into());
        let most = u32::try_from(drift).unwrap_or(last).min(last);
        let now = u32::try_from(now).unwrap_or(last);
        // Ignore the previous job's timestamp if it is out of range because the clock was set back.
        let later = before.filter(|time| *time <= most);
        let later = later.map_or(0, |time| time.saturating_add(1));
        let time = now.max(later).min(most).max(template.time());
        let job = Job {
            number: self.next,
            time,
            work: Arc::clone(work),
            coinbase: Coinbase::new(template.height(), template.reward(), payout),
            difficulty,
            target: difficulty.target().max(*template.target()),
        };
        self.next = self.next.wrapping_add(1);
        let params = job.notify(clean);
        jobs.push_back(job);
        params
    }

    /// Validates a submitted share and records it. `now` is Unix time in seconds.
    pub(super) fn validate(
        &mut self,
        rules: &ShareRules,
        submission: &Submission,
        now: u64,
    ) -> Result<Share, Rejection> {
        if let Some(job) = self.current.job(submission) {
            let (hash, share) = job.validate(rules, submission, now)?;
            return self.current.record(hash, share);
        }
        let job = self.previous.job(submission);
        match job.map(|job| job.validate(rules, submission, now)) {
            Some(Ok((hash, share))) if share.block.is_some() => self.previous.record(hash, share),
            _ => Err(Rejection::new(Code::Stale, "Job not found (stale)")),
        }
    }
}

impl TipJobs {
    /// Looks up the job that `submission` refers to.
    fn job(&self, submission: &Submission) -> Option<&Job> {
        let number = u32::from_str_radix(&submission.job, 16).ok()?;
        self.jobs.iter().find(|job| job.number == number)
    }

    /// Records a valid share. Rejects duplicates, and shares beyond the per-tip limit.
    fn record(&mut self, hash: BlockHash, share: Share) -> Result<Share, Rejection> {
        if self.seen.contains(&hash) {
            return Err(Rejection::new(Code::Duplicate, "Duplicate share"));
        }
        // A share that solves a block is accepted even beyond the limit.
        if self.seen.len() >= MAX_SHARES && share.block.is_none() {
            // Report it as stale, because hitting the limit is not the miner's error.
            let message = "too many shares for the current block; wait for the next block";
            return Err(Rejection::new(Code::Stale, message));
        }
        self.seen.insert(hash);
        Ok(share)
    }
}

impl Job {
    /// Returns the parameters of `mining.notify`.
    fn notify(&self, clean: bool) -> Value {
        let template = &self.work.template;
        // Stratum sends the previous block hash with the bytes of each 32-bit word reversed.
        let mut previous = template.parent().to_bytes();
        previous.chunks_mut(4).for_each(<[u8]>::reverse);
        let branch: Vec<String> = template.merkle_branch().iter().map(hex::encode).collect();
        json!([
            format!("{:x}", self.number),
            hex::encode(previous),
            hex::encode(self.coinbase.head()),
            hex::encode(self.coinbase.tail()),
            branch,
            format!("{:08x}", template.version()),
            template.bits().to_string(),
            format!("{:08x}", self.time),
            clean,
        ])
    }

    /// Validates a share against this job, except for the duplicate check. Returns its hash and the
    /// share.
    fn validate(
        &self,
        rules: &ShareRules,
        submission: &Submission,
        now: u64,
    ) -> Result<(BlockHash, Share), Rejection> {
        let template = &self.work.template;
        let bits = submission.version_bits.unwrap_or(0);
        if bits & !rules.version_mask != 0 {
            let message = format!(
                "version bits {bits:08x} are outside the negotiated mask {:08x}",
                rules.version_mask
            );
            return Err(Rejection::new(Code::Other, message));
        }
        let times = template.times(&rules.spec);
        let drift = now.saturating_add(rules.spec.max_future_drift.into());
        if !times.contains(&submission.time) || u64::from(submission.time) > drift {
            let last = drift.min(u64::from(*times.end()));
            let message = format!(
                "ntime {:08x} is out of range: {:08x} to {last:08x}",
                submission.time,
                times.start()
            );
            return Err(Rejection::new(Code::Other, message));
        }
        let extra_nonce = extra_nonce(rules.extra_nonce1, submission.extra_nonce2);
        let header = BlockHeader {
            version: roll(template.version(), bits, rules.version_mask),
            time: submission.time,
            nonce: submission.nonce,
            ..template.header_over(&self.coinbase.encode(extra_nonce))
        };
        let hash = header.hash();
        let reached = Difficulty::of_hash(&hash);
        if !self.target.is_met_by(&hash) {
            let message = format!(
                "Low difficulty share of {}; {} is needed",
                reached.value(),
                self.difficulty.value()
            );
            return Err(Rejection::new(Code::LowDifficulty, message));
        }
        let is_block = template.target().is_met_by(&hash);
        // A block that misses the share target is credited at the lower block difficulty.
        let difficulty = if self.difficulty.target().is_met_by(&hash) {
            self.difficulty
        } else {
            Difficulty::of(template.target())
        };
        let block =
            is_block.then(|| template.solved_with(header, self.coinbase.transaction(extra_nonce)));
        let share = Share { difficulty, reached, block };
        Ok((hash, share))
    }
}

/// Concatenates `extranonce1` and `extranonce2`.
fn extra_nonce(one: [u8; EXTRA_NONCE1_LEN], two: [u8; EXTRA_NONCE2_LEN]) -> [u8; EXTRA_NONCE_LEN] {
    let mut whole = [0; EXTRA_NONCE_LEN];
    whole[..EXTRA_NONCE1_LEN].copy_from_slice(&one);
    whole[EXTRA_NONCE1_LEN..].copy_from_slice(&two);
    whole
}

/// Replaces the bits of `version` within `mask` by the miner's `bits` (BIP310).
const fn roll(version: i32, bits: u32, mask: u32) -> i32 {
    let rolled = version.cast_unsigned() & !mask | bits & mask;
    rolled.cast_signed()
}

#[cfg(test)]
mod tests {
    use super::super::tests::rig::{parent, work_on};
    use super::*;

    // The limit on remembered shares bounds memory, but must never cause a block to be rejected.
    #[test]
    fn share_limit_rejects_shares_but_not_blocks() {
        let spec = ChainSpec::regtest();
        let work = work_on(&spec, parent(&spec), true);
        let now = u64::from(work.template.time());
        let rules = ShareRules {
            spec: Arc::new(spec),
            extra_nonce1: [0; EXTRA_NONCE1_LEN],
            version_mask: 0,
        };
        let mut jobs = Jobs::default();
        jobs.add(&rules.spec, &work, PubkeyHash::ZERO, Difficulty::MIN, now);
        let mut rejected = 0;
        for nonce in 0..MAX_SHARES as u32 + 100 {
            let submission = Submission {
                worker: String::new(),
                job: "0".into(),
                extra_nonce2: [0; EXTRA_NONCE2_LEN],
                time: work.template.time(),
                nonce,
                version_bits: None,
            };
            match jobs.validate(&rules, &submission, now) {
                Ok(share) => assert!(nonce < MAX_SHARES as u32 || share.block.is_some()),
                Err(rejection) => {
                    assert_eq!(rejection.code, Code::Stale);
                    assert!(nonce >= MAX_SHARES as u32);
                    rejected += 1;
                }
            }
        }
        assert!((1..100).contains(&rejected), "half of the shares solve a block");
        let mut next = parent(&rules.spec);
        next.hash = BlockHash::from_bytes([9; 32]);
        let work = work_on(&rules.spec, next, true);
        jobs.add(&rules.spec, &work, PubkeyHash::ZERO, Difficulty::MIN, now);
        assert!(jobs.current.seen.is_empty());
    }
}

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

/// One `mining.notify` sent to the miner, with everything needed to validate its shares.
#[derive(Debug)]
struct Job {
    /// The job ID, which is sent in hex.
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
    next_number: u32,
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
    /// Resending the same work never sets `clean_jobs`.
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
        let is_resent = latest.is_some_and(|job| Arc::ptr_eq(&job.work, work));
        let clean_jobs = !is_resent && (work.urgent || jobs.is_empty());
        let job = Job {
            number: self.next_number,
            time: job_time(spec, template, latest.map(|job| job.time), now),
            work: Arc::clone(work),
            coinbase: Coinbase::new(template.height(), template.reward(), payout),
            difficulty,
            target: difficulty.target().max(*template.target()),
        };
        self.next_number = self.next_number.wrapping_add(1);
        let params = job.notify_params(clean_jobs);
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
        // A share for the previous tip counts only if it solves a block.
        if let Some(job) = self.previous.job(submission)
            && let Ok((hash, share)) = job.validate(rules, submission, now)
            && share.block.is_some()
        {
            return self.previous.record(hash, share);
        }
        Err(Rejection::new(Code::Stale, "Job not found (stale)"))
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
    fn notify_params(&self, clean_jobs: bool) -> Value {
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
            clean_jobs,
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
        let version_bits = submission.version_bits.unwrap_or(0);
        check_version_bits(version_bits, rules.version_mask)?;
        check_time(&rules.spec, template, submission.time, now)?;

        let extra_nonce = extra_nonce(rules.extra_nonce1, submission.extra_nonce2);
        let header = BlockHeader {
            version: roll_version(template.version(), version_bits, rules.version_mask),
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
        Ok((hash, Share { difficulty, reached, block }))
    }
}

/// Returns the `ntime` of a new job. Where possible, it is later than `previous_time`, that of the
/// previous job, so that the miner does not repeat headers. `now` is Unix time in seconds.
fn job_time(spec: &ChainSpec, template: &Template, previous_time: Option<u32>, now: u64) -> u32 {
    // Cap the timestamp at the last one valid for this target; new work is published after that.
    let last_for_target = *template.times(spec).end();
    let future_limit = now.saturating_add(spec.max_future_drift.into());
    let max_time = u32::try_from(future_limit).unwrap_or(u32::MAX).min(last_for_target);

    let mut time = u32::try_from(now).unwrap_or(last_for_target);
    // Ignore the previous job's timestamp if it is out of range because the clock was set back.
    if let Some(previous_time) = previous_time
        && previous_time <= max_time
    {
        time = time.max(previous_time.saturating_add(1));
    }
    time.min(max_time).max(template.time())
}

/// Checks that a miner rolled only the version bits within `mask`.
fn check_version_bits(bits: u32, mask: u32) -> Result<(), Rejection> {
    if bits & !mask != 0 {
        let message = format!("version bits {bits:08x} are outside the negotiated mask {mask:08x}");
        return Err(Rejection::new(Code::Other, message));
    }
    Ok(())
}

/// Checks that a share's `ntime` is valid for the template's target and within the future time limit.
fn check_time(spec: &ChainSpec, template: &Template, time: u32, now: u64) -> Result<(), Rejection> {
    let times = template.times(spec);
    let future_limit = now.saturating_add(spec.max_future_drift.into());
    if !times.contains(&time) || u64::from(time) > future_limit {
        let first = times.start();
        let last = future_limit.min(u64::from(*times.end()));
        let message = format!("ntime {time:08x} is out of range: {first:08x} to {last:08x}");
        return Err(Rejection::new(Code::Other, message));
    }
    Ok(())
}

/// Concatenates `extranonce1` and `extranonce2`.
fn extra_nonce(
    extra_nonce1: [u8; EXTRA_NONCE1_LEN],
    extra_nonce2: [u8; EXTRA_NONCE2_LEN],
) -> [u8; EXTRA_NONCE_LEN] {
    let mut bytes = [0; EXTRA_NONCE_LEN];
    bytes[..EXTRA_NONCE1_LEN].copy_from_slice(&extra_nonce1);
    bytes[EXTRA_NONCE1_LEN..].copy_from_slice(&extra_nonce2);
    bytes
}

/// Replaces the bits of `version` within `mask` by the miner's `bits` (BIP310).
const fn roll_version(version: i32, bits: u32, mask: u32) -> i32 {
    let rolled = (version.cast_unsigned() & !mask) | (bits & mask);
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

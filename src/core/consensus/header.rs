//! Header rules: context-free and contextual checks.
//!
//! `violation(error)?` returns the error. Only mutation tests can switch a rule off, and validation
//! then continues past it.

use super::error::RuleError;
use super::parent_context::ParentContext;
use super::retarget::required_bits;
use super::rule_switch::violation;
use super::spec::ChainSpec;
use crate::primitives::{BlockHash, BlockHeader};

/// Minimum block version under BIP34, BIP66 and BIP65, which are all active from height 1.
const MIN_BLOCK_VERSION: i32 = 4;

/// Context-free header checks: the target is valid and within the proof-of-work limit, and the hash
/// meets it.
///
/// # Errors
/// The first rule violated.
pub fn check_header_context_free(
    spec: &ChainSpec,
    header: &BlockHeader,
    hash: &BlockHash,
) -> Result<(), RuleError> {
    let bits = header.bits;
    let target = match bits.to_target() {
        Ok(target) => target,
        Err(reason) => return violation(RuleError::TargetInvalid { bits, reason }),
    };
    if target > spec.pow_limit_target() {
        violation(RuleError::TargetAboveLimit { found: bits, limit: spec.pow_limit })?;
    }
    if !target.is_met_by(hash) {
        violation(RuleError::HighHash { bits })?;
    }
    Ok(())
}

/// Contextual header checks (Bitcoin Core's `ContextualCheckBlockHeader`): target, timestamp and
/// version. `now` is the local Unix time in seconds.
///
/// # Errors
/// The first rule violated.
pub fn check_header_contextual(
    spec: &ChainSpec,
    header: &BlockHeader,
    parent: &ParentContext,
    now: u64,
) -> Result<(), RuleError> {
    check_median_time_past(header.time, parent)?;
    let expected = required_bits(spec, parent, header.time).bits;
    if header.bits != expected {
        violation(RuleError::WrongBits { expected, found: header.bits })?;
    }
    // BIP34, BIP65 and BIP66 make lower versions invalid. Versions signal nothing on this chain,
    // but the rule still applies.
    if header.version < MIN_BLOCK_VERSION {
        violation(RuleError::VersionTooOld(header.version))?;
    }
    // Checked last, so that a permanently invalid header is never reported as merely too new.
    check_future_drift(spec, header.time, now)
}

/// The timestamp must be after the median time past of the previous 11 blocks.
fn check_median_time_past(time: u32, parent: &ParentContext) -> Result<(), RuleError> {
    if time <= parent.median_time_past {
        violation(RuleError::TimeTooOld { time, median: parent.median_time_past })?;
    }
    Ok(())
}

/// The timestamp may be at most `max_future_drift` ahead of the local clock.
fn check_future_drift(spec: &ChainSpec, time: u32, now: u64) -> Result<(), RuleError> {
    let limit = now.saturating_add(u64::from(spec.max_future_drift));
    if u64::from(time) > limit {
        violation(RuleError::TimeTooNew { time, limit })?;
    }
    Ok(())
}

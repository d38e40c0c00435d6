//! Verification of many ECDSA signatures at once. `docs/reference/signatures.md` gives the design
//! and the argument for its soundness.
//!
//! A *hint* is untrusted data that comes with a signature and speeds up its verification. A *claim*
//! is a signature check that has been parsed into numbers. The *batch* path verifies claims with
//! hints in one equation. The *lock-step* path needs no hints: it takes many claims through each
//! step together, so that they share their field inversions.
//!
//! These two fast paths never reject a signature. Any signature that they do not accept is verified
//! again by the k256 crate, whose result is final.
//!
//! | module | contents |
//! |---|---|
//! | `batch` | fast path with hints: one randomised equation for thousands of signatures |
//! | `lockstep` | fast path without hints, which also computes them |
//! | `claim` | a check, parsed for both paths |
//! | `pippenger` | multi-scalar multiplication |
//! | `generator` | multiples of G from a table, also for the addresses that a wallet watches ahead |
//! | `sums` | affine additions with shared inversions |
//! | `point`, `scalar`, `field` | variable-time arithmetic |
//! | `fuzzing` | access for the fuzz target |

mod batch;
mod claim;
mod field;
pub mod fuzzing;
mod generator;
mod lockstep;
mod pippenger;
mod point;
mod scalar;
mod sums;
#[cfg(test)]
mod tests;

use self::claim::Claim;
pub use self::generator::tweaked_key_hashes;
use super::secp::{PublicKey, Signature, verify};

/// Number of hinted signatures from which a larger batch gains little.
pub const HINTED_BATCH: usize = 4096;

/// Number of unhinted signatures from which a larger batch gains little.
pub const UNHINTED_BATCH: usize = 128;

/// Fewest hinted signatures for which the batch path is used. For fewer, its field inversions cost
/// more than the hints save.
const MIN_HINTED_BATCH: usize = 4;

/// Untrusted data that speeds up the verification of one signature: y(R) + y(Q) modulo p, in
/// big-endian order, where R is the nonce point and Q the public key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Hint([u8; Self::LEN]);

impl Hint {
    /// Length of the encoding in bytes.
    pub const LEN: usize = 32;

    /// The absence of a hint, encoded as zeros.
    pub const NONE: Self = Self([0; Self::LEN]);

    /// Wraps any bytes. Only verification shows whether they are correct.
    pub const fn from_bytes(bytes: [u8; Self::LEN]) -> Self {
        Self(bytes)
    }

    /// Returns the encoding.
    pub const fn to_bytes(self) -> [u8; Self::LEN] {
        self.0
    }

    /// Returns whether this is [`Self::NONE`].
    pub fn is_none(&self) -> bool {
        *self == Self::NONE
    }
}

/// A signature to verify.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SignatureCheck {
    /// The compressed public key. If it is malformed or not on the curve, the check fails.
    pub key: [u8; 33],
    /// The signed digest.
    pub digest: [u8; 32],
    /// The signature.
    pub signature: Signature,
    /// Affects the time that verification takes, never its result.
    pub hint: Hint,
}

/// The result of [`verify_many`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VerifyOutcome {
    /// Positions of the checks that failed, in ascending order.
    pub invalid: Vec<usize>,
    /// Whether a valid signature came with a hint that is provably wrong.
    pub has_wrong_hints: bool,
    /// Number of checks that k256 decided.
    pub fallbacks: usize,
}

/// Verifies any number of checks. Afterwards each hint is either correct or [`Hint::NONE`].
pub fn verify_many(checks: &mut [SignatureCheck]) -> VerifyOutcome {
    verify_groups(checks, |position| position + 1)
}

/// Like [`verify_many`], for groups of consecutive checks that fail together, such as a block's.
/// `end_of_group` returns the position after the group of a check. Only the first invalid check of
/// a group is reported, and the group's later checks stay undecided.
pub(crate) fn verify_groups(
    checks: &mut [SignatureCheck],
    end_of_group: impl Fn(usize) -> usize,
) -> VerifyOutcome {
    let mut outcome = VerifyOutcome::default();
    // After a failure, the end of the failed group. Checks before this position are skipped.
    let mut skip_until = 0;
    // Parts of equal size bound the memory and leave no small remainder.
    let part_count = (checks.len() / HINTED_BATCH).max(1);
    let part_len = checks.len().div_ceil(part_count).max(1);
    for (part_index, part) in checks.chunks_mut(part_len).enumerate() {
        let claims = Claim::parse_all(part);
        // Once a hint has proved wrong, further batches would probably fail too.
        let use_hints = !outcome.has_wrong_hints;
        // `verified_hints` has an entry for each check: its correct hint, once a fast path has
        // accepted it. `untried` holds the claims that the lock-step path has yet to see.
        let (mut verified_hints, unproven) = try_batch(&claims, part, use_hints);
        let mut untried = unproven.as_slice();

        for (index, check) in part.iter_mut().enumerate() {
            let position = part_index * part_len + index;
            let offered_hint = std::mem::replace(&mut check.hint, Hint::NONE);
            if position < skip_until {
                continue;
            }
            untried = prove_next(untried, index, &mut verified_hints);
            if let Some(hint) = verified_hints[index] {
                outcome.has_wrong_hints |= !offered_hint.is_none() && offered_hint != hint;
                check.hint = hint;
                continue;
            }
            outcome.fallbacks += 1;
            if !k256_accepts(check) {
                outcome.invalid.push(position);
                skip_until = end_of_group(position);
            }
        }
    }
    outcome
}

/// Returns the correct hint of each check that the batch accepts, and the other claims in order.
fn try_batch<'a>(
    claims: &'a [Claim],
    checks: &[SignatureCheck],
    use_hints: bool,
) -> (Vec<Option<Hint>>, Vec<&'a Claim>) {
    let mut verified_hints = vec![None; checks.len()];
    let (equations, unhinted) = batch::decode(claims, checks);
    let is_accepted =
        use_hints && equations.len() >= MIN_HINTED_BATCH && batch::all_hold(&equations);
    if !is_accepted {
        // A failed batch does not say whether a hint or a signature is at fault. Bisecting it would
        // let a peer multiply the work.
        return (verified_hints, claims.iter().collect());
    }
    for claim in equations.iter().map(batch::Equation::claim) {
        verified_hints[claim.index] = Some(checks[claim.index].hint);
    }
    (verified_hints, unhinted)
}

/// If the check at `index` is among the `untried` claims, runs the lock-step path on it and on the
/// claims that follow. Returns the later claims that are still untried.
fn prove_next<'a, 'c>(
    untried: &'a [&'c Claim],
    index: usize,
    verified_hints: &mut [Option<Hint>],
) -> &'a [&'c Claim] {
    let untried = &untried[untried.partition_point(|claim| claim.index < index)..];
    if untried.first().is_none_or(|claim| claim.index > index) {
        return untried;
    }
    let (claims, later) = untried.split_at(untried.len().min(UNHINTED_BATCH));
    for (claim, proof) in claims.iter().zip(lockstep::prove(claims)) {
        verified_hints[claim.index] = proof;
    }
    later
}

/// Verifies one signature with the k256 crate, ignoring its hint.
fn k256_accepts(check: &SignatureCheck) -> bool {
    PublicKey::from_bytes(&check.key).is_ok_and(|key| verify(&key, &check.digest, &check.signature))
}

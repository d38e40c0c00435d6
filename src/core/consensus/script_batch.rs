//! Script verification of many inputs at once, on top of [`verify_groups`].
//!
//! A *hint* is untrusted data that comes with a signature and speeds up its verification. It never
//! changes the result. A *range* is a run of inputs of one transaction, and a *group* is a run of
//! ranges that are rejected together, such as those of one block.
//!
//! The batch never rejects an input by itself. Any input that it does not accept goes to
//! [`SharedScriptChecks::verify_inputs`], which decides and names the violated rule.

use std::ops::Range;

use super::error::RuleError;
use super::transaction::SharedScriptChecks;
use crate::keys::{
    HINTED_BATCH, Hint, SighashCache, SignatureCheck, UNHINTED_BATCH, split_script_sig,
    verify_groups,
};
use crate::primitives::{Script, Transaction, hash160};

/// Fewest inputs worth handing to another thread: about a millisecond of work.
const MIN_BATCH: usize = 16;

/// The batch size, in inputs, beyond which a larger batch is hardly faster per input.
pub const fn full_batch_size(is_hinted: bool) -> usize {
    if is_hinted { HINTED_BATCH } else { UNHINTED_BATCH }
}

/// The batch size that gives each of `threads` threads an equal share of `inputs` inputs.
pub fn shared_batch_size(inputs: usize, threads: usize, is_hinted: bool) -> usize {
    // Each thread verifies one batch per round. Use the fewest rounds for which no batch exceeds
    // the full size.
    let rounds = inputs.div_ceil(threads * full_batch_size(is_hinted)).max(1);
    inputs.div_ceil(threads * rounds).max(MIN_BATCH)
}

/// Consecutive inputs of one transaction.
pub struct InputRange<'a> {
    /// The transaction.
    pub tx: &'a Transaction,
    /// The checks created from `tx`.
    pub checks: &'a SharedScriptChecks,
    /// The indices of the inputs in `tx`.
    pub range: Range<usize>,
    /// Untrusted hints, one for each input in `range`, or empty.
    pub hints: &'a [Hint],
}

/// The result of [`verify_input_ranges`].
pub struct BatchOutcome {
    /// For each range, its first failure, or else one verified hint (or [`Hint::NONE`]) per input.
    pub results: Vec<Result<Vec<Hint>, RuleError>>,
    /// Whether a valid signature came with a wrong hint.
    pub has_wrong_hints: bool,
}

/// The input that a signature of the batch belongs to.
#[derive(Clone, Copy)]
struct Origin {
    /// Index of the input's range in the caller's slice.
    range_index: usize,
    /// Index of the input in its transaction.
    input_index: usize,
}

/// The signatures collected for one call of [`verify_groups`].
struct SignatureBatch {
    signatures: Vec<SignatureCheck>,
    /// The origin of each signature.
    origins: Vec<Origin>,
}

impl InputRange<'_> {
    /// Returns `None` if the script is malformed or its key does not match the spent coin.
    fn signature_check(&self, input: usize, digests: &SighashCache) -> Option<SignatureCheck> {
        let (signature, key) = split_script_sig(&self.tx.inputs[input].script_sig)?;
        let expected = self.checks.key_hash(input);
        if hash160(&key) != *expected {
            return None;
        }
        Some(SignatureCheck {
            key,
            digest: digests.signature_hash(input, &Script::p2pkh(expected)),
            signature,
            hint: self.hints.get(input - self.range.start).copied().unwrap_or(Hint::NONE),
        })
    }

    fn verify_unbatched(&self, inputs: Range<usize>) -> Result<(), RuleError> {
        self.checks.verify_inputs(self.tx, inputs)
    }
}

impl SignatureBatch {
    fn with_capacity(capacity: usize) -> Self {
        Self { signatures: Vec::with_capacity(capacity), origins: Vec::with_capacity(capacity) }
    }

    /// Adds the signatures of a range. Stops with an error at the first input whose script is
    /// malformed or has the wrong key.
    fn add(&mut self, range_index: usize, inputs: &InputRange<'_>) -> Result<(), RuleError> {
        inputs.checks.with_digests(inputs.tx, &inputs.range, |digests| {
            for input_index in inputs.range.clone() {
                match inputs.signature_check(input_index, digests) {
                    Some(signature) => {
                        self.signatures.push(signature);
                        self.origins.push(Origin { range_index, input_index });
                    }
                    None => inputs.verify_unbatched(input_index..input_index + 1)?,
                }
            }
            Ok(())
        })
    }
}

/// Verifies the scripts of all `ranges` together. Whatever the hints, each range gets the result
/// of [`SharedScriptChecks::verify_inputs`].
pub fn verify_input_ranges(ranges: &[InputRange<'_>]) -> BatchOutcome {
    verify_range_groups(ranges, |range_index| range_index + 1)
}

/// Like [`verify_input_ranges`], for groups of consecutive ranges that fail together, such as a
/// block's. `end_of_group` returns the index after the group of a range. A group is verified up to
/// its first failure, which its later ranges get as their result too.
pub fn verify_range_groups(
    ranges: &[InputRange<'_>],
    end_of_group: impl Fn(usize) -> usize,
) -> BatchOutcome {
    // Collect the signatures. A failure skips the rest of its group.
    let input_count = ranges.iter().map(|inputs| inputs.range.len()).sum();
    let mut batch = SignatureBatch::with_capacity(input_count);
    let mut results = Vec::with_capacity(ranges.len());
    while results.len() < ranges.len() {
        let range_index = results.len();
        let inputs = &ranges[range_index];
        match batch.add(range_index, inputs) {
            Ok(()) => results.push(Ok(vec![Hint::NONE; inputs.range.len()])),
            Err(error) => results.resize(end_of_group(range_index), Err(error)),
        }
    }

    // Verify the signatures, and return the verified hints with the results.
    let SignatureBatch { mut signatures, origins } = batch;
    let outcome = verify_groups(&mut signatures, |position| {
        let group_end = end_of_group(origins[position].range_index);
        origins.partition_point(|origin| origin.range_index < group_end)
    });
    for (signature, &Origin { range_index, input_index }) in signatures.iter().zip(&origins) {
        if let Ok(hints) = &mut results[range_index] {
            hints[input_index - ranges[range_index].range.start] = signature.hint;
        }
    }

    // Report the invalid signatures. Collection stopped at a group's first malformed script, so an
    // invalid signature belongs to an earlier input, and its error replaces that of the script. The
    // batch does not name the violated rule, and skips the rest of the group, so verification
    // resumes at that signature without batching.
    for position in outcome.invalid {
        let origin = origins[position];
        let group_end = end_of_group(origin.range_index);
        if let Some((range_index, error)) = first_failure(ranges, origin, group_end) {
            results[range_index..group_end].fill(Err(error));
        }
    }
    BatchOutcome { results, has_wrong_hints: outcome.has_wrong_hints }
}

/// Verifies the inputs from `first` to the end of its group without batching. Returns the first
/// failure, with the index of its range.
fn first_failure(
    ranges: &[InputRange<'_>],
    first: Origin,
    group_end: usize,
) -> Option<(usize, RuleError)> {
    for (range_index, inputs) in ranges.iter().enumerate().take(group_end).skip(first.range_index) {
        let start =
            if range_index == first.range_index { first.input_index } else { inputs.range.start };
        if let Err(error) = inputs.verify_unbatched(start..inputs.range.end) {
            return Some((range_index, error));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_get_equal_shares_of_at_most_a_full_batch() {
        assert_eq!(shared_batch_size(0, 4, false), MIN_BATCH);
        assert_eq!(shared_batch_size(20, 4, true), MIN_BATCH);
        assert_eq!(shared_batch_size(HINTED_BATCH, 4, true), HINTED_BATCH / 4);
        let size = shared_batch_size(3 * UNHINTED_BATCH, 2, false);
        assert_eq!(size, 3 * UNHINTED_BATCH / 4, "two rounds of two threads");
    }
}

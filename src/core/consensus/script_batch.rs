//! Script verification of many inputs at once, on top of [`verify_groups`].
//!
//! The batch only accepts. An input that it does not accept goes to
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

/// Number of inputs from which a larger batch gains little.
pub const fn full_batch_size(is_hinted: bool) -> usize {
    if is_hinted { HINTED_BATCH } else { UNHINTED_BATCH }
}

/// The batch size that gives each of `threads` threads an equal share of `inputs` inputs.
pub fn shared_batch_size(inputs: usize, threads: usize, is_hinted: bool) -> usize {
    let rounds = inputs.div_ceil(threads * full_batch_size(is_hinted)).max(1);
    inputs.div_ceil(threads * rounds).max(MIN_BATCH)
}

/// Consecutive inputs of one transaction.
#[allow(missing_docs)]
pub struct InputRange<'a> {
    pub tx: &'a Transaction,
    /// The checks created from `tx`.
    pub checks: &'a SharedScriptChecks,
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

/// The signatures collected for one call of [`verify_groups`].
struct Collected {
    signatures: Vec<SignatureCheck>,
    /// For each signature, the index of its range and its input's index in the transaction.
    origins: Vec<(usize, usize)>,
}

impl InputRange<'_> {
    /// Returns `None` if the script is malformed or its key does not match the spent coin.
    fn signature_check(&self, input: usize, digests: &SighashCache) -> Option<SignatureCheck> {
        let (signature, key) = split_script_sig(&self.tx.inputs[input].script_sig)?;
        let expected = self.checks.key_hash(input);
        let hint = self.hints.get(input - self.range.start);
        (hash160(&key) == *expected).then(|| SignatureCheck {
            key,
            digest: digests.signature_hash(input, &Script::p2pkh(expected)),
            signature,
            hint: hint.copied().unwrap_or(Hint::NONE),
        })
    }

    fn verify_alone(&self, inputs: Range<usize>) -> Result<(), RuleError> {
        self.checks.verify_inputs(self.tx, inputs)
    }
}

impl Collected {
    /// Adds the signatures of the range `number`, up to its first input that fails without one.
    fn add(&mut self, number: usize, inputs: &InputRange<'_>) -> Result<(), RuleError> {
        inputs.checks.with_digests(inputs.tx, &inputs.range, |digests| {
            for input in inputs.range.clone() {
                match inputs.signature_check(input, digests) {
                    Some(signature) => {
                        self.signatures.push(signature);
                        self.origins.push((number, input));
                    }
                    None => inputs.verify_alone(input..input + 1)?,
                }
            }
            Ok(())
        })
    }
}

/// Verifies the scripts of all `ranges` together. Whatever the hints, each range gets the verdict
/// of [`SharedScriptChecks::verify_inputs`].
pub fn verify_input_ranges(ranges: &[InputRange<'_>]) -> BatchOutcome {
    verify_range_groups(ranges, |number| number + 1)
}

/// Like [`verify_input_ranges`], for groups of consecutive ranges that fail together, such as a
/// block's. `end_of_group` returns the index after the group of a range. A group is verified up to
/// its first failure, which its later ranges get as their result too.
pub fn verify_range_groups(
    ranges: &[InputRange<'_>],
    end_of_group: impl Fn(usize) -> usize,
) -> BatchOutcome {
    let count = ranges.iter().map(|inputs| inputs.range.len()).sum();
    let mut collected =
        Collected { signatures: Vec::with_capacity(count), origins: Vec::with_capacity(count) };
    let mut results = Vec::with_capacity(ranges.len());
    while let Some(inputs) = ranges.get(results.len()) {
        let number = results.len();
        match collected.add(number, inputs) {
            Ok(()) => results.push(Ok(vec![Hint::NONE; inputs.range.len()])),
            Err(error) => results.resize(end_of_group(number), Err(error)),
        }
    }
    let Collected { mut signatures, origins } = collected;
    let verdicts = verify_groups(&mut signatures, |position| {
        let end = end_of_group(origins[position].0);
        origins.partition_point(|(number, _)| *number < end)
    });
    for (signature, &(number, input)) in signatures.iter().zip(&origins) {
        if let Ok(hints) = &mut results[number] {
            hints[input - ranges[number].range.start] = signature.hint;
        }
    }
    // A group's first invalid signature precedes any failure found while collecting, and replaces
    // it. The batch has left the rest of the group undecided.
    for position in verdicts.invalid {
        let (first, input) = origins[position];
        let end = end_of_group(first);
        let failure = (first..end).find_map(|number| {
            let Range { start, end } = ranges[number].range;
            let start = if number == first { input } else { start };
            Some((number, ranges[number].verify_alone(start..end).err()?))
        });
        if let Some((number, error)) = failure {
            results[number..end].fill(Err(error));
        }
    }
    BatchOutcome { results, has_wrong_hints: verdicts.has_wrong_hints }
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

//! Cache of transactions with verified scripts, so that signatures checked by the mempool are not
//! checked again in a block. It keeps their hints, which are stored with that block.
//!
//! A hint is untrusted data that speeds up the verification of one input's signature. The cache has
//! two generations. New entries go into the young one; when that is full, it replaces the old one,
//! whose entries are dropped.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use quarry_core::consensus::{
    InputRange, RuleError, ScriptChecks, SharedScriptChecks, verify_input_ranges,
};
use quarry_core::keys::Hint;
use quarry_core::primitives::{CoinHasher, Transaction, Txid};
use quarry_core::util::caches;
use quarry_core::util::limits::small_in_unit_tests;

/// Approximate memory used by an entry besides its hints.
const ENTRY_BYTES: usize = 80;

/// Size at which a generation is full: about 200,000 small transactions. Two generations suffice
/// for a 300 MB mempool. An evicted transaction is verified again. Small in tests, so that they
/// exercise eviction.
fn generation_bytes() -> usize {
    small_in_unit_tests(24 << 20, 1 << 10)
}

/// Size at which a generation is full with [small caches](caches).
const SMALL_GENERATION_BYTES: usize = 128 << 10;

/// The txids of transactions with verified scripts. A txid commits to the input scripts and the
/// spent outputs, so it suffices as the key.
#[derive(Debug, Default)]
pub struct SignatureCache {
    verified: Mutex<Generations>,
}

/// Verified hints by txid: one per input, or none at all.
#[derive(Debug, Default)]
struct Generations {
    young: HashMap<Txid, Box<[Hint]>, CoinHasher>,
    /// Approximate memory used by `young`.
    young_bytes: usize,
    old: HashMap<Txid, Box<[Hint]>, CoinHasher>,
}

/// A transaction that is not in the cache and has to be verified.
struct Uncached<'a> {
    /// Index of the transaction in the caller's list.
    index: usize,
    txid: Txid,
    tx: &'a Transaction,
    checks: SharedScriptChecks,
}

impl Generations {
    fn get(&self, txid: &Txid) -> Option<&[Hint]> {
        let hints = self.young.get(txid).or_else(|| self.old.get(txid))?;
        Some(hints)
    }

    fn insert(&mut self, txid: Txid, hints: &[Hint]) {
        if self.young_bytes >= caches::size(generation_bytes(), SMALL_GENERATION_BYTES) {
            self.old = std::mem::take(&mut self.young);
            self.young_bytes = 0;
        }
        self.young.entry(txid).or_insert_with(|| {
            self.young_bytes += ENTRY_BYTES + size_of_val(hints);
            hints.into()
        });
    }
}

impl SignatureCache {
    /// Whether the scripts of this transaction were verified.
    pub fn contains(&self, txid: &Txid) -> bool {
        self.lock().get(txid).is_some()
    }

    /// Verifies the scripts of those transactions that are not cached, all in one batch on this
    /// thread, and caches the valid ones. Returns a result for each transaction.
    pub fn verify_all(
        &self,
        transactions: Vec<(Txid, ScriptChecks<'_>)>,
    ) -> Vec<Result<(), RuleError>> {
        let mut results = vec![Ok(()); transactions.len()];
        let mut uncached = Vec::new();
        for (index, (txid, checks)) in transactions.into_iter().enumerate() {
            if !self.contains(&txid) {
                uncached.push(Uncached { index, txid, tx: checks.tx, checks: checks.into() });
            }
        }

        let ranges: Vec<_> = uncached
            .iter()
            .map(|Uncached { tx, checks, .. }| InputRange {
                tx,
                checks,
                range: 0..checks.inputs(),
                hints: &[],
            })
            .collect();
        let outcome = verify_input_ranges(&ranges);
        for (transaction, result) in uncached.iter().zip(outcome.results) {
            match result {
                Ok(hints) => self.insert(transaction.txid, &hints),
                Err(error) => results[transaction.index] = Err(error),
            }
        }
        results
    }

    /// Records a verified transaction with the verified hints of its inputs.
    pub(super) fn insert(&self, txid: Txid, hints: &[Hint]) {
        self.lock().insert(txid, hints);
    }

    /// Appends a transaction's hints to `hints`, if they are cached.
    pub(super) fn append_hints(&self, txid: &Txid, hints: &mut Vec<Hint>) {
        hints.extend_from_slice(self.lock().get(txid).unwrap_or_default());
    }

    fn lock(&self) -> MutexGuard<'_, Generations> {
        // Poisoning is harmless: the maps change only by an insertion or a generation swap.
        self.verified.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_recent_txids_and_their_hints_within_two_generations() {
        let txid = |number: usize| Txid::from_bytes([u8::try_from(number).unwrap(); 32]);
        for inputs in [0, 1, 10] {
            let cache = SignatureCache::default();
            let hints = |number| vec![Hint::from_bytes(txid(number).to_bytes()); inputs];
            let generation = generation_bytes().div_ceil(ENTRY_BYTES + inputs * Hint::LEN);
            for number in 0..10 * generation {
                cache.insert(txid(number), &hints(number));
                for recent in number.saturating_sub(generation - 1)..=number {
                    assert!(cache.contains(&txid(recent)));
                    let mut found = Vec::new();
                    cache.append_hints(&txid(recent), &mut found);
                    assert_eq!(found, hints(recent));
                }
                let count = (0..=number).filter(|number| cache.contains(&txid(*number)));
                assert!(count.count() <= 2 * generation);
            }
        }
    }
}

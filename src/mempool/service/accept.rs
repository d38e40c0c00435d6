//! The second validation pass: accepts single transactions and packages, or tests acceptance.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use quarry_chain::{ChainHandle, Clock};
use quarry_core::primitives::{Coin, OutPoint, Txid, coins_of};

use super::batch::Batch;
use super::handle::{Accepted, PackageResult};
use super::view;
use crate::admission::ChainView;
use crate::entry::{AdmissionKind, Arrival, Candidate};
use crate::error::RejectError;
use crate::package_rbf::{Pair, PairError, check_pair_replacement};
use crate::pool::Pool;

/// Runs the second validation pass on a batch and inserts the valid transactions.
pub(super) struct Acceptor<'a> {
    pub(super) pool: &'a mut Pool,
    pub(super) chain: &'a ChainHandle,
    pub(super) clock: &'a Clock,
}

impl Acceptor<'_> {
    pub(super) fn accept_each(&mut self, batch: &Batch) -> PackageResult {
        let mut outcome = PackageResult::stopped(batch.items.len());
        for index in &batch.order {
            outcome.answers[*index] = self.accept(batch, *index);
        }
        outcome
    }

    fn accept(&mut self, batch: &Batch, index: usize) -> Result<Accepted, RejectError> {
        let item = &batch.items[index];
        if let Some(known) = self.known(&item.txid) {
            return Ok(known);
        }
        let candidate = self.validate(batch, index, item.arrival)?;
        let accepted = Accepted::of(&candidate);
        self.pool.insert(candidate, (self.clock)())?;
        Ok(accepted)
    }

    /// Returns a successful result for a transaction that is already in the mempool.
    fn known(&self, txid: &Txid) -> Option<Accepted> {
        let entry = self.pool.graph().get(txid)?;
        Some(Accepted { txid: *txid, fee: entry.fee, size: entry.size(), newly: false })
    }

    /// Runs every admission check, including scripts.
    fn validate(
        &self,
        batch: &Batch,
        index: usize,
        arrival: Arrival,
    ) -> Result<Candidate, RejectError> {
        let item = &batch.items[index];
        let candidate = self.with_view(&batch.coins, |view| {
            let (tx, now) = (Arc::clone(&item.tx), (self.clock)());
            self.pool.validator().check_arrival(tx, item.txid, view, arrival, now)
        })?;
        self.verify(batch, index, &candidate)?;
        Ok(candidate)
    }

    /// Runs the final checks: scripts and `maxfeerate`.
    fn verify(
        &self,
        batch: &Batch,
        index: usize,
        candidate: &Candidate,
    ) -> Result<(), RejectError> {
        match &batch.scripts[index] {
            Some(result) => result.clone()?,
            // The first pass rejected this transaction, but the mempool or chain has changed since.
            None => {
                let checks = vec![(candidate.txid, candidate.script_checks())];
                let results = self.chain.signature_cache().verify_all(checks);
                results.into_iter().collect::<Result<(), _>>()?;
            }
        }
        candidate.check_max_fee_rate(batch.items[index].arrival.max_fee_rate)
    }

    /// Validates each transaction with the earlier ones temporarily linked, then unlinks them.
    pub(super) fn test_accept(&mut self, batch: &Batch) -> PackageResult {
        let mut outcome = PackageResult::stopped(batch.items.len());
        let mut tried = Vec::new();
        for index in &batch.order {
            let item = &batch.items[*index];
            let validated = self.validate(batch, *index, item.arrival);
            let validated = validated.and_then(|candidate| {
                if batch.items.len() > 1 {
                    candidate.check_no_replacement()?;
                }
                Ok(candidate)
            });
            outcome.answers[*index] = validated.map(|candidate| {
                let accepted = Accepted::of(&candidate);
                if batch.items.len() > 1 {
                    tried.push(item.txid);
                    self.pool.link(candidate);
                }
                accepted
            });
        }
        for txid in tried.iter().rev() {
            self.pool.unlink(txid);
        }
        outcome
    }

    /// Accepts individually the transactions that pass alone. Those that pay too little are
    /// accepted with the child if their combined fee is sufficient, and otherwise all rejected
    /// (Bitcoin Core, `AcceptPackage`).
    pub(super) fn accept_package(&mut self, batch: &Batch) -> PackageResult {
        let mut outcome = PackageResult::stopped(batch.items.len());
        let mut low_fee: Vec<usize> = Vec::new();
        let mut replaced = HashSet::new();
        for index in &batch.order {
            let item = &batch.items[*index];
            let result = match self.known(&item.txid) {
                Some(known) => Ok(known),
                None => self.validate(batch, *index, item.arrival).and_then(|candidate| {
                    let accepted = Accepted::of(&candidate);
                    let all = candidate.replaced.all.clone();
                    self.pool.insert(candidate, (self.clock)())?;
                    replaced.extend(all);
                    Ok(accepted)
                }),
            };
            let spends_low_fee = |outpoint: &OutPoint| {
                let mut txids = low_fee.iter().map(|index| batch.items[*index].txid);
                txids.any(|txid| txid == outpoint.txid)
            };
            match &result {
                Err(RejectError::FeeTooLow { .. } | RejectError::BelowFloor { .. }) => {
                    low_fee.push(*index);
                }
                Err(RejectError::MissingInputs { outpoint }) if spends_low_fee(outpoint) => {
                    low_fee.push(*index);
                }
                Err(RejectError::ReplacementRate { .. } | RejectError::ReplacementFee { .. })
                    if batch.items.len() == 2 =>
                {
                    low_fee.push(*index);
                }
                Ok(_) | Err(_) => {}
            }
            outcome.answers[*index] = result;
        }
        outcome.replaced = replaced.into_iter().collect();
        match low_fee[..] {
            [parent, child] if [parent, child].iter().any(|at| self.replaces(batch, *at)) => {
                self.replace_with_pair(batch, [parent, child], &mut outcome);
            }
            [_, _, ..] => self.accept_together(batch, &low_fee, &mut outcome),
            [] | [_] => {}
        }
        outcome
    }

    fn accept_together(&mut self, batch: &Batch, low_fee: &[usize], outcome: &mut PackageResult) {
        let now = (self.clock)();
        let mut members: Vec<Accepted> = Vec::new();
        let mut failure = None;
        for index in low_fee {
            let arrival = Arrival { kind: AdmissionKind::InPackage, ..batch.items[*index].arrival };
            match self.validate(batch, *index, arrival) {
                Ok(candidate) => {
                    members.push(Accepted::of(&candidate));
                    self.pool.link(candidate);
                }
                Err(error) => {
                    failure = Some((*index, error));
                    break;
                }
            }
        }
        let txids: Vec<Txid> = members.iter().map(|accepted| accepted.txid).collect();
        let sums = self.pool.graph().sums(&txids);
        let result = match failure {
            Some(failure) => Err(failure),
            None => {
                let last = low_fee[low_fee.len() - 1];
                let enough = self.pool.validator().check_package_fee(&sums, now);
                enough.map_err(|error| (last, error))
            }
        };
        match result {
            Err((index, error)) => {
                for txid in txids.iter().rev() {
                    self.pool.unlink(txid);
                }
                outcome.answers[index] = Err(error);
            }
            Ok(()) => {
                outcome.rate = Some(sums.rate());
                self.finish_package(low_fee, members, outcome);
            }
        }
    }

    /// Completes the insertion of a linked package, and records which members survived trimming.
    fn finish_package(
        &mut self,
        indexes: &[usize],
        members: Vec<Accepted>,
        outcome: &mut PackageResult,
    ) {
        outcome.together = members.iter().map(|accepted| accepted.txid).collect();
        self.pool.finish_insert(&outcome.together, (self.clock)());
        for txid in &outcome.together {
            // With CPFP, a member's own fee rate says nothing about its confirmation time (Bitcoin
            // Core, `m_submitted_in_package`).
            self.pool.estimator.forget(txid);
        }
        for (index, accepted) in indexes.iter().zip(members) {
            let kept = self.pool.graph().contains(&accepted.txid);
            let full = Err(RejectError::Full);
            outcome.answers[*index] = if kept { Ok(accepted) } else { full };
        }
    }

    /// Returns whether an item spends a coin that a mempool transaction also spends.
    fn replaces(&self, batch: &Batch, index: usize) -> bool {
        let mut inputs = batch.items[index].tx.inputs.iter();
        inputs.any(|input| self.pool.spender(&input.previous_output).is_some())
    }

    /// Package RBF: accepts a parent and child in place of their conflicts, or accepts neither. All
    /// checks run before the mempool changes (Bitcoin Core, `PackageMempoolChecks`).
    fn replace_with_pair(
        &mut self,
        batch: &Batch,
        indexes: [usize; 2],
        outcome: &mut PackageResult,
    ) {
        let pair = match self.validate_pair(batch, indexes) {
            Ok(pair) => pair,
            Err((index, error)) => {
                outcome.answers[index] = Err(error);
                return;
            }
        };
        let members = vec![Accepted::of(&pair.parent), Accepted::of(&pair.child)];
        outcome.replaced.extend(&pair.replaced.all);
        outcome.rate = Some(pair.sums.rate());
        self.pool.insert_pair(pair);
        self.finish_package(&indexes, members, outcome);
    }

    /// Validates a parent and child for package RBF. An error includes the index of the rejected
    /// item.
    fn validate_pair(
        &self,
        batch: &Batch,
        [first, second]: [usize; 2],
    ) -> Result<Pair, (usize, RejectError)> {
        let parent = self.pre_checks(batch, first, &HashMap::new());
        let parent = parent.map_err(|error| (first, error))?;
        let height = parent.height.saturating_add(1);
        let package_coins: HashMap<OutPoint, Coin> =
            coins_of(&parent.tx, parent.txid, height, false).collect();
        let child = self.pre_checks(batch, second, &package_coins);
        let child = child.map_err(|error| (second, error))?;
        let pair = check_pair_replacement(&self.pool.validator(), parent, child, (self.clock)());
        pair.map_err(|error| match error {
            PairError::Parent(error) => (first, error),
            PairError::Child(error) => (second, error),
        })
    }

    /// Runs every check, including scripts, except minimum fees, chain limits and conflicts.
    fn pre_checks(
        &self,
        batch: &Batch,
        index: usize,
        package_coins: &HashMap<OutPoint, Coin>,
    ) -> Result<Candidate, RejectError> {
        let item = &batch.items[index];
        let candidate = self.with_view(&batch.coins, |view| {
            let tx = Arc::clone(&item.tx);
            self.pool.validator().pre_checks(tx, item.txid, view, Some(package_coins), item.arrival)
        })?;
        self.verify(batch, index, &candidate)?;
        Ok(candidate)
    }

    /// Calls `f` with a view of the current tip and the given coins.
    fn with_view<T>(
        &self,
        coins: &HashMap<OutPoint, Coin>,
        f: impl FnOnce(&ChainView<'_>) -> T,
    ) -> T {
        let reader = self.chain.reader();
        let tip = reader.tip();
        let median_time_at = |height| reader.median_time_at(height);
        f(&view(reader, &tip, coins, &median_time_at))
    }
}

impl Accepted {
    pub(super) fn of(candidate: &Candidate) -> Self {
        Self { txid: candidate.txid, fee: candidate.fee, size: candidate.size, newly: true }
    }
}

//! The second validation pass: accepts single transactions and packages, or tests acceptance.
//!
//! The first pass, in `batch`, selects the transactions whose scripts are worth verifying. This
//! pass repeats the other checks, because the mempool and the chain may have changed meanwhile.
//!
//! To link a transaction is to add it to the pool tentatively, without eviction or events, so that
//! its children can be validated. `Pool::finish_insert` or `Pool::unlink` must follow.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use quarry_chain::{ChainHandle, Clock};
use quarry_core::primitives::{Coin, OutPoint, Txid, coins_of};

use super::batch::Batch;
use super::chain_view;
use super::command::{Accepted, PackageResult};
use crate::admission::ChainView;
use crate::entry::{AdmissionKind, Arrival, Candidate};
use crate::error::RejectError;
use crate::package_rbf::{Pair, PairError, check_pair_replacement};
use crate::pool::Pool;

/// The reject reason of a package, with the index of the batch item that it is reported for.
type PackageError = (usize, RejectError);

/// Runs the second validation pass on a batch and inserts the valid transactions.
pub(super) struct Acceptor<'a> {
    pub(super) pool: &'a mut Pool,
    pub(super) chain: &'a ChainHandle,
    pub(super) clock: &'a Clock,
}

impl Acceptor<'_> {
    /// Validates and accepts each transaction individually.
    pub(super) fn accept_each(&mut self, batch: &Batch) -> PackageResult {
        let mut outcome = PackageResult::stopped(batch.items.len());
        for &index in &batch.order {
            outcome.results[index] = self.accept(batch, index);
        }
        outcome
    }

    /// Validates and inserts the item at `index`. An item that is already in the mempool succeeds.
    fn accept(&mut self, batch: &Batch, index: usize) -> Result<Accepted, RejectError> {
        let item = &batch.items[index];
        if let Some(accepted) = self.already_accepted(&item.txid) {
            return Ok(accepted);
        }
        let candidate = self.validate(batch, index, item.arrival)?;
        let accepted = Accepted::from_candidate(&candidate);
        self.pool.insert(candidate, (self.clock)())?;
        Ok(accepted)
    }

    /// Returns a successful result for a transaction that is already in the mempool.
    fn already_accepted(&self, txid: &Txid) -> Option<Accepted> {
        let entry = self.pool.graph().get(txid)?;
        Some(Accepted { txid: *txid, fee: entry.fee, size: entry.size(), is_new: false })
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
            let now = (self.clock)();
            self.pool.validator().check_arrival(Arc::clone(&item.tx), item.txid, view, arrival, now)
        })?;
        self.final_checks(batch, index, &candidate)?;
        Ok(candidate)
    }

    /// Runs the final checks: scripts and `maxfeerate`.
    fn final_checks(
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
                for result in self.chain.signature_cache().verify_all(checks) {
                    result?;
                }
            }
        }
        candidate.check_max_fee_rate(batch.items[index].arrival.max_fee_rate)
    }

    /// Validates each transaction with the earlier ones temporarily linked, then unlinks them.
    pub(super) fn test_accept(&mut self, batch: &Batch) -> PackageResult {
        let mut outcome = PackageResult::stopped(batch.items.len());
        let mut linked = Vec::new();
        for &index in &batch.order {
            outcome.results[index] = self.test_item(batch, index, &mut linked);
        }
        self.unlink_all(&linked);
        outcome
    }

    /// Validates one item of a dry run. In a batch of several, a valid item is linked and added to
    /// `linked`, so that later items can spend from it.
    fn test_item(
        &mut self,
        batch: &Batch,
        index: usize,
        linked: &mut Vec<Txid>,
    ) -> Result<Accepted, RejectError> {
        let item = &batch.items[index];
        let candidate = self.validate(batch, index, item.arrival)?;
        let accepted = Accepted::from_candidate(&candidate);
        if batch.items.len() > 1 {
            candidate.check_no_replacement()?;
            linked.push(item.txid);
            self.pool.link(candidate);
        }
        Ok(accepted)
    }

    /// Unlinks tentatively linked transactions, children first. `txids` is in the order of linking.
    fn unlink_all(&mut self, txids: &[Txid]) {
        for txid in txids.iter().rev() {
            self.pool.unlink(txid);
        }
    }

    /// Accepts individually the transactions that pass alone. The transactions that pay too little
    /// are accepted with the child if their combined fee is sufficient, and are otherwise all
    /// rejected (Bitcoin Core, `AcceptPackage`).
    pub(super) fn accept_package(&mut self, batch: &Batch) -> PackageResult {
        let mut outcome = PackageResult::stopped(batch.items.len());
        let mut low_fee: Vec<usize> = Vec::new();
        let mut replaced = HashSet::new();
        for &index in &batch.order {
            let result = self.accept_alone(batch, index, &mut replaced);
            if let Err(error) = &result
                && may_pass_in_package(error, batch, &low_fee)
            {
                low_fee.push(index);
            }
            outcome.results[index] = result;
        }
        outcome.replaced = replaced.into_iter().collect();

        let has_conflict = |index: usize| self.pool.has_conflict(&batch.items[index].tx);
        let result = match low_fee[..] {
            [] | [_] => Ok(()),
            [parent, child] if has_conflict(parent) || has_conflict(child) => {
                self.replace_with_pair(batch, [parent, child], &mut outcome)
            }
            _ => self.accept_together(batch, &low_fee, &mut outcome),
        };
        if let Err((index, error)) = result {
            outcome.results[index] = Err(error);
        }
        outcome
    }

    /// Accepts a member of a package on its own fee, and adds the transactions that it replaces to
    /// `replaced`.
    fn accept_alone(
        &mut self,
        batch: &Batch,
        index: usize,
        replaced: &mut HashSet<Txid>,
    ) -> Result<Accepted, RejectError> {
        let item = &batch.items[index];
        if let Some(accepted) = self.already_accepted(&item.txid) {
            return Ok(accepted);
        }
        let candidate = self.validate(batch, index, item.arrival)?;
        let accepted = Accepted::from_candidate(&candidate);
        let evicted = candidate.replaced.all.clone();
        self.pool.insert(candidate, (self.clock)())?;
        replaced.extend(evicted);
        Ok(accepted)
    }

    /// CPFP: accepts the items at `indexes` on their combined fee, or accepts none of them.
    fn accept_together(
        &mut self,
        batch: &Batch,
        indexes: &[usize],
        outcome: &mut PackageResult,
    ) -> Result<(), PackageError> {
        let now = (self.clock)();
        let mut members = Vec::new();
        let mut txids = Vec::new();
        for &index in indexes {
            let arrival = Arrival { kind: AdmissionKind::InPackage, ..batch.items[index].arrival };
            match self.validate(batch, index, arrival) {
                Ok(candidate) => {
                    members.push(Accepted::from_candidate(&candidate));
                    txids.push(candidate.txid);
                    self.pool.link(candidate);
                }
                Err(error) => {
                    self.unlink_all(&txids);
                    return Err((index, error));
                }
            }
        }

        let totals = self.pool.graph().totals_of(&txids);
        if let Err(error) = self.pool.validator().check_package_fee(&totals, now) {
            self.unlink_all(&txids);
            let child_index = indexes[indexes.len() - 1];
            return Err((child_index, error));
        }

        outcome.rate = Some(totals.rate());
        self.finish_package(indexes, members, outcome);
        Ok(())
    }

    /// Completes the insertion of a linked package, and records which members survived trimming.
    fn finish_package(
        &mut self,
        indexes: &[usize],
        members: Vec<Accepted>,
        outcome: &mut PackageResult,
    ) {
        outcome.accepted_as_package = members.iter().map(|accepted| accepted.txid).collect();
        self.pool.finish_insert(&outcome.accepted_as_package, (self.clock)());
        for txid in &outcome.accepted_as_package {
            // With CPFP, a member's own fee rate says nothing about its confirmation time (Bitcoin
            // Core, `m_submitted_in_package`).
            self.pool.estimator.forget(txid);
        }
        for (&index, accepted) in indexes.iter().zip(members) {
            let has_survived = self.pool.graph().contains(&accepted.txid);
            outcome.results[index] =
                if has_survived { Ok(accepted) } else { Err(RejectError::Full) };
        }
    }

    /// Package RBF: accepts a parent and child in place of their conflicts, or accepts neither. All
    /// checks run before the mempool changes (Bitcoin Core, `PackageMempoolChecks`).
    fn replace_with_pair(
        &mut self,
        batch: &Batch,
        indexes: [usize; 2],
        outcome: &mut PackageResult,
    ) -> Result<(), PackageError> {
        let pair = self.validate_pair(batch, indexes)?;
        let members =
            vec![Accepted::from_candidate(&pair.parent), Accepted::from_candidate(&pair.child)];
        outcome.replaced.extend(&pair.replaced.all);
        outcome.rate = Some(pair.totals.rate());
        self.pool.insert_pair(pair);
        self.finish_package(&indexes, members, outcome);
        Ok(())
    }

    /// Validates a parent and child for package RBF.
    fn validate_pair(
        &self,
        batch: &Batch,
        [parent_index, child_index]: [usize; 2],
    ) -> Result<Pair, PackageError> {
        let parent = self
            .pre_checks(batch, parent_index, &HashMap::new())
            .map_err(|error| (parent_index, error))?;

        let next_height = parent.height.saturating_add(1);
        let is_coinbase = false;
        let parent_coins = coins_of(&parent.tx, parent.txid, next_height, is_coinbase).collect();
        let child = self
            .pre_checks(batch, child_index, &parent_coins)
            .map_err(|error| (child_index, error))?;

        let now = (self.clock)();
        check_pair_replacement(&self.pool.validator(), parent, child, now).map_err(|error| {
            match error {
                PairError::Parent(error) => (parent_index, error),
                PairError::Child(error) => (child_index, error),
            }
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
        self.final_checks(batch, index, &candidate)?;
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
        f(&chain_view(reader, &tip, coins, &median_time_at))
    }
}

/// Returns whether a transaction that was rejected alone may still be accepted on the combined fee
/// of its package. `low_fee` has the indexes of the earlier items to which that applies.
fn may_pass_in_package(error: &RejectError, batch: &Batch, low_fee: &[usize]) -> bool {
    match error {
        RejectError::FeeTooLow { .. } | RejectError::BelowMempoolMinFee { .. } => true,
        RejectError::MissingInputs { outpoint } => {
            low_fee.iter().any(|&index| batch.items[index].txid == outpoint.txid)
        }
        // Package RBF applies only to one parent and one child.
        RejectError::ReplacementRate { .. } | RejectError::ReplacementFee { .. } => {
            batch.items.len() == 2
        }
        _ => false,
    }
}

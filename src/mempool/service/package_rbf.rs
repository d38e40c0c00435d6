//! A parent and a child that replace together what neither may replace alone (Bitcoin Core, `PackageMempoolChecks`): a payment
//! without a fee of its own takes the place of one that waits, because its child pays for both.
//!
//! All is judged before anything changes: what would go is still there if they may not come.

use std::collections::HashMap;
use std::sync::Arc;

use super::Task;
use super::batch::Batch;
use crate::mempool::entry::Candidate;
use crate::mempool::error::RejectError;
use crate::mempool::rbf::{Pair, PairError};
use crate::mempool::service::handle::{Accepted, PackageResult};
use crate::primitives::{Coin, OutPoint, coins_of};

impl Task {
    /// Returns whether an item spends a coin that a mempool transaction also spends.
    pub(super) fn replaces(&self, batch: &Batch, index: usize) -> bool {
        let mut inputs = batch.items[index].tx.inputs.iter();
        inputs.any(|input| self.pool.spends.contains_key(&input.previous_output))
    }

    /// Package RBF: accepts a parent and child in place of their conflicts, or accepts neither. All
    /// checks run before the mempool changes (Bitcoin Core, `PackageMempoolChecks`).
    pub(super) fn replace_with_pair(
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
        let pair = self
            .pool
            .check_pair_replacement(parent, child, (self.clock)());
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
            self.pool
                .pre_checks(tx, item.txid, view, Some(package_coins), item.arrival)
        })?;
        self.verify(batch, index, &candidate)?;
        Ok(candidate)
    }
}

//! A parent and a child that replace together what neither may replace alone (Bitcoin Core, `PackageMempoolChecks`): a payment
//! without a fee of its own takes the place of one that waits, because its child pays for both.
//!
//! All is judged before anything changes: what would go is still there if they may not come.

use std::collections::HashMap;
use std::sync::Arc;

use super::Task;
use super::intake::Batch;
use crate::mempool::entry::Candidate;
use crate::mempool::error::RejectError;
use crate::mempool::handle::{Accepted, PackageAnswer};
use crate::mempool::replace::{Pair, PairError};
use crate::primitives::{Coin, OutPoint, coins_of};

impl Task {
    /// Returns whether an item spends a coin that a mempool transaction also spends.
    pub(super) fn replaces(&self, batch: &Batch, place: usize) -> bool {
        let mut inputs = batch.items[place].tx.inputs.iter();
        inputs.any(|input| self.pool.spends.contains_key(&input.previous_output))
    }

    /// Package RBF: accepts a parent and child in place of their conflicts, or accepts neither. All
    /// checks run before the mempool changes (Bitcoin Core, `PackageMempoolChecks`).
    pub(super) fn replace_together(
        &mut self,
        batch: &Batch,
        places: [usize; 2],
        outcome: &mut PackageAnswer,
    ) {
        let pair = match self.judge_pair(batch, places) {
            Ok(pair) => pair,
            Err((place, error)) => {
                outcome.answers[place] = Err(error);
                return;
            }
        };
        let taken = vec![Accepted::of(&pair.parent), Accepted::of(&pair.child)];
        outcome.replaced.extend(&pair.replaced.all);
        outcome.rate = Some(pair.sums.rate());
        self.pool.insert_pair(pair);
        self.welcome_together(&places, taken, outcome);
    }

    /// Validates a parent and child for package RBF. An error includes the index of the rejected
    /// item.
    fn judge_pair(
        &self,
        batch: &Batch,
        [first, second]: [usize; 2],
    ) -> Result<Pair, (usize, RejectError)> {
        let parent = self.examine(batch, first, &HashMap::new());
        let parent = parent.map_err(|error| (first, error))?;
        let height = parent.height.saturating_add(1);
        let made: HashMap<OutPoint, Coin> =
            coins_of(&parent.tx, parent.txid, height, false).collect();
        let child = self.examine(batch, second, &made);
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
    fn examine(
        &self,
        batch: &Batch,
        place: usize,
        made: &HashMap<OutPoint, Coin>,
    ) -> Result<Candidate, RejectError> {
        let item = &batch.items[place];
        let candidate = self.with_view(&batch.coins, |view| {
            let tx = Arc::clone(&item.tx);
            self.pool
                .examine(tx, item.txid, view, Some(made), item.arrival)
        })?;
        self.verify(batch, place, &candidate)?;
        Ok(candidate)
    }
}

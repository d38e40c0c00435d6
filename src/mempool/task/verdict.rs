//! The last judgement of a batch, and what is taken of it.

use std::collections::HashSet;
use std::sync::Arc;

use super::intake::{Batch, Purpose};
use super::{Task, verify_once};
use crate::mempool::entry::{Arrival, Candidate, Occasion};
use crate::mempool::error::{MempoolError, RejectError};
use crate::mempool::handle::{Accepted, Mode, PackageAnswer};
use crate::primitives::{OutPoint, Txid};

impl Task {
    /// Runs the second validation pass on a batch, accepts the valid transactions and delivers the
    /// results.
    pub(super) async fn finish(&mut self, mut batch: Batch) -> Result<(), MempoolError> {
        self.catch_up().await?;
        if self.revision != batch.revision {
            batch.coins = self.coins_of_batch(&batch.items)?;
        }
        let outcome = match batch.mode {
            Mode::Each => self.take_each(&batch),
            Mode::Package => self.take_package(&batch),
            Mode::DryRun => self.try_out(&batch),
        };
        self.orphans_after_batch(&batch, &outcome.answers);
        self.publish();
        match batch.purpose {
            Purpose::Answer(_, reply) => {
                // The caller may have dropped the receiver.
                let _ = reply.send(outcome);
            }
            Purpose::Restore => self.restoring.judged(),
            Purpose::Adopt => self.adopting = false,
        }
        Ok(())
    }

    fn take_each(&mut self, batch: &Batch) -> PackageAnswer {
        let mut outcome = PackageAnswer::refused(batch.items.len());
        for place in &batch.order {
            outcome.answers[*place] = self.take(batch, *place);
        }
        outcome
    }

    fn take(&mut self, batch: &Batch, place: usize) -> Result<Accepted, RejectError> {
        let item = &batch.items[place];
        if let Some(known) = self.known(&item.txid) {
            return Ok(known);
        }
        let candidate = self.judge(batch, place, item.arrival)?;
        let accepted = Accepted::of(&candidate);
        self.pool.insert(candidate, (self.clock)())?;
        Ok(accepted)
    }

    /// Returns a successful result for a transaction that is already in the mempool.
    fn known(&self, txid: &Txid) -> Option<Accepted> {
        let entry = self.pool.entries.get(txid)?;
        Some(Accepted {
            txid: *txid,
            fee: entry.fee,
            size: entry.own.size,
            newly: false,
        })
    }

    /// Runs every admission check, including scripts.
    pub(super) fn judge(
        &self,
        batch: &Batch,
        place: usize,
        arrival: Arrival,
    ) -> Result<Candidate, RejectError> {
        let item = &batch.items[place];
        let candidate = self.with_view(&batch.coins, |view| {
            let (tx, now) = (Arc::clone(&item.tx), (self.clock)());
            self.pool.check_arrival(tx, item.txid, view, arrival, now)
        })?;
        self.verify(batch, place, &candidate)?;
        Ok(candidate)
    }

    /// Runs the final checks: scripts and `maxfeerate`.
    pub(super) fn verify(
        &self,
        batch: &Batch,
        place: usize,
        candidate: &Candidate,
    ) -> Result<(), RejectError> {
        match &batch.scripts[place] {
            Some(verdict) => verdict.clone()?,
            // The first pass rejected this transaction, but the mempool or chain has changed since.
            None => verify_once(
                self.chain.signature_cache(),
                candidate.txid,
                &candidate.script_checks(),
            )?,
        }
        candidate.check_highest_fee(batch.items[place].arrival.max_fee_rate)
    }

    /// Validates each transaction with the earlier ones temporarily linked, then unlinks them.
    fn try_out(&mut self, batch: &Batch) -> PackageAnswer {
        let mut outcome = PackageAnswer::refused(batch.items.len());
        let mut tried = Vec::new();
        for place in &batch.order {
            let item = &batch.items[*place];
            let judged = self.judge(batch, *place, item.arrival);
            let judged = judged.and_then(|candidate| {
                if batch.items.len() > 1 {
                    candidate.replaces_nothing()?;
                }
                Ok(candidate)
            });
            outcome.answers[*place] = judged.map(|candidate| {
                let accepted = Accepted::of(&candidate);
                if batch.items.len() > 1 {
                    tried.push(item.txid);
                    self.pool.insert_quietly(candidate);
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
    fn take_package(&mut self, batch: &Batch) -> PackageAnswer {
        let mut outcome = PackageAnswer::refused(batch.items.len());
        let mut poor: Vec<usize> = Vec::new();
        let mut replaced = HashSet::new();
        for place in &batch.order {
            let item = &batch.items[*place];
            let answer = match self.known(&item.txid) {
                Some(known) => Ok(known),
                None => self
                    .judge(batch, *place, item.arrival)
                    .and_then(|candidate| {
                        let accepted = Accepted::of(&candidate);
                        let all = candidate.replaced.all.clone();
                        self.pool.insert(candidate, (self.clock)())?;
                        replaced.extend(all);
                        Ok(accepted)
                    }),
            };
            let waits = |outpoint: &OutPoint| {
                let mut waiting = poor.iter().map(|place| batch.items[*place].txid);
                waiting.any(|txid| txid == outpoint.txid)
            };
            match &answer {
                Err(RejectError::FeeTooLow { .. } | RejectError::BelowFloor { .. }) => {
                    poor.push(*place);
                }
                Err(RejectError::MissingInputs { outpoint }) if waits(outpoint) => {
                    poor.push(*place);
                }
                Err(RejectError::ReplacementRate { .. } | RejectError::ReplacementFee { .. })
                    if batch.items.len() == 2 =>
                {
                    poor.push(*place);
                }
                Ok(_) | Err(_) => {}
            }
            outcome.answers[*place] = answer;
        }
        outcome.replaced = replaced.into_iter().collect();
        match poor[..] {
            [parent, child] if [parent, child].iter().any(|at| self.replaces(batch, *at)) => {
                self.replace_together(batch, [parent, child], &mut outcome);
            }
            [_, _, ..] => self.take_together(batch, &poor, &mut outcome),
            [] | [_] => {}
        }
        outcome
    }

    fn take_together(&mut self, batch: &Batch, poor: &[usize], outcome: &mut PackageAnswer) {
        let now = (self.clock)();
        let mut taken: Vec<Accepted> = Vec::new();
        let mut failure = None;
        for place in poor {
            let arrival = Arrival {
                occasion: Occasion::InPackage,
                ..batch.items[*place].arrival
            };
            match self.judge(batch, *place, arrival) {
                Ok(candidate) => {
                    taken.push(Accepted::of(&candidate));
                    self.pool.insert_quietly(candidate);
                }
                Err(error) => {
                    failure = Some((*place, error));
                    break;
                }
            }
        }
        let txids: Vec<Txid> = taken.iter().map(|accepted| accepted.txid).collect();
        let sums = self.pool.sums(&txids);
        let result = match failure {
            Some(failure) => Err(failure),
            None => {
                let last = poor[poor.len() - 1];
                let enough = self.pool.check_package_fee(&sums, now);
                enough.map_err(|error| (last, error))
            }
        };
        match result {
            Err((place, error)) => {
                for txid in txids.iter().rev() {
                    self.pool.unlink(txid);
                }
                outcome.answers[place] = Err(error);
            }
            Ok(()) => {
                outcome.rate = Some(sums.rate());
                self.welcome_together(poor, taken, outcome);
            }
        }
    }

    /// Completes the insertion of a linked package, and records which members survived trimming.
    pub(super) fn welcome_together(
        &mut self,
        places: &[usize],
        taken: Vec<Accepted>,
        outcome: &mut PackageAnswer,
    ) {
        outcome.together = taken.iter().map(|accepted| accepted.txid).collect();
        self.pool.welcome(&outcome.together, (self.clock)());
        for txid in &outcome.together {
            // With CPFP, a member's own fee rate says nothing about its confirmation time (Bitcoin
            // Core, `m_submitted_in_package`).
            self.pool.estimator.forget(txid);
        }
        for (place, accepted) in places.iter().zip(taken) {
            let kept = self.pool.entries.contains_key(&accepted.txid);
            let full = Err(RejectError::Full);
            outcome.answers[*place] = if kept { Ok(accepted) } else { full };
        }
    }
}

impl Accepted {
    pub(super) fn of(candidate: &Candidate) -> Self {
        Self {
            txid: candidate.txid(),
            fee: candidate.fee(),
            size: candidate.size(),
            newly: true,
        }
    }
}

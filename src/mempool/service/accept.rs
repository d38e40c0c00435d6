//! The last judgement of a batch, and what is taken of it.

use std::collections::HashSet;
use std::sync::Arc;

use super::batch::{Batch, Origin};
use super::{Task, verify_once};
use crate::mempool::entry::{AdmissionKind, Arrival, Candidate};
use crate::mempool::error::{MempoolError, RejectError};
use crate::mempool::service::handle::{Accepted, Mode, PackageResult};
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
            Mode::Each => self.accept_each(&batch),
            Mode::Package => self.accept_package(&batch),
            Mode::DryRun => self.test_accept(&batch),
        };
        self.orphans_after_batch(&batch, &outcome.answers);
        self.publish();
        match batch.origin {
            Origin::Submitted(_, reply) => {
                // The caller may have dropped the receiver.
                let _ = reply.send(outcome);
            }
            Origin::Restore => self.restoring.validated(),
            Origin::Orphans => self.adopting = false,
        }
        Ok(())
    }

    fn accept_each(&mut self, batch: &Batch) -> PackageResult {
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
        let entry = self.pool.entries.get(txid)?;
        Some(Accepted {
            txid: *txid,
            fee: entry.fee,
            size: entry.own.size,
            newly: false,
        })
    }

    /// Runs every admission check, including scripts.
    pub(super) fn validate(
        &self,
        batch: &Batch,
        index: usize,
        arrival: Arrival,
    ) -> Result<Candidate, RejectError> {
        let item = &batch.items[index];
        let candidate = self.with_view(&batch.coins, |view| {
            let (tx, now) = (Arc::clone(&item.tx), (self.clock)());
            self.pool.check_arrival(tx, item.txid, view, arrival, now)
        })?;
        self.verify(batch, index, &candidate)?;
        Ok(candidate)
    }

    /// Runs the final checks: scripts and `maxfeerate`.
    pub(super) fn verify(
        &self,
        batch: &Batch,
        index: usize,
        candidate: &Candidate,
    ) -> Result<(), RejectError> {
        match &batch.scripts[index] {
            Some(result) => result.clone()?,
            // The first pass rejected this transaction, but the mempool or chain has changed since.
            None => verify_once(
                self.chain.signature_cache(),
                candidate.txid,
                &candidate.script_checks(),
            )?,
        }
        candidate.check_max_fee_rate(batch.items[index].arrival.max_fee_rate)
    }

    /// Validates each transaction with the earlier ones temporarily linked, then unlinks them.
    fn test_accept(&mut self, batch: &Batch) -> PackageResult {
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
    fn accept_package(&mut self, batch: &Batch) -> PackageResult {
        let mut outcome = PackageResult::stopped(batch.items.len());
        let mut low_fee: Vec<usize> = Vec::new();
        let mut replaced = HashSet::new();
        for index in &batch.order {
            let item = &batch.items[*index];
            let result = match self.known(&item.txid) {
                Some(known) => Ok(known),
                None => self
                    .validate(batch, *index, item.arrival)
                    .and_then(|candidate| {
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
            let arrival = Arrival {
                kind: AdmissionKind::InPackage,
                ..batch.items[*index].arrival
            };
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
        let sums = self.pool.sums(&txids);
        let result = match failure {
            Some(failure) => Err(failure),
            None => {
                let last = low_fee[low_fee.len() - 1];
                let enough = self.pool.check_package_fee(&sums, now);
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
    pub(super) fn finish_package(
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
            let kept = self.pool.entries.contains_key(&accepted.txid);
            let full = Err(RejectError::Full);
            outcome.answers[*index] = if kept { Ok(accepted) } else { full };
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

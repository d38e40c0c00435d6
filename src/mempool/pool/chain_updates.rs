//! Updates of the [`Pool`] when blocks are connected and disconnected.
//!
//! A connected block removes the transactions it confirms or conflicts with. Disconnected blocks
//! are queued until the reorg ends. Their transactions are then re-added, lowest block first, and
//! the affected entries are revalidated, because inputs may now be missing, immature or timelocked.

use std::collections::HashSet;
use std::sync::Arc;

use quarry_chain::events::{MempoolEvent, RemovalReason};
use quarry_core::consensus::{ChainSpec, CheckedBlock};
use quarry_core::primitives::{Block, BlockHash, Txid};

use super::Pool;
use crate::admission::ChainView;
use crate::entry::{Candidate, Entry};
use crate::error::{RejectClass, RejectError};
use crate::persist::Saved;
use crate::reorg::{MAX_LOCAL_CONFIRMED, PendingTx};

/// How a revalidation changed the mempool, compared with its contents before the reorg.
struct Revalidated {
    /// The valid transactions that were not in the mempool.
    added: HashSet<Txid>,
    /// The former entries that failed revalidation.
    removed: Vec<(Txid, RemovalReason)>,
}

impl Pool {
    /// Removes the transactions that a newly connected block confirms or conflicts with. The
    /// coinbase is skipped, because it spends no coins.
    pub(crate) fn remove_for_block(&mut self, height: u32, block: &CheckedBlock) {
        self.tip = block.hash();
        self.estimator.on_block(height);
        if self.graph.is_empty() && self.fee_deltas.is_empty() && self.dropped.is_empty() {
            return;
        }

        // If a block confirms more than two thirds of the mempool, rebuilding the indexes for the
        // rest is faster than updating them for each removal.
        let confirmed_size: u64 =
            block.txids().iter().filter_map(|txid| self.graph.get(txid)).map(Entry::size).sum();
        let confirms_most = 3 * confirmed_size > 2 * self.graph.total().size;
        if confirms_most {
            self.graph.clear_ordered_indexes();
        }
        for (tx, txid) in block.block().transactions.iter().zip(block.txids()).skip(1) {
            self.fee_deltas.remove(txid);
            self.dropped.remove(txid);
            self.confirm(txid, height);
            for input in &tx.inputs {
                if let Some(conflict) = self.graph.spender(&input.previous_output).copied() {
                    self.remove_with_descendants(&conflict, RemovalReason::Conflict);
                }
            }
        }
        if confirms_most {
            self.graph.rebuild_ordered_indexes();
        }
    }

    /// Removes a confirmed transaction, after any in-mempool ancestors, which must be confirmed
    /// too.
    fn confirm(&mut self, txid: &Txid, height: u32) {
        let Some(entry) = self.graph.get(txid) else {
            return;
        };
        let mut confirmed = self.graph.ancestors_of(entry.parents());
        confirmed.sort_by_key(|txid| self.graph.entries()[txid].ancestors().count);
        confirmed.push(*txid);
        for txid in confirmed {
            self.estimator.on_confirmed(&txid, height);
            let removed = self.graph.unlink(&txid);
            if removed.is_some_and(|entry| entry.local) {
                self.local_confirmed.push_back(txid);
            }
            self.events.push(MempoolEvent::Removed { txid, reason: RemovalReason::Confirmed });
        }

        let surplus = self.local_confirmed.len().saturating_sub(MAX_LOCAL_CONFIRMED);
        self.local_confirmed.drain(..surplus);
    }

    /// Retries, after a new block, the transactions that a reorg could not re-add because they had
    /// too many unconfirmed ancestors. `now` is in Unix seconds.
    pub(crate) fn readmit(&mut self, view: &ChainView<'_>, now: u64) {
        for pending in self.reorg.take_deferred() {
            match self.check_pending(&pending, view, now) {
                Ok(candidate) => {
                    // If the mempool is full the transaction is dropped; there is no submitter to
                    // notify.
                    let _ = self.insert(candidate, now);
                }
                Err(error) => self.reorg.defer(pending, &error),
            }
        }
    }

    /// Runs the admission checks, except scripts, on a transaction from the reorg queue.
    fn check_pending(
        &self,
        pending: &PendingTx,
        view: &ChainView<'_>,
        now: u64,
    ) -> Result<Candidate, RejectError> {
        let PendingTx { tx, txid, arrival, .. } = pending;
        // Each transaction was in the active chain or in the mempool, so its scripts were verified.
        // A txid commits to them and to the outputs that they spend, so no reorg changes the result.
        self.validator().check_arrival(Arc::clone(tx), *txid, view, *arrival, now)
    }

    /// Revalidates the transactions queued by [`Pool::prepare_revalidation`] and re-adds the valid
    /// ones. `now` is in Unix seconds.
    pub(crate) fn revalidate(&mut self, view: &ChainView<'_>, now: u64) {
        let (queue, revalidate_all) = self.reorg.take_all();
        if revalidate_all {
            // The mempool was emptied, so no entry was validated against a different tip.
            self.tip = view.tip;
        }

        let Revalidated { added, mut removed } = self.link_valid(queue, view, now);
        for txid in self.trim_to_size(now) {
            if !added.contains(&txid) {
                removed.push((txid, RemovalReason::Evicted));
            }
        }
        // A transaction can be queued twice, as an entry and from a disconnected block. It is not
        // removed if either copy was accepted.
        removed.retain(|(txid, _)| !self.graph.contains(txid));

        for (txid, reason) in removed {
            // The confirming block is unknown, so no confirmation time can be recorded.
            if reason == RemovalReason::Confirmed {
                self.estimator.forget(&txid);
            }
            self.estimator.on_dropped(&txid);
            self.events.push(MempoolEvent::Removed { txid, reason });
        }
        for entry in self.graph.in_order(added.iter()) {
            self.events.push(entry.added_event());
        }
    }

    /// Links the valid transactions of `queue`, without trimming or events, and defers those that the
    /// ancestor limit holds back.
    fn link_valid(&mut self, queue: Vec<PendingTx>, view: &ChainView<'_>, now: u64) -> Revalidated {
        let former_entries: HashSet<Txid> = queue
            .iter()
            .filter(|pending| pending.entry_height.is_some())
            .map(|pending| pending.txid)
            .collect();

        let mut added = HashSet::new();
        let mut removed = Vec::new();
        for pending in queue {
            match self.check_pending(&pending, view, now) {
                Ok(mut candidate) => {
                    if !former_entries.contains(&pending.txid) {
                        added.insert(pending.txid);
                    }
                    candidate.height = pending.entry_height.unwrap_or(candidate.height);
                    match pending.arrival_number {
                        Some(arrival_number) => self.graph.link_at(candidate, arrival_number),
                        None => self.graph.link(candidate),
                    }
                }
                Err(error) => {
                    if pending.entry_height.is_some() {
                        removed.push((pending.txid, removal_reason(&error)));
                    }
                    self.reorg.defer(pending, &error);
                }
            }
        }
        Revalidated { added, removed }
    }

    /// Records that the tip block was disconnected, leaving `parent` as the tip. The mempool's
    /// invariants hold again only after [`Pool::revalidate`].
    pub(crate) fn block_disconnected(&mut self, parent: BlockHash, block: Arc<Block>) {
        self.tip = parent;
        self.reorg.add_block(block);
    }

    /// Returns whether a call to [`Pool::revalidate`] is due.
    pub const fn needs_revalidation(&self) -> bool {
        self.reorg.needs_revalidation()
    }

    /// Returns the transactions to persist, parents before children: the mempool's entries and
    /// those a reorg may still re-add, followed by the dropped ones. `now` is in Unix seconds.
    pub(crate) fn to_save(&self, now: u64) -> Vec<Saved> {
        let mut saved =
            self.reorg.to_save(&self.graph, &self.fee_deltas, &self.local_confirmed, now);
        saved.extend(self.dropped().into_iter().map(|tx| Saved::dropped(tx, now)));
        saved
    }

    /// Queues the transactions of disconnected blocks for [`Pool::revalidate`], followed by the
    /// entries that the reorg may have invalidated, which are removed until then. `tip_height` and
    /// `median_time_past` describe the new tip. `now` is in Unix seconds.
    pub(crate) fn prepare_revalidation(
        &mut self,
        spec: &ChainSpec,
        tip_height: u32,
        median_time_past: u32,
        now: u64,
    ) {
        self.reorg.prepare(
            &mut self.graph,
            &self.local_confirmed,
            spec,
            tip_height,
            median_time_past,
            now,
        );
    }
}

/// Maps a failed revalidation to the reason reported for the entry's removal.
const fn removal_reason(error: &RejectError) -> RemovalReason {
    match error.class() {
        // Confirmed on the new branch, or in a block whose event was missed.
        RejectClass::InChain => RemovalReason::Confirmed,
        RejectClass::Conflict => RemovalReason::Conflict,
        RejectClass::Invalid
        | RejectClass::MissingInputs
        | RejectClass::AboveFeeLimit
        | RejectClass::NotNow
        | RejectClass::Stopped => RemovalReason::Reorg,
    }
}

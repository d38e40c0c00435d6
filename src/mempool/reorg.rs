//! Blocks that are connected and disconnected.
//!
//! A block that is connected takes its transactions out, and with them whatever spends the same coins. Blocks that are
//! disconnected are kept until the tip stands still: then their transactions come back, oldest block first, and whatever the change
//! can have touched is judged anew against the new tip, since coins may have gone, matured less or be locked again.
//!
//! A block can hold a chain of thousands of payments, and the work for each grows with the number of those it depends on. So of a
//! longer chain the first part comes back at once; the rest waits outside, and each block that confirms some lets in as many more.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::sync::Arc;

use super::admission::ChainView;
use super::entry::{AdmissionKind, Arrival, Candidate, Entry};
use super::error::{RejectClass, RejectError};
use super::persist::Saved;
use super::pool::Pool;
use crate::chain::{MempoolEvent, RemovalReason};
use crate::consensus::{ChainSpec, RuleError};
use crate::primitives::{Block, BlockHash, Encode, OutPoint, Transaction, Txid};

/// Maximum bytes of disconnected blocks to keep (Bitcoin Core, `MAX_DISCONNECTED_TX_POOL_BYTES`). A
/// deeper reorg loses the transactions of its highest blocks, and their senders must rebroadcast
/// them.
const MAX_DISCONNECTED_BYTES: usize = 20_000_000;
/// Maximum number of confirmed txids remembered as local: about as many as a reorg can re-add.
const MAX_LOCAL_CONFIRMED: usize = MAX_DISCONNECTED_BYTES / 200;

/// Transactions awaiting revalidation after a reorg (Bitcoin Core's
/// `DisconnectedBlockTransactions`).
#[derive(Debug, Default)]
pub(super) struct ReorgQueue {
    /// Disconnected blocks with their sizes, lowest first.
    blocks: VecDeque<(Arc<Block>, usize)>,
    bytes: usize,
    /// Whether revalidation is due, even if no disconnected block was kept.
    is_due: bool,
    /// Whether the whole mempool must be revalidated, because a disconnected block was dropped or
    /// chain events were missed.
    revalidate_all: bool,
    /// Transactions to revalidate, parents before children.
    queue: Vec<PendingTx>,
    /// Transactions held back by the ancestor limit, parents before children.
    deferred: Deferred,
}

#[derive(Debug, Default)]
struct Deferred {
    queue: Vec<PendingTx>,
    txids: HashSet<Txid>,
    bytes: usize,
}

/// A transaction to be re-added to the mempool if it is still valid.
#[derive(Debug)]
struct PendingTx {
    tx: Arc<Transaction>,
    txid: Txid,
    arrival: Arrival,
    /// Its position in the arrival order; `None` places it last.
    number: Option<i64>,
    /// Its original entry height, if it was in the mempool when the reorg began.
    entry_height: Option<u32>,
}

impl Pool {
    /// Removes the transactions that a newly connected block confirms or conflicts with. The
    /// coinbase is skipped, because it spends no coins.
    pub fn block_connected(&mut self, hash: BlockHash, height: u32, block: &Block) {
        self.tip = hash;
        self.estimator.block(height);
        if self.entries.is_empty() && self.priorities.is_empty() {
            return;
        }
        for tx in block.transactions.iter().skip(1) {
            let txid = tx.txid();
            self.priorities.remove(&txid);
            self.confirm(&txid, height);
            for input in &tx.inputs {
                if let Some(other) = self.spends.get(&input.previous_output).copied() {
                    self.remove_with_descendants(&other, RemovalReason::Conflict);
                }
            }
        }
    }

    /// Removes a confirmed transaction, after any in-mempool ancestors, which must be confirmed
    /// too.
    fn confirm(&mut self, txid: &Txid, height: u32) {
        let Some(entry) = self.entries.get(txid) else {
            return;
        };
        let mut confirmed = self.ancestors_of(&entry.parents);
        confirmed.sort_by_key(|txid| self.entries[txid].ancestors.count);
        confirmed.push(*txid);
        for txid in confirmed {
            self.estimator.confirmed(&txid, height);
            if self.unlink(&txid).is_some_and(|entry| entry.local) {
                self.local_confirmed.push_back(txid);
            }
            self.events.push(MempoolEvent::Removed {
                txid,
                reason: RemovalReason::Confirmed,
            });
        }
        let surplus = self
            .local_confirmed
            .len()
            .saturating_sub(MAX_LOCAL_CONFIRMED);
        self.local_confirmed.drain(..surplus);
    }

    /// Records that the tip block was disconnected, leaving `parent` as the tip. The mempool's
    /// invariants hold again only after [`Pool::revalidate`].
    pub fn block_disconnected(&mut self, parent: BlockHash, block: Arc<Block>) {
        self.tip = parent;
        let returned = &mut self.returned;
        returned.is_due = true;
        let bytes = block.encoded_len();
        returned.bytes += bytes;
        returned.blocks.push_front((block, bytes));
        while returned.bytes > MAX_DISCONNECTED_BYTES {
            let Some((_, bytes)) = returned.blocks.pop_back() else {
                break;
            };
            returned.bytes -= bytes;
            returned.revalidate_all = true;
        }
    }

    /// Returns whether a call to [`Pool::revalidate`] is due.
    pub const fn needs_revalidation(&self) -> bool {
        self.returned.is_due
    }

    /// Returns whether any transactions are deferred for [`Pool::readmit`].
    pub fn has_deferred(&self) -> bool {
        !self.returned.deferred.queue.is_empty()
    }

    /// Returns the outpoints to look up for [`Pool::readmit`], or for [`Pool::revalidate`] after
    /// [`Pool::prepare_revalidation`].
    pub fn outpoints_for_revalidation(&self) -> HashSet<OutPoint> {
        let returned = self.returned.queue.iter();
        returned
            .chain(&self.returned.deferred.queue)
            .flat_map(|pending| Self::required_outpoints(&pending.tx, pending.txid))
            .collect()
    }

    /// Returns the transactions to persist, parents before children: the mempool's entries and
    /// those a reorg may still re-add. `now` is in Unix seconds.
    pub fn to_save(&self, now: u64) -> Vec<Saved> {
        let local_txids: HashSet<&Txid> = self.local_confirmed.iter().collect();
        let blocks = self.returned.blocks.iter();
        let disconnected = blocks
            .flat_map(|(block, _)| block.transactions.iter().skip(1))
            .map(|tx| (Arc::new(tx.clone()), now, local_txids.contains(&tx.txid())));
        // Arrival order breaks fee rate ties, so the file must preserve it. It is also topological.
        let mut entries: Vec<_> = self.entries.values().collect();
        entries.sort_unstable_by_key(|entry| entry.arrival);
        let in_mempool = entries.into_iter();
        let in_mempool = in_mempool.map(|entry| (Arc::clone(&entry.tx), entry.time, entry.local));
        let pending_txs = self.returned.queue.iter();
        let pending_txs = pending_txs.chain(&self.returned.deferred.queue);
        let pending_txs = pending_txs
            .map(|PendingTx { tx, arrival, .. }| (Arc::clone(tx), arrival.time, arrival.local));
        let all = disconnected.chain(in_mempool).chain(pending_txs);
        all.map(|(tx, time, local)| Saved {
            time,
            priority: self.priority_of(&tx.txid()),
            local,
            tx,
        })
        .collect()
    }

    /// Retries, after a new block, the transactions that the ancestor limit deferred. The arguments
    /// are as for [`Pool::revalidate`].
    pub fn readmit(
        &mut self,
        view: &ChainView<'_>,
        now: u64,
        verify: &mut dyn FnMut(&Candidate) -> Result<(), RuleError>,
    ) {
        let deferred = std::mem::take(&mut self.returned.deferred);
        for pending in deferred.queue {
            match self.check_pending(&pending, view, now, verify) {
                Ok(candidate) => {
                    // If the mempool is full the transaction is dropped; there is no submitter to
                    // notify.
                    let _ = self.insert(candidate, now);
                }
                Err(error) => self.returned.deferred.defer(pending, &error),
            }
        }
    }

    fn check_pending(
        &self,
        pending: &PendingTx,
        view: &ChainView<'_>,
        now: u64,
        verify: &mut dyn FnMut(&Candidate) -> Result<(), RuleError>,
    ) -> Result<Candidate, RejectError> {
        let PendingTx {
            tx, txid, arrival, ..
        } = pending;
        let candidate = self.check_arrival(Arc::clone(tx), *txid, view, *arrival, now)?;
        verify(&candidate)?;
        Ok(candidate)
    }

    /// Queues the transactions of disconnected blocks for [`Pool::revalidate`], followed by the
    /// entries that the reorg may have invalidated, which are removed until then. `tip_height` and
    /// `median_time_past` describe the new tip. `now` is in Unix seconds.
    pub fn prepare_revalidation(
        &mut self,
        spec: &ChainSpec,
        tip_height: u32,
        median_time_past: u32,
        now: u64,
    ) {
        let blocks = std::mem::take(&mut self.returned.blocks);
        let blocks = blocks.iter().flat_map(|(block, _)| &block.transactions);
        let disconnected: Vec<(Txid, &Transaction)> = blocks.map(|tx| (tx.txid(), tx)).collect();
        let affected = if self.returned.revalidate_all {
            let all = self.parents_first().map(PendingTx::from_entry).collect();
            self.clear();
            all
        } else {
            let next = tip_height.saturating_add(1);
            let mut spenders = self.spenders(&disconnected);
            let early = self.entries.values();
            let early = early.filter(|entry| entry.may_be_premature(spec, next, median_time_past));
            spenders.extend(early.map(|entry| entry.txid));
            self.remove_for_revalidation(spenders)
        };
        let mut returned = disconnected;
        returned.retain(|(_, tx)| !tx.is_coinbase());
        // Previously confirmed transactions precede all current entries in the arrival order.
        self.arrivals.start -= i64::try_from(returned.len()).expect("20 MB hold fewer");
        // Up to 100,000 local txids are remembered and few are re-added, so an ordered lookup is
        // cheaper than hashing each of them.
        let ids: BTreeSet<&Txid> = returned.iter().map(|(txid, _)| txid).collect();
        let local_txids = self
            .local_confirmed
            .iter()
            .filter(|txid| ids.contains(txid));
        let local_txids: HashSet<Txid> = local_txids.copied().collect();
        let returned = (self.arrivals.start..).zip(returned);
        let returned = returned.map(|(number, (txid, tx))| PendingTx {
            tx: Arc::new(tx.clone()),
            txid,
            arrival: Arrival {
                time: now,
                local: local_txids.contains(&txid),
                relay: false,
                kind: AdmissionKind::Readded,
                max_fee_rate: None,
            },
            number: Some(number),
            entry_height: None,
        });
        // Transactions left over from an interrupted revalidation go last: they may spend from the
        // newly queued ones, but not the reverse.
        let leftover = std::mem::take(&mut self.returned.queue);
        self.returned.queue = returned.chain(affected).chain(leftover).collect();
    }

    /// Returns the entries that spend a coin created or spent by a disconnected transaction. Such a
    /// coin may now be gone, in the mempool or in another block.
    fn spenders(&self, disconnected: &[(Txid, &Transaction)]) -> HashSet<Txid> {
        let coins = disconnected
            .iter()
            .flat_map(|(txid, tx)| Self::required_outpoints(tx, *txid));
        coins.filter_map(|coin| self.spender(&coin)).collect()
    }

    /// Removes transactions and their descendants, and returns them parents before children.
    fn remove_for_revalidation(&mut self, mut txids: HashSet<Txid>) -> Vec<PendingTx> {
        let roots: Vec<Txid> = txids.iter().copied().collect();
        txids.extend(roots.iter().flat_map(|txid| self.descendants_of(txid)));
        let entries = self.in_order(txids.iter());
        let taken: Vec<PendingTx> = entries.into_iter().map(PendingTx::from_entry).collect();
        for pending in taken.iter().rev() {
            self.unlink(&pending.txid);
        }
        taken
    }

    /// Revalidates the transactions queued by [`Pool::prepare_revalidation`] and re-adds the valid
    /// ones. `verify` checks a candidate's scripts, possibly from a cache. `now` is in Unix
    /// seconds.
    pub fn revalidate(
        &mut self,
        view: &ChainView<'_>,
        now: u64,
        verify: &mut dyn FnMut(&Candidate) -> Result<(), RuleError>,
    ) {
        let mut returned = std::mem::take(&mut self.returned);
        if returned.revalidate_all {
            // The mempool was emptied, so no entry was validated against a different tip.
            self.tip = view.tip;
        }
        let before = returned.queue.iter();
        let before = before.filter(|pending| pending.entry_height.is_some());
        let before: HashSet<Txid> = before.map(|pending| pending.txid).collect();
        returned.queue.append(&mut returned.deferred.queue);
        let mut new_txids = HashSet::new();
        let mut removed = Vec::new();
        for pending in returned.queue {
            match self.check_pending(&pending, view, now, verify) {
                Ok(mut candidate) => {
                    if !before.contains(&pending.txid) {
                        new_txids.insert(pending.txid);
                    }
                    candidate.height = pending.entry_height.unwrap_or(candidate.height);
                    let number = pending.number.unwrap_or_else(|| self.next_arrival());
                    self.link_at(candidate, number);
                }
                Err(error) => {
                    if pending.entry_height.is_some() {
                        removed.push((pending.txid, removal_reason(&error)));
                    }
                    self.returned.deferred.defer(pending, &error);
                }
            }
        }
        let evicted = self.trim_to_size(now).into_iter();
        let evicted = evicted.filter(|txid| !new_txids.contains(txid));
        removed.extend(evicted.map(|txid| (txid, RemovalReason::Evicted)));
        // A transaction can be queued twice, as an entry and from a disconnected block. It is not
        // removed if either copy was accepted.
        removed.retain(|(txid, _)| !self.entries.contains_key(txid));
        for (txid, reason) in removed {
            // The confirming block is unknown, so no confirmation time can be recorded.
            if reason == RemovalReason::Confirmed {
                self.estimator.forget(&txid);
            }
            self.estimator.dropped(&txid);
            self.events.push(MempoolEvent::Removed { txid, reason });
        }
        let added = self.in_order(new_txids.iter()).into_iter();
        let added: Vec<_> = added.map(Entry::added).collect();
        self.events.extend(added);
    }

    fn clear(&mut self) {
        self.entries.clear();
        self.spends.clear();
        self.keys.clear();
        self.by_ancestor_score.clear();
        self.by_descendant_score.clear();
        self.total = super::entry::Package::default();
        self.usage = 0;
    }

    /// Marks the whole mempool for revalidation, after chain events were missed.
    pub fn request_full_revalidation(&mut self) {
        self.returned.is_due = true;
        self.returned.revalidate_all = true;
    }
}

impl PendingTx {
    fn from_entry(entry: &Entry) -> Self {
        Self {
            tx: Arc::clone(&entry.tx),
            txid: entry.txid,
            arrival: Arrival {
                time: entry.time,
                local: entry.local,
                relay: entry.relay,
                kind: AdmissionKind::Readded,
                max_fee_rate: None,
            },
            number: Some(entry.arrival),
            entry_height: Some(entry.height),
        }
    }
}

impl Deferred {
    /// Defers a rejected transaction if it exceeded the ancestor limit or spends from a deferred
    /// transaction. Otherwise drops it.
    fn defer(&mut self, mut pending: PendingTx, error: &RejectError) {
        let parent_is_deferred = |outpoint: &OutPoint| self.txids.contains(&outpoint.txid);
        let should_defer = matches!(error, RejectError::TooLongChain { .. })
            || matches!(error, RejectError::MissingInputs { outpoint } if parent_is_deferred(outpoint));
        let bytes = pending.tx.encoded_len();
        if should_defer && self.bytes + bytes <= MAX_DISCONNECTED_BYTES {
            self.bytes += bytes;
            self.txids.insert(pending.txid);
            (pending.number, pending.entry_height) = (None, None);
            self.queue.push(pending);
        }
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
        | RejectClass::Stopped
        | RejectClass::Storage => RemovalReason::Reorg,
    }
}

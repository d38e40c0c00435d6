//! The queue of transactions to re-add or revalidate after a reorg.
//!
//! A block can hold a chain of thousands of transactions, and the cost of inserting one grows with
//! its ancestor count. Only the start of a long chain is therefore re-added at once. The rest is
//! deferred, and enters the mempool as blocks confirm its ancestors.
//!
//! A reorg takes three steps: `add_block` for each disconnected block, `prepare` at the new tip,
//! and `take_all` to get the transactions to validate.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::sync::Arc;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Block, Encode, OutPoint, Transaction, Txid};

use super::admission::required_outpoints;
use super::entry::{AdmissionKind, Arrival, Entry};
use super::error::RejectError;
use super::graph::TxGraph;
use super::persist::Saved;
use super::priority::FeeDeltas;

/// Maximum bytes of disconnected blocks to keep (Bitcoin Core, `MAX_DISCONNECTED_TX_POOL_BYTES`). A
/// deeper reorg loses the transactions of its highest blocks, and their senders must rebroadcast
/// them.
const MAX_DISCONNECTED_BYTES: usize = 20_000_000;
/// Maximum number of confirmed txids remembered as locally submitted: about as many as a reorg can
/// re-add, at 200 bytes per transaction.
pub(super) const MAX_LOCAL_CONFIRMED: usize = MAX_DISCONNECTED_BYTES / 200;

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

/// Transactions that wait until blocks have confirmed enough of their ancestors.
#[derive(Debug, Default)]
struct Deferred {
    queue: Vec<PendingTx>,
    /// The txids of `queue`, to recognize the children of a deferred transaction.
    txids: HashSet<Txid>,
    bytes: usize,
}

/// A transaction to be re-added to the mempool if it is still valid.
#[derive(Debug)]
pub(super) struct PendingTx {
    pub(super) tx: Arc<Transaction>,
    pub(super) txid: Txid,
    pub(super) arrival: Arrival,
    /// Its position in the arrival order; `None` places it last.
    pub(super) arrival_number: Option<i64>,
    /// Its original entry height, if it was in the mempool when the reorg began.
    pub(super) entry_height: Option<u32>,
}

impl ReorgQueue {
    /// Keeps a disconnected block, dropping the highest blocks beyond the size limit.
    pub(super) fn add_block(&mut self, block: Arc<Block>) {
        self.is_due = true;
        let bytes = block.encoded_len();
        self.bytes += bytes;
        self.blocks.push_front((block, bytes));
        while self.bytes > MAX_DISCONNECTED_BYTES {
            let Some((_, bytes)) = self.blocks.pop_back() else {
                break;
            };
            self.bytes -= bytes;
            self.revalidate_all = true;
        }
    }

    pub(super) const fn needs_revalidation(&self) -> bool {
        self.is_due
    }

    /// Returns whether any transactions are deferred for `Pool::readmit`.
    pub(super) fn has_deferred(&self) -> bool {
        !self.deferred.queue.is_empty()
    }

    /// Returns the outpoints to look up for `Pool::readmit`, or for `Pool::revalidate` after
    /// [`Self::prepare`].
    pub(super) fn outpoints_for_revalidation(&self) -> HashSet<OutPoint> {
        self.pending().flat_map(|pending| required_outpoints(&pending.tx, pending.txid)).collect()
    }

    /// Returns the queued transactions, followed by the deferred ones.
    fn pending(&self) -> impl Iterator<Item = &PendingTx> {
        self.queue.iter().chain(&self.deferred.queue)
    }

    /// Marks the whole mempool for revalidation, after chain events were missed.
    pub(super) fn request_full_revalidation(&mut self) {
        self.is_due = true;
        self.revalidate_all = true;
    }

    /// Lists the queued transactions and the entries of `graph`, parents before children.
    pub(super) fn to_save(
        &self,
        graph: &TxGraph,
        fee_deltas: &FeeDeltas,
        local_confirmed: &VecDeque<Txid>,
        now: u64,
    ) -> Vec<Saved> {
        let mut records = Vec::new();
        let mut add_record = |tx: Arc<Transaction>, time, local| {
            let priority = fee_deltas.get(&tx.txid());
            records.push(Saved { tx, time, priority, local });
        };

        let local_txids: HashSet<&Txid> = local_confirmed.iter().collect();
        for (block, _) in &self.blocks {
            // Skip the coinbase.
            for tx in block.transactions.iter().skip(1) {
                add_record(Arc::new(tx.clone()), now, local_txids.contains(&tx.txid()));
            }
        }

        // Arrival order breaks fee rate ties, so the file must preserve it. It is also topological.
        let mut entries: Vec<_> = graph.iter().collect();
        entries.sort_unstable_by_key(|entry| entry.arrival_number);
        for entry in entries {
            add_record(Arc::clone(&entry.tx), entry.time, entry.local);
        }

        for PendingTx { tx, arrival, .. } in self.pending() {
            add_record(Arc::clone(tx), arrival.time, arrival.local);
        }
        records
    }

    /// Queues the disconnected transactions, then the entries that the reorg may have invalidated,
    /// which it removes from `graph`.
    pub(super) fn prepare(
        &mut self,
        graph: &mut TxGraph,
        local_confirmed: &VecDeque<Txid>,
        spec: &ChainSpec,
        tip_height: u32,
        median_time_past: u32,
        now: u64,
    ) {
        let blocks = std::mem::take(&mut self.blocks);
        let disconnected: Vec<(Txid, &Transaction)> = blocks
            .iter()
            .flat_map(|(block, _)| &block.transactions)
            .map(|tx| (tx.txid(), tx))
            .collect();

        let affected = if self.revalidate_all {
            let entries = graph.parents_first().map(PendingTx::from_entry).collect();
            graph.clear();
            entries
        } else {
            let next_height = tip_height.saturating_add(1);
            let premature = graph
                .iter()
                .filter(|entry| entry.may_be_premature(spec, next_height, median_time_past))
                .map(|entry| entry.txid);
            let mut txids = spenders(graph, &disconnected);
            txids.extend(premature);
            remove_for_revalidation(graph, txids)
        };
        let readded = prepare_disconnected(graph, disconnected, local_confirmed, now);

        // Transactions left over from an interrupted revalidation go last: they may spend from the
        // newly queued ones, but not the reverse.
        let leftover = std::mem::take(&mut self.queue);
        self.queue = readded.chain(affected).chain(leftover).collect();
    }

    /// Resets the queue. Returns the queued transactions followed by the deferred ones, and whether
    /// the whole mempool is being revalidated.
    pub(super) fn take_all(&mut self) -> (Vec<PendingTx>, bool) {
        let Self { mut queue, deferred, revalidate_all, .. } = std::mem::take(self);
        queue.extend(deferred.queue);
        (queue, revalidate_all)
    }

    pub(super) fn take_deferred(&mut self) -> Vec<PendingTx> {
        std::mem::take(&mut self.deferred).queue
    }

    /// Keeps a rejected transaction for later if only the ancestor limit holds it back.
    pub(super) fn defer(&mut self, pending: PendingTx, error: &RejectError) {
        self.deferred.defer(pending, error);
    }
}

/// Returns the entries that spend a coin created or spent by a disconnected transaction. Such a
/// coin may now be gone, in the mempool or in another block.
fn spenders(graph: &TxGraph, disconnected: &[(Txid, &Transaction)]) -> HashSet<Txid> {
    disconnected
        .iter()
        .flat_map(|(txid, tx)| required_outpoints(tx, *txid))
        .filter_map(|outpoint| graph.spender(&outpoint).copied())
        .collect()
}

/// Converts the disconnected transactions, except coinbases, for the queue. Reserves their positions
/// in the arrival order of `graph`.
fn prepare_disconnected<'a>(
    graph: &mut TxGraph,
    mut disconnected: Vec<(Txid, &'a Transaction)>,
    local_confirmed: &VecDeque<Txid>,
    now: u64,
) -> impl Iterator<Item = PendingTx> + use<'a> {
    disconnected.retain(|(_, tx)| !tx.is_coinbase());
    // Previously confirmed transactions precede all current entries in the arrival order.
    let first_number = graph.reserve_earliest(disconnected.len());

    // Up to 100,000 local txids are remembered and few are re-added, so an ordered lookup is
    // cheaper than hashing each of them.
    let txids: BTreeSet<&Txid> = disconnected.iter().map(|(txid, _)| txid).collect();
    let local_txids: HashSet<Txid> =
        local_confirmed.iter().filter(|txid| txids.contains(txid)).copied().collect();

    (first_number..).zip(disconnected).map(move |(arrival_number, (txid, tx))| PendingTx {
        tx: Arc::new(tx.clone()),
        txid,
        arrival: Arrival {
            time: now,
            local: local_txids.contains(&txid),
            relay: false,
            is_manual: false,
            kind: AdmissionKind::Readded,
            max_fee_rate: None,
        },
        arrival_number: Some(arrival_number),
        entry_height: None,
    })
}

/// Removes transactions and their descendants, and returns them parents before children.
fn remove_for_revalidation(graph: &mut TxGraph, mut txids: HashSet<Txid>) -> Vec<PendingTx> {
    let roots: Vec<Txid> = txids.iter().copied().collect();
    txids.extend(roots.iter().flat_map(|txid| graph.descendants_of(txid)));
    let entries = graph.in_order(txids.iter());
    let removed: Vec<PendingTx> = entries.into_iter().map(PendingTx::from_entry).collect();
    for pending in removed.iter().rev() {
        graph.unlink(&pending.txid);
    }
    removed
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
                is_manual: false,
                kind: AdmissionKind::Readded,
                max_fee_rate: None,
            },
            arrival_number: Some(entry.arrival_number),
            entry_height: Some(entry.height),
        }
    }
}

impl Deferred {
    /// Defers a rejected transaction if it exceeded the ancestor limit or spends from a deferred
    /// transaction. Otherwise drops it.
    fn defer(&mut self, mut pending: PendingTx, error: &RejectError) {
        let should_defer = match error {
            RejectError::TooLongChain { .. } => true,
            RejectError::MissingInputs { outpoint } => self.txids.contains(&outpoint.txid),
            _ => false,
        };
        let bytes = pending.tx.encoded_len();
        if should_defer && self.bytes + bytes <= MAX_DISCONNECTED_BYTES {
            self.bytes += bytes;
            self.txids.insert(pending.txid);
            pending.arrival_number = None;
            pending.entry_height = None;
            self.queue.push(pending);
        }
    }
}

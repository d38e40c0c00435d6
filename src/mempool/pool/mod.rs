//! [`Pool`], which combines the mempool's components and records their changes as events.

mod chain_updates;

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Arc, Mutex};

use quarry_chain::events::{MempoolEvent, RemovalReason};
use quarry_core::primitives::{Amount, BlockHash, OutPoint, PubkeyHash, Transaction, Txid};
use quarry_core::util::sync::lock;

use super::addresses::{AddressDelta, Amounts};
use super::admission::{ChainView, Validator};
use super::block_assembly::{self, TemplateTransactions};
use super::entry::{AdmissionKind, Arrival, Candidate, Entry, EntryInfo, MempoolTx, Replaced};
use super::error::RejectError;
use super::eviction::RollingMinFee;
use super::fee_estimator::{Estimator, FeeEstimate};
use super::graph::{TxGraph, parents_first};
use super::package_rbf::Pair;
use super::pagination::{self, Cursor, Page};
use super::policy::Policy;
use super::priority::{FeeDeltas, Priority, TooManyPriorities};
use super::reorg::ReorgQueue;

/// Mempool statistics, as reported by `getmempoolinfo`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MempoolInfo {
    /// Whether loading of the saved mempool has finished.
    pub is_loaded: bool,
    /// Number of transactions.
    pub count: usize,
    /// Total serialized size in bytes.
    pub bytes: u64,
    /// Upper estimate of memory use, in bytes.
    pub usage: u64,
    /// Limit on `usage`, in bytes.
    pub max_usage: u64,
    /// Sum of base fees.
    pub total_fee: Amount,
    /// Current minimum fee rate for admission, in sat/kvB (`mempoolminfee`).
    pub min_fee_rate: u64,
    /// Configured minimum relay fee rate, in sat/kvB.
    pub min_relay_fee: u64,
    /// Incremental relay fee rate for replacements, in sat/kvB.
    pub incremental_fee: u64,
}

/// The mempool's state. It does no I/O: the time and the chain's coins are passed in.
///
/// Every change is recorded as an event, which the owner collects with [`Pool::take_events`].
#[derive(Debug)]
pub struct Pool {
    policy: Policy,
    graph: TxGraph,
    min_fee: RollingMinFee,
    fee_deltas: FeeDeltas,
    pub(super) reorg: ReorgQueue,
    /// Recently confirmed transactions of this node's wallet or RPC, oldest first. If a reorg
    /// returns one of them to the mempool, it is marked as local again.
    local_confirmed: VecDeque<Txid>,
    /// Transactions that the regtest `reorg` command removed from the chain. They stay out of the
    /// mempool until they are submitted manually.
    dropped: HashMap<Txid, Arc<Transaction>>,
    /// Transaction count and bytes of the last block template.
    last_template: Mutex<Option<(usize, u64)>>,
    tip: BlockHash,
    pub(super) estimator: Estimator,
    /// Whether loading of the saved mempool has finished.
    pub(super) is_loaded: bool,
    /// The events that `take_events` has not collected yet.
    events: Vec<MempoolEvent>,
    /// Number of events already collected.
    events_taken: u64,
}

impl Pool {
    /// Creates an empty mempool on top of `tip`.
    pub fn new(policy: Policy, tip: BlockHash) -> Self {
        Self {
            policy,
            graph: TxGraph::default(),
            min_fee: RollingMinFee::default(),
            fee_deltas: FeeDeltas::default(),
            reorg: ReorgQueue::default(),
            local_confirmed: VecDeque::new(),
            dropped: HashMap::new(),
            last_template: Mutex::default(),
            tip,
            estimator: Estimator::default(),
            is_loaded: true,
            events: Vec::new(),
            events_taken: 0,
        }
    }

    pub(super) const fn graph(&self) -> &TxGraph {
        &self.graph
    }

    pub(super) const fn policy(&self) -> &Policy {
        &self.policy
    }

    /// Returns the read-only view on which the admission checks run.
    pub(super) const fn validator(&self) -> Validator<'_> {
        Validator {
            graph: &self.graph,
            policy: &self.policy,
            fee_deltas: &self.fee_deltas,
            min_fee: &self.min_fee,
            dropped: &self.dropped,
        }
    }

    fn rolling_min_fee(&self, now: u64) -> u64 {
        self.min_fee.rate_at(&self.graph, &self.policy, now)
    }

    /// Adds a transaction tentatively, without trimming or events. Follow with
    /// [`Self::finish_insert`] or [`Self::unlink`].
    pub(super) fn link(&mut self, candidate: Candidate) {
        self.graph.link(candidate);
    }

    /// Undoes [`Self::link`].
    pub(super) fn unlink(&mut self, txid: &Txid) {
        self.graph.unlink(txid);
    }

    /// Evicts transactions until memory use is within the limit, and returns their txids.
    fn trim_to_size(&mut self, now: u64) -> Vec<Txid> {
        let evicted = self.min_fee.trim_to_size(&mut self.graph, &self.policy, now);
        for txid in &evicted {
            self.estimator.on_dropped(txid);
        }
        evicted
    }

    /// Returns the tip that the entries were validated against.
    pub const fn tip(&self) -> BlockHash {
        self.tip
    }

    /// Returns the events recorded since the previous call, in order.
    pub(crate) fn take_events(&mut self) -> Vec<MempoolEvent> {
        self.events_taken += self.events.len() as u64;
        std::mem::take(&mut self.events)
    }

    /// Returns the sequence number of the next event, starting at 1 (Bitcoin Core,
    /// `mempool_sequence`).
    pub const fn sequence(&self) -> u64 {
        1 + self.events_taken + self.events.len() as u64
    }

    /// Adds a candidate whose scripts have been verified, then trims the mempool to its size limit.
    /// `now` is in Unix seconds.
    ///
    /// The pool must not have changed since the candidate was checked.
    ///
    /// # Errors
    /// Returns [`RejectError::Full`] if trimming evicts the candidate itself.
    pub fn insert(&mut self, candidate: Candidate, now: u64) -> Result<(), RejectError> {
        let txid = candidate.txid;
        self.remove_replaced(&candidate.replaced);
        self.graph.link(candidate);
        self.finish_insert(&[txid], now);
        if self.graph.contains(&txid) { Ok(()) } else { Err(RejectError::Full) }
    }

    /// Completes the insertion of linked transactions: trims the mempool, then records events for
    /// the additions that remain and for older entries that were evicted.
    pub(super) fn finish_insert(&mut self, added: &[Txid], now: u64) {
        let evicted = self.trim_to_size(now);
        for entry in added.iter().filter_map(|txid| self.graph.get(txid)) {
            if entry.parents().is_empty() {
                let rate = entry.base_totals().rate().per_kilobyte();
                self.estimator.track(entry.txid, rate, entry.height);
            }
            self.dropped.remove(&entry.txid);
            self.events.push(entry.added_event());
        }
        for txid in evicted {
            if !added.contains(&txid) {
                self.events.push(MempoolEvent::Removed { txid, reason: RemovalReason::Evicted });
            }
        }
    }

    fn remove_with_descendants(&mut self, txid: &Txid, reason: RemovalReason) {
        for txid in self.graph.unlink_with_descendants(txid) {
            self.estimator.on_dropped(&txid);
            self.events.push(MempoolEvent::Removed { txid, reason });
        }
    }

    /// Returns a transaction if it is in the mempool.
    pub fn get(&self, txid: &Txid) -> Option<&Arc<Transaction>> {
        self.graph.get(txid).map(|entry| &entry.tx)
    }

    /// Returns whether the saved mempool has been loaded.
    pub const fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// Returns the details of a mempool transaction.
    pub fn entry(&self, txid: &Txid) -> Option<EntryInfo> {
        self.graph.get(txid).map(Entry::info)
    }

    /// Returns a transaction's in-mempool ancestors, parents before children.
    pub(crate) fn ancestors(&self, txid: &Txid) -> Option<Vec<EntryInfo>> {
        let entry = self.graph.get(txid)?;
        Some(self.infos(&self.graph.ancestors_of(entry.parents())))
    }

    /// Returns a transaction's in-mempool descendants, parents before children.
    pub(crate) fn descendants(&self, txid: &Txid) -> Option<Vec<EntryInfo>> {
        self.graph.get(txid)?;
        Some(self.infos(&self.graph.descendants_of(txid)))
    }

    fn infos(&self, txids: &[Txid]) -> Vec<EntryInfo> {
        self.graph.in_order(txids.iter()).into_iter().map(Entry::info).collect()
    }

    /// Returns the mempool transaction that spends an outpoint.
    pub fn spender(&self, outpoint: &OutPoint) -> Option<Txid> {
        self.graph.spender(outpoint).copied()
    }

    /// Returns whether `tx` spends a coin that a mempool transaction also spends.
    pub(super) fn has_conflict(&self, tx: &Transaction) -> bool {
        tx.inputs.iter().any(|input| self.graph.spender(&input.previous_output).is_some())
    }

    /// Returns the number of transactions.
    pub fn len(&self) -> usize {
        self.graph.len()
    }

    /// Returns whether the mempool is empty.
    pub fn is_empty(&self) -> bool {
        self.graph.is_empty()
    }

    /// Returns all txids, highest ancestor score first.
    pub fn ids(&self) -> impl Iterator<Item = Txid> {
        self.graph.by_ancestor_score().iter().rev().map(|rank| rank.txid)
    }

    /// Returns the details of all transactions, highest ancestor score first.
    pub(crate) fn entries(&self) -> Vec<EntryInfo> {
        self.ids().filter_map(|txid| self.entry(&txid)).collect()
    }

    /// Returns all transactions, parents before children.
    pub fn transactions(&self) -> Vec<MempoolTx> {
        self.graph.parents_first().map(Entry::mempool_tx).collect()
    }

    /// Returns the transactions that spend any of `outpoints`, parents before children.
    pub(crate) fn transactions_spending(&self, outpoints: &[OutPoint]) -> Vec<MempoolTx> {
        let txids: HashSet<&Txid> =
            outpoints.iter().filter_map(|outpoint| self.graph.spender(outpoint)).collect();
        self.graph.in_order(txids.into_iter()).into_iter().map(Entry::mempool_tx).collect()
    }

    /// Returns the locally submitted transactions, parents before children.
    pub(crate) fn local_transactions(&self) -> Vec<Arc<Transaction>> {
        let local_entries = parents_first(self.graph.iter().filter(|entry| entry.local));
        local_entries.into_iter().map(|entry| Arc::clone(&entry.tx)).collect()
    }

    /// Returns mempool statistics. `now` is in Unix seconds.
    pub fn info(&self, now: u64) -> MempoolInfo {
        MempoolInfo {
            is_loaded: self.is_loaded,
            count: self.graph.len(),
            bytes: self.graph.total().size,
            usage: self.graph.usage(),
            max_usage: self.policy.max_usage,
            total_fee: self.graph.total().paid(),
            min_fee_rate: self.rolling_min_fee(now).max(self.policy.min_relay_fee),
            min_relay_fee: self.policy.min_relay_fee,
            incremental_fee: self.policy.incremental_fee,
        }
    }

    /// Adds `delta` satoshis to a transaction's fee delta. The transaction need not be in the
    /// mempool.
    ///
    /// # Errors
    /// Returns [`TooManyPriorities`] if the limit on fee deltas has been reached.
    pub(crate) fn prioritise(&mut self, txid: Txid, delta: i64) -> Result<(), TooManyPriorities> {
        let (before, after) = self.fee_deltas.add(txid, delta)?;
        self.graph.change_fee_delta(txid, before, after);
        Ok(())
    }

    /// Returns all fee deltas.
    pub(crate) fn priorities(&self) -> Vec<Priority> {
        self.fee_deltas.list(&self.graph)
    }

    /// Returns the effect of the mempool's transactions on the balance of an address.
    pub(crate) fn address_delta(&self, key: &PubkeyHash) -> AddressDelta {
        let addresses = self.graph.addresses();
        let (received, spent) = addresses.totals(key);
        let entries = self.graph.in_order(addresses.txids(key).take(AddressDelta::MAX_TXIDS));
        let txids = entries.into_iter().map(|entry| entry.txid).collect();
        AddressDelta { received, spent, txids }
    }

    /// Returns the transactions that pay an address or spend its coins, parents before children.
    pub fn address_transactions(&self, key: &PubkeyHash) -> Vec<(Txid, Arc<Transaction>)> {
        let entries = self.graph.in_order(self.graph.addresses().txids(key));
        entries.into_iter().map(|entry| (entry.txid, Arc::clone(&entry.tx))).collect()
    }

    /// Returns what each transaction pays to and spends from an address, in no particular order.
    /// Unlike [`Self::address_transactions`], this reads only the index and no entries.
    pub fn address_amounts(&self, key: &PubkeyHash) -> Vec<(Txid, Amounts)> {
        self.graph.addresses().amounts(key).map(|(txid, amounts)| (*txid, *amounts)).collect()
    }

    /// Removes expired transactions and their descendants. `now` is in Unix seconds.
    pub(crate) fn expire(&mut self, now: u64) {
        let Some(cutoff) = now.checked_sub(self.policy.expiry) else {
            return;
        };
        for txid in self.graph.expired(cutoff) {
            self.remove_with_descendants(&txid, RemovalReason::Expired);
        }
    }

    /// Estimates the fee rate needed to confirm within each of the ascending `targets`, in blocks of
    /// `max_block_size` bytes. An estimate is `None` if there is not enough data.
    ///
    /// A target is capped at [`MAX_TARGET`](super::MAX_TARGET). If no fee rate met it, the nearest
    /// higher target is used. The estimate is at least the mempool's minimum fee rate and the
    /// incremental relay fee, because the default minimum of 0 would not be a useful estimate.
    pub(crate) fn estimate_fees<const N: usize>(
        &self,
        targets: [u32; N],
        max_block_size: u32,
        now: u64,
    ) -> [Option<FeeEstimate>; N] {
        let min_fee_rate = self.rolling_min_fee(now);
        self.estimator.estimate(&self.graph, &self.policy, min_fee_rate, targets, max_block_size)
    }

    /// Returns up to `max_bytes` of transactions in descending ancestor score, starting after the
    /// cursor `after`, or from the top.
    ///
    /// Each transaction is preceded by its ancestors that have not been sent yet, so a peer that
    /// processes pages in order never lacks a parent. An ancestor sent early may be repeated on a
    /// later page. A transaction that, with its ancestors, exceeds a whole page is skipped and ends
    /// the page, which may then be empty. The cost therefore depends on `max_bytes`, not on the
    /// mempool's size.
    pub fn page(&self, after: Option<Cursor>, max_bytes: u64) -> Page {
        let min_size = 0;
        pagination::page(&self.graph, after, max_bytes, min_size, |_| true)
    }

    /// Selects transactions for a block within `max_bytes` and `max_sigops`, parents before
    /// children. Packages with a negative modified fee are excluded.
    pub(crate) fn template(&self, max_bytes: u64, max_sigops: u64) -> TemplateTransactions {
        let template = block_assembly::template(&self.graph, self.tip, max_bytes, max_sigops);
        let bytes = template.transactions.iter().map(|tx| tx.size).sum();
        *lock(&self.last_template) = Some((template.transactions.len(), bytes));
        template
    }

    /// Returns the transaction count and bytes of the last [`Self::template`].
    pub(super) fn last_template(&self) -> Option<(usize, u64)> {
        *lock(&self.last_template)
    }

    /// Returns the transactions that stay out of the mempool until they are submitted manually.
    pub(super) fn dropped(&self) -> Vec<Arc<Transaction>> {
        self.dropped.values().cloned().collect()
    }

    /// Bars transactions that are not in the mempool from entering it, unless they are submitted
    /// manually.
    pub(super) fn add_dropped(&mut self, transactions: Vec<Arc<Transaction>>) {
        self.dropped.extend(transactions.into_iter().map(|tx| (tx.txid(), tx)));
    }

    /// Undoes [`Self::add_dropped`].
    pub(super) fn remove_dropped(&mut self, txids: &[Txid]) {
        for txid in txids {
            self.dropped.remove(txid);
        }
    }

    /// Removes the transactions that a pair replaces and links the pair, without trimming.
    pub(super) fn insert_pair(&mut self, pair: Pair) {
        let Pair { parent, mut child, replaced, .. } = pair;
        self.remove_replaced(&replaced);
        // The child was validated while its parent was not yet in the mempool.
        if child.tx.inputs.iter().any(|input| input.previous_output.txid == parent.txid) {
            child.parents.insert(parent.txid);
        }
        self.graph.link(parent);
        self.graph.link(child);
    }

    fn remove_replaced(&mut self, replaced: &Replaced) {
        for txid in &replaced.direct {
            self.remove_with_descendants(txid, RemovalReason::Replaced);
        }
    }

    /// Runs every admission check except script verification. `now` is in Unix seconds.
    ///
    /// # Errors
    /// Returns the first check that fails.
    pub fn check(
        &self,
        tx: Arc<Transaction>,
        txid: Txid,
        view: &ChainView<'_>,
        now: u64,
        local: bool,
    ) -> Result<Candidate, RejectError> {
        let arrival = Arrival {
            time: now,
            local,
            relay: local,
            is_manual: local,
            kind: AdmissionKind::New,
            max_fee_rate: None,
        };
        self.validator().check_arrival(tx, txid, view, arrival, now)
    }
}

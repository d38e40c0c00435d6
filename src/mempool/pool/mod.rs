//! The graph of waiting transactions, with its sums and its two orders.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use super::addresses::AddressIndex;
use super::entry::{Candidate, Entry, EntryInfo, Package};
use super::error::RejectError;
use super::eviction::RollingMinFee;
use super::fee_estimator::Estimator;
use super::policy::Policy;
use super::rate::Rank;
use super::reorg::ReorgQueue;
use crate::chain::{MempoolEvent, RemovalReason};
use crate::primitives::{Amount, BlockHash, OutPoint, Transaction, Txid};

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

/// The waiting transactions.
///
/// Every change is recorded as an event; the owner takes them by [`Pool::take_events`] and publishes them.
#[derive(Debug)]
pub struct Pool {
    pub(super) policy: Policy,
    pub(super) entries: HashMap<Txid, Entry>,
    /// Which transaction spends a coin.
    pub(super) spends: HashMap<OutPoint, Txid>,
    /// Whom the transactions pay, and whose coins they spend.
    pub(super) keys: AddressIndex,
    /// The order of mining, the best last.
    pub(super) by_ancestor_score: BTreeSet<Rank>,
    /// The order of keeping, the first to go first.
    pub(super) by_descendant_score: BTreeSet<Rank>,
    /// The numbers given to transactions in the order of arrival. Those that come back from the chain are put before all others.
    pub(super) arrivals: Range<i64>,
    /// Sums over all entries, as they pay.
    pub(super) total: Package,
    pub(super) usage: u64,
    pub(super) floor: RollingMinFee,
    /// By how much fees count for more, of what waits and of what may come.
    pub(super) priorities: BTreeMap<Txid, i64>,
    /// Blocks that were disconnected and whose transactions have not come back yet.
    pub(super) returned: ReorgQueue,
    /// The latest of those made on this node that a block took, the oldest first.
    pub(super) local_confirmed: VecDeque<Txid>,
    pub(super) tip: BlockHash,
    pub(super) estimator: Estimator,
    /// Whether the file of the last run has been taken in.
    pub(super) is_loaded: bool,
    pub(super) events: Vec<MempoolEvent>,
    /// How many were taken before.
    events_taken: u64,
}

impl Pool {
    /// An empty pool above `tip`.
    pub fn new(policy: Policy, tip: BlockHash) -> Self {
        Self {
            policy,
            entries: HashMap::new(),
            spends: HashMap::new(),
            keys: AddressIndex::default(),
            by_ancestor_score: BTreeSet::new(),
            by_descendant_score: BTreeSet::new(),
            arrivals: 0..0,
            total: Package::default(),
            usage: 0,
            floor: RollingMinFee::default(),
            priorities: BTreeMap::new(),
            returned: ReorgQueue::default(),
            local_confirmed: VecDeque::new(),
            tip,
            estimator: Estimator::default(),
            is_loaded: true,
            events: Vec::new(),
            events_taken: 0,
        }
    }

    /// Returns the tip that the entries were validated against.
    pub const fn tip(&self) -> BlockHash {
        self.tip
    }

    /// Returns the events recorded since the previous call, in order.
    pub fn take_events(&mut self) -> Vec<MempoolEvent> {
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
        self.link(candidate);
        self.finish_insert(&[txid], now);
        if self.entries.contains_key(&txid) {
            Ok(())
        } else {
            Err(RejectError::Full)
        }
    }

    /// Completes the insertion of linked transactions: trims the mempool, then records events for
    /// the additions that remain and for older entries that were evicted.
    pub(super) fn finish_insert(&mut self, added: &[Txid], now: u64) {
        let evicted = self.trim_to_size(now);
        for entry in added.iter().filter_map(|txid| self.entries.get(txid)) {
            if entry.parents.is_empty() {
                let rate = entry.base_totals().rate().per_kilobyte();
                self.estimator.arrived(entry.txid, rate, entry.height);
            }
            self.events.push(entry.added());
        }
        let others = evicted
            .into_iter()
            .filter(|evicted| !added.contains(evicted));
        self.events.extend(others.map(|txid| MempoolEvent::Removed {
            txid,
            reason: RemovalReason::Evicted,
        }));
    }

    /// Adds a transaction as the latest arrival.
    pub(super) fn link(&mut self, candidate: Candidate) {
        let number = self.next_arrival();
        self.link_at(candidate, number);
    }

    pub(super) const fn next_arrival(&mut self) -> i64 {
        self.arrivals.end += 1;
        self.arrivals.end - 1
    }

    /// Adds a transaction at a given position in the arrival order.
    pub(super) fn link_at(&mut self, candidate: Candidate, arrival: i64) {
        let mut entry = Entry::new(candidate, arrival);
        let ancestors = self.ancestors_of(&entry.parents);
        for ancestor in &ancestors {
            let own = self.entries[ancestor].own;
            entry.ancestors.add(&own);
            self.update(ancestor, |ancestor| ancestor.descendants.add(&entry.own));
        }
        for parent in &entry.parents {
            if let Some(parent) = self.entries.get_mut(parent) {
                parent.children.insert(entry.txid);
            }
        }
        for outpoint in entry.outpoints() {
            self.spends.insert(outpoint, entry.txid);
        }
        self.keys.insert(&entry);
        self.by_ancestor_score.insert(entry.mining_rank());
        self.by_descendant_score.insert(entry.eviction_rank());
        self.total.add(&entry.base_totals());
        self.usage += entry.usage();
        self.entries.insert(entry.txid, entry);
    }

    /// Removes one transaction and updates its relatives' totals. Its descendants stay.
    ///
    /// The transaction must not have both ancestors and descendants left, or their totals become
    /// wrong. Callers therefore remove descendants first, or, for a confirmed transaction,
    /// ancestors first.
    pub(super) fn unlink(&mut self, txid: &Txid) -> Option<Entry> {
        let descendants = self.descendants_of(txid);
        let entry = self.entries.remove(txid)?;
        self.by_ancestor_score.remove(&entry.mining_rank());
        self.by_descendant_score.remove(&entry.eviction_rank());
        for ancestor in self.ancestors_of(&entry.parents) {
            self.update(&ancestor, |ancestor| {
                ancestor.descendants.subtract(&entry.own)
            });
        }
        for descendant in descendants {
            self.update(&descendant, |descendant| {
                descendant.ancestors.subtract(&entry.own)
            });
        }
        for parent in &entry.parents {
            if let Some(parent) = self.entries.get_mut(parent) {
                parent.children.remove(txid);
            }
        }
        for child in &entry.children {
            if let Some(child) = self.entries.get_mut(child) {
                child.parents.remove(txid);
            }
        }
        for outpoint in entry.outpoints() {
            self.spends.remove(&outpoint);
        }
        self.keys.remove(&entry);
        self.total.subtract(&entry.base_totals());
        self.usage -= entry.usage();
        Some(entry)
    }

    /// Removes a transaction and its descendants, and returns their txids.
    pub(super) fn unlink_with_descendants(&mut self, txid: &Txid) -> Vec<Txid> {
        let mut all = self.descendants_of(txid);
        all.push(*txid);
        // A child has more ancestors than its parent, so this removes children first.
        all.sort_by_key(|txid| {
            std::cmp::Reverse(self.entries.get(txid).map(|entry| entry.ancestors.count))
        });
        all.retain(|txid| self.unlink(txid).is_some());
        for txid in &all {
            self.estimator.dropped(txid);
        }
        all
    }

    pub(super) fn remove_with_descendants(&mut self, txid: &Txid, reason: RemovalReason) {
        for txid in self.unlink_with_descendants(txid) {
            self.events.push(MempoolEvent::Removed { txid, reason });
        }
    }

    /// Applies `change` to an entry's totals and repositions the entry in both score indexes.
    pub(super) fn update(&mut self, txid: &Txid, change: impl FnOnce(&mut Entry)) {
        let Some(entry) = self.entries.get_mut(txid) else {
            return;
        };
        let before = (entry.mining_rank(), entry.eviction_rank());
        change(entry);
        let after = (entry.mining_rank(), entry.eviction_rank());
        self.by_ancestor_score.remove(&before.0);
        self.by_ancestor_score.insert(after.0);
        self.by_descendant_score.remove(&before.1);
        self.by_descendant_score.insert(after.1);
    }

    /// Returns `parents` and all their in-mempool ancestors.
    pub(super) fn ancestors_of(&self, parents: &BTreeSet<Txid>) -> Vec<Txid> {
        self.traverse(parents, |entry| &entry.parents)
    }

    /// Returns a transaction's in-mempool descendants, excluding itself.
    pub(super) fn descendants_of(&self, txid: &Txid) -> Vec<Txid> {
        let children = self.entries.get(txid).map(|entry| &entry.children);
        children.map_or_else(Vec::new, |children| {
            self.traverse(children, |entry| &entry.children)
        })
    }

    fn traverse(
        &self,
        start: &BTreeSet<Txid>,
        next: impl Fn(&Entry) -> &BTreeSet<Txid>,
    ) -> Vec<Txid> {
        let mut found: Vec<Txid> = start.iter().copied().collect();
        let mut seen: HashSet<Txid> = start.iter().copied().collect();
        let mut at = 0;
        while let Some(txid) = found.get(at) {
            at += 1;
            let Some(entry) = self.entries.get(txid) else {
                continue;
            };
            let new = next(entry).iter().filter(|txid| seen.insert(**txid));
            found.extend(new.copied().collect::<Vec<_>>());
        }
        found
    }

    /// Returns a transaction if it is in the mempool.
    pub fn get(&self, txid: &Txid) -> Option<&Arc<Transaction>> {
        self.entries.get(txid).map(|entry| &entry.tx)
    }

    /// Returns the details of a mempool transaction.
    pub fn entry(&self, txid: &Txid) -> Option<EntryInfo> {
        self.entries.get(txid).map(Entry::info)
    }

    /// Returns a transaction's in-mempool ancestors, parents before children.
    pub fn ancestors(&self, txid: &Txid) -> Option<Vec<EntryInfo>> {
        let entry = self.entries.get(txid)?;
        Some(self.infos(&self.ancestors_of(&entry.parents)))
    }

    /// Returns a transaction's in-mempool descendants, parents before children.
    pub fn descendants(&self, txid: &Txid) -> Option<Vec<EntryInfo>> {
        self.entries.get(txid)?;
        Some(self.infos(&self.descendants_of(txid)))
    }

    fn infos(&self, txids: &[Txid]) -> Vec<EntryInfo> {
        let entries = self.in_order(txids.iter());
        entries.into_iter().map(Entry::info).collect()
    }

    /// Returns the entries for `txids`, parents before children, with ties in arrival order.
    pub(super) fn in_order<'a>(&self, txids: impl Iterator<Item = &'a Txid>) -> Vec<&Entry> {
        parents_first(txids.filter_map(|txid| self.entries.get(txid)))
    }

    /// Returns the totals for a set of mempool transactions.
    pub(super) fn sums(&self, txids: &[Txid]) -> Package {
        let entries = txids.iter().filter_map(|txid| self.entries.get(txid));
        entries.fold(Package::default(), |mut sums, entry| {
            sums.add(&entry.own);
            sums
        })
    }

    /// Returns the mempool transaction that spends an outpoint.
    pub fn spender(&self, outpoint: &OutPoint) -> Option<Txid> {
        self.spends.get(outpoint).copied()
    }

    /// Returns the number of transactions.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether the mempool is empty.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns all txids, highest ancestor score first.
    pub fn ids(&self) -> impl Iterator<Item = Txid> {
        self.by_ancestor_score.iter().rev().map(|rank| rank.txid)
    }

    /// Returns the details of all transactions, highest ancestor score first.
    pub fn entries(&self) -> Vec<EntryInfo> {
        self.ids().filter_map(|txid| self.entry(&txid)).collect()
    }

    /// Returns all transactions with their arrival times in Unix seconds, parents before children.
    pub fn transactions(&self) -> Vec<(Txid, Arc<Transaction>, u64)> {
        let entries = self.parents_first();
        entries
            .map(|entry| (entry.txid, Arc::clone(&entry.tx), entry.time))
            .collect()
    }

    /// Returns the locally submitted transactions, parents before children.
    pub fn local_transactions(&self) -> Vec<Arc<Transaction>> {
        let own = parents_first(self.entries.values().filter(|entry| entry.local));
        own.into_iter().map(|entry| Arc::clone(&entry.tx)).collect()
    }

    /// Returns all entries, parents before children, with ties in arrival order.
    pub(super) fn parents_first(&self) -> impl Iterator<Item = &Entry> {
        parents_first(self.entries.values()).into_iter()
    }

    /// Returns mempool statistics. `now` is in Unix seconds.
    pub fn info(&self, now: u64) -> MempoolInfo {
        MempoolInfo {
            is_loaded: self.is_loaded,
            count: self.entries.len(),
            bytes: self.total.size,
            usage: self.usage,
            max_usage: self.policy.max_usage,
            total_fee: self.total.paid(),
            min_fee_rate: self.floor_at(now).max(self.policy.min_relay_fee),
            min_relay_fee: self.policy.min_relay_fee,
            incremental_fee: self.policy.incremental_fee,
        }
    }
}

/// Sorts entries topologically, using the fact that a child has more ancestors than its parent.
fn parents_first<'a>(entries: impl Iterator<Item = &'a Entry>) -> Vec<&'a Entry> {
    let mut entries: Vec<&Entry> = entries.collect();
    entries.sort_unstable_by_key(|entry| (entry.ancestors.count, entry.arrival));
    entries
}

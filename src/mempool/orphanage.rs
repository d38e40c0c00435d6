//! The orphanage: transactions from peers whose parents are not yet known.
//!
//! A gossip batch can overtake the batch that carries its parents. An orphan is kept for a limited
//! time and revalidated when a parent arrives. Orphans cost memory and CPU time, so storage is
//! bounded per peer, and revalidation runs in small batches between other work. In CVE-2024-52914,
//! a hundred expensive orphans of one parent could stall Bitcoin Core for hours.
//!
//! # Invariants
//! - Each orphan is charged to the peer that sent it first.
//! - No peer exceeds [`MAX_PER_PEER`] or [`MAX_BYTES_PER_PEER`], and the totals stay within
//!   [`MAX_ORPHANS`] and [`MAX_BYTES`].
//! - `by_parent` lists each orphan under exactly the txids it spends from.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use quarry_core::primitives::{Encode, Transaction, Txid};

/// A peer ID in the text form that peer events use.
pub(crate) type PeerName = Arc<str>;

/// Maximum orphans per peer (Bitcoin Core, `DEFAULT_MAX_ORPHAN_TRANSACTIONS`). Above it, the peer's
/// oldest orphan is evicted.
pub(super) const MAX_PER_PEER: usize = 100;
/// Maximum orphan bytes per peer: four transactions of the maximum relay size.
pub(super) const MAX_BYTES_PER_PEER: usize = 400_000;
/// Maximum orphans in total. Above it, the peer using the most bytes loses its oldest orphan.
pub(super) const MAX_ORPHANS: usize = 3_000;
/// Maximum orphan bytes in total.
pub(super) const MAX_BYTES: usize = 10_000_000;
/// Seconds until an orphan expires (Bitcoin Core, `ORPHAN_TX_EXPIRE_TIME`).
pub(super) const EXPIRY: u64 = 20 * 60;
/// Maximum orphans revalidated in one batch, so that other work can run in between.
pub(super) const BATCH_SIZE: usize = 20;
/// Maximum inputs in one batch, about 20 ms of signature checks. A single larger orphan forms a
/// batch of its own.
const BATCH_INPUTS: usize = 250;

#[derive(Debug)]
struct Orphan {
    tx: Arc<Transaction>,
    peer: PeerName,
    bytes: usize,
    /// Sequence number in arrival order.
    number: u64,
    /// Expiry time in Unix seconds.
    expires: u64,
    /// Whether the orphan is queued for revalidation.
    is_ready: bool,
}

/// An orphan transaction and its sender.
#[derive(Debug, Clone)]
pub struct OrphanInfo {
    /// The txid.
    pub txid: Txid,
    /// The transaction.
    pub tx: Arc<Transaction>,
    /// The peer that sent it.
    pub peer: PeerName,
}

/// The orphans charged to one peer.
#[derive(Debug, Default)]
struct PeerUsage {
    /// Txids by sequence number, oldest first.
    orphans: BTreeMap<u64, Txid>,
    bytes: usize,
}

/// Orphan storage with per-peer accounting (Bitcoin Core's `TxOrphanage`).
#[derive(Debug, Default)]
pub(super) struct Orphanage {
    orphans: HashMap<Txid, Orphan>,
    /// The usage of each peer that has at least one orphan.
    accounts: BTreeMap<PeerName, PeerUsage>,
    /// For each txid, the orphans that spend from it.
    by_parent: HashMap<Txid, BTreeSet<Txid>>,
    /// Queue of orphans to revalidate.
    ready: VecDeque<Txid>,
    bytes: usize,
    next_number: u64,
}

impl Orphanage {
    /// Stores an orphan. Duplicates, and transactions larger than a peer's whole quota, are
    /// ignored.
    pub(super) fn insert(&mut self, txid: Txid, tx: Arc<Transaction>, peer: &PeerName, now: u64) {
        let bytes = tx.encoded_len();
        if bytes > MAX_BYTES_PER_PEER || self.orphans.contains_key(&txid) {
            return;
        }

        for parent in parents(&tx) {
            self.by_parent.entry(parent).or_default().insert(txid);
        }
        let number = self.next_number;
        self.next_number += 1;
        let account = self.accounts.entry(Arc::clone(peer)).or_default();
        account.orphans.insert(number, txid);
        account.bytes += bytes;
        self.bytes += bytes;
        let orphan = Orphan {
            tx,
            peer: Arc::clone(peer),
            bytes,
            number,
            expires: now.saturating_add(EXPIRY),
            is_ready: false,
        };
        self.orphans.insert(txid, orphan);

        self.enforce_peer_limits(peer);
        self.enforce_total_limits();
    }

    fn enforce_peer_limits(&mut self, peer: &PeerName) {
        while let Some(account) = self.accounts.get(peer)
            && (account.orphans.len() > MAX_PER_PEER || account.bytes > MAX_BYTES_PER_PEER)
        {
            self.evict_oldest(peer);
        }
    }

    /// Evicts the oldest orphan of the peer that uses the most bytes, until the totals fit.
    fn enforce_total_limits(&mut self) {
        while self.orphans.len() > MAX_ORPHANS || self.bytes > MAX_BYTES {
            let largest = self.accounts.iter().max_by_key(|(_, account)| account.bytes);
            let Some((peer, _)) = largest else {
                return;
            };
            self.evict_oldest(&Arc::clone(peer));
        }
    }

    fn evict_oldest(&mut self, peer: &PeerName) {
        if let Some(account) = self.accounts.get(peer)
            && let Some(&oldest) = account.orphans.values().next()
        {
            self.remove(&oldest);
        }
    }

    /// Returns all orphans, oldest first.
    pub(super) fn list(&self) -> Vec<OrphanInfo> {
        let mut orphans: Vec<(&Txid, &Orphan)> = self.orphans.iter().collect();
        orphans.sort_unstable_by_key(|(_, orphan)| orphan.number);
        orphans
            .into_iter()
            .map(|(txid, orphan)| OrphanInfo {
                txid: *txid,
                tx: Arc::clone(&orphan.tx),
                peer: Arc::clone(&orphan.peer),
            })
            .collect()
    }

    pub(super) fn remove(&mut self, txid: &Txid) {
        let Some(orphan) = self.orphans.remove(txid) else {
            return;
        };
        self.bytes -= orphan.bytes;
        if let Some(account) = self.accounts.get_mut(&orphan.peer) {
            account.orphans.remove(&orphan.number);
            account.bytes -= orphan.bytes;
            if account.orphans.is_empty() {
                self.accounts.remove(&orphan.peer);
            }
        }
        for parent in parents(&orphan.tx) {
            if let Some(children) = self.by_parent.get_mut(&parent) {
                children.remove(txid);
                if children.is_empty() {
                    self.by_parent.remove(&parent);
                }
            }
        }
    }

    /// Removes all orphans of a peer, after it disconnects or sends an invalid orphan.
    pub(super) fn remove_peer(&mut self, peer: &str) {
        while let Some(account) = self.accounts.get(peer) {
            let txids: Vec<Txid> = account.orphans.values().copied().collect();
            for txid in txids {
                self.remove(&txid);
            }
        }
    }

    /// Removes all orphans. Used when peer disconnect events may have been missed.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Records that a transaction has entered the mempool or the chain: removes it from the
    /// orphanage, and queues its orphan children for revalidation.
    pub(super) fn on_accepted(&mut self, txid: &Txid) {
        self.remove(txid);
        let Some(children) = self.by_parent.get(txid) else {
            return;
        };
        for child in children {
            // Queue each orphan once, however many of its parents arrive first.
            if let Some(orphan) = self.orphans.get_mut(child)
                && !orphan.is_ready
            {
                orphan.is_ready = true;
                self.ready.push_back(*child);
            }
        }
    }

    /// Records that a mempool transaction was submitted again. Its orphan children are not queued,
    /// because an attacker could trigger the same work repeatedly by resending it.
    pub(super) fn on_resubmitted(&mut self, txid: &Txid) {
        self.remove(txid);
    }

    /// Removes expired orphans. `now` is in Unix seconds.
    pub(super) fn expire(&mut self, now: u64) {
        let expired: Vec<Txid> = self
            .orphans
            .iter()
            .filter(|(_, orphan)| orphan.expires <= now)
            .map(|(txid, _)| *txid)
            .collect();
        for txid in expired {
            self.remove(&txid);
        }
    }

    /// Returns whether [`Orphanage::next_batch`] may yield any orphans.
    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Dequeues the next batch of orphans to revalidate. They stay in the orphanage until removed.
    pub(super) fn next_batch(&mut self) -> Vec<(Txid, Arc<Transaction>)> {
        let mut batch = Vec::new();
        let mut inputs = 0;
        while let Some(txid) = self.ready.front() {
            let Some(orphan) = self.orphans.get_mut(txid).filter(|orphan| orphan.is_ready) else {
                self.ready.pop_front();
                continue;
            };
            inputs += orphan.tx.inputs.len();
            let is_full = batch.len() >= BATCH_SIZE || inputs > BATCH_INPUTS;
            if is_full && !batch.is_empty() {
                break;
            }
            orphan.is_ready = false;
            batch.push((*txid, Arc::clone(&orphan.tx)));
            self.ready.pop_front();
        }
        batch
    }

    /// Returns the peer that an orphan is charged to.
    pub(super) fn peer_of(&self, txid: &Txid) -> Option<PeerName> {
        self.orphans.get(txid).map(|orphan| Arc::clone(&orphan.peer))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.orphans.is_empty()
    }

    #[cfg(test)]
    fn len(&self) -> usize {
        self.orphans.len()
    }
}

/// Returns the distinct txids that a transaction spends from.
fn parents(tx: &Transaction) -> BTreeSet<Txid> {
    tx.inputs.iter().map(|input| input.previous_output.txid).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use proptest::prelude::*;

    use super::super::tests::model::{initial_coin, make_tx, output};
    use super::*;

    fn peer(number: u8) -> PeerName {
        format!("peer {number}").into()
    }

    fn orphan(number: u32, bytes: usize) -> (Txid, Arc<Transaction>) {
        let mut tx = make_tx(&[initial_coin(1)], &[1]);
        tx.lock_time = number;
        tx.inputs[0].script_sig = vec![0; bytes].into();
        (tx.txid(), Arc::new(tx))
    }

    fn check(orphans: &Orphanage) {
        assert!(orphans.orphans.len() <= MAX_ORPHANS && orphans.bytes <= MAX_BYTES);
        let (mut count, mut bytes) = (0, 0);
        for (peer, account) in &orphans.accounts {
            assert!(!account.orphans.is_empty());
            assert!(account.orphans.len() <= MAX_PER_PEER && account.bytes <= MAX_BYTES_PER_PEER);
            let theirs = account.orphans.values().map(|txid| &orphans.orphans[txid]);
            assert_eq!(
                account.bytes,
                theirs
                    .inspect(|orphan| assert_eq!(orphan.peer, *peer))
                    .map(|orphan| orphan.tx.encoded_len())
                    .sum::<usize>()
            );
            (count, bytes) = (count + account.orphans.len(), bytes + account.bytes);
        }
        assert_eq!((count, bytes), (orphans.orphans.len(), orphans.bytes));
        let indexed: usize = orphans.by_parent.values().map(BTreeSet::len).sum();
        let expected = orphans.orphans.values().map(|orphan| parents(&orphan.tx).len());
        assert_eq!(indexed, expected.sum::<usize>());
    }

    /// Covers scenario T11.
    #[test]
    fn orphan_quota_is_per_peer() {
        let mut orphans = Orphanage::default();
        let (first, tx) = orphan(0, 100);
        orphans.insert(first, tx, &peer(0), 0);
        for number in 1..1_000 {
            let (txid, tx) = orphan(number, 2_000);
            orphans.insert(txid, tx, &peer(1), 0);
        }
        check(&orphans);
        assert_eq!(orphans.len(), 1 + MAX_PER_PEER);
        assert!(orphans.peer_of(&first).is_some());
        for number in 1_000..1_020 {
            let (txid, tx) = orphan(number, 90_000);
            orphans.insert(txid, tx, &peer(2), 0);
        }
        check(&orphans);
        assert_eq!(orphans.accounts[&peer(2)].orphans.len(), 4);
        let (huge, tx) = orphan(2_000, MAX_BYTES_PER_PEER);
        orphans.insert(huge, tx, &peer(2), 0);
        assert_eq!(orphans.peer_of(&huge), None);
    }

    /// Covers scenario T11.
    #[test]
    fn global_limit_evicts_from_the_largest_peer() {
        let mut orphans = Orphanage::default();
        let (small, tx) = orphan(0, 100);
        orphans.insert(small, tx, &peer(250), 0);
        for number in 1..400 {
            let (txid, tx) = orphan(number, 90_000);
            orphans.insert(txid, tx, &peer((number % 100) as u8), 0);
        }
        check(&orphans);
        assert!(orphans.bytes > MAX_BYTES - 200_000);
        assert!(
            orphans.peer_of(&small).is_some(),
            "the peer using the fewest bytes keeps its orphan"
        );
    }

    /// When the parent of a hundred many-input orphans arrives, each revalidation batch stays
    /// small.
    ///
    /// Covers scenario T11.
    #[test]
    fn orphans_are_revalidated_in_small_batches() {
        let mut orphans = Orphanage::default();
        let parent = make_tx(&[initial_coin(0)], &vec![1; 2_000]);
        let mut all = HashSet::new();
        for number in 0..100_u32 {
            let inputs: Vec<_> = (0..20).map(|vout| output(&parent, number * 20 + vout)).collect();
            let tx = make_tx(&inputs, &[1]);
            all.insert(tx.txid());
            orphans.insert(tx.txid(), Arc::new(tx), &peer(0), 0);
        }
        assert_eq!(orphans.len(), 100);
        assert!(!orphans.has_ready());
        orphans.on_accepted(&parent.txid());
        // A repeated notification must not queue the orphans twice.
        orphans.on_accepted(&parent.txid());
        let mut batches = 0;
        while orphans.has_ready() {
            let batch = orphans.next_batch();
            assert!(batch.len() <= BATCH_SIZE);
            assert!(batch.iter().map(|(_, tx)| tx.inputs.len()).sum::<usize>() <= BATCH_INPUTS);
            for (txid, _) in batch {
                assert!(all.remove(&txid));
                orphans.remove(&txid);
            }
            batches += 1;
        }
        assert!(all.is_empty() && batches >= 100 * 20 / BATCH_INPUTS);
        check(&orphans);
    }

    /// Otherwise an orphan with 2,400 parents would be validated 2,400 times.
    ///
    /// Covers scenario T11.
    #[test]
    fn orphan_with_many_parents_is_queued_once() {
        let mut orphans = Orphanage::default();
        let parents: Vec<_> =
            (0..50).map(|number| make_tx(&[initial_coin(number)], &[1])).collect();
        let inputs: Vec<_> = parents.iter().map(|parent| output(parent, 0)).collect();
        let child = make_tx(&inputs, &[1]);
        orphans.insert(child.txid(), Arc::new(child), &peer(0), 0);
        for parent in &parents[..49] {
            orphans.on_accepted(&parent.txid());
        }
        assert_eq!(orphans.next_batch().len(), 1);
        assert!(orphans.next_batch().is_empty());
        orphans.on_accepted(&parents[49].txid());
        assert_eq!(orphans.next_batch().len(), 1);
    }

    /// Otherwise a batch of 256 copies of a known transaction would revalidate its orphans 256
    /// times, stalling the mempool for seconds at no cost to the attacker.
    #[test]
    fn resent_parent_does_not_requeue_orphans() {
        let mut orphans = Orphanage::default();
        let parent = make_tx(&[initial_coin(0)], &[1]);
        let missing = make_tx(&[initial_coin(1)], &[1]);
        let child = make_tx(&[output(&parent, 0), output(&missing, 0)], &[1]);
        orphans.insert(child.txid(), Arc::new(child), &peer(0), 0);
        orphans.on_resubmitted(&parent.txid());
        assert!(!orphans.has_ready());
        orphans.on_accepted(&missing.txid());
        assert_eq!(orphans.next_batch().len(), 1);
    }

    proptest! {
        #[test]
        fn peer_accounting_is_consistent_after_every_step(steps in prop::collection::vec((0..6_u8, 0..8_u8, 0..40_u32), 1..200)) {
            let mut orphans = Orphanage::default();
            for (time, (action, sender, number)) in (0..).zip(steps) {
                let (txid, tx) = orphan(number, number as usize * 3_000);
                match action {
                    0 => orphans.remove(&txid),
                    1 => orphans.remove_peer(&peer(sender)),
                    2 => orphans.expire(time + EXPIRY - 20),
                    _ => orphans.insert(txid, tx, &peer(sender), time),
                }
                check(&orphans);
            }
        }
    }
}

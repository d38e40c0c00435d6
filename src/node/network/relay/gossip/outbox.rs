//! Batches outgoing transactions, and holds the batches that could not be published.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quarry_core::primitives::{Encode, Transaction};
use quarry_core::util::{TokenBucket, log};

use super::settings::MAX_TRANSACTION_MESSAGE;
use crate::wire::encode_transaction_batch;
use crate::wire::limits::{BATCH_TARGET_BYTES, MAX_BATCH_TRANSACTIONS};

/// Batches per [`PERIOD`] that are published before they are full. Beyond that rate, transactions
/// wait for each other, because each message costs every node a validation and a cache entry.
/// Half of this rate would double the longest wait, which is 0.2 s.
const BATCHES_PER_PERIOD: u64 = 10;
const PERIOD: Duration = Duration::from_secs(2);
/// Maximum encoding overhead of a batch with one transaction, in bytes.
const BATCH_OVERHEAD: usize = 64;
/// Maximum unpublished batches held for a retry. The oldest is dropped first; its transactions are
/// rebroadcast later while they remain in the mempool.
const MAX_HELD: usize = 64;

/// Transactions and their encoded message.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) transactions: Vec<Arc<Transaction>>,
    pub(crate) data: Vec<u8>,
}

impl Batch {
    /// Each `round` gives the same transactions other bytes.
    pub(crate) fn new(transactions: Vec<Arc<Transaction>>, round: u32) -> Self {
        let data = encode_transaction_batch(transactions.iter().map(Arc::as_ref), round);
        Self { transactions, data }
    }
}

/// Transaction batches that have not been published yet.
#[derive(Debug)]
pub(crate) struct Outbox {
    batch: Vec<Arc<Transaction>>,
    batch_bytes: usize,
    /// The size at which a batch is full.
    target_bytes: usize,
    quota: TokenBucket,
    ready: VecDeque<Batch>,
    round: u32,
    held: VecDeque<Vec<Arc<Transaction>>>,
}

impl Default for Outbox {
    fn default() -> Self {
        Self {
            batch: Vec::new(),
            batch_bytes: 0,
            target_bytes: BATCH_TARGET_BYTES,
            quota: TokenBucket::new(BATCHES_PER_PERIOD, PERIOD),
            ready: VecDeque::new(),
            round: 0,
            held: VecDeque::new(),
        }
    }
}

impl Outbox {
    /// Adds a peer's transaction to a batch of at most `max_bytes`. Mempool sync relays a larger one.
    pub(crate) fn add_within(&mut self, transaction: Arc<Transaction>, max_bytes: usize) {
        self.target_bytes = max_bytes.min(BATCH_TARGET_BYTES);
        if transaction.encoded_len() <= max_bytes {
            self.add(transaction);
        }
    }

    /// Adds a transaction to the current batch. A transaction too large for any message is skipped
    /// and propagates only in blocks.
    pub(crate) fn add(&mut self, transaction: Arc<Transaction>) {
        let bytes = transaction.encoded_len();
        if bytes > MAX_TRANSACTION_MESSAGE - BATCH_OVERHEAD {
            log::warn!(bytes, "transaction is too large to gossip");
            return;
        }
        if self.batch_bytes + bytes > self.target_bytes {
            self.close_batch();
        }
        self.batch.push(transaction);
        self.batch_bytes += bytes;
        if self.batch.len() >= MAX_BATCH_TRANSACTIONS || self.batch_bytes >= self.target_bytes {
            self.close_batch();
        }
    }

    /// Queues `transactions` and all unpublished batches again. A new round number changes the
    /// message bytes, because gossipsub drops messages that it has already seen.
    pub(crate) fn rebroadcast<'a>(
        &mut self,
        transactions: impl Iterator<Item = &'a Arc<Transaction>>,
    ) {
        self.close_batch();
        self.round = self.round.wrapping_add(1);
        let mut added = HashSet::new();
        let held: Vec<_> = self.held.drain(..).flatten().collect();
        for transaction in held.into_iter().chain(transactions.map(Arc::clone)) {
            if added.insert(transaction.txid()) {
                self.add(transaction);
            }
        }
    }

    /// Whether [`Self::take_ready`] will return a batch, now or when the rate allows.
    pub(crate) fn has_batch(&self) -> bool {
        !self.batch.is_empty() || !self.ready.is_empty()
    }

    /// Returns the batches that are full, and the current one if the rate allows.
    pub(crate) fn take_ready(&mut self, now: Duration) -> VecDeque<Batch> {
        if !self.batch.is_empty() && self.quota.try_acquire(now, 1) {
            self.close_batch();
        }
        std::mem::take(&mut self.ready)
    }

    /// Holds a batch that could not be published, to retry when a peer subscribes.
    pub(crate) fn hold(&mut self, batch: Batch) {
        if self.held.len() >= MAX_HELD {
            self.held.pop_front();
        }
        self.held.push_back(batch.transactions);
    }

    /// Keeps only the held transactions that match `keep`.
    pub(crate) fn retain_held(&mut self, keep: impl Fn(&Transaction) -> bool) {
        self.held.retain_mut(|batch| {
            batch.retain(|transaction| keep(transaction));
            !batch.is_empty()
        });
    }

    /// Whether unpublished transactions are waiting for [`Self::rebroadcast`].
    pub(crate) fn has_held(&self) -> bool {
        !self.held.is_empty()
    }

    fn close_batch(&mut self) {
        self.batch_bytes = 0;
        let batch = std::mem::take(&mut self.batch);
        if !batch.is_empty() {
            self.ready.push_back(Batch::new(batch, self.round));
        }
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::{OutPoint, Script, TxIn, TxOut, UncheckedAmount};

    use super::*;
    use crate::network::testing::ms;
    use crate::wire::decode_transaction_batch;

    fn transaction(tag: usize, script: usize) -> Arc<Transaction> {
        Arc::new(Transaction {
            version: 1,
            inputs: vec![TxIn {
                previous_output: OutPoint::NULL,
                script_sig: Script::from(vec![0x51; script]),
                sequence: u32::try_from(tag).unwrap(),
            }],
            outputs: vec![TxOut {
                value: UncheckedAmount(1),
                script_pubkey: Script::from(vec![0x52; 25]),
            }],
            lock_time: 0,
        })
    }

    fn sizes(batches: &VecDeque<Batch>) -> Vec<usize> {
        let size = |batch: &Batch| {
            assert!(batch.data.len() <= MAX_TRANSACTION_MESSAGE);
            decode_transaction_batch(&batch.data).unwrap().len()
        };
        batches.iter().map(size).collect()
    }

    #[test]
    fn transactions_leave_at_once_up_to_five_messages_a_second() {
        let mut outbox = Outbox::default();
        for now in (0..10_000).step_by(200) {
            assert!(!outbox.has_batch());
            outbox.add(transaction(0, 100));
            assert_eq!(sizes(&outbox.take_ready(ms(now))), [1]);
        }
    }

    #[test]
    fn transactions_of_a_burst_share_a_message() {
        let mut outbox = Outbox::default();
        for _ in 0..BATCHES_PER_PERIOD {
            outbox.add(transaction(0, 100));
            assert_eq!(sizes(&outbox.take_ready(ms(1_000))), [1]);
        }
        for now in [1_000, 1_199] {
            outbox.add(transaction(0, 100));
            assert!(outbox.take_ready(ms(now)).is_empty() && outbox.has_batch());
        }
        assert_eq!(sizes(&outbox.take_ready(ms(1_200))), [2]);
        assert!(outbox.take_ready(ms(9_999)).is_empty());
    }

    #[test]
    fn steady_stream_takes_five_messages_a_second() {
        let mut outbox = Outbox::default();
        let mut messages = 0;
        for now in (0..=60_000).step_by(40) {
            outbox.add(transaction(0, 100));
            messages += outbox.take_ready(ms(now)).len();
        }
        assert_eq!(messages, 10 + 60 * 5);
    }

    #[test]
    fn batches_are_closed_by_count_and_by_bytes() {
        let mut outbox = Outbox::default();
        for tag in 0..300 {
            outbox.add(transaction(tag, 50));
        }
        assert_eq!(sizes(&outbox.take_ready(ms(0))), [256, 44]);
        for tag in 0..4 {
            outbox.add(transaction(tag, 30_000));
        }
        assert_eq!(sizes(&outbox.take_ready(ms(200))), [2, 2]);
        // The largest transaction that the mempool accepts, and the largest that fits a message.
        for bytes in [100_000, MAX_TRANSACTION_MESSAGE - BATCH_OVERHEAD] {
            outbox.add(transaction(0, 10));
            let rest = transaction(0, 70_000).encoded_len() - 70_000;
            outbox.add(transaction(1, bytes - rest));
            assert_eq!(sizes(&outbox.take_ready(ms(400))), [1, 1], "{bytes}");
        }
    }

    #[test]
    fn held_batches_are_bounded() {
        let mut outbox = Outbox::default();
        for i in 0..200 {
            outbox.hold(Batch::new(vec![transaction(i, 10)], 0));
        }
        assert_eq!(outbox.held.len(), MAX_HELD);
        outbox.rebroadcast(std::iter::empty());
        assert!(!outbox.has_held());
        assert_eq!(sizes(&outbox.take_ready(ms(1_000))), [MAX_HELD]);
    }

    #[test]
    fn held_transactions_can_be_withdrawn() {
        let mut outbox = Outbox::default();
        let (kept, replaced) = (transaction(1, 10), transaction(2, 10));
        outbox.hold(Batch::new(vec![replaced, Arc::clone(&kept)], 0));
        outbox.retain_held(|transaction| *transaction == *kept);
        outbox.rebroadcast(std::iter::empty());
        assert_eq!(sizes(&outbox.take_ready(ms(1_000))), [1]);
    }

    /// Gossipsub marks a message as seen even if all send queues were full, and never sends the
    /// same bytes again.
    #[test]
    fn retried_batch_has_different_bytes() {
        let mut outbox = Outbox::default();
        outbox.add(transaction(1, 10));
        let first = outbox.take_ready(ms(1_000)).remove(0).unwrap();
        let before = first.data.clone();
        outbox.hold(first);
        let own = [transaction(1, 10), transaction(2, 10)];
        outbox.rebroadcast(own.iter());
        let again = outbox.take_ready(ms(2_000));
        assert_eq!(sizes(&again), [2], "each transaction once");
        assert_ne!(again[0].data, before);
    }
}

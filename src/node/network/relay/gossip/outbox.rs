//! Batches outgoing transactions, and holds the batches that could not be published.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quarry_core::primitives::{Encode, Transaction};
use quarry_core::util::log;

use super::settings::MAX_TRANSACTION_MESSAGE;
use crate::wire::encode_transaction_batch;
use crate::wire::limits::{BATCH_TARGET_BYTES, MAX_BATCH_TRANSACTIONS};

/// A batch is published this long after its first transaction was added, or when it is full.
const BATCH_DELAY: Duration = Duration::from_millis(100);
/// The delay doubles after each small batch, up to this limit, to save messages at low volume.
const MAX_BATCH_DELAY: Duration = Duration::from_millis(500);
/// After this time without a transaction, the delay starts over: waiting would have saved nothing.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// A batch with fewer transactions is small. Larger batches have little overhead per transaction.
const SMALL_BATCH: usize = 8;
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
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    batch: Vec<Arc<Transaction>>,
    batch_bytes: usize,
    /// When the current batch must be published; `None` if it is empty.
    due: Option<Duration>,
    /// Number of consecutive small batches.
    small_batches: u32,
    last_added: Duration,
    ready: VecDeque<Batch>,
    round: u32,
    held: VecDeque<Vec<Arc<Transaction>>>,
}

impl Outbox {
    /// Adds a transaction to the current batch. A transaction too large for any message is skipped
    /// and propagates only in blocks.
    pub(crate) fn add(&mut self, now: Duration, transaction: Arc<Transaction>) {
        let bytes = transaction.encoded_len();
        if bytes > MAX_TRANSACTION_MESSAGE - BATCH_OVERHEAD {
            log::warn!(bytes, "transaction is too large to gossip");
            return;
        }
        if self.batch_bytes + bytes > BATCH_TARGET_BYTES {
            self.close_batch();
        }
        if now.saturating_sub(std::mem::replace(&mut self.last_added, now)) > QUIET_TIME {
            self.small_batches = 0;
        }
        self.batch.push(transaction);
        self.batch_bytes += bytes;
        let delay = BATCH_DELAY.saturating_mul(1 << self.small_batches.min(8));
        self.due.get_or_insert(now + delay.min(MAX_BATCH_DELAY));
        if self.batch.len() >= MAX_BATCH_TRANSACTIONS || self.batch_bytes >= BATCH_TARGET_BYTES {
            self.small_batches = 0;
            self.close_batch();
        }
    }

    /// Queues `transactions` and all unpublished batches again. A new round number changes the
    /// message bytes, because gossipsub drops messages that it has already seen.
    pub(crate) fn rebroadcast<'a>(
        &mut self,
        now: Duration,
        transactions: impl Iterator<Item = &'a Arc<Transaction>>,
    ) {
        self.close_batch();
        self.round = self.round.wrapping_add(1);
        let mut added = HashSet::new();
        let held: Vec<_> = self.held.drain(..).flatten().collect();
        for transaction in held.into_iter().chain(transactions.map(Arc::clone)) {
            if added.insert(transaction.txid()) {
                self.add(now, transaction);
            }
        }
    }

    /// Whether [`Self::take_ready`] will return a batch, now or when its delay is over.
    pub(crate) fn has_batch(&self) -> bool {
        self.due.is_some() || !self.ready.is_empty()
    }

    /// Returns the batches that are full or due.
    pub(crate) fn take_ready(&mut self, now: Duration) -> VecDeque<Batch> {
        if self.due.is_some_and(|due| due <= now) {
            if self.batch.len() < SMALL_BATCH {
                self.small_batches = self.small_batches.saturating_add(1);
            } else {
                self.small_batches = 0;
            }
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
        self.due = None;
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
    fn batch_is_published_after_its_delay() {
        let mut outbox = Outbox::default();
        outbox.add(ms(1_000), transaction(0, 100));
        outbox.add(ms(1_050), transaction(1, 100));
        assert!(outbox.take_ready(ms(1_099)).is_empty());
        assert_eq!(sizes(&outbox.take_ready(ms(1_100))), [2]);
        assert!(outbox.take_ready(ms(9_999)).is_empty());
    }

    #[test]
    fn batch_delay_grows_at_low_volume() {
        let mut outbox = Outbox::default();
        let mut now = 0;
        for expected in [100, 200, 400, 500, 500] {
            outbox.add(ms(now), transaction(0, 100));
            assert!(outbox.take_ready(ms(now + expected - 1)).is_empty());
            assert_eq!(sizes(&outbox.take_ready(ms(now + expected))), [1]);
            now += 600;
        }
        for tag in 0..SMALL_BATCH {
            outbox.add(ms(now), transaction(tag, 100));
        }
        assert_eq!(sizes(&outbox.take_ready(ms(now + 500))), [SMALL_BATCH]);
        outbox.add(ms(now), transaction(0, 100));
        assert_eq!(sizes(&outbox.take_ready(ms(now + 100))), [1]);
    }

    #[test]
    fn occasional_transactions_all_get_the_shortest_delay() {
        let mut outbox = Outbox::default();
        for now in (0..6).map(|round| round * 1_001) {
            assert!(!outbox.has_batch());
            outbox.add(ms(now), transaction(0, 100));
            assert!(outbox.has_batch());
            assert_eq!(sizes(&outbox.take_ready(ms(now + 100))), [1]);
        }
    }

    #[test]
    fn batches_are_closed_by_count_and_by_bytes() {
        let mut outbox = Outbox::default();
        for tag in 0..300 {
            outbox.add(ms(0), transaction(tag, 50));
        }
        assert_eq!(sizes(&outbox.take_ready(ms(0))), [256]);
        assert_eq!(sizes(&outbox.take_ready(ms(100))), [44]);
        for tag in 0..4 {
            outbox.add(ms(200), transaction(tag, 30_000));
        }
        assert_eq!(sizes(&outbox.take_ready(ms(200))), [2]);
        assert_eq!(sizes(&outbox.take_ready(ms(300))), [2]);
        // The largest transaction that the mempool accepts, and the largest that fits a message.
        for bytes in [100_000, MAX_TRANSACTION_MESSAGE - BATCH_OVERHEAD] {
            outbox.add(ms(400), transaction(0, 10));
            let rest = transaction(0, 70_000).encoded_len() - 70_000;
            outbox.add(ms(400), transaction(1, bytes - rest));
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
        outbox.rebroadcast(ms(0), std::iter::empty());
        assert!(!outbox.has_held());
        assert_eq!(sizes(&outbox.take_ready(ms(1_000))), [MAX_HELD]);
    }

    #[test]
    fn held_transactions_can_be_withdrawn() {
        let mut outbox = Outbox::default();
        let (kept, replaced) = (transaction(1, 10), transaction(2, 10));
        outbox.hold(Batch::new(vec![replaced, Arc::clone(&kept)], 0));
        outbox.retain_held(|transaction| *transaction == *kept);
        outbox.rebroadcast(ms(0), std::iter::empty());
        assert_eq!(sizes(&outbox.take_ready(ms(1_000))), [1]);
    }

    /// Gossipsub marks a message as seen even if all send queues were full, and never sends the
    /// same bytes again.
    #[test]
    fn retried_batch_has_different_bytes() {
        let mut outbox = Outbox::default();
        outbox.add(ms(0), transaction(1, 10));
        let first = outbox.take_ready(ms(1_000)).remove(0).unwrap();
        let before = first.data.clone();
        outbox.hold(first);
        let own = [transaction(1, 10), transaction(2, 10)];
        outbox.rebroadcast(ms(1_000), own.iter());
        let again = outbox.take_ready(ms(2_000));
        assert_eq!(sizes(&again), [2], "each transaction once");
        assert_ne!(again[0].data, before);
    }
}

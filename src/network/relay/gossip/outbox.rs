//! Batches outgoing transactions.

use std::sync::Arc;
use std::time::Duration;

use quarry_core::primitives::{Encode, Transaction};
use quarry_core::util::{TokenBucket, log};

use super::settings::MAX_TRANSACTION_MESSAGE;
use crate::sync::PeerKey;
use crate::wire::limits::{BATCH_TARGET_BYTES, MAX_BATCH_TRANSACTIONS};

/// Maximum batches per `PERIOD` that are published before they are full. Beyond that rate,
/// transactions are collected for up to 0.2 s, because each message costs every node a validation
/// and a cache entry.
const BATCHES_PER_PERIOD: u64 = 10;
const PERIOD: Duration = Duration::from_secs(2);
/// Maximum encoding overhead of a batch with one transaction, in bytes.
const BATCH_OVERHEAD: usize = 64;

/// The transactions of one message.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    pub(crate) transactions: Vec<Arc<Transaction>>,
    /// The peers that need none of them, such as their source.
    pub(crate) excluded: Vec<PeerKey>,
    bytes: usize,
}

/// Transaction batches that have not been published yet, oldest first.
#[derive(Debug)]
pub(crate) struct Outbox {
    batches: Vec<Batch>,
    quota: TokenBucket,
}

impl Default for Outbox {
    fn default() -> Self {
        Self { batches: Vec::new(), quota: TokenBucket::new(BATCHES_PER_PERIOD, PERIOD) }
    }
}

impl Outbox {
    /// Adds a transaction for all peers but the `excluded` ones. A transaction too large for any
    /// message is skipped and propagates only in blocks.
    pub(crate) fn add(&mut self, transaction: Arc<Transaction>, excluded: &[PeerKey]) {
        let bytes = transaction.encoded_len();
        if bytes > MAX_TRANSACTION_MESSAGE - BATCH_OVERHEAD {
            log::warn!(bytes, "transaction is too large to gossip");
            return;
        }
        if let Some(batch) = self.batches.last_mut()
            && batch.excluded == excluded
            && batch.transactions.len() < MAX_BATCH_TRANSACTIONS
            && batch.bytes + bytes <= BATCH_TARGET_BYTES
        {
            batch.transactions.push(transaction);
            batch.bytes += bytes;
        } else {
            self.batches.push(Batch {
                transactions: vec![transaction],
                excluded: excluded.to_vec(),
                bytes,
            });
        }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Removes the batches that are due. Only the last batch waits for the rate limit, and only if
    /// it goes to all peers: transactions from a peer must leave before its next message is
    /// forwarded.
    pub(crate) fn take_ready(&mut self, now: Duration) -> Vec<Batch> {
        let mut ready = self.take_all();
        let last_may_wait = ready.last().is_some_and(|batch| batch.excluded.is_empty());
        if last_may_wait && !self.quota.try_acquire(now, 1) {
            self.batches.extend(ready.pop());
        }
        ready
    }

    /// Removes all batches, regardless of the rate limit.
    pub(crate) fn take_all(&mut self) -> Vec<Batch> {
        std::mem::take(&mut self.batches)
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::{OutPoint, Script, TxIn, TxOut, UncheckedAmount};

    use super::*;
    use crate::testing::ms;
    use crate::wire::{decode_transaction_batch, encode_transaction_batch};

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

    fn sizes(batches: &[Batch]) -> Vec<usize> {
        let size = |batch: &Batch| {
            let transactions = batch.transactions.iter().map(Arc::as_ref);
            let data = encode_transaction_batch(transactions, u32::MAX);
            assert!(data.len() <= MAX_TRANSACTION_MESSAGE);
            decode_transaction_batch(&data).unwrap().len()
        };
        batches.iter().map(size).collect()
    }

    #[test]
    fn transactions_leave_at_once_up_to_five_messages_a_second() {
        let mut outbox = Outbox::default();
        for now in (0..10_000).step_by(200) {
            assert!(outbox.is_empty());
            outbox.add(transaction(0, 100), &[]);
            assert_eq!(sizes(&outbox.take_ready(ms(now))), [1]);
        }
    }

    #[test]
    fn transactions_of_a_burst_share_a_message() {
        let mut outbox = Outbox::default();
        for _ in 0..BATCHES_PER_PERIOD {
            outbox.add(transaction(0, 100), &[]);
            assert_eq!(sizes(&outbox.take_ready(ms(1_000))), [1]);
        }
        for now in [1_000, 1_199] {
            outbox.add(transaction(0, 100), &[]);
            assert!(outbox.take_ready(ms(now)).is_empty() && !outbox.is_empty());
        }
        assert_eq!(sizes(&outbox.take_ready(ms(1_200))), [2]);
        assert!(outbox.take_ready(ms(9_999)).is_empty());
    }

    #[test]
    fn steady_stream_takes_five_messages_a_second() {
        let mut outbox = Outbox::default();
        let mut messages = 0;
        for now in (0..=60_000).step_by(40) {
            outbox.add(transaction(0, 100), &[]);
            messages += outbox.take_ready(ms(now)).len();
        }
        assert_eq!(messages, 10 + 60 * 5);
    }

    #[test]
    fn batches_are_closed_by_count_and_by_bytes() {
        let mut outbox = Outbox::default();
        for tag in 0..300 {
            outbox.add(transaction(tag, 50), &[]);
        }
        assert_eq!(sizes(&outbox.take_ready(ms(0))), [256, 44]);
        for tag in 0..4 {
            outbox.add(transaction(tag, 30_000), &[]);
        }
        assert_eq!(sizes(&outbox.take_ready(ms(200))), [2, 2]);
        // The largest transaction that the mempool accepts, and the largest that fits a message.
        for bytes in [100_000, MAX_TRANSACTION_MESSAGE - BATCH_OVERHEAD] {
            outbox.add(transaction(0, 10), &[]);
            let rest = transaction(0, 70_000).encoded_len() - 70_000;
            outbox.add(transaction(1, bytes - rest), &[]);
            assert_eq!(sizes(&outbox.take_ready(ms(400))), [1, 1], "{bytes}");
        }
    }

    #[test]
    fn transactions_of_a_peer_leave_at_once_in_a_batch_of_their_own() {
        let (mut outbox, source) = (Outbox::default(), [PeerKey(1)]);
        for _ in 0..2 * BATCHES_PER_PERIOD {
            outbox.add(transaction(0, 100), &[]);
            outbox.add(transaction(1, 100), &source);
            let ready = outbox.take_ready(ms(0));
            let excluded: Vec<_> = ready.iter().map(|batch| &batch.excluded[..]).collect();
            assert_eq!(excluded, [&[], &source[..]]);
        }
    }
}

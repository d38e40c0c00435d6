//! The node-wide event log: a typed, numbered, resumable stream of chain, mempool and peer events.
//!
//! The log is a ring buffer bounded by event count and memory. A subscriber that falls behind gets
//! [`Lagged`] and resumes at the oldest retained event. Subscribers never slow down publishers.

mod ring;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use quarry_core::consensus::CheckedBlock;
use quarry_core::primitives::{Amount, Block, BlockHash, Transaction, Txid};
use tokio::sync::watch;

use self::ring::Ring;

/// An event from any component of the node.
#[derive(Debug, Clone)]
pub enum Event {
    /// The chain changed, or a block was rejected.
    Chain(ChainEvent),
    /// The mempool changed.
    Mempool(MempoolEvent),
    /// A peer connected or disconnected.
    Peer(PeerEvent),
    /// A new block was stored.
    BlockSeen(BlockSeen),
    /// A [`ChainEvent::Connected`] whose block the log has dropped to save memory, after all
    /// subscribers had read it. Only a subscription that starts in the past can find one.
    Released(BlockSummary),
}

/// A change of the active chain or the block index.
#[derive(Debug, Clone)]
pub enum ChainEvent {
    /// A block was connected to the active chain.
    Connected {
        /// Height of the block.
        height: u32,
        /// The block, with its hash and txids.
        block: Arc<CheckedBlock>,
    },
    /// A block was disconnected from the active chain.
    Disconnected {
        /// Hash of the block.
        hash: BlockHash,
        /// Height of the block.
        height: u32,
        /// The block.
        block: Arc<Block>,
    },
    /// A reorg completed. Published after its `Disconnected` and `Connected` events.
    Reorg {
        /// The last block common to both branches.
        fork: BlockHash,
        /// Height of the fork point.
        fork_height: u32,
        /// The tip before the reorg.
        old_tip: BlockHash,
        /// The tip after the reorg.
        new_tip: BlockHash,
        /// Number of blocks disconnected.
        disconnected: u32,
        /// Number of blocks connected.
        connected: u32,
    },
    /// The tip changed. Always the last event of a tip change.
    TipChanged {
        /// Hash of the new tip.
        hash: BlockHash,
        /// Height of the new tip.
        height: u32,
    },
    /// The best header chain gained work.
    HeadersAdvanced {
        /// The height of the best header.
        height: u32,
    },
    /// A block was rejected as permanently invalid.
    Rejected {
        /// Hash of the block.
        hash: BlockHash,
        /// The reject reason, followed by a description.
        reason: String,
    },
}

/// A change of the mempool.
#[derive(Debug, Clone)]
pub enum MempoolEvent {
    /// A transaction was accepted into the mempool.
    Added {
        /// The transaction.
        tx: Arc<Transaction>,
        /// The transaction's ID.
        txid: Txid,
        /// The fee that the transaction pays.
        fee: Amount,
        /// Whether the transaction was submitted locally rather than received from a peer.
        local: bool,
        /// Whether the transaction still has to be relayed to peers: it is local, or it was an
        /// orphan.
        relay: bool,
    },
    /// A transaction was removed from the mempool.
    Removed {
        /// The transaction's ID.
        txid: Txid,
        /// The reason for the removal.
        reason: RemovalReason,
    },
}

/// The reason why a transaction was removed from the mempool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemovalReason {
    /// Included in a block.
    Confirmed,
    /// Conflicts with a transaction in a block.
    Conflict,
    /// Replaced by a conflicting transaction with a higher fee (RBF).
    Replaced,
    /// Evicted because the mempool was full.
    Evicted,
    /// Exceeded the mempool expiry time.
    Expired,
    /// No longer valid after a reorg.
    Reorg,
}

/// A change of the peer connections.
#[derive(Debug, Clone)]
pub enum PeerEvent {
    /// A peer of this network completed the status handshake.
    Connected {
        /// The libp2p peer ID.
        peer: String,
        /// The peer's address.
        address: String,
        /// Whether the peer initiated the connection.
        inbound: bool,
    },
    /// A peer disconnected.
    Disconnected {
        /// The libp2p peer ID.
        peer: String,
        /// The reason, as far as it is known.
        reason: String,
    },
}

/// A new block that the node has stored, on the active chain or on a side branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockSeen {
    /// The block's hash.
    pub hash: BlockHash,
    /// The hash of the block that it builds on.
    pub parent: BlockHash,
    /// The block's height on its branch.
    pub height: u32,
    /// Whether this node mined the block: on its CPU, through Stratum or on demand.
    pub mined: bool,
    /// When the node first had the whole block, before validation.
    pub time: SystemTime,
}

/// The fields of a connected block that `/events` reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockSummary {
    /// The block's hash.
    pub hash: BlockHash,
    /// The block's height.
    pub height: u32,
    /// The number of transactions, including the coinbase.
    pub transactions: usize,
    /// The header's timestamp.
    pub time: u32,
}

impl BlockSummary {
    /// Summarises the block that is connected at `height`.
    pub fn new(height: u32, block: &CheckedBlock) -> Self {
        Self {
            hash: block.hash(),
            height,
            transactions: block.txids().len(),
            time: block.block().header.time,
        }
    }
}

/// An event with its position in the log.
#[derive(Debug, Clone)]
pub struct Published {
    /// The sequence number.
    pub number: u64,
    /// The system time of the publication.
    pub time: SystemTime,
    /// The event, which all subscribers share.
    pub event: Arc<Event>,
}

/// The subscriber fell behind and events were dropped. The next read resumes at the oldest retained
/// event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{missed} events were missed")]
pub struct Lagged {
    /// Number of events missed.
    pub missed: u64,
}

/// The event log. Clones share the same log.
#[derive(Clone, Default)]
pub struct EventLog {
    ring: Arc<Mutex<Ring>>,
    /// Sequence number of the next event, used to wake subscribers.
    next: watch::Sender<u64>,
    tip_changes: watch::Sender<()>,
}

impl EventLog {
    fn ring(&self) -> MutexGuard<'_, Ring> {
        // Poisoning is harmless: the ring changes only by pushes and pops.
        self.ring.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends an event and wakes the subscribers.
    pub fn publish(&self, event: Event) {
        let is_new_tip = matches!(event, Event::Chain(ChainEvent::TipChanged { .. }));
        self.append(|ring| ring.push(event));
        if is_new_tip {
            self.tip_changes.send_replace(());
        }
    }

    /// Appends an event without waking the subscribers. Call it only if [`Self::publish`] will
    /// follow.
    pub(crate) fn publish_with_next(&self, event: Event) {
        self.ring().push(event);
    }

    /// Returns a channel that changes with the tip. Unlike a subscription, it does not wake for
    /// other events, and keeps no block in memory.
    pub fn tip_changes(&self) -> watch::Receiver<()> {
        self.tip_changes.subscribe()
    }

    /// Announces that each block was stored and connected, and wakes the subscribers once.
    pub(crate) fn publish_connected(
        &self,
        blocks: impl IntoIterator<Item = (BlockSeen, CheckedBlock)>,
    ) {
        self.append(|ring| {
            for (seen, block) in blocks {
                ring.push(Event::BlockSeen(seen));
                let block = Arc::new(block);
                ring.push(Event::Chain(ChainEvent::Connected { height: seen.height, block }));
            }
        });
    }

    /// Runs `push` with the ring locked, and then wakes the subscribers.
    fn append(&self, push: impl FnOnce(&mut Ring)) {
        let next = {
            let mut ring = self.ring();
            push(&mut ring);
            ring.next
        };
        self.next.send_replace(next);
    }

    /// Appends any number of events and wakes the subscribers once.
    ///
    /// `reader` is the publisher's subscription. If it is up to date, it skips the new events, so
    /// that a large batch does not make the publisher lag behind its own events.
    pub fn publish_all(&self, events: impl IntoIterator<Item = Event>, reader: &mut EventReader) {
        self.append(|ring| {
            let has_read_all = reader.position() == ring.next;
            for event in events {
                ring.push(event);
            }
            if has_read_all {
                reader.next.store(ring.next, Ordering::Relaxed);
            }
        });
    }

    /// Subscribes to all future events.
    pub fn subscribe(&self) -> EventReader {
        self.subscribe_from(u64::MAX)
    }

    /// Subscribes from sequence number `from`, or from the next event if `from` is in the future.
    pub fn subscribe_from(&self, from: u64) -> EventReader {
        EventReader {
            next: self.ring().add_cursor(from),
            wake: self.next.subscribe(),
            log: self.clone(),
        }
    }

    /// The sequence number of the next event.
    pub fn next_number(&self) -> u64 {
        self.ring().next
    }
}

/// A subscription: a cursor into the [`EventLog`].
pub struct EventReader {
    log: EventLog,
    /// The sequence number to read next. It changes only while the ring is locked.
    next: Arc<AtomicU64>,
    wake: watch::Receiver<u64>,
}

impl EventReader {
    /// Waits for the next event.
    ///
    /// # Errors
    /// [`Lagged`] if the next event was already dropped. The following call resumes after the gap.
    pub async fn next(&mut self) -> Result<Published, Lagged> {
        loop {
            if let Some(result) = self.try_next() {
                return result;
            }
            self.readable().await;
        }
    }

    /// Returns the next event, if it has been published.
    pub fn try_next(&mut self) -> Option<Result<Published, Lagged>> {
        self.log.ring().read(&self.next)
    }

    /// The sequence number of the next event that this reader returns.
    pub fn position(&self) -> u64 {
        self.next.load(Ordering::Relaxed)
    }

    /// Waits until there is an event to read.
    pub async fn readable(&mut self) {
        // Mark before checking, so that an event published in between still wakes the wait below.
        self.wake.mark_unchanged();
        while self.position() == self.log.next_number() {
            // `self.log` keeps the channel open.
            let _ = self.wake.changed().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::{Decode, HEADER_LEN, TxOut};

    use super::ring::{MAX_EVENTS, RELEASE_BYTES};
    use super::*;

    fn event(height: u32) -> Event {
        Event::Chain(ChainEvent::HeadersAdvanced { height })
    }

    /// The mempool both subscribes to the log and publishes one event per confirmed transaction. A
    /// block with more transactions than the log retains must not make it lag, because it would
    /// then revalidate all its entries.
    #[test]
    fn publisher_does_not_lag_behind_its_own_events() {
        let log = EventLog::default();
        let (mut own, mut other) = (log.subscribe(), log.subscribe());
        let many = 0..=u32::try_from(MAX_EVENTS).unwrap();
        log.publish_all(many.map(event), &mut own);
        assert!(own.try_next().is_none());
        assert!(matches!(other.try_next(), Some(Err(Lagged { missed: 1 }))));
        log.publish(event(1));
        log.publish_all([event(2)], &mut own);
        assert!(own.try_next().is_some(), "an earlier unread event must not be skipped");
    }

    #[test]
    fn blocks_are_retained_until_every_subscriber_has_read_them() {
        let mut block = Block::from_bytes(&[0; HEADER_LEN + 1]).unwrap();
        block.transactions.push(Transaction {
            version: 1,
            inputs: Vec::new(),
            outputs: vec![TxOut {
                value: Amount::ZERO.into(),
                script_pubkey: vec![0; RELEASE_BYTES].into(),
            }],
            lock_time: 0,
        });
        let block = Arc::new(CheckedBlock::trusted(Arc::new(block), BlockHash::ZERO));
        let log = EventLog::default();
        let retained_after_three_blocks = || {
            for height in 0..3 {
                log.publish(Event::Chain(ChainEvent::Connected {
                    height,
                    block: Arc::clone(&block),
                }));
            }
            Arc::strong_count(&block) - 1
        };
        assert_eq!(retained_after_three_blocks(), 1);
        let (mut fast, slow) = (log.subscribe(), log.subscribe());
        assert_eq!(retained_after_three_blocks(), 3);
        assert!((0..3).all(|_| fast.try_next().unwrap().is_ok()));
        assert_eq!(retained_after_three_blocks(), 6);
        drop(slow);
        assert_eq!(retained_after_three_blocks(), 6);
        assert!((0..6).all(|_| fast.try_next().unwrap().is_ok()));

        let resumed = log.subscribe_from(1).try_next().unwrap();
        let resumed = resumed.expect("a resumed stream has no gap");
        let Event::Released(summary) = *resumed.event else {
            panic!("{resumed:?}");
        };
        assert_eq!((resumed.number, summary.height, summary.transactions), (1, 1, 1));
    }

    #[test]
    fn removals_of_a_full_block_are_retained() {
        let log = EventLog::default();
        let mut reader = log.subscribe();
        log.publish(event(1));
        for _ in 0..21_000 {
            log.publish(Event::Mempool(MempoolEvent::Removed {
                txid: Txid::ZERO,
                reason: RemovalReason::Confirmed,
            }));
        }
        assert!(matches!(reader.try_next(), Some(Ok(Published { number: 0, .. }))));
    }

    #[test]
    fn subscribers_resume_by_sequence_number_and_detect_gaps() {
        let log = EventLog::default();
        let mut slow = log.subscribe();
        let total = u32::try_from(MAX_EVENTS).unwrap() + 10;
        for height in 0..total {
            log.publish(event(height));
        }
        assert!(matches!(slow.try_next(), Some(Err(Lagged { missed: 10 }))));
        assert!(matches!(slow.try_next(), Some(Ok(Published { number: 10, .. }))));
        let mut resumed = log.subscribe_from(u64::from(total) - 1);
        assert!(
            matches!(resumed.try_next(), Some(Ok(Published { number, .. })) if number == u64::from(total) - 1)
        );
        assert!(resumed.try_next().is_none());
        assert!(log.subscribe_from(u64::MAX).try_next().is_none());
    }
}

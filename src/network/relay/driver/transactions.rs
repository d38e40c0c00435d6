//! Transaction relay: gossips each transaction that is new to our mempool to all peers but its
//! source. A peer's batch is forwarded as it is if we can, so that gossipsub recognizes its copies.
//!
//! An *orphan* is a transaction whose parent the mempool lacks. A *basic peer* does not support the
//! periodic comparison of mempools, so we rebroadcast our own transactions to it instead.

use std::hash::RandomState;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use hashlink::LinkedHashMap;
use libp2p::PeerId;
use libp2p::gossipsub::{MessageAcceptance, MessageId, PublishError};
use quarry_core::primitives::{Transaction, Txid};
use quarry_core::util::{TokenBucket, log};
use quarry_mempool::MempoolStopped;
use tokio::task::coop::unconstrained;

use super::{count_ignored, ignore, report, tx_validation};
use crate::context::{Context, Effect};
use crate::limits::{MAX_TRANSACTION_BYTES, MIN_BATCH_COST, MinRate, ignored_quota};
use crate::relay::gossip::{Batch, Incoming, Outbox, ValidationQuota};
use crate::sync::PeerKey;
use crate::task_result::{BatchResult, TaskResult};
use crate::timer::Timer;
use crate::wire::encode_transaction_batch;

/// Maximum own transactions per rebroadcast. The remainder follows in later rounds.
const MAX_REBROADCAST: usize = 1_000;
/// Interval for rebroadcasting our unconfirmed transactions to basic peers.
const REBROADCAST_INTERVAL: Duration = Duration::from_secs(60);
/// Delay of an early rebroadcast, after a basic peer has synced to our tip.
const EARLY_REBROADCAST_DELAY: Duration = Duration::from_millis(500);
/// Minimum interval between rebroadcasts.
const MIN_REBROADCAST_INTERVAL: Duration = Duration::from_secs(5);

/// While gossip arrives at this rate, more of it may be queued for us on a slow link.
const BUSY_RATE: MinRate = MinRate { kbit_per_second: 200 };
/// The longest time after a batch for which gossip counts as arriving. A full batch takes 2.6 s at
/// [`BUSY_RATE`].
const MAX_RECEIVING_TIME: Duration = Duration::from_secs(3);
/// Orphans whose source is remembered: as many as the mempool holds.
const MAX_ORPHAN_SOURCES: usize = 3_000;
/// The `round` with which a batch is first published.
const FIRST_ROUND: u32 = 0;

/// A peer's batch after its validation.
pub(crate) struct Validated {
    source: PeerId,
    id: MessageId,
    bytes: usize,
    result: BatchResult,
}

/// Owns the state of transaction gossip.
pub(crate) struct TransactionRelay {
    /// The batches under validation, in order of arrival. Separate tasks could submit or forward a
    /// child before its parent.
    pub(crate) validations: FuturesOrdered<BoxFuture<'static, Validated>>,
    /// Limits the bytes of each peer's batches that are under validation.
    quota: ValidationQuota,
    /// Limits the rate at which we forward batches. A peer disconnects us for too many useless
    /// messages, and we stay below that limit even if it already has every batch.
    relayed: TokenBucket,
    outbox: Outbox,
    /// The peer that sent each orphan, oldest first. The hasher is keyed, because peers choose the
    /// txids.
    orphan_sources: LinkedHashMap<Txid, PeerKey, RandomState>,
    /// Until when gossip counts as arriving.
    receiving_until: Duration,
    rebroadcast_timer: Timer,
    last_rebroadcast: Duration,
    /// Index among our own transactions at which the next rebroadcast starts.
    next_rebroadcast: usize,
}

impl TransactionRelay {
    pub(crate) fn new() -> Self {
        Self {
            validations: FuturesOrdered::new(),
            quota: ValidationQuota::new(MAX_TRANSACTION_BYTES, MIN_BATCH_COST),
            relayed: ignored_quota().with_margin(),
            outbox: Outbox::default(),
            orphan_sources: LinkedHashMap::default(),
            receiving_until: Duration::ZERO,
            rebroadcast_timer: Timer::new(REBROADCAST_INTERVAL),
            last_rebroadcast: Duration::ZERO,
            next_rebroadcast: 0,
        }
    }

    /// Starts validating a batch, unless its sender has used up its quota.
    pub(crate) fn on_message(&mut self, ctx: &mut Context, message: Incoming) {
        let Incoming { source, id, data, .. } = message;
        let now = ctx.now();
        let bytes = data.len();
        let busy_until = self.receiving_until.max(now) + BUSY_RATE.earned_by(bytes);
        self.receiving_until = busy_until.min(now + MAX_RECEIVING_TIME);

        if !self.quota.has_capacity(source, bytes) {
            ctx.emit(Effect::TransactionsDropped(source));
            ignore(ctx, &id, source);
            return;
        }
        self.quota.begin(Some(source), bytes);
        let mempool = ctx.mempool.clone();
        self.validations.push_back(Box::pin(async move {
            let result = tx_validation::validate_batch(&mempool, source, data).await;
            Validated { source, id, bytes, result }
        }));
    }

    /// Forwards a validated batch, or announces its new transactions ourselves.
    pub(crate) fn on_batch_validated(&mut self, ctx: &mut Context, batch: Validated) {
        let Validated { source, id, bytes, result } = batch;
        let now = ctx.now();
        self.quota.end(Some(source), bytes);

        if result.relay == MessageAcceptance::Ignore && result.new.is_empty() {
            count_ignored(ctx, source);
        }
        if let Some(misbehavior) = result.misbehavior {
            ctx.penalize(source, misbehavior);
        } else if !result.is_complete {
            ctx.emit(Effect::TransactionsDropped(source));
        }
        if result.relay == MessageAcceptance::Accept
            && let Some(peer) = ctx.peers.get_mut(&source)
        {
            peer.transactions_at = Some(now);
        }
        let source_key = ctx.peers.get(&source).map(|peer| peer.key);
        if let Some(key) = source_key {
            self.record_orphans(result.orphans, key);
        }

        // A batch beyond our forwarding quota is not forwarded. We announce its new transactions
        // ourselves instead, to all peers including the source, so that transactions from different
        // sources can be merged into fewer, larger batches.
        let has_quota = result.new.is_empty() || self.relayed.try_acquire(now, 1);
        let acceptance = match result.relay {
            MessageAcceptance::Accept if !has_quota => MessageAcceptance::Ignore,
            acceptance => acceptance,
        };
        let is_forwarded = report(ctx, &id, source, acceptance);
        if is_forwarded {
            ctx.swarm.behaviour_mut().gossip.on_batch_sent(&id, bytes);
        } else {
            let excluded = if has_quota { source_key } else { None };
            self.announce(result.new, excluded.as_slice());
        }
    }

    /// Remembers the source of transactions that the mempool may accept later.
    pub(super) fn record_orphans(
        &mut self,
        txids: impl IntoIterator<Item = Txid>,
        source: PeerKey,
    ) {
        for txid in txids {
            self.orphan_sources.replace(txid, source);
            if self.orphan_sources.len() > MAX_ORPHAN_SOURCES {
                self.orphan_sources.pop_front();
            }
        }
    }

    /// Gossips a transaction that is local, or was an orphan.
    pub(crate) fn on_added(
        &mut self,
        ctx: &mut Context,
        txid: &Txid,
        transaction: Arc<Transaction>,
    ) {
        // For a former orphan, the mempool has finished its batch and those of its parents. Handle
        // those results first: the orphan's batch records its source, and the parents must be
        // gossiped before it.
        while let Some(Some(batch)) = unconstrained(self.validations.next()).now_or_never() {
            self.on_batch_validated(ctx, batch);
        }
        let source = self.orphan_sources.remove(txid);
        self.outbox.add(transaction, source.as_slice());
    }

    /// Gossips transactions to all peers but the `excluded` ones.
    pub(super) fn announce(&mut self, transactions: Vec<Arc<Transaction>>, excluded: &[PeerKey]) {
        for transaction in transactions {
            self.outbox.add(transaction, excluded);
        }
    }

    /// Whether peers may still have gossip queued for us.
    pub(super) fn is_receiving(&self, now: Duration) -> bool {
        now < self.receiving_until
    }

    /// Whether transactions wait to be published.
    pub(crate) const fn has_batch(&self) -> bool {
        !self.outbox.is_empty()
    }

    /// Publishes the batches that are due.
    pub(crate) fn publish_due(&mut self, ctx: &mut Context) {
        for batch in self.outbox.take_ready(ctx.now()) {
            publish(ctx, &batch, FIRST_ROUND);
        }
    }

    /// Publishes all batches, as before a block that may contain their transactions.
    pub(crate) fn flush(&mut self, ctx: &mut Context) {
        for batch in self.outbox.take_all() {
            publish(ctx, &batch, FIRST_ROUND);
        }
    }

    /// Starts a rebroadcast if it is due. It takes the place of mempool sync for basic peers.
    pub(crate) fn rebroadcast_if_due(&mut self, ctx: &mut Context, now: Duration) {
        let has_basic_peer =
            ctx.peers.iter().any(|(_, peer)| peer.is_basic && peer.status.is_some());
        if has_basic_peer && self.take_rebroadcast_due(now) {
            let mempool = ctx.mempool.clone();
            ctx.tasks.spawn(async move {
                match mempool.local_transactions().await {
                    Ok(transactions) => TaskResult::OwnTransactions(transactions),
                    Err(MempoolStopped) => TaskResult::MempoolStopped,
                }
            });
        }
    }

    /// Returns whether a rebroadcast is due, and if so schedules the next.
    fn take_rebroadcast_due(&mut self, now: Duration) -> bool {
        let is_due = self.rebroadcast_timer.fire(now);
        if is_due {
            self.last_rebroadcast = now;
        }
        is_due
    }

    /// Rebroadcasts our own transactions soon.
    pub(crate) fn rebroadcast_soon(&mut self, now: Duration) {
        let earliest = self.last_rebroadcast + MIN_REBROADCAST_INTERVAL;
        self.rebroadcast_timer.advance_to(earliest.max(now + EARLY_REBROADCAST_DELAY));
    }

    /// Rebroadcasts our own unconfirmed `transactions` to all peers but the `excluded` ones.
    /// Parents must be listed before their children.
    pub(crate) fn rebroadcast_own(
        &mut self,
        transactions: &[Arc<Transaction>],
        excluded: &[PeerKey],
    ) {
        let total = transactions.len();
        let start = if total > MAX_REBROADCAST { self.next_rebroadcast % total } else { 0 };
        let count = total.min(MAX_REBROADCAST);
        self.next_rebroadcast = start + count;
        for transaction in transactions.iter().cycle().skip(start).take(count) {
            self.outbox.add(Arc::clone(transaction), excluded);
        }
    }
}

/// Publishes a batch. Each `round` encodes the same transactions as a different message.
fn publish(ctx: &mut Context, batch: &Batch, round: u32) {
    let data = encode_transaction_batch(batch.transactions.iter().map(Arc::as_ref), round);
    let excluded: Vec<_> = batch.excluded.iter().filter_map(|key| ctx.peers.by_key(*key)).collect();
    let gossip = &mut ctx.swarm.behaviour_mut().gossip;
    match gossip.publish_batch(data, &excluded) {
        Ok(()) => {
            let txids = batch.transactions.iter().map(|tx| tx.txid());
            ctx.mempool.mark_broadcast(txids);
        }
        // We have sent these bytes before, or have received them without forwarding them.
        Err(PublishError::Duplicate) if let Ok(round) = getrandom::u32() => {
            publish(ctx, batch, round)
        }
        // Nothing is lost: we send our status when a peer subscribes or its queue is full, and the
        // peer then fetches the transactions by mempool sync.
        Err(PublishError::NoPeersSubscribedToTopic | PublishError::AllQueuesFull(_)) => {}
        Err(error) => log::error!(%error, "cannot publish gossip message"),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::testing::ms;

    #[test]
    fn early_rebroadcasts_are_rate_limited() {
        let mut gossip = TransactionRelay::new();
        assert!(gossip.take_rebroadcast_due(ms(10_000)));
        gossip.rebroadcast_soon(ms(10_100));
        assert!(!gossip.take_rebroadcast_due(ms(14_999)));
        assert!(gossip.take_rebroadcast_due(ms(15_000)));
        gossip.rebroadcast_soon(ms(40_000));
        assert!(gossip.take_rebroadcast_due(ms(40_500)));
        assert!(!gossip.take_rebroadcast_due(ms(100_499)));
        assert!(gossip.take_rebroadcast_due(ms(100_500)));
    }

    /// An attacker that sends each transaction to many nodes in different batches must not make
    /// honest nodes exceed each other's quota for ignored messages.
    ///
    /// Covers scenario P11.
    #[test]
    fn relay_rate_stays_within_the_peers_ignore_quota() {
        let mut gossip = TransactionRelay::new();
        let mut peer_quota = ignored_quota();
        let mut relayed = 0;
        for now in (0..60_000).flat_map(|now| [now; 2]) {
            if gossip.relayed.try_acquire(ms(now), 1) {
                relayed += 1;
                assert!(
                    peer_quota.try_acquire(ms(now), 1),
                    "the peer disconnects after {relayed} batches"
                );
            }
        }
        assert!(relayed > 20_000, "{relayed}");
    }

    /// Transactions beyond the first 1,000 must be rebroadcast too.
    #[test]
    fn rebroadcast_rotates_through_all_own_transactions() {
        let own: Vec<_> = (0..2_500)
            .map(|lock_time| {
                Arc::new(Transaction {
                    version: 1,
                    inputs: Vec::new(),
                    outputs: Vec::new(),
                    lock_time,
                })
            })
            .collect();
        let mut gossip = TransactionRelay::new();
        let mut repeat = |own: &[Arc<Transaction>]| -> Vec<u32> {
            gossip.rebroadcast_own(own, &[]);
            let ready = gossip.outbox.take_all().into_iter();
            let reported = ready.flat_map(|batch| batch.transactions);
            reported.map(|transaction| transaction.lock_time).collect()
        };
        let times = [(); 3].map(|()| repeat(&own));
        assert!(times.iter().all(|reported| reported.len() == MAX_REBROADCAST));
        let all: HashSet<u32> = times.into_iter().flatten().collect();
        assert_eq!(all.len(), own.len());
        assert_eq!(repeat(&own[..3]), [0, 1, 2], "the order is preserved");
        assert!(repeat(&[]).is_empty());
    }
}

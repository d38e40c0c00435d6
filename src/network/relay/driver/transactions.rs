//! Transaction relay: gossips each transaction that is new to our mempool to all peers but its
//! source. A peer's batch is forwarded as it is if we can, so that gossipsub recognizes its copies.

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
/// How long that lasts after a batch, at most: a full one takes 2.6 s at that rate.
const MAX_RECEIVING_TIME: Duration = Duration::from_secs(3);
/// Orphans whose source is remembered: as many as the mempool holds.
const MAX_ORPHAN_SOURCES: usize = 3_000;

/// A peer's batch after its validation.
pub(crate) struct Validated {
    source: PeerId,
    id: MessageId,
    bytes: usize,
    result: BatchResult,
}

/// Owns the state of transaction gossip.
pub(crate) struct TransactionRelay {
    /// Separate tasks could submit or forward a child before its parent.
    pub(crate) validations: FuturesOrdered<BoxFuture<'static, Validated>>,
    quota: ValidationQuota,
    /// Limits relayed batches to what a peer tolerates if it already has all of them.
    relayed: TokenBucket,
    outbox: Outbox,
    /// Oldest first. Peers choose the keys.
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
        let (now, source, bytes) = (ctx.now(), message.source, message.data.len());
        let sent_at = self.receiving_until.max(now) + BUSY_RATE.earned_by(bytes);
        self.receiving_until = sent_at.min(now + MAX_RECEIVING_TIME);
        if !self.quota.has_capacity(source, bytes) {
            ctx.emit(Effect::TransactionsDropped(source));
            return ignore(ctx, &message.id, source);
        }
        self.quota.begin(Some(source), bytes);
        let mempool = ctx.mempool.clone();
        self.validations.push_back(Box::pin(async move {
            Validated {
                source,
                id: message.id,
                bytes,
                result: tx_validation::validate_batch(&mempool, source, message.data).await,
            }
        }));
    }

    /// Forwards a validated batch, or announces its new transactions ourselves.
    pub(crate) fn on_batch_validated(&mut self, ctx: &mut Context, batch: Validated) {
        let (now, source, result) = (ctx.now(), batch.source, batch.result);
        self.quota.end(Some(source), batch.bytes);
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
        let key = ctx.peers.get(&source).map(|peer| peer.key);
        if let Some(key) = key {
            self.note_orphans(result.orphans, key);
        }
        // Beyond this rate, the transactions of all peers share our own, larger batches.
        let has_quota = result.new.is_empty() || self.relayed.try_acquire(now, 1);
        let relay = match result.relay {
            MessageAcceptance::Accept if !has_quota => MessageAcceptance::Ignore,
            relay => relay,
        };
        if report(ctx, &batch.id, source, relay) {
            let gossip = &mut ctx.swarm.behaviour_mut().gossip;
            gossip.on_batch_sent(&batch.id, batch.bytes);
        } else {
            self.announce(result.new, key.filter(|_| has_quota));
        }
    }

    /// Remembers the source of transactions that the mempool may accept later.
    pub(super) fn note_orphans(&mut self, txids: impl IntoIterator<Item = Txid>, source: PeerKey) {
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
        // The mempool has finished the batches with an orphan and its parents. The first names its
        // source, and the others must leave before it.
        while let Some(Some(batch)) = unconstrained(self.validations.next()).now_or_never() {
            self.on_batch_validated(ctx, batch);
        }
        let source = self.orphan_sources.remove(txid);
        self.outbox.add(transaction, source.as_slice());
    }

    /// Gossips transactions to all peers but their `source`.
    pub(super) fn announce(
        &mut self,
        transactions: Vec<Arc<Transaction>>,
        source: Option<PeerKey>,
    ) {
        for transaction in transactions {
            self.outbox.add(transaction, source.as_slice());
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
            publish(ctx, &batch, 0);
        }
    }

    /// Publishes all batches, as before a block that may contain their transactions.
    pub(crate) fn flush(&mut self, ctx: &mut Context) {
        for batch in self.outbox.take_all() {
            publish(ctx, &batch, 0);
        }
    }

    /// Starts a rebroadcast if it is due. It takes the place of mempool sync for basic peers.
    pub(crate) fn rebroadcast_if_due(&mut self, ctx: &mut Context, now: Duration) {
        if ctx.peers.iter().any(|(_, peer)| peer.is_basic && peer.status.is_some())
            && self.take_rebroadcast_due(now)
        {
            let mempool = ctx.mempool.clone();
            let own =
                async move { TaskResult::OwnTransactions(mempool.local_transactions().await) };
            ctx.tasks.spawn(own);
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

    /// Rebroadcasts our own unconfirmed transactions to all peers but the `excluded` ones. `own` must
    /// list parents before children.
    pub(crate) fn rebroadcast_own(&mut self, own: &[Arc<Transaction>], excluded: &[PeerKey]) {
        let begin = if own.len() > MAX_REBROADCAST { self.next_rebroadcast % own.len() } else { 0 };
        let count = own.len().min(MAX_REBROADCAST);
        self.next_rebroadcast = begin + count;
        for transaction in own.iter().cycle().skip(begin).take(count) {
            self.outbox.add(Arc::clone(transaction), excluded);
        }
    }
}

/// Each `round` gives the same transactions other bytes.
fn publish(ctx: &mut Context, batch: &Batch, round: u32) {
    let data = encode_transaction_batch(batch.transactions.iter().map(Arc::as_ref), round);
    let excluded = batch.excluded.iter();
    let excluded: Vec<_> = excluded.filter_map(|key| ctx.peers.by_key(*key)).collect();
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
        // A status follows a subscription or a full queue, and starts mempool sync.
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

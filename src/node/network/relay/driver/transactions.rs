//! Transaction relay: validates and forwards peers' batches, and publishes and rebroadcasts ours.

use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use libp2p::gossipsub::{MessageId, PublishError};
use quarry_core::primitives::Transaction;
use quarry_core::util::{TokenBucket, log};

use super::{count_ignored, ignore, report, tx_validation};
use crate::network::context::{Context, Effect};
use crate::network::limits::{MAX_TRANSACTION_BYTES, MIN_BATCH_COST, ignored_quota};
use crate::network::relay::gossip::{Batch, Outbox, ValidationQuota};
use crate::network::task_result::{BatchResult, Relay};
use crate::network::timer::Timer;

/// Maximum own transactions per rebroadcast. The remainder follows in later rounds.
const MAX_REBROADCAST: usize = 1_000;
/// Interval for rebroadcasting our unconfirmed transactions, while a peer compares no digests.
const REBROADCAST_INTERVAL: Duration = Duration::from_secs(60);
/// Delay of an early rebroadcast, such as after a peer has synced to our tip.
const EARLY_REBROADCAST_DELAY: Duration = Duration::from_millis(500);
/// Minimum interval between rebroadcasts.
const MIN_REBROADCAST_INTERVAL: Duration = Duration::from_secs(5);

/// How long after a batch more may be queued for us: a full batch takes 2.6 s at 200 kbit/s.
const RECEIVING_TIME: Duration = Duration::from_secs(3);

/// Owns the state of transaction gossip.
pub(crate) struct TransactionRelay {
    quota: ValidationQuota,
    /// Limits relayed batches to what a peer tolerates if it already has all of them.
    relayed: TokenBucket,
    outbox: Outbox,
    /// Until when gossip counts as arriving.
    receiving_until: Duration,
    rebroadcast_timer: Timer,
    last_rebroadcast: Duration,
    /// Whether [`Self::rebroadcast_soon`] has asked for the next rebroadcast.
    is_requested: bool,
    /// Index among our own transactions at which the next rebroadcast starts.
    next_rebroadcast: usize,
}

impl TransactionRelay {
    pub(crate) fn new() -> Self {
        Self {
            quota: ValidationQuota::new(MAX_TRANSACTION_BYTES, MIN_BATCH_COST),
            relayed: ignored_quota().with_margin(),
            outbox: Outbox::default(),
            receiving_until: Duration::ZERO,
            rebroadcast_timer: Timer::new(REBROADCAST_INTERVAL),
            last_rebroadcast: Duration::ZERO,
            is_requested: false,
            next_rebroadcast: 0,
        }
    }

    /// Queues the batches that could not be published.
    pub(super) fn retry_held(&mut self, ctx: &Context) {
        // A peer could prefer a transaction that we have replaced or dropped meanwhile.
        self.outbox
            .retain_held(|tx| ctx.mempool.get_cached(&tx.txid()).is_some());
        if self.outbox.has_held() {
            self.outbox.rebroadcast(std::iter::empty());
        }
    }

    /// Starts validating a batch, unless its sender has used up its quota.
    pub(super) fn on_message(
        &mut self,
        ctx: &mut Context,
        source: PeerId,
        id: MessageId,
        data: Vec<u8>,
    ) {
        self.receiving_until = ctx.now() + RECEIVING_TIME;
        if self.quota.has_capacity(source, data.len()) {
            self.quota.begin(Some(source), data.len());
            let call = tx_validation::validate_batch(ctx.mempool.clone(), source, id, data);
            ctx.tasks.spawn(call);
        } else {
            ctx.emit(Effect::TransactionsDropped(source));
            ignore(ctx, &id, source);
        }
    }

    /// Relays a validated batch, or announces its new transactions ourselves.
    pub(crate) fn on_batch_validated(
        &mut self,
        ctx: &mut Context,
        source: PeerId,
        id: &MessageId,
        bytes: usize,
        result: BatchResult,
    ) {
        self.quota.end(Some(source), bytes);
        if result.relay == Relay::Ignore && result.new.is_empty() {
            count_ignored(ctx, source);
        }
        let now = ctx.now();
        let relay = match result.relay {
            Relay::Accept if bytes > ctx.swarm.behaviour().gossip.max_relayed_bytes() => {
                Relay::Ignore
            }
            relay => self.within_quota(now, relay),
        };
        let is_relayed = report(ctx, id, source, relay);
        if let Some(misbehavior) = result.misbehavior {
            ctx.penalize(source, misbehavior);
        }
        if result.is_early {
            ctx.emit(Effect::TransactionsDropped(source));
        }
        if result.relay == Relay::Accept
            && let Some(peer) = ctx.peers.get_mut(&source)
        {
            peer.transactions_at = Some(now);
        }
        for transaction in result.left_to_announce(is_relayed) {
            self.relay(ctx, transaction);
        }
    }

    /// Applies the relay rate limit to a validated batch. Over the limit, the batch is not
    /// forwarded, and its new transactions go out in our own, larger batches.
    fn within_quota(&mut self, now: Duration, relay: Relay) -> Relay {
        match relay {
            Relay::Accept if !self.relayed.try_acquire(now, 1) => Relay::Ignore,
            Relay::Accept | Relay::Ignore | Relay::Reject => relay,
        }
    }

    /// Adds a transaction to the next outgoing batch.
    pub(crate) fn announce(&mut self, transaction: Arc<Transaction>) {
        self.outbox.add(transaction);
    }

    /// Like [`Self::announce`], for a transaction from a peer.
    pub(super) fn relay(&mut self, ctx: &Context, transaction: Arc<Transaction>) {
        let max_bytes = ctx.swarm.behaviour().gossip.max_relayed_bytes();
        self.outbox.add_within(transaction, max_bytes);
    }

    /// Whether peers may still have gossip queued for us.
    pub(super) fn is_receiving(&self, now: Duration) -> bool {
        now < self.receiving_until
    }

    /// Whether transactions wait to be published.
    pub(crate) fn has_batch(&self) -> bool {
        self.outbox.has_batch()
    }

    /// Publishes the batches that are due at `now`.
    pub(crate) fn flush(&mut self, ctx: &mut Context, now: Duration) {
        for batch in self.outbox.take_ready(now) {
            self.publish(ctx, batch);
        }
    }

    /// Publishes a batch, or holds it for a retry if that fails.
    fn publish(&mut self, ctx: &mut Context, batch: Batch) {
        let (topic, data) = (ctx.topics.transactions.hash(), batch.data.clone());
        match ctx.swarm.behaviour_mut().gossip.publish(topic, data) {
            Ok(_) => {
                let txids = batch.transactions.iter().map(|tx| tx.txid());
                ctx.mempool.mark_broadcast(txids);
            }
            // Normal for a node without peers.
            Err(PublishError::NoPeersSubscribedToTopic) => self.outbox.hold(batch),
            // Another node has published the same batch, which we have not forwarded if we had all
            // of its transactions.
            Err(PublishError::Duplicate) if let Ok(round) = getrandom::u32() => {
                self.publish(ctx, Batch::new(batch.transactions, round))
            }
            // Gossipsub has marked these bytes as seen and will never send them.
            Err(PublishError::Duplicate | PublishError::AllQueuesFull(_)) => {
                self.outbox.hold(batch);
                self.advance_rebroadcast(ctx.now());
            }
            Err(error) => log::error!(%error, "cannot publish gossip message"),
        }
    }

    pub(crate) const fn until_rebroadcast(&self, now: Duration) -> Duration {
        self.rebroadcast_timer.remaining(now)
    }

    /// Starts a rebroadcast if it is due. Peers that compare digests fetch what they lack, so they
    /// get only the batches that could not be published.
    pub(crate) fn rebroadcast_if_due(&mut self, ctx: &mut Context, now: Duration) {
        if !self.take_rebroadcast_due(now) {
            return;
        }
        let has_basic_peer = ctx.peers.iter().any(|(_, peer)| peer.is_basic);
        if std::mem::take(&mut self.is_requested) || has_basic_peer {
            let call = tx_validation::own_transactions(ctx.mempool.clone());
            ctx.tasks.spawn(call);
        } else {
            self.retry_held(ctx);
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
        self.is_requested = true;
        self.advance_rebroadcast(now);
    }

    fn advance_rebroadcast(&mut self, now: Duration) {
        let earliest = self.last_rebroadcast + MIN_REBROADCAST_INTERVAL;
        self.rebroadcast_timer
            .advance_to(earliest.max(now + EARLY_REBROADCAST_DELAY));
    }

    /// Rebroadcasts our own unconfirmed transactions. `own` must list parents before children.
    pub(crate) fn rebroadcast_own(&mut self, own: &[Arc<Transaction>]) {
        let begin = if own.len() > MAX_REBROADCAST {
            self.next_rebroadcast % own.len()
        } else {
            0
        };
        let count = own.len().min(MAX_REBROADCAST);
        self.next_rebroadcast = begin + count;
        let chosen = own.iter().cycle().skip(begin).take(count);
        self.outbox.rebroadcast(chosen);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::network::testing::ms;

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
            if gossip.within_quota(ms(now), Relay::Accept) == Relay::Accept {
                relayed += 1;
                assert!(
                    peer_quota.try_acquire(ms(now), 1),
                    "the peer disconnects after {relayed} batches"
                );
            }
        }
        assert!(relayed > 20_000, "{relayed}");
        assert_eq!(gossip.within_quota(ms(0), Relay::Reject), Relay::Reject);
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
            gossip.rebroadcast_own(own);
            let ready = gossip.outbox.take_ready(ms(u64::MAX)).into_iter();
            let reported = ready.flat_map(|batch| batch.transactions);
            reported.map(|transaction| transaction.lock_time).collect()
        };
        let times = [(); 3].map(|()| repeat(&own));
        assert!(
            times
                .iter()
                .all(|reported| reported.len() == MAX_REBROADCAST)
        );
        let all: HashSet<u32> = times.into_iter().flatten().collect();
        assert_eq!(all.len(), own.len());
        assert_eq!(repeat(&own[..3]), [0, 1, 2], "the order is preserved");
        assert!(repeat(&[]).is_empty());
    }
}

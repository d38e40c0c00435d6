//! Relay of blocks and transactions: validates incoming gossip, forwards it, and publishes our own.

use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use libp2p::gossipsub::{self, MessageId, PublishError, TopicHash};
use quarry_core::primitives::{
    Block, BlockHash, BlockHeader, ChainId, Encode, ShortId, Transaction,
};
use quarry_core::util::TokenBucket;
use quarry_core::util::log;

use super::chain_snapshot::{SnapshotSource, exceeds_tip_work};
use super::clock::Timer;
use super::context::{Context, Effect};
use super::sync::SyncDriver;
use super::task_result::{AnnouncementResult, BatchResult, Relay, TaskResult};
use super::{tx_validation, validation};
use crate::network::gossip::{
    Delivery, Form, Orphan, Orphans, Outbox, Publication, RecentBlocks, Topics, ValidationQuota,
};
use crate::network::limits::{
    MAX_BLOCK_VALIDATIONS, MAX_TRANSACTION_BYTES, MIN_BATCH_COST, MIN_SIDE_BLOCK_COST,
    ignored_quota, side_blocks_quota,
};
use crate::network::sync::{BlockValidationResult, ChainSnapshot, PeerStatus, SyncEvent};
use crate::wire::BlockGossip;
use crate::wire::limits::MAX_GOSSIP_BLOCK;

/// Maximum own transactions per rebroadcast. The remainder follows in later rounds.
const MAX_REBROADCAST: usize = 1_000;
/// Interval for rebroadcasting our unconfirmed transactions, for peers that were not connected or
/// did not have the inputs the first time.
const REBROADCAST_INTERVAL: Duration = Duration::from_secs(60);
/// Delay of an early rebroadcast, such as after a peer has synced to our tip.
const EARLY_REBROADCAST_DELAY: Duration = Duration::from_millis(500);
/// Minimum interval between rebroadcasts.
const MIN_REBROADCAST_INTERVAL: Duration = Duration::from_secs(5);
/// How much later than a peer's status its gossip may deliver the same block.
const GOSSIP_GRACE: Duration = Duration::from_secs(3);
/// Consecutive tips that a mesh peer may report only by status before its gossip counts as broken.
const MAX_MISSED: u32 = 3;
/// Maximum blocks of a new branch that are announced along with its tip, as in Bitcoin Core.
const MAX_ANNOUNCED_BLOCKS: usize = 8;

/// Owns the validation quotas, the outbox and the relay rate limits.
pub(super) struct GossipRelay {
    pub(super) topics: Topics,
    /// Peers disconnected since startup because they stopped delivering gossip.
    pub(super) silent_links: u64,
    source: Arc<SnapshotSource>,
    /// Separate from `transaction_quota`, so that a transaction flood cannot displace a block.
    block_quota: ValidationQuota,
    transaction_quota: ValidationQuota,
    /// Limits relayed batches to what a peer tolerates if it already has all of them.
    relayed: TokenBucket,
    /// Limits the bytes stored for blocks whose chain has no more work than our tip.
    pub(super) side_blocks: TokenBucket,
    recent_blocks: RecentBlocks,
    orphans: Orphans,
    /// Blocks connected since the last announcement that gossip has not carried, oldest first.
    /// `None` if they are too many or too large to announce one by one.
    unannounced: Option<Vec<(BlockHash, Arc<Block>)>>,
    outbox: Outbox,
    rebroadcast_timer: Timer,
    last_rebroadcast: Duration,
    /// Index among our own transactions at which the next rebroadcast starts.
    next_rebroadcast: usize,
}

impl GossipRelay {
    pub(super) fn new(chain: &ChainId, source: Arc<SnapshotSource>) -> Self {
        Self {
            topics: Topics::new(chain),
            silent_links: 0,
            source,
            block_quota: ValidationQuota::new(MAX_BLOCK_VALIDATIONS, 1),
            transaction_quota: ValidationQuota::new(MAX_TRANSACTION_BYTES, MIN_BATCH_COST),
            relayed: ignored_quota().with_margin(),
            side_blocks: side_blocks_quota(),
            recent_blocks: RecentBlocks::default(),
            orphans: Orphans::default(),
            unannounced: Some(Vec::new()),
            outbox: Outbox::default(),
            rebroadcast_timer: Timer::new(REBROADCAST_INTERVAL),
            last_rebroadcast: Duration::ZERO,
            next_rebroadcast: 0,
        }
    }

    /// Whether a block was recently received or published by gossip.
    pub(super) fn is_recent(&self, hash: &BlockHash) -> bool {
        self.recent_blocks.contains(hash)
    }

    /// When our latest block announcements have probably left, even on a slow link.
    pub(super) const fn announcements_sent_at(&self) -> Duration {
        self.recent_blocks.sent_at()
    }

    pub(super) fn on_event(&mut self, ctx: &mut Context, event: gossipsub::Event) {
        match event {
            gossipsub::Event::Message {
                propagation_source,
                message_id,
                message,
            } => self.on_message(ctx, propagation_source, message_id, message),
            gossipsub::Event::Subscribed { peer_id, topic } => {
                log::debug!(peer = %peer_id, %topic, "subscribed");
                if let Some(block) = self.outbox.take_held_block() {
                    self.publish(ctx, block);
                }
                // A peer could prefer a transaction that we have replaced or dropped meanwhile.
                self.outbox
                    .retain_held(|tx| ctx.mempool.get_cached(&tx.txid()).is_some());
                if self.outbox.has_held() {
                    let now = ctx.now();
                    self.outbox.rebroadcast(now, std::iter::empty());
                }
            }
            gossipsub::Event::Unsubscribed { .. } => {}
            gossipsub::Event::GossipsubNotSupported { peer_id } => {
                log::debug!(peer = %peer_id, "peer does not support gossipsub");
            }
            gossipsub::Event::SlowPeer { peer_id, .. } => {
                log::debug!(peer = %peer_id, "peer is too slow for gossip");
            }
        }
    }

    /// Starts validating a message. Each message gets exactly one result: here if we are
    /// overloaded, which is not penalized, and otherwise when its task finishes.
    fn on_message(
        &mut self,
        ctx: &mut Context,
        source: PeerId,
        id: MessageId,
        message: gossipsub::Message,
    ) {
        if let Some(peer) = ctx.peers.get_mut(&source) {
            peer.received += 1;
        }
        if message.topic == self.topics.blocks.hash() {
            if !self.block_quota.has_capacity(source, 1) {
                count_ignored(ctx, source);
                report(ctx, &id, source, Relay::Ignore);
                request_headers(ctx, source);
                return;
            }
            self.check_announcement(ctx, source, id, message.data);
        } else if message.topic == self.topics.transactions.hash() {
            let bytes = message.data.len();
            if !self.transaction_quota.has_capacity(source, bytes) {
                ctx.emit(Effect::TransactionsDropped(source));
                count_ignored(ctx, source);
                report(ctx, &id, source, Relay::Ignore);
                return;
            }
            self.transaction_quota.begin(Some(source), bytes);
            let mempool = ctx.mempool.clone();
            let call = tx_validation::validate_batch(mempool, source, id, message.data);
            ctx.tasks.spawn(call);
        } else {
            report(ctx, &id, source, Relay::Reject);
        }
    }

    fn check_announcement(
        &mut self,
        ctx: &mut Context,
        source: PeerId,
        id: MessageId,
        data: Vec<u8>,
    ) {
        self.block_quota.begin(Some(source), 1);
        let (chain, snapshots) = (ctx.chain.clone(), Arc::clone(&self.source));
        let call = validation::check_announcement(chain, snapshots, source, id, data);
        ctx.tasks.spawn(call);
    }

    /// Holds an announcement until its parent is known, and requests the missing headers.
    fn hold_orphan(&mut self, ctx: &mut Context, orphan: Orphan) {
        let (source, id) = (orphan.source, orphan.id.clone());
        request_headers(ctx, source);
        if !self.orphans.add(ctx.now(), orphan) {
            count_ignored(ctx, source);
            report(ctx, &id, source, Relay::Ignore);
        }
    }

    /// Checks the held announcements whose parent has become known, and drops the expired ones.
    pub(super) fn release_orphans(&mut self, ctx: &mut Context) {
        let reader = ctx.chain.reader();
        for orphan in self
            .orphans
            .take_ready(|parent| reader.header_info(parent).is_some())
        {
            self.check_announcement(ctx, orphan.source, orphan.id, orphan.data);
        }
        for orphan in self.orphans.take_expired(ctx.now()) {
            count_ignored(ctx, orphan.source);
            report(ctx, &orphan.id, orphan.source, Relay::Ignore);
        }
    }

    /// Handles the relay checks on a block announcement: relays it first, then processes it.
    pub(super) fn on_announcement_checked(
        &mut self,
        ctx: &mut Context,
        source: PeerId,
        id: &MessageId,
        outcome: AnnouncementResult,
    ) {
        self.block_quota.end(Some(source), 1);
        if let AnnouncementResult::UnknownParent { parent, data } = outcome {
            let id = id.clone();
            self.hold_orphan(
                ctx,
                Orphan {
                    source,
                    id,
                    parent,
                    data,
                },
            );
            return;
        }
        let announced = match &outcome {
            AnnouncementResult::NewBlock(message) => {
                Some((message.header().hash(), Form::of(message)))
            }
            AnnouncementResult::Known(hash, form) => Some((*hash, *form)),
            AnnouncementResult::UnknownParent { .. }
            | AnnouncementResult::Stale
            | AnnouncementResult::Future
            | AnnouncementResult::Bad(_)
            | AnnouncementResult::OurFault => None,
        };
        // Each form of announcement is relayed once per block.
        let is_first = announced.is_none_or(|(hash, form)| {
            clear_ungossiped_tip(ctx, hash);
            self.recent_blocks.note(hash, form)
        });
        let relay = if is_first {
            outcome.relay()
        } else {
            Relay::Ignore
        };
        if relay == Relay::Ignore {
            count_ignored(ctx, source);
        }
        report(ctx, id, source, relay);
        if let AnnouncementResult::NewBlock(message) = &outcome {
            let now = ctx.now();
            self.recent_blocks
                .note_sending(now, announced_bytes(message));
            if let Some(peer) = ctx.peers.get_mut(&source) {
                peer.block_at = Some(now);
            }
        }
        match outcome {
            AnnouncementResult::NewBlock(BlockGossip::Whole(block)) => {
                self.submit_block(ctx, Some(source), Arc::new(block));
            }
            AnnouncementResult::NewBlock(BlockGossip::Compact(compact)) => {
                if let Some(peer) = ctx.peers.get(&source) {
                    let peer = peer.key;
                    ctx.emit(Effect::CompactBlock {
                        peer,
                        compact: Box::new(compact),
                        relayed: is_first,
                    });
                }
            }
            // Sync downloads the block once its header is stored.
            AnnouncementResult::NewBlock(BlockGossip::Header(header)) => {
                self.submit_header(ctx, source, header);
            }
            AnnouncementResult::Bad(misbehavior) => ctx.penalize(source, misbehavior),
            AnnouncementResult::Known(..)
            | AnnouncementResult::UnknownParent { .. }
            | AnnouncementResult::Stale
            | AnnouncementResult::Future
            | AnnouncementResult::OurFault => {}
        }
    }

    /// Handles a validated transaction batch: relays it, or announces its new transactions ourselves.
    pub(super) fn on_batch_validated(
        &mut self,
        ctx: &mut Context,
        source: PeerId,
        id: &MessageId,
        bytes: usize,
        result: BatchResult,
    ) {
        self.transaction_quota.end(Some(source), bytes);
        if result.relay == Relay::Ignore && result.new.is_empty() {
            count_ignored(ctx, source);
        }
        let now = ctx.now();
        let relay = self.within_quota(now, result.relay);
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
            self.outbox.add(now, transaction);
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

    /// Whether a gossiped block or header may be stored. Outside the best chain, it must fit the
    /// quota. Sync downloads what was dropped if its branch later gains more work.
    fn may_store(
        &mut self,
        ctx: &Context,
        source: Option<PeerId>,
        header: &BlockHeader,
        bytes: usize,
    ) -> bool {
        exceeds_tip_work(ctx.chain.reader(), header)
            || source.is_some_and(|source| ctx.is_allowed(&source))
            || self
                .side_blocks
                .try_acquire(ctx.now(), bytes.max(MIN_SIDE_BLOCK_COST) as u64)
    }

    /// Submits a gossiped block to the chain.
    pub(super) fn submit_block(
        &mut self,
        ctx: &mut Context,
        source: Option<PeerId>,
        block: Arc<Block>,
    ) {
        if !self.may_store(ctx, source, &block.header, block.encoded_len()) {
            ctx.emit(Effect::BlockDropped(block.hash()));
            return;
        }
        self.block_quota.begin(source, 1);
        let (chain, snapshots) = (ctx.chain.clone(), Arc::clone(&self.source));
        let call = validation::submit_gossip_block(chain, snapshots, source, block);
        ctx.tasks.spawn(call);
    }

    /// Submits the header of an announced block, so that sync downloads the block.
    pub(super) fn submit_header(&mut self, ctx: &mut Context, source: PeerId, header: BlockHeader) {
        if !self.may_store(ctx, Some(source), &header, header.encoded_len()) {
            return;
        }
        self.block_quota.begin(Some(source), 1);
        let (chain, snapshots) = (ctx.chain.clone(), Arc::clone(&self.source));
        let call = validation::submit_gossip_header(chain, snapshots, source, header);
        ctx.tasks.spawn(call);
    }

    /// Notifies sync that a gossiped block or header was processed. The sender has its ancestors,
    /// whatever its latest status says, so they can be requested from it.
    pub(super) fn on_submitted(
        &mut self,
        ctx: &mut Context,
        source: Option<PeerId>,
        has: Option<PeerStatus>,
        snapshot: ChainSnapshot,
    ) {
        self.block_quota.end(source, 1);
        let peer = source.and_then(|source| ctx.peers.get_mut(&source));
        if let (Some(status), Some(peer)) = (has, peer) {
            peer.relayed = peer.relayed.filter(|best| best.work > status.work).or(has);
            let peer = peer.key;
            ctx.notify_sync(SyncEvent::PeerHas { peer, status });
        }
        ctx.notify_sync(SyncEvent::Snapshot(snapshot));
    }

    /// Handles a connected block. If it is the tip and no more blocks are being downloaded,
    /// announces the new blocks that did not arrive by gossip.
    ///
    /// Reads the chain directly, because sync's snapshot may be outdated and the last block of a
    /// burst must be announced. Unproven claims and withheld blocks do not suppress announcements.
    pub(super) fn announce_tip(
        &mut self,
        ctx: &mut Context,
        sync: &SyncDriver,
        hash: BlockHash,
        block: &Arc<Block>,
    ) {
        let reader = ctx.chain.reader();
        let (best, tip) = (reader.best_header().height, reader.tip());
        let behind = best.saturating_sub(tip.height) > 1 && sync.machine.is_downloading();
        let is_new = !self.recent_blocks.contains(&hash);
        if behind || tip.hash != hash {
            log::debug!(height = tip.height, best, "not announcing block");
            if is_new {
                self.announce_later(hash, block);
            }
            return;
        }
        let ancestors = self.unannounced.replace(Vec::new());
        for (hash, block) in ancestors.unwrap_or_default() {
            if !self.recent_blocks.contains(&hash) {
                self.publish_block(ctx, hash, block);
            }
        }
        if !self.recent_blocks.contains(&hash) {
            self.publish_block(ctx, hash, Arc::clone(block));
        }
    }

    fn announce_later(&mut self, hash: BlockHash, block: &Arc<Block>) {
        match &mut self.unannounced {
            Some(blocks)
                if blocks.len() < MAX_ANNOUNCED_BLOCKS
                    && block.encoded_len() <= MAX_GOSSIP_BLOCK =>
            {
                blocks.push((hash, Arc::clone(block)));
            }
            blocks => *blocks = None,
        }
    }

    /// Cancels the announcement of a block that has left the active chain.
    pub(super) fn on_block_disconnected(&mut self, hash: &BlockHash) {
        if let Some(blocks) = &mut self.unannounced {
            blocks.retain(|(other, _)| other != hash);
        }
    }

    /// Announces a block. For a large block, a background task computes the short IDs.
    pub(super) fn publish_block(&mut self, ctx: &mut Context, hash: BlockHash, block: Arc<Block>) {
        let (now, bytes) = (ctx.now(), block.encoded_len());
        // Without a nonce, only the header is announced.
        let nonce = getrandom::u64().ok().filter(|_| ctx.config.compact_blocks);
        if bytes > MAX_GOSSIP_BLOCK {
            let bytes = block.transactions.len() * size_of::<ShortId>();
            self.recent_blocks.note_sending(now, bytes);
            ctx.tasks.spawn_blocking(move || {
                let message = BlockGossip::abbreviate(&block, nonce);
                TaskResult::Announcement(Publication::block(hash, &message))
            });
            return;
        }
        let message = if self.recent_blocks.try_publish_in_full(now, bytes) {
            BlockGossip::announce(&block, nonce)
        } else {
            BlockGossip::abbreviate(&block, nonce)
        };
        self.recent_blocks
            .note_sending(now, announced_bytes(&message));
        self.publish(ctx, Publication::block(hash, &message));
    }

    /// Adds a transaction to the next outgoing batch.
    pub(super) fn announce_transaction(&mut self, now: Duration, transaction: Arc<Transaction>) {
        self.outbox.add(now, transaction);
    }

    /// Whether transactions wait for their batch's delay, or announcements for their parent.
    pub(super) fn has_waiting_messages(&self) -> bool {
        self.outbox.has_batch() || !self.orphans.is_empty()
    }

    /// Publishes the transaction batches that are due at `now`.
    pub(super) fn flush(&mut self, ctx: &mut Context, now: Duration) {
        for publication in self.outbox.take_ready(now) {
            self.publish(ctx, publication);
        }
    }

    /// Publishes a message, or holds it for a retry if that fails.
    pub(super) fn publish(&mut self, ctx: &mut Context, publication: Publication) {
        let (topic, data) = self.address(&publication);
        match ctx.swarm.behaviour_mut().gossip.publish(topic, data) {
            Ok(_) => {
                if let Publication::Transactions { transactions, .. } = &publication {
                    ctx.mempool
                        .mark_broadcast(transactions.iter().map(|tx| tx.txid()));
                }
            }
            // Normal for a node without peers.
            Err(PublishError::NoPeersSubscribedToTopic) => self.outbox.hold(publication),
            // Another node has published the same batch, which we have not forwarded if we had all
            // of its transactions.
            Err(PublishError::Duplicate) if let Some(other) = publication.with_random_round() => {
                self.publish(ctx, other)
            }
            // Gossipsub has marked these bytes as seen and will never send them.
            Err(PublishError::Duplicate | PublishError::AllQueuesFull(_)) => match &publication {
                // Peers learn of the block from our status.
                Publication::Block { .. } => {}
                Publication::Transactions { .. } => {
                    self.outbox.hold(publication);
                    ctx.emit(Effect::RebroadcastSoon);
                }
            },
            Err(error) => log::error!(%error, "cannot publish gossip message"),
        }
    }

    /// Returns a publication's topic and bytes, and records a block as recently gossiped.
    fn address(&mut self, publication: &Publication) -> (TopicHash, Vec<u8>) {
        match publication {
            Publication::Block { hash, form, data } => {
                self.recent_blocks.note(*hash, *form);
                (self.topics.blocks.hash(), data.clone())
            }
            Publication::Transactions { data, .. } => {
                (self.topics.transactions.hash(), data.clone())
            }
        }
    }

    pub(super) const fn until_rebroadcast(&self, now: Duration) -> Duration {
        self.rebroadcast_timer.remaining(now)
    }

    /// Returns whether a rebroadcast of our own transactions is due, and if so schedules the next.
    pub(super) fn take_rebroadcast_due(&mut self, now: Duration) -> bool {
        let is_due = self.rebroadcast_timer.fire(now);
        if is_due {
            self.last_rebroadcast = now;
        }
        is_due
    }

    /// Brings the next rebroadcast forward.
    pub(super) fn rebroadcast_soon(&mut self, now: Duration) {
        let earliest = self.last_rebroadcast + MIN_REBROADCAST_INTERVAL;
        self.rebroadcast_timer
            .advance_to(earliest.max(now + EARLY_REBROADCAST_DELAY));
    }

    /// Rebroadcasts our own unconfirmed transactions. `own` must list parents before children.
    pub(super) fn rebroadcast_own(&mut self, now: Duration, own: &[Arc<Transaction>]) {
        let begin = if own.len() > MAX_REBROADCAST {
            self.next_rebroadcast % own.len()
        } else {
            0
        };
        let count = own.len().min(MAX_REBROADCAST);
        self.next_rebroadcast = begin + count;
        let chosen = own.iter().cycle().skip(begin).take(count);
        self.outbox.rebroadcast(now, chosen);
    }

    /// Records which mesh peers delivered block gossip, including duplicates, for the liveness
    /// check.
    pub(super) fn on_deliveries(&self, ctx: &mut Context, deliveries: &[Delivery]) {
        if deliveries.is_empty() {
            return;
        }
        let now = ctx.now();
        let blocks = self.topics.blocks.hash();
        for delivery in deliveries.iter().filter(|d| d.topic == blocks) {
            if let Some(peer) = ctx.peers.get_mut(&delivery.peer) {
                peer.delivered_at = now;
                peer.missed = 0;
            }
        }
    }

    /// Disconnects mesh peers whose gossip stream has silently broken, so that they reconnect.
    ///
    /// The symptom is a peer that repeatedly reports new tips by status but delivers no block
    /// gossip. A peer that is merely slower, or gets its blocks from us, reports only tips that
    /// gossip has already delivered.
    pub(super) fn check_liveness(&mut self, ctx: &mut Context, now: Duration) {
        let spacing = u64::from(ctx.chain.reader().spec().target_spacing);
        let silence = ctx.config.link_times.gossip_silence;
        let timeout = silence.max(Duration::from_secs(spacing * 10));
        let mut dead = Vec::new();
        for (id, peer) in ctx.peers.iter_mut() {
            let Some((reported, _)) = peer.ungossiped_tip else {
                continue;
            };
            if now < reported + GOSSIP_GRACE {
                continue;
            }
            peer.ungossiped_tip = None;
            if peer.delivered_at >= reported {
                peer.missed = 0;
                continue;
            }
            peer.missed += 1;
            let silence = now.saturating_sub(peer.delivered_at);
            if peer.missed >= MAX_MISSED && silence >= timeout {
                dead.push(*id);
            }
        }
        let topic = self.topics.blocks.hash();
        for id in dead {
            let gossip = &ctx.swarm.behaviour().gossip;
            if gossip.mesh_peers(&topic).any(|peer| *peer == id) {
                // Rate-limited, because a peer can trigger this repeatedly by withholding gossip.
                if ctx.may_log() {
                    log::warn!(peer = %id, "peer delivers no block gossip; reconnecting");
                }
                self.silent_links += 1;
                ctx.disconnect(id);
            }
        }
    }
}

/// Handles the validation result of a gossiped block. An invalid block is not penalized: the
/// sender relayed it after the same header checks as we did, and the header cost real work.
pub(super) fn on_block_validated(
    ctx: &mut Context,
    source: Option<PeerId>,
    result: BlockValidationResult,
) {
    let Some(source) = source else { return };
    match result {
        BlockValidationResult::Accepted
        | BlockValidationResult::Future
        | BlockValidationResult::OurFault => {}
        // The node's event logger reports the rejection. The merkle root was checked, so
        // `Mutated` here means a 64-byte coinbase, which honest peers relay.
        BlockValidationResult::Invalid | BlockValidationResult::Mutated => {
            log::debug!(peer = %source, "gossiped block is invalid");
        }
        BlockValidationResult::UnknownParent => request_headers(ctx, source),
    }
}

/// The approximate size of a block announcement.
fn announced_bytes(message: &BlockGossip) -> usize {
    match message {
        BlockGossip::Whole(block) => block.encoded_len(),
        BlockGossip::Compact(compact) => size_of_val(compact.short_ids.as_slice()),
        BlockGossip::Header(_) => 0,
    }
}

/// Reports a validation result to gossipsub. Returns whether the message is forwarded;
/// gossipsub forgets a message whose validation takes more than eight seconds.
///
/// # Security
/// [`Relay::Reject`] penalizes every peer that sent the message, so use it only for messages
/// that no honest peer forwards.
fn report(ctx: &mut Context, id: &MessageId, source: PeerId, relay: Relay) -> bool {
    let gossip = &mut ctx.swarm.behaviour_mut().gossip;
    gossip.report_message_validation_result(id, &source, relay.into()) && relay == Relay::Accept
}

/// Counts an ignored message, and disconnects a peer that exceeds its quota, because gossipsub
/// caches each message ID for two minutes.
///
/// This is not misbehavior. By sending duplicate or conflicting transactions to many nodes at
/// once, an attacker could otherwise make honest nodes ban each other.
///
/// # Security
/// Gossipsub's blacklist cannot be used instead. It sends IDONTWANT to other peers for a
/// message that it then drops, so a blacklisted peer could censor any message that it delivers
/// first.
fn count_ignored(ctx: &mut Context, source: PeerId) {
    let now = ctx.now();
    if !ctx.is_allowed(&source)
        && let Some(peer) = ctx.peers.get_mut(&source)
        && !peer.quotas.ignored.try_acquire(now, 1)
    {
        log::debug!(peer = %source, "too many ignored gossip messages; disconnecting");
        // Reset the quota, so that this does not repeat while the connection closes.
        peer.quotas.ignored = ignored_quota();
        ctx.disconnect(source);
    }
}

/// Records that gossip delivered `block`, so that peers that reported it by status are not
/// suspected of broken gossip.
fn clear_ungossiped_tip(ctx: &mut Context, block: BlockHash) {
    for (_, peer) in ctx.peers.iter_mut() {
        peer.ungossiped_tip
            .take_if(|(_, ungossiped_tip)| *ungossiped_tip == block);
    }
}

/// Requests headers from a peer whose block we could not process, since gossip will not resend
/// it.
fn request_headers(ctx: &mut Context, source: PeerId) {
    if let Some(peer) = ctx.peers.get(&source) {
        let peer = peer.key;
        ctx.notify_sync(SyncEvent::UnknownParent { peer });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::network::testing::ms;

    fn relay() -> GossipRelay {
        let source = SnapshotSource::new(quarry_core::primitives::Work::ZERO, [0; 32]);
        GossipRelay::new(&ChainId::from_bytes([7; 32]), Arc::new(source))
    }

    #[test]
    fn early_rebroadcasts_are_rate_limited() {
        let mut gossip = relay();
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
        let mut gossip = relay();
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
        let mut gossip = relay();
        let mut repeat = |own: &[Arc<Transaction>]| -> Vec<u32> {
            gossip.rebroadcast_own(ms(0), own);
            let ready = gossip.outbox.take_ready(ms(u64::MAX)).into_iter();
            let reported = ready.flat_map(|publication| match publication {
                Publication::Transactions { transactions, .. } => transactions,
                Publication::Block { .. } => panic!("no block was added"),
            });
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

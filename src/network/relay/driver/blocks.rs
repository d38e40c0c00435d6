//! Block relay: checks and forwards peers' announcements, submits their blocks to the chain, and
//! announces the blocks that did not arrive by gossip.
//!
//! An *announcement* is a gossip message with a full block, a compact block or a header. It is an
//! *orphan* while its parent's header is unknown. A `source` of `None` is a peer that has
//! disconnected since it sent the announcement.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use libp2p::gossipsub::{MessageAcceptance, MessageId, PublishError};
use quarry_chain::PreparedBlock;
use quarry_core::consensus::CheckedBlock;
use quarry_core::primitives::{Block, BlockHash, BlockHeader, Encode};
use quarry_core::util::{TokenBucket, log};

use super::{block_validation, count_ignored, ignore, liveness, report};
use crate::context::{Context, Effect};
use crate::limits::{MAX_BLOCK_VALIDATIONS, MIN_SIDE_BLOCK_COST, TINY_BLOCK, side_blocks_quota};
use crate::relay::gossip::{Form, Incoming, Orphan, Orphans, RecentBlocks, ValidationQuota};
use crate::sync::driver::{SnapshotSource, SyncDriver, chain_up_to, exceeds_tip_work};
use crate::sync::{BlockValidationResult, ChainSnapshot, PeerStatus, SyncEvent};
use crate::task_result::{Announced, AnnouncementResult};
use crate::wire::BlockGossip;
use crate::wire::limits::MAX_GOSSIP_BLOCK;

/// Maximum blocks of a new branch that are announced along with its tip, as in Bitcoin Core.
const MAX_ANNOUNCED_BLOCKS: usize = 8;

/// Maximum total bytes for forwarding one full block to all mesh peers: enough for eight copies of
/// the largest. A block that needs more is not forwarded, and we announce it ourselves once we have
/// connected it.
const MAX_FORWARDED_BYTES: usize = 8 * MAX_GOSSIP_BLOCK;

/// The cost of one block or header in the validation quota, which counts messages.
const VALIDATION_COST: usize = 1;
/// Announcements whose recipients are remembered until the block becomes our tip.
const MAX_RECIPIENT_LISTS: usize = 64;
/// Delay of the status that we request from a peer whose block we cannot use. The peer may have
/// announced the block before it has connected it.
const STATUS_DELAY: Duration = Duration::from_secs(1);

/// Owns the state of block gossip.
pub(crate) struct BlockRelay {
    snapshots: Arc<SnapshotSource>,
    /// Transactions have a separate quota, so that a transaction flood cannot displace a block.
    quota: ValidationQuota,
    /// Limits the bytes stored for blocks whose chain has no more work than our tip.
    pub(crate) side_blocks: TokenBucket,
    recent_blocks: RecentBlocks,
    orphans: Orphans,
    /// Blocks connected since the last announcement that gossip has not carried, oldest first.
    /// `None` if they are too many or too large to announce one by one.
    unannounced: Option<Vec<Arc<CheckedBlock>>>,
    /// The peers to which we have gossiped each of the latest blocks, newest first.
    recipients: VecDeque<(BlockHash, Vec<PeerId>)>,
}

impl BlockRelay {
    pub(crate) fn new(snapshots: Arc<SnapshotSource>) -> Self {
        Self {
            snapshots,
            quota: ValidationQuota::new(MAX_BLOCK_VALIDATIONS, VALIDATION_COST),
            side_blocks: side_blocks_quota(),
            recent_blocks: RecentBlocks::default(),
            orphans: Orphans::default(),
            unannounced: Some(Vec::new()),
            recipients: VecDeque::new(),
        }
    }

    /// Whether a block was recently received or published by gossip.
    pub(crate) fn is_recent(&self, hash: &BlockHash) -> bool {
        self.recent_blocks.contains(hash)
    }

    /// Whether announcements wait for their parent.
    pub(crate) const fn has_orphans(&self) -> bool {
        !self.orphans.is_empty()
    }

    /// Whether a gossiped block waits for its parent, or for the chain.
    pub(crate) const fn is_busy(&self) -> bool {
        self.has_orphans() || !self.quota.is_idle()
    }

    /// Records that a block was gossiped to all mesh peers but the `excluded` ones.
    fn record_recipients(&mut self, ctx: &Context, hash: BlockHash, excluded: &[PeerId]) {
        let gossip = &ctx.swarm.behaviour().gossip;
        let topic = ctx.topics.blocks.hash();
        let recipients =
            gossip.mesh_peers(&topic).copied().filter(|peer| !excluded.contains(peer)).collect();
        self.recipients.truncate(MAX_RECIPIENT_LISTS - 1);
        self.recipients.push_front((hash, recipients));
    }

    /// Returns the peers to which gossip has sent a new tip. They are then forgotten, because the
    /// block is not resent if it becomes our tip again.
    pub(crate) fn take_recipients(&mut self, tip: &BlockHash) -> Vec<PeerId> {
        let mut recipients = Vec::new();
        self.recipients.retain_mut(|(hash, peers)| {
            if hash == tip {
                recipients.append(peers);
            }
            hash != tip
        });
        recipients
    }

    /// Checks an announcement, unless its sender has used up its quota.
    pub(crate) fn on_message(&mut self, ctx: &mut Context, message: Incoming) {
        let Incoming { source, id, data, .. } = message;
        if self.quota.has_capacity(source, VALIDATION_COST) {
            self.check_announcement(ctx, source, id, data);
        } else {
            request_headers(ctx, source);
            give_up(ctx, &id, source);
        }
    }

    /// Holds an announcement until its parent is known, and requests the missing headers.
    fn hold_orphan(&mut self, ctx: &mut Context, orphan: Orphan) {
        let source = orphan.source;
        let id = orphan.id.clone();
        request_headers(ctx, source);
        if !self.orphans.add(ctx.now(), orphan) {
            give_up(ctx, &id, source);
        }
    }

    /// Checks the held announcements whose parent has become known, and drops the expired ones.
    pub(crate) fn release_orphans(&mut self, ctx: &mut Context) {
        let reader = ctx.chain.reader();
        for orphan in self.orphans.take_ready(|parent| reader.header_info(parent).is_some()) {
            self.check_announcement(ctx, orphan.source, orphan.id, orphan.data);
        }
        for orphan in self.orphans.take_expired(ctx.now()) {
            give_up(ctx, &orphan.id, orphan.source);
        }
    }

    /// Checks a block announcement, relays it, and then processes it.
    fn check_announcement(
        &mut self,
        ctx: &mut Context,
        source: PeerId,
        id: MessageId,
        data: Vec<u8>,
    ) {
        let outcome = block_validation::check_announcement(&ctx.chain, &self.snapshots, &data);
        let is_suppressed = match outcome {
            AnnouncementResult::UnknownParent { parent } => {
                self.hold_orphan(ctx, Orphan { source, id, parent, data });
                return;
            }
            AnnouncementResult::NewBlock { hash, form, bytes, .. }
            | AnnouncementResult::Known { hash, form, bytes } => {
                liveness::clear_ungossiped_tip(ctx, hash);
                let is_too_large = form == Form::Whole && !may_forward_in_full(ctx, bytes);
                // Each form of announcement is relayed once per block.
                is_too_large || !self.recent_blocks.insert(hash, form)
            }
            AnnouncementResult::Ignored | AnnouncementResult::Bad(_) => false,
        };

        let acceptance =
            if is_suppressed { MessageAcceptance::Ignore } else { outcome.acceptance() };
        if acceptance == MessageAcceptance::Ignore {
            count_ignored(ctx, source);
        }
        let is_forwarded = report(ctx, &id, source, acceptance);

        match outcome {
            AnnouncementResult::NewBlock { hash, content, .. } => {
                if is_forwarded {
                    self.record_recipients(ctx, hash, &[]);
                }
                self.on_new_block(ctx, source, content, !is_suppressed);
            }
            AnnouncementResult::Known { hash, .. } => {
                if let Some(chain) = chain_up_to(ctx.chain.reader(), &hash) {
                    record_proven_chain(ctx, source, chain);
                }
            }
            AnnouncementResult::Bad(misbehavior) => ctx.penalize(source, misbehavior),
            AnnouncementResult::UnknownParent { .. } | AnnouncementResult::Ignored => {
                ctx.schedule_status(&source, STATUS_DELAY)
            }
        }
    }

    /// Processes the announcement of a block that we lack. `relayed` is whether we forwarded it.
    fn on_new_block(
        &mut self,
        ctx: &mut Context,
        source: PeerId,
        content: Announced,
        relayed: bool,
    ) {
        let now = ctx.now();
        if let Some(peer) = ctx.peers.get_mut(&source) {
            peer.block_at = Some(now);
        }
        match content {
            Announced::Whole(block) => self.submit_block(ctx, Some(source), *block),
            Announced::Compact(compact) => {
                if let Some(peer) = ctx.peers.get(&source) {
                    ctx.emit(Effect::CompactBlock { peer: peer.key, compact, relayed });
                }
            }
            // Sync downloads the block once its header is stored.
            Announced::Header(header) => self.submit_header(ctx, Some(source), header),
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
            || self.side_blocks.try_acquire(ctx.now(), bytes.max(MIN_SIDE_BLOCK_COST) as u64)
    }

    /// Submits a gossiped block to the chain.
    pub(crate) fn submit_block(
        &mut self,
        ctx: &mut Context,
        source: Option<PeerId>,
        block: PreparedBlock,
    ) {
        let body = block.block();
        if !self.may_store(ctx, source, &body.header, body.encoded_len()) {
            ctx.emit(Effect::BlockDropped(block.hash()));
            return;
        }
        self.quota.begin(source, VALIDATION_COST);
        let chain = ctx.chain.clone();
        let snapshots = Arc::clone(&self.snapshots);
        ctx.tasks.spawn(block_validation::submit_gossip_block(chain, snapshots, source, block));
    }

    /// Submits the header of an announced block, so that sync downloads the block.
    pub(crate) fn submit_header(
        &mut self,
        ctx: &mut Context,
        source: Option<PeerId>,
        header: BlockHeader,
    ) {
        if !self.may_store(ctx, source, &header, header.encoded_len()) {
            return;
        }
        self.quota.begin(source, VALIDATION_COST);
        let chain = ctx.chain.clone();
        let snapshots = Arc::clone(&self.snapshots);
        ctx.tasks.spawn(block_validation::submit_gossip_header(chain, snapshots, source, header));
    }

    /// Notifies sync that a gossiped block or header was processed.
    pub(crate) fn on_submitted(
        &mut self,
        ctx: &mut Context,
        source: Option<PeerId>,
        proven_chain: Option<PeerStatus>,
        snapshot: ChainSnapshot,
    ) {
        self.quota.end(source, VALIDATION_COST);
        if let (Some(source), Some(chain)) = (source, proven_chain) {
            record_proven_chain(ctx, source, chain);
        }
        ctx.notify_sync(SyncEvent::Snapshot(snapshot));
    }

    /// Announces the chain's [new block](quarry_chain::ChainHandle::new_block) before it is
    /// connected. Peers do not penalize the announcement of an invalid block, but they do penalize
    /// its download. A header, which would start that download, therefore waits for
    /// [`Self::announce_tip`].
    pub(crate) fn announce_early(
        &mut self,
        ctx: &mut Context,
        sync: &SyncDriver,
        block: &CheckedBlock,
    ) {
        let extends_tip = block.block().header.prev_block == ctx.chain.reader().tip().hash;
        if extends_tip && !is_behind(ctx, sync) && !self.is_recent(&block.hash()) {
            let message = announcement(block);
            if Form::of(&message) != Form::Header {
                self.publish(ctx, &message);
            }
        }
    }

    /// Handles a connected block. If it is the tip and no more blocks are being downloaded,
    /// announces the new blocks that gossip has not carried yet.
    pub(crate) fn announce_tip(
        &mut self,
        ctx: &mut Context,
        sync: &SyncDriver,
        block: Arc<CheckedBlock>,
    ) {
        let tip = ctx.chain.reader().tip();
        if tip.hash != block.hash() || is_behind(ctx, sync) {
            let best = ctx.chain.reader().best_header().height;
            log::debug!(height = tip.height, best, "not announcing block");
            if !self.is_recent(&block.hash()) {
                self.announce_later(block);
            }
            return;
        }
        // `None` means that the ancestors were too many or too large, so only the tip is announced.
        let ancestors = self.unannounced.replace(Vec::new()).unwrap_or_default();
        for block in ancestors.into_iter().chain([block]) {
            if !self.is_recent(&block.hash()) {
                self.publish_block(ctx, &block);
            }
        }
    }

    /// Queues a block to be announced along with the next tip. If it does not fit, discards the
    /// whole queue; peers then get those blocks by sync.
    fn announce_later(&mut self, block: Arc<CheckedBlock>) {
        if let Some(blocks) = &mut self.unannounced
            && blocks.len() < MAX_ANNOUNCED_BLOCKS
            && block.encoded_len() <= MAX_GOSSIP_BLOCK
        {
            blocks.push(block);
        } else {
            self.unannounced = None;
        }
    }

    /// Cancels the announcement of a block that has left the active chain.
    pub(crate) fn on_block_disconnected(&mut self, hash: &BlockHash) {
        if let Some(blocks) = &mut self.unannounced {
            blocks.retain(|block| block.hash() != *hash);
        }
    }

    /// Announces a block.
    pub(crate) fn publish_block(&mut self, ctx: &mut Context, block: &CheckedBlock) {
        self.publish(ctx, &announcement(block));
    }

    /// Gossips an announcement, and records its recipients.
    fn publish(&mut self, ctx: &mut Context, message: &BlockGossip) {
        let hash = message.header().hash();
        self.recent_blocks.insert(hash, Form::of(message));
        // Skip the peers that already have the block, such as the one that we downloaded it from.
        let holders: Vec<_> = ctx
            .peers
            .iter()
            .filter(|(_, peer)| peer.best().is_some_and(|best| best.best_hash == hash))
            .map(|(id, _)| *id)
            .collect();
        let gossip = &mut ctx.swarm.behaviour_mut().gossip;
        match gossip.publish_block(message.encode(), &holders) {
            Ok(_) => self.record_recipients(ctx, hash, &holders),
            // After these errors, peers learn of the block from our status.
            Err(
                PublishError::NoPeersSubscribedToTopic
                | PublishError::Duplicate
                | PublishError::AllQueuesFull(_),
            ) => {}
            Err(error) => log::error!(%error, "cannot publish gossip message"),
        }
    }
}

/// Encodes a block as a compact block, unless it is tiny.
fn announcement(block: &CheckedBlock) -> BlockGossip {
    if block.encoded_len() <= TINY_BLOCK {
        return BlockGossip::Whole(Block::clone(block.block()));
    }
    let txids = block.txids().iter().copied();
    BlockGossip::abbreviate(block.block(), txids, getrandom::u64().ok())
}

/// Records the chain that a peer's announcement proves it to have, whatever its latest status says.
fn record_proven_chain(ctx: &mut Context, source: PeerId, chain: PeerStatus) {
    let Some(peer) = ctx.peers.get_mut(&source) else {
        return;
    };
    if peer.relayed.is_none_or(|best| chain.work >= best.work) {
        peer.relayed = Some(chain);
    }
    let event = SyncEvent::PeerHas { peer: peer.key, status: chain };
    ctx.notify_sync(event);
}

/// Drops an announcement unchecked. The sender assumes that we now have the block and will not
/// report it again, so we request its status.
fn give_up(ctx: &mut Context, id: &MessageId, source: PeerId) {
    ignore(ctx, id, source);
    ctx.schedule_status(&source, STATUS_DELAY);
}

/// Handles the validation result of a gossiped block. An invalid block is not penalized: the
/// sender relayed it after the same header checks as we did, and the header cost real work.
pub(crate) fn on_block_validated(
    ctx: &mut Context,
    source: Option<PeerId>,
    result: BlockValidationResult,
) {
    let Some(source) = source else { return };
    match result {
        BlockValidationResult::Accepted => return,
        BlockValidationResult::Future | BlockValidationResult::OurFault => {}
        // The node's event logger reports the rejection. The merkle root was checked, so
        // `Mutated` here means a 64-byte coinbase, which honest peers relay.
        BlockValidationResult::Invalid | BlockValidationResult::Mutated => {
            log::debug!(peer = %source, "gossiped block is invalid");
        }
        BlockValidationResult::UnknownParent => request_headers(ctx, source),
    }
    ctx.schedule_status(&source, STATUS_DELAY);
}

/// Whether the mesh is small enough for a full block of `bytes`.
fn may_forward_in_full(ctx: &Context, bytes: usize) -> bool {
    let gossip = &ctx.swarm.behaviour().gossip;
    gossip.mesh_peers(&ctx.topics.blocks.hash()).count() * bytes <= MAX_FORWARDED_BYTES
}

/// Whether sync is downloading further blocks, so that the tip is not worth announcing.
///
/// Reads the chain directly, because sync's snapshot may be outdated and the last block of a burst
/// must be announced. Unproven claims and withheld blocks do not suppress announcements.
fn is_behind(ctx: &Context, sync: &SyncDriver) -> bool {
    let reader = ctx.chain.reader();
    let missing_blocks = reader.best_header().height.saturating_sub(reader.tip().height);
    missing_blocks > 1 && sync.machine.is_downloading()
}

/// Requests headers from a peer whose block we could not process, since gossip will not resend
/// it.
fn request_headers(ctx: &mut Context, source: PeerId) {
    if let Some(peer) = ctx.peers.get(&source) {
        ctx.notify_sync(SyncEvent::UnknownParent { peer: peer.key });
    }
}

//! Drives the chain sync state machine: performs its requests and validations.
//!
//! The state machine has no I/O. It sees the local chain only through *snapshots*, which this
//! driver takes in background tasks. *Hints* are optional data that a peer sends with a block to
//! speed up the verification of its signatures.

pub(crate) mod block_responses;
mod chain_snapshot;
mod compact_attempts;
mod decoder;
mod hint_sources;
pub(crate) mod range_responses;
pub(crate) mod startup;
mod validation;

use std::sync::Arc;

use libp2p::PeerId;
use quarry_chain::{HintSource, PreparedBlock};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::BlockHash;
use quarry_core::util::log;
use tokio::sync::oneshot;

use crate::SyncProgress;
use crate::context::{Context, Effect, Outgoing};
use crate::peers::Misbehavior;
use crate::req_resp::{Envelope, Version};
use crate::sync::{
    BlocksResponse, ChainSnapshot, PeerChains, PeerKey, RangeResponse, Reconstructing,
    RequestFailure, RequestId, Sync, SyncAction, SyncEvent, SyncMisbehavior,
};
use crate::task_result::TaskResult;
use crate::wire::{CompactBlock, EMPTY_MEMPOOL_DIGEST, HeadersRequest, Request, Response};
pub(crate) use chain_snapshot::{SnapshotSource, chain_up_to, exceeds_tip_work};
use compact_attempts::CompactAttempts;
use decoder::Decoder;
use hint_sources::HintSources;
use validation::SubmitOrder;
pub(crate) use validation::{block_result, headers_result, with_snapshot};

/// Blocks at which a validation task is full. A task reports its results together, so a task with
/// all submitted blocks would let the chain run idle before sync submits more.
const TASK_BLOCKS: usize = 512;
/// Bytes at which a validation task is full.
const TASK_BYTES: usize = 256 << 10;

/// Maximum distance from our tip at which blocks are requested as compact blocks. The transactions
/// of later blocks are unlikely to be in our mempool.
const MAX_COMPACT_DISTANCE: u32 = 4;

/// The state of the task that takes a new chain snapshot.
#[derive(PartialEq)]
enum Refresh {
    Idle,
    Running,
    /// The chain has changed since the running task started, so another must follow.
    Outdated,
}

/// Owns the sync state machine and keeps it supplied with chain snapshots.
pub(crate) struct SyncDriver {
    pub(crate) machine: Sync,
    snapshots: Arc<SnapshotSource>,
    refresh: Refresh,
    /// Resolves when the latest batch of blocks has been submitted, so that the next can follow.
    blocks_sent: Option<oneshot::Receiver<()>>,
    hint_sources: HintSources,
    decoder: Decoder,
    compact_attempts: CompactAttempts,
    /// The chain's count of manual validity changes that the state machine knows of.
    validity_changes: u64,
}

impl SyncDriver {
    /// Creates a driver. `first_snapshot` must have been taken from `snapshots`.
    pub(crate) fn new(first_snapshot: ChainSnapshot, snapshots: Arc<SnapshotSource>) -> Self {
        Self {
            machine: Sync::new(first_snapshot),
            snapshots,
            refresh: Refresh::Idle,
            blocks_sent: None,
            hint_sources: HintSources::default(),
            decoder: Decoder::default(),
            compact_attempts: CompactAttempts::default(),
            validity_changes: 0,
        }
    }

    /// What the node knows about the chains of its peers.
    pub(crate) fn chains(&self, ctx: &Context) -> PeerChains {
        let is_trusted = |key| ctx.peers.by_key(key).is_some_and(|id| ctx.is_trusted(&id));
        PeerChains { is_connecting: ctx.startup.is_some(), ..self.machine.peer_chains(is_trusted) }
    }

    /// How far the node is behind the best chain that it knows of.
    pub(crate) fn progress(&self, ctx: &Context) -> SyncProgress {
        SyncProgress::of(ctx.chain.reader(), self.chains(ctx), ctx.config.minimum_work)
    }

    /// Whether a sync is running, or the next snapshot may start one.
    pub(crate) fn is_busy(&self) -> bool {
        self.refresh != Refresh::Idle || self.machine.is_syncing()
    }

    /// Feeds an event to the state machine and performs its actions.
    pub(crate) fn handle(&mut self, ctx: &mut Context, event: SyncEvent) {
        self.check_validity_changes(ctx);
        let actions = self.machine.on_event(ctx.now(), event);
        self.apply(ctx, actions);
    }

    /// Notifies the state machine of `invalidateblock` and `reconsiderblock`, before any validation
    /// result that they have caused.
    fn check_validity_changes(&mut self, ctx: &mut Context) {
        let reader = ctx.chain.reader();
        let changes = reader.manual_validity_changes();
        if changes == self.validity_changes {
            return;
        }
        self.validity_changes = changes;
        let is_invalid = |hash: &_| reader.header_info(hash).is_some_and(|info| info.is_invalid);
        self.machine.on_validity_changed(is_invalid);
        self.refresh_snapshot(ctx);
    }

    /// Passes on the blocks that are being reconstructed from compact blocks.
    pub(crate) fn set_reconstructions(
        &mut self,
        ctx: &mut Context,
        reconstructions: Vec<Reconstructing>,
    ) {
        let actions = self.machine.set_reconstructions(ctx.now(), reconstructions);
        self.perform(ctx, actions);
    }

    /// Runs the state machine's timers, and logs the peers whose hints have turned out wrong.
    pub(crate) fn tick(&mut self, ctx: &mut Context) {
        self.check_validity_changes(ctx);
        let actions = self.machine.on_tick(ctx.now());
        self.apply(ctx, actions);
        if self.machine.is_idle() {
            self.decoder.release();
        }
        for peer in self.hint_sources.take_failed() {
            if ctx.may_log_misbehavior() {
                log::warn!(%peer, "peer sent wrong signature hints; verifying its blocks without them");
            }
        }
    }

    /// Handles `peer`'s response to one of the state machine's requests.
    pub(crate) fn on_response(
        &mut self,
        ctx: &mut Context,
        peer: PeerId,
        request: RequestId,
        version: Version,
        response: Response,
    ) {
        match response {
            Response::EncodedBlocks(bytes) => self.decode(ctx, peer, move |spec, source| {
                let result = block_responses::decode(spec, version, bytes, source);
                TaskResult::BlocksDecoded(request, result)
            }),
            Response::BlockRange(range) => self.decode(ctx, peer, move |spec, source| {
                TaskResult::RangeDecoded(request, range_responses::decode(spec, &range, source))
            }),
            Response::Headers(headers) => {
                self.handle(ctx, SyncEvent::HeadersReceived { request, headers })
            }
            Response::RateLimited => {
                self.on_request_failed(ctx, request, RequestFailure::RateLimited)
            }
            // Unreachable in practice: each codec decodes only its own protocol's responses.
            _ => self.on_request_failed(ctx, request, RequestFailure::Malformed),
        }
    }

    /// Decodes `peer`'s blocks in the background. Their request stays in flight until the result
    /// arrives, which bounds these tasks.
    fn decode(
        &mut self,
        ctx: &mut Context,
        peer: PeerId,
        decode: impl FnOnce(&ChainSpec, &HintSource) -> TaskResult + Send + 'static,
    ) {
        let spec = Arc::clone(ctx.chain.reader().spec());
        let source = self.hint_sources.of(peer);
        let decoded = self.decoder.run(move || decode(&spec, &source));
        // The event loop reports this panic like that of any other task.
        ctx.tasks.spawn(async { decoded.await.expect("the thread that decodes blocks runs") });
    }

    /// Completes [`Self::on_response`] for a range.
    pub(crate) fn on_range(
        &mut self,
        ctx: &mut Context,
        request: RequestId,
        result: Result<RangeResponse, RequestFailure>,
    ) {
        match result {
            Ok(response) => self.handle(ctx, SyncEvent::RangeReceived { request, response }),
            Err(failure) => self.on_request_failed(ctx, request, failure),
        }
    }

    /// Completes [`Self::on_response`] for a blocks response.
    pub(crate) fn on_blocks(
        &mut self,
        ctx: &mut Context,
        request: RequestId,
        result: Result<BlocksResponse, RequestFailure>,
    ) {
        match result {
            Ok(BlocksResponse { compact: Some(compact), .. }) => {
                self.on_compact_response(ctx, request, compact)
            }
            Ok(response) => {
                self.compact_attempts.end_request(request);
                let event = SyncEvent::BlocksReceived { request, response };
                let actions = self.machine.on_event(ctx.now(), event);
                self.apply(ctx, actions);
            }
            Err(failure) => self.on_request_failed(ctx, request, failure),
        }
    }

    /// Starts the reconstruction of a compact block that a peer has sent in response to `request`.
    fn on_compact_response(
        &mut self,
        ctx: &mut Context,
        request: RequestId,
        compact: Box<CompactBlock>,
    ) {
        let hash = compact.header.hash();
        // If gossip was faster, the mempool has already dropped the block's transactions.
        let is_stored =
            ctx.chain.reader().header_info(&hash).is_some_and(|info| info.tx_count.is_some());
        let requested_block = self.compact_attempts.end_request(request);
        if requested_block != Some(hash) {
            self.on_request_failed(ctx, request, RequestFailure::Broken);
            return;
        }
        if let Some(peer) = self.machine.on_compact_block(request)
            && !is_stored
        {
            ctx.emit(Effect::CompactBlock { peer, compact, relayed: false });
        }
    }

    /// Reports a failed request to the state machine.
    pub(crate) fn on_request_failed(
        &mut self,
        ctx: &mut Context,
        request: RequestId,
        failure: RequestFailure,
    ) {
        self.compact_attempts.end_request(request);
        self.handle(ctx, SyncEvent::RequestFailed { request, failure });
    }

    /// Takes a new chain snapshot in the background, after the one that is in progress.
    pub(crate) fn refresh_snapshot(&mut self, ctx: &mut Context) {
        if self.refresh != Refresh::Idle {
            self.refresh = Refresh::Outdated;
            return;
        }
        self.refresh = Refresh::Running;
        let chain = ctx.chain.clone();
        let snapshots = Arc::clone(&self.snapshots);
        ctx.tasks.spawn(with_snapshot(chain, snapshots, TaskResult::Snapshot));
    }

    /// Handles a snapshot requested by [`Self::refresh_snapshot`].
    pub(crate) fn on_snapshot(&mut self, ctx: &mut Context, snapshot: ChainSnapshot) {
        let is_outdated = self.refresh == Refresh::Outdated;
        self.refresh = Refresh::Idle;
        self.handle(ctx, SyncEvent::Snapshot(snapshot));
        // Handling the snapshot may have started the next task already.
        if is_outdated && self.refresh == Refresh::Idle {
            self.refresh_snapshot(ctx);
        }
        ctx.emit(Effect::PublishStatus);
    }

    /// Handles the result of a validation task.
    pub(crate) fn on_validated(&mut self, ctx: &mut Context, event: SyncEvent) {
        self.handle(ctx, event);
        ctx.emit(Effect::PublishStatus);
    }

    /// Performs the actions, and takes a new snapshot if the candidate tips have changed.
    fn apply(&mut self, ctx: &mut Context, actions: Vec<SyncAction>) {
        self.perform(ctx, actions);
        // The sync target depends on which tips peers have.
        let tips = self.machine.candidate_tips();
        if self.snapshots.set_tips(tips) {
            self.refresh_snapshot(ctx);
        }
    }

    /// Sends the state machine's requests, starts its validations and applies its penalties.
    fn perform(&mut self, ctx: &mut Context, actions: Vec<SyncAction>) {
        for action in actions {
            match action {
                SyncAction::RequestHeaders { peer, request, locator, with_blocks } => {
                    let stop = BlockHash::ZERO;
                    let message = Request::Headers(HeadersRequest { locator, stop, with_blocks });
                    send_request(ctx, peer, request, Envelope::new(message, Version::V1));
                }
                SyncAction::RequestBlocks { peer, request, hashes } => {
                    self.request_blocks(ctx, peer, request, hashes)
                }
                SyncAction::ValidateHeaders { peer, headers, min_work, presync } => {
                    let chain = ctx.chain.clone();
                    let snapshots = Arc::clone(&self.snapshots);
                    ctx.tasks.spawn(validation::validate_headers(
                        chain, snapshots, peer, headers, min_work, presync,
                    ));
                }
                SyncAction::ValidateBlocks(blocks) => self.submit(ctx, blocks),
                // A timeout on a congested link is not penalized.
                SyncAction::Misbehaved { peer, misbehavior: SyncMisbehavior::Silent }
                    if is_link_busy(ctx, peer) => {}
                SyncAction::Misbehaved { peer, misbehavior } => {
                    if let Some(peer) = ctx.peers.by_key_or_recent(peer) {
                        ctx.penalize(peer, Misbehavior::Sync(misbehavior));
                    }
                }
            }
        }
    }

    /// Sends a blocks request. A single block near our tip is first requested in compact form.
    fn request_blocks(
        &mut self,
        ctx: &mut Context,
        peer: PeerKey,
        request: RequestId,
        hashes: Vec<BlockHash>,
    ) {
        let version = self.blocks_version(ctx, peer);
        // A compact response has one block, so each further one would cost a round trip.
        let compact = match hashes[..] {
            [hash] if version == Version::V2 && is_near_tip(ctx, &hash) => {
                self.compact_attempts.try_request(hash, request)
            }
            _ => false,
        };
        let message = Request::Blocks { hashes, compact };
        send_request(ctx, peer, request, Envelope::new(message, version));
    }

    /// Records that a block has arrived in compact form, so that it is not requested in that form.
    pub(crate) fn on_compact_block_received(&mut self, hash: BlockHash) {
        self.compact_attempts.on_received(hash);
    }

    /// Whether a block has arrived, or is requested in full from a peer that has not stalled.
    pub(crate) fn is_downloading_in_full(&self, hash: &BlockHash) -> bool {
        self.machine.is_downloading_block(hash) && !self.compact_attempts.is_requested(hash)
    }

    /// The protocol version in which to request blocks. Version 2 adds hints, and is used unless
    /// the peer supports only version 1 (`is_basic`) or has sent wrong hints.
    fn blocks_version(&mut self, ctx: &Context, key: PeerKey) -> Version {
        let serves_hints = |id: &PeerId| ctx.peers.get(id).is_some_and(|peer| !peer.is_basic);
        match ctx.peers.by_key(key).filter(serves_hints) {
            Some(id) if !self.hint_sources.of(id).has_failed() => Version::V2,
            _ => Version::V1,
        }
    }

    /// Submits blocks to the chain in order, in as many validation tasks as they fill.
    fn submit(&mut self, ctx: &mut Context, blocks: Vec<PreparedBlock>) {
        let in_batches = self.progress(ctx).is_syncing();
        let mut task_blocks = Vec::new();
        let mut task_bytes = 0;
        for block in blocks {
            task_bytes += block.raw_len();
            task_blocks.push(block);
            if task_blocks.len() >= TASK_BLOCKS || task_bytes >= TASK_BYTES {
                self.spawn_validation(ctx, std::mem::take(&mut task_blocks), in_batches);
                task_bytes = 0;
            }
        }
        if !task_blocks.is_empty() {
            self.spawn_validation(ctx, task_blocks, in_batches);
        }
    }

    /// Starts a task that submits `blocks` after those of the previous task.
    fn spawn_validation(
        &mut self,
        ctx: &mut Context,
        blocks: Vec<PreparedBlock>,
        in_batches: bool,
    ) {
        let chain = ctx.chain.clone();
        let snapshots = Arc::clone(&self.snapshots);
        let (sent, blocks_sent) = oneshot::channel();
        let order = SubmitOrder { previous: self.blocks_sent.replace(blocks_sent), sent };
        ctx.tasks.spawn(validation::validate_blocks(chain, snapshots, blocks, in_batches, order));
    }
}

/// Whether our mempool may have the transactions of a missing block. If the block competes with one
/// of ours, its transactions have usually left the mempool.
fn is_near_tip(ctx: &Context, hash: &BlockHash) -> bool {
    let reader = ctx.chain.reader();
    let tip_height = reader.tip().height;
    ctx.mempool.digest() != EMPTY_MEMPOOL_DIGEST
        && reader.best_header().height.saturating_sub(tip_height) <= MAX_COMPACT_DISTANCE
        && reader.header_info(hash).is_some_and(|info| info.height > tip_height)
}

/// Whether congestion explains a timeout, which is then not the peer's fault.
fn is_link_busy(ctx: &Context, key: PeerKey) -> bool {
    let peer = ctx.peers.by_key(key).and_then(|id| ctx.peers.get(&id));
    peer.is_some_and(|peer| peer.activity.is_busy(ctx.now()))
}

fn send_request(ctx: &mut Context, peer: PeerKey, request: RequestId, envelope: Envelope) {
    match ctx.peers.by_key(peer) {
        Some(peer) => ctx.send_envelope(peer, envelope, Outgoing::Sync(request)),
        // The peer has disconnected. Sync drops its requests on `PeerGone`.
        None => log::debug!(?peer, "dropping request to a disconnected peer"),
    }
}

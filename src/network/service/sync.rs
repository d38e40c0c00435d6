//! Drives the chain sync state machine: performs its requests and validations.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::chain_snapshot::SnapshotSource;
use super::context::{Context, Effect, Outgoing};
use super::validation::{self, SubmitOrder};
use crate::network::peers::Misbehavior;
use crate::network::sync::{
    Action, ChainSnapshot, Event as SyncEvent, PeerKey, RequestFailure, RequestId, Sync,
};
use crate::primitives::BlockHash;
use crate::util::millis;
use crate::wire::{HeadersRequest, Request};

/// Owns the sync state machine and keeps it supplied with chain snapshots.
pub(super) struct SyncDriver {
    pub(super) machine: Sync,
    source: Arc<SnapshotSource>,
    /// Whether a snapshot is being taken.
    is_reading: bool,
    /// Whether the chain has changed since that snapshot was started.
    is_stale: bool,
    /// Resolves when the latest batch of blocks has been submitted, so that the next can follow.
    blocks_sent: Option<oneshot::Receiver<()>>,
    /// Our tip when we fell more than one block behind; `None` once we are synced.
    behind_since: Option<BlockHash>,
}

impl SyncDriver {
    /// `first` must be a snapshot taken from `source`.
    pub(super) fn new(first: ChainSnapshot, source: Arc<SnapshotSource>) -> Self {
        Self {
            machine: Sync::new(first),
            source,
            is_reading: false,
            is_stale: false,
            blocks_sent: None,
            behind_since: None,
        }
    }

    /// Whether we fell more than one block behind and have not caught up yet.
    pub(super) fn is_behind(&self) -> bool {
        self.behind_since.is_some()
    }

    /// Feeds an event to the state machine and performs its actions.
    pub(super) fn handle(&mut self, ctx: &mut Context, event: SyncEvent) {
        let actions = self.machine.handle(millis(ctx.now()), event);
        self.apply(ctx, actions);
    }

    /// Runs the state machine's timers.
    pub(super) fn tick(&mut self, ctx: &mut Context) {
        let actions = self.machine.tick(millis(ctx.now()));
        self.apply(ctx, actions);
    }

    /// Reports a failed request to the state machine.
    pub(super) fn on_request_failed(
        &mut self,
        ctx: &mut Context,
        request: RequestId,
        failure: RequestFailure,
    ) {
        self.handle(ctx, SyncEvent::RequestFailed { request, failure });
    }

    /// Takes a new chain snapshot in the background, at most one at a time.
    pub(super) fn refresh_snapshot(&mut self, ctx: &mut Context) {
        if !self.begin_reading() {
            return;
        }
        let (chain, snapshots) = (ctx.chain.clone(), Arc::clone(&self.source));
        ctx.tasks.spawn(validation::refresh(chain, snapshots));
    }

    /// Handles a snapshot requested by [`Self::refresh_snapshot`].
    pub(super) fn on_snapshot(&mut self, ctx: &mut Context, snapshot: ChainSnapshot) {
        self.is_reading = false;
        self.handle(ctx, SyncEvent::Facts(snapshot));
        if self.is_stale {
            self.refresh_snapshot(ctx);
        }
        ctx.emit(Effect::PublishStatus);
    }

    fn apply(&mut self, ctx: &mut Context, actions: Vec<Action>) {
        self.perform(ctx, actions);
        // The sync target depends on which tips peers have.
        let tips = self.machine.candidate_tips();
        if self.source.set_tips(tips) {
            self.refresh_snapshot(ctx);
        }
        let reader = ctx.chain.reader();
        if self.has_caught_up(|| reader.tip().hash) {
            ctx.emit(Effect::IbdFinished);
        }
    }

    fn perform(&mut self, ctx: &mut Context, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::RequestHeaders {
                    peer,
                    request,
                    locator,
                } => {
                    let message = Request::Headers(HeadersRequest {
                        locator,
                        stop: BlockHash::default(),
                    });
                    send_request(ctx, peer, request, message);
                }
                Action::RequestBlocks {
                    peer,
                    request,
                    hashes,
                } => send_request(ctx, peer, request, Request::Blocks(hashes)),
                Action::JudgeHeaders {
                    peer,
                    headers,
                    least: min_work,
                    weighing: presync,
                } => {
                    let (chain, snapshots) = (ctx.chain.clone(), Arc::clone(&self.source));
                    let call = validation::validate_headers(
                        chain, snapshots, peer, headers, min_work, presync,
                    );
                    ctx.tasks.spawn(call);
                }
                Action::JudgeBlocks { blocks, more } => {
                    let (chain, snapshots) = (ctx.chain.clone(), Arc::clone(&self.source));
                    let order = self.next_order();
                    let call = validation::validate_blocks(chain, snapshots, blocks, more, order);
                    ctx.tasks.spawn(call);
                }
                Action::Misbehaved {
                    peer,
                    fault: misbehavior,
                } => {
                    if let Some(peer) = ctx.peers.by_key_or_recent(peer) {
                        ctx.penalize(peer, Misbehavior::Sync(misbehavior));
                    }
                }
            }
        }
    }

    /// Whether IBD has ended since the last call, after advancing the tip. If the tip is unchanged,
    /// peers only claimed to be ahead and we missed nothing.
    fn has_caught_up(&mut self, tip: impl Fn() -> BlockHash) -> bool {
        match self.machine.blocks_behind() {
            0 => self.behind_since.take().is_some_and(|old| old != tip()),
            1 => false,
            _ => {
                self.behind_since.get_or_insert_with(tip);
                false
            }
        }
    }

    /// Returns the ordering token for the next batch of blocks.
    fn next_order(&mut self) -> SubmitOrder {
        let (sent, all_sent) = oneshot::channel();
        let before = self.blocks_sent.replace(all_sent);
        SubmitOrder { before, sent }
    }

    /// Returns whether to start a snapshot now. If one is in progress, another follows it.
    fn begin_reading(&mut self) -> bool {
        self.is_stale = self.is_reading;
        self.is_reading = true;
        !self.is_stale
    }
}

fn send_request(ctx: &mut Context, peer: PeerKey, request: RequestId, message: Request) {
    match ctx.peers.by_key(peer) {
        Some(peer) => ctx.send_request(peer, message, Outgoing::Sync(request)),
        // The peer has disconnected. Sync drops its requests on `PeerGone`.
        None => tracing::debug!(?peer, "dropping request to a disconnected peer"),
    }
}

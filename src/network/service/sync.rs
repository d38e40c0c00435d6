//! Carrying out what the sync machine decides.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::{
    Outgoing, Service,
    chain_snapshot::SnapshotSource,
    validation::{self, SubmitOrder},
};
use crate::{
    network::{
        peers::Misbehavior,
        sync::{Action, ChainSnapshot, Event, PeerKey, RequestFailure, RequestId, Sync},
    },
    primitives::{Block, BlockHash},
    wire::{HeadersRequest, Request},
};

/// The machine that decides what is asked for, and what the task needs to follow it.
pub(super) struct Syncing {
    pub(super) machine: Sync,
    /// Reads the chain for it.
    snapshot: Arc<SnapshotSource>,
    /// A reading is under way.
    is_reading: bool,
    /// The chain has changed since it began.
    is_stale: bool,
    /// Told when the chain has got the last blocks that the machine handed to it: those of the next call come behind them.
    blocks_sent: Option<oneshot::Receiver<()>>,
    /// Our tip when it was found that we are more than a block behind; none once we are there.
    behind_since: Option<BlockHash>,
}

impl Syncing {
    /// `first` is what `facts` has read.
    pub(super) fn new(first: ChainSnapshot, snapshot: Arc<SnapshotSource>) -> Self {
        Self {
            machine: Sync::new(first),
            snapshot,
            is_reading: false,
            is_stale: false,
            blocks_sent: None,
            behind_since: None,
        }
    }

    /// For a helper task that reads the chain.
    pub(super) fn snapshot(&self) -> Arc<SnapshotSource> {
        Arc::clone(&self.snapshot)
    }

    pub(super) fn is_initial_block_download(&self) -> bool {
        self.behind_since.is_some()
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

impl Service {
    /// Feeds an event to the state machine and performs its actions.
    pub(super) fn sync_event(&mut self, event: Event) {
        let actions = self.syncing.machine.handle(self.now(), event);
        self.follow_sync(actions);
    }

    /// Runs the state machine's timers.
    pub(super) fn sync_tick(&mut self) {
        let actions = self.syncing.machine.tick(self.now());
        self.follow_sync(actions);
    }

    fn follow_sync(&mut self, actions: Vec<Action>) {
        self.sync_actions(actions);
        // The sync target depends on which tips peers have.
        let tips = self.syncing.machine.candidate_tips();
        if self.syncing.snapshot.set_tips(tips) {
            self.refresh_snapshot();
        }
        let reader = self.chain.reader();
        if self.syncing.has_caught_up(|| reader.tip().hash) {
            self.missed.reset();
            // Our new tip was not announced block by block.
            self.tell_status();
        }
    }

    fn sync_actions(&mut self, actions: Vec<Action>) {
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
                    self.sync_request(peer, request, message);
                }
                Action::RequestBlocks {
                    peer,
                    request,
                    hashes,
                } => self.sync_request(peer, request, Request::Blocks(hashes)),
                Action::JudgeHeaders {
                    peer,
                    headers,
                    least: min_work,
                    weighing: presync,
                } => {
                    let (chain, snapshot) = (self.chain.clone(), self.syncing.snapshot());
                    let call = validation::validate_headers(
                        chain, snapshot, peer, headers, min_work, presync,
                    );
                    self.tasks.spawn(call);
                }
                Action::JudgeBlocks { blocks, more } => {
                    let (chain, snapshot) = (self.chain.clone(), self.syncing.snapshot());
                    let order = self.syncing.next_order();
                    let call = validation::validate_blocks(chain, snapshot, blocks, more, order);
                    self.tasks.spawn(call);
                }
                Action::Misbehaved {
                    peer,
                    fault: misbehavior,
                } => {
                    if let Some(peer) = self.peers.by_key_or_recent(peer) {
                        self.punish(peer, Misbehavior::Sync(misbehavior));
                    }
                }
            }
        }
    }

    fn sync_request(&mut self, peer: PeerKey, request: RequestId, message: Request) {
        match self.peers.by_key(peer) {
            Some(peer) => self.send_request(peer, message, Outgoing::Sync(request)),
            // The peer has disconnected. Sync drops its requests on `PeerGone`.
            None => tracing::debug!(?peer, "dropping request to a disconnected peer"),
        }
    }

    /// Takes a new chain snapshot in the background, at most one at a time.
    pub(super) fn refresh_snapshot(&mut self) {
        if !self.syncing.begin_reading() {
            return;
        }
        let (chain, snapshot) = (self.chain.clone(), self.syncing.snapshot());
        self.tasks.spawn(validation::refresh(chain, snapshot));
    }

    /// Handles a snapshot requested by [`Self::refresh_snapshot`].
    pub(super) fn on_snapshot(&mut self, snapshot: ChainSnapshot) {
        self.syncing.is_reading = false;
        self.sync_event(Event::Facts(snapshot));
        if self.syncing.is_stale {
            self.refresh_snapshot();
        }
        self.publish_status();
    }

    /// Reports a failed request to the state machine.
    pub(super) fn sync_failed(&mut self, request: RequestId, failure: RequestFailure) {
        self.sync_event(Event::RequestFailed { request, failure });
    }

    /// Announces a newly connected tip, unless it arrived by gossip or more blocks are being
    /// downloaded.
    ///
    /// Reads the chain directly, because sync's snapshot may be outdated and the last block of a
    /// burst must be announced. Unproven claims and withheld blocks do not suppress announcements.
    pub(super) fn announce(&mut self, hash: BlockHash, block: &Arc<Block>) {
        let reader = self.chain.reader();
        let (best, tip) = (reader.best_header().height, reader.tip());
        let behind = best.saturating_sub(tip.height) > 1 && self.syncing.machine.is_downloading();
        if behind || self.gossip.recent_blocks.contains(&hash) || tip.hash != hash {
            tracing::debug!(height = tip.height, best, "not announcing block");
            return;
        }
        self.publish_block(hash, Arc::clone(block));
    }
}

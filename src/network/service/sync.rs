//! Carrying out what the sync machine decides.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::{
    Outgoing, Service,
    calls::{self, Turn},
    facts::FactsSource,
};
use crate::{
    network::{
        peers::Fault,
        sync::{Action, Event, Facts, PeerKey, RequestFailure, RequestId, Sync},
    },
    primitives::{Block, BlockHash},
    wire::{HeadersRequest, Request},
};

/// The machine that decides what is asked for, and what the task needs to follow it.
pub(super) struct Syncing {
    pub(super) machine: Sync,
    /// Reads the chain for it.
    facts: Arc<FactsSource>,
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
    pub(super) fn new(first: Facts, facts: Arc<FactsSource>) -> Self {
        Self {
            machine: Sync::new(first),
            facts,
            is_reading: false,
            is_stale: false,
            blocks_sent: None,
            behind_since: None,
        }
    }

    /// For a helper task that reads the chain.
    pub(super) fn facts(&self) -> Arc<FactsSource> {
        Arc::clone(&self.facts)
    }

    pub(super) fn is_catching_up(&self) -> bool {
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
    fn next_turn(&mut self) -> Turn {
        let (sent, all_sent) = oneshot::channel();
        let before = self.blocks_sent.replace(all_sent);
        Turn { before, sent }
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
        let ends = self.syncing.machine.ends();
        if self.syncing.facts.set_ends(ends) {
            self.refresh_facts();
        }
        let reader = self.chain.reader();
        if self.syncing.has_caught_up(|| reader.tip().hash) {
            self.missed.begin();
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
                    least,
                    weighing,
                } => {
                    let (chain, facts) = (self.chain.clone(), self.syncing.facts());
                    let call = calls::judge_headers(chain, facts, peer, headers, least, weighing);
                    self.tasks.spawn(call);
                }
                Action::JudgeBlocks { blocks, more } => {
                    let (chain, facts) = (self.chain.clone(), self.syncing.facts());
                    let turn = self.syncing.next_turn();
                    let call = calls::judge_blocks(chain, facts, blocks, more, turn);
                    self.tasks.spawn(call);
                }
                Action::Misbehaved { peer, fault } => {
                    if let Some(peer) = self.peers.blamed(peer) {
                        self.punish(peer, Fault::Sync(fault));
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
    pub(super) fn refresh_facts(&mut self) {
        if !self.syncing.begin_reading() {
            return;
        }
        let (chain, facts) = (self.chain.clone(), self.syncing.facts());
        self.tasks.spawn(calls::refresh(chain, facts));
    }

    /// Handles a snapshot requested by [`Self::refresh_snapshot`].
    pub(super) fn on_facts(&mut self, facts: Facts) {
        self.syncing.is_reading = false;
        self.sync_event(Event::Facts(facts));
        if self.syncing.is_stale {
            self.refresh_facts();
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

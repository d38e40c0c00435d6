//! Stands in for the network service: executes sync actions, relays blocks and mines.

use std::sync::Arc;

use quarry_chain::PreparedBlock;
use quarry_core::consensus::min_relay_height;
use quarry_core::primitives::{Block, BlockHash, BlockHeader, Encode, Transaction, Work};

use super::host::{Host, peer_id};
use super::links::Message;
use super::plan::{Behaviour, SECOND};
use super::world::{SimEvent, World};
use crate::limits::MISSING_WINDOW;
use crate::sync::ranges::QUEUE_BYTES;
use crate::sync::{
    BlockValidationResult, BlocksResponse, CandidateTips, CheckedHeaders, Download, HeadersPresync,
    HeadersValidationResult, PeerKey, PresyncError, RangeResponse, RequestFailure, RequestId,
    SyncAction, SyncEvent, SyncMisbehavior, check_work,
};
use crate::testing::ms;
use crate::wire::limits::MAX_RANGE_INFLATED_BYTES;
use crate::{BanAction, Misbehavior};

/// Duration of a background validation task, in milliseconds.
const TASK_MILLIS: u64 = 5;
/// A host stops mining while it is more than this many blocks behind.
const MAX_MINING_LAG: u32 = 6;
/// The salt of every headers presync.
const SALT: [u8; 32] = [42; 32];

/// A background validation task.
pub(crate) enum Task {
    Headers {
        peer: PeerKey,
        headers: Vec<BlockHeader>,
        min_work: Work,
        presync: Option<Box<HeadersPresync>>,
    },
    Blocks(Vec<PreparedBlock>),
    /// A gossiped block that has been relayed and awaits validation.
    Gossip {
        peer: PeerKey,
        hash: BlockHash,
        is_full: bool,
    },
}

impl World {
    /// Feeds an event to the host's sync state machine and executes the resulting actions.
    pub(crate) fn sync_event(&mut self, host: usize, event: SyncEvent) {
        let time = self.hosts[host].uptime(self.now);
        if let SyncEvent::HeadersReceived { request, .. }
        | SyncEvent::RangeReceived { request, .. }
        | SyncEvent::BlocksReceived { request, .. }
        | SyncEvent::RequestFailed { request, .. } = &event
        {
            self.in_flight.remove(request);
            self.hosts[host].open_requests.remove(request);
        }
        let actions = self.hosts[host].sync.on_event(ms(time), event);
        self.execute_all(host, actions);
    }

    pub(crate) fn tick(&mut self, host: usize) {
        let time = self.hosts[host].uptime(self.now);
        if !self.is_scripted {
            self.report_traffic(host);
        }
        let actions = self.hosts[host].sync.on_tick(ms(time));
        self.execute_all(host, actions);
        self.record_beliefs(host);
        self.check_sizes(host);
        if host == 0 {
            self.check_convergence();
        }
    }

    pub(crate) fn execute_all(&mut self, host: usize, actions: Vec<SyncAction>) {
        for action in actions {
            self.execute(host, action);
        }
        let candidate_tips = self.hosts[host].sync.candidate_tips();
        if candidate_tips != self.hosts[host].candidate_tips {
            self.hosts[host].candidate_tips = candidate_tips;
            self.refresh_snapshot(host);
        }
        let behind = self.hosts[host].sync.blocks_behind();
        match behind {
            0 if self.hosts[host].syncing => {
                self.hosts[host].syncing = false;
                self.broadcast_status(host);
            }
            0 | 1 => {}
            _ => self.hosts[host].syncing = true,
        }
    }

    /// Records what sync tells the rest of the node.
    fn record_beliefs(&mut self, host: usize) {
        let Host { sync, peers, .. } = &self.hosts[host];
        let chains = sync.peer_chains(|_| true);
        let ends =
            [chains.download, chains.claim].map(|it| it.map(|it| (it.end.best_hash, it.height)));
        let of_peer =
            |key: &PeerKey| (sync.obstacle(*key).map(|it| it as u8), sync.presync_height(*key));
        let peers: Vec<_> = peers.keys().map(of_peer).collect();
        self.record_value((ends, chains.has_other_chain, sync.is_idle(), peers));
    }

    fn record_action(&mut self, host: usize, action: &SyncAction) {
        match action {
            SyncAction::RequestHeaders { peer, request, locator, with_blocks } => {
                self.record_value((1, host, peer, request, locator, with_blocks))
            }
            SyncAction::RequestBlocks { peer, request, hashes } => {
                self.record_value((2, host, peer, request, hashes))
            }
            SyncAction::ValidateHeaders { peer, headers, min_work, presync } => {
                let details = (headers.len(), min_work.to_be_bytes(), presync.is_some());
                self.record_value((3, host, peer, details));
            }
            SyncAction::ValidateBlocks(blocks) => {
                let hashes: Vec<_> = blocks.iter().map(PreparedBlock::hash).collect();
                self.record_value((4, host, hashes));
            }
            SyncAction::Misbehaved { peer, misbehavior } => {
                self.record_value((5, host, peer, *misbehavior as u8))
            }
        }
    }

    fn execute(&mut self, host: usize, action: SyncAction) {
        self.record_action(host, &action);
        match action {
            SyncAction::RequestHeaders { peer, request, locator, with_blocks } => {
                let message = Message::GetHeaders { request, locator, with_blocks };
                self.send_request(host, peer, request, 15, message)
            }
            SyncAction::RequestBlocks { peer, request, hashes } => {
                self.send_request(host, peer, request, 30, Message::GetBlocks { request, hashes })
            }
            SyncAction::ValidateHeaders { peer, headers, min_work, presync } => {
                self.spawn_task(host, Task::Headers { peer, headers, min_work, presync })
            }
            SyncAction::ValidateBlocks(blocks) => self.submit(host, blocks),
            SyncAction::Misbehaved { peer, misbehavior } => self.penalize(host, peer, misbehavior),
        }
    }

    /// Starts validating blocks, and checks the invariant that each follows its parent.
    fn submit(&mut self, host: usize, blocks: Vec<PreparedBlock>) {
        let Host { chain, validating, .. } = &mut self.hosts[host];
        for block in &blocks {
            let parent = &block.block().header.prev_block;
            let follows = chain.has_body(parent) || validating.iter().rev().any(|it| it == parent);
            assert!(follows, "block submitted before its parent");
            validating.push(block.hash());
        }
        self.report.max_validating = self.report.max_validating.max(validating.len());
        self.spawn_task(host, Task::Blocks(blocks));
    }

    fn spawn_task(&mut self, host: usize, task: Task) {
        let incarnation = self.hosts[host].incarnation;
        self.after(TASK_MILLIS, SimEvent::TaskDone(host, incarnation, task));
    }

    fn send_request(
        &mut self,
        host: usize,
        peer: PeerKey,
        request: RequestId,
        seconds: u64,
        message: Message,
    ) {
        let Some(link) = self.hosts[host].peers.get(&peer).copied() else {
            return;
        };
        if !self.is_scripted {
            self.open_request(host, link, request);
            self.send(host, link, message);
        } else if self.request_from_script(peer, request, message) {
            return;
        }
        let incarnation = self.hosts[host].incarnation;
        self.after(seconds * SECOND, SimEvent::RequestTimeout { host, incarnation, request });
    }

    fn refresh_snapshot(&mut self, host: usize) {
        if !self.hosts[host].snapshot_due {
            self.hosts[host].snapshot_due = true;
            let incarnation = self.hosts[host].incarnation;
            self.after(2, SimEvent::Snapshot(host, incarnation));
        }
    }

    /// Penalizes a peer, and checks the invariant that no honest peer is banned.
    fn penalize(&mut self, host: usize, peer: PeerKey, misbehavior: SyncMisbehavior) {
        if self.is_scripted {
            return self.misbehaviors.push((peer, misbehavior));
        }
        let Some(link) = self.hosts[host].peers.get(&peer).copied() else {
            return;
        };
        let other = self.links[link].other(host);
        self.record_trace(&[self.now, 5, host as u64, other as u64]);
        let time = self.hosts[host].uptime(self.now);
        let misbehavior = Misbehavior::Sync(misbehavior);
        let action = self.hosts[host].scores.punish(time, peer_id(other), misbehavior);
        if action == BanAction::Ban {
            let is_honest = self.hosts[other].is_honest();
            assert!(
                !is_honest,
                "host {host} bans honest host {other} for {misbehavior:?} at {}",
                self.now
            );
            self.report.bans += 1;
            self.hosts[host].banned.insert(other);
            self.close(link);
        }
    }

    /// Checks the invariant that the sync state stays within its bounds.
    fn check_sizes(&mut self, host: usize) {
        let sizes = self.hosts[host].sync.sizes();
        let peers = self.hosts[host].peers.len();
        assert!(sizes.peers <= peers, "sync knows {} of {peers} peers", sizes.peers);
        assert!(sizes.requests <= 10 * peers, "{sizes:?} with {peers} peers");
        assert!(sizes.wanted <= MISSING_WINDOW, "{sizes:?}");
        assert!(sizes.presync_bytes <= HeadersPresync::MAX_BYTES * peers, "{sizes:?}");
        assert!(sizes.range_bytes <= QUEUE_BYTES + MAX_RANGE_INFLATED_BYTES, "{sizes:?}");
        let report = &mut self.report;
        report.max_range_bytes = report.max_range_bytes.max(sizes.range_bytes);
        report.max_requests = report.max_requests.max(sizes.requests);
        report.max_held_bytes = report.max_held_bytes.max(sizes.held_bytes);
    }

    /// Completes a background validation task.
    pub(crate) fn complete_task(&mut self, host: usize, task: Task) {
        match task {
            Task::Headers { peer, headers, min_work, presync } => {
                self.validate_headers(host, peer, headers, min_work, presync)
            }
            Task::Blocks(blocks) => self.validate_blocks(host, &blocks),
            Task::Gossip { peer, hash, is_full } => self.validate_gossip(host, peer, hash, is_full),
        }
    }

    fn validate_headers(
        &mut self,
        host: usize,
        peer: PeerKey,
        headers: Vec<BlockHeader>,
        min_work: Work,
        presync: Option<Box<HeadersPresync>>,
    ) {
        let now = self.hosts[host].unix(self.now);
        let (mut result, mut last) = (HeadersValidationResult::Accepted, None);
        let mut next_presync = None;
        let invalid = &self.hosts[host].chain.invalid;
        let is_invalid =
            !invalid.is_empty() && headers.iter().any(|it| invalid.contains(&it.hash()));
        match self.check_headers_work(host, headers, min_work.max(self.minimum), presync, now) {
            _ if is_invalid => result = HeadersValidationResult::OnInvalid,
            Ok(CheckedHeaders { store, presync }) => {
                self.report.presyncs += u64::from(presync.is_some());
                let bytes = presync.as_ref().map_or(0, |it| it.bytes());
                self.report.max_presync_bytes = self.report.max_presync_bytes.max(bytes);
                next_presync = presync;
                for header in store {
                    let hash = header.hash();
                    let chain = &mut self.hosts[host].chain;
                    match chain.accept_header(&self.block_store, &hash, now) {
                        Ok(()) => last = Some(hash),
                        Err(error) => {
                            result = error;
                            break;
                        }
                    }
                }
            }
            Err(PresyncError::Unconnected) => result = HeadersValidationResult::Unconnected,
            Err(PresyncError::OtherChain | PresyncError::TooLong) => {
                result = HeadersValidationResult::OtherChain;
            }
            // Simulated headers can violate only the future timestamp rule.
            Err(PresyncError::Rule(_)) => result = HeadersValidationResult::Future,
        }
        let event = SyncEvent::HeadersValidated {
            peer,
            result,
            presync: next_presync,
            proven_chain: last.map(|hash| self.block_store.status(&hash)),
            snapshot: self.hosts[host].snapshot(&self.block_store, last),
        };
        self.sync_event(host, event);
    }

    fn check_headers_work(
        &self,
        host: usize,
        headers: Vec<BlockHeader>,
        min_work: Work,
        presync: Option<Box<HeadersPresync>>,
        now: u64,
    ) -> Result<CheckedHeaders, PresyncError> {
        if let Some(mut presync) = presync {
            let store = presync.process(&headers, now)?;
            let presync = Some(presync).filter(|presync| !presync.is_done());
            return Ok(CheckedHeaders { store, presync });
        }
        let chain = &self.hosts[host].chain;
        let known = headers.iter().take_while(|header| chain.has_header(&header.hash()));
        let known = known.count();
        let Some(first) = headers.get(known) else {
            return Ok(CheckedHeaders { store: headers, presync: None });
        };
        if !chain.has_header(&first.prev_block) {
            return Err(PresyncError::Unconnected);
        }
        let start = self.block_store.get(&first.prev_block).chain.clone();
        let new = headers[known..].to_vec();
        check_work(&self.block_store.spec, SALT, min_work, start, new, now)
    }

    fn validate_blocks(&mut self, host: usize, blocks: &[PreparedBlock]) {
        let now = self.hosts[host].unix(self.now);
        self.hosts[host].validating.drain(..blocks.len());
        let mut results = Vec::new();
        let before = self.hosts[host].chain.tip();
        for block in blocks {
            let hash = block.hash();
            let chain = &mut self.hosts[host].chain;
            let result = match block.block().transactions.is_empty() {
                true => chain.accept_body(&self.block_store, &hash, now),
                false => BlockValidationResult::Mutated,
            };
            results.push((hash, result));
            if result != BlockValidationResult::Accepted {
                break;
            }
        }
        let snapshot = self.hosts[host].snapshot(&self.block_store, None);
        self.sync_event(host, SyncEvent::BlocksValidated { results, snapshot });
        self.after_blocks(host, before);
    }

    /// If the tip changed, updates the sync state machine and announces the tip unless it was
    /// already gossiped.
    fn after_blocks(&mut self, host: usize, before: BlockHash) {
        let tip = self.hosts[host].chain.tip();
        if tip == before {
            return;
        }
        self.record_trace(&[self.now, 6, host as u64, u64::from(self.block_store.height(&tip))]);
        let mut fork_point = before;
        while !self.hosts[host].chain.is_active(&self.block_store, &fork_point) {
            fork_point = self.block_store.get(&fork_point).header.prev_block;
        }
        let depth = self.block_store.height(&before) - self.block_store.height(&fork_point);
        self.report.reorgs += u64::from(depth > 0);
        self.report.deepest_reorg = self.report.deepest_reorg.max(depth);
        self.refresh_snapshot(host);
        let snapshot =
            self.hosts[host].chain.snapshot(&self.block_store, &CandidateTips::default(), 0);
        let ahead = snapshot.best_header_height.saturating_sub(snapshot.tip_height) > 1;
        let gossiped = &self.hosts[host].gossiped;
        let was_gossiped = gossiped.contains(&(tip, true)) || gossiped.contains(&(tip, false));
        let behind = ahead && self.hosts[host].sync.is_downloading();
        if !behind && !was_gossiped {
            self.announce(host, tip, None);
        }
    }

    /// Gossips a block to all peers, skipping the link `except`.
    fn announce(&mut self, host: usize, hash: BlockHash, except: Option<usize>) {
        let behaviour = self.hosts[host].behaviour;
        if behaviour == Behaviour::Silent {
            return;
        }
        let is_full =
            self.block_store.is_gossiped_in_full(&hash) && behaviour != Behaviour::Withholds;
        self.hosts[host].gossiped.insert((hash, is_full));
        let links: Vec<usize> = self.hosts[host].peers.values().copied().collect();
        for link in links.into_iter().filter(|link| Some(*link) != except) {
            self.send(host, link, Message::Block { hash, is_full });
        }
    }

    /// Sends the host's status to all peers, which respond with theirs.
    pub(crate) fn broadcast_status(&mut self, host: usize) {
        let status = self.hosts[host].advertised_status(&self.block_store);
        let links: Vec<usize> = self.hosts[host].peers.values().copied().collect();
        for link in links {
            let is_response = false;
            self.send(host, link, Message::Status { status, is_response });
        }
    }

    /// Mines a block, unless the host is down or knows that it is behind. Returns whether it mined.
    pub(crate) fn mine(&mut self, host: usize) -> bool {
        let miner = &self.hosts[host];
        if !miner.up || miner.sync.blocks_behind() > MAX_MINING_LAG {
            return false;
        }
        let (tip, now) = (miner.chain.tip(), miner.unix(self.now));
        let salt = self.rng.next();
        let bytes = match salt % 10 {
            0 => 300 + salt / 10 % 300_000,
            _ => 300 + salt / 10 % 20_000,
        };
        let hash = self.block_store.mine(&tip, now, salt, bytes);
        self.record_trace(&[self.now, 7, host as u64]);
        self.report.blocks += 1;
        self.hosts[host].chain.accept_body(&self.block_store, &hash, now);
        self.after_blocks(host, tip);
        true
    }

    /// Handles a message from a peer.
    pub(crate) fn receive(&mut self, host: usize, peer: PeerKey, link: usize, message: Message) {
        match message {
            Message::Status { status, is_response } => {
                if !is_response {
                    let status = self.hosts[host].advertised_status(&self.block_store);
                    let is_response = true;
                    self.send(host, link, Message::Status { status, is_response });
                }
                if self.hosts[host].chain.has_header(&status.best_hash) {
                    let status = self.block_store.status(&status.best_hash);
                    self.sync_event(host, SyncEvent::PeerHas { peer, status });
                }
                self.sync_event(host, SyncEvent::PeerStatus { peer, status });
            }
            Message::Block { hash, is_full } => {
                self.on_gossiped_block(host, peer, link, hash, is_full)
            }
            Message::GetHeaders { .. } | Message::GetBlocks { .. } => {
                if let Some(response) = self.respond(host, message) {
                    self.send(host, link, response);
                }
            }
            Message::RateLimited(request) => {
                let failure = RequestFailure::RateLimited;
                self.sync_event(host, SyncEvent::RequestFailed { request, failure });
            }
            Message::Headers { request, headers } => {
                self.sync_event(host, SyncEvent::HeadersReceived { request, headers });
            }
            Message::Range { request, hashes, has_more, mutated } => {
                self.report.range_blocks += hashes.len();
                let blocks = self.downloads(&hashes, mutated);
                let cost = blocks.iter().map(|download| download.bytes).sum();
                let response = RangeResponse { blocks, has_more, cost };
                self.sync_event(host, SyncEvent::RangeReceived { request, response });
            }
            Message::Blocks { request, hashes, mutated } => {
                let blocks = self.downloads(&hashes, mutated);
                let response = BlocksResponse { blocks, ..BlocksResponse::default() };
                self.sync_event(host, SyncEvent::BlocksReceived { request, response });
            }
        }
    }

    /// The blocks of a response, as the node decodes them.
    fn downloads(&self, hashes: &[BlockHash], mutated: bool) -> Vec<Download> {
        let block = |hash: &BlockHash| Block {
            header: self.block_store.get(hash).header,
            transactions: if mutated { vec![placeholder_transaction()] } else { Vec::new() },
        };
        let download = |block: Block| Download {
            bytes: block.encoded_len(),
            block: PreparedBlock::received(Arc::new(block)),
        };
        hashes.iter().map(block).map(download).collect()
    }

    /// Handles a gossiped block: relays it once its header is valid, then validates it.
    fn on_gossiped_block(
        &mut self,
        host: usize,
        peer: PeerKey,
        link: usize,
        hash: BlockHash,
        is_full: bool,
    ) {
        if !self.hosts[host].gossiped.insert((hash, is_full)) {
            return;
        }
        let header = self.block_store.get(&hash).header;
        let receiver = &self.hosts[host];
        let limit = receiver.unix(self.now) + u64::from(self.block_store.spec.max_future_drift);
        if u64::from(header.time) > limit {
            return;
        }
        if !receiver.chain.has_header(&header.prev_block) {
            self.sync_event(host, SyncEvent::UnknownParent { peer });
            return;
        }
        let tip = self.block_store.height(&receiver.chain.tip());
        let oldest = receiver.chain.active_at(min_relay_height(tip));
        if self.block_store.work(&header.prev_block) < self.block_store.work(&oldest) {
            return;
        }
        if is_full {
            self.announce(host, hash, Some(link));
        } else {
            let links: Vec<usize> = receiver.peers.values().copied().collect();
            for other in links.into_iter().filter(|other| *other != link) {
                self.send(host, other, Message::Block { hash, is_full });
            }
        }
        self.spawn_task(host, Task::Gossip { peer, hash, is_full });
    }

    pub(crate) fn validate_gossip(
        &mut self,
        host: usize,
        peer: PeerKey,
        hash: BlockHash,
        is_full: bool,
    ) {
        let now = self.hosts[host].unix(self.now);
        let before = self.hosts[host].chain.tip();
        let chain = &mut self.hosts[host].chain;
        let is_accepted = match is_full {
            true => {
                chain.accept_body(&self.block_store, &hash, now) == BlockValidationResult::Accepted
            }
            false => chain.accept_header(&self.block_store, &hash, now).is_ok(),
        };
        let last = is_accepted.then_some(hash);
        if is_accepted && self.hosts[host].peers.contains_key(&peer) {
            let status = self.block_store.status(&hash);
            self.sync_event(host, SyncEvent::PeerHas { peer, status });
        }
        let snapshot = self.hosts[host].snapshot(&self.block_store, last);
        self.sync_event(host, SyncEvent::Snapshot(snapshot));
        self.after_blocks(host, before);
    }
}

/// Returns a placeholder transaction that marks a block body as mutated.
fn placeholder_transaction() -> Transaction {
    Transaction { version: 1, inputs: Vec::new(), outputs: Vec::new(), lock_time: 0 }
}

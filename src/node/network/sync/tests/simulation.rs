//! Runs a [`Sync`] with a minimal chain against simulated peers. Times are milliseconds.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::Arc;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Block, BlockHash, BlockHeader, Work};

use super::node::{NOW, Node, branch, flat};
use super::peer::{Behavior, SimPeer};
use crate::network::sync::{
    BlockValidationResult, BlocksResponse, CandidateTips, CheckedHeaders, HeadersPresync,
    HeadersValidationResult, PeerKey, PeerStatus, PresyncError, Reconstructing, RequestFailure,
    RequestId, Sync, SyncAction, SyncEvent, SyncMisbehavior, check_work,
};
use crate::network::testing::ms;

/// The node under test, its peers and the event queue.
pub(super) struct Simulation {
    node: Node,
    pub(super) sync: Sync,
    pub(super) peers: BTreeMap<PeerKey, SimPeer>,
    pub(super) now: u64,
    pending: BTreeMap<(u64, u64), SyncEvent>,
    sequence: u64,
    pub(super) misbehaviors: Vec<(PeerKey, SyncMisbehavior)>,
    /// Number of blocks requested, per peer.
    pub(super) requested: BTreeMap<PeerKey, usize>,
    pub(super) in_flight: HashMap<RequestId, PeerKey>,
    pub(super) peak_in_flight: usize,
    /// Number of blocks under validation.
    validating: usize,
    pub(super) peak_validating: usize,
    /// Whether a block has failed validation and sync has not been notified yet.
    failed: bool,
    /// Block counts of the validation calls in flight.
    validation_batches: VecDeque<usize>,
    /// The candidate tips used for snapshots.
    tips: CandidateTips,
    invalid_bodies: HashSet<BlockHash>,
    /// Minimum chain work.
    pub(super) minimum: Work,
    /// Peak memory use of a presync, in bytes.
    pub(super) peak_presync_bytes: usize,
}

impl Simulation {
    pub(super) fn new() -> Self {
        Self::with_spec(flat())
    }

    pub(super) fn with_spec(spec: ChainSpec) -> Self {
        let mut node = Node::new(spec);
        let sync = Sync::new(node.snapshot(&CandidateTips::default()));
        Self {
            node,
            sync,
            peers: BTreeMap::new(),
            now: 0,
            pending: BTreeMap::new(),
            sequence: 0,
            misbehaviors: Vec::new(),
            requested: BTreeMap::new(),
            in_flight: HashMap::new(),
            peak_in_flight: 0,
            validating: 0,
            peak_validating: 0,
            failed: false,
            validation_batches: VecDeque::new(),
            tips: CandidateTips::default(),
            invalid_bodies: HashSet::new(),
            minimum: Work::ZERO,
            peak_presync_bytes: 0,
        }
    }

    pub(super) fn header_count(&self) -> usize {
        self.node.header_count()
    }

    pub(super) fn genesis(&self) -> BlockHash {
        self.node.genesis
    }

    pub(super) fn tip(&self) -> (u32, BlockHash) {
        let tip = self.node.tip;
        (self.node.height(&tip).unwrap_or_default(), tip)
    }

    /// Adds blocks directly to the node's chain.
    pub(super) fn own(&mut self, chain: &[BlockHeader]) {
        for header in chain {
            assert!(self.node.add(header));
            self.node.take(header.hash());
        }
        let snapshot = self.node.snapshot(&self.tips);
        self.event(SyncEvent::Snapshot(snapshot));
    }

    /// Makes this block fail validation when it is downloaded.
    pub(super) fn make_invalid(&mut self, hash: BlockHash) {
        self.invalid_bodies.insert(hash);
    }

    /// Simulates `invalidateblock`.
    pub(super) fn invalidate(&mut self, hash: BlockHash) {
        self.node.invalidate(hash);
        self.sync
            .on_validity_changed(|hash| self.node.is_invalid(hash));
        let snapshot = self.node.snapshot(&self.tips);
        self.event(SyncEvent::Snapshot(snapshot));
    }

    /// Simulates `reconsiderblock` for all invalid blocks.
    pub(super) fn reconsider(&mut self) {
        self.invalid_bodies.clear();
        self.node.reconsider();
        self.sync.on_validity_changed(|_| false);
        let snapshot = self.node.snapshot(&self.tips);
        self.event(SyncEvent::Snapshot(snapshot));
    }

    pub(super) fn connect(
        &mut self,
        key: u64,
        chain: Vec<BlockHeader>,
        behavior: Behavior,
    ) -> PeerKey {
        let key = PeerKey(key);
        let peer = SimPeer {
            chain,
            behavior,
            delay: 50,
            max: usize::MAX,
            responses: 0,
            headers_sent: 0,
            heights: HashMap::new(),
        };
        let status = peer.status(&self.node.spec);
        self.peers.insert(key, peer);
        self.event(SyncEvent::PeerStatus { peer: key, status });
        key
    }

    /// Replaces a peer's chain, and delivers its new status.
    pub(super) fn set_chain(&mut self, peer: PeerKey, chain: &[BlockHeader]) {
        let sender = self.peers.get_mut(&peer).unwrap();
        sender.chain = chain.to_vec();
        sender.heights.clear();
        let status = sender.status(&self.node.spec);
        self.event(SyncEvent::PeerStatus { peer, status });
    }

    /// Stores a header that a peer has gossiped.
    pub(super) fn relay_header(&mut self, peer: PeerKey, header: &BlockHeader) {
        assert!(self.node.add(header));
        let status = self.node.status_at(header.hash());
        self.event(SyncEvent::PeerHas { peer, status });
    }

    pub(super) fn set_reconstructions(&mut self, list: Vec<Reconstructing>) {
        let actions = self.sync.set_reconstructions(ms(self.now), list);
        self.act(actions);
    }

    pub(super) fn disconnect(&mut self, key: PeerKey) {
        self.peers.remove(&key);
        self.in_flight.retain(|_, peer| *peer != key);
        self.event(SyncEvent::PeerGone { peer: key });
    }

    pub(super) fn event(&mut self, event: SyncEvent) {
        let actions = self.sync.on_event(ms(self.now), event);
        self.act(actions);
        self.refresh_tips();
    }

    fn refresh_tips(&mut self) {
        if self.sync.candidate_tips() != self.tips {
            self.tips = self.sync.candidate_tips();
            let snapshot = self.node.snapshot(&self.tips);
            self.later(5, SyncEvent::Snapshot(snapshot));
        }
    }

    /// Runs until `until` (milliseconds).
    pub(super) fn run(&mut self, until: u64) {
        while self.now < until {
            self.now += 10;
            while let Some(entry) = self.pending.first_entry() {
                if entry.key().0 > self.now {
                    break;
                }
                let event = entry.remove();
                if let SyncEvent::HeadersReceived { request, .. }
                | SyncEvent::BlocksReceived { request, .. }
                | SyncEvent::RequestFailed { request, .. } = &event
                    && self.in_flight.remove(request).is_none()
                {
                    continue; // its peer is gone
                }
                let event = self.complete(event);
                self.event(event);
            }
            if self.now.is_multiple_of(100) {
                let actions = self.sync.on_tick(ms(self.now));
                self.act(actions);
                self.refresh_tips();
            }
        }
    }

    fn later(&mut self, delay: u64, event: SyncEvent) {
        self.sequence += 1;
        self.pending
            .insert((self.now + delay, self.sequence), event);
    }

    /// Refreshes an event's snapshot, which is taken when validation ends, not when it starts.
    fn complete(&mut self, event: SyncEvent) -> SyncEvent {
        match event {
            SyncEvent::HeadersValidated {
                peer,
                result,
                presync,
                has,
                ..
            } => {
                self.tips
                    .had
                    .extend(has.iter().map(|status: &PeerStatus| status.best_hash));
                SyncEvent::HeadersValidated {
                    peer,
                    result,
                    presync,
                    has,
                    snapshot: self.node.snapshot(&self.tips),
                }
            }
            SyncEvent::BlocksValidated { results, .. } => {
                let failed = |(_, result): &(BlockHash, BlockValidationResult)| {
                    *result != BlockValidationResult::Accepted
                };
                if results.iter().any(failed) {
                    self.failed = false;
                }
                self.validating -= self.validation_batches.pop_front().unwrap();
                SyncEvent::BlocksValidated {
                    results,
                    snapshot: self.node.snapshot(&self.tips),
                }
            }
            SyncEvent::Snapshot(_) => SyncEvent::Snapshot(self.node.snapshot(&self.tips)),
            other => other,
        }
    }

    fn act(&mut self, actions: Vec<SyncAction>) {
        for action in actions {
            match action {
                SyncAction::RequestHeaders {
                    peer,
                    request,
                    locator,
                } => self.respond_headers(peer, request, &locator),
                SyncAction::RequestBlocks {
                    peer,
                    request,
                    hashes,
                } => self.respond_blocks(peer, request, &hashes),
                SyncAction::ValidateHeaders {
                    peer,
                    headers,
                    min_work,
                    presync,
                } => self.validate_headers(peer, headers, min_work, presync),
                SyncAction::ValidateBlocks { blocks, .. } => self.validate_blocks(&blocks),
                SyncAction::Misbehaved { peer, misbehavior } => {
                    self.misbehaviors.push((peer, misbehavior))
                }
            }
        }
    }

    fn validate_headers(
        &mut self,
        peer: PeerKey,
        headers: Vec<BlockHeader>,
        min_work: Work,
        presync: Option<Box<HeadersPresync>>,
    ) {
        let (result, presync, has) = match self.check_headers_work(headers, min_work, presync) {
            Ok(CheckedHeaders { store, presync }) => {
                let held = presync.as_ref().map_or(0, |presync| presync.bytes());
                self.peak_presync_bytes = self.peak_presync_bytes.max(held);
                for header in &store {
                    assert!(self.node.add(header));
                }
                let has = store.last().map(|last| self.node.status_at(last.hash()));
                (HeadersValidationResult::Accepted, presync, has)
            }
            Err(result) => (result, None, None),
        };
        let snapshot = self.node.snapshot(&self.tips);
        self.later(
            5,
            SyncEvent::HeadersValidated {
                peer,
                result,
                presync,
                has,
                snapshot,
            },
        );
    }

    fn check_headers_work(
        &self,
        mut headers: Vec<BlockHeader>,
        min_work: Work,
        presync: Option<Box<HeadersPresync>>,
    ) -> Result<CheckedHeaders, HeadersValidationResult> {
        let invalid = &self.node.invalid;
        if headers.iter().any(|h| invalid.contains(&h.hash())) {
            return Err(HeadersValidationResult::OnInvalid);
        }
        let result = |error| match error {
            PresyncError::Unconnected => HeadersValidationResult::Unconnected,
            PresyncError::OtherChain | PresyncError::TooLong => HeadersValidationResult::OtherChain,
            PresyncError::Rule(_) => HeadersValidationResult::Invalid,
        };
        if let Some(mut presync) = presync {
            let store = presync.process(&headers, NOW).map_err(result)?;
            let presync = Some(presync).filter(|presync| !presync.is_done());
            return Ok(CheckedHeaders { store, presync });
        }
        let known = |header: &&BlockHeader| self.node.height(&header.hash()).is_some();
        let known = headers.iter().take_while(known).count();
        if known == headers.len() {
            return Ok(CheckedHeaders {
                store: headers,
                presync: None,
            });
        }
        let new = headers.split_off(known);
        let start = self.node.chain_of(&new[0].prev_block);
        let start = start.ok_or(HeadersValidationResult::Unconnected)?.clone();
        let min_work = min_work.max(self.minimum);
        check_work(&self.node.spec, [7; 32], min_work, start, new, NOW).map_err(result)
    }

    fn start(&mut self, peer: PeerKey, request: RequestId) -> Option<(Behavior, u64, u64)> {
        self.in_flight.insert(request, peer);
        self.peak_in_flight = self.peak_in_flight.max(self.in_flight.len());
        let peer = self.peers.get_mut(&peer)?;
        peer.responses += 1;
        Some((peer.behavior, peer.delay, peer.responses))
    }

    fn respond_headers(&mut self, peer: PeerKey, request: RequestId, locator: &[BlockHash]) {
        assert!(locator.len() <= 64);
        let Some((behavior, delay, count)) = self.start(peer, request) else {
            return;
        };
        match behavior {
            Behavior::Silent => self.fail(15_000, request, RequestFailure::Timeout),
            Behavior::RateLimits if count.is_multiple_of(2) => {
                self.fail(delay, request, RequestFailure::RateLimited);
            }
            _ => {
                let spec = Arc::clone(&self.node.spec);
                let peer = self.peers.get_mut(&peer).unwrap();
                let headers = peer.headers_after(&spec, locator);
                self.later(delay, SyncEvent::HeadersReceived { request, headers });
            }
        }
    }

    fn respond_blocks(&mut self, peer: PeerKey, request: RequestId, hashes: &[BlockHash]) {
        assert!((1..=256).contains(&hashes.len()));
        *self.requested.entry(peer).or_default() += hashes.len();
        let Some((behavior, delay, count)) = self.start(peer, request) else {
            return;
        };
        match behavior {
            Behavior::Silent | Behavior::WithholdsBlocks => {
                self.fail(30_000, request, RequestFailure::Timeout);
                return;
            }
            Behavior::RateLimits if count.is_multiple_of(2) => {
                self.fail(delay, request, RequestFailure::RateLimited);
                return;
            }
            _ => {}
        }
        let sim = &self.peers[&peer];
        let mut headers: Vec<BlockHeader> = sim
            .chain
            .iter()
            .filter(|_| behavior != Behavior::SendsNoBlocks)
            .filter(|header| hashes.contains(&header.hash()))
            .skip(usize::from(behavior == Behavior::SkipsFirstBlock))
            .take(sim.max)
            .copied()
            .collect();
        if behavior == Behavior::Unsolicited {
            headers.extend(branch(&[], 666, 1));
        }
        let blocks = headers
            .into_iter()
            .map(|header| {
                let mut transactions = Vec::new();
                if behavior == Behavior::Mutates {
                    transactions.push(quarry_core::primitives::Transaction {
                        version: 1,
                        inputs: Vec::new(),
                        outputs: Vec::new(),
                        lock_time: 0,
                    });
                }
                Arc::new(Block {
                    header,
                    transactions,
                })
            })
            .collect();
        let response = BlocksResponse::unprepared(blocks);
        self.later(delay, SyncEvent::BlocksReceived { request, response });
    }

    fn fail(&mut self, delay: u64, request: RequestId, failure: RequestFailure) {
        self.later(delay, SyncEvent::RequestFailed { request, failure });
    }

    /// Asserts that each block is submitted after its parent, unless the parent has just failed.
    fn validate_blocks(&mut self, blocks: &[Arc<Block>]) {
        self.validating += blocks.len();
        self.validation_batches.push_back(blocks.len());
        self.peak_validating = self.peak_validating.max(self.validating);
        let mut results = Vec::new();
        for block in blocks {
            let hash = block.header.hash();
            let parent = block.header.prev_block;
            let follows = parent == self.node.genesis || self.node.bodies.contains(&parent);
            assert!(follows || self.failed, "block submitted before its parent");
            let result = if !follows {
                BlockValidationResult::UnknownParent
            } else if !block.transactions.is_empty() {
                BlockValidationResult::Mutated
            } else if self.invalid_bodies.contains(&hash) {
                self.node.invalid.insert(hash);
                BlockValidationResult::Invalid
            } else {
                self.node.take(hash);
                BlockValidationResult::Accepted
            };
            results.push((hash, result));
            if result != BlockValidationResult::Accepted {
                self.failed = true;
                if result == BlockValidationResult::Invalid {
                    // The chain falls back to the best header that is not invalid.
                    self.node.best = parent;
                }
                break;
            }
        }
        let snapshot = self.node.snapshot(&self.tips);
        self.later(5, SyncEvent::BlocksValidated { results, snapshot });
    }
}

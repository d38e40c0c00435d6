//! A simulated host: Quarry's sync state machine and peer scoring, with a thin driver in place of
//! the libp2p swarm.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use libp2p::PeerId;
use quarry_core::primitives::{BlockHash, Work};

use super::super::headers::work;
use super::chain::{BlockStore, Chain};
use super::plan::Behaviour;
use super::traffic::OpenRequest;
use crate::Scores;
use crate::sync::{CandidateTips, ChainSnapshot, PeerKey, PeerStatus, RequestId, Sync, SyncEvent};

/// Unix time at the start of every simulation.
const EPOCH: u64 = 1_700_000_000;

pub(crate) struct Host {
    pub number: usize,
    pub behaviour: Behaviour,
    pub share: u64,
    /// Offset of the host's clock, in seconds.
    pub(crate) clock_error: i64,
    pub up: bool,
    /// Incremented on every crash and start, so that events scheduled before a crash are discarded.
    pub(crate) incarnation: u64,
    started: u64,
    pub chain: Chain,
    pub sync: Sync,
    stamp: u64,
    pub(crate) candidate_tips: CandidateTips,
    /// The link index of each connected peer.
    pub peers: BTreeMap<PeerKey, usize>,
    /// Blocks sent or received by gossip, and whether in full.
    pub gossiped: HashSet<(BlockHash, bool)>,
    pub(crate) snapshot_due: bool,
    pub syncing: bool,
    pub scores: Scores,
    pub banned: BTreeSet<usize>,
    /// The blocks that sync has submitted, and whose validation has not ended.
    pub validating: Vec<BlockHash>,
    /// The tips of a flooding host's fabricated branches.
    pub(crate) fake_tips: Vec<BlockHash>,
    pub floods: usize,
    /// The requests that the host has received, and the headers that it has sent in response.
    pub requests: u64,
    pub(crate) headers_sent: usize,
    /// Maximum blocks per response.
    pub max_blocks: usize,
    /// Whether the host sends ranges. A basic peer does not.
    pub(crate) sends_ranges: bool,
    /// The response time of a scripted peer.
    pub delay: u64,
    pub(crate) open_requests: BTreeMap<RequestId, OpenRequest>,
    /// The bytes of the messages that have been delivered to the host.
    pub received: u64,
}

impl Host {
    pub(crate) fn new(
        number: usize,
        behaviour: Behaviour,
        share: u64,
        block_store: &BlockStore,
        chain: Chain,
    ) -> Self {
        Self {
            number,
            behaviour,
            share,
            clock_error: 0,
            up: true,
            incarnation: 0,
            started: 0,
            sync: Sync::new(chain.snapshot(block_store, &CandidateTips::default(), 0)),
            chain,
            stamp: 0,
            candidate_tips: CandidateTips::default(),
            peers: BTreeMap::new(),
            gossiped: HashSet::new(),
            snapshot_due: false,
            syncing: false,
            scores: Scores::default(),
            banned: BTreeSet::new(),
            fake_tips: Vec::new(),
            floods: 0,
            validating: Vec::new(),
            requests: 0,
            headers_sent: 0,
            max_blocks: usize::MAX,
            sends_ranges: number % 5 != 4,
            delay: 50,
            open_requests: BTreeMap::new(),
            received: 0,
        }
    }

    pub(crate) fn is_honest(&self) -> bool {
        self.behaviour == Behaviour::Honest
    }

    /// Crashes the host. Unless `keeps_disk` is set, its chain is lost too.
    pub(crate) fn crash(&mut self, block_store: &BlockStore, keeps_disk: bool) {
        self.up = false;
        self.incarnation += 1;
        self.peers.clear();
        if !keeps_disk {
            self.chain = Chain::new(block_store.genesis);
        }
    }

    pub(crate) fn start(&mut self, block_store: &BlockStore, now: u64) {
        self.up = true;
        self.incarnation += 1;
        self.started = now;
        self.stamp = 0;
        self.candidate_tips = CandidateTips::default();
        self.gossiped.clear();
        self.validating.clear();
        self.open_requests.clear();
        self.snapshot_due = false;
        self.syncing = false;
        self.scores = Scores::default();
        self.banned.clear();
        self.sync = Sync::new(self.chain.snapshot(block_store, &CandidateTips::default(), 0));
    }

    /// Returns the host's uptime in milliseconds.
    pub(crate) fn uptime(&self, now: u64) -> u64 {
        now - self.started
    }

    /// Returns the host's wall clock, as Unix time.
    pub(crate) fn unix(&self, now: u64) -> u64 {
        (EPOCH + now / 1_000).saturating_add_signed(self.clock_error)
    }

    /// Takes a chain snapshot for the sync state machine. `peer_tip` is a tip that a peer has just
    /// proved to have.
    pub(crate) fn snapshot(
        &mut self,
        block_store: &BlockStore,
        peer_tip: Option<BlockHash>,
    ) -> ChainSnapshot {
        self.stamp += 1;
        self.candidate_tips.peer_tips.extend(peer_tip);
        self.chain.snapshot(block_store, &self.candidate_tips, self.stamp)
    }

    pub(crate) fn snapshot_event(&mut self, block_store: &BlockStore) -> SyncEvent {
        SyncEvent::Snapshot(self.snapshot(block_store, None))
    }

    /// Returns the status that the host advertises, which a malicious host may inflate.
    pub(crate) fn advertised_status(&self, block_store: &BlockStore) -> PeerStatus {
        let actual = block_store.status(&self.chain.tip());
        match self.behaviour {
            Behaviour::InflatesWork | Behaviour::Floods => PeerStatus {
                best_hash: BlockHash::from_bytes([self.number as u8; 32]),
                best_height: actual.best_height + 3_000,
                work: actual.work.checked_add(actual.work).unwrap_or(Work::ZERO),
            },
            Behaviour::Claims(blocks) => PeerStatus { work: work(blocks), ..actual },
            Behaviour::Branches => PeerStatus {
                best_hash: BlockHash::from_bytes([0xbb; 32]),
                best_height: 1_000_000,
                work: work(1 << 60),
            },
            _ => actual,
        }
    }
}

/// Returns the peer ID under which a host is scored.
pub(super) fn peer_id(host: usize) -> PeerId {
    // The multihash encoding of an Ed25519 public key. A peer ID need not hold a valid curve point.
    let mut bytes = [&[0x00, 0x24, 0x08, 0x01, 0x12, 0x20][..], &[0; 32]].concat();
    bytes[6..14].copy_from_slice(&(host as u64).to_le_bytes());
    PeerId::from_bytes(&bytes).expect("the bytes encode a peer ID")
}

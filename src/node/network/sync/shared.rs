//! What header sync and block download share: the peers, the chain snapshot and the requests.

use std::collections::BTreeMap;
use std::time::Duration;

use quarry_core::util::TokenBucket;

use super::blocks::BlockPeer;
use super::claim::Claim;
use super::headers::HeaderPeer;
use super::timeouts::stall_timeout;
use super::types::{ChainSnapshot, PeerKey, PeerStatus, RequestId, SyncAction, SyncMisbehavior};
use crate::network::limits::chain_quota;

/// Safety bound on requests in flight, far above what the download windows allow.
const MAX_REQUESTS: usize = 512;

#[derive(Debug)]
pub(super) struct Peer {
    pub(super) claim: Claim,
    /// Consecutive stalls and failures.
    pub(super) stalls: u32,
    /// No request is sent before this time.
    pub(super) paused_until: Duration,
    /// Limits our downloads to 80% of the peer's serving quota.
    pub(super) quota: TokenBucket,
    pub(super) headers: HeaderPeer,
    pub(super) blocks: BlockPeer,
}

impl Peer {
    pub(super) fn new(status: PeerStatus) -> Self {
        Self {
            claim: Claim::new(status),
            stalls: 0,
            paused_until: Duration::ZERO,
            quota: chain_quota().with_margin(),
            headers: HeaderPeer::default(),
            blocks: BlockPeer::new(),
        }
    }

    /// Records a stall or failure and pauses requests to the peer.
    pub(super) fn back_off(&mut self, now: Duration) {
        self.paused_until = self.paused_until.max(now + stall_timeout(self.stalls));
        self.stalls = self.stalls.saturating_add(1);
    }
}

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) snapshot: ChainSnapshot,
    pub(super) peers: BTreeMap<PeerKey, Peer>,
    /// The requests in flight, of both kinds.
    pub(super) requests: BTreeMap<RequestId, PeerKey>,
    pub(super) last_request: u64,
    /// The time of the latest event or tick.
    pub(super) now: Duration,
    /// The actions that it has caused.
    pub(super) actions: Vec<SyncAction>,
}

impl Shared {
    /// Changes a peer's state, unless the peer is gone.
    pub(super) fn with_peer(&mut self, key: PeerKey, change: impl FnOnce(&mut Peer)) {
        self.peers.entry(key).and_modify(change);
    }

    pub(super) fn may_request(&self) -> bool {
        self.requests.len() < MAX_REQUESTS
    }

    pub(super) fn request_id(&mut self) -> RequestId {
        self.last_request += 1;
        RequestId(self.last_request)
    }

    pub(super) fn penalize(&mut self, peer: PeerKey, misbehavior: SyncMisbehavior) {
        self.actions
            .push(SyncAction::Misbehaved { peer, misbehavior });
    }
}

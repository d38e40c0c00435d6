//! Block download: assigns missing blocks to peers and handles responses and validation results.

use std::collections::HashSet;
use std::time::Duration;

use quarry_core::primitives::BlockHash;

use super::downloads::{BlockSource, BlocksResponse};
use super::machine::Sync;
use super::peer::{NextHeaders, Peer};
use super::types::{BlockValidationResult, PeerKey, SyncAction, SyncMisbehavior};
use crate::network::limits::{STALL_TIMEOUT, blocks_request_cost};
use crate::wire::limits::{BLOCKS_SOFT_LIMIT, MAX_BLOCKS};

/// Maximum block requests in flight per peer: one being served and one in transit.
const MAX_REQUESTS_PER_PEER: usize = 2;
/// Interval at which another of several equal peers is preferred. An idle TCP connection
/// underestimates the delay of a full link, so changing more often causes needless retransmissions.
const TURN: Duration = Duration::from_secs(30);
/// Throughput that is expected of a peer whose progress does not count, in bytes per ms (4 Mbit/s).
const MIN_THROUGHPUT: usize = 500;
/// A response faster than this doubles the peer's request size.
const FAST_RESPONSE: Duration = Duration::from_secs(1);
/// Minimum request size in bytes. Below it, size is not what makes a response slow.
const MIN_REQUEST_BYTES: usize = 64 << 10;
/// Maximum request size in bytes: one full block with its hints. A response takes several times its
/// size in memory while it is decoded, but a smaller one would leave a distant peer's link idle.
const MAX_REQUEST_BYTES: usize = 5 << 18;

/// Time after which a request for `bytes` counts as stalled and other peers are tried too.
pub(super) fn stall_timeout_for(bytes: usize) -> Duration {
    STALL_TIMEOUT + Duration::from_millis((bytes.min(BLOCKS_SOFT_LIMIT) / MIN_THROUGHPUT) as u64)
}

impl Peer {
    /// Whether a block request can be sent now. A peer whose request size is below the average
    /// `block` size gets only one request at a time.
    fn is_free(&self, now: Duration, block: usize) -> bool {
        let max = if self.request_bytes < block.min(MAX_REQUEST_BYTES) {
            1
        } else {
            MAX_REQUESTS_PER_PEER
        };
        self.paused_until.max(self.retry_at) <= now && self.block_requests < max
    }

    /// Adapts the request size to the peer's throughput, so that responses arrive before they count
    /// as stalled.
    pub(super) fn adapt_request_size(&mut self, elapsed: Duration) {
        if elapsed <= FAST_RESPONSE {
            self.request_bytes = (self.request_bytes * 2).min(MAX_REQUEST_BYTES);
        } else if elapsed > STALL_TIMEOUT {
            self.request_bytes = (self.request_bytes / 2).max(MIN_REQUEST_BYTES);
        }
    }
}

impl Sync {
    pub(super) fn drive_blocks(&mut self, now: Duration, out: &mut Vec<SyncAction>) {
        self.assign_blocks(now, out);
        let (blocks, more) = self.downloads.take_ready();
        if !blocks.is_empty() {
            out.push(SyncAction::ValidateBlocks { blocks, more });
        }
        let awaited = self.downloads.awaited(&self.sources(now));
        self.unavailable.update(now, awaited);
    }

    fn sources(&self, now: Duration) -> Vec<BlockSource> {
        let block = self.downloads.average();
        let sources = self.peers.iter().map(|(key, peer)| BlockSource {
            key: *key,
            height: peer.best().best_height,
            is_free: peer.is_free(now, block),
            is_responsive: peer.is_responsive(now),
        });
        sources.collect()
    }

    fn assign_blocks(&mut self, now: Duration, out: &mut Vec<SyncAction>) {
        if self.downloads.is_empty() {
            return;
        }
        let sources = self.sources(now);
        self.downloads.allow_retries(now, &sources);
        let turns = (now.as_secs() / TURN.as_secs()) as usize..;
        let free = sources
            .iter()
            .zip(turns)
            .filter(|(source, _)| source.is_free);
        let mut usable: Vec<_> = free
            .filter_map(|(source, turn)| {
                let peer = self.peers.get(&source.key)?;
                let elsewhere = peer.best().best_hash != self.snapshot.goal;
                Some((
                    peer.block_requests,
                    peer.stalls,
                    elsewhere,
                    turn % sources.len(),
                    source.key,
                ))
            })
            .collect();
        // Prefer idle peers, then peers with few stalls, then peers whose tip is the sync target.
        // Equal peers take turns, so that the fast ones are found.
        usable.sort();
        let open = self.downloads.open_count();
        let share = open.div_ceil(usable.len().max(1)).clamp(1, MAX_BLOCKS);
        for (.., key) in usable {
            self.request_blocks(now, key, share, out);
        }
    }

    fn request_blocks(
        &mut self,
        now: Duration,
        key: PeerKey,
        share: usize,
        out: &mut Vec<SyncAction>,
    ) {
        if !self.may_request_blocks() {
            return;
        }
        let block = self.downloads.average();
        let Some(peer) = self.peers.get_mut(&key) else {
            return;
        };
        let share = share.min(peer.request_bytes / block).max(1);
        let height = peer.best().best_height;
        let hashes = self.downloads.choose(now, key, height, share);
        if hashes.is_empty()
            || !peer
                .quota
                .try_acquire(now, blocks_request_cost(hashes.len(), peer.is_unmetered))
        {
            return;
        }
        for hash in &hashes {
            self.downloads.mark_requested(hash, key);
        }
        let request = self.request_id();
        let timeout = stall_timeout_for(hashes.len() * block);
        self.record_blocks_request(now, request, key, hashes.clone(), timeout);
        out.push(SyncAction::RequestBlocks {
            peer: key,
            request,
            hashes,
        });
    }

    pub(super) fn on_blocks(
        &mut self,
        now: Duration,
        key: PeerKey,
        requested: &[BlockHash],
        elapsed: Duration,
        response: BlocksResponse,
        out: &mut Vec<SyncAction>,
    ) {
        let expected: HashSet<_> = requested.iter().copied().collect();
        let mut blocks = response.blocks;
        let received = blocks.len();
        blocks.retain(|block| expected.contains(&block.hash));
        let unsolicited = blocks.len() < received;
        let cost: usize = blocks.iter().map(|block| block.bytes).sum();
        let mut sent = HashSet::new();
        for block in &blocks {
            sent.insert(block.hash);
            self.unavailable.forget(&block.hash);
        }
        self.downloads.arrived(key, blocks);
        // Responses keep the request's order and may be truncated by size, so only skipped blocks
        // count as unavailable.
        let last = requested.iter().rposition(|hash| sent.contains(hash));
        for (index, hash) in requested.iter().enumerate() {
            let is_passed = last.is_none_or(|last| index < last) && !sent.contains(hash);
            self.downloads.end(hash, key, is_passed);
        }
        let Some(peer) = self.peers.get_mut(&key) else {
            return;
        };
        peer.is_unmetered = response.is_unmetered;
        if !response.is_unmetered {
            peer.quota.charge(cost as u64);
        }
        if sent.is_empty() {
            peer.has_sent_nothing(now, &self.snapshot.goal);
        } else {
            peer.has_delivered(now);
            peer.adapt_request_size(elapsed);
        }
        if unsolicited {
            peer.back_off(now);
            out.push(SyncAction::Misbehaved {
                peer: key,
                misbehavior: SyncMisbehavior::UnsolicitedBlock,
            });
        }
    }

    pub(super) fn on_blocks_validated(
        &mut self,
        now: Duration,
        results: &[(BlockHash, BlockValidationResult)],
        out: &mut Vec<SyncAction>,
    ) {
        let mut failed = false;
        for (hash, result) in results {
            failed |= *result != BlockValidationResult::Accepted;
            self.on_block_validated(now, hash, *result, out);
        }
        if failed {
            self.downloads.reset_validating(now);
        }
    }

    fn on_block_validated(
        &mut self,
        now: Duration,
        hash: &BlockHash,
        result: BlockValidationResult,
        out: &mut Vec<SyncAction>,
    ) {
        let retry_at = match result {
            BlockValidationResult::Accepted => None,
            BlockValidationResult::Mutated => Some(now),
            BlockValidationResult::OurFault => Some(now + STALL_TIMEOUT),
            BlockValidationResult::Invalid
            | BlockValidationResult::UnknownParent
            | BlockValidationResult::Future => Some(now + 2 * STALL_TIMEOUT),
        };
        let from = self.downloads.validated(hash, retry_at);
        if result == BlockValidationResult::Accepted {
            self.progress_at = Some(now);
        }
        let Some(peer) = from else { return };
        let misbehavior = match result {
            BlockValidationResult::Mutated => SyncMisbehavior::MutatedBlock,
            BlockValidationResult::Invalid => SyncMisbehavior::InvalidBlock,
            BlockValidationResult::UnknownParent => {
                if let Some(peer) = self.peers.get_mut(&peer) {
                    peer.next = NextHeaders::Restart;
                }
                return;
            }
            BlockValidationResult::Accepted
            | BlockValidationResult::Future
            | BlockValidationResult::OurFault => return,
        };
        self.downloads.end(hash, peer, true);
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.is_unreliable = true;
        }
        out.push(SyncAction::Misbehaved { peer, misbehavior });
    }
}

//! Block download: assigns missing blocks to peers and handles responses and validation results.

use std::{collections::HashSet, sync::Arc};

use super::{
    downloads::Able,
    machine::Sync,
    patience::{STALL, retry_after},
    peer::{NextHeaders, Peer},
    types::{Action, BlockVerdict, PeerKey, SyncFault},
};
use crate::{
    network::limits::blocks_request_cost,
    primitives::{Block, BlockHash},
    wire::limits::{BLOCKS_SOFT_LIMIT, MAX_BLOCKS},
};

/// Maximum block requests in flight per peer: one being served and one in transit.
const MAX_REQUESTS_PER_PEER: usize = 2;
/// Throughput of the slowest link that does not count as stalled, in bytes per ms (4 Mbit/s).
const SLOW_LINE: usize = 500;
/// A response faster than this doubles the peer's request size.
const QUICK: u64 = 1_000;
/// Minimum request size in bytes. Below it, size is not what makes a response slow.
const LEAST_PORTION: usize = 64 << 10;

/// Time after which a request for `bytes` counts as stalled and other peers are tried too.
pub(super) fn patience_for(bytes: usize) -> u64 {
    STALL + (bytes.min(BLOCKS_SOFT_LIMIT) / SLOW_LINE) as u64
}

impl Peer {
    /// Whether a block request can be sent now. A peer whose request size is below the average
    /// `block` size gets only one request at a time.
    fn is_free(&self, now: u64, block: usize) -> bool {
        let most = match self.portion < block {
            true => 1,
            false => MAX_REQUESTS_PER_PEER,
        };
        self.paused_until <= now && self.block_requests < most
    }

    /// Adapts the request size to the peer's throughput, so that responses arrive before they count
    /// as stalled.
    pub(super) fn learn_portion(&mut self, elapsed: u64) {
        if elapsed <= QUICK {
            self.portion = (self.portion * 2).min(BLOCKS_SOFT_LIMIT);
        } else if elapsed > STALL {
            self.portion = (self.portion / 2).max(LEAST_PORTION);
        }
    }
}

impl Sync {
    pub(super) fn drive_blocks(&mut self, now: u64, out: &mut Vec<Action>) {
        self.assign_blocks(now, out);
        let (blocks, more) = self.downloads.take_ready();
        if !blocks.is_empty() {
            out.push(Action::JudgeBlocks { blocks, more });
        }
        let awaited = self.downloads.awaited(&self.able(now));
        self.stuck.look(now, awaited);
    }

    fn able(&self, now: u64) -> Vec<Able> {
        let block = self.downloads.average();
        let able = self.peers.iter().map(|(key, peer)| Able {
            key: *key,
            height: peer.best().best_height,
            is_free: peer.is_free(now, block),
            is_sending: peer.is_sending(now),
        });
        able.collect()
    }

    fn assign_blocks(&mut self, now: u64, out: &mut Vec<Action>) {
        if self.downloads.is_empty() {
            return;
        }
        let able = self.able(now);
        self.downloads.forgive(now, &able);
        let free = able.iter().filter(|able| able.is_free);
        let mut usable: Vec<_> = free
            .filter_map(|able| {
                let peer = self.peers.get(&able.key)?;
                let elsewhere = peer.best().best_hash != self.facts.goal;
                Some((peer.block_requests, peer.stalls, elsewhere, able.key))
            })
            .collect();
        // Prefer idle peers, then peers with few stalls, then peers whose tip is the sync target.
        usable.sort();
        let open = self.downloads.open_count();
        let share = open.div_ceil(usable.len().max(1)).clamp(1, MAX_BLOCKS);
        for (.., key) in usable {
            self.request_blocks(now, key, share, out);
        }
    }

    fn request_blocks(&mut self, now: u64, key: PeerKey, share: usize, out: &mut Vec<Action>) {
        if !self.may_request() {
            return;
        }
        let block = self.downloads.average();
        let Some(peer) = self.peers.get_mut(&key) else {
            return;
        };
        let share = share.min(peer.portion / block).max(1);
        let height = peer.best().best_height;
        let hashes = self.downloads.choose(now, key, height, share);
        if hashes.is_empty() || !peer.quota.take(now, blocks_request_cost(hashes.len())) {
            return;
        }
        for hash in &hashes {
            self.downloads.ask(hash, key);
        }
        let request = self.request_id();
        let patience = patience_for(hashes.len() * block);
        self.record_blocks_request(now, request, key, hashes.clone(), patience);
        out.push(Action::RequestBlocks {
            peer: key,
            request,
            hashes,
        });
    }

    pub(super) fn on_blocks(
        &mut self,
        now: u64,
        key: PeerKey,
        asked: &[BlockHash],
        elapsed: u64,
        blocks: Vec<Arc<Block>>,
        out: &mut Vec<Action>,
    ) {
        let mut cost = 0;
        let mut unsolicited = false;
        let expected: HashSet<_> = asked.iter().copied().collect();
        let mut sent = HashSet::new();
        for block in blocks {
            let hash = block.header.hash();
            if !expected.contains(&hash) {
                unsolicited = true;
                continue;
            }
            sent.insert(hash);
            self.stuck.forget(&hash);
            cost += self.downloads.arrived(&hash, key, block) as u64;
        }
        // Responses keep the request's order and may be truncated by size, so only skipped blocks
        // count as unavailable.
        let last = asked.iter().rposition(|hash| sent.contains(hash));
        for (place, hash) in asked.iter().enumerate() {
            let is_passed = last.is_none_or(|last| place < last) && !sent.contains(hash);
            self.downloads.end(hash, key, is_passed);
        }
        let Some(peer) = self.peers.get_mut(&key) else {
            return;
        };
        peer.quota.charge(cost);
        if sent.is_empty() {
            // Not misbehavior: peers relay announcements before they have the block.
            peer.paused_until = peer.paused_until.max(now + retry_after(peer.empty));
            peer.empty = peer.empty.saturating_add(1);
            peer.failed_to_send(now, &self.facts.goal);
        } else {
            peer.has_delivered(now);
            peer.learn_portion(elapsed);
            peer.empty = 0;
            peer.stalls = 0;
        }
        if unsolicited {
            peer.back_off(now);
            out.push(Action::Misbehaved {
                peer: key,
                fault: SyncFault::UnsolicitedBlock,
            });
        }
    }

    pub(super) fn on_blocks_judged(
        &mut self,
        now: u64,
        verdicts: &[(BlockHash, BlockVerdict)],
        out: &mut Vec<Action>,
    ) {
        let mut failed = false;
        for (hash, verdict) in verdicts {
            failed |= *verdict != BlockVerdict::Accepted;
            self.on_block_judged(now, hash, *verdict, out);
        }
        if failed {
            self.downloads.give_up_judged(now);
        }
    }

    fn on_block_judged(
        &mut self,
        now: u64,
        hash: &BlockHash,
        verdict: BlockVerdict,
        out: &mut Vec<Action>,
    ) {
        let retry_at = match verdict {
            BlockVerdict::Accepted => None,
            BlockVerdict::Mutated => Some(now),
            BlockVerdict::OurFault => Some(now + STALL),
            BlockVerdict::Invalid | BlockVerdict::UnknownParent | BlockVerdict::Future => {
                Some(now + 2 * STALL)
            }
        };
        let from = self.downloads.judged(hash, retry_at);
        if verdict == BlockVerdict::Accepted {
            self.progress_at = Some(now);
        }
        let Some(peer) = from else { return };
        let fault = match verdict {
            BlockVerdict::Mutated => SyncFault::MutatedBlock,
            BlockVerdict::Invalid => SyncFault::InvalidBlock,
            BlockVerdict::UnknownParent => {
                if let Some(peer) = self.peers.get_mut(&peer) {
                    peer.next = NextHeaders::Restart;
                }
                return;
            }
            BlockVerdict::Accepted | BlockVerdict::Future | BlockVerdict::OurFault => return,
        };
        self.downloads.end(hash, peer, true);
        out.push(Action::Misbehaved { peer, fault });
    }
}

//! The block download window: the state of each missing block and the peers tried for it.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use itertools::Itertools;
use quarry_chain::PreparedBlock;
use quarry_core::primitives::{BlockHash, CoinHasher};

use super::timeouts::retry_delay;
use super::types::{Download, PeerKey};
use super::unavailable_blocks::AwaitedBlock;

/// Maximum bytes of blocks and signature hints buffered or in flight. The next block in order is
/// always fetched.
const WINDOW_BYTES: usize = 32 << 20;
/// There is a backlog once this many bytes of consecutive blocks are downloaded but not yet
/// accepted. Validation, and not the network, is then the bottleneck.
const BACKLOG_BYTES: usize = 1 << 20;
/// The limit for new requests during a backlog, including the blocks under validation.
/// Downloading further ahead would only cost memory: a decoded block takes three times its size.
const BACKLOG_WINDOW_BYTES: usize = 4 << 20;
/// Maximum blocks under validation. The chain reports results only when it commits a segment of up
/// to 500 blocks, and fills a second one meanwhile. With fewer than that it would wait for blocks
/// while sync waits for results.
pub(super) const MAX_VALIDATING: usize = 1_536;
/// Further blocks wait once this many bytes are under validation. This fills three of the chain's
/// segments, even if each segment is one full block.
const MAX_VALIDATING_BYTES: usize = 2_560 << 10;
/// Initial estimate of the average block size, in bytes.
const INITIAL_BLOCK_SIZE: usize = 64 << 10;
/// Each block contributes one part in this many to the moving average of block sizes.
const AVERAGE_BLOCKS: usize = 16;

/// The download state of a block.
#[derive(Debug)]
enum Stage {
    /// Not assigned to a peer, and not to be requested before this time.
    Open { not_before: Duration },
    /// Requested from this peer, which has not stalled.
    Requested(PeerKey),
    /// Downloaded, and waiting to be submitted in order.
    Ready { block: Box<PreparedBlock>, bytes: usize },
    /// Submitted to the chain.
    Validating { bytes: usize },
}

/// A missing block.
#[derive(Debug)]
struct Wanted {
    hash: BlockHash,
    stage: Stage,
    /// Peers with a request in flight for this block, including stalled peers.
    requested: Vec<PeerKey>,
    /// Connected peers that failed to deliver this block, skipped while other peers are available.
    failed: Vec<PeerKey>,
    /// Connected peers that have ever failed to deliver this block.
    tried: Vec<PeerKey>,
    /// The peer that delivered the block.
    sender: Option<PeerKey>,
    /// How often `failed` was cleared because no other peer was available.
    retries: u32,
}

impl Wanted {
    const fn new(hash: BlockHash) -> Self {
        Self {
            hash,
            stage: Stage::Open { not_before: Duration::ZERO },
            requested: Vec::new(),
            failed: Vec::new(),
            tried: Vec::new(),
            sender: None,
            retries: 0,
        }
    }

    /// Whether the block has not been downloaded.
    fn is_absent(&self) -> bool {
        matches!(self.stage, Stage::Open { .. } | Stage::Requested(_))
    }

    /// Whether the block is unassigned, and may be requested at `now`.
    fn is_due(&self, now: Duration) -> bool {
        matches!(self.stage, Stage::Open { not_before } if not_before <= now)
    }

    /// Whether `peer` has neither a request for the block in flight, nor failed to deliver it.
    fn may_request_from(&self, peer: PeerKey) -> bool {
        !self.requested.contains(&peer) && !self.failed.contains(&peer)
    }

    /// Unassigns the block if it is assigned to `peer`, and returns whether it was.
    fn give_up_on(&mut self, peer: PeerKey) -> bool {
        let was_awaited = matches!(self.stage, Stage::Requested(requested) if requested == peer);
        if was_awaited {
            self.stage = Stage::Open { not_before: Duration::ZERO };
        }
        was_awaited
    }
}

/// A connected peer as a source of blocks.
#[derive(Debug, Clone, Copy)]
pub(super) struct BlockSource {
    pub(super) key: PeerKey,
    /// The height up to which the peer is believed to have blocks.
    pub(super) height: u32,
    /// Whether a request can be sent to the peer now.
    pub(super) is_free: bool,
    /// Whether the peer has not stalled, or has delivered a block recently.
    pub(super) is_responsive: bool,
}

/// A block that is being reconstructed from a peer's compact block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reconstructing {
    pub(crate) block: BlockHash,
    /// The block is not requested from this peer, whose link may still carry its transactions.
    pub(crate) peer: PeerKey,
    /// Whether we rely on this reconstruction alone, and so request the block from no peer.
    pub(crate) is_exclusive: bool,
}

/// The missing blocks by height. They belong to one chain, so heights are unique.
#[derive(Debug)]
pub(super) struct Downloads {
    wanted: BTreeMap<u32, Wanted>,
    heights: HashMap<BlockHash, u32, CoinHasher>,
    /// Blocks that left the window while they were requested, because the sync target changed. If
    /// it changes back, they are not downloaded again. Holds the blocks of one response at most.
    detached: HashMap<BlockHash, Wanted>,
    reconstructions: Vec<Reconstructing>,
    /// Moving average of block sizes in bytes.
    average_size: usize,
}

impl Default for Downloads {
    fn default() -> Self {
        Self {
            wanted: BTreeMap::new(),
            heights: HashMap::default(),
            detached: HashMap::new(),
            reconstructions: Vec::new(),
            average_size: INITIAL_BLOCK_SIZE,
        }
    }
}

impl Downloads {
    pub(super) fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.wanted.len()
    }

    /// Bytes of downloaded blocks that have not been submitted yet.
    pub(super) fn held_bytes(&self) -> usize {
        self.wanted
            .values()
            .map(|wanted| match &wanted.stage {
                Stage::Ready { bytes, .. } => *bytes,
                Stage::Open { .. } | Stage::Requested(_) | Stage::Validating { .. } => 0,
            })
            .sum()
    }

    /// The first missing block, unless it is already downloaded.
    pub(super) fn awaited(&self, sources: &[BlockSource]) -> Option<AwaitedBlock> {
        let (height, first) = self.wanted.first_key_value()?;
        if !first.is_absent() {
            return None;
        }
        let has_untried_peer = sources.iter().any(|peer| {
            peer.is_responsive && peer.height >= *height && !first.tried.contains(&peer.key)
        });
        Some(AwaitedBlock { hash: first.hash, has_untried_peer })
    }

    /// Height of the first missing block.
    pub(super) fn first_height(&self) -> Option<u32> {
        self.wanted.keys().next().copied()
    }

    /// Replaces the set of missing blocks, keeping the state of those that remain.
    pub(super) fn set_missing(&mut self, missing: &[(u32, BlockHash)]) {
        // The old and the new list are both in chain order and mostly equal, so one pass over the
        // two finds the blocks that have left and those that were added.
        let mut remaining = missing.iter().peekable();
        let mut added = Vec::new();
        let has_left = |height: &u32, wanted: &mut Wanted| {
            let lower = remaining.peeking_take_while(|(new_height, _)| new_height < height);
            added.extend(lower.copied());
            let is_still_missing = remaining.next_if_eq(&&(*height, wanted.hash)).is_some();
            !is_still_missing
        };
        for (_, wanted) in self.wanted.extract_if(.., has_left) {
            self.heights.remove(&wanted.hash);
            if wanted.is_absent() && !wanted.requested.is_empty() {
                self.detached.insert(wanted.hash, wanted);
            }
        }

        for (height, hash) in added.into_iter().chain(remaining.copied()) {
            let wanted = self.detached.remove(&hash).unwrap_or_else(|| Wanted::new(hash));
            self.wanted.insert(height, wanted);
            self.heights.insert(hash, height);
        }
    }

    /// Removes the blocks that match `predicate` from the window.
    pub(super) fn remove(&mut self, predicate: impl Fn(&BlockHash) -> bool) {
        self.wanted.retain(|_, wanted| !predicate(&wanted.hash));
        self.heights.retain(|hash, _| !predicate(hash));
    }

    /// Replaces the list of reconstructions. Returns whether it has changed.
    pub(super) fn set_reconstructions(&mut self, reconstructions: Vec<Reconstructing>) -> bool {
        let has_changed = reconstructions != self.reconstructions;
        self.reconstructions = reconstructions;
        has_changed
    }

    /// Whether we rely on a compact block's reconstruction, instead of a download, for any block.
    pub(super) fn is_reconstructing(&self) -> bool {
        self.reconstructions.iter().any(|reconstruction| reconstruction.is_exclusive)
    }

    /// Whether a reconstruction keeps a block from being requested from `peer`.
    fn is_left_to_reconstruction(&self, hash: &BlockHash, peer: PeerKey) -> bool {
        self.reconstructions
            .iter()
            .filter(|reconstruction| reconstruction.block == *hash)
            .any(|reconstruction| reconstruction.is_exclusive || reconstruction.peer == peer)
    }

    /// Whether a block has arrived, or is requested from a peer that has not stalled.
    pub(super) fn is_assigned(&self, hash: &BlockHash) -> bool {
        let wanted = self.heights.get(hash).and_then(|height| self.wanted.get(height));
        wanted.is_some_and(|wanted| !matches!(wanted.stage, Stage::Open { .. }))
    }

    /// Removes all records of a disconnected peer, and unassigns its blocks.
    pub(super) fn forget_peer(&mut self, peer: PeerKey) {
        for wanted in self.wanted.values_mut().chain(self.detached.values_mut()) {
            wanted.give_up_on(peer);
            for list in [&mut wanted.requested, &mut wanted.failed, &mut wanted.tried] {
                list.retain(|key| *key != peer);
            }
        }
        self.detached.retain(|_, wanted| !wanted.requested.is_empty());
    }

    /// Records that `hash` was requested from `peer`.
    pub(super) fn mark_requested(&mut self, hash: &BlockHash, peer: PeerKey) {
        if let Some(wanted) = self.get_mut(hash) {
            wanted.stage = Stage::Requested(peer);
            wanted.requested.push(peer);
        }
    }

    /// Makes `hash` available to other peers because the request to `peer` has stalled. A late
    /// response is still accepted. Returns whether the block was still assigned to `peer`.
    pub(super) fn reopen(&mut self, hash: &BlockHash, peer: PeerKey) -> bool {
        self.get_mut(hash).is_some_and(|wanted| wanted.give_up_on(peer))
    }

    /// Records that `peer` has failed to deliver `hash`, so that other peers are preferred.
    pub(super) fn mark_failed(&mut self, hash: &BlockHash, peer: PeerKey) {
        let Some(wanted) = self.get_mut(hash) else {
            return;
        };
        if !wanted.failed.contains(&peer) {
            wanted.failed.push(peer);
        }
        if !wanted.tried.contains(&peer) {
            wanted.tried.push(peer);
        }
    }

    /// Records the end of a request to `peer` for `hash`.
    pub(super) fn end_request(&mut self, hash: &BlockHash, peer: PeerKey) {
        let Some(wanted) = self.get_mut(hash) else {
            return;
        };
        wanted.give_up_on(peer);
        wanted.requested.retain(|key| *key != peer);
        if wanted.is_absent() && wanted.requested.is_empty() {
            self.detached.remove(hash);
        }
    }

    /// Buffers the blocks from `peer` that are still needed and fit the window. The check is needed
    /// because unvalidated blocks can be far larger than estimated.
    pub(super) fn arrived(&mut self, peer: PeerKey, downloads: Vec<Download>) {
        if !downloads.is_empty() {
            self.detached.retain(|_, wanted| wanted.is_absent());
            // The estimate rises at once, because too low an estimate overfills the window.
            let bytes: usize = downloads.iter().map(|download| download.bytes).sum();
            self.average_size = self.average_size.max(bytes / downloads.len());
        }

        let mut held_bytes = self.held_bytes();
        for Download { block, bytes } in downloads {
            let hash = block.hash();
            self.average_size = (self.average_size * (AVERAGE_BLOCKS - 1) + bytes) / AVERAGE_BLOCKS;
            let is_next = self.heights.get(&hash).copied() == self.first_height();
            let fits = is_next || held_bytes + bytes <= WINDOW_BYTES;
            if let Some(wanted) = self.get_mut(&hash)
                && wanted.is_absent()
                && fits
            {
                wanted.stage = Stage::Ready { block: Box::new(block), bytes };
                wanted.sender = Some(peer);
                held_bytes += bytes;
            }
        }
    }

    /// Removes a block that the chain has accepted.
    pub(super) fn on_accepted(&mut self, hash: &BlockHash) {
        if let Some(height) = self.heights.remove(hash) {
            self.wanted.remove(&height);
        }
    }

    /// Reopens a block that the chain has rejected. Returns the peer that delivered the block,
    /// unless the block was already reset because an earlier one failed.
    pub(super) fn on_rejected(&mut self, hash: &BlockHash, retry_at: Duration) -> Option<PeerKey> {
        let height = self.heights.get(hash)?;
        let wanted = self.wanted.get_mut(height)?;
        if !matches!(wanted.stage, Stage::Validating { .. }) {
            return None;
        }
        wanted.stage = Stage::Open { not_before: retry_at };
        wanted.sender.take()
    }

    /// Resets all submitted blocks after a failure: they were skipped or failed with their
    /// ancestor.
    pub(super) fn reset_validating(&mut self, now: Duration) {
        for wanted in self.wanted.values_mut() {
            if matches!(wanted.stage, Stage::Validating { .. }) {
                wanted.stage = Stage::Open { not_before: now };
            }
        }
    }

    /// Number of blocks that are not assigned to a peer.
    pub(super) fn open_count(&self) -> usize {
        self.wanted.values().filter(|wanted| matches!(wanted.stage, Stage::Open { .. })).count()
    }

    /// Estimated block size, in bytes.
    pub(super) fn average_block_size(&self) -> usize {
        self.average_size.max(1)
    }

    /// Finds a block in the window, or among the detached blocks.
    fn get_mut(&mut self, hash: &BlockHash) -> Option<&mut Wanted> {
        match self.heights.get(hash) {
            Some(height) => self.wanted.get_mut(height),
            None => self.detached.get_mut(hash),
        }
    }

    /// Bytes buffered or expected from requests in flight.
    fn load(&self) -> usize {
        self.wanted
            .values()
            .map(|wanted| match &wanted.stage {
                Stage::Open { .. } | Stage::Validating { .. } => 0,
                Stage::Requested(_) => self.average_size,
                Stage::Ready { bytes, .. } => *bytes,
            })
            .sum()
    }

    /// The most bytes that may be buffered or in flight for a new request to be sent. The limit
    /// shrinks during a backlog, but always leaves space for two blocks of average size.
    fn window(&self) -> usize {
        let mut validating_bytes = 0;
        let mut ready_bytes = 0;
        for wanted in self.wanted.values() {
            match wanted.stage {
                Stage::Validating { bytes } => validating_bytes += bytes,
                Stage::Ready { bytes, .. } => ready_bytes += bytes,
                Stage::Open { .. } | Stage::Requested(_) => break,
            }
        }
        if validating_bytes + ready_bytes < BACKLOG_BYTES {
            return WINDOW_BYTES;
        }
        BACKLOG_WINDOW_BYTES.saturating_sub(validating_bytes).max(2 * self.average_size)
    }

    /// Selects the blocks to request from `peer` now, in chain order. `best_height` is the height
    /// of the peer's chain. The first missing block is selected even if the window is full.
    pub(super) fn choose(
        &self,
        now: Duration,
        peer: PeerKey,
        best_height: u32,
        max_blocks: usize,
    ) -> Vec<BlockHash> {
        let first_height = self.first_height();
        let mut load = self.load();
        let window = self.window();
        let mut chosen = Vec::new();
        for (height, wanted) in &self.wanted {
            if chosen.len() >= max_blocks || *height > best_height {
                break;
            }
            if !wanted.is_due(now)
                || !wanted.may_request_from(peer)
                || self.is_left_to_reconstruction(&wanted.hash, peer)
            {
                continue;
            }
            if load + self.average_size > window && Some(*height) != first_height {
                break;
            }
            load += self.average_size;
            chosen.push(wanted.hash);
        }
        chosen
    }

    /// Allows retries, with exponential backoff, from peers that failed to deliver a block when no
    /// other peer is available. A stalled or busy peer must not block those retries.
    pub(super) fn allow_retries(&mut self, now: Duration, sources: &[BlockSource]) {
        for (height, wanted) in &mut self.wanted {
            let is_usable = |peer: &BlockSource| {
                peer.is_free && peer.height >= *height && wanted.may_request_from(peer.key)
            };
            if wanted.is_due(now) && !wanted.failed.is_empty() && !sources.iter().any(is_usable) {
                wanted.failed.clear();
                wanted.stage = Stage::Open { not_before: now + retry_delay(wanted.retries) };
                wanted.retries = wanted.retries.saturating_add(1);
            }
        }
    }

    /// Takes the next consecutive downloaded blocks, within the validation limits.
    pub(super) fn take_ready(&mut self) -> Vec<PreparedBlock> {
        let mut validating_bytes = 0;
        let mut blocks = Vec::new();
        for (index, wanted) in self.wanted.values_mut().enumerate() {
            let (Stage::Ready { bytes, .. } | Stage::Validating { bytes }) = wanted.stage else {
                break;
            };
            if index >= MAX_VALIDATING || validating_bytes >= MAX_VALIDATING_BYTES {
                break;
            }
            let previous = std::mem::replace(&mut wanted.stage, Stage::Validating { bytes });
            if let Stage::Ready { block, .. } = previous {
                blocks.push(*block);
            }
            validating_bytes += bytes;
        }
        blocks
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quarry_core::consensus::ChainSpec;
    use quarry_core::primitives::{Block, Encode};

    use super::*;

    fn download(block: &Block, bytes: usize) -> Download {
        let block = PreparedBlock::received(Arc::new(block.clone()));
        Download { block, bytes }
    }

    /// P13: forged blocks far larger than the estimate must not exhaust memory while buffered.
    ///
    /// Covers scenario P13.
    #[test]
    fn buffered_blocks_are_bounded() {
        let mut downloads = Downloads::default();
        let mut block = ChainSpec::regtest().genesis_block();
        block.transactions[0].inputs[0].script_sig = vec![0; 5 << 20].into();
        let blocks: Vec<Block> = (0..10)
            .map(|nonce| {
                block.header.nonce = nonce;
                block.clone()
            })
            .collect();
        let missing: Vec<_> = (1..).zip(blocks.iter().map(Block::hash)).collect();
        downloads.set_missing(&missing);
        let peer = PeerKey(1);
        for block in blocks.iter().rev() {
            downloads.mark_requested(&block.hash(), peer);
            downloads.arrived(peer, vec![download(block, block.encoded_len())]);
            downloads.end_request(&block.hash(), peer);
        }
        assert!(downloads.held_bytes() <= WINDOW_BYTES + (6 << 20));
        // The next block in order is always kept. Those that did not fit are requested again.
        assert_eq!(downloads.take_ready().len(), 1);
        assert_eq!(downloads.open_count(), 3);
    }

    #[test]
    fn hints_count_against_the_window() {
        let mut block = ChainSpec::regtest().genesis_block();
        let (mut missing, mut response) = (Vec::new(), Vec::new());
        for height in 1..=3 {
            block.header.nonce = height;
            missing.push((height, block.hash()));
            response.push(download(&block, WINDOW_BYTES / 2));
        }
        let mut downloads = Downloads::default();
        downloads.set_missing(&missing);
        downloads.arrived(PeerKey(1), response);
        assert_eq!(downloads.held_bytes(), WINDOW_BYTES);
        let is_kept = |(_, hash): &(u32, BlockHash)| downloads.is_assigned(hash);
        let kept: Vec<_> = missing.iter().map(is_kept).collect();
        assert_eq!(kept, [true, true, false]);
    }

    #[test]
    fn window_shrinks_only_during_a_backlog() {
        let mut block = ChainSpec::regtest().genesis_block();
        let mut response = Vec::from_iter((1..=60).map(|nonce| {
            block.header.nonce = nonce;
            download(&block, 1 << 20)
        }));
        let missing = Vec::from_iter((1..).zip(response.iter().map(|it| it.block.hash())));
        let mut downloads = Downloads { average_size: 1 << 20, ..Downloads::default() };
        downloads.set_missing(&missing);
        let requested = |it: &Downloads| it.choose(Duration::ZERO, PeerKey(1), 60, 60).len();
        assert_eq!(requested(&downloads), 32);
        response.truncate(4);
        downloads.arrived(PeerKey(1), response);
        assert_eq!(downloads.take_ready().len(), 3);
        assert_eq!(requested(&downloads), 1);
        for (_, hash) in &missing[..3] {
            downloads.on_accepted(hash);
        }
        assert_eq!(downloads.take_ready().len(), 1);
        assert_eq!(requested(&downloads), 3);
        downloads.on_accepted(&missing[3].1);
        assert_eq!(requested(&downloads), 32);
    }
}

//! The block download window: the state of each missing block and the peers tried for it.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use itertools::Itertools;
use quarry_chain::PreparedBlock;
use quarry_core::primitives::{BlockHash, CoinHasher};

use super::timeouts::retry_after;
use super::types::{Download, PeerKey};

/// Maximum bytes of blocks and signature hints buffered or in flight. The next block in order is
/// always fetched.
const WINDOW_BYTES: usize = 32 << 20;
/// Bytes of consecutive downloaded blocks from which validation, and not the network, limits sync.
const BACKLOG_BYTES: usize = 1 << 20;
/// The limit for new requests during such a backlog, including the blocks under validation.
/// Downloading further ahead would only cost memory: a decoded block takes three times its size.
const BACKLOG_WINDOW_BYTES: usize = 4 << 20;
/// Maximum blocks under validation. The chain reports results only when it commits a segment of up
/// to 500 blocks, and fills a second one meanwhile. With fewer than that it would wait for blocks
/// while sync waits for results.
pub(super) const MAX_VALIDATING: usize = 1_536;
/// Bytes under validation from which further blocks wait. They fill three of the chain's segments,
/// even if each is one full block.
const MAX_VALIDATING_BYTES: usize = 5 << 19;
/// Initial estimate of the average block size, in bytes.
const INITIAL_BLOCK_SIZE: usize = 64 << 10;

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
    from: Option<PeerKey>,
    attempts: u32,
}

/// A connected peer as a source of blocks.
#[derive(Debug, Clone, Copy)]
pub(super) struct BlockSource {
    pub(super) key: PeerKey,
    /// The height up to which the peer is believed to have blocks.
    pub(super) height: u32,
    /// Whether a request can be sent to the peer now.
    pub(super) is_free: bool,
    /// Whether the peer is responsive.
    pub(super) is_responsive: bool,
}

/// A block that is being reconstructed from a peer's compact block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reconstructing {
    pub(crate) block: BlockHash,
    /// The block is not requested from this peer, whose link may still carry its transactions.
    pub(crate) peer: PeerKey,
    /// Whether the block is not requested from other peers either.
    pub(crate) is_exclusive: bool,
}

/// The missing blocks by height. They belong to one chain, so heights are unique.
#[derive(Debug)]
pub(super) struct Downloads {
    wanted: BTreeMap<u32, Wanted>,
    heights: HashMap<BlockHash, u32, CoinHasher>,
    /// Blocks that left the window while they were requested, because the sync target changed. If it
    /// changes back, they are not downloaded again. Holds the blocks of one response at most.
    detached: HashMap<BlockHash, Wanted>,
    reconstructions: Vec<Reconstructing>,
    /// Moving average of block sizes in bytes.
    average: usize,
}

impl Default for Downloads {
    fn default() -> Self {
        Self {
            wanted: BTreeMap::new(),
            heights: HashMap::default(),
            detached: HashMap::new(),
            reconstructions: Vec::new(),
            average: INITIAL_BLOCK_SIZE,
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

    /// The first missing block, unless it is already downloaded, and whether a responsive peer in
    /// `sources` has not yet failed to deliver it.
    pub(super) fn awaited(&self, sources: &[BlockSource]) -> Option<(BlockHash, bool)> {
        let (height, first) = self.wanted.first_key_value()?;
        let may_come = |peer: &BlockSource| {
            peer.is_responsive && peer.height >= *height && !first.tried.contains(&peer.key)
        };
        first.is_absent().then(|| (first.hash, sources.iter().any(may_come)))
    }

    /// Height of the first missing block.
    pub(super) fn first_height(&self) -> Option<u32> {
        self.wanted.keys().next().copied()
    }

    /// Replaces the set of missing blocks, keeping the state of those that remain.
    pub(super) fn set_missing(&mut self, missing: &[(u32, BlockHash)]) {
        // Both are in chain order, and mostly equal.
        let (mut listed, mut added) = (missing.iter().peekable(), Vec::new());
        let has_left = |height: &u32, wanted: &mut Wanted| {
            added.extend(listed.peeking_take_while(|(at, _)| at < height).copied());
            listed.next_if_eq(&&(*height, wanted.hash)).is_none()
        };
        for (_, wanted) in self.wanted.extract_if(.., has_left) {
            self.heights.remove(&wanted.hash);
            if wanted.is_absent() && !wanted.requested.is_empty() {
                self.detached.insert(wanted.hash, wanted);
            }
        }
        for (height, hash) in added.into_iter().chain(listed.copied()) {
            let wanted = self.detached.remove(&hash);
            self.wanted.insert(height, wanted.unwrap_or_else(|| Wanted::new(hash)));
            self.heights.insert(hash, height);
        }
    }

    /// Removes the blocks that match `which` from the window.
    pub(super) fn remove(&mut self, which: impl Fn(&BlockHash) -> bool) {
        self.wanted.retain(|_, wanted| !which(&wanted.hash));
        self.heights.retain(|hash, _| !which(hash));
    }

    /// Replaces the list of reconstructions. Returns whether it has changed.
    pub(super) fn set_reconstructions(&mut self, list: Vec<Reconstructing>) -> bool {
        std::mem::replace(&mut self.reconstructions, list) != self.reconstructions
    }

    /// Whether the node counts on a reconstruction for one of its blocks.
    pub(super) fn is_reconstructing(&self) -> bool {
        self.reconstructions.iter().any(|it| it.is_exclusive)
    }

    /// Whether a block has arrived, or is requested from a peer that has not stalled.
    pub(super) fn is_assigned(&self, hash: &BlockHash) -> bool {
        let wanted = self.heights.get(hash).and_then(|at| self.wanted.get(at));
        wanted.is_some_and(|wanted| !matches!(wanted.stage, Stage::Open { .. }))
    }

    pub(super) fn forget_peer(&mut self, peer: PeerKey) {
        for wanted in self.wanted.values_mut().chain(self.detached.values_mut()) {
            wanted.give_up_on(peer);
            for list in [&mut wanted.requested, &mut wanted.failed, &mut wanted.tried] {
                list.retain(|key| *key != peer);
            }
        }
        self.detached.retain(|_, it| !it.requested.is_empty());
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

    /// Records the end of a request to `peer` for `hash`. If it `failed`, other peers are
    /// preferred.
    pub(super) fn end(&mut self, hash: &BlockHash, peer: PeerKey, failed: bool) {
        let Some(wanted) = self.get_mut(hash) else {
            return;
        };
        wanted.give_up_on(peer);
        wanted.requested.retain(|key| *key != peer);
        if failed && !wanted.failed.contains(&peer) {
            wanted.failed.push(peer);
        }
        if failed && !wanted.tried.contains(&peer) {
            wanted.tried.push(peer);
        }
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
            self.average = self.average.max(bytes / downloads.len());
        }
        let mut held = self.held_bytes();
        for Download { block, bytes } in downloads {
            let hash = block.hash();
            self.average = (self.average * 15 + bytes) / 16;
            let is_next = self.heights.get(&hash).copied() == self.first_height();
            let fits = is_next || held + bytes <= WINDOW_BYTES;
            if let Some(wanted) = self.get_mut(&hash)
                && wanted.is_absent()
                && fits
            {
                let block = Box::new(block);
                wanted.stage = Stage::Ready { block, bytes };
                wanted.from = Some(peer);
                held += bytes;
            }
        }
    }

    /// Records a validation result; `retry_at` is `None` on success. Returns the peer that
    /// delivered the block, unless the block was already reset because an earlier one failed.
    pub(super) fn validated(
        &mut self,
        hash: &BlockHash,
        retry_at: Option<Duration>,
    ) -> Option<PeerKey> {
        let height = *self.heights.get(hash)?;
        let wanted = self.wanted.get_mut(&height)?;
        let Some(not_before) = retry_at else {
            self.heights.remove(hash);
            return self.wanted.remove(&height)?.from;
        };
        // The block was reset when an earlier one failed, so only a success would matter.
        if !matches!(wanted.stage, Stage::Validating { .. }) {
            return None;
        }
        wanted.stage = Stage::Open { not_before };
        wanted.from.take()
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
        let wanted = self.wanted.values();
        wanted.filter(|wanted| matches!(wanted.stage, Stage::Open { .. })).count()
    }

    /// Estimated block size, in bytes.
    pub(super) fn average(&self) -> usize {
        self.average.max(1)
    }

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
                Stage::Requested(_) => self.average,
                Stage::Ready { bytes, .. } => *bytes,
            })
            .sum()
    }

    /// The limit on [`Self::load`] for new requests.
    fn window(&self) -> usize {
        let (mut validating, mut ready) = (0, 0);
        for wanted in self.wanted.values() {
            match wanted.stage {
                Stage::Validating { bytes } => validating += bytes,
                Stage::Ready { bytes, .. } => ready += bytes,
                Stage::Open { .. } | Stage::Requested(_) => break,
            }
        }
        if validating + ready < BACKLOG_BYTES {
            return WINDOW_BYTES;
        }
        BACKLOG_WINDOW_BYTES.saturating_sub(validating).max(2 * self.average)
    }

    /// Selects the blocks to request from `peer` now, in chain order.
    pub(super) fn choose(
        &self,
        now: Duration,
        peer: PeerKey,
        best_height: u32,
        max: usize,
    ) -> Vec<BlockHash> {
        let first = self.first_height();
        let (mut load, window) = (self.load(), self.window());
        let mut chosen = Vec::new();
        for (height, wanted) in &self.wanted {
            if chosen.len() >= max || *height > best_height {
                break;
            }
            let open = matches!(wanted.stage, Stage::Open { not_before } if not_before <= now);
            if !open || wanted.requested.contains(&peer) || wanted.failed.contains(&peer) {
                continue;
            }
            let mut reconstructions = self.reconstructions.iter();
            if reconstructions
                .any(|it| it.block == wanted.hash && (it.is_exclusive || it.peer == peer))
            {
                continue;
            }
            if load + self.average > window && Some(*height) != first {
                break;
            }
            load += self.average;
            chosen.push(wanted.hash);
        }
        chosen
    }

    /// Allows retries, with exponential backoff, from peers that failed to deliver a block when no
    /// other peer is available. A stalled or busy peer must not block those retries.
    pub(super) fn allow_retries(&mut self, now: Duration, sources: &[BlockSource]) {
        for (height, wanted) in &mut self.wanted {
            let is_usable = |peer: &BlockSource| {
                let lists = [&wanted.failed, &wanted.requested];
                peer.is_free
                    && peer.height >= *height
                    && !lists.iter().any(|list| list.contains(&peer.key))
            };
            if matches!(wanted.stage, Stage::Open { not_before } if not_before <= now)
                && !wanted.failed.is_empty()
                && !sources.iter().any(is_usable)
            {
                wanted.failed.clear();
                wanted.stage = Stage::Open { not_before: now + retry_after(wanted.attempts) };
                wanted.attempts = wanted.attempts.saturating_add(1);
            }
        }
    }

    /// Takes the next consecutive downloaded blocks, within the validation limits.
    pub(super) fn take_ready(&mut self) -> Vec<PreparedBlock> {
        let (mut validated, mut validated_bytes) = (0, 0);
        let mut blocks = Vec::new();
        for wanted in self.wanted.values_mut() {
            let (Stage::Ready { bytes, .. } | Stage::Validating { bytes }) = wanted.stage else {
                break;
            };
            if validated >= MAX_VALIDATING || validated_bytes >= MAX_VALIDATING_BYTES {
                break;
            }
            let before = std::mem::replace(&mut wanted.stage, Stage::Validating { bytes });
            if let Stage::Ready { block, .. } = before {
                blocks.push(*block);
            }
            validated += 1;
            validated_bytes += bytes;
        }
        blocks
    }
}

impl Wanted {
    const fn new(hash: BlockHash) -> Self {
        Self {
            hash,
            stage: Stage::Open { not_before: Duration::ZERO },
            requested: Vec::new(),
            failed: Vec::new(),
            tried: Vec::new(),
            from: None,
            attempts: 0,
        }
    }

    fn is_absent(&self) -> bool {
        matches!(self.stage, Stage::Open { .. } | Stage::Requested(_))
    }

    /// See [`Downloads::reopen`].
    fn give_up_on(&mut self, peer: PeerKey) -> bool {
        let was_awaited = matches!(self.stage, Stage::Requested(requested) if requested == peer);
        if was_awaited {
            self.stage = Stage::Open { not_before: Duration::ZERO };
        }
        was_awaited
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
            downloads.end(&block.hash(), peer, false);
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
        let mut downloads = Downloads { average: 1 << 20, ..Downloads::default() };
        downloads.set_missing(&missing);
        let requested = |it: &Downloads| it.choose(Duration::ZERO, PeerKey(1), 60, 60).len();
        assert_eq!(requested(&downloads), 32);
        response.truncate(4);
        downloads.arrived(PeerKey(1), response);
        assert_eq!(downloads.take_ready().len(), 3);
        assert_eq!(requested(&downloads), 1);
        for (_, hash) in &missing[..3] {
            downloads.validated(hash, None);
        }
        assert_eq!(downloads.take_ready().len(), 1);
        assert_eq!(requested(&downloads), 3);
        downloads.validated(&missing[3].1, None);
        assert_eq!(requested(&downloads), 32);
    }
}

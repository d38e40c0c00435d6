//! Chain queries for sync and gossip: snapshots, the sync target and minimum-work checks.
//!
//! A *snapshot* is the view of the local chain that the sync state machine works with. It names the
//! *sync target*: the chain with the most work that we have or that a connected peer can supply.

use std::cmp::Reverse;
use std::sync::Mutex;

use quarry_chain::ChainReader;
use quarry_core::consensus::min_relay_height;
use quarry_core::primitives::{BlockHash, BlockHeader, Work};
use quarry_core::util::sync::lock;

use crate::limits::MISSING_WINDOW;
use crate::sync::{
    CandidateTips, ChainSnapshot, CheckedHeaders, HeadersPresync, PeerStatus, PresyncError,
    check_work,
};
use crate::wire::limits::MAX_LOCATOR;

/// The smallest unit of work.
const ONE_HASH: Work = {
    let mut bytes = [0; 32];
    bytes[31] = 1;
    Work::from_be_bytes(bytes)
};

/// Produces [`ChainSnapshot`]s. Shared between the event loop and its background tasks.
/// Its locks ignore poisoning, because a panic cannot leave their values inconsistent.
#[derive(Debug)]
pub(crate) struct SnapshotSource {
    /// Minimum chain work; chains with less are never stored.
    minimum_work: Work,
    /// Secret salt for presync commitments.
    salt: [u8; 32],
    /// Stamp of the latest snapshot. Locked during a read, so that stamps follow the order of
    /// reads.
    stamp: Mutex<u64>,
    /// The tips that connected peers have.
    tips: Mutex<CandidateTips>,
}

impl SnapshotSource {
    /// Creates a source with no candidate tips. `salt` must be random.
    pub(crate) fn new(minimum_work: Work, salt: [u8; 32]) -> Self {
        Self { minimum_work, salt, stamp: Mutex::default(), tips: Mutex::default() }
    }

    /// Replaces the candidate tips. Returns whether they changed.
    pub(crate) fn set_tips(&self, tips: CandidateTips) -> bool {
        let mut current = lock(&self.tips);
        let has_changed = *current != tips;
        *current = tips;
        has_changed
    }

    /// Returns the valid chain up to `tip`, which a peer has just proven, and adds it to the tips,
    /// so that the next snapshot includes it before sync has processed the result.
    pub(crate) fn add_chain(&self, reader: &ChainReader, tip: &BlockHash) -> Option<PeerStatus> {
        let chain = chain_up_to(reader, tip)?;
        let mut tips = lock(&self.tips);
        if let Err(index) = tips.peer_tips.binary_search(tip) {
            tips.peer_tips.insert(index, *tip);
        }
        Some(chain)
    }

    /// Takes a snapshot of the chain. Blocking.
    pub(crate) fn read(&self, reader: &ChainReader) -> ChainSnapshot {
        let mut stamp = lock(&self.stamp);
        *stamp += 1;
        let tips = lock(&self.tips).clone();
        let best = reader.best_header();
        let tip = reader.tip();

        // Start the locator at the best header, so that peers do not resend known headers.
        let mut locator = reader.locator();
        if locator.first() != Some(&best.hash) {
            locator.insert(0, best.hash);
            locator.truncate(MAX_LOCATOR);
        }

        let our_chain =
            PeerStatus { best_hash: tip.hash, best_height: tip.height, work: tip.chainwork };
        let target =
            best_available_chain(reader, &tips, tip.chainwork, best.hash).unwrap_or(our_chain);
        let mut missing = reader.missing_blocks_towards(&target.best_hash, MISSING_WINDOW);
        // An invalid block counts as missing, and even our tip is invalid until `invalidateblock`
        // has disconnected it.
        if chain_up_to(reader, &target.best_hash).is_none() {
            missing.clear();
        }

        ChainSnapshot {
            stamp: *stamp,
            tip: tip.hash,
            tip_height: tip.height,
            best_header: best.hash,
            best_header_height: best.height,
            best_header_work: best.chainwork,
            target: target.best_hash,
            target_height: target.best_height,
            target_work: target.work,
            locator,
            missing,
        }
    }

    /// Selects the headers that may be stored: their chain must exceed `min_work` and reach the
    /// configured minimum chain work. Blocking.
    pub(crate) fn check_headers_work(
        &self,
        reader: &ChainReader,
        now: u64,
        headers: Vec<BlockHeader>,
        min_work: Work,
        presync: Option<Box<HeadersPresync>>,
    ) -> Result<CheckedHeaders, PresyncError> {
        if let Some(mut presync) = presync {
            let store = presync.process(&headers, now)?;
            let presync = if presync.is_done() { None } else { Some(presync) };
            return Ok(CheckedHeaders { store, presync });
        }

        // If the headers are all known or follow an invalid block, the chain stores none of them,
        // and reports which case applies.
        let is_unknown = |header: &BlockHeader| reader.header_info(&header.hash()).is_none();
        let Some(first_unknown) = headers.iter().position(is_unknown) else {
            return Ok(CheckedHeaders { store: headers, presync: None });
        };
        let parent = headers[first_unknown].prev_block;
        if reader.header_info(&parent).is_some_and(|info| info.is_invalid) {
            return Ok(CheckedHeaders { store: headers, presync: None });
        }

        let start = reader.header_chain(&parent).ok_or(PresyncError::Unconnected)?;
        // The headers must exceed `min_work`, but need only reach `minimum_work`, so subtract one.
        let min_work = min_work.max(self.minimum_work.saturating_sub(ONE_HASH));
        let unknown_headers = headers[first_unknown..].to_vec();
        check_work(reader.spec(), self.salt, min_work, start, unknown_headers, now)
    }

    /// Whether a valid header's block should be relayed: its parent is not far behind our tip and
    /// has the minimum chain work.
    pub(crate) fn should_relay(&self, reader: &ChainReader, header: &BlockHeader) -> bool {
        let work_of = |hash: &BlockHash| reader.header_info(hash).map(|info| info.chainwork);
        let oldest_parent = reader.hash_at(min_relay_height(reader.tip().height));
        let oldest_parent_work = oldest_parent.as_ref().and_then(work_of).unwrap_or(Work::ZERO);
        let min_work = oldest_parent_work.max(self.minimum_work);
        work_of(&header.prev_block).is_some_and(|parent_work| parent_work >= min_work)
    }
}

/// Among the peers' valid chains with more than `tip_work`, the one with the most work whose next
/// block is available. The chain of `best_header` wins a tie.
fn best_available_chain(
    reader: &ChainReader,
    tips: &CandidateTips,
    tip_work: Work,
    best_header: BlockHash,
) -> Option<PeerStatus> {
    let mut better_chains: Vec<_> = tips
        .peer_tips
        .iter()
        .filter_map(|tip| chain_up_to(reader, tip))
        .filter(|chain| chain.work > tip_work)
        .collect();
    better_chains.sort_by_key(|chain| Reverse((chain.work, chain.best_hash == best_header)));

    let first_missing =
        |tip: &BlockHash| reader.missing_blocks_towards(tip, 1).first().map(|(_, hash)| *hash);
    better_chains.into_iter().find(|chain| !tips.is_unavailable(|| first_missing(&chain.best_hash)))
}

/// Whether a valid header's chain has more work than the active chain.
pub(crate) fn exceeds_tip_work(reader: &ChainReader, header: &BlockHeader) -> bool {
    let Some(parent) = reader.header_info(&header.prev_block) else {
        return false;
    };
    let Ok(target) = header.bits.to_target() else {
        return false;
    };
    parent.chainwork.checked_add(target.work()).is_some_and(|work| work > reader.tip().chainwork)
}

/// The chain that ends at `hash`, if that header is known and not marked invalid.
pub(crate) fn chain_up_to(reader: &ChainReader, hash: &BlockHash) -> Option<PeerStatus> {
    let info = reader.header_info(hash).filter(|info| !info.is_invalid)?;
    Some(PeerStatus { best_hash: *hash, best_height: info.height, work: info.chainwork })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quarry_chain::testing::TestChain;

    use super::super::validation::validate_headers;
    use super::*;
    use crate::sync::{HeadersValidationResult, PeerKey, SyncEvent};
    use crate::task_result::TaskResult;

    fn tips(peer_tips: &[BlockHash]) -> CandidateTips {
        CandidateTips { peer_tips: peer_tips.to_vec(), unavailable_blocks: Vec::new() }
    }

    /// ```text
    /// genesis ── a1 ── a2
    ///             └── b2 ── b3
    /// ```
    #[test]
    fn block_exceeds_tip_work_only_on_a_better_chain() {
        let chain = TestChain::new();
        let a = chain.extend(2);
        let b2 = chain.block_on(a[0].hash(), Vec::new(), 1);
        assert!(!exceeds_tip_work(chain.reader(), &b2.header));
        let next = chain.block_on(a[1].hash(), Vec::new(), 0);
        assert!(exceeds_tip_work(chain.reader(), &next.header));
        chain.submit(&b2).unwrap();
        let b3 = chain.block_on(b2.hash(), Vec::new(), 1);
        assert!(exceeds_tip_work(chain.reader(), &b3.header));
    }

    /// ```text
    /// genesis ── a1            (ours)
    ///        ├── b1 ── b2      (headers only; a peer has them)
    ///        └── c1 … c3       (headers only; nobody has them)
    /// ```
    #[test]
    fn sync_target_is_the_best_available_chain() {
        let chain = TestChain::new();
        let genesis = chain.reader().tip().hash;
        let branch = |tag, length| {
            let mut parent = genesis;
            (0..length)
                .map(|_| {
                    let block = chain.block_on(parent, Vec::new(), tag);
                    parent = block.hash();
                    chain.handle().submit_headers_blocking(vec![block.header]).unwrap();
                    block
                })
                .collect::<Vec<_>>()
        };
        let (a, b, c) = (branch(1, 1), branch(2, 2), branch(3, 3));
        chain.submit(&a[0]).unwrap();

        let source = SnapshotSource::new(Work::ZERO, [0; 32]);
        let alone = source.read(chain.reader());
        assert_eq!(alone.target, a[0].hash());
        assert_eq!(alone.best_header, c[2].hash());
        assert!(alone.missing.is_empty());

        assert!(source.set_tips(tips(&[b[1].hash()])));
        assert!(!source.set_tips(tips(&[b[1].hash()])));
        let snapshot = source.read(chain.reader());
        assert_eq!((snapshot.target, snapshot.target_height), (b[1].hash(), 2));
        assert_eq!(snapshot.missing, [(1, b[0].hash()), (2, b[1].hash())]);
        assert!(snapshot.stamp > alone.stamp);

        source.add_chain(chain.reader(), &c[2].hash());
        assert_eq!(source.read(chain.reader()).missing.len(), 3);
        // No peer delivers c1, so chain b is the best available.
        let peer_tips = vec![b[1].hash(), c[2].hash()];
        let unavailable_blocks = vec![c[0].hash()];
        assert!(source.set_tips(CandidateTips { peer_tips, unavailable_blocks }));
        assert_eq!(source.read(chain.reader()).target, b[1].hash());
        // Unknown tips and tips with less work are not chosen.
        assert!(source.set_tips(tips(&[genesis, BlockHash::from_bytes([9; 32])])));
        assert_eq!(source.read(chain.reader()).target, a[0].hash());
    }

    /// The headers of a separately mined chain of `length` blocks from the genesis block.
    fn made_elsewhere(tag: u32, length: u32) -> Vec<BlockHeader> {
        let chain = TestChain::new();
        let blocks = (0..length).map(|_| {
            let block = chain.block_on(chain.reader().tip().hash, Vec::new(), tag);
            chain.submit(&block).unwrap();
            block.header
        });
        blocks.collect()
    }

    /// H5.
    ///
    /// ```text
    /// genesis ── a1 … a20    (ours)
    ///        ├── b1 … b20    (as much work: not stored)
    ///        └── c1 … c21    (more: stored)
    /// ```
    ///
    /// Covers scenario H5.
    #[test]
    fn headers_without_more_work_are_not_stored() {
        let chain = TestChain::new();
        chain.extend(20);
        let source = Arc::new(SnapshotSource::new(Work::ZERO, [1; 32]));
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let validate = |headers: Vec<BlockHeader>| {
            let min_work = source.read(chain.reader()).target_work;
            let handle = chain.handle().clone();
            let snapshot = Arc::clone(&source);
            let call = validate_headers(handle, snapshot, PeerKey(1), headers, min_work, None);
            match runtime.block_on(call) {
                TaskResult::Validated(SyncEvent::HeadersValidated {
                    result,
                    presync,
                    proven_chain,
                    ..
                }) => (result, presync.is_some(), proven_chain),
                other => panic!("unexpected {other:?}"),
            }
        };
        let accepted = HeadersValidationResult::Accepted;
        assert_eq!(validate(made_elsewhere(2, 20)), (accepted, true, None));
        assert_eq!(chain.reader().header_count(), 21);
        let (result, in_presync, has) = validate(made_elsewhere(3, 21));
        assert_eq!((result, in_presync), (accepted, false));
        assert_eq!(has.unwrap().best_height, 21);
        assert_eq!(chain.reader().header_count(), 42);
        // A last header with false difficulty bits must not get the earlier headers stored.
        let mut headers = made_elsewhere(4, 5);
        headers[4].bits = quarry_core::primitives::CompactTarget(0x1000_ffff);
        let result = validate(headers).0;
        assert_eq!(result, HeadersValidationResult::Invalid);
        assert_eq!(chain.reader().header_count(), 42);
    }

    /// H5 via gossip: blocks on old parents or below the minimum chain work are not relayed or
    /// stored.
    ///
    /// Covers scenario H5.
    #[test]
    fn low_work_blocks_are_not_relayed() {
        let chain = TestChain::new();
        let blocks = chain.extend(20);
        let at = |height: usize| {
            let parent = blocks[height - 1].hash();
            chain.block_on(parent, Vec::new(), 9).header
        };
        let source = SnapshotSource::new(Work::ZERO, [0; 32]);
        let should_relay =
            |source: &SnapshotSource, height| source.should_relay(chain.reader(), &at(height));
        assert!(should_relay(&source, 20) && should_relay(&source, 13));
        assert!(!should_relay(&source, 12) && !should_relay(&source, 1));
        let strict = SnapshotSource::new(chain.reader().tip().chainwork, [0; 32]);
        assert!(should_relay(&strict, 20) && !should_relay(&strict, 19));
    }
}

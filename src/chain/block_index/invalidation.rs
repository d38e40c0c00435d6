//! Setting and clearing invalid flags (`BLOCK_FAILED_VALID`). The cost depends on the number of
//! blocks above the affected block and on side branches, not on the length of the chain.
//!
//! Old headers are *archived*: they are on disk only, and must be loaded before they can change.
//! These are the active blocks below the height `base`, and old side branches. If loading fails,
//! the database rejects all later writes, so these methods return no error.

use std::collections::HashSet;

use itertools::Itertools;
use quarry_core::primitives::{BlockHash, Work};

use super::BlockIndex;
use crate::storage::BodyState;

impl BlockIndex {
    /// Marks a block invalid and its descendants as having an invalid ancestor. The caller must
    /// then store the block's record, and move the tip if the block is on the active chain.
    pub fn mark_invalid(&mut self, hash: &BlockHash) {
        self.load_side(hash);
        // Invalidating an active block takes work from the tip, so a side branch at any height may
        // win. Load them all, and the active chain from the block's parent up.
        if let Some(info) = self.describe(hash)
            && info.in_active_chain
        {
            let is_loaded = self.load_sides(0) && self.load_fork(&info.header.prev_block);
            if !is_loaded {
                return;
            }
        }

        if let Some(entry) = self.entries.get_mut(hash) {
            entry.record.state = BodyState::Invalid;
        }
        self.refresh_from(hash);
        if self.is_active(hash) {
            self.restore_pruned_candidates(hash);
        }
        self.choose_best_headers();
    }

    /// Clears the invalid flag of a block, its ancestors and its descendants. Returns the blocks
    /// whose record changed. `has_body` reports whether a block's body is stored.
    pub(crate) fn clear_invalid(
        &mut self,
        hash: &BlockHash,
        has_body: &mut dyn FnMut(&BlockHash) -> bool,
    ) -> Vec<BlockHash> {
        self.load_sides(0);
        let mut changed = Vec::new();
        for hash in self.reconsidered_with(hash) {
            if let Some(entry) = self.entries.get_mut(&hash)
                && entry.record.state == BodyState::Invalid
            {
                if has_body(&hash) {
                    entry.record.state = BodyState::Stored;
                } else {
                    entry.record.state = BodyState::HeaderOnly;
                    entry.record.received = None;
                    entry.record.tx_count = None;
                }
                changed.push(hash);
            }
        }
        for hash in &changed {
            self.refresh_from(hash);
        }

        // Missing ancestor bodies may have arrived while the block was marked invalid.
        for hash in changed.clone() {
            for linked in self.link(&hash) {
                if !changed.contains(&linked) {
                    changed.push(linked);
                }
            }
        }
        self.choose_best_headers();
        changed
    }

    /// The blocks whose invalid flags are cleared when `hash` is reconsidered: the block with its
    /// descendants, and then its invalid ancestors.
    fn reconsidered_with(&self, hash: &BlockHash) -> Vec<BlockHash> {
        // An archived block lists no children, so its descendants need a search.
        let mut blocks = match self.describe(hash) {
            Some(info) if info.in_active_chain && info.height < self.base => {
                self.invalid_descendants(hash, info.height)
            }
            _ => self.subtree(hash),
        };
        let mut current = *hash;
        while let Some(entry) = self.entries.get(&current)
            && entry.invalid_ancestor
        {
            current = entry.record.header.prev_block;
            blocks.push(current);
        }
        blocks
    }

    /// The descendants of the archived block `root` that are marked invalid, parents first.
    fn invalid_descendants(&self, root: &BlockHash, root_height: u32) -> Vec<BlockHash> {
        self.entries
            .iter()
            .filter(|(_, entry)| entry.record.state == BodyState::Invalid)
            .filter(|(hash, _)| self.ancestor(hash, root_height) == Some(*root))
            .map(|(hash, entry)| (entry.record.height, *hash))
            .sorted()
            .map(|(_, hash)| hash)
            .collect()
    }

    /// A block and its descendants, parents first. They must all be in memory.
    fn subtree(&self, root: &BlockHash) -> Vec<BlockHash> {
        let mut subtree = vec![*root];
        let mut visited = 0;
        while let Some(hash) = subtree.get(visited) {
            if let Some(entry) = self.entries.get(hash) {
                subtree.extend_from_slice(&entry.children);
            }
            visited += 1;
        }
        subtree
    }

    fn parent_of(&self, hash: &BlockHash) -> Option<BlockHash> {
        self.get(hash).map(|record| record.header.prev_block)
    }

    /// Propagates a change of a block's validity to its descendants, the tip candidates and the
    /// header tips.
    fn refresh_from(&mut self, root: &BlockHash) {
        let mut affected = self.subtree(root);
        for hash in &affected {
            let is_parent_invalid =
                self.parent_of(hash).is_some_and(|parent| self.is_invalid(&parent));
            if let Some(entry) = self.entries.get_mut(hash) {
                entry.invalid_ancestor = is_parent_invalid;
            }
        }
        // The root's parent may have become a header tip, or ceased to be one.
        affected.extend(self.parent_of(root));
        for hash in &affected {
            self.update_candidate(hash);
            self.update_header_tip(hash);
        }
    }

    /// Adds a header to the valid header tips or removes it, according to its current state.
    pub(super) fn update_header_tip(&mut self, hash: &BlockHash) {
        let Some(entry) = self.entries.get(hash) else {
            return;
        };
        let tip = (entry.record.chainwork, *hash);
        if !entry.is_invalid() && entry.children.iter().all(|child| self.is_invalid(child)) {
            self.header_tips.insert(tip);
        } else {
            self.header_tips.remove(&tip);
        }
    }

    /// Restores the pruned tip candidates that have at least the work of the parent of `hash`, an
    /// active block being invalidated. Visits only blocks with that much work, however many
    /// branches end lower.
    fn restore_pruned_candidates(&mut self, hash: &BlockHash) {
        let parent = self.parent_of(hash).and_then(|parent| self.get(&parent));
        let min_work = parent.map_or(Work::ZERO, |record| record.chainwork);
        let mut to_visit: Vec<BlockHash> = self
            .header_tips
            .iter()
            .rev()
            .take_while(|(work, _)| *work >= min_work)
            .map(|(_, hash)| *hash)
            .collect();
        let mut visited = HashSet::new();
        while let Some(hash) = to_visit.pop() {
            if let Some(record) = self.get(&hash)
                && record.chainwork >= min_work
                && visited.insert(hash)
            {
                self.update_candidate(&hash);
                to_visit.push(record.header.prev_block);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;
    use std::collections::BTreeSet;

    use proptest::prelude::*;
    use quarry_core::consensus::ChainSpec;
    use quarry_core::primitives::{BlockHeader, CompactTarget};

    use super::*;
    use crate::block_index::Rank;
    use crate::storage::HeaderRecord;

    const UNIT: Work = {
        let mut one = [0; 32];
        one[31] = 1;
        Work::from_be_bytes(one)
    };

    fn genesis_record() -> HeaderRecord {
        HeaderRecord {
            header: ChainSpec::regtest().genesis_block().header,
            height: 0,
            chainwork: UNIT,
            base: CompactTarget(0),
            latest_time: 1,
            state: BodyState::Connected,
            received: Some(0),
            tx_count: Some(1),
        }
    }

    /// A child header, made unique by using `number` as its nonce.
    fn record_after(parent: &HeaderRecord, number: u32) -> HeaderRecord {
        HeaderRecord {
            header: BlockHeader {
                prev_block: parent.header.hash(),
                nonce: number,
                ..parent.header
            },
            height: parent.height + 1,
            chainwork: parent.chainwork.checked_add(UNIT).expect("test chains are short"),
            state: BodyState::HeaderOnly,
            received: None,
            tx_count: None,
            ..*parent
        }
    }

    /// Compares the index's incremental state with a brute-force scan of all headers.
    fn check(block_index: &BlockIndex) {
        let entries = block_index.entries.iter();
        let valid = entries.filter(|(_, entry)| !entry.is_invalid());
        let (mut best, mut ends) = (None, BTreeSet::new());
        for (hash, entry) in valid {
            let work = entry.record.chainwork;
            let received = entry.record.received.filter(|_| entry.has_body());
            best = best.max(received.map(|received| Rank {
                chainwork: work,
                received: Reverse(received),
                hash: *hash,
            }));
            if entry.children.iter().all(|child| block_index.is_invalid(child)) {
                ends.insert((work, *hash));
            }
        }
        assert_eq!(block_index.candidates.last().copied(), best);
        assert_eq!(block_index.header_tips, ends);
        let (header, record) = block_index.best_header();
        assert!(!block_index.is_invalid(&header));
        assert_eq!(Some(record.chainwork), ends.last().map(|(work, _)| *work));
    }

    /// Activates the best chain, as the engine does after each change.
    fn activate_best(block_index: &mut BlockIndex) {
        let best = block_index.best_candidate().expect("the genesis block is a candidate");
        let path = block_index.path_from_tip(&best);
        block_index.set_active(path.fork_height, &path.connect);
    }

    proptest! {
        /// After any sequence of insertions, invalidations and reconsiderations, the index picks
        /// the same best chains as a brute-force scan.
        ///
        /// Covers scenario B21.
        #[test]
        fn best_chains_match_brute_force_after_invalidations(steps in prop::collection::vec((0_u8..10, any::<prop::sample::Index>()), 0..60)) {
            let first = genesis_record();
            let mut hashes = vec![first.header.hash()];
            let mut block_index = BlockIndex::new(hashes[0], vec![(hashes[0], first)]);
            let mut bodies = HashSet::from([hashes[0]]);
            for (number, (step, pick)) in (1..).zip(steps) {
                // Mostly pick a recent block, so that chains grow long.
                let near = hashes.len().saturating_sub(4);
                let hash = match step {
                    0..5 => *pick.get(&hashes[near..]),
                    _ => *pick.get(&hashes),
                };
                let known = block_index.get(&hash).expect("the block is in the index");
                match step {
                    0..6 if !block_index.is_invalid(&hash) => {
                        let record = record_after(&known, number);
                        let hash = record.header.hash();
                        block_index.insert(hash, record);
                        hashes.push(hash);
                        if step > 0 {
                            bodies.insert(hash);
                            block_index.body_stored(&hash, 1);
                        }
                    }
                    6 if !block_index.is_invalid(&hash) && bodies.insert(hash) => {
                        block_index.body_stored(&hash, 1);
                    }
                    7 | 8 if known.height > 0 => block_index.mark_invalid(&hash),
                    9 => {
                        block_index.clear_invalid(&hash, &mut |hash| bodies.contains(hash));
                    }
                    _ => {}
                }
                check(&block_index);
                activate_best(&mut block_index);
                check(&block_index);
            }
        }
    }
}

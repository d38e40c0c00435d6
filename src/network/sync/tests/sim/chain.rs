//! The simulation's global block store, and each host's view of the chain.
//!
//! Headers are valid under the regtest rules, including proof of work (about two hashes each). A
//! body is only a size in bytes. Quarry's headers presync validates what a host stores; block
//! connection, scripts and disk I/O are not simulated.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use itertools::Itertools;
use quarry_core::consensus::{BLOCK_VERSION, ChainSpec, HeaderChain};
use quarry_core::primitives::{BlockHash, BlockHeader, MerkleRoot, Work};

use crate::limits::MISSING_WINDOW;
use crate::sync::{
    BlockValidationResult, CandidateTips, ChainSnapshot, HeadersValidationResult, PeerStatus,
};

/// Maximum headers per response.
const MAX_HEADERS: usize = 2_000;
/// Blocks up to this size in bytes are gossiped in full.
const MAX_FULL_GOSSIP_BYTES: u64 = 64 << 10;

/// A block that some host has mined.
pub(crate) struct MinedBlock {
    pub header: BlockHeader,
    /// The header chain that ends at this block.
    pub chain: HeaderChain,
    /// Size of the block body.
    pub bytes: u64,
}

/// Every block in the simulation.
pub(crate) struct BlockStore {
    pub spec: Arc<ChainSpec>,
    pub genesis: BlockHash,
    blocks: HashMap<BlockHash, MinedBlock>,
    /// Blocks that fail validation once they are downloaded.
    pub(crate) invalid_bodies: HashSet<BlockHash>,
}

impl BlockStore {
    pub(crate) fn new(spec: ChainSpec) -> Self {
        let chain = HeaderChain::from_genesis(&spec);
        let genesis = chain.hash();
        let genesis_block = MinedBlock { header: spec.genesis_block().header, chain, bytes: 300 };
        Self {
            spec: Arc::new(spec),
            invalid_bodies: HashSet::new(),
            genesis,
            blocks: HashMap::from([(genesis, genesis_block)]),
        }
    }

    pub(crate) fn get(&self, hash: &BlockHash) -> &MinedBlock {
        &self.blocks[hash]
    }

    pub(crate) fn len(&self) -> usize {
        self.blocks.len()
    }

    pub(crate) fn height(&self, hash: &BlockHash) -> u32 {
        self.get(hash).chain.height()
    }

    pub(crate) fn work(&self, hash: &BlockHash) -> Work {
        self.get(hash).chain.work()
    }

    pub(crate) fn is_gossiped_in_full(&self, hash: &BlockHash) -> bool {
        self.get(hash).bytes <= MAX_FULL_GOSSIP_BYTES
    }

    /// The size of a block in a range. An empty block, of 300 bytes, deflates to a few.
    pub(crate) fn deflated_size(&self, hash: &BlockHash) -> u64 {
        self.get(hash).bytes - 275
    }

    pub(crate) fn set_size(&mut self, hash: &BlockHash, bytes: u64) {
        self.blocks.get_mut(hash).unwrap().bytes = bytes;
    }

    /// Returns the status that a peer with this tip would advertise.
    pub(crate) fn status(&self, hash: &BlockHash) -> PeerStatus {
        PeerStatus { best_hash: *hash, best_height: self.height(hash), work: self.work(hash) }
    }

    /// Mines a child of `parent` with timestamp `time`, or the earliest valid timestamp if that is
    /// later.
    pub(crate) fn mine(
        &mut self,
        parent: &BlockHash,
        time: u64,
        salt: u64,
        bytes: u64,
    ) -> BlockHash {
        let chain = &self.get(parent).chain;
        let earliest = chain.tip_context().median_time_past + 1;
        let mut root = [0; 32];
        root[..8].copy_from_slice(&salt.to_le_bytes());
        let mut header = BlockHeader {
            version: BLOCK_VERSION,
            prev_block: *parent,
            merkle_root: MerkleRoot::from_bytes(root),
            time: u32::try_from(time).unwrap().max(earliest),
            bits: self.spec.pow_limit,
            nonce: 0,
        };
        let target = header.bits.to_target().unwrap();
        while !target.is_met_by(&header.hash()) {
            header.nonce += 1;
        }
        self.insert(header, bytes)
    }

    /// Adds a block whose parent is in the store.
    pub(crate) fn insert(&mut self, header: BlockHeader, bytes: u64) -> BlockHash {
        let mut chain = self.get(&header.prev_block).chain.clone();
        let hash = header.hash();
        chain.extend(&self.spec, &header, &hash, u64::MAX).unwrap();
        let block = MinedBlock { header, chain, bytes };
        self.blocks.insert(hash, block);
        hash
    }
}

/// The headers and blocks that one host has stored.
#[derive(Clone)]
pub(crate) struct Chain {
    headers: HashSet<BlockHash>,
    bodies: HashSet<BlockHash>,
    /// Blocks whose own and ancestors' bodies are all stored.
    linked: HashSet<BlockHash>,
    /// Stored bodies whose parent is not yet linked, keyed by parent.
    unlinked: HashMap<BlockHash, Vec<BlockHash>>,
    /// Blocks that are marked invalid, with their descendants.
    pub invalid: HashSet<BlockHash>,
    best: BlockHash,
    active: Vec<BlockHash>,
}

impl Chain {
    pub(crate) fn new(genesis: BlockHash) -> Self {
        let only = HashSet::from([genesis]);
        Self {
            headers: only.clone(),
            bodies: only.clone(),
            linked: only,
            unlinked: HashMap::new(),
            invalid: HashSet::new(),
            best: genesis,
            active: vec![genesis],
        }
    }

    pub(crate) fn tip(&self) -> BlockHash {
        self.active[self.active.len() - 1]
    }

    pub(crate) fn has_header(&self, hash: &BlockHash) -> bool {
        self.headers.contains(hash)
    }

    pub(crate) fn has_body(&self, hash: &BlockHash) -> bool {
        self.bodies.contains(hash)
    }

    pub(crate) fn header_count(&self) -> usize {
        self.headers.len()
    }

    /// Validates and stores a header. `now` is the host's clock.
    pub(crate) fn accept_header(
        &mut self,
        block_store: &BlockStore,
        hash: &BlockHash,
        now: u64,
    ) -> Result<(), HeadersValidationResult> {
        let block = block_store.get(hash);
        if self.has_header(hash) {
            return Ok(());
        }
        if !self.has_header(&block.header.prev_block) {
            return Err(HeadersValidationResult::Unconnected);
        }
        if self.invalid.contains(&block.header.prev_block) {
            return Err(HeadersValidationResult::OnInvalid);
        }
        if u64::from(block.header.time) > now + u64::from(block_store.spec.max_future_drift) {
            return Err(HeadersValidationResult::Future);
        }
        self.headers.insert(*hash);
        if block.chain.work() > block_store.work(&self.best) {
            self.best = *hash;
        }
        Ok(())
    }

    /// Stores a block body and activates the best chain. Use [`Chain::tip`] to detect a tip change.
    pub(crate) fn accept_body(
        &mut self,
        block_store: &BlockStore,
        hash: &BlockHash,
        now: u64,
    ) -> BlockValidationResult {
        match self.accept_header(block_store, hash, now) {
            Ok(()) => {}
            Err(HeadersValidationResult::Future) => return BlockValidationResult::Future,
            Err(HeadersValidationResult::OnInvalid) => return BlockValidationResult::Invalid,
            Err(_) => return BlockValidationResult::UnknownParent,
        }
        if block_store.invalid_bodies.contains(hash) || self.invalid.contains(hash) {
            self.invalidate(block_store, *hash);
            return BlockValidationResult::Invalid;
        }
        self.bodies.insert(*hash);
        let parent = block_store.get(hash).header.prev_block;
        if !self.linked.contains(&parent) {
            self.unlinked.entry(parent).or_default().push(*hash);
            return BlockValidationResult::Accepted;
        }
        let mut queue = vec![*hash];
        while let Some(hash) = queue.pop() {
            self.linked.insert(hash);
            queue.extend(self.unlinked.remove(&hash).unwrap_or_default());
            if block_store.work(&hash) > block_store.work(&self.tip()) {
                self.activate(block_store, hash);
            }
        }
        BlockValidationResult::Accepted
    }

    /// Stores a chain of small blocks.
    pub(crate) fn extend(&mut self, block_store: &mut BlockStore, headers: &[BlockHeader]) {
        for header in headers {
            let hash = block_store.insert(*header, 300);
            self.headers.insert(hash);
            self.bodies.insert(hash);
            self.linked.insert(hash);
        }
        self.choose_tips(block_store);
    }

    pub(crate) fn invalidate(&mut self, block_store: &BlockStore, hash: BlockHash) {
        self.invalid.insert(hash);
        for hash in self.headers.iter().sorted_by_key(|it| block_store.height(it)) {
            if self.invalid.contains(&block_store.get(hash).header.prev_block) {
                self.invalid.insert(*hash);
            }
        }
        self.choose_tips(block_store);
    }

    /// Finds the best header and the active chain again.
    pub(crate) fn choose_tips(&mut self, block_store: &BlockStore) {
        let [best, tip] = [&self.headers, &self.linked].map(|blocks| {
            let valid = blocks.difference(&self.invalid);
            *valid.max_by_key(|it| (block_store.work(it), *it)).unwrap()
        });
        self.best = best;
        self.activate(block_store, tip);
    }

    fn activate(&mut self, block_store: &BlockStore, mut at: BlockHash) {
        let mut path = Vec::new();
        while !self.is_active(block_store, &at) {
            path.push(at);
            at = block_store.get(&at).header.prev_block;
        }
        self.active.truncate(block_store.height(&at) as usize + 1);
        self.active.extend(path.iter().rev());
    }

    /// Returns the active chain's block at a height.
    pub(crate) fn active_at(&self, height: u32) -> BlockHash {
        self.active[height as usize]
    }

    pub(crate) fn is_active(&self, block_store: &BlockStore, hash: &BlockHash) -> bool {
        self.active.get(block_store.height(hash) as usize) == Some(hash)
    }

    pub(crate) fn snapshot(
        &self,
        block_store: &BlockStore,
        candidate_tips: &CandidateTips,
        stamp: u64,
    ) -> ChainSnapshot {
        let tip = self.tip();
        let tip_work = block_store.work(&tip);
        let target = candidate_tips
            .peer_tips
            .iter()
            .filter(|last| self.has_header(last) && block_store.work(last) > tip_work)
            .filter(|last| !self.invalid.contains(last))
            .filter(|last| {
                !candidate_tips
                    .is_unavailable(|| self.missing(block_store, last).first().map(|at| at.1))
            })
            .max_by_key(|last| (block_store.work(last), **last == self.best))
            .copied()
            .unwrap_or(tip);
        let mut missing = self.missing(block_store, &target);
        missing.truncate(MISSING_WINDOW);
        ChainSnapshot {
            stamp,
            tip,
            tip_height: block_store.height(&tip),
            best_header: self.best,
            best_header_height: block_store.height(&self.best),
            best_header_work: block_store.work(&self.best),
            target,
            target_height: block_store.height(&target),
            target_work: block_store.work(&target),
            locator: self.locator(),
            missing,
        }
    }

    /// Returns the blocks up to `last` whose bodies are missing, lowest first.
    fn missing(&self, block_store: &BlockStore, last: &BlockHash) -> Vec<(u32, BlockHash)> {
        let mut missing = Vec::new();
        let mut at = *last;
        while !self.linked.contains(&at) {
            if !self.has_body(&at) {
                missing.push((block_store.height(&at), at));
            }
            at = block_store.get(&at).header.prev_block;
        }
        missing.reverse();
        missing
    }

    fn locator(&self) -> Vec<BlockHash> {
        let mut locator = vec![self.best];
        let (mut height, mut step) = (self.active.len() - 1, 1);
        loop {
            if locator.last() != Some(&self.active[height]) {
                locator.push(self.active[height]);
            }
            if height == 0 {
                return locator;
            }
            if locator.len() > 10 {
                step *= 2;
            }
            height = height.saturating_sub(step);
        }
    }

    /// Returns the active chain's blocks after the first `locator` hash that is on it.
    pub(crate) fn blocks_after(
        &self,
        block_store: &BlockStore,
        locator: &[BlockHash],
    ) -> &[BlockHash] {
        let active_height = |hash: &BlockHash| {
            let known = self.has_header(hash).then(|| block_store.height(hash) as usize);
            known.filter(|height| self.active.get(*height) == Some(hash))
        };
        let start = locator.iter().find_map(active_height).unwrap_or(0) + 1;
        &self.active[start..]
    }

    /// Returns the headers of the first blocks of [`Self::blocks_after`].
    pub(crate) fn headers_after(
        &self,
        block_store: &BlockStore,
        locator: &[BlockHash],
    ) -> Vec<BlockHeader> {
        let blocks = self.blocks_after(block_store, locator).iter().take(MAX_HEADERS);
        blocks.map(|hash| block_store.get(hash).header).collect()
    }
}

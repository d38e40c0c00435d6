//! A minimal chain for the node under test, and generators of valid headers.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use quarry_core::consensus::{BLOCK_VERSION, ChainSpec, HeaderChain, Retarget, required_bits};
use quarry_core::primitives::{BlockHash, BlockHeader, MerkleRoot, Work};

use crate::network::limits::MISSING_WINDOW;
use crate::network::sync::{CandidateTips, ChainSnapshot, PeerStatus};

/// The Unix time on all nodes, later than every header's timestamp.
pub(super) const NOW: u64 = 4_000_000_000;

/// Regtest: every header has the same work.
pub(super) fn flat() -> ChainSpec {
    ChainSpec::regtest()
}

/// Regtest with difficulty adjustment.
pub(super) fn steep() -> ChainSpec {
    ChainSpec {
        target_spacing: 10,
        retarget: Retarget::Exponential {
            half_life: 60,
            stall_after: 120,
            stall_doubling: 10,
        },
        ..flat()
    }
}

/// The regtest chain work at height `blocks`.
pub(super) fn work(blocks: u64) -> Work {
    let mut bytes = [0; 32];
    bytes[24..].copy_from_slice(&(2 * (blocks + 1)).to_be_bytes());
    Work::from_be_bytes(bytes)
}

/// Mines `length` headers after `start`, `spacing` seconds apart. `tag` distinguishes branches.
pub(super) fn grow(
    spec: &ChainSpec,
    start: &mut HeaderChain,
    tag: u64,
    spacing: u32,
    length: usize,
) -> Vec<BlockHeader> {
    let mut root = [0; 32];
    root[..8].copy_from_slice(&tag.to_le_bytes());
    (0..length)
        .map(|_| {
            let time = start.tip_context().latest_time + spacing;
            let mut header = BlockHeader {
                version: BLOCK_VERSION,
                prev_block: start.hash(),
                merkle_root: MerkleRoot::from_bytes(root),
                time,
                bits: required_bits(spec, start.tip_context(), time).bits,
                nonce: 0,
            };
            let target = header.bits.to_target().unwrap();
            while !target.is_met_by(&header.hash()) {
                header.nonce += 1;
            }
            start.extend(spec, &header, &header.hash(), NOW).unwrap();
            header
        })
        .collect()
}

/// Mines `length` regtest headers on top of the genesis block and the headers in `after`.
pub(super) fn branch(after: &[BlockHeader], tag: u64, length: usize) -> Vec<BlockHeader> {
    let spec = flat();
    let mut start = HeaderChain::from_genesis(&spec);
    for header in after {
        start.extend(&spec, header, &header.hash(), NOW).unwrap();
    }
    grow(&spec, &mut start, tag, 1, length)
}

/// The chain state of the node under test.
pub(super) struct Node {
    pub(super) spec: Arc<ChainSpec>,
    pub(super) genesis: BlockHash,
    /// All known headers except the genesis block's.
    headers: HashMap<BlockHash, BlockHeader>,
    chains: HashMap<BlockHash, HeaderChain>,
    pub(super) bodies: HashSet<BlockHash>,
    pub(super) invalid: HashSet<BlockHash>,
    pub(super) best: BlockHash,
    pub(super) tip: BlockHash,
    pub(super) stamp: u64,
}

impl Node {
    pub(super) fn new(spec: ChainSpec) -> Self {
        let chain = HeaderChain::from_genesis(&spec);
        let genesis = chain.hash();
        Self {
            spec: Arc::new(spec),
            genesis,
            headers: HashMap::new(),
            chains: HashMap::from([(genesis, chain)]),
            bodies: HashSet::new(),
            invalid: HashSet::new(),
            best: genesis,
            tip: genesis,
            stamp: 0,
        }
    }

    pub(super) fn header_count(&self) -> usize {
        self.headers.len()
    }

    pub(super) fn chain_of(&self, hash: &BlockHash) -> Option<&HeaderChain> {
        self.chains.get(hash)
    }

    pub(super) fn height(&self, hash: &BlockHash) -> Option<u32> {
        self.chain_of(hash).map(HeaderChain::height)
    }

    pub(super) fn work(&self, hash: &BlockHash) -> Option<Work> {
        self.chain_of(hash).map(HeaderChain::work)
    }

    /// The chain that ends at a known header.
    pub(super) fn status_at(&self, hash: BlockHash) -> PeerStatus {
        PeerStatus {
            best_hash: hash,
            best_height: self.height(&hash).unwrap(),
            work: self.work(&hash).unwrap(),
        }
    }

    /// Stores a valid header. Returns false if its parent is unknown.
    pub(super) fn add(&mut self, header: &BlockHeader) -> bool {
        let Some(mut chain) = self.chain_of(&header.prev_block).cloned() else {
            return false;
        };
        let hash = header.hash();
        chain.extend(&self.spec, header, &hash, NOW).unwrap();
        if Some(chain.work()) > self.work(&self.best) {
            self.best = hash;
        }
        self.headers.insert(hash, *header);
        self.chains.insert(hash, chain);
        true
    }

    /// Marks a block invalid and activates the best chain without it.
    pub(super) fn invalidate(&mut self, hash: BlockHash) {
        self.invalid.insert(hash);
        let best_of = |is_ready: &dyn Fn(&BlockHash) -> bool| {
            let tips = self.chains.keys().filter(|end| is_ready(end));
            let valid =
                tips.filter(|end| self.chain(**end).iter().all(|h| !self.invalid.contains(h)));
            *valid.max_by_key(|end| self.work(end)).unwrap()
        };
        let best = best_of(&|_| true);
        let tip = best_of(&|end| *end == self.genesis || self.bodies.contains(end));
        (self.best, self.tip) = (best, tip);
    }

    /// Whether a block or one of its ancestors is marked invalid.
    pub(super) fn is_invalid(&self, hash: &BlockHash) -> bool {
        let chain = self.chain(*hash);
        chain.iter().any(|hash| self.invalid.contains(hash))
    }

    /// Clears all invalid marks.
    pub(super) fn reconsider(&mut self) {
        self.invalid.clear();
        let best = self.chains.values().max_by_key(|chain| chain.work());
        self.best = best.unwrap().hash();
    }

    /// The hashes from the genesis block (exclusive) to `hash`.
    fn chain(&self, mut hash: BlockHash) -> Vec<BlockHash> {
        let mut chain = Vec::new();
        while let Some(header) = self.headers.get(&hash) {
            chain.push(hash);
            hash = header.prev_block;
        }
        chain.reverse();
        chain
    }

    /// Stores a block whose parent is stored.
    pub(super) fn take(&mut self, hash: BlockHash) {
        self.bodies.insert(hash);
        if self.work(&hash) > self.work(&self.tip) {
            self.tip = hash;
        }
    }

    /// The sync target: the best available chain in `tips`, or our own tip.
    pub(super) fn goal(&self, tips: &CandidateTips) -> BlockHash {
        let had = tips.had.iter();
        had.filter(|end| self.work(end) > self.work(&self.tip))
            .filter(|end| !self.is_invalid(end))
            .filter(|end| {
                let absent = |hash: &BlockHash| !self.bodies.contains(hash);
                !tips.is_unavailable(|| self.chain(**end).into_iter().find(absent))
            })
            .max_by_key(|end| self.work(end))
            .copied()
            .unwrap_or(self.tip)
    }

    /// Takes a snapshot of the chain for the given candidate tips.
    pub(super) fn snapshot(&mut self, tips: &CandidateTips) -> ChainSnapshot {
        self.stamp += 1;
        let goal = self.goal(tips);
        let missing = (1..)
            .zip(self.chain(goal))
            .filter(|(_, hash)| !self.bodies.contains(hash))
            .take(MISSING_WINDOW)
            .collect();
        let best = self.chain(self.best);
        let mut locator: Vec<_> = best.iter().rev().step_by(7).take(30).copied().collect();
        locator.push(self.genesis);
        let height = |hash| self.height(&hash).unwrap();
        ChainSnapshot {
            stamp: self.stamp,
            tip_height: height(self.tip),
            best_header: self.best,
            best_header_height: height(self.best),
            best_header_work: self.work(&self.best).unwrap(),
            goal,
            goal_height: height(goal),
            goal_work: self.work(&goal).unwrap(),
            locator,
            missing,
        }
    }
}

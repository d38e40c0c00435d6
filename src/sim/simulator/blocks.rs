//! The block tree that all simulated nodes share, and the rewards of its final blocks. A block is
//! final when no reorg can undo it. Such blocks are dropped from memory, and only the sums of their
//! rewards remain.

use quarry_core::consensus::ChainSpec;

use crate::model::chain::BLOCK_WORK;
use crate::model::tree::Tree;
use crate::model::window::{BlockId, Window};

pub(super) const GENESIS: BlockId = 0;

/// What a block contains.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Body {
    /// The index of the node that found the block.
    pub(super) miner: u32,
    /// The expected hashes for this block.
    pub(super) work: u32,
    /// The number of transactions, including the coinbase.
    pub(super) transactions: u32,
    /// In bytes.
    pub(super) size: u32,
    /// Whether the block belongs to the sample from which delays are measured.
    pub(super) is_sampled: bool,
    /// Whether the block contains a payment that a `pay` action has made.
    pub(super) has_payments: bool,
    /// The bytes of this block and its ancestors.
    pub(super) chain_size: u64,
    /// The background payments in this block and its ancestors.
    pub(super) chain_traffic: u64,
}

/// All blocks that are still in memory, on every branch.
pub(super) struct Blocks {
    pub(super) tree: Tree,
    bodies: Window<Body>,
    /// The oldest block in the tree. All blocks that can still matter descend from it.
    root: BlockId,
    /// The satoshis that each node has mined up to `root`.
    final_rewards: Vec<u64>,
}

impl Blocks {
    pub(super) fn new() -> Self {
        let mut tree = Tree::default();
        tree.add(None, 0, BLOCK_WORK);
        let mut bodies = Window::default();
        bodies.push(Body::default());
        Self { tree, bodies, root: GENESIS, final_rewards: Vec::new() }
    }

    pub(super) fn add(&mut self, parent: BlockId, body: Body) -> BlockId {
        self.tree.extend(parent, body.work.into());
        self.bodies.push(body)
    }

    pub(super) fn body(&self, block: BlockId) -> &Body {
        &self.bodies[block]
    }

    /// The number of the next block.
    pub(super) const fn end(&self) -> BlockId {
        self.bodies.end()
    }

    /// The number of blocks in memory.
    pub(super) const fn len(&self) -> usize {
        self.bodies.len()
    }

    /// The miner and the reward of each block of `tip`'s chain above the root.
    fn rewards_in(&self, tip: BlockId, spec: &ChainSpec) -> impl Iterator<Item = (usize, u64)> {
        self.tree.chain(tip).take_while(|block| *block != self.root).map(|block| {
            let reward = spec.subsidy_at(self.tree.height(block));
            (self.bodies[block].miner as usize, reward.units())
        })
    }

    /// The satoshis that `node` has mined in `tip`'s chain.
    pub(super) fn rewards(&self, node: usize, tip: BlockId, spec: &ChainSpec) -> u64 {
        let final_rewards = self.final_rewards.get(node).copied().unwrap_or(0);
        self.rewards_in(tip, spec)
            .filter(|(miner, _)| *miner == node)
            .fold(final_rewards, |sum, (_, reward)| sum.saturating_add(reward))
    }

    /// Drops the blocks before `root`, and adds the rewards up to `root` to the miners' totals.
    /// `nodes` is the number of nodes in the network.
    pub(super) fn drop_before(&mut self, root: BlockId, nodes: usize, spec: &ChainSpec) {
        let mut rewards = std::mem::take(&mut self.final_rewards);
        rewards.resize(nodes, 0);
        for (miner, reward) in self.rewards_in(root, spec) {
            rewards[miner] = rewards[miner].saturating_add(reward);
        }
        self.final_rewards = rewards;
        self.root = root;
        self.tree.drop_before(root);
        self.bodies.drop_before(root);
    }
}

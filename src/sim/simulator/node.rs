//! The state of one simulated node.

use super::node_chain::{NodeChain, Ranked};
use crate::model::config::TieRule;
use crate::model::window::BlockId;

/// Maximum number of orphans that a node remembers. A real node has the same limit.
const MAX_ORPHANS: usize = 64;

/// An announced block whose parent a node lacks.
#[derive(Debug, Clone, Copy)]
pub(super) struct Orphan {
    pub(super) block: Ranked,
    /// The peer that has announced the block.
    pub(super) peer: usize,
}

/// A node's blocks, the tip on which it mines, and its downloads.
#[derive(Debug, Clone)]
pub(super) struct Node {
    pub(super) chain: NodeChain,
    /// The block on which the node mines. It follows the best block after the validation delay.
    pub(super) tip: Ranked,
    pub(super) is_up: bool,
    /// How the node chooses between tips with the same chain work.
    pub(super) ties: TieRule,
    /// For an attacker with links, the best block that it has announced. `None` for all other
    /// nodes.
    pub(super) disclosed: Option<u32>,
    /// The peer from which the node is downloading blocks.
    pub(super) sync_peer: Option<u32>,
    /// The orphans with more work than the best block, sorted by work.
    pub(super) orphans: Vec<Orphan>,
}

impl Node {
    pub(super) const fn new(tip: Ranked, ties: TieRule) -> Self {
        Self {
            chain: NodeChain::new(tip),
            tip,
            is_up: true,
            ties,
            disclosed: None,
            sync_peer: None,
            orphans: Vec::new(),
        }
    }

    /// Whether the node follows a mining strategy and exchanges blocks over ordinary links. Other
    /// attackers have no links, and their strategies hand blocks over directly.
    #[inline]
    pub(super) const fn is_linked_attacker(&self) -> bool {
        self.disclosed.is_some()
    }

    /// The best block that the node's peers can download.
    #[inline]
    pub(super) fn served_block(&self) -> BlockId {
        self.disclosed.map_or(self.chain.best.block, |block| block as BlockId)
    }

    /// Whether the node chooses between two blocks at random.
    #[inline]
    pub(super) fn draws_between(&self, block: Ranked, rival: Ranked) -> bool {
        self.ties == TieRule::Uniform && block.work == rival.work
    }

    #[inline]
    pub(super) fn has_orphan(&self, block: Ranked) -> bool {
        self.orphans.iter().any(|orphan| orphan.block == block)
    }

    /// Remembers an orphan. If there are too many, forgets the orphan with the least work.
    pub(super) fn add_orphan(&mut self, orphan: Orphan) {
        if self.has_orphan(orphan.block) {
            return;
        }
        let position = self.orphans.partition_point(|other| other.block.work <= orphan.block.work);
        self.orphans.insert(position, orphan);
        if self.orphans.len() > MAX_ORPHANS {
            self.orphans.remove(0);
        }
    }
}

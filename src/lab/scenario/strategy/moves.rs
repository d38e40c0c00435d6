//! What every strategy works with: the two chains that it compares, and the moves that it can make.

use crate::lab::model::tree::Tree;
use crate::lab::model::window::BlockId;

/// A transfer of a block, with the ancestors that the receiver lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Move {
    /// From the attacker's miner to the public network.
    Publish(BlockId),
    /// From the public network to the attacker's miner.
    Adopt(BlockId),
}

/// The two chains that an attacker compares.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tips {
    /// The block on which the attacker mines.
    pub(super) private: BlockId,
    /// The first block seen at the greatest public height.
    pub(super) public: BlockId,
}

impl Tips {
    pub(super) fn lead(self, tree: &Tree) -> i64 {
        i64::from(tree.height(self.private)) - i64::from(tree.height(self.public))
    }

    pub(super) fn adopt(&mut self) -> Move {
        self.private = self.public;
        Move::Adopt(self.public)
    }
}

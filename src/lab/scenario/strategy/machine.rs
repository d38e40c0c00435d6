//! Passes the blocks that an attacker finds or sees to its kind of strategy.

use super::moves::{Move, Tips};
use super::race::{Race, Trial};
use super::selfish;
use crate::lab::model::tree::Tree;
use crate::lab::model::window::BlockId;

/// A strategy and its parameters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Tries again and again to reverse `confirmations` blocks, and abandons an attempt when it is
    /// `give_up` blocks behind.
    Race { confirmations: u32, give_up: u32 },
    /// Withholds blocks to make honest blocks stale.
    Selfish,
}

/// A running strategy.
#[derive(Debug)]
pub(crate) struct Strategy {
    tips: Tips,
    /// `None` for selfish mining, whose only state is the tips.
    race: Option<Race>,
}

impl Strategy {
    /// Starts with both the attacker and the public network at `tip`.
    pub(crate) const fn new(kind: Kind, tip: BlockId) -> Self {
        Self {
            tips: Tips {
                private: tip,
                public: tip,
            },
            race: match kind {
                Kind::Race {
                    confirmations,
                    give_up,
                } => Some(Race::new(confirmations, give_up)),
                Kind::Selfish => None,
            },
        }
    }

    /// The attacker found `block`.
    pub(crate) fn on_found(&mut self, tree: &Tree, block: BlockId) -> Option<Move> {
        // A block found just before a longer chain was adopted is already lost. At equal height
        // the miner stays on its own block, which it saw first.
        if tree.height(block) < tree.height(self.tips.private) {
            return None;
        }
        self.tips.private = block;
        match &mut self.race {
            Some(race) => race.decide(tree, &mut self.tips),
            None => selfish::on_found(tree, self.tips),
        }
    }

    /// One of the attacker's peers switched to `tip`.
    pub(crate) fn on_public(&mut self, tree: &Tree, tip: BlockId) -> Option<Move> {
        if tree.height(tip) <= tree.height(self.tips.public) {
            return None;
        }
        self.tips.public = tip;
        match &mut self.race {
            Some(race) => race.decide(tree, &mut self.tips),
            None => selfish::on_public(tree, &mut self.tips),
        }
    }

    /// Returns the block to publish when the run ends. A selfish miner cashes in its lead; an
    /// unfinished race does not count.
    pub(crate) fn finish(&self, tree: &Tree) -> Option<BlockId> {
        let has_lead = self.race.is_none() && self.tips.lead(tree) > 0;
        has_lead.then_some(self.tips.private)
    }

    /// Returns the trial that the last input ended, if any.
    pub(crate) fn take_trial(&mut self) -> Option<Trial> {
        self.race.as_mut()?.finished.take()
    }
}

//! The race behind a double spend, after Rosenfeld, "Analysis of hashrate-based double-spending"
//! (2014).
//!
//! The attacker follows the public chain until it finds a block, and withholds that block. This
//! starts a trial, in which the next public block stands for the payment. The attacker publishes
//! once the payment has its confirmations and the private chain is longer. The trial succeeds only
//! when a public node has really switched to that chain.

use super::moves::{Move, Tips};
use crate::model::tree::Tree;
use crate::model::window::BlockId;

/// The outcome of one attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trial {
    Won,
    GaveUp,
}

#[derive(Debug)]
pub(super) struct Race {
    confirmations: u32,
    give_up: u32,
    /// The pre-mined block of the current trial.
    premined: Option<BlockId>,
    /// The trial that has ended, until the player counts it.
    pub(super) finished: Option<Trial>,
}

impl Race {
    pub(super) const fn new(confirmations: u32, give_up: u32) -> Self {
        Self { confirmations, give_up, premined: None, finished: None }
    }

    pub(super) fn decide(&mut self, tree: &Tree, tips: &mut Tips) -> Option<Move> {
        let public_height = tree.height(tips.public);
        let lead = tips.lead(tree);
        if tips.published > tree.work(tips.public) {
            // The public nodes have yet to answer the last move.
            return None;
        }
        if let Some(premined) = self.premined {
            let is_confirmed = public_height + 1 >= tree.height(premined) + self.confirmations;
            let trial = if tree.contains(tips.public, premined) {
                Trial::Won
            } else if is_confirmed && lead > 0 {
                return Some(tips.publish(tree, tips.private));
            } else if is_confirmed && -lead >= i64::from(self.give_up) {
                Trial::GaveUp
            } else {
                return None;
            };
            self.finished = Some(trial);
            self.premined = None;
        }
        match lead {
            ..0 => Some(tips.adopt()),
            0 => None,
            1 => {
                self.premined = Some(tips.private);
                None
            }
            // Every trial must start with a lead of exactly one block.
            _ => Some(tips.publish(tree, tree.parent(tips.private)?)),
        }
    }
}

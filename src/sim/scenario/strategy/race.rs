//! The race behind a double spend, after Rosenfeld, "Analysis of hashrate-based double-spending"
//! (2014).
//!
//! The attacker follows the public chain until it finds a block, and withholds that block. This
//! starts a trial, in which the next public block stands for the payment. The attacker publishes
//! once the payment has its confirmations and the private chain is longer. The trial succeeds only
//! when a public node has really switched to that chain.
//!
//! The attack is repeated for as long as the run lasts, and the fraction of the trials that it wins
//! estimates its probability of success. No real transaction is involved.

use super::moves::{Move, Tips};
use crate::model::tree::Tree;
use crate::model::window::BlockId;

/// The outcome of one trial, which is one attempt to reverse a payment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trial {
    /// A public node has switched to the attacker's chain.
    Won,
    /// The attacker has fallen too far behind, and has abandoned its chain.
    GaveUp,
}

/// Where the current trial stands.
enum Standing {
    /// The attacker goes on mining in private.
    Undecided,
    /// The payment is confirmed and the private chain is longer, so publishing it reverses the
    /// payment.
    ReadyToPublish,
    Ended(Trial),
}

/// The state of an attacker that runs one trial after another.
#[derive(Debug)]
pub(super) struct Race {
    /// The number of confirmations that the merchant waits for.
    confirmations: u32,
    /// Once the payment is confirmed, the attacker gives up if it is this many blocks behind.
    give_up: u32,
    /// The withheld block with which the current trial began. It is `None` between trials.
    premined: Option<BlockId>,
    /// The outcome of the latest trial, until `Strategy::take_trial` takes it to be counted.
    pub(super) finished: Option<Trial>,
}

impl Race {
    pub(super) const fn new(confirmations: u32, give_up: u32) -> Self {
        Self { confirmations, give_up, premined: None, finished: None }
    }

    /// Returns the attacker's move, if any, after the private or the public tip has changed.
    /// Records that move in `tips`, and sets `finished` if a trial has ended.
    pub(super) fn decide(&mut self, tree: &Tree, tips: &mut Tips) -> Option<Move> {
        if tips.published > tree.work(tips.public) {
            // The public nodes have not yet switched to the block that was published last.
            return None;
        }
        let lead = tips.lead(tree);
        if let Some(premined) = self.premined {
            match self.standing(tree, tips.public, premined, lead) {
                Standing::Undecided => return None,
                Standing::ReadyToPublish => return Some(tips.publish(tree, tips.private)),
                Standing::Ended(trial) => {
                    self.finished = Some(trial);
                    self.premined = None;
                }
            }
        }
        self.prepare_trial(tree, tips, lead)
    }

    /// Assesses the trial that began with the block `premined`. `lead` is the number of blocks by
    /// which the private chain is ahead, and is negative if it is behind.
    fn standing(&self, tree: &Tree, public_tip: BlockId, premined: BlockId, lead: i64) -> Standing {
        if tree.contains(public_tip, premined) {
            return Standing::Ended(Trial::Won);
        }
        // The payment is in the public block at the height of `premined`. That block counts as the
        // first confirmation.
        let payment_height = tree.height(premined);
        let is_confirmed = tree.height(public_tip) + 1 >= payment_height + self.confirmations;
        if !is_confirmed {
            Standing::Undecided
        } else if lead > 0 {
            Standing::ReadyToPublish
        } else if -lead >= i64::from(self.give_up) {
            Standing::Ended(Trial::GaveUp)
        } else {
            Standing::Undecided
        }
    }

    /// Between two trials, works towards a lead of exactly one block, and then starts a trial.
    fn prepare_trial(&mut self, tree: &Tree, tips: &mut Tips, lead: i64) -> Option<Move> {
        match lead {
            ..0 => Some(tips.adopt()),
            0 => None,
            1 => {
                self.premined = Some(tips.private);
                None
            }
            // Publishing all private blocks except the last reduces the lead to one block.
            _ => Some(tips.publish(tree, tree.parent(tips.private)?)),
        }
    }
}

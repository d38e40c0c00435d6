//! Runs one attacker's mining strategy: tracks the tips of its private chain and of the public
//! chain, and asks the strategy for a move whenever one of them changes.

use std::sync::Arc;

use super::external::{Clock, NodeInfo, Session};
use super::kind::Kind;
use super::moves::{Cause, Choice, Move, Tips};
use super::optimal::{self, Solution};
use super::race::{Race, Trial};
use crate::error::LabError;
use crate::model::tree::Tree;
use crate::model::window::BlockId;

/// The part of a strategy that makes the decisions, with the state that it needs.
enum Chooser {
    /// Repeated double-spend attempts, which are called trials.
    Race(Race),
    /// A strategy that [`Kind::choose`] implements.
    Fixed(Kind),
    /// A precomputed table of the best choices.
    Optimal(Arc<Solution>),
    /// A running external program.
    External(Box<dyn Session>),
}

/// A running strategy.
pub(crate) struct Strategy {
    tips: Tips,
    chooser: Chooser,
}

impl Strategy {
    /// Starts with both the attacker and the public network at `tip`.
    pub(crate) fn new(kind: &Kind, node: &NodeInfo, tip: BlockId) -> Result<Self, LabError> {
        let chooser = match *kind {
            Kind::Race { confirmations, give_up } => {
                Chooser::Race(Race::new(confirmations, give_up))
            }
            Kind::Optimal { share, gamma } => Chooser::Optimal(optimal::best(share, gamma)),
            Kind::External(ref program) => Chooser::External(program.start(node)?),
            _ => Chooser::Fixed(kind.clone()),
        };
        let tips = Tips { private: tip, public: tip, published: 0 };
        Ok(Self { tips, chooser })
    }

    /// Notes a block that the attacker has found, or to which one of its peers has switched. Returns
    /// true if that changes one of the two chains, so that [`Self::decide`] must follow.
    #[inline]
    pub(crate) fn see(&mut self, tree: &Tree, cause: Cause, block: BlockId) -> bool {
        let tips = &mut self.tips;
        let work = tree.work(block);
        match cause {
            // A block found just before a better chain was adopted is already lost. With equal work,
            // the miner stays on its own block, which it saw first.
            Cause::Found if work >= tree.work(tips.private) => tips.private = block,
            Cause::Public if work > tree.work(tips.public) => tips.public = block,
            _ => return false,
        }
        true
    }

    /// Returns the attacker's move, if any. Call it after `see` has returned true, with the same
    /// `cause`. Only an external program can make it fail.
    pub(crate) fn decide(
        &mut self,
        tree: &Tree,
        cause: Cause,
        clock: Clock<'_>,
    ) -> Result<Option<Move>, LabError> {
        if let Chooser::Race(race) = &mut self.chooser {
            return Ok(race.decide(tree, &mut self.tips));
        }
        let situation = self.tips.situation(tree, cause);
        let choice = match &mut self.chooser {
            // The public nodes have only followed the attacker's last move.
            _ if situation.public == 0 && cause == Cause::Public => Choice::Wait,
            // A race has returned above, so this is never reached.
            Chooser::Race(_) => Choice::Wait,
            // A fixed strategy always has a choice: validation rejects a table of rules with a gap.
            Chooser::Fixed(kind) => kind.choose(situation).unwrap_or(Choice::Wait),
            Chooser::Optimal(solution) => solution.choose(situation),
            Chooser::External(session) => session.choose(situation, clock)?,
        };
        Ok(self.tips.make_move(tree, choice, cause))
    }

    /// Returns the block to publish when the run ends. An attacker that is ahead publishes its
    /// whole private chain, so that those blocks count as revenue. An unfinished race is dropped
    /// instead.
    pub(crate) fn finish(&self, tree: &Tree) -> Option<BlockId> {
        let has_lead = !matches!(self.chooser, Chooser::Race(_)) && self.tips.lead(tree) > 0;
        has_lead.then_some(self.tips.private)
    }

    /// Returns the trial that the last decision ended, if any.
    pub(crate) const fn take_trial(&mut self) -> Option<Trial> {
        match &mut self.chooser {
            Chooser::Race(race) => race.finished.take(),
            _ => None,
        }
    }
}

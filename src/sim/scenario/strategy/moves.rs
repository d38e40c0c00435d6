//! What every mining strategy works with: the attacker's private chain, the public chain, and the
//! moves that the attacker can make.
//!
//! The `Tips` of the two chains are summarized as a `Situation`. A strategy responds with a
//! `Choice`, and `Tips::make_move` turns that into a `Move`, which names the block to transfer.

use std::cmp::Ordering;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::tree::Tree;
use crate::model::window::BlockId;

/// A transfer of a block, with the ancestors that the receiver lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Move {
    /// From the attacker's miner to the public network.
    Publish(BlockId),
    /// Publishes `block` as the immediate answer to the public block `rival`, which has the same work.
    Answer { block: BlockId, rival: BlockId },
    /// From the public network to the attacker's miner.
    Adopt(BlockId),
}

/// What an attacker does about the public chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Choice {
    /// Goes on mining, and publishes nothing.
    Wait,
    /// Abandons the private chain. It needs a negative lead.
    Adopt,
    /// Publishes as many blocks as the public chain has since the fork. It needs a public block, and a
    /// lead of 0 or more.
    Match,
    /// Publishes one block more than the public chain has since the fork. It needs a positive lead.
    Override,
}

/// Why an attacker has to choose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Cause {
    /// The attacker has found a block.
    Found,
    /// The public chain has grown by a block that the private chain lacks.
    Public,
}

/// All that a choice depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Situation {
    /// What has just happened.
    pub event: Cause,
    /// The public length plus the lead. This is the length of the private chain since the fork, unless
    /// the two chains have different difficulties.
    pub(crate) private: u32,
    /// The length of the public chain since the fork.
    pub(crate) public: u32,
    /// Whether the attacker has published a block with the same work as the public tip.
    pub(crate) tie: bool,
}

impl Situation {
    /// The number of blocks by which the private chain is ahead. It is negative if it is behind.
    pub(crate) const fn lead(self) -> i64 {
        self.private as i64 - self.public as i64
    }

    /// If `choice` is impossible in this situation, returns what it would need, for an error
    /// message.
    pub(crate) const fn forbids(self, choice: Choice) -> Option<&'static str> {
        match choice {
            // The attacker's node would keep its own chain, as every node does.
            Choice::Adopt if self.lead() >= 0 => Some("a longer public chain"),
            Choice::Match if self.public == 0 => Some("a public block since the fork"),
            Choice::Match if self.lead() < 0 => Some("a private chain as long as the public one"),
            Choice::Override if self.lead() <= 0 => Some("a longer private chain"),
            _ => None,
        }
    }
}

impl fmt::Display for Situation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { event, private, public, tie } = self;
        let lead = self.lead();
        write!(
            f,
            "event = \"{event}\", private = {private}, public = {public}, lead = {lead}, tie = {tie}"
        )
    }
}

/// The two chains that an attacker compares.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tips {
    /// The block on which the attacker mines.
    pub(super) private: BlockId,
    /// The first block seen with the most public work.
    pub(super) public: BlockId,
    /// The chain work up to which the private chain has been published.
    pub(super) published: u64,
}

impl Tips {
    /// The number of private blocks with more chain work than the public tip or, as a negative number,
    /// the reverse. At one difficulty, this is the difference of the heights.
    pub(super) fn lead(self, tree: &Tree) -> i64 {
        let blocks_beyond = |tip, other| {
            // Real nodes can report a block before its parent, so the ancestor may be unknown.
            let level = tree.ancestor_with_work(tip, tree.work(other)).unwrap_or(other);
            i64::from(tree.height(tip).saturating_sub(tree.height(level)).max(1))
        };
        match tree.work(self.private).cmp(&tree.work(self.public)) {
            Ordering::Greater => blocks_beyond(self.private, self.public),
            Ordering::Equal => 0,
            Ordering::Less => -blocks_beyond(self.public, self.private),
        }
    }

    /// Summarizes the two chains after `event`.
    pub(super) fn situation(self, tree: &Tree, event: Cause) -> Situation {
        let public = tree.branch_length(self.public, self.private) as u32;
        let has_matched = public > 0 && self.published == tree.work(self.public);
        Situation {
            event,
            private: (i64::from(public) + self.lead(tree)).max(0) as u32,
            public,
            tie: has_matched && event == Cause::Found,
        }
    }

    /// Returns the transfer that carries out `choice`, which must be possible, and records it.
    /// Returns `None` if there is nothing to transfer, as when the block is already published.
    pub(super) fn make_move(&mut self, tree: &Tree, choice: Choice, event: Cause) -> Option<Move> {
        match choice {
            Choice::Wait => None,
            Choice::Adopt => Some(self.adopt()),
            Choice::Match => self.match_public(tree, event),
            Choice::Override => self.override_public(tree),
        }
    }

    /// Publishes the private block that ties with the public tip.
    fn match_public(&mut self, tree: &Tree, event: Cause) -> Option<Move> {
        let rival = self.public;
        let work = tree.work(rival);
        let block = self.private_block_nearest(tree, work)?;
        let is_below_fork = tree.work(block) != work && tree.contains(rival, block);
        if is_below_fork || tree.work(block) <= self.published {
            return None;
        }
        let publish = self.publish(tree, block);
        let is_answer = event == Cause::Public && self.published == work;
        Some(if is_answer { Move::Answer { block, rival } } else { publish })
    }

    /// The block of the private chain whose chain work is nearest to `work`, or the lower of two.
    /// At different difficulties, no block has exactly the public work.
    fn private_block_nearest(self, tree: &Tree, work: u64) -> Option<BlockId> {
        let distance = |block| tree.work(block).abs_diff(work);
        let below = tree.ancestor_with_work(self.private, work)?;
        if distance(below) > 0
            && let Some(above) = tree.ancestor(self.private, tree.height(below) + 1)
            && distance(above) < distance(below)
        {
            return Some(above);
        }
        Some(below)
    }

    /// Publishes the first private block that has more work than any block that is public already.
    fn override_public(&mut self, tree: &Tree) -> Option<Move> {
        // The public nodes may not have switched to the last published block yet.
        let work = tree.work(self.public).max(self.published);
        let block = tree
            .ancestor_with_work(self.private, work)
            .and_then(|level| tree.ancestor(self.private, tree.height(level) + 1))
            .unwrap_or(self.private);
        if tree.work(block) <= self.published {
            return None;
        }
        Some(self.publish(tree, block))
    }

    /// Records that the private chain is published up to `block`, and returns that move.
    pub(super) fn publish(&mut self, tree: &Tree, block: BlockId) -> Move {
        self.published = tree.work(block);
        Move::Publish(block)
    }

    /// Abandons the private chain for the public one, and returns that move.
    pub(super) const fn adopt(&mut self) -> Move {
        self.private = self.public;
        self.published = 0;
        Move::Adopt(self.public)
    }
}

//! Divides the honest hash rate in a tie: by a given γ if an attacker has forced it, or uniformly.

use super::node_chain::Ranked;
use crate::model::random::{keyed, to_fraction};

/// The streams of random numbers.
const SIDES: u64 = u64::MAX - 4;
const PRIORITIES: u64 = 1 << 60;
/// Maximum number of ties that are remembered. Only a split network has more than the latest.
const MAX_TIES: usize = 64;

/// Whether a node with the uniform rule prefers `block` to `rival`. A random priority for each block
/// makes every tip equally likely, however many arrive and in whatever order.
pub(super) fn wins_draw(seed: u64, node: usize, block: Ranked, rival: Ranked) -> bool {
    let priority = |tip: Ranked| keyed(seed, PRIORITIES | tip.block as u64, node as u64);
    priority(block) > priority(rival)
}

/// Blocks with the same work.
#[derive(Debug)]
struct Tie {
    /// The public block.
    rival: Ranked,
    /// The blocks with which attackers have matched it.
    attacker_blocks: Vec<Ranked>,
}

#[derive(Debug)]
pub(super) struct Ties {
    gamma: f64,
    seed: u64,
    /// The latest comes last.
    recent: Vec<Tie>,
}

impl Ties {
    pub(super) const fn new(gamma: f64, seed: u64) -> Self {
        Self { gamma, seed, recent: Vec::new() }
    }

    pub(super) fn add(&mut self, block: Ranked, rival: Ranked) {
        if let Some(tie) = self.recent.last_mut().filter(|tie| tie.rival == rival) {
            tie.attacker_blocks.push(block);
            return;
        }
        if self.recent.len() == 2 * MAX_TIES {
            self.recent.drain(..MAX_TIES);
        }
        self.recent.push(Tie { rival, attacker_blocks: vec![block] });
    }

    /// Returns the parent of the block with number `find`, if its honest miner has `tip` in a tie and
    /// takes another side. The attackers share γ equally.
    pub(super) fn other_side(&self, tip: Ranked, find: usize) -> Option<Ranked> {
        let tie = self.recent.iter().rev().find(|tie| tie.rival.work <= tip.work)?;
        if tie.rival.work != tip.work {
            return None;
        }
        let draw = to_fraction(keyed(self.seed, SIDES, find as u64));
        let side = if draw < self.gamma {
            let index = (draw / self.gamma * tie.attacker_blocks.len() as f64) as usize;
            *tie.attacker_blocks.get(index)?
        } else if tie.attacker_blocks.contains(&tip) {
            tie.rival
        } else {
            tip
        };
        (side != tip).then_some(side)
    }
}

//! Decides on which tip an honest miner mines when several tips have the same chain work.
//!
//! There are two independent rules. Under the uniform rule (`wins_draw`), each node picks one of
//! the tied tips at random. The γ rule (`Ties`) applies when an attacker forces a tie by publishing
//! a withheld block. As in Eyal and Sirer's model of selfish mining, the fraction γ of the honest
//! hash rate then mines on the attacker's block.

use super::node_chain::Ranked;
use crate::model::random::{keyed, to_fraction};

/// The random stream from which a miner's side is drawn. A stream is the second argument of
/// `keyed`. Its value is arbitrary, but must differ from those of the simulator's other streams.
const SIDE_STREAM: u64 = u64::MAX - 4;
/// Combined with a block's number, the random stream of that block's priority at each node.
const PRIORITY_STREAM: u64 = 1 << 60;
/// The number of ties that are kept when old ones are dropped, which happens at twice this number.
/// Ties before the latest matter only while the network is partitioned.
const RETAINED_TIES: usize = 64;

/// Whether a node with the uniform rule prefers `block` to `rival`, which has the same chain work.
///
/// The node gives each block a fixed random priority, and prefers the higher one. Every tied tip is
/// therefore equally likely to win, however many arrive and in whatever order.
pub(super) fn wins_draw(seed: u64, node: usize, block: Ranked, rival: Ranked) -> bool {
    let priority = |tip: Ranked| keyed(seed, PRIORITY_STREAM | tip.block as u64, node as u64);
    priority(block) > priority(rival)
}

/// A public block, and the blocks with the same chain work that attackers have published against
/// it.
#[derive(Debug)]
struct Tie {
    /// The public block.
    rival: Ranked,
    /// The blocks with which attackers have matched it.
    attacker_blocks: Vec<Ranked>,
}

/// The recent ties that attackers have forced, with the parameters of the γ rule.
#[derive(Debug)]
pub(super) struct Ties {
    /// The probability that an honest miner in a tie mines on an attacker's block.
    gamma: f64,
    seed: u64,
    /// The latest comes last.
    recent: Vec<Tie>,
}

impl Ties {
    pub(super) const fn new(gamma: f64, seed: u64) -> Self {
        Self { gamma, seed, recent: Vec::new() }
    }

    /// Records that an attacker has published `block` to tie with the public block `rival`.
    pub(super) fn add(&mut self, block: Ranked, rival: Ranked) {
        if let Some(tie) = self.recent.last_mut().filter(|tie| tie.rival == rival) {
            tie.attacker_blocks.push(block);
            return;
        }
        if self.recent.len() == 2 * RETAINED_TIES {
            self.recent.drain(..RETAINED_TIES);
        }
        self.recent.push(Tie { rival, attacker_blocks: vec![block] });
    }

    /// Draws the block on which an honest miner with `tip` finds its next block. Returns `None` if
    /// the miner stays on `tip`, either by the draw or because no tie has the chain work of `tip`.
    ///
    /// With probability γ the miner takes an attacker's block, each being equally likely. Otherwise
    /// it takes a public block. `next_block` is the number that the new block will get, so that
    /// each block has a draw of its own.
    pub(super) fn other_side(&self, tip: Ranked, next_block: usize) -> Option<Ranked> {
        // Skip the recent ties that are ahead of the miner. Only the next one can involve its tip.
        let tie = self.recent.iter().rev().find(|tie| tie.rival.work <= tip.work)?;
        if tie.rival.work != tip.work {
            return None;
        }
        let draw = to_fraction(keyed(self.seed, SIDE_STREAM, next_block as u64));
        let side = if draw < self.gamma {
            // Here `draw / gamma` is uniform in [0, 1), so the same draw can select the attacker.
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

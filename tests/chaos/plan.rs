//! Draws the steps of a walk. It never looks at a node, so a seed always gives the same steps.

use std::collections::BTreeSet;
use std::time::Duration;

use test_support::rng::Rng;

use crate::layout::Layout;
use crate::step::{Pace, Removal, Shape, Step};
use crate::topology::{Family, Graph, Link, NodeId, Peering, Topology};

/// Coins that are set aside for large blocks and payments, one per transaction. Each is spent once,
/// so those on different branches never conflict.
pub const STOCK_COINS: usize = 1_000;
/// The payments with which a walk on more than eight nodes starts. Gossip misses a peer only now and
/// then, and among the random steps, a block often confirms a payment before the next check.
pub const OPENING_PAYMENTS: usize = 8;
/// Maximum steps between two checks.
const MAX_UNCHECKED: usize = 3;
const HOUR: i64 = 3_600;
/// Clocks stay within this offset, so that no transaction reaches the mempool expiry of two weeks.
const MAX_CLOCK_OFFSET: i64 = 10 * 24 * HOUR;

/// A transaction that no step has tried to confirm yet.
#[derive(Clone, Copy)]
struct Unconfirmed {
    node: NodeId,
    step: usize,
    fee_rate: usize,
}

pub struct Plan {
    rng: Rng,
    pub layout: Layout,
    /// The number of the latest step. The first is 1.
    pub number: usize,
    /// Steps since the last check.
    unchecked: usize,
    /// Nodes on which a concurrent step may still run.
    busy: BTreeSet<NodeId>,
    unconfirmed: Vec<Unconfirmed>,
    next_coin: usize,
    /// The clock of every node that no step has set apart.
    common_clock: i64,
}

type Draw = fn(&mut Plan) -> Option<Step>;

impl Plan {
    pub fn new(family: Family, seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        Self {
            layout: Layout::new(Topology::draw(family, seed, &mut rng)),
            rng,
            number: 0,
            unchecked: 0,
            busy: BTreeSet::new(),
            unconfirmed: Vec::new(),
            next_coin: 0,
            common_clock: 0,
        }
    }

    /// Draws a step and applies it to the layout.
    pub fn next_step(&mut self) -> (Step, Pace) {
        // A draw fails if its step is impossible now. Repairs outweigh the disruptions that they
        // end, so that the network is intact much of the time and a burst has far to travel.
        let draws: [(usize, Draw); 18] = [
            (30, Self::burst),
            (16, Self::payment),
            (16, Self::replacement),
            (3, Self::large_block),
            (5, Self::large_payment),
            (8, Self::quick_blocks),
            (6, Self::reorg),
            (4, Self::invalidate),
            (20, Self::reconsider),
            (5, Self::cut),
            (24, Self::heal),
            (4, Self::shape),
            (12, Self::unshape),
            (2, Self::skew_clock),
            (16, Self::align_clocks),
            (2, |plan| plan.stoppable().map(Step::Stop)),
            (2, |plan| plan.stoppable().map(Step::Kill)),
            (24, Self::start),
        ];
        let is_opening =
            self.layout.topology.family != Family::Small && self.number < OPENING_PAYMENTS;
        let draws: &[(usize, Draw)] = if is_opening { &[(1, Self::payment)] } else { &draws };
        let step = loop {
            if let Some(step) = self.rng.weighted(draws)(self) {
                break step;
            }
        };
        let pace = self.pace(&step);
        self.record(&step);
        (step, pace)
    }

    /// Returns a step that ends a disruption, or `None` once the network is intact.
    pub fn next_repair(&mut self) -> Option<Step> {
        self.busy.clear();
        let draws: [Draw; 5] =
            [Self::unshape, Self::start, Self::align_clocks, Self::reconsider, Self::heal];
        let step = draws.iter().find_map(|draw| draw(self))?;
        self.record(&step);
        Some(step)
    }

    /// Returns a step that mines one block, which ends any tie.
    pub fn tie_break(&mut self) -> Step {
        let step = Step::Burst { node: 1, blocks: 1 };
        self.record(&step);
        step
    }

    fn record(&mut self, step: &Step) {
        self.number += 1;
        self.layout.apply(self.number, step);
        match *step {
            Step::Payment { node, fee_rate, .. } | Step::Replacement { node, fee_rate, .. } => {
                self.unconfirmed.retain(|tx| tx.node != node);
                self.unconfirmed.push(Unconfirmed { node, step: self.number, fee_rate });
            }
            Step::Burst { .. } | Step::QuickBlocks { .. } => self.unconfirmed.clear(),
            _ => {}
        }
    }

    fn pace(&mut self, step: &Step) -> Pace {
        self.unchecked += 1;
        if self.unchecked == MAX_UNCHECKED || !self.rng.one_in(4) {
            self.unchecked = 0;
            self.busy.clear();
            return Pace::Checked;
        }
        match *step {
            Step::Burst { node, .. }
            | Step::Payment { node, .. }
            | Step::LargeBlock { node, .. }
            | Step::Reorg { node, .. }
                if self.rng.one_in(2) =>
            {
                self.busy.insert(node);
                Pace::Concurrent
            }
            _ => Pace::Unchecked,
        }
    }

    fn idle(&self) -> Vec<NodeId> {
        let running = self.layout.running();
        running.filter(|node| !self.busy.contains(node)).collect()
    }

    /// Draws an idle node that can mine. A node whose clock lags would reject its own blocks.
    fn miner(&mut self) -> Option<NodeId> {
        let mut nodes = self.idle();
        nodes.retain(|node| self.layout.clocks[node] >= self.common_clock);
        let topology = &self.layout.topology;
        if topology.graph == Graph::Line && self.rng.one_in(2) {
            nodes.retain(|node| [1, topology.size].contains(node));
        }
        self.rng.pick(nodes)
    }

    fn burst(&mut self) -> Option<Step> {
        let node = self.miner()?;
        // In a burst of about 100 blocks, announcements and sync overlap. Such bursts take most of
        // a walk's CPU time, so they are common only on lines, where a lost tip stalls nodes.
        let is_line = self.layout.topology.graph == Graph::Line;
        let sizes = [
            (30, 1..=1),
            (40, 2..=12),
            (8, 13..=79),
            (if is_line { 22 } else { 8 }, 80..=130),
            (2, 131..=500),
        ];
        let size = self.rng.weighted(&sizes);
        let blocks = self.rng.within(size);
        Some(Step::Burst { node, blocks })
    }

    fn payment(&mut self) -> Option<Step> {
        Some(Step::Payment {
            node: self.rng.pick(self.idle())?,
            recipient: self.rng.within(self.layout.topology.nodes()),
            fee_rate: self.rng.within(0..=5),
            has_lock_time: self.rng.one_in(2),
        })
    }

    fn replacement(&mut self) -> Option<Step> {
        let idle = self.idle();
        let replaceable = self.unconfirmed.iter().filter(|tx| idle.contains(&tx.node));
        let old = self.rng.pick(replaceable)?;
        Some(Step::Replacement {
            node: old.node,
            of: old.step,
            fee_rate: old.fee_rate + self.rng.within(2..=10),
        })
    }

    fn large_block(&mut self) -> Option<Step> {
        let node = self.miner()?;
        // From 72 to 480 KB.
        let size = self.rng.weighted(&[(3, 3..=6), (1, 7..=20)]);
        let transactions = self.rng.within(size);
        Some(Step::LargeBlock {
            node,
            first_coin: self.take_coins(transactions)?,
            transactions,
            is_broadcast: self.rng.one_in(3),
        })
    }

    fn large_payment(&mut self) -> Option<Step> {
        Some(Step::LargePayment { node: self.rng.pick(self.idle())?, coin: self.take_coins(1)? })
    }

    fn quick_blocks(&mut self) -> Option<Step> {
        // The step counts the miner's links, so the earlier steps must have been checked.
        if !self.layout.is_intact() || self.unchecked > 0 {
            return None;
        }
        let miner = self.miner()?;
        let others = self.layout.running().filter(|node| *node != miner);
        Some(Step::QuickBlocks { miner, payer: self.rng.pick(others)?, coin: self.take_coins(1)? })
    }

    /// Returns the first of `count` unused stock coins.
    fn take_coins(&mut self, count: usize) -> Option<usize> {
        self.next_coin += count;
        (self.next_coin <= STOCK_COINS).then_some(self.next_coin - count)
    }

    fn depth(&mut self) -> usize {
        let depths = self.rng.weighted(&[(6, 1..=3), (3, 4..=20), (1, 21..=150)]);
        self.rng.within(depths)
    }

    fn reorg(&mut self) -> Option<Step> {
        let removals = [(4, None), (1, Some(Removal::Drop)), (1, Some(Removal::DoubleSpend))];
        Some(Step::Reorg {
            node: self.miner()?,
            depth: self.depth(),
            removal: self.rng.weighted(&removals),
        })
    }

    fn invalidate(&mut self) -> Option<Step> {
        let mut nodes = self.idle();
        nodes.retain(|node| !self.layout.invalidations.contains_key(node));
        Some(Step::Invalidate { node: self.rng.pick(nodes)?, depth: self.depth() })
    }

    fn reconsider(&mut self) -> Option<Step> {
        let invalidation = |node| Some((node, *self.layout.invalidations.get(&node)?));
        let invalidations = self.idle().into_iter().filter_map(invalidation);
        let (node, of) = self.rng.pick(invalidations)?;
        Some(Step::Reconsider { node, of })
    }

    fn cut(&mut self) -> Option<Step> {
        let layout = &self.layout;
        if layout.topology.peering == Peering::Ordinary {
            let online = layout.running().filter(|node| !layout.isolated.contains(node));
            return self.rng.pick(online).map(Step::Isolate);
        }
        let mut links: Vec<Link> = layout.open_links().collect();
        if self.rng.one_in(2) {
            links = vec![self.rng.pick(links)?];
        } else {
            let side: Vec<_> = layout.running().filter(|_| self.rng.one_in(2)).collect();
            links.retain(|(low, high)| side.contains(low) != side.contains(high));
        }
        (!links.is_empty()).then_some(Step::Cut(links))
    }

    fn heal(&mut self) -> Option<Step> {
        if let Some(node) = self.rng.pick(&self.layout.isolated) {
            return Some(Step::Rejoin(*node));
        }
        let one = *self.rng.pick(&self.layout.cut)?;
        Some(Step::Heal(if self.rng.one_in(4) {
            vec![one]
        } else {
            self.layout.cut.iter().copied().collect()
        }))
    }

    fn shape(&mut self) -> Option<Step> {
        let millis = |count: usize| Duration::from_millis(count as u64);
        let mut links = vec![self.rng.pick(self.layout.topology.links())?];
        let mut latency = millis(self.rng.within(1..=100));
        let rates = [(1, 1_000_000), (2, 10_000_000), (1, 100_000_000)];
        let mut bits_per_second = self.rng.weighted(&rates);
        // Harsh shapes apply to one link only, or the walk would spend its time waiting.
        match self.rng.within(1..=12) {
            1 => latency = millis(500),
            2 => bits_per_second = 200_000,
            3..=5 => links = self.layout.topology.links().collect(),
            _ => {}
        }
        let shape = Shape {
            latency,
            jitter: latency * self.rng.weighted(&[(1, 0), (1, 1)]) / 2,
            bits_per_second,
        };
        Some(Step::Shape(links, shape))
    }

    fn unshape(&mut self) -> Option<Step> {
        let links: Vec<Link> = self.layout.shapes.keys().copied().collect();
        (!links.is_empty()).then_some(Step::Unshape(links))
    }

    fn skew_clock(&mut self) -> Option<Step> {
        let mut nodes = self.idle();
        nodes.retain(|node| self.layout.clocks[node] == self.common_clock);
        // Three hours exceed the allowed drift of two. A node that lags by that much rejects new
        // blocks, and the other nodes reject the blocks of a node that leads by that much.
        let skews = [(2, -3 * HOUR), (1, HOUR / 2), (2, 3 * HOUR)];
        let offset = self.common_clock + self.rng.weighted(&skews);
        let nodes = vec![self.rng.pick(nodes)?];
        (offset != 0 && offset <= MAX_CLOCK_OFFSET).then_some(Step::MockTime { nodes, offset })
    }

    /// Advances every clock to the latest one. No clock goes back, because a node cannot mine on a
    /// chain that is dated in its future.
    fn align_clocks(&mut self) -> Option<Step> {
        let clocks = &self.layout.clocks;
        let offset = clocks.values().copied().fold(self.common_clock, i64::max);
        let behind = clocks.iter().filter(|(_, clock)| **clock != offset);
        let nodes: Vec<NodeId> = behind.map(|(node, _)| *node).collect();
        self.common_clock = offset;
        (!nodes.is_empty()).then_some(Step::MockTime { nodes, offset })
    }

    /// Draws a node to stop or kill. At least two keep running.
    fn stoppable(&mut self) -> Option<NodeId> {
        let node = self.rng.pick(self.idle())?;
        (self.layout.running().count() > 2).then_some(node)
    }

    fn start(&mut self) -> Option<Step> {
        self.rng.pick(&self.layout.stopped).copied().map(Step::Start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps(seed: u64, count: usize) -> Vec<Step> {
        let mut plan = Plan::new(Family::Small, seed);
        (0..count).map(|_| plan.next_step().0).collect()
    }

    #[test]
    fn seed_determines_the_steps() {
        assert_eq!(steps(7, 250), steps(7, 250));
        assert_ne!(steps(7, 250), steps(15, 250));
    }

    #[test]
    fn short_run_has_every_kind_of_step() {
        let seeds = crate::FIRST.1..crate::FIRST.1 + crate::SEEDS.1;
        let all = seeds.flat_map(|seed| steps(seed, crate::STEPS.1 as usize));
        let kinds: BTreeSet<_> = all.map(|step| step.kind()).collect();
        assert_eq!(kinds.len(), 16, "{kinds:?}");
    }

    #[test]
    fn short_run_sends_long_bursts_along_a_line() {
        let topology = Plan::new(Family::Small, crate::FIRST.1).layout.topology;
        assert_eq!(topology.graph, Graph::Line);
        assert_eq!(topology.peering, Peering::Allowed);
        let mut bursts = steps(crate::FIRST.1, crate::STEPS.1 as usize);
        bursts.retain(|step| matches!(step, Step::Burst { blocks: 80.., .. }));
        assert!(bursts.len() >= 3, "{bursts:?}");
    }
}

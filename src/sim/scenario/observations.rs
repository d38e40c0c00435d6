//! What has happened in a run so far, derived from the updates of its back end.
//!
//! Only the blocks are kept one by one, and only until a back end says that they are final. They
//! then go into a `Tally`. Arrivals, of which there is one per block and node, are reduced to
//! their distribution.
//!
//! A back end is either real nodes, which deliver `Record`s, or the simulator, which also delivers
//! the more compact `ChainEvent`s. A find is the event that a miner finds a block. A cycle consists
//! of the finds between two moments at which all miners agree on the tip; it is settled when it
//! moves into the tally. A public node is one without a mining strategy.

use std::collections::{BTreeMap, HashMap};

use quarry_core::primitives::BlockHash;

use super::cycles::{Find, Mined, classify, cycles};
use super::ideal::IdealRace;
use super::payments::Payments;
use super::roster::Roster;
use super::tally::Tally;
use super::tips::Tips;
use crate::model::chain_event::{ChainEvent, simulated_hash, simulated_txid};
use crate::model::event::{Event, NodeState, Record};
use crate::model::observed::ObservedState;
use crate::model::tree::Tree;
use crate::model::window::{BlockId, Window};
use crate::statistics::{Histogram, Moments, Sample};

/// Maximum number of blocks in a run on real nodes, which then holds about 60 MB.
pub(crate) const MAX_BLOCKS: usize = 200_000;

/// How a block reached a node.
#[derive(Debug, Clone, Copy)]
enum Reached {
    Received,
    BecameTip,
}

/// A block has reached a node.
#[derive(Debug, Clone, Copy)]
struct Arrival {
    node: usize,
    how: Reached,
    time: f64,
}

/// The size of a block. Sizes are ordered by their bytes first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BlockSize {
    pub(crate) bytes: usize,
    pub(crate) transactions: usize,
}

/// What is known about a block, besides its place in the tree.
#[derive(Debug)]
pub struct Block {
    pub transactions: usize,
    /// In bytes.
    pub size: usize,
    /// Whether it is older than the run, as the genesis block and the funding blocks are.
    is_setup: bool,
    /// Whether its delays are measured.
    is_sampled: bool,
    /// Who mined it and when. It is `None` for a setup block, and until the miner has reported it.
    find: Option<Find>,
}

#[derive(Debug, Clone, Copy)]
struct Hashes {
    block: BlockHash,
    parent: BlockHash,
}

/// The blocks that records have described. Real nodes report in no fixed order.
#[derive(Debug, Default)]
struct Reported {
    /// Indexed by [`BlockId`].
    hashes: Vec<Hashes>,
    ids: HashMap<BlockHash, BlockId>,
    /// The blocks that wait for their parent, by its hash.
    orphans: HashMap<BlockHash, Vec<BlockId>>,
    /// The arrivals that nodes reported before the miner reported its find.
    early_arrivals: HashMap<BlockId, Vec<Arrival>>,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct Reorgs {
    pub count: usize,
    /// The most blocks that one reorg disconnected.
    pub(crate) deepest: u32,
}

impl Reorgs {
    fn add(&mut self, disconnected: u32) {
        self.count += 1;
        self.deepest = self.deepest.max(disconnected);
    }
}

/// The totals of one node.
#[derive(Debug, Default)]
pub struct Node {
    pub name: String,
    pub color: &'static str,
    pub found: usize,
    pub reorgs: Reorgs,
}

/// Changes whenever a record arrives, a block is found or the best tip changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Revision {
    records: usize,
    found: usize,
    best_tip: Option<BlockId>,
}

/// The state of a run so far, from which conditions and results are computed.
#[derive(Debug, Default)]
pub struct Observations {
    pub(crate) tree: Tree,
    pub blocks: Window<Block>,
    reported: Reported,
    /// The seed from which the hashes of simulated blocks follow.
    seed: u64,
    records: usize,
    /// The finds that are not in `settled`, in the order of their times.
    finds: Vec<Find>,
    /// The statistics of the cycles that are final.
    settled: Tally,
    /// The number of blocks found during the run.
    pub found: usize,
    /// The largest block found during the run.
    pub(crate) largest: Option<BlockSize>,
    /// Node 1 comes first.
    nodes: Vec<Node>,
    pub(super) tips: Tips,
    /// The reorgs of the public nodes.
    pub(crate) reorgs: Reorgs,
    /// The number of those reorgs, by the blocks that they disconnected.
    pub(crate) reorg_depths: BTreeMap<u32, usize>,
    /// Which nodes are running and connected now.
    pub(super) network: ObservedState,
    /// Identifies the attackers, whose withheld blocks say nothing about the network.
    roster: Roster,
    /// The expected hashes for a block at the start, if the chain retargets.
    first_work: Option<u64>,
    /// An attacker's private tip, if the run has ended before that could become the best tip.
    unpublished: Option<BlockId>,
    /// The time at which mining began.
    pub started: Option<f64>,
    /// The time at which mining ended, unless a number of blocks or trials ended it.
    pub(super) timed_end: Option<f64>,
    /// The height that conditions count from: 0, unless the nodes are attached or the chain retargets.
    pub(super) base_height: u32,
    pub(super) payments: Payments,
    /// The falsified copies that nodes have rejected.
    pub(super) rejections: usize,
    /// From a block's find to its arrival at each other node.
    pub(crate) arrival_delays: Histogram,
    /// From a block's find until each other node had validated it and mined on it.
    pub(crate) switch_delays: Moments,
    /// The number of double-spend attempts that the `race` strategy has finished.
    pub trials: usize,
    pub(crate) trials_won: usize,
}

impl Observations {
    pub(crate) fn new(roster: Roster) -> Self {
        Self {
            settled: Tally::new(roster.clone()),
            tips: Tips::new(roster.clone()),
            roster,
            ..Self::default()
        }
    }

    /// Also counts how the trials of a race would have ended without delays.
    pub(super) fn follow_race(&mut self, confirmations: u32, give_up: u32) {
        self.settled.ideal_race = Some(IdealRace::new(confirmations, give_up));
    }

    /// Updates the observations with the next record of the run.
    pub fn apply(&mut self, record: &Record) {
        self.records += 1;
        self.network.apply(&record.event);
        self.payments.apply(&record.event);
        match &record.event {
            Event::Lab { seed, .. } => self.seed = *seed,
            Event::Difficulty { work } => self.first_work = Some(*work),
            Event::Started => {
                self.started = Some(record.t);
                self.settled.last_time = record.t;
            }
            Event::Node { node, name, color, state, .. } => {
                self.tips.set_up(*node, *state == NodeState::Up);
                let node = self.node_mut(*node);
                node.name.clone_from(name);
                node.color = color;
            }
            Event::Block { hash, parent, height, transactions, size, payments, chain_work }
                if self.id(hash).is_none() =>
            {
                let hashes = Hashes { block: *hash, parent: *parent };
                let block = self.add_reported(hashes, *height, *chain_work);
                // Every block that a record describes belongs to the sample of delays.
                let is_sampled = true;
                self.add_block(*transactions, *size, is_sampled);
                for txid in payments {
                    self.payments.include(block, *txid);
                }
            }
            Event::BlockSeen { hash, node, mined: true } => {
                if let Some(block) = self.id(hash) {
                    self.on_mined(Find { block, miner: *node, time: record.t });
                }
            }
            Event::BlockSeen { hash, node, mined: false } => {
                if let Some(block) = self.id(hash) {
                    self.on_received(block, *node, record.t);
                }
            }
            Event::Tip { node, hash, .. } => {
                if let Some(block) = self.id(hash) {
                    self.on_tip(block, *node, record.t);
                }
            }
            Event::Reorg { node, fork_height, disconnected, .. } if self.started.is_some() => {
                self.on_reorg(*node, *fork_height, *disconnected)
            }
            Event::Inspection(inspection) => {
                let is_rejected =
                    inspection.response.as_ref().is_some_and(|response| !response.accepted);
                self.rejections += usize::from(is_rejected);
            }
            _ => {}
        }
    }

    /// Applies a simulator's event. [`Self::settle`] acts on [`ChainEvent::Final`].
    pub(super) fn apply_chain(&mut self, event: ChainEvent, time: f64) {
        match event {
            ChainEvent::Found { parent, miner, work, transactions, size, is_sampled } => {
                let block = self.tree.extend(parent, work.into());
                self.add_block(transactions as usize, size as usize, is_sampled);
                self.on_found(Find { block, miner, time });
            }
            ChainEvent::Includes { block, payment } => {
                self.payments.include(block, simulated_txid(self.seed, payment));
                if let Some(find) = self.blocks[block].find {
                    self.on_received(block, find.miner, time);
                }
            }
            ChainEvent::Received { block, node } => self.on_received(block, node, time),
            ChainEvent::Tip { block, node, disconnected } => {
                if disconnected > 0
                    && let Some(old) = self.tip(node)
                {
                    self.on_reorg(node, self.tree.height(old) - disconnected, disconnected);
                    // A random choice has moved the node to the other side of a tie. That is no delay.
                    if self.tree.work(old) == self.tree.work(block) {
                        self.tips.set_tip(node, block);
                        return;
                    }
                }
                self.on_tip(block, node, time);
            }
            ChainEvent::Spread { block } => self.tips.spread(block),
            ChainEvent::Learned { .. } | ChainEvent::Final { .. } => {}
        }
    }

    fn node_mut(&mut self, number: usize) -> &mut Node {
        if number > self.nodes.len() {
            self.nodes.resize_with(number, Node::default);
        }
        &mut self.nodes[number - 1]
    }

    /// Adds a block from a record to the tree, and links it to its parent and to any children that
    /// were reported before it.
    fn add_reported(&mut self, hashes: Hashes, height: u32, work: u64) -> BlockId {
        let parent = self.id(&hashes.parent);
        let block = self.tree.add(parent, height, work);
        if parent.is_none() {
            self.reported.orphans.entry(hashes.parent).or_default().push(block);
        }
        for child in self.reported.orphans.remove(&hashes.block).unwrap_or_default() {
            self.tree.set_parent(child, block);
        }
        self.reported.ids.insert(hashes.block, block);
        self.reported.hashes.push(hashes);
        block
    }

    fn add_block(&mut self, transactions: usize, size: usize, is_sampled: bool) {
        self.blocks.push(Block {
            transactions,
            size,
            is_setup: self.started.is_none(),
            is_sampled,
            find: None,
        });
    }

    fn on_received(&mut self, block: BlockId, node: usize, time: f64) {
        self.payments.on_block_seen(block, node);
        self.on_arrival(block, Arrival { node, how: Reached::Received, time });
    }

    /// Handles a node's record that it has mined a block. Only the first such record of a block that
    /// belongs to the run is a find.
    fn on_mined(&mut self, find: Find) {
        let block = &self.blocks[find.block];
        if block.is_setup || block.find.is_some() {
            self.on_received(find.block, find.miner, find.time);
            return;
        }
        self.payments.on_block_seen(find.block, find.miner);
        self.on_found(find);
        for arrival in self.reported.early_arrivals.remove(&find.block).unwrap_or_default() {
            self.on_arrival(find.block, arrival);
        }
    }

    #[inline(always)]
    fn on_found(&mut self, find: Find) {
        let block = &mut self.blocks[find.block];
        block.find = Some(find);
        let size = Some(BlockSize { bytes: block.size, transactions: block.transactions });
        if self.largest < size {
            self.largest = size;
        }
        let previous = self.finds.iter().rposition(|other| other.time <= find.time);
        self.finds.insert(previous.map_or(0, |index| index + 1), find);
        self.found += 1;
        self.node_mut(find.miner).found += 1;
    }

    fn on_tip(&mut self, block: BlockId, node: usize, time: f64) {
        self.tips.set_tip(node, block);
        self.on_arrival(block, Arrival { node, how: Reached::BecameTip, time });
    }

    fn on_reorg(&mut self, node: usize, fork_height: u32, disconnected: u32) {
        self.node_mut(node).reorgs.add(disconnected);
        self.payments.on_reorg(node);
        if self.is_public(node) {
            self.reorgs.add(disconnected);
            self.settled.reorg_events.add(fork_height, disconnected);
            *self.reorg_depths.entry(disconnected).or_default() += 1;
        }
    }

    /// Measures the delay of a block between two public nodes.
    fn on_arrival(&mut self, block: BlockId, arrival: Arrival) {
        let entry = &self.blocks[block];
        if !entry.is_sampled || entry.is_setup || !self.is_public(arrival.node) {
            return;
        }
        let Some(find) = entry.find else {
            self.reported.early_arrivals.entry(block).or_default().push(arrival);
            return;
        };
        if find.miner == arrival.node || !self.is_public(find.miner) {
            return;
        }
        let delay = arrival.time - find.time;
        match arrival.how {
            Reached::Received => self.arrival_delays.add(delay),
            Reached::BecameTip => self.switch_delays.add(delay),
        }
    }

    /// The finds that have not been settled, classified as stale or not by the current best tip.
    pub fn unsettled(&self) -> Vec<Mined> {
        classify(&self.tree, &self.finds, self.best_tip(), &self.roster)
    }

    /// The whole cycles that cannot change any more, now that `block` is final.
    pub(super) fn final_cycles(&self, block: BlockId) -> Vec<Mined> {
        let mut mined = self.unsettled();
        let height = self.tree.height(block);
        let is_final = |cycle: &&[Mined]| {
            cycle.last().is_some_and(|last| last.ends_cycle)
                && cycle.iter().all(|block| block.height <= height)
        };
        let count = cycles(&mined).take_while(is_final).map(<[Mined]>::len).sum();
        mined.truncate(count);
        mined
    }

    /// Adds the result of [`Self::final_cycles`] to the tally, and drops its blocks.
    pub(super) fn settle(&mut self, mined: &[Mined]) {
        let Some(top) = mined.iter().rfind(|block| !block.is_stale()) else {
            return;
        };
        self.settled.add(mined);
        self.finds.drain(..mined.len());
        self.payments.settle(mined);
        self.tree.drop_before(top.block);
        self.blocks.drop_before(top.block);
    }

    /// The statistics of all blocks, if the run ended now.
    pub fn tally(&self) -> Tally {
        let mut tally = self.settled.clone();
        tally.add(&self.unsettled());
        if let Some(time) = self.timed_end {
            tally.end_at(time);
        }
        tally
    }

    pub(super) fn revision(&self) -> Revision {
        Revision { records: self.records, found: self.found, best_tip: self.best_tip() }
    }

    /// The number of a block that a record has described.
    pub fn id(&self, hash: &BlockHash) -> Option<BlockId> {
        self.reported.ids.get(hash).copied()
    }

    /// Whether the block with this hash is older than the run.
    pub(crate) fn is_setup(&self, hash: &BlockHash) -> bool {
        let block = self.id(hash).and_then(|block| self.blocks.get(block));
        block.is_some_and(|block| block.is_setup)
    }

    /// The hash of a block: the reported one, or for a simulated block one derived from the seed.
    pub fn hash(&self, block: BlockId) -> BlockHash {
        match self.reported.hashes.get(block) {
            Some(hashes) => hashes.block,
            None => simulated_hash(self.seed, block),
        }
    }

    pub(crate) fn parent_hash(&self, mined: &Mined) -> BlockHash {
        match self.reported.hashes.get(mined.block) {
            Some(hashes) => hashes.parent,
            None => mined.parent.map_or(BlockHash::ZERO, |parent| self.hash(parent)),
        }
    }

    pub fn node(&self, number: usize) -> Option<&Node> {
        self.nodes.get(number.checked_sub(1)?)
    }

    pub fn name(&self, number: usize) -> &str {
        self.node(number).map_or("", |node| &node.name)
    }

    /// All nodes with their numbers, from 1.
    pub fn numbered(&self) -> impl Iterator<Item = (usize, &Node)> {
        (1..).zip(&self.nodes)
    }

    pub(crate) fn is_public(&self, node: usize) -> bool {
        !self.roster.is_attacker(node)
    }

    pub fn tip(&self, node: usize) -> Option<BlockId> {
        self.tips.of(node)
    }

    /// The public tip with the most work. In a tie, the one that most nodes have.
    pub(crate) fn best_tip(&self) -> Option<BlockId> {
        self.unpublished.or_else(|| self.tips.best(&self.tree))
    }

    /// Makes an attacker's private tip the best tip of a run that has ended early, if it has the
    /// most work. All of a lead would be stale otherwise, however long it is.
    pub(super) fn count_as_published(&mut self, block: BlockId) {
        let work = self.tree.work(block);
        if self.best_tip().is_none_or(|tip| work > self.tree.work(tip)) {
            self.unpublished = Some(block);
        }
    }

    /// Whether the difficulty can change. Only a run on such a chain reports its initial work.
    pub(crate) const fn retargets(&self) -> bool {
        self.first_work.is_some()
    }

    /// The difficulty of a block that takes `work` hashes, as a multiple of that at the start.
    pub(crate) fn difficulty(&self, work: u64) -> f64 {
        self.first_work.map_or(1.0, |first| work as f64 / first.max(1) as f64)
    }

    /// The difficulty of the best tip. It is 1 until the run has found a block.
    pub(crate) fn tip_difficulty(&self) -> f64 {
        // A peer's report of a block can overtake its miner's, so the tip may have no find yet.
        let is_found = |block: &BlockId| self.blocks[*block].find.is_some();
        let Some(tip) = self.best_tip().and_then(|tip| self.tree.chain(tip).find(is_found)) else {
            return 1.0;
        };
        let work = match self.tree.parent(tip) {
            Some(parent) => self.tree.work(tip) - self.tree.work(parent),
            // The parent has been settled and dropped, so the tally supplies the work.
            None => self.settled.growth.points().last().map_or(0, |last| last.work),
        };
        self.difficulty(work)
    }

    /// Whether the best chain includes blocks that the attacker had no time to publish.
    pub(crate) const fn has_unpublished_lead(&self) -> bool {
        self.unpublished.is_some()
    }

    /// The most blocks that a node would lose by switching to the best tip.
    pub(super) fn fork_depth(&self) -> usize {
        let Some(best) = self.best_tip() else {
            return 0;
        };
        self.tips.running().map(|tip| self.tree.branch_length(tip, best)).max().unwrap_or(0)
    }

    /// The blocks found by `miner` that are in its chain, but not in that of `peer`.
    pub(super) fn branch_blocks(&self, miner: usize, peer: usize) -> Option<usize> {
        let tip = self.tip(miner)?;
        let length = self.tree.branch_length(tip, self.tip(peer)?);
        let finds = self.tree.chain(tip).take(length).filter_map(|block| self.blocks[block].find);
        Some(finds.filter(|find| find.miner == miner).count())
    }

    /// The blocks of the best chain that were found during the run: by `miner`, or by any node.
    pub(super) fn main_chain_blocks(&self, miner: Option<usize>) -> usize {
        let first_unsettled = self.finds.iter().map(|find| find.block).min();
        let unsettled = self
            .best_tip()
            .into_iter()
            .flat_map(|tip| self.tree.chain(tip))
            .filter(|block| first_unsettled.is_some_and(|first| *block >= first))
            .filter_map(|block| self.blocks[block].find)
            .filter(|find| miner.is_none_or(|miner| miner == find.miner))
            .count();
        self.settled.main_chain_blocks(miner) + unsettled
    }

    pub(crate) fn stale_blocks(&self) -> usize {
        self.found - self.main_chain_blocks(None)
    }

    /// The mean time before a find, from the previous find or the start.
    pub(super) fn mean_interval(&self) -> Option<f64> {
        if self.found == 0 {
            return None;
        }
        let last_find = self.finds.last().map_or(self.settled.last_time, |find| find.time);
        let end = last_find.max(self.timed_end.unwrap_or(last_find));
        Some((end - self.started?).max(0.0) / self.found as f64)
    }

    /// A node's fraction of the blocks found.
    pub(crate) fn share(&self, node: usize) -> Sample {
        Sample::proportion(self.node(node).map_or(0, |node| node.found), self.found)
    }

    pub(crate) fn success_rate(&self) -> Sample {
        Sample::proportion(self.trials_won, self.trials)
    }
}

//! What has happened in a run so far, derived from the event log.
//!
//! Only the blocks are kept one by one. Arrivals, of which there is one per block and node, are
//! reduced to their distribution.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::cycles::Cycles;
use super::tree::{BlockId, Find, Tree};
use crate::lab::model::event::{Event, NodeState, Record};
use crate::lab::model::observed::ObservedState;
use crate::lab::statistics::{Histogram, Moments, Sample};
use crate::primitives::{BlockHash, Txid};

/// Maximum number of blocks in a run, which then holds about 60 MB.
pub(super) const MAX_BLOCKS: usize = 200_000;

/// How a block reached a node.
#[derive(Debug, Clone, Copy)]
enum Reached {
    Received,
    BecameTip,
}

#[derive(Debug)]
pub(crate) struct Block {
    pub(crate) hash: BlockHash,
    pub(crate) parent: BlockHash,
    pub(crate) transactions: usize,
    /// In bytes.
    pub(crate) size: usize,
    /// Whether it is older than the run, as the genesis block and the funding blocks are.
    pub(crate) is_setup: bool,
    pub(crate) find: Option<Find>,
    /// The nodes' reports that overtook the miner's own, with their times.
    early: Vec<(usize, Reached, f64)>,
    /// The payments in it.
    payments: Vec<Txid>,
}

#[derive(Debug, Default)]
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) color: &'static str,
    pub(crate) is_up: bool,
    pub(crate) tip: Option<BlockId>,
    pub(crate) found: usize,
    pub(crate) reorgs: usize,
    pub(crate) deepest_reorg: u32,
}

#[derive(Debug, Default)]
pub(super) struct Payment {
    /// The blocks that contain it, on any branch.
    blocks: Vec<BlockId>,
    /// The nodes that have had it in their mempool or in a block.
    pub(super) seen_by: BTreeSet<usize>,
}

#[derive(Debug, Default)]
pub(crate) struct Observations {
    pub(crate) tree: Tree,
    /// Indexed by [`BlockId`].
    pub(crate) blocks: Vec<Block>,
    ids: HashMap<BlockHash, BlockId>,
    /// The blocks that wait for their parent, by its hash.
    orphans: HashMap<BlockHash, Vec<BlockId>>,
    /// The blocks found during the run, in the order of their times.
    pub(crate) finds: Vec<Find>,
    nodes: BTreeMap<usize, Node>,
    /// Which nodes are running and connected now.
    pub(super) network: ObservedState,
    /// The node that has a strategy. What it withholds says nothing about the network.
    attacker: Option<usize>,
    /// The time at which mining began.
    pub(crate) started: Option<f64>,
    /// The height that conditions count from: 0, unless the run is on the chain of attached nodes.
    pub(super) base_height: u32,
    payments: HashMap<Txid, Payment>,
    pub(super) labels: HashMap<String, Txid>,
    /// From a block's find to its arrival at each other node.
    pub(crate) arrival_delays: Histogram,
    /// From a block's find until each other node had validated it and mined on it.
    pub(crate) switch_delays: Moments,
    pub(crate) trials: usize,
    pub(crate) trials_won: usize,
}

impl Observations {
    pub(crate) fn new(attacker: Option<usize>) -> Self {
        Self {
            attacker,
            ..Self::default()
        }
    }

    pub(crate) fn apply(&mut self, record: &Record) {
        self.network.apply(&record.event);
        match &record.event {
            Event::Started => self.started = Some(record.t),
            Event::Node {
                node,
                name,
                color,
                state,
                ..
            } => {
                let node = self.nodes.entry(*node).or_default();
                node.name.clone_from(name);
                node.color = color;
                node.is_up = *state == NodeState::Up;
            }
            Event::Block {
                hash,
                parent,
                height,
                transactions,
                size,
                payments,
                ..
            } => {
                let block = Block {
                    hash: *hash,
                    parent: *parent,
                    transactions: *transactions,
                    size: *size,
                    is_setup: self.started.is_none(),
                    find: None,
                    early: Vec::new(),
                    payments: payments.clone(),
                };
                self.add_block(block, *height);
            }
            Event::BlockSeen { hash, node, mined } => {
                if let Some(block) = self.id(hash) {
                    self.on_seen(block, *node, *mined, record.t);
                }
            }
            Event::Tip { node, hash, .. } => {
                if let Some(block) = self.id(hash) {
                    self.nodes.entry(*node).or_default().tip = Some(block);
                    self.on_reached(block, *node, Reached::BecameTip, record.t);
                }
            }
            Event::Reorg {
                node, disconnected, ..
            } if self.started.is_some() => {
                let node = self.nodes.entry(*node).or_default();
                node.reorgs += 1;
                node.deepest_reorg = node.deepest_reorg.max(*disconnected);
            }
            Event::Payment {
                txid,
                label: Some(label),
                ..
            } => {
                self.labels.insert(label.clone(), *txid);
                self.payments.entry(*txid).or_default();
            }
            Event::Mempool { txid, node, .. } => {
                self.payments
                    .entry(*txid)
                    .or_default()
                    .seen_by
                    .insert(*node);
            }
            _ => {}
        }
    }

    fn add_block(&mut self, block: Block, height: u32) {
        if self.ids.contains_key(&block.hash) {
            return;
        }
        let parent = self.id(&block.parent);
        let id = self.tree.add(parent, height);
        if parent.is_none() {
            self.orphans.entry(block.parent).or_default().push(id);
        }
        for child in self.orphans.remove(&block.hash).unwrap_or_default() {
            self.tree.set_parent(child, id);
        }
        for txid in &block.payments {
            self.payments.entry(*txid).or_default().blocks.push(id);
        }
        self.ids.insert(block.hash, id);
        self.blocks.push(block);
    }

    fn on_seen(&mut self, block: BlockId, node: usize, mined: bool, time: f64) {
        let entry = &mut self.blocks[block];
        for txid in &entry.payments {
            self.payments.entry(*txid).or_default().seen_by.insert(node);
        }
        if !mined || entry.is_setup || entry.find.is_some() {
            return self.on_reached(block, node, Reached::Received, time);
        }
        let find = Find {
            block,
            miner: node,
            time,
        };
        entry.find = Some(find);
        for (node, how, time) in std::mem::take(&mut entry.early) {
            self.on_reached(block, node, how, time);
        }
        let position = self.finds.partition_point(|other| other.time <= time);
        self.finds.insert(position, find);
        self.nodes.entry(node).or_default().found += 1;
    }

    fn on_reached(&mut self, block: BlockId, node: usize, how: Reached, time: f64) {
        if self.blocks[block].is_setup || !self.is_public(node) {
            return;
        }
        match (self.blocks[block].find, how) {
            (None, _) => self.blocks[block].early.push((node, how, time)),
            (Some(find), _) if find.miner == node || !self.is_public(find.miner) => {}
            (Some(find), Reached::Received) => self.arrival_delays.add(time - find.time),
            (Some(find), Reached::BecameTip) => self.switch_delays.add(time - find.time),
        }
    }

    pub(crate) fn id(&self, hash: &BlockHash) -> Option<BlockId> {
        self.ids.get(hash).copied()
    }

    pub(crate) fn node(&self, number: usize) -> Option<&Node> {
        self.nodes.get(&number)
    }

    pub(crate) fn name(&self, number: usize) -> &str {
        self.node(number).map_or("", |node| &node.name)
    }

    pub(crate) fn numbered(&self) -> impl Iterator<Item = (usize, &Node)> {
        self.nodes.iter().map(|(number, node)| (*number, node))
    }

    pub(crate) fn is_public(&self, node: usize) -> bool {
        self.attacker != Some(node)
    }

    /// The tips of the running public nodes, each with the number of nodes that have it.
    pub(super) fn tips(&self) -> BTreeMap<BlockId, usize> {
        let mut tips = BTreeMap::new();
        let running = self
            .numbered()
            .filter(|(number, node)| node.is_up && self.is_public(*number));
        for tip in running.filter_map(|(_, node)| node.tip) {
            *tips.entry(tip).or_default() += 1;
        }
        tips
    }

    /// The highest public tip. In a tie, the one that most nodes have.
    pub(crate) fn best_tip(&self) -> Option<BlockId> {
        let votes = self.tips();
        let public = self
            .numbered()
            .filter(|(number, _)| self.is_public(*number));
        let tips = public.filter_map(|(_, node)| node.tip);
        tips.max_by_key(|tip| (self.tree.height(*tip), votes.get(tip).copied()))
    }

    /// The most blocks that a node would lose by switching to the best tip.
    pub(super) fn fork_depth(&self) -> usize {
        let best = self.best_tip();
        let depth = |tip| Some(self.tree.branch(tip, best?).count());
        self.tips().into_keys().filter_map(depth).max().unwrap_or(0)
    }

    /// The blocks of the best chain that were found during the run, highest first.
    pub(crate) fn main_chain(&self) -> impl Iterator<Item = Find> {
        let chain = self
            .best_tip()
            .into_iter()
            .flat_map(|tip| self.tree.chain(tip));
        chain.filter_map(|block| self.blocks[block].find)
    }

    /// For each [`BlockId`], whether the block is outside the best chain.
    pub(crate) fn stale_flags(&self) -> Vec<bool> {
        let mut is_stale = vec![true; self.blocks.len()];
        for block in self
            .best_tip()
            .into_iter()
            .flat_map(|tip| self.tree.chain(tip))
        {
            is_stale[block] = false;
        }
        is_stale
    }

    pub(crate) fn stale_blocks(&self) -> usize {
        self.finds.len() - self.main_chain().count()
    }

    pub(crate) fn cycles(&self) -> Cycles<'_> {
        Cycles::new(&self.tree, &self.finds, self.stale_flags(), self.attacker)
    }

    pub(crate) fn stale_rate(&self) -> Sample {
        self.cycles().stale_rate()
    }

    /// The time before each find, from the previous find or the start.
    pub(crate) fn intervals(&self) -> impl Iterator<Item = f64> {
        let times = || self.finds.iter().map(|find| find.time);
        let earlier = self.started.into_iter().chain(times());
        times()
            .zip(earlier)
            .map(|(time, earlier)| (time - earlier).max(0.0))
    }

    pub(crate) fn mean_interval(&self) -> Sample {
        Sample::mean(self.intervals())
    }

    /// A node's fraction of the blocks found.
    pub(crate) fn share(&self, node: usize) -> Sample {
        Sample::proportion(
            self.node(node).map_or(0, |node| node.found),
            self.finds.len(),
        )
    }

    /// A node's fraction of the best chain.
    pub(crate) fn revenue(&self, node: usize) -> Sample {
        self.cycles().revenue(node)
    }

    pub(crate) fn success_rate(&self) -> Sample {
        Sample::proportion(self.trials_won, self.trials)
    }

    pub(super) fn payment(&self, label: &str) -> Option<&Payment> {
        self.payments.get(self.labels.get(label)?)
    }

    pub(super) fn confirmations(&self, label: &str, node: usize) -> Option<u32> {
        let tip = self.node(node)?.tip?;
        let mut blocks = self.payment(label)?.blocks.iter();
        let block = blocks.find(|block| self.tree.contains(tip, **block));
        Some(block.map_or(0, |block| {
            self.tree.height(tip) - self.tree.height(*block) + 1
        }))
    }
}

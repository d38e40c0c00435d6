//! What has happened in a run so far, derived from the updates of its back end.
//!
//! Only the blocks are kept one by one, and only until a back end says that they are final. They
//! then go into a `Tally`. Arrivals, of which there is one per block and node, are reduced to
//! their distribution.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use quarry_core::primitives::{Amount, BlockHash, Txid};

use super::cycles::{Find, Mined, classify, cycles};
use super::ideal::IdealRace;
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

#[derive(Debug)]
pub struct Block {
    pub transactions: usize,
    /// In bytes.
    pub size: usize,
    /// Whether it is older than the run, as the genesis block and the funding blocks are.
    is_setup: bool,
    /// Whether its delays are measured.
    is_sampled: bool,
    find: Option<Find>,
}

/// The blocks that records have described. Real nodes report in no fixed order.
#[derive(Debug, Default)]
struct Reported {
    /// The hashes of each block and of its parent.
    hashes: Vec<[BlockHash; 2]>,
    ids: HashMap<BlockHash, BlockId>,
    /// The blocks that wait for their parent, by its hash.
    orphans: HashMap<BlockHash, Vec<BlockId>>,
    /// The nodes' reports that overtook the miner's own, with their times.
    early: HashMap<BlockId, Vec<(usize, Reached, f64)>>,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct Reorgs {
    pub count: usize,
    /// The most blocks that one of them disconnected.
    pub(crate) deepest: u32,
}

impl Reorgs {
    fn add(&mut self, disconnected: u32) {
        self.count += 1;
        self.deepest = self.deepest.max(disconnected);
    }
}

#[derive(Debug, Default)]
pub struct Node {
    pub name: String,
    pub color: &'static str,
    pub found: usize,
    pub reorgs: Reorgs,
}

#[derive(Debug, Default)]
pub(super) struct Payment {
    /// The blocks that contain it, on any branch.
    blocks: Vec<BlockId>,
    /// The height of the final block that contains it.
    final_height: Option<u32>,
    /// The nodes that have had it in their mempool or in a block.
    pub(super) seen_by: BTreeSet<usize>,
    /// Its rivals have the same.
    first_input: Option<String>,
    /// The nodes that have it in their mempool.
    mempools: BTreeSet<usize>,
    /// The nodes that have removed it from there for a block, whose `tip` record may follow later.
    confirming: BTreeSet<usize>,
}

/// A payment that a `pay` action has made.
#[derive(Debug)]
struct Transfer {
    txid: Txid,
    to: usize,
    satoshis: u64,
}

/// Where the recipient of a payment has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Receipt {
    Unseen,
    Mempool,
    Chain,
    Lost,
    /// It is lost, but the recipient has a payment from the same coins that pays as much.
    Bumped,
}

/// Changes whenever a record arrives, a block is found or the best tip changes.
pub(super) type Revision = (usize, usize, Option<BlockId>);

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
    settled: Tally,
    /// The number of blocks found during the run.
    pub found: usize,
    /// The size and the transactions of the largest of them.
    pub(crate) largest: Option<(usize, usize)>,
    /// Node 1 comes first.
    nodes: Vec<Node>,
    pub(super) tips: Tips,
    /// Those of the public nodes.
    pub(crate) reorgs: Reorgs,
    /// Their number, by the blocks that they disconnected.
    pub(crate) reorg_depths: BTreeMap<u32, usize>,
    /// Which nodes are running and connected now.
    pub(super) network: ObservedState,
    /// What an attacker withholds says nothing about the network.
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
    payments: HashMap<Txid, Payment>,
    /// The payments of each sender.
    transfers: HashMap<usize, Vec<Transfer>>,
    /// The falsified copies that nodes have rejected.
    pub(super) rejections: usize,
    /// The payments of each block that has any.
    included: HashMap<BlockId, Vec<Txid>>,
    pub(super) labels: HashMap<String, Txid>,
    /// From a block's find to its arrival at each other node.
    pub(crate) arrival_delays: Histogram,
    /// From a block's find until each other node had validated it and mined on it.
    pub(crate) switch_delays: Moments,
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

    pub fn apply(&mut self, record: &Record) {
        self.records += 1;
        self.network.apply(&record.event);
        match &record.event {
            Event::Lab { seed, .. } => self.seed = *seed,
            Event::Difficulty { work } => self.first_work = Some(*work),
            Event::Started => (self.started, self.settled.last_time) = (Some(record.t), record.t),
            Event::Node { node, name, color, state, .. } => {
                self.tips.set_up(*node, *state == NodeState::Up);
                let node = self.node_mut(*node);
                node.name.clone_from(name);
                node.color = color;
            }
            Event::Block { hash, parent, height, transactions, size, payments, chain_work }
                if self.id(hash).is_none() =>
            {
                let block = self.add_reported([*hash, *parent], *height, *chain_work);
                self.add_block(*transactions, *size, true);
                payments.iter().for_each(|txid| self.include(block, *txid));
            }
            Event::BlockSeen { hash, node, mined } => {
                if let Some(block) = self.id(hash) {
                    self.on_seen(block, *node, *mined, record.t);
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
            Event::Payment { txid, from, to, amount, label, .. } => {
                self.labels.extend(label.clone().zip(Some(*txid)));
                self.payments.entry(*txid).or_default();
                self.transfers.entry(*from).or_default().push(Transfer {
                    txid: *txid,
                    to: *to,
                    satoshis: amount.parse().map_or(0, Amount::units),
                });
            }
            Event::Mempool { txid, node, state } => {
                let payment = self.payments.entry(*txid).or_default();
                payment.seen_by.insert(*node);
                payment.mempools.remove(node);
                match state.as_str() {
                    "added" => payment.mempools.insert(*node),
                    "confirmed" => payment.confirming.insert(*node),
                    _ => payment.confirming.remove(node),
                };
            }
            Event::Transaction { txid, inputs, .. } => {
                self.payments.entry(*txid).or_default().first_input = inputs.first().cloned();
            }
            Event::Inspection(inspection) => {
                let response = inspection.response.as_ref();
                self.rejections += usize::from(response.is_some_and(|own| !own.accepted));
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
                self.include(block, simulated_txid(self.seed, payment));
                if let Some(find) = self.blocks[block].find {
                    self.on_seen(block, find.miner, false, time);
                }
            }
            ChainEvent::Received { block, node } => self.on_seen(block, node, false, time),
            ChainEvent::Tip { block, node, disconnected } => {
                if disconnected > 0
                    && let Some(old) = self.tip(node)
                {
                    self.on_reorg(node, self.tree.height(old) - disconnected, disconnected);
                    // Chance has moved the node to the other side of a tie, which is no delay.
                    if self.tree.work(old) == self.tree.work(block) {
                        return self.tips.set_tip(node, block);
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

    fn add_reported(
        &mut self,
        hashes @ [hash, parent_hash]: [BlockHash; 2],
        height: u32,
        work: u64,
    ) -> BlockId {
        let parent = self.id(&parent_hash);
        let (block, reported) = (self.tree.add(parent, height, work), &mut self.reported);
        if parent.is_none() {
            reported.orphans.entry(parent_hash).or_default().push(block);
        }
        for child in reported.orphans.remove(&hash).unwrap_or_default() {
            self.tree.set_parent(child, block);
        }
        reported.ids.insert(hash, block);
        reported.hashes.push(hashes);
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

    fn include(&mut self, block: BlockId, txid: Txid) {
        self.payments.entry(txid).or_default().blocks.push(block);
        self.included.entry(block).or_default().push(txid);
    }

    fn on_seen(&mut self, block: BlockId, node: usize, mined: bool, time: f64) {
        for txid in self.included.get(&block).into_iter().flatten() {
            self.payments.entry(*txid).or_default().seen_by.insert(node);
        }
        let entry = &self.blocks[block];
        if !mined || entry.is_setup || entry.find.is_some() {
            return self.on_reached(block, node, Reached::Received, time);
        }
        let miner = node;
        self.on_found(Find { block, miner, time });
        for (node, how, time) in self.reported.early.remove(&block).unwrap_or_default() {
            self.on_reached(block, node, how, time);
        }
    }

    #[inline(always)]
    fn on_found(&mut self, find: Find) {
        let block = &mut self.blocks[find.block];
        block.find = Some(find);
        if self.largest < Some((block.size, block.transactions)) {
            self.largest = Some((block.size, block.transactions));
        }
        let earlier = self.finds.iter().rposition(|other| other.time <= find.time);
        self.finds.insert(earlier.map_or(0, |at| at + 1), find);
        self.found += 1;
        self.node_mut(find.miner).found += 1;
    }

    fn on_tip(&mut self, block: BlockId, node: usize, time: f64) {
        self.tips.set_tip(node, block);
        self.on_reached(block, node, Reached::BecameTip, time);
    }

    fn on_reorg(&mut self, node: usize, fork_height: u32, disconnected: u32) {
        self.node_mut(node).reorgs.add(disconnected);
        for payment in self.payments.values_mut() {
            payment.confirming.remove(&node);
        }
        if self.is_public(node) {
            self.reorgs.add(disconnected);
            self.settled.reorg_events.add(fork_height, disconnected);
            *self.reorg_depths.entry(disconnected).or_default() += 1;
        }
    }

    fn on_reached(&mut self, block: BlockId, node: usize, how: Reached, time: f64) {
        let entry = &self.blocks[block];
        if !entry.is_sampled || entry.is_setup || !self.is_public(node) {
            return;
        }
        match (entry.find, how) {
            (None, _) => (self.reported.early.entry(block).or_default()).push((node, how, time)),
            (Some(find), _) if find.miner == node || !self.is_public(find.miner) => {}
            (Some(find), Reached::Received) => self.arrival_delays.add(time - find.time),
            (Some(find), Reached::BecameTip) => self.switch_delays.add(time - find.time),
        }
    }

    /// The finds that have not been settled, as they stand now.
    pub fn unsettled(&self) -> Vec<Mined> {
        classify(&self.tree, &self.finds, self.best_tip(), &self.roster)
    }

    /// The whole cycles that cannot change any more, now that `block` is final.
    pub(super) fn final_cycles(&self, block: BlockId) -> Vec<Mined> {
        let (mut mined, height) = (self.unsettled(), self.tree.height(block));
        let is_final = |cycle: &&[Mined]| {
            cycle.last().is_some_and(|last| last.ends_cycle)
                && cycle.iter().all(|block| block.height <= height)
        };
        let count = cycles(&mined).take_while(is_final).map(<[_]>::len).sum();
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
        for block in mined {
            if self.included.is_empty() {
                break;
            }
            for txid in self.included.remove(&block.block).unwrap_or_default() {
                let payment = self.payments.entry(txid).or_default();
                payment.blocks.retain(|other| *other != block.block);
                if !block.is_stale() {
                    payment.final_height = Some(block.height);
                }
            }
        }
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
        (self.records, self.found, self.best_tip())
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

    pub fn hash(&self, block: BlockId) -> BlockHash {
        match self.reported.hashes.get(block) {
            Some([hash, _]) => *hash,
            None => simulated_hash(self.seed, block),
        }
    }

    pub(crate) fn parent_hash(&self, mined: &Mined) -> BlockHash {
        match self.reported.hashes.get(mined.block) {
            Some([_, parent]) => *parent,
            None => mined.parent.map_or(BlockHash::ZERO, |parent| self.hash(parent)),
        }
    }

    pub fn node(&self, number: usize) -> Option<&Node> {
        self.nodes.get(number.checked_sub(1)?)
    }

    pub fn name(&self, number: usize) -> &str {
        self.node(number).map_or("", |node| &node.name)
    }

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
        if Some(self.tree.work(block)) > self.best_tip().map(|tip| self.tree.work(tip)) {
            self.unpublished = Some(block);
        }
    }

    pub(crate) const fn retargets(&self) -> bool {
        self.first_work.is_some()
    }

    /// The difficulty of a block that takes `work` hashes, as a multiple of that at the start.
    pub(crate) fn difficulty(&self, work: u64) -> f64 {
        (self.first_work).map_or(1.0, |first| work as f64 / first.max(1) as f64)
    }

    /// The difficulty of the best tip. It is 1 until the run has found a block.
    pub(crate) fn tip_difficulty(&self) -> f64 {
        // A peer's report of a block can overtake its miner's, so the tip may have no find yet.
        let is_found = |block: &BlockId| self.blocks[*block].find.is_some();
        let tip = self.best_tip().and_then(|tip| self.tree.chain(tip).find(is_found));
        let work = |tip| match self.tree.parent(tip) {
            Some(parent) => self.tree.work(tip) - self.tree.work(parent),
            None => self.settled.growth.points().last().map_or(0, |last| last.work),
        };
        tip.map_or(1.0, |tip| self.difficulty(work(tip)))
    }

    /// Whether the best chain includes blocks that the attacker had no time to publish.
    pub(crate) const fn has_unpublished_lead(&self) -> bool {
        self.unpublished.is_some()
    }

    /// The most blocks that a node would lose by switching to the best tip.
    pub(super) fn fork_depth(&self) -> usize {
        let best = self.best_tip();
        let depth = |tip| Some(self.tree.branch_length(tip, best?));
        self.tips.running().filter_map(depth).max().unwrap_or(0)
    }

    /// The blocks found by `miner` that are in its chain, but not in that of `peer`.
    pub(super) fn branch_blocks(&self, miner: usize, peer: usize) -> Option<usize> {
        let tip = self.tip(miner)?;
        let length = self.tree.branch_length(tip, self.tip(peer)?);
        let branch = self.tree.chain(tip).take(length);
        let finds = branch.filter_map(|block| self.blocks[block].find);
        Some(finds.filter(|find| find.miner == miner).count())
    }

    /// The blocks of the best chain that were found during the run: by `miner`, or by any node.
    pub(super) fn main_chain_blocks(&self, miner: Option<usize>) -> usize {
        let first = self.finds.iter().map(|find| find.block).min();
        let chain = self.best_tip().into_iter();
        let unsettled = (chain.flat_map(|tip| self.tree.chain(tip)))
            .filter(|block| first.is_some_and(|first| *block >= first))
            .filter_map(|block| self.blocks[block].find);
        let own = unsettled.filter(|find| miner.is_none_or(|miner| miner == find.miner));
        self.settled.main_chain_blocks(miner) + own.count()
    }

    pub(crate) fn stale_blocks(&self) -> usize {
        self.found - self.main_chain_blocks(None)
    }

    /// The mean time before a find, from the previous find or the start.
    pub(super) fn mean_interval(&self) -> Option<f64> {
        let last = (self.finds.last()).map_or(self.settled.last_time, |find| find.time);
        let started = self.started.filter(|_| self.found > 0)?;
        let last = last.max(self.timed_end.unwrap_or(last));
        Some((last - started).max(0.0) / self.found as f64)
    }

    /// A node's fraction of the blocks found.
    pub(crate) fn share(&self, node: usize) -> Sample {
        Sample::proportion(self.node(node).map_or(0, |node| node.found), self.found)
    }

    pub(crate) fn success_rate(&self) -> Sample {
        Sample::proportion(self.trials_won, self.trials)
    }

    pub(super) fn payment(&self, label: &str) -> Option<&Payment> {
        self.payments.get(self.labels.get(label)?)
    }

    pub(super) fn confirmations(&self, label: &str, node: usize) -> Option<u32> {
        self.confirmations_of(self.payment(label)?, node)
    }

    /// The satoshis of each payment from one node to another, or to any other, and where the
    /// recipient has it.
    pub(super) fn payments_of(
        &self,
        from: usize,
        to: Option<usize>,
    ) -> impl Iterator<Item = (u64, Receipt)> {
        let transfers = self.transfers.get(&from).into_iter().flatten();
        let is_meant = move |own: &&Transfer| own.to != from && to.is_none_or(|to| to == own.to);
        transfers.clone().filter(is_meant).map(move |transfer| {
            let coin = |own: &Transfer| self.payments.get(&own.txid).map(|own| &own.first_input);
            let replaces = |other: &Transfer| {
                (other.to, coin(other)) == (transfer.to, coin(transfer))
                    && other.satoshis >= transfer.satoshis
                    && matches!(self.receipt(other), Receipt::Mempool | Receipt::Chain)
            };
            let receipt = match self.receipt(transfer) {
                Receipt::Lost if transfers.clone().any(replaces) => Receipt::Bumped,
                receipt => receipt,
            };
            (transfer.satoshis, receipt)
        })
    }

    fn receipt(&self, transfer: &Transfer) -> Receipt {
        let (Some(payment), node) = (self.payments.get(&transfer.txid), transfer.to) else {
            return Receipt::Unseen;
        };
        if self.confirmations_of(payment, node) > Some(0) {
            Receipt::Chain
        } else if payment.mempools.contains(&node) || payment.confirming.contains(&node) {
            Receipt::Mempool
        } else if payment.seen_by.contains(&node) {
            Receipt::Lost
        } else {
            Receipt::Unseen
        }
    }

    fn confirmations_of(&self, payment: &Payment, node: usize) -> Option<u32> {
        let tip = self.tip(node)?;
        let mut blocks = payment.blocks.iter();
        let block = blocks.find(|block| self.tree.contains(tip, **block));
        let height = (payment.final_height).or(block.map(|block| self.tree.height(*block)));
        Some(height.map_or(0, |height| self.tree.height(tip) - height + 1))
    }
}

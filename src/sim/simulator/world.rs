//! A simulated network together with its miners and its settings. This module creates a block for
//! each find, which is the event that a miner succeeds.
//!
//! It also takes two shortcuts. If nothing can compete with a new block, its propagation is
//! skipped, and all nodes get it in one step. Final blocks, which no reorg can undo, are dropped
//! from memory.

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::Encode;

use super::blocks::Body;
use super::difficulty::Difficulty;
use super::finds::Finds;
use super::links::Reach;
use super::network::Network;
use super::node::Node;
use super::node_chain::Ranked;
use super::options::Options;
use super::payments::PAYMENT_SIZE;
use super::signed::Ledger;
use super::ties::Ties;
use super::time::Micros;
use super::traffic::{TRAFFIC_SIZE, Traffic};
use crate::error::LabError;
use crate::model::chain::{BLOCK_WORK, EMPTY_BLOCK_SIZE};
use crate::model::chain_event::ChainEvent;
use crate::model::config::LabConfig;
use crate::model::desired::DesiredState;
use crate::model::event::{Event, NodeState};
use crate::model::names::color;
use crate::model::window::BlockId;

/// The delay statistics come from at least this many blocks.
const SAMPLED_BLOCKS: u64 = 50;
/// Final blocks are dropped when this many blocks are in memory, or as many as there are nodes.
const MIN_IN_MEMORY: usize = 512;
/// A block is final when all chains agree on this many after it. Nodes and strategies may still
/// refer to those later blocks.
const FINAL_DEPTH: u32 = 16;
/// Maximum number of blocks that are not final. They hold about 1 GB.
const MAX_IN_MEMORY: usize = 4_000_000;

/// A block that has been found, and not announced yet.
#[derive(Debug, Clone, Copy)]
struct Unannounced {
    miner: usize,
    block: Ranked,
}

/// The bounds on how long a block takes to reach all running nodes.
enum CachedReach {
    /// The bounds have not been computed since the links changed.
    Unknown,
    /// Some running nodes cannot reach each other.
    Disconnected,
    Connected(Reach),
}

/// The whole state of a simulation. Nodes are identified by their indices, counted from 0, except
/// where a comment says "number".
pub(super) struct World {
    pub(super) network: Network,
    pub(super) finds: Finds,
    /// The links, partition and hash shares that the user has asked for.
    pub(super) desired: DesiredState,
    pub(super) spec: ChainSpec,
    /// Whether the nodes have miners, which may be paused.
    pub(super) has_miners: bool,
    /// `None` unless payments are signed.
    pub(super) ledger: Option<Box<Ledger>>,
    traffic: Traffic,
    /// The size of every block, if that does not follow from the traffic.
    block_size: Option<u32>,
    /// `None` if the difficulty is fixed.
    difficulty: Option<Difficulty>,
    /// `None` unless the scenario fixes γ, the fraction of the honest hash rate that mines on an
    /// attacker's block in a tie.
    ties: Option<Ties>,
    /// The numbers of the nodes with a strategy, in order.
    attackers: Vec<usize>,
    /// One block in this many is sampled.
    sample_stride: usize,
    max_blocks: u64,
    /// Whether a block may reach all nodes in one step.
    may_skip: bool,
    /// The number of blocks in memory at which the final ones are dropped.
    drop_at: usize,
    reach: CachedReach,
    /// The tip of all running nodes while propagation is being skipped. The tips in `network` are
    /// then outdated, until `resume_nodes` updates them.
    common_tip: Option<Ranked>,
    unannounced: Option<Unannounced>,
}

impl World {
    pub(super) fn new(
        config: &LabConfig,
        desired: DesiredState,
        network: Network,
        finds: Finds,
        options: &Options,
    ) -> Self {
        let sampled_blocks =
            SAMPLED_BLOCKS.max(options.sampled_arrivals / network.nodes.len() as u64);
        let shortcuts = options.shortcuts;
        Self {
            network,
            finds,
            desired,
            spec: config.chain.clone(),
            has_miners: config.interval().is_some(),
            ledger: config
                .model
                .signs_payments
                .then(|| Box::new(Ledger::new(config, options.stop.clone()))),
            traffic: Traffic::default(),
            block_size: config.model.block_size,
            difficulty: Difficulty::new(config),
            ties: config.model.gamma.map(|gamma| Ties::new(gamma, config.seed)),
            attackers: options.attackers.clone(),
            sample_stride: (options.expected_blocks / sampled_blocks).max(1) as usize,
            max_blocks: options.max_blocks,
            may_skip: shortcuts.skip_propagation
                && options.attackers.is_empty()
                && !options.writes_records,
            drop_at: if shortcuts.drop_final_blocks { MIN_IN_MEMORY } else { MAX_IN_MEMORY },
            reach: CachedReach::Unknown,
            common_tip: None,
            unannounced: None,
        }
    }

    /// The indices of the nodes that are up.
    pub(super) fn running(&self) -> impl Iterator<Item = usize> {
        self.network.nodes.iter().enumerate().filter(|(_, node)| node.is_up).map(|(index, _)| index)
    }

    pub(super) fn node_event(&self, node: usize) -> Event {
        Event::Node {
            node: node + 1,
            name: self.desired.names[node].clone(),
            color: color(node + 1),
            state: if self.network.nodes[node].is_up { NodeState::Up } else { NodeState::Stopped },
            explorer: None,
            reason: None,
        }
    }

    pub(super) fn report_node(&mut self, node: usize) {
        let event = self.node_event(node);
        self.network.output.record(event);
    }

    /// Makes the links and the miners follow the desired state and the nodes that are up.
    pub(super) fn follow_desired(&mut self) {
        self.network.set_links(self.desired.open_links());
        self.reach = CachedReach::Unknown;
        self.follow_shares();
    }

    /// Makes the miners follow the desired shares and the nodes that are up.
    pub(super) fn follow_shares(&mut self) {
        let desired = &self.desired;
        let nodes = &self.network.nodes;
        let hash_rates = desired.shares.iter().map(|share| share * desired.hash_rate);
        let miners =
            hash_rates.enumerate().filter(|(node, _)| desired.mining && nodes[*node].is_up);
        self.finds.set_miners(self.network.output.now(), miners);

        if self.difficulty.is_some() {
            let lowest_tip_work = self.lowest_tip_work();
            self.reset_possible_tips(lowest_tip_work);
            self.bound_finds(lowest_tip_work);
        }
    }

    /// Treats every block with at least the chain work `lowest_tip_work` as a block that a node may mine on.
    fn reset_possible_tips(&mut self, lowest_tip_work: u64) {
        if let Some(difficulty) = &mut self.difficulty {
            let blocks = &self.network.blocks;
            let in_memory = blocks.end() - blocks.len()..blocks.end();
            let ranked = in_memory.map(|block| Ranked::new(&blocks.tree, block));
            difficulty.reset_tips(ranked.filter(|block| block.work >= lowest_tip_work));
        }
    }

    /// The least chain work on which a running node mines.
    fn lowest_tip_work(&self) -> u64 {
        match self.common_tip {
            Some(common) => common.work,
            None => self.running().map(|node| self.tip(node).work).min().unwrap_or(u64::MAX),
        }
    }

    /// Draws the next find at the lowest difficulty that a miner can have.
    fn bound_finds(&mut self, lowest_tip_work: u64) {
        if let Some(difficulty) = &mut self.difficulty {
            let now = self.network.output.now();
            self.finds.set_bound(now, difficulty.bound(now, lowest_tip_work));
        }
    }

    pub(super) fn add_tie(&mut self, block: BlockId, rival: BlockId) {
        let tree = &self.network.blocks.tree;
        if let Some(ties) = &mut self.ties {
            ties.add(Ranked::new(tree, block), Ranked::new(tree, rival));
        }
    }

    /// Handles the find that is due. Finds are drawn at the lowest difficulty of any miner, so a
    /// miner with a higher difficulty gets a block from only some of them.
    pub(super) fn take_find(&mut self) -> Result<(), LabError> {
        let Some(miner) = self.finds.take() else {
            // No find is due. The lower bound on the difficulty has expired, and needs renewing.
            self.bound_finds(self.lowest_tip_work());
            return Ok(());
        };
        // A given find can name a node that does not exist yet. `find` reports that error.
        if miner < self.network.nodes.len() {
            self.choose_side_of_tie(miner);
            if let Some(difficulty) = &self.difficulty {
                let work = difficulty.work(self.tip(miner).block, self.network.output.now());
                if !self.finds.is_enough_for(work) {
                    return Ok(());
                }
            }
        }
        self.find(miner)?;
        Ok(())
    }

    /// If γ is given, moves an honest miner in a tie to the side on which it finds the next block.
    #[inline]
    fn choose_side_of_tie(&mut self, miner: usize) {
        let Some(ties) = &self.ties else {
            return;
        };
        let Some(side) = ties.other_side(self.tip(miner), self.network.blocks.end()) else {
            return;
        };
        let is_honest = self.attackers.binary_search(&(miner + 1)).is_err();
        if is_honest {
            // A block must not cross a partition.
            let may_fetch = self.desired.groups.is_empty();
            self.network.switch_side(miner, side, may_fetch);
        }
    }

    pub(super) fn set_traffic(&mut self, rate: f64) {
        self.traffic.set_rate(self.network.output.now(), rate);
        self.network.output.record(Event::Traffic { rate });
    }

    /// Lets a node find a block on its tip. [`Self::release_find`] or [`Self::resume_nodes`] must
    /// follow before time passes.
    pub(super) fn find(&mut self, miner: usize) -> Result<BlockId, LabError> {
        self.enforce_block_limits()?;
        let Some(node) = self.network.nodes.get(miner) else {
            let miner = miner + 1;
            return Err(LabError::invalid(format!(
                "node {miner} finds a block before it is added"
            )));
        };
        if !node.is_up {
            self.resume_nodes();
        } else if self.may_skip && self.common_tip.is_none() {
            self.common_tip = self.only_tip();
        }
        let parent = self.common_tip.unwrap_or(self.network.nodes[miner].tip);
        // At a fixed difficulty the value is unused, so do not scan the nodes for it.
        let lowest_tip_work = if self.difficulty.is_some() { self.lowest_tip_work() } else { 0 };
        let block = self.create_block(miner, parent)?;
        self.bound_finds(lowest_tip_work);

        let network = &mut self.network;
        let will_announce = if self.common_tip.is_some() {
            network.output.tip(&network.blocks, miner, parent.block, block.block);
            true
        } else {
            network.store_mined(miner, parent.block, block)
        };
        if will_announce {
            self.unannounced = Some(Unannounced { miner, block });
        }
        Ok(block.block)
    }

    /// Adds a child of `parent` to the block tree and reports it. No node has the block yet.
    fn create_block(&mut self, miner: usize, parent: Ranked) -> Result<Ranked, LabError> {
        let (included, base_size) = self.select_payments(miner, parent.block)?;
        let body = self.new_body(miner, parent.block, included.len() as u32, base_size);

        let Network { blocks, payments, output, .. } = &mut self.network;
        let block = blocks.add(parent.block, body);
        for payment in &included {
            payments.all[*payment].blocks.push((block, parent.height + 1));
        }
        output.mined(blocks, block, parent.block, &included);

        let block = Ranked::new(&blocks.tree, block);
        if let Some(difficulty) = &mut self.difficulty {
            difficulty.add(block, parent.block, output.now());
        }
        Ok(block)
    }

    /// Returns the payments of a miner's next block, and the block's size without background payments.
    /// If payments are signed, this also mines the real block.
    #[inline(always)]
    fn select_payments(
        &mut self,
        miner: usize,
        parent: BlockId,
    ) -> Result<(Vec<usize>, u32), LabError> {
        let Network { blocks, payments, output, .. } = &mut self.network;
        let mut included = payments.in_mempool(miner);
        let size = if let Some(ledger) = &mut self.ledger {
            let block = ledger.mine(&blocks.tree, parent, miner, &mut included)?;
            output.hashes.push(block.hash());
            block.encoded_len() as u32
        } else {
            let space = self.spec.max_block_size.saturating_sub(EMPTY_BLOCK_SIZE);
            included.truncate((space / PAYMENT_SIZE) as usize);
            EMPTY_BLOCK_SIZE + included.len() as u32 * PAYMENT_SIZE
        };
        Ok((included, size))
    }

    /// Describes the next block, which has `base_size` bytes before background payments fill it up.
    #[inline(always)]
    fn new_body(&self, miner: usize, parent: BlockId, payment_count: u32, base_size: u32) -> Body {
        let blocks = &self.network.blocks;
        let now = self.network.output.now();
        let parent_body = blocks.body(parent);
        let (size, traffic) = if let Some(size) = self.block_size {
            (size.max(base_size), 0)
        } else {
            let unconfirmed = self.traffic.sent(now) - parent_body.chain_traffic;
            let capacity = self.spec.max_block_size.saturating_sub(base_size) / TRAFFIC_SIZE;
            let traffic = unconfirmed.min(capacity.into()) as u32;
            (base_size + traffic * TRAFFIC_SIZE, traffic)
        };
        let work = match &self.difficulty {
            Some(difficulty) => difficulty.work(parent, now),
            None => BLOCK_WORK as u32,
        };
        Body {
            miner: miner as u32,
            work,
            transactions: 1 + payment_count + (size - base_size) / TRAFFIC_SIZE,
            size,
            is_sampled: (blocks.end() - 1).is_multiple_of(self.sample_stride),
            has_payments: payment_count > 0,
            chain_size: parent_body.chain_size + u64::from(size),
            chain_traffic: parent_body.chain_traffic + u64::from(traffic),
        }
    }

    /// Returns the tip that all running nodes share. Returns `None` if their tips differ, the
    /// network is disconnected, a message is in flight or a mempool is not empty.
    fn only_tip(&mut self) -> Option<Ranked> {
        let network = &self.network;
        if network.output.now() < network.quiet_at || !network.payments.are_mempools_empty() {
            return None;
        }
        if matches!(self.reach, CachedReach::Unknown) {
            let running: Vec<usize> = self.running().collect();
            self.reach = match network.links.reach(&running) {
                Some(reach) => CachedReach::Connected(reach),
                None => CachedReach::Disconnected,
            };
        }
        if matches!(self.reach, CachedReach::Disconnected) {
            return None;
        }
        let mut tips = self.running().map(|node| network.nodes[node].tip);
        let first = tips.next()?;
        tips.all(|tip| tip == first).then_some(first)
    }

    /// Announces the block that was just found. If it would reach every node before the next find and
    /// before `limit`, it does so in one step.
    pub(super) fn release_find(&mut self, limit: Micros) {
        let Some(Unannounced { miner, block }) = self.unannounced else {
            return;
        };
        let Some(end) = self.end_of_propagation(miner, block.block, limit) else {
            self.resume_nodes();
            return;
        };
        self.common_tip = Some(block);
        self.unannounced = None;
        self.network.output.advance_to(end);
        self.network.output.chain(ChainEvent::Spread { block: block.block });
    }

    /// Returns a time by which all nodes mine on a new block, if its propagation can be skipped.
    #[inline(always)]
    fn end_of_propagation(&self, miner: usize, block: BlockId, limit: Micros) -> Option<Micros> {
        let Network { blocks, output, links, validation_delay, responder, .. } = &self.network;
        let body = blocks.body(block);
        if self.common_tip.is_none() || body.is_sampled {
            return None;
        }
        let CachedReach::Connected(reach) = &self.reach else {
            return None;
        };

        let start = output.now() + *validation_delay;
        let deadline = limit.min(self.finds.next_time());
        let end_in_time = |duration| {
            let end = start.saturating_add(duration);
            (end < deadline).then_some(end)
        };
        match responder {
            Some(responder) => {
                let (bytes, round_trips) = responder.worst_case(body.size);
                end_in_time(reach.longest_on_request(miner, bytes, round_trips, *validation_delay))
            }
            // The second bound is tighter, but takes longer to compute.
            None => end_in_time(reach.longest(miner, body.size.into()))
                .or_else(|| end_in_time(links.longest_on_equal_links(miner, body.size)?)),
        }
    }

    /// Brings the nodes up to date after skipped blocks, and announces a block that was just found.
    pub(super) fn resume_nodes(&mut self) {
        let unannounced = self.unannounced.take();
        if let Some(common) = self.common_tip.take() {
            for node in 0..self.network.nodes.len() {
                let Node { is_up, tip, .. } = self.network.nodes[node];
                if is_up && tip != common {
                    self.network.extend(node, common);
                }
            }
            if let Some(Unannounced { miner, block }) = unannounced {
                self.network.extend(miner, block);
            }
        }
        if let Some(Unannounced { miner, block }) = unannounced {
            self.network.announce(miner, block, None);
        }
    }

    /// The block on which a node mines.
    pub(super) fn tip(&self, node: usize) -> Ranked {
        let state = &self.network.nodes[node];
        match (self.unannounced, self.common_tip) {
            (Some(unannounced), _) if unannounced.miner == node => unannounced.block,
            (_, Some(common)) if state.is_up => common,
            _ => state.tip,
        }
    }

    /// The highest block that is in the chains of all nodes, and of `others`.
    pub(super) fn shared_block(&self, others: impl Iterator<Item = BlockId>) -> Option<BlockId> {
        let tree = &self.network.blocks.tree;
        let mut ends = (0..self.network.nodes.len()).map(|node| self.tip(node).block);
        let first = ends.next()?;
        let mut shared = first;
        let mut previous = first;
        for end in ends.chain(others) {
            // Most ends are equal, and need no search.
            if end != previous {
                shared = tree.fork(shared, end)?;
                previous = end;
            }
        }
        Some(shared)
    }

    /// The highest final block, if the tree has one.
    fn latest_final_block(&self) -> Option<BlockId> {
        let tree = &self.network.blocks.tree;
        let shared = self.shared_block(self.network.blocks_in_flight())?;
        let height = tree.height(shared).checked_sub(FINAL_DEPTH)?;
        tree.ancestor(shared, height)
    }

    /// Drops the final blocks if there are enough, and fails if the run has too many blocks.
    fn enforce_block_limits(&mut self) -> Result<(), LabError> {
        let blocks = &self.network.blocks;
        let nodes = self.network.nodes.len();
        if blocks.end() as u64 > self.max_blocks {
            return Err(LabError::invalid(format!(
                "the run has passed {} blocks; give it an [end] that it reaches",
                self.max_blocks
            )));
        }
        if blocks.len() < self.drop_at.max(nodes) {
            return Ok(());
        }

        if let Some(block) = self.latest_final_block() {
            let network = &mut self.network;
            network.payments.on_final(&network.blocks.tree, block);
            network.blocks.drop_before(block, nodes, &self.spec);
            if let Some(difficulty) = &mut self.difficulty {
                difficulty.drop_before(block);
            }
            network.output.chain(ChainEvent::Final { block });
        }

        let in_memory = self.network.blocks.len();
        self.drop_at = (2 * in_memory).clamp(MIN_IN_MEMORY, MAX_IN_MEMORY);
        if in_memory > MAX_IN_MEMORY - MIN_IN_MEMORY {
            return Err(LabError::invalid(format!(
                "the nodes have not agreed on a chain for {in_memory} blocks, which is the limit; the \
                 cause is a lasting partition, a stopped node, an attacker with half of the hash rate \
                 or a strategy that never adopts"
            )));
        }
        Ok(())
    }
}

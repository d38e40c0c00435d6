//! A simulated network with its miners and its settings. It creates the blocks, and takes the two
//! shortcuts that concern the whole network: it skips a propagation, and it drops final blocks.

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::Encode;

use super::blocks::Body;
use super::difficulty::Difficulty;
use super::finds::Finds;
use super::links::Reach;
use super::network::{Network, Node};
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
const MIN_KEPT: usize = 512;
/// A block is final when all chains agree on this many after it. Nodes and strategies may still
/// refer to these.
const FINAL_DEPTH: u32 = 16;
/// Maximum number of blocks that are not final. They hold about 1 GB.
const MAX_KEPT: usize = 4_000_000;

/// A block that has been found, and not announced yet.
#[derive(Debug, Clone, Copy)]
struct Unannounced {
    miner: usize,
    block: Ranked,
}

pub(super) struct World {
    pub(super) network: Network,
    pub(super) finds: Finds,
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
    /// `None` unless γ is given.
    ties: Option<Ties>,
    /// The numbers of the nodes with a strategy, in order.
    attackers: Vec<usize>,
    /// One block in this many is sampled.
    sample_stride: usize,
    max_blocks: u64,
    may_skip: bool,
    /// The number of blocks in memory at which the final ones are dropped.
    drop_at: usize,
    /// How long a block can take. The outer `None` means that this has not been computed since the
    /// links changed, and the inner one that the network is not connected.
    reach: Option<Option<Reach>>,
    /// The tip of all running nodes while blocks are skipped. The nodes themselves are then outdated,
    /// until [`Self::resume_nodes`].
    common: Option<Ranked>,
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
        let sampled = SAMPLED_BLOCKS.max(options.sampled_arrivals / network.nodes.len() as u64);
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
            ties: (config.model.gamma).map(|gamma| Ties::new(gamma, config.seed)),
            attackers: options.attackers.clone(),
            sample_stride: (options.expected_blocks / sampled).max(1) as usize,
            max_blocks: options.max_blocks,
            may_skip: shortcuts.skip_propagation
                && options.attackers.is_empty()
                && !options.writes_records,
            drop_at: if shortcuts.drop_final_blocks { MIN_KEPT } else { MAX_KEPT },
            reach: None,
            common: None,
            unannounced: None,
        }
    }

    pub(super) fn running(&self) -> impl Iterator<Item = usize> {
        let nodes = self.network.nodes.iter().enumerate();
        nodes.filter(|(_, node)| node.is_up).map(|(index, _)| index)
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
        self.reach = None;
        self.follow_shares();
    }

    pub(super) fn follow_shares(&mut self) {
        let (desired, nodes) = (&self.desired, &self.network.nodes);
        let shares = desired.shares.iter().map(|share| share * desired.hash_rate).enumerate();
        let mining = shares.filter(|(node, _)| desired.mining && nodes[*node].is_up);
        self.finds.set_miners(self.network.output.now(), mining);
        let lowest = self.difficulty.is_some().then(|| self.lowest_tip());
        if let (Some(difficulty), Some(lowest)) = (&mut self.difficulty, lowest) {
            let blocks = &self.network.blocks;
            let all = blocks.end() - blocks.len()..blocks.end();
            let all = all.map(|block| Ranked::new(&blocks.tree, block));
            difficulty.reset_tips(all.filter(|block| block.work >= lowest));
            self.bound_finds(lowest);
        }
    }

    /// The least chain work on which a running node mines.
    fn lowest_tip(&self) -> u64 {
        let of_nodes = || self.running().map(|node| self.tip(node).work).min();
        let lowest = self.common.map(|common| common.work).or_else(of_nodes);
        lowest.unwrap_or(u64::MAX)
    }

    /// Draws the next find at the lowest difficulty that a miner can have.
    fn bound_finds(&mut self, lowest_tip: u64) {
        if let Some(difficulty) = &mut self.difficulty {
            let now = self.network.output.now();
            self.finds.set_bound(now, difficulty.bound(now, lowest_tip));
        }
    }

    pub(super) fn add_tie(&mut self, block: BlockId, rival: BlockId) {
        let tree = &self.network.blocks.tree;
        if let Some(ties) = &mut self.ties {
            ties.add(Ranked::new(tree, block), Ranked::new(tree, rival));
        }
    }

    /// Handles the find that is due. It gives no block if its miner's difficulty is too high.
    pub(super) fn take_find(&mut self) -> Result<(), LabError> {
        let Some(miner) = self.finds.take() else {
            self.bound_finds(self.lowest_tip());
            return Ok(());
        };
        if miner < self.network.nodes.len() {
            let (tip, next) = (self.tip(miner), self.network.blocks.end());
            let ties = self.ties.as_ref();
            let side = ties.and_then(|ties| ties.other_side(tip, next));
            if let Some(side) = side.filter(|_| self.attackers.binary_search(&(miner + 1)).is_err())
            {
                (self.network).switch_side(miner, side, self.desired.groups.is_empty());
            }
            if let Some(difficulty) = &self.difficulty {
                let work = difficulty.work(self.tip(miner).block, self.network.output.now());
                if !self.finds.is_enough_for(work) {
                    return Ok(());
                }
            }
        }
        self.find(miner).map(drop)
    }

    pub(super) fn set_traffic(&mut self, rate: f64) {
        self.traffic.set_rate(self.network.output.now(), rate);
        self.network.output.record(Event::Traffic { rate });
    }

    /// Lets a node find a block on its tip. [`Self::release_find`] or [`Self::resume_nodes`] must
    /// follow before time passes.
    pub(super) fn find(&mut self, miner: usize) -> Result<BlockId, LabError> {
        self.make_room()?;
        let Some(node) = self.network.nodes.get(miner) else {
            let miner = miner + 1;
            return Err(LabError::invalid(format!(
                "node {miner} finds a block before it is added"
            )));
        };
        if !node.is_up {
            self.resume_nodes();
        } else if self.may_skip && self.common.is_none() {
            self.common = self.only_tip();
        }
        let parent = self.common.unwrap_or(self.network.nodes[miner].tip);
        let lowest_tip = self.difficulty.as_ref().map_or(0, |_| self.lowest_tip());
        let block = self.create_block(miner, parent)?;
        self.bound_finds(lowest_tip);
        let network = &mut self.network;
        if self.common.is_some() {
            (network.output).tip(&network.blocks, miner, parent.block, block.block);
        } else if !network.store_own(miner, parent.block, block) {
            return Ok(block.block);
        }
        self.unannounced = Some(Unannounced { miner, block });
        Ok(block.block)
    }

    fn create_block(&mut self, miner: usize, parent: Ranked) -> Result<Ranked, LabError> {
        let Network { blocks, payments, output, .. } = &mut self.network;
        let space_after = |size| self.spec.max_block_size.saturating_sub(size);
        let mut included = payments.in_mempool(miner);
        let least = if let Some(ledger) = &mut self.ledger {
            let block = ledger.mine(&blocks.tree, parent.block, miner, &mut included)?;
            output.hashes.push(block.hash());
            block.encoded_len() as u32
        } else {
            included.truncate((space_after(EMPTY_BLOCK_SIZE) / PAYMENT_SIZE) as usize);
            EMPTY_BLOCK_SIZE + included.len() as u32 * PAYMENT_SIZE
        };
        let (count, space) = (included.len() as u32, space_after(least));
        let (now, before) = (output.now(), blocks.body(parent.block));
        let (size, traffic) = if let Some(size) = self.block_size {
            (size.max(least), 0)
        } else {
            let waiting = self.traffic.sent(now) - before.chain_traffic;
            let traffic = waiting.min((space / TRAFFIC_SIZE).into()) as u32;
            (least + traffic * TRAFFIC_SIZE, traffic)
        };
        let difficulty = self.difficulty.as_ref();
        let body = Body {
            miner: miner as u32,
            work: difficulty.map_or(BLOCK_WORK as u32, |rule| rule.work(parent.block, now)),
            transactions: 1 + count + (size - least) / TRAFFIC_SIZE,
            size,
            is_sampled: (blocks.end() - 1).is_multiple_of(self.sample_stride),
            has_payments: count > 0,
            chain_size: before.chain_size + u64::from(size),
            chain_traffic: before.chain_traffic + u64::from(traffic),
        };
        let (block, height) = (blocks.add(parent.block, body), parent.height + 1);
        for payment in &included {
            payments.all[*payment].blocks.push((block, height));
        }
        output.found(blocks, block, parent.block, &included);
        let block = Ranked::new(&blocks.tree, block);
        if let Some(difficulty) = &mut self.difficulty {
            difficulty.add(block, parent.block, now);
        }
        Ok(block)
    }

    /// The tip of all running nodes, if they have the same, can reach each other and have nothing to do.
    fn only_tip(&mut self) -> Option<Ranked> {
        let network = &self.network;
        if network.output.now() < network.quiet_at || !network.payments.are_mempools_empty() {
            return None;
        }
        if self.reach.is_none() {
            self.reach = Some(network.links.reach(&Vec::from_iter(self.running())));
        }
        self.reach.as_ref()?.as_ref()?;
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
        let Network { blocks, output, links, validation_delay, responder, .. } = &mut self.network;
        let body = blocks.body(block.block);
        if let (Some(_), Some(Some(reach)), false) = (self.common, &self.reach, body.is_sampled) {
            let (start, limit) =
                (output.now() + *validation_delay, limit.min(self.finds.next_time()));
            let end_after = |time| Some(start.saturating_add(time)).filter(|end| *end < limit);
            let longest = match responder {
                Some(responder) => {
                    let (bytes, round_trips) = responder.most(body.size);
                    reach.longest_on_request(miner, bytes, round_trips, *validation_delay)
                }
                None => reach.longest(miner, body.size.into()),
            };
            let tighter = || {
                let flooded = responder.is_none().then_some(body.size)?;
                end_after(links.longest_on_equal_links(miner, flooded)?)
            };
            if let Some(end) = end_after(longest).or_else(tighter) {
                (self.common, self.unannounced) = (Some(block), None);
                output.advance_to(end);
                return output.chain(ChainEvent::Spread { block: block.block });
            }
        }
        self.resume_nodes();
    }

    /// Brings the nodes up to date after skipped blocks, and announces a block that was just found.
    pub(super) fn resume_nodes(&mut self) {
        let found = self.unannounced.take();
        if let Some(common) = self.common.take() {
            for node in 0..self.network.nodes.len() {
                let Node { is_up, tip, .. } = self.network.nodes[node];
                if is_up && tip != common {
                    self.network.extend(node, common);
                }
            }
            if let Some(Unannounced { miner, block }) = found {
                self.network.extend(miner, block);
            }
        }
        if let Some(Unannounced { miner, block }) = found {
            self.network.announce(miner, block, None);
        }
    }

    /// The block on which a node mines.
    pub(super) fn tip(&self, node: usize) -> Ranked {
        let own = &self.network.nodes[node];
        match (self.unannounced, self.common) {
            (Some(found), _) if found.miner == node => found.block,
            (_, Some(common)) if own.is_up => common,
            _ => own.tip,
        }
    }

    /// The highest block that is in the chains of all nodes, and of `others`.
    pub(super) fn shared_block(&self, others: impl Iterator<Item = BlockId>) -> Option<BlockId> {
        let tree = &self.network.blocks.tree;
        let mut ends = (0..self.network.nodes.len()).map(|node| self.tip(node).block);
        let first = ends.next()?;
        let mut last = first;
        ends.chain(others).try_fold(first, |shared, end| {
            let is_repeated = std::mem::replace(&mut last, end) == end;
            if is_repeated { Some(shared) } else { tree.fork(shared, end) }
        })
    }

    /// Drops the final blocks if there are enough, and fails if the run has too many blocks.
    fn make_room(&mut self) -> Result<(), LabError> {
        let (blocks, nodes) = (&self.network.blocks, self.network.nodes.len());
        if blocks.end() as u64 > self.max_blocks {
            return Err(LabError::invalid(format!(
                "the run has passed {} blocks; give it an [end] that it reaches",
                self.max_blocks
            )));
        }
        if blocks.len() < self.drop_at.max(nodes) {
            return Ok(());
        }
        let shared = self.shared_block(self.network.blocks_in_flight());
        let root = shared.and_then(|shared| {
            let height = blocks.tree.height(shared).checked_sub(FINAL_DEPTH)?;
            blocks.tree.ancestor(shared, height)
        });
        let network = &mut self.network;
        if let Some(block) = root {
            network.payments.on_final(&network.blocks.tree, block);
            network.blocks.drop_before(block, nodes, &self.spec);
            if let Some(difficulty) = &mut self.difficulty {
                difficulty.drop_before(block);
            }
            network.output.chain(ChainEvent::Final { block });
        }
        let kept = network.blocks.len();
        self.drop_at = (2 * kept).clamp(MIN_KEPT, MAX_KEPT);
        if kept > MAX_KEPT - MIN_KEPT {
            return Err(LabError::invalid(format!(
                "the nodes have not agreed on a chain for {kept} blocks, which is the limit; the \
                 cause is a lasting partition, a stopped node, an attacker with half of the hash rate \
                 or a strategy that never adopts"
            )));
        }
        Ok(())
    }
}

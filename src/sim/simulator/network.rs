//! What simulated nodes do with blocks and messages: they relay, validate and sync.
//!
//! A node announces every block that becomes its best, and reports that block to a peer that is
//! behind when the links change. Connected nodes therefore always reach the same work.
//!
//! An attacker with links receives blocks like any node, and its `chain` has all that is public. Only its
//! strategy moves its tip, and decides what it announces.

use std::collections::VecDeque;
use std::ops::Range;

use super::blocks::{Blocks, GENESIS};
use super::fetch::{Requests, Responder};
use super::links::{Link, LinkId, Links};
use super::node_chain::{NodeChain, Ranked};
use super::options::Options;
use super::output::Output;
use super::payments::{Holding, PAYMENT_SIZE, Payments};
use super::queue::{Kind, Message, Queue};
use super::ties::wins_draw;
use super::time::{Micros, NEVER, micros};
use crate::model::chain_event::ChainEvent;
use crate::model::config::{Model, TieRule};
use crate::model::event::Event;
use crate::model::random::keyed;
use crate::model::topology::Edge;
use crate::model::values::{LinkShape, NodeBandwidth};
use crate::model::window::BlockId;

/// A node that connects up to this many blocks at once announces each of them, and otherwise only
/// the last. Both limits are those of a real node.
const MAX_ANNOUNCED: usize = 9;
const MAX_WAITING: usize = 64;
/// The stream of random numbers that orders a sender's peers.
const SENDING_ORDER: u64 = 1 << 61;

#[derive(Debug, Clone)]
pub(super) struct Node {
    chain: NodeChain,
    /// The block on which it mines. It follows the best block after the validation delay.
    pub(super) tip: Ranked,
    pub(super) is_up: bool,
    ties: TieRule,
    /// Set for an attacker with links: the best block that it has announced.
    disclosed: Option<u32>,
    /// The peer from which it downloads blocks.
    syncs_from: Option<u32>,
    /// The announced blocks above its best whose parents it lacks, with their senders.
    waiting: Vec<(Ranked, usize)>,
}

impl Node {
    const fn new(tip: Ranked, ties: TieRule) -> Self {
        Self {
            chain: NodeChain::new(tip),
            tip,
            is_up: true,
            ties,
            disclosed: None,
            syncs_from: None,
            waiting: Vec::new(),
        }
    }

    const fn is_linked_attacker(&self) -> bool {
        self.disclosed.is_some()
    }

    /// The best block that its peers can download.
    fn served(&self) -> BlockId {
        self.disclosed.map_or(self.chain.best.block, |block| block as BlockId)
    }

    /// Whether chance decides between two of its blocks.
    fn draws_between(&self, block: Ranked, rival: Ranked) -> bool {
        self.ties == TieRule::Uniform && block.work == rival.work
    }
}

/// The nodes that have yet to reach the work that the best node in their part of the network had.
#[derive(Debug, Default)]
struct CatchUp {
    goals: Vec<u64>,
    behind: usize,
}

pub(super) struct Network {
    pub(super) blocks: Blocks,
    pub(super) nodes: Vec<Node>,
    /// A copy of each node's best block. Unlike `nodes`, it fits into the processor's cache.
    bests: Vec<u32>,
    pub(super) links: Links,
    pub(super) payments: Payments,
    pub(super) output: Output,
    queue: Queue,
    /// When a node will have validated a block. All validations take equally long, so this is sorted.
    validations: VecDeque<(Micros, usize, Ranked)>,
    hop_delay: Micros,
    pub(super) validation_delay: Micros,
    reaction_delay: Micros,
    ties: TieRule,
    /// `None` if blocks are flooded.
    pub(super) responder: Option<Responder>,
    requests: Requests,
    bandwidths: Vec<NodeBandwidth>,
    drops_messages: bool,
    /// From this time on, all that was sent has arrived, whether it was scheduled or not.
    pub(super) quiet_at: Micros,
    catch_up: CatchUp,
    /// The blocks of one import, kept only to save an allocation.
    imported: Vec<BlockId>,
}

impl Network {
    /// Creates nodes that have the genesis block and no links.
    pub(super) fn new(nodes: usize, model: &Model, options: &Options, output: Output) -> Self {
        let blocks = Blocks::new();
        let mut nodes = vec![Node::new(Ranked::new(&blocks.tree, GENESIS), model.ties); nodes];
        for number in &options.attackers {
            nodes[number - 1].ties = TieRule::FirstSeen;
        }
        for number in &model.linked_attackers {
            nodes[number - 1].disclosed = Some(GENESIS as u32);
        }
        Self {
            bests: vec![GENESIS as u32; nodes.len()],
            nodes,
            blocks,
            ties: model.ties,
            links: Links::default(),
            payments: Payments::default(),
            requests: Requests::default(),
            responder: Responder::new(model, output.seed),
            output,
            queue: Queue::default(),
            validations: VecDeque::new(),
            hop_delay: micros(model.hop),
            validation_delay: micros(model.validation),
            reaction_delay: micros(model.reaction),
            bandwidths: model.bandwidths.clone(),
            drops_messages: options.shortcuts.drop_messages,
            quiet_at: 0,
            catch_up: CatchUp::default(),
            imported: Vec::new(),
        }
    }

    /// The time of the next arrival or validation.
    pub(super) fn next_time(&self) -> Micros {
        let validation = self.validations.front().map_or(NEVER, |(time, ..)| *time);
        validation.min(self.queue.next_time())
    }

    /// Handles everything that happens at the current time.
    pub(super) fn run_instant(&mut self) {
        let now = self.output.now();
        while let Some(message) = self.queue.pop(now) {
            // The cache miss for the next message's link then overlaps with those of this message.
            let next = self.queue.peek().and_then(|next| self.links.all().get(next.route()));
            std::hint::black_box(next.map(|link| link.node));
            self.receive(message);
        }
        while let Some((_, node, block)) = self.validations.pop_front_if(|(time, ..)| *time == now)
        {
            let entry = &self.nodes[node];
            let is_better = block.work > entry.tip.work;
            if entry.is_linked_attacker() {
                let (block, node) = (block.block, node + 1);
                self.output.chain(ChainEvent::Learned { block, node });
            } else if is_better || entry.draws_between(block, entry.tip) {
                if is_better || wins_draw(self.output.seed, node, block, entry.tip) {
                    self.set_tip(node, block);
                }
                if self.responder.is_some() {
                    self.announce(node, block, None);
                }
            }
        }
    }

    fn receive(&mut self, message: Message) {
        let (kind, item, link) = (message.kind(), message.item(), message.route());
        if kind == Kind::Carried && self.nodes[link].is_linked_attacker() {
            return self.disclose(link, item);
        } else if kind == Kind::Carried {
            return self.import(link, item, None);
        }
        let node = self.links.get(link).node as usize;
        match kind {
            Kind::Announcement if self.responder.is_some() => self.request(node, item, link),
            Kind::Announcement => self.on_block(node, item, link),
            Kind::GetBlock | Kind::GetMissing => self.respond(kind, item, link),
            Kind::Incomplete => self.send(link, Kind::GetMissing, item, 0),
            Kind::Block => {
                self.requests.remove(node, item);
                self.on_block(node, item, link);
                // A download may have waited for this request.
                self.check_waiting(node);
            }
            Kind::Status => self.want(node, Ranked::new(&self.blocks.tree, item), link),
            Kind::Request => self.serve(node, link),
            Kind::Blocks | Kind::Carried => {
                self.nodes[node].syncs_from = None;
                self.import(node, item, Some(link));
            }
            Kind::Payment => {
                if self.payments.accept(item, node, &mut self.output).is_ok() {
                    self.relay_payment(node, item, Some(link));
                }
            }
        }
    }

    /// See [`NodeChain::store`]. Also returns true if `end` ties under the uniform rule, because the node
    /// validates and relays such a block too.
    fn store(&mut self, node: usize, base: BlockId, end: Ranked) -> bool {
        let (tree, entry) = (&self.blocks.tree, &mut self.nodes[node]);
        let is_best = entry.chain.store(tree, base, end);
        let is_tied = !is_best && entry.draws_between(end, entry.chain.best);
        if is_tied && wins_draw(self.output.seed, node, end, entry.chain.best) {
            entry.chain.switch_to(tree, end);
        }
        self.bests[node] = entry.chain.best.block as u32;
        is_best || is_tied
    }

    /// Lets an attacker with links announce a branch that it publishes or adopts.
    #[cold]
    fn disclose(&mut self, node: usize, block: BlockId) {
        let (tree, entry) = (&self.blocks.tree, &self.nodes[node]);
        let (block, old) = (Ranked::new(tree, block), entry.served());
        if block.work < tree.work(old) || block.block == old {
            return;
        }
        let base = tree.chain(block.block).find(|at| entry.chain.has(tree, Ranked::new(tree, *at)));
        if let Some(base) = base.filter(|base| *base != block.block) {
            self.store(node, base, block);
        }
        self.nodes[node].disclosed = Some(block.block as u32);
        if block.work > self.nodes[node].tip.work {
            self.set_tip(node, block);
        }
        self.announce_branch(node, old, block, None);
    }

    /// Whether a node passes a block on as soon as it has stored it.
    fn floods(&self, node: usize) -> bool {
        self.responder.is_none() && !self.nodes[node].is_linked_attacker()
    }

    /// Adds a node that has `tip` and its ancestors.
    pub(super) fn add_node(&mut self, tip: BlockId) {
        self.nodes.push(Node::new(Ranked::new(&self.blocks.tree, tip), self.ties));
        self.bests.push(tip as u32);
    }

    /// Moves an idle node to a descendant of its tip, without any message or report.
    pub(super) fn extend(&mut self, node: usize, tip: Ranked) {
        let old = std::mem::replace(&mut self.nodes[node].tip, tip);
        self.store(node, old.block, tip);
    }

    fn parent_of(&self, block: Ranked) -> Ranked {
        let parent = self.blocks.tree.parent(block.block);
        let parent = parent.expect("a block in flight is above the oldest block");
        Ranked::new(&self.blocks.tree, parent)
    }

    /// Requests an announced block from the first peer that announces it. As in Bitcoin Core, a block
    /// with less work than the best is not requested.
    fn request(&mut self, node: usize, block: BlockId, link: LinkId) {
        let (tree, entry) = (&self.blocks.tree, &self.nodes[node]);
        let block = Ranked::new(tree, block);
        let is_coming = |block: Ranked| {
            self.requests.has(node, block.block)
                || entry.waiting.iter().any(|(other, _)| *other == block)
        };
        if block.work < entry.chain.best.work || entry.chain.has(tree, block) || is_coming(block) {
            return;
        }
        let parent = self.parent_of(block);
        if entry.chain.has(tree, parent) || is_coming(parent) {
            self.requests.add(node, block.block, self.links.get(link).peer);
            self.send(link, Kind::GetBlock, block.block, 0);
        } else {
            self.want(node, block, link);
        }
    }

    fn respond(&mut self, request: Kind, block: BlockId, link: LinkId) {
        let responder = self.responder.expect("only such a network has requests");
        let (size, peer) = (self.blocks.body(block).size, self.links.get(link).peer);
        let (kind, bytes) = responder.respond(request, block, size, peer as usize);
        self.send(link, kind, block, bytes);
    }

    fn on_block(&mut self, node: usize, block: BlockId, link: LinkId) {
        let (tree, chain) = (&self.blocks.tree, &self.nodes[node].chain);
        let block = Ranked::new(tree, block);
        let parent = self.parent_of(block);
        if chain.has(tree, block) || chain.is_too_old(tree, parent) {
            return;
        }
        if chain.has(tree, parent) {
            self.accept(node, block, link);
            self.check_waiting(node);
        } else {
            self.want(node, block, link);
        }
    }

    /// Stores an announced block whose parent the node has, and floods it before it is validated.
    fn accept(&mut self, node: usize, block: Ranked, link: LinkId) {
        let parent = self.parent_of(block).block;
        self.output.received(&self.blocks, block.block, node);
        if self.store(node, parent, block) {
            self.validate(node, block);
        }
        if self.floods(node) {
            self.announce(node, block, Some(link));
        }
    }

    /// Downloads a better block with its ancestors over `link`, after the downloads in progress.
    fn want(&mut self, node: usize, block: Ranked, link: LinkId) {
        let (entry, peer) = (&mut self.nodes[node], self.links.get(link).peer);
        if block.work <= entry.chain.best.work {
            return;
        }
        if entry.syncs_from.is_none() && !self.requests.has_any(node) {
            entry.syncs_from = Some(peer);
            // A round trip for the headers, and then the request for the blocks.
            self.send_after(link, 3, Kind::Request, block.block);
        }
        let waiting = &mut self.nodes[node].waiting;
        if waiting.iter().all(|(known, _)| *known != block) {
            waiting.insert(
                waiting.partition_point(|(lower, _)| lower.work <= block.work),
                (block, peer as usize),
            );
            if waiting.len() > MAX_WAITING {
                waiting.remove(0);
            }
        }
    }

    /// Accepts the waiting blocks whose parents have arrived, and downloads the best of the others.
    fn check_waiting(&mut self, node: usize) {
        if self.nodes[node].waiting.is_empty() {
            return;
        }
        // They are sorted by work, so a parent comes before its child.
        for (block, peer) in std::mem::take(&mut self.nodes[node].waiting) {
            let (tree, chain) = (&self.blocks.tree, &self.nodes[node].chain);
            let link = self.links.find(node, peer);
            match link.filter(|_| block.work > chain.best.work) {
                Some(link) if chain.has(tree, self.parent_of(block)) => {
                    self.accept(node, block, link)
                }
                Some(_) => self.nodes[node].waiting.push((block, peer)),
                None => {}
            }
        }
        let entry = &mut self.nodes[node];
        let work = entry.chain.best.work;
        entry.waiting.retain(|(block, _)| block.work > work);
        if let Some(&(block, peer)) = entry.waiting.last()
            && let Some(link) = self.links.find(node, peer)
        {
            self.want(node, block, link);
        }
    }

    /// Sends a peer the blocks that it lacks of the node's best chain.
    fn serve(&mut self, node: usize, link: LinkId) {
        let peer = self.links.get(link).peer as usize;
        let (best, theirs) = (self.nodes[node].served(), self.nodes[peer].chain.best.block);
        let size = |block| self.blocks.body(block).chain_size;
        let bytes = size(best) - self.blocks.tree.fork(best, theirs).map_or(0, size);
        self.send(link, Kind::Blocks, best, bytes);
    }

    /// Stores a block with the ancestors that the node lacks. `source` is the link that brought them.
    fn import(&mut self, node: usize, block: BlockId, source: Option<LinkId>) {
        let (tree, chain) = (&self.blocks.tree, &self.nodes[node].chain);
        let mut imported = std::mem::take(&mut self.imported);
        imported.clear();
        imported
            .extend((tree.chain(block)).take_while(|at| !chain.has(tree, Ranked::new(tree, *at))));
        if let Some(&lowest) = imported.last() {
            let base = self.parent_of(Ranked::new(tree, lowest)).block;
            let (old, block) = (chain.best.block, Ranked::new(tree, block));
            for missing in imported.iter().rev() {
                self.output.received(&self.blocks, *missing, node);
            }
            if self.store(node, base, block) {
                self.validate(node, block);
                if self.floods(node) {
                    self.announce_branch(node, old, block, source);
                }
            }
        }
        self.imported = imported;
        self.check_waiting(node);
    }

    /// Announces the blocks with which a node has switched from `old` to `best`.
    fn announce_branch(&mut self, node: usize, old: BlockId, best: Ranked, source: Option<LinkId>) {
        if self.links.of(node).is_empty() {
            return;
        }
        let connected = self.blocks.tree.branch_length(best.block, old);
        let earlier = if connected <= MAX_ANNOUNCED { connected as u32 - 1 } else { 0 };
        for height in best.height - earlier..=best.height {
            if let Some(block) = self.blocks.tree.ancestor(best.block, height) {
                self.announce(node, Ranked::new(&self.blocks.tree, block), source);
            }
        }
    }

    /// Sends a block, or its hash, to all of a node's peers, except the one from which it came.
    pub(super) fn announce(&mut self, node: usize, block: Ranked, source: Option<LinkId>) {
        let links = self.links.of(node);
        if links.is_empty() {
            return;
        }
        let (parent, now) = (self.parent_of(block), self.output.now());
        let floods = self.responder.is_none();
        let bytes = u64::from(floods) * u64::from(self.blocks.body(block.block).size);
        let kind = Kind::Announcement;
        if floods && self.links.share_bandwidth() {
            for link in self.sending_order(node, block.block) {
                self.transmit((link..link + 1, source), kind, block.block, bytes);
            }
        } else {
            self.transmit((links.clone(), source), kind, block.block, bytes);
        }
        let all = &self.links.all()[links.clone()];
        (self.queue).prefetch(block.block, all.iter().map(|link| link.peer as usize));
        for (id, link) in links.zip(all) {
            let peer = link.peer as usize;
            let is_useless = self.drops_messages && self.bests[peer] as BlockId == block.block;
            if is_useless || Some(id) == source {
                continue;
            }
            let route = link.back as usize;
            let message = Message::new(link.last_arrival, block.block, Kind::Announcement, route);
            // A request can be lost with its link, and a later announcement then causes another.
            let may_lack = !floods;
            if !self.drops_messages {
                self.queue.push(message);
            } else if !self.queue.push_further(message, peer, now, may_lack) {
                let tree = &self.blocks.tree;
                let has = |block| self.nodes[peer].chain.has(tree, block);
                if self.bests[peer] as BlockId == parent.block || has(parent) && !has(block) {
                    self.queue.push_first(message, peer);
                } else if !has(parent) {
                    // The peer may have the parent when a later announcement arrives.
                    self.queue.push(message);
                }
            }
        }
    }

    /// A node's links in a random order, which differs for each block or payment.
    fn sending_order(&self, node: usize, item: usize) -> Vec<LinkId> {
        let stream = SENDING_ORDER | item as u64;
        let mut links: Vec<_> = self.links.of(node).collect();
        links.sort_by_cached_key(|link| keyed(self.output.seed, stream, *link as u64));
        links
    }

    /// Sends a payment to the peers of a node that do not have it.
    pub(super) fn relay_payment(&mut self, node: usize, payment: usize, source: Option<LinkId>) {
        let links = self.sending_order(node, payment).into_iter();
        for link in links.filter(|link| Some(*link) != source) {
            self.send_payment(link, payment);
        }
    }

    fn send_payment(&mut self, link: LinkId, payment: usize) {
        let peer = self.links.get(link).peer as usize;
        if self.payments.all[payment].holding(peer) == Holding::Nowhere {
            self.send(link, Kind::Payment, payment, PAYMENT_SIZE.into());
        }
    }

    fn send(&mut self, link: LinkId, kind: Kind, item: usize, bytes: u64) {
        let time = self.transmit((link..link + 1, None), kind, item, bytes);
        let route = self.links.get(link).back as usize;
        self.queue.push(Message::new(time, item, kind, route));
    }

    /// Occupies links with a message, which the caller may then schedule. See [`Links::transmit`].
    #[inline(always)]
    fn transmit(
        &mut self,
        links: (Range<LinkId>, Option<LinkId>),
        kind: Kind,
        item: usize,
        bytes: u64,
    ) -> Micros {
        let (seed, content) = (self.output.seed, (kind as u64) << 32 | item as u64);
        let random =
            |link: &Link| keyed(seed, content, u64::from(link.node) << 32 | u64::from(link.peer));
        let time = self.links.transmit(links, self.output.now(), bytes, random);
        self.stay_busy(time);
        time
    }

    /// Sends a message that arrives after some small requests and responses.
    fn send_after(&mut self, link: LinkId, trips: u64, kind: Kind, block: BlockId) {
        let time = self.output.now() + trips * self.links.one_way(link);
        self.stay_busy(time);
        let route = self.links.get(link).back as usize;
        self.queue.push(Message::new(time, block, kind, route));
    }

    /// Hands a block to a node, after the attacker's reaction delay.
    pub(super) fn carry(&mut self, block: BlockId, node: usize) {
        let time = self.output.now() + self.reaction_delay;
        self.stay_busy(time);
        self.queue.push(Message::new(time, block, Kind::Carried, node));
    }

    fn stay_busy(&mut self, time: Micros) {
        self.quiet_at = self.quiet_at.max(time.saturating_add(1));
    }

    fn validate(&mut self, node: usize, block: Ranked) {
        let time = self.output.now() + self.validation_delay;
        self.stay_busy(time);
        self.validations.push_back((time, node, block));
    }

    /// Stores a block that the node has found itself. Returns false if it has a rival already, which
    /// it is still validating. It then keeps its own block to itself, as a real node does, and as an
    /// attacker with links always does.
    pub(super) fn store_own(&mut self, node: usize, parent: BlockId, block: Ranked) -> bool {
        if self.nodes[node].is_linked_attacker() {
            self.set_tip(node, block);
            return false;
        }
        let is_best = self.store(node, parent, block);
        if is_best {
            self.set_tip(node, block);
            self.check_waiting(node);
        }
        is_best
    }

    /// Lets a node mine on another block with the same work, unless it is validating a better one. With
    /// `may_fetch`, it gets that block at once if no peer has relayed it.
    pub(super) fn switch_side(&mut self, node: usize, block: Ranked, may_fetch: bool) {
        if !self.blocks.tree.has(block.block) {
            return;
        } else if may_fetch {
            self.import(node, block.block, None);
        }
        let (tree, entry) = (&self.blocks.tree, &mut self.nodes[node]);
        if entry.chain.best == entry.tip && entry.chain.has(tree, block) {
            entry.chain.switch_to(tree, block);
            self.bests[node] = block.block as u32;
            self.set_tip(node, block);
        }
    }

    /// Lets a node mine on its best block at once.
    pub(super) fn finish_validation(&mut self, node: usize) {
        let best = self.nodes[node].chain.best;
        if best != self.nodes[node].tip && !self.nodes[node].is_linked_attacker() {
            self.set_tip(node, best);
        }
    }

    fn set_tip(&mut self, node: usize, block: Ranked) {
        let old = std::mem::replace(&mut self.nodes[node].tip, block);
        self.output.tip(&self.blocks, node, old.block, block.block);
        if self.catch_up.behind > 0 {
            let goal = self.catch_up.goals[node];
            self.catch_up.behind -= usize::from(old.work < goal && goal <= block.work);
        }
        if self.payments.has_open() {
            let (tree, output) = (&self.blocks.tree, &mut self.output);
            for payment in self.payments.on_tip(tree, node, block.block, output) {
                self.relay_payment(node, payment, None);
            }
        }
    }

    /// Replaces the links. What is in flight on a closed link is lost.
    pub(super) fn set_links(&mut self, open: impl Iterator<Item = (Edge, LinkShape)>) {
        let is_up = |number: usize| self.nodes[number - 1].is_up;
        let open = open.filter(|((a, b), _)| is_up(*a) && is_up(*b));
        let new = self.links.rebuilt(self.nodes.len(), open, self.hop_delay, &self.bandwidths);
        let old = std::mem::replace(&mut self.links, new);
        for (from, to, connected) in [(&old, &self.links, false), (&self.links, &old, true)] {
            for (a, b) in from.without(to) {
                self.output.record(Event::Connection { a, b, connected });
            }
        }
        self.queue.rebuild(self.output.now(), self.nodes.len(), |message| {
            let route = message.route();
            if message.kind() == Kind::Carried {
                return self.nodes[route].is_up.then_some(route);
            }
            let link = old.get(route);
            self.links.find(link.node as usize, link.peer as usize)
        });
        for (index, node) in self.nodes.iter_mut().enumerate() {
            let is_linked = |peer| self.links.find(index, peer).is_some();
            node.syncs_from.take_if(|peer| !is_linked(*peer as usize));
            node.waiting.retain(|(_, peer)| is_linked(*peer));
        }
        (self.requests).retain(|node, peer| self.links.find(node, peer).is_some());
        for link in 0..self.links.all().len() {
            self.send_status(link);
        }
        if self.catch_up.behind > 0 {
            self.begin_catch_up();
        }
    }

    /// Reports the best block to a peer that is behind, after a round trip, and sends it the mempool.
    fn send_status(&mut self, link: LinkId) {
        let ends = *self.links.get(link);
        let served = self.nodes[ends.node as usize].served();
        if self.blocks.tree.work(served) > self.nodes[ends.peer as usize].chain.best.work {
            self.send_after(link, 2, Kind::Status, served);
        }
        for payment in self.payments.in_mempool(ends.node as usize) {
            self.send_payment(link, payment);
        }
    }

    /// Starts to count the nodes that are behind the best node that they can reach.
    pub(super) fn begin_catch_up(&mut self) {
        let components = self.links.components(|node| !self.nodes[node].is_linked_attacker());
        let mut best = vec![0; self.nodes.len()];
        let pairs = self.nodes.iter().zip(&components);
        for (node, component) in pairs.filter(|(node, _)| !node.is_linked_attacker()) {
            best[*component] = node.chain.best.work.max(best[*component]);
        }
        let goals = Vec::from_iter(components.iter().map(|component| best[*component]));
        let pairs = self.nodes.iter().zip(&goals);
        let behind = pairs.filter(|(node, goal)| node.tip.work < **goal).count();
        self.catch_up = CatchUp { goals, behind };
    }

    pub(super) const fn has_caught_up(&self) -> bool {
        self.catch_up.behind == 0
    }

    /// The blocks that messages, validations, waiting announcements and attackers with links refer to.
    pub(super) fn blocks_in_flight(&self) -> impl Iterator<Item = BlockId> {
        let messages = self.queue.in_flight(self.output.now());
        let messages = messages.filter(|message| message.kind() != Kind::Payment);
        let waiting = self.nodes.iter().flat_map(|node| &node.waiting);
        let attackers = self.nodes.iter().filter(|node| node.is_linked_attacker());
        (messages.map(Message::item))
            .chain(attackers.flat_map(|node| [node.served(), node.chain.best.block]))
            .chain(self.validations.iter().map(|(_, _, block)| block.block))
            .chain(waiting.map(|(block, _)| block.block))
    }
}

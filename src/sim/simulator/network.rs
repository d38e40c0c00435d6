//! What simulated nodes do with blocks and messages: they relay, validate and sync.
//!
//! A node announces every block that becomes its best, and reports that block to a peer that is
//! behind when the links change. Connected nodes therefore always reach the same work.
//!
//! An attacker is a node that follows a mining strategy, which runs outside the simulator. Usually
//! it has no links, and the strategy "carries" blocks directly to and from other nodes. An attacker
//! with links receives blocks like any node, so its `chain` holds the public blocks. Only its
//! strategy moves its tip, and decides what it announces.

use std::collections::VecDeque;
use std::mem;

use super::announcement_filter::{Announcement, AnnouncementFilter};
use super::blocks::{Blocks, GENESIS};
use super::catch_up::CatchUp;
use super::fetch::{Requests, Responder};
use super::links::{Fanout, Link, LinkId, Links};
use super::node::{Node, Orphan};
use super::node_chain::Ranked;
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
/// the last. A real node has the same limit.
const MAX_ANNOUNCED: usize = 9;
/// The stream of random numbers that orders a sender's peers.
const SENDING_ORDER: u64 = 1 << 61;
/// The one-way trips until a peer has the request for a download: a round trip for the headers, and
/// then the request for the blocks.
const DOWNLOAD_REQUEST_TRIPS: u64 = 3;
/// The one-way trips until a peer has a node's status: one round trip.
const STATUS_TRIPS: u64 = 2;

/// A block that a node is validating.
#[derive(Clone, Copy)]
struct Validation {
    ends_at: Micros,
    node: usize,
    block: Ranked,
}

/// All nodes with their links, and the messages and validations that are in progress. Nodes are
/// identified by their indices, counted from 0.
pub(super) struct Network {
    pub(super) blocks: Blocks,
    pub(super) nodes: Vec<Node>,
    pub(super) links: Links,
    pub(super) payments: Payments,
    pub(super) output: Output,
    queue: Queue,
    filter: AnnouncementFilter,
    /// All validations take equally long, so these are sorted by their ends.
    validations: VecDeque<Validation>,
    /// The processing time that each hop adds to the delay of its link.
    hop_delay: Micros,
    /// The time from a block's arrival until the node mines on it.
    pub(super) validation_delay: Micros,
    /// The time that a strategy takes to carry a block to a node.
    reaction_delay: Micros,
    /// The tie rule of nodes that are added later.
    ties: TieRule,
    /// Computes the responses to block requests. It is `None` if blocks are flooded, which means
    /// that nodes send whole blocks without a request.
    pub(super) responder: Option<Responder>,
    requests: Requests,
    bandwidths: Vec<NodeBandwidth>,
    /// From this time on, all that was sent has arrived, whether it was scheduled or not.
    pub(super) quiet_at: Micros,
    catch_up: CatchUp,
    /// The blocks of one import, kept only to save an allocation.
    imported: Vec<BlockId>,
}

impl Network {
    /// Creates nodes that have the genesis block and no links.
    pub(super) fn new(node_count: usize, model: &Model, options: &Options, output: Output) -> Self {
        let blocks = Blocks::new();
        let genesis = Ranked::new(&blocks.tree, GENESIS);
        let mut nodes = vec![Node::new(genesis, model.ties); node_count];
        for number in &options.attackers {
            nodes[number - 1].ties = TieRule::FirstSeen;
        }
        for number in &model.linked_attackers {
            nodes[number - 1].disclosed = Some(GENESIS as u32);
        }
        Self {
            filter: AnnouncementFilter::new(&nodes, options.shortcuts.drop_messages),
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
            quiet_at: 0,
            catch_up: CatchUp::default(),
            imported: Vec::new(),
        }
    }

    /// The time of the next arrival or validation.
    pub(super) fn next_time(&self) -> Micros {
        let validation = self.validations.front().map_or(NEVER, |validation| validation.ends_at);
        validation.min(self.queue.next_time())
    }

    /// Handles everything that happens at the current time.
    pub(super) fn run_instant(&mut self) {
        let now = self.output.now();
        while let Some(message) = self.queue.pop(now) {
            self.prefetch_next_link();
            self.receive(message);
        }
        while let Some(validation) = self.validations.pop_front_if(|next| next.ends_at == now) {
            self.on_validated(validation.node, validation.block);
        }
    }

    /// Reads the next message's link, so that this cache miss overlaps with those of the current message.
    #[inline(always)]
    fn prefetch_next_link(&self) {
        let link = self.queue.peek().and_then(|message| self.links.all().get(message.route()));
        std::hint::black_box(link.map(|link| link.node));
    }

    /// Lets a node mine on a block that it has validated. Unless blocks are flooded, the node announces
    /// the block only now.
    #[inline(always)]
    fn on_validated(&mut self, node: usize, block: Ranked) {
        let state = &self.nodes[node];
        if state.is_linked_attacker() {
            self.output.chain(ChainEvent::Learned { block: block.block, node: node + 1 });
            return;
        }
        let is_better = block.work > state.tip.work;
        if !is_better && !state.draws_between(block, state.tip) {
            return;
        }
        if is_better || wins_draw(self.output.seed, node, block, state.tip) {
            self.set_tip(node, block);
        }
        if self.responder.is_some() {
            self.announce(node, block, None);
        }
    }

    /// Delivers a message to its receiver. Below, `link` leads from the receiver back to the
    /// sender.
    fn receive(&mut self, message: Message) {
        let kind = message.kind();
        let item = message.item();
        if kind == Kind::Carried {
            self.on_carried(message.route(), item);
            return;
        }

        let link = message.route();
        let node = self.links.get(link).node as usize;
        match kind {
            Kind::Announcement if self.responder.is_some() => self.request(node, item, link),
            Kind::Announcement => self.on_block(node, item, link),
            Kind::GetBlock | Kind::GetMissing => self.respond(kind, item, link),
            Kind::Incomplete => self.send_request(link, Kind::GetMissing, item),
            Kind::Block => {
                self.requests.remove(node, item);
                self.on_block(node, item, link);
                // A download may have waited for this request.
                self.process_orphans(node);
            }
            Kind::Status => self.download(node, Ranked::new(&self.blocks.tree, item), link),
            Kind::Request => self.serve(node, link),
            Kind::Blocks | Kind::Carried => {
                self.nodes[node].sync_peer = None;
                self.import(node, item, Some(link));
            }
            Kind::Payment => {
                if self.payments.accept(item, node, &mut self.output).is_ok() {
                    self.relay_payment(node, item, Some(link));
                }
            }
        }
    }

    /// Handles a block that a strategy has handed to a node.
    #[inline]
    fn on_carried(&mut self, node: usize, block: BlockId) {
        if self.nodes[node].is_linked_attacker() {
            self.disclose(node, block);
        } else {
            self.import(node, block, None);
        }
    }

    /// Stores `end` with its ancestors above `base`. Returns true if the node validates and relays `end`:
    /// if it has become the best block, or ties with the best block under the uniform rule.
    fn store(&mut self, node: usize, base: BlockId, end: Ranked) -> bool {
        let tree = &self.blocks.tree;
        let state = &mut self.nodes[node];
        let is_best = state.chain.store(tree, base, end);
        let is_tied = !is_best && state.draws_between(end, state.chain.best);
        if is_tied && wins_draw(self.output.seed, node, end, state.chain.best) {
            state.chain.switch_to(tree, end);
        }
        self.filter.set_best(node, state.chain.best.block);
        is_best || is_tied
    }

    /// Lets an attacker with links announce a branch that it publishes or adopts.
    #[cold]
    fn disclose(&mut self, node: usize, block: BlockId) {
        let tree = &self.blocks.tree;
        let state = &self.nodes[node];
        let block = Ranked::new(tree, block);
        let old = state.served_block();
        if block.work < tree.work(old) || block.block == old {
            return;
        }

        let is_stored = |ancestor: &BlockId| state.chain.has(tree, Ranked::new(tree, *ancestor));
        let highest_stored = tree.chain(block.block).find(is_stored);
        if let Some(base) = highest_stored
            && base != block.block
        {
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
        self.filter.add_node(tip);
    }

    /// Moves an idle node to a descendant of its tip, without any message or report.
    pub(super) fn extend(&mut self, node: usize, tip: Ranked) {
        let old = mem::replace(&mut self.nodes[node].tip, tip);
        self.store(node, old.block, tip);
    }

    fn parent_of(&self, block: Ranked) -> Ranked {
        let tree = &self.blocks.tree;
        let parent = tree.parent(block.block).expect("a block in flight is above the oldest block");
        Ranked::new(tree, parent)
    }

    /// Requests an announced block from the first peer that announces it. As in Bitcoin Core, a block
    /// with less work than the best is not requested.
    fn request(&mut self, node: usize, block: BlockId, link: LinkId) {
        let tree = &self.blocks.tree;
        let state = &self.nodes[node];
        let block = Ranked::new(tree, block);
        let has_or_expects = |block: Ranked| {
            state.chain.has(tree, block)
                || self.requests.has(node, block.block)
                || state.has_orphan(block)
        };
        if block.work < state.chain.best.work || has_or_expects(block) {
            return;
        }
        if has_or_expects(self.parent_of(block)) {
            self.requests.add(node, block.block, self.links.get(link).peer);
            self.send_request(link, Kind::GetBlock, block.block);
        } else {
            self.download(node, block, link);
        }
    }

    /// Sends the response to a `GetBlock` or `GetMissing` request over `link`.
    fn respond(&mut self, request: Kind, block: BlockId, link: LinkId) {
        let responder = self.responder.expect("only such a network has requests");
        let size = self.blocks.body(block).size;
        let peer = self.links.get(link).peer;
        let (kind, bytes) = responder.respond(request, block, size, peer as usize);
        self.send(link, kind, block, bytes);
    }

    /// Handles a whole block from a peer: accepts it if the node has its parent, and otherwise
    /// syncs from that peer.
    fn on_block(&mut self, node: usize, block: BlockId, link: LinkId) {
        let tree = &self.blocks.tree;
        let chain = &self.nodes[node].chain;
        let block = Ranked::new(tree, block);
        let parent = self.parent_of(block);
        if chain.has(tree, block) || chain.is_too_old(tree, parent) {
            return;
        }
        if chain.has(tree, parent) {
            self.accept(node, block, link);
            self.process_orphans(node);
        } else {
            self.download(node, block, link);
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

    /// Remembers a better block as an orphan, and requests it with its ancestors over `link`. If
    /// the node is already waiting for blocks, `process_orphans` makes the request later.
    fn download(&mut self, node: usize, block: Ranked, link: LinkId) {
        let state = &mut self.nodes[node];
        let peer = self.links.get(link).peer;
        if block.work <= state.chain.best.work {
            return;
        }
        if state.sync_peer.is_none() && !self.requests.has_any(node) {
            state.sync_peer = Some(peer);
            self.send_after(link, DOWNLOAD_REQUEST_TRIPS, Kind::Request, block.block);
        }
        self.nodes[node].add_orphan(Orphan { block, peer: peer as usize });
    }

    /// Accepts the orphans whose parents have arrived, and downloads the best of the others.
    fn process_orphans(&mut self, node: usize) {
        if self.nodes[node].orphans.is_empty() {
            return;
        }
        // The orphans are sorted by work, so a parent comes before its child.
        for orphan in mem::take(&mut self.nodes[node].orphans) {
            let Some(link) = self.links.find(node, orphan.peer) else {
                continue;
            };
            let chain = &self.nodes[node].chain;
            if orphan.block.work <= chain.best.work {
                continue;
            }
            if chain.has(&self.blocks.tree, self.parent_of(orphan.block)) {
                self.accept(node, orphan.block, link);
            } else {
                self.nodes[node].orphans.push(orphan);
            }
        }

        let state = &mut self.nodes[node];
        let best_work = state.chain.best.work;
        state.orphans.retain(|orphan| orphan.block.work > best_work);
        if let Some(&Orphan { block, peer }) = state.orphans.last()
            && let Some(link) = self.links.find(node, peer)
        {
            self.download(node, block, link);
        }
    }

    /// Sends a peer the blocks that it lacks of the node's best chain.
    fn serve(&mut self, node: usize, link: LinkId) {
        let peer = self.links.get(link).peer as usize;
        let best = self.nodes[node].served_block();
        let fork = self.blocks.tree.fork(best, self.nodes[peer].chain.best.block);
        let chain_size = |block| self.blocks.body(block).chain_size;
        let bytes = chain_size(best) - fork.map_or(0, chain_size);
        self.send(link, Kind::Blocks, best, bytes);
    }

    /// Stores a block with the ancestors that the node lacks. `source` is the link that brought them.
    fn import(&mut self, node: usize, block: BlockId, source: Option<LinkId>) {
        let tree = &self.blocks.tree;
        let chain = &self.nodes[node].chain;
        let mut imported = mem::take(&mut self.imported);
        imported.clear();
        let is_missing = |ancestor: &BlockId| !chain.has(tree, Ranked::new(tree, *ancestor));
        imported.extend(tree.chain(block).take_while(is_missing));

        if let Some(&lowest) = imported.last() {
            let base = self.parent_of(Ranked::new(tree, lowest)).block;
            let old = chain.best.block;
            let block = Ranked::new(tree, block);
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
        self.process_orphans(node);
    }

    /// Announces the blocks with which a node has switched from `old` to `best`.
    fn announce_branch(&mut self, node: usize, old: BlockId, best: Ranked, source: Option<LinkId>) {
        if self.links.of(node).is_empty() {
            return;
        }
        let connected = self.blocks.tree.branch_length(best.block, old);
        let announced_ancestors = if connected <= MAX_ANNOUNCED { connected as u32 - 1 } else { 0 };
        for height in best.height - announced_ancestors..=best.height {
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
        let parent = self.parent_of(block);
        let carries_block = self.responder.is_none();
        let bytes = if carries_block { self.blocks.body(block.block).size.into() } else { 0 };
        let fanout = Fanout { links, except: source };

        if carries_block && self.links.share_bandwidth() {
            // The copies leave one after another, so their order matters.
            for link in self.sending_order(node, block.block) {
                let single = Fanout { except: source, ..Fanout::single(link) };
                self.transmit(single, Kind::Announcement, block.block, bytes);
            }
        } else {
            self.transmit(fanout.clone(), Kind::Announcement, block.block, bytes);
        }

        let sent_at = self.output.now();
        let announcement = Announcement { block, parent, fanout, sent_at, carries_block };
        let tree = &self.blocks.tree;
        self.filter.schedule(announcement, &mut self.queue, &self.links, &self.nodes, tree);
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
        for link in self.sending_order(node, payment) {
            if Some(link) != source {
                self.send_payment(link, payment);
            }
        }
    }

    fn send_payment(&mut self, link: LinkId, payment: usize) {
        let peer = self.links.get(link).peer as usize;
        if self.payments.all[payment].holding(peer) == Holding::Nowhere {
            self.send(link, Kind::Payment, payment, PAYMENT_SIZE.into());
        }
    }

    /// Sends a request, which is too small to use any bandwidth.
    #[inline]
    fn send_request(&mut self, link: LinkId, kind: Kind, block: BlockId) {
        self.send(link, kind, block, 0);
    }

    /// Sends a message of `bytes` over one link, and schedules its arrival. `item` is the number of
    /// a block or a payment.
    fn send(&mut self, link: LinkId, kind: Kind, item: usize, bytes: u64) {
        let time = self.transmit(Fanout::single(link), kind, item, bytes);
        let route = self.links.get(link).back as usize;
        self.queue.push(Message::new(time, item, kind, route));
    }

    /// Occupies links with a message, which the caller may then schedule. See [`Links::transmit`].
    #[inline(always)]
    fn transmit(&mut self, fanout: Fanout, kind: Kind, item: usize, bytes: u64) -> Micros {
        let seed = self.output.seed;
        let content = ((kind as u64) << 32) | item as u64;
        let jitter_bits = |link: &Link| {
            let ends = (u64::from(link.node) << 32) | u64::from(link.peer);
            keyed(seed, content, ends)
        };
        let time = self.links.transmit(fanout, self.output.now(), bytes, jitter_bits);
        self.stay_busy(time);
        time
    }

    /// Sends a message that arrives after `trips` small requests and responses.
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

    /// Notes that something is in flight until `time`.
    fn stay_busy(&mut self, time: Micros) {
        self.quiet_at = self.quiet_at.max(time.saturating_add(1));
    }

    fn validate(&mut self, node: usize, block: Ranked) {
        let ends_at = self.output.now() + self.validation_delay;
        self.stay_busy(ends_at);
        self.validations.push_back(Validation { ends_at, node, block });
    }

    /// Stores a block that the node has mined, and returns whether the node should announce it.
    ///
    /// Like a real node, it does not announce the block if it already has a better or equal one
    /// that it is still validating. An attacker with links leaves all announcements to its
    /// strategy.
    pub(super) fn store_mined(&mut self, node: usize, parent: BlockId, block: Ranked) -> bool {
        if self.nodes[node].is_linked_attacker() {
            self.set_tip(node, block);
            return false;
        }
        let is_best = self.store(node, parent, block);
        if is_best {
            self.set_tip(node, block);
            self.process_orphans(node);
        }
        is_best
    }

    /// Lets a node mine on another block with the same work, unless it is validating a better one. With
    /// `may_fetch`, it gets that block at once if no peer has relayed it.
    pub(super) fn switch_side(&mut self, node: usize, block: Ranked, may_fetch: bool) {
        if !self.blocks.tree.has(block.block) {
            return;
        }
        if may_fetch {
            self.import(node, block.block, None);
        }
        let tree = &self.blocks.tree;
        let state = &mut self.nodes[node];
        if state.chain.best == state.tip && state.chain.has(tree, block) {
            state.chain.switch_to(tree, block);
            self.filter.set_best(node, block.block);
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

    /// Lets a node mine on `block`, reports the change, and updates the node's mempool.
    fn set_tip(&mut self, node: usize, block: Ranked) {
        let old = mem::replace(&mut self.nodes[node].tip, block);
        self.output.tip(&self.blocks, node, old.block, block.block);
        self.catch_up.on_tip(node, old.work, block.work);
        if self.payments.has_open() {
            let unconfirmed =
                self.payments.on_tip(&self.blocks.tree, node, block.block, &mut self.output);
            for payment in unconfirmed {
                self.relay_payment(node, payment, None);
            }
        }
    }

    /// Replaces the links. What is in flight on a closed link is lost.
    pub(super) fn set_links(&mut self, open: impl Iterator<Item = (Edge, LinkShape)>) {
        let is_up = |number: usize| self.nodes[number - 1].is_up;
        let open = open.filter(|((a, b), _)| is_up(*a) && is_up(*b));
        let new = self.links.rebuilt(self.nodes.len(), open, self.hop_delay, &self.bandwidths);
        let old = mem::replace(&mut self.links, new);

        self.report_connections(&old);
        self.reroute_messages(&old);
        self.forget_disconnected_peers();
        for link in 0..self.links.all().len() {
            self.send_status(link);
        }
        if !self.has_caught_up() {
            self.begin_catch_up();
        }
    }

    /// Reports the links that have closed, and then the links that have opened.
    fn report_connections(&mut self, old: &Links) {
        for (a, b) in old.without(&self.links) {
            self.output.record(Event::Connection { a, b, connected: false });
        }
        for (a, b) in self.links.without(old) {
            self.output.record(Event::Connection { a, b, connected: true });
        }
    }

    /// Moves the messages in flight from the `old` links to the current ones.
    fn reroute_messages(&mut self, old: &Links) {
        self.queue.rebuild(self.output.now(), self.nodes.len(), |message| {
            let route = message.route();
            // The route of a carried block is its receiver, and not a link.
            if message.kind() == Kind::Carried {
                return self.nodes[route].is_up.then_some(route);
            }
            let link = old.get(route);
            self.links.find(link.node as usize, link.peer as usize)
        });
    }

    /// Drops the downloads, orphans and requests that depend on a closed link.
    fn forget_disconnected_peers(&mut self) {
        let are_linked = |node, peer| self.links.find(node, peer).is_some();
        for (node, state) in self.nodes.iter_mut().enumerate() {
            state.sync_peer.take_if(|peer| !are_linked(node, *peer as usize));
            state.orphans.retain(|orphan| are_linked(node, orphan.peer));
        }
        self.requests.retain(are_linked);
    }

    /// Reports the best block to a peer that is behind, after a round trip, and sends it the mempool.
    fn send_status(&mut self, link: LinkId) {
        let ends = *self.links.get(link);
        let served = self.nodes[ends.node as usize].served_block();
        if self.blocks.tree.work(served) > self.nodes[ends.peer as usize].chain.best.work {
            self.send_after(link, STATUS_TRIPS, Kind::Status, served);
        }
        for payment in self.payments.in_mempool(ends.node as usize) {
            self.send_payment(link, payment);
        }
    }

    /// Starts to count the nodes that are behind the best node that they can reach.
    pub(super) fn begin_catch_up(&mut self) {
        self.catch_up = CatchUp::begin(&self.nodes, &self.links);
    }

    pub(super) const fn has_caught_up(&self) -> bool {
        self.catch_up.is_complete()
    }

    /// The blocks that messages, validations, orphans and attackers with links refer to.
    pub(super) fn blocks_in_flight(&self) -> impl Iterator<Item = BlockId> {
        let messages = self
            .queue
            .in_flight(self.output.now())
            .filter(|message| message.kind() != Kind::Payment);
        let attackers = self.nodes.iter().filter(|node| node.is_linked_attacker());
        let orphans = self.nodes.iter().flat_map(|node| &node.orphans);
        messages
            .map(Message::item)
            .chain(attackers.flat_map(|node| [node.served_block(), node.chain.best.block]))
            .chain(self.validations.iter().map(|validation| validation.block.block))
            .chain(orphans.map(|orphan| orphan.block.block))
    }
}

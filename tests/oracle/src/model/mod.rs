//! A naive reference model of consensus. It keeps the UTXO set in a map, and rebuilds it from
//! genesis on every reorg.
//!
//! The model favours obvious correctness over speed. It does not verify signatures: the test
//! builder supplies the set of validly signed txids, and the other two implementations check the
//! cryptography.

pub mod bytes;
mod rules;

use std::collections::{HashMap, HashSet, VecDeque};
use std::rc::Rc;

use bytes::{Body, Hash, Header};
use quarry_core::primitives::Txid;

/// The chain parameters that the model's rules depend on.
#[derive(Debug, Clone, Copy)]
pub struct Params {
    /// Initial block subsidy, in satoshis.
    pub subsidy: u64,
    /// Halving interval, in blocks.
    pub halving: u32,
    /// Coinbase maturity, in blocks.
    pub maturity: u32,
}

impl Params {
    /// Bitcoin Core's regtest.
    pub const REGTEST: Self = Self { subsidy: 5_000_000_000, halving: 150, maturity: 100 };
}

/// An unspent output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Coin {
    /// Value in satoshis.
    pub value: u64,
    /// The scriptPubKey.
    pub script: Vec<u8>,
    /// Height of the block that created the output.
    pub height: u32,
    /// Whether it is a coinbase output.
    pub coinbase: bool,
}

/// The UTXO set.
pub type Coins = HashMap<(Hash, u32), Coin>;

/// A block index entry.
struct Node {
    header: Header,
    height: u32,
    body: Option<Rc<Body>>,
    /// Logical time at which the block's body arrived.
    arrived: u64,
    /// Logical time at which the block and all its ancestors had bodies.
    linked: Option<u64>,
    /// The rule that the block violates, or `InvalidParent` if an ancestor is invalid.
    bad: Option<&'static str>,
    /// The coins that the block spent; set when it is first connected.
    spent: Option<Vec<Coin>>,
}

/// The model's result for a submitted block or header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The bytes do not decode.
    Undecodable,
    /// Accepted, or already known.
    Accepted,
    /// Rejected by the named rule.
    Rejected(&'static str),
}

/// The reference model.
pub struct Model {
    params: Params,
    nodes: HashMap<Hash, Node>,
    active: Vec<Hash>,
    coins: Coins,
    clock: u64,
    /// Number of blocks that the last submission disconnected.
    pub disconnected: usize,
}

impl Model {
    /// Creates a chain that holds only the genesis block.
    ///
    /// # Panics
    /// If `genesis` does not decode.
    pub fn new(genesis: &[u8], params: Params) -> Self {
        let body = bytes::block(genesis).expect("the genesis block decodes");
        let hash = body.header.hash;
        let mut coins = Coins::new();
        rules::add_coins(&mut coins, &body.txs[0], 0, true);
        let node = Node {
            header: body.header,
            height: 0,
            body: Some(Rc::new(body)),
            arrived: 0,
            linked: Some(0),
            bad: None,
            spent: Some(Vec::new()),
        };
        Self {
            params,
            nodes: HashMap::from([(hash, node)]),
            active: vec![hash],
            coins,
            clock: 0,
            disconnected: 0,
        }
    }

    /// Returns the active chain's hashes, starting with genesis.
    pub fn active(&self) -> &[Hash] {
        &self.active
    }

    /// Returns the hash of the active tip.
    pub fn tip(&self) -> Hash {
        self.active[self.active.len() - 1]
    }

    /// Returns the UTXO set at the tip.
    pub const fn coins(&self) -> &Coins {
        &self.coins
    }

    /// Returns the coins that a connected block spent, in block order.
    pub fn spent(&self, hash: &Hash) -> &[Coin] {
        self.nodes.get(hash).and_then(|node| node.spent.as_deref()).unwrap_or_default()
    }

    /// Submits a serialized header.
    pub fn header(&mut self, raw: &[u8], now: u64) -> Outcome {
        let header = bytes::header(raw);
        match self.know(header, now) {
            Ok(()) => Outcome::Accepted,
            Err(rule) => Outcome::Rejected(rule),
        }
    }

    fn know(&mut self, header: Header, now: u64) -> Result<(), &'static str> {
        if let Some(node) = self.nodes.get(&header.hash) {
            return node.bad.map_or(Ok(()), Err);
        }
        let parent = self.nodes.get(&header.parent).ok_or("UnknownParent")?;
        if parent.bad.is_some() {
            return Err("InvalidParent");
        }
        let height = parent.height + 1;
        rules::header(&header, self.median(&header.parent), now)?;
        let node =
            Node { header, height, body: None, arrived: 0, linked: None, bad: None, spent: None };
        self.nodes.insert(header.hash, node);
        Ok(())
    }

    /// Submits a serialized block.
    pub fn block(&mut self, raw: &[u8], signed: &HashSet<Txid>, now: u64) -> Outcome {
        self.disconnected = 0;
        let Some(body) = bytes::block(raw) else {
            return Outcome::Undecodable;
        };
        match self.take(body, signed, now) {
            Ok(()) => Outcome::Accepted,
            Err(rule) => Outcome::Rejected(rule),
        }
    }

    fn take(&mut self, body: Body, signed: &HashSet<Txid>, now: u64) -> Result<(), &'static str> {
        let hash = body.header.hash;
        self.know(body.header, now)?;
        if self.nodes[&hash].body.is_some() {
            return Ok(());
        }
        rules::body_matches_header(&body)?;
        let (height, median) = (self.nodes[&hash].height, self.median(&body.header.parent));
        if let Err(rule) = rules::block(&body, height, median) {
            self.mark_invalid(hash, rule);
            return Err(rule);
        }
        self.clock += 1;
        let node = self.nodes.get_mut(&hash).expect("the header is known");
        (node.body, node.arrived) = (Some(Rc::new(body)), self.clock);
        self.link(hash);
        self.activate(signed);
        self.nodes[&hash].bad.map_or(Ok(()), Err)
    }

    /// Returns the median time past: the median timestamp of a block and its ten ancestors.
    fn median(&self, hash: &Hash) -> u32 {
        let mut times = Vec::new();
        let mut at = self.nodes.get(hash);
        while let Some(node) = at.filter(|_| times.len() < 11) {
            times.push(node.header.time);
            at = self.nodes.get(&node.header.parent);
        }
        times.sort_unstable();
        times[times.len() / 2]
    }

    /// Marks a block and its descendants as invalid.
    fn mark_invalid(&mut self, hash: Hash, rule: &'static str) {
        let mut queue = vec![(hash, rule)];
        while let Some((hash, rule)) = queue.pop() {
            self.nodes.get_mut(&hash).expect("the header is known").bad = Some(rule);
            let children = self.nodes.iter().filter(|(_, node)| node.header.parent == hash);
            queue.extend(children.map(|(child, _)| (*child, "InvalidParent")));
        }
    }

    /// Marks the blocks whose ancestors now all have bodies, breadth-first and in body arrival
    /// order, like Bitcoin Core's `ReceivedBlockTransactions`.
    fn link(&mut self, hash: Hash) {
        let mut queue = VecDeque::from([hash]);
        while let Some(hash) = queue.pop_front() {
            let node = &self.nodes[&hash];
            if node.body.is_none() || self.nodes[&node.header.parent].linked.is_none() {
                continue;
            }
            self.clock += 1;
            self.nodes.get_mut(&hash).expect("the header is known").linked = Some(self.clock);
            let mut children: Vec<(u64, Hash)> = self
                .nodes
                .iter()
                .filter(|(_, node)| node.header.parent == hash && node.body.is_some())
                .map(|(child, node)| (node.arrived, *child))
                .collect();
            children.sort_unstable();
            queue.extend(children.into_iter().map(|(_, child)| child));
        }
    }

    /// Activates the longest valid chain; on a tie, the one that was complete first. All targets
    /// are equal, so length is work.
    fn activate(&mut self, signed: &HashSet<Txid>) {
        let before = self.active.clone();
        loop {
            let height = self.nodes[&self.tip()].height;
            let best = self
                .nodes
                .iter()
                .filter(|(_, node)| node.height > height && node.bad.is_none())
                .filter_map(|(hash, node)| Some((node.height, u64::MAX - node.linked?, *hash)))
                .max();
            let Some((.., best)) = best else {
                break;
            };
            if let Err((bad, rule)) = self.go_to(best, signed) {
                self.mark_invalid(bad, rule);
                self.go_to(before[before.len() - 1], signed)
                    .expect("the old chain was connected before");
            }
        }
        let shared = before.iter().zip(&self.active).take_while(|(old, new)| old == new).count();
        self.disconnected = before.len() - shared;
    }

    /// Makes `tip` the active tip: by connecting it if it extends the chain, otherwise by replaying
    /// from genesis.
    fn go_to(&mut self, tip: Hash, signed: &HashSet<Txid>) -> Result<(), (Hash, &'static str)> {
        if self.nodes[&tip].header.parent == self.tip() {
            return self.connect(tip, signed);
        }
        let mut path = vec![tip];
        while let Some(node) = self.nodes.get(&self.nodes[&path[path.len() - 1]].header.parent) {
            path.push(node.header.hash);
        }
        let genesis = path.pop().expect("every path starts at genesis");
        let first = self.nodes[&genesis].body.clone().expect("the genesis block has a body");
        self.active = vec![genesis];
        self.coins.clear();
        rules::add_coins(&mut self.coins, &first.txs[0], 0, true);
        path.into_iter().rev().try_for_each(|hash| self.connect(hash, signed))
    }

    /// Connects one block. If it is invalid, the UTXO set is unchanged.
    fn connect(&mut self, hash: Hash, signed: &HashSet<Txid>) -> Result<(), (Hash, &'static str)> {
        let node = &self.nodes[&hash];
        let body = node.body.clone().expect("a candidate chain has all bodies");
        let height = node.height;
        if node.spent.is_some() {
            // The block was connected before on the same ancestors, so it is valid.
            rules::fold(&mut self.coins, &body, height);
        } else {
            let medians: Vec<u32> = self.medians_of(&body);
            let place = rules::BlockContext { height, medians: &medians, params: self.params };
            let spent = rules::connect(&mut self.coins, &body, &place, signed)
                .map_err(|rule| (hash, rule))?;
            self.nodes.get_mut(&hash).expect("the header is known").spent = Some(spent);
        }
        self.active.push(hash);
        Ok(())
    }

    /// Returns the median time past of each active block. Only the tip's is computed unless the
    /// block has a time-based relative lock.
    fn medians_of(&self, body: &Body) -> Vec<u32> {
        let tip = self.active.len() - 1;
        let asks =
            body.txs.iter().flat_map(|tx| &tx.inputs).any(|input| input.sequence & 1 << 22 != 0);
        self.active
            .iter()
            .enumerate()
            .map(|(height, hash)| if asks || height == tip { self.median(hash) } else { 0 })
            .collect()
    }
}

//! A naive reference model of the chain engine. It keeps all blocks in one list, derives a separate
//! UTXO set for each block, and finds the best chain by exhaustive search.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::rc::Rc;

use bitcoin::consensus::deserialize;
use quarry_chain::{BlockAccepted, SubmitError};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Block, BlockHash, BlockHeader, Encode, OutPoint};

use crate::node::{KEYS, NOW, Node, base_blocks, key_hash};
use crate::rules::{self, Coins, Rejection};

/// Result of submitting a block or header, or of invalidating or reconsidering a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    NewTip,
    SideBranch,
    AlreadyKnown,
    Done,
    Invalid,
    Mutated,
    Future,
    KnownInvalid,
    InvalidParent,
    UnknownParent,
    UnknownBlock,
}

impl Outcome {
    /// Converts the engine's result of a block submission.
    pub fn of_block(answer: Result<BlockAccepted, SubmitError>) -> Self {
        match answer {
            Ok(BlockAccepted::NewTip { .. }) => Self::NewTip,
            Ok(BlockAccepted::SideBranch { .. }) => Self::SideBranch,
            Ok(BlockAccepted::AlreadyKnown) => Self::AlreadyKnown,
            Err(error) => Self::of_error(&error),
        }
    }

    /// Converts the engine's result of any other operation.
    pub fn of<T>(answer: Result<T, SubmitError>) -> Self {
        match answer {
            Ok(_) => Self::Done,
            Err(error) => Self::of_error(&error),
        }
    }

    fn of_error(error: &SubmitError) -> Self {
        match error {
            SubmitError::Invalid(_) => Self::Invalid,
            SubmitError::Mutated(_) => Self::Mutated,
            SubmitError::Future { .. } => Self::Future,
            SubmitError::KnownInvalid(_) => Self::KnownInvalid,
            SubmitError::InvalidParent(_) => Self::InvalidParent,
            SubmitError::UnknownParent(_) => Self::UnknownParent,
            SubmitError::UnknownBlock(_) => Self::UnknownBlock,
            SubmitError::Stopped | SubmitError::Storage(_) => panic!("the engine failed: {error}"),
        }
    }
}

#[derive(Clone)]
struct Entry {
    header: BlockHeader,
    hash: BlockHash,
    parent: usize,
    children: Vec<usize>,
    height: u32,
    body: Option<Rc<bitcoin::Block>>,
    /// Set if the block violated a consensus rule or was invalidated manually.
    is_invalid: bool,
    /// Sequence number, assigned once the block and all its ancestors have bodies. Breaks ties
    /// between chains of equal work.
    received: Option<u32>,
    /// Arrival order of the block's body since the engine was last opened.
    arrival: u32,
    /// The UTXO set after this block, or the rule that connecting it violates. Computed lazily.
    after: Option<Result<Rc<Coins>, &'static str>>,
}

/// The reference model. Entry 0 is the genesis block, followed by the base chain.
#[derive(Clone)]
pub struct Model {
    spec: ChainSpec,
    entries: Vec<Entry>,
    index_of: HashMap<BlockHash, usize>,
    tip: usize,
    next_received: u32,
    next_arrival: u32,
    base: usize,
}

impl Model {
    /// Creates a model that holds the genesis block and the base chain.
    pub fn new(spec: &ChainSpec) -> Self {
        let genesis = spec.genesis_block();
        let hash = genesis.hash();
        let mut model = Self {
            spec: spec.clone(),
            entries: vec![Entry {
                header: genesis.header,
                hash,
                parent: 0,
                children: Vec::new(),
                height: 0,
                body: Some(Rc::new(convert(&genesis))),
                is_invalid: false,
                received: Some(0),
                arrival: 0,
                // Bitcoin's genesis output is not P2PKH, so it does not enter the UTXO set.
                after: Some(Ok(Rc::default())),
            }],
            index_of: HashMap::from([(hash, 0)]),
            tip: 0,
            next_received: 1,
            next_arrival: 0,
            base: 0,
        };
        for block in base_blocks(spec) {
            assert_eq!(model.submit(&block), Outcome::NewTip);
        }
        model.base = model.entries.len();
        model
    }

    /// Returns the number of known blocks.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the number of base-chain blocks, including genesis. They are never invalidated,
    /// because reconsidering one would also revive the branches of earlier fuzz inputs.
    pub const fn base(&self) -> usize {
        self.base
    }

    /// Returns the entry index of the tip.
    pub const fn tip(&self) -> usize {
        self.tip
    }

    pub fn hash(&self, at: usize) -> BlockHash {
        self.entries[at].hash
    }

    pub fn height(&self, at: usize) -> u32 {
        self.entries[at].height
    }

    /// Returns the blocks outside the base chain whose parent is in it.
    pub fn on_base(&self) -> Vec<BlockHash> {
        let after = self.entries[self.base..].iter();
        after.filter(|entry| entry.parent < self.base).map(|entry| entry.hash).collect()
    }

    /// Returns the entry indexes from the genesis block to `at`.
    fn chain(&self, at: usize) -> Vec<usize> {
        let mut chain = vec![at];
        while let Some(last) = chain.last().copied().filter(|last| *last != 0) {
            chain.push(self.entries[last].parent);
        }
        chain.reverse();
        chain
    }

    /// Returns the median time past: the median timestamp of a block and its ten ancestors.
    pub fn median_time(&self, at: usize) -> u32 {
        let chain = self.chain(at);
        let mut times: Vec<u32> =
            chain.iter().rev().take(11).map(|at| self.entries[*at].header.time).collect();
        times.sort_unstable();
        times[times.len() / 2]
    }

    fn is_bad(&self, at: usize) -> bool {
        self.chain(at).iter().any(|at| self.entries[*at].is_invalid)
    }

    fn known(&self, at: usize) -> Option<Outcome> {
        if self.entries[at].is_invalid {
            Some(Outcome::KnownInvalid)
        } else {
            self.is_bad(at).then_some(Outcome::InvalidParent)
        }
    }

    /// Returns the UTXO set after a block, or the first rule that its chain violates.
    pub fn coins(&mut self, at: usize) -> Result<Rc<Coins>, &'static str> {
        if let Some(after) = &self.entries[at].after {
            return after.clone();
        }
        let before = self.coins(self.entries[at].parent)?;
        let chain = self.chain(at);
        let entry = &self.entries[at];
        let block = entry.body.clone().expect("only chains with all bodies are connected");
        let median = |height: u32| {
            let height = usize::try_from(height).expect("32 bits fit");
            self.median_time(chain[height])
        };
        let after = rules::connect(&self.spec, &block, entry.height, &median, &before).map(Rc::new);
        self.entries[at].after = Some(after.clone());
        after
    }

    /// Validates and stores a header. Returns its entry index.
    pub fn submit_header(&mut self, header: &BlockHeader) -> Result<usize, Outcome> {
        let hash = header.hash();
        if let Some(at) = self.index_of.get(&hash) {
            return self.known(*at).map_or(Ok(*at), Err);
        }
        let target =
            bitcoin::Target::from_compact(bitcoin::CompactTarget::from_consensus(header.bits.0));
        let limit = bitcoin::Target::from_compact(bitcoin::CompactTarget::from_consensus(
            self.spec.pow_limit.0,
        ));
        let theirs: bitcoin::block::Header =
            deserialize(&header.to_array()).expect("any 80 bytes are a header");
        let negative = header.bits.0 & 0x0080_0000 != 0;
        if negative || target == bitcoin::Target::ZERO || target > limit {
            return Err(Outcome::Invalid);
        }
        if theirs.validate_pow(target).is_err() {
            return Err(Outcome::Invalid);
        }
        let Some(parent) = self.index_of.get(&header.prev_block).copied() else {
            return Err(Outcome::UnknownParent);
        };
        if self.is_bad(parent) {
            return Err(Outcome::InvalidParent);
        }
        if header.time <= self.median_time(parent)
            || header.bits != self.spec.pow_limit
            || header.version < 4
        {
            return Err(Outcome::Invalid);
        }
        if header.time > NOW + self.spec.max_future_drift {
            return Err(Outcome::Future);
        }
        let at = self.entries.len();
        self.entries[parent].children.push(at);
        self.entries.push(Entry {
            header: *header,
            hash,
            parent,
            children: Vec::new(),
            height: self.entries[parent].height + 1,
            body: None,
            is_invalid: false,
            received: None,
            arrival: 0,
            after: None,
        });
        self.index_of.insert(hash, at);
        Ok(at)
    }

    /// Validates and stores a block, then activates the best chain.
    pub fn submit(&mut self, block: &Block) -> Outcome {
        let known = self.index_of.get(&block.hash()).copied();
        if let Some(at) = known.filter(|at| self.entries[*at].body.is_some()) {
            return self.known(at).unwrap_or(Outcome::AlreadyKnown);
        }
        let at = match self.submit_header(&block.header) {
            Ok(at) => at,
            Err(outcome) => return outcome,
        };
        let theirs = convert(block);
        let (height, median) = (self.height(at), self.median_time(self.entries[at].parent));
        match rules::check_body(&self.spec, &theirs, height, median) {
            Ok(()) => {}
            Err(Rejection::Mutated(_)) => return Outcome::Mutated,
            Err(Rejection::Invalid(_)) => {
                self.entries[at].is_invalid = true;
                self.activate();
                return Outcome::Invalid;
            }
        }
        self.entries[at].body = Some(Rc::new(theirs));
        self.entries[at].arrival = self.next_arrival;
        self.next_arrival += 1;
        self.link(at);
        if self.activate().contains(&at) {
            return Outcome::Invalid;
        }
        if let Some(outcome) = self.known(at) {
            return outcome;
        }
        if self.chain(self.tip).contains(&at) { Outcome::NewTip } else { Outcome::SideBranch }
    }

    /// Assigns sequence numbers to `at` and those descendants whose ancestors now all have bodies.
    /// Proceeds breadth-first, with siblings in the arrival order of their bodies.
    fn link(&mut self, at: usize) {
        let mut queue = VecDeque::from([at]);
        while let Some(at) = queue.pop_front() {
            let entry = &self.entries[at];
            let is_next = self.entries[entry.parent].received.is_some()
                && entry.body.is_some()
                && !entry.is_invalid
                && entry.received.is_none();
            if is_next {
                let mut children = entry.children.clone();
                children.sort_by_key(|child| self.entries[*child].arrival);
                queue.extend(children);
                self.entries[at].received = Some(self.next_received);
                self.next_received += 1;
            }
        }
    }

    /// Activates the best valid chain. Returns the blocks that failed to connect.
    fn activate(&mut self) -> Vec<usize> {
        let mut rejected = Vec::new();
        loop {
            let whole = (0..self.entries.len())
                .filter(|at| self.entries[*at].received.is_some() && !self.is_bad(*at));
            let best = whole
                .max_by_key(|at| (self.entries[*at].height, Reverse(self.entries[*at].received)))
                .expect("the genesis block is always a candidate");
            let chain = self.chain(best);
            match chain.into_iter().find(|at| self.coins(*at).is_err()) {
                Some(bad) => {
                    self.entries[bad].is_invalid = true;
                    rejected.push(bad);
                }
                None => {
                    self.tip = best;
                    return rejected;
                }
            }
        }
    }

    /// Models `invalidateblock`.
    pub fn invalidate(&mut self, at: usize) -> Outcome {
        if at == 0 {
            return Outcome::UnknownBlock;
        }
        self.entries[at].is_invalid = true;
        self.activate();
        Outcome::Done
    }

    /// Models `reconsiderblock`: clears the invalid flag of a block, its ancestors and descendants.
    pub fn reconsider(&mut self, at: usize) -> Outcome {
        let mut family = self.descendants(at);
        family.extend(self.chain(at).into_iter().rev());
        let changed: Vec<usize> =
            family.into_iter().filter(|at| self.entries[*at].is_invalid).collect();
        for at in &changed {
            self.entries[*at].is_invalid = false;
            if self.entries[*at].body.is_none() {
                self.entries[*at].received = None;
            }
        }
        for at in changed {
            self.link(at);
        }
        self.activate();
        Outcome::Done
    }

    fn descendants(&self, at: usize) -> Vec<usize> {
        let mut found = Vec::new();
        let mut queue = vec![at];
        while let Some(next) = queue.pop() {
            queue.extend_from_slice(&self.entries[next].children);
            found.extend_from_slice(&self.entries[next].children);
        }
        found
    }

    /// Models a restart. The engine reloads headers in hash order and forgets the arrival order of
    /// block bodies.
    pub fn restart(&mut self) {
        self.next_arrival = 0;
        for at in 0..self.entries.len() {
            self.entries[at].arrival = 0;
            let mut children = std::mem::take(&mut self.entries[at].children);
            children.sort_by_key(|child| self.entries[*child].hash.to_bytes());
            self.entries[at].children = children;
        }
    }

    /// Asserts that the engine's tip, active chain, UTXO set and address index match the model.
    pub fn compare(&mut self, node: &Node) {
        let reader = node.reader();
        let tip = reader.tip();
        assert_eq!(
            (tip.hash, tip.height, tip.median_time_past),
            (self.hash(self.tip), self.height(self.tip), self.median_time(self.tip)),
            "the tip"
        );
        for (height, at) in (0..).zip(self.chain(self.tip)) {
            assert_eq!(reader.hash_at(height), Some(self.hash(at)), "height {height}");
        }
        let coins = self.coins(self.tip).expect("the active chain is valid");
        let stats = reader.coin_stats().expect("the database is readable");
        let total: u64 = coins.values().map(|coin| coin.value).sum();
        let count = u64::try_from(coins.len()).expect("a length fits");
        assert_eq!(
            (stats.tip, stats.coins, stats.total),
            (tip.hash, count, total),
            "UTXO set statistics"
        );
        let created: u128 =
            (1..=tip.height).map(|h| u128::from(self.spec.subsidy_at(h).units())).sum();
        assert!(u128::from(total) <= created, "the UTXO set holds more than the total subsidy");
        let outpoints: Vec<OutPoint> = coins.keys().map(ours).collect();
        let found = reader.coins(&outpoints).expect("the database is readable");
        for ((outpoint, expected), found) in coins.iter().zip(found) {
            let found = found.unwrap_or_else(|| panic!("{outpoint} is missing"));
            let script = quarry_core::primitives::Script::p2pkh(&found.pubkey_hash);
            assert_eq!(
                (found.value.units(), script.as_bytes(), found.height, found.is_coinbase),
                (expected.value, expected.script.as_bytes(), expected.height, expected.is_coinbase),
                "{outpoint}"
            );
        }
        for number in 1..=KEYS {
            let hash = key_hash(number);
            let script = quarry_core::primitives::Script::p2pkh(&hash);
            let expected: Vec<OutPoint> = coins
                .iter()
                .filter(|(_, coin)| coin.script.as_bytes() == script.as_bytes())
                .map(|(outpoint, _)| ours(outpoint))
                .collect();
            let mut found: Vec<OutPoint> = reader
                .address_coins(&hash)
                .expect("the database is readable")
                .into_iter()
                .map(|(outpoint, _)| outpoint)
                .collect();
            found.sort_by_key(|outpoint| (outpoint.txid.to_bytes(), outpoint.vout));
            let mut expected = expected;
            expected.sort_by_key(|outpoint| (outpoint.txid.to_bytes(), outpoint.vout));
            assert_eq!(found, expected, "the coins of key {number}");
        }
    }
}

fn convert(block: &Block) -> bitcoin::Block {
    deserialize(&block.to_bytes()).expect("rust-bitcoin reads our blocks")
}

fn ours(outpoint: &bitcoin::OutPoint) -> OutPoint {
    use bitcoin::hashes::Hash;
    OutPoint {
        txid: quarry_core::primitives::Txid::from_bytes(outpoint.txid.to_byte_array()),
        vout: outpoint.vout,
    }
}

/// A chain engine and a model of its base chain. Reused across inputs, because opening a database
/// takes longer than running most inputs.
pub struct Harness {
    node: Node,
    base: Model,
}

/// Block index size at which the engine is replaced. Invalid blocks stay in the index.
const MAX_TEST_HEADERS: usize = 300;

impl Harness {
    /// Starts a fresh engine and submits the base chain.
    pub fn new() -> Self {
        let spec = crate::node::spec();
        let node = Node::new(spec.clone());
        for block in base_blocks(&spec) {
            let answer = node.handle().submit_block_blocking(block);
            assert_eq!(Outcome::of_block(answer), Outcome::NewTip);
        }
        let base = Model::new(&spec);
        Self { node, base }
    }

    /// Runs one input on an engine whose active chain is the base chain, then rewinds the engine to
    /// it.
    pub fn run(input: impl FnOnce(&mut Node, &mut Model)) {
        thread_local! {
            static HARNESS: std::cell::RefCell<Option<Harness>> = const { std::cell::RefCell::new(None) };
        }
        HARNESS.with_borrow_mut(|slot| {
            // Moved out of the slot during the run, so that no state survives a panic.
            let mut harness = match slot.take() {
                Some(harness) if harness.node.reader().header_count() < MAX_TEST_HEADERS => harness,
                Some(_) | None => Self::new(),
            };
            let mut model = harness.base.clone();
            input(&mut harness.node, &mut model);
            for hash in model.on_base() {
                let answer = harness.node.handle().invalidate_block_blocking(hash);
                assert_eq!(Outcome::of(answer), Outcome::Done);
            }
            harness.base.compare(&harness.node);
            *slot = Some(harness);
        });
    }
}

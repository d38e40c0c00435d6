//! Generates random chains from a seed. Timestamps start at a fixed date, so the same seed always
//! produces the same bytes.

mod forks;
mod transactions;

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use quarry_core::primitives::{Block, BlockHash, Decode, Encode, OutPoint};

use crate::coverage::Coverage;
use crate::factory::Factory;
use crate::harness::{Divergence, Harness, Outcome};
use crate::mutations::{self, Draft, How, Mutation, MutationContext};
use crate::rng::Rng;
use crate::view::{MATURITY, Owned, Spend, View};

/// Parameters of a generated chain.
#[derive(Debug, Clone, Copy)]
pub struct Shape {
    /// Number of random steps after the first coinbases have matured.
    pub steps: usize,
    /// Mean number of transactions per block.
    pub payments: usize,
    /// Maximum fork depth, in blocks.
    pub depth: usize,
}

impl Shape {
    /// Chains of a few hundred blocks. On regtest, Bitcoin Core checks its whole block index after
    /// every block, so longer chains are slow.
    pub const DEFAULT: Self = Self { steps: 200, payments: 10, depth: 30 };
}

/// A generated block.
struct GeneratedBlock {
    raw: Vec<u8>,
    parent: BlockHash,
    height: u32,
    time: u32,
    created: Vec<Owned>,
    spent: Vec<OutPoint>,
    payments: Vec<Spend>,
    /// Set once all implementations have accepted the block and it has been counted.
    counted: bool,
}

/// Generates one chain and feeds it to all implementations.
pub struct Generator {
    /// The transaction and block builder.
    pub factory: Factory,
    /// The implementations being compared.
    pub harness: Harness,
    rng: Rng,
    shape: Shape,
    made: HashMap<BlockHash, Rc<GeneratedBlock>>,
    order: Vec<BlockHash>,
    genesis: View,
    view: View,
    block_mutations: Vec<Mutation>,
}

impl Generator {
    /// Creates the generator for chain `number` of the run with this seed.
    pub fn new(seed: u64, number: u64, shape: Shape) -> Self {
        let genesis = quarry_core::consensus::ChainSpec::regtest().genesis_block();
        let view = View {
            tip: genesis.hash(),
            height: 0,
            times: vec![genesis.header.time],
            coins: Vec::new(),
        };
        let block_mutations = mutations::all()
            .into_iter()
            .filter(|mutation| matches!(mutation.how, How::Block(..)))
            .collect();
        Self {
            factory: Factory::new(),
            // Every eighth chain keeps Bitcoin Core's databases on disk, so that restarts cover
            // both implementations.
            harness: Harness::regtest(number.is_multiple_of(8)),
            rng: Rng::new(seed, number),
            shape,
            made: HashMap::new(),
            order: Vec::new(),
            genesis: view.clone(),
            view,
            block_mutations,
        }
    }

    /// Creates a chain with a few mature coins, as a starting point for a test.
    ///
    /// # Panics
    /// If the implementations diverge.
    pub fn ready(seed: u64) -> Self {
        let mut chain = Self::new(seed, 1, Shape::DEFAULT);
        chain.grow(MATURITY as usize + 5).expect("all implementations accept a valid chain");
        chain
    }

    /// Builds a block with one transaction on the active tip, applies `change`, and mines it.
    ///
    /// # Panics
    /// If there are too few mature coins.
    pub fn block_with(
        &mut self,
        change: impl FnOnce(&mut Draft, &mut MutationContext<'_>),
    ) -> Vec<u8> {
        let view = self.current();
        self.block_after(&view, change)
    }

    /// Like [`Self::block_with`], on the tip of `view`.
    ///
    /// # Panics
    /// If there are too few mature coins.
    pub fn block_after(
        &mut self,
        view: &View,
        change: impl FnOnce(&mut Draft, &mut MutationContext<'_>),
    ) -> Vec<u8> {
        let made = mutations::draft(&mut self.factory, view, &mut self.rng);
        let (mut draft, mut ctx) = made.expect("the chain has coins to spend");
        change(&mut draft, &mut ctx);
        let block = self.adopt(view, draft);
        block.to_bytes()
    }

    /// Mines a draft and records it, so that other blocks can build on it. Its outputs are not
    /// tracked as spendable.
    fn adopt(&mut self, view: &View, draft: Draft) -> Block {
        let raw = draft.into_bytes();
        let block = Block::from_bytes(&raw).expect("a block that was just encoded");
        let made = GeneratedBlock {
            raw,
            parent: view.tip,
            height: view.height + 1,
            time: block.header.time,
            created: Vec::new(),
            spent: block
                .transactions
                .iter()
                .flat_map(|tx| &tx.inputs)
                .map(|input| input.previous_output)
                .collect(),
            payments: Vec::new(),
            counted: false,
        };
        self.made.insert(block.hash(), Rc::new(made));
        block
    }

    /// Submits a serialized block to all implementations.
    ///
    /// # Errors
    /// If the implementations diverge.
    pub fn submit(&mut self, raw: &[u8]) -> Result<Outcome, Divergence> {
        self.harness.block(raw.to_vec(), &self.factory.signed)
    }

    /// Generates the whole chain, comparing the implementations throughout.
    ///
    /// # Errors
    /// Returns the first divergence.
    pub fn run(&mut self) -> Result<Coverage, Divergence> {
        self.grow(MATURITY as usize + 5)?;
        for step in 0..self.shape.steps {
            match self.rng.below(100) {
                0..=4 => self.fork()?,
                5..=9 => self.mutation()?,
                10..=11 => self.repeat()?,
                12 if step % 3 == 0 => self.harness.reopen()?,
                _ => self.grow(1)?,
            }
        }
        self.harness.compare_all()?;
        Ok(self.harness.coverage.clone())
    }

    /// Appends valid blocks to the active chain.
    ///
    /// # Errors
    /// If the implementations diverge.
    pub fn grow(&mut self, count: usize) -> Result<(), Divergence> {
        for _ in 0..count {
            let mut view = self.current();
            let hash = self.make(&mut view, &[]);
            self.feed_valid(&hash)?;
            self.view = view;
        }
        Ok(())
    }

    /// Returns the view at the active tip.
    pub fn current(&mut self) -> View {
        let tip = BlockHash::from_bytes(self.harness.model.tip());
        if self.view.tip != tip {
            self.view = self.view_at(tip);
        }
        self.view.clone()
    }

    /// Returns the view at a block, by replaying its chain from genesis.
    pub fn view_at(&self, hash: BlockHash) -> View {
        let mut path = Vec::new();
        let mut at = hash;
        while let Some(made) = self.made.get(&at) {
            path.push((at, Rc::clone(made)));
            at = made.parent;
        }
        let mut view = self.genesis.clone();
        let mut coins = BTreeMap::new();
        for (hash, made) in path.into_iter().rev() {
            coins.extend(made.created.iter().map(|coin| (coin.outpoint, *coin)));
            for outpoint in &made.spent {
                coins.remove(outpoint);
            }
            (view.tip, view.height) = (hash, made.height);
            view.times.push(made.time);
        }
        let old = view.times.len().saturating_sub(11);
        view.times.drain(..old);
        view.coins = coins.into_values().collect();
        view
    }

    fn feed_valid(&mut self, hash: &BlockHash) -> Result<(), Divergence> {
        match self.feed(hash)? {
            Outcome::Accepted => Ok(()),
            other => Err(Divergence(format!("a valid block {hash}: {other:?}"))),
        }
    }

    /// Submits a generated block.
    fn feed(&mut self, hash: &BlockHash) -> Result<Outcome, Divergence> {
        let made = Rc::clone(&self.made[hash]);
        let outcome = self.harness.block(made.raw.clone(), &self.factory.signed)?;
        if outcome == Outcome::Accepted && !made.counted {
            self.harness.coverage.blocks += 1;
            self.harness.coverage.transactions += made.payments.len() as u64;
            let inputs: usize = made.payments.iter().map(|(tx, _)| tx.inputs.len()).sum();
            self.harness.coverage.inputs += inputs as u64;
            drop(made);
            let again = self.made.get_mut(hash).and_then(Rc::get_mut);
            again.expect("there is no other reference to the block").counted = true;
        }
        Ok(outcome)
    }
}

//! Mutations: each makes a valid block violate one consensus rule, and records how Bitcoin Core is
//! expected to treat it.

mod body;
mod direct;
mod headers;
mod rich;
mod scripts;
mod transactions;

pub use scripts::high_s;

use quarry_core::consensus::{ChainSpec, check_transaction_context_free};
use quarry_core::primitives::{Block, Encode, Transaction};

use crate::factory::{Factory, TxSpec, finish, mine};
use crate::generator::Generator;
use crate::harness::{Divergence, Harness, Outcome};
use crate::kernel;
use crate::rng::Rng;
use crate::view::{Owned, View};

/// Bitcoin Core's expected result for a mutation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Core {
    /// Core rejects the block with the same reject reason as Quarry's RPC.
    Same,
    /// Core rejects the block with a reason that starts with this prefix.
    Rejects(&'static str),
    /// Core accepts the block: the rule is one of Quarry's deliberate restrictions.
    Accepts,
}

/// The validation stage that detects a mutation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// When the block is received.
    Received,
    /// When the block is connected. Until then it may be stored on a side branch.
    Connected,
}

/// A valid block that has not been mined yet.
pub struct Draft {
    /// The block. Transaction 1 is an ordinary spend.
    pub block: Block,
    /// Whether to recompute the merkle root before mining.
    pub commit: bool,
    /// Whether the proof of work must be valid.
    pub meet: bool,
}

/// The context available to a mutation.
pub struct MutationContext<'a> {
    /// The transaction and block builder.
    pub factory: &'a mut Factory,
    /// The branch that the block extends.
    pub view: &'a View,
    /// The random number generator.
    pub rng: &'a mut Rng,
    /// The coins that transaction 1 spends.
    pub spent: Vec<Owned>,
    /// Mature coins that the block does not spend.
    pub left: Vec<Owned>,
}

impl MutationContext<'_> {
    /// The height of the block.
    pub const fn height(&self) -> u32 {
        self.view.height + 1
    }

    /// Rebuilds transaction 1 from its coins, applying `change` before signing.
    pub fn respend(&mut self, draft: &mut Draft, change: impl FnOnce(&mut TxSpec)) {
        let mut payment = TxSpec::plain(&self.spent, 0, 0);
        change(&mut payment);
        draft.block.transactions[1] = self.factory.pay(&payment).0;
    }

    /// Rebuilds transaction 1 as version 2 with the given lock time and sequence number.
    pub fn respend_locked(&mut self, draft: &mut Draft, lock_time: u32, sequence: u32) {
        self.respend(draft, |payment| {
            payment.lock_time = lock_time;
            for input in &mut payment.inputs {
                input.1 = sequence;
            }
        });
    }
}

/// Applies a mutation. Returns false if it is not applicable to this draft.
pub type Make = fn(&mut Draft, &mut MutationContext<'_>) -> bool;

/// The way in which a mutation is tested.
#[derive(Clone, Copy)]
pub enum How {
    /// With a regtest block.
    Block(Stage, Make),
    /// With a regtest block that is slow to validate.
    Heavy(Make),
    /// On a chain with enough money for sums to exceed `MAX_MONEY`; without Bitcoin Core.
    Rich(fn() -> Result<Vec<Outcome>, Divergence>),
    /// With a standalone transaction, because no block can reach the rule.
    Direct(fn() -> Transaction),
}

/// One way to violate a consensus rule.
#[derive(Clone, Copy)]
pub struct Mutation {
    /// Description of the defect.
    pub name: &'static str,
    /// Name of the expected `RuleError` variant.
    pub rule: &'static str,
    /// Bitcoin Core's expected result.
    pub core: Core,
    /// How the mutation is applied.
    pub how: How,
}

const fn received(name: &'static str, rule: &'static str, core: Core, make: Make) -> Mutation {
    Mutation { name, rule, core, how: How::Block(Stage::Received, make) }
}

const fn connected(name: &'static str, rule: &'static str, core: Core, make: Make) -> Mutation {
    Mutation { name, rule, core, how: How::Block(Stage::Connected, make) }
}

const fn heavy(name: &'static str, rule: &'static str, make: Make) -> Mutation {
    Mutation { name, rule, core: Core::Same, how: How::Heavy(make) }
}

/// Returns all mutations.
pub fn all() -> Vec<Mutation> {
    [headers::ALL, body::ALL, transactions::ALL, scripts::ALL, rich::ALL, direct::ALL].concat()
}

/// Drafts a block with one transaction on the view's tip. Returns `None` if too few coins are
/// mature.
pub fn draft<'a>(
    factory: &'a mut Factory,
    view: &'a View,
    rng: &'a mut Rng,
) -> Option<(Draft, MutationContext<'a>)> {
    let mut mature: Vec<Owned> = view
        .coins
        .iter()
        .filter(|coin| view.is_mature(coin) && coin.value > 1000)
        .copied()
        .collect();
    if mature.len() < 3 {
        return None;
    }
    rng.shuffle(&mut mature);
    let spent = vec![mature.pop()?];
    let payment = factory.pay(&TxSpec::plain(&spent, 1, 0));
    let height = view.height + 1;
    let coinbase = factory.coinbase(height, &[(0, subsidy(height))]);
    let block = factory.block(view, view.median() + 600, vec![coinbase, payment.0]);
    let draft = Draft { block, commit: true, meet: true };
    Some((draft, MutationContext { factory, view, rng, spent, left: mature }))
}

/// Returns the regtest block subsidy at a height, in satoshis.
pub const fn subsidy(height: u32) -> u64 {
    5_000_000_000 >> (height / 150)
}

impl Draft {
    /// Sets the merkle root, mines the block and serializes it.
    pub fn into_bytes(mut self) -> Vec<u8> {
        match (self.commit, self.meet) {
            (true, true) => finish(&mut self.block),
            (true, false) => {
                self.block.header.merkle_root = self.block.compute_merkle_root().0;
                mine(&mut self.block.header, false);
            }
            (false, meet) => mine(&mut self.block.header, meet),
        }
        self.block.to_bytes()
    }
}

impl Mutation {
    /// Applies the mutation on a chain with mature coins. Checks that the implementations agree,
    /// and checks Quarry's rule and Bitcoin Core's reject reason.
    ///
    /// # Errors
    /// If the implementations diverge.
    ///
    /// # Panics
    /// If the mutation is not applicable on this chain.
    pub fn try_on(&self, chain: &mut Generator) -> Result<(), Divergence> {
        match self.how {
            How::Block(..) | How::Heavy(_) => {
                // Retry, because some mutations need a coin of a particular age.
                for _ in 0..50 {
                    if chain.try_mutation(self)? {
                        return Ok(());
                    }
                }
                panic!("{}: the mutation is not applicable", self.name)
            }
            How::Rich(run) => run()?.last().map_or(Ok(()), |outcome| self.check_outcome(outcome)),
            How::Direct(make) => {
                let tx = make();
                let ours = check_transaction_context_free(&ChainSpec::regtest(), &tx);
                let is_accepted = kernel::accepts_transaction(&tx.to_bytes());
                match ours {
                    Err(rule) if rule.name() == self.rule && !is_accepted => Ok(()),
                    _ => Err(Divergence(format!(
                        "{}: Quarry returned {ours:?}, accepted by Bitcoin Core: {is_accepted}",
                        self.name
                    ))),
                }
            }
        }
    }

    /// Submits the mutated block. Checks that the implementations agree, and checks Quarry's rule
    /// and Bitcoin Core's reject reason.
    ///
    /// # Errors
    /// If the implementations diverge.
    pub fn run(
        &self,
        harness: &mut Harness,
        raw: Vec<u8>,
        factory: &Factory,
    ) -> Result<(), Divergence> {
        harness.coverage.mutations += 1;
        let outcome = if self.core == Core::Accepts {
            harness.restricted(raw, &factory.signed)?
        } else {
            harness.block(raw, &factory.signed)?
        };
        self.check_outcome(&outcome)
    }

    /// Checks a validation result against this mutation's expectations.
    ///
    /// # Errors
    /// If the rule or the reject reason differs.
    pub fn check_outcome(&self, outcome: &Outcome) -> Result<(), Divergence> {
        let Outcome::Rejected { rule, reason, kernel } = outcome else {
            return Err(Divergence(format!("{}: {outcome:?}", self.name)));
        };
        if *rule != self.rule {
            return Err(Divergence(format!(
                "{}: rejected by {rule}, expected {}",
                self.name, self.rule
            )));
        }
        let expected = match self.core {
            Core::Same => reason,
            Core::Rejects(reason) => reason,
            Core::Accepts => return Ok(()),
        };
        match kernel {
            Some(kernel) if !kernel.starts_with(expected) => Err(Divergence(format!(
                "{}: Bitcoin Core's reject reason is '{kernel}', expected '{expected}'",
                self.name
            ))),
            _ => Ok(()),
        }
    }
}

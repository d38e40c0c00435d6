//! Signs real transactions and mines real blocks for a simulation, so that lessons can show their
//! bytes. Blocks and payments have the same numbers here as in the rest of the simulator.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quarry_core::consensus::{
    BLOCK_VERSION, ChainSpec, RuleError, SpendContext, check_transaction_inputs, coinbase,
};
use quarry_core::keys::{Address, sign_input};
use quarry_core::primitives::{
    Amount, Block, BlockHeader, Coin, Encode, OutPoint, Transaction, UtxoView, coins_of,
};
use tokio_util::sync::CancellationToken;

use super::super::network::Network;
use super::super::payments::{Payments, Terms};
use super::wallets::{Origin, Wallets};
use crate::error::LabError;
use crate::model::config::LabConfig;
use crate::model::event::Output;
use crate::model::payments::{Funding, History, Inspector, SentPayment, Utxo, solve};
use crate::model::tree::Tree;
use crate::model::window::BlockId;

/// Maximum number of blocks. Each takes 65,537 hashes on average, and all stay in memory.
const MAX_BLOCKS: usize = 10_000;
/// The bytes by which the encoding of a block's transaction count can grow.
const COUNT_RESERVE: usize = 2;
/// The precision of the fixed-point numbers in which fee rates are compared.
const FEE_RATE_FRACTION_BITS: u32 = 32;

/// The coins that the next block of a chain can spend.
pub(super) struct Coins {
    unspent: BTreeMap<OutPoint, Coin>,
    /// The height of the next block.
    height: u32,
}

impl UtxoView for Coins {
    fn coin(&self, outpoint: &OutPoint) -> Option<Coin> {
        self.unspent.get(outpoint).copied()
    }
}

impl Coins {
    /// Adds a transaction's outputs, without removing the coins that it spends.
    pub(super) fn add_unconfirmed(&mut self, tx: &Transaction) {
        self.unspent.extend(coins_of(tx, tx.txid(), self.height, tx.is_coinbase()));
    }

    fn apply(&mut self, tx: &Transaction) {
        for input in &tx.inputs {
            self.unspent.remove(&input.previous_output);
        }
        self.add_unconfirmed(tx);
    }

    /// Returns the coins that a transaction spends, if it may. The lab's transactions have no lock times.
    pub(super) fn check(&self, spec: &ChainSpec, tx: &Transaction) -> Result<Vec<Coin>, RuleError> {
        let context =
            SpendContext { height: self.height, median_time_past: 0, median_time_at: &|_| 0 };
        check_transaction_inputs(spec, tx, &context, self).map(|(_, spent)| spent)
    }
}

pub(in crate::simulator) struct SignedPayment {
    pub(in crate::simulator) tx: Transaction,
    /// In satoshis.
    pub(in crate::simulator) fee: u64,
}

/// The numbers of a payment and of its unconfirmed ancestors.
type Package = BTreeSet<usize>;

/// The real blocks and transactions behind the simulated ones.
pub(in crate::simulator) struct Ledger {
    pub(super) spec: ChainSpec,
    stop: CancellationToken,
    wallets: Wallets,
    pub(in crate::simulator) history: History,
    /// A block's index is its number.
    pub(in crate::simulator) blocks: Vec<Block>,
    /// A payment's index is its number.
    pub(in crate::simulator) payments: Vec<SignedPayment>,
}

impl Ledger {
    pub(in crate::simulator) fn new(config: &LabConfig, stop: CancellationToken) -> Self {
        Self {
            spec: config.chain.clone(),
            stop,
            wallets: Wallets::new(config.seed),
            history: History::default(),
            blocks: vec![config.chain.genesis_block()],
            payments: Vec::new(),
        }
    }

    pub(in crate::simulator) fn inspector(&self, payment: &str) -> Result<Inspector<'_>, LabError> {
        Inspector::new(&self.spec, &self.stop, &self.history, payment)
    }

    pub(in crate::simulator) fn spendable(
        &self,
        network: &Network,
        node: usize,
    ) -> impl Iterator<Item = &Utxo> {
        self.wallets.spendable(network, node, self.spec.wallet_maturity())
    }

    pub(in crate::simulator) fn outputs(&self, tx: &Transaction) -> Vec<Output> {
        let output = |(_, coin): (_, Coin)| Output {
            address: Some(Address::new(coin.pubkey_hash, self.spec.address_version).to_string()),
            amount: coin.value.to_decimal_string8(),
            node: self.wallets.owner(coin.pubkey_hash).map(|node| node + 1),
        };
        coins_of(tx, tx.txid(), 0, tx.is_coinbase()).map(output).collect()
    }

    /// Fills in the parts of `terms` that depend on the selected coins: the fee, the payments and
    /// block rewards that created those coins, and the conflict with any earlier payment that
    /// spends one.
    pub(in crate::simulator) fn complete_terms(
        &self,
        terms: &mut Terms,
        funding: &Funding,
        payments: &Payments,
    ) {
        terms.fee = funding.fee;
        for input in &funding.inputs {
            let coin = self.wallets.coin(terms.from, input.outpoint);
            match coin.origin {
                Origin::Payment(parent) => terms.parents.push(parent),
                Origin::Reward(block) => terms.rewards.push(block),
            }
            if let Some(rival) = coin.spenders.first() {
                terms.coin = terms.coin.min(payments.all[*rival].terms.coin);
            }
        }
    }

    /// Signs a payment, and returns its number. If an earlier payment has the same transaction, that
    /// payment's number is returned.
    pub(in crate::simulator) fn sign(
        &mut self,
        terms: &Terms,
        funding: Funding,
        amount: Amount,
    ) -> usize {
        let addresses = [terms.from, terms.to].map(|node| self.wallets.address(node));
        let mut tx = funding.transaction(addresses, amount);
        for input in 0..tx.inputs.len() {
            sign_input(&mut tx, input, &self.wallets.key(terms.from));
        }
        self.history.add(SentPayment {
            txid: tx.txid(),
            label: terms.label.clone(),
            sender: terms.from + 1,
            recipient: terms.to + 1,
            amount,
            funding,
            hex: hex::encode(tx.to_bytes()),
        });
        if let Some(earlier) = self.payments.iter().position(|payment| payment.tx == tx) {
            return earlier;
        }

        let number = self.payments.len();
        self.wallets.spend(terms.from, &tx, number);
        self.wallets.receive(&tx, Origin::Payment(number));
        self.payments.push(SignedPayment { tx, fee: terms.fee });
        number
    }

    /// Computes the UTXO set at `tip` by replaying its chain from the genesis block.
    pub(super) fn coins_after(&self, tree: &Tree, tip: BlockId) -> Coins {
        let mut coins = Coins { unspent: BTreeMap::new(), height: 0 };
        let chain: Vec<BlockId> = tree.chain(tip).collect();
        for block in chain.into_iter().rev() {
            for tx in &self.blocks[block].transactions {
                coins.apply(tx);
            }
            coins.height += 1;
        }
        coins
    }

    /// Returns each valid payment together with its unconfirmed ancestors, which have lower numbers.
    fn packages(&self, mut coins: Coins, mempool: &[usize]) -> Vec<Package> {
        let mut packages: Vec<Package> = Vec::new();
        let mut positions: BTreeMap<_, usize> = BTreeMap::new();
        for &number in mempool {
            let tx = &self.payments[number].tx;
            if coins.check(&self.spec, tx).is_err() {
                continue;
            }
            coins.apply(tx);
            let mut package = BTreeSet::from([number]);
            for input in &tx.inputs {
                if let Some(&parent) = positions.get(&input.previous_output.txid) {
                    package.extend(&packages[parent]);
                }
            }
            positions.insert(tx.txid(), packages.len());
            packages.push(package);
        }
        packages
    }

    /// Returns the position and the size of the first package with the highest fee rate, among those that
    /// fit into `space` bytes.
    fn best_package(&self, packages: &[Package], space: usize) -> Option<(usize, usize)> {
        let candidates = packages.iter().enumerate().filter_map(|(position, package)| {
            let payments = package.iter().map(|number| &self.payments[*number]);
            let size: usize = payments.clone().map(|payment| payment.tx.encoded_len()).sum();
            if size == 0 || size > space {
                return None;
            }
            let fees: u128 = payments.map(|payment| u128::from(payment.fee)).sum();
            let fee_rate = (fees << FEE_RATE_FRACTION_BITS) / size as u128;
            Some((fee_rate, (position, size)))
        });
        // `max_by_key` would return the last of several equal candidates.
        candidates.min_by_key(|(fee_rate, _)| Reverse(*fee_rate)).map(|(_, best)| best)
    }

    /// Chooses the packages with the highest fee rates that fit into `space` bytes, as a real node does.
    fn select(&self, mut packages: Vec<Package>, mut space: usize) -> Vec<usize> {
        let mut chosen = Vec::new();
        while let Some((position, size)) = self.best_package(&packages, space) {
            let best = packages.remove(position);
            for package in &mut packages {
                package.retain(|number| !best.contains(number));
            }
            space -= size;
            chosen.extend(best);
        }
        chosen
    }

    /// Mines a child of `parent`. On entry, `payments` holds the numbers of the payments in the
    /// miner's mempool. On return, it holds those that the block includes.
    #[cold]
    pub(in crate::simulator) fn mine(
        &mut self,
        tree: &Tree,
        parent: BlockId,
        miner: usize,
        payments: &mut Vec<usize>,
    ) -> Result<&Block, LabError> {
        let number = self.blocks.len();
        let height = tree.height(parent) + 1;
        if number > MAX_BLOCKS {
            return Err(LabError::invalid(format!(
                "a simulation with `fee`, `inspect` or `tamper` can have at most {MAX_BLOCKS} blocks"
            )));
        }
        let previous = self.blocks[parent].header;
        let mut block = Block {
            header: BlockHeader {
                version: BLOCK_VERSION,
                prev_block: previous.hash(),
                // With the simulated time, a lesson's hashes would depend on when its audience clicks.
                time: previous.time + self.spec.target_spacing,
                ..previous
            },
            transactions: vec![self.coinbase(miner, height)],
        };
        if !payments.is_empty() {
            let space = (self.spec.max_block_size as usize)
                .saturating_sub(block.encoded_len() + COUNT_RESERVE);
            let packages = self.packages(self.coins_after(tree, parent), payments);
            *payments = self.select(packages, space);
        }
        for payment in payments.iter().map(|number| &self.payments[*number]) {
            let coinbase_output = &mut block.transactions[0].outputs[0];
            coinbase_output.value.0 += payment.fee;
            block.transactions.push(payment.tx.clone());
        }

        (block.header.merkle_root, _) = block.compute_merkle_root();
        solve(&mut block, &self.stop)?;
        self.wallets.receive(&block.transactions[0], Origin::Reward(number));
        self.blocks.push(block);
        Ok(&self.blocks[number])
    }

    /// Returns the next block's coinbase without the fees. The block's number is its extra nonce.
    fn coinbase(&mut self, miner: usize, height: u32) -> Transaction {
        let extra_nonce = self.blocks.len() as u64;
        let reward = self.spec.subsidy_at(height);
        coinbase(height, extra_nonce, reward, &self.wallets.address(miner))
    }
}

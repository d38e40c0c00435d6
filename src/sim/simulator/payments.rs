//! Tracks the payments that `pay` actions have made: which mempools and which blocks contain each.
//!
//! Simulated mempools have no UTXO set. Instead, each payment has an identifier for the coin that
//! it spends, and a double spend copies the identifier of the earlier payment. Payments with the
//! same identifier conflict, and are called rivals.

use super::output::Output;
use crate::model::event::Event;
use crate::model::tree::Tree;
use crate::model::window::BlockId;

/// The size of a payment with one input and two outputs, in bytes.
pub(super) const PAYMENT_SIZE: u32 = 226;

/// Where one node has a payment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Holding {
    #[default]
    Nowhere,
    Mempool,
    Chain,
}

/// Why a node does not accept a payment into its mempool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rejection {
    /// The node already has this payment.
    Known,
    RivalInChain,
    RivalInMempool,
}

/// What a payment pays, and what it spends.
#[derive(Debug, Clone)]
pub(super) struct Terms {
    /// The index of the sender's node.
    pub(super) from: usize,
    /// The index of the recipient's node.
    pub(super) to: usize,
    /// In satoshis.
    pub(super) amount: u64,
    pub(super) label: Option<String>,
    /// Identifies the coin that the payment spends: the lowest number among it and its rivals.
    pub(super) coin: usize,
    /// A payment replaces a rival with a lower fee.
    pub(super) fee: u64,
    /// The payments whose outputs a signed payment spends.
    pub(super) parents: Vec<usize>,
    /// The blocks whose rewards a signed payment spends.
    pub(super) rewards: Vec<BlockId>,
}

/// One payment, and its state at each node.
#[derive(Debug)]
pub(super) struct Payment {
    pub(super) terms: Terms,
    /// The blocks that contain the payment, with their heights.
    pub(super) blocks: Vec<(BlockId, u32)>,
    /// Whether the payment is in a final block, which is then its only one.
    is_final: bool,
    /// Where each node has the payment. The list ends after the last node that has had it.
    holdings: Vec<Holding>,
}

impl Payment {
    pub(super) fn holding(&self, node: usize) -> Holding {
        let unlisted = if self.is_final { Holding::Chain } else { Holding::Nowhere };
        self.holdings.get(node).copied().unwrap_or(unlisted)
    }

    /// Returns where the node had the payment before.
    fn set_holding(&mut self, node: usize, holding: Holding) -> Holding {
        if node >= self.holdings.len() {
            self.holdings.resize(node + 1, Holding::Nowhere);
        }
        std::mem::replace(&mut self.holdings[node], holding)
    }

    /// The block of `tip`'s chain that contains the payment, with its height.
    pub(super) fn block_in(&self, tree: &Tree, tip: BlockId) -> Option<(BlockId, u32)> {
        self.blocks.iter().copied().find(|(block, _)| self.is_final || tree.contains(tip, *block))
    }
}

/// All payments of a run.
#[derive(Debug, Default)]
pub(super) struct Payments {
    /// A payment's index is its number.
    pub(super) all: Vec<Payment>,
    /// The numbers of the payments that a reorg or a new block can still affect.
    open: Vec<usize>,
    /// The number of entries in all mempools together.
    in_mempools: usize,
}

impl Payments {
    pub(super) const fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    pub(super) const fn are_mempools_empty(&self) -> bool {
        self.in_mempools == 0
    }

    /// Adds a payment that no node has yet, and returns its number.
    pub(super) fn add(&mut self, terms: Terms) -> usize {
        let number = self.all.len();
        self.all.push(Payment { terms, blocks: Vec::new(), is_final: false, holdings: Vec::new() });
        self.open.push(number);
        number
    }

    pub(super) fn in_mempool(&self, node: usize) -> Vec<usize> {
        self.open
            .iter()
            .copied()
            .filter(|payment| self.all[*payment].holding(node) == Holding::Mempool)
            .collect()
    }

    /// The payment that spends `coin`, among those that a node has in its mempool or in its chain.
    fn spender(&self, coin: usize, node: usize, holding: Holding) -> Option<usize> {
        (coin..self.all.len()).find(|number| {
            let payment = &self.all[*number];
            payment.terms.coin == coin && payment.holding(node) == holding
        })
    }

    /// Checks whether a node's mempool would accept a payment with these terms. On success, returns
    /// the rival that the payment would replace, if there is one.
    pub(super) fn check(&self, terms: &Terms, node: usize) -> Result<Option<usize>, Rejection> {
        if self.spender(terms.coin, node, Holding::Chain).is_some() {
            return Err(Rejection::RivalInChain);
        }
        match self.spender(terms.coin, node, Holding::Mempool) {
            Some(rival) if self.all[rival].terms.fee >= terms.fee => Err(Rejection::RivalInMempool),
            rival => Ok(rival),
        }
    }

    /// Puts a payment into a node's mempool.
    pub(super) fn accept(
        &mut self,
        payment: usize,
        node: usize,
        output: &mut Output,
    ) -> Result<(), Rejection> {
        if self.all[payment].holding(node) != Holding::Nowhere {
            return Err(Rejection::Known);
        }
        if let Some(rival) = self.check(&self.all[payment].terms, node)? {
            self.evict(rival, node, "replaced", output);
        }
        self.set(payment, node, Holding::Mempool, "added", output);
        Ok(())
    }

    /// Removes a payment from a mempool, with its descendants. `reason` appears in the log.
    fn evict(&mut self, payment: usize, node: usize, reason: &str, output: &mut Output) {
        let mut evicted = vec![payment];
        // A parent has a lower number than its children.
        for other in self.in_mempool(node) {
            if self.all[other].terms.parents.iter().any(|parent| evicted.contains(parent)) {
                evicted.push(other);
            }
        }
        for payment in evicted {
            self.set(payment, node, Holding::Nowhere, reason, output);
        }
    }

    /// Changes where a node has a payment. If the payment enters or leaves the mempool, this is
    /// logged with `reason`.
    fn set(
        &mut self,
        payment: usize,
        node: usize,
        new: Holding,
        reason: &str,
        output: &mut Output,
    ) {
        let old = self.all[payment].set_holding(node, new);
        let was_in_mempool = old == Holding::Mempool;
        let is_in_mempool = new == Holding::Mempool;
        self.in_mempools += usize::from(is_in_mempool);
        self.in_mempools -= usize::from(was_in_mempool);
        if was_in_mempool != is_in_mempool {
            output.record(Event::Mempool {
                txid: output.txid(payment),
                node: node + 1,
                state: reason.to_owned(),
            });
        }
    }

    /// Follows a node to its new tip. Returns the payments that a reorg has returned to its mempool.
    pub(super) fn on_tip(
        &mut self,
        tree: &Tree,
        node: usize,
        tip: BlockId,
        output: &mut Output,
    ) -> Vec<usize> {
        let mut confirmed = Vec::new();
        let mut disconnected = Vec::new();
        for &number in &self.open {
            let payment = &self.all[number];
            let was_in_chain = payment.holding(node) == Holding::Chain;
            let is_in_chain = payment.block_in(tree, tip).is_some();
            if is_in_chain && !was_in_chain {
                confirmed.push(number);
            } else if was_in_chain && !is_in_chain {
                disconnected.push(number);
            }
        }

        for payment in &disconnected {
            // The mempool does not change, so there is nothing to report.
            self.all[*payment].set_holding(node, Holding::Nowhere);
        }
        for payment in confirmed {
            self.set(payment, node, Holding::Chain, "confirmed", output);
            if let Some(rival) = self.spender(self.all[payment].terms.coin, node, Holding::Mempool)
            {
                self.evict(rival, node, "conflict", output);
            }
        }
        disconnected.retain(|payment| self.accept(*payment, node, output).is_ok());
        self.evict_spenders_of_stale_rewards(tree, node, tip, output);
        disconnected
    }

    /// Evicts the payments that spend the reward of a block which has lost against `tip`'s chain.
    fn evict_spenders_of_stale_rewards(
        &mut self,
        tree: &Tree,
        node: usize,
        tip: BlockId,
        output: &mut Output,
    ) {
        let is_stale =
            |block: &BlockId| tree.work(*block) < tree.work(tip) && !tree.contains(tip, *block);
        for payment in self.in_mempool(node) {
            if self.all[payment].terms.rewards.iter().any(is_stale) {
                self.evict(payment, node, "conflict", output);
            }
        }
    }

    /// Empties the mempool of a node that has stopped.
    pub(super) fn on_stop(&mut self, node: usize, output: &mut Output) {
        for payment in self.in_mempool(node) {
            self.set(payment, node, Holding::Nowhere, "lost", output);
        }
    }

    /// Closes the payments whose coin a final block has spent. `root` is the latest final block.
    pub(super) fn on_final(&mut self, tree: &Tree, root: BlockId) {
        for number in self.open.clone() {
            let payment = &mut self.all[number];
            if let Some(block) = payment.block_in(tree, root) {
                payment.blocks = vec![block];
                payment.is_final = true;
                payment.holdings = Vec::new();
                let coin = payment.terms.coin;
                self.open.retain(|other| self.all[*other].terms.coin != coin);
            }
        }
    }

    /// Returns the satoshis that `node` has received in confirmed payments, and the satoshis that
    /// it has sent in any payments, confirmed or not.
    pub(super) fn received_and_paid(&self, node: usize) -> (u64, u64) {
        let mut received = 0_u64;
        let mut paid = 0_u64;
        for (number, payment) in self.all.iter().enumerate() {
            let Terms { from, to, amount, coin, .. } = payment.terms;
            if to == node && payment.holding(node) == Holding::Chain {
                received = received.saturating_add(amount);
            }
            if from == node {
                // Of several rivals only one counts: the one that the node has, or else the first.
                let in_chain = self.spender(coin, node, Holding::Chain);
                let in_mempool = self.spender(coin, node, Holding::Mempool);
                if in_chain.or(in_mempool).unwrap_or(coin) == number {
                    paid = paid.saturating_add(amount);
                }
            }
        }
        (received, paid)
    }
}

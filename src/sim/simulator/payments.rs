//! The payments that actions have made: where each is in a mempool, and in which blocks.
//!
//! Mempools look up no coins. A payment conflicts only with its rivals, which are the payments that name it,
//! or one of its rivals, as their `double_spend`.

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

/// Why a node does not take a payment into its mempool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rejection {
    Known,
    RivalInChain,
    RivalInMempool,
}

#[derive(Debug, Clone)]
pub(super) struct Terms {
    pub(super) from: usize,
    pub(super) to: usize,
    /// In satoshis.
    pub(super) amount: u64,
    pub(super) label: Option<String>,
    /// The first payment among it and its rivals.
    pub(super) coin: usize,
    /// A payment replaces a rival with a lower value.
    pub(super) fee: u64,
    /// The payments whose outputs a signed payment spends.
    pub(super) parents: Vec<usize>,
    /// The blocks whose rewards it spends.
    pub(super) rewards: Vec<BlockId>,
}

#[derive(Debug)]
pub(super) struct Payment {
    pub(super) terms: Terms,
    /// The blocks that contain it, with their heights.
    pub(super) blocks: Vec<(BlockId, u32)>,
    /// Whether its only block is final.
    is_final: bool,
    /// By node. It ends after the last node that has had the payment.
    holdings: Vec<Holding>,
}

impl Payment {
    pub(super) fn holding(&self, node: usize) -> Holding {
        let unlisted = if self.is_final { Holding::Chain } else { Holding::Nowhere };
        self.holdings.get(node).copied().unwrap_or(unlisted)
    }

    /// The block of `tip`'s chain that contains it, with its height.
    pub(super) fn block_in(&self, tree: &Tree, tip: BlockId) -> Option<(BlockId, u32)> {
        let mut blocks = self.blocks.iter().copied();
        blocks.find(|(block, _)| self.is_final || tree.contains(tip, *block))
    }
}

#[derive(Debug, Default)]
pub(super) struct Payments {
    /// A payment's index is its number.
    pub(super) all: Vec<Payment>,
    /// Those that a reorg or a new block can still affect.
    open: Vec<usize>,
    /// The entries of all mempools.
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
        self.all.push(Payment { terms, blocks: Vec::new(), is_final: false, holdings: Vec::new() });
        self.open.push(self.all.len() - 1);
        self.all.len() - 1
    }

    pub(super) fn in_mempool(&self, node: usize) -> Vec<usize> {
        let open = self.open.iter().copied();
        open.filter(|payment| self.all[*payment].holding(node) == Holding::Mempool).collect()
    }

    /// The payment of `coin` that a node has in this place.
    fn held(&self, coin: usize, node: usize, holding: Holding) -> Option<usize> {
        let mut spends = (coin..self.all.len()).filter(|at| self.all[*at].terms.coin == coin);
        spends.find(|payment| self.all[*payment].holding(node) == holding)
    }

    /// Returns the payment that one with these terms would replace in a node's mempool.
    pub(super) fn check(&self, terms: &Terms, node: usize) -> Result<Option<usize>, Rejection> {
        if self.held(terms.coin, node, Holding::Chain).is_some() {
            return Err(Rejection::RivalInChain);
        }
        match self.held(terms.coin, node, Holding::Mempool) {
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

    /// Removes a payment from a mempool, with its descendants.
    fn evict(&mut self, payment: usize, node: usize, state: &str, output: &mut Output) {
        let mut evicted = vec![payment];
        // A parent has a lower number than its children.
        for other in self.in_mempool(node) {
            if self.all[other].terms.parents.iter().any(|parent| evicted.contains(parent)) {
                evicted.push(other);
            }
        }
        for payment in evicted {
            self.set(payment, node, Holding::Nowhere, state, output);
        }
    }

    /// Moves a payment, and reports `state` if it has entered or left the mempool.
    fn set(&mut self, payment: usize, node: usize, new: Holding, state: &str, output: &mut Output) {
        let holdings = &mut self.all[payment].holdings;
        if node >= holdings.len() {
            holdings.resize(node + 1, Holding::Nowhere);
        }
        let old = std::mem::replace(&mut holdings[node], new);
        self.in_mempools += usize::from(new == Holding::Mempool);
        self.in_mempools -= usize::from(old == Holding::Mempool);
        if (old == Holding::Mempool) != (new == Holding::Mempool) {
            output.record(Event::Mempool {
                txid: output.txid(payment),
                node: node + 1,
                state: state.to_owned(),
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
        let (mut confirmed, mut disconnected) = (Vec::new(), Vec::new());
        for &payment in &self.open {
            let entry = &self.all[payment];
            match (entry.holding(node) == Holding::Chain, entry.block_in(tree, tip)) {
                (false, Some(_)) => confirmed.push(payment),
                (true, None) => disconnected.push(payment),
                _ => {}
            }
        }
        for payment in &disconnected {
            self.set(*payment, node, Holding::Nowhere, "", output);
        }
        for payment in confirmed {
            self.set(payment, node, Holding::Chain, "confirmed", output);
            if let Some(rival) = self.held(self.all[payment].terms.coin, node, Holding::Mempool) {
                self.evict(rival, node, "conflict", output);
            }
        }
        disconnected.retain(|payment| self.accept(*payment, node, output).is_ok());
        for payment in self.in_mempool(node) {
            let is_stale =
                |block: &BlockId| tree.work(*block) < tree.work(tip) && !tree.contains(tip, *block);
            if self.all[payment].terms.rewards.iter().any(is_stale) {
                self.evict(payment, node, "conflict", output);
            }
        }
        disconnected
    }

    /// Empties the mempool of a node that has stopped.
    pub(super) fn on_stop(&mut self, node: usize, output: &mut Output) {
        for payment in self.in_mempool(node) {
            self.set(payment, node, Holding::Nowhere, "lost", output);
        }
    }

    /// Closes the payments whose coin a final block has spent. `root` is the latest final block.
    pub(super) fn on_final(&mut self, tree: &Tree, root: BlockId) {
        for index in self.open.clone() {
            let payment = &mut self.all[index];
            if let Some(block) = payment.block_in(tree, root) {
                (payment.blocks, payment.is_final, payment.holdings) =
                    (vec![block], true, Vec::new());
                let coin = payment.terms.coin;
                self.open.retain(|other| self.all[*other].terms.coin != coin);
            }
        }
    }

    /// The satoshis that `node` has received in its chain, and those that it has paid or tried to.
    pub(super) fn received_and_paid(&self, node: usize) -> (u64, u64) {
        let (mut received, mut paid) = (0_u64, 0_u64);
        for (index, payment) in self.all.iter().enumerate() {
            let Terms { from, to, amount, coin, .. } = payment.terms;
            if to == node && payment.holding(node) == Holding::Chain {
                received = received.saturating_add(amount);
            }
            if from == node {
                let held = |holding| self.held(coin, node, holding);
                if held(Holding::Chain).or(held(Holding::Mempool)).unwrap_or(coin) == index {
                    paid = paid.saturating_add(amount);
                }
            }
        }
        (received, paid)
    }
}

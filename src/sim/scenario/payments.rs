//! The payments of a run: which blocks contain them, and which nodes have them.
//!
//! A block is final, or settled, once no reorg can affect it any more. It is then forgotten, and
//! its payments keep only its height.

use std::collections::{BTreeSet, HashMap};

use quarry_core::primitives::{Amount, Txid};

use super::cycles::Mined;
use super::tips::Tips;
use crate::model::event::Event;
use crate::model::tree::Tree;
use crate::model::window::BlockId;

/// What is known about one transaction.
#[derive(Debug, Default)]
pub(super) struct Payment {
    /// The blocks that contain it, on any branch.
    blocks: Vec<BlockId>,
    /// The height of the final block that contains it.
    final_height: Option<u32>,
    /// The nodes that have had it in their mempool or in a block.
    pub(super) seen_by: BTreeSet<usize>,
    /// The first coin that it spends. A payment that replaces this one has the same first input.
    first_input: Option<String>,
    /// The nodes that have it in their mempool.
    mempools: BTreeSet<usize>,
    /// The nodes that have removed it from their mempool because a block confirmed it. Such a node
    /// may report that block as its tip only later, and the payment must not seem lost until then.
    confirming: BTreeSet<usize>,
}

impl Payment {
    /// The number of confirmations in the chain that ends at `tip`.
    pub(super) fn confirmations(&self, tree: &Tree, tip: BlockId) -> u32 {
        let block = self.blocks.iter().find(|block| tree.contains(tip, **block));
        let height = self.final_height.or(block.map(|block| tree.height(*block)));
        height.map_or(0, |height| tree.height(tip) - height + 1)
    }
}

/// A payment that a `pay` action has made.
#[derive(Debug)]
struct Transfer {
    txid: Txid,
    to: usize,
    satoshis: u64,
}

/// The state of a payment at its recipient's node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Receipt {
    /// The recipient has never had it.
    Unseen,
    Mempool,
    Chain,
    /// The recipient has had it, but now it is in neither its mempool nor its chain.
    Lost,
    /// It is lost only because of a fee bump: the recipient has a replacement that pays as much.
    Bumped,
}

/// All transactions of a run, as the events of the nodes describe them.
#[derive(Debug, Default)]
pub(super) struct Payments {
    by_txid: HashMap<Txid, Payment>,
    /// The payments of `pay` actions, by the number of the sending node.
    by_sender: HashMap<usize, Vec<Transfer>>,
    /// The payments of each unsettled block that has any.
    by_block: HashMap<BlockId, Vec<Txid>>,
    /// The payments to which the scenario has given a label.
    labels: HashMap<String, Txid>,
}

impl Payments {
    /// Applies an event about a transaction, and ignores all others.
    pub(super) fn apply(&mut self, event: &Event) {
        match event {
            Event::Payment { txid, from, to, amount, label, .. } => {
                if let Some(label) = label {
                    self.labels.insert(label.clone(), *txid);
                }
                self.by_txid.entry(*txid).or_default();
                let satoshis = amount.parse().map_or(0, Amount::units);
                let transfer = Transfer { txid: *txid, to: *to, satoshis };
                self.by_sender.entry(*from).or_default().push(transfer);
            }
            Event::Mempool { txid, node, state } => {
                let payment = self.by_txid.entry(*txid).or_default();
                payment.seen_by.insert(*node);
                payment.mempools.remove(node);
                match state.as_str() {
                    "added" => payment.mempools.insert(*node),
                    "confirmed" => payment.confirming.insert(*node),
                    _ => payment.confirming.remove(node),
                };
            }
            Event::Transaction { txid, inputs, .. } => {
                self.by_txid.entry(*txid).or_default().first_input = inputs.first().cloned();
            }
            _ => {}
        }
    }

    /// Records that `block` contains the payment `txid`.
    pub(super) fn include(&mut self, block: BlockId, txid: Txid) {
        self.by_txid.entry(txid).or_default().blocks.push(block);
        self.by_block.entry(block).or_default().push(txid);
    }

    /// Records that `node` has seen the payments in `block`.
    pub(super) fn on_block_seen(&mut self, block: BlockId, node: usize) {
        for txid in self.by_block.get(&block).into_iter().flatten() {
            self.by_txid.entry(*txid).or_default().seen_by.insert(node);
        }
    }

    /// Forgets that `node` was confirming payments, since the reorg may have disconnected their
    /// blocks.
    pub(super) fn on_reorg(&mut self, node: usize) {
        for payment in self.by_txid.values_mut() {
            payment.confirming.remove(&node);
        }
    }

    /// Forgets blocks that are final. A payment in the main chain keeps its height.
    pub(super) fn settle(&mut self, mined: &[Mined]) {
        for block in mined {
            if self.by_block.is_empty() {
                break;
            }
            for txid in self.by_block.remove(&block.block).unwrap_or_default() {
                let payment = self.by_txid.entry(txid).or_default();
                payment.blocks.retain(|other| *other != block.block);
                if !block.is_stale() {
                    payment.final_height = Some(block.height);
                }
            }
        }
    }

    pub(super) fn txid(&self, label: &str) -> Option<Txid> {
        self.labels.get(label).copied()
    }

    pub(super) fn labelled(&self, label: &str) -> Option<&Payment> {
        self.by_txid.get(self.labels.get(label)?)
    }

    /// The satoshis of each payment from one node to another, or to any other, and where the
    /// recipient has it.
    pub(super) fn sent(
        &self,
        from: usize,
        to: Option<usize>,
        tree: &Tree,
        tips: &Tips,
    ) -> impl Iterator<Item = (u64, Receipt)> {
        let transfers = self.by_sender.get(&from).map(Vec::as_slice).unwrap_or_default();
        let is_bumped = move |lost: &Transfer| {
            transfers.iter().any(|other| {
                self.can_replace(other, lost)
                    && matches!(self.receipt(other, tree, tips), Receipt::Mempool | Receipt::Chain)
            })
        };
        transfers
            .iter()
            .filter(move |transfer| transfer.to != from && to.is_none_or(|to| to == transfer.to))
            .map(move |transfer| match self.receipt(transfer, tree, tips) {
                Receipt::Lost if is_bumped(transfer) => (transfer.satoshis, Receipt::Bumped),
                receipt => (transfer.satoshis, receipt),
            })
    }

    /// Whether `new` pays the recipient of `old` at least as much, from the same coins.
    fn can_replace(&self, new: &Transfer, old: &Transfer) -> bool {
        let first_input = |txid: &Txid| self.by_txid.get(txid).map(|payment| &payment.first_input);
        new.to == old.to
            && first_input(&new.txid) == first_input(&old.txid)
            && new.satoshis >= old.satoshis
    }

    fn receipt(&self, transfer: &Transfer, tree: &Tree, tips: &Tips) -> Receipt {
        let Some(payment) = self.by_txid.get(&transfer.txid) else {
            return Receipt::Unseen;
        };
        let recipient = transfer.to;
        if tips.of(recipient).is_some_and(|tip| payment.confirmations(tree, tip) > 0) {
            Receipt::Chain
        } else if payment.mempools.contains(&recipient) || payment.confirming.contains(&recipient) {
            Receipt::Mempool
        } else if payment.seen_by.contains(&recipient) {
            Receipt::Lost
        } else {
            Receipt::Unseen
        }
    }
}

//! The blocks and the payments of a network, and what each node knows of them, from the log.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::iter;

use hashlink::LruCache;
use indexmap::IndexSet;
use quarry_core::primitives::{Amount, BlockHash, Txid};
use quarry_sim::model::event::Event;
use serde::Serialize;

/// The number of blocks, and of transactions, that are kept. A class of three hours has fewer.
const CAPACITY: usize = 20_000;
/// The number of payments that a page lists for its own node.
const OWN_PAYMENTS: usize = 20;
/// The number of blocks, and of payments in the mempool, that a page lists.
pub(super) const LISTED: usize = 12;

/// A block as a student's page lists it.
#[derive(Debug, Clone, Serialize)]
pub(super) struct BlockEntry {
    pub(super) hash: BlockHash,
    parent: BlockHash,
    pub(super) height: u32,
    /// The number of the node that has mined the block. It is unknown for a block of an earlier run.
    miner: Option<usize>,
    transactions: usize,
    #[serde(skip)]
    payments: Vec<Txid>,
}

/// The parties, amount and fee of a payment, from its `payment` record. `from` and `to` are node
/// numbers, and the amounts are decimal coins.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Terms {
    txid: Txid,
    from: usize,
    to: usize,
    amount: String,
    pub(super) fee: Option<String>,
    label: Option<String>,
}

/// What the log has said about one transaction so far.
#[derive(Default)]
struct TransactionEntry {
    terms: Option<Terms>,
    /// The outpoints that it spends, as `txid:vout`.
    inputs: Vec<String>,
    /// The blocks that contain the transaction, on any branch, with their heights.
    blocks: Vec<(BlockHash, u32)>,
    /// The nodes that have had the transaction in their mempool or in a block.
    seen_by: BTreeSet<usize>,
}

impl TransactionEntry {
    /// Returns the txid of `other`, if one of the two transactions is a fee bump of the other.
    fn fee_bump_txid(&self, other: &Self) -> Option<Txid> {
        let terms = self.terms.as_ref()?;
        let other_terms = other.terms.as_ref()?;
        let is_fee_bump = terms.txid != other_terms.txid
            && terms.to == other_terms.to
            && terms.amount == other_terms.amount
            && self.inputs.iter().any(|input| other.inputs.contains(input));
        is_fee_bump.then_some(other_terms.txid)
    }

    /// Returns the confirmations in `chain`, which starts at its tip, if that has the transaction.
    fn confirmations(&self, chain: &[&BlockEntry]) -> Option<u32> {
        let tip = chain.first()?;
        self.blocks.iter().find_map(|(hash, height)| {
            let depth = tip.height.checked_sub(*height)?;
            let block = chain.get(depth as usize)?;
            (block.hash == *hash).then_some(depth + 1)
        })
    }
}

/// What a `balance` record says.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Balance {
    confirmed: String,
    pending: String,
}

impl Balance {
    /// Returns the confirmed and the pending satoshis together.
    pub(super) fn total(&self) -> u64 {
        let units = |amount: &String| amount.parse().map_or(0, Amount::units);
        units(&self.confirmed) + units(&self.pending)
    }
}

/// What the log has said about one node so far.
#[derive(Default)]
struct NodeEntry {
    tip: Option<BlockHash>,
    balance: Option<Balance>,
    mempool: IndexSet<Txid>,
    /// The transactions that have left the mempool for a block whose `tip` record is still to come.
    confirming: HashSet<Txid>,
    /// The payments that the node has made or received, the newest first.
    payments: VecDeque<Txid>,
}

impl NodeEntry {
    fn add_payment(&mut self, txid: Txid) {
        if !self.payments.contains(&txid) {
            self.payments.truncate(OWN_PAYMENTS - 1);
            self.payments.push_front(txid);
        }
    }

    /// Applies the `state` of a `mempool` record.
    fn update_mempool(&mut self, txid: Txid, state: &str) {
        self.mempool.shift_remove(&txid);
        if state == "added" {
            self.mempool.insert(txid);
        } else if state == "confirmed" {
            self.confirming.insert(txid);
        }
    }

    fn is_pending(&self, txid: Txid) -> bool {
        self.mempool.contains(&txid) || self.confirming.contains(&txid)
    }
}

/// Where a node has one of its own payments.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum PaymentState {
    Pending,
    Confirmed,
    /// The node has had the payment, and has lost it.
    Reversed,
    /// The sender has handed the payment to another node, and the sender's node has not received it.
    Elsewhere,
}

/// A payment that a node has made or received, with its state at that node.
#[derive(Debug, Serialize)]
pub(super) struct OwnPayment {
    #[serde(flatten)]
    terms: Terms,
    state: PaymentState,
    confirmations: u32,
    /// The txids of this payment with other fees.
    versions: Vec<Txid>,
}

/// A summary of the lab's event log, from which the students' pages are built without calling any
/// node. `apply` must receive every event in order.
pub(super) struct Ledger {
    blocks: LruCache<BlockHash, BlockEntry>,
    transactions: LruCache<Txid, TransactionEntry>,
    nodes: HashMap<usize, NodeEntry>,
}

impl Default for Ledger {
    fn default() -> Self {
        Self {
            blocks: LruCache::new(CAPACITY),
            transactions: LruCache::new(CAPACITY),
            nodes: HashMap::new(),
        }
    }
}

impl Ledger {
    /// Returns the entry of a transaction, and creates it if necessary.
    fn transaction(&mut self, txid: Txid) -> &mut TransactionEntry {
        self.transactions.entry(txid).or_insert_with(TransactionEntry::default)
    }

    /// Applies the next event, and returns the nodes whose chain, balance or payments it has changed.
    pub(super) fn apply(&mut self, event: &Event) -> Vec<usize> {
        match event {
            Event::Block { hash, parent, height, transactions, payments, .. } => {
                for txid in payments {
                    self.transaction(*txid).blocks.push((*hash, *height));
                }
                self.blocks.entry(*hash).or_insert_with(|| BlockEntry {
                    hash: *hash,
                    parent: *parent,
                    height: *height,
                    miner: None,
                    transactions: *transactions,
                    payments: payments.clone(),
                });
            }
            Event::BlockSeen { hash, node, mined } => {
                if let Some(block) = self.blocks.peek_mut(hash) {
                    block.miner = block.miner.or(mined.then_some(*node));
                    for txid in block.payments.clone() {
                        self.transaction(txid).seen_by.insert(*node);
                    }
                }
            }
            Event::Tip { node, hash, .. } => {
                let entry = self.nodes.entry(*node).or_default();
                entry.tip = Some(*hash);
                entry.confirming.clear();
                return vec![*node];
            }
            Event::Balance { node, confirmed, pending } => {
                self.nodes.entry(*node).or_default().balance =
                    Some(Balance { confirmed: confirmed.clone(), pending: pending.clone() });
                return vec![*node];
            }
            Event::Mempool { txid, node, state } => {
                self.transaction(*txid).seen_by.insert(*node);
                let entry = self.nodes.entry(*node).or_default();
                entry.update_mempool(*txid, state);
                if entry.payments.contains(txid) {
                    return vec![*node];
                }
            }
            Event::Transaction { txid, inputs, .. } => {
                self.transaction(*txid).inputs.clone_from(inputs);
            }
            Event::Payment { txid, from, to, amount, fee, label, .. } => {
                self.transaction(*txid).terms = Some(Terms {
                    txid: *txid,
                    from: *from,
                    to: *to,
                    amount: amount.clone(),
                    fee: fee.clone(),
                    label: label.clone(),
                });
                for node in [*from, *to] {
                    self.nodes.entry(node).or_default().add_payment(*txid);
                }
                return vec![*from, *to];
            }
            _ => {}
        }
        Vec::new()
    }

    pub(super) fn balance(&self, node: usize) -> Option<&Balance> {
        self.nodes.get(&node)?.balance.as_ref()
    }

    /// The blocks of a node's chain, the newest first.
    pub(super) fn chain(&self, node: usize) -> impl Iterator<Item = &BlockEntry> {
        let blocks = &self.blocks;
        let tip = self.nodes.get(&node).and_then(|node| blocks.peek(&node.tip?));
        iter::successors(tip, |block| blocks.peek(&block.parent))
    }

    /// The number of transactions in a node's mempool, and the payments among them, the oldest first.
    pub(super) fn mempool(&self, node: usize) -> (usize, Vec<&Terms>) {
        let txids = self.nodes.get(&node).into_iter().flat_map(|entry| &entry.mempool);
        let terms = |txid: &Txid| self.transactions.peek(txid)?.terms.as_ref();
        (txids.clone().count(), txids.filter_map(terms).collect())
    }

    /// The payments that have waited longest in a node's mempool.
    pub(super) fn arrivals(&self, node: usize) -> Vec<Terms> {
        let (_, payments) = self.mempool(node);
        payments.into_iter().take(LISTED).cloned().collect()
    }

    /// The payments that a node has made or seen arrive, the newest first.
    pub(super) fn payments(&self, node: usize) -> Vec<OwnPayment> {
        let Some(node_entry) = self.nodes.get(&node) else {
            return Vec::new();
        };
        let entries = node_entry.payments.iter().filter_map(|txid| self.transactions.peek(txid));
        // The chain is needed only down to the lowest block that has one of these payments.
        let lowest_height = entries
            .clone()
            .flat_map(|entry| &entry.blocks)
            .map(|(_, height)| *height)
            .min()
            .unwrap_or(u32::MAX);
        let chain: Vec<_> =
            self.chain(node).take_while(|block| block.height >= lowest_height).collect();

        let describe = |entry: &TransactionEntry| {
            let terms = entry.terms.clone()?;
            let confirmations = entry.confirmations(&chain);
            let state = if confirmations.is_some() {
                PaymentState::Confirmed
            } else if node_entry.is_pending(terms.txid) {
                PaymentState::Pending
            } else if entry.seen_by.contains(&node) {
                PaymentState::Reversed
            } else if terms.from == node && !entry.seen_by.is_empty() {
                PaymentState::Elsewhere
            } else {
                return None;
            };
            Some(OwnPayment {
                terms,
                state,
                confirmations: confirmations.unwrap_or(0),
                versions: entries.clone().filter_map(|other| entry.fee_bump_txid(other)).collect(),
            })
        };
        entries.clone().filter_map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_of_a_payment_share_a_coin_and_the_recipient() {
        let (mut ledger, id) = (Ledger::default(), |n| Txid::from_bytes([n; 32]));
        for (n, coin, to) in [(1, "a:0", 2), (2, "a:0", 2), (3, "b:0", 2), (4, "a:0", 3)] {
            let txid = id(n);
            ledger.apply(&Event::Transaction { txid, inputs: vec![coin.into()], outputs: vec![] });
            ledger.apply(&Event::Payment {
                txid,
                from: 1,
                to,
                amount: "1".into(),
                label: None,
                fee: None,
                size: None,
            });
            ledger.apply(&Event::Mempool { txid, node: 1, state: "added".into() });
        }
        let versions: Vec<_> = ledger.payments(1).into_iter().map(|own| own.versions).collect();
        assert_eq!(versions, [vec![], vec![], vec![id(1)], vec![id(2)]]);
    }

    #[test]
    fn payment_follows_the_node_through_mempool_block_and_reorg() {
        let (txid, hash) = (Txid::from_bytes([9; 32]), |n| BlockHash::from_bytes([n; 32]));
        let block = |own, parent, height, payments: &[Txid]| Event::Block {
            hash: hash(own),
            parent: hash(parent),
            height,
            transactions: 1 + payments.len(),
            size: 0,
            payments: payments.to_vec(),
            chain_work: 0,
        };
        let tip = |own| Event::Tip { node: 2, hash: hash(own), height: 0 };
        let mempool = |state: &str| Event::Mempool { txid, node: 2, state: state.to_owned() };
        let payment = Event::Payment {
            txid,
            from: 1,
            to: 2,
            amount: "1.00000000".to_owned(),
            label: None,
            fee: None,
            size: None,
        };
        let mut ledger = Ledger::default();
        for (events, expected) in [
            (vec![payment], None),
            (vec![mempool("added")], Some((PaymentState::Pending, 0))),
            (vec![block(1, 0, 1, &[txid]), mempool("confirmed")], Some((PaymentState::Pending, 0))),
            (vec![tip(1)], Some((PaymentState::Confirmed, 1))),
            (vec![block(2, 1, 2, &[]), tip(2)], Some((PaymentState::Confirmed, 2))),
            (
                vec![block(3, 0, 1, &[]), block(4, 3, 2, &[]), block(5, 4, 3, &[]), tip(5)],
                Some((PaymentState::Reversed, 0)),
            ),
        ] {
            for event in &events {
                ledger.apply(event);
            }
            let shown = ledger.payments(2).pop();
            assert_eq!(shown.map(|own| (own.state, own.confirmations)), expected);
        }
        assert_eq!(ledger.payments(1)[0].state, PaymentState::Elsewhere);
    }
}

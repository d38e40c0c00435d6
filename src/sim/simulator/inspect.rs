//! The queries of a live lab about its simulation: a census that counts all nodes, and the details
//! of one node, block or transaction.
//!
//! The arguments and results of this file have node numbers, not indices.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quarry_core::primitives::{BlockHash, Txid};

use super::actions::{balance, format_coins, inputs_and_outputs, output_to, pending};
use super::engine::Simulator;
use super::payments::{Holding, Payment};
use crate::error::LabError;
use crate::model::agreement::{NodeView, Wait};
use crate::model::chain_event::simulated_coinbase;
use crate::model::config::NodeGroup;
use crate::model::desired::DesiredState;
use crate::model::details::{
    BlockTransaction, Details, Query, TransactionAtNode, TransactionState,
};
use crate::model::event::{Census, Event, GroupCensus, TipCensus};
use crate::model::window::BlockId;

/// Maximum number of tips that a census lists.
const MAX_TIPS: usize = 16;
/// Maximum number of a block's payments that are described.
const MAX_PAYMENTS: usize = 200;

/// Returns an empty count for each group, and a last one for the other nodes if there are any.
fn empty_counts(groups: &[NodeGroup], node_count: usize) -> Vec<GroupCensus> {
    let empty = |name: &str, first| GroupCensus {
        name: name.to_owned(),
        first,
        nodes: 0,
        running: 0,
        share: 0.0,
    };
    let mut counts: Vec<_> =
        groups.iter().map(|group| empty(&group.name, Some(*group.nodes.start()))).collect();
    let grouped: usize = groups.iter().map(|group| group.nodes.clone().count()).sum();
    if grouped < node_count {
        let name = if grouped == 0 { "all" } else { "others" };
        counts.push(empty(name, None));
    }
    counts
}

/// The position of a node's count in the result of [`empty_counts`].
fn group_position(groups: &[NodeGroup], node: usize) -> usize {
    let position = groups.partition_point(|group| *group.nodes.end() < node);
    let is_member = groups.get(position).is_some_and(|group| group.nodes.contains(&node));
    if is_member { position } else { groups.len() }
}

impl Simulator {
    pub(crate) const fn desired(&self) -> &DesiredState {
        &self.world.desired
    }

    /// The nodes to which a node is connected.
    pub fn peers(&self, node: usize) -> impl Iterator<Item = usize> {
        let links = &self.world.network.links;
        links.of(node - 1).map(|link| links.get(link).peer as usize + 1)
    }

    /// Starts to watch for [`Self::has_caught_up`].
    pub(crate) fn begin_catch_up(&mut self) {
        self.world.resume_nodes();
        self.world.network.begin_catch_up();
    }

    /// Whether each node has reached the chain work that the best node connected to it had when
    /// `begin_catch_up` was called.
    pub(crate) const fn has_caught_up(&self) -> bool {
        self.world.network.has_caught_up()
    }

    /// Says why `wait` cannot end yet, if so.
    pub(crate) fn obstacle(&mut self, wait: Wait) -> Option<String> {
        self.world.resume_nodes();
        let world = &self.world;
        let network = &world.network;
        let view = |node: usize| {
            let tip = world.tip(node - 1);
            NodeView {
                node,
                height: tip.height,
                tip: network.output.hash(tip.block),
                mempool: network.payments.in_mempool(node - 1).into_iter().collect(),
            }
        };
        let components = self.desired().components(world.running().map(|index| index + 1));
        let sides: Vec<_> =
            components.into_iter().map(|side| side.into_iter().map(view).collect()).collect();
        wait.obstacle(&sides)
    }

    /// The events that describe a node as it is now, with its links to the nodes in `shown`.
    pub fn describe(&self, node: usize, shown: &BTreeSet<usize>) -> Vec<Event> {
        let network = &self.world.network;
        let tip = self.world.tip(node - 1);
        let mut events = vec![
            self.world.node_event(node - 1),
            Event::Tip { node, hash: network.output.hash(tip.block), height: tip.height },
        ];
        let leads_to_shown = |from: usize, to: usize| from == node && shown.contains(&to);
        for event in self.desired().events_since(None) {
            if let Event::Link { a, b, .. } = event
                && (leads_to_shown(a, b) || leads_to_shown(b, a))
            {
                let connected = network.links.find(a - 1, b - 1).is_some();
                events.extend([event, Event::Connection { a, b, connected }]);
            }
        }
        let mempool = network.payments.in_mempool(node - 1);
        events.extend(mempool.into_iter().map(|payment| Event::Mempool {
            txid: network.output.txid(payment),
            node,
            state: "added".to_owned(),
        }));
        events
    }

    /// Counts the nodes by group and by tip.
    pub(crate) fn census(&self, groups: &[NodeGroup]) -> Census {
        let network = &self.world.network;
        let mut counts = empty_counts(groups, network.nodes.len());
        // The number of running nodes in each group, by the block and the height of their tip.
        let mut followers = BTreeMap::<_, Vec<usize>>::new();
        for (index, node) in network.nodes.iter().enumerate() {
            let group = group_position(groups, index + 1);
            counts[group].nodes += 1;
            counts[group].share += self.desired().shares[index];
            if node.is_up {
                counts[group].running += 1;
                let tip = self.world.tip(index);
                let by_group = followers
                    .entry((tip.block, tip.height))
                    .or_insert_with(|| vec![0; counts.len()]);
                by_group[group] += 1;
            }
        }

        let mut tips: Vec<_> = followers.into_iter().collect();
        tips.sort_by_cached_key(|(_, nodes)| Reverse(nodes.iter().sum::<usize>()));
        let tip_count = tips.len();
        let tip = |((block, height), nodes)| TipCensus {
            hash: network.output.hash(block),
            height,
            nodes,
        };
        Census {
            nodes: network.nodes.len(),
            running: counts.iter().map(|group| group.running).sum(),
            links: self.desired().links.len(),
            groups: counts,
            tip_count,
            tips: tips.into_iter().take(MAX_TIPS).map(tip).collect(),
        }
    }

    /// Looks up details. Those of a transaction cover the nodes in `shown`.
    pub fn details(
        &self,
        query: &Query,
        shown: impl Iterator<Item = usize>,
    ) -> Result<Details, LabError> {
        match query {
            Query::Node(node) => self.node_details(self.desired().resolve(node)?),
            Query::Block(hash) => self.block_details(*hash),
            Query::Transaction(txid) => Ok(self.payment_details(*txid, shown)),
        }
    }

    fn node_details(&self, node: usize) -> Result<Details, LabError> {
        let network = &self.world.network;
        let index = node - 1;
        if !network.nodes[index].is_up {
            return Err(LabError::NodeDown(node));
        }
        Ok(Details::Node {
            balance: format_coins(balance(&self.world, index)),
            unconfirmed: format_coins(pending(&self.world, index)),
            mempool: network.payments.in_mempool(index).len(),
        })
    }

    fn block_details(&self, hash: BlockHash) -> Result<Details, LabError> {
        let network = &self.world.network;
        let block = network.output.block(&hash);
        if block >= network.blocks.end() || network.output.hash(block) != hash {
            return Err(LabError::invalid("the simulation has no such block"));
        }
        if !network.blocks.tree.has(block) {
            return Err(LabError::invalid(
                "the simulator keeps only recent blocks in memory, and has dropped this one",
            ));
        }

        let body = network.blocks.body(block);
        let height = network.blocks.tree.height(block);
        let coinbase = (height > 0).then(|| self.coinbase(block));
        let payments = network
            .payments
            .all
            .iter()
            .enumerate()
            .filter(|(_, payment)| payment.blocks.contains(&(block, height)))
            .take(MAX_PAYMENTS)
            .map(|(number, _)| {
                let (_, outputs) = inputs_and_outputs(&self.world, number);
                BlockTransaction { txid: network.output.txid(number), coinbase: false, outputs }
            });
        Ok(Details::Block {
            hash,
            height,
            size: body.size as usize,
            time: self.world.ledger.as_ref().map(|ledger| ledger.blocks[block].header.time),
            transactions: body.transactions as usize,
            txs: coinbase.into_iter().chain(payments).collect(),
        })
    }

    fn coinbase(&self, block: BlockId) -> BlockTransaction {
        if let Some(ledger) = &self.world.ledger {
            let tx = &ledger.blocks[block].transactions[0];
            return BlockTransaction {
                txid: tx.txid(),
                coinbase: true,
                outputs: ledger.outputs(tx),
            };
        }
        let network = &self.world.network;
        let miner = network.blocks.body(block).miner as usize;
        let reward = self.world.spec.subsidy_at(network.blocks.tree.height(block));
        BlockTransaction {
            txid: simulated_coinbase(network.output.seed, block),
            coinbase: true,
            outputs: vec![output_to(miner, reward.units())],
        }
    }

    /// Describes a payment, and its state at the nodes in `shown`. An unknown txid is not an error:
    /// it has no inputs or outputs, and no node has it.
    fn payment_details(&self, txid: Txid, shown: impl Iterator<Item = usize>) -> Details {
        let network = &self.world.network;
        let payments = &network.payments.all;
        let number = (0..payments.len()).find(|number| network.output.txid(*number) == txid);
        let payment = number.map(|number| &payments[number]);
        let (inputs, outputs) =
            number.map(|number| inputs_and_outputs(&self.world, number)).unwrap_or_default();
        let nodes = shown.map(|node| self.payment_at_node(payment, node)).collect();
        Details::Transaction { txid, inputs, outputs, nodes }
    }

    /// Says where a node has a payment. `payment` is `None` for an unknown txid.
    fn payment_at_node(&self, payment: Option<&Payment>, node: usize) -> TransactionAtNode {
        let network = &self.world.network;
        let unconfirmed = |state| TransactionAtNode { node, state, block: None, confirmations: 0 };
        if !network.nodes[node - 1].is_up {
            return unconfirmed(TransactionState::Down);
        }
        let Some(payment) = payment else {
            return unconfirmed(TransactionState::Unknown);
        };

        let tip = self.world.tip(node - 1);
        match payment.block_in(&network.blocks.tree, tip.block) {
            Some((block, height)) => TransactionAtNode {
                node,
                state: TransactionState::Confirmed,
                block: Some(network.output.hash(block)),
                confirmations: u64::from(tip.height - height) + 1,
            },
            None if payment.holding(node - 1) == Holding::Mempool => {
                unconfirmed(TransactionState::Mempool)
            }
            None => unconfirmed(TransactionState::Unknown),
        }
    }
}

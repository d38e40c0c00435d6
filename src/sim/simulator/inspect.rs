//! What a live lab looks up in a simulation: counts of all nodes, and the details of one thing.
//!
//! The arguments and results of this file have node numbers, not indices.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quarry_core::primitives::{BlockHash, Txid};

use super::actions::{balance, coins, inputs_and_outputs, output, pending};
use super::engine::Simulator;
use super::payments::Holding;
use crate::error::LabError;
use crate::model::agreement::{NodeView, Wait};
use crate::model::chain_event::simulated_coinbase;
use crate::model::config::NodeGroup;
use crate::model::desired::DesiredState;
use crate::model::details::{
    BlockTransaction, Details, Query, TransactionAtNode, TransactionState,
};
use crate::model::event::{Census, Event, GroupCensus, TipCensus};

/// Maximum number of tips that a census lists.
const MAX_TIPS: usize = 16;
/// Maximum number of a block's payments that are described.
const MAX_PAYMENTS: usize = 200;

impl Simulator {
    pub(crate) const fn desired(&self) -> &DesiredState {
        &self.world.desired
    }

    /// The nodes to which a node is connected.
    pub fn peers(&self, node: usize) -> impl Iterator<Item = usize> {
        let links = &self.world.network.links;
        (links.of(node - 1)).map(|link| links.get(link).peer as usize + 1)
    }

    /// Starts to watch for [`Self::has_caught_up`].
    pub(crate) fn begin_catch_up(&mut self) {
        self.world.resume_nodes();
        self.world.network.begin_catch_up();
    }

    /// Whether each node has reached the height that the best node within its reach had.
    pub(crate) const fn has_caught_up(&self) -> bool {
        self.world.network.has_caught_up()
    }

    /// Says why `wait` cannot end yet, if so.
    pub(crate) fn obstacle(&mut self, wait: Wait) -> Option<String> {
        self.world.resume_nodes();
        let (world, network) = (&self.world, &self.world.network);
        let view = |node: usize| {
            let tip = world.tip(node - 1);
            NodeView {
                node,
                height: tip.height,
                tip: network.output.hash(tip.block),
                mempool: network.payments.in_mempool(node - 1).into_iter().collect(),
            }
        };
        let sides = self.desired().components(world.running().map(|index| index + 1));
        let sides: Vec<_> =
            sides.into_iter().map(|side| side.into_iter().map(view).collect()).collect();
        wait.obstacle(&sides)
    }

    /// The events that describe a node as it is now, with its links to the nodes in `shown`.
    pub fn describe(&self, node: usize, shown: &BTreeSet<usize>) -> Vec<Event> {
        let (network, tip) = (&self.world.network, self.world.tip(node - 1));
        let mut events = vec![
            self.world.node_event(node - 1),
            Event::Tip { node, hash: network.output.hash(tip.block), height: tip.height },
        ];
        for event in self.desired().events_since(None) {
            if let Event::Link { a, b, .. } = event
                && (a == node && shown.contains(&b) || b == node && shown.contains(&a))
            {
                let connected = network.links.find(a - 1, b - 1).is_some();
                events.extend([event, Event::Connection { a, b, connected }]);
            }
        }
        let payments = network.payments.in_mempool(node - 1).into_iter();
        events.extend(payments.map(|payment| Event::Mempool {
            txid: network.output.txid(payment),
            node,
            state: "added".to_owned(),
        }));
        events
    }

    /// Counts the nodes by group and by tip.
    pub(crate) fn census(&self, groups: &[NodeGroup]) -> Census {
        let network = &self.world.network;
        let empty = |name: &str, first| GroupCensus {
            name: name.to_owned(),
            first,
            nodes: 0,
            running: 0,
            share: 0.0,
        };
        let listed = groups.iter();
        let mut counts =
            Vec::from_iter(listed.map(|group| empty(&group.name, Some(*group.nodes.start()))));
        let grouped: usize = groups.iter().map(|group| group.nodes.clone().count()).sum();
        if grouped < network.nodes.len() {
            let name = if grouped == 0 { "all" } else { "others" };
            counts.push(empty(name, None));
        }
        let mut tips = BTreeMap::<_, Vec<usize>>::new();
        for (index, node) in network.nodes.iter().enumerate() {
            let next = groups.partition_point(|group| *group.nodes.end() <= index);
            let is_member =
                (groups.get(next)).is_some_and(|group| group.nodes.contains(&(index + 1)));
            let group = if is_member { next } else { groups.len() };
            counts[group].nodes += 1;
            counts[group].share += self.desired().shares[index];
            if node.is_up {
                counts[group].running += 1;
                let tip = self.world.tip(index);
                let followers = tips.entry((tip.block, tip.height));
                followers.or_insert_with(|| vec![0; counts.len()])[group] += 1;
            }
        }
        let mut tips = Vec::from_iter(tips);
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
        let (network, index) = (&self.world.network, node - 1);
        if !network.nodes[index].is_up {
            return Err(LabError::NodeDown(node));
        }
        Ok(Details::Node {
            balance: coins(balance(&self.world, index)).to_decimal_string8(),
            unconfirmed: coins(pending(&self.world, index)).to_decimal_string8(),
            mempool: network.payments.in_mempool(index).len(),
        })
    }

    fn block_details(&self, hash: BlockHash) -> Result<Details, LabError> {
        let (network, block) = (&self.world.network, self.world.network.output.block(&hash));
        if block >= network.blocks.end() || network.output.hash(block) != hash {
            return Err(LabError::invalid("the simulation has no such block"));
        }
        if !network.blocks.tree.has(block) {
            return Err(LabError::invalid(
                "the simulator keeps only recent blocks in memory, and has dropped this one",
            ));
        }
        let (seed, body) = (network.output.seed, network.blocks.body(block));
        let height = network.blocks.tree.height(block);
        let reward = self.world.spec.subsidy_at(height).units();
        let signed = self.world.ledger.as_ref().map(|ledger| (ledger, &ledger.blocks[block]));
        let (txid, outputs) = match signed {
            Some((ledger, mined)) => {
                (mined.transactions[0].txid(), ledger.outputs(&mined.transactions[0]))
            }
            None => (simulated_coinbase(seed, block), vec![output(body.miner as usize, reward)]),
        };
        let coinbase = (height > 0).then_some(BlockTransaction { txid, coinbase: true, outputs });
        let payments = network.payments.all.iter().enumerate();
        let payments = payments
            .filter(|(_, payment)| payment.blocks.contains(&(block, height)))
            .take(MAX_PAYMENTS)
            .map(|(number, _)| BlockTransaction {
                txid: network.output.txid(number),
                coinbase: false,
                outputs: inputs_and_outputs(&self.world, number).1,
            });
        Ok(Details::Block {
            hash,
            height,
            size: body.size as usize,
            time: signed.map(|(_, mined)| mined.header.time),
            transactions: body.transactions as usize,
            txs: coinbase.into_iter().chain(payments).collect(),
        })
    }

    fn payment_details(&self, txid: Txid, shown: impl Iterator<Item = usize>) -> Details {
        let network = &self.world.network;
        let mut all = network.payments.all.iter().enumerate();
        let found = all.find(|(number, _)| network.output.txid(*number) == txid);
        let payment = found.map(|(_, payment)| payment);
        let at_node = |node: usize| {
            let (tip, is_up) = (self.world.tip(node - 1), network.nodes[node - 1].is_up);
            let held = payment.filter(|_| is_up);
            let block = held.and_then(|held| held.block_in(&network.blocks.tree, tip.block));
            let state = match held.map(|held| held.holding(node - 1)) {
                _ if !is_up => TransactionState::Down,
                _ if block.is_some() => TransactionState::Confirmed,
                Some(Holding::Mempool) => TransactionState::Mempool,
                _ => TransactionState::Unknown,
            };
            TransactionAtNode {
                node,
                state,
                block: block.map(|(block, _)| network.output.hash(block)),
                confirmations: block.map_or(0, |(_, height)| u64::from(tip.height - height) + 1),
            }
        };
        let (inputs, outputs) =
            found.map(|(number, _)| inputs_and_outputs(&self.world, number)).unwrap_or_default();
        Details::Transaction { txid, inputs, outputs, nodes: shown.map(at_node).collect() }
    }
}

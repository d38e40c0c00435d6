//! How a simulated node validates a falsified transaction or block, by the consensus rules.

use std::sync::Arc;

use quarry_core::consensus::{
    RuleError, ScriptChecks, check_block_context_free, check_header_context_free,
    check_transaction_context_free,
};
use quarry_core::primitives::{Block, Transaction, Txid};

use super::super::network::Network;
use super::ledger::Ledger;
use crate::error::LabError;
use crate::model::payments::{InspectedNode, SIDE_BRANCH};

/// A view of one simulated node, to which the `inspect` and `tamper` actions send their queries.
pub(in crate::simulator) struct SimulatedNode<'a> {
    pub ledger: &'a Ledger,
    pub network: &'a Network,
    /// The node's index, counted from 0.
    pub node: usize,
}

impl SimulatedNode<'_> {
    /// Validates a transaction against the node's chain and the outputs in its mempool. Coins that
    /// the mempool spends still count as unspent, because a falsified copy would replace the
    /// original.
    fn check_transaction(&self, tx: &Transaction) -> Result<(), RuleError> {
        let Self { ledger, network, node } = *self;
        check_transaction_context_free(&ledger.spec, tx)?;
        let mut coins = ledger.coins_after(&network.blocks.tree, network.nodes[node].tip.block);
        for payment in network.payments.in_mempool(node) {
            coins.add_unconfirmed(&ledger.payments[payment].tx);
        }
        let spent = coins.check(&ledger.spec, tx)?;
        ScriptChecks::new(tx, &spent).verify()
    }
}

impl InspectedNode for SimulatedNode<'_> {
    fn number(&self) -> usize {
        self.node + 1
    }

    fn blocks_from(&self, txid: Txid, count: usize) -> Option<(u32, Vec<Block>)> {
        let Self { ledger, network, node } = *self;
        let tree = &network.blocks.tree;
        let tip = network.nodes[node].tip;
        let payment = network.output.txids.iter().position(|known| *known == txid)?;
        let (_, first_height) = network.payments.all[payment].block_in(tree, tip.block)?;
        let chain =
            (first_height..=tip.height).filter_map(|height| tree.ancestor(tip.block, height));
        let blocks = chain.take(count).map(|block| ledger.blocks[block].clone()).collect();
        Some((first_height, blocks))
    }

    fn submit_transaction(&self, tx: &Transaction) -> Result<Option<String>, LabError> {
        let error = self.check_transaction(tx).err();
        Ok(error.map(|error| format!("{}, {error}", error.reject_reason())))
    }

    /// Runs the context-free checks on a falsified block. Such a block has no more work than the
    /// original, so a real node would store it on a side branch without connecting it.
    fn submit_block(&self, block: &Block) -> Result<Option<String>, LabError> {
        let spec = &self.ledger.spec;
        let checked = check_header_context_free(spec, &block.header, &block.hash())
            .and_then(|()| check_block_context_free(spec, Arc::new(block.clone())));
        let response = match checked {
            Ok(_) => SIDE_BRANCH,
            Err(error) => error.reject_reason(),
        };
        Ok(Some(response.to_owned()))
    }
}

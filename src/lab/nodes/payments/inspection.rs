//! The actions `inspect` and `tamper` on real nodes. `inspect` describes an earlier payment, and
//! `tamper` submits a forged copy to show how a node responds.
//!
//! `Inspector`, which the simulator shares, has the logic. This file gives it access to the nodes.

use std::iter;
use std::sync::{Arc, Mutex};

use quarry_core::primitives::{Amount, Block, BlockHash, Decode, Encode, Transaction, Txid};
use quarry_core::util::sync::lock;
use quarry_rpc::requests;
use quarry_rpc::results::GetBlockHeader;
use quarry_sim::error::LabError;
use quarry_sim::model::action::Outcome;
use quarry_sim::model::event::Event;
use quarry_sim::model::inspection::Forgery;
use quarry_sim::model::payments::{History, InspectedNode, Inspector};
use quarry_sim::model::values::NodeRef;

use crate::nodes::client::{NodeClient, rejection};
use crate::nodes::cluster::Cluster;

/// Presents a node to an [`Inspector`].
struct RealNode<'a> {
    cluster: &'a Cluster,
    client: Arc<NodeClient>,
}

/// Returns the inspector of the payment with this label or txid.
pub(crate) fn inspector<'a>(
    cluster: &'a Cluster,
    history: &Mutex<History>,
    payment: &str,
) -> Result<Inspector<'a>, LabError> {
    Inspector::new(&cluster.config.chain, &cluster.stop, &lock(history), payment)
}

/// Describes the inspector's payment with the help of the running nodes, and logs the result.
pub(crate) fn inspect(cluster: &Cluster, inspector: &Inspector<'_>) -> Result<Outcome, LabError> {
    let nodes = cluster.clients().into_iter().map(|client| RealNode { cluster, client });
    let (outcome, events) = inspector.inspect(nodes)?;
    log_all(cluster, events);
    Ok(outcome)
}

/// Submits a forgery of the inspector's payment to the node `via`, and logs the result.
pub(crate) fn tamper(
    cluster: &Cluster,
    inspector: &Inspector<'_>,
    what: Forgery,
    amount: Amount,
    via: &NodeRef,
) -> Result<Outcome, LabError> {
    let client = cluster.client(via)?;
    let (outcome, events) = inspector.tamper(what, amount, &RealNode { cluster, client })?;
    log_all(cluster, events);
    Ok(outcome)
}

fn log_all(cluster: &Cluster, events: Vec<Event>) {
    for event in events {
        cluster.log.push(event);
    }
}

impl InspectedNode for RealNode<'_> {
    fn number(&self) -> usize {
        self.client.number
    }

    fn blocks_from(&self, txid: Txid, count: usize) -> Option<(u32, Vec<Block>)> {
        let node = &self.client;
        let tx = node.get(&requests::getrawtransaction_decoded(txid)).ok()?;
        let hash = tx.blockhash?;
        if tx.confirmations.unwrap_or(0) == 0 {
            return None;
        }

        let read = |hash: BlockHash| -> Option<(GetBlockHeader, Block)> {
            let header = node.get(&requests::getblockheader(hash)).ok()?;
            let bytes = hex::decode(node.raw_block(hash).ok()?).ok()?;
            Some((header, Block::from_bytes(&bytes).ok()?))
        };
        let chain = iter::successors(read(hash), |(header, _)| read(header.nextblockhash?));
        let (headers, blocks): (Vec<_>, _) = chain.take(count).unzip();
        Some((headers.first()?.height, blocks))
    }

    fn submit_transaction(&self, tx: &Transaction) -> Result<Option<String>, LabError> {
        let data = hex::encode(tx.to_bytes());
        match self.client.get(&requests::sendrawtransaction_any_fee(&data)) {
            Ok(_) => Ok(None),
            Err(error) => match rejection(&error) {
                Some(rejection) => Ok(Some(rejection.message.clone())),
                None => Err(error),
            },
        }
    }

    fn submit_block(&self, block: &Block) -> Result<Option<String>, LabError> {
        self.cluster.observer.credit_block(block.hash(), self.number());
        self.client.submit_block(&hex::encode(block.to_bytes()))
    }
}
